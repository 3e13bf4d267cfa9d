//! Checks messages from other members, and passes them to the components that handle them.

use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId, Signed};

use super::Member;
use crate::directory::FIRST_GROUP;
use crate::intervals;
use crate::ledger::Rejection;
use crate::message::{Ban, Close, Contact, Initials, Message, Record, Seal};
use crate::peer::Peer;
use crate::seals;
use crate::takeover;

impl Member {
    pub(super) fn on_message(&mut self, from: NodeId, message: Message) -> Result<(), Rejection> {
        if from == self.ctx.config.me {
            return Err(Rejection::Unasked);
        }
        if self.is_banned(&from) {
            return Err(Rejection::Banned);
        }
        let now = self.ctx.now;
        if !matches!(message, Message::Results(_) | Message::Deposit(_))
            && self.ctx.peers.get_mut(&from).is_some_and(|peer| !peer.may_send(now))
        {
            return Err(Rejection::Flood);
        }
        self.ctx.meet(from);
        // Before anything walks through them.
        if message.chunks().is_some_and(|chunks| chunks.end() > self.ctx.config.chunks) {
            return Err(Rejection::Chunks);
        }
        match message {
            Message::Record(record) => self.on_sent_record(from, &record, Some(now)),
            Message::Report(record) => self.on_sent_record(from, &record, None),
            Message::Seal(seal) => self.on_seal(&seal),
            Message::Close(close) => self.on_close(&close),
            Message::Ban(ban) => self.on_ban(&ban),
            Message::Digest { term, sealed, banned, records } => {
                self.on_digest(from, term, sealed, banned, &records);
                Ok(())
            }
            Message::Ledger { seals, bans, records } => {
                seals.iter().try_for_each(|seal| self.on_seal(seal))?;
                bans.iter().try_for_each(|ban| self.on_ban(ban))?;
                let is_from_author = from == self.ctx.config.author_node;
                if is_from_author {
                    self.takeover.answered(self.ctx.now);
                }
                let merged = records.iter().try_for_each(|record| self.on_record(from, record));
                // A member that was taken for dead may be back. Only a later answer has its newer record.
                let is_named = |node: &NodeId| records.iter().any(|record| record.signer == node.0);
                if is_from_author && !self.ctx.ledger.buried().any(is_named) {
                    self.on_author_answer();
                }
                merged
            }
            Message::Split { ask, taken, load } => self.on_split(from, ask, taken, load),
            Message::Grant { ask, chunks } => self.on_grant(from, ask, &chunks),
            Message::Assign { ask, chunks } => {
                if from != self.ctx.config.author_node {
                    return Err(Rejection::Unasked);
                }
                self.on_assign(from, ask, &chunks);
                Ok(())
            }
            Message::Taken { ask } => {
                self.on_taken(from, ask);
                Ok(())
            }
            Message::Duplicate { ask, chunks } => self.on_duplicate(from, ask, &chunks),
            Message::Nothing { ask, load } => self.on_nothing(from, ask, load),
            Message::Look => {
                self.groups.answer_look(&mut self.ctx, &self.chunks, from);
                Ok(())
            }
            Message::Contacts { contacts } => {
                self.note_contacts(&contacts);
                self.stealing.retry_soon(&self.ctx);
                Ok(())
            }
            Message::Place { group, contacts } => self.on_place(from, group, &contacts),
            Message::Results(results) => self.on_results(from, &results),
            Message::Deposit(results) => self.on_deposit(from, &results),
            Message::Counted { chunks } => {
                if from != self.ctx.config.author_node {
                    return Err(Rejection::Unasked);
                }
                self.outbox.counted(self.ctx.now, &chunks);
                Ok(())
            }
            Message::Refused { chunks } => self.on_refused(from, &chunks),
            Message::Abandon { chunks } => {
                if from != self.ctx.config.author_node {
                    return Err(Rejection::Unasked);
                }
                self.abandon(&chunks);
                Ok(())
            }
            Message::Heartbeat(heartbeat) => self.on_heartbeat(from, &heartbeat),
        }
    }

    /// Handles a record that a member has sent unasked. `gossiped_at` is the present time if that member gossips.
    fn on_sent_record(
        &mut self,
        from: NodeId,
        record: &Signed<Record>,
        gossiped_at: Option<Duration>,
    ) -> Result<(), Rejection> {
        self.on_record(from, record)?;
        if let Some(peer) = self.ctx.peers.get_mut(&from) {
            peer.gossiped_at = gossiped_at;
        }
        Ok(())
    }

    /// Merges a member's published state into the replicated ledger. A record is a sign of its
    /// owner's life if it is new: always if it comes from the owner itself, otherwise as long as
    /// nothing speaks against it.
    pub(super) fn on_record(
        &mut self,
        from: NodeId,
        record: &Signed<Record>,
    ) -> Result<(), Rejection> {
        let owner = NodeId(record.signer);
        let fresh = owner == from;
        if owner == self.ctx.config.me {
            return self.gossip.on_own_record(&self.ctx, record);
        }
        if !fresh && !self.may_introduce(from, &owner) {
            self.gossip.introduce_stranger(&mut self.ctx, &self.chunks, owner);
            return Ok(());
        }
        if record.body.group != self.ctx.group {
            return self.on_foreign_record(record);
        }
        if self.ctx.record_of(&owner).is_some_and(|known| known.seq > record.body.seq) {
            // The owner has moved since, and the sender does not know yet.
            return Ok(());
        }
        if fresh && self.place(owner) {
            return Ok(());
        }
        let Some(old) = self.ctx.ledger.merge_record(record)? else { return Ok(()) };
        self.ctx.directory.forget(&owner);
        let first = !self.ctx.peers.contains_key(&owner);
        if !self.ctx.learn(owner) {
            return Ok(());
        }
        self.detector.note_progress(&mut self.ctx, owner, &old);
        let now = self.ctx.now;
        if let Some(peer) = self.ctx.peers.get_mut(&owner) {
            let more = record.body.load.queued > 0 && peer.load.queued == 0;
            peer.set_load(now, record.body.load);
            if fresh {
                peer.liveness.meet();
                peer.reported_at = now;
            }
            let doubted = peer.liveness.is_down() || peer.liveness.dead_since().is_some();
            if fresh || !doubted {
                peer.heard(now);
            }
            if more || first {
                self.stealing.retry(now);
            }
        }
        let is_gossiping = !self.ctx.is_author() && !self.ctx.is_dispatched();
        if first && is_gossiping && owner != self.ctx.config.author_node {
            self.gossip.introduce(&mut self.ctx, &self.chunks, owner);
        }
        if let Some(author) = &mut self.author
            && old.seq == 0
            && !self.ctx.config.tuning.has_copies()
        {
            // If the author vanished, members that do not know the newcomer would run its chunks again.
            author.heartbeat_at = now;
        }
        self.on_holdings(owner, &record.body);
        self.inherit_from_leaver(owner, &old);
        if self.ctx.holds(&owner) {
            self.settle_conflict(owner);
            let is_late =
                self.ctx.is_following() && self.following.is_late(now, &self.ctx.config.tuning);
            takeover::see_estate_held(&mut self.ctx, &record.body.held, is_late);
        }
        Ok(())
    }

    /// Draws the conclusions from the chunks that a new record of the member `owner` shows.
    fn on_holdings(&mut self, owner: NodeId, record: &Record) {
        if let Some(grant) = self.chunks.grants().get(&owner) {
            let shown = intervals::union([&record.held, &record.done, self.ctx.ledger.sealed()]);
            // The record of an author that hands out all work shows the chunks of its members, too.
            if grant.chunks.difference(&shown).is_empty() && !self.ctx.is_following() {
                self.grant_taken(owner);
            }
        }
        if let Some(author) = &mut self.author
            && !self.ctx.is_in_multicast(&owner)
        {
            // Sealed chunks that it still holds are sealed without its knowledge.
            author.seals.owe(owner, &record.held.intersection(self.ctx.ledger.sealed()));
        }
        self.follow_record(owner);
    }

    /// True if this member trusts `from` to report the existence of the member `owner`. Keys cost
    /// nothing, so a stranger could make up a whole group of them: where peers are not trusted, a
    /// member takes the author's word, or that of `owner` itself.
    fn may_introduce(&self, from: NodeId, owner: &NodeId) -> bool {
        !self.ctx.config.are_results_checked()
            || from == self.ctx.config.author_node
            || self.ctx.peers.contains_key(owner)
    }

    /// Handles the published state of a member of another group. If its owner was a fellow, it has
    /// moved and taken along what it holds.
    fn on_foreign_record(&mut self, record: &Signed<Record>) -> Result<(), Rejection> {
        let owner = NodeId(record.signer);
        if self.ctx.record_of(&owner).is_some_and(|known| known.seq >= record.body.seq) {
            return Ok(());
        }
        self.ctx.ledger.check_record(record)?;
        if self.ctx.is_fellow(&owner) || !self.ctx.is_author() {
            self.ctx.ledger.moved(&owner, record.body.seq);
        }
        self.groups.contacts_mut().note(&self.ctx, Contact::of(owner, &record.body));
        if !self.ctx.is_author() {
            return Ok(());
        }
        let now = self.ctx.now;
        let old = self.ctx.directory.insert(now, owner, record.clone());
        if self.ctx.learn(owner) {
            self.ctx.heard(owner);
            if let Some(peer) = self.ctx.peers.get_mut(&owner) {
                peer.set_load(now, record.body.load);
                peer.reported_at = now;
            }
        }
        let old = old.map_or_else(|| Record::empty(self.ctx.config.job), |signed| signed.body);
        self.detector.note_progress(&mut self.ctx, owner, &old);
        self.on_holdings(owner, &record.body);
        if self.ctx.is_supervised() {
            self.take_back_from_leaver(owner);
            return Ok(());
        }
        let found = self.takeover.found_again(&self.ctx, owner);
        self.yield_chunks(&found);
        Ok(())
    }

    /// Moves this member to another group, because the author's group is full.
    fn on_place(
        &mut self,
        from: NodeId,
        group: u64,
        contacts: &[Contact],
    ) -> Result<(), Rejection> {
        if from != self.ctx.config.author_node || self.ctx.is_author() {
            return Err(Rejection::Unasked);
        }
        self.move_to(group, contacts);
        Ok(())
    }

    pub(super) fn on_seal(&mut self, seal: &Signed<Seal>) -> Result<(), Rejection> {
        if self.ctx.is_author() {
            // The author's own seals come back.
            return Ok(());
        }
        let new = self.ctx.ledger.merge_seal(seal)?;
        if !new.is_empty() {
            self.forward_seal(seal, &new);
            self.drop_sealed(&new);
        }
        Ok(())
    }

    /// Forwards a seal (the author's notice of final outputs) to other members of this group. The
    /// author tells only the members that ran the chunks, and their fellows may be about to run
    /// them.
    fn forward_seal(&mut self, seal: &Signed<Seal>, new: &ChunkSet) {
        if self.ctx.group == FIRST_GROUP || self.ctx.is_dispatched() {
            return;
        }
        let records = self.ctx.ledger.records().iter();
        let holders = records.filter(|(_, signed)| intervals::meet(&signed.body.held, new));
        let holders: Vec<NodeId> = holders.map(|(node, _)| *node).collect();
        let message = Message::Seal(seal.clone());
        if holders.iter().all(|node| self.ctx.is_alive(node)) {
            holders.into_iter().for_each(|node| self.ctx.send(node, message.clone()));
        } else {
            // Any fellow may be about to take the chunks over.
            self.ctx.multicast(&message);
        }
    }

    fn on_close(&mut self, close: &Signed<Close>) -> Result<(), Rejection> {
        if close.body.job != self.ctx.config.job {
            return Err(Rejection::OtherJob);
        }
        if close.signer != self.ctx.config.author.0 {
            return Err(Rejection::Signature);
        }
        close.verify().map_err(|_| Rejection::Signature)?;
        if !self.ctx.is_author() {
            self.end(close.body.reason, Some(close.clone()));
        }
        Ok(())
    }

    fn on_ban(&mut self, ban: &Signed<Ban>) -> Result<(), Rejection> {
        if self.ctx.ledger.merge_ban(ban)? {
            self.expel(ban.body.node);
        }
        Ok(())
    }

    /// Treats a banned member as dead, even if it still sends messages.
    pub(super) fn expel(&mut self, node: NodeId) {
        self.ctx
            .decisions
            .of_peer(node, "a member is banned: the author does not believe its results");
        if let Some(peer) = self.ctx.peers.get_mut(&node) {
            peer.liveness.ban();
        }
        self.grant_failed(node);
        self.stealing.skip(&mut self.ctx, node);
        self.end_leases(node);
        self.inherit();
    }

    /// Sends a peer its missing updates, subject to a rate limit. The updates may be far larger
    /// than the digest with which the peer asks for them.
    fn on_digest(
        &mut self,
        from: NodeId,
        term: u64,
        sealed: u64,
        banned: u16,
        known: &[(Initials, u64)],
    ) {
        let now = self.ctx.now;
        if self.ctx.directory.is_just_sent(now, &from) {
            // The member asks again from its group.
            return;
        }
        let gap = self.ctx.config.tuning.answer_gap;
        let peer = self.ctx.peers.get_mut(&from);
        if peer.is_some_and(|peer: &mut Peer| !peer.may_compare(now, gap)) {
            return;
        }
        self.send_heartbeat(from);
        let seals = self.seals_for(from, term, sealed);
        self.gossip.answer_digest(&mut self.ctx, &self.chunks, from, banned, known, seals);
        if self.ctx.is_author() && self.ctx.is_dispatched() && !self.ctx.is_fellow(&from) {
            // Without the author, the member must find the group that inherits the queue.
            self.groups.answer_look(&mut self.ctx, &self.chunks, from);
        }
    }

    /// Returns the seals (the author's notices of final outputs) that the member `from` lacks. They
    /// follow from the author's term and the number of sealed chunks that `from` knows. A fellow in
    /// the author's group lacks all seals; from the author, a member elsewhere lacks those of the
    /// chunks that it holds. A member of an earlier term always gets a seal, which tells the term.
    fn seals_for(&mut self, from: NodeId, term: u64, sealed: u64) -> Vec<Signed<Seal>> {
        let known_term = self.ctx.ledger.term();
        let is_behind = (term, sealed) < (known_term, self.ctx.ledger.sealed().len());
        if self.ctx.is_fellow(&from) {
            let lacks = term < known_term || (self.ctx.group == FIRST_GROUP && is_behind);
            return if lacks { self.all_seals() } else { Vec::new() };
        }
        if !self.ctx.is_author() {
            return Vec::new();
        }
        // A digest may overtake the record of a member that was taken for dead.
        let record = self.ctx.record_of(&from);
        let held = intervals::union(record.iter().flat_map(|record| [&record.held, &record.done]));
        let held = held.intersection(self.ctx.ledger.sealed());
        if held.is_empty() && term == known_term {
            Vec::new()
        } else {
            seals::sign(&self.ctx, &held)
        }
    }

    /// Exchanges state with a newly connected peer. This member sends its record to the author, or
    /// compares ledgers with another member.
    pub(super) fn on_up(&mut self, peer: NodeId) {
        self.ctx.meet(peer);
        let is_author = peer == self.ctx.config.author_node;
        if is_author {
            // The author may have been away, or may have lost what it knew.
            self.outbox.resend_all(self.ctx.now);
            self.chunks.forgive_failures();
            self.stealing.end_waiting(&mut self.ctx);
            self.stealing.retry(self.ctx.now);
        }
        if is_author && !self.ctx.is_author() {
            self.gossip.hello(&mut self.ctx, &self.chunks);
        } else if self.ctx.is_fellow(&peer) && !self.ctx.is_dispatched() {
            self.gossip.send_digest(&mut self.ctx, &self.chunks, peer);
        }
    }
}
