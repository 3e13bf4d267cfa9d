//! Request that submits a job. The job is planned by the code of `essaim run`, but it can name only
//! uploaded files and installed programs, and never a path on this machine.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};

use axum::Json;
use axum::extract::{FromRequest, Request, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use essaim_jobs::{BlobId, printable, printable_line, split};
use essaim_run::{Given, Invocation, JobSpec, OptionKind, Options, Plan, Row, Settings, TABLE};
use essaim_service::report::{Event, Observer, Reporter};
use essaim_store::{ProgramName, Programs, UploadNames};
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::block_in_place;
use utoipa::ToSchema;
use utoipa::openapi::schema::{ArrayBuilder, ObjectBuilder, SchemaType, Type};

use super::Shared;
use super::fold::try_fold;
use super::uploads::{BODY_TIMEOUT, too_slow};
use crate::args::job_options;
use crate::examples;
use crate::fail::Fail;
use crate::http::api::{Api, to_the_end};
use crate::http::problem::Problem;
use crate::http::state::JobInfo;

/// Description of a new job. It has exactly one of `inputs`, `range` and `values`.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct NewJob {
    program: Program,
    /// Input files. They are unpacked and split between records, unless an option such as `--per-file` is given.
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
    #[serde(default)]
    #[schema(schema_with = settings_schema)]
    settings: Options,
}

/// Program of a job.
#[derive(Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Program {
    /// Name of the file, such as `count.wasm` or `count.py`. Without a hash, it is the name of an
    /// installed program or of an example, or with the option `native` that of a command. The node must have been
    /// started with `--native` for that.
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
    let folder = api.files.names().map_err(|error| Problem::of_disk(&error))?;
    let mut names = Names { folder, given: Vec::new() };
    let (spec, given) = block_in_place(|| spec(&api, job, &mut names))?;
    let service = &api.monitor.service;
    let swarm = &api.monitor.swarm;
    let warnings = Arc::new(Warnings(Mutex::new(Some(Vec::new()))));
    let reporter = Reporter(warnings.clone());
    let plan = async {
        let mut options = Settings::read()?.choose(spec, given, swarm)?;
        if options.names_own_files() {
            let message = "the API does not accept --in, --transfer, --trc, --with and --per-file -N: they name files of this machine";
            return Err(Fail::new(
                message,
                "upload the files, and give them as `inputs` or `data`",
            )
            .wrong_use());
        }
        options.output.is_kept = true;
        options.command = "POST /api/v1/jobs".to_owned();
        let invocation = block_in_place(|| Invocation::new(options, reporter))?;
        Plan::on(service, invocation).await
    };
    let plan = plan.await.map_err(|fail| names.problem(&fail))?;
    drop(permit);
    let _opening = api.opening.lock().await;
    api.check_open()?;
    let submitted = plan.submit(service, None).await;
    let warnings = warnings.0.lock().unwrap_or_else(PoisonError::into_inner).take();
    let warnings = warnings.iter().flatten().map(|text| printable(&names.shorten(text))).collect();
    Ok(JobInfo { warnings, ..api.keep(submitted, try_fold).await? })
}

/// Warnings about a job; `None` once it is submitted.
struct Warnings(Mutex<Option<Vec<String>>>);

impl Observer for Warnings {
    fn event(&self, Event { text, fields, .. }: Event) {
        if let Some(all) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner)
            && fields.get("hint").is_some()
        {
            all.extend(text.map(|text| text.trim_start_matches("essaim: ").to_owned()));
        }
    }
}

/// Converts a request into the description of a job, and the options that it has in words.
fn spec(api: &Api, job: NewJob, names: &mut Names) -> Result<(JobSpec, Given), Problem> {
    let mut words = job.args.iter().chain(&job.options).chain(job.values.iter().flatten());
    if words.any(|word| word.contains('\0')) {
        let message = "an argument, an option or a value has a zero byte";
        return Err(Problem::invalid(message, "pass such bytes in a file"));
    }
    let kinds = [!job.inputs.is_empty(), job.range.is_some(), !job.values.is_empty()];
    let options = job_options(&job.options);
    let options = options.map_err(|fail| Problem::of(StatusCode::UNPROCESSABLE_ENTITY, &fail))?;
    let is_set = || Settings::read().is_ok_and(|settings| settings.is_native(&job.settings));
    let is_native = options.is_on("native") || is_set();
    let program = match &job.program.hash {
        Some(hash) => names.add(&job.program.name, hash)?,
        // A path would name a file of this machine.
        None if is_native && job.program.name.contains(['/', '\\']) => {
            let hint = "upload the program, and give its hash";
            return Err(Problem::invalid("the name of a command has no slash", hint));
        }
        None if is_native => job.program.name.clone().into(),
        None => installed(api, &job.program.name)?,
    };
    if kinds.into_iter().filter(|is_given| *is_given).count() != 1 {
        let hint = "give exactly one of `inputs`, `range` and `values`";
        return Err(Problem::invalid("the job has no input, or several kinds of input", hint));
    }
    let mut spec = JobSpec::new(program).args(job.args);
    spec.options = job.settings;
    spec.values = job.values;
    for File { name, hash } in &job.data {
        spec.data.push((name.clone(), names.add(name, hash)?));
    }
    for File { name, hash } in &job.inputs {
        spec.inputs.push(names.add(name, hash)?);
    }
    let range = job.range.as_deref().map(split::parse_range).transpose();
    spec.range = range.map_err(|error| Problem::invalid(&error, error.hint()))?;
    Ok((spec, options))
}

/// Describes the field `settings` for the OpenAPI file.
fn settings_schema() -> ObjectBuilder {
    let of = |kind| ObjectBuilder::new().schema_type(kind);
    let all = TABLE.iter().fold(ObjectBuilder::new(), |all, &Row { name, kind, .. }| match kind {
        OptionKind::Text => all.property(name, of(Type::String.into())),
        OptionKind::Texts => all.property(name, ArrayBuilder::new().items(of(Type::String.into()))),
        OptionKind::Size => {
            all.property(name, of(SchemaType::from_iter([Type::Integer, Type::String])))
        }
        OptionKind::Number => all.property(name, of(Type::Integer.into())),
        OptionKind::Switch => all.property(name, of(Type::Boolean.into())),
    });
    all.description(Some("Options of `essaim run` by name, as in its settings file."))
}

fn installed(api: &Api, name: &str) -> Result<PathBuf, Problem> {
    let programs = Programs::of(api.named_home.as_deref()).ok();
    let found =
        programs.zip(name.parse::<ProgramName>().ok()).and_then(|(all, name)| all.find(&name));
    let example = || examples::file(name).map_err(|fail| Problem::of(StatusCode::CONFLICT, &fail));
    let found = if found.is_some() { found } else { example()? };
    let hint = "upload the program, or name one of `essaim programs`, or an example: mandelbrot, primes, wordcount";
    found.ok_or_else(|| {
        Problem::invalid(format!("no program {} is installed", printable_line(name)), hint)
    })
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

    /// Replaces the paths in a message. The client knows the files by their names.
    fn shorten(&self, text: &str) -> String {
        self.given.iter().fold(text.to_owned(), |text, (path, name)| {
            text.replace(&*path.to_string_lossy(), name)
        })
    }

    /// Converts an error of the plan.
    fn problem(&self, fail: &Fail) -> Problem {
        let (message, hint) = fail.parts();
        Problem::invalid(self.shorten(message), self.shorten(hint))
    }
}
