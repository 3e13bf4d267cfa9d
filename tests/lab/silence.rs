//! Machines in one local network. They send nothing until their user names others, and with `--public` they find each other.

use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use essaim_test_support::{Worker, root, run, script, spawn, wait_for, with_path};
use tempfile::TempDir;

use crate::begin_with;
use crate::namespace::{self, Namespace};

/// Machines on one switch. Their systems send nothing by themselves.
struct Cafe {
    machines: Vec<Namespace>,
    _switch: Namespace,
    dir: TempDir,
}

impl Cafe {
    fn new(count: usize) -> Cafe {
        let switch = Namespace::new("switch");
        switch.ip("link add lan type bridge mcast_snooping 0\nlink set lan up");
        let machine = |number: usize| {
            let machine = Namespace::new("machine");
            // The system would announce its address for IPv6.
            machine.set("ipv6/conf/default/disable_ipv6", "1");
            switch.connect(&format!("port{number}"), &machine, "eth0");
            switch.ip(&format!("link set port{number} master lan"));
            let address = format!("addr add 192.168.7.{}/24 dev eth0", number + 2);
            machine.ip(&format!("{address}\nroute add default via 192.168.7.1"));
            machine
        };
        let machines = (0..count).map(machine).collect();
        Cafe { machines, _switch: switch, dir: tempfile::tempdir().unwrap() }
    }

    fn essaim(&self, machine: usize, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let own = self.dir.path().join(machine.to_string());
        let mut command = self.machines[machine].essaim(&own, words.next().unwrap());
        command.args(words).env("ESSAIM_SCRATCH", self.dir.path()).current_dir(self.dir.path());
        command
    }

    fn lend(&self, machine: usize) -> Worker {
        Worker::start(self.essaim(machine, "join --public --on-battery --nice 0"))
    }

    fn read(&self, machine: usize, table: &str) -> String {
        let path = format!("/proc/thread-self/net/{table}");
        self.machines[machine].run(|| fs::read_to_string(path).unwrap_or_default())
    }

    /// Returns the number of packets that a machine has sent, also to itself.
    fn sent(&self, machine: usize) -> u64 {
        let interfaces = self.read(machine, "dev");
        let counters = interfaces.lines().filter_map(|line| Some(line.split_once(':')?.1));
        counters.map(|all| all.split_whitespace().nth(9).unwrap().parse::<u64>().unwrap()).sum()
    }

    fn sockets(&self, machine: usize) -> Vec<String> {
        let tables = ["tcp", "tcp6", "udp", "udp6"].map(|table| self.read(machine, table));
        tables.iter().flat_map(|table| table.lines().skip(1)).map(str::to_owned).collect()
    }
}

#[test]
fn without_an_option_no_command_sends_a_packet_or_opens_a_port() {
    let Some(_turn) = begin_with(namespace::missing) else { return };
    let cafe = Cafe::new(2);
    let _stranger = cafe.lend(1);
    let readme = fs::read_to_string(root().join("README.md")).unwrap();
    let first = readme.split("```sh\ncargo run --release -- ").nth(1).unwrap();
    let first = first.split('#').next().unwrap();
    for (line, output) in [
        (first, "664579\n"),
        ("run --native echo -- {} ::: native", "native\n"),
        ("exec -n -- echo step", "step\n"),
        ("parallel echo ::: job", "job\n"),
    ] {
        assert_eq!(run(&mut cafe.essaim(0, line), b"").well().stdout, output.as_bytes(), "{line}");
        assert_eq!(cafe.sent(0), 0, "{line}");
    }
    // The node for steps would stay for a while.
    run(&mut cafe.essaim(0, "stop"), b"");
    for line in ["jobs", "peers", "doctor", "attach 1234", "join", "bench --peers"] {
        run(&mut cafe.essaim(0, line), b"");
        assert_eq!(cafe.sent(0), 0, "{line}");
    }

    let mut waiting = cafe.essaim(0, "run --json --lines 1 wordcount");
    let (mut job, events) = spawn(waiting.stdin(Stdio::piped()).stdout(Stdio::null()));
    job.stdin.as_mut().unwrap().write_all(b"to bee\nor not\n").unwrap();
    wait_for(&events, "submitted");
    assert_eq!(cafe.sockets(0), [""; 0]);
    drop(job.stdin.take());
    assert!(job.wait().unwrap().success());

    let (_server, events) = spawn(&mut cafe.essaim(0, "serve --json"));
    wait_for(&events, "page");
    let sockets = cafe.sockets(0);
    assert!(sockets.len() == 1 && sockets[0].contains(": 0100007F:"), "only the page: {sockets:?}");
    assert_eq!(run(&mut cafe.essaim(0, "run primes 0..1000"), b"").well().stdout, b"168\n");
    assert_eq!(cafe.sent(0), 0);
}

#[test]
fn a_job_on_hosts_searches_for_nobody_else() {
    let Some(_turn) = begin_with(namespace::missing) else { return };
    let cafe = Cafe::new(2);
    let _stranger = cafe.lend(1);
    // The host is the same machine, so nothing has to leave it.
    let bin = cafe.dir.path().join("bin");
    let ssh = "#!/bin/sh\nwhile [ \"$1\" != -- ]; do shift; done\nHOME=${0%/*} TMPDIR=${0%/*} sh -c \"$3\"";
    script(bin.join("ssh"), ssh);
    std::os::unix::fs::symlink(essaim_test_support::essaim(), bin.join("essaim")).unwrap();
    let mut job = with_path(cafe.essaim(0, "run -S n1 --cpus 0 primes 0..200_000_000"), bin);
    assert_eq!(run(&mut job, b"").well().stdout, b"11078937\n");
    assert_eq!(cafe.machines[0].traffic().sent, 0);
}

#[test]
fn with_public_two_workers_without_an_address_count_the_words_of_a_text() {
    let Some(_turn) = begin_with(namespace::missing) else { return };
    let cafe = Cafe::new(3);
    let workers = [cafe.lend(1), cafe.lend(2)];
    let text = root().join("LICENSE-APACHE");
    // Each chunk needs both workers.
    let mut job = cafe.essaim(0, "run --public --cpus 0 --copies 2 --lines 20 wordcount");
    let counts = String::from_utf8(run(job.arg(&text), b"").well().stdout).unwrap();
    let count = |line: &str| line.split_once('\t').unwrap().1.parse::<u64>().unwrap();
    let wc = run(Command::new("wc").arg("-w"), &fs::read(&text).unwrap()).well().stdout;
    let words: u64 = counts.lines().map(count).sum();
    assert_eq!(words.to_string(), String::from_utf8(wc).unwrap().trim());
    for mut worker in workers {
        assert!(worker.interrupt()["chunks_run"].as_u64().unwrap() > 0);
    }
}
