//! Tests of the bound that a job earns, and of what follows when a stranger is caught late.

use coordinator_free::{Config, Input, Member, Notice, Output, Reason, Resume};
use essaim_jobs::{ChunkIndex, FailureKind, Leaf, Trust};

use super::rounds::{Worker, run, run_to_any_end, worker};
use super::support::{CHUNKS, MS, config, drain, node, results_of, right, say, set, wrong};
use super::verification::{collected, finish};

fn job(threads: u16, wrong_below: Option<f64>) -> Config {
    Config { trust: Trust::Audit, wrong_below, ..config(0, threads, 3_000) }
}

/// Returns the author's node and six strangers, of which the last one gives the results of `last`.
fn workers(last: fn(ChunkIndex) -> Leaf) -> Vec<Worker> {
    [vec![worker("test", right); 6], vec![worker("test", last)]].concat()
}

#[test]
fn a_job_earns_the_usual_or_the_asked_bound_and_none_without_own_runs() {
    let bound = |config| run(config, &workers(right)).author.bound();
    let wrong = |config| bound(config).share().unwrap() * bound(job(1, None)).results() as f64;
    assert!(wrong(job(1, None)) <= 0.06 * 3_000.0);
    assert!(wrong(Config { trust: Trust::Quorum, ..job(1, None) }) <= 0.012 * 3_000.0);
    let asked = bound(job(1, Some(0.01)));
    assert!(asked.share() <= Some(0.01) && (461..600).contains(&asked.runs()), "{asked:?}");
    let idle = bound(job(0, None));
    assert_eq!((idle.share(), idle.results(), idle.runs()), (None, 3_000, 0));
}

/// Lies rarely at first, so that some lies are accepted, and always in the end.
fn rarely_then_always(chunk: ChunkIndex) -> Leaf {
    if chunk.0.is_multiple_of(97) || chunk.0 > 2_700 { wrong(chunk) } else { right(chunk) }
}

#[test]
fn all_accepted_results_of_a_liar_run_again_and_a_wrong_one_fails_the_job() {
    let mut failed = 0;
    for seed in 0..8 {
        let config = Config { seed: [seed; 32], ..job(1, None) };
        let ended = run_to_any_end(config, &workers(rarely_then_always));
        let lies = ended.accepted.iter().filter(|(chunk, leaf)| *leaf != right(*chunk));
        let lies: Vec<ChunkIndex> = lies.map(|(chunk, _)| *chunk).collect();
        assert_eq!(ended.reason == Reason::Done, lies.is_empty(), "{seed}: {lies:?}");
        let names_a_lie = |notice: &Notice| {
            matches!(notice, Notice::Failed { chunk, worker, note, retried: false }
                if lies.contains(chunk) && *worker == node(6) && note.kind == FailureKind::Disagreement)
        };
        assert_eq!(ended.notices.iter().any(names_a_lie), !lies.is_empty(), "{seed}");
        failed += u32::from(!lies.is_empty());
    }
    assert!(failed > 0);
}

#[test]
fn without_own_runs_the_accepted_results_of_a_liar_are_doubted() {
    let mut all = 0;
    for seed in 0..8 {
        let ended = run(Config { seed: [seed; 32], ..job(0, None) }, &workers(rarely_then_always));
        let lies = ended.accepted.iter().filter(|(chunk, leaf)| *leaf != right(*chunk)).count();
        assert!(ended.author.bound().doubted() >= lies as u64, "{seed}: {lies}");
        all += lies;
    }
    assert!(all > 0);
}

#[test]
fn a_result_that_an_own_node_has_only_kept_for_a_stranger_is_checked() {
    for (engine, believed) in [("test", 1), ("", 0)] {
        let resume = Resume { again: true, ..Resume::default() };
        let config = Config { trust: Trust::Audit, resume, ..config(0, 0, CHUNKS) };
        let mut author = Member::new(config, MS);
        author.handle(MS, Input::Origin { peer: node(1), place: None, is_own: true });
        let outputs = say(&mut author, MS, 1, results_of(engine, 1, &set(&[(0, 1)]), wrong));
        assert_eq!(collected(&outputs).len(), believed, "{engine:?}");
    }
}

#[test]
fn a_late_run_of_the_author_that_contradicts_an_accepted_result_fails_the_job() {
    let strangers = vec![(node(1), set(&[(0, 1)]))];
    let resume = Resume { again: true, sealed: set(&[(0, 1)]), strangers, ..Resume::default() };
    let mut author = Member::new(Config { resume, ..job(0, None) }, MS);
    let outputs = finish(&mut author, MS, ChunkIndex(0), right(ChunkIndex(0)));
    assert!(outputs.iter().any(|it| matches!(it, Output::Compare { chunk: ChunkIndex(0), .. })));
    author.handle(MS, Input::Compared { chunk: ChunkIndex(0), is_equal: false });
    let outputs = drain(&mut author);
    assert!(matches!(outputs.last(), Some(Output::Ended { reason: Reason::Failed, .. })));
}
