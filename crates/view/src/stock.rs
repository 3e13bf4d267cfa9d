//! Pieces that a worker has in memory, by their hashes, and those that are on their way to it.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::BlobId;

use crate::known::FACT_BYTES;
use crate::locked;

/// Maximum memory for the pieces of one author, in bytes.
const STOCK_BYTES: usize = 24 << 20;

/// Pieces of one author's files that were used last.
#[derive(Debug, Default)]
pub struct Stock {
    shelf: Mutex<Shelf>,
    /// Signal that a claim has ended.
    settled: Condvar,
}

#[derive(Debug, Default)]
struct Shelf {
    /// Each piece, with the number of its latest use.
    pieces: HashMap<BlobId, (Bytes, u64)>,
    /// The same pieces by these numbers.
    order: BTreeMap<u64, BlobId>,
    uses: u64,
    bytes: usize,
    claimed: HashSet<BlobId>,
}

impl Shelf {
    fn get(&mut self, name: BlobId) -> Option<Bytes> {
        let (bytes, used) = self.pieces.get_mut(&name)?;
        self.uses += 1;
        self.order.remove(&std::mem::replace(used, self.uses));
        self.order.insert(self.uses, name);
        Some(bytes.clone())
    }
}

/// Duty to get a piece. Other threads wait for it until this value is dropped.
pub(crate) struct Claim<'a> {
    stock: &'a Stock,
    name: BlobId,
}

impl Drop for Claim<'_> {
    fn drop(&mut self) {
        locked(&self.stock.shelf).claimed.remove(&self.name);
        self.stock.settled.notify_all();
    }
}

impl Stock {
    /// Returns a piece. If it is on its way, waits for it, at most for some `patience`.
    pub fn get(&self, name: BlobId, patience: Duration) -> Option<Bytes> {
        let is_awaited =
            |shelf: &mut Shelf| shelf.claimed.contains(&name) && !shelf.pieces.contains_key(&name);
        let waited = self.settled.wait_timeout_while(locked(&self.shelf), patience, is_awaited);
        waited.unwrap_or_else(PoisonError::into_inner).0.get(name)
    }

    pub(crate) fn has(&self, name: BlobId) -> bool {
        locked(&self.shelf).pieces.contains_key(&name)
    }

    /// Takes on a piece, unless it is there, or on its way.
    pub(crate) fn claim(&self, name: BlobId) -> Option<Claim<'_>> {
        let mut shelf = locked(&self.shelf);
        (!shelf.pieces.contains_key(&name) && shelf.claimed.insert(name))
            .then(|| Claim { stock: self, name })
    }

    /// Adds a piece in place of those that were used longest ago.
    pub(crate) fn add(&self, name: BlobId, bytes: Bytes) {
        let shelf = &mut *locked(&self.shelf);
        if !shelf.pieces.contains_key(&name) {
            shelf.bytes += FACT_BYTES + bytes.len();
            shelf.pieces.insert(name, (bytes, 0));
        }
        shelf.get(name);
        while shelf.bytes > STOCK_BYTES
            && let Some((_, oldest)) = shelf.order.pop_first()
            && let Some((bytes, _)) = shelf.pieces.remove(&oldest)
        {
            shelf.bytes -= FACT_BYTES + bytes.len();
        }
        self.settled.notify_all();
    }
}
