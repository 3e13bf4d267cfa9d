//! Costs of a relay, and of nodes without work.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use essaim_test_support::process::{cpu_seconds, proportional_bytes};
use essaim_test_support::{Streamed, Worker, noise, until_every};

use crate::internet::{Internet, Machine};
use crate::nat::Nat;
use crate::swarm::{Server, Swarm};
use crate::{PATIENCE, begin, seconds};

/// WebAssembly program that does nothing: one function, named `_start`, and a memory.
const NOTHING: &[u8] = b"\0asm\x01\0\0\0\
    \x01\x04\x01\x60\0\0\
    \x03\x02\x01\0\
    \x05\x03\x01\0\x01\
    \x07\x13\x02\x06memory\x02\0\x06_start\0\0\
    \x0a\x04\x01\x02\0\x0b";
/// Length of the program in the test, in bytes.
const PROGRAM: usize = 64 << 20;
/// Length of the input in the test, in bytes.
const INPUT: usize = 30_000_000;
/// Time for which idle nodes are observed, after as much time to settle.
const IDLE: Duration = Duration::from_secs(60);

#[test]
#[ignore = "takes minutes; `cargo lab` runs it"]
fn a_relay_carries_large_files() {
    let Some(_turn) = begin() else { return };
    let internet = Internet::new();
    let swarm = Swarm::with_server(&internet);
    let [author, worker] = [(), ()].map(|()| internet.home(Nat::Symmetric));
    let node = swarm.worker(&worker);
    let [program, input] = [("program.wasm", program()), ("input", noise(INPUT))].map(|file| {
        let path = swarm.folder().join(file.0);
        fs::write(&path, file.1).unwrap();
        path
    });
    let Server { node: relay, machine } = swarm.server.as_ref().unwrap();
    let before = Used::now(relay, machine);
    let begun = Instant::now();
    let mut run = swarm.author(&author);
    run.args(["--records", "1000000"]).arg(program).arg(input);
    let mut run = Streamed::start_for(&mut run, PATIENCE);
    let has_ended = || run.child.try_wait().unwrap().is_some();
    until_every(Duration::from_millis(100), PATIENCE, "the job ends", has_ended);
    let took = begun.elapsed();
    let (status, done) = run.is_done();
    assert_eq!((status, done["by"][&node.peer].as_u64()), (0, done["chunks"].as_u64()));
    assert_eq!(internet.direct_bytes(&author, &worker), 0, "no relay was needed");
    let used = Used::now(relay, machine);
    let bytes = (PROGRAM + INPUT) as f64;
    eprintln!(
        "relay: a program of {} MiB and an input of {} MB took {} ({:.1} MB/s); the relay received \
         and sent {:.2} times as much, and used {:.1} s of CPU time",
        PROGRAM >> 20,
        INPUT / 1_000_000,
        seconds(took),
        bytes / 1e6 / took.as_secs_f64(),
        (used.bytes - before.bytes) as f64 / bytes,
        used.cpu - before.cpu,
    );
}

#[test]
#[ignore = "takes minutes; `cargo lab` runs it"]
fn idle_nodes() {
    let Some(_turn) = begin() else { return };
    let internet = Internet::new();
    let swarm = Swarm::with_server(&internet);
    let homes = [Nat::PortRestricted, Nat::Symmetric].map(|nat| (nat, internet.home(nat)));
    let workers = homes.each_ref().map(|(_, home)| swarm.worker(home));
    let Server { node, machine } = swarm.server.as_ref().unwrap();
    let mut nodes = vec![("public".to_owned(), node, machine)];
    nodes.extend(
        homes.iter().zip(&workers).map(|((nat, home), node)| (nat.to_string(), node, home)),
    );
    thread::sleep(IDLE);
    let before: Vec<_> = nodes.iter().map(|(_, node, machine)| Used::now(node, machine)).collect();
    thread::sleep(IDLE);
    eprintln!("\n| idle node | packets per minute | bytes per minute | CPU | memory |");
    eprintln!("| --- | --- | --- | --- | --- |");
    for ((name, node, machine), before) in nodes.iter().zip(before) {
        let used = Used::now(node, machine);
        let minutes = IDLE.as_secs_f64() / 60.0;
        eprintln!(
            "| {name} | {:.0} | {:.0} | {:.2} % | {} MiB |",
            (used.packets - before.packets) as f64 / minutes,
            (used.bytes - before.bytes) as f64 / minutes,
            (used.cpu - before.cpu) / IDLE.as_secs_f64() * 100.0,
            proportional_bytes(&node.process().to_string()).unwrap() >> 20,
        );
    }
}

/// Resources that a node has used so far.
struct Used {
    /// Packets that the machine has received and sent.
    packets: u64,
    /// Bytes that the machine has received and sent, with all headers.
    bytes: u64,
    /// CPU time of the node, in seconds.
    cpu: f64,
}

impl Used {
    fn now(node: &Worker, machine: &Machine) -> Used {
        let traffic = machine.namespace.traffic();
        let cpu = cpu_seconds(&node.process().to_string());
        Used { packets: traffic.packets, bytes: traffic.received + traffic.sent, cpu }
    }
}

/// Returns a program that does nothing, with a custom section of random bytes.
fn program() -> Vec<u8> {
    // The section has an empty name. Its length is encoded in five bytes of seven bits each.
    let len = PROGRAM - NOTHING.len() - 6;
    let digits = [0, 7, 14, 21, 28].map(|at| ((len >> at) as u8 & 0x7f) | 0x80);
    let mut program = [NOTHING, &[0], &digits, &[0]].concat();
    program[NOTHING.len() + 5] &= 0x7f;
    program.extend(noise(len - 1));
    program
}
