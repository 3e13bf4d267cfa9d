//! Changes of a member's [`Mode`], and the heartbeats by which the author's node announces it.

use std::collections::BTreeMap;

use essaim_jobs::{ChunkSet, NodeId};

use super::Member;
use crate::directory::FIRST_GROUP;
use crate::intervals;
use crate::ledger::Rejection;
use crate::message::{Heartbeat, Message};
use crate::mode::{self, Following, Mode};

impl Member {
    /// Changes the mode if that is due. No other place does.
    pub(super) fn follow_mode(&mut self) {
        let next = self.next_mode();
        match (std::mem::replace(&mut self.ctx.mode, next), next) {
            (before, next) if before == next => {}
            (_, Mode::Dispatched) => self.begin_dispatch(),
            (Mode::Dispatched, _) => self.end_dispatch(),
            _ => self.end_meeting(),
        }
        let was_supervised = std::mem::replace(&mut self.supervised, self.ctx.is_supervised());
        if self.supervised && !was_supervised && !self.ctx.is_author() {
            // Others may have the same chunks. The author finds those that nobody holds.
            let (dropped, stop) = self.chunks.give_up(&self.chunks.unstarted());
            self.ctx.stop(stop);
            self.gossip.lease_moved();
            if !dropped.is_empty() {
                self.report();
            }
        }
    }

    fn next_mode(&self) -> Mode {
        let ctx = &self.ctx;
        let tuning = &ctx.config.tuning;
        if ctx.is_author() {
            // The author never returns to dispatching, so that members that come and go cause no further changes.
            let is_crowded = ctx.is_dispatched()
                && ctx.peers.len() > tuning.dispatched
                && ctx.peers.values().filter(|peer| peer.alive()).count() > tuning.dispatched;
            return if is_crowded { Mode::Gossiping } else { ctx.mode };
        }
        if self.following.is_dispatched(ctx.now, tuning) && ctx.is_alive(&ctx.config.author_node) {
            return Mode::Dispatched;
        }
        match ctx.mode {
            Mode::Dispatched => Mode::Meeting { since: ctx.now },
            Mode::Meeting { since } => {
                let mut fellows = ctx.peers.iter().filter(|(node, _)| ctx.is_fellow(node));
                let have_reported =
                    fellows.all(|(_, peer)| !peer.alive() || peer.reported_at >= since);
                // Members that have joined since the last heartbeat are unknown here. Without copies, they are waited for.
                let is_over =
                    have_reported && tuning.has_copies() || ctx.now >= since + tuning.silence.end;
                if is_over { Mode::Gossiping } else { ctx.mode }
            }
            Mode::Gossiping => Mode::Gossiping,
        }
    }

    fn begin_dispatch(&mut self) {
        let author = self.ctx.config.author_node;
        self.ctx
            .decisions
            .of_peer(author, "members talk to the author alone: it hands out all work");
        self.detector.begin_anew(&mut self.ctx);
        // The author may never have missed a fellow that this member has taken for dead.
        if self.ctx.ledger.buried().next().is_some() {
            self.following.forget_fellows();
        }
    }

    fn end_dispatch(&mut self) {
        let author = self.ctx.config.author_node;
        let text = match self.ctx.is_author() || self.ctx.is_alive(&author) {
            true => "members talk to one another: they are too many for the author",
            false => "members talk to one another: the author is gone",
        };
        self.ctx.decisions.of_peer(author, text);
        if self.ctx.is_author() {
            if !self.ctx.is_supervised() {
                self.waiting.clear();
            }
            self.send_heartbeats();
        } else {
            self.following = Following::default();
            self.detector.begin_anew(&mut self.ctx);
            self.stealing.retry(self.ctx.now);
        }
        self.gossip.lease_taken();
    }

    fn end_meeting(&mut self) {
        // The second heir waits for the first one from now on.
        let now = self.ctx.now;
        for peer in self.ctx.peers.values_mut().filter(|peer| peer.liveness.dead_since().is_some())
        {
            peer.liveness.die(now);
        }
        self.inherit();
    }

    /// Sends this member's record to the author at once.
    pub(super) fn report(&mut self) {
        let author = self.ctx.config.author_node;
        self.gossip.introduce(&mut self.ctx, &self.chunks, author);
    }

    /// Sends the author's heartbeat to all living members if it is due.
    pub(super) fn beat(&mut self) {
        let Some(author) = &mut self.author else { return };
        if self.ctx.is_dispatched() && self.ctx.now >= author.heartbeat_at {
            author.heartbeat_at = self.ctx.now + self.ctx.config.tuning.author_heartbeat;
            self.send_heartbeats();
        }
    }

    fn send_heartbeats(&mut self) {
        let mut groups = BTreeMap::<u64, Vec<NodeId>>::new();
        for (node, _) in self.ctx.peers.iter().filter(|(_, peer)| peer.alive()) {
            groups.entry(self.group_of(node)).or_default().push(*node);
        }
        for (group, members) in groups {
            let heartbeat = Message::Heartbeat(self.heartbeat(group));
            members.into_iter().for_each(|node| self.ctx.send(node, heartbeat.clone()));
        }
    }

    /// Sends the author's heartbeat to one member, ahead of anything that names other members.
    pub(super) fn send_heartbeat(&mut self, to: NodeId) {
        if self.ctx.is_author() {
            let heartbeat = self.heartbeat(self.group_of(&to));
            self.ctx.send(to, Message::Heartbeat(heartbeat));
        }
    }

    /// Tells the former members of a job without copies that the author is back. Each of them counts as alive until the
    /// failure detector gives it up, and no chunk is an orphan before its report.
    pub(super) fn call_former_members(&mut self) {
        let members = std::mem::take(&mut self.ctx.config.resume.members);
        if self.ctx.config.tuning.has_copies() {
            return;
        }
        for node in members {
            if self.ctx.learn(node) {
                self.send_heartbeat(node);
            }
        }
    }

    fn group_of(&self, node: &NodeId) -> u64 {
        self.ctx.record_of(node).map_or(FIRST_GROUP, |record| record.group)
    }

    fn heartbeat(&mut self, group: u64) -> Heartbeat {
        let is_dispatching = self.ctx.is_dispatched();
        if !is_dispatching {
            let record = self.gossip.record(&self.ctx, &self.chunks);
            return Heartbeat { record, seals: Vec::new(), fellows: 0, is_dispatching };
        }
        let members: Vec<NodeId> = match group {
            FIRST_GROUP => self.ctx.ledger.records().keys().copied().collect(),
            _ => self.ctx.directory.records_of(group).map(|(node, _)| *node).collect(),
        };
        let fellows = mode::checksum(&members);
        let estate = self.estate(group, &members);
        let record = self.gossip.sign_estate(&self.ctx, &self.chunks, group, &estate);
        let seals = self.author.as_mut().and_then(|author| author.seals.all_if_small(&self.ctx));
        Heartbeat { record, seals: seals.unwrap_or_default(), fellows, is_dispatching }
    }

    /// Returns the chunks that `group` must see done if the author vanishes: those of its `members`. The first group
    /// also gets all that no other group has. The members may vanish with the author, and do not know each other's chunks.
    fn estate(&self, group: u64, members: &[NodeId]) -> ChunkSet {
        let chunks_of = |node: &NodeId| {
            let leased =
                self.author.as_ref().and_then(|author| author.verification.leased_to(node));
            leased.into_iter().chain(self.ctx.record_of(node).map(|record| &record.held))
        };
        let chunks = if group == FIRST_GROUP {
            let elsewhere =
                intervals::union(self.ctx.directory.records().keys().flat_map(chunks_of));
            ChunkSet::from(0..self.ctx.config.chunks).difference(&elsewhere)
        } else {
            intervals::union(members.iter().flat_map(chunks_of))
        };
        chunks.difference(self.ctx.ledger.sealed())
    }

    /// Records that the author has answered a digest. The records in the answer must be merged first.
    pub(super) fn on_author_answer(&mut self) {
        let config = &self.ctx.config;
        let others = self.ctx.ledger.records().keys().filter(|node| **node != config.author_node);
        self.following.on_answer(mode::checksum(others.chain([&config.me])));
    }

    pub(super) fn on_heartbeat(
        &mut self,
        from: NodeId,
        heartbeat: &Heartbeat,
    ) -> Result<(), Rejection> {
        if from != self.ctx.config.author_node || heartbeat.record.signer != from.0 {
            return Err(Rejection::Unasked);
        }
        if !self.following.on_heartbeat(self.ctx.now, heartbeat) {
            return Ok(());
        }
        if let Some(author) = self.ctx.peers.get_mut(&from) {
            // The author may have taken back chunks that fellows held while its heartbeat was late.
            author.inherited.clear();
        }
        self.follow_mode();
        heartbeat.seals.iter().try_for_each(|seal| self.on_seal(seal))?;
        self.on_record(from, &heartbeat.record)?;
        let names_nobody = heartbeat.is_dispatching && heartbeat.fellows == mode::checksum([]);
        if names_nobody && !self.ctx.config.tuning.has_copies() {
            // The author calls its former members. Its node may have connected first, and dropped what this member sent then.
            self.on_up(from);
        }
        Ok(())
    }
}
