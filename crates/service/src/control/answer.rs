//! Answers the control-socket requests that every node supports.

use std::time::Duration;

use essaim_jobs::{JobId, Manifest};
use essaim_node::{LendingLimit, Node, Progress};

use super::{JobSummary, LendingRequest, Request, Response};

/// Maximum time to wait for a request such as `essaim pause` to take effect.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(3);

/// Pauses or resumes the node of this process, and waits for its status to change.
pub async fn apply(node: &Node, request: LendingRequest) {
    let paused = match request {
        LendingRequest::Pause => true,
        LendingRequest::Resume => false,
        LendingRequest::Status | LendingRequest::Finish => return,
    };
    node.pause(paused);
    let mut status = node.status();
    let changed = status.wait_for(|status| (status.why == Some(LendingLimit::Paused)) == paused);
    let _ = tokio::time::timeout(CHANGE_TIMEOUT, changed).await;
}

/// Answers a request received through the node's control socket. Only the requests that every node
/// supports are answered here. The others depend on the command that runs the node, and get the
/// response [`Response::NotApplicable`].
pub async fn answer(node: &Node, request: Request) -> Response {
    match request {
        Request::Snapshot => Response::Snapshot(Box::new(node.snapshot().await)),
        Request::Explain { job, chunk } => {
            node.diagnose(job, chunk).await.map_or(Response::NotApplicable, Response::findings)
        }
        Request::Jobs => {
            let saved = node.saved_jobs().await.unwrap_or_default();
            let open = open_jobs(node).await;
            let summary = |(manifest, progress): &(Manifest, Progress)| {
                let job = manifest.id();
                let summary = JobSummary::new(job, manifest, progress, open.contains(&job));
                JobSummary { chunks: progress.chunks, ..summary }
            };
            Response::Jobs(saved.iter().chain(&node.step_jobs().await).map(summary).collect())
        }
        Request::Outcomes => Response::outcomes(node.outcomes().unwrap_or_default()),
        Request::Cancel { job } if open_jobs(node).await.contains(&job) => {
            node.cancel(job).await;
            Response::Cancelled
        }
        Request::Lending(_) | Request::Cancel { .. } => Response::NotApplicable,
    }
}

/// Returns the identifiers of the user's jobs that the node works on.
async fn open_jobs(node: &Node) -> Vec<JobId> {
    let with_steps = node.step_jobs().await.into_iter().map(|(manifest, _)| manifest.id());
    let others = node.open_jobs(1).await.into_iter().map(|job| job.segment.manifest.id());
    others.chain(with_steps).collect()
}
