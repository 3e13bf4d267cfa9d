//! Games between the sample and a liar who knows the rule. The liar sees each draw at once, has as many
//! keys as it likes, and is never caught by any other check.

use proptest::prelude::*;

use super::*;

/// Number of games per strategy.
const GAMES: u32 = 4_000;
/// Number of false bounds in that many games that a true confidence of 99 % exceeds with a probability
/// below one in a million.
const MOST_FALSE: u32 = 74;
const CHUNKS: u32 = 200;

/// Strategy of the liar.
#[derive(Clone, Copy, Debug)]
struct Liar {
    /// Number of lies that the liar wants to have accepted.
    wanted: u32,
    /// Number of right results before the first lie.
    after: u32,
    /// True if the liar withdraws a lie as soon as it is drawn.
    withdraws: bool,
    /// True if the liar goes on after a lie was drawn.
    persists: bool,
}

/// Behaviour of the author's node.
#[derive(Clone, Copy, Debug)]
struct Author {
    aim: Aim,
    /// Number of later results after which a result that is not drawn is printed.
    lag: u32,
    /// True if the node has time for more than the aim requires.
    is_fast: bool,
}

fn digest(is_right: bool) -> BlobId {
    BlobId([u8::from(is_right); 32])
}

/// Plays one job. Returns the bound and the number of wrong results, or `None` if the job has failed
/// because a printed result was found wrong.
fn play(author: Author, liar: Liar, seed: u64) -> Option<(Bound, u32)> {
    let mut sample = Sample::new(author.aim, CHUNKS, BlobId::of(&seed.to_le_bytes()).0);
    sample.own_runs = if author.is_fast { u64::MAX } else { 0 };
    let mut wrong = BTreeSet::new();
    let mut printed = 0;
    let mut is_caught = false;
    // Returns false if the job fails.
    let run = |sample: &mut Sample, wrong: &mut BTreeSet<u32>, printed: u32| {
        let Some(chunk) = sample.due().next() else { return true };
        match wrong.remove(&chunk.0) {
            true if chunk.0 < printed => return false,
            true if liar.withdraws => sample.put(chunk, Stranger::Helper(chunk.0), digest(true)),
            true => drop(sample.on_own_run(chunk, digest(true))),
            false => sample.prove(chunk),
        }
        true
    };
    for chunk in 0..CHUNKS {
        let wants = chunk >= liar.after && (wrong.len() as u32) < liar.wanted;
        let lies = wants && (liar.persists || !is_caught);
        wrong.extend(lies.then_some(chunk));
        sample.put(ChunkIndex(chunk), Stranger::Helper(chunk), digest(!lies));
        sample.give_ticket(ChunkIndex(chunk));
        sample.draw();
        let before = wrong.len();
        while sample.backlog() > 0 {
            run(&mut sample, &mut wrong, printed).then_some(())?;
        }
        is_caught |= wrong.len() < before;
        while printed + author.lag <= chunk {
            sample.seal(ChunkIndex(printed));
            printed += 1;
        }
    }
    while !sample.is_complete() {
        run(&mut sample, &mut wrong, printed).then_some(())?;
    }
    Some((sample.bound(), wrong.len() as u32))
}

fn is_false(bound: &Bound, wrong: u32) -> bool {
    let most = bound.share().map(|share| share * bound.results() as f64);
    wrong > 0 && most.is_some_and(|most| f64::from(wrong) >= most)
}

/// Returns the number of games that end with a false bound.
fn false_bounds(author: Author, liar: Liar, seed: u32) -> u32 {
    let games =
        (0..GAMES).filter_map(|game| play(author, liar, u64::from(seed) << 32 | u64::from(game)));
    games.filter(|(bound, wrong)| is_false(bound, *wrong)).count() as u32
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 12, max_shrink_iters: 0, ..ProptestConfig::default() })]

    #[test]
    fn the_stated_confidence_is_true_whatever_the_liar_does(
        (share, is_asked, is_fast) in (0.05..0.5_f64, any::<bool>(), any::<bool>()),
        lag in prop_oneof![Just(0), 1..CHUNKS, Just(CHUNKS)],
        // The liar does best with about as many lies as the bound allows.
        (factor, after, withdraws, persists) in (0.8..1.2_f64, 0..80_u32, any::<bool>(), any::<bool>()),
        seed in any::<u32>(),
    ) {
        let tolerated = share * f64::from(CHUNKS);
        let aim = if is_asked { Aim::Asked(share) } else { Aim::Usual(tolerated / f64::from(LARGE)) };
        let liar = Liar { wanted: (factor * tolerated) as u32, after, withdraws, persists };
        let untrue = false_bounds(Author { aim, lag, is_fast }, liar, seed);
        prop_assert!(untrue <= MOST_FALSE, "{untrue} of {GAMES}");
    }
}

#[test]
fn the_best_liar_wins_some_jobs_but_not_one_in_a_hundred() {
    let author = Author { aim: Aim::Asked(0.4), lag: 0, is_fast: false };
    for (withdraws, persists) in [(false, false), (false, true), (true, true)] {
        let untrue = false_bounds(author, Liar { wanted: 80, after: 0, withdraws, persists }, 1);
        assert!((1..=GAMES / 100).contains(&untrue), "{withdraws} {persists}: {untrue}");
    }
}

#[test]
fn the_bound_of_several_jobs_is_true_if_a_liar_tries_its_luck_in_each() {
    let author = Author { aim: Aim::Usual(0.05), lag: 0, is_fast: false };
    // The liar's jobs are so small that nothing of them is left once a lie was drawn.
    let job = |seed: u64| {
        let mut sample = Sample::new(Aim::Usual(0.05), 1, BlobId::of(&seed.to_le_bytes()).0);
        sample.put(ChunkIndex(0), Stranger::Helper(0), digest(false));
        let is_caught = !sample.is_complete();
        is_caught.then(|| sample.on_own_run(ChunkIndex(0), digest(true)));
        (sample.bound(), u32::from(!is_caught))
    };
    let honest = Liar { wanted: 0, after: 0, withdraws: false, persists: false };
    let mut all = Bound::default();
    let mut lies = 0;
    let large = (0..20).filter_map(|seed| play(author, honest, seed));
    for (bound, wrong) in large.chain((0..1_000).map(job)) {
        all.add(&bound);
        lies += wrong;
        assert!(!is_false(&all, lies), "{lies}: {all}");
    }
    assert!(lies > 900);
}

#[test]
fn an_asked_bound_is_earned_by_at_least_the_runs_that_it_needs() {
    let honest = Liar { wanted: 0, after: 0, withdraws: false, persists: false };
    for seed in 0..200 {
        let author = Author { aim: Aim::Asked(0.1), lag: 10, is_fast: false };
        let (bound, _) = play(author, honest, seed).unwrap();
        let share = bound.share().unwrap();
        assert!(share <= 0.1 && share * bound.runs() as f64 >= 4.6, "{bound:?}");
        assert!((47..75).contains(&bound.runs()), "{bound:?}");
    }
}

#[test]
fn trust_in_helpers_spares_no_member_and_no_asked_bound() {
    let draws = |aim, trusts_helpers, last| {
        let mut sample = Sample { trusts_helpers, ..Sample::new(aim, LARGE, [1; 32]) };
        (1..LARGE).for_each(|it| sample.put(ChunkIndex(it), Stranger::Helper(0), digest(true)));
        sample.put(ChunkIndex(0), last, digest(true));
        sample.draw_rest();
        sample.backlog()
    };
    let helper = Stranger::Helper(1);
    let member = Stranger::Member(NodeId([2; 32]));
    let usual = draws(Aim::Usual(0.05), false, helper);
    assert!(usual > 50);
    assert_eq!(draws(Aim::Usual(0.05), true, helper), 0);
    assert_eq!(draws(Aim::Usual(0.05), true, member), usual);
    assert_eq!(draws(Aim::Asked(0.05), true, helper), usual);
}

#[test]
fn a_bound_is_one_sentence_that_claims_no_more_than_was_earned() {
    let none = Bound { results: 2_000, unproven: 2_000, pooled: f64::INFINITY, ..Bound::default() };
    let some = Bound { unproven: 1_900, runs: 100, pooled: 80.0, ..none };
    let said = [
        none,
        some,
        Bound { pooled: 94.2, ..some },
        Bound { voided: 1, ..some },
        Bound { unproven: 0, ..some },
        Bound { unproven: 9, ..some },
    ];
    assert_eq!(
        said.map(|bound| bound.to_string()),
        [
            "no run of your own has confirmed the 2000 results from others, so any may be wrong",
            "your machine checked 100 of the 2000 results from others at random, and all were right: with 99 % confidence, more than 95.3 % of the 2000 are right",
            "your machine checked 100 of the 2000 results from others at random, and all were right: with 99 % confidence, more than 95.2 % of the 2000 are right",
            "after a wrong or withdrawn result, your machine checked 100 of the 2000 results from others at random, and all were right: with 99 % confidence, more than 92.0 % of the 2000 are right",
            "your own runs have confirmed the 2000 results from others",
            "your own runs have confirmed 1991 of the 2000 results from others",
        ]
    );
}
