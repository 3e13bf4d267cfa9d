//! Handles results that reach the author's node: accepts outputs, retries failures, and ends the
//! job.

use essaim_jobs::{ChunkIndex, ChunkSet, FailureKind, FailureNote, Leaf, NodeId, Results, Signed};

use super::Member;
use crate::author::Author;
use crate::failures::Blame;
use crate::intervals;
use crate::io::{Notice, Output};
use crate::ledger::Rejection;
use crate::message::{Ban, Close, DISTRUSTED, Message, Reason, Seal};
use crate::replication;
use crate::verification::{Action, Sealed};

/// Number of untrusted nodes at which a chunk may fail before its failure is permanent. Used if the
/// author's own node runs nothing. If fewer are here, all of them.
const FAILURE_QUORUM: u32 = 7;
/// Fraction of a large job's members at which a chunk may fail before its failure is permanent, as
/// a divisor. It must exceed the fraction of the keys that one liar may have.
const FAILURE_QUORUM_DIVISOR: u32 = 4;

impl Member {
    pub(super) fn on_results(&mut self, from: NodeId, results: &Results) -> Result<(), Rejection> {
        let receipt = &results.receipt.body;
        if !self.ctx.is_author() || results.worker() != from {
            return Err(Rejection::Unasked);
        }
        if receipt.chunks.len() != results.leaves.len() as u64 {
            return Err(Rejection::Chunks);
        }
        // A member that has only kept results for another one does not name an engine.
        let is_own_run = !receipt.engine.is_empty();
        let unasked = self.unasked(from, &receipt.chunks, is_own_run);
        if unasked.len() == receipt.chunks.len() && !unasked.is_empty() {
            // Nothing in it can count, so its signature is of no interest.
            self.ctx.send(from, Message::Refused { chunks: unasked });
            return Err(Rejection::Unasked);
        }
        self.ctx.check_results(results)?;
        self.grant_used(from, &receipt.chunks);
        if self.is_balancing()
            && let Some(peer) = self.ctx.peers.get_mut(&from)
        {
            // The chunks may be sealed before a record shows them.
            peer.liveness.expect_progress(self.ctx.now);
        }
        let threads = self.ctx.peers.get(&from).map_or(1, |peer| peer.load.threads);
        if let Some(author) = &mut self.author {
            let asked = receipt.chunks.difference(&unasked);
            author.verification.answered(self.ctx.now, from, &asked, threads);
            author.upload.on_results(&self.ctx, author.holders.sent(&asked));
            let open = asked.difference(self.ctx.ledger.sealed());
            self.ctx.run_reports.add(from, receipt, &open);
        }
        for (chunk, leaf) in results.iter().filter(|(chunk, _)| !unasked.contains(*chunk)) {
            self.on_result(from, chunk, leaf, is_own_run);
            if self.ended {
                return Ok(());
            }
        }
        if self.is_banned(&from) {
            // A lie among the results has ended their count: others run the rest.
            self.end_answers(&receipt.chunks);
        }
        if let Some(author) = &mut self.author {
            author.verification.close(from);
        }
        self.follow_votes();
        let left = receipt.chunks.difference(self.ctx.ledger.sealed());
        self.remind(from, &receipt.chunks);
        if self.is_halting() {
            // The member keeps its failures, in case the author leaves again before the end.
            return Ok(());
        }
        let mut useless = unasked;
        if let Some(excluded) = self.ctx.exclusions.of(&from) {
            useless = intervals::union([&useless, excluded]);
        }
        let useless = left.intersection(&useless);
        let left = left.difference(&useless);
        if !useless.is_empty() {
            self.ctx.send(from, Message::Refused { chunks: useless });
        }
        if self.ctx.config.are_results_checked() && !left.is_empty() {
            self.ctx.send(from, Message::Counted { chunks: left });
        }
        Ok(())
    }

    /// Returns the chunks in `chunks` that were never assigned to the member `from`. Its results
    /// for them are to be ignored.
    fn unasked(&self, from: NodeId, chunks: &ChunkSet, is_own_run: bool) -> ChunkSet {
        let Some(author) = &self.author else { return ChunkSet::new() };
        if !self.ctx.config.are_results_checked() {
            return ChunkSet::new();
        }
        let open = chunks.difference(self.ctx.ledger.sealed());
        open.iter()
            .filter(|chunk| !author.verification.may_answer(&self.ctx, &from, *chunk, is_own_run))
            .collect()
    }

    /// Handles the result returned by one node for one chunk. The caller has checked its signature,
    /// and that the worker may answer.
    pub(super) fn on_result(
        &mut self,
        worker: NodeId,
        chunk: ChunkIndex,
        leaf: &Leaf,
        is_own_run: bool,
    ) {
        let is_too_late = worker != self.ctx.config.me && self.chunks.is_bound_to(chunk);
        if self.ended || self.is_final(chunk) || self.is_banned(&worker) || is_too_late {
            return;
        }
        let Some(author) = &mut self.author else { return };
        if let Leaf::Failed(note) = leaf {
            return self.on_failure(worker, chunk, note);
        }
        if self.ctx.exclusions.contains(&worker, chunk) {
            return;
        }
        author.verification.vote(&mut self.ctx, worker, chunk, leaf, is_own_run);
        if self.ctx.config.are_results_checked() {
            self.withdraw(worker, chunk);
        }
        self.follow_votes();
    }

    /// Cancels runs of a chunk that are no longer needed after a result has arrived. The chunk is
    /// taken back from this node's queue, and from members that were to run it in case `worker`
    /// would not.
    fn withdraw(&mut self, worker: NodeId, chunk: ChunkIndex) {
        if !self.chunks.is_urgent(chunk) {
            let (_, stop) = self.chunks.give_up(&ChunkSet::of(chunk));
            self.ctx.stop(stop);
        }
        let Some(author) = &mut self.author else { return };
        for node in author.verification.others_running(worker, chunk) {
            author.verification.end_lease(node, &ChunkSet::of(chunk));
            self.orders.entry(node).or_default().stop.add(chunk);
        }
    }

    /// Handles a failed chunk: another member retries it, or the failure becomes permanent.
    ///
    /// If results are checked, the word of one peer does not end a job: the chunk must fail at the
    /// author's own node. If that node runs nothing, several peers must agree.
    pub(super) fn on_failure(&mut self, worker: NodeId, chunk: ChunkIndex, note: &FailureNote) {
        if self.leaves_for_later(note) || self.take_home(worker, chunk, note) {
            return;
        } else if worker == self.ctx.config.me && note.deterministic {
            self.author.iter_mut().for_each(|author| author.verification.on_own_failure(chunk));
        } else if worker == self.ctx.config.me {
            self.cannot_check(chunk, note);
        }
        let is_new = |author: &&mut Author| !self.ended && !author.failures.is_at(chunk, &worker);
        let Some(author) = self.author.as_mut().filter(is_new) else {
            return;
        };
        // Whatever has ended such a run, it may have done a part of its work.
        let was_binding = worker == self.ctx.config.me && self.chunks.are_runs_binding;
        if !was_binding && author.failures.pardon(chunk, note) {
            return self.try_alone(worker, chunk, note);
        }
        let config = &self.ctx.config;
        let is_checked = config.are_results_checked();
        let is_own = worker == config.me;
        // The author's own run decides, whatever others say.
        let decides = is_checked && is_own && note.deterministic;
        if decides {
            author.verification.refute(&mut self.ctx, chunk);
        }
        let outvoted = author.verification.has_vote(chunk) && !decides;
        self.ctx.exclusions.add(worker, chunk);
        author.verification.failed(&mut self.ctx, chunk, worker, note.deterministic);
        author.failures.add(chunk, worker, note);
        if outvoted {
            if note.deterministic {
                author.verification.dispute(chunk);
            }
            return self.follow_votes();
        }
        let config = &self.ctx.config;
        // A member that has never heard of another one does not wait for any.
        let nobody =
            self.ctx.peers.is_empty() && !config.resume.again && !author.failures.expects_member;
        let may_decide = is_checked && !is_own && author.verification.can_decide(chunk);
        // Without a run of its own, the author needs many strangers to believe that a chunk fails.
        let is_doubtful =
            is_checked && !self.ctx.is_own(&worker) && !author.verification.is_judge();
        let is_last = !author.failures.may_be_retried(&self.ctx, &self.chunks, chunk);
        let hopeless = (note.deterministic || nobody) && !is_doubtful && is_last;
        let most = if is_doubtful {
            config
                .retries
                .max(FAILURE_QUORUM)
                .max(self.ctx.peers.len() as u32 / FAILURE_QUORUM_DIVISOR)
        } else {
            config.retries
        };
        // Strangers do not make a failure final that the author's node alone cannot repeat.
        let counts = |node: &NodeId| !is_checked || is_doubtful || self.ctx.is_own(node);
        // A copy is no retry: the first run may still succeed.
        let is_try = |node: &NodeId| counts(node) && !author.endgame.is_copy(node, chunk);
        let least = match (was_binding, is_last) {
            (true, _) => Blame::Machine,
            (false, true) => Blame::Either,
            (false, false) => Blame::Chunk,
        };
        let tries = author.failures.count(&self.ctx, chunk, least, is_try);
        let is_proved = is_own && note.deterministic && config.tuning.is_reproducible;
        let is_final = tries > most as usize || hopeless || is_proved;
        // Parts run sooner than a retry. A stranger's word counts only if nobody else could try.
        let is_divided =
            author.failures.is_free(note) && (!is_checked || self.ctx.is_own(&worker) || is_last);
        if (is_final || is_divided) && !may_decide {
            self.fail(chunk);
            return self.follow_votes();
        }
        self.ctx.notify(Notice::Failed { chunk, worker, note: note.clone(), retried: true });
        if is_own {
            self.disown(chunk);
        }
        if may_decide && self.chunks.has_room_for_urgent() {
            self.chunks.run_first(chunk);
        } else {
            self.reopen(chunk);
        }
        self.follow_votes();
    }

    /// Lets any member run a chunk again.
    pub(super) fn reopen(&mut self, chunk: ChunkIndex) {
        self.chunks.reopen(chunk);
        self.chunks.mark_fresh(self.ctx.now + self.ctx.config.tuning.fresh, chunk);
        self.gossip.lease_moved();
    }

    pub(super) fn on_collected(&mut self, chunk: ChunkIndex, worker: NodeId, safe: bool) {
        let chunks = self.ctx.config.chunks;
        if chunk.0 >= chunks {
            return;
        }
        let Some(author) = &mut self.author else { return };
        author.collecting.remove(&chunk);
        if author.failures.gives_up(chunk) {
            return self.on_written_off(chunk, worker, safe);
        }
        match author.verification.collected(&self.ctx, chunk, worker, safe) {
            None => {}
            Some(Ok(Sealed { worker, holders, provers })) => {
                for node in holders {
                    if !self.ctx.is_in_multicast(&node) && node != self.ctx.config.me {
                        author.seals.owe(node, &ChunkSet::of(chunk));
                    }
                }
                self.seal(chunk, Notice::Sealed { chunk, worker }, &provers);
            }
            Some(Err(gone)) => {
                let me = self.ctx.config.me;
                // Other members come first, but there may be none.
                let end = self.ctx.now + self.ctx.config.tuning.orphan_grace;
                for worker in gone.iter().copied().filter(|worker| *worker != me) {
                    self.ctx.exclusions.add_until(worker, chunk, end);
                    self.ctx.send(worker, Message::Refused { chunks: ChunkSet::of(chunk) });
                }
                if gone.contains(&me) {
                    // No other member may ever come, so the job must not just wait for one.
                    let message = "its output cannot be read back from this machine's disk";
                    let hint = "check the disk, and run the command again";
                    let note = FailureNote::new(FailureKind::Worker, message, hint);
                    self.on_failure(me, chunk, &note);
                }
            }
        }
        self.follow_votes();
    }

    /// True if the member is banned from the job. The author knows bans for which the ledger has no
    /// room.
    pub(super) fn is_banned(&self, node: &NodeId) -> bool {
        self.ctx.ledger.is_banned(node)
            || self.author.as_ref().is_some_and(|author| author.verification.is_banned(node))
    }

    /// True if no further run of the chunk is needed.
    pub(super) fn is_final(&self, chunk: ChunkIndex) -> bool {
        self.ctx.ledger.sealed().contains(chunk)
            || self.author.as_ref().is_some_and(|author| author.failures.gives_up(chunk))
    }

    /// Carries out the actions required by the results received so far.
    pub(super) fn follow_votes(&mut self) {
        while let Some(action) =
            self.author.as_mut().and_then(|author| author.verification.next_action(&mut self.ctx))
        {
            if self.ended {
                return;
            }
            match action {
                Action::Check(node, chunk) => {
                    self.ctx.decisions.of_chunk(
                        Some(node),
                        chunk,
                        "a chunk runs again at the peer: its result is checked",
                    );
                    self.orders.entry(node).or_default().run.add(chunk);
                }
                Action::Stop(node, chunk) => self.orders.entry(node).or_default().stop.add(chunk),
                Action::Decide(chunk) | Action::Reopen(chunk) if self.is_final(chunk) => {}
                Action::Decide(chunk) => {
                    self.ctx.decisions.of_chunk(
                        None,
                        chunk,
                        "a chunk runs again here: its result is checked",
                    );
                    self.chunks.run_first(chunk);
                }
                Action::Reopen(chunk) => {
                    self.ctx.decisions.of_chunk(
                        None,
                        chunk,
                        "a chunk is to run again: none of its results is left",
                    );
                    self.reopen(chunk);
                }
                Action::Keep(worker, chunk, leaf) => {
                    self.ctx.emit(Output::Keep { chunk, worker, leaf });
                }
                Action::Collect(worker, chunk, leaf) => self.collect(chunk, worker, leaf),
                Action::Outvoted(chunk, workers) => {
                    self.ctx.notify(Notice::Outvoted { chunk, workers });
                }
                Action::Ban(node) => self.ban(node),
                Action::Accuse(peer) => self.ctx.notify(Notice::Banned { peer }),
                Action::Disagree(chunk, workers) => self.disagree(chunk, workers),
                Action::Unconfirmed(chunk, worker) => self.refuse_unconfirmed(chunk, worker),
            }
        }
    }

    /// Schedules a notice to a member that its outputs are already final.
    fn remind(&mut self, worker: NodeId, chunks: &ChunkSet) {
        let known = chunks.intersection(self.ctx.ledger.sealed());
        if let Some(author) = self.author.as_mut()
            && !self.ctx.is_in_multicast(&worker)
        {
            author.seals.owe(worker, &known);
        }
    }

    /// Marks a chunk's output as final (seals the chunk), and ends the job after the last chunk.
    /// `provers` are the author's own nodes that have run the chunk and returned this output.
    fn seal(&mut self, chunk: ChunkIndex, notice: Notice, provers: &[NodeId]) {
        let chunks = ChunkSet::of(chunk);
        if self.ended {
            return;
        }
        let Some(author) = &mut self.author else { return };
        let sure = author.failures.sealed(chunk);
        author.verification.sealed(chunk);
        if self.ctx.config.is_open() {
            author.forget_step(chunk);
        } else {
            author.verification.seal_sample(chunk);
        }
        if !provers.is_empty() && self.ctx.config.tuning.is_reproducible {
            // The chunk does not fail everywhere. A native program may fail on one machine alone.
            author.verification.strike_all(&mut self.ctx, chunk, &sure, provers);
        }
        author.seals.add(&chunks);
        self.ctx.run_reports.sealed(chunk);
        self.ctx.ledger.seal(&chunks);
        self.drop_sealed(&chunks);
        self.ctx.notify(notice);
        self.close_if_done();
    }

    /// Ends the job if this is the author's member, and the output of every chunk is final.
    pub(super) fn close_if_done(&mut self) {
        let is_whole = self.author.as_ref().is_some_and(|author| !author.may_grow);
        if is_whole && self.ctx.ledger.sealed().len() == u64::from(self.ctx.config.chunks) {
            self.close(Reason::Done);
        }
    }

    /// Drops this node's own result for a chunk, so that other members can run the chunk.
    fn disown(&mut self, chunk: ChunkIndex) {
        let chunks = ChunkSet::of(chunk);
        self.outbox.forget(&chunks);
        self.chunks.exclude(chunk);
    }

    /// Returns the signed seals (notices of final outputs) for all finished chunks. The author
    /// signs them anew; other members return them as received.
    pub(super) fn all_seals(&mut self) -> Vec<Signed<Seal>> {
        match &mut self.author {
            Some(author) => author.seals.all(&self.ctx),
            None => self.ctx.ledger.seals().to_vec(),
        }
    }

    /// Ends the job for all members. Only the author can do so.
    pub(super) fn close(&mut self, reason: Reason) {
        if self.ended {
            return;
        }
        if reason == Reason::Done {
            self.all_seals().into_iter().for_each(|seal| self.ctx.multicast(&Message::Seal(seal)));
        }
        let close = Close { job: self.ctx.config.job, reason };
        let Some(close) = self.ctx.sign_as_author(close) else { return };
        self.ctx.emit(Output::Gossip(Message::Close(close.clone())));
        // Gossip may be lost or late, and nobody may be here to repeat it.
        let alive = self.ctx.peers.iter().filter(|(_, peer)| peer.alive());
        let alive: Vec<NodeId> = alive.map(|(node, _)| *node).collect();
        alive.into_iter().for_each(|node| self.ctx.send(node, Message::Close(close.clone())));
        self.end(reason, Some(close));
    }

    /// Ends the job because of a failure at `worker` that no other run can mend. An open job loses only the chunk.
    pub(super) fn fail_job(&mut self, chunk: ChunkIndex, worker: NodeId, note: FailureNote) {
        if self.ctx.config.is_open() {
            return self.give_up(chunk, worker, note);
        }
        self.ctx.notify(Notice::Failed { chunk, worker, note, retried: false });
        self.close(Reason::Failed);
    }

    /// Handles chunks that have failed at every member and have waited too long for a new one.
    pub(super) fn look_after_failures(&mut self) {
        let Some(author) = &mut self.author else { return };
        let is_checked = self.ctx.config.are_results_checked();
        let me = self.ctx.config.me;
        // Failed chunks may also wait because members are busy with one another's failures.
        let is_rest = self.chunks.queued() as usize <= author.failures.len()
            && author.verification.leased().all(|(_, chunks)| chunks.is_empty());
        let is_wanted = |chunk: ChunkIndex| {
            !is_checked
                || author.verification.is_judge()
                || !is_rest
                || author.verification.has_vote(chunk)
                || !author.verification.others_running(me, chunk).is_empty()
        };
        // Strangers do not end a job while the author's node can still run the chunk itself.
        let is_judged = is_checked && author.verification.is_judge();
        let is_silent = |node: &NodeId| author.verification.is_silent(node);
        let hopeless =
            author.failures.find_hopeless(&self.ctx, &self.chunks, is_judged, is_wanted, is_silent);
        for chunk in hopeless {
            if self.author.as_ref().is_some_and(|author| author.verification.has_vote(chunk)) {
                // Its result is still being checked.
                continue;
            }
            self.fail(chunk);
            if self.ended {
                return;
            }
        }
    }

    /// Handles the permanent failure of a chunk. The job goes on without its output, or fails too.
    pub(super) fn fail(&mut self, chunk: ChunkIndex) {
        let Some(author) = &mut self.author else { return };
        let Some((worker, note)) = author.failures.last(chunk) else { return };
        if author.verification.is_decided(chunk) {
            // Enough others agree on the output.
            return;
        }
        if author.failures.bears_one_more(&self.ctx) || author.failures.is_free(&note) {
            return self.give_up(chunk, worker, note);
        }
        self.halt(Notice::Failed { chunk, worker, note, retried: false });
    }

    /// Ends the job, because only the word of a stranger stands for a chunk's output.
    fn refuse_unconfirmed(&mut self, chunk: ChunkIndex, worker: NodeId) {
        if self.ended {
            return;
        }
        let message = "no other machine can check this stranger's result, so it is not accepted";
        let hint = "with --cpus 1, this machine checks; --copies 2 waits for a second machine; \
                    --trust own believes all results unchecked";
        self.fail_job(chunk, worker, FailureNote::new(FailureKind::Worker, message, hint));
    }

    /// Handles disagreement between members about a chunk's output.
    fn disagree(&mut self, chunk: ChunkIndex, workers: Vec<NodeId>) {
        let last = workers.last().copied();
        self.ctx.notify(Notice::Disagreement { chunk, workers });
        let bears =
            self.author.as_ref().is_some_and(|author| author.failures.bears_one_more(&self.ctx));
        match last {
            Some(worker) if bears => {
                let message = "no two machines agree on its output";
                let note = FailureNote::new(FailureKind::Disagreement, message, "");
                self.give_up(chunk, worker, note);
            }
            _ => self.close(Reason::Failed),
        }
    }

    pub(super) fn give_up(&mut self, chunk: ChunkIndex, worker: NodeId, note: FailureNote) {
        let Some(author) = &mut self.author else { return };
        author.held_back.remove(&chunk);
        author.verification.give_up(chunk);
        author.failures.give_up(chunk, worker, &note);
        self.write_off(chunk, worker, note);
    }

    /// Stores the failure of a chunk in place of its output.
    fn write_off(&mut self, chunk: ChunkIndex, worker: NodeId, note: FailureNote) {
        self.collect(chunk, worker, Leaf::Failed(note));
    }

    /// Marks a failed chunk as final (seals it) once its failure is stored. If storing went wrong,
    /// tries again.
    fn on_written_off(&mut self, chunk: ChunkIndex, worker: NodeId, safe: bool) {
        let failures = self.author.as_ref().map(|author| &author.failures);
        let Some(note) = failures.and_then(|failures| failures.written_off(chunk, worker)) else {
            return;
        };
        if safe {
            self.seal(chunk, Notice::GivenUp { chunk, worker, note }, &[]);
        } else {
            self.write_off(chunk, worker, note);
        }
    }

    /// Bans members that returned wrong results in other jobs. Others learn of the first
    /// [`DISTRUSTED`] only; the author's own verification knows them all.
    pub(super) fn ban_known(&mut self) {
        let known = std::mem::take(&mut self.ctx.config.distrusted);
        let me = self.ctx.config.me;
        for node in known.into_iter().filter(|node| *node != me).take(DISTRUSTED) {
            self.announce_ban(node);
        }
    }

    /// Announces to all members that `node` is banned. Returns false if it was banned before, or
    /// this is not the author.
    fn announce_ban(&mut self, node: NodeId) -> bool {
        let ban = Ban { job: self.ctx.config.job, node };
        let Some(ban) = self.ctx.sign_as_author(ban) else { return false };
        let is_news = self.ctx.ledger.merge_ban(&ban) == Ok(true);
        if is_news {
            self.ctx.emit(Output::Gossip(Message::Ban(ban)));
        }
        is_news
    }

    /// Bans `node` from the job, so that its results and leases no longer count.
    fn ban(&mut self, node: NodeId) {
        // The author's member does not listen to it, even if the ledger has no room for the ban.
        self.announce_ban(node);
        if let Some(author) = &mut self.author {
            author.failures.drop_reports(&node);
        }
        self.expel(node);
    }

    /// Handles another member's request to keep its results while the author is away.
    pub(super) fn on_deposit(&mut self, from: NodeId, results: &Results) -> Result<(), Rejection> {
        if self.ctx.is_author() {
            return self.on_results(from, results);
        }
        let fellow = self.ctx.is_fellow(&from);
        if results.worker() != from || self.ctx.is_supervised() || !fellow {
            return Err(Rejection::Unasked);
        }
        self.ctx.check_results(results)?;
        self.outbox.expect(&results.receipt.body);
        replication::keep(&mut self.ctx, &self.chunks, results);
        Ok(())
    }

    /// Adds another member's stored result to the results kept for the author.
    pub(super) fn on_kept(&mut self, chunk: ChunkIndex, leaf: Leaf) {
        if chunk.0 >= self.ctx.config.chunks {
            return;
        }
        if self.ctx.ledger.sealed().contains(chunk) {
            self.ctx.emit(Output::Release(ChunkSet::of(chunk)));
        } else if self.ctx.is_author() {
            // The copy is at hand once the result is believed.
        } else if self.chunks.finished(chunk, false) {
            self.outbox.add_foreign(chunk, leaf);
            // The member that gave the result is to know. Copies arrive one by one.
            self.gossip.lease_moved();
        }
    }

    /// Drops chunks that the author has taken back, and results that the author has refused.
    pub(super) fn on_refused(&mut self, from: NodeId, chunks: &ChunkSet) -> Result<(), Rejection> {
        if from != self.ctx.config.author_node {
            return Err(Rejection::Unasked);
        }
        let (_, stop) = self.chunks.give_up(chunks);
        self.ctx.stop(stop);
        let refused = self.chunks.drop_refused(chunks);
        self.outbox.forget(&refused);
        self.gossip.lease_moved();
        Ok(())
    }
}
