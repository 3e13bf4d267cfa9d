//! The examples for programs that call essaim: over HTTP, on the control socket, and in Rust.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;

use essaim_test_support::{cannot_run, free_address, guest, root, run, spawn, until, wait_for};
use serde_json::{Value, json};

use super::{Machine, TUTORIAL, code, words};

const HTTP: &str = "docs/http.md";
const PROGRAMS: &str = "docs/programs.md";

#[test]
fn curl_submits_reads_and_deletes_a_job() {
    let machine = Machine::new();
    if run(&mut machine.shell("sh -c 'command -v curl && command -v jq'"), b"").status != 0 {
        return cannot_run("with curl and jq");
    }
    let address = free_address();
    let (_, port) = address.rsplit_once(':').unwrap();
    let lines = code(HTTP, "A job with curl", "sh").join("\n").replace("8000", port);
    let (serve, script) = lines.split_once(" &\n").unwrap();
    let user = machine.world.dir.path();
    let shell = |line: &str| {
        let mut shell = machine.shell(line);
        shell.env("HOME", user).env_remove("XDG_DATA_HOME").env("no_proxy", "127.0.0.1");
        shell
    };
    let (_node, events) = spawn(&mut shell(serve));
    wait_for(&events, "page");
    fs::copy(guest("echo"), machine.folder.join("prog.wasm")).unwrap();
    fs::write(machine.folder.join("example"), script).unwrap();
    let printed = String::from_utf8(run(&mut shell("sh -e example"), b"").well().stdout).unwrap();
    let mut next = 0;
    for range in printed.split_whitespace() {
        let (start, end) = range.split_once("..").expect(range);
        assert_eq!(start, next.to_string(), "{printed}");
        next = end.parse().unwrap();
    }
    assert_eq!(next, 1_000, "{printed}");
    let jobs = user.join(".local/share/essaim/1/jobs");
    until("the job is deleted", || fs::read_dir(&jobs).unwrap().next().is_none());
}

#[test]
fn the_line_on_the_control_socket_runs_a_job() {
    let lines = code(HTTP, "A job on the control socket", "json");
    let [line] = &lines[..] else { panic!("{lines:?}") };
    let machine = Machine::new();
    let (_node, events) = spawn(&mut machine.shell("essaim serve"));
    wait_for(&events, "page");
    fs::copy(guest("echo"), machine.folder.join("count.wasm")).unwrap();
    fs::write(machine.folder.join("text.txt"), "the bee\n").unwrap();
    let socket = machine.world.dir.path().join("data/essaim/1/control");
    let mut node = UnixStream::connect(socket).unwrap();
    let folder = format!("{}/", machine.folder.display());
    writeln!(node, "{}", line.replace("/work/", &folder)).unwrap();
    let last = BufReader::new(node).lines().last().unwrap().unwrap();
    assert_eq!(
        serde_json::from_str::<Value>(&last).unwrap(),
        json!({ "event": "end", "ok": true })
    );
    assert_eq!(machine.read("counts.txt").trim_end(), "the bee");
}

/// The tests of this package use no library of the product, so `tests/inside` runs the example.
#[test]
fn the_example_of_the_rust_library_is_the_one_that_is_run() {
    let source = fs::read_to_string(root().join("tests/inside/manual.rs")).unwrap();
    let example = source.lines().map(str::trim).filter(|line| !line.is_empty());
    let example = example.skip_while(|line| !line.starts_with("async fn example(")).skip(1);
    let example: Vec<_> = example.take_while(|line| !line.starts_with("Ok(")).collect();
    let shown = code(PROGRAMS, "essaim as a Rust library", "rust");
    let without_comment = |line| str::split(line, " // ").next().unwrap().trim();
    assert_eq!(example, shown.iter().map(|line| without_comment(line)).collect::<Vec<_>>());
}

#[test]
fn a_new_rust_program_runs_and_is_installed() {
    assert_eq!(code(PROGRAMS, "Rust", "rust"), code(TUTORIAL, "4.", "rust"));
    let machine = Machine::new();
    for line in code(PROGRAMS, "Rust", "sh") {
        let ran = machine.runs(words(&line));
        if let Some((_, count)) = line.rsplit_once(": ") {
            assert_eq!(String::from_utf8_lossy(&ran.stdout).trim(), count);
        }
    }
}
