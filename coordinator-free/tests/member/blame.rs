//! Tests of the blame for differing results: members that only kept a result, and members with
//! another engine, are not accused.

use std::time::Duration;

use coordinator_free::{Config, Input, Member, Notice, Resume};
use essaim_jobs::{ChunkIndex, Leaf, Trust};

use super::rounds::{Ended, run, worker};
use super::support::{MS, config, drain, node, results_of, right, say, set, trap, wrong};

const NEW: &str = "wasmtime-48.0.12/x86_64/8";
/// Engines of another version, and of another architecture.
const OTHERS: [&str; 2] = ["wasmtime-48.0.8/x86_64/7", "wasmtime-48.0.12/aarch64/8"];
const CHUNKS: u32 = 60;

type Results = fn(ChunkIndex) -> Leaf;

fn checked(trust: Trust, copies: u8, threads: u16) -> Config {
    Config { trust, copies, bears: CHUNKS, ..config(0, threads, CHUNKS) }
}

/// Asserts that the job has the results of `expected`, and that node 1 is out of it. Returns true
/// if node 1 is accused, which must be so in all places or in none.
fn is_accused(job: &Ended, expected: Results) -> bool {
    assert_eq!(job.accepted.len(), CHUNKS as usize);
    assert!(job.accepted.iter().all(|(chunk, leaf)| *leaf == expected(*chunk)));
    assert_eq!(job.author.ledger().bans().keys().collect::<Vec<_>>(), [&node(1)]);
    let (_, passed, faults) = job.author.votes().find(|(voter, ..)| *voter == node(1)).unwrap();
    assert_eq!(passed, 0);
    let is_told = job.notices.contains(&Notice::Banned { peer: node(1) });
    assert_eq!((faults > 0, job.author.view().checks.wrong_peers > 0), (is_told, is_told));
    assert!(is_told || !job.notices.iter().any(|notice| matches!(notice, Notice::Outvoted { .. })));
    is_told
}

#[test]
fn a_member_is_accused_only_if_its_engine_is_the_authors() {
    let differences: [(Results, Results); 3] = [(right, wrong), (right, trap), (trap, right)];
    for (trust, copies) in [(Trust::Audit, 1), (Trust::Quorum, 1), (Trust::Own, 2)] {
        for (ours, theirs) in differences {
            for engine in [NEW, OTHERS[0], OTHERS[1]] {
                let workers = [worker(NEW, ours), worker(engine, theirs), worker(NEW, ours)];
                let job = run(checked(trust, copies, 1), &workers);
                assert_eq!(is_accused(&job, ours), engine == NEW, "{trust:?} {copies} {engine}");
            }
        }
    }
}

#[test]
fn a_member_is_accused_by_a_majority_only_of_its_own_engine() {
    for (engine, of_majority) in [(NEW, NEW), (NEW, OTHERS[0]), (OTHERS[0], NEW)] {
        let mut workers = vec![worker(NEW, right), worker(engine, wrong)];
        workers.extend([worker(of_majority, right); 5]);
        let job = run(checked(Trust::Quorum, 1, 0), &workers);
        assert_eq!(is_accused(&job, right), engine == of_majority, "{engine} {of_majority}");
    }
}

#[test]
fn naming_the_engine_of_another_member_does_not_make_it_a_liar() {
    let mut workers = vec![worker(NEW, right), worker(OTHERS[0], wrong)];
    workers.extend([worker(OTHERS[0], right); 3]);
    assert!(!is_accused(&run(checked(Trust::Quorum, 1, 1), &workers), right));
}

#[test]
fn passed_checks_are_remembered_only_if_the_engine_has_made_no_difference() {
    let rarely: Results = |chunk| if chunk.0 % 8 == 7 { wrong(chunk) } else { right(chunk) };
    for (result, is_credited) in [(right as Results, true), (rarely, false)] {
        let workers = [worker(NEW, right), worker(OTHERS[0], result), worker(NEW, right)];
        let job = run(Config { chunks: 400, ..checked(Trust::Quorum, 1, 1) }, &workers);
        let (_, passed, faults) = job.author.votes().find(|(voter, ..)| *voter == node(1)).unwrap();
        assert_eq!((passed > 0, faults), (is_credited, 0));
        assert!(job.accepted.iter().all(|(chunk, leaf)| *leaf == right(*chunk)));
    }
}

#[test]
fn a_member_that_has_only_kept_made_up_outputs_stays_in_the_job() {
    for (engine, is_banned) in [("", false), ("test", true)] {
        let resume = Resume { again: true, ..Resume::default() };
        let mut author = Member::new(Config { resume, ..checked(Trust::Audit, 1, 2) }, MS);
        let chunks = set(&[(0, 2)]);
        say(&mut author, MS, 1, results_of(engine, 1, &chunks, wrong));
        // Both chunks fail at the author's node.
        let results = chunks.iter().map(|chunk| (chunk, trap(chunk))).collect();
        author.handle(2 * MS, Input::Finished { results, cpu_micros: 1, wall_micros: 1 });
        author.tick(Duration::from_secs(1));
        drain(&mut author);
        assert_eq!(author.ledger().bans().contains_key(&node(1)), is_banned, "{engine:?}");
    }
}
