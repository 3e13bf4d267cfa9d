//! Tests of single functions of WASI preview 1. Each test is a script, which becomes a program.
//!
//! A line of a script is a call and its error number, such as `fd_close 9 = BADF`. A quoted path
//! stands for its address and its length, and a number with `L` has 64 bits. A line such as
//! `i64.load 8 = 5` checks the memory, and calls write their results to the address 0.

use std::collections::BTreeSet;
use std::fs;

use essaim_test_support::{World, run};

/// Numbers that have a name in scripts: errors, kinds of files, and flags.
const NAMES: [(&str, u64); 17] = [
    ("OK", 0),
    ("BADF", 8),
    ("INVAL", 28),
    ("LOOP", 32),
    ("NOENT", 44),
    ("NOTSOCK", 57),
    ("PERM", 63),
    ("NOTCAPABLE", 76),
    ("FOLDER", 3),
    ("FILE", 4),
    ("LINK", 7),
    ("FOLLOW", 1),
    ("CREATE", 1),
    ("DIRECTORY", 2),
    ("ROOT", 3),
    ("DOT", 0x2e),
    ("DOTS", 0x2e2e),
];
/// Address of the paths in the program's memory, and that of the value of each line.
const PATHS: usize = 4_096;
const VALUES: usize = 8_192;

fn number(word: &str) -> u64 {
    let named = NAMES.iter().find(|(name, _)| *name == word);
    named.map_or_else(|| word.parse().unwrap(), |(_, number)| *number)
}

/// Returns a program that evaluates expressions of a script, and prints each value in eight bytes.
fn program(expressions: &[&str]) -> String {
    let mut imports = BTreeSet::new();
    let mut paths = String::new();
    let mut body = String::new();
    for (line, expression) in expressions.iter().enumerate() {
        let (name, words) = expression.split_once(' ').unwrap();
        let mut arguments = Vec::new();
        for word in words.split(' ') {
            if let Some(path) = word.strip_prefix('\'').and_then(|word| word.strip_suffix('\'')) {
                arguments
                    .extend([("i32", (PATHS + paths.len()) as u64), ("i32", path.len() as u64)]);
                paths += path;
            } else if let Some(Ok(long)) = word.strip_suffix('L').map(str::parse) {
                arguments.push(("i64", long));
            } else {
                arguments.push(("i32", number(word)));
            }
        }
        body += &format!("i32.const {} ", VALUES + 8 * line);
        body.extend(arguments.iter().map(|(kind, value)| format!("{kind}.const {value} ")));
        if name.starts_with("i64.") {
            body += &format!("{name} i64.store\n");
        } else {
            let kinds = arguments.iter().map(|(kind, _)| *kind).collect::<Vec<_>>().join(" ");
            imports.insert(format!(
                r#"(import "wasi_snapshot_preview1" "{name}" (func ${name} (param {kinds}) (result i32)))"#
            ));
            body += &format!("call ${name} i32.store\n");
        }
    }
    format!(
        r#"(module {}
        (import "wasi_snapshot_preview1" "fd_write" (func $print (param i32 i32 i32 i32) (result i32)))
        (memory (export "memory") 1) (data (i32.const {PATHS}) "{paths}")
        (func (export "_start") {body}
          (i32.store (i32.const 0) (i32.const {VALUES}))
          (i32.store (i32.const 4) (i32.const {}))
          (drop (call $print (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))"#,
        String::from_iter(imports),
        8 * expressions.len(),
    )
}

/// Runs a script in the folder of a test, with further options, and checks each line.
#[track_caller]
fn check_in(world: &World, options: &[&str], script: &str) -> Vec<u64> {
    let lines = script.lines().map(str::trim).filter(|line| !line.starts_with('#'));
    let lines: Vec<_> = lines.map(|line| line.split_once(" = ").unwrap_or((line, ""))).collect();
    let expressions: Vec<_> = lines.iter().map(|(expression, _)| *expression).collect();
    let mut command = world.alone("run");
    command.current_dir(world.dir.path()).arg("--discard").args(options);
    command.arg(world.file("script.wat", program(&expressions))).args([":::", "a"]);
    let printed = run(&mut command, b"").well().stdout;
    let values: Vec<u64> = printed.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
    assert_eq!(values.len(), lines.len());
    for ((expression, expected), value) in lines.iter().zip(&values) {
        assert!(expected.is_empty() || *value == number(expected), "`{expression}` gives {value}");
    }
    values
}

/// Runs a script, checks each line that has an expected value, and returns the values of all lines.
#[track_caller]
fn check(script: &str) -> Vec<u64> {
    check_in(&World::new("wasi"), &[], script)
}

#[test]
fn a_folder_lists_itself_and_its_parent() {
    let values = check(
        "path_open ROOT 0 'tmp' DIRECTORY 2L 0L 0 0 = OK
        fd_filestat_get 4 0 = OK
        i64.load 8
        fd_readdir 4 8 200 0L 0 = OK
        i64.load32_u 0 = 51
        i64.load 16
        i64.load8_u 28 = FOLDER
        i64.load8_u 32 = DOT
        i64.load 41 = 1
        i64.load16_u 57 = DOTS
        # The list continues behind each entry.
        i64.load 8 = 1
        i64.load 33 = 2
        path_create_directory 4 'new' = OK
        fd_readdir 4 8 200 1L 0 = OK
        i64.load32_u 0 = 53
        fd_readdir 4 8 200 2L 0 = OK
        i64.load32_u 0 = 27",
    );
    assert_eq!(values[2], values[5], "the number of the folder");
}

#[test]
fn a_folder_has_no_right_to_seek_or_to_set_a_size() {
    let values = check("fd_fdstat_get ROOT 0 = OK\ni64.load 8\ni64.load 16");
    let seek = 1 << 2;
    let set_size = 1 << 22;
    let open = 1 << 13;
    assert_eq!(values[1] & (seek | set_size | open), open);
    assert_eq!(values[2] & (seek | set_size), seek | set_size, "its files inherit the rights");
}

#[test]
fn each_time_of_a_file_is_set_in_one_way() {
    check(
        "path_open ROOT 0 'file' CREATE 66L 0L 0 0 = OK
        fd_filestat_set_times 4 10L 20L 3 = INVAL
        path_filestat_set_times ROOT 0 'file' 10L 20L 3 = INVAL
        fd_filestat_set_times 4 10L 20L 5 = OK
        fd_filestat_set_times 4 11L 21L 4 = OK
        fd_filestat_set_times 4 12L 22L 13 = INVAL
        fd_filestat_get 4 0 = OK
        i64.load 40 = 10
        i64.load 48 = 21",
    );
}

#[test]
fn a_descriptor_reports_its_flags() {
    check(
        "# APPEND and SYNC
        path_open ROOT 0 'file' CREATE 66L 0L 17 0 = OK
        fd_fdstat_get 4 0 = OK
        i64.load16_u 2 = 17
        fd_fdstat_set_flags 4 14 = OK
        fd_fdstat_get 4 0 = OK
        i64.load16_u 2 = 14
        # A stream has no end at which it could append.
        fd_fdstat_set_flags 1 1 = OK",
    );
}

#[test]
fn a_closed_descriptor_or_a_folder_is_bad_for_the_functions_of_sockets() {
    check(
        "sock_shutdown 9 0 = BADF
        sock_accept 9 0 0 = BADF
        sock_recv 9 0 0 0 0 0 = BADF
        sock_send 9 0 0 0 0 = BADF
        fd_fdstat_set_rights 9 0L 0L = BADF
        sock_shutdown ROOT 0 = BADF
        sock_shutdown 1 0 = NOTSOCK",
    );
}

#[test]
fn a_path_stays_below_the_folder_at_which_it_begins() {
    check(
        "path_open ROOT 0 'tmp' DIRECTORY 2L 0L 0 0 = OK
        path_create_directory 4 'below' = OK
        path_open 4 0 '../dev/null' 0 2L 0L 0 0 = NOTCAPABLE
        path_open 4 0 'below/../../tmp' 0 2L 0L 0 0 = NOTCAPABLE
        path_create_directory 4 '../new' = NOTCAPABLE
        path_filestat_get 4 0 '../dev' 0 = NOTCAPABLE
        path_open 4 0 'below/../below' 0 2L 0L 0 0 = OK
        # Libraries put the working folder before a relative path.
        path_open ROOT 0 'tmp/../dev/null' 0 2L 0L 0 0 = OK
        # Each entry of a list has metadata.
        path_filestat_get 4 0 '..' 0 = OK
        i64.load 8 = 1
        path_filestat_get ROOT 0 './..' 0 = OK
        i64.load 8 = 1",
    );
}

#[test]
fn a_symbolic_link_is_followed_on_request_and_never_out_of_the_tree() {
    check(
        "path_symlink '../file' ROOT 'tmp/link' = OK
        path_filestat_get ROOT FOLLOW 'tmp/link' 0 = NOENT
        path_open ROOT 0 'tmp/link' CREATE 66L 0L 0 0 = LOOP
        path_open ROOT FOLLOW 'tmp/link' CREATE 66L 0L 0 0 = OK
        path_filestat_get ROOT 0 'file' 0 = OK
        path_filestat_get ROOT FOLLOW 'tmp/link' 0 = OK
        i64.load8_u 16 = FILE
        path_filestat_get ROOT 0 'tmp/link' 0 = OK
        i64.load8_u 16 = LINK
        path_readlink ROOT 'tmp/link' 8 2 0 = OK
        i64.load32_u 0 = 2
        i64.load16_u 8 = DOTS
        path_symlink 'loop' ROOT 'loop' = OK
        path_open ROOT FOLLOW 'loop' 0 2L 0L 0 0 = LOOP
        path_symlink '/tmp' ROOT 'absolute' = PERM
        path_symlink '..' ROOT 'up' = OK
        path_open ROOT FOLLOW 'up' 0 2L 0L 0 0 = NOTCAPABLE",
    );
}

#[test]
fn links_to_a_data_file_change_only_the_view_of_the_chunk_and_are_saved_as_files() {
    let world = World::new("wasi-links");
    let data = world.file("data", "data of the job");
    check_in(
        &world,
        &["--data", "data", "--collect", "all=/tmp", "--out-file", "one=/link"],
        "path_link ROOT 0 'data' ROOT 'tmp/hard' = OK
        path_symlink '../data' ROOT 'tmp/soft' = OK
        path_symlink 'tmp/hard' ROOT 'link' = OK
        path_link ROOT 0 'tmp' ROOT 'folder' = PERM
        path_open ROOT FOLLOW 'link' 0 66L 0L 0 0 = OK
        fd_filestat_set_size 4 4L = OK
        path_filestat_get ROOT 0 'data' 0 = OK
        i64.load 24 = 2
        i64.load 32 = 4",
    );
    for saved in ["one", "all/hard", "all/soft"] {
        let path = world.dir.path().join(saved);
        assert!(!path.is_symlink());
        assert_eq!(fs::read(path).unwrap(), b"data", "{saved}");
    }
    assert_eq!(fs::read(data).unwrap(), b"data of the job");
}
