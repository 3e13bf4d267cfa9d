//! Request that submits a job. The job is planned by the code of `essaim run`, but it can name only
//! uploaded files and installed programs, and never a path on this machine.

use std::ffi::OsString;
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use axum::Json;
use axum::extract::{FromRequest, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use essaim::node::Submission;
use essaim::store::{ProgramName, Programs, UploadNames};
use essaim_jobs::{BlobId, printable_line, split};
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;
use utoipa::ToSchema;

use super::Shared;
use super::uploads::{BODY_TIMEOUT, too_slow};
use crate::args::http::job_options;
use crate::console::Console;
use crate::fail::Fail;
use crate::http::api::{Api, to_the_end};
use crate::http::problem::Problem;
use crate::http::state::JobInfo;
use crate::options::{DataOption, OutputOptions, RunOptions};
use crate::run::{Invocation, Plan, ThreadCount};

/// Description of a new job. It has exactly one of `inputs`, `range` and `values`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewJob {
    program: Program,
    /// Input files. They are split at line ends, unless an option such as `--per-file` is given.
    #[serde(default)]
    inputs: Vec<File>,
    /// Range of integers that is the input.
    #[schema(examples("0..1000"))]
    range: Option<String>,
    /// Lists of values, as behind `:::`. Each combination of values is one chunk.
    #[serde(default)]
    values: Vec<Vec<String>>,
    /// Files that the program can read on every machine, as with `--data`.
    #[serde(default)]
    data: Vec<File>,
    /// Arguments of the program, as behind `--`.
    #[serde(default)]
    args: Vec<String>,
    /// Options of `essaim run`, word by word. Options that name a file on this machine, or that
    /// concern the command's own output or cores, are refused.
    #[serde(default)]
    #[schema(examples(json!(["--trust", "quorum"])))]
    options: Vec<String>,
}

/// Program of a job.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Program {
    /// Name of the file, such as `count.wasm` or `count.py`. Without a hash, it is the name of an
    /// installed program.
    name: String,
    /// Hash of the uploaded file.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    hash: Option<String>,
}

/// Uploaded file, with its name in the job.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct File {
    /// Name of the file, without a folder.
    name: String,
    /// Hash of the uploaded file.
    #[schema(pattern = "^[0-9a-f]{64}$")]
    hash: String,
}

/// Submits a job.
///
/// The response comes when the input is split. An ended job stays on the disk until it is
/// removed. If the node ends, peers continue the job, and `essaim attach` can collect it.
#[utoipa::path(
    post, path = "/jobs", tag = "jobs", request_body = NewJob,
    responses((status = 201, description = "The job runs, or is done already.", body = JobInfo))
)]
pub async fn submit_job(State(api): Shared, request: Request) -> Result<Response, Problem> {
    api.check_open()?;
    let body = tokio::time::timeout(BODY_TIMEOUT, Json::<NewJob>::from_request(request, &()));
    let job = match body.await.map_err(|_| too_slow())? {
        Ok(Json(job)) => job,
        Err(rejection) => return Ok(rejection.into_response()),
    };
    // If the client gives up while it waits here, there is no job.
    let permit = Arc::clone(&api.plans).acquire_owned().await.ok();
    Ok((StatusCode::CREATED, Json(to_the_end(submit(api, job, permit)).await?)).into_response())
}

async fn submit(
    api: Arc<Api>,
    job: NewJob,
    permit: Option<OwnedSemaphorePermit>,
) -> Result<JobInfo, Problem> {
    let node = &api.monitor.node;
    let threads = ThreadCount::start(node.net().clone(), node.terms().cpus);
    let (submission, limit) = tokio::task::block_in_place(|| plan(&api, &job, &threads))?;
    drop((permit, threads));
    let _opening = api.opening.lock().await;
    api.check_open()?;
    api.follow(node.submit(submission).await, limit).await
}

/// Checks the program, and splits the input. Returns the job and its limit of real time. Blocks.
fn plan(
    api: &Api,
    job: &NewJob,
    threads: &ThreadCount,
) -> Result<(Submission, Option<Duration>), Problem> {
    let mut names = Names {
        folder: api.files.names().map_err(|error| Problem::of_disk(&error))?,
        given: Vec::new(),
    };
    let options = options(api, job, &mut names)?;
    let (home, quiet) = (api.monitor.node.home(), Console::new(false, true, 0));
    // Output files need no place on this machine: they stay with their chunks, as with --results.
    let output = OutputOptions { folder: Some(home.dir().to_owned()), ..OutputOptions::default() };
    let plan = Invocation::new(&RunOptions { output, ..options.clone() })
        .and_then(|it| Plan::new(quiet, &options, it, home, &|| threads.known()));
    let (template, _, mut draft, _) =
        plan.map_err(|fail| names.problem(&fail))?.into_template(options);
    draft.set_command("POST /api/v1/jobs");
    Ok((template.submission(draft, 0), template.options.wall))
}

/// Converts a request into the options of `essaim run`.
fn options(api: &Api, job: &NewJob, names: &mut Names) -> Result<RunOptions, Problem> {
    if job
        .args
        .iter()
        .chain(&job.options)
        .chain(job.values.iter().flatten())
        .any(|word| word.contains('\0'))
    {
        return Err(Problem::invalid(
            "an argument, an option or a value has a zero byte",
            "pass such bytes in a file",
        ));
    }
    let parsed = job_options(&job.options, api.monitor.swarm.is_private());
    let mut options =
        parsed.map_err(|fail| Problem::of(StatusCode::UNPROCESSABLE_ENTITY, &fail))?;
    options.program = match &job.program.hash {
        Some(hash) => names.add(&job.program.name, hash)?,
        None => installed(api, &job.program.name)?,
    };
    options.args.clone_from(&job.args);
    for File { name, hash } in &job.data {
        options.data.push(DataOption { name: Some(name.clone()), file: names.add(name, hash)? });
    }
    match (&job.inputs[..], &job.range, &job.values[..]) {
        ([_, ..], None, []) => {
            let files =
                job.inputs.iter().map(|file| names.add(&file.name, &file.hash).map(OsString::from));
            options.input.files = files.collect::<Result<_, _>>()?;
        }
        ([], Some(range), []) => {
            let range = split::parse_range(range)
                .map_err(|error| Problem::invalid(&error, error.hint()))?;
            // As an INPUT, the program's own `split` applies to it, unless a file is meant.
            let word = format!("{}..{}", range.start, range.end);
            if options.input.per_file || std::path::Path::new(&word).exists() {
                options.input.range = Some(range);
            } else {
                options.input.files = vec![word.into()];
            }
        }
        ([], None, [_, ..]) => options.input.values = Some(value_words(&job.values)?),
        _ => {
            let hint = "give exactly one of `inputs`, `range` and `values`";
            return Err(Problem::invalid("the job has no input, or several kinds of input", hint));
        }
    }
    Ok(options)
}

fn installed(api: &Api, name: &str) -> Result<PathBuf, Problem> {
    let programs = Programs::of(api.named_home.as_deref()).ok();
    let found =
        programs.zip(name.parse::<ProgramName>().ok()).and_then(|(all, name)| all.find(&name));
    let hint = "upload the program and give its hash; `essaim programs` lists the installed ones";
    found.ok_or_else(|| {
        Problem::invalid(format!("no program {} is installed", printable_line(name)), hint)
    })
}

/// Writes lists of values as on the command line.
fn value_words(lists: &[Vec<String>]) -> Result<Vec<OsString>, Problem> {
    // Behind `::::`, the next value would be the path of a file.
    if let Some(value) = lists.iter().flatten().find(|value| split::begins_list(value.as_bytes())) {
        return Err(Problem::invalid(
            format!("`{value}` cannot be a value"),
            "each list in `values` stands for one `:::`",
        ));
    }
    Ok(lists
        .iter()
        .flat_map(|list| [":::"].into_iter().chain(list.iter().map(String::as_str)))
        .map(Into::into)
        .collect())
}

/// Uploaded files of one job, under the names that the client has chosen.
struct Names {
    folder: UploadNames,
    /// Path and name of each file.
    given: Vec<(PathBuf, String)>,
}

impl Names {
    fn add(&mut self, name: &str, hash: &str) -> Result<PathBuf, Problem> {
        let added = BlobId::parse(hash)
            .ok_or(ErrorKind::NotFound.into())
            .and_then(|id| self.folder.add(id, name));
        let shown = printable_line(name);
        let path = added.map_err(|error| match error.kind() {
            ErrorKind::NotFound => Problem::invalid(
                format!("no uploaded file has the hash of {shown}"),
                "POST /api/v1/files uploads it",
            ),
            ErrorKind::InvalidFilename => Problem::invalid(
                format!("`{shown}` is not the name of a file"),
                "a name has 1 to 255 bytes, and no slash",
            ),
            _ => Problem::of_disk(&error),
        })?;
        self.given.push((path.clone(), name.to_owned()));
        Ok(path)
    }

    /// Converts an error of the plan. The client knows the files by their names.
    fn problem(&self, fail: &Fail) -> Problem {
        let shorten = |text: &str| {
            self.given.iter().fold(text.to_owned(), |text, (path, name)| {
                text.replace(&*path.to_string_lossy(), name)
            })
        };
        let (message, hint) = fail.parts();
        Problem::invalid(shorten(message), shorten(hint))
    }
}
