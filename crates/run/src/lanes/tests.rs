//! Tests of the lanes of a run, without a node.

use super::*;

const LIAR: NodeId = NodeId([9; 32]);

fn id(job: u8) -> JobId {
    JobId([job; 32])
}

/// Returns a run with running jobs in these lanes, numbered from 0. Each is transient or not.
fn run(jobs: &[(LaneKind, bool)]) -> Lanes<()> {
    let mut lanes = Lanes::default();
    for (job, (kind, is_transient)) in (0..).zip(jobs) {
        lanes.on_open(id(job), *kind, *is_transient, ());
    }
    lanes
}

/// Ends a job of ten chunks, of which the liar has run `lies`.
fn end(lanes: &mut Lanes<()>, job: u8, reason: Option<Reason>, lies: u32) -> Vec<Doubt> {
    let progress =
        Progress { chunks: 10, sealed: 10, by: [(LIAR, lies)].into(), ..Progress::default() };
    lanes.on_end(id(job), End { reason, progress, ..sum([]) }, &Bound::default())
}

fn actions(lanes: &mut Lanes<()>) -> Vec<String> {
    let describe = |action| match action {
        Action::Answer(kind, is_permitted) => format!("{kind:?} {is_permitted}"),
        Action::Cancel(job) => format!("cancel {}", job.0[0]),
        Action::Leave(job, _) => format!("leave {}", job.0[0]),
        Action::Delete(entry) => format!("delete {}", entry.id.0[0]),
    };
    std::iter::from_fn(|| lanes.poll()).map(describe).collect()
}

const INPUT: (LaneKind, bool) = (LaneKind::Input, false);
const COMBINE: (LaneKind, bool) = (LaneKind::Combine, true);
const DONE: Option<Reason> = Some(Reason::Done);

#[test]
fn a_full_lane_gets_its_next_job_when_one_is_deleted() {
    let mut lanes = run(&[COMBINE; 3]);
    lanes.on_ask(LaneKind::Combine);
    lanes.on_ask(LaneKind::Parts);
    assert_eq!(actions(&mut lanes), ["Parts true"]);
    end(&mut lanes, 1, DONE, 0);
    assert_eq!(actions(&mut lanes), ["delete 1"]);
    lanes.on_settled(LaneKind::Combine);
    assert_eq!(actions(&mut lanes), ["Combine true"]);
    assert_eq!(lanes.gone(LaneKind::Combine).progress.chunks, 10);
}

#[test]
fn a_segment_stays_until_it_is_done_and_written() {
    let mut lanes = run(&[INPUT; 3]);
    lanes.on_let_go(id(0), Hold::Released);
    end(&mut lanes, 1, DONE, 0);
    assert!(actions(&mut lanes).is_empty());
    end(&mut lanes, 0, DONE, 0);
    assert_eq!(actions(&mut lanes), ["delete 0"]);
    lanes.on_let_go(id(2), Hold::Released);
    end(&mut lanes, 2, None, 0);
    assert!(actions(&mut lanes).is_empty(), "a job that is left can be attached");
}

#[test]
fn a_failed_segment_cancels_the_run_and_a_failed_push_only_itself() {
    let mut lanes = run(&[INPUT, INPUT, COMBINE]);
    end(&mut lanes, 0, Some(Reason::Failed), 0);
    lanes.on_ask(LaneKind::Parts);
    assert_eq!(actions(&mut lanes), ["cancel 1", "cancel 2", "Parts false"]);
    let mut lanes = run(&[(LaneKind::Pushed, false); 2]);
    end(&mut lanes, 0, Some(Reason::Failed), 0);
    assert!(actions(&mut lanes).is_empty());
}

#[test]
fn a_run_that_is_left_cancels_its_transient_jobs_and_can_still_be_cancelled() {
    let mut lanes = run(&[INPUT, COMBINE]);
    lanes.on_ask(LaneKind::Parts);
    assert_eq!(actions(&mut lanes), ["Parts true"]);
    lanes.leave(Duration::from_secs(3));
    assert_eq!(actions(&mut lanes), ["leave 0", "cancel 1"]);
    lanes.cancel();
    assert_eq!(actions(&mut lanes), ["cancel 0"]);
    end(&mut lanes, 0, Some(Reason::Cancelled), 0);
    end(&mut lanes, 1, Some(Reason::Cancelled), 0);
    assert_eq!(actions(&mut lanes), ["delete 1"]);
    lanes.on_settled(LaneKind::Combine);
    assert!(!lanes.is_idle(), "a job is being opened");
    lanes.on_settled(LaneKind::Parts);
    lanes.on_open(id(2), LaneKind::Parts, true, ());
    assert_eq!(actions(&mut lanes), ["cancel 2"]);
}

#[test]
fn the_jobs_of_a_program_that_has_gone_are_left_unless_they_are_transient() {
    let mut lanes =
        run(&[(LaneKind::Pushed, false), (LaneKind::Pushed, true), (LaneKind::Pushed, false)]);
    (0..2).for_each(|job| lanes.on_let_go(id(job), Hold::Dropped));
    assert_eq!(actions(&mut lanes), ["leave 0", "cancel 1"]);
    end(&mut lanes, 0, None, 0);
    end(&mut lanes, 1, Some(Reason::Cancelled), 0);
    assert_eq!(actions(&mut lanes), ["delete 1"]);
    assert_eq!(lanes.of(LaneKind::Pushed).count(), 1);
}

#[test]
fn the_results_of_a_liar_in_other_jobs_are_reported_once() {
    let mut lanes = run(&[INPUT; 3]);
    assert_eq!(end(&mut lanes, 0, DONE, 3), []);
    assert_eq!(lanes.on_caught(id(1), LIAR), Some((LIAR, 3)));
    assert_eq!(lanes.on_caught(id(1), LIAR), None);
    assert_eq!(end(&mut lanes, 1, DONE, 5), [], "that job has run them again");
    assert_eq!(end(&mut lanes, 2, DONE, 7), [(LIAR, 7)]);
}
