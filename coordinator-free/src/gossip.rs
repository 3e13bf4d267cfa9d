//! Gossip protocol for announcing members' state and sending missing updates (anti-entropy).
//!
//! A record is announced when it changes and as a heartbeat. In addition a member regularly sends a
//! digest of its ledger to a random fellow, which answers with what the digest lacks; so lost
//! messages are made up for, and late joiners catch up (anti-entropy by push-pull: Demers et al.,
//! "Epidemic algorithms for replicated database maintenance", 1987).

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{ChunkSet, NodeId, Signed};

use crate::chunks::Chunks;
use crate::context::Context;
use crate::directory::FIRST_GROUP;
use crate::intervals;
use crate::ledger::Rejection;
use crate::message::{Initials, MEMBERS, Message, Record, Seal, initials};

/// Minimum interval between state announcements by a member that has just taken over chunks.
const FIRST_GAP: Duration = Duration::from_millis(50);
/// Minimum interval between announcements, per chunk range in the record. Failed chunks divide a
/// record into many ranges. The heartbeat is never delayed.
const SPAN_GAP: Duration = Duration::from_millis(1);
/// Minimum interval between answers that hold the bans of a checked job, per ban. A liar that
/// returns with ever new keys lengthens the list, and asks for it with each key.
const BAN_GAP: Duration = Duration::from_millis(4);
/// Maximum number of introductions to unknown members per rate-limit period.
const STRANGERS: u32 = 8;
/// Length of the rate-limit period for introductions to unknown members.
const STRANGERS_GAP: Duration = Duration::from_secs(1);
/// Assumed maximum delivery time of an announcement.
const ON_ITS_WAY: Duration = Duration::from_millis(500);
/// Maximum number of chunk ranges in each published set of chunks.
const RECORD_SPANS: usize = 8_192;
/// Approximate maximum size of a message with missing updates (anti-entropy), in bytes. The next
/// message holds the rest.
const ANSWER_BYTES: usize = 1 << 20;

/// Most urgent unannounced change to this member's state.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Change {
    Nothing,
    Load,
    Lease,
    /// This member has taken over chunks and must announce them to the others at once.
    Taken,
}

/// Gossip state of one member, such as its published state and the time of its latest announcement.
#[derive(Clone, Debug)]
pub(crate) struct Gossip {
    /// Version number of this member's latest published state.
    seq: u64,
    signed: Option<Signed<Record>>,
    change: Change,
    announced: Option<Duration>,
    compare_at: Duration,
    /// Earliest time of the next answer that holds the bans.
    bans_at: Duration,
    /// Start of the current period of the rate limit for introductions to unknown members.
    introductions_since: Duration,
    /// Number of introductions to unknown members in the current period.
    introductions: u32,
}

impl Gossip {
    pub(crate) fn new(now: Duration, incarnation: u64) -> Gossip {
        Gossip {
            seq: incarnation,
            signed: None,
            change: Change::Lease,
            announced: None,
            compare_at: now,
            bans_at: now,
            introductions_since: now,
            introductions: 0,
        }
    }

    /// Records a change to this member's leased chunks, to be announced soon.
    pub(crate) fn lease_moved(&mut self) {
        self.change = self.change.max(Change::Lease);
    }

    /// Records that this member has taken over chunks, to be announced at once. If this member died
    /// before it announced them, they would be lost until the author finds that nobody holds them.
    pub(crate) fn lease_taken(&mut self) {
        self.change = Change::Taken;
    }

    /// Records a change to this member's workload.
    pub(crate) fn load_changed(&mut self) {
        self.change = self.change.max(Change::Load);
    }

    /// Returns the time of this member's next state announcement.
    pub(crate) fn announce_at(&self, ctx: &Context, chunks: &Chunks) -> Duration {
        let tuning = &ctx.config.tuning;
        let had_nothing = self.signed.as_ref().is_some_and(|signed| signed.body.held.is_empty());
        let gap = match self.change {
            // Only the author gives chunks away, and it knows what it has given.
            Change::Load | Change::Lease | Change::Taken if ctx.is_supervised() => tuning.heartbeat,
            // Others may be idle, and cannot know yet that there is something to split.
            Change::Lease if had_nothing && !chunks.held().is_empty() => FIRST_GAP,
            Change::Taken => FIRST_GAP,
            Change::Nothing => tuning.heartbeat,
            Change::Load => tuning.load_gap,
            Change::Lease => tuning.lease_gap,
        };
        let spans = self.signed.as_ref().map_or(0, |signed| spans(&signed.body));
        let gap = gap.max((SPAN_GAP * spans as u32).min(tuning.heartbeat));
        self.announced.map_or(Duration::ZERO, |announced| announced + gap)
    }

    /// Returns the time of this member's next state comparison with another member (anti-entropy).
    pub(crate) fn compare_at(&self, ctx: &Context) -> Option<Duration> {
        (!ctx.is_dispatched()).then_some(self.compare_at)
    }

    /// Announces this member's state to its group, if an announcement is due.
    pub(crate) fn announce(&mut self, ctx: &mut Context, chunks: &mut Chunks) {
        if ctx.now >= self.announce_at(ctx, chunks) {
            chunks.refresh();
            let record = self.sign_record(ctx, chunks);
            self.announced = Some(ctx.now);
            self.change = Change::Nothing;
            ctx.multicast_record(&record);
        }
    }

    /// Introduces this member to another member of its group by sending its published state. Two
    /// members that join at the same time know only the author, which tells each of the other.
    pub(crate) fn introduce(&mut self, ctx: &mut Context, chunks: &Chunks, to: NodeId) {
        let record = if self.change == Change::Nothing {
            self.record(ctx, chunks)
        } else {
            self.sign_record(ctx, chunks)
        };
        ctx.send_record(to, record);
    }

    /// Introduces this member to a node known only from other members' reports. If that node is a
    /// member, too, it answers with its own record. The number of such messages is limited, because
    /// there may be no such member.
    pub(crate) fn introduce_stranger(&mut self, ctx: &mut Context, chunks: &Chunks, to: NodeId) {
        if ctx.now >= self.introductions_since + STRANGERS_GAP {
            self.introductions_since = ctx.now;
            self.introductions = 0;
        }
        if !ctx.is_author() && !ctx.is_dispatched() && self.introductions < STRANGERS {
            self.introductions += 1;
            self.introduce(ctx, chunks, to);
        }
    }

    /// Sends this member's state to the author, and asks the author for missing updates.
    pub(crate) fn hello(&mut self, ctx: &mut Context, chunks: &Chunks) {
        let author = ctx.config.author_node;
        let record = self.sign_record(ctx, chunks);
        ctx.send_record(author, record);
        self.send_digest(ctx, chunks, author);
    }

    /// Compares state with a random living member of the group, if a comparison is due. As long as
    /// nothing is known of the author it is the author that is asked.
    pub(crate) fn compare(&mut self, ctx: &mut Context, chunks: &Chunks) {
        if self.compare_at(ctx).is_none_or(|at| ctx.now < at) {
            return;
        }
        self.compare_at = ctx.now + ctx.config.tuning.digest_gap;
        let author = ctx.config.author_node;
        let asks_author = !ctx.is_author() && ctx.group == FIRST_GROUP && ctx.is_alive(&author);
        if asks_author && ctx.ledger.record(&author).is_none() {
            return self.hello(ctx, chunks);
        }
        let alive = ctx.peers.iter().filter(|(node, peer)| peer.alive() && ctx.is_fellow(node));
        let alive: Vec<NodeId> = alive.map(|(node, _)| *node).collect();
        if alive.is_empty() {
            return;
        }
        let chosen = alive[(ctx.chance() * alive.len() as f64) as usize];
        self.send_digest(ctx, chunks, chosen);
    }

    /// Returns the latest signed version of this member's published state.
    pub(crate) fn record(&mut self, ctx: &Context, chunks: &Chunks) -> Signed<Record> {
        match &self.signed {
            Some(signed) => signed.clone(),
            None => self.sign_record(ctx, chunks),
        }
    }

    /// Signs a new version of this member's published state.
    pub(crate) fn sign_record(&mut self, ctx: &Context, chunks: &Chunks) -> Signed<Record> {
        self.seq = self.seq.saturating_add(1);
        let mut held = chunks.held().clone();
        if held.spans().len() > RECORD_SPANS {
            // Holes that are sealed can be left out: every reader of the record knows of the seals,
            // or will.
            let filled = intervals::union([&held, ctx.ledger.sealed()]);
            let spans = filled.spans().iter();
            let spans = spans.filter(|span| intervals::meet(&held, &(*span).clone().into()));
            let spans = intervals::collect(spans.cloned().collect());
            held = intervals::last_spans(&spans, RECORD_SPANS);
        }
        let record = Record {
            job: ctx.config.job,
            seq: self.seq,
            group: ctx.group,
            held,
            done: intervals::last_spans(chunks.done(), RECORD_SPANS),
            load: chunks.load(),
            leaving: chunks.handed_back().map(|chunks| intervals::last_spans(chunks, RECORD_SPANS)),
        };
        let signed = Signed::sign(record, &ctx.config.keypair);
        self.signed = Some(signed.clone());
        signed
    }

    /// Signs the record that the author's node shows to one group while it hands out all work. The
    /// record holds `estate`, so that the group takes these chunks over if the author vanishes.
    pub(crate) fn sign_estate(
        &mut self,
        ctx: &Context,
        chunks: &Chunks,
        group: u64,
        estate: &ChunkSet,
    ) -> Signed<Record> {
        self.seq = self.seq.saturating_add(1);
        let held = intervals::last_spans(estate, RECORD_SPANS);
        let record = Record {
            seq: self.seq,
            group,
            held,
            load: chunks.load(),
            ..Record::empty(ctx.config.job)
        };
        Signed::sign(record, &ctx.config.keypair)
    }

    /// Returns a digest of this member's replicated state, so that others can send missing updates.
    /// The digest holds the version of each record, and the number of sealed chunks.
    pub(crate) fn digest(&mut self, ctx: &Context, chunks: &Chunks) -> Message {
        let mine = self.record(ctx, chunks);
        let others =
            ctx.ledger.records().iter().map(|(node, signed)| (initials(node), signed.body.seq));
        let mut records: Vec<_> = others.take(MEMBERS - 1).collect();
        records.push((initials(&ctx.config.me), mine.body.seq));
        Message::Digest {
            term: ctx.ledger.term(),
            sealed: ctx.ledger.sealed().len(),
            banned: ctx.ledger.bans().len() as u16,
            records,
        }
    }

    pub(crate) fn send_digest(&mut self, ctx: &mut Context, chunks: &Chunks, to: NodeId) {
        let digest = self.digest(ctx, chunks);
        ctx.send(to, digest);
    }

    /// Answers a member's state digest with the updates that the member lacks (anti-entropy). These
    /// are `seals`, records and bans. An answer without any news is sent too, as a sign of life.
    pub(crate) fn answer_digest(
        &mut self,
        ctx: &mut Context,
        chunks: &Chunks,
        from: NodeId,
        banned: u16,
        known: &[(Initials, u64)],
        seals: Vec<Signed<Seal>>,
    ) {
        let known: BTreeMap<Initials, u64> = known.iter().copied().collect();
        let lacks_bans = usize::from(banned) < ctx.ledger.bans().len() && ctx.now >= self.bans_at;
        if lacks_bans && ctx.config.are_results_checked() {
            self.bans_at = ctx.now + BAN_GAP * ctx.ledger.bans().len() as u32;
        }
        let bans =
            if lacks_bans { ctx.ledger.bans().values().cloned().collect() } else { Vec::new() };
        let mut room = ANSWER_BYTES;
        let mut fits = |spans: usize| {
            let size = 256 + 8 * spans;
            room.checked_sub(size).map(|left| room = left).is_some()
        };
        let seals: Vec<_> =
            seals.into_iter().take_while(|seal| fits(seal.body.chunks.spans().len())).collect();
        let has_estate = ctx.is_author() && ctx.is_dispatched();
        let mine = if has_estate && !ctx.config.tuning.has_copies() {
            // The heartbeat before this answer has all chunks. A newer record would lack those that busy members return.
            None
        } else if known.contains_key(&initials(&ctx.config.me)) {
            Some(self.record(ctx, chunks))
        } else {
            // The member may have buried this one: only a newer version brings it back.
            Some(self.sign_record(ctx, chunks))
        };
        let records: Vec<_> = self
            .missing_records(ctx, mine.as_ref(), from, &known)
            .filter(|signed| !ctx.ledger.is_banned(&NodeId(signed.signer)))
            .take_while(|signed| fits(spans(&signed.body)))
            .take(MEMBERS)
            .cloned()
            .collect();
        ctx.send(from, Message::Ledger { seals, bans, records });
    }

    /// Returns the published member states that are new to the member `from`.
    fn missing_records<'a>(
        &'a self,
        ctx: &'a Context,
        mine: Option<&'a Signed<Record>>,
        from: NodeId,
        known: &'a BTreeMap<Initials, u64>,
    ) -> impl Iterator<Item = &'a Signed<Record>> {
        let version = |node: &NodeId| known.get(&initials(node)).copied();
        let me = ctx.config.me;
        let fellow = ctx.is_fellow(&from);
        let group = if fellow { None } else { ctx.record_of(&from).map(|record| record.group) };
        // Members of another group tell one another; the author only sees to it that they have met.
        let there = group.into_iter().flat_map(|group| ctx.directory.records_of(group));
        let unmet = there.filter(move |(node, _)| **node != from && version(node).is_none());
        // A member that lists this one and is no fellow does not know yet that this one has moved.
        let told = move |node: &NodeId| match fellow {
            // The records of other members are old while these talk to the author alone.
            true if ctx.is_following() => *node == me,
            true => *node != from,
            false => *node == me && version(node).is_some(),
        };
        let moment = ctx.now.saturating_sub(ON_ITS_WAY);
        let old = move |node: &NodeId| {
            let announced = if *node == me {
                self.announced
            } else {
                ctx.peers.get(node).map(|peer| peer.load_at)
            };
            announced.is_none_or(|at| at <= moment)
        };
        // A member that talks to the author alone needs only to know who its fellows are.
        let is_follower = ctx.is_author() && fellow && !ctx.is_in_multicast(&from);
        let lacks = move |node: &NodeId, seq: u64| {
            version(node).is_none_or(|known| known < seq && !is_follower && (!fellow || old(node)))
        };
        let all = mine.map(|mine| (&ctx.config.me, mine)).into_iter().chain(ctx.ledger.records());
        let newer = all.filter(move |(node, signed)| told(node) && lacks(node, signed.body.seq));
        newer.chain(unmet).map(|(_, signed)| signed)
    }

    /// Handles this node's own state report when another member sends it back. A record of an
    /// earlier run may still be on its way, and the next record of this run must be newer.
    ///
    /// # Errors
    /// Returns a rejection if the record is of another job or its signature is wrong.
    pub(crate) fn on_own_record(
        &mut self,
        ctx: &Context,
        record: &Signed<Record>,
    ) -> Result<(), Rejection> {
        if record.body.seq < self.seq || self.signed.as_ref() == Some(record) {
            return Ok(());
        }
        if record.body.job != ctx.config.job {
            return Err(Rejection::OtherJob);
        }
        record.verify().map_err(|_| Rejection::Signature)?;
        self.seq = record.body.seq;
        self.lease_moved();
        Ok(())
    }
}

/// Returns the number of chunk ranges in a record, which determines its size.
fn spans(record: &Record) -> usize {
    record.held.spans().len() + record.done.spans().len()
}
