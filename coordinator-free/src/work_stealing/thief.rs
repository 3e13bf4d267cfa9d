//! Work stealing at the thief, the member that requests chunks from another one (the victim). The
//! thief chooses the time and the victim of each request, and handles the answers.

use std::time::Duration;

use essaim_jobs::NodeId;

use super::{Asking, WorkStealing};
use crate::chunks::Chunks;
use crate::context::Context;
use crate::groups::Groups;
use crate::intervals;
use crate::ledger::Rejection;
use crate::load::UNKNOWN_MICROS;
use crate::message::{Load, Message};
use crate::peer::Peer;

/// Number of times that the pause after a refusal of the author doubles.
const MOST_DOUBLINGS: u32 = 2;
/// The same number for an author that has no chunks left. It serves waiting members by itself.
const WAITING_DOUBLINGS: u32 = 5;
/// Number of times that the timeout doubles if the author does not answer. A busy author gets fewer requests.
const TIMEOUT_DOUBLINGS: u32 = 4;
/// Maximum number of round trips by which a member requests work early. Longer chunks lose little by one.
const RESERVE_TRIPS: u32 = 20;

impl WorkStealing {
    /// Returns the time at which the current request for work expires or the next one is due.
    pub(crate) fn deadline(&self, ctx: &Context, chunks: &Chunks) -> Option<Duration> {
        match self.asking {
            Some(asking) => Some(asking.since + self.timeout(ctx)),
            None => self.hungry_at(ctx, chunks).map(|at| at.max(self.next_request(ctx))),
        }
    }

    fn timeout(&self, ctx: &Context) -> Duration {
        let most = if ctx.is_dispatched() { TIMEOUT_DOUBLINGS } else { 1 };
        self.patience(ctx) * (1 << self.timeouts.min(most))
    }

    /// Returns the earliest time of this member's next request for work.
    fn next_request(&self, ctx: &Context) -> Duration {
        match ctx.peers.get(&ctx.config.author_node) {
            Some(author) if ctx.is_supervised() => author.requests.skip_until.max(self.next),
            _ => self.next,
        }
    }

    /// Allows an immediate request for work, because another member may have chunks to give.
    pub(crate) fn retry(&mut self, now: Duration) {
        self.idle = 0;
        self.next = self.next.min(now);
    }

    /// Allows a request for work after a short pause. News of other groups come again and again, so
    /// there is no hurry.
    pub(crate) fn retry_soon(&mut self, ctx: &Context) {
        self.next = self.next.min(ctx.now + ctx.config.tuning.idle_gap);
    }

    /// True if this member will run out of chunks before it could begin new ones.
    pub(crate) fn is_hungry(&self, ctx: &Context, chunks: &Chunks) -> bool {
        self.hungry_at(ctx, chunks).is_some_and(|at| at <= ctx.now)
    }

    /// Returns the time at which this member should request work, if that can be foreseen. A member
    /// that asks long before gets chunks that another could have begun sooner.
    fn hungry_at(&self, ctx: &Context, chunks: &Chunks) -> Option<Duration> {
        let has_victim = !(ctx.is_author() && ctx.is_supervised());
        if !has_victim || chunks.is_leaving() || chunks.threads() == 0 {
            return None;
        }
        if ctx.config.has_unchecked_steps() {
            // Any step may end at once, so another one waits behind each that has its inputs.
            let is_short =
                chunks.startable() < chunks.threads().into() || chunks.own_time() < self.round_trip;
            return (is_short && chunks.arriving() == 0).then_some(ctx.now);
        }
        // The first input must arrive, too. On a slow line, more inputs would only wait longer.
        let ahead = self.round_trip.mul_f64(1.5) + chunks.fetch_time().min(3 * self.round_trip);
        let ahead = ahead + self.reserve(ctx, chunks);
        if chunks.own_time() >= ahead {
            return None;
        }
        let free_at = chunks.free_at(ctx.now).unwrap_or(ctx.now);
        Some(if free_at < ctx.now + ahead { ctx.now } else { free_at - ahead })
    }

    /// Returns the further time by which this member requests work early, because its running chunk
    /// may end sooner than most. Small shares make requests frequent, and each late one costs a round
    /// trip. An author that checks no results requests the chunk back if another member is idle.
    fn reserve(&self, ctx: &Context, chunks: &Chunks) -> Duration {
        if !ctx.is_following() || ctx.config.are_results_checked() {
            return Duration::ZERO;
        }
        let chunk = Duration::from_micros(chunks.chunk_micros().into());
        (chunk / u32::from(chunks.threads().max(1))).min(self.round_trip * RESERVE_TRIPS)
    }

    /// Requests work from another member, if a request is due.
    pub(crate) fn ask(&mut self, ctx: &mut Context, chunks: &Chunks, groups: &mut Groups) {
        let is_early = ctx.now < self.next_request(ctx);
        if self.asking.is_some() || is_early || !self.is_hungry(ctx, chunks) {
            return;
        }
        let Some((victim, race)) = self.choose_victim(ctx, chunks, groups) else {
            self.next = ctx.now + ctx.config.tuning.idle_gap * (1 << self.idle.min(3));
            self.idle += 1;
            return;
        };
        self.send_request(ctx, chunks, victim, race);
    }

    fn send_request(&mut self, ctx: &mut Context, chunks: &Chunks, victim: NodeId, race: bool) {
        let ask = self.send_split(ctx, victim, chunks.load(), false);
        self.asking = Some(Asking { victim, ask, since: ctx.now, race });
    }

    /// Requests waiting chunks back from a member, for an idle one with the given `load`. That is
    /// this member if `is_for_here`. The author's member can have many such requests open.
    pub(crate) fn recall(
        &mut self,
        ctx: &mut Context,
        from: NodeId,
        load: Load,
        is_for_here: bool,
    ) {
        self.send_split(ctx, from, load, !is_for_here);
        let until = ctx.now + ctx.config.tuning.silence.start;
        if let Some(peer) = ctx.peers.get_mut(&from) {
            peer.requests.skip_until = until;
        }
    }

    /// True if this member still expects an answer to its [`WorkStealing::recall`] from `node`.
    pub(crate) fn is_recalling(&self, ctx: &Context, node: &NodeId) -> bool {
        let sent = ctx.peers.get(node).and_then(|peer| peer.requests.sent);
        sent.is_some_and(|(_, at)| ctx.now < at + self.patience(ctx))
    }

    /// Sends a request for work, and returns its identifier.
    fn send_split(
        &mut self,
        ctx: &mut Context,
        to: NodeId,
        load: Load,
        is_for_another: bool,
    ) -> u64 {
        self.ask += 1;
        let ask = self.ask;
        let mut taken = None;
        if let Some(peer) = ctx.peers.get_mut(&to) {
            peer.requests.sent = Some((ask, ctx.now));
            peer.requests.is_for_another = is_for_another;
            taken = peer.requests.taken;
        }
        ctx.send(to, Message::Split { ask, taken, load });
        ask
    }

    /// Balances the load between groups long before one of them runs out of chunks. All members of
    /// a group end together, so the group would run dry as a whole. Of two random members elsewhere
    /// the one with more left is asked (power of two choices), the likelier the more it has.
    pub(crate) fn even_out(&mut self, ctx: &mut Context, chunks: &Chunks, groups: &Groups) {
        let mine = chunks.own_time();
        if ctx.is_supervised()
            || chunks.is_leaving()
            || chunks.threads() == 0
            || self.asking.is_some()
            || mine == Duration::MAX
        {
            return;
        }
        let there = groups.contacts().left(ctx.now);
        let there: Vec<_> = there.into_iter().filter(|(_, left)| !left.is_zero()).collect();
        if there.is_empty() {
            return;
        }
        let mut any = || there[(ctx.chance() * there.len() as f64) as usize];
        let one = any();
        let two = any();
        let (victim, left) = if one.1 > two.1 { one } else { two };
        let mine = mine.as_secs_f64();
        let left = left.as_secs_f64();
        let worth = (4.0 * self.round_trip.as_secs_f64()).max(0.1);
        if left > 1.1 * mine + worth
            && ctx.chance() < (left - mine) / mine.max(worth)
            && ctx.learn(victim)
        {
            self.send_request(ctx, chunks, victim, false);
        }
    }

    /// Chooses a member to ask for work, usually the one with the most chunks left. If nobody has
    /// queued chunks, returns a member with stragglers, and true.
    fn choose_victim(
        &self,
        ctx: &mut Context,
        chunks: &Chunks,
        groups: &mut Groups,
    ) -> Option<(NodeId, bool)> {
        if ctx.is_supervised() {
            let author = ctx.config.author_node;
            return ctx.peers.contains_key(&author).then_some((author, false));
        }
        let mine = chunks.load();
        let least = (self.round_trip + chunks.own_time()).as_secs_f64();
        let idle = chunks.has_idle_thread();
        let mut best = None::<(f64, NodeId)>;
        let mut race = None::<(f64, NodeId)>;
        for (node, load, queued) in candidates(ctx, chunks) {
            let luck = 0.5 + 0.5 * ctx.chance();
            let micros =
                [load.chunk_micros, mine.chunk_micros, UNKNOWN_MICROS].into_iter().find(|m| *m > 0);
            let micros = f64::from(micros.unwrap_or(UNKNOWN_MICROS));
            if queued > 0 {
                let endless = load.threads == 0 || load.blocked > 0;
                let left = f64::from(queued) * micros * 1e-6 / f64::from(load.threads.max(1));
                let score = if endless { 1e18 } else { left };
                if score > least && best.is_none_or(|(most, _)| score * luck > most) {
                    best = Some((score * luck, node));
                }
            } else if idle && load.running > 0 && race.is_none_or(|(most, _)| micros * luck > most)
            {
                race = Some((micros * luck, node));
            }
        }
        if best.is_none() {
            // No fellow has anything: a member of another group may.
            groups.look_soon();
            for (node, left) in groups.contacts().left(ctx.now) {
                let asked_lately = ctx
                    .peers
                    .get(&node)
                    .is_some_and(|peer| peer.requests.skip_until > ctx.now || !peer.alive());
                let luck = 0.5 + 0.5 * ctx.chance();
                let score = left.as_secs_f64();
                if !asked_lately
                    && !is_retrying(ctx, chunks, &node)
                    && score > least
                    && best.is_none_or(|(most, _)| score * luck > most)
                {
                    best = Some((score * luck, node));
                }
            }
            if let Some((_, node)) = best {
                ctx.learn(node);
            }
        }
        let best = best.map(|(_, node)| node).or_else(|| unheard_author(ctx));
        best.map(|node| (node, false)).or(race.map(|(_, node)| (node, true)))
    }

    /// Gives up a request for work that was not answered in time.
    pub(crate) fn expire(&mut self, ctx: &mut Context, groups: &mut Groups) {
        let Some(asking) = self.asking else { return };
        if ctx.now >= asking.since + self.timeout(ctx) {
            self.asking = None;
            self.timeouts += 1;
            self.skip(ctx, asking.victim);
            groups.contacts_mut().forget(&asking.victim);
        }
    }

    /// Stops sending requests for work to `victim` for a while.
    pub(crate) fn skip(&mut self, ctx: &mut Context, victim: NodeId) {
        let until = ctx.now + ctx.config.tuning.skip;
        if let Some(peer) = ctx.peers.get_mut(&victim) {
            peer.requests.skip_until = until;
        }
        if self.asking.is_some_and(|asking| asking.victim == victim) {
            self.asking = None;
        }
    }

    /// Accepts an answer to the request for work `ask`, even if it is late. Closes the request, and
    /// measures the round trip.
    ///
    /// # Errors
    /// Returns a rejection if `from` was not asked.
    pub(crate) fn on_answer(
        &mut self,
        ctx: &mut Context,
        from: NodeId,
        ask: u64,
    ) -> Result<(), Rejection> {
        let now = ctx.now;
        let range = &ctx.config.tuning.rtt_range;
        let peer = ctx.peers.get_mut(&from).ok_or(Rejection::Unasked)?;
        let sent = &mut peer.requests.sent;
        let (_, at) = sent.take_if(|(sent, _)| *sent == ask).ok_or(Rejection::Unasked)?;
        let sample = now.saturating_sub(at);
        self.round_trip = (self.round_trip * 3 / 4 + sample / 4).clamp(range.start, range.end);
        self.timeouts = 0;
        if let Some(asking) = self.asking.take_if(|asking| asking.ask == ask) {
            // Only idle members race, so there is no hurry to disturb the next one.
            let gap = if asking.race { ctx.config.tuning.idle_gap } else { Duration::ZERO };
            self.next = now + gap;
        }
        Ok(())
    }

    /// Records that this member has accepted the chunks granted by `from` for the request `ask`.
    pub(crate) fn note_grant(&mut self, ctx: &mut Context, from: NodeId, ask: u64, chunks: u64) {
        if let Some(peer) = ctx.peers.get_mut(&from) {
            peer.requests.take(ask);
            if ctx.config.author_key.is_some() {
                // The request may have been a recall.
                peer.requests.allow();
            }
            peer.load.queued = peer.load.queued.saturating_sub(chunks as u32);
        }
        self.idle = 0;
    }

    /// Records that the member `from` has no chunks to give. Other groups have many members, so
    /// they are asked one after the other. An author that keeps its chunks for its own threads, or
    /// that hands out all work and has none left, is asked less and less often.
    pub(crate) fn note_nothing(&mut self, ctx: &mut Context, chunks: &Chunks, from: NodeId) {
        if !ctx.is_fellow(&from) {
            self.next = self.next.max(ctx.now + ctx.config.tuning.idle_gap);
        }
        self.skip(ctx, from);
        if from != ctx.config.author_node {
            return;
        }
        let is_following = ctx.is_following();
        let Context { peers, config, now, .. } = ctx;
        let Some(author) = peers.get_mut(&from) else { return };
        let requests = &mut author.requests;
        let doublings = match author.load {
            Load { queued: 0, .. } if is_following && !chunks.has_idle_thread() => {
                WAITING_DOUBLINGS
            }
            Load { queued: 0, .. } if is_following => requests.refusals.min(WAITING_DOUBLINGS),
            Load { queued: 1.., threads: 1.., .. } => requests.refusals.min(MOST_DOUBLINGS),
            _ => return,
        };
        requests.skip_until = *now + config.tuning.skip * (1 << doublings);
        requests.refusals = requests.refusals.saturating_add(1);
    }

    /// Lets this member ask the author again at once, if the author had no chunks left. The member
    /// has a further idle thread, or the author may have forgotten that it waits.
    pub(crate) fn end_waiting(&self, ctx: &mut Context) {
        let is_following = ctx.is_following();
        let author = ctx.peers.get_mut(&ctx.config.author_node);
        if let Some(author) = author.filter(|author| is_following && author.load.queued == 0) {
            author.requests.allow();
            author.requests.refusals = 0;
        }
    }
}

/// Returns the author's node if it needs this member and is connected, and no record has arrived yet. To wait for its
/// record would cost a round trip.
fn unheard_author(ctx: &Context) -> Option<NodeId> {
    let node = ctx.config.author_node;
    let Peer { requests, liveness, .. } = ctx.peers.get(&node)?;
    let is_connected = liveness.is_met() && !liveness.is_down();
    let is_unasked = requests.sent.is_none() && requests.skip_until.is_zero();
    let is_first = is_unasked && ctx.ledger.records().is_empty();
    (ctx.config.tuning.is_needed && is_connected && is_first).then_some(node)
}

/// True if this member's latest request to `node` was for its own threads.
pub(crate) fn is_for_here(ctx: &Context, node: &NodeId) -> bool {
    ctx.peers.get(node).is_some_and(|peer| !peer.requests.is_for_another)
}

/// True if `node` holds a chunk that has failed at this member, and can spare no other. The node
/// does not know of the failure. It would return the chunk each time before the retry has started.
fn is_retrying(ctx: &Context, own: &Chunks, node: &NodeId) -> bool {
    let Some(record) = ctx.record_of(node) else { return false };
    if own.failed().is_empty() {
        return false;
    }
    let open = record.held.difference(&record.done).difference(ctx.ledger.sealed());
    let Load { threads, queued, running, .. } = record.load;
    let is_starting_all = queued > 0 && queued.saturating_add(running) <= u32::from(threads);
    intervals::meet(&open, own.failed())
        && (is_starting_all || open.difference(own.failed()).is_empty())
}

/// Returns the members of this group that may be asked for work, with their workloads. The last
/// value is the estimated number of queued chunks.
fn candidates(ctx: &Context, chunks: &Chunks) -> Vec<(NodeId, Load, u32)> {
    let may = |(node, peer): &(&NodeId, &Peer)| {
        peer.holds()
            && peer.liveness.is_met()
            && !peer.liveness.is_down()
            && peer.requests.skip_until <= ctx.now
            && ctx.ledger.record(node).is_some_and(|record| record.leaving.is_none())
            && !is_retrying(ctx, chunks, node)
    };
    let candidates = ctx.peers.iter().filter(may);
    candidates.map(|(node, peer)| (*node, peer.load, peer.queued(ctx.now))).collect()
}
