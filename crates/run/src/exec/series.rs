//! Many steps of one process that run as here, as the jobs of `essaim parallel` do.
//!
//! Steps that run at the same time share a run, so that a worker learns each fact about the software once.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;
use std::ffi::OsString;
use std::io::{self, IsTerminal, Read};
use std::path::PathBuf;
use std::rc::{Rc, Weak};

use essaim_jobs::bounds::ARG_BYTES;
use essaim_jobs::native::{SLOT, Software};
use essaim_jobs::step::{Process, Step};
use essaim_jobs::{BlobId, FailureKind, FailureNote, encode};
use essaim_node::{Receipt, StepNews};
use essaim_service::report::{Error, Reporter, Writer};
use essaim_service::{Service, StepOrder};
use essaim_store::SealedOutput;
use essaim_view::survey::Survey;

use super::following::{Followed, Following, gone};
use super::streams::Streams;
use super::{DETACHED_NAME_BYTES, Exec, ExecFiles};
use crate::command::secrets::{self, Secrets};
use crate::command::{Drops, Trace};
use crate::files::not_stored;
use crate::handle::Run;
use crate::options::RunOptions;
use crate::output::{OutputError, unreadable};

/// Maximum number of the steps of a run. Its journal grows with each.
const STEPS_PER_RUN: u32 = 1_000;

/// Steps that differ only in their arguments and their input.
#[derive(Debug)]
pub struct Series {
    exec: Exec,
    survey: Survey,
    secrets: Secrets,
    /// True once a step has failed.
    has_failed: Cell<bool>,
    /// Runs that steps can join, by the surroundings of these.
    latest: RefCell<HashMap<Option<BlobId>, Weak<RefCell<Shared>>>>,
    drops: RefCell<Drops>,
}

/// Run of several steps.
#[derive(Debug)]
struct Shared {
    trace: Trace,
    steps: u32,
}

/// Step of a series.
#[allow(missing_debug_implementations, reason = "its streams have none")]
pub struct SeriesStep<'a> {
    /// Name for people.
    pub name: String,
    pub arguments: Vec<String>,
    /// Words that may be paths, beside the arguments.
    pub values: Vec<PathBuf>,
    pub stdin: &'a mut dyn Read,
    /// Receivers of standard output and standard error.
    pub streams: [Writer; 2],
    /// True if they get the streams while the step runs.
    pub is_live: bool,
    /// Record that the step has made its changes.
    pub receipt: Option<Receipt>,
    /// True if the step gives up once it has waited for a machine.
    pub is_impatient: bool,
    /// Process for which the step stands, in place of the program of the series.
    pub process: Option<SeriesProcess>,
}

/// Process that a command of this one has started, with its surroundings.
#[derive(Debug)]
pub struct SeriesProcess {
    pub process: Process,
    /// Working folder, without links.
    pub folder: PathBuf,
    pub variables: Vec<(OsString, OsString)>,
}

/// Command of a series that is detached.
#[derive(Debug)]
pub struct SeriesCommand {
    /// Script for the shell.
    pub script: String,
    /// Words that may be paths, beside the script.
    pub values: Vec<PathBuf>,
}

/// End of a step of a series.
#[derive(Debug)]
pub enum SeriesEnd {
    /// The command has ended on a machine with a status. Its changes are made, and its streams have got all its output.
    Exited(String, u8, SealedOutput),
    /// The step has failed.
    Failed(Option<String>, FailureNote, Error),
    /// No machine has run the step.
    Unplaced(Error),
}

/// Writes the streams of a step to two writers from the file of its receipt, and returns its exit status. Blocks.
///
/// # Errors
/// Returns an error if the file cannot be read, or a stream cannot be written.
pub fn replay(receipt: &std::path::Path, [out, errors]: [Writer; 2]) -> Result<u8, Error> {
    let output = SealedOutput::of_step(receipt).map_err(|error| unreadable(&error).of_step())?;
    Streams::to(out, io::stdout().is_terminal(), errors)
        .finish(&output)
        .map_err(OutputError::of_step)
}

impl Series {
    /// Checks the options that all steps have. `words` are those of a typical command.
    ///
    /// With `are_hosts_named`, the steps run only on hosts that the user has named, and has a shell on. These run
    /// their own software if they are of another kind.
    ///
    /// # Errors
    /// Returns an error if the options do not fit steps that run as here.
    pub fn new(
        options: RunOptions,
        words: Vec<String>,
        are_hosts_named: bool,
        reporter: Reporter,
    ) -> Result<Series, Error> {
        let mut exec = Exec::new(options, &ExecFiles::default(), None, reporter)?;
        let Some(command) = &exec.command else {
            return Err(Error::new("a series is native", "report it"));
        };
        let survey = command.survey(words.clone(), &exec.named, &exec.options)?.unwrap_or_default();
        if let Some(native) = exec.description.program.native_mut()
            && native.software == Software::Preferred
            && !are_hosts_named
            && !exec.options.detach
        {
            native.software = Software::Authors;
        }
        exec.landing.is_series = true;
        exec.landing.name = essaim_jobs::bounds::cut(
            words.last().cloned().unwrap_or_default(),
            DETACHED_NAME_BYTES,
        );
        let secrets = Secrets::beside(&exec.options.env);
        Ok(Series {
            exec,
            survey,
            secrets,
            has_failed: Cell::new(false),
            latest: RefCell::default(),
            drops: RefCell::default(),
        })
    }

    /// Gives the open jobs of the steps a name, in place of that of their program.
    #[must_use]
    pub fn named(mut self, name: &str) -> Series {
        name.clone_into(&mut self.exec.description.name);
        self
    }

    /// Says how many steps have run here instead, if any.
    pub fn report_drops(&self) {
        self.drops.take().report(&self.exec.reporter);
    }

    /// Returns the run of a step, which has its paths.
    fn run_for(
        &self,
        service: &Service,
        step: &SeriesStep<'_>,
    ) -> Result<Rc<RefCell<Shared>>, Error> {
        let key = step.process.as_ref().map(|SeriesProcess { process, folder, variables }| {
            BlobId::of(&encode(&(&process.file, folder.as_os_str(), variables)))
        });
        let mut latest = self.latest.borrow_mut();
        latest.retain(|_, run| run.upgrade().is_some_and(|run| run.borrow().steps < STEPS_PER_RUN));
        let shared = match latest.get(&key).and_then(Weak::upgrade) {
            Some(shared) => shared,
            None => {
                let of_process = step.process.as_ref().map(|process| self.survey_of(process));
                let survey = of_process.as_ref().unwrap_or(&self.survey);
                let trace = Trace::begin(service.home().dir(), survey)?;
                Rc::new(RefCell::new(Shared { trace, steps: 0 }))
            }
        };
        latest.insert(key, Rc::downgrade(&shared));
        let values = step.values.iter().filter_map(|value| value.to_str());
        // The last argument of any other step is its script.
        let count = if step.process.is_some() { usize::MAX } else { 1 };
        let words = step.arguments.iter().rev().take(count).map(String::as_str);
        shared.borrow_mut().steps += 1;
        shared.borrow_mut().trace.name(values.chain(words))?;
        Ok(shared)
    }

    /// Describes the run of a process. It has the project of this one.
    fn survey_of(&self, SeriesProcess { process, folder, variables }: &SeriesProcess) -> Survey {
        let origin = &self.survey.folder;
        let from_origin = |paths: &[PathBuf]| paths.iter().map(|path| origin.join(path)).collect();
        Survey {
            folder: folder.clone(),
            origin: Some(origin.clone()),
            variables: variables.clone(),
            words: vec![process.file.clone()],
            served: from_origin(&self.survey.served),
            ..Survey::default()
        }
    }

    /// Submits commands for a `shell` as one job. The run ends once peers have taken that over.
    ///
    /// # Errors
    /// Returns an error if a command is too long, or if the files cannot be read or stored.
    pub async fn detach(
        &self,
        service: &Service,
        shell: &str,
        commands: &[SeriesCommand],
    ) -> Result<Run, Error> {
        let home = service.home();
        let not_stored = |error| not_stored(home.dir(), &error);
        let mut work = self.exec.job_without_chunks(&home)?;
        let mut journal = self.exec.begin(service, &self.survey, &mut work)?;
        for SeriesCommand { script, .. } in commands {
            if script.len() > ARG_BYTES {
                let message = format!("a detached command can have at most {ARG_BYTES} bytes");
                return Err(Error::new(message, "put it into a script, or give it fewer values"));
            }
            work.draft.push_copy(script.as_bytes()).map_err(not_stored)?;
        }
        let values =
            commands.iter().flat_map(|command| &command.values).filter_map(|value| value.to_str());
        let scripts: Vec<&str> = commands.iter().map(|command| command.script.as_str()).collect();
        work.description.env.extend(self.secrets.named_in(&scripts));
        journal.name(values.chain(scripts.iter().copied())).map_err(not_stored)?;
        self.exec.pack(service, &self.survey, &journal, &scripts, &mut work)?;
        let slot = format!("PARALLEL_JOBSLOT=\\{SLOT}");
        work.description.argv =
            ["PARALLEL_SEQ={#}", &slot, shell, "-c", "{}"].map(String::from).into();
        work.description.values = 1;
        if let Some(native) = work.description.program.native_mut() {
            native.has_slot = true;
        }
        self.exec.leave(service, work, Step::default()).await
    }

    /// Runs a step through the node of another process. Dropping the future cancels the step.
    ///
    /// # Errors
    /// Returns an error if this machine's disk or a stream cannot be written.
    pub async fn run(&self, service: &Service, step: SeriesStep<'_>) -> Result<SeriesEnd, Error> {
        let shared = self.run_for(service, &step)?;
        let (mut work, _) = self.exec.job(&service.home(), step.stdin)?;
        work.description.env.extend(self.secrets.named_in(&step.arguments));
        let sent = work.description.env.clone();
        let run = shared.borrow().trace.id();
        let report_secrets = || {
            if !self.has_failed.replace(true) {
                secrets::report_variables(service.home().dir(), run, &sent, &self.exec.reporter);
            }
        };
        let order = StepOrder {
            name: step.name,
            step: Step {
                argv: step.arguments,
                process: step.process.map(|own| Box::new(own.process)),
                ..Step::default()
            },
            run: Some(run),
            receipt: step.receipt,
            is_for_others: true,
            ..StepOrder::default()
        };
        let Ok(Some(mut running)) = service.step(work, order).await else {
            return Ok(SeriesEnd::Unplaced(gone()));
        };
        let [out, errors] = step.streams;
        let following = Following {
            subject: "a job",
            reporter: &self.exec.reporter,
            streams: Streams::to(out, io::stdout().is_terminal(), errors),
            is_live: step.is_live,
            is_impatient: step.is_impatient,
        };
        let on_news = |news| {
            if let StepNews::Dropped(reason) = news {
                self.drops.borrow_mut().add(reason);
            }
            Ok(())
        };
        Ok(match following.until_end(&mut running, on_news).await? {
            Followed::Unplaced(error) => SeriesEnd::Unplaced(error),
            Followed::Lost => {
                let note = FailureNote::new(FailureKind::Worker, "its node has ended", "");
                SeriesEnd::Failed(None, note, gone())
            }
            Followed::Exited { machine, status, output } => {
                if status != 0 {
                    report_secrets();
                }
                SeriesEnd::Exited(machine, status, output)
            }
            Followed::Failed { machine, note, .. } => {
                if note.exit_status().is_some() {
                    report_secrets();
                }
                let error = super::failure(machine.as_deref(), &note);
                SeriesEnd::Failed(machine, note, error)
            }
        })
    }
}
