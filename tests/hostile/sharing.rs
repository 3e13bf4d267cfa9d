//! Programs of several authors on one machine: nobody is shut out, and strangers come last.

#![cfg_attr(not(linux), allow(unused, reason = "only Linux lists processes"))]

use essaim_jobs::AuthorId;
use essaim_test_support::{process, until};
use essaim_worker::process::{Launch, ProcessConfig, Processes};
use essaim_worker::{Author, ProgramId, Report, Request};

use crate::corpus;
use crate::node::{Node, limits};
use crate::sandbox::sandbox_processes;

const ECHO: &str = include_str!("../it/guests/echo.wat");
/// Memory limit of each chunk, in bytes.
const MEMORY: u64 = 64 << 20;

fn author(number: u8) -> Author {
    Author::Other(AuthorId([number; 32]))
}

/// Starts a chunk that never ends, and waits until it runs.
fn spin(node: &mut Node, ticket: u64) {
    let endless = limits(|l| (l.memory_bytes, l.millis) = (MEMORY, Some(24 * 3_600_000)));
    let job = node.load(corpus::SPIN, endless).unwrap();
    node.begin(job, [ticket]);
    while node.next() != (Report::Started { ticket }) {}
}

#[test]
fn an_endless_chunk_shuts_out_no_other_author() {
    // In the second case, the endless chunk has all of the memory.
    for total_bytes in [u64::MAX, MEMORY] {
        let mut node = Node::with(|config| config.total_bytes = total_bytes);
        node.author = author(1);
        spin(&mut node, 1_000);
        node.author = author(2);
        let echo = node.load(ECHO, limits(|l| l.memory_bytes = MEMORY)).unwrap();
        assert_eq!(node.run(echo, "hello").unwrap(), "hello\n");
    }
}

#[test]
#[cfg(linux)]
fn chunks_that_are_stopped_early_count_for_their_author() {
    let mut node = Node::start();
    node.author = author(1);
    spin(&mut node, 1_000);
    let honest = node.ids()[0];
    let used = |id: u32| process::cpu_seconds(&id.to_string());
    node.author = author(2);
    let endless = limits(|l| (l.memory_bytes, l.millis) = (MEMORY, Some(24 * 3_600_000)));
    let job = node.load(corpus::SPIN, endless).unwrap();
    node.begin(job, 0..=5);
    while node.next() != (Report::Started { ticket: 0 }) {}
    let before = used(honest);
    for ticket in 0..5 {
        let others = || node.ids().into_iter().filter(|id| *id != honest).map(used).sum::<f64>();
        until("the chunk has used 0.7 s", || others() >= 0.7);
        node.stop([ticket]);
        while node.next() != (Report::Started { ticket: ticket + 1 }) {}
    }
    let got = used(honest) - before;
    assert!(got > 0.7, "one author has used 3.5 s, and the other one {got} s");
}

#[test]
#[cfg(linux)]
fn only_the_programs_of_strangers_have_the_lowest_priority() {
    let mut node = Node::with(|config| (config.cpus, config.nice) = (2, 19));
    spin(&mut node, 1_000);
    node.author = author(1);
    spin(&mut node, 1_001);
    assert_eq!(node.priorities(), [process::priority("self").unwrap(), 19]);
}

#[test]
#[cfg(linux)]
fn a_compiler_is_suspended_while_the_node_lends_no_cores() {
    let dir = tempfile::tempdir().unwrap();
    // A compiler that never ends.
    let words = vec!["-c".into(), "exec sleep 1000000".into()];
    let launch = Launch { program: "/bin/sh".into(), words };
    let config = ProcessConfig { launch, ..sandbox_processes(1, &dir.path().join("compiled")) };
    let processes = Processes::new(config, |_| {}).unwrap();
    let program = ProgramId::plain([1; 32]);
    processes.submit(Request::Load { program, bytes: corpus::SPIN.into() });
    let state = || {
        let compilers = processes.processes();
        let mut children = process::children(std::process::id()).into_iter();
        children.find(|(id, _)| compilers.contains(id)).map(|(_, state)| state)
    };
    until("the program is being compiled", || state().is_some());
    processes.lend(0);
    until("the compiler is suspended", || state() == Some('T'));
    processes.lend(1);
    until("the compiler goes on", || state().is_some_and(|state| state != 'T'));
}
