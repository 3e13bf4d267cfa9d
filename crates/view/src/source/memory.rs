//! Memory of the author's node across runs: the names of pieces, the traces of commands, and what each host has.

use std::collections::HashMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use essaim_jobs::step::NEAR_BYTES;
use essaim_jobs::{BlobId, NodeId};
use essaim_os::file::Attributes;

use super::Shared;
use super::ledger::Ledger;
use super::trace::{Habit, Trace};
use crate::changes::Changes;
use crate::locked;
use crate::log::Log;
use crate::wire::{Piece, RawPath, Use};

/// Maximum number of the names, of the kinds of commands, and of the hosts.
const NAMES: usize = 1 << 16;
const KINDS: usize = 64;
const HOSTS: usize = 1_024;
/// Number of the latest holders of a piece that are remembered.
const HOLDERS: usize = 4;
/// Time after its last chunk for which a host counts as a holder.
const PRESENT: Duration = Duration::from_secs(600);

/// Hashes of pieces, each with the attributes of its file.
#[derive(Debug, Default)]
pub(super) struct Names(Mutex<HashMap<(RawPath, u32), (Attributes, BlobId)>>);

impl Names {
    pub(super) fn of(&self, piece: &Piece) -> Option<BlobId> {
        let (attributes, name) = self.latest(&piece.path, piece.index)?;
        (attributes == piece.attributes).then_some(name)
    }

    fn latest(&self, path: &Path, index: u32) -> Option<(Attributes, BlobId)> {
        locked(&self.0).get(&(path.into(), index)).copied()
    }

    pub(super) fn add(&self, piece: &Piece, name: BlobId) {
        let mut all = locked(&self.0);
        if all.len() >= NAMES {
            all.clear();
        }
        all.insert((piece.path.clone(), piece.index), (piece.attributes, name));
    }
}

/// Habit as it is stored, with the name of its piece.
type Stored = (Habit, Option<(Attributes, BlobId)>);

fn log(home: &Path, kind: BlobId) -> Log<Stored> {
    Log::named(home, &format!("{kind}.trace"))
}

/// Memory of one node.
#[derive(Debug, Default)]
pub struct Memory {
    /// Names of the pieces that cannot change without their attributes.
    pub(super) names: Names,
    traces: Mutex<HashMap<BlobId, Shared<Trace>>>,
    /// Ledger of each host, with the time of its latest chunk.
    ledgers: Mutex<HashMap<NodeId, (Shared<Ledger>, Instant)>>,
    /// Hosts that have written or asked for each long piece, the latest last.
    holders: Mutex<HashMap<BlobId, Vec<NodeId>>>,
    /// Host whose step has written each long file last, with the file's length.
    writers: Mutex<HashMap<RawPath, (NodeId, u64)>>,
}

impl Memory {
    /// Returns the trace of a kind of commands.
    pub(super) fn trace(&self, home: &Path, kind: BlobId) -> Shared<Trace> {
        let mut traces = locked(&self.traces);
        if traces.len() >= KINDS && !traces.contains_key(&kind) {
            traces.clear();
        }
        let load = || {
            let habit = |(habit, named): Stored| {
                if let (Use::Read(index), Some((attributes, name))) = (habit.how, named) {
                    self.names.add(&Piece { path: habit.path.clone(), attributes, index }, name);
                }
                habit
            };
            Arc::new(Mutex::new(Trace::new(
                log(home, kind).news().into_iter().map(habit).collect(),
            )))
        };
        Arc::clone(traces.entry(kind).or_insert_with(load))
    }

    /// Stores the trace of a kind of commands for later nodes.
    pub(super) fn save(&self, home: &Path, kind: BlobId, trace: &Trace) {
        let stored = |habit: &Habit| match habit.how {
            Use::Read(index) => (habit.clone(), self.names.latest(&habit.path, index)),
            _ => (habit.clone(), None),
        };
        let log = log(home, kind);
        log.remove();
        // Without the file, a later run asks more questions.
        let _ = log.append(&Vec::from_iter(trace.habits().iter().map(stored)));
    }

    /// Returns the ledger of a host on which a chunk begins, and that has the facts of an `era`. It is a new one unless all of
    /// them still hold.
    pub(super) fn ledger(
        &self,
        host: NodeId,
        era: Option<u64>,
        is_resumed: bool,
    ) -> Shared<Ledger> {
        let asked = Instant::now();
        let known = locked(&self.ledgers).get(&host).map(|(ledger, _)| Arc::clone(ledger));
        let valid = known.filter(|ledger| locked(ledger).holds_for(era, asked, is_resumed));
        let ledger = valid.unwrap_or_else(|| Arc::new(Mutex::new(Ledger::new())));
        let mut all = locked(&self.ledgers);
        if all.len() >= HOSTS {
            all.clear();
        }
        all.insert(host, (Arc::clone(&ledger), asked));
        ledger
    }

    /// Notes the files that a step has written on a host, which keeps their long pieces.
    pub(super) fn on_step(&self, host: NodeId, changes: &Changes) {
        let mut all = locked(&self.writers);
        for (path, len) in changes.whole_files().filter(|(_, len)| *len >= NEAR_BYTES) {
            if all.len() >= NAMES {
                all.clear();
            }
            all.insert(path.into(), (host, len));
        }
    }

    /// Returns the host that has probably written a piece, and kept it. A wrong guess costs the asker a round trip.
    fn writer(&self, piece: &Piece) -> Option<NodeId> {
        let (host, len) = *locked(&self.writers).get(&piece.path)?;
        (len == piece.attributes.len && piece.bytes() >= NEAR_BYTES).then_some(host)
    }

    /// Notes that a host is about to get a piece with a name. Returns another one that has it, and is not `shunned`.
    pub(super) fn holder(
        &self,
        piece: &Piece,
        name: BlobId,
        asker: NodeId,
        shunned: &[NodeId],
    ) -> Option<NodeId> {
        let mut all = locked(&self.holders);
        if all.len() >= NAMES {
            all.clear();
        }
        let holders = all.entry(name).or_insert_with(|| Vec::from_iter(self.writer(piece)));
        if !holders.contains(&asker) {
            holders.drain(..holders.len().saturating_sub(HOLDERS - 1));
            holders.push(asker);
        }
        let ledgers = locked(&self.ledgers);
        let is_of_use = |host: &&NodeId| {
            !shunned.contains(host)
                && ledgers.get(host).is_some_and(|(_, at)| at.elapsed() < PRESENT)
        };
        // A host waits only for those before it, so none waits for itself.
        let earlier =
            Vec::from_iter(holders.iter().take_while(|host| **host != asker).filter(is_of_use));
        earlier.get(usize::from(name.0[0]) % earlier.len().max(1)).map(|host| **host)
    }
}
