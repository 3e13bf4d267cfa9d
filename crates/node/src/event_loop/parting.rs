//! Chunks that this node gives up while they run: because it leaves, or because its owner stops their job. Their members
//! hand them back, so that nobody waits for them.

use std::sync::Arc;

use coordinator_free::io::Input;
use essaim_jobs::{ChunkIndex, Diagnostic, FailureKind, JobId, Leaf};

use super::context::{Context, TaskEvent};
use super::status::printable;
use crate::job::JobState;
use crate::running::checkpoints::Checkpoints;
use crate::running::reports::Finished;

/// Lets the programs with checkpoints save their progress, and end.
pub(super) fn announce(ctx: &Context) {
    if ctx.jobs.states().any(|state| state.checkpoints.is_some()) {
        ctx.node.pool.processes().into_iter().for_each(essaim_os::native::announce_leaving);
    }
}

/// Removes the results of the chunks that have ended after [`announce`]. Each is handed back once its checkpoint is elsewhere.
pub(super) fn withhold(ctx: &Context, number: u32, results: &mut Vec<(ChunkIndex, Leaf)>) {
    let Some(state) = ctx.jobs.numbered(number).filter(|state| state.author.is_none()) else {
        return;
    };
    let Some(checkpoints) = &state.checkpoints else { return };
    let job = state.location.job;
    let has_parted = |(_, leaf): &mut (ChunkIndex, Leaf)| matches!(leaf, Leaf::Failed(note) if note.kind == FailureKind::Worker);
    for (chunk, _) in results.extract_if(.., has_parted) {
        let checkpoints = Arc::clone(checkpoints);
        ctx.tasks.spawn_event(async move {
            checkpoints.saved(chunk.0).await;
            Some(TaskEvent::Interrupted { job, chunk })
        });
    }
}

/// Returns the results of some chunks, unless one has failed whose checkpoint or remains may still be on their way to the
/// author. They then come back as an event.
pub(super) fn after_checkpoints(
    ctx: &Context,
    number: u32,
    finished: Finished,
) -> Option<Finished> {
    let failed = finished.results.iter().filter(|(_, leaf)| matches!(leaf, Leaf::Failed(_)));
    let failed: Vec<u32> = failed.map(|(chunk, _)| chunk.0).collect();
    let state = ctx.jobs.numbered(number).into_iter();
    let all = state.flat_map(|state| state.checkpoints.iter().chain(&state.remains));
    let is_saving = |saves: &&Arc<Checkpoints>| failed.iter().any(|chunk| saves.has_saves(*chunk));
    let saving: Vec<_> = all.filter(is_saving).cloned().collect();
    if saving.is_empty() {
        return Some(finished);
    }
    ctx.tasks.spawn_event(async move {
        for saves in saving {
            for chunk in &failed {
                saves.saved(*chunk).await;
            }
        }
        Some(TaskEvent::Finished { number, finished })
    });
    None
}

/// Ends the running chunks of a job that this node is leaving. Returns true if there were any.
pub(super) fn interrupt(ctx: &mut Context, job: JobId) -> bool {
    let Some(state) = ctx.jobs.get(&job) else { return false };
    let running: Vec<ChunkIndex> = state.member.at_worker().collect();
    running.iter().for_each(|chunk| ctx.input(job, Input::Interrupted(*chunk)));
    !running.is_empty()
}

/// Leaves the job of another person for good. `wanted` is its name, or the beginning of its identifier. Returns both.
pub(super) fn stop_job(ctx: &mut Context, wanted: &str) -> Result<Option<String>, Diagnostic> {
    let describe = |state: &JobState| {
        format!(
            "{} (`{}`)",
            state.location.job.short(),
            printable(&state.manifest.description.name)
        )
    };
    let is_meant = |state: &&JobState| {
        let has_id = wanted.len() >= 4 && state.location.job.to_string().starts_with(wanted);
        state.author.is_none() && (has_id || printable(&state.manifest.description.name) == wanted)
    };
    let (job, described) = match ctx.jobs.states().filter(is_meant).collect::<Vec<_>>()[..] {
        [] => return Ok(None),
        [only] => (only.location.job, describe(only)),
        ref several => {
            let all: Vec<String> = several.iter().map(|state| describe(state)).collect();
            let message = format!("this machine works on several such jobs: {}", all.join(", "));
            return Err(Diagnostic::new(message, "name one by its digits"));
        }
    };
    ctx.node.stopped.insert(job);
    ctx.input(job, Input::Leave);
    interrupt(ctx, job);
    Ok(Some(described))
}
