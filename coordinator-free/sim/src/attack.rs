//! Attackers in a simulated swarm. Some forge messages, which every member must reject; others sign
//! valid messages to claim every chunk or to keep all nodes busy.

use std::time::Duration;

use coordinator_free::message::{Close, Record, Seal};
use coordinator_free::{Input, Load, Message, Reason};
use essaim_jobs::{
    ChunkSet, FailureKind, FailureNote, Keypair, Leaf, NodeId, Receipt, Results, Signed, encode,
};

use crate::event::Event;
use crate::scenario::Nature;
use crate::world::World;
use crate::world::schemer;

/// Lets an attacking node attack once, and schedules its next attack.
pub fn attack(world: &mut World, node: usize) {
    let gap = match world.nodes[node].nature {
        Nature::Grabber => {
            grab(world, node);
            Duration::from_secs(1)
        }
        Nature::Spammer(rate) => {
            spam(world, node);
            Duration::from_secs(1) / rate
        }
        Nature::Hostile(plot) if plot.floods => {
            flood(world, node);
            Duration::from_millis(50)
        }
        Nature::Schemer(scheme) => schemer::act(world, node, scheme),
        Nature::Honest | Nature::Flaky(_) | Nature::Liar(_) | Nature::Hog | Nature::Hostile(_) => {
            return;
        }
    };
    // Spam ends with the other faults, because more of it proves nothing; a grabber never stops.
    let goes_on = world.nodes[node].nature == Nature::Grabber || world.now < world.scenario.heal;
    if goes_on && world.makespan.is_none() {
        world.queue.at(world.now + gap, Event::Attack { node });
    }
}

/// Makes an attacking node falsely claim to be running, or to have run, all chunks of the job.
fn grab(world: &mut World, node: usize) {
    world.count("grab");
    let load = Load { threads: 4, chunk_micros: 1_000_000, queued: 2, running: 4, blocked: 0 };
    let held: ChunkSet = (0..world.scenario.chunks).into();
    let done = if world.scenario.is_checked() && world.seed.is_multiple_of(2) {
        held.clone()
    } else {
        ChunkSet::new()
    };
    let record = record(world, node, held, done, load);
    say_to_all(world, node, &record);
}

/// Sends an unsolicited message from an attacking node. Each kind of message is used, at its
/// bounds.
fn flood(world: &mut World, node: usize) {
    world.count("flood");
    let to = if world.rng.chance(0.5) { 0 } else { world.below(world.nodes.len()) };
    let all: ChunkSet = (0..world.scenario.chunks).into();
    let ask = world.rng.below(4);
    let boast = Load { threads: u16::MAX, chunk_micros: 1, ..Load::default() };
    let message = match world.rng.below(14) {
        0 => Message::Results(lies(world, node, false)),
        1 => Message::Results(lies(world, node, true)),
        2 => Message::Deposit(lies(world, node, false)),
        3 => record(world, node, all.clone(), all, boast),
        4 => {
            // Members that do not exist.
            let load = Load { queued: u32::MAX, ..boast };
            let records = (0..16).map(|_| {
                let mut seed = [0xde; 32];
                seed[..8].copy_from_slice(&world.rng.below(u64::MAX).to_le_bytes());
                let spans = (0..world.scenario.chunks).step_by(2);
                let held = spans.map(essaim_jobs::ChunkIndex).collect();
                let record = Record { held, load, ..Record::empty(world.job) };
                Signed::sign(Record { seq: 1, ..record }, &Keypair::from_seed(&seed))
            });
            Message::Ledger { seals: Vec::new(), bans: Vec::new(), records: records.collect() }
        }
        5 => Message::Counted { chunks: (0..u32::MAX).into() },
        6 => Message::Refused { chunks: all },
        7 => Message::Assign { ask, chunks: all },
        8 => Message::Grant { ask, chunks: all },
        9 => Message::Duplicate { ask, chunks: all },
        10 => Message::Split { ask: world.now.as_nanos() as u64, taken: Some(ask), load: boast },
        11 => Message::Taken { ask },
        12 => Message::Nothing { ask, load: boast },
        _ => {
            let contact = |number: u8| coordinator_free::message::Contact {
                node: NodeId([number; 32]),
                group: 3,
                left_ms: u32::MAX,
                members: 9,
            };
            Message::Contacts { contacts: (0..16).map(contact).collect() }
        }
    };
    say(world, node, to, &message);
}

/// Creates false results for random chunks, signed by the attacking node.
fn lies(world: &mut World, node: usize, fails: bool) -> Results {
    let chunks = world.scenario.chunks;
    let first = world.rng.below(chunks.into()) as u32;
    let chunks: ChunkSet = (first..chunks.min(first + 256)).into();
    let message = "f".repeat(essaim_jobs::bounds::FAILURE_MESSAGE_BYTES);
    let note =
        FailureNote { deterministic: true, ..FailureNote::new(FailureKind::Trap, message, "") };
    let leaf = |chunk: essaim_jobs::ChunkIndex| match fails {
        true => Leaf::Failed(note.clone()),
        false => Leaf::Inline(format!("lie {}", chunk).into()),
    };
    let leaves: Vec<Leaf> = chunks.iter().map(leaf).collect();
    let root = Receipt::root(&leaves);
    let engine = "simulated".to_owned();
    let receipt = Receipt { job: world.job, chunks, root, engine, cpu_micros: 1 };
    Results { receipt: Signed::sign(receipt, &world.nodes[node].key), leaves }
}

/// Sends a valid but useless message from an attacking node.
fn spam(world: &mut World, node: usize) {
    world.count("spam");
    let to = world.below(world.nodes.len());
    let threads = [0, 4][world.rng.below(2) as usize];
    let load = Load { threads, ..Load::default() };
    let ask = world.now.as_nanos() as u64;
    match world.rng.below(4) {
        0 => {
            let record = record(world, node, ChunkSet::new(), ChunkSet::new(), Load::default());
            say_to_all(world, node, &record);
        }
        1 => say(
            world,
            node,
            to,
            &Message::Digest { term: 0, sealed: 0, banned: 0, records: Vec::new() },
        ),
        2 => say(world, node, to, &Message::Split { ask, taken: None, load }),
        _ => say(
            world,
            node,
            to,
            &Message::Ledger { seals: Vec::new(), bans: Vec::new(), records: Vec::new() },
        ),
    }
}

fn record(world: &World, node: usize, held: ChunkSet, done: ChunkSet, load: Load) -> Message {
    let seq = world.now.as_nanos() as u64;
    let record = Record { job: world.job, seq, group: 0, held, done, load, leaving: None };
    Message::Record(Signed::sign(record, &world.nodes[node].key))
}

fn say(world: &mut World, from: usize, to: usize, message: &Message) {
    world.transmit(from, to, message, encode(message).into());
}

fn say_to_all(world: &mut World, from: usize, message: &Message) {
    (0..world.nodes.len()).for_each(|to| say(world, from, to, message));
}

/// Sends one random forged message to one random node.
pub fn forge(world: &mut World) {
    let outsider = Keypair::from_seed(&[0xbd; 32]);
    let from = NodeId(outsider.public());
    // The author is the most interesting victim.
    let victim = if world.rng.chance(0.5) { 0 } else { world.below(world.nodes.len()) };
    let other = (victim + 1) % world.nodes.len();
    let all: ChunkSet = (0..world.scenario.chunks).into();
    let job = world.job;
    let seal = Seal { job, term: 7, chunks: all.clone() };
    let close = Close { job, reason: Reason::Done };
    let author = world.author.public();
    let (from, message) = match world.rng.below(8) {
        0 => (from, Message::Seal(Signed::sign(seal, &outsider))),
        1 => (from, Message::Close(Signed::sign(close, &outsider))),
        2 => (from, Message::Seal(as_if(Signed::sign(seal, &outsider), author))),
        3 => (from, Message::Close(as_if(Signed::sign(close, &outsider), author))),
        4 => {
            let load = Load { threads: 9, ..Load::default() };
            let record = Record {
                job,
                seq: u64::MAX,
                group: 0,
                held: all.clone(),
                done: all,
                load,
                leaving: None,
            };
            let signer = world.nodes[other].id.0;
            (from, Message::Record(as_if(Signed::sign(record, &outsider), signer)))
        }
        5 => (from, Message::Grant { ask: 1, chunks: all }),
        6 => (from, Message::Counted { chunks: all }),
        _ => {
            let first = world.rng.below(u64::from(world.scenario.chunks)) as u32;
            let chunks: ChunkSet = (first..(first + 64).min(world.scenario.chunks)).into();
            let leaves =
                vec![Leaf::Inline(bytes::Bytes::from_static(b"forged")); chunks.len() as usize];
            let root = Receipt::root(&leaves);
            let receipt = Receipt { job, chunks, root, engine: String::new(), cpu_micros: 0 };
            let signer = world.nodes[other].id.0;
            let receipt = as_if(Signed::sign(receipt, &outsider), signer);
            (world.nodes[other].id, Message::Results(Results { receipt, leaves }))
        }
    };
    world.feed(victim, Input::Message { from, message });
}

/// Replaces the signer's name in a signed statement, so that the signature becomes invalid.
fn as_if<T>(mut signed: Signed<T>, signer: [u8; 32]) -> Signed<T> {
    signed.signer = signer;
    signed
}
