//! Tests of idle nodes that join a job by invitation.

use std::time::Duration;

use coordinator_free::invitation::joining_time;
use essaim_jobs::Trust;
use essaim_sim::newcomers::Newcomers;
use essaim_sim::scenario::{Peer, Scenario};
use essaim_sim::world::{Outcome, World};

const CHUNK: f64 = 0.05;

/// Runs a job with chunks of 50 ms in a swarm of idle peers with two threads. The author's node has
/// `threads` threads.
fn run(peers: usize, threads: u16, chunks: usize, trust: Trust, newcomers: Newcomers) -> Outcome {
    let mut nodes = vec![Peer::new(2, 1.0); peers + 1];
    nodes[0].threads = threads;
    let deadline = Duration::from_secs(120);
    let scenario = Scenario::calm(nodes, vec![CHUNK; chunks], trust, deadline);
    World::new(3, scenario, false).with_newcomers(newcomers).run().expect("the job ends")
}

/// Returns idle nodes that have to compile a small program.
fn cold() -> Newcomers {
    Newcomers { joining: joining_time(100_000, 100_000), is_everybody: false, silent: 0 }
}

#[test]
fn a_short_job_engages_a_few_peers_of_a_large_swarm_and_a_long_one_all() {
    let joined = |chunks| run(500, 2, chunks, Trust::Own, cold()).joined;
    assert_eq!(joined(4), 0, "it ends before anybody could help");
    assert!((1..10).contains(&joined(20)), "{}", joined(20));
    assert!((20..80).contains(&joined(200)), "{}", joined(200));
    assert_eq!(joined(5_000), 500);
}

#[test]
fn invited_strangers_shorten_a_short_job() {
    // The author's node alone would need 2.5 s.
    let outcome = run(500, 2, 100, Trust::Audit, cold());
    assert!(outcome.joined > 0 && outcome.makespan < Duration::from_secs(1), "{outcome:?}");
}

#[test]
fn a_job_ends_as_early_as_if_all_joined_where_joining_is_free() {
    for chunks in [1, 20, 400] {
        let time = |is_everybody| {
            let free = Newcomers { joining: Duration::ZERO, is_everybody, silent: 0 };
            run(300, 2, chunks, Trust::Own, free).makespan.as_secs_f64()
        };
        let invited = time(false);
        let all = time(true);
        assert!(invited <= 1.05 * all, "{chunks} chunks: {invited} s and {all} s");
    }
}

#[test]
fn silent_peers_at_the_head_of_the_line_do_not_hold_up_a_job() {
    // The author's node runs nothing.
    let outcome = run(500, 0, 20, Trust::Own, Newcomers { silent: 50, ..cold() });
    assert!(outcome.makespan < Duration::from_secs(10), "{outcome:?}");
}
