//! Metrics in the text format of Prometheus. No label contains text from a peer or a program.

use axum::extract::State;
use axum::http::header;
use axum::response::IntoResponse;

use super::Shared;
use crate::http::state::{self, JobInfo, JobState};

/// Returns the metrics of the node and its running jobs, for Prometheus.
#[utoipa::path(
    get, path = "/metrics", tag = "node",
    responses((status = 200, description = "Metrics.", body = String, content_type = "text/plain"))
)]
pub async fn read_metrics(State(api): Shared) -> impl IntoResponse {
    let text = text(&api.monitor.state().borrow());
    ([(header::CONTENT_TYPE, "text/plain; version=0.0.4; charset=utf-8")], text)
}

fn text(state: &state::State) -> String {
    let (status, lending) = (&state.node.status, &state.node.status.lending);
    let one = |value: f64| vec![(String::new(), value)];
    let in_state = |wanted| state.jobs.iter().filter(move |job| job.state == wanted);
    let per_job = |of: fn(&JobInfo) -> f64| {
        in_state(JobState::Running)
            .map(|job| (format!("{{id=\"{}\"}}", job.summary.job), of(job)))
            .collect()
    };
    let states = [
        JobState::Running,
        JobState::Detached,
        JobState::Done,
        JobState::Failed,
        JobState::Cancelled,
    ];
    let jobs =
        states.map(|it| (format!("{{state=\"{}\"}}", it.name()), in_state(it).count() as f64));
    let metrics = [
        ("cores", "Maximum number of cores that the node lends.", one(lending.cpus.into())),
        ("cores_lent", "Number of cores that the node lends now.", one(lending.lent.into())),
        ("paused", "1 if the owner has paused the node.", one(u8::from(status.paused).into())),
        ("peers_connected", "Number of connected peers.", one(lending.connected as f64)),
        (
            "chunks_run_total",
            "Number of chunks that the node has run.",
            one(lending.chunks_run as f64),
        ),
        (
            "chunks_failed_total",
            "Number of these chunks that have failed.",
            one(lending.chunks_failed as f64),
        ),
        ("jobs", "Number of the user's jobs in each state.", jobs.into()),
        (
            "job_chunks",
            "Number of chunks in a running job.",
            per_job(|job| job.summary.chunks.into()),
        ),
        (
            "job_chunks_sealed",
            "Number of its chunks with a final result.",
            per_job(|job| job.summary.sealed.into()),
        ),
        (
            "job_chunks_failed",
            "Number of its chunks that have failed for good.",
            per_job(|job| job.summary.failed.into()),
        ),
        ("job_machines", "Number of machines that work on it.", per_job(|job| job.machines.into())),
    ];
    let mut text = String::new();
    for (name, help, values) in metrics {
        let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
        text += &format!("# HELP essaim_{name} {help}\n# TYPE essaim_{name} {kind}\n");
        text.extend(
            values.into_iter().map(|(labels, value)| format!("essaim_{name}{labels} {value}\n")),
        );
    }
    text
}
