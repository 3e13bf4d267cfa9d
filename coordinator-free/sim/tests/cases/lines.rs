//! Tests of jobs whose inputs and outputs cross limited lines, and whose authors know their peers.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, Trust};
use essaim_sim::event::{Cut, Fault};
use essaim_sim::net::Weather;
use essaim_sim::scenario::{Peer, Scenario};
use essaim_sim::transfers::Lines;
use essaim_sim::world::{Outcome, World};

/// Delay in milliseconds, and upload and download in Mbit/s.
type Net = (u64, f64, f64);
const LAN: Net = (1, 1_000.0, 1_000.0);
const HOME: Net = (30, 20.0, 100.0);
const SLOW: Net = (30, 2.0, 2.0);

/// Returns a job of equal chunks on nodes with one thread. The peers join one after the other.
fn scenario(net: Net, peers: usize, trust: Trust, (chunks, seconds): (usize, f64)) -> Scenario {
    let nodes = vec![Peer::new(1, 1.0); peers + 1];
    let deadline = Duration::from_secs(2_000);
    let mut scenario = Scenario::calm(nodes, vec![seconds; chunks], trust, deadline);
    scenario.weather = Weather::fair(Duration::from_millis(net.0), 0.0, 0.05);
    for node in 1..=peers {
        scenario.fault(Duration::from_millis(100 + 50 * node as u64), Fault::Join(node));
    }
    scenario
}

/// Returns the same as [`scenario`], with an author's node that runs no chunks.
fn workers(net: Net, peers: usize, trust: Trust, work: (usize, f64)) -> Scenario {
    let mut scenario = scenario(net, peers, trust, work);
    scenario.peers[0].threads = 0;
    scenario
}

/// Runs a job with megabytes of input and of output per second of work.
fn run(mut scenario: Scenario, (_, up, down): Net, [input, output]: [f64; 2]) -> Outcome {
    let bytes = |megabytes| megabytes * 1e6 * scenario.costs.as_ref().expect("it is calm")[0];
    let lines =
        Lines { input: bytes(input), output: bytes(output), up: up * 125e3, down: down * 125e3 };
    scenario.blobs = output > 0.0;
    World::new(1, scenario, false).with_lines(lines).run().expect("the job ends")
}

#[test]
fn a_job_is_no_slower_with_peers_than_alone() {
    let sizes = [0.0, 1.0, 20.0, 70.0].into_iter().flat_map(|input| [[input, 0.0], [input, 20.0]]);
    let mut slower = Vec::new();
    for (size, net) in sizes.flat_map(|size| [LAN, HOME, SLOW].map(|net| (size, net))) {
        for (peers, trust) in [1, 8].into_iter().flat_map(|n| [(n, Trust::Own), (n, Trust::Audit)])
        {
            for work in [(200, 0.015), (240, 0.5)] {
                let outcome = run(scenario(net, peers, trust, work), net, size);
                let ratio = outcome.makespan.as_secs_f64() / (work.0 as f64 * work.1);
                if ratio > 1.05 {
                    slower.push(format!("{ratio:.2}: {size:?} {net:?} {peers} {trust:?} {work:?}"));
                }
            }
        }
    }
    assert!(slower.is_empty(), "{slower:#?}");
}

#[test]
fn few_inputs_are_sent_in_vain_and_a_fast_line_is_used() {
    for trust in [Trust::Own, Trust::Audit] {
        // 200 MB, which the author's node alone runs in 6 s.
        let run = |net| run(scenario(net, 8, trust, (200, 0.03)), net, [33.3, 0.0]);
        let home = run(HOME);
        let helped = home.diary.sealed.values().filter(|worker| **worker != 0).count() as u64;
        assert!(home.uploaded <= (helped + 8) * 1_000_000, "{trust:?}: {helped} {}", home.uploaded);
        assert!(run(LAN).makespan < Duration::from_secs(4), "{trust:?}");
    }
}

#[test]
fn a_chunk_that_cannot_arrive_in_time_is_sent_only_on_a_fast_line() {
    for trust in [Trust::Own, Trust::Audit] {
        let run = |net| run(scenario(net, 8, trust, (24, 0.25)), net, [33.3, 0.0]);
        assert_eq!(run(HOME).uploaded, 0, "{trust:?}");
        assert!(run(LAN).makespan < Duration::from_secs(5), "{trust:?}");
    }
}

#[test]
fn members_that_cannot_help_seldom_disturb_the_author() {
    for trust in [Trust::Own, Trust::Audit] {
        let outcome = run(scenario(HOME, 8, trust, (12, 0.8)), HOME, [20.0, 0.0]);
        let requests = outcome.kinds["split"] + outcome.kinds.get("look").unwrap_or(&0);
        let per_second = requests as f64 / 8.0 / outcome.makespan.as_secs_f64();
        assert!(outcome.uploaded == 0 && per_second < 1.2, "{trust:?}: {:?}", outcome.kinds);
    }
}

#[test]
fn an_upload_limits_what_peers_can_run() {
    let scenario = workers(HOME, 8, Trust::Own, (100, 0.1));
    let outcome = run(scenario, HOME, [10.0, 0.0]);
    assert!(outcome.makespan >= Duration::from_secs(40), "100 MB at 2.5 MB/s: {outcome:?}");
    assert!((100_000_000..120_000_000).contains(&outcome.uploaded), "{}", outcome.uploaded);
}

#[test]
fn the_first_known_peer_leaves_chunks_for_those_that_come_later() {
    let scenario = workers(HOME, 8, Trust::Audit, (2_000, 0.08));
    let outcome = World::new(1, scenario, false).with_history(100).run().expect("the job ends");
    let chunks = |node| outcome.diary.sealed.values().filter(|worker| **worker == node).count();
    let shares: Vec<usize> = (1..=8).map(chunks).collect();
    assert!(shares.iter().all(|share| (200..300).contains(share)), "{shares:?}");
}

/// Returns a job's duration as a multiple of `ideal` seconds, and the parts of it after which the
/// first output and half of all outputs were printed.
fn flow(outcome: &Outcome, ideal: f64) -> [f64; 3] {
    let printed = |chunks| outcome.diary.printed(chunks).div_duration_f64(outcome.makespan);
    [outcome.makespan.as_secs_f64() / ideal, printed(1), printed(outcome.chunks as u32 / 2)]
}

#[test]
fn ordered_output_flows_while_all_hosts_are_busy() {
    for (net, threads) in [LAN, HOME].into_iter().flat_map(|net| [(net, 0), (net, 1)]) {
        for (peers, input) in [(4, 0.0), (16, 0.0), (4, 0.2), (16, 0.05)] {
            let mut scenario = scenario(net, peers, Trust::Own, (250 * peers, 0.08));
            scenario.peers[0].threads = threads;
            let ideal = 20.0 * peers as f64 / (peers as f64 + f64::from(threads));
            let flow @ [time, _, half] = flow(&run(scenario, net, [input, 0.0]), ideal);
            assert!(time < 1.08 && half < 0.6, "{net:?} {threads} {peers} {input}: {flow:?}");
        }
    }
}

#[test]
fn checks_cost_little_among_eight_honest_strangers_and_less_when_they_are_known() {
    for (history, most) in [(0, 1.25), (100, 1.12)] {
        for seed in 0..5 {
            let scenario = workers(HOME, 8, Trust::Audit, (2_000, 0.08));
            let world = World::new(seed, scenario, false).with_history(history);
            let flow @ [time, first, half] = flow(&world.run().expect("the job ends"), 20.0);
            assert!(time < most && first < 0.25 && half < 0.75, "{history} {seed}: {flow:?}");
        }
    }
}

#[test]
fn strangers_of_mixed_speeds_end_together() {
    for seed in 0..5 {
        let mut scenario = workers(HOME, 6, Trust::Audit, (1_265, 0.064));
        for (peer, speed) in scenario.peers[1..].iter_mut().zip([1.0, 0.4, 2.0, 0.6].repeat(2)) {
            peer.slowness = 1.0 / speed;
        }
        let ideal = ideal(&scenario);
        let flow @ [time, ..] =
            flow(&World::new(seed, scenario, false).run().expect("it ends"), ideal);
        assert!(time < 1.4, "{seed}: {flow:?}");
    }
}

/// Returns the time in which the nodes that are switched on can do the work of a job. The faults
/// must be in the order of their times.
fn ideal(scenario: &Scenario) -> f64 {
    let mut work: f64 = scenario.costs.iter().flatten().sum();
    let mut is_on = vec![true; scenario.peers.len()];
    let mut faults = scenario.faults.iter().peekable();
    let done = (1..).map(Duration::from_millis).find(|now| {
        while let Some((_, fault)) = faults.next_if(|(at, _)| at <= now) {
            if let Fault::Join(node) | Fault::Crash { node, .. } = fault {
                is_on[*node] = matches!(fault, Fault::Join(_));
            }
        }
        let on = scenario.peers.iter().zip(&is_on).filter(|(_, is_on)| **is_on);
        work -= on.map(|(peer, _)| f64::from(peer.threads) / peer.slowness).sum::<f64>() / 1e3;
        work <= 1e-9
    });
    done.expect("the search has no end").as_secs_f64()
}

/// Turns crashes into power cuts. Nobody hears of one for six seconds, and a node that is back needs
/// 1.5 s to find the job again.
fn with_power_cuts(mut scenario: Scenario) -> Scenario {
    let nodes = scenario.peers.len();
    let mut off = Vec::new();
    for (at, fault) in std::mem::take(&mut scenario.faults) {
        match fault {
            Fault::Crash { node, .. } => {
                let from = [node].into();
                let to = (0..nodes).filter(|it| *it != node).collect();
                let cut =
                    Cut { number: node, name: "partition", from, to, both: true, noticed: false };
                scenario.fault(at, Fault::Cut(cut));
                scenario.fault(at + Duration::from_secs(6), fault);
                scenario.fault(at + Duration::from_secs(6), Fault::Mend(node));
                off.push(node);
            }
            Fault::Join(node) if off.contains(&node) => {
                scenario.fault(at + Duration::from_millis(1_500), fault);
            }
            _ => scenario.fault(at, fault),
        }
    }
    scenario
}

/// The cases of `benches/hosts`. With `--nocapture`, it prints the figures that `docs/internals/benchmarks.md`
/// sets beside those of the lab.
#[test]
fn the_cases_of_the_lab_are_near_their_ideal() {
    let many = |net, chunks| workers(net, 16, Trust::Own, (chunks, 0.08));
    let crash = |node| Fault::Crash { node, disk: true };
    let mut power_cut = many(HOME, 4_000);
    (2..6).for_each(|node| power_cut.fault(Duration::from_secs(10), crash(node)));
    let mut churn = workers(HOME, 8, Trust::Own, (2_000, 0.08));
    for (peer, speed) in churn.peers[1..].iter_mut().zip([1.0, 0.4, 2.0, 0.6].repeat(2)) {
        peer.slowness = 1.0 / speed;
    }
    for (turn, node) in (1..12).zip((2..=8).cycle()) {
        churn.fault(Duration::from_secs(3 * turn), crash(node));
        churn.fault(Duration::from_secs(3 * turn + 6), Fault::Join(node));
    }
    churn.faults.sort_by_key(|(at, _)| *at);
    let audit = || workers(HOME, 8, Trust::Audit, (2_000, 0.08));
    let ratio = |scenario: Scenario, net, input| {
        let ideal = ideal(&scenario);
        run(with_power_cuts(scenario), net, [input, 0.0]).makespan.as_secs_f64() / ideal
    };
    let again = World::new(1, audit(), false).with_history(100).run().expect("the job ends");
    // The word count is compared with the author's node alone, which is one of nine.
    let words_home = ratio(scenario(HOME, 8, Trust::Own, (12, 0.3)), HOME, 55.0) / 9.0;
    let rows = [
        ("words-home", words_home, 1.05),
        ("words-lan", ratio(scenario(LAN, 4, Trust::Own, (12, 4.8)), LAN, 3.5), 1.35),
        ("cpu-home", ratio(many(HOME, 4_000), HOME, 0.0), 1.08),
        ("cpu-lan", ratio(many(LAN, 4_000), LAN, 0.0), 1.08),
        ("short", ratio(many(HOME, 600), HOME, 0.0), 1.45),
        ("audit-first", ratio(audit(), HOME, 0.0), 1.25),
        ("audit-again", again.makespan.as_secs_f64() / 20.0, 1.12),
        ("churn", ratio(churn, HOME, 0.0), 1.25),
        ("power-cut", ratio(power_cut, HOME, 0.0), 1.11),
    ];
    rows.iter().for_each(|(name, ratio, _)| eprintln!("{name}: {ratio:.2}"));
    assert!(rows.iter().all(|(_, ratio, most)| ratio <= most), "{rows:?}");
}

/// Runs 24 chunks of 500 MB on a LAN with three peers. Each holder has chunks, and room for so many.
fn with_holders(threads: u16, seconds: f64, holders: &[(usize, ChunkSet, usize)]) -> Outcome {
    let mut scenario = scenario(LAN, 3, Trust::Own, (24, seconds));
    scenario.peers[0].threads = threads;
    let lines = Lines { input: 500e6, output: 0.0, up: 125e6, down: 125e6 };
    let world = World::new(1, scenario, false).with_lines(lines);
    let add = |world: World, (node, chunks, room)| world.with_holder(node, chunks, room);
    holders.iter().cloned().fold(world, add).run().expect("the job ends")
}

fn thirds(room: usize) -> Vec<(usize, ChunkSet, usize)> {
    let third = |node| (0..24).filter(|n| n % 3 + 1 == node as u32).map(ChunkIndex).collect();
    (1..=3).map(|node| (node, third(node), room)).collect()
}

#[test]
fn chunks_run_where_their_inputs_are() {
    for (threads, ideal) in [(0, 8.0), (1, 6.0)] {
        let outcome = with_holders(threads, 1.0, &thirds(24));
        let seconds = outcome.makespan.as_secs_f64();
        assert!(outcome.uploaded == 0 && seconds < ideal + 1.5, "{threads}: {seconds} {outcome:?}");
    }
}

#[test]
fn long_chunks_do_not_wait_for_their_only_holder() {
    let outcome = with_holders(0, 60.0, &[(1, ChunkSet::from(0..24), 24)]);
    let ratio = outcome.makespan.div_duration_f64(with_holders(0, 60.0, &[]).makespan);
    assert!(outcome.uploaded == 0 && ratio < 1.05, "{ratio} {outcome:?}");
}

#[test]
fn a_wrong_belief_about_holders_costs_little() {
    let [believing, unaware] = [&thirds(0)[..], &[]].map(|all| with_holders(0, 1.0, all).makespan);
    assert!(believing.div_duration_f64(unaware) < 1.1, "{believing:?} {unaware:?}");
}
