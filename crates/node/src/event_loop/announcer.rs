//! Announcer: tells peers about unfinished jobs of this node's user and of absent authors. Peers
//! that connect are greeted with the announcements. It also subscribes to the topics of the jobs.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::time::Duration;

use bytes::Bytes;
use coordinator_free::Tuning;
use essaim_jobs::bounds::Text;
use essaim_jobs::{BlobId, JobId, NodeId, Signed, encode};
use essaim_net::{self as net, Topic};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tracing::{debug, warn};

use super::context::{Context, MAX_JOBS};
use crate::job::JobState;
use crate::since_1970;
use crate::tuning::TUNING;
use crate::wire::{
    ADDRESSES, ANNOUNCE, Announcement, AuthorLocation, Direct, VerifiedAnnouncement, keep_time,
};

/// Maximum number of connected peers that receive a new job's announcement directly.
const DIRECT_ANNOUNCEMENTS: usize = 64;

/// Maximum number of jobs of this node's user to whose topics the node subscribes. With the topics
/// of other people's jobs, they are within [`net::TOPICS`]. The author publishes on the
/// topics of further jobs all the same, and their members send it everything directly.
const OWN_TOPICS: usize = net::TOPICS - MAX_JOBS - 1;

/// Maximum number of jobs of this node's user that are announced in one round. More jobs take
/// turns, because every node of the swarm verifies each announcement.
const ANNOUNCED: usize = 128;

/// Mean size of a job's inputs up to which the author's upload always has room for one, in bytes.
const SMALL_INPUT: u64 = 256 << 10;

/// Most rounds from one announcement of a job to the whole swarm to the next.
const MOST_ROUNDS: u32 = 8;
/// The same number for a job that has invited all peers. Only new ones have not heard of it.
const ROUNDS_FOR_ALL: u32 = 16;

/// Schedule by which a job is announced to the whole swarm. Every node receives several copies of each
/// announcement, so the pauses double as long as the job loses no member.
#[derive(Default)]
struct Backoff {
    members: usize,
    /// True once the job has lost a member. That one may return, and must hear of the job again.
    has_lost: bool,
    /// Length of the present pause, and the part of it that is over, in rounds.
    pause: u32,
    waited: u32,
}

impl Backoff {
    /// Counts a round in which the job has the given number of living members. Returns true if the
    /// job is to be announced. An invitation that `is_for_all` reaches no further peer by being repeated.
    fn is_due(&mut self, members: usize, is_for_all: bool) -> bool {
        self.waited += 1;
        let has_fewer = std::mem::replace(&mut self.members, members) > members;
        self.has_lost |= has_fewer;
        if is_for_all && !self.has_lost {
            self.pause = ROUNDS_FOR_ALL;
        }
        if has_fewer || members == 0 {
            self.pause = 1;
        } else if self.waited >= self.pause {
            self.pause = (2 * self.pause).clamp(1, MOST_ROUNDS);
        } else {
            return false;
        }
        self.waited = 0;
        true
    }
}

/// Record of the jobs and blobs that this node announces.
#[derive(Default)]
pub(super) struct Announcer {
    /// Jobs of absent authors that this node announces to newly connected peers.
    passed_on: Vec<JobId>,
    /// Large blobs announced by this node on the distributed hash table (DHT).
    provided: BTreeSet<BlobId>,
    /// Jobs of this node's user whose latest announcement had no listener.
    unheard: BTreeSet<JobId>,
    /// Jobs of this node's user to whose topics the node subscribes, at most [`OWN_TOPICS`].
    subscribed: BTreeSet<JobId>,
    /// Jobs of other people to whose topics the node subscribes.
    listened: BTreeSet<JobId>,
    /// Job of this node's user that was last announced in a round.
    announced: Option<JobId>,
    /// Schedules of the jobs of this node's user.
    backoffs: BTreeMap<JobId, Backoff>,
    /// Waiting job that was last offered to the members of an ended one.
    offered: Option<JobId>,
    /// Jobs of this node's user that are not announced yet, because no peer could help.
    withheld: BTreeSet<JobId>,
    /// Task that ends when a near peer answers. It runs while jobs are withheld.
    near_peer: JoinSet<()>,
    /// The only peers that hear of the jobs of this node's user. All of them are invited.
    pub(super) only: Option<HashSet<NodeId>>,
}

impl Announcer {
    /// Subscribes to the topic of a job of this node's user, unless the user has many.
    pub(super) async fn subscribe(&mut self, ctx: &Context, job: JobId) {
        if self.subscribed.len() < OWN_TOPICS && self.subscribed.insert(job) {
            ctx.node.net.subscribe(Topic::Job(job)).await;
        }
    }

    /// Notes a job of another person that is being opened. An author that has just announced the job will say all that a
    /// member must know.
    pub(super) async fn on_joined(&mut self, ctx: &Context, announcement: &VerifiedAnnouncement) {
        ctx.node.net.set_has_jobs(true).await;
        let AuthorLocation { job, node, left, .. } = *announcement.location();
        let may_be_absent = left || announcement.age(since_1970()) >= TUNING.absent_after;
        if may_be_absent && !ctx.peers.is_connected(&node) {
            self.listen(ctx, job).await;
        }
    }

    /// Subscribes to the topics of other people's jobs whose members talk to one another. A new member waits for the word
    /// of the author's node first, because each subscription goes to all peers.
    pub(super) async fn listen_to_fellows(&mut self, ctx: &Context) {
        let is_gossiping = |state: &&JobState| {
            let has_waited = state.location.left || state.opened.elapsed() >= TUNING.joining_for;
            state.author.is_none() && !state.member.is_dispatched() && has_waited
        };
        let gossiping = ctx.jobs.states().filter(is_gossiping);
        for job in gossiping.map(|state| state.location.job).collect::<Vec<_>>() {
            self.listen(ctx, job).await;
        }
    }

    async fn listen(&mut self, ctx: &Context, job: JobId) {
        if self.listened.insert(job) {
            ctx.node.net.subscribe(Topic::Job(job)).await;
        }
    }

    /// Unsubscribes from the topic of a job that has left the table. Another job of this node's user
    /// may take its place.
    pub(super) async fn unsubscribe(&mut self, ctx: &Context, job: JobId) {
        ctx.node.net.unsubscribe(Topic::Job(job)).await;
        ctx.node.net.set_has_jobs(ctx.jobs.states().any(|state| state.author.is_none())).await;
        self.listened.remove(&job);
        if self.subscribed.remove(&job)
            && let Some(next) =
                ctx.jobs.own().into_iter().find(|own| !self.subscribed.contains(own))
        {
            self.subscribe(ctx, next).await;
        }
    }

    /// Announces a job without members to the members of a job that has just ended. They have a
    /// free place now, and would be idle until the next regular announcement. The jobs take turns.
    pub(super) fn offer_waiting_job(&mut self, ctx: &Context, members: &BTreeSet<NodeId>) {
        let waits = |state: &&JobState| {
            state.author.is_some() && state.member.ledger().records().is_empty()
        };
        let waiting = || ctx.jobs.states().filter(waits).map(|state| state.location.job);
        let next = waiting().find(|job| Some(*job) > self.offered).or_else(|| waiting().next());
        if let Some(job) = next
            && !members.is_empty()
        {
            self.offered = next;
            self.announce_directly(ctx, &members.iter().copied().collect(), job);
        }
    }

    /// Withholds a new job of this node's user if its inputs are large and all peers are far away.
    /// They would join and get no chunk, and their messages would take time from this node's chunks.
    pub(super) async fn withhold(&mut self, ctx: &mut Context, job: JobId) {
        if self.only.is_some() || !ctx.jobs.get(&job).is_some_and(needs_near_peers) {
            return;
        }
        // The core assumes the speed of this round trip until a nearer member shows a higher one.
        let near = Tuning::default().rtt_start;
        let peers = ctx.node.net.peers().await;
        if are_far(peers.iter().map(|peer| peer.rtt), near)
            && let Some(author) = ctx.jobs.author_mut(&job)
        {
            author.usage.uninvited = peers.len() as u32;
            self.withheld.insert(job);
            if self.near_peer.is_empty() {
                let net = ctx.node.net.clone();
                self.near_peer.spawn(async move { net.near_peer(near).await });
            }
        }
    }

    /// Announces the withheld jobs with which a peer may be able to help now.
    pub(super) async fn release(&mut self, ctx: &Context) {
        let is_near = self.near_peer.try_join_next().is_some();
        let is_due = |job: &JobId| is_near || !ctx.jobs.get(job).is_some_and(needs_near_peers);
        for job in self.withheld.extract_if(.., is_due).collect::<Vec<_>>() {
            self.greet(ctx).await;
            self.announce(ctx, job).await;
        }
        if self.withheld.is_empty() {
            self.near_peer = JoinSet::new();
        }
    }

    /// Creates a signed announcement of a job submitted by this node's user, unless it is withheld.
    pub(super) fn announcement(&self, ctx: &Context, job: JobId) -> Option<Announcement> {
        if self.withheld.contains(&job) {
            return None;
        }
        let state = ctx.jobs.get(&job)?;
        let author = state.author.as_ref()?;
        let until = since_1970() + keep_time(&author.manifest.body.description.options);
        let addresses = ctx.node.net.contact_addresses();
        let addresses =
            addresses.iter().filter_map(|address| Text::try_from(address.to_string()).ok());
        let mut invitation = state.member.invitation();
        if self.only.is_some() {
            invitation.needed = u32::MAX;
        }
        let location = AuthorLocation {
            job,
            node: ctx.node.me,
            addresses: addresses.take(ADDRESSES).collect(),
            term: author.term,
            seq: ctx.node.next_announcement(),
            until_ms: until.as_millis() as u64,
            left: author.handed.is_some(),
            collected: author.handed.and_then(|handed| handed.collected),
            invitation,
        };
        Some(Announcement {
            manifest: author.manifest.clone(),
            location: Signed::sign(location, &author.key),
        })
    }

    /// Announces unfinished jobs to the swarm, and this node's large blobs on the DHT.
    pub(super) async fn announce_all(&mut self, ctx: &mut Context) {
        let own = ctx.jobs.own();
        let (earlier, later) =
            own.split_at(own.partition_point(|job| Some(*job) <= self.announced));
        for job in later.iter().chain(earlier).take(ANNOUNCED) {
            self.announced = Some(*job);
            self.repeat(ctx, *job).await;
        }
        self.backoffs.retain(|job, _| ctx.jobs.contains(job));
        if !own.is_empty() {
            // The invitations have changed.
            self.greet(ctx).await;
        }
        self.announce_for_absent(ctx).await;
        self.provide(ctx).await;
    }

    /// Announces a job of this node's user again. If the whole swarm's turn has not come, only the
    /// connected peers that are no members hear of it.
    async fn repeat(&mut self, ctx: &Context, job: JobId) {
        let Some(state) = ctx.jobs.get(&job) else { return };
        let members = ctx.peers.connected_members(state);
        let is_for_all = state.member.invitation().needed as usize > 2 * ctx.peers.count();
        if self.backoffs.entry(job).or_default().is_due(members.len(), is_for_all) {
            return self.announce(ctx, job).await;
        }
        let peers = self.only.as_ref().unwrap_or(ctx.peers.connected()).iter();
        self.announce_to(ctx, peers.filter(|peer| !members.contains(peer)), job);
    }

    /// Announces a job of this node's user to the swarm.
    pub(super) async fn announce(&mut self, ctx: &Context, job: JobId) {
        self.unheard.remove(&job);
        if let Some(only) = &self.only {
            return self.announce_directly(ctx, only, job);
        }
        let Some(announcement) = self.announcement(ctx, job) else { return };
        let bytes = encode(&announcement);
        ctx.node.count(essaim_net::Direction::Sent, ANNOUNCE, bytes.len());
        match ctx.node.net.publish(Topic::Jobs, bytes.into()).await {
            Ok(()) => {}
            Err(net::PublishError::NobodyListens) => {
                self.unheard.insert(job);
            }
            Err(error) => debug!(job = %job.short(), %error, "a job is not announced"),
        }
    }

    /// Repeats the announcements that had no listener, as at the start of a node. Peers that have
    /// connected since then were greeted, but they do not pass a greeting on.
    pub(super) async fn repeat_unheard(&mut self, ctx: &Context) {
        for job in std::mem::take(&mut self.unheard) {
            self.announce(ctx, job).await;
        }
    }

    /// Announces jobs of absent authors if no other node has announced them recently.
    async fn announce_for_absent(&mut self, ctx: &mut Context) {
        let is_absent = |state: &&mut JobState| {
            let announcement = state.announcement.as_ref();
            announcement.is_some_and(VerifiedAnnouncement::can_be_passed_on)
                && state.is_author_absent()
        };
        let mut passed_on = Vec::new();
        let mut due = Vec::new();
        for state in ctx.jobs.states_mut().filter(is_absent) {
            let job = state.location.job;
            passed_on.push(job);
            // The delay differs from node to node, so that mostly one node announces for all.
            let chance =
                f64::from(u16::from_le_bytes([ctx.node.me.0[0], job.0[0]])) / f64::from(u16::MAX);
            if state.announced.elapsed() >= TUNING.absent_after.mul_f64(1.0 + chance) {
                state.announced = Instant::now();
                let announcement = state.announcement.clone().map(Announcement::from);
                due.extend(announcement.as_ref().map(encode));
            }
        }
        for announcement in due {
            ctx.node.publish(Topic::Jobs, ANNOUNCE, announcement).await;
        }
        if passed_on != self.passed_on {
            self.passed_on = passed_on;
            self.greet(ctx).await;
        }
    }

    /// Announces this node's complete large blobs on the DHT. Nodes that are connected to no holder
    /// of a blob find one there.
    pub(super) async fn provide(&mut self, ctx: &Context) {
        let mut here = BTreeSet::new();
        for blob in ctx.jobs.states().flat_map(JobState::large_blobs) {
            if here.len() == net::BLOBS_PROVIDED {
                break;
            }
            here.insert(blob);
        }
        if here != self.provided {
            ctx.node.net.provide(here.iter().copied()).await;
            self.provided = here;
        }
    }

    /// Sends the announcement of a new job directly to connected peers. Gossip would reach them
    /// later.
    pub(super) fn announce_directly(&self, ctx: &Context, connected: &HashSet<NodeId>, job: JobId) {
        self.announce_to(ctx, self.only.as_ref().unwrap_or(connected).iter(), job);
    }

    fn announce_to<'a>(&self, ctx: &Context, peers: impl Iterator<Item = &'a NodeId>, job: JobId) {
        let Some(announcement) = self.announcement(ctx, job) else { return };
        let message = Direct::Announce(Box::new(announcement));
        peers.take(DIRECT_ANNOUNCEMENTS).for_each(|peer| ctx.node.post(*peer, &message));
    }

    /// Sets the job announcements that are sent to newly connected peers.
    pub(super) async fn greet(&self, ctx: &Context) {
        let own = if self.only.is_none() { ctx.jobs.own() } else { Vec::new() };
        let own = own.into_iter().filter_map(|job| self.announcement(ctx, job));
        let others =
            self.passed_on.iter().filter_map(|job| ctx.jobs.get(job)?.announcement.clone());
        let others = others.map(Announcement::from);
        let all = own.chain(others).take(net::GREETINGS);
        let mut free = net::GREETING_BYTES;
        let greetings = all
            .map(|announcement| encode(&Direct::Announce(Box::new(announcement))).into())
            .take_while(|greeting: &Bytes| {
                free.checked_sub(greeting.len()).map(|left| free = left).is_some()
            })
            .collect();
        if let Err(error) = ctx.node.net.set_greetings(greetings).await {
            warn!(%error, "peers that connect are not told of open jobs");
        }
    }
}

/// True if a job of this node's user can do without peers, and its inputs would reach a far one too
/// late. Until the program is loaded, only the size of the inputs is known.
fn needs_near_peers(state: &JobState) -> bool {
    let member = &state.member;
    let author = state.author.as_ref();
    let is_large = || author.is_some_and(|author| author.manifest.body.input_bytes > SMALL_INPUT);
    let is_loading = member.load().threads == 0;
    member.invitation().needed == 0
        && (is_loading && is_large() || member.upload_room() == 0 && !member.has_holders())
}

/// True if some round trips to peers are known, and none of them is shorter than `near`.
fn are_far(round_trips: impl Iterator<Item = Option<Duration>>, near: Duration) -> bool {
    round_trips.flatten().min().is_some_and(|shortest| shortest >= near)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_is_announced_ever_less_often_until_it_loses_a_member() {
        let due = |backoff: &mut Backoff, members, is_for_all, rounds| -> Vec<u32> {
            (1..=rounds).filter(|_| backoff.is_due(members, is_for_all)).collect()
        };
        let some = &mut Backoff::default();
        assert_eq!(due(some, 0, false, 3), [1, 2, 3]);
        assert_eq!(due(some, 5, false, 23), [1, 3, 7, 15, 23]);
        assert_eq!(due(some, 9, false, 8), [8]);
        assert_eq!(due(some, 4, false, 4), [1, 2, 4]);
        let all = &mut Backoff::default();
        assert_eq!(due(all, 0, true, 2), [1, 2]);
        assert_eq!(due(all, 5, true, 32), [16, 32]);
        assert_eq!(due(all, 4, true, 16), [1, 2, 4, 8, 16]);
    }

    #[test]
    fn one_near_peer_or_no_measurement_lets_a_job_be_announced() {
        let ms = Duration::from_millis;
        let far = |all: &[Option<u64>]| are_far(all.iter().map(|it| it.map(ms)), ms(50));
        assert!(far(&[Some(60), None, Some(50)]));
        assert!(!far(&[Some(60), Some(49)]) && !far(&[None]) && !far(&[]));
    }
}
