//! Limit on everything that this node keeps for the authors of other people's jobs: results that
//! nobody has collected, and blobs in custody. Without the limit, an author who never collects
//! results could fill the memory and the disk. Chunks whose outputs exceed the limit run again
//! later.

use std::collections::{BTreeMap, BTreeSet};

use coordinator_free::io::Input;
use essaim_jobs::AuthorId;
use tokio::time::Instant;

use super::context::Context;
use crate::job::ENTRY_BYTES;

/// Part of the lent memory that uncollected results may use.
const MEMORY_PART: u64 = 16;
/// Minimum memory for uncollected results, in bytes.
const LEAST_BYTES: u64 = 32 << 20;

/// Stops the jobs of authors for whom this node keeps as much as it can. Their chunks go to
/// other members, as those of a paused node do. The jobs continue once the authors have
/// collected some results. The caller shares the cores afterwards.
pub(super) fn limit(ctx: &mut Context) {
    run_postponed(ctx);
    let mut kept = BTreeMap::<AuthorId, Kept>::new();
    for state in ctx.jobs.states() {
        if let Some(author) = state.payer() {
            let kept = kept.entry(author).or_default();
            kept.bytes += state.kept_bytes();
            kept.is_full |= state.is_full;
            kept.has_postponed |= !state.postponed.is_empty();
        }
    }
    let cache = ctx.node.blobs.cache();
    let full = full_authors(&kept, most_kept(ctx), |author| cache.is_used_up(author));
    let mut stopped = Vec::new();
    for state in ctx.jobs.states_mut() {
        let was_full = state.is_full;
        state.is_full = state.payer().is_some_and(|author| full.contains(&author));
        if state.is_full && !was_full {
            stopped.push(state.location.job);
        }
    }
    stopped.into_iter().for_each(|job| ctx.input(job, Input::Threads(0)));
}

/// Runs postponed chunks again if there is space for their files by now. Those that have
/// waited too long fail, so that other members run them.
fn run_postponed(ctx: &mut Context) {
    let cache = ctx.node.blobs.cache();
    let now = Instant::now();
    let mut left = BTreeMap::new();
    let mut failed = Vec::new();
    for state in ctx.jobs.states_mut().filter(|state| !state.postponed.is_empty()) {
        let author = state.manifest.author;
        failed.push((state.location.job, state.postponed.take_overdue(now)));
        let left = left.entry(author).or_insert_with(|| cache.room_for(Some(author)));
        let fitting = state.postponed.take_fitting(left);
        if !fitting.is_empty() {
            // The queue has room, because the core's window still counts these chunks.
            state.prefetch.push(fitting);
        }
    }
    for (job, results) in failed.into_iter().filter(|(_, results)| !results.is_empty()) {
        ctx.input(job, Input::Finished { results, cpu_micros: 0, wall_micros: 0 });
    }
}

/// True if this node has memory for the index of `more` further blobs that it keeps for an
/// absent author.
pub(super) fn has_custody_room(ctx: &Context, author: AuthorId, more: usize) -> bool {
    let mut own = more;
    let mut others = 0;
    for state in ctx.jobs.states() {
        let sum = if state.manifest.author == author { &mut own } else { &mut others };
        *sum += state.custody.len();
    }
    may_keep(own, others, most_kept(ctx) as usize / ENTRY_BYTES)
}

/// Returns the maximum memory for uncollected results, in bytes. The index of the blobs in
/// custody may use as much again.
fn most_kept(ctx: &Context) -> u64 {
    (ctx.node.memory_bytes / MEMORY_PART).max(LEAST_BYTES)
}

/// Memory that this node uses for the uncollected results of one author.
#[derive(Clone, Copy, Default)]
struct Kept {
    bytes: u64,
    /// True if the author's jobs are stopped at the moment.
    is_full: bool,
    /// True if some chunks of the author wait for disk space.
    has_postponed: bool,
}

/// Returns the authors whose jobs must not run at the moment. All authors together have `most`
/// bytes of memory, in equal shares, and none has more than half. A stopped job continues at half
/// of its author's share, so that it does not stop again at once.
fn full_authors(
    kept: &BTreeMap<AuthorId, Kept>,
    most: u64,
    is_disk_used_up: impl Fn(AuthorId) -> bool,
) -> BTreeSet<AuthorId> {
    let share = most / (kept.len() as u64).max(2);
    let is_full = |(author, kept): &(&AuthorId, &Kept)| {
        let limit = if kept.is_full { share / 2 } else { share };
        // Without results to collect, a stopped job would never continue. Postponed chunks do not
        // wait for ever.
        kept.bytes >= limit || kept.has_postponed || kept.bytes > 0 && is_disk_used_up(**author)
    };
    kept.iter().filter(is_full).map(|(author, _)| *author).collect()
}

/// True if this node may keep `own` blobs for an absent author, and `others` for all other authors.
/// An author gets at most half of what the others leave, so there is always room for one more.
fn may_keep(own: usize, others: usize, most: usize) -> bool {
    own <= most.saturating_sub(others) / 2
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: AuthorId = AuthorId([1; 32]);
    const OTHER: AuthorId = AuthorId([2; 32]);

    fn full(kept: &[(AuthorId, u64, bool)], used_up: &[AuthorId]) -> Vec<AuthorId> {
        let kept = kept
            .iter()
            .map(|&(author, bytes, is_full)| (author, Kept { bytes, is_full, ..Kept::default() }));
        full_authors(&kept.collect(), 100, |author| used_up.contains(&author)).into_iter().collect()
    }

    #[test]
    fn an_author_who_collects_nothing_is_stopped_and_no_other() {
        assert_eq!(full(&[(ONE, 49, false)], &[]), []);
        assert_eq!(full(&[(ONE, 50, false), (OTHER, 10, false)], &[]), [ONE]);
        assert_eq!(full(&[(ONE, 25, true), (OTHER, 25, false)], &[]), [ONE], "still stopped");
        assert_eq!(full(&[(ONE, 24, true)], &[]), [], "it continues");
        let third = AuthorId([3; 32]);
        let many = [(ONE, 34, false), (OTHER, 32, false), (third, 0, false)];
        assert_eq!(full(&many, &[]), [ONE], "the shares of three authors are smaller");
    }

    #[test]
    fn absent_authors_who_leave_all_they_can_leave_room_to_one_more() {
        let mut kept = Vec::<usize>::new();
        for _ in 0..5 {
            let others: usize = kept.iter().sum();
            kept.extend((0..=100).rev().find(|own| may_keep(*own, others, 100)));
        }
        assert_eq!(kept, [50, 25, 12, 6, 3]);
    }

    #[test]
    fn an_author_without_disk_space_is_stopped_only_while_there_are_results_to_collect() {
        assert_eq!(full(&[(ONE, 1, false), (OTHER, 1, false)], &[OTHER]), [OTHER]);
        assert_eq!(full(&[(ONE, 0, false)], &[ONE]), []);
    }

    #[test]
    fn an_author_gets_no_further_chunks_while_some_wait_for_disk_space() {
        let waits = Kept { has_postponed: true, ..Kept::default() };
        let kept = BTreeMap::from([(ONE, waits), (OTHER, Kept::default())]);
        assert_eq!(full_authors(&kept, 100, |_| false), BTreeSet::from([ONE]));
    }
}
