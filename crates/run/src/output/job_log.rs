//! Log with one line per finished chunk (`--joblog FILE`). [`log_file`] knows its format.
//!
//! `JobRuntime` is processor time, the mean of a batch of chunks as its peer reports it, and
//! `Starttime` is that time before the output arrived. A job stores all that its lines contain, so a
//! later command can write them again.

use std::collections::HashSet;
use std::io::{self, ErrorKind};
use std::path::Path;

use essaim_jobs::{FailureKind, FailureNote, Limit, NodeId, Resource, printable_line};
use essaim_node::{ChunkLabel, ChunkLabels, Segment};
use essaim_service::report::format::size;
use essaim_service::report::labels::peer_label;
use essaim_service::report::{Error, Reporter};
use essaim_store::{ChunkTimes, SealedOutput};

use super::{OutputError, not_written, unreadable};
use crate::log_file::{self, Entry, Line, LogFile, Runtime};
use crate::options::is_dash;
use crate::used_files::check_writable;

/// Job log, open for appending.
pub struct JobLog {
    file: LogFile,
    /// [`identity`] of each line that an earlier command may have written for the same job.
    known: HashSet<blake3::Hash>,
}

/// Run of a chunk, as far as a line of the log describes it.
struct LoggedRun {
    chunk: u32,
    worker: NodeId,
    times: Option<ChunkTimes>,
    /// Length of the output, in bytes.
    received: u64,
    failure: Option<FailureNote>,
}

impl JobLog {
    /// Checks that a log can be written, and changes no file. If `is_continued`, an existing file
    /// must be a log.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written, or is no log.
    pub fn check(path: &Path, is_continued: bool) -> Result<(), Error> {
        let is_read = is_continued && path.is_file();
        let checked = check_writable(path)
            .and_then(|()| if is_read { log_file::read(path, |_| {}).map(drop) } else { Ok(()) });
        checked.map_err(|error| refused(path, &error))
    }

    /// Opens a job log for writing. `continued` is the number of the job's first chunk, if an
    /// earlier command may have logged a part of the job.
    ///
    /// With `appends`, all lines of the file stay. Otherwise only those stay that earlier jobs of
    /// the same stream have written.
    ///
    /// # Errors
    /// Returns an error if the file cannot be written, or is no log.
    pub fn open(
        path: &Path,
        appends: bool,
        continued: Option<u32>,
        reporter: &Reporter,
    ) -> Result<JobLog, OutputError> {
        JobLog::begin(path, appends, continued, reporter).map_err(|error| match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => failed(error),
            _ => OutputError::Refused(refused(path, &error)),
        })
    }

    fn begin(
        path: &Path,
        appends: bool,
        continued: Option<u32>,
        reporter: &Reporter,
    ) -> io::Result<JobLog> {
        let mut known = HashSet::new();
        // The job writes a line again that has lost its end.
        let is_whole = |entry: &Entry<'_>| entry.bytes.ends_with(b"\n");
        let file = if is_dash(path) {
            let output = reporter.0.output().map_err(|error| io::Error::other(error.parts().0))?;
            LogFile::printed(output.0)
        } else if appends {
            LogFile::continued(path, |entry| {
                if continued.is_some() && is_whole(entry) {
                    known.insert(identity(entry.bytes));
                }
                is_whole(entry)
            })
        } else if let Some(before @ 1..) = continued {
            LogFile::continued(path, |entry| is_whole(entry) && entry.seq <= before.into())
        } else {
            LogFile::replaced(path)
        }?;
        Ok(JobLog { file, known })
    }

    /// Adds the line of a finished chunk, unless the log has it already. It has failed unless its files `are_saved`.
    ///
    /// # Errors
    /// Returns an error if the log cannot be written.
    pub fn add(
        &mut self,
        segment: &Segment,
        chunk: u32,
        sealed: &SealedOutput,
        are_saved: bool,
        labels: &mut ChunkLabels,
    ) -> Result<(), OutputError> {
        let parts = segment
            .outputs
            .standing_for(chunk, sealed.clone())
            .map_err(|error| unreadable(&error))?;
        let times = segment.outputs.runs().times(chunk);
        let unsaved = || FailureNote::new(FailureKind::OutFile, "its files are not saved", "");
        let failure = parts[0].failure().or_else(|| (!are_saved).then(unsaved));
        let received =
            if failure.is_some() { 0 } else { parts.iter().map(|part| part.bytes.len()).sum() };
        let run = LoggedRun { chunk, worker: sealed.worker, times, received, failure };
        self.write(segment, &run, labels)
    }

    /// Adds the line of a detached step, whose input is its command. Its `status` counts unless its output is a failure.
    ///
    /// # Errors
    /// Returns an error if the log cannot be written.
    pub fn add_step(
        &mut self,
        segment: &Segment,
        chunk: u32,
        sealed: &SealedOutput,
        status: u8,
        labels: &mut ChunkLabels,
    ) -> Result<(), OutputError> {
        let (received, failure) = match sealed.failure() {
            Some(note) => (0, Some(note)),
            None => {
                let limit = Some(Limit::of_exit(status.into()));
                let exit = FailureNote { limit, ..FailureNote::new(FailureKind::Exit, "", "") };
                let printed = sealed.printed().map_err(|error| unreadable(&error))?;
                (printed.len(), (status != 0).then_some(exit))
            }
        };
        let times = segment.outputs.runs().times(chunk);
        let run = LoggedRun { chunk, worker: sealed.worker, times, received, failure };
        let command = labels.script(chunk).unwrap_or_default();
        self.append(&line(segment, &run, Some(0), &command))?;
        self.flush()
    }

    /// Adds the line of the chunk whose failure has ended a job, if there is one.
    ///
    /// # Errors
    /// Returns an error if the log cannot be written.
    pub fn add_fatal(
        &mut self,
        segment: &Segment,
        labels: &mut ChunkLabels,
    ) -> Result<(), OutputError> {
        let fatal = segment.outputs.runs().fatal();
        let Some(fatal) = fatal.filter(|fatal| segment.outputs.get(fatal.chunk).is_none()) else {
            return Ok(());
        };
        let times = Some(ChunkTimes { arrived: fatal.arrived, cpu: None });
        let run = LoggedRun {
            chunk: fatal.chunk,
            worker: fatal.worker,
            times,
            received: 0,
            failure: Some(fatal.note),
        };
        self.write(segment, &run, labels)
    }

    fn write(
        &mut self,
        segment: &Segment,
        run: &LoggedRun,
        labels: &mut ChunkLabels,
    ) -> Result<(), OutputError> {
        let label = labels.of(run.chunk);
        let name = printable_line(segment.manifest.description.name.as_str());
        self.append(&line(segment, run, label.bytes, &format!("{name} {}", input_column(&label))))
    }

    fn append(&mut self, line: &Line) -> Result<(), OutputError> {
        if !self.known.is_empty() && self.known.contains(&identity(&line.to_bytes())) {
            return Ok(());
        }
        self.file.add(line).map_err(failed)
    }

    /// Writes all lines to the file.
    ///
    /// # Errors
    /// Returns an error if the log cannot be written.
    pub fn flush(&mut self) -> Result<(), OutputError> {
        self.file.flush().map_err(failed)
    }
}

fn refused(path: &Path, error: &io::Error) -> Error {
    let hint =
        "--joblog takes a file that you can write to; a file to be continued must be such a log";
    Error::new(format!("cannot write the log {}: {error}", path.display()), hint)
}

fn failed(error: io::Error) -> OutputError {
    match not_written(error) {
        OutputError::Full(_) => OutputError::Full("cannot write the log: the disk is full".into()),
        other => other,
    }
}

/// Returns a hash of a line without its `Host`, which has the name of a machine only while the
/// command knows it.
fn identity(line: &[u8]) -> blake3::Hash {
    let mut columns: Vec<&[u8]> = line.splitn(3, |byte| *byte == b'\t').collect();
    columns.drain(1..columns.len().min(2));
    blake3::hash(&columns.join(&b'\t'))
}

/// Returns `Exitval` and `Signal` for a failure. GNU parallel logs a job that it kills with -1 and
/// the signal. So does this log for a program that has not ended by itself, with the signal that
/// would have ended a native program in Linux.
fn status(note: &FailureNote) -> (i32, u8) {
    const ABRT: u8 = 6;
    const KILL: u8 = 9;
    const SEGV: u8 = 11;
    const TERM: u8 = 15;
    match (note.kind, note.limit.map(|limit| limit.resource)) {
        // No failure may look like a success, whatever its worker says.
        (FailureKind::Exit, _) => {
            (note.exit_status().filter(|status| *status != 0).unwrap_or(1), 0)
        }
        (FailureKind::Trap, _) => (-1, ABRT),
        (FailureKind::StackOverflow, _) => (-1, SEGV),
        (_, Some(Resource::Memory)) => (-1, KILL),
        (FailureKind::Limit, _) => (-1, TERM),
        _ => (-1, 0),
    }
}

/// Describes the input of a chunk in one column: its value, its file name, or its length.
fn input_column(label: &ChunkLabel) -> String {
    match (&label.name, label.bytes) {
        (Some(name), _) => printable_line(name),
        (None, Some(bytes)) => format!("({})", size(bytes)),
        (None, None) => String::new(),
    }
}

fn line(segment: &Segment, run: &LoggedRun, sent: Option<u64>, command: &str) -> Line {
    let cpu = run.times.and_then(|times| times.cpu);
    let (status, signal) = run.failure.as_ref().map_or((0, 0), status);
    Line {
        seq: u64::from(segment.number(run.chunk)) + 1,
        host: peer_label(&run.worker),
        began: run.times.map(|times| times.arrived.saturating_sub(cpu.unwrap_or_default())),
        runtime: Runtime::Processor(cpu),
        sent,
        received: run.received,
        status,
        signal,
        command: command.into(),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;
    use crate::log_file::HEADING;

    fn row(seq: u32) -> String {
        format!("{seq}\t:\t-\t-\t0\t0\t0\t0\tx\n")
    }

    #[test]
    fn a_log_keeps_the_complete_lines_that_the_job_does_not_write_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        let one = row(1);
        let four = row(4);
        let opened = |before: &str, appends, continued| {
            fs::write(&path, before).unwrap();
            assert!(JobLog::open(&path, appends, continued, &Reporter::default()).is_ok());
            fs::read_to_string(&path).unwrap()
        };
        let cut = format!("{HEADING}{four}{one}17");
        assert_eq!(opened(&cut, true, None), format!("{HEADING}{four}{one}"));
        assert_eq!(opened(&cut, false, Some(3)), format!("{HEADING}{one}"));
        assert_eq!(opened(&cut, false, Some(0)), HEADING);
        assert_eq!(opened(&cut, false, None), HEADING);
        assert_eq!(opened(&one, true, None), one, "a log without a heading");
        assert_eq!(opened("Seq\tHo", true, None), HEADING);
        for other in ["something else\n", "short", "3\tx\n", &format!("{HEADING}{HEADING}")] {
            fs::write(&path, other).unwrap();
            assert!(JobLog::check(&path, true).is_err(), "{other:?}");
            assert!(
                JobLog::check(&path, false).is_ok()
                    && JobLog::open(&path, true, None, &Reporter::default()).is_err()
            );
            assert_eq!(fs::read_to_string(&path).unwrap(), other, "the file is unchanged");
        }
    }
}
