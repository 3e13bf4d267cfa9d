//! Hostile programs, as WebAssembly text.

/// Returns a WebAssembly program with two pages of memory, the import `fd_write`, and a given body.
pub fn command(body: &str) -> String {
    format!(
        r#"(module
        (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
        (memory (export "memory") 2)
        {body})"#
    )
}

/// A program that never ends.
pub const SPIN: &str =
    r#"(module (memory (export "memory") 1) (func (export "_start") (loop $again (br $again))))"#;

/// A program that never ends if its input begins with `s`, and prints any other input.
pub const SPIN_OR_ECHO: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (func (export "_start")
      (i32.store (i32.const 0) (i32.const 1024))
      (i32.store (i32.const 4) (i32.const 1024))
      (drop (call $read (i32.const 0) (i32.const 0) (i32.const 1) (i32.const 4)))
      (loop $again (br_if $again (i32.eq (i32.load8_u (i32.const 1024)) (i32.const 115))))
      (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

/// A program with endless recursion.
pub const RECURSION: &str =
    r#"(module (memory (export "memory") 1) (func $f (export "_start") (call $f) (call $f)))"#;

/// A program that allocates all memory it can get and writes to every page.
pub const HOARD: &str = r#"(module (memory (export "memory") 1)
    (func (export "_start") (local $page i32)
      (loop $again
        (local.set $page (memory.grow (i32.const 16)))
        (if (i32.eq (local.get $page) (i32.const -1)) (then unreachable))
        (memory.fill (i32.shl (local.get $page) (i32.const 16)) (i32.const 1) (i32.const 1048576))
        (br $again))))"#;

/// A program that grows a WebAssembly table until growing fails.
pub const TABLES: &str = r#"(module (memory (export "memory") 1) (table $t 1 funcref)
    (func (export "_start")
      (loop $again
        (br_if $again (i32.ne (table.grow $t (ref.null func) (i32.const 4096)) (i32.const -1))))
      unreachable))"#;

/// A program that declares a WebAssembly table beyond all limits.
pub const LARGE_TABLE: &str =
    r#"(module (memory (export "memory") 1) (table 100000000 funcref) (func (export "_start")))"#;

/// Returns a program that writes to a file descriptor forever.
pub fn flood(descriptor: u32) -> String {
    command(&format!(
        "(func (export \"_start\")
          (i32.store (i32.const 0) (i32.const 1024))
          (i32.store (i32.const 4) (i32.const 4096))
          (loop $again
            (drop (call $write (i32.const {descriptor}) (i32.const 0) (i32.const 1) (i32.const 8)))
            (br $again)))"
    ))
}

/// Returns a program that repeats an operation on files until an error occurs, and then exits with
/// the error number. `operation` leaves this number on the stack. A new name of eight letters is at
/// address 1024, and the name `f` is at address 1040. `$folder` is the root folder at first.
/// `$write` writes one byte, or as many as the number at address 4.
pub fn files_without_end(operation: &str) -> String {
    format!(
        r#"(module
        (import "wasi_snapshot_preview1" "path_open"
          (func $path_open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "path_create_directory" (func $create (param i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "fd_pwrite" (func $write (param i32 i32 i32 i64 i32) (result i32)))
        (import "wasi_snapshot_preview1" "fd_close" (func $close (param i32) (result i32)))
        (import "wasi_snapshot_preview1" "path_unlink_file" (func $unlink (param i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "path_rename" (func $rename (param i32 i32 i32 i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "path_link" (func $link (param i32 i32 i32 i32 i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "path_symlink" (func $symlink (param i32 i32 i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "proc_exit" (func $exit (param i32)))
        (memory (export "memory") 2) (data (i32.const 1040) "f")
        (func $open (param $folder i32) (param $path i32) (param $len i32) (param $flags i32) (result i32)
          (call $path_open (local.get $folder) (i32.const 0) (local.get $path) (local.get $len)
            (local.get $flags) (select (i64.const 2) (i64.const 66) (i32.eq (local.get $flags) (i32.const 2)))
            (i64.const 0) (i32.const 0) (i32.const 8)))
        (func (export "_start") (local $n i32) (local $at i32) (local $folder i32) (local $errno i32)
          (local.set $folder (i32.const 3))
          ;; one buffer of one byte
          (i32.store (i32.const 0) (i32.const 1040))
          (i32.store (i32.const 4) (i32.const 1))
          (loop $again
            (local.set $n (i32.add (local.get $n) (i32.const 1)))
            (local.set $at (i32.const 8))
            (loop $letter
              (local.set $at (i32.sub (local.get $at) (i32.const 1)))
              (i32.store8 offset=1024 (local.get $at) (i32.add (i32.const 97)
                (i32.and (i32.shr_u (local.get $n) (i32.mul (local.get $at) (i32.const 4))) (i32.const 15))))
              (br_if $letter (local.get $at)))
            {operation}
            (local.set $errno)
            (br_if $again (i32.eqz (local.get $errno))))
          (call $exit (local.get $errno))))"#
    )
}

/// Operation for [`files_without_end`], which creates a deep folder.
pub const DEEP_FOLDERS: &str = "(call $create (local.get $folder) (i32.const 1024) (i32.const 8))
    (drop (call $open (local.get $folder) (i32.const 1024) (i32.const 8) (i32.const 2)))
    (drop (call $close (local.get $folder)))
    (local.set $folder (i32.load (i32.const 8)))";

/// Operations for [`files_without_end`], which create many files, a deep folder, a file of many
/// tebibytes with single bytes in it, open files that are removed from their folder, hard links, and
/// symbolic links with long targets.
pub const FILE_OPERATIONS: [&str; 6] = [
    "(call $open (i32.const 3) (i32.const 1024) (i32.const 8) (i32.const 5))
    (drop (call $close (i32.load (i32.const 8))))",
    DEEP_FOLDERS,
    "(drop (call $open (i32.const 3) (i32.const 1040) (i32.const 1) (i32.const 1)))
    (call $write (i32.load (i32.const 8)) (i32.const 0) (i32.const 1)
      (i64.shl (i64.extend_i32_u (local.get $n)) (i64.const 42)) (i32.const 16))
    (drop (call $close (i32.load (i32.const 8))))",
    "(i32.store (i32.const 4) (i32.const 65536))
    (call $open (i32.const 3) (i32.const 1024) (i32.const 8) (i32.const 1))
    (i32.or (call $unlink (i32.const 3) (i32.const 1024) (i32.const 8)))
    (i32.or (call $write (i32.load (i32.const 8)) (i32.const 0) (i32.const 1) (i64.const 0) (i32.const 16)))",
    "(drop (call $open (i32.const 3) (i32.const 1040) (i32.const 1) (i32.const 1)))
    (drop (call $close (i32.load (i32.const 8))))
    (call $link (i32.const 3) (i32.const 0) (i32.const 1040) (i32.const 1)
      (i32.const 3) (i32.const 1024) (i32.const 8))",
    "(memory.fill (i32.const 4096) (i32.const 97) (i32.const 4096))
    (call $symlink (i32.const 4096) (i32.const 4096) (i32.const 3) (i32.const 1024) (i32.const 8))",
];

/// Operation for [`files_without_end`], which opens a file, and does not close it.
pub const OPEN: &str = "(call $open (i32.const 3) (i32.const 1040) (i32.const 1) (i32.const 1))";

/// Operations for [`files_without_end`], which write a file of 64 KiB, and remove it or replace it
/// by the next. They could go on forever.
pub const TEMPORARY_FILES: [&str; 2] = [
    "(i32.store (i32.const 4) (i32.const 65536))
    (call $open (i32.const 3) (i32.const 1024) (i32.const 8) (i32.const 1))
    (i32.or (call $write (i32.load (i32.const 8)) (i32.const 0) (i32.const 1) (i64.const 0) (i32.const 16)))
    (i32.or (call $unlink (i32.const 3) (i32.const 1024) (i32.const 8)))
    (i32.or (call $close (i32.load (i32.const 8))))",
    "(i32.store (i32.const 4) (i32.const 65536))
    (call $open (i32.const 3) (i32.const 1024) (i32.const 8) (i32.const 1))
    (i32.or (call $write (i32.load (i32.const 8)) (i32.const 0) (i32.const 1) (i64.const 0) (i32.const 16)))
    (i32.or (call $close (i32.load (i32.const 8))))
    (i32.or (call $rename (i32.const 3) (i32.const 1024) (i32.const 8)
      (i32.const 3) (i32.const 1040) (i32.const 1)))",
];

/// A program that removes the empty folders in its root folder while it lists them. It prints their
/// number, in four bytes.
pub const REMOVE_FOLDERS: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_readdir" (func $list (param i32 i32 i32 i64 i32) (result i32)))
    (import "wasi_snapshot_preview1" "path_remove_directory" (func $remove (param i32 i32 i32) (result i32)))
    (memory (export "memory") 1)
    (func (export "_start") (local $last i64) (local $removed i32)
      (block $end
        (loop $next
          ;; room for one entry with a name of 255 bytes
          (if (call $list (i32.const 3) (i32.const 1024) (i32.const 279) (local.get $last) (i32.const 8))
            (then unreachable))
          (br_if $end (i32.eqz (i32.load (i32.const 8))))
          (local.set $last (i64.load (i32.const 1024)))
          (local.set $removed (i32.add (local.get $removed)
            (i32.eqz (call $remove (i32.const 3) (i32.const 1048) (i32.load (i32.const 1040))))))
          (br $next)))
      (i32.store (i32.const 16) (local.get $removed))
      (i32.store (i32.const 0) (i32.const 16))
      (i32.store (i32.const 4) (i32.const 4))
      (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

/// A program that writes a file of 224 MiB, removes it, and then uses as much memory. After that, it
/// reports progress, and never ends.
pub const FILE_THEN_MEMORY: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_write" (func $print (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_pwrite" (func $write (param i32 i32 i32 i64 i32) (result i32)))
    (import "wasi_snapshot_preview1" "fd_close" (func $close (param i32) (result i32)))
    (import "wasi_snapshot_preview1" "path_unlink_file" (func $unlink (param i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "path_open"
      (func $path_open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
    (memory (export "memory") 2) (data (i32.const 1024) "ab\1eessaim-progress 50\n")
    (func $create (param $path i32)
      (if (call $path_open (i32.const 3) (i32.const 0) (local.get $path) (i32.const 1) (i32.const 1)
          (i64.const 66) (i64.const 0) (i32.const 0) (i32.const 16)) (then unreachable)))
    (func $fill (param $file i32) (param $at i64)
      (if (call $write (local.get $file) (i32.const 0) (i32.const 1) (local.get $at) (i32.const 16))
        (then unreachable)))
    (func (export "_start") (local $at i64)
      ;; one buffer of 64 KiB
      (i32.store (i32.const 0) (i32.const 65536))
      (i32.store (i32.const 4) (i32.const 65536))
      ;; the descriptors 4 and 5
      (call $create (i32.const 1024))
      (call $create (i32.const 1025))
      (loop $next
        (call $fill (i32.const 4) (local.get $at))
        (local.set $at (i64.add (local.get $at) (i64.const 65536)))
        (br_if $next (i64.lt_u (local.get $at) (i64.const 234881024))))
      ;; An allocator returns the end of its memory by itself, so something must stay there.
      (call $fill (i32.const 5) (i64.const 0))
      (if (call $unlink (i32.const 3) (i32.const 1024) (i32.const 1)) (then unreachable))
      (if (call $close (i32.const 4)) (then unreachable))
      (if (i32.eq (memory.grow (i32.const 3584)) (i32.const -1)) (then unreachable))
      (memory.fill (i32.const 131072) (i32.const 1) (i32.const 234881024))
      (i32.store (i32.const 0) (i32.const 1026))
      (i32.store (i32.const 4) (i32.const 20))
      (drop (call $print (i32.const 2) (i32.const 0) (i32.const 1) (i32.const 16)))
      (loop $again (br $again))))"#;

/// A program that tries to move the folder `a` into its own folder `a/b`, and `a/b` to the place of
/// `a`. It prints the two error numbers, one byte each.
pub const RENAME_IN_CIRCLES: &str = r#"(module
    (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "path_create_directory" (func $create (param i32 i32 i32) (result i32)))
    (import "wasi_snapshot_preview1" "path_rename" (func $rename (param i32 i32 i32 i32 i32 i32) (result i32)))
    (memory (export "memory") 1) (data (i32.const 1024) "a/b/c")
    (func (export "_start")
      (if (call $create (i32.const 3) (i32.const 1024) (i32.const 1)) (then unreachable))
      (if (call $create (i32.const 3) (i32.const 1024) (i32.const 3)) (then unreachable))
      (i32.store8 (i32.const 16) (call $rename (i32.const 3) (i32.const 1024) (i32.const 1)
        (i32.const 3) (i32.const 1024) (i32.const 5)))
      (i32.store8 (i32.const 17) (call $rename (i32.const 3) (i32.const 1024) (i32.const 3)
        (i32.const 3) (i32.const 1024) (i32.const 1)))
      (i32.store (i32.const 0) (i32.const 16))
      (i32.store (i32.const 4) (i32.const 2))
      (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#;

/// Returns a program with `functions` functions of `branches` branches each, which takes long to
/// compile.
pub fn slow_to_compile(functions: usize, branches: usize) -> String {
    let mut body = String::new();
    for k in 0..branches {
        body.push_str(&format!(
            "(if (i32.eq (local.get $a) (i32.const {k})) (then (local.set $b (i32.add (local.get $b)
             (i32.mul (local.get $a) (i32.const {k}))))) (else (local.set $a (i32.xor (local.get $b) (i32.const {k})))))\n"
        ));
    }
    let one = |n: usize| format!("(func $f{n} (param $a i32) (local $b i32) {body})");
    let functions: String = (0..functions).map(one).collect();
    format!(r#"(module (memory (export "memory") 1) {functions} (func (export "_start")))"#)
}

/// Returns the binary form of a program with `depth` nested blocks.
pub fn nested(depth: usize) -> Vec<u8> {
    let mut code = vec![0];
    code.extend([2, 0x40].repeat(depth));
    code.extend(vec![0x0b; depth + 1]);
    let number = |mut n: usize| {
        let mut bytes = Vec::new();
        while n >= 128 {
            bytes.push((n % 128) as u8 | 128);
            n /= 128;
        }
        bytes.push(n as u8);
        bytes
    };
    let section = |id: u8, body: Vec<u8>| [vec![id], number(body.len()), body].concat();
    let mut module = b"\0asm\x01\0\0\0".to_vec();
    module.extend(section(1, vec![1, 0x60, 0, 0]));
    module.extend(section(3, vec![1, 0]));
    module.extend(section(7, [vec![1, 6], b"_start".to_vec(), vec![0, 0]].concat()));
    module.extend(section(10, [vec![1], number(code.len()), code].concat()));
    module
}

/// Returns a program that calls a WASI function with each file descriptor from 3 to 16. It prints
/// the results, one byte each. [`REACHING`] explains the letters of `parameters`.
pub fn call(name: &str, parameters: &str, path: &str) -> String {
    let types: String =
        parameters.chars().map(|letter| if letter == 'w' { "i64 " } else { "i32 " }).collect();
    let argument = |letter| match letter {
        'f' => "(local.get $fd) ".to_owned(),
        'p' => "(i32.const 1024) ".to_owned(),
        'l' => format!("(i32.const {}) ", path.len()),
        'r' => "(i32.const 2048) ".to_owned(),
        'w' => "(i64.const 1) ".to_owned(),
        _ => "(i32.const 0) ".to_owned(),
    };
    let arguments: String = parameters.chars().map(argument).collect();
    format!(
        r#"(module
        (import "wasi_snapshot_preview1" "{name}" (func $evil (param {types}) (result i32)))
        (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
        (memory (export "memory") 2) (data (i32.const 1024) "{path}")
        (func (export "_start") (local $fd i32)
          (i32.store (i32.const 0) (i32.const 512))
          (local.set $fd (i32.const 3))
          (loop $next
            (i32.store8 offset=509 (local.get $fd) (call $evil {arguments}))
            (local.set $fd (i32.add (local.get $fd) (i32.const 1)))
            (br_if $next (i32.lt_u (local.get $fd) (i32.const 17))))
          (i32.store (i32.const 4) (i32.const 14))
          (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#
    )
}

/// Functions of WASI preview 1 that access files or sockets, with their parameters. `f` is a
/// descriptor, `p` and `l` are the address and the length of a path, `r` is the address for a
/// result, `w` is a 64-bit 1, and `o` is zero.
pub const REACHING: [(&str, &str); 34] = [
    ("fd_advise", "fwwo"),
    ("fd_allocate", "fww"),
    ("fd_close", "f"),
    ("fd_datasync", "f"),
    ("fd_fdstat_get", "fr"),
    ("fd_fdstat_set_flags", "fo"),
    ("fd_fdstat_set_rights", "fww"),
    ("fd_filestat_get", "fr"),
    ("fd_filestat_set_size", "fw"),
    ("fd_filestat_set_times", "fwwo"),
    ("fd_pread", "frowr"),
    ("fd_prestat_dir_name", "frl"),
    ("fd_prestat_get", "fr"),
    ("fd_pwrite", "frowr"),
    ("fd_read", "fror"),
    ("fd_readdir", "frlwr"),
    ("fd_renumber", "ff"),
    ("fd_seek", "fwor"),
    ("fd_sync", "f"),
    ("fd_tell", "fr"),
    ("path_create_directory", "fpl"),
    ("path_filestat_get", "foplr"),
    ("path_filestat_set_times", "foplwwo"),
    ("path_link", "foplfpl"),
    ("path_open", "foplowwor"),
    ("path_readlink", "fplrlr"),
    ("path_remove_directory", "fpl"),
    ("path_rename", "fplfpl"),
    ("path_symlink", "plfpl"),
    ("path_unlink_file", "fpl"),
    ("sock_accept", "for"),
    ("sock_recv", "froorr"),
    ("sock_send", "froor"),
    ("sock_shutdown", "fo"),
];
