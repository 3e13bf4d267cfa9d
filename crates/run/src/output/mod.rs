//! Writes a job's outputs to standard output, a file or a folder. The outputs are written in
//! order, as they arrive, or folded by the program itself.

mod arrivals;
mod copier;
mod files;
mod fold;
mod folder;
mod heading;
mod home;
mod job_log;
mod labels;
mod live;
mod loose;
mod rejection;
mod remarks;
mod sink;
mod stderr_summary;
mod table;

use std::io::{self, ErrorKind, Write};
use std::iter;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::SystemTime;

use essaim_base::blob::{Blob, PIECE};
use essaim_base::locking::Locking;
use essaim_jobs::Description;
use essaim_jobs::manifest::Arg;
use essaim_jobs::placeholder::{PlaceholderError, replace_in_path};
use essaim_jobs::{FailureNote, OutFile, printable_line};
use essaim_node::{Fold, Lost, Segment};
use essaim_os::error::is_device_lost;
use essaim_service::report::{self, Error, Reporter};
use essaim_store::{JobRow, SealedOutput};
use essaim_worker::{Program, ProgramSpec, StopFlag};

use self::arrivals::{Arrivals, no_thread, tee};
use self::copier::Copier;
use self::folder::Folder;
pub(crate) use self::home::Home;
pub use self::home::complete_killed;
pub(crate) use self::job_log::JobLog;
use self::live::Live;
pub(crate) use self::loose::Loose;
use self::remarks::Remarks;
use self::sink::Sink;
use super::combine::Combiner;
use super::divide::Divider;
use super::queue::SegmentQueue;
use crate::options::{OutputOptions, is_dash};
use crate::used_files::{UsedFiles, full_path};

pub use self::files::{ChunkFiles, Contents, check_folder, check_place, is_common};
pub use self::fold::{fold_failure, not_folded, note_of};
pub use self::folder::result_names;
pub use self::live::Logs;

/// Reason why the output of a job is incomplete.
#[derive(Debug)]
pub enum OutputError {
    /// The job ended before all outputs had arrived. The reason is known to the follower of the
    /// job.
    JobEnded,
    /// All chunks have failed, so there is nothing to write. A file for the output is unchanged.
    AllFailed,
    /// The output cannot be written because the disk is full.
    Full(String),
    /// The terminal that receives the output is gone, or its disk has failed. The outputs are still
    /// stored on this machine.
    Lost(Error),
    /// A file cannot be written to its place. The outputs are still stored on this machine, so the
    /// file can be written later.
    Refused(Error),
    /// The program has failed to fold the outputs into one result.
    NotFolded(FailureNote),
    /// Any other error on this machine, such as a failure to read an output, or a closed pipe.
    Failed(Error),
}

impl OutputError {
    /// Returns the error for the user of a step, whose output is not kept.
    pub(crate) fn of_step(self) -> Error {
        match self {
            OutputError::Full(message) => {
                Error::new(message, "make room there, and run the command again")
            }
            OutputError::Lost(error) | OutputError::Refused(error) | OutputError::Failed(error) => {
                error
            }
            OutputError::JobEnded | OutputError::AllFailed | OutputError::NotFolded(_) => {
                Error::new("it has no output", "report it")
            }
        }
    }
}

/// Function that reads the outputs of a run's jobs as they become final. It has a thread of its
/// own. The flag is set when its result is not wanted any more.
pub type Reader = Box<dyn FnOnce(SegmentQueue, &StopFlag) -> Result<(), OutputError> + Send>;

/// Settings for folding the outputs of all chunks into one result.
pub struct Folding {
    /// Program that folds the outputs into one result.
    pub fold: Fold,
    /// Combiner that merges outputs in the swarm before they are folded.
    pub combiner: Option<Combiner>,
}

/// Destination of a job's outputs. No file is touched before [`write_outputs`] opens it.
#[derive(Debug)]
pub struct Destination {
    reporter: Reporter,
    options: OutputOptions,
    /// True if output files are written to the paths that the user has chosen for them.
    has_out_files: bool,
    files: ChunkFiles,
    /// Number of the job's first chunk, if an earlier command may have logged a part of the job.
    continued: Option<u32>,
    divider: Divider,
    logs: Option<Logs>,
    /// True if the lines of running chunks are printed.
    is_live: bool,
    /// Way in which the chunks of a native job come home.
    home: Option<Arc<Mutex<Home>>>,
    /// Home folder of the node, if the job is a native one.
    native_home: Option<PathBuf>,
    /// False if the chunks write among the user's files.
    has_own_folder: bool,
}

/// Opened destination of the outputs.
enum Target {
    /// All outputs become one text.
    Text(Sink),
    /// Each output has files of its own.
    Files(Folder),
}

impl Destination {
    /// Creates the destination of a job's outputs.
    ///
    /// # Errors
    /// Returns an error if the outputs are to be printed, and standard output is closed.
    pub fn new(reporter: &Reporter, options: &OutputOptions) -> Result<Destination, Error> {
        if options.is_printed() {
            Sink::stdout(reporter)?;
        }
        let options = options.clone();
        let reporter = reporter.clone();
        Ok(Destination {
            reporter,
            options,
            has_out_files: false,
            files: ChunkFiles::default(),
            continued: None,
            divider: Divider::default(),
            logs: None,
            is_live: false,
            home: None,
            native_home: None,
            has_own_folder: true,
        })
    }

    /// Lets a divider replace the chunks that have exceeded a limit.
    pub fn dividing(self, divider: Divider) -> Destination {
        Destination { divider, ..self }
    }

    /// Names the files that no file of a chunk may replace, and the folder at which the paths of
    /// output files begin.
    pub fn beside(self, used: Arc<UsedFiles>, base: PathBuf) -> Destination {
        Destination { files: ChunkFiles { used, base, ..self.files }, ..self }
    }

    /// Names the source of the logs, from which log files are saved, and lines are printed if the output `is_live`.
    pub fn with_logs(self, logs: Logs, is_live: bool) -> Destination {
        Destination { logs: Some(logs), is_live, ..self }
    }

    /// Lets the files come home that the chunks of a native job write beside their output files. `folder` is the home folder
    /// of its node.
    ///
    /// # Errors
    /// Returns an error if this home has no journal of the job's run.
    pub fn bringing_home(self, folder: &Path, job: &Description) -> Result<Destination, Error> {
        let run = job.program.run();
        let home = run.map(|id| Home::open(folder, id)).transpose()?;
        let native_home = job.program.native().map(|_| folder.to_owned());
        let home = home.map(|home| Arc::new(Mutex::new(home)));
        Ok(Destination { home, native_home, has_own_folder: job.program.has_own_folder(), ..self })
    }

    /// Keeps each output file that has other content, and was changed after `time`.
    pub fn sparing(self, time: SystemTime) -> Destination {
        Destination { files: ChunkFiles { spared_after: Some(time), ..self.files }, ..self }
    }

    /// Continues the log of a job whose first chunk has the number `first_chunk`.
    pub fn continuing(self, first_chunk: u32) -> Destination {
        Destination { continued: Some(first_chunk), ..self }
    }

    /// Prepares the destination for the output files of the job.
    ///
    /// # Errors
    /// Returns an error if there is no place for one of them.
    pub fn with_out_files(mut self, job: &Description) -> Result<Destination, Error> {
        let out_files = &job.out_files;
        if self.options.folder.is_some() || !job.program.has_own_folder() {
            return Ok(self);
        }
        self.has_out_files = !out_files.is_empty();
        out_files.iter().find_map(no_destination).map_or(Ok(self), Err)
    }

    /// Prepares the destination for the output files and the log of a stored job.
    ///
    /// # Errors
    /// Returns an error if there is no place for one of the files. This includes a file whose name
    /// contains a value of the input, if the job was submitted on another machine.
    pub fn with_files_of(self, job: &JobRow) -> Result<Destination, Error> {
        let out_files = &job.manifest.body.description.out_files;
        let to = self.with_out_files(&job.manifest.body.description)?;
        let mut paths = out_files.iter().flat_map(OutFile::paths);
        let needs_value = |path: &Arg| replace_in_path(path.as_str(), 0, b"", 0).is_err();
        if job.remote && to.has_out_files && paths.any(needs_value) {
            return Err(Error::new(PlaceholderError::Unknown, PlaceholderError::Unknown.hint()));
        }
        Ok(to.continuing(job.manifest.body.description.first_chunk))
    }

    /// Returns the reader that writes the outputs here. With `compile`, they are folded by the
    /// program that it returns. The swarm is at work while it blocks.
    pub fn writer(
        self,
        compile: Option<impl FnOnce() -> Result<Program, Error> + Send + 'static>,
        spec: ProgramSpec,
        combiner: Option<Combiner>,
    ) -> Reader {
        Box::new(move |queue, stop| {
            let program = compile.map(|compile| compile()).transpose();
            let program = program.map_err(|error| OutputError::NotFolded(note_of(&error)))?;
            let fold = program.map(|program| Folding { fold: Fold { program, spec }, combiner });
            write_outputs(queue, self, fold, stop)
        })
    }

    /// Creates the files and folders. Blocks until a pipe has a reader.
    fn open(self) -> Result<(Target, Arrivals), OutputError> {
        let Destination { reporter, options, has_out_files, files, continued, logs, home, .. } =
            self;
        let file = if options.is_printed() { None } else { options.file.as_deref() };
        let target = match (&options.folder, file) {
            (Some(dir), _) => Folder::open(dir, files.clone()).map(Target::Files),
            (None, Some(file)) => Sink::file(file, &reporter).map(Target::Text),
            (None, None) => Sink::stdout(&reporter).map(Target::Text),
        };
        let target = target.map_err(OutputError::Refused)?;
        let log = |path| JobLog::open(path, options.appends_log, continued, &reporter);
        let log = options.job_log.as_deref().map(log).transpose()?;
        let loose = self.native_home.map(|folder| match &home {
            Some(home) if !self.has_own_folder => Loose::of_run(&folder, Arc::clone(home)),
            _ => Loose::new(&folder, &files.base, iter::empty()),
        });
        let saves_rest = options.folder.is_none();
        let out_files = has_out_files.then_some(files);
        let arrivals =
            Arrivals { log, out_files, logs, home, loose, saves_rest, reporter, failure: None };
        Ok((target, arrivals))
    }
}

/// Checks that the file or folder for the outputs and the log can be written, and changes none of
/// them. If `continues_log`, an existing file for the log must be a log.
///
/// # Errors
/// Returns an error for the first place that cannot be written.
pub fn check_destination(options: &OutputOptions, continues_log: bool) -> Result<(), Error> {
    match (&options.folder, &options.file) {
        (Some(dir), _) => Folder::check(dir)?,
        (None, Some(file)) if !options.is_printed() => Sink::check(file)?,
        (None, _) => {}
    }
    let Some(log) = &options.job_log else { return Ok(()) };
    if is_dash(log) && options.is_printed() {
        let hint = "name a file for the log, or one for the output with -o";
        return Err(Error::new("the log and the output would both be printed", hint).wrong_use());
    }
    // The folder of the results is created before the log.
    let full = full_path(log);
    let results = options.folder.as_deref().map(full_path);
    let is_new =
        |dir: &Path| !dir.exists() && results.is_some_and(|results| results.starts_with(dir));
    if is_dash(log) || full.parent().is_some_and(is_new) {
        return Ok(());
    }
    JobLog::check(log, continues_log || options.appends_log)
}

/// Returns the error for an output file without a destination, if there are no folders for the
/// chunks either.
pub fn no_destination(file: &OutFile) -> Option<Error> {
    let path = printable_line(file.path.as_str());
    let message = format!("{path} has no place on this machine");
    let hint = "name one, as in `--out-file 'small/{/}=/out.png'` or `--collect 'all/{/}=/tmp'`, \
                or add --results DIR";
    file.destination.is_none().then(|| Error::new(message, hint).wrong_use())
}

/// Returns the error for using `--unordered` with a program that folds its outputs. A fold needs
/// all outputs in order. `other` is an option of the command that gets the outputs as they are.
pub fn folded_in_order(name: &str, other: &str) -> Error {
    let message =
        format!("the program {name} folds its outputs: there is nothing to be printed --unordered");
    let hint = format!("{other}; without --unordered they are folded");
    Error::new(message, hint).wrong_use()
}

/// Writes the outputs of a run as they arrive, or their folded result. Blocks.
///
/// # Errors
/// Returns an error if the output is incomplete.
pub fn write_outputs(
    segments: impl Iterator<Item = Segment> + Send + 'static,
    to: Destination,
    fold: Option<Folding>,
    stop: &StopFlag,
) -> Result<(), OutputError> {
    let options = to.options.clone();
    let reporter = to.reporter.clone();
    let divider = to.divider.clone();
    let remarks = to.files.remarks.clone();
    let logs = if to.is_live { to.logs.clone() } else { None };
    let (target, arrivals) = to.open()?;
    let is_plain = options.is_printed()
        && !options.csv
        && options.heading.is_none()
        && !options.keep_order
        && fold.is_none();
    let lines = (logs.is_some() && is_plain)
        .then(|| Sink::stdout(&reporter))
        .transpose()
        .map_err(OutputError::Refused)?;
    let in_order = !options.unordered && lines.is_none();
    let live = logs.map(|logs| Live::start(logs, reporter.clone(), lines, options.tag));
    let live = live.transpose().map_err(|error| no_thread(&error))?;
    let following = live.clone();
    let segments = segments.inspect(move |segment| {
        following.iter().for_each(|live| live.locked().follow(Some(segment)));
    });
    let (thread, sender) = arrivals.start()?.unzip();
    let segments = tee(sender, segments);
    let written = match (target, fold) {
        (Target::Text(sink), Some(Folding { fold, combiner })) if !options.unordered => {
            let stopping = stop.clone();
            // Lost segments must not look like the end of the outputs.
            let segments =
                segments.map_while(move |segment| segment.map_err(|Lost| stopping.stop()).ok());
            match combiner {
                None => fold::fold(divider.clone().printed(segments), fold, sink, stop),
                Some(combiner) => {
                    let combined = combiner.combine(segments, divider.clone());
                    let combined = combined.map_err(|error| no_thread(&error))?;
                    fold::fold(combined.outputs(), fold, sink, stop)
                }
            }
        }
        (Target::Text(sink), _) => {
            let mut copier = Copier::new(sink, &options, reporter.clone(), divider.clone());
            let copy = |segment: &_, chunk, sealed: &_| {
                copier.copy(segment, chunk, sealed, live.as_deref())
            };
            each_output(segments, in_order, &remarks, copy).and_then(|()| copier.finish())
        }
        (Target::Files(mut folder), _) => {
            let write = |segment: &_, chunk, sealed: &_| folder.write(segment, chunk, sealed);
            each_output(segments, false, &remarks, write)
        }
    };
    live.iter().for_each(|live| live.locked().follow(None));
    let written = divider.take_trouble().map_or(written, |error| Err(OutputError::Failed(error)));
    if !matches!(written, Ok(()) | Err(OutputError::JobEnded | OutputError::AllFailed)) {
        // The job still runs: the other thread would wait for its outputs.
        return written;
    }
    let join = |thread: JoinHandle<_>| thread.join().unwrap_or(Err(OutputError::JobEnded));
    let handled = thread.map_or(Ok(()), join);
    remarks.report(&reporter);
    match handled {
        // The end of the job matters more than one wrong output.
        Err(OutputError::Failed(_)) if written.is_err() => written,
        handled => handled.and(written),
    }
}

/// Calls `each` for every output, in the order of arrival, or `in_order` of the chunks. In the latter
/// case, missing outputs are skipped if the job allows it.
fn each_output(
    segments: impl Iterator<Item = Result<Segment, Lost>>,
    in_order: bool,
    remarks: &Remarks,
    mut each: impl FnMut(&Segment, u32, &SealedOutput) -> Result<(), OutputError>,
) -> Result<(), OutputError> {
    let mut complete = Ok(());
    for segment in segments {
        let segment = segment.map_err(|Lost| OutputError::JobEnded)?;
        let outputs = &segment.outputs;
        for nth in 0..segment.manifest.chunks {
            let next = match in_order {
                true => outputs.wait(nth).map(|sealed| (nth, sealed)),
                false => outputs.wait_nth(nth as usize),
            };
            match next {
                Some((chunk, sealed)) => {
                    remarks.add(&segment, chunk, &sealed);
                    each(&segment, chunk, &sealed)?;
                }
                None if in_order && outputs.skips_missing() => {
                    complete = Err(OutputError::JobEnded);
                }
                None => return Err(OutputError::JobEnded),
            }
        }
    }
    complete
}

/// Copies an output to a writer, piece by piece.
pub fn copy(output: &Blob, to: &mut impl Write) -> Result<(), OutputError> {
    let mut at = 0;
    while at < output.len() {
        let piece = output.read(at, PIECE).map_err(|e| unreadable(&e))?;
        to.write_all(&piece).map_err(not_written)?;
        at += piece.len() as u64;
    }
    Ok(())
}

pub fn unreadable(error: &io::Error) -> OutputError {
    let hint = match error.kind() {
        ErrorKind::InvalidData => {
            "another machine has sent it: run the command again with --no-cache --trust quorum"
        }
        _ => "check the disk of essaim's home",
    };
    OutputError::Failed(Error::new(format!("cannot read an output back: {error}"), hint))
}

pub fn not_written(error: io::Error) -> OutputError {
    match error.kind() {
        ErrorKind::BrokenPipe => {
            OutputError::Failed(Error::new("", "").of_kind(report::ErrorKind::OutputClosed))
        }
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            OutputError::Full("cannot write the output: the disk is full".into())
        }
        _ => {
            let is_lost = is_device_lost(&error);
            let message = format!("cannot write the output: {error}");
            let fail = Error::new(message, "check where it is written to");
            if is_lost { OutputError::Lost(fail) } else { OutputError::Failed(fail) }
        }
    }
}
