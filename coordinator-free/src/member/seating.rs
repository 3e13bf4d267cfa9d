//! Seats of an open job among trusted members.
//!
//! Members request chunks in advance, as in any job. But whoever has appended a chunk waits for it, so a free thread gets
//! its chunk without a request. The author's own node is a seat like the others.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use essaim_jobs::{ChunkIndex, ChunkSet, FailureNote, NodeId};

use super::Member;
use crate::intervals;
use crate::io::Notice;
use crate::seats::{FULL, Right, Seat, Seating, Turn};

/// Running time of the short chunks that may wait behind one that runs, in microseconds. They bridge a round trip.
const QUEUED_MICROS: u32 = 200_000;
/// Maximum number of the chunks that wait behind one that runs.
const MOST_QUEUED: u32 = 8;
/// Load of a machine that one chunk needs for itself. No other one fits, or waits there.
const TAKEN: u64 = (1 + MOST_QUEUED as u64) * FULL;

impl Member {
    /// Returns the members that have threads for the job, with their chunks. Only the author's member knows any.
    #[must_use]
    pub fn seating(&self) -> Seating {
        let Some(author) = &self.author else { return Seating::default() };
        let mut answered = author.verification.answered_chunks();
        author.collecting.iter().for_each(|chunk| answered.add(*chunk));
        Seating { seats: self.seats(), answered }
    }

    /// Tells the author's member to run only the chunks that other members drop.
    pub fn leave_to_others(&mut self) {
        self.is_for_others = true;
        self.chunks.spare_threads = self.given_threads();
        self.set_threads(0, 0);
    }

    fn seats(&self) -> BTreeMap<NodeId, Seat> {
        let nodes = self.ctx.peers.keys().chain([&self.ctx.config.me]);
        nodes.filter_map(|node| Some((*node, self.seat(node)?))).collect()
    }

    fn seat(&self, node: &NodeId) -> Option<Seat> {
        let author = self.author.as_ref()?;
        let mut seat = if *node == self.ctx.config.me {
            Seat {
                threads: self.given_threads(),
                is_leaving: self.is_for_others,
                runs: self.chunks.taken_up(),
                ..Seat::default()
            }
        } else {
            let peer = self.ctx.peers.get(node).filter(|peer| peer.alive())?;
            let record = self.ctx.record_of(node)?;
            Seat {
                threads: peer.load.threads,
                is_leaving: record.leaving.is_some() || peer.liveness.is_awaited(),
                runs: author.verification.leased_to(node).cloned().unwrap_or_default(),
                ..Seat::default()
            }
        };
        seat.load = seat.runs.len() * FULL.checked_div(seat.threads.into())?;
        if intervals::meet(&seat.runs, &author.failures.alone) {
            seat.load = TAKEN;
        } else {
            seat.queued = seat.runs.clone();
            seat.queued.take_front(author.sharing.fitting(node, seat.threads, FULL));
        }
        Some(seat)
    }

    /// Returns the number of further chunks with which a seat's machine reaches the given load.
    fn room_at(&self, node: &NodeId, seat: &Seat, load: u64) -> u64 {
        let Some(author) = &self.author else { return 0 };
        if seat.is_leaving {
            return 0;
        }
        author.sharing.fitting(node, seat.threads, load.saturating_sub(seat.load))
    }

    /// Returns the number of a member's threads that neither another job takes, nor a chunk that needs its machine alone.
    pub(super) fn threads_left(&self, node: &NodeId, threads: u16) -> u16 {
        if !self.ctx.config.is_open() {
            return threads;
        }
        self.seat(node).map_or(0, |seat| {
            (seat.runs.len() - seat.queued.len() + self.room_at(node, &seat, FULL)) as u16
        })
    }

    /// Returns the most chunks that a member gets on request, and those that it must not get. Chunks that are bound to a
    /// machine wait here for a free thread. Otherwise they would be requested back in vain.
    pub(super) fn room_in_advance(&self, node: &NodeId) -> (u64, ChunkSet) {
        let author = match &self.author {
            Some(author) if self.ctx.config.is_open() => author,
            _ => return (u64::MAX, ChunkSet::new()),
        };
        let kept = author.holders.kept(&self.ctx, &self.chunks, None);
        let queued = match self.ctx.peers.get(node) {
            // Long queues would leave no room to other jobs.
            Some(peer) if author.sharing.is_alone() => {
                QUEUED_MICROS.checked_div(peer.load.chunk_micros)
            }
            _ => None,
        };
        let most = u64::from(1 + queued.unwrap_or(0).clamp(1, MOST_QUEUED)) * FULL;
        let room = self.seat(node).map_or(0, |seat| self.room_at(node, &seat, most));
        let room = room.saturating_sub(author.holders.count_at(node, &kept));
        let room = room.min(author.sharing.allowance()).min(self.upload_room());
        (room, intervals::union([&kept, &author.failures.alone]))
    }

    pub(super) fn on_turn(&mut self, Turn { taken, is_alone }: Turn) {
        if !self.is_balancing() {
            return;
        }
        let Some(author) = &mut self.author else { return };
        author.sharing.taken = taken;
        if is_alone {
            author.sharing.right = Right::Any;
            return;
        }
        author.sharing.right = Right::One;
        self.fill_free_threads();
        self.serve(|_| true);
        if let Some(author) = &mut self.author {
            author.sharing.right = Right::None;
        }
    }

    /// Gives the waiting chunks of an open job to free threads.
    pub(super) fn fill_free_threads(&mut self) {
        if !self.ctx.config.is_open() || !self.is_balancing() || self.is_halting() {
            return;
        }
        if self.may_hand_out() {
            let mut seats = self.seats();
            while let Some((node, chunk)) = self.take_for_free_thread(&mut seats) {
                self.give_at_once(node, chunk);
                if let Some(seat) = self.seat(&node) {
                    seats.insert(node, seat);
                }
            }
        }
        self.note_crowded();
    }

    /// True if a chunk waits, and the job need not wait for its turn.
    fn may_hand_out(&self) -> bool {
        self.chunks.queued() > 0
            && self.author.as_ref().is_some_and(|author| author.sharing.allowance() > 0)
    }

    /// Takes a chunk for a free thread out of the queue: one whose inputs are there, or else the oldest. The machine with
    /// the least load goes first. Seats that are full are removed from `seats`.
    fn take_for_free_thread(
        &mut self,
        seats: &mut BTreeMap<NodeId, Seat>,
    ) -> Option<(NodeId, ChunkIndex)> {
        seats.retain(|node, seat| self.room_at(node, seat, FULL) > 0);
        if seats.is_empty() || !self.may_hand_out() {
            return None;
        }
        let sharing = &self.author.as_ref()?.sharing;
        let may_send = self.upload_room() > 0;
        let mut free: Vec<_> = (seats.iter())
            .filter(|(node, _)| may_send || **node == self.ctx.config.me)
            .map(|(node, seat)| (seat.load + sharing.taken_at(node), Reverse(seat.threads), *node))
            .collect();
        free.sort_unstable();
        let Member { author: Some(author), chunks, ctx, .. } = self else { return None };
        let barred = |load: u64, node: &NodeId| {
            let needs_more = (load > 0).then_some(&author.failures.alone);
            intervals::union(ctx.exclusions.of(node).into_iter().chain(needs_more))
        };
        for (load, _, node) in &free {
            let held = author.holders.take(ctx, chunks, *node, 1, &barred(*load, node));
            if let Some(chunk) = held.first() {
                return Some((*node, chunk));
            }
        }
        free.iter().find_map(|(load, _, node)| {
            let kept = author.holders.kept(ctx, chunks, Some(*node));
            let barred = intervals::union([&barred(*load, node), &kept]);
            Some((*node, chunks.take_next(1, &barred).first()?))
        })
    }

    fn give_at_once(&mut self, node: NodeId, chunk: ChunkIndex) {
        let Some(author) = &mut self.author else { return };
        author.sharing.hand_out(1);
        if node == self.ctx.config.me {
            return self.chunks.run_first(chunk);
        }
        let chunks = ChunkSet::of(chunk);
        self.chunks.release(&chunks);
        author.verification.lease(self.ctx.now, node, &chunks);
        self.orders.entry(node).or_default().run.add(chunk);
        // The inputs of further chunks would delay those of this one. The member asks again when it has them.
        self.waiting.remove(&node);
    }

    /// Notes the chunks that share a machine with others.
    fn note_crowded(&mut self) {
        let Some(author) = &mut self.author else { return };
        let own = self.chunks.taken_up();
        for (node, runs) in author.verification.leased().chain([(&self.ctx.config.me, &own)]) {
            if runs.len() + u64::from(author.sharing.taken_at(node) > 0) > 1 {
                author.failures.crowded.union(runs);
            }
        }
    }

    /// Lets a chunk that has lacked room beside others wait for a machine of its own, which may be the same.
    pub(super) fn try_alone(&mut self, worker: NodeId, chunk: ChunkIndex, note: &FailureNote) {
        self.ctx.notify(Notice::Failed { chunk, worker, note: note.clone(), retried: true });
        if worker == self.ctx.config.me {
            self.outbox.forget(&ChunkSet::of(chunk));
        } else {
            self.orders.entry(worker).or_default().stop.add(chunk);
        }
        self.reopen(chunk);
    }
}
