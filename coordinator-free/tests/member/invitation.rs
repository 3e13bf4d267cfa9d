//! Tests of the rule by which idle peers decide if they join a job.

use std::time::Duration;

use coordinator_free::Invitation;
use coordinator_free::invitation::{Candidate, joining_time, lot};
use essaim_jobs::{AuthorId, BlobId, NodeId};

const PROGRAM: BlobId = BlobId([1; 32]);
const AUTHOR: AuthorId = AuthorId([2; 32]);

/// Returns an idle peer of a swarm. Peers of the same swarm have different numbers.
fn peer(swarm: usize, number: usize, joining: Duration) -> Candidate {
    let node = NodeId(BlobId::of(&number.to_le_bytes()).0);
    Candidate { swarm, joining, lot: lot(&PROGRAM, &AUTHOR, &node), is_neighbour: false }
}

/// Returns the numbers of the invited peers in a swarm. Each needs the time `joining` to join.
fn invited(
    invitation: &Invitation,
    swarm: usize,
    joining: impl Fn(usize) -> Duration,
) -> Vec<usize> {
    let is_invited = |number: &usize| invitation.is_for(&peer(swarm, *number, joining(*number)));
    (0..swarm).filter(is_invited).collect()
}

/// Invitation to a new job with any number of chunks.
fn invitation(budget_ms: u32) -> Invitation {
    Invitation { needed: 0, waiting: u32::MAX, budget_ms, left_ms: u32::MAX, open_ms: 0 }
}

#[test]
fn joining_costs_what_the_job_can_afford_in_swarms_of_all_sizes() {
    // Some peers have compiled the program already.
    let joining =
        |number: usize| joining_time(if number.is_multiple_of(5) { 0 } else { 1_000_000 }, 0);
    for swarm in [1_000, 10_000, 100_000] {
        let invitation = invitation(100_000);
        let invited = invited(&invitation, swarm, joining);
        let cost: f64 = invited.iter().map(|number| joining(*number).as_secs_f64()).sum();
        assert!((70.0..130.0).contains(&cost), "{cost} s in a swarm of {swarm}");
        let ready = invited.iter().filter(|number| number.is_multiple_of(5)).count();
        assert!(2 * ready > invited.len(), "peers with the program come first: {ready}");
    }
}

#[test]
fn everybody_is_invited_to_a_long_job_and_in_a_small_swarm() {
    let joining = |_| joining_time(100_000, 100_000);
    assert_eq!(invited(&invitation(3_600_000), 1_000, joining).len(), 1_000);
    assert_eq!(invited(&invitation(0), 9, joining).len(), 9);
    assert_eq!(invited(&invitation(0), 1_000, joining).len(), 0);
}

#[test]
fn nobody_is_invited_who_would_find_nothing_to_run() {
    let joining = |_| Duration::from_secs(2);
    let count = |invitation| invited(&invitation, 1_000, joining).len();
    let plenty = invitation(u32::MAX);
    assert_eq!(count(Invitation { left_ms: 2_001, ..plenty }), 1_000);
    assert_eq!(count(Invitation { left_ms: 2_000, ..plenty }), 0, "the job ends before");
    assert!((10..40).contains(&count(Invitation { waiting: 10, ..plenty })));
    let late = Invitation { waiting: 0, open_ms: 3_600_000, ..plenty };
    assert_eq!(count(late), 0, "every chunk has a member");
}

#[test]
fn dead_peers_at_the_head_of_the_line_do_not_hold_up_a_job() {
    let joining = |_| joining_time(100_000, 100_000);
    let after = |seconds: u32| Invitation {
        needed: 8,
        waiting: 1,
        open_ms: 1_000 * seconds,
        ..invitation(500 * seconds)
    };
    let mut before = 0;
    for seconds in [0, 5, 10, 20] {
        let count = invited(&after(seconds), 10_000, joining).len();
        assert!(count > before, "{count} after {seconds} s");
        before = count;
    }
    assert!(before > 100, "{before}");
}

#[test]
fn the_same_peers_come_first_for_the_next_job_with_a_program() {
    let first = invitation(2_000);
    let next = invitation(3_000);
    let cold = invited(&first, 1_000, |_| joining_time(1_000_000, 1_000_000));
    assert!(!cold.is_empty());
    let joining = |number| {
        if cold.contains(&number) { joining_time(0, 0) } else { joining_time(1_000_000, 0) }
    };
    let warm = invited(&next, 1_000, joining);
    assert!(cold.iter().all(|number| warm.contains(number)));
    let other = lot(&BlobId([9; 32]), &AUTHOR, &NodeId([3; 32]));
    assert_ne!(lot(&PROGRAM, &AUTHOR, &NodeId([3; 32])), other, "another program, another line");
}

#[test]
fn an_absent_author_keeps_a_few_peers() {
    let joining = |_| Duration::from_secs(60);
    let ended = Invitation { waiting: 0, left_ms: 0, ..invitation(0) };
    assert_eq!(invited(&ended, 10_000, joining).len(), 0);
    let count = invited(&ended.without_author(), 10_000, joining).len();
    assert!((2..20).contains(&count), "{count}");
    let open = Invitation { waiting: 500, ..ended }.without_author();
    assert!((400..600).contains(&invited(&open, 10_000, joining).len()));
}

#[test]
fn a_forged_size_of_the_swarm_does_not_keep_the_neighbours_of_the_author_out() {
    let count = |needed, is_neighbour| {
        let peer = |number| Candidate { is_neighbour, ..peer(1 << 30, number, joining_time(0, 0)) };
        (0..16)
            .filter(|number| Invitation { needed, ..invitation(0) }.is_for(&peer(*number)))
            .count()
    };
    assert_eq!([count(32, true), count(32, false), count(0, true)], [16, 0, 0]);
}

#[test]
fn a_long_stream_is_worth_a_large_program() {
    // The segment has 64 chunks of half a second, and lasts for four seconds.
    let segment = Invitation { waiting: 64, left_ms: 4_000, ..invitation(16_000) };
    let count = |earlier| {
        invited(&segment.after_segments(earlier), 1_000, |_| Duration::from_secs(30)).len()
    };
    assert_eq!(count(0), 0);
    assert!((90..170).contains(&count(50_000)), "two for each chunk: {}", count(50_000));
}
