//! Entries of the steps of an open job. They take the place of its chunk table.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use essaim_base::locking::Locking;
use essaim_jobs::step::{ENTRY_BYTES, StepEntry};
use essaim_jobs::{ChunkIndex, ChunkSet};

/// Maximum length of all entries that a member keeps of another node's job, in bytes.
const KEPT_BYTES: usize = 16 * ENTRY_BYTES;
/// Memory that an entry takes beside its encoded length, in bytes.
const OVERHEAD_BYTES: usize = 256;
/// Memory that each argument or path of an entry takes beside its characters, in bytes.
const WORD_BYTES: usize = size_of::<String>();

/// Entries of a job's unsealed steps. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Entries(Arc<Mutex<Book>>);

#[derive(Debug, Default)]
struct Book {
    /// Each entry with its size in bytes.
    entries: BTreeMap<ChunkIndex, (StepEntry, usize)>,
    bytes: usize,
    /// True if the latest entry has found no room.
    is_full: bool,
}

impl Entries {
    /// Adds the entry of a step of this node's user.
    pub fn add_own(&self, chunk: ChunkIndex, entry: StepEntry) {
        self.0.locked().entries.insert(chunk, (entry, 0));
    }

    /// Forgets the entry of such a step.
    pub fn remove_own(&self, chunk: ChunkIndex) {
        self.0.locked().entries.remove(&chunk);
    }

    /// Adds an entry from the author's node, if there is room beside those that are not `sealed`. Its message had `len` bytes.
    pub fn add(&self, chunk: ChunkIndex, entry: StepEntry, len: usize, sealed: &ChunkSet) {
        let step = &entry.step;
        let words = step.argv.len() + step.outputs.len() + step.logs.len();
        let bytes = len + OVERHEAD_BYTES + words * WORD_BYTES;
        let mut book = self.0.locked();
        if book.entries.contains_key(&chunk) {
            return;
        }
        if book.bytes + bytes > KEPT_BYTES {
            book.entries.retain(|chunk, _| !sealed.contains(*chunk));
            book.bytes = book.entries.values().map(|(_, bytes)| bytes).sum();
        }
        book.is_full = book.bytes + bytes > KEPT_BYTES;
        if !book.is_full {
            book.bytes += bytes;
            book.entries.insert(chunk, (entry, bytes));
        }
    }

    pub fn get(&self, chunk: ChunkIndex) -> Option<StepEntry> {
        self.0.locked().entries.get(&chunk).map(|(entry, _)| entry.clone())
    }

    /// True if an entry of `chunks` is missing, and would find room if it were sent again.
    pub fn awaits(&self, chunks: &ChunkSet) -> bool {
        let book = self.0.locked();
        !book.is_full && !chunks.iter().all(|chunk| book.entries.contains_key(&chunk))
    }
}

#[cfg(test)]
mod tests {
    use essaim_jobs::ChunkInput;
    use essaim_jobs::step::Step;
    use essaim_jobs::tree::TreeRef;

    use super::*;

    #[test]
    fn an_author_cannot_fill_the_memory_with_entries() {
        let entry = StepEntry {
            step: Step::default(),
            input: ChunkInput::Inline(Default::default()),
            tree: TreeRef { tree: ChunkInput::Inline(Default::default()), blobs: 0, bytes: 0 },
        };
        let entries = Entries::default();
        let add = |chunk, sealed: &ChunkSet| {
            entries.add(ChunkIndex(chunk), entry.clone(), ENTRY_BYTES, sealed);
        };
        add(0, &ChunkSet::new());
        assert!(!entries.awaits(&(0..1).into()) && entries.awaits(&(0..2).into()));
        (1..100).for_each(|chunk| add(chunk, &ChunkSet::new()));
        let kept = (0..100).filter_map(|chunk| entries.get(ChunkIndex(chunk))).count();
        assert_eq!(kept, 15);
        assert!(!entries.awaits(&(0..100).into()), "such a step fails here, and runs elsewhere");
        add(100, &(0..1).into());
        assert!(entries.get(ChunkIndex(100)).is_some(), "a sealed step makes room");
    }
}
