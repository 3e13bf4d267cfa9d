//! Admission control: a chunk starts only if enough memory is free for it. The sum of the memory
//! limits of all running chunks is bounded.
//!
//! Chunks wait in lanes, one lane for each kind and memory limit. A chunk that does not fit beside
//! the running ones waits, and smaller ones may overtake it. A lane that was overtaken for
//! [`PATIENCE`] gets freed memory reserved, unless a running chunk of at least its size will leave
//! enough, or it is the turn of others.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Maximum time during which smaller chunks may overtake a larger one waiting for memory.
const PATIENCE: Duration = Duration::from_secs(10);

/// Queue of waiting chunks, grouped by memory limit and, for example, by program.
#[derive(Debug)]
pub(crate) struct Lanes<K, T> {
    /// Maximum sum of the memory limits of all running chunks, in bytes.
    total: u64,
    lanes: Vec<Lane<K, T>>,
    len: usize,
    /// Next sequence numbers at the back and at the front of the queue. Lower numbers came earlier.
    last: i64,
    first: i64,
}

/// Queue of waiting chunks with the same memory limit. Their kind is equal, too, for example their
/// program.
#[derive(Debug)]
pub(crate) struct Lane<K, T> {
    pub(crate) kind: K,
    /// Memory limit of each chunk, in bytes.
    pub(crate) bytes: u64,
    /// Time of the latest removal of a chunk from the queue. Initially, it is the time of the
    /// queue's creation.
    served: Instant,
    items: VecDeque<(i64, T)>,
}

impl<K, T> Default for Lanes<K, T> {
    /// Returns an empty queue without a memory limit for the running chunks.
    fn default() -> Lanes<K, T> {
        Lanes { total: u64::MAX, lanes: Vec::new(), len: 0, last: 0, first: -1 }
    }
}

impl<K: Copy + PartialEq, T> Lanes<K, T> {
    pub(crate) fn new(total: u64) -> Lanes<K, T> {
        Lanes { total, ..Lanes::default() }
    }

    pub(crate) fn len(&self) -> usize {
        self.len
    }

    /// Returns the number of waiting chunks of one kind, for example of one program.
    pub(crate) fn count(&self, kind: K) -> usize {
        self.lanes.iter().filter(|lane| lane.kind == kind).map(Lane::len).sum()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub(crate) fn push(&mut self, kind: K, bytes: u64, item: T) {
        let number = self.last;
        self.last += 1;
        self.lane(kind, bytes).items.push_back((number, item));
        self.len += 1;
    }

    /// Adds a chunk at the front of the queue.
    pub(crate) fn push_front(&mut self, kind: K, bytes: u64, item: T) {
        let number = self.first;
        self.first -= 1;
        self.lane(kind, bytes).items.push_front((number, item));
        self.len += 1;
    }

    fn lane(&mut self, kind: K, bytes: u64) -> &mut Lane<K, T> {
        // A chunk whose limit exceeds the total gets all of it.
        let bytes = bytes.min(self.total);
        let at = self
            .lanes
            .iter()
            .position(|lane| lane.kind == kind && lane.bytes == bytes)
            .unwrap_or_else(|| {
                self.lanes.push(Lane {
                    kind,
                    bytes,
                    served: Instant::now(),
                    items: VecDeque::new(),
                });
                self.lanes.len() - 1
            });
        &mut self.lanes[at]
    }

    /// Returns the maximum sum of the memory limits of all running chunks, in bytes.
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// Returns the queues whose first chunk fits into the free memory. `others` are the memory
    /// limits of running chunks; `own` is the limit of the caller's chunk, after which the new
    /// chunk will run. Memory is reserved only for kinds that satisfy the condition `has_turn`.
    pub(crate) fn open(
        &self,
        others: impl IntoIterator<Item = u64>,
        own: u64,
        now: Instant,
        has_turn: impl Fn(K) -> bool,
    ) -> impl Iterator<Item = &Lane<K, T>> {
        let (used, largest) = others.into_iter().fold((0_u64, own), |(sum, largest), bytes| {
            (sum.saturating_add(bytes), largest.max(bytes))
        });
        let waits = |lane: &&Lane<K, T>| {
            !lane.items.is_empty()
                && lane.bytes > largest
                && lane.is_overdue(now)
                && has_turn(lane.kind)
        };
        let kept = self.lanes.iter().filter(waits).min_by_key(|lane| lane.served);
        self.lanes.iter().filter(move |lane| {
            let kept = kept.filter(|kept| !std::ptr::eq(*kept, *lane)).map_or(0, |kept| kept.bytes);
            let wanted = used.saturating_add(own.max(lane.bytes)).saturating_add(kept);
            !lane.items.is_empty() && wanted <= self.total
        })
    }

    /// Removes and returns the first waiting chunk with the given kind and memory limit.
    pub(crate) fn pop(&mut self, kind: K, bytes: u64, now: Instant) -> Option<T> {
        let at = self.lanes.iter().position(|lane| lane.kind == kind && lane.bytes == bytes)?;
        let (_, item) = self.lanes[at].items.pop_front()?;
        self.lanes[at].served = now;
        self.len -= 1;
        if self.lanes[at].items.is_empty() {
            self.lanes.remove(at);
        }
        Some(item)
    }

    /// Removes and returns the first chunk of a queue if it satisfies the condition `fits`.
    pub(crate) fn pop_if(
        &mut self,
        kind: K,
        bytes: u64,
        now: Instant,
        fits: impl FnOnce(&T) -> bool,
    ) -> Option<T> {
        let lane = self.lanes.iter().find(|lane| lane.kind == kind && lane.bytes == bytes)?;
        lane.items.front().filter(|(_, item)| fits(item))?;
        self.pop(kind, bytes, now)
    }

    /// Returns all queues. Each has at least one chunk.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Lane<K, T>> {
        self.lanes.iter()
    }

    /// Removes and returns all waiting chunks of some kinds, for example of one program.
    pub(crate) fn remove(&mut self, is_gone: impl Fn(K) -> bool) -> Vec<T> {
        let gone: Vec<T> = self
            .lanes
            .extract_if(.., |lane| is_gone(lane.kind))
            .flat_map(Lane::into_items)
            .collect();
        self.len -= gone.len();
        gone
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&T) -> bool) {
        self.lanes.iter_mut().for_each(|lane| lane.items.retain(|(_, item)| keep(item)));
        self.lanes.retain(|lane| !lane.items.is_empty());
        self.len = self.lanes.iter().map(Lane::len).sum();
    }

    pub(crate) fn clear(&mut self) {
        self.lanes.clear();
        self.len = 0;
    }
}

impl<K, T> Lane<K, T> {
    /// Returns the chunk that has waited longest.
    pub(crate) fn front(&self) -> Option<&T> {
        self.items.front().map(|(_, item)| item)
    }

    pub(crate) fn len(&self) -> usize {
        self.items.len()
    }

    /// Returns the sequence number of the queue's first chunk. Lanes sorted by it are in order of
    /// arrival.
    pub(crate) fn first(&self) -> i64 {
        self.items.front().map_or(i64::MAX, |(number, _)| *number)
    }

    /// Returns the time of the latest removal of a chunk from the queue. Lanes sorted by it are in
    /// order of waiting time.
    pub(crate) fn served(&self) -> Instant {
        self.served
    }

    /// True if other chunks have overtaken those of the queue for [`PATIENCE`].
    pub(crate) fn is_overdue(&self, now: Instant) -> bool {
        now.saturating_duration_since(self.served) >= PATIENCE
    }

    fn into_items(self) -> impl Iterator<Item = T> {
        self.items.into_iter().map(|(_, item)| item)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    type Of<'a> = Lanes<u8, &'a str>;

    /// Starts chunks in order of arrival while enough memory is free, and returns their names.
    fn start<'a>(lanes: &mut Of<'a>, running: &mut Vec<u64>, now: Instant) -> Vec<&'a str> {
        let mut started = Vec::new();
        while let Some((kind, bytes)) = {
            let open = lanes.open(running.iter().copied(), 0, now, |_| true);
            open.min_by_key(|lane| lane.first()).map(|lane| (lane.kind, lane.bytes))
        } {
            started.extend(lanes.pop(kind, bytes, now));
            running.push(bytes);
        }
        started
    }

    #[test]
    fn no_more_start_than_there_is_memory_for() {
        let mut lanes: Of = Lanes::new(20);
        let now = Instant::now();
        for name in ["a", "b", "c"] {
            lanes.push(1, 8, name);
        }
        let mut running = Vec::new();
        assert_eq!(start(&mut lanes, &mut running, now), ["a", "b"]);
        assert_eq!(lanes.len(), 1);
        // A smaller chunk overtakes.
        lanes.push(2, 4, "small");
        assert_eq!(start(&mut lanes, &mut running, now), ["small"]);
        running.remove(0);
        assert_eq!(start(&mut lanes, &mut running, now), ["c"]);
        assert!(lanes.is_empty());
    }

    #[test]
    fn one_that_allows_more_than_there_is_has_all_of_it() {
        let mut lanes: Of = Lanes::new(10);
        let now = Instant::now();
        lanes.push(1, 1_000, "huge");
        lanes.push(1, 1, "small");
        let mut running = Vec::new();
        assert_eq!(start(&mut lanes, &mut running, now), ["huge"]);
        assert_eq!(running, [10]);
        running.clear();
        assert_eq!(start(&mut lanes, &mut running, now), ["small"]);
    }

    #[test]
    fn who_was_passed_for_long_has_what_falls_free() {
        let mut lanes: Of = Lanes::new(10);
        let mut running = vec![3, 3];
        lanes.push(1, 8, "large");
        let now = Instant::now() + PATIENCE / 2;
        lanes.push(2, 3, "first");
        assert_eq!(start(&mut lanes, &mut running, now), ["first"]);
        let now = now + PATIENCE;
        lanes.push(2, 3, "second");
        lanes.push(3, 2, "beside it");
        running = vec![3];
        assert_eq!(
            start(&mut lanes, &mut running, now),
            [""; 0],
            "nothing else begins while there is no room for it"
        );
        running.clear();
        assert_eq!(start(&mut lanes, &mut running, now), ["large", "beside it"]);
        running.clear();
        assert_eq!(start(&mut lanes, &mut running, now), ["second"]);
    }

    #[test]
    fn nothing_is_kept_for_a_kind_while_it_is_the_turn_of_others() {
        let mut lanes: Of = Lanes::new(10);
        lanes.push(1, 8, "large");
        lanes.push(2, 3, "small");
        let now = Instant::now() + 2 * PATIENCE;
        let open = |turn| lanes.open([3], 0, now, move |kind| kind == turn).count();
        assert_eq!([open(1), open(2)], [0, 1]);
    }

    #[test]
    fn nothing_is_kept_for_who_has_its_share_under_way() {
        let mut lanes: Of = Lanes::new(10);
        lanes.push(1, 6, "large");
        lanes.push(2, 2, "small");
        // A running chunk of the same size leaves enough memory when it ends; until then the rest
        // is used.
        let mut running = vec![6];
        let now = Instant::now() + 2 * PATIENCE;
        assert_eq!(start(&mut lanes, &mut running, now), ["small"]);
    }

    #[test]
    fn what_runs_after_another_in_its_place_takes_no_more_than_the_larger() {
        let mut lanes: Of = Lanes::new(10);
        let now = Instant::now();
        lanes.push(1, 6, "next");
        let open = |other, own| lanes.open([other], own, now, |_| true).count();
        assert_eq!([open(4, 6), open(4, 7), open(5, 6)], [1, 0, 0]);
    }

    #[test]
    fn what_is_given_back_comes_first_and_what_is_forgotten_is_gone() {
        let mut lanes: Of = Lanes::default();
        lanes.push(1, 1, "b");
        lanes.push(2, 1, "x");
        lanes.push(1, 2, "c");
        lanes.push_front(1, 2, "a");
        let now = Instant::now();
        let first = lanes
            .open([], 0, now, |_| true)
            .min_by_key(|lane| lane.first())
            .map(|lane| (lane.kind, lane.bytes));
        assert_eq!(first, Some((1, 2)));
        assert_eq!(lanes.pop(1, 2, now), Some("a"));
        assert_eq!(lanes.pop_if(1, 1, now, |name| *name == "c"), None);
        lanes.retain(|name| *name != "c");
        assert_eq!(lanes.len(), 2);
        assert_eq!(lanes.remove(|kind| kind == 1), ["b"]);
        assert_eq!(lanes.len(), 1);
    }
}
