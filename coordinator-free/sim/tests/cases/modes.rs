//! Tests of jobs whose author's node hands out all work, and of the change to work stealing.

use std::time::Duration;

use essaim_jobs::{ChunkSet, Trust};
use essaim_sim::diary::End;
use essaim_sim::event::{Cut, Fault};
use essaim_sim::scenario::{Peer, Scenario};
use essaim_sim::world::{Outcome, World};
use essaim_sim::{Profile, SimPeer, simulate};

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns a job on `workers` nodes with one thread, and an author's node that runs nothing.
fn job(workers: usize, trust: Trust, costs: Vec<f64>) -> Scenario {
    let mut nodes = vec![Peer::new(1, 1.0); workers + 1];
    nodes[0].threads = 0;
    let mut scenario = Scenario::calm(nodes, costs, trust, secs(3_000));
    for node in 1..=workers {
        scenario.fault(Duration::from_millis(10 * node as u64), Fault::Join(node));
    }
    scenario
}

fn run(seed: u64, scenario: Scenario) -> Outcome {
    World::new(seed, scenario, false).run().expect("the job ends")
}

fn messages(outcome: &Outcome) -> u64 {
    outcome.kinds.values().sum()
}

#[test]
fn long_chunks_cost_less_than_a_message_per_member_and_second() {
    for workers in [4, 16, 100] {
        // The difference leaves out the start and the end of the job.
        let [short, long] =
            [2, 5].map(|minutes| run(1, job(workers, Trust::Own, vec![60.0; minutes * workers])));
        let rate = (messages(&long) - messages(&short)) as f64 / workers as f64 / 180.0;
        assert!(rate < 1.0, "{workers}: {rate} {:?}", long.kinds);
        assert!(long.makespan < secs(302), "{workers}: {:?}", long.makespan);
    }
}

#[test]
fn waiting_chunks_move_to_members_that_come_later() {
    let mut scenario = job(8, Trust::Own, vec![15.0; 8]);
    for (at, fault) in &mut scenario.faults {
        if matches!(fault, Fault::Join(5..)) {
            *at += secs(1);
        }
    }
    let outcome = run(1, scenario);
    assert!(outcome.makespan < secs(17), "{:?}", outcome.makespan);
    assert_eq!(outcome.diary.runs.len(), 8, "no chunk is begun twice");
}

#[test]
fn members_finish_a_job_whose_author_dies_together_with_some_of_them() {
    let back = secs(55);
    for (seed, workers) in (0..6).flat_map(|seed| [(seed, 6), (seed, 60)]) {
        for trust in [Trust::Own, Trust::Audit] {
            let chunks = 40 * workers;
            let mut scenario = job(workers, trust, vec![0.5; chunks]);
            let dying = (0..=workers).step_by(5);
            dying.for_each(|node| scenario.fault(secs(8), Fault::Crash { node, disk: node == 0 }));
            scenario.fault(back, Fault::Join(0));
            let outcome = run(seed, scenario);
            let runs = outcome.diary.runs.iter();
            let alone = runs.filter(|run| run.end == End::Finished && run.ended < back);
            let alone: ChunkSet = alone.map(|run| run.chunk).collect();
            assert_eq!(alone.len(), chunks as u64, "{seed} {workers} {trust:?}");
            assert!(
                trust != Trust::Own || outcome.waste < 0.08,
                "{seed} {workers} {}",
                outcome.waste
            );
        }
    }
}

#[test]
fn an_author_that_is_silent_for_seconds_causes_no_gossip() {
    let calm = job(48, Trust::Own, vec![1.0; 1_440]);
    let mut slow = calm.clone();
    for (number, at) in [5, 13, 21].into_iter().enumerate() {
        let to = (1..=48).collect();
        let cut =
            Cut { number, name: "one-way cut", from: [0].into(), to, both: false, noticed: false };
        slow.fault(secs(at), Fault::Cut(cut));
        slow.fault(secs(at + 4), Fault::Mend(number));
    }
    let [calm, slow] = [calm, slow].map(|scenario| run(1, scenario));
    let rate = |outcome| messages(outcome) as f64 / outcome.makespan.as_secs_f64();
    assert_eq!(slow.kinds["record"], calm.kinds["record"], "{:?}", slow.kinds);
    assert!(rate(&slow) <= rate(&calm), "{:?} {:?}", slow.kinds, calm.kinds);
}

#[test]
fn members_that_are_too_many_for_the_author_share_the_work_themselves() {
    let grants_and_time = |dispatched| {
        let outcome = run(1, Scenario { dispatched, ..job(60, Trust::Own, vec![0.25; 7_200]) });
        (outcome.kinds["grant"], outcome.makespan.as_secs_f64())
    };
    let (few_grants, stealing) = grants_and_time(30);
    let (grants, dispatching) = grants_and_time(60);
    assert!(2 * few_grants < grants, "{few_grants} {grants}");
    assert!(stealing < 33.0 && dispatching < 33.0, "{stealing} {dispatching}");
}

#[test]
fn members_that_ignore_heartbeats_work_as_fast_as_the_others() {
    let mut scenario = job(12, Trust::Own, vec![0.25; 1_440]);
    scenario.gossipers = (1..=12).step_by(2).collect();
    let outcome = run(1, scenario);
    assert!(outcome.ratio < 1.05 && outcome.waste < 0.01, "{} {}", outcome.ratio, outcome.waste);
}

#[test]
fn many_members_that_join_at_once_stay_within_the_authors_traffic() {
    let profile = Profile {
        costs_micros: vec![1_000_000; 8],
        peers: vec![SimPeer { threads: 1, speed: 1.0 }; 64],
        latency: Duration::from_millis(1),
        bandwidth: None,
        lifetimes: None,
        seed: 1,
    };
    simulate(&profile).expect("the job stays within the simulator's bounds");
}
