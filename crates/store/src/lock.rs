//! Locks of a home folder. Only one process at a time can open a home: a node, which stays, or a
//! visitor such as `essaim jobs`, which leaves at once.
//!
//! The file `lock` belongs to the process that has the home. A process tries it only while it has
//! locked the file `turn`, and a visitor keeps both. So everybody waits for a visitor, and a process
//! that finds `lock` taken has met a node.

use std::fs::{File, TryLockError};
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::thread::sleep;
use std::time::{Duration, Instant};

use essaim_base::private_files;
use essaim_os::file::{try_lock, unlock};

use super::layout::{LOCK, TURN};

/// Maximum time to wait for visitors. One that takes longer may be stopped, and counts as a node.
const VISIT: Duration = Duration::from_secs(30);
/// Interval between two attempts to get the turn.
const POLL: Duration = Duration::from_millis(2);

/// Kind of process that opens a home.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Holder {
    Node,
    Visitor,
}

/// Lock that keeps other processes out of a home folder.
#[derive(Debug)]
pub(super) struct Lock {
    // The home must be free before the next process gets its turn.
    home: Arc<Locked>,
    _turn: Option<Locked>,
}

impl Lock {
    /// Locks the home folder `dir`, after its visitors have left. Returns none if a node has it.
    pub(super) fn take(dir: &Path, holder: Holder) -> io::Result<Option<Lock>> {
        let began = Instant::now();
        let turn = loop {
            match Locked::new(&dir.join(TURN), false) {
                Ok(None) if began.elapsed() < VISIT => sleep(POLL),
                // A full disk may have had no room for the file.
                turn => break turn.ok().flatten(),
            }
        };
        let home = Locked::new(&dir.join(LOCK), true)?;
        Ok(home.map(|home| Lock {
            home: Arc::new(home),
            _turn: if holder == Holder::Visitor { turn } else { None },
        }))
    }

    /// Returns a value that keeps the home in use after this lock is dropped, but lets others have their turns.
    pub(super) fn share(&self) -> Arc<Locked> {
        Arc::clone(&self.home)
    }
}

/// File with an exclusive lock.
#[derive(Debug)]
pub(super) struct Locked(File);

impl Locked {
    /// Locks a file, or returns none if it is locked already. With `creates`, the file may be missing.
    fn new(path: &Path, creates: bool) -> io::Result<Option<Locked>> {
        let file = private_files::options().create(creates).append(true).open(path)?;
        match try_lock(&file) {
            Ok(()) => Ok(Some(Locked(file))),
            Err(TryLockError::WouldBlock) => Ok(None),
            Err(TryLockError::Error(error)) => Err(error),
        }
    }
}

impl Drop for Locked {
    fn drop(&mut self) {
        // Closing is not enough: a process that is just being started has a copy of the handle.
        unlock(&self.0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_closed_home_is_free_while_a_new_process_has_a_copy_of_its_lock() {
        let dir = tempfile::tempdir().unwrap();
        let lock = Lock::take(dir.path(), Holder::Node).unwrap().unwrap();
        let _copy = lock.home.0.try_clone().unwrap();
        drop(lock);
        assert!(Lock::take(dir.path(), Holder::Node).unwrap().is_some());
    }

    #[test]
    fn only_a_node_keeps_others_out() {
        let dir = tempfile::tempdir().unwrap();
        private_files::write(&dir.path().join(TURN), b"").unwrap();
        let take = |holder| Lock::take(dir.path(), holder).unwrap();
        let visit = || (0..2_000).all(|_| take(Holder::Visitor).is_some());
        std::thread::scope(|scope| {
            let visitors = [(); 3].map(|()| scope.spawn(visit));
            assert!(visitors.into_iter().all(|visitor| visitor.join().unwrap()));
        });
        let _node = take(Holder::Node).unwrap();
        assert!(take(Holder::Visitor).is_none() && take(Holder::Node).is_none());
    }
}
