//! Semaphores for places that many peers share. Each peer has a semaphore of its own beside that of
//! all places, so that no peer can use all of them.

use std::collections::HashMap;
use std::hash::Hash;
use std::sync::{Arc, Mutex, Weak};

use tokio::sync::Semaphore;

use crate::locking::Locking;

/// One semaphore per key, all with the same number of permits.
#[derive(Debug)]
pub struct KeyedSemaphore<K> {
    permits: usize,
    /// Semaphores in use. Each has an owner, so their number is bounded by the number of owners.
    used: Mutex<HashMap<K, Weak<Semaphore>>>,
}

impl<K: Eq + Hash> KeyedSemaphore<K> {
    /// Creates semaphores with `permits` permits for each key.
    pub fn new(permits: usize) -> KeyedSemaphore<K> {
        KeyedSemaphore { permits, used: Mutex::new(HashMap::new()) }
    }

    /// Returns the semaphore of `key`. The semaphore is forgotten once nobody uses it.
    pub fn of(&self, key: K) -> Arc<Semaphore> {
        let mut used = self.used.locked();
        if let Some(semaphore) = used.get(&key).and_then(Weak::upgrade) {
            return semaphore;
        }
        used.retain(|_, semaphore| semaphore.strong_count() > 0);
        let semaphore = Arc::new(Semaphore::new(self.permits));
        used.insert(key, Arc::downgrade(&semaphore));
        semaphore
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_key_has_permits_of_its_own_and_unused_keys_are_forgotten() {
        let places = KeyedSemaphore::new(2);
        let taken = [0, 0, 1].map(|key| places.of(key).try_acquire_owned().unwrap());
        assert_eq!([0, 1, 2].map(|key| places.of(key).available_permits()), [0, 1, 2]);
        drop(taken);
        assert_eq!(places.of(0).available_permits(), 2);
        assert_eq!(places.used.lock().unwrap().len(), 1);
    }
}
