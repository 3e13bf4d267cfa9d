//! Addresses of a job's members. The author's node passes them on, so that members need not search
//! the DHT for one another. It also remembers them, and dials them when it next starts.

use std::collections::BTreeSet;

use essaim_jobs::bounds::Text;
use essaim_jobs::{JobId, NodeId};
use essaim_net::PeerInfo;
use essaim_store::write_helpers;

use super::context::Context;
use crate::job::AuthorSide;
use crate::wire::{Direct, FELLOW_ADDRESSES, FELLOWS, Fellow};
use crate::write_to_disk;

/// Maximum number of a job's members that the next node in this home dials at its start.
const REMEMBERED: usize = 32;

/// Notes a member of a job of this node's user. The first [`FELLOWS`] members are told of one another.
pub(super) fn acquaint(ctx: &mut Context, job: JobId, newcomer: NodeId) {
    let Some(author) = ctx.jobs.author_mut(&job) else { return };
    if author.acquainted.len() < FELLOWS && author.acquainted.insert(newcomer) {
        author.unwelcomed.insert(newcomer);
    }
}

/// Tells the new members of this node's jobs where the earlier ones are. In a crowd, each question to the network layer
/// takes long, so one serves many members.
pub(super) async fn welcome_newcomers(ctx: &mut Context) {
    for job in ctx.jobs.own() {
        let Some(author) = ctx.jobs.author_mut(&job).filter(|author| !author.unwelcomed.is_empty())
        else {
            continue;
        };
        let newcomers = std::mem::take(&mut author.unwelcomed);
        author.newcomers.extend(&newcomers);
        let members = author.acquainted.clone();
        let members = described(&ctx.node.net.peers().await, &members);
        newcomers.into_iter().for_each(|newcomer| tell(ctx, job, newcomer, &members));
    }
}

/// Tells the members of this node's jobs where those are that have joined since the last call.
pub(super) async fn introduce_newcomers(ctx: &mut Context) {
    for job in ctx.jobs.own() {
        let Some(author) = ctx.jobs.author_mut(&job).filter(|author| !author.newcomers.is_empty())
        else {
            continue;
        };
        let newcomers = std::mem::take(&mut author.newcomers);
        let members = author.acquainted.clone();
        let newcomers = described(&ctx.node.net.peers().await, &newcomers);
        for member in members.into_iter().filter(|member| ctx.peers.is_connected(member)) {
            tell(ctx, job, member, &newcomers);
        }
    }
}

/// Returns the addresses of those `members` that are among the connected `peers`.
pub(super) fn described(peers: &[PeerInfo], members: &BTreeSet<NodeId>) -> Vec<Fellow> {
    // Until a peer has described itself, nobody can dial its address.
    let peers = peers.iter().filter(|peer| members.contains(&peer.node) && peer.is_identified);
    peers.map(fellow).collect()
}

/// Sends a member the addresses of all `fellows` except itself.
fn tell(ctx: &Context, job: JobId, to: NodeId, fellows: &[Fellow]) {
    let fellows: Vec<Fellow> = fellows.iter().filter(|fellow| fellow.node != to).cloned().collect();
    if !fellows.is_empty() {
        ctx.node.post(to, &Direct::Fellows { job, fellows });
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
