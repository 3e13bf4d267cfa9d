//! Account of the work that other people's machines have done for this node's user. The author's
//! node records the work, and a node that lends cores returns it to these people.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::{AuthorId, NodeId, Signed};

use super::EventLoop;
use crate::node::authoring::own_nodes::network_of;
use crate::node::job::JobState;
use crate::node::lending::weights::{Place, claims, givers, loads, weights};
use crate::node::wire::{Direct, Ownership};
use crate::node::write_to_disk;

impl EventLoop {
    /// Tells a peer to whom this node belongs, if this node has run chunks of a job whose author
    /// uses the peer. Other peers need not know it.
    pub(super) fn introduce(&self, peer: NodeId) {
        let is_author = |state: &JobState| {
            state.author.is_none() && state.has_run && state.author_node == Some(peer)
        };
        if self.jobs.states().any(is_author) {
            self.node.post(peer, &Direct::Owner(self.node.ownership.clone()));
        }
    }

    /// Records the owner of a peer, if the peer's statement is valid.
    pub(super) fn on_owner(&mut self, from: NodeId, statement: &Signed<Ownership>) {
        if let Some(owner) = Ownership::owner(statement, from, &self.node.swarm) {
            self.owners.add(from, owner, &self.connected);
        }
    }

    /// Adds the work of peers to the accounts of their owners. The caller waits for the disk,
    /// because the data is small and rare.
    pub(super) async fn record_work(&self, done: Vec<(NodeId, Duration)>) {
        let me = self.node.owner();
        let owned =
            done.into_iter().filter_map(|(node, time)| Some((self.owners.of(&node)?, time)));
        let given: Vec<(AuthorId, Duration)> = owned.filter(|(owner, _)| *owner != me).collect();
        if given.is_empty() {
            return;
        }
        let account = self.node.account.clone();
        write_to_disk("the work of peers was not recorded", move || account.add(&given)).await;
    }

    /// Reads how much work other people's machines have done for this user. Other nodes of the user
    /// may have recorded more.
    pub(super) async fn read_account(&mut self) {
        if !self.node.lends {
            return;
        }
        let account = self.node.account.clone();
        if let Ok(given) = tokio::task::spawn_blocking(move || account.total()).await {
            self.given = givers(given);
        }
    }

    /// Updates the weights by which the authors of this node's jobs share the cores.
    pub(super) fn weigh_authors(&mut self) {
        let weights = weights(&claims(self.jobs.of_others(), |author| self.given_by(author)));
        if weights != self.weights {
            self.node.pool.set_weights(weights.clone());
            self.weights = weights;
        }
    }

    /// Returns the loads of the authors of some jobs. Each job has an author, and the place of the
    /// author's node.
    pub(super) fn loads(
        &self,
        jobs: impl IntoIterator<Item = (AuthorId, Place)>,
    ) -> BTreeMap<AuthorId, u64> {
        loads(&claims(jobs, |author| self.given_by(author)))
    }

    /// Returns the place of an author's node that has announced a job itself.
    pub(super) fn place_of(&self, node: Option<NodeId>) -> Place {
        let Some(node) = node.filter(|node| self.connected.contains(node)) else {
            return Place::NOWHERE;
        };
        let network = self.addresses.get(&node).copied().map_or(0, network_of);
        Place { network, node }
    }

    /// Returns the CPU time that an author's machines have given to this node's user, in
    /// milliseconds. The user's own jobs from other nodes count as much as everything that others
    /// have given, even if that is nothing.
    fn given_by(&self, author: &AuthorId) -> u64 {
        if *author == self.node.owner() {
            return self.given.values().sum::<u64>().max(1);
        }
        self.given.get(author).copied().unwrap_or_default()
    }
}
