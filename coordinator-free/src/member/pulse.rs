//! Periodic tasks of a member: finding dead and stalled members, and taking over their chunks.

use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId};

use super::Member;
use crate::author::Author;
use crate::context::Context;
use crate::directory::FIRST_GROUP;
use crate::io::Notice;
use crate::message::{Contact, Message, Reason, Record};
use crate::mode::Mode;
use crate::takeover;

impl Member {
    pub(super) fn pulse(&mut self) {
        if self.ctx.now < self.detector.pulse_at() {
            return;
        }
        if let Some(slept) = self.detector.begin_pulse(&self.ctx) {
            self.excuse(slept);
        }
        self.expire_grants();
        self.chunks.refresh();
        if cfg!(debug_assertions) {
            self.chunks.check();
        }
        if self.detector.author_is_gone(&self.ctx) {
            let author = self.ctx.config.author_node;
            self.ctx
                .decisions
                .of_peer(author, "the job is dropped: its author has been away for too long");
            return self.end(Reason::Cancelled, None);
        }
        let overdue = self.detector.find_dead(&self.ctx, self.stealing.patience(&self.ctx));
        let dead = self.detector.give_up(&mut self.ctx, overdue, self.chunks.threads());
        for node in &dead {
            self.dies(*node);
        }
        self.follow_mode();
        self.beat();
        if self.ctx.is_following()
            && self.following.begin_question(self.ctx.now, &self.ctx.config.tuning)
        {
            let author = self.ctx.config.author_node;
            self.gossip.send_digest(&mut self.ctx, &self.chunks, author);
        }
        for node in self.detector.find_forgotten(&self.ctx) {
            self.grant_failed(node);
            self.waiting.remove(&node);
            self.ctx.peers.remove(&node);
        }
        for node in self.detector.find_silent(&mut self.ctx) {
            self.gossip.send_digest(&mut self.ctx, &self.chunks, node);
        }
        let elsewhere = self.chunk_time_elsewhere();
        let stalled = self.detector.find_stalled(&mut self.ctx, &self.chunks, elsewhere);
        if stalled || !dead.is_empty() {
            self.inherit();
        }
        if self.detector.begin_search(self.ctx.now) {
            self.search();
        }
        self.copy_late_chunks();
    }

    /// Has idle members run copies of the last chunks if the job is late. In a single group, or if
    /// the author gives all chunks away, idle members ask for copies themselves.
    fn copy_late_chunks(&mut self) {
        let is_needed = !self.ctx.is_supervised() && !self.ctx.directory.records().is_empty();
        let is_needed = is_needed && self.ctx.config.tuning.has_copies();
        if !is_needed || self.ended {
            return;
        }
        let Some(author) = &mut self.author else { return };
        let Author { endgame, verification, failures, .. } = author;
        let is_wanted = |chunk| !verification.has_vote(chunk) && !failures.gives_up(chunk);
        for (node, chunks) in endgame.copies(&self.ctx, is_wanted) {
            self.ctx.decisions.of_chunks(
                Some(node),
                &chunks,
                "chunks also run at the peer: it is idle, and they are late",
            );
            self.orders.entry(node).or_default().run.union(&chunks);
        }
    }

    /// Searches for chunks that need a new holder. Runs once a second.
    fn search(&mut self) {
        self.ctx.directory.expire(self.ctx.now);
        self.ctx.exclusions.expire(self.ctx.now);
        self.replication.replicate(&mut self.ctx, &self.chunks, &self.outbox);
        let config = &self.ctx.config;
        let keeps_leases = config.are_results_checked() || config.is_open();
        if self.ctx.is_author() && keeps_leases || self.is_balancing() {
            self.look_after_leases();
        }
        if self.ctx.is_author() && self.ctx.is_supervised() {
            self.detector.bury_dead(&mut self.ctx);
        }
        self.look_after_failures();
        if self.ended {
            return;
        }
        self.inherit();
        // An author that was last at this node left its chunks in this node's former record, which
        // no other member can inherit from.
        let is_caretaker = self.ctx.author_was_here()
            && self.ctx.group == FIRST_GROUP
            && self.groups.contacts().nodes().is_empty();
        let is_stealing = !self.ctx.is_supervised() && (self.ctx.is_author() || is_caretaker);
        if is_stealing || self.is_balancing() {
            let given = match &self.author {
                Some(author) if !is_stealing => author.verification.given(),
                _ => ChunkSet::new(),
            };
            let orphans = self.takeover.find_orphans(&self.ctx, &self.chunks, &given);
            if !orphans.is_empty() {
                self.ctx.decisions.of_chunks(
                    None,
                    &orphans,
                    "chunks are taken over: no member holds them",
                );
                self.take_over(&orphans, false);
            }
        }
    }

    /// Extends the timeouts of peers and failed chunks by the duration of this node's suspension.
    fn excuse(&mut self, slept: Duration) {
        self.detector.excuse(&mut self.ctx, slept);
        if let Some(author) = &mut self.author {
            author.failures.excuse(slept);
        }
    }

    /// Handles the death of the member `node`. The author notices how many chunks are lost with it.
    fn dies(&mut self, node: NodeId) {
        self.detector.dies(&mut self.ctx, node);
        // Chunks of a pending grant count, too: the member may have begun them.
        let given = if self.ctx.is_supervised() { self.end_leases(node) } else { 0 };
        self.grant_failed(node);
        self.stealing.skip(&mut self.ctx, node);
        if self.ctx.is_supervised() {
            let running = self.ctx.peers.get(&node).map_or(0, |peer| peer.load.threads.into());
            let rerun = given.min(running);
            if given > 0 {
                self.ctx.notify(Notice::Lost { peer: node, held: given - rerun, rerun });
            }
            return self.ctx.directory.forget(&node);
        }
        let Some(author) = &self.author else { return };
        let Some(record) = self.ctx.record_of(&node) else { return };
        let held = record.held.difference(self.ctx.ledger.sealed());
        let run = held.intersection(&record.done);
        let safe = run.iter().filter(|chunk| author.has_vote(node, *chunk)).count();
        let running = u64::from(record.load.running).min(held.len() - run.len());
        if !held.is_empty() {
            let held = held.len() - run.len() - running;
            let rerun = run.len() - safe as u64 + running;
            self.ctx.notify(Notice::Lost { peer: node, held, rerun });
        }
        // Its fellows inherit from it.
        self.ctx.directory.forget(&node);
    }

    /// Takes over this member's share of the chunks held by dead or stalled members of its group.
    pub(super) fn inherit(&mut self) {
        if self.ctx.is_supervised() || self.ctx.mode != Mode::Gossiping {
            // The author gives them to others, or the fellows have not said yet what they hold.
            return;
        }
        let partitioned = self.detector.is_partitioned(&self.ctx);
        let inherited = self.takeover.inherit(&mut self.ctx, &self.chunks, partitioned);
        for left in &inherited {
            self.ctx.decisions.of_chunks(
                None,
                left,
                "chunks are taken over: their member is gone or stalled",
            );
            self.take_over(left, true);
        }
        if !inherited.is_empty() && !self.ctx.is_author() {
            // Some of the chunks may be sealed, which only the author and the dead member knew.
            self.takeover.wait_until(self.ctx.now + self.stealing.patience(&self.ctx));
            self.gossip.hello(&mut self.ctx, &self.chunks);
        }
    }

    /// Takes over this member's share of the chunks handed back by a leaving member.
    pub(super) fn inherit_from_leaver(&mut self, node: NodeId, old: &Record) {
        if self.ctx.is_supervised() {
            return self.take_back_from_leaver(node);
        }
        let freed = takeover::inherit_from_leaver(&self.ctx, &self.chunks, node, old);
        if !freed.is_empty() {
            self.ctx.decisions.of_chunks(
                Some(node),
                &freed,
                "chunks are taken over: the peer leaves",
            );
            self.take_over(&freed, false);
        }
    }

    /// Gives up some of the chunks held by both this member and the member `other`. For each block
    /// of chunks, one of the two yields.
    pub(super) fn settle_conflict(&mut self, other: NodeId) {
        if self.ctx.is_supervised() {
            return;
        }
        let lost = takeover::conflicts_lost(&self.ctx, &self.chunks, other);
        self.yield_chunks(&lost);
    }

    /// Gives up those of `chunks` that this member has not started, because another one holds them.
    pub(super) fn yield_chunks(&mut self, chunks: &ChunkSet) {
        if !chunks.is_empty() {
            self.ctx.decisions.of_chunks(
                None,
                chunks,
                "chunks that have not begun are dropped: another member holds them",
            );
            let (_, stop) = self.chunks.give_up(chunks);
            self.ctx.stop(stop);
            self.gossip.lease_moved();
        }
    }

    /// Contacts other groups, reports to the author, and leaves a group that is too large or too
    /// small.
    pub(super) fn look_around(&mut self) {
        if self.groups.look_at(&self.ctx).is_none_or(|at| self.ctx.now < at) {
            return;
        }
        let hungry = self.stealing.is_hungry(&self.ctx, &self.chunks);
        let own_time = self.chunks.own_time();
        let idle = self.groups.begin_look(self.ctx.now, hungry, own_time);
        if self.ctx.is_author() {
            return;
        }
        if self.groups.begin_report(&self.ctx, own_time) {
            self.gossip.hello(&mut self.ctx, &self.chunks);
        }
        self.groups.ask_contact(&mut self.ctx, idle);
        self.stealing.even_out(&mut self.ctx, &self.chunks, &self.groups);
        // A member that moves forgets its group's records, so it must first inherit from the author and the dead.
        if !self.is_takeover_pending()
            && let Some((group, contacts)) = self.groups.fit(&mut self.ctx)
        {
            self.inherit();
            self.move_to(group, &contacts);
        }
    }

    /// True if dispatching has just ended or the author has just died, so that it is too early to take chunks over.
    fn is_takeover_pending(&self) -> bool {
        let author = self.ctx.peers.get(&self.ctx.config.author_node);
        let may_return = author.is_some_and(|peer| !peer.alive()) && !self.ctx.is_author_away();
        self.ctx.mode != Mode::Gossiping || may_return
    }

    /// Sends a new member to another group if the author's group is full. Returns false if the
    /// newcomer stays.
    pub(super) fn place(&mut self, newcomer: NodeId) -> bool {
        let full = self.ctx.config.tuning.group.full;
        if !self.ctx.is_author() || self.ctx.is_fellow(&newcomer) || self.ctx.group_size() < full {
            return false;
        }
        if self.ctx.directory.is_just_sent(self.ctx.now, &newcomer) {
            // Its messages have piled up here, and it would answer each answer.
            return true;
        }
        self.send_heartbeat(newcomer);
        let Context { directory, config, now, .. } = &mut self.ctx;
        let (group, mut contacts) = directory.place(*now, newcomer, &config.tuning);
        let node = config.me;
        contacts.push(Contact { node, group: FIRST_GROUP, left_ms: u32::MAX, members: 0 });
        self.ctx.send(newcomer, Message::Place { group, contacts });
        true
    }

    /// Remembers some members of other groups.
    pub(super) fn note_contacts(&mut self, contacts: &[Contact]) {
        for contact in contacts {
            self.groups.contacts_mut().note(&self.ctx, *contact);
        }
    }

    /// Moves this member to another group. It goes on holding its chunks.
    pub(super) fn move_to(&mut self, group: u64, contacts: &[Contact]) {
        let before: Vec<NodeId> = self.ctx.ledger.records().keys().copied().collect();
        let moved = group != self.ctx.group;
        if moved {
            let old = std::mem::replace(&mut self.ctx.group, group);
            self.groups.moved(&self.ctx);
            self.detector.moved();
            for node in &before {
                if let Some(record) = self.ctx.ledger.take_record(node) {
                    let contact = Contact { group: old, ..Contact::of(*node, &record) };
                    self.groups.contacts_mut().note(&self.ctx, contact);
                }
            }
        }
        self.note_contacts(contacts);
        self.gossip.lease_moved();
        if self.ctx.is_dispatched() {
            self.following.forget_fellows();
            return self.gossip.hello(&mut self.ctx, &self.chunks);
        }
        let record = Message::Record(self.gossip.sign_record(&self.ctx, &self.chunks));
        if moved {
            before.into_iter().for_each(|node| self.ctx.send(node, record.clone()));
        }
        self.ctx.send(self.ctx.config.author_node, record.clone());
        let digest = self.gossip.digest(&self.ctx, &self.chunks);
        let there = contacts.iter().filter(|contact| contact.group == group);
        for node in there.map(|contact| contact.node) {
            if node != self.ctx.config.me {
                self.ctx.learn(node);
                self.ctx.send(node, record.clone());
                self.ctx.send(node, digest.clone());
            }
        }
    }
}
