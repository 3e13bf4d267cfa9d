//! Tests of nodes, volunteers and pages that have another protocol number.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Stdio;

use essaim_jobs::{PROTOCOL, Version};
use essaim_net::{Config, swarm_of_link};
use essaim_test_support::{Events, PATIENCE, Process, World, guest, run, spawn, wait_for};
use serde_json::Value;

use crate::bare_net::{BareNode, bare_net};

/// Starts a node called `lab-3` whose protocol number is lower than the command's.
fn outdated(config: Config) -> BareNode {
    BareNode::as_version(PROTOCOL - 1, Config { name: "lab-3".parse().ok(), ..config })
}

/// Checks that an event refuses [`outdated`] with both versions and the remedy.
#[track_caller]
fn assert_refuses(event: &Value, node: &BareNode) {
    let theirs = Version::new(env!("CARGO_PKG_VERSION"), Some(PROTOCOL - 1));
    let expected = theirs.refusal(format_args!("machine {}@lab-3", node.net.node().short()));
    assert_eq!(event["message"], expected.message);
    assert_eq!(event["hint"], "upgrade essaim there, and start it again");
}

#[test]
fn a_peer_of_another_version_is_named_and_gets_no_job() {
    let world = World::new("other-version");
    let other = outdated(bare_net(world.swarm(), 7, &[]));
    let address = other.net.addresses()[0].to_string();
    let mut command = world.author("run");
    command.args(["--cpus", "0", "--peer", &address]).arg(guest("echo")).args([":::", "a"]);
    let (_author, events) = spawn(command.stdout(Stdio::null()));
    let [refusal, job] = both(&events, ["other-version", "submitted"]);
    assert_refuses(&refusal, &other);

    let mut explain = world.author("explain");
    let found = run(explain.arg(job["job"].as_str().unwrap()), b"").well().values();
    assert_eq!(found[0]["cause"], "other-version");
    assert_eq!(found[0]["peers"][0], other.net.node().to_string());
    assert_eq!(found[0]["number"], PROTOCOL - 1);
    assert_eq!((&found[1]["cause"], &found[1]["number"]), (&"no-peers".into(), &0.into()));

    let listed =
        run(world.alone("peers").args(["--json", "--within", "3s", "--peer", &address]), b"");
    assert_refuses(&listed.event("other-version"), &other);
    assert!(listed.status == 1 && listed.stdout.is_empty(), "{listed:?}");
    assert_eq!(other.runtime.block_on(other.net.peers()), []);
}

/// Waits for two events that come in either order.
fn both(events: &Events, names: [&str; 2]) -> [Value; 2] {
    let mut found = [Value::Null, Value::Null];
    while found.contains(&Value::Null) {
        let event = events.recv_timeout(PATIENCE).unwrap();
        if let Some(at) = names.iter().position(|name| event["event"] == *name) {
            found[at] = event;
        }
    }
    found
}

#[test]
fn a_crowd_of_another_version_costs_a_few_lines() {
    let world = World::new("other-versions");
    let (mut node, events) = spawn(world.alone("join").args(["--json", "--cpus", "1", "-v"]));
    let address = wait_for(&events, "joined")["addresses"][0].as_str().unwrap().to_owned();
    let _crowd: Vec<BareNode> =
        (1..=12).map(|seed| outdated(bare_net(world.swarm(), seed, &[&address]))).collect();
    // The log has each peer.
    let mut seen = Vec::new();
    let is_logged = |event: &&Value| {
        event["event"] != "other-version" && event.to_string().contains("@lab-3 runs")
    };
    let is_last = |event: &Value| event.to_string().contains("further ones are not named");
    while seen.iter().filter(is_logged).count() < 12 || !seen.iter().any(is_last) {
        seen.push(events.recv_timeout(PATIENCE).unwrap());
    }
    node.kill().unwrap();
    seen.extend(events.iter());
    assert_eq!(seen.iter().filter(|event| event["event"] == "other-version").count(), 8);
}

/// Starts a node that invites volunteers. Returns it with its events, and the address and the secret in its link.
fn inviting(world: &World) -> (Process, Events, String, String) {
    let (node, events) = spawn(world.author("serve").args(["--cpus", "0", "--invite"]));
    let invited = wait_for(&events, "invited");
    let link = invited["url"].as_str().unwrap().trim_end_matches('/');
    let (address, secret) = link.strip_prefix("http://").unwrap().split_once('/').unwrap();
    (node, events, address.to_owned(), secret.to_owned())
}

/// Returns the network of a node in the swarm of a link.
fn of_link(secret: &str, known: &[&str]) -> Config {
    let secret = u128::from_str_radix(secret, 16).unwrap();
    Config { swarm: swarm_of_link(&secret.to_be_bytes()), ..bare_net("public", 7, known) }
}

#[test]
fn the_author_of_a_link_hears_of_a_volunteer_of_another_version() {
    let world = World::new("other-volunteer");
    let (_node, events, address, secret) = inviting(&world);
    let gate = format!("/ip4/{}/quic-v1", address.replace(':', "/udp/"));
    let listen = vec!["/ip4/127.0.0.1/udp/0/quic-v1".parse().unwrap()];
    let volunteer = outdated(Config { listen, ..of_link(&secret, &[&gate]) });
    assert_refuses(&wait_for(&events, "other-version"), &volunteer);
    assert_eq!(volunteer.runtime.block_on(volunteer.net.peers()), []);
}

#[test]
fn a_volunteer_hears_of_an_author_of_another_version() {
    let world = World::new("other-author").in_swarm("");
    let secret = "5".repeat(32);
    let listen = vec!["/ip4/127.0.0.1/udp/0/quic-v1".parse().unwrap()];
    let gate = outdated(Config { listen, ..of_link(&secret, &[]) });
    let address = gate.net.addresses()[0].to_string();
    let port = address.split('/').nth(4).unwrap();
    let mut join = world.alone("join");
    join.arg(format!("http://127.0.0.1:{port}/{secret}"));
    let (_volunteer, events) = spawn(join.args(["--json", "--cpus", "1"]));
    assert_refuses(&wait_for(&events, "other-version"), &gate);
}

#[test]
fn a_page_of_another_version_is_sent_away_with_the_reason() {
    let world = World::new("other-page");
    let (_node, events, address, secret) = inviting(&world);
    let answer = |request: String| {
        let mut server = TcpStream::connect(&address).unwrap();
        server.set_read_timeout(Some(PATIENCE)).unwrap();
        server.write_all(request.as_bytes()).unwrap();
        let mut answer = Vec::new();
        server.take(4_096).read_to_end(&mut answer).unwrap();
        String::from_utf8_lossy(&answer).into_owned()
    };
    let module = answer(format!("GET /{secret}/version.js HTTP/1.0\r\n\r\n"));
    assert!(module.contains(&format!("\"protocol\":\"{PROTOCOL}\"")), "{module}");
    for (query, version) in [
        ("key=k&name=n&device=phone&cores=1&is_named=false", "another version of essaim,"),
        ("release=9.9.9&protocol=999", "essaim 9.9.9 (protocol 999),"),
    ] {
        let closed = answer(format!(
            "GET /{secret}/socket?{query} HTTP/1.1\r\nHost: {address}\r\nConnection: upgrade\r\n\
             Upgrade: websocket\r\nSec-WebSocket-Version: 13\r\n\
             Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n"
        ));
        assert!(closed.ends_with(&format!("other-version {}", Version::ours())), "{closed}");
        let refusal = wait_for(&events, "other-version");
        assert!(refusal["message"].as_str().unwrap().contains(version), "{refusal}");
        assert_eq!(refusal["hint"], "reload the page there");
    }
}
