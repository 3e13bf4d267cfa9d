//! Simulations with faults: each is drawn from a seed and runs until no further fault is planned,
//! and then until every live honest node is complete.

use std::collections::BTreeMap;
use std::time::Duration;

use blob_exchange::{Input, Layout, PIECE_BYTES, Tuning};
use essaim_jobs::IntervalSet;

use crate::link::Link;
use crate::node::Manner;
use crate::speed::RATE;
use crate::world::{Event, Weather, World};

/// Number of simulations in a plain `cargo test`.
const SEEDS: u64 = 80;
/// Faults that must have occurred in at least one simulation.
const FAULTS: [&str; 13] = [
    "author needed again",
    "author not needed",
    "back with nothing",
    "back with pieces",
    "deaf",
    "kill",
    "late joiner",
    "liar left",
    "mute",
    "refusal",
    "silent kill",
    "trickle",
    "wrong piece",
];

fn secs(seconds: f64) -> Duration {
    Duration::from_secs_f64(seconds)
}

/// Returns a simulation of one author and up to eleven other nodes, with faults of every kind.
fn world(seed: u64) -> World {
    let mut rng = crate::chance::Rng::new(seed ^ 0x5eed);
    let pieces = 8 + rng.below(56) as u64;
    let layout = Layout::of(pieces * PIECE_BYTES - rng.next() % PIECE_BYTES).unwrap();
    let weather = Weather {
        latency: secs(rng.between(0.0005, 0.08)),
        jitter: rng.between(0.0, 2.0),
        socket: rng.below(9) as u64 * 32_768,
    };
    // Few sessions in some simulations: a node that is turned away must still complete.
    let sessions = if rng.chance(0.2) { 4 } else { 64 };
    let mut world = World::new(seed, layout, Tuning { sessions, ..Tuning::default() }, weather);
    let all: IntervalSet = (0..layout.pieces()).into();
    let limit = rng.chance(0.3).then_some(RATE / 20);
    world.add(all.clone(), Manner::Honest, Link::new(RATE, RATE, limit));
    for number in 1..3 + rng.below(10) {
        let rate = (RATE as f64 * rng.between(0.05, 1.0)) as u64;
        match rng.below(12) {
            0 => world.add(all.clone(), Manner::Liar, Link::new(rate, RATE, None)),
            1 => world.add(all.clone(), Manner::Mute, Link::new(rate, RATE, None)),
            2 => world.add(all.clone(), Manner::Refuser, Link::new(rate, RATE, None)),
            3 => {
                world.judge.count("trickle");
                world.add(all.clone(), Manner::Honest, Link::new(1_000, RATE, None))
            }
            _ => world.add(IntervalSet::new(), Manner::Honest, Link::new(rate, rate, None)),
        };
        if world.nodes[number].exchange.is_complete() {
            world.nodes[number].complete = Some(Duration::ZERO);
        }
    }
    world.nodes[0].complete = Some(Duration::ZERO);
    let nodes = world.nodes.len();
    for one in 0..nodes {
        let late = rng.chance(0.2);
        let joins = if late { rng.between(0.5, 6.0) } else { rng.between(0.0, 0.05) };
        if late {
            world.judge.count("late joiner");
        }
        for other in 0..one {
            world.at(secs(joins), Event::Connect { one, other });
        }
    }
    plan(&mut world, &mut rng, nodes);
    world
}

/// Plans the faults of the first ten seconds.
fn plan(world: &mut World, rng: &mut crate::chance::Rng, nodes: usize) {
    for node in 0..nodes {
        // The author lives for a while: its death before the first message would test nothing.
        let first = if node == 0 { 1.0 } else { 0.05 };
        if rng.chance(0.35) {
            let when = rng.between(first, 8.0);
            world.at(secs(when), Event::Kill { node, noticed: rng.chance(0.5) });
            if node != 0 && rng.chance(0.5) {
                let keeps = rng.chance(0.5);
                world.at(secs(when + rng.between(0.1, 3.0)), Event::Back { node, keeps });
            }
        }
        if rng.chance(0.2) {
            let to = rng.below(nodes);
            world.at(secs(rng.between(0.05, 5.0)), Event::Deafen { from: node, to });
        }
    }
    world.at(secs(12.0), Event::Heal);
}

fn run(seed: u64) -> World {
    println!("seed {seed}");
    let mut world = world(seed);
    // At 1 kB/s a piece that only a trickling node has takes minutes.
    world.run(Duration::from_secs(40_000));
    world
}

#[test]
fn every_live_downloader_completes_despite_faults() {
    let mut faults: BTreeMap<&'static str, u64> = BTreeMap::new();
    let mut slowest = Duration::ZERO;
    for seed in 0..SEEDS {
        let world = run(seed);
        // The number of messages stays proportional to the number of pieces.
        let pairs = (world.nodes.len() * world.nodes.len()) as u64;
        let most = pairs * (u64::from(world.layout.pieces()) * 12 + 200 + world.now.as_secs() * 4);
        assert!(world.judge.messages < most, "{} messages", world.judge.messages);
        assert!(world.judge.wrong.values().all(|wrong| *wrong <= 2), "{:?}", world.judge.wrong);
        slowest = slowest.max(world.now);
        for (name, times) in world.judge.faults {
            *faults.entry(name).or_default() += times;
        }
    }
    println!("{faults:?}, slowest {slowest:?}");
    for fault in FAULTS {
        assert!(faults.get(fault).is_some_and(|times| *times > 0), "{fault} never happened");
    }
}

#[test]
fn the_same_seed_gives_the_same_simulation() {
    let story = |seed| {
        let world = run(seed);
        let ends: Vec<_> =
            world.nodes.iter().map(|node| (node.complete, node.sent, node.wasted)).collect();
        (world.now, world.judge.messages, world.judge.bytes, ends)
    };
    for seed in [3, 14] {
        assert_eq!(story(seed), story(seed));
    }
    assert_ne!(story(3), story(14));
}

/// Adds a node that has all `pieces`, and uploads at `rate`.
fn add_complete(world: &mut World, pieces: u32, manner: Manner, rate: u64) -> usize {
    let number = world.add((0..pieces).into(), manner, Link::new(rate, RATE, None));
    world.nodes[number].complete = Some(Duration::ZERO);
    number
}

/// Runs a world without faults, and returns the second in which a node is complete.
fn seconds_of(world: &mut World, number: usize) -> f64 {
    world.healed = true;
    world.run(Duration::from_secs(40_000));
    world.nodes[number].complete.unwrap().as_secs_f64()
}

/// Runs one downloader beside an author and other complete nodes of given manners; returns the time
/// relative to the ideal.
fn beside(others: &[(Manner, u64)], author_rate: u64) -> (f64, World) {
    let layout = Layout::of(32 * PIECE_BYTES).unwrap();
    let mut world = World::new(1, layout, Tuning::default(), crate::speed::fair(10));
    add_complete(&mut world, layout.pieces(), Manner::Honest, author_rate);
    world.add(IntervalSet::new(), Manner::Honest, Link::new(RATE, RATE, None));
    for (manner, rate) in others {
        add_complete(&mut world, layout.pieces(), *manner, *rate);
    }
    for number in (0..world.nodes.len()).filter(|number| *number != 1) {
        world.connect(1, number);
    }
    let took = seconds_of(&mut world, 1);
    (took / (layout.len() as f64 / author_rate as f64), world)
}

#[test]
fn trickling_lying_and_silent_sources_do_not_delay_completion() {
    let bad = [
        (Manner::Honest, 1_000),
        (Manner::Liar, RATE),
        (Manner::Mute, RATE),
        (Manner::Refuser, RATE),
    ];
    // Slow enough that the author is still sending when the bad sources are detected.
    let (time, world) = beside(&bad, RATE / 20);
    assert!(time < 1.15, "{time}");
    assert_eq!(world.judge.wrong.values().sum::<u64>(), 1, "one wrong piece is enough");
    // The trickling and the silent source were detected while the author was still sending.
    for bad in [2, 4] {
        let source = world.nodes[1]
            .exchange
            .sources()
            .into_iter()
            .find(|source| source.node == world.nodes[bad].id);
        assert!(source.is_some_and(|source| source.degraded), "{bad}");
    }
    // If the transfer ends before a source can be found degraded, the endgame requests its pieces
    // elsewhere.
    let (time, _) = beside(&[(Manner::Honest, 1_000)], RATE);
    assert!(time < 2.0, "{time}");
}

/// Returns the seconds for a download from complete sources. Each has a rate, and the second in which it connects.
fn from_sources(seed: u64, pieces: u64, sources: &[(u64, f64)]) -> f64 {
    let layout = Layout::of(pieces * PIECE_BYTES).unwrap();
    let mut world = World::new(seed, layout, Tuning::default(), crate::speed::fair(10));
    let one = world.add(IntervalSet::new(), Manner::Honest, Link::new(RATE, RATE, None));
    for (rate, begins) in sources {
        let other = add_complete(&mut world, layout.pieces(), Manner::Honest, *rate);
        world.at(secs(*begins), Event::Connect { one, other });
    }
    seconds_of(&mut world, one)
}

#[test]
fn a_trickling_source_that_answers_first_holds_up_no_blob() {
    for (seed, pieces) in (0..20).flat_map(|seed| [1, 2, 3, 40].map(|pieces| (seed, pieces))) {
        // The first source needs 262 s for one piece.
        let took = from_sources(seed, pieces, &[(1_000, 0.0), (RATE, 1.0)]);
        assert!(took < 5.0, "seed {seed}, {pieces} pieces: {took}");
    }
}

#[test]
fn four_complete_sources_are_nearly_four_times_as_fast_as_one() {
    for seed in 0..10 {
        let [one, four] =
            [1, 4].map(|count| from_sources(seed, 256, &vec![(RATE / 5, 0.0); count]));
        assert!(one / four > 3.6, "seed {seed}: {one} s against {four} s");
    }
}

#[test]
fn the_only_source_is_kept_even_if_it_is_slow() {
    let (time, world) = beside(&[], 1_000);
    assert!(time < 1.01, "{time}");
    assert_eq!(world.nodes[1].wasted, 0);
    // The same holds if other sources announced everything and send nothing.
    let (time, _) =
        beside(&[(Manner::Mute, RATE), (Manner::Mute, RATE), (Manner::Refuser, RATE)], 2_000);
    assert!(time < 1.01, "{time}");
}

#[test]
fn downloaders_without_connections_among_each_other_are_all_served() {
    let layout = Layout::of(64 * PIECE_BYTES).unwrap();
    let mut world = World::new(1, layout, Tuning::default(), crate::speed::fair(10));
    world.add((0..layout.pieces()).into(), Manner::Honest, Link::new(RATE, RATE, None));
    for downloader in 1..=4 {
        world.add(IntervalSet::new(), Manner::Honest, Link::new(RATE, RATE, None));
        world.connect(0, downloader);
    }
    world.healed = true;
    world.run(Duration::from_secs(60));
    let ideal = 4.0 * layout.len() as f64 / RATE as f64;
    let ends: Vec<f64> =
        world.nodes[1..].iter().map(|node| node.complete.unwrap().as_secs_f64() / ideal).collect();
    assert!(ends.iter().all(|end| *end < 1.1), "{ends:?}");
    // Fairness: all downloaders progressed at the same rate.
    assert!(ends.iter().all(|end| *end > 0.9), "{ends:?}");
}

#[test]
fn an_upload_limit_is_kept_and_fully_used() {
    let layout = Layout::of(16 * PIECE_BYTES).unwrap();
    let mut world = World::new(1, layout, Tuning::default(), crate::speed::fair(10));
    world.add((0..layout.pieces()).into(), Manner::Honest, Link::new(RATE, RATE, Some(1_000_000)));
    for downloader in 1..=3 {
        world.add(IntervalSet::new(), Manner::Honest, Link::new(RATE, RATE, None));
        (0..downloader).for_each(|other| world.connect(downloader, other));
    }
    world.healed = true;
    world.run(Duration::from_secs(600));
    let rate = world.nodes[0].sent as f64 / world.now.as_secs_f64();
    assert!(rate < 1_000_000.0 * 1.05, "{rate}");
    let ideal = layout.len() as f64 / 1_000_000.0;
    assert!(world.now.as_secs_f64() < 1.15 * ideal, "{:?} of {ideal}", world.now);
}

#[test]
fn a_peer_that_requests_more_is_not_served_more() {
    // An uploader driven by hand: one peer requests everything at once, another two pieces at a
    // time.
    let layout = Layout::of(64 * PIECE_BYTES).unwrap();
    let mut uploader = crate::node::exchange(0, 0, layout, (0..64).into(), Tuning::default());
    let [greedy, modest] = [1, 2].map(crate::node::id);
    let want = |from, list: Vec<u32>| Input::Message {
        from,
        message: blob_exchange::Message::Request(list),
    };
    let now = Duration::ZERO;
    for input in [
        Input::Connected(greedy),
        Input::Connected(modest),
        want(greedy, (0..60).collect()),
        want(modest, vec![60, 61]),
    ] {
        uploader.handle(now, input);
    }
    let mut counts = [0_u32; 2];
    let mut next = 0;
    for _ in 0..12 {
        let mut gives = Vec::new();
        while let Some(output) = uploader.poll() {
            if let blob_exchange::Output::SendPiece { to, piece } = output {
                gives.push((to, piece));
            }
        }
        for (to, piece) in gives {
            counts[usize::from(to == modest)] += 1;
            if to == modest {
                uploader.handle(now, want(modest, vec![next]));
                next += 1;
            }
            uploader.handle(now, Input::PieceSent { to, piece, sent: true });
        }
    }
    assert!(counts[0] + counts[1] > 30, "{counts:?}");
    assert!(counts[0].abs_diff(counts[1]) <= 4, "{counts:?}");
}

#[test]
#[ignore = "prints one simulation step by step: SEED=42"]
fn one_seed() {
    let seed = std::env::var("SEED").map_or(0, |seed| seed.parse().unwrap());
    let mut world = world(seed);
    world.trace = true;
    world.run(Duration::from_secs(40_000));
}
