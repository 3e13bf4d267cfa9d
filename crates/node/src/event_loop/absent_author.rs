//! Handles authors that leave a running job and return later. This includes the location of an
//! author, and the custody of an absent author's blobs.

use std::sync::Arc;

use coordinator_free::io::Input;
use essaim_jobs::{BlobRef, JobId, Manifest, NodeId};
use libp2p::Multiaddr;
use tokio::time::Instant;
use tracing::info;

use super::context::{Context, TaskEvent};
use super::{accounts, kept, saving, tallying};
use crate::authoring::handover::{self, Answer};
use crate::job::JobState;
use crate::lending::safekeeping::Promise;
use crate::running::source::BlobSource;
use crate::wire::{BUNDLES, SURVEY, VerifiedAnnouncement};

/// Maximum number of blobs that this node keeps for a job in addition to the job's own: bundles of
/// outputs, and their list.
const MORE_KEPT: usize = BUNDLES + 1;

/// Updates the network location of a job's author when the job is announced again. The author
/// may have moved to another node.
pub(super) fn on_author_location(ctx: &mut Context, announcement: VerifiedAnnouncement) {
    let me = ctx.node.me;
    let location = announcement.location();
    let Some(state) = ctx.jobs.get_mut(&location.job) else { return };
    if location.node == me && state.author.is_some() {
        // This node's own announcement has come back.
        return ctx.node.on_own_announcement(location.seq);
    }
    state.announced = Instant::now();
    if !location.is_after(&state.location) {
        return;
    }
    let job = location.job;
    if let Some(author) = &mut state.author {
        if location.term > author.term {
            let message = "the job was attached on another machine";
            author.trouble.get_or_insert_with(|| message.into());
            ctx.input(job, Input::Leave);
            let outcome = Err(message.into());
            ctx.tasks.spawn_event(async move { Some(TaskEvent::HandedOver { job, outcome }) });
        }
        return;
    }
    let node = location.node;
    let has_moved = state.location.node != node;
    let addresses: Vec<Multiaddr> =
        location.addresses.iter().filter_map(|text| text.as_str().parse().ok()).collect();
    state.location = location.clone();
    state.was_left |= location.left;
    // An author whose last node was this one is absent.
    state.author_node = Some(node).filter(|node| *node != me);
    // A restored member looks after the job until the author is back.
    let was_restored = state.is_restored();
    if let Some(keeping) = &mut state.safekeeping {
        keeping.is_restored &= location.left;
    }
    let has_moved = has_moved || was_restored;
    let is_restored = state.is_restored();
    state.announcement = Some(announcement);
    if has_moved {
        info!(author = %node.short(), "the author has moved");
        state.author_heard = Instant::now();
        if node != me {
            let net = ctx.node.net.clone();
            ctx.tasks.spawn(async move { net.add_address(node, addresses).await });
        }
        ctx.input(job, Input::Author(if is_restored { me } else { node }));
        accounts::introduce(ctx, node);
    }
}

/// Handles the loss of the connection to a peer.
pub(super) fn on_peer_gone(ctx: &mut Context, peer: NodeId) {
    ctx.input_all(Input::Down(peer));
    for job in ctx.jobs.own() {
        on_custody_answer(ctx, job, Answer { node: peer, reply: None });
        if let Some(author) = ctx.jobs.author_mut(&job) {
            // The last notice of a peer that is gone says nothing any more.
            author.evidence.on_standby(peer, None, Instant::now());
        }
    }
}

/// Passes a peer's answer to the task that is handing over the job.
pub(super) fn on_custody_answer(ctx: &Context, job: JobId, answer: Answer) {
    if let Some(handing) = ctx.jobs.author(&job).and_then(|author| author.handing.as_ref()) {
        // Each peer has one open request, so the queue does not fill up.
        let _ = handing.try_send(answer);
    }
}

/// Answers an empty request to keep blobs, once all that this node keeps of the job is saved.
pub(super) fn confirm(ctx: &mut Context, job: JobId, promise: Promise) {
    if ctx.jobs.get(&job).is_some_and(JobState::is_author_absent) {
        saving::answer_when_saved(ctx, job, promise);
    } else {
        ctx.node.post(promise.to, &promise.answer(job, true));
    }
}

/// Handles an author's request to keep blobs while the author is away. Anybody may send an empty
/// request: its answer confirms that this node has saved what it keeps for an absent author.
pub(super) fn on_custody_request(
    ctx: &mut Context,
    from: NodeId,
    job: JobId,
    number: u32,
    blobs: Vec<BlobRef>,
) {
    let promise = Promise { to: from, number, blobs: blobs.len() as u16, without: Vec::new() };
    if blobs.is_empty() {
        let count = if number == SURVEY { tallying::of(ctx, job) } else { None };
        let Some(count) = count else { return confirm(ctx, job, promise) };
        return ctx.tasks.spawn_event(async move {
            let tally = tokio::task::spawn_blocking(count).await.ok()?;
            Some(TaskEvent::Tallied { job, tally, promise })
        });
    }
    let author = ctx.jobs.get(&job).map(|state| state.manifest.author);
    let has_room = author.is_some_and(|author| kept::has_custody_room(ctx, author, blobs.len()));
    let may_ask = |state: &&mut JobState| {
        let Manifest { chunks, pages, description, .. } = &*state.manifest;
        let each = if description.has_trees { 2 + essaim_jobs::tree::BLOBS } else { 1 };
        let most = 1 + description.data.len() + pages.len() + *chunks as usize * each + MORE_KEPT;
        let is_promised = state.custody.len() + blobs.len() <= most;
        state.author_node == Some(from)
            && state.author.is_none()
            && !state.keeping
            && is_promised
            && has_room
    };
    let Some(state) = ctx.jobs.get_mut(&job).filter(may_ask) else {
        return ctx.node.post(from, &promise.answer(job, false));
    };
    state.keeping = true;
    let files = state.safekeeping.as_ref().map(|keeping| Arc::clone(&keeping.files));
    let holders = state.holders.subscribe();
    let payer = state.payer();
    let store = Arc::clone(&ctx.node.blobs);
    let net = ctx.node.net.clone();
    let source = BlobSource::shared(&store, &net, holders, payer);
    ctx.tasks.spawn_event(async move {
        let (kept, without) = handover::keep(source, blobs, files).await;
        Some(TaskEvent::InCustody { job, kept, promise: Promise { without, ..promise } })
    });
}
