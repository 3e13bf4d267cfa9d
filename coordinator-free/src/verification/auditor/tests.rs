use super::*;

/// Numbers of the results that were checked, believed, and believed although they were wrong.
#[derive(Debug, Default, PartialEq, Eq)]
struct Tally {
    checked: u32,
    believed: u32,
    wrong: u32,
    /// Largest number of results that were undecided at once.
    held: usize,
}

/// Lets one stranger run all chunks of a job until it is banned. Each check ends at once.
fn audit(chunks: u32, seed: u8, lies: impl Fn(u32) -> bool) -> (Tally, Standing) {
    let mut auditor = Auditor::new([seed; 32]);
    let mut tally = Tally::default();
    let mut standing = Standing::default();
    auditor.add(0, standing);
    for chunk in (0..=chunks).map(ChunkIndex) {
        let mut first = None;
        if chunk.0 == chunks || standing.is_banned() {
            auditor.close(0);
        } else if auditor.on_result(0, chunk, false) {
            first = Some(Verdict::Check(chunk));
        }
        tally.held = tally.held.max(auditor.undecided(&0).len());
        while let Some(verdict) = first.take().or_else(|| auditor.poll()) {
            match verdict {
                Verdict::Check(chunk) => {
                    tally.checked += 1;
                    standing.count(!lies(chunk.0));
                    if !lies(chunk.0) {
                        auditor.passed(chunk, true);
                    }
                    auditor.forget(chunk);
                    if lies(chunk.0) {
                        auditor.distrust(0, standing);
                    }
                }
                Verdict::Believe(chunk) => {
                    tally.believed += 1;
                    tally.wrong += u32::from(lies(chunk.0));
                }
            }
        }
    }
    assert_eq!(auditor.undecided(&0).len(), 0, "each result gets a verdict");
    (tally, standing)
}

#[test]
fn a_quarter_of_a_newcomers_results_is_checked_and_later_one_in_24() {
    for seed in 0..20 {
        let (Tally { checked, believed, .. }, _) = audit(30, seed, |_| false);
        assert_eq!((checked, believed), (10, 20), "two, one of each four, and one more at the end");
        let (Tally { checked, believed, held, .. }, _) = audit(24_074, seed, |_| false);
        assert_eq!((checked, checked + believed), (20 + 1_000 + 1, 24_074));
        assert!(held <= 56, "{held}");
    }
}

#[test]
fn a_liar_is_banned_and_one_that_waits_gains_nothing() {
    for seed in 0..100 {
        let (tally, standing) = audit(2_000, seed, |_| true);
        assert_eq!((tally.believed, tally.checked), (0, 2));
        assert!(standing.is_banned());
        let (tally, _) = audit(3_000, seed, |chunk| chunk >= 1_500 + u32::from(seed));
        assert!(tally.believed > 1_000 && tally.wrong == 0, "{seed}: {tally:?}");
    }
}

#[test]
fn a_newcomer_may_hold_little_and_twice_as_much_after_each_check() {
    let mut auditor = Auditor::new([0; 32]);
    assert_eq!([auditor.window(&7, 2), auditor.window(&7, 1_000)], [8, 32]);
    assert!(auditor.on_result(7, ChunkIndex(0), false));
    auditor.passed(ChunkIndex(0), true);
    assert_eq!(auditor.window(&7, 2), 16);
}

/// Returns the number of 200 results that are believed before the end. Each check is passed at once.
fn believed(auditor: &mut Auditor<u8>, is_vouched: bool) -> usize {
    let mut believed = 0;
    for chunk in (0..200).map(ChunkIndex) {
        let mut first = auditor.on_result(0, chunk, false).then_some(Verdict::Check(chunk));
        while let Some(verdict) = first.take().or_else(|| auditor.poll()) {
            match verdict {
                Verdict::Check(chunk) => auditor.passed(chunk, is_vouched),
                Verdict::Believe(_) => believed += 1,
            }
        }
    }
    believed
}

#[test]
fn checks_by_nodes_without_a_voucher_widen_the_window_but_earn_no_belief() {
    let mut auditor = Auditor::new([0; 32]);
    assert_eq!(believed(&mut auditor, false), 0);
    assert!(auditor.window(&0, 1) > 1_000);
    assert_eq!(believed(&mut Auditor::new([0; 32]), true), 170);
}

#[test]
fn nothing_is_believed_while_the_author_is_behind_with_its_sample() {
    let mut auditor = Auditor::new([0; 32]);
    auditor.set_draws(5, 4);
    assert_eq!(believed(&mut auditor, true), 0);
    auditor.set_draws(30, 20);
    assert_eq!(auditor.poll(), None, "it waits for later draws, too");
    auditor.set_draws(30, 30);
    assert_eq!(std::iter::from_fn(|| auditor.poll()).count(), 170);
}
