//! Accounts of the work that other people's machines have done for this node's user, and of their
//! reputation. The author's node records the work, and a node that lends cores returns it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use coordinator_free::Member;
use essaim_jobs::{AuthorId, NodeId, Signed};
use essaim_store::{Account, Given, Reputation};

use super::context::Context;
use crate::authoring::owners::Owners;
use crate::job::{AuthorSide, JobState};
use crate::lending::weights::{AuthorPlace, claims, givers, loads, weights};
use crate::wire::{Direct, Ownership};
use crate::write_to_disk;

/// Work that other people's machines have done for this node's user.
pub(super) struct Accounts {
    /// User of this node.
    me: AuthorId,
    account: Account,
    owners: Owners,
    /// Content of `account` at the latest reading.
    given: Given,
}

impl Accounts {
    pub(super) fn new(me: AuthorId, account: Account) -> Accounts {
        Accounts { me, account, owners: Owners::default(), given: Given::new() }
    }

    /// Saves the reputation and the work of the peers that have run an ended job.
    pub(super) async fn record_end(&self, ctx: &Context, author: &mut AuthorSide, member: &Member) {
        record_reputation(ctx, author.observations.news(votes(member, ctx.node.me))).await;
        self.record_work(author.work.news(ctx.node.me)).await;
    }

    /// Returns the weights by which the authors of this node's jobs share the cores.
    pub(super) fn weights(&self, ctx: &Context) -> BTreeMap<AuthorId, u32> {
        weights(&claims(ctx.jobs.of_others(), |author| self.given_by(author)))
    }

    /// Records the owner of a peer, if the peer's statement is valid.
    pub(super) fn on_owner(&mut self, ctx: &Context, from: NodeId, statement: &Signed<Ownership>) {
        if let Some(owner) = Ownership::owner(statement, from, &ctx.node.swarm) {
            self.owners.add(from, owner, ctx.peers.connected());
        }
    }

    /// Adds the work of peers to the accounts of their owners. The caller waits for the disk,
    /// because the data is small and rare.
    async fn record_work(&self, done: Vec<(NodeId, Duration)>) {
        let owned =
            done.into_iter().filter_map(|(node, time)| Some((self.owners.of(&node)?, time)));
        let given: Vec<(AuthorId, Duration)> =
            owned.filter(|(owner, _)| *owner != self.me).collect();
        if given.is_empty() {
            return;
        }
        let account = self.account.clone();
        write_to_disk("the work of peers was not recorded", move || account.add(&given)).await;
    }

    /// Reads how much work other people's machines have done for this user. Other nodes of the user
    /// may have recorded more.
    pub(super) async fn read(&mut self, ctx: &Context) {
        if !ctx.node.lends {
            return;
        }
        let account = self.account.clone();
        if let Ok(given) = tokio::task::spawn_blocking(move || account.total()).await {
            self.given = givers(given);
        }
    }

    /// Returns the loads of the authors of some jobs. Each job has an author, and the place of the
    /// author's node.
    pub(super) fn loads(
        &self,
        jobs: impl IntoIterator<Item = (AuthorId, AuthorPlace)>,
    ) -> BTreeMap<AuthorId, u64> {
        loads(&claims(jobs, |author| self.given_by(author)))
    }

    /// Returns the CPU time that an author's machines have given to this node's user, in
    /// milliseconds. The user's own jobs from other nodes count as much as everything that others
    /// have given, even if that is nothing.
    fn given_by(&self, author: &AuthorId) -> u64 {
        if *author == self.me {
            return self.given.values().sum::<u64>().max(1);
        }
        self.given.get(author).copied().unwrap_or_default()
    }

    /// Saves changes in the reputation of peers that run jobs for this node's user, and their work.
    pub(super) async fn record_all(&self, ctx: &mut Context) {
        let me = ctx.node.me;
        let mut news = Vec::new();
        let mut work = Vec::new();
        for state in ctx.jobs.states_mut() {
            if let Some(author) = &mut state.author {
                news.extend(author.observations.news(votes(&state.member, me)));
                work.extend(author.work.news(me));
            }
        }
        record_reputation(ctx, news).await;
        self.record_work(work).await;
    }
}

/// Tells a peer to whom this node belongs, if this node has run chunks of a job whose author
/// uses the peer. Other peers need not know it.
pub(super) fn introduce(ctx: &Context, peer: NodeId) {
    let is_author = |state: &JobState| {
        state.author.is_none() && state.has_run && state.author_node == Some(peer)
    };
    if ctx.jobs.states().any(is_author) {
        ctx.node.post(peer, &Direct::Owner(ctx.node.ownership.clone()));
    }
}

/// Writes the reputation of peers to the database. The caller waits for the disk, because the
/// data is small, rare, and only exists if chunks run more than once.
async fn record_reputation(ctx: &Context, news: Vec<(NodeId, Reputation)>) {
    if news.is_empty() {
        return;
    }
    let store = Arc::clone(&ctx.node.store);
    let write = move || store.record_peers(&news);
    write_to_disk("the reputation of peers was not recorded", write).await;
}

/// Returns the number of passed checks and wrong results for each peer.
fn votes(member: &Member, me: NodeId) -> impl Iterator<Item = (NodeId, u32, u32)> {
    member.votes().filter(move |(node, ..)| *node != me)
}
