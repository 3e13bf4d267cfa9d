//! Requests that list jobs, and that cancel, detach, continue or remove one.

use std::time::Duration;

use axum::Json;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use essaim_jobs::JobId;
use essaim_run as run;
use essaim_service::control;
use serde::Deserialize;
use utoipa::IntoParams;

use super::fold::try_fold;
use super::{JobPath, Reply, Shared};
use crate::http::api::{Api, to_the_end};
use crate::http::problem::Problem;
use crate::http::state::{JobInfo, JobState};

/// Maximum time for which a request waits until the node has left a job.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Waiting {
    /// Maximum number of seconds to wait until the job has stopped running.
    #[param(maximum = 65_535)]
    wait: Option<u16>,
}

/// Lists the jobs of this node's home folder: the stored ones, and the 64 that ended last.
///
/// In a default home, the list also has the jobs that the user's other processes follow. They can
/// only be cancelled.
#[utoipa::path(
    get, path = "/jobs", tag = "jobs",
    responses((status = 200, description = "Jobs, the newest first.", body = Vec<JobInfo>))
)]
pub async fn list_jobs(State(api): Shared) -> Json<Vec<JobInfo>> {
    Json(api.monitor.state().borrow().jobs.clone())
}

/// Returns the state of a job, at once or after its end.
#[utoipa::path(
    get, path = "/jobs/{job}", tag = "jobs", params(JobPath, Waiting),
    responses((status = 200, description = "State of the job.", body = JobInfo))
)]
pub async fn show_job(
    State(api): Shared,
    Path(path): Path<JobPath>,
    Query(waiting): Query<Waiting>,
) -> Reply<JobInfo> {
    let job = api.monitor.find(&path.job).await?.summary.job;
    after_end(&api, job, Duration::from_secs(waiting.wait.unwrap_or(0).into())).await
}

/// Cancels a job on all machines. It cannot be continued.
#[utoipa::path(
    post, path = "/jobs/{job}/cancel", tag = "jobs", params(JobPath),
    responses((status = 200, description = "New state of the job.", body = JobInfo))
)]
pub async fn cancel_job(State(api): Shared, Path(path): Path<JobPath>) -> Reply<JobInfo> {
    let job = in_state(&api, &path, JobState::Running).await?;
    let Some(home) = api.monitor.other_home(job).await else {
        api.monitor.node.cancel(job).await;
        return after_end(&api, job, LEAVE_TIMEOUT).await;
    };
    let info = api.monitor.find(&path.job).await?;
    let cancelled = control::cancel(&home, job).await.ok().flatten();
    let ended = || Problem::conflict(format!("job {} has just ended", job.short()), "");
    cancelled.map(|()| Json(JobInfo { state: JobState::Cancelled, ..info })).ok_or_else(ended)
}

/// Hands a job over to the peers that work on it. Without a peer, the job stands still.
#[utoipa::path(
    post, path = "/jobs/{job}/detach", tag = "jobs", params(JobPath),
    responses((
        status = 200,
        description = "New state of the job. It still runs if the handover takes long.",
        body = JobInfo
    ))
)]
pub async fn detach_job(State(api): Shared, Path(path): Path<JobPath>) -> Reply<JobInfo> {
    api.check_open()?;
    let job = in_state(&api, &path, JobState::Running).await?;
    api.monitor.check_own(job).await?;
    api.monitor.node.detach(job, Duration::ZERO).await;
    after_end(&api, job, LEAVE_TIMEOUT).await
}

/// Continues a detached job, also one that `essaim run` has left in this home folder.
#[utoipa::path(
    post, path = "/jobs/{job}/attach", tag = "jobs", params(JobPath),
    responses((status = 200, description = "New state of the job.", body = JobInfo))
)]
pub async fn attach_job(State(api): Shared, Path(path): Path<JobPath>) -> Reply<JobInfo> {
    to_the_end(async move {
        let _opening = api.opening.lock().await;
        api.check_open()?;
        let job = in_state(&api, &path, JobState::Detached).await?;
        api.left(job).await;
        let service = &api.monitor.service;
        let opened = service.attach(job).await.map(|job| run::follow(service, job, None));
        api.keep(opened, try_fold).await.map(Json)
    })
    .await
}

/// Deletes a job that has ended.
///
/// Unless it had the option `--no-cache`, its outputs move to the result cache, as those of `essaim
/// run` do. They can be read, and later jobs reuse them, until the cache needs the space.
#[utoipa::path(
    delete, path = "/jobs/{job}", tag = "jobs", params(JobPath),
    responses((status = 204, description = "The job is not stored any more."))
)]
pub async fn remove_job(
    State(api): Shared,
    Path(path): Path<JobPath>,
) -> Result<StatusCode, Problem> {
    to_the_end(async move {
        let _opening = api.opening.lock().await;
        api.check_open()?;
        let info = api.monitor.find(&path.job).await?;
        let job = info.summary.job;
        // Peers may be working on a detached job, and only its author can tell them to stop.
        if [JobState::Running, JobState::Detached].contains(&info.state) {
            let message = format!("job {} is {}", job.short(), info.state.name());
            let hint = "cancel it; a detached job has to be attached first";
            return Err(Problem::conflict(message, hint));
        }
        if info.stored {
            tokio::task::block_in_place(|| api.monitor.node.forget(job))
                .map_err(|error| Problem::of_disk(&error))?;
            api.take_folded(job);
            api.monitor.remove(job).await;
        }
        Ok(StatusCode::NO_CONTENT)
    })
    .await
}

/// Returns the identifier of a job that has to be in the state `wanted`.
async fn in_state(api: &Api, path: &JobPath, wanted: JobState) -> Result<JobId, Problem> {
    let JobInfo { summary, state, .. } = api.monitor.find(&path.job).await?;
    if state == wanted {
        return Ok(summary.job);
    }
    let message =
        format!("job {} is {}, and not {}", summary.job.short(), state.name(), wanted.name());
    let hint = if state == JobState::Detached { "attach it first" } else { "" };
    Err(Problem::conflict(message, hint))
}

/// Returns the state of a job when the node has left it, or after the time `longest`.
async fn after_end(api: &Api, job: JobId, longest: Duration) -> Reply<JobInfo> {
    let is_running = |info: &JobInfo| info.summary.job == job && info.state == JobState::Running;
    let ended = async {
        api.left(job).await;
        // The sender lives as long as `api`.
        let _ = api.monitor.state().wait_for(|state| !state.jobs.iter().any(is_running)).await;
    };
    // After the timeout, the state says that the job still runs.
    let _ = tokio::time::timeout(longest, ended).await;
    api.monitor.find(&job.to_string()).await.map(Json)
}
