//! Tests of chunks that take long, on machines whose lines fail for a while.

use std::time::Duration;

use essaim_jobs::Trust;
use essaim_sim::diary::End;
use essaim_sim::event::{Cut, Fault};
use essaim_sim::net::Rng;
use essaim_sim::scenario::{Peer, Scenario};
use essaim_sim::world::{Outcome, World};

const HOUR: u64 = 3_600;

const fn secs(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

/// Returns a native job on `workers` nodes with one thread, and an author's node that runs nothing.
fn job(workers: usize, chunks: usize, seconds: u64) -> Scenario {
    let mut nodes = vec![Peer::new(1, 1.0); workers + 1];
    nodes[0].threads = 0;
    let calm = Scenario::calm(nodes, vec![seconds as f64; chunks], Trust::Own, secs(48 * HOUR));
    let mut scenario = Scenario { is_native: true, mild: false, ..calm };
    for node in 1..=workers {
        scenario.fault(Duration::from_millis(10 * node as u64), Fault::Join(node));
    }
    scenario
}

/// Cuts a node off from all others for some seconds.
fn drop_out(scenario: &mut Scenario, node: usize, at: u64, seconds: u64) {
    let number = scenario.faults.len();
    let to = (0..scenario.peers.len()).filter(|other| *other != node).collect();
    let cut = Cut { number, name: "partition", from: [node].into(), to, both: true, noticed: true };
    scenario.fault(secs(at), Fault::Cut(cut));
    scenario.fault(secs(at + seconds), Fault::Mend(number));
}

fn run(seed: u64, mut scenario: Scenario) -> Outcome {
    scenario.faults.sort_by_key(|(at, _)| *at);
    World::new(seed, scenario, false).run().expect("the job ends")
}

/// Returns the number of the node that runs the only chunk of a job on two workers.
fn busy_worker() -> usize {
    run(1, job(2, 1, 1)).diary.runs[0].node
}

#[test]
fn chunks_of_six_hours_outlast_drop_outs_of_five_minutes() {
    for seed in 0..2 {
        let mut scenario = job(4, 7, 6 * HOUR);
        let mut rng = Rng::of(seed, "drop-outs");
        // Each machine drops out once per hour, also the author's.
        for (node, hour) in (0..=4).flat_map(|node| (0..12).map(move |hour| (node, hour))) {
            drop_out(
                &mut scenario,
                node,
                hour * HOUR + 1 + rng.below(HOUR - 301),
                1 + rng.below(300),
            );
        }
        let outcome = run(seed, scenario);
        let runs = outcome.diary.runs.iter();
        let ran: Duration = runs.map(|run| run.ended - run.began).sum();
        let twice = ran.as_secs_f64() / (7 * 6 * HOUR) as f64 - 1.0;
        assert!(twice < 0.02, "{seed}: {twice} {:?}", outcome.diary.runs);
    }
}

#[test]
fn a_dead_member_is_awaited_in_proportion_to_its_chunk() {
    for (age, least, most) in [(1, 0, 5), (60, 25, 40), (3 * HOUR, 595, 605)] {
        let mut scenario = job(2, 1, 4 * HOUR);
        scenario.fault(secs(age), Fault::Crash { node: busy_worker(), disk: false });
        let runs = run(1, scenario).diary.runs;
        let waited = runs[1].began - secs(age);
        assert!((secs(least)..secs(most)).contains(&waited), "{age}: {waited:?}");
    }
}

#[test]
fn of_two_runs_the_one_that_is_surely_further_goes_on() {
    // The copy begins after 200 s of silence.
    for (silence, is_first_further) in [(300, true), (900, false)] {
        let mut scenario = job(2, 1, HOUR);
        drop_out(&mut scenario, busy_worker(), 400, silence);
        let runs = run(1, scenario).diary.runs;
        let ends: Vec<End> = runs.iter().map(|run| run.end).collect();
        assert_eq!(ends, [End::Stopped, End::Finished], "{runs:?}");
        assert!(runs[0].ended < secs(400 + silence + 30), "{runs:?}");
        assert_eq!(runs[1].node == busy_worker(), is_first_further, "{runs:?}");
    }
}

#[test]
fn an_author_that_hears_nobody_gives_nobody_up() {
    for seed in 0..8 {
        let mut scenario = job(3, 1, 100);
        drop_out(&mut scenario, 0, 5, 60);
        let runs = run(seed, scenario).diary.runs;
        assert_eq!(runs.len(), 1, "{seed}: {runs:?}");
    }
}

#[test]
fn no_chunk_runs_twice_if_the_author_goes_before_its_members_know_each_other() {
    for seed in 0..60 {
        let chunks = 1 + seed as usize % 3;
        let mut scenario = job(3, chunks, 100);
        // The members join 200 ms apart, so the first hears of the others only by the next heartbeat.
        scenario.faults[1..].iter_mut().for_each(|(at, _)| *at *= 20);
        let gone = Duration::from_millis(1_000 + 30 * seed);
        scenario.fault(gone, Fault::Crash { node: 0, disk: true });
        scenario.fault(secs(600), Fault::Join(0));
        let runs = run(seed, scenario).diary.runs;
        assert_eq!(runs.len(), chunks, "{seed}: {runs:?}");
    }
}

#[test]
fn two_busy_members_do_not_pass_a_waiting_chunk_to_and_fro() {
    let mut scenario = job(2, 3, 100);
    scenario.fault(secs(5), Fault::Crash { node: 0, disk: true });
    scenario.fault(secs(600), Fault::Join(0));
    let outcome = run(1, scenario);
    assert_eq!(outcome.diary.runs.len(), 3);
    assert!(outcome.kinds["grant"] <= 6, "{:?}", outcome.kinds);
}

#[test]
fn no_chunk_runs_twice_if_the_author_dies_soon_after_its_last_member_has_joined() {
    let mut twice = Vec::new();
    for seed in 0..400 {
        let chunks = 1 + seed as usize % 3;
        let mut scenario = job(3, chunks, 20);
        scenario.faults[1..].iter_mut().for_each(|(at, _)| *at *= 20);
        let gone = Duration::from_millis(900 + Rng::of(seed, "death").below(3_000));
        scenario.fault(gone, Fault::Crash { node: 0, disk: true });
        scenario.fault(secs(90), Fault::Join(0));
        if run(seed, scenario).diary.runs.len() > chunks {
            twice.push(seed);
        }
    }
    assert_eq!(twice, [0; 0]);
}
