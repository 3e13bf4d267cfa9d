//! Tests of a node of another version that still runs after an upgrade.

use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::Path;
use std::process::Command;
use std::thread::JoinHandle;

use essaim_test_support::{Worker, World, guest, refused, run, tell};
use serde_json::{Value, json};

/// Request of `essaim stop`, which all versions understand.
const STOP: &str = "{\"lending\":\"finish\"}\n";

/// Stands in for the node in a home, until it is asked to stop. It answers all other lines with `greeting`.
fn stand_in(home: &Path, greeting: Value, status: Value) -> JoinHandle<()> {
    let socket = home.join("control");
    let listener = UnixListener::bind(&socket).unwrap();
    std::thread::spawn(move || {
        loop {
            let mut client = listener.accept().unwrap().0;
            let mut line = String::new();
            BufReader::new(&client).read_line(&mut line).unwrap();
            if line == STOP {
                std::fs::remove_file(socket).unwrap();
                return writeln!(client, "{}", json!({ "status": status })).unwrap();
            }
            writeln!(client, "{greeting}").unwrap();
        }
    })
}

/// Sends a first line to the node in a home, and returns the only line that it answers.
fn answer_to(home: &Path, line: &str) -> Value {
    let mut node = UnixStream::connect(home.join("control")).unwrap();
    writeln!(node, "{line}").unwrap();
    let mut answer = String::new();
    node.read_to_string(&mut answer).unwrap();
    serde_json::from_str(&answer).unwrap()
}

#[test]
fn a_node_of_another_version_is_refused_until_the_remedy_has_ended_it() {
    let world = World::new("other-version");
    let home = world.dir.path().join("data/essaim/1");
    let worker = Worker::start(world.at(&home, "join"));
    let ours = answer_to(&home, r#"{"hello":{"release":"0.0.1","protocol":0}}"#)["hello"].take();
    let ours = format!("{} (protocol {})", ours["release"].as_str().unwrap(), ours["protocol"]);
    let status = tell(&world, "stop", &home);
    worker.ends();
    let echo = guest("echo");
    let echo = echo.to_str().unwrap();
    let essaim = |words: &[&str]| -> Command {
        let mut command = world.bare(words[0]);
        command.arg("--no-mdns").args(&words[1..]);
        command
    };
    let job = ["run", echo, ":::", "bee"];
    let others = [
        (json!({ "malformed": { "message": "unknown variant `hello`" } }), "essaim 0.1.x"),
        (json!({ "hello": { "release": "9.0.0", "protocol": 900 } }), "9.0.0 (protocol 900)"),
    ];
    for (greeting, theirs) in others {
        let node = stand_in(&home, greeting, status.clone());
        let remedy = format!("`essaim stop --home {}`", home.display());
        for words in
            [&job[..], &["exec", "--", echo], &["join"], &["serve"], &["jobs"], &["status"]]
        {
            // A step leaves the lower exit statuses to its command.
            let status = if words[0] == "exec" { 125 } else { 1 };
            refused(&mut essaim(words), status, &[theirs, &ours, &remedy]);
        }
        run(&mut essaim(&["stop", "--home", home.to_str().unwrap()]), b"").well();
        node.join().unwrap();
        assert_eq!(run(&mut essaim(&job), b"").well().stdout, b"bee\n");
    }
}

#[test]
fn a_line_that_is_no_request_gets_a_last_event_with_a_hint() {
    let world = World::new("wrong-line");
    let home = world.dir.path().join("node");
    let _worker = Worker::start(world.at(&home, "join"));
    for line in ["run", r#""jobs""#, r#"{"client":"0.1.2/13"}"#] {
        let end = answer_to(&home, line);
        assert_eq!((&end["event"], &end["ok"]), (&json!("end"), &json!(false)), "{line}");
        assert!(end["hint"].as_str().unwrap().contains(r#"{"run":"#), "{end}");
    }
}
