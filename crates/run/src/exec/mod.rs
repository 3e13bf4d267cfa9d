//! One step, as `essaim exec` runs it: a command with its input files, its output files and its streams.

mod detached;
mod files;
mod following;
mod landing;
mod outputs;
mod series;
mod streams;

use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::Mutex;
use std::time::SystemTime;

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;

use essaim_jobs::step::{Step, WORDS};
use essaim_jobs::{
    BlobId, Description, Diagnostic, FailureKind, FailureNote, JobId, encode, printable_line,
};
use essaim_node::{NewJob, StepNews};
use essaim_os::signal::HAS_LAST_WORD;
use essaim_service::report::{Error, Reporter};
use essaim_service::{Claim, RunningStep, Service, StepOrder, Storage};
use essaim_store::checkpoints::ChunkCheckpoints;
use essaim_store::{Draft, SealedOutput};
use essaim_view::survey::Survey;

use self::following::{Followed, Following, gone};
use self::streams::Streams;
use crate::command::{Command, Drops, Trace, secrets};
use crate::named_paths::NamedPaths;

use crate::failures::remedy;
use crate::files::not_stored;
use crate::input::{OwnFiles, warn_of_moved};
use crate::options::RunOptions;

use crate::program::CheckedProgram;

use crate::trees::Listing;
use crate::{resources, variables};

pub use self::files::ExecFiles;
pub(crate) use self::landing::Landing;
pub use self::series::{Series, SeriesCommand, SeriesEnd, SeriesProcess, SeriesStep, replay};

/// Maximum length of the name of a detached step, in bytes.
const DETACHED_NAME_BYTES: usize = 40;

/// Step that has been checked.
#[derive(Debug)]
pub struct Exec {
    options: RunOptions,
    description: Description,
    program: CheckedProgram,
    command: Option<Command>,
    named: NamedPaths,
    listing: Listing,
    landing: Landing,
    reporter: Reporter,
    /// Chunk that the step is, while its checkpoints matter.
    pushed: Mutex<Option<Pushed>>,
}

/// Step with checkpoints that a node has appended to a job.
#[derive(Debug)]
struct Pushed {
    /// Home folder of the node.
    home: PathBuf,
    job: JobId,
    chunk: u32,
    began: SystemTime,
}

/// Output of a step that has ended, whose files are not saved yet.
#[derive(Debug)]
pub struct StepOutput<'a> {
    exec: &'a Exec,
    /// Home folder of the node.
    home: PathBuf,
    status: u8,
    /// Output, and the connection that keeps its file.
    output: Option<(SealedOutput, RunningStep)>,
    trace: Option<Trace>,
}

impl Exec {
    /// Checks a step. Its `name` is for people.
    ///
    /// # Errors
    /// Returns an error if the program or an input cannot be used, or if an output has no place.
    pub fn new(
        mut options: RunOptions,
        files: &ExecFiles,
        name: Option<String>,
        reporter: Reporter,
    ) -> Result<Exec, Error> {
        let wrong = |message: &str, hint: &str| Err(Error::new(message, hint).wrong_use());
        options.cache = false;

        let of_shell = variables::of_shell(&options, &reporter)?;
        options.env.extend(of_shell);
        resources::check_checkpoint(&options)?;
        let command = Command::of(&mut options)?;
        let native = command.as_ref().map(|command| command.native.clone());
        if native.is_none()
            && (options.gpus > 0 || !options.with.is_empty() || !files.logs.is_empty())
        {
            return wrong("WebAssembly has no --gpus, --with and --log", "leave them out");
        }
        if options.chunk_memory.is_some() {
            return wrong(
                "--memory is no size",
                "a step has no placeholders: write a size, such as 2GiB",
            );
        } else if [options.args.len(), files.outputs.len(), files.logs.len()]
            .iter()
            .any(|count| *count > WORDS)
        {
            return wrong(
                &format!("a step can have at most {WORDS} arguments, and as many outputs"),
                "name a folder instead",
            );
        }

        let program = match &native {
            Some(native) => CheckedProgram::native(&reporter, options.program.clone(), native)?,
            None => CheckedProgram::read(&reporter, &options)?,
        };
        let mut sent = ExecFiles::default();
        let mut in_place = ExecFiles::default();
        let mut named = NamedPaths::default();
        if native.as_ref().is_none_or(|native| native.has_own_folder) {
            sent = files.with_checkpoint(&options.checkpoint);
        } else {
            in_place = files.clone();
            named = NamedPaths::of_step(
                &files.inputs,
                &[&files.outputs[..], &files.logs].concat(),
                &options,
            )?;
            named.make_folders()?;
        }
        let mut listing = Listing::default().with(&sent.inputs, options.is_native)?;
        let (targets, returns_rest) = sent.targets(&mut listing, options.is_native)?;
        warn_of_moved(&listing, &reporter);
        listing.report_withheld(&reporter);
        let mut description = options.describe(program.name.clone(), native);
        // Each step brings its own arguments and files.
        description.argv.clear();
        description.out_files.clear();
        description.has_trees = true;
        if !description.options.are_results_checked() {
            // The program that has started the step decides if a command runs again after its own failure.
            description.options.retries = 0;
        }
        // The list of jobs must tell many detached commands apart.
        let arguments = if options.detach { &options.args[..] } else { &[] };
        let line = || [std::slice::from_ref(&program.name), arguments].concat().join(" ");
        let output = if options.detach { None } else { files.outputs.first().cloned() };
        let name = name.or(output).unwrap_or_else(line);
        let name = essaim_jobs::bounds::cut(
            name,
            if options.detach { DETACHED_NAME_BYTES } else { essaim_jobs::bounds::NAME_BYTES },
        );
        let name = printable_line(&name);
        let landing = Landing {
            name,
            base: Default::default(),
            targets,
            returns_rest,
            folder: String::new(),
            newest: listing.times().first().copied().unwrap_or(SystemTime::UNIX_EPOCH),
            named: in_place,
            is_series: false,
            is_sandboxed: !description.is_native(),
        };
        Ok(Exec {
            options,
            description,
            program,
            command,
            named,
            listing,
            landing,
            reporter,
            pushed: Mutex::default(),
        })
    }

    /// Begins a job of the step in a home.
    fn job_without_chunks(&self, home: &Storage) -> Result<NewJob, Error> {
        let mut draft = home.draft().map_err(|error| not_stored(home.dir(), &error))?;
        draft.expect_transient_files();
        Ok(self.options.job(self.description.clone(), self.program.bytes.clone().into(), draft))
    }

    /// Writes all files of the step to a draft in a home. Also returns true if standard input was not empty.
    fn job(&self, home: &Storage, stdin: &mut dyn Read) -> Result<(NewJob, bool), Error> {
        let mut work = self.job_without_chunks(home)?;
        OwnFiles::default().add_listed(&self.listing, &mut work.draft, home.dir())?;
        let has_read = push(stdin, &mut work.draft).map_err(|error| {
            Error::new(format!("cannot copy standard input: {error}"), "-n leaves it unread")
        })?;
        Ok((work, has_read))
    }

    /// Describes the run of a native step, unless it is shown no files.
    fn survey(&self) -> Result<Option<Survey>, Error> {
        let Some(command) = &self.command else { return Ok(None) };
        let words = [std::slice::from_ref(&command.native.program), &self.options.args].concat();
        command.survey(words, &self.named, &self.options)
    }

    /// Returns the command line of the step, and the files that it returns.
    fn step(&self) -> Step {
        let Landing { targets, folder, returns_rest, .. } = &self.landing;
        let paths = |is_log| {
            let wanted = targets.iter().filter(|target| target.is_log == is_log);
            wanted.map(|target| target.inner.clone()).collect()
        };
        Step {
            argv: self.options.args.clone(),
            outputs: paths(false),
            logs: paths(true),
            folder: folder.clone(),
            returns_rest: *returns_rest,
            ..Step::default()
        }
    }

    /// Runs the step through the node of another process, and prints its streams. Returns `None` if that node takes no
    /// steps any more, and another one may.
    ///
    /// # Errors
    /// Returns an error if the step has not ended with an exit status, or if a stream cannot be written.
    pub async fn run(
        &self,
        service: &Service,
        stdin: &mut dyn Read,
    ) -> Result<Option<StepOutput<'_>>, Error> {
        // Reading standard input and packing the software can take any time.
        let Some(reservation) = service.reserve().await else { return Ok(None) };
        let home = service.home().dir().to_owned();
        let began = SystemTime::now();
        let (work, has_read) = self.job(&service.home(), stdin)?;
        let survey = self.survey()?;
        let begin = |survey| Trace::begin(service.home().dir(), survey);
        let mut trace = survey.as_ref().map(begin).transpose()?;
        let step = self.step();
        let folder = std::env::current_dir().unwrap_or_default();
        let command =
            (folder.as_os_str(), &self.options.program.as_os_str(), &self.landing.name, &step);
        let claim = Claim {
            command: BlobId::of(&encode(&command)),
            surroundings: survey.as_ref().map(Survey::surroundings),
        };
        let order = StepOrder {
            name: self.landing.name.clone(),
            step,
            run: trace.as_ref().map(Trace::id),
            claim: HAS_LAST_WORD.then_some(claim),
            ..StepOrder::default()
        };
        let Some(mut running) = service.step(work, order).await? else {
            return if has_read { Err(self.error(gone())) } else { Ok(None) };
        };
        let last_word = running.last_word();
        drop(reservation);
        let subject = &format!("step {}", self.landing.name);
        let reporter = &self.reporter;
        let following = Following {
            subject,
            reporter,
            streams: Streams::new(reporter)?,
            is_live: true,
            is_impatient: false,
        };
        let mut drops = Drops::default();
        let on_news = |news| {
            match news {
                StepNews::Dropped(reason) => drops.add(reason),
                StepNews::Appended(job, chunk) if self.has_checkpoint() => {
                    *self.pushed.locked() = Some(Pushed { home: home.clone(), job, chunk, began });
                }
                StepNews::TakenUp(run) => {
                    if let Some((trace, run)) = trace.as_mut().zip(run) {
                        trace.take_up(&home, run)?;
                    }
                    let message = format!(
                        "{subject} has gone on since its command has died, and does not start again"
                    );
                    let hint = "what it prints comes at its end; Ctrl-C ends it";
                    reporter.warn(&Diagnostic::new(message, hint), "taken-up");
                }
                _ => {}
            }
            Ok(())
        };
        let end =
            following.until_end(&mut running, on_news).await.map_err(|error| self.error(error))?;
        if !matches!(end, Followed::Unplaced(_) | Followed::Lost) {
            last_word.withdraw();
        }
        let run = trace.as_ref().map(Trace::id);
        let report_secrets = |machine: &str| {
            if let Some(run) = run.filter(|_| !machine.starts_with(&service.me().short())) {
                secrets::report_variables(
                    service.home().dir(),
                    run,
                    &self.options.env,
                    &self.reporter,
                );
            }
        };
        match end {
            Followed::Unplaced(error) => Err(self.error(error)),
            Followed::Lost => Err(self.error(gone())),
            Followed::Exited { machine, status, output } => {
                drops.report(&self.reporter);
                if status != 0 {
                    report_secrets(&machine);
                }
                Ok(Some(StepOutput {
                    exec: self,
                    home,
                    status,
                    output: Some((output, running)),
                    trace,
                }))
            }
            Followed::Failed { machine, note, is_shown } => {
                machine.as_deref().into_iter().for_each(report_secrets);
                let error = self.error(failure(machine.as_deref(), &note));
                let status = match note.exit_status() {
                    Some(status) if note.kind == FailureKind::Exit => status,
                    _ => return Err(error),
                };
                if !is_shown || self.description.is_native() {
                    self.reporter
                        .warn(&Diagnostic::new(error.parts().0, error.parts().1), "failed");
                }
                Ok(Some(StepOutput {
                    exec: self,
                    home,
                    status: (status as u8).max(1),
                    output: None,
                    trace,
                }))
            }
        }
    }

    /// True if the step has `--checkpoint`.
    #[must_use]
    pub fn has_checkpoint(&self) -> bool {
        !self.description.program.checkpoint().is_empty()
    }

    /// Saves the latest checkpoint of a step whose files have not come home, as after Ctrl-C. Blocks.
    pub fn rescue_checkpoint(&self) {
        let Some(Pushed { home, job, chunk, began }) = self.pushed.locked().take() else { return };
        let name = format!("step {}", self.landing.name);
        if self.landing.loose(&home).rescue(job, chunk, began, &name, &self.reporter) {
            ChunkCheckpoints::of(&home, job, chunk).remove();
        }
    }

    fn error(&self, error: Error) -> Error {
        self.landing.error(error)
    }
}

/// Returns the error for a step that has failed, perhaps on some machine.
fn failure(machine: Option<&str>, note: &FailureNote) -> Error {
    let Diagnostic { message, hint } = note.diagnostic();
    let hint = match note.kind {
        FailureKind::OutFile => {
            "check what the command writes; --out saves a file, and --discard throws the others away"
        }
        _ => remedy(note).unwrap_or(&hint),
    };
    let place = machine.map(|machine| format!("on {machine}, ")).unwrap_or_default();
    Error::new(format!("{place}{message}"), hint)
}

impl StepOutput<'_> {
    /// Saves the files of the step, and returns its exit status. Blocks.
    ///
    /// # Errors
    /// Returns an error if an output is missing, or if the files cannot be saved at their places.
    pub fn save(self) -> Result<u8, Error> {
        let StepOutput { exec, home, status, output, mut trace } = self;
        let Some((output, _file)) = output else { return Ok(status) };
        let has_own_folder = exec.description.program.has_own_folder();
        let saved = exec.landing.save(&home, &output, status, trace.as_mut(), has_own_folder);
        // The output has the last state of the checkpoint.
        if let Some(Pushed { job, chunk, .. }) = exec.pushed.locked().take() {
            ChunkCheckpoints::of(&home, job, chunk).remove();
        }
        saved.map(|()| status).map_err(|error| exec.error(error.of_step()))
    }
}

/// Makes a stream the input of a draft's chunk. Returns true unless it is empty.
fn push(stream: &mut dyn Read, draft: &mut Draft) -> io::Result<bool> {
    let mut start = Vec::new();
    if stream.take(essaim_jobs::bounds::INLINE_INPUT as u64 + 1).read_to_end(&mut start)?
        <= essaim_jobs::bounds::INLINE_INPUT
    {
        return draft.push_inline(&start).map(|()| !start.is_empty());
    }
    let (number, file) = draft.scratch()?;
    let len = io::copy(&mut start.chain(stream), &mut &*file)?;
    draft.push_blob(Blob::File { file, offset: 0, len }.name()?, number, 0).map(|()| true)
}
