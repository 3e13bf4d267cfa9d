//! Nodes in two local networks that are joined later. No machine notices a change of its own
//! interface. The times are printed.

use std::net::{Ipv4Addr, UdpSocket};
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use essaim_test_support::{PATIENCE, Streamed, Worker, guest, run, until_every};
use tempfile::TempDir;

use crate::namespace::Namespace;
use crate::nodes::other_hours;
use crate::{begin, seconds};

/// Time for which the questions in a network are counted.
const COUNTED: Duration = Duration::from_secs(40);

/// Two switches with machines, and a cable between them that is not plugged in at first.
struct Networks {
    switches: Namespace,
    machines: Vec<Namespace>,
    dir: TempDir,
}

impl Networks {
    /// Creates a machine for each of the `sides`, which are numbers of switches: 0 or 1.
    fn new(sides: &[u8]) -> Networks {
        let switches = Namespace::new("switches");
        switches.ip("link add end0 type veth peer name end1\nlink set end1 up");
        for side in 0..2 {
            switches.ip(&format!(
                "link add br{side} type bridge mcast_snooping 0\nlink set br{side} up\n\
                 link set end{side} master br{side}"
            ));
        }
        switches.ip("addr add 10.77.0.254/24 dev br0");
        let machine = |(number, side)| {
            let machine = Namespace::new("machine");
            switches.connect(&format!("port{number}"), &machine, "eth0");
            switches.ip(&format!("link set port{number} master br{side}"));
            machine.ip(&format!("addr add 10.77.0.{number}/24 dev eth0"));
            machine
        };
        let machines = (1..).zip(sides).map(machine).collect();
        Networks { switches, machines, dir: tempfile::tempdir().unwrap() }
    }

    fn plug(&self, state: &str) {
        self.switches.ip(&format!("link set end0 {state}"));
    }

    fn essaim(&self, machine: usize, verb: &str, swarm: &str) -> Command {
        let own = self.dir.path().join(machine.to_string());
        let mut command = self.machines[machine].essaim(&own, verb);
        command.args(["--public", "--swarm", swarm]);
        command
    }

    /// Starts a node that lends a core, or one that lends none at this time of the day.
    fn join(&self, machine: usize, swarm: &str, lends: bool) -> Worker {
        let mut join = self.essaim(machine, "join", swarm);
        join.args(["--nice", "0"]);
        if !lends {
            join.args(["--hours", &other_hours()]);
        }
        Worker::start(join)
    }

    /// Waits until the node on a machine has `count` peers.
    fn connects(&self, machine: usize, count: u64) {
        until_every(Duration::from_millis(500), PATIENCE, "a number of peers", || {
            let status = run(self.essaim(machine, "status", "lab").arg("--json"), b"").well();
            status.values()[0]["connected"] == count
        });
    }

    /// Counts the questions for nodes, by IPv4, that reach the first switch during [`COUNTED`].
    fn questions(&self) -> usize {
        let socket = self.switches.run(|| UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 5_353)).unwrap());
        socket.join_multicast_v4(&[224, 0, 0, 251].into(), &[10, 77, 0, 254].into()).unwrap();
        socket.set_read_timeout(Some(Duration::from_millis(100))).unwrap();
        let begun = Instant::now();
        let mut packet = [0; 9_000];
        let mut count = 0;
        while begun.elapsed() < COUNTED {
            // The first bit of the third byte marks an answer.
            count += usize::from(socket.recv(&mut packet).is_ok() && packet[2] < 0x80);
        }
        count
    }
}

#[test]
fn neighbours_meet_when_their_networks_are_joined() {
    let Some(_turn) = begin() else { return };
    let rows = thread::scope(|scope| {
        let cases = [lone_nodes, a_waiting_job].map(|case| scope.spawn(case));
        cases.map(|case| case.join().unwrap())
    });
    eprintln!("\n| nodes | questions in {} | met after |\n| --- | --- | --- |", seconds(COUNTED));
    eprintln!("{}", rows.join("\n"));
}

#[test]
fn a_node_whose_firewall_lets_in_only_multicast_finds_its_neighbour_at_its_start() {
    let Some(_turn) = begin() else { return };
    let networks = Networks::new(&[0, 0]);
    networks.machines[1].nft(
        "table inet wall {
            chain input {
                type filter hook input priority 0; policy drop;
                ct state established accept
                iif lo accept
                ip daddr 224.0.0.251 udp dport 5353 accept
            }
        }",
    );
    let lender = networks.join(0, "lab", true);
    let listed = run(networks.essaim(1, "peers", "lab").arg("--json"), b"").well();
    assert_eq!(listed.values()[0]["peer"], lender.peer);
}

/// Four nodes of different swarms share a network. The peer of the first one is in the other.
fn lone_nodes() -> String {
    let networks = Networks::new(&[0, 0, 0, 0, 1, 1]);
    let swarms = ["lab", "b", "c", "d", "lab", "e"].into_iter().enumerate();
    let _nodes: Vec<Worker> = swarms.map(|(at, swarm)| networks.join(at, swarm, false)).collect();
    let questions = networks.questions();
    // Each node asks once. Without regard to the others, each would ask four or five times.
    assert!((1..14).contains(&questions), "{questions} questions");
    networks.plug("up");
    let plugged = Instant::now();
    networks.connects(0, 1);
    format!("| alone, beside other swarms | {questions} | {} |", seconds(plugged.elapsed()))
}

/// Each network has two idle nodes of one swarm. Only those in the second one lend their cores.
fn a_waiting_job() -> String {
    let networks = Networks::new(&[0, 0, 1, 1, 0]);
    let _nodes: Vec<Worker> = (0..4).map(|at| networks.join(at, "lab", at >= 2)).collect();
    networks.connects(0, 1);
    networks.connects(2, 1);
    let questions = networks.questions();
    assert!(questions <= 1, "idle nodes with peers have asked {questions} questions");
    let mut author = networks.essaim(4, "run", "lab");
    author.args(["--json", "--cpus", "0", "--trust", "own"]).arg(guest("through"));
    let mut author = Streamed::start(author.args([":::", "here"]));
    networks.connects(0, 2);
    networks.plug("up");
    let plugged = Instant::now();
    author.prints(|out| out.starts_with(b"here"));
    let met = seconds(plugged.elapsed());
    assert_eq!(author.is_done().0, 0);
    format!("| idle with a peer, and then a job that waits | {questions} | {met} |")
}

#[test]
#[ignore = "takes minutes; `cargo lab` runs it"]
fn neighbours_meet_again_after_a_broken_cable() {
    let Some(_turn) = begin() else { return };
    let networks = Networks::new(&[0, 1]);
    networks.plug("up");
    let _nodes = [0, 1].map(|machine| {
        // An idle connection by TCP would outlast the break.
        let mut join = networks.essaim(machine, "join", "lab");
        join.args(["--listen", "/ip4/0.0.0.0/udp/0/quic-v1"]);
        Worker::start(join)
    });
    networks.connects(0, 1);
    networks.plug("down");
    networks.connects(0, 0);
    networks.connects(1, 0);
    let questions = networks.questions();
    networks.plug("up");
    let plugged = Instant::now();
    networks.connects(0, 1);
    eprintln!(
        "broken cable: {questions} questions, met again after {}",
        seconds(plugged.elapsed())
    );
}
