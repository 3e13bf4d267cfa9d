//! Tests of the steps of a run, without a node.

use super::*;

const LIAR: NodeId = NodeId([9; 32]);

fn id(job: u8) -> JobId {
    JobId([job; 32])
}

/// Returns a run with running jobs of these sources, numbered from 0. Each is transient or not.
fn run(jobs: &[(Source, bool)]) -> Steps<()> {
    let mut steps = Steps::default();
    for (job, (source, is_transient)) in (0..).zip(jobs) {
        steps.on_open(id(job), *source, *is_transient, ());
    }
    steps
}

/// Ends a job of ten chunks, of which the liar has run `lies`.
fn end(steps: &mut Steps<()>, job: u8, reason: Option<Reason>, lies: u32) -> Vec<Doubt> {
    let progress =
        Progress { chunks: 10, sealed: 10, by: [(LIAR, lies)].into(), ..Progress::default() };
    steps.on_end(id(job), End { reason, progress, ..sum([]) }, &Bound::default())
}

fn actions(steps: &mut Steps<()>) -> Vec<String> {
    let describe = |action| match action {
        Action::Answer(source, is_permitted) => format!("{source:?} {is_permitted}"),
        Action::Cancel(job) => format!("cancel {}", job.0[0]),
        Action::Leave(job, _) => format!("leave {}", job.0[0]),
        Action::Delete(entry) => format!("delete {}", entry.id.0[0]),
    };
    std::iter::from_fn(|| steps.poll()).map(describe).collect()
}

const INPUT: (Source, bool) = (Source::Input, false);
const COMBINE: (Source, bool) = (Source::Combine, true);
const DONE: Option<Reason> = Some(Reason::Done);

#[test]
fn a_full_step_gets_its_next_job_when_one_is_deleted() {
    let mut steps = run(&[COMBINE; 3]);
    steps.on_ask(Source::Combine);
    steps.on_ask(Source::Parts);
    assert_eq!(actions(&mut steps), ["Parts true"]);
    end(&mut steps, 1, DONE, 0);
    assert_eq!(actions(&mut steps), ["delete 1"]);
    steps.on_settled(Source::Combine);
    assert_eq!(actions(&mut steps), ["Combine true"]);
    assert_eq!(steps.gone(Source::Combine).progress.chunks, 10);
}

#[test]
fn a_segment_stays_until_it_is_done_and_written() {
    let mut steps = run(&[INPUT; 3]);
    steps.on_let_go(id(0), Hold::Released);
    end(&mut steps, 1, DONE, 0);
    assert!(actions(&mut steps).is_empty());
    end(&mut steps, 0, DONE, 0);
    assert_eq!(actions(&mut steps), ["delete 0"]);
    steps.on_let_go(id(2), Hold::Released);
    end(&mut steps, 2, None, 0);
    assert!(actions(&mut steps).is_empty(), "a job that is left can be attached");
}

#[test]
fn a_failed_segment_cancels_the_run_and_a_failed_push_only_itself() {
    let mut steps = run(&[INPUT, INPUT, COMBINE]);
    end(&mut steps, 0, Some(Reason::Failed), 0);
    steps.on_ask(Source::Parts);
    assert_eq!(actions(&mut steps), ["cancel 1", "cancel 2", "Parts false"]);
    let mut steps = run(&[(Source::Pushed, false); 2]);
    end(&mut steps, 0, Some(Reason::Failed), 0);
    assert!(actions(&mut steps).is_empty());
}

#[test]
fn a_run_that_is_left_cancels_its_transient_jobs_and_can_still_be_cancelled() {
    let mut steps = run(&[INPUT, COMBINE]);
    steps.on_ask(Source::Parts);
    assert_eq!(actions(&mut steps), ["Parts true"]);
    steps.leave(Duration::from_secs(3));
    assert_eq!(actions(&mut steps), ["leave 0", "cancel 1"]);
    steps.cancel();
    assert_eq!(actions(&mut steps), ["cancel 0"]);
    end(&mut steps, 0, Some(Reason::Cancelled), 0);
    end(&mut steps, 1, Some(Reason::Cancelled), 0);
    assert_eq!(actions(&mut steps), ["delete 1"]);
    steps.on_settled(Source::Combine);
    assert!(!steps.is_idle(), "a job is being opened");
    steps.on_settled(Source::Parts);
    steps.on_open(id(2), Source::Parts, true, ());
    assert_eq!(actions(&mut steps), ["cancel 2"]);
}

#[test]
fn the_jobs_of_a_program_that_has_gone_are_left_unless_they_are_transient() {
    let mut steps =
        run(&[(Source::Pushed, false), (Source::Pushed, true), (Source::Pushed, false)]);
    (0..2).for_each(|job| steps.on_let_go(id(job), Hold::Dropped));
    assert_eq!(actions(&mut steps), ["leave 0", "cancel 1"]);
    end(&mut steps, 0, None, 0);
    end(&mut steps, 1, Some(Reason::Cancelled), 0);
    assert_eq!(actions(&mut steps), ["delete 1"]);
    assert_eq!(steps.of(Source::Pushed).count(), 1);
}

#[test]
fn the_results_of_a_liar_in_other_jobs_are_reported_once() {
    let mut steps = run(&[INPUT; 3]);
    assert_eq!(end(&mut steps, 0, DONE, 3), []);
    assert_eq!(steps.on_caught(id(1), LIAR), Some((LIAR, 3)));
    assert_eq!(steps.on_caught(id(1), LIAR), None);
    assert_eq!(end(&mut steps, 1, DONE, 5), [], "that job has run them again");
    assert_eq!(end(&mut steps, 2, DONE, 7), [(LIAR, 7)]);
}
