//! Transfer times, in virtual time: the same on every machine.

use std::time::Duration;

use blob_exchange::{Layout, Tuning};
use essaim_jobs::IntervalSet;

use crate::link::{Link, time};
use crate::node::Manner;
use crate::world::{Weather, World};

pub const SIZE: u64 = 64 << 20;
/// 100 Mbit/s.
pub const RATE: u64 = 12_500_000;

/// Result of a transfer.
#[derive(Clone, Copy, Debug)]
pub struct Outcome {
    /// Time until the last node was complete, relative to the time of one copy over one link.
    pub time: f64,
    /// Copies that the author sent.
    pub copies: f64,
    /// Duplicate bytes, relative to the necessary bytes.
    pub waste: f64,
    /// Messages per downloader and piece.
    pub messages: f64,
}

pub fn fair(latency_ms: u64) -> Weather {
    Weather { latency: Duration::from_millis(latency_ms), jitter: 0.2, socket: 128 << 10 }
}

/// Simulates links of `rate` bytes per second. All downloaders join at the same time; each connects
/// to `degree` earlier ones.
pub fn swarm(
    rate: u64,
    seed: u64,
    downloaders: usize,
    degree: usize,
    latency_ms: u64,
    tuning: Tuning,
) -> Outcome {
    let layout = Layout::of(SIZE).unwrap();
    let mut world = World::new(seed, layout, tuning, fair(latency_ms));
    world.add((0..layout.pieces()).into(), Manner::Honest, Link::new(rate, rate, None));
    for _ in 0..downloaders {
        world.add(IntervalSet::new(), Manner::Honest, Link::new(rate, rate, None));
    }
    for one in 1..=downloaders {
        world.connect(0, one);
        let mut order: Vec<usize> = (1..one).collect();
        while !order.is_empty() && world.nodes[one].sessions.len() <= degree {
            let other = order.swap_remove(world.rng.below(order.len()));
            if degree > 0 && world.nodes[other].sessions.len() <= 2 * degree {
                world.connect(one, other);
            }
        }
    }
    // No faults are planned.
    world.healed = true;
    world.run(Duration::from_secs(3_600));
    outcome(&world, rate, downloaders)
}

pub fn outcome(world: &World, rate: u64, downloaders: usize) -> Outcome {
    let last = world.nodes.iter().filter_map(|node| node.complete).max().unwrap();
    let size = world.layout.len() as f64;
    let wasted: u64 = world.nodes.iter().map(|node| node.wasted).sum();
    Outcome {
        time: last.as_secs_f64() / time(world.layout.len(), rate).as_secs_f64(),
        copies: world.nodes[0].sent as f64 / size,
        waste: wasted as f64 / (size * downloaders as f64),
        messages: world.judge.messages as f64
            / (downloaders as f64 * f64::from(world.layout.pieces())),
    }
}

/// At 5 Mbit/s a piece takes longer than the silence limit at 100 Mbit/s, and all sources have a
/// queue.
#[test]
fn sixteen_downloaders_take_little_longer_than_one_and_the_author_sends_little_more_than_one_copy()
{
    for (rate, latency) in [(RATE, 1), (RATE, 60), (RATE / 20, 1), (RATE / 20, 60)] {
        let outcome = swarm(rate, 1, 16, 63, latency, Tuning::default());
        assert!(outcome.time <= 1.25, "{rate} B/s, {latency} ms: {outcome:?}");
        assert!(outcome.copies <= 1.15, "{rate} B/s, {latency} ms: {outcome:?}");
        assert!(outcome.waste <= 0.05, "{rate} B/s, {latency} ms: {outcome:?}");
        if rate == RATE {
            assert!(outcome.messages <= 6.0, "{latency} ms: {outcome:?}");
        }
    }
}

/// Home uplinks: every node except the author downloads a hundred times faster than it uploads.
#[test]
fn all_slow_uplinks_are_used() {
    let rate = 100_000;
    let downloaders = 8;
    let layout = Layout::of(SIZE / 8).unwrap();
    for seed in 1..4 {
        let mut world = World::new(seed, layout, Tuning::default(), fair(20));
        world.add((0..layout.pieces()).into(), Manner::Honest, Link::new(rate, RATE, None));
        for one in 1..=downloaders {
            world.add(IntervalSet::new(), Manner::Honest, Link::new(rate, RATE, None));
            (0..one).for_each(|other| world.connect(one, other));
        }
        world.healed = true;
        world.run(Duration::from_secs(3_600));
        let one_copy = time(layout.len(), rate).as_secs_f64();
        let took = world.now.as_secs_f64() / one_copy;
        let copies = world.nodes[0].sent as f64 / layout.len() as f64;
        assert!(took < 1.6, "{took}");
        assert!(copies < 1.5, "{copies}");
    }
}

#[test]
fn one_or_four_downloaders_take_little_longer_than_one_copy() {
    for (downloaders, latency, most) in [(1, 1, 1.01), (1, 60, 1.15), (4, 1, 1.06), (4, 60, 1.18)] {
        let outcome = swarm(RATE, 1, downloaders, 63, latency, Tuning::default());
        assert!(outcome.time <= most, "{downloaders} downloaders, {latency} ms: {outcome:?}");
        assert!(outcome.copies <= 1.1, "{downloaders} downloaders, {latency} ms: {outcome:?}");
    }
}
