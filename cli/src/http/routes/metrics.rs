//! Metrics in the text format of Prometheus. No label contains text from a peer or a program.

use axum::extract::State;
use axum::http::header;
use axum::response::IntoResponse;

use super::Shared;
use crate::http::state::JobState::{Cancelled, Detached, Done, Failed, Running};
use crate::http::state::{self, JobInfo};

/// Name and description of a metric of a job, and the function that reads its value.
type JobMetric = (&'static str, &'static str, fn(&JobInfo) -> u32);

/// Metrics of each running job.
const OF_JOB: [JobMetric; 4] = [
    ("job_chunks", "Number of chunks in a running job.", |job| job.summary.chunks),
    ("job_chunks_sealed", "Number of its chunks with a final result.", |job| job.summary.sealed),
    ("job_chunks_failed", "Number of its chunks that have failed for good.", |job| {
        job.summary.failed
    }),
    ("job_machines", "Number of machines that work on it.", |job| job.machines),
];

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
    let status = &state.node.status;
    let lending = &state.node.status.lending;
    let in_state = |wanted| state.jobs.iter().filter(move |job| job.state == wanted);
    let of_node: [(&str, &str, u64); 6] = [
        ("cores", "Maximum number of cores that this machine lends.", lending.cpus.into()),
        ("cores_lent", "Number of cores that this machine lends now.", lending.lent.into()),
        ("paused", "1 if the owner has paused this machine.", status.paused.into()),
        ("peers_connected", "Number of connected machines.", lending.connected as u64),
        ("chunks_run_total", "Number of chunks that this machine has run.", lending.chunks_run),
        ("chunks_failed_total", "Number of these chunks that have failed.", lending.chunks_failed),
    ];
    let mut text = String::new();
    for (name, help, value) in of_node {
        text += &format!("{}essaim_{name} {value}\n", heading(name, help));
    }
    text += &heading("jobs", "Number of the user's jobs in each state.");
    for wanted in [Running, Detached, Done, Failed, Cancelled] {
        text +=
            &format!("essaim_jobs{{state=\"{}\"}} {}\n", wanted.name(), in_state(wanted).count());
    }
    for (name, help, of) in OF_JOB {
        text += &heading(name, help);
        for job in in_state(Running) {
            text += &format!("essaim_{name}{{id=\"{}\"}} {}\n", job.summary.job, of(job));
        }
    }
    text
}

/// Returns the lines that precede the values of a metric.
fn heading(name: &str, help: &str) -> String {
    let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
    format!("# HELP essaim_{name} {help}\n# TYPE essaim_{name} {kind}\n")
}
