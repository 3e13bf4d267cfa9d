//! Upper limits on the wasted work, the messages and the time of a simulated job.
//!
//! They are functions of the faults that occurred, and are tight if there were none. This module
//! also checks that each counted message fault had an effect.

use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet};

use crate::diary::SimulatedRun;
use crate::traffic::Volume;
use crate::world::World;

/// Damage done by simulated faults, which raises the limit on wasted work.
#[derive(Clone, Copy, Debug, Default)]
pub struct Excuses {
    /// Amount of work lost to faults, in seconds on a node of normal speed.
    pub lost: f64,
    /// Total time during which faults kept nodes from learning each other's state.
    pub alone: Duration,
    /// True if the author's node crashed before the other nodes knew each other. Several nodes may
    /// then each run the whole job.
    pub unacquainted: bool,
}

/// Outputs that the author's node is fetching. Each takes a random time, so those of short chunks
/// arrive in any order. They leave holes in the seals and records, which no member can avoid.
#[derive(Clone, Debug, Default)]
pub struct Downloads {
    open: ChunkSet,
    /// Largest number of chunk ranges that were open at once.
    holes: u64,
}

impl Downloads {
    pub fn begin(&mut self, chunk: ChunkIndex) {
        self.open.add(chunk);
    }

    pub fn end(&mut self, chunk: ChunkIndex) {
        self.open.remove(chunk.0..chunk.0 + 1);
        self.holes = self.holes.max(self.open.spans().len() as u64);
    }
}

/// Maximum number of messages per second from one node to another. They are the node's record, five
/// times, and a digest, by a clock that may run at double speed; answers do not count.
const MESSAGES: u64 = 12;
/// Maximum number of requests for work and similar messages that a node may send per second. Each
/// of them goes to one node at a time.
const MORE_MESSAGES: u64 = 60;
/// Maximum average size of a message in bytes. A message holds a record of a few intervals, and
/// sometimes members of other groups.
const MESSAGE_BYTES: u64 = 400;
/// Further bytes per second from one node to another for each hole that [`Downloads`] leave. It
/// takes two bytes in a seal and in both sets of a record, by a clock that may run at double speed.
const HOLE_BYTES: u64 = 12;

/// Time for which a job may wait for its last outputs to be reported and stored.
const STORING: Duration = Duration::from_millis(500);

pub fn judge(world: &mut World, needed: f64, longest: f64) {
    judge_waste(world, needed, longest);
    judge_post(world);
    let others = world.nodes.len() as u64 - 1;
    // The result of each step travels at once, and a few steps are granted at a time.
    let steps = if world.scenario.is_open { world.scenario.chunks } else { 0 };
    let most = MESSAGES * others + MORE_MESSAGES + u64::from(steps);
    // Results that wait for checks divide the sets of a record into more intervals.
    let is_hostile = |node: &crate::world::Node| node.nature.is_hostile();
    let bytes_each = match world.scenario.is_checked() {
        // Bans and refused results divide them further.
        true if world.nodes.iter().any(is_hostile) => 3 * MESSAGE_BYTES,
        true => 2 * MESSAGE_BYTES,
        false => MESSAGE_BYTES,
    };
    let most_bytes = most * bytes_each + HOLE_BYTES * world.downloads.holes * others;
    for number in 0..world.nodes.len() {
        if world.nodes[number].nature.is_hostile() {
            continue;
        }
        let Volume { messages, bytes } = world.nodes[number].meter.most;
        if messages > most || bytes > most_bytes {
            world.checks.fail(format!(
                "node {number} sent {messages} messages and {bytes} bytes in one second beyond those that it received, but at most \
                 {most} and {most_bytes} are allowed"
            ));
        }
    }
}

/// Checks that a job without faults is no slower with its peers than on the author's node alone.
/// Peers may be slow, or join late.
pub fn judge_time(world: &mut World, took: Duration, needed: f64, longest: f64) {
    let scenario = &world.scenario;
    let author = &world.scenario.peers[0];
    let is_faultless = scenario.kinds.iter().all(|kind| ["slow", "late"].contains(kind))
        && !world.faults.contains_key("replicas compared");
    if !is_faultless || scenario.costs.is_some() || scenario.copies > 1 || author.threads == 0 {
        return;
    }
    let alone = (needed / f64::from(author.threads) + longest) * author.slowness;
    // The author's node waits once for the time of a chunk, and outputs take time to be stored.
    let allowed = 1.05 * alone + longest * author.slowness + STORING.as_secs_f64();
    if took.as_secs_f64() > allowed {
        world.checks.fail(format!("the job took {took:.3?}, and {alone:.3} s without its peers"));
    }
}

fn judge_waste(world: &mut World, needed: f64, longest: f64) {
    let scenario = &world.scenario;
    if scenario.costs.is_some() {
        // A benchmark reports the waste itself.
        return;
    }
    let power = scenario.power();
    let threads: f64 = scenario.peers.iter().map(|peer| f64::from(peer.threads)).sum();
    // The last chunks are raced, and all racers run until the seal reaches them.
    let mut allowed = 0.02 * needed
        + 0.5 * longest * threads
        + 3.0 * scenario.weather.median.as_secs_f64() * power;
    // A pause makes workers look stuck, and a fast clock makes live members look dead, so other
    // members run their chunks, too.
    let rested = world.faults.contains_key("replicas compared");
    if scenario.is_checked() || !scenario.tabs.is_empty() {
        // Checks run chunks again. How often is judged where no faults disturb it.
        let is_attacked = world.nodes.iter().any(|n| n.nature.is_hostile());
        allowed += if is_attacked { 3.0 } else { 2.0 } * needed;
    }
    if rested || !scenario.mild {
        let Excuses { lost, alone, unacquainted } = world.excuses;
        let runs = if unacquainted { world.nodes.len().max(3) - 1 } else { 1 };
        let most = runs as f64 * needed;
        allowed += lost + most.min(alone.as_secs_f64() * power) + 0.5 * needed;
    }
    let wasted = world.done_work - needed - overtaking(world);
    if wasted > allowed {
        world.checks.fail(format!(
            "{wasted:.3} s of work were wasted beside {needed:.3} s of necessary work, but at most {allowed:.3} s are \
             allowed ({:?})",
            world.excuses
        ));
    }
}

/// Returns the work of the author's node on chunks that peers have run, too. Its threads do such
/// work instead of being idle.
fn overtaking(world: &World) -> f64 {
    let (own, others): (Vec<&SimulatedRun>, Vec<&SimulatedRun>) =
        world.diary.runs.iter().partition(|run| run.node == 0);
    let others: ChunkSet = others.into_iter().map(|run| run.chunk).collect();
    let twice = own.into_iter().filter(|run| others.contains(run.chunk));
    twice.map(|run| run.ended.saturating_sub(run.began).as_secs_f64()).sum()
}

/// Checks that each sent message either arrived or was lost to a simulated fault. A fault that was
/// counted but had no effect would make the world look harder than it is.
fn judge_post(world: &mut World) {
    let count = |name: &&str| world.links.faults.get(*name).copied().unwrap_or_default();
    let gone: u64 = ["loss", "partition", "one-way cut", "author away"].iter().map(count).sum();
    let sent = world.links.messages;
    let twice = count(&"duplication");
    let arrived = world.arrivals;
    if sent + twice != arrived + gone {
        world.checks.fail(format!(
            "{sent} messages were sent, {gone} lost and {twice} duplicated, but {arrived} arrived"
        ));
    }
}
