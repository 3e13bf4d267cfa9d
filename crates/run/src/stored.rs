//! Jobs on the disk: continues one, or writes the outputs that it has.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant, UNIX_EPOCH};

use essaim_jobs::{Diagnostic, Manifest};
use essaim_node::{
    ChunkLabels, Fold, JobSnapshot, Segment, bound_fields, bound_lines, doubt, earlier_bound,
    mounted, own_bound, sandbox, spec,
};
use essaim_service::control::JobSummary;
use essaim_service::report::format::{chunk, counts};
use essaim_service::report::{Error, Reporter};
use essaim_service::{Service, Storage, blocking};
use essaim_store::{Inputs, JobFiles, Outputs};
use essaim_view::source::first_edit;
use essaim_worker::{Program, StopFlag};
use serde_json::json;

use super::command::{self, Trace};
use super::divide::Divider;
use super::failures::Failures;
use super::follow::Followed;
use super::handle::Run;
use super::lanes::Jobs;
use super::options::OutputOptions;
use super::output::{
    Destination, Folding, OutputError, Reader, folded_in_order, not_folded, write_outputs,
};
use super::program::engine;
use super::remembered::Remembered;
use super::writes::check_stored;

/// Checked destination for the output of a job that is to be continued.
#[derive(Debug)]
pub struct Attaching {
    output: OutputOptions,
    /// True if the user has named another destination than the job remembers.
    is_new: bool,
    to: Destination,
    reporter: Reporter,
    failure: Arc<OnceLock<Error>>,
}

impl Attaching {
    /// Decides where the output goes: to the places that the job remembers, unless `given` names
    /// others. `job` is the job, if it is on this machine, and `key` a file with its author's key.
    ///
    /// # Errors
    /// Returns an error if a file that the job uses would be replaced, or a place cannot be written.
    pub fn new(
        job: Option<&JobFiles>,
        given: OutputOptions,
        key: Option<&Path>,
        reporter: Reporter,
    ) -> Result<Attaching, Error> {
        let notes = job.map(Remembered::of).unwrap_or_default();
        let output = notes.output(given.clone());
        let to = destination(&reporter, job, &output, notes.base(), key)?;
        let place = output.folder.as_ref().or(output.file.as_ref());
        if let Some(place) = place
            && given.folder.is_none()
            && given.file.is_none()
        {
            let message = format!(
                "essaim: the output goes to {}, which the job remembers; `-o -` prints it",
                place.display()
            );
            reporter.report(message, "destination", json!({ "path": place.to_string_lossy() }));
        }
        Ok(Attaching {
            output,
            is_new: given != OutputOptions::default(),
            to,
            reporter,
            failure: Arc::default(),
        })
    }

    /// Returns the place of the error with which a job of detached commands ends if one of them has failed.
    #[must_use]
    pub fn failure(&self) -> Arc<OnceLock<Error>> {
        Arc::clone(&self.failure)
    }

    /// Continues a job in the home of `service`. The summary counts from `began`.
    ///
    /// # Errors
    /// Returns an error if the job cannot be opened, or its outputs could not be folded or written.
    pub async fn start(
        self,
        service: &Service,
        files: JobFiles,
        began: Instant,
    ) -> Result<Run, Error> {
        let Attaching { output, is_new, to, reporter, failure } = self;
        let description = &files.row().manifest.body.description;
        let finished = || files.open().map_or(0, |(_, outputs)| outputs.sealed().len());
        check_unedited(service.home().dir(), &files.row().manifest.body, finished)?;
        command::restore(service.home().dir(), description)?;
        let of_steps = step_reader(service, &files, &output, is_new, &reporter, failure)?;
        let to = to.with_files_of(files.row())?.bringing_home(service.home().dir(), description)?;
        // If the program does not compile, the stored job is unchanged.
        let reducer = is_reduced(&files, &output)?.then(|| blocking(|| compile(&files)));
        let reducer = reducer.transpose()?;
        let job = service.attach(files.id()).await?;
        if is_new {
            let notes = Remembered::of(&files).with_output(&output);
            notes.store(&reporter, service.home().dir(), job.id);
        }
        let summary = JobSummary {
            name: job.manifest.description.name.clone(),
            sealed: job.progress.borrow().sealed,
            failed: job.outputs.failed().len() as u32,
            ..JobSummary::from(&JobSnapshot::new(job.id, &job.manifest))
        };
        let here =
            counts(summary.chunks.into(), summary.sealed.into(), summary.failed.into(), "here");
        reporter.report(format!("essaim: {}: {here}", summary.name), "attached", json!(summary));
        let folds = reducer.is_some();
        let (jobs, lane) = Jobs::new(service, reporter.clone());
        let divider = match output.can_divide() && job.manifest.description.out_files.is_empty() {
            true => Divider::new(&lane, &reporter),
            false => Divider::default(),
        };
        let writer = to.dividing(divider.clone()).writer(
            reducer.map(|program| || Ok(program)),
            job.spec(),
            None,
        );
        let followed = Followed::new(job, jobs, of_steps.or(Some(writer)), reporter);
        Ok(Followed { began, folds, divider, ..followed }.spawn(service))
    }
}

/// Checks that the remaining chunks of a job would get the same files of this machine as the finished ones.
pub(crate) fn check_unedited(
    home: &Path,
    job: &Manifest,
    finished: impl FnOnce() -> u64,
) -> Result<(), Error> {
    let run = job.description.program.run().filter(|_| job.description.program.is_live());
    let Some(file) = run.and_then(|run| blocking(|| first_edit(home, run))) else { return Ok(()) };
    if finished() == u64::from(job.chunks) {
        return Ok(());
    }
    let id = job.id().short();
    let file = essaim_jobs::printable_line(&file.to_string_lossy());
    let message = format!("job {id} cannot go on: {file} has changed since the job read it");
    let hint = format!(
        "run the job's command without --resume, to get all results with the new version; `essaim results {id}` \
         prints those of the old one"
    );
    Err(Error::new(message, hint))
}

/// Returns the reader for a job whose chunks are steps, if it is one. The user must not have named `other_places`.
fn step_reader(
    service: &Service,
    job: &JobFiles,
    output: &OutputOptions,
    other_places: bool,
    reporter: &Reporter,
    failure: Arc<OnceLock<Error>>,
) -> Result<Option<Reader>, Error> {
    let program = &job.row().manifest.body.description.program;
    if program.step().is_none() {
        return Ok(None);
    } else if other_places {
        let message = "a detached command prints and saves as it would have here";
        return Err(Error::new(message, "leave out the options for the output").wrong_use());
    }
    let unknown = || {
        Error::new(
            "this home does not know where the files of the command belong",
            "attach it where it was started",
        )
    };
    let landing = Remembered::of(job).landing.ok_or_else(unknown)?;
    let landing: crate::exec::Landing = serde_json::from_value(landing).map_err(|_| unknown())?;
    let open = |run| Trace::open(service.home().dir(), run);
    let trace = program.run().map(open).transpose()?;
    let home = service.home().dir().to_owned();
    Ok(Some(landing.reader(home, trace, output.clone(), reporter.clone(), failure)))
}

/// Returns the destination for the output of a job, after checking all files that would be written.
/// The paths of output files begin at `base`.
fn destination(
    reporter: &Reporter,
    job: Option<&JobFiles>,
    output: &OutputOptions,
    base: PathBuf,
    key: Option<&Path>,
) -> Result<Destination, Error> {
    if job.is_some_and(|job| job.row().manifest.body.code.len == 0) {
        let message = "this job was kept without its program: these are the outputs of its \
                       chunks, not reduced to one result";
        let hint = "if the program has a function `reduce`, run the job again";
        reporter.warn(&Diagnostic::new(message, hint), "unreduced");
    }
    let used = blocking(|| check_stored(job, output, &base, key))?;
    Ok(Destination::new(reporter, output)?.beside(Arc::new(used), base))
}

/// Writes the outputs that a stored job has, in the form in which its command has. `rest` says how to
/// get the missing ones. Blocks.
///
/// # Errors
/// Returns an error if an output is missing, or if the outputs cannot be folded or written. The
/// outputs before the first missing one are written nevertheless.
pub fn write(
    home: &Storage,
    job: &JobFiles,
    output: &OutputOptions,
    reporter: &Reporter,
    rest: &str,
) -> Result<(), Error> {
    if job.row().manifest.body.is_open() {
        return Err(Error::of_open_job(job.id()));
    }
    let output = &Remembered::of(job).form(output.clone());
    let to = destination(reporter, Some(job), output, PathBuf::new(), None)?;
    let me = home.me()?;
    let manifest = Arc::new(job.row().manifest.body.clone());
    let (inputs, outputs) = job.open()?;
    report_bound(&outputs, reporter);
    let chunks = manifest.chunks.into();
    let sealed = outputs.sealed().len();
    let here = counts(chunks, sealed, outputs.failed().len(), "are here");
    // `reason` says what the missing outputs mean, and `more` how to get all that are here.
    let incomplete = |reason: &str, more: &str| {
        let join = |text: &str| if text.is_empty() { String::new() } else { format!("; {text}") };
        Error::new(format!("{here}{}", join(reason)), format!("{rest}{}", join(more)))
    };
    let folds = is_reduced(job, output)?;
    if folds && sealed < chunks {
        let reason = format!(
            "{} folds its outputs, which needs all of them",
            manifest.description.name.as_str()
        );
        return Err(incomplete(&reason, "--results DIR writes those that are here to files"));
    }
    let fold = folds.then(|| fold(job, &inputs)).transpose()?;
    let fold = fold.map(|fold| Folding { fold, combiner: None });
    let has_content =
        |file: &&PathBuf| file.metadata().is_ok_and(|about| about.is_file() && about.len() > 0);
    let is_part = sealed == chunks && !outputs.failed().is_empty() && !output.is_printed();
    if is_part && let Some(file) = output.file.as_ref().filter(has_content) {
        let reason = format!("{} is not replaced by a part of the output", file.display());
        return Err(incomplete(&reason, "-o with a new name saves the part"));
    }
    let submitted = UNIX_EPOCH + Duration::from_millis(manifest.created_ms);
    let to = to
        .with_files_of(job.row())?
        .sparing(submitted)
        .bringing_home(home.dir(), &manifest.description)?;
    if output.folder.is_none() && !manifest.description.out_files.is_empty() {
        let message =
            "essaim: the job's output files are written again, from the current folder on";
        reporter.report(message, "out-files", json!({}));
    }
    let segment = Segment { manifest, inputs: Arc::new(inputs), outputs: Arc::new(outputs) };
    match write_outputs(std::iter::once(segment.clone()), to, fold, &StopFlag::default()) {
        Ok(()) | Err(OutputError::AllFailed) => {
            if folds {
                home.record_fold(job.id(), None);
            }
            let mut failures = Failures::default();
            failures.add(&segment, me, false);
            failures.error(true).map_or(Ok(()), Err)
        }
        Err(OutputError::JobEnded) if sealed == chunks => {
            Err(Error::new("the stored parts of a divided chunk cannot be read", rest))
        }
        Err(OutputError::JobEnded) => {
            let (reason, more) = explain_end(segment, output);
            Err(incomplete(&reason, more))
        }
        Err(OutputError::NotFolded(note)) => {
            home.record_fold(job.id(), Some(&note));
            Err(not_folded(&note))
        }
        Err(OutputError::Full(message)) => {
            Err(Error::new(message, "free some space, or write to another disk"))
        }
        Err(OutputError::Lost(e) | OutputError::Refused(e) | OutputError::Failed(e)) => Err(e),
    }
}

/// Reports how far the results from strangers among `outputs` are to be trusted.
fn report_bound(outputs: &Outputs, reporter: &Reporter) {
    let own = own_bound(outputs);
    let earlier = earlier_bound(outputs);
    let lines: Vec<_> = bound_lines(&own, &earlier).collect();
    if !lines.is_empty() {
        let fields =
            json!({ "bound": bound_fields(&own), "earlier_bound": bound_fields(&earlier) });
        reporter.report(format!("essaim: {}", lines.join("\n  ")), "bound", fields);
    }
    if let Some(warning) = doubt(&own) {
        reporter.warn(&warning, "doubted");
    }
}

/// Explains where the output of an incomplete job ends, and how to get all that is here.
fn explain_end(segment: Segment, output: &OutputOptions) -> (String, &'static str) {
    let more = "--unordered prints all that are here";
    match &output.file {
        _ if output.folder.is_some() => (String::new(), ""),
        Some(file) if !output.is_printed() => {
            let reason = format!("{} is not written before all are", file.display());
            (reason, "without -o, those that are here are printed")
        }
        _ if output.unordered => (String::new(), ""),
        _ => {
            let sealed = segment.outputs.sealed();
            let missing = (0..).find(|chunk| !sealed.contains(*chunk)).unwrap_or(0);
            let mut labels = ChunkLabels::new(segment);
            let input = labels.of(missing).text();
            let missing = chunk(labels.number(missing), input.as_deref());
            (format!("the output ends before {missing}"), more)
        }
    }
}

/// True if the outputs of a stored job have to be reduced to one result. Returns an error if they
/// are also wanted unordered.
fn is_reduced(job: &JobFiles, output: &OutputOptions) -> Result<bool, Error> {
    let manifest = &job.row().manifest.body;
    let is_reduced = manifest.description.options.reduces && output.can_fold();
    if is_reduced && output.unordered {
        let other = "--results DIR writes each output to a file";
        return Err(folded_in_order(manifest.description.name.as_str(), other));
    }
    Ok(is_reduced)
}

/// Prepares the program of a stored job to reduce the job's outputs to one result. Blocks until the
/// program is compiled.
///
/// # Errors
/// Returns an error if the program or its data files cannot be read, or if it does not compile.
pub fn fold(job: &JobFiles, inputs: &Inputs) -> Result<Fold, Error> {
    let program = compile(job)?;
    let manifest = &job.row().manifest.body;
    Ok(Fold { program, spec: spec(manifest, &mounted(inputs, manifest, true)?) })
}

fn compile(job: &JobFiles) -> Result<Program, Error> {
    let engine = engine(job.row().manifest.body.description.options.strict)?;
    let bytes = job.program().map_err(|e| {
        Error::new(
            format!("cannot read the job's program: {e}"),
            "cancel the job, and run it again",
        )
    })?;
    sandbox::load(&engine, &bytes.into(), || {}).map_err(|e| Error::of(&e, e.hint()))
}
