//! Programs that use files: those of the job, and their own.

use std::fs;
use std::fs::File;
use std::sync::Arc;

use essaim_jobs::MountKind;
use essaim_worker::{DataFile, Failure, Program, ProgramSpec};

use crate::guests::{job, limits, load, run};

/// Returns a program with the given body that can use files. `$open` opens a path for reading and
/// writing, with flags of WASI (1 creates, 4 refuses an existing file). `$copy` copies one
/// descriptor to another until the end, or until a write fails, and returns the error number.
fn with_files(data: &str, body: &str) -> Program {
    load(&format!(
        r#"(module
        (import "wasi_snapshot_preview1" "fd_read" (func $read (param i32 i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "fd_close" (func $close (param i32) (result i32)))
        (import "wasi_snapshot_preview1" "random_get" (func $random (param i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "path_open"
          (func $path_open (param i32 i32 i32 i32 i32 i64 i64 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "path_unlink_file" (func $unlink (param i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "fd_seek" (func $seek (param i32 i64 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "fd_allocate" (func $allocate (param i32 i64 i64) (result i32)))
        (import "wasi_snapshot_preview1" "fd_fdstat_set_flags" (func $set_flags (param i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "path_link"
          (func $link (param i32 i32 i32 i32 i32 i32 i32) (result i32)))
        (import "wasi_snapshot_preview1" "path_symlink"
          (func $symlink (param i32 i32 i32 i32 i32) (result i32)))
        (memory (export "memory") 2)
        {data}
        (func $open (param $path i32) (param $len i32) (param $flags i32) (result i32)
          (if (call $path_open (i32.const 3) (i32.const 0) (local.get $path) (local.get $len)
              (local.get $flags) (i64.const 66) (i64.const 0) (i32.const 0) (i32.const 16)) (then unreachable))
          (i32.load (i32.const 16)))
        (func $copy (param $from i32) (param $to i32) (result i32) (local $errno i32)
          (loop $next
            (i32.store (i32.const 0) (i32.const 65536))
            (i32.store (i32.const 4) (i32.const 65536))
            (if (call $read (local.get $from) (i32.const 0) (i32.const 1) (i32.const 8)) (then unreachable))
            (if (i32.eqz (i32.load (i32.const 8))) (then (return (i32.const 0))))
            (i32.store (i32.const 4) (i32.load (i32.const 8)))
            (local.set $errno (call $write (local.get $to) (i32.const 0) (i32.const 1) (i32.const 8)))
            (br_if $next (i32.eqz (local.get $errno))))
          (local.get $errno))
        (func (export "_start") (local $file i32) {body}))"#
    ))
}

#[test]
fn a_chunk_reads_what_it_has_written_and_no_other_chunk_does() {
    // Refuses to run if `/tmp/copy` exists.
    let through = with_files(
        r#"(data (i32.const 1024) "tmp/copydev/stdindev/stdout")"#,
        "(drop (call $copy (call $open (i32.const 1032) (i32.const 9) (i32.const 0))
          (call $open (i32.const 1024) (i32.const 8) (i32.const 5))))
        (drop (call $copy (call $open (i32.const 1024) (i32.const 8) (i32.const 0))
          (call $open (i32.const 1041) (i32.const 10) (i32.const 0))))",
    );
    for size in [0, 10, 4_096, 1_000_000] {
        let input: Vec<u8> = (0..size).map(|i| (i * 31 + i / 251) as u8).collect();
        assert_eq!(run(&through, &job(), input.clone()).unwrap(), input, "{size} bytes");
    }
}

#[test]
fn a_program_changes_its_own_view_of_a_data_file() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("data");
    fs::write(&path, "data").unwrap();
    let file = Arc::new(File::open(&path).unwrap());
    let data = vec![DataFile::of(MountKind::file("folder/data").unwrap(), file).unwrap()].into();
    let job = ProgramSpec { data, ..job() };
    // Prints the file, writes the input over its beginning, and prints it again.
    let change = with_files(
        r#"(data (i32.const 1024) "folder/data")"#,
        "(drop (call $copy (call $open (i32.const 1024) (i32.const 11) (i32.const 0)) (i32.const 1)))
        (drop (call $copy (i32.const 0) (call $open (i32.const 1024) (i32.const 11) (i32.const 0))))
        (drop (call $copy (call $open (i32.const 1024) (i32.const 11) (i32.const 0)) (i32.const 1)))",
    );
    assert_eq!(run(&change, &job, "no").unwrap(), b"datanota");
    assert_eq!(run(&change, &job, "new data").unwrap(), b"datanew data");
    assert_eq!(fs::read(&path).unwrap(), b"data");
}

#[test]
fn a_data_file_that_this_machine_cannot_read_ends_the_chunk() {
    let file = Arc::new(tempfile::tempfile().unwrap());
    file.set_len(10).unwrap();
    let data =
        vec![DataFile::of(MountKind::file("data").unwrap(), Arc::clone(&file)).unwrap()].into();
    let job = ProgramSpec { data, ..job() };
    // As after an error of the disk, the file has less data than before.
    file.set_len(0).unwrap();
    // Reads the file, or writes to it, and ignores errors.
    for body in [
        "(i32.store (i32.const 0) (i32.const 2048)) (i32.store (i32.const 4) (i32.const 64))
        (drop (call $read (call $open (i32.const 1024) (i32.const 4) (i32.const 0))
          (i32.const 0) (i32.const 1) (i32.const 8)))",
        "(drop (call $copy (i32.const 0) (call $open (i32.const 1024) (i32.const 4) (i32.const 0))))",
    ] {
        let failure = run(&with_files(r#"(data (i32.const 1024) "data")"#, body), &job, "input");
        assert!(
            matches!(&failure, Err(Failure::Internal { message }) if message.contains("data file")),
            "{failure:?}"
        );
    }
}

#[test]
fn urandom_continues_the_random_numbers_of_the_chunk() {
    let bytes = |body: &str| {
        let program = with_files(r#"(data (i32.const 1024) "dev/urandom")"#, body);
        run(&program, &job(), "").unwrap()
    };
    let print =
        "(i32.store (i32.const 0) (i32.const 2048)) (i32.store (i32.const 4) (i32.const 64))
        (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))";
    let called = bytes(&format!("(drop (call $random (i32.const 2048) (i32.const 64))) {print}"));
    let read = bytes(&format!(
        "(drop (call $random (i32.const 2048) (i32.const 32)))
        (i32.store (i32.const 0) (i32.const 2080)) (i32.store (i32.const 4) (i32.const 32))
        (drop (call $read (call $open (i32.const 1024) (i32.const 11) (i32.const 0))
          (i32.const 0) (i32.const 1) (i32.const 8)))
        {print}"
    ));
    assert_eq!(read, called);
    assert_ne!(read[..32], read[32..]);
}

#[test]
fn devices_reserved_space_and_links_behave_as_on_linux() {
    let check = |call: &str, errno: i32| {
        format!("(if (i32.ne (call {call}) (i32.const {errno})) (then unreachable))")
    };
    // The position that `$seek` has stored.
    let is_at = |position: i64| {
        format!("(if (i64.ne (i64.load (i32.const 32)) (i64.const {position})) (then unreachable))")
    };
    let path = "(i32.const 1032) (i32.const 4)";
    let body = [
        "(i64.store (i32.const 32) (i64.const 7))
        (local.set $file (call $open (i32.const 1024) (i32.const 8) (i32.const 0)))"
            .to_owned(),
        check("$seek (local.get $file) (i64.const 9) (i32.const 0) (i32.const 32)", 0),
        is_at(0),
        // A stream has no position. It takes flags, as many libraries set them.
        check("$seek (i32.const 0) (i64.const 0) (i32.const 1) (i32.const 32)", 70),
        check("$set_flags (i32.const 0) (i32.const 4)", 0),
        format!("(local.set $file (call $open {path} (i32.const 1)))"),
        check("$allocate (local.get $file) (i64.const 10) (i64.const 90)", 0),
        check("$allocate (local.get $file) (i64.const 0) (i64.const 5)", 0),
        check("$seek (local.get $file) (i64.const 0) (i32.const 2) (i32.const 32)", 0),
        is_at(100),
        check("$allocate (local.get $file) (i64.const 0) (i64.const 0)", 28),
        check("$allocate (local.get $file) (i64.const 0) (i64.const 0x10000000000)", 51),
        check(&format!("$link (i32.const 3) (i32.const 0) {path} (i32.const 3) {path}"), 20),
        check(&format!("$symlink {path} (i32.const 3) {path}"), 20),
    ];
    let program = with_files(r#"(data (i32.const 1024) "dev/nullfile")"#, &body.concat());
    assert_eq!(run(&program, &job(), ""), Ok(vec![]));
}

#[test]
fn files_and_memory_share_the_limit_of_the_chunk() {
    let job = limits(|l| l.memory_bytes = 4 << 20);
    let data = r#"(data (i32.const 1024) "bigdev/zero")"#;
    let fill = "(local.set $file (call $open (i32.const 1024) (i32.const 3) (i32.const 1)))
        (if (i32.ne (call $copy (call $open (i32.const 1027) (i32.const 8) (i32.const 0)) (local.get $file))
            (i32.const 51)) (then unreachable))";
    let wanted = Failure::OutOfMemory { bytes: 4 << 20, stderr: String::new() };
    assert_eq!(run(&with_files(data, &format!("{fill} unreachable")), &job, ""), Err(wanted));
    // The program copes with the full disk, but cannot get memory until it has removed the file.
    let grow = |expected| {
        format!(
            "(if (i32.ne (memory.grow (i32.const 30)) (i32.const {expected})) (then unreachable))"
        )
    };
    let remove =
        "(if (call $unlink (i32.const 3) (i32.const 1024) (i32.const 3)) (then unreachable))
        (drop (call $close (local.get $file)))";
    let body = format!("{fill} {} {remove} {}", grow(-1), grow(2));
    assert_eq!(run(&with_files(data, &body), &job, ""), Ok(vec![]));
}
