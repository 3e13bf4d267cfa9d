//! Log of `--joblog`, with one line per job that has ended. [`log_file`] knows its format.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use essaim_base::blob::Blob;
use essaim_run::log_file::{self, Line, LogFile, Runtime};

use super::attempt::{Attempt, Ending, Outcome, Times};
use super::options::{Options, path};
use crate::fail::{Fail, cannot};
use crate::stdio;

/// Returns the line of a job, which still lacks the length of its output.
pub fn line(attempt: &Attempt, Outcome { ending, host }: &Outcome, times: Times) -> Line {
    let (status, signal) = match *ending {
        Ending::Status(status) => (status.into(), 0),
        Ending::Signal(signal) => (0, signal),
        Ending::TimedOut => (-1, 15),
    };
    Line {
        seq: attempt.job.number,
        host: host.clone(),
        began: times.began.duration_since(UNIX_EPOCH).ok(),
        runtime: Runtime::Elapsed(times.took),
        sent: Some(attempt.job.input.iter().map(Blob::len).sum()),
        received: 0,
        status,
        signal,
        command: attempt.command.clone(),
    }
}

/// Open log.
pub struct JobLog {
    path: PathBuf,
    file: LogFile,
}

fn unwritten(path: &Path, error: &io::Error) -> Fail {
    let hint = match error.kind() {
        ErrorKind::InvalidData => "name the file that --joblog has written",
        _ => "check the folder of --joblog, and its free space",
    };
    cannot("write", path, error, hint)
}

/// Returns the path of the log, and true if it is to be continued.
pub fn place(options: &Options) -> Option<(PathBuf, bool)> {
    let name = options.job_log.as_deref()?;
    Some((path(name.strip_prefix(b"+").unwrap_or(name)), options.resumes || name.starts_with(b"+")))
}

/// Returns the path of the log, unless there is none, or it is printed.
pub fn file(options: &Options) -> Option<PathBuf> {
    place(options).map(|(path, _)| path).filter(|path| path != Path::new("-"))
}

/// Returns the jobs that an earlier run has ended, by their numbers. The value is true if one has succeeded.
pub fn earlier(options: &Options) -> Result<HashMap<u64, bool>, Fail> {
    let mut jobs = HashMap::new();
    let Some(path) = file(options).filter(|_| options.resumes) else { return Ok(jobs) };
    match log_file::read(&path, |entry| *jobs.entry(entry.seq).or_default() |= entry.has_succeeded)
    {
        Err(error) if error.kind() != ErrorKind::NotFound => {
            Err(cannot("read", &path, error, "name the file that --joblog has written"))
        }
        _ => Ok(jobs),
    }
}

impl JobLog {
    /// Opens the log of the options, if they have one. A dry run writes none.
    pub fn open(options: &Options) -> Result<Option<JobLog>, Fail> {
        let Some((path, continues)) = place(options).filter(|_| !options.is_dry_run) else {
            return Ok(None);
        };
        let opened = if path == Path::new("-") {
            stdio::stdout().and_then(|to| LogFile::printed(Box::new(to)))
        } else if continues {
            LogFile::continued(&path, |_| true)
        } else {
            LogFile::replaced(&path)
        };
        let file = opened.map_err(|error| unwritten(&path, &error))?;
        Ok(Some(JobLog { path, file }))
    }

    /// Writes the line of a job whose output has some length.
    pub fn add(&mut self, line: Line, printed_bytes: u64) -> Result<(), Fail> {
        let added = self.file.add(&Line { received: printed_bytes, ..line });
        added.and_then(|()| self.file.flush()).map_err(|error| unwritten(&self.path, &error))
    }
}
