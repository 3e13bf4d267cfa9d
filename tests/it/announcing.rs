//! Tests of the questions before a link is announced or searched on BitTorrent's DHT. A link on loopback never does,
//! so each test has a network namespace with another address. A silent socket stands in for the DHT.

use std::fs::{self, File};
use std::io::Write;
use std::net::UdpSocket;
use std::process::{Command, Stdio};

use essaim_test_support::{Process, Worker, World, guest, in_own_network, in_shell, run, until};

use crate::terminal::on_terminal;

const QUESTION: &str = "? [y/N]";
/// Words of the message about a link that is announced.
const ANNOUNCED: &str = "they find you on BitTorrent";

/// Author of links, and the entrance of the DHT.
struct Author {
    dht: UdpSocket,
    world: World,
}

/// Starts the calling test again in a network namespace, and calls `test` there.
fn in_namespace(test: impl FnOnce(&Author)) {
    in_own_network(|| {
        let dht = UdpSocket::bind("127.0.0.1:0").unwrap();
        dht.set_nonblocking(true).unwrap();
        test(&Author { dht, world: World::new("announcing").in_swarm("") });
    });
}

impl Author {
    fn verb(&self, verb: &str) -> Command {
        let mut command = self.world.bare(verb);
        command.args(["--listen", "/ip4/10.9.0.1/tcp/0", "--internet-bootstrap"]);
        command.arg(self.dht.local_addr().unwrap().to_string()).env("TERM", "dumb");
        command
    }

    fn job(&self, options: &[&str]) -> Command {
        let mut command = self.verb("run");
        command
            .args(["--invite", "--cpus", "1"])
            .args(options)
            .arg(guest("echo"))
            .args([":::", "a"]);
        command
    }

    fn revoke(&self) {
        run(self.verb("invite").arg("--revoke"), b"").well();
    }

    fn has_reached_dht(&self) -> bool {
        self.dht.peek_from(&mut [0; 2_048]).is_ok()
    }

    /// Starts a command on a terminal, and types `keys` when the question has come.
    fn answer(&self, command: &Command, keys: &str) -> Process {
        let screen = self.world.dir.path().join("screen");
        let mut terminal = on_terminal(command);
        terminal.stdin(Stdio::piped()).stdout(File::create(&screen).unwrap());
        let mut terminal = Process(terminal.spawn().unwrap());
        until("the question comes", || fs::read_to_string(&screen).unwrap().contains(QUESTION));
        assert!(!self.has_reached_dht());
        terminal.stdin.as_mut().unwrap().write_all(keys.as_bytes()).unwrap();
        terminal
    }
}

/// Runs a command on a terminal, checks that it asks nothing, and returns true if it announces the link.
#[track_caller]
fn announces_unasked(command: &Command) -> bool {
    let shown = String::from_utf8(run(&mut on_terminal(command), b"").well().stdout).unwrap();
    assert!(!shown.contains(QUESTION), "{shown}");
    shown.contains(ANNOUNCED) || shown.contains("\"is_on_dht\":true")
}

#[test]
fn a_person_is_asked_once_per_link() {
    in_namespace(|author| {
        // Neither a node that stays off the DHT nor Ctrl-C settles the question.
        assert!(!announces_unasked(&author.job(&["--no-mdns"])));
        let mut serve = author.verb("serve");
        serve.arg("--invite");
        assert_eq!(author.answer(&serve, "\x03").wait().unwrap().code(), Some(130));

        assert!(author.answer(&author.job(&[]), "\n").wait().unwrap().success());
        assert!(!announces_unasked(&author.job(&[])));

        author.revoke();
        let mut node = author.answer(&serve, "what?\ny\n");
        until("the link is announced", || author.has_reached_dht());
        assert!(announces_unasked(&author.verb("invite")));
        node.stdin.as_mut().unwrap().write_all(b"\x03").unwrap();
        node.wait().unwrap();
        assert!(announces_unasked(&author.job(&[])));
    });
}

#[test]
fn no_answer_is_a_no() {
    in_namespace(|author| {
        assert!(!announces_unasked(&author.job(&["--invite-local"])));
        for command in [
            author.job(&["--json"]),
            in_shell("\"$@\" </dev/null", &author.job(&[])),
            in_shell("\"$@\" 2>&1 | cat", &author.job(&[])),
            in_shell("set -m; \"$@\" & wait $!", &author.job(&[])),
        ] {
            author.revoke();
            assert!(!announces_unasked(&command), "{command:?}");
        }
        assert!(!author.has_reached_dht());
        assert!(announces_unasked(&author.job(&["--internet"])));
    });
}

#[test]
fn a_link_that_was_announced_unasked_is_not_announced_again() {
    in_namespace(|author| {
        assert!(!announces_unasked(&author.job(&["--json"])));
        let file = author.world.dir.path().join("data/essaim/1/people/link.json");
        let saved = fs::read_to_string(&file).unwrap();
        assert!(saved.contains(r#""is_agreed":false"#), "{saved}");
        fs::write(&file, saved.replace(r#""is_agreed":false"#, r#""was_announced":true"#)).unwrap();
        assert!(!announces_unasked(&author.job(&["--json"])));
    });
}

#[test]
fn a_volunteer_searches_the_dht_only_after_a_yes() {
    in_namespace(|author| {
        let join = || {
            let mut join = author.verb("join");
            join.arg(format!("http://10.9.0.1:9/{:032x}/", 7));
            join
        };
        let mut script = Worker::start(join());
        assert_eq!(script.event("searching")["is_on_dht"], false);
        _ = script.event("lonely");
        script.interrupt();
        let mut person = author.answer(&join(), "y\n");
        until("the link is searched", || author.has_reached_dht());
        person.stdin.as_mut().unwrap().write_all(b"\x03").unwrap();
        person.wait().unwrap();
    });
}
