//! Locks that stay usable after a panic.

use std::sync::{Mutex, MutexGuard, PoisonError};

use easy_ext::ext;

#[ext(Locking)]
pub impl<T> Mutex<T> {
    /// Locks a value that is consistent between any two changes, so a poisoned lock can be used.
    fn locked(&self) -> MutexGuard<'_, T> {
        self.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
