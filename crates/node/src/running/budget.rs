//! Budgets that the authors of jobs share: limits on the bytes or files in use at once.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use essaim_base::keyed_semaphore::KeyedSemaphore;
use essaim_jobs::AuthorId;
use tokio::sync::Notify;

/// Limit on the bytes or files that all authors use at once.
///
/// An author gets at most half of what the others leave. An author that uses nothing always gets
/// one request, however much the others use. This node's user always gets half of the whole,
/// because other people's jobs must not delay the user's own. All authors together can thus exceed
/// the limit, by one request each and by the half for the user.
///
/// The requests of one author are served in the order in which they arrive: a small request does
/// not pass a large one that waits. A request that stops waiting has taken nothing.
#[derive(Debug)]
pub struct Budget {
    max: u64,
    /// Bytes or files in use, for each author that uses some. The jobs of this node's user have no
    /// author.
    used: Mutex<BTreeMap<Option<AuthorId>, u64>>,
    /// Notifies waiting requests that a permit was dropped.
    freed: Notify,
    /// Turns of the authors' requests. Only the oldest request of an author can be served.
    turns: KeyedSemaphore<Option<AuthorId>>,
}

/// Reservation of bytes or files from a [`Budget`]. A dropped permit gives them back.
#[derive(Debug)]
pub struct Permit {
    budget: Arc<Budget>,
    payer: Option<AuthorId>,
    amount: u64,
}

impl Drop for Permit {
    fn drop(&mut self) {
        let mut used = self.budget.used();
        if let Some(own) = used.get_mut(&self.payer) {
            *own -= self.amount;
            if *own == 0 {
                used.remove(&self.payer);
            }
        }
        drop(used);
        self.budget.freed.notify_waiters();
    }
}

impl Budget {
    /// Creates a budget of `max` bytes or files. The smallest budget is 1.
    #[must_use]
    pub fn new(max: u64) -> Budget {
        Budget {
            max: max.max(1),
            used: Mutex::default(),
            freed: Notify::new(),
            turns: KeyedSemaphore::new(1),
        }
    }

    /// Waits until the share of the author `payer` has room for `amount`, and reserves that much. A
    /// request for more than the whole budget counts as one for all of it.
    pub async fn take(self: &Arc<Self>, payer: Option<AuthorId>, amount: u64) -> Permit {
        let amount = amount.clamp(1, self.max);
        // The semaphore is never closed, so the result is always a permit.
        let _turn = self.turns.of(payer).acquire_owned().await;
        loop {
            // Created before the attempt, so that no notification is missed.
            let freed = self.freed.notified();
            if self.reserve(payer, amount) {
                return Permit { budget: Arc::clone(self), payer, amount };
            }
            freed.await;
        }
    }

    fn reserve(&self, payer: Option<AuthorId>, amount: u64) -> bool {
        let mut used = self.used();
        let others = used.iter().filter(|(of, _)| payer.is_some() && **of != payer);
        let left = self.max.saturating_sub(others.map(|(_, used)| used).sum());
        let own = used.get(&payer).copied().unwrap_or_default();
        let is_allowed = own == 0 || own + amount <= left / 2;
        if is_allowed {
            used.insert(payer, own + amount);
        }
        is_allowed
    }

    fn used(&self) -> MutexGuard<'_, BTreeMap<Option<AuthorId>, u64>> {
        // The numbers are consistent between any two changes, so a poisoned lock can be used.
        self.used.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use std::pin::{Pin, pin};
    use std::task::{Context, Poll, Waker};

    use super::*;

    const ONE: Option<AuthorId> = Some(AuthorId([1; 32]));
    const OTHER: Option<AuthorId> = Some(AuthorId([2; 32]));

    fn poll_once(future: &mut Pin<&mut impl Future<Output = Permit>>) -> Option<Permit> {
        match future.as_mut().poll(&mut Context::from_waker(Waker::noop())) {
            Poll::Ready(permit) => Some(permit),
            Poll::Pending => None,
        }
    }

    #[test]
    fn authors_who_give_nothing_back_leave_something_to_every_other() {
        let budget = Arc::new(Budget::new(100));
        let take_all = |payer| {
            let taken = std::iter::from_fn(|| poll_once(&mut pin!(budget.take(payer, 1))));
            taken.collect::<Vec<_>>()
        };
        let taken: Vec<_> = (1..=9).map(|author| take_all(Some(AuthorId([author; 32])))).collect();
        let counts: Vec<_> = taken.iter().map(Vec::len).collect();
        assert_eq!(counts, [50, 25, 12, 6, 3, 2, 1, 1, 1]);
        assert_eq!(take_all(None).len(), 50, "the user of the node does not wait for others");
        drop(taken);
        assert_eq!(take_all(ONE).len(), 50, "everything came back");
    }

    #[test]
    fn a_request_beyond_the_budget_is_the_only_one_of_its_author() {
        let budget = Arc::new(Budget::new(100));
        let mut small = pin!(budget.take(ONE, 1));
        let mut huge = pin!(budget.take(ONE, u64::MAX));
        let mut next = pin!(budget.take(ONE, 0));
        let first = poll_once(&mut small);
        assert!(first.is_some() && poll_once(&mut huge).is_none());
        drop(first);
        let alone = poll_once(&mut huge);
        assert!(alone.is_some() && poll_once(&mut next).is_none());
        assert!(poll_once(&mut pin!(budget.take(OTHER, u64::MAX))).is_some());
        drop(alone);
        assert!(poll_once(&mut next).is_some());
    }

    #[test]
    fn a_small_request_passes_only_large_ones_of_other_authors() {
        let budget = Arc::new(Budget::new(100));
        let under_way = poll_once(&mut pin!(budget.take(ONE, 10)));
        let mut large = pin!(budget.take(ONE, 45));
        assert!(poll_once(&mut large).is_none());
        let mut small = pin!(budget.take(ONE, 1));
        assert!(poll_once(&mut small).is_none(), "the large request came first");
        assert!(poll_once(&mut pin!(budget.take(OTHER, 1))).is_some());
        drop(under_way);
        assert!(poll_once(&mut small).is_none());
        let permit = poll_once(&mut large);
        assert!(permit.is_some() && poll_once(&mut small).is_some());
    }

    #[test]
    fn a_request_that_stops_waiting_blocks_no_other() {
        let budget = Arc::new(Budget::new(100));
        let first = poll_once(&mut pin!(budget.take(ONE, 20)));
        {
            let mut given_up = pin!(budget.take(ONE, 50));
            assert!(poll_once(&mut given_up).is_none());
        }
        let second = poll_once(&mut pin!(budget.take(ONE, 30)));
        assert!(first.is_some() && second.is_some());
    }
}
