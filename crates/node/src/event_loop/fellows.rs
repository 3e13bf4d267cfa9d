//! Addresses of a job's members. The author's node passes them on, so that members need not search
//! the DHT for one another. It also remembers them, and dials them when it next starts.

use essaim_jobs::bounds::Text;
use essaim_jobs::{JobId, NodeId};
use essaim_net::PeerInfo;
use essaim_store::write_helpers;

use super::context::Context;
use crate::job::AuthorSide;
use crate::wire::{Added, FELLOW_ADDRESSES, FELLOWS, Fellow};
use crate::write_to_disk;

/// Maximum number of a job's members that the next node in this home dials at its start.
const REMEMBERED: usize = 32;

/// Tells a new member of a job of this node's user where the earlier ones are, and the reverse.
/// This is done for the first [`FELLOWS`] members.
pub(super) async fn acquaint(ctx: &mut Context, job: JobId, newcomer: NodeId) {
    let Some(author) = ctx.jobs.author_mut(&job) else { return };
    if author.acquainted.len() >= FELLOWS || !author.acquainted.insert(newcomer) {
        return;
    }
    let mut peers = ctx.node.net.peers().await;
    // Until a peer has described itself, nobody can dial its address.
    peers.retain(|peer| author.acquainted.contains(&peer.node) && !peer.agent.is_empty());
    let (new, earlier): (Vec<_>, Vec<_>) =
        peers.iter().map(fellow).partition(|fellow| fellow.node == newcomer);
    let post = |to, fellows| ctx.node.post_added(to, &Added::Fellows { job, fellows });
    if !new.is_empty() {
        for to in &earlier {
            post(to.node, new.clone());
        }
    }
    if !earlier.is_empty() {
        post(newcomer, earlier);
    }
}

/// Remembers the addresses of other members, if the author's node of their job names them.
pub(super) async fn on_fellows(ctx: &Context, from: NodeId, job: JobId, fellows: Vec<Fellow>) {
    if ctx.jobs.get(&job).is_none_or(|state| state.author_node != Some(from)) {
        return;
    }
    for Fellow { node, addresses } in fellows {
        let addresses = addresses.iter().filter_map(|text| text.as_str().parse().ok());
        ctx.node.net.add_address_from(from, node, addresses.collect()).await;
    }
}

/// Records where the members of an ended job are, first of all those that have run chunks.
pub(super) async fn remember_helpers(ctx: &Context, author: &AuthorSide) {
    let has_run = |peer: &PeerInfo| author.by.contains_key(&peer.node);
    let mut peers = ctx.node.net.peers().await;
    peers.retain(|peer| {
        !peer.is_relayed && (has_run(peer) || author.acquainted.contains(&peer.node))
    });
    peers.sort_by_key(|peer| !has_run(peer));
    let addresses = peers.iter().filter_map(|peer| Some(peer.addresses.first()?.to_vec()));
    let addresses: Vec<Vec<u8>> = addresses.take(REMEMBERED).collect();
    if !addresses.is_empty() {
        let home = ctx.node.home.clone();
        let swarm = ctx.node.swarm;
        let search = ctx.node.search.clone();
        let write = move || write_helpers(&home, &swarm, &search, &addresses);
        write_to_disk("the workers of a job were not recorded", write).await;
    }
}

fn fellow(peer: &PeerInfo) -> Fellow {
    let addresses = peer.addresses.iter().filter_map(|at| Text::try_from(at.to_string()).ok());
    Fellow { node: peer.node, addresses: addresses.take(FELLOW_ADDRESSES).collect() }
}
