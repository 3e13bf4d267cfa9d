//! Budget of the disk space that a node lends to other people (option `--disk`).
//!
//! In a public swarm, each author gets at most half of what the others leave. So there is always some space for one
//! more author, even if others take all they can and never return. The rule comes from buffers that
//! several queues share: dynamic thresholds (Choudhury and Hahne, 1998). Only stored data count,
//! and no promises: anybody could announce data that never arrive.

use std::any::Any;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use essaim_base::locking::Locking;
use essaim_jobs::AuthorId;
use essaim_os::file::bytes_on_disk;

use super::layout::BLOBS;

/// Least size of the budget unless the machine's owner sets one, in bytes.
const USUAL_BYTES: u64 = 10 << 30;
/// Part of an author's share below which the author's free space counts as used up. Chunks that are
/// running already need the rest for their outputs.
const RESERVE: u64 = 32;

/// True if the error was caused by a full disk, or by a quota that this user has used up.
#[must_use]
pub fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

/// Error for data that exceed the budget or an author's share of it, or the free space of the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{bytes} bytes exceed the {left} bytes that its disk and --disk leave to this author")]
pub struct NoRoom {
    /// Length of the data, in bytes.
    pub bytes: u64,
    /// Space that is left for the author's data, in bytes.
    pub left: u64,
}

impl NoRoom {
    /// Returns the error of this kind that `error` contains, if there is one.
    #[must_use]
    pub fn of(error: &io::Error) -> Option<NoRoom> {
        error.get_ref()?.downcast_ref().copied()
    }
}

/// Budget of disk space for other people's data.
#[derive(Debug)]
pub(super) struct DiskBudget {
    /// Size of the budget, in bytes.
    pub(super) max_bytes: u64,
    /// Identifier of the swarm if it is private. One author may then use all of the budget.
    pub(super) private: Option<[u8; 32]>,
    /// Space in use, one entry per file.
    uses: Mutex<Vec<Use>>,
}

/// Disk space of one file.
#[derive(Debug)]
struct Use {
    /// Author whose share the file uses. `None` for a file that this node's user needs.
    payer: Option<AuthorId>,
    bytes: u64,
    /// Reference to the file. Its space is free again once no other reference is left.
    file: Weak<dyn Any + Send + Sync>,
}

impl Use {
    fn is_of<T>(&self, file: &Arc<T>) -> bool {
        self.file.as_ptr().cast::<()>() == Arc::as_ptr(file).cast::<()>()
    }
}

impl DiskBudget {
    pub(super) fn new(max_bytes: u64) -> DiskBudget {
        DiskBudget { max_bytes, private: None, uses: Mutex::default() }
    }

    /// Checks that there is space for `bytes` more bytes of the author `payer`. Reserves nothing.
    ///
    /// # Errors
    /// Returns [`ErrorKind::StorageFull`] if the budget or the author's share has too little space.
    pub(super) fn check(&self, payer: Option<AuthorId>, bytes: u64) -> io::Result<()> {
        fits(bytes, self.left(&self.live(), payer))
    }

    /// Reserves `bytes` more bytes for a file. The space is free again once `file` is dropped. It
    /// counts against the share of the author `payer`.
    ///
    /// # Errors
    /// Returns [`ErrorKind::StorageFull`] if the budget or the author's share has too little space.
    pub(super) fn reserve<T: Send + Sync + 'static>(
        &self,
        payer: Option<AuthorId>,
        bytes: u64,
        file: &Arc<T>,
    ) -> io::Result<()> {
        let mut uses = self.live();
        fits(bytes, self.left(&uses, payer))?;
        match uses.iter_mut().find(|used| used.is_of(file)) {
            Some(used) => used.bytes += bytes,
            None => {
                let file: Weak<T> = Arc::downgrade(file);
                uses.push(Use { payer, bytes, file });
            }
        }
        Ok(())
    }

    /// Takes the space of a file that an earlier process has written for the author `payer`. The
    /// shares of authors depend on the order in which they came, which is not known any more. So
    /// each author may have half of the budget here.
    ///
    /// # Errors
    /// Returns [`ErrorKind::StorageFull`] if the budget or this half has too little space.
    pub(super) fn occupy<T: Send + Sync + 'static>(
        &self,
        payer: AuthorId,
        bytes: u64,
        file: &Arc<T>,
    ) -> io::Result<()> {
        let half = if self.private.is_some() { self.max_bytes } else { self.max_bytes / 2 };
        let half = half.saturating_sub(self.used_by(payer));
        let mut uses = self.live();
        fits(bytes, self.left(&uses, None).min(half))?;
        let file: Weak<T> = Arc::downgrade(file);
        uses.push(Use { payer: Some(payer), bytes, file });
        Ok(())
    }

    /// Returns `bytes` bytes that a file did not need.
    pub(super) fn give_back<T>(&self, bytes: u64, file: &Arc<T>) {
        if let Some(used) = self.live().iter_mut().find(|used| used.is_of(file)) {
            used.bytes = used.bytes.saturating_sub(bytes);
        }
    }

    /// Returns the total space in use, in bytes.
    pub(super) fn used(&self) -> u64 {
        self.live().iter().map(|used| used.bytes).sum()
    }

    /// Returns the space that an author uses, in bytes.
    pub(super) fn used_by(&self, author: AuthorId) -> u64 {
        let uses = self.live();
        uses.iter().filter(|used| used.payer == Some(author)).map(|used| used.bytes).sum()
    }

    /// Returns the space that is left for the data of an author, in bytes.
    pub(super) fn left_for(&self, author: AuthorId) -> u64 {
        self.left(&self.live(), Some(author))
    }

    /// True if an author's share has no space for the outputs of further chunks.
    pub(super) fn is_used_up(&self, author: AuthorId) -> bool {
        let left = self.left_for(author);
        left < (self.used_by(author) + left) / RESERVE
    }

    /// Returns the space that is left for the data of `payer`, in bytes. An author's data can grow
    /// until they are as large as the space that is still free.
    fn left(&self, uses: &[Use], payer: Option<AuthorId>) -> u64 {
        let all: u64 = uses.iter().map(|used| used.bytes).sum();
        let free = self.max_bytes.saturating_sub(all);
        if payer.is_none() || self.private.is_some() {
            return free;
        }
        let own = uses.iter().filter(|used| used.payer == payer);
        free.saturating_sub(own.map(|used| used.bytes).sum()) / 2
    }

    /// Locks the list of files, and removes those that were deleted.
    fn live(&self) -> MutexGuard<'_, Vec<Use>> {
        let mut uses = self.uses.locked();
        uses.retain(|used| used.file.strong_count() > 0);
        uses
    }
}

/// Returns an error if `bytes` bytes do not fit into the `left` bytes of an author.
pub(super) fn fits(bytes: u64, left: u64) -> io::Result<()> {
    if bytes > left {
        return Err(io::Error::new(ErrorKind::StorageFull, NoRoom { bytes, left }));
    }
    Ok(())
}

/// Size at which a temporary file for blobs is considered full, in bytes. The next blob then goes
/// to a new file.
pub(super) const SEGMENT_BYTES: u64 = 64 << 20;
/// Minimum number of temporary files over which other people's blobs are spread if they fill the
/// disk budget. The space of a file is free only when all its blobs are forgotten.
const SEGMENTS: u64 = 64;

/// Returns the size at which a file with other people's blobs is full, if the disk budget has
/// `disk_bytes` bytes.
pub(super) fn segment_bytes(disk_bytes: u64) -> u64 {
    (disk_bytes / SEGMENTS).min(SEGMENT_BYTES)
}

/// Returns the budget of a node in the home folder `home` whose owner has set none, in bytes. In a
/// private swarm, it is at least half of what the cache could use.
#[must_use]
pub fn usual_budget(home: &Path, is_private: bool) -> u64 {
    let cached = || {
        let files = home.join(BLOBS).read_dir().into_iter().flatten().flatten();
        files
            .filter_map(|file| Some(bytes_on_disk(&file.path(), &file.metadata().ok()?)))
            .sum::<u64>()
    };
    let room = if is_private { free_bytes(home).unwrap_or(0).saturating_add(cached()) } else { 0 };
    USUAL_BYTES.max(room / 2)
}

/// Returns the free space on the disk that contains a folder, in bytes. Counts only the space that
/// this user may use.
///
/// # Errors
/// Returns the system's error if the folder does not exist.
pub fn free_bytes(dir: &Path) -> io::Result<u64> {
    essaim_os::file::free_bytes(dir)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    const ONE: Option<AuthorId> = Some(AuthorId([1; 32]));

    fn refused(result: io::Result<()>) -> bool {
        result.is_err_and(|error| error.kind() == ErrorKind::StorageFull)
    }

    #[test]
    fn authors_who_give_nothing_back_leave_something_to_every_other() {
        let budget = DiskBudget::new(1 << 20);
        let mut files = Vec::new();
        for number in 1..=6 {
            let author = AuthorId([number; 32]);
            let file = Arc::new(());
            let share = (1 << 20) >> number;
            assert!(!budget.is_used_up(author));
            assert!(refused(budget.reserve(Some(author), share + 1, &file)), "{number}");
            budget.reserve(Some(author), share, &file).unwrap();
            assert!(refused(budget.reserve(Some(author), 1, &file)), "{number}");
            assert!(budget.is_used_up(author));
            files.push(file);
        }
        assert!(refused(budget.reserve(ONE, u64::MAX, &files[0])));
        // The first author has half of the disk, and the others leave little more.
        budget.give_back(1 << 18, &files[0]);
        assert_eq!(budget.left_for(AuthorId([1; 32])), 1 << 13);
    }

    #[test]
    fn the_space_of_a_dropped_file_is_free_again() {
        let budget = DiskBudget::new(800);
        let file = Arc::new(());
        let own = Arc::new(());
        budget.reserve(ONE, 300, &file).unwrap();
        budget.reserve(ONE, 100, &file).unwrap();
        assert_eq!(budget.used(), 400);
        budget.reserve(None, 400, &own).unwrap();
        assert!(refused(budget.reserve(None, 1, &own)), "the user of the node has no more, either");
        drop(file);
        assert_eq!(budget.used(), 400);
        assert!(!budget.is_used_up(AuthorId([1; 32])));
        budget.reserve(ONE, 200, &Arc::new(())).unwrap();
    }
}
