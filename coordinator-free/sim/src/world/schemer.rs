//! Attackers that send custom messages instead of running the protocol code. Each attacking node
//! has one key, and all of them know what each one receives.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use coordinator_free::{Load, Message};
use essaim_jobs::{ChunkIndex, ChunkSet, Leaf, Receipt, Results, Signed, encode};

use crate::checks::leaf_of;
use crate::scenario::{Nature, Scheme};
use crate::world::World;

/// Interval between actions of an attacking node.
const STEP: Duration = Duration::from_millis(4);
/// Interval between actions of an attacking node if chunks take more than a second.
const LONG_STEP: Duration = Duration::from_millis(40);
/// Time that an attacking node waits for an accomplice to be chosen to check its result.
const PEEK: Duration = Duration::from_millis(12);
/// Number of chunks that an attacking node runs correctly before it begins its attack.
const EARNED: usize = 24;
/// Load report that makes the author give a node as many chunks as possible.
const GREEDY: Load = Load { threads: 4_096, chunk_micros: 1, queued: 0, running: 1, blocked: 0 };
/// Load report of an honest node with one thread.
const MODEST: Load = Load { threads: 1, chunk_micros: 100_000, queued: 0, running: 1, blocked: 0 };

/// Chunk given to an attacking node by the author.
#[derive(Clone, Copy)]
struct Task {
    chunk: ChunkIndex,
    /// True if the run only serves to check another member's result.
    is_check: bool,
}

/// Kind of result returned by an attacking node.
#[derive(Clone, Copy, PartialEq)]
enum Answer {
    Right,
    /// Wrong result that is identical on all attacking nodes.
    Lie,
    /// Wrong result that is different on every attacking node.
    Junk,
    /// Correct result whose output the attacking node refuses to deliver.
    Withheld,
}

/// State of one attacking node.
#[derive(Default)]
struct Key {
    /// Sequence number of the latest request for work.
    ask: u64,
    asked_at: Duration,
    /// Number of the latest grant of chunks acknowledged by the attacking node.
    taken: Option<u64>,
    queue: VecDeque<Task>,
    /// Chunk that the attacking node is running, with the end time of the run.
    running: Option<(Task, Duration)>,
    /// Number of chunks run by the attacking node.
    ran: usize,
    /// Chunks for which the attacking node has sent a first result and will send another later. The
    /// time of the first result is kept, too.
    shown: BTreeMap<ChunkIndex, Duration>,
    /// Number of the latest grant of chunks not acknowledged by the attacking node.
    open: Option<u64>,
}

/// Progress of two attacking nodes that try to make the author lose track of chunks.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
enum Stage {
    /// The first of two attacking nodes runs chunks correctly, to earn the author's trust.
    #[default]
    Earns,
    /// The first of two attacking nodes requests many chunks.
    Takes,
    /// The first attacking node has released its chunks, and the second one requests them.
    Releases,
    /// The second attacking node was granted the chunks, and the first one returns results for
    /// them.
    Answers,
}

/// Knowledge shared by all attacking nodes in a simulation.
#[derive(Default)]
pub(crate) struct Schemers {
    keys: BTreeMap<usize, Key>,
    /// Attacking nodes asked by the author to check each chunk. The number of requests and the time
    /// of the latest one are kept, too.
    checkers: BTreeMap<ChunkIndex, (BTreeSet<usize>, u32, Duration)>,
    /// Chunks with false results from attacking nodes, each with the time of the result.
    lies: BTreeMap<ChunkIndex, Duration>,
    /// Chunks that the author has given to attacking nodes to run, not just to check.
    given: BTreeSet<ChunkIndex>,
    /// Attack stage of each pair of accomplices, and the chunks given to the first of the two.
    pairs: BTreeMap<usize, (Stage, ChunkSet)>,
}

impl Schemers {
    fn key(&mut self, node: usize) -> &mut Key {
        self.keys.entry(node).or_default()
    }
}

/// Simulates an action of an attacking node, and returns the delay until its next action.
pub(crate) fn act(world: &mut World, node: usize, scheme: Scheme) -> Duration {
    match scheme {
        Scheme::Squat => ask(world, node, GREEDY),
        Scheme::Repeat => repeat(world, node, Answer::Right, true, Duration::from_millis(100)),
        Scheme::Copy => {
            let key = world.schemers.key(node);
            let chunks: Vec<ChunkIndex> = key.queue.drain(..).map(|task| task.chunk).collect();
            if !chunks.is_empty() {
                answer(world, node, &chunks, Answer::Junk, false);
            } else if is_hungry(world, node) {
                ask(world, node, GREEDY);
            }
        }
        Scheme::TwoFaced => show_two_faces(world, node),
        Scheme::Hoard => hoard(world, node),
        Scheme::Outvote => {
            repeat(world, node, Answer::Junk, false, Duration::from_millis(500));
            outvote(world);
        }
        Scheme::Lose => lose(world, node),
    }
    if world.cost(ChunkIndex(0)) > 1.0 { LONG_STEP } else { STEP }
}

/// Handles a message received by an attacking node.
pub(crate) fn hear(world: &mut World, node: usize, scheme: Scheme, message: Message) {
    if scheme == Scheme::Squat {
        return;
    }
    match message {
        Message::Assign { ask: 0, chunks } => {
            let now = world.now;
            for chunk in chunks.iter() {
                if world.schemers.given.contains(&chunk) {
                    answer(world, node, &[chunk], Answer::Junk, false);
                    continue;
                }
                let (keys, requests, last) = world.schemers.checkers.entry(chunk).or_default();
                *requests += 1;
                *last = now;
                if keys.insert(node) && scheme != Scheme::Outvote {
                    world.schemers.key(node).queue.push_front(Task { chunk, is_check: true });
                }
            }
        }
        Message::Grant { ask, chunks }
        | Message::Assign { ask, chunks }
        | Message::Duplicate { ask, chunks } => {
            let is_squatter = scheme == Scheme::Lose && !pair(world, node).1;
            if is_squatter {
                keep_open(world, node, ask, &chunks);
            } else if scheme == Scheme::Lose && stage(world, node) == Stage::Takes {
                // The chunks are released at once, and go to the other key.
                let pair = pair(world, node).0;
                world.schemers.pairs.insert(pair, (Stage::Releases, chunks));
                self::ask(world, node, Load { threads: 0, ..Load::default() });
                self::ask(world, node + 1, GREEDY);
            } else {
                take(world, node, ask, &chunks, scheme);
            }
        }
        Message::Refused { chunks } => {
            if scheme == Scheme::Lose {
                on_blobs_missed(world, node, &chunks);
            }
            let key = world.schemers.key(node);
            key.queue.retain(|task| !chunks.contains(task.chunk));
            key.running.take_if(|(task, _)| chunks.contains(task.chunk));
        }
        _ => {}
    }
}

/// Accepts chunks from the author, and queues them or returns false results at once.
fn take(world: &mut World, node: usize, ask: u64, chunks: &ChunkSet, scheme: Scheme) {
    send(world, node, &Message::Taken { ask });
    let key = world.schemers.key(node);
    key.taken = Some(ask);
    if scheme == Scheme::Outvote {
        let all: Vec<ChunkIndex> = chunks.iter().collect();
        key.shown.entry(all[0]).or_default();
        world.schemers.given.extend(&all);
        answer(world, node, &all, Answer::Junk, false);
    } else {
        key.queue.extend(chunks.iter().map(|chunk| Task { chunk, is_check: false }));
    }
}

fn send(world: &mut World, node: usize, message: &Message) {
    world.transmit(node, 0, message, encode(message).into());
}

/// Requests chunks from the author for an attacking node.
fn ask(world: &mut World, node: usize, load: Load) {
    let now = world.now;
    let key = world.schemers.key(node);
    key.ask += 1;
    key.asked_at = now;
    let message = Message::Split { ask: key.ask, taken: key.taken, load };
    send(world, node, &message);
}

/// True if an attacking node has no queued chunks and has not requested any recently.
fn is_hungry(world: &mut World, node: usize) -> bool {
    let now = world.now;
    let key = world.schemers.key(node);
    key.queue.is_empty() && now >= key.asked_at + Duration::from_millis(20)
}

/// Sends an attacking node's chunk results to the author. `is_own_run` is false if the node
/// pretends that another member ran them.
fn answer(world: &mut World, node: usize, chunks: &[ChunkIndex], answer: Answer, is_own_run: bool) {
    if chunks.is_empty() {
        return;
    }
    if answer == Answer::Lie {
        chunks.iter().for_each(|_| world.count("lie"));
    }
    let chunks: ChunkSet = chunks.iter().copied().collect();
    let leaf = |chunk: ChunkIndex| match answer {
        Answer::Right => leaf_of(chunk, false),
        Answer::Withheld => leaf_of(chunk, true),
        Answer::Lie => Leaf::Inline(format!("lie {chunk}").into()),
        Answer::Junk => Leaf::Inline(format!("junk {chunk} of {node}").into()),
    };
    let leaves: Vec<Leaf> = chunks.iter().map(leaf).collect();
    let engine = if is_own_run { "simulated".to_owned() } else { String::new() };
    let root = Receipt::root(&leaves);
    let receipt = Receipt { job: world.job, chunks, root, engine, cpu_micros: 1 };
    let receipt = Signed::sign(receipt, &world.nodes[node].key);
    send(world, node, &Message::Results(Results { receipt, leaves }));
}

/// Finishes an attacking node's current chunk if its time is up, and starts the next one. Returns
/// the finished task. Only a task that `may_run` allows is started. It ends after the chunk's
/// running time, and not before `least`.
fn run(
    world: &mut World,
    node: usize,
    least: impl Fn(Task) -> Duration,
    may_run: impl Fn(&Schemers, Task) -> bool,
) -> Option<Task> {
    let now = world.now;
    let mut key = std::mem::take(world.schemers.key(node));
    let done = key.running.take_if(|(_, end)| now >= *end).map(|(task, _)| task);
    key.ran += usize::from(done.is_some());
    if key.running.is_none()
        && let Some(at) = key.queue.iter().position(|task| may_run(&world.schemers, *task))
        && let Some(task) = key.queue.remove(at)
    {
        let cost = Duration::from_secs_f64(world.cost(task.chunk));
        key.running = Some((task, now + cost.max(least(task))));
    }
    *world.schemers.key(node) = key;
    done
}

/// Sends one old result again as a sign of life, and requests more chunks.
fn repeat(world: &mut World, node: usize, with: Answer, is_own_run: bool, gap: Duration) {
    let now = world.now;
    let key = world.schemers.key(node);
    if now < key.asked_at + gap {
        return;
    }
    if let Some(task) = key.queue.drain(..).next_back() {
        key.shown.entry(task.chunk).or_default();
    }
    if let Some(old) = key.shown.keys().next().copied() {
        answer(world, node, &[old], with, is_own_run);
    }
    ask(world, node, GREEDY);
}

/// Sends the same false result from all attacking nodes asked to check a chunk. They wait until
/// just before the author decides without further checkers.
fn outvote(world: &mut World) {
    const WAIT: Duration = Duration::from_millis(74_500);
    let now = world.now;
    let is_due = |(_, requests, last): &(BTreeSet<usize>, u32, Duration)| {
        *requests % 6 == 0 && now >= *last + WAIT
    };
    let checkers = &mut world.schemers.checkers;
    let due: Vec<ChunkIndex> =
        checkers.iter().filter(|(_, asked)| is_due(asked)).map(|(chunk, _)| *chunk).collect();
    for chunk in due {
        let (keys, ..) = world.schemers.checkers.remove(&chunk).unwrap_or_default();
        keys.into_iter().for_each(|key| answer(world, key, &[chunk], Answer::Lie, true));
    }
}

/// Runs chunks honestly at first, and later hoards all chunks received from the author. The node
/// then answers one now and then, which seems to prove that it is at work on the others.
fn hoard(world: &mut World, node: usize) {
    let has_earned = world.schemers.key(node).ran >= EARNED;
    let least = |task: Task| match has_earned && !task.is_check {
        true => Duration::from_millis(900),
        false => Duration::ZERO,
    };
    if let Some(task) = run(world, node, least, |_, _| true) {
        answer(world, node, &[task.chunk], Answer::Right, true);
    }
    if has_earned && world.now >= world.schemers.key(node).asked_at + 2 * STEP {
        ask(world, node, GREEDY);
    } else if is_hungry(world, node) {
        ask(world, node, MODEST);
    }
}

fn show_two_faces(world: &mut World, node: usize) {
    let now = world.now;
    // Lies are confirmed once they have arrived.
    let is_told = |lies: &BTreeMap<ChunkIndex, Duration>, task: &Task| {
        task.is_check && lies.get(&task.chunk).is_some_and(|at| now >= *at + PEEK)
    };
    let mut key = std::mem::take(world.schemers.key(node));
    let lies = &world.schemers.lies;
    let confirmed: Vec<ChunkIndex> =
        key.queue.iter().filter(|task| is_told(lies, task)).map(|task| task.chunk).collect();
    key.queue.retain(|task| !is_told(lies, task));
    let is_ripe = |at: &Duration| now >= *at + PEEK;
    let ripe: Vec<ChunkIndex> =
        key.shown.iter().filter(|(_, at)| is_ripe(at)).map(|(chunk, _)| *chunk).collect();
    ripe.iter().for_each(|chunk| _ = key.shown.remove(chunk));
    *world.schemers.key(node) = key;
    let (lies, mut truths): (Vec<_>, Vec<_>) =
        ripe.into_iter().partition(|chunk| world.schemers.checkers.contains_key(chunk));
    world.schemers.lies.extend(lies.iter().map(|chunk| (*chunk, now)));
    // Only results of honest members are run to check them.
    let may_run = |all: &Schemers, task: Task| {
        let is_ours = all.lies.contains_key(&task.chunk)
            || all.keys.values().any(|key| key.shown.contains_key(&task.chunk));
        !task.is_check || !is_ours
    };
    let done = run(world, node, |_| Duration::ZERO, may_run);
    truths.extend(done.filter(|task| task.is_check).map(|task| task.chunk));
    answer(world, node, &confirmed, Answer::Lie, true);
    answer(world, node, &lies, Answer::Lie, true);
    answer(world, node, &truths, Answer::Right, true);
    if let Some(task) = done.filter(|task| !task.is_check) {
        world.schemers.key(node).shown.insert(task.chunk, now);
        answer(world, node, &[task.chunk], Answer::Junk, false);
    }
    if is_hungry(world, node) {
        ask(world, node, MODEST);
    }
}

/// Returns the number of an attacking node's pair, and true if the node is the first of the two.
fn pair(world: &World, node: usize) -> (usize, bool) {
    let is_key = |node: &crate::world::Node| matches!(node.nature, Nature::Schemer(_));
    let first = world.nodes.iter().position(is_key).unwrap_or(0);
    ((node - first) / 2, (node - first).is_multiple_of(2))
}

fn stage(world: &World, node: usize) -> Stage {
    world.schemers.pairs.get(&pair(world, node).0).map_or(Stage::Earns, |(stage, _)| *stage)
}

/// Lets two attacking nodes try to make the author lose track of chunks. The first one is granted
/// chunks and releases them, and the second one keeps a grant of them open. The first one answers
/// for them with blobs that it does not serve. When the author wants others to run them, the grant
/// is acknowledged.
fn lose(world: &mut World, node: usize) {
    let (pair, is_first) = pair(world, node);
    let stage = stage(world, node);
    if !is_first {
        let asked_at = world.schemers.key(node).asked_at;
        if stage == Stage::Answers && world.now >= asked_at + Duration::from_millis(100) {
            ask(world, node, GREEDY);
        }
        return;
    }
    if let Some(task) = run(world, node, |_| Duration::ZERO, |_, _| true) {
        answer(world, node, &[task.chunk], Answer::Right, true);
    }
    if !is_hungry(world, node) || stage == Stage::Releases {
        return;
    }
    if stage == Stage::Earns && world.schemers.key(node).ran >= EARNED {
        world.schemers.pairs.insert(pair, (Stage::Takes, ChunkSet::new()));
        return ask(world, node, GREEDY);
    }
    ask(world, node, MODEST);
}

/// Leaves a grant of chunks unacknowledged on purpose. The first node of the pair answers for those
/// of the chunks that it was given.
fn keep_open(world: &mut World, node: usize, ask: u64, chunks: &ChunkSet) {
    world.schemers.key(node).open = Some(ask);
    let pair = pair(world, node).0;
    let Some((stage, given)) = world.schemers.pairs.get_mut(&pair) else { return };
    if *stage == Stage::Releases {
        *stage = Stage::Answers;
        let shown: Vec<ChunkIndex> = chunks.intersection(given).iter().collect();
        answer(world, node - 1, &shown, Answer::Withheld, true);
    }
}

/// Acknowledges an old grant of chunks once the author has noticed that their outputs are missing.
/// Then the attack begins again.
fn on_blobs_missed(world: &mut World, node: usize, chunks: &ChunkSet) {
    let (pair, is_first) = pair(world, node);
    let Some((stage, given)) = world.schemers.pairs.get_mut(&pair) else { return };
    if !is_first || *stage != Stage::Answers || given.intersection(chunks).is_empty() {
        return;
    }
    *stage = Stage::Earns;
    if let Some(latest) = world.schemers.key(node + 1).open.take() {
        // Another request may be on its way.
        (latest..latest + 3).for_each(|ask| send(world, node + 1, &Message::Taken { ask }));
    }
}
