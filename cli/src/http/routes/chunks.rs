//! Requests that list the chunks of a job, and that explain what has happened to a job or a chunk.

use axum::Json;
use axum::extract::{Path, Query, State};
use essaim_jobs::printable;
use essaim_node::{
    Cause, ChunkLabels, Detail, Excerpt, Finding, JobQuery, JobScope, LogReader, Segment,
    finding_of_output,
};
use essaim_run::{Lines, stream_name};
use essaim_service::control::JobSummary;
use essaim_store::{SealedOutput, Written};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{ChunkPath, JobPath, Reply, Shared};
use crate::explain::{Explanation, check_chunk};
use crate::http::api::Api;
use crate::http::monitor::fatal_chunks;
use crate::http::problem::Problem;
use crate::http::state::{JobInfo, JobState};
use crate::logs::state_name;
use crate::peer_label::peer_name;

/// Usual and maximum number of chunks in one page of a list.
const PAGE: usize = 100;
const MAX_PAGE: usize = 1_000;

/// State of a chunk. A chunk that will run again after a failure is `unfinished`.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ChunkState {
    Done,
    Failed,
    Unfinished,
}

/// Part of a job's input, with its result.
#[derive(Serialize, ToSchema)]
pub struct Chunk {
    /// Number of the chunk.
    chunk: u32,
    state: ChunkState,
    /// Short value of the chunk, its input file, or the position of its input in a text.
    input: Option<String>,
    /// Identifier of the machine that has run the chunk, in hexadecimal.
    peer: Option<String>,
    /// Name that this machine has given itself.
    name: Option<String>,
    /// Approximate processor time of the chunk, in seconds. It is lost when the node ends.
    cpu_seconds: Option<f64>,
    /// Number of bytes that the program has printed.
    bytes: Option<u64>,
}

/// Page of a list of chunks.
#[derive(Serialize, ToSchema)]
pub struct ChunkPage {
    chunks: Vec<Chunk>,
    /// Value of `from` for the next page, if there is one.
    next: Option<u32>,
}

/// Chunk, with all that is known about it.
#[derive(Serialize, ToSchema)]
pub struct ChunkStory {
    #[serde(flatten)]
    chunk: Chunk,
    /// End of what the program has written to standard error, with control characters escaped. If
    /// the chunk has failed, this text is in `findings`.
    stderr: String,
    /// Files that the job keeps because of `--out-file` or `--collect`.
    files: Vec<OutputFile>,
    findings: Vec<Explanation>,
    /// Ends of the streams of the chunk's runs, unless it is done. Those of a chunk that is running elsewhere arrive
    /// after the first request.
    logs: Vec<ChunkLog>,
}

/// End of one stream of one run of a chunk. Nobody checks it.
#[derive(Serialize, ToSchema)]
pub struct ChunkLog {
    /// Identifier of the machine of the run, in hexadecimal.
    peer: String,
    /// Name that this machine has given itself.
    name: Option<String>,
    /// State of the run: `running`, `ended` or `failed`.
    state: &'static str,
    /// Name of the stream, such as `standard error`.
    stream: String,
    /// Lines of at most the last 256 KiB, with control characters escaped.
    text: String,
}

impl ChunkLog {
    fn of(excerpt: &Excerpt) -> Vec<ChunkLog> {
        let worker = excerpt.run.worker;
        let lines = Lines::default().add(excerpt, true);
        let log = |lines: &[(u8, String)]| ChunkLog {
            peer: worker.to_string(),
            name: peer_name(&worker),
            state: state_name(excerpt.state),
            stream: stream_name(lines[0].0),
            text: lines.iter().flat_map(|(_, line)| [line, "\n"]).collect(),
        };
        lines.chunk_by(|one, other| one.0 == other.0).map(log).collect()
    }
}

/// File that the program has written.
#[derive(Serialize, ToSchema)]
pub struct OutputFile {
    /// Path of the file below the program's root folder. The program has chosen it.
    path: String,
    /// Length of the file.
    bytes: u64,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Filter {
    /// Number of the first chunk to consider.
    from: Option<u32>,
    /// Maximum number of chunks in the page; 100 by default.
    #[param(minimum = 1, maximum = 1_000)]
    limit: Option<usize>,
    /// State that the chunks must have.
    state: Option<ChunkState>,
    /// Beginning of the identifier of the machine that must have run the chunks.
    peer: Option<String>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Subject {
    /// Number of the chunk to explain, instead of the whole job.
    chunk: Option<u32>,
}

/// Chunks of one job, open for reading.
struct Chunks {
    segment: Segment,
    labels: ChunkLabels,
    /// Numbers of the chunks whose failure has ended the job.
    fatal: Vec<u32>,
}

impl Chunks {
    async fn open(api: &Api, job: &JobSummary) -> Result<Chunks, Problem> {
        let segment = api.monitor.segment(job.job).await?;
        let fatal = fatal_chunks(api.monitor.outcome(job.job).await.as_ref());
        Ok(Chunks { labels: ChunkLabels::new(segment.clone()), segment, fatal })
    }

    /// Returns the output of a chunk, with the tab that has run it as its worker. That of a divided chunk
    /// is the output of its last part.
    fn output(&self, index: u32) -> Option<SealedOutput> {
        let outputs = &self.segment.outputs;
        let output = outputs.standing_for(index, outputs.get(index)?).ok()?.pop()?;
        let worker = outputs.runs().tab(index).map_or(output.worker, |(id, _)| id);
        Some(SealedOutput { worker, ..output })
    }

    fn state(&self, index: u32, output: Option<&SealedOutput>) -> ChunkState {
        match output {
            Some(output) if output.failed => ChunkState::Failed,
            Some(_) => ChunkState::Done,
            None if self.fatal.contains(&self.segment.number(index)) => ChunkState::Failed,
            None => ChunkState::Unfinished,
        }
    }

    /// Describes a chunk. Blocks.
    fn describe(&mut self, index: u32, output: Option<&SealedOutput>) -> Chunk {
        let outputs = &self.segment.outputs;
        let parts = outputs.get(index).and_then(|output| outputs.standing_for(index, output).ok());
        let len = |part: &SealedOutput| match part.printed() {
            Ok(printed) if !part.failed => Some(printed.len()),
            _ => None,
        };
        let tab = outputs.runs().tab(index).map(|(_, name)| name);
        Chunk {
            chunk: self.segment.number(index),
            state: self.state(index, output),
            input: self.labels.text(index),
            peer: output.map(|output| output.worker.to_string()),
            name: output.and_then(|output| tab.or_else(|| peer_name(&output.worker))),
            cpu_seconds: output.and_then(|output| output.cpu).map(|cpu| cpu.as_secs_f64()),
            bytes: parts.and_then(|parts| parts.iter().map(len).sum()),
        }
    }

    /// Lists up to `limit` chunks that pass the filter. Blocks.
    fn page(mut self, filter: &Filter, limit: usize) -> ChunkPage {
        let first = self.segment.manifest.description.first_chunk;
        let count = self.segment.manifest.chunks;
        let mut chunks = Vec::new();
        let mut matching = std::collections::HashMap::new();
        for index in filter.from.unwrap_or(0).saturating_sub(first)..count {
            let output = self.output(index);
            let is_of = |peer: &String| {
                output.as_ref().is_some_and(|SealedOutput { worker, .. }| {
                    *matching.entry(*worker).or_insert_with(|| worker.to_string().starts_with(peer))
                })
            };
            let has_state = |state| state == self.state(index, output.as_ref());
            if !(filter.state.is_none_or(has_state) && filter.peer.as_ref().is_none_or(is_of)) {
                continue;
            }
            if chunks.len() == limit {
                return ChunkPage { chunks, next: Some(first + index) };
            }
            chunks.push(self.describe(index, output.as_ref()));
        }
        ChunkPage { chunks, next: None }
    }
}

/// Lists the chunks of a job in their order, one page at a time.
#[utoipa::path(
    get, path = "/jobs/{job}/chunks", tag = "chunks", params(JobPath, Filter),
    responses((status = 200, description = "Page of the list.", body = ChunkPage))
)]
pub async fn list_chunks(
    State(api): Shared,
    Path(path): Path<JobPath>,
    Query(filter): Query<Filter>,
) -> Reply<ChunkPage> {
    let limit = filter.limit.unwrap_or(PAGE);
    if !(1..=MAX_PAGE).contains(&limit) {
        let hint =
            format!("give a limit from 1 to {MAX_PAGE}, and ask for further pages with `from`");
        return Err(Problem::invalid(format!("a page cannot have {limit} chunks"), hint));
    }
    let chunks = Chunks::open(&api, &api.monitor.find(&path.job).await?.summary).await?;
    Ok(Json(tokio::task::spawn_blocking(move || chunks.page(&filter, limit)).await?))
}

/// Returns a chunk, with its standard error, its logs, its files, and the reasons for its state.
#[utoipa::path(
    get, path = "/jobs/{job}/chunks/{chunk}", tag = "chunks", params(ChunkPath),
    responses((
        status = 200, description = "All that is known about the chunk.",
        body = ChunkStory
    ))
)]
pub async fn show_chunk(State(api): Shared, Path(path): Path<ChunkPath>) -> Reply<ChunkStory> {
    let job = api.monitor.find(&path.job).await?;
    let index = index_of(&job.summary, path.chunk)?;
    let findings = explain(&api, &job, Some(path.chunk)).await?;
    let mut chunks = Chunks::open(&api, &job.summary).await?;
    let excerpts =
        api.monitor.service.logs(&mut LogReader::new(job.summary.job, Some(index))).await;
    let story = move || {
        let output = chunks.output(index);
        let Written { files, stderr } =
            output.as_ref().and_then(|output| output.written().ok()).unwrap_or_default();
        let files =
            files.into_iter().map(|(path, file)| OutputFile { path, bytes: file.len() }).collect();
        let chunk = chunks.describe(index, output.as_ref());
        let logs = if chunk.state == ChunkState::Done {
            Vec::new()
        } else {
            excerpts.iter().flat_map(ChunkLog::of).collect()
        };
        ChunkStory { chunk, stderr: printable(&stderr), files, findings, logs }
    };
    Ok(Json(tokio::task::spawn_blocking(story).await?))
}

/// Explains why a job or a chunk is waiting or has failed, as `essaim explain` does.
#[utoipa::path(
    get, path = "/jobs/{job}/explain", tag = "jobs", params(JobPath, Subject),
    responses((
        status = 200, description = "Reasons, the most direct one first.",
        body = Vec<Explanation>
    ))
)]
pub async fn explain_job(
    State(api): Shared,
    Path(path): Path<JobPath>,
    Query(subject): Query<Subject>,
) -> Reply<Vec<Explanation>> {
    explain(&api, &api.monitor.find(&path.job).await?, subject.chunk).await.map(Json)
}

/// Returns the index of the chunk with the number `chunk` in its job.
///
/// # Errors
/// Returns an error if the job has no such chunk.
pub fn index_of(job: &JobSummary, chunk: u32) -> Result<u32, Problem> {
    match check_chunk(&job.job.short(), Some(chunk), job.first_chunk, job.chunks.into()) {
        Ok(()) => Ok(chunk - job.first_chunk),
        Err(fail) => Err(Problem::of(axum::http::StatusCode::NOT_FOUND, &fail)),
    }
}

async fn explain(
    api: &Api,
    job: &JobInfo,
    chunk: Option<u32>,
) -> Result<Vec<Explanation>, Problem> {
    let node = &api.monitor.node;
    let id = job.summary.job;
    let index = chunk.map(|chunk| index_of(&job.summary, chunk)).transpose()?;
    let query = JobQuery::one(id, JobScope::Running, Detail::Findings(chunk));
    let running = node.snapshot(query).await.into_findings();
    let mut findings = Some(running).filter(|findings| !findings.is_empty());
    if findings.is_none()
        && let Some(index) = index
    {
        findings = of_output(api, &job.summary, index).await;
    }
    if findings.is_none() && job.state == JobState::Running {
        // The job has ended since the last observation.
        api.monitor.refresh().await;
    }
    let findings = match (findings, api.monitor.outcome(id).await) {
        (Some(findings), _) => findings,
        (None, Some(outcome)) => {
            chunk.map_or_else(|| outcome.findings.clone(), |chunk| outcome.of_chunk(chunk))
        }
        (None, None) if job.state == JobState::Done => {
            vec![Finding { chunk, ..Finding::of(Cause::Done) }]
        }
        (None, None) => {
            let number = Some((job.summary.chunks - job.summary.sealed).into());
            vec![Finding { chunk, number, ..Finding::of(Cause::Detached) }]
        }
    };
    let findings = findings
        .into_iter()
        .map(|found| if api.monitor.accepts_jobs { with_api_hint(found) } else { found });
    Ok(findings.map(|found| Explanation::new(found, &id.short())).collect())
}

/// Replaces the hints about a job's end, which speak of commands.
fn with_api_hint(found: Finding) -> Finding {
    let hint = match found.cause {
        Cause::Done => "",
        Cause::SomeFailed => "if you remove the job and submit it again, only what failed runs",
        Cause::DiskFull if found.peers.is_empty() => "free some disk space, and attach the job",
        Cause::Cancelled => "if you submit the job again, only what was not done runs",
        Cause::Detached => "attach the job to continue it",
        _ => return found,
    };
    Finding { hint: Some(hint.to_owned()), ..found }
}

/// Describes a chunk of a job that does not run, if the chunk has a final result on the disk.
async fn of_output(api: &Api, job: &JobSummary, index: u32) -> Option<Vec<Finding>> {
    let segment = api.monitor.segment(job.job).await.ok()?;
    let net = api.monitor.node.net();
    let found = tokio::task::block_in_place(|| finding_of_output(segment, index, net.node()))?;
    Some(vec![found.with_names(net.names())])
}
