//! Programs that together would take more memory than the machine lends.

use std::collections::BTreeSet;

use essaim_worker::process::ProcessConfig;
use essaim_worker::{Failure, Report};

use crate::corpus;
use crate::node::{Node, limits};

const ECHO: &str = include_str!("../it/guests/echo.wat");

/// Limits the memory of all chunks together to two chunks of 64 MiB and one of 4 MiB.
fn for_two(config: &mut ProcessConfig) {
    config.total_bytes = (2 * 64 + 4) << 20;
}

#[test]
fn no_more_chunks_run_at_once_than_memory_allows() {
    let mut node = Node::with(|config| {
        for_two(config);
        config.cpus = 4;
    });
    let spin = node
        .load(corpus::SPIN, limits(|l| (l.memory_bytes, l.millis) = (64 << 20, Some(3_600_000))))
        .unwrap();
    let small = node
        .load(corpus::SPIN, limits(|l| (l.memory_bytes, l.millis) = (4 << 20, Some(200))))
        .unwrap();
    node.begin(spin, 0..6);
    let mut running = BTreeSet::new();
    for over in 0..6 {
        while running.len() < 2.min(6 - over) {
            match node.next() {
                Report::Started { ticket } => assert!(running.insert(ticket)),
                Report::Loaded { .. } => {}
                other => panic!("{other:?}"),
            }
        }
        // While two chunks run and others wait, a small chunk runs. It runs long enough that a
        // third large one would show.
        for _ in 0..2 {
            node.begin(small, [100]);
            loop {
                match node.next() {
                    Report::Failed { ticket: 100, failure: Failure::TimedOut { .. }, .. } => break,
                    Report::Started { ticket: 100 } => {}
                    other => panic!("beside {running:?}: {other:?}"),
                }
            }
        }
        let first = running.pop_first().unwrap();
        node.stop([first]);
        loop {
            match node.next() {
                Report::Failed { ticket, failure: Failure::Stopped, .. } if ticket == first => {
                    break;
                }
                Report::Started { ticket } => assert!(running.insert(ticket) && running.len() <= 2),
                other => panic!("{other:?}"),
            }
        }
    }
    node.is_well();
}

#[test]
fn freed_memory_admits_as_many_chunks_as_fit() {
    let mut node = Node::with(|config| {
        for_two(config);
        config.cpus = 4;
    });
    let [large, two, small] = [128, 64, 4].map(|mib| {
        let program = if mib == 4 { ECHO } else { corpus::SPIN };
        node.load(program, limits(|l| (l.memory_bytes, l.millis) = (mib << 20, Some(3_600_000))))
            .unwrap()
    });
    node.begin(large, [0]);
    while node.next() != (Report::Started { ticket: 0 }) {}
    node.begin(two, [1, 2]);
    // The idle processes find no memory for large chunks and end; one of them runs the small chunk.
    node.begin(small, [3]);
    while !matches!(node.next(), Report::Finished { ticket: 3, .. }) {}
    node.stop([0]);
    let mut started = BTreeSet::new();
    while started.len() < 2 {
        if let Report::Started { ticket } = node.next() {
            started.insert(ticket);
        }
    }
    assert_eq!(started, BTreeSet::from([1, 2]));
}

#[test]
fn a_suspended_chunk_that_holds_all_memory_is_resumed() {
    let mut node = Node::with(|config| {
        for_two(config);
        config.cpus = 2;
    });
    let spin = node
        .load(corpus::SPIN, limits(|l| (l.memory_bytes, l.millis) = (64 << 20, Some(1_000))))
        .unwrap();
    let large = node.load(ECHO, limits(|l| l.memory_bytes = 128 << 20)).unwrap();
    node.begin(spin, [0, 1]);
    let mut running = BTreeSet::new();
    while running.len() < 2 {
        if let Report::Started { ticket } = node.next() {
            running.insert(ticket);
        }
    }
    // One of the two chunks is suspended. The other ends, and then there is no memory for a third.
    node.lend(1);
    node.begin(large, [2]);
    let mut late = 0;
    loop {
        match node.next() {
            Report::Failed { ticket: 0 | 1, failure: Failure::TimedOut { .. }, .. } => late += 1,
            Report::Finished { ticket: 2, .. } => break,
            Report::Started { .. } => {}
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(late, 2);
    node.is_well();
}

#[test]
#[cfg(linux)]
fn a_program_gets_the_memory_of_removed_files_only_once() {
    let mut node = Node::start();
    let little = limits(|l| l.memory_bytes = 256 << 20);
    let job = node.load(corpus::FILE_THEN_MEMORY, little).unwrap();
    node.begin(job, [1_000]);
    while !matches!(node.next(), Report::Progress { ticket: 1_000, .. }) {}
    // The process has some memory of its own, but not twice 224 MiB for the program.
    let resident = node.resident_bytes();
    assert!(resident < 384 << 20, "the process has {resident} bytes of memory");
    node.stop([1_000]);
    node.is_well();
}
