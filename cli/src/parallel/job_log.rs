//! File of `--joblog`, with one line per job that has ended, in the columns of GNU parallel.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use essaim_base::blob::Blob;

use super::attempt::{Attempt, Ending, Outcome, Times};
use super::options::{Options, Word, path};
use crate::fail::{Fail, cannot};
use crate::stdio;

const HEADING: &[u8] =
    b"Seq\tHost\tStarttime\tJobRuntime\tSend\tReceive\tExitval\tSignal\tCommand\n";

/// Line of a job, which lacks the length of its output.
#[derive(Debug)]
pub struct Line {
    before: String,
    behind: Word,
}

impl Line {
    pub fn of(attempt: &Attempt, Outcome { ending, host }: &Outcome, times: Times) -> Line {
        let began = times.began.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
        let time = times.took.as_secs_f64();
        let sent: u64 = attempt.job.input.iter().map(Blob::len).sum();
        let columns = match ending {
            Ending::Status(status) => format!("\t{status}\t0\t"),
            Ending::Signal(signal) => format!("\t0\t{signal}\t"),
            Ending::TimedOut => "\t-1\t15\t".to_owned(),
        };
        let command = attempt.command.iter().map(|byte| if *byte == b'\n' { 0 } else { *byte });
        Line {
            before: format!("{}\t{host}\t{began:.3}\t{time:10.3}\t{sent}\t", attempt.job.number),
            behind: columns.bytes().chain(command).chain(*b"\n").collect(),
        }
    }
}

/// Open log.
pub struct JobLog {
    path: PathBuf,
    to: Box<dyn Write>,
}

fn unwritten(path: &Path, error: &io::Error) -> Fail {
    cannot("write", path, error, "check the folder of --joblog, and its free space")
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
    let Some((path, _)) = place(options).filter(|_| options.resumes) else { return Ok(jobs) };
    let unread =
        |error: io::Error| cannot("read", &path, error, "name the file that --joblog has written");
    let mut from = match File::open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(jobs),
        opened => BufReader::new(opened.map_err(unread)?),
    };
    let mut bytes = Vec::new();
    while from.read_until(b'\n', &mut bytes).map_err(unread)? > 0 {
        let line = String::from_utf8_lossy(&bytes);
        let columns: Vec<&str> = line.trim_start_matches('\u{feff}').splitn(9, '\t').collect();
        match (columns[0].parse(), &columns[..]) {
            (Ok(number), [.., status, signal, _]) if columns.len() == 9 => {
                *jobs.entry(number).or_default() |= [*status, *signal] == ["0", "0"];
            }
            // A crash can leave a part of a line.
            (Ok(_), _) => {}
            _ if columns[0] == "Seq" || line.trim().is_empty() => {}
            _ => return Err(unread(io::Error::other("it has a line that is of no job"))),
        }
        bytes.clear();
    }
    Ok(jobs)
}

impl JobLog {
    /// Opens the log of the options, if they have one. A dry run writes none.
    pub fn open(options: &Options) -> Result<Option<JobLog>, Fail> {
        let Some((path, continues)) = place(options).filter(|_| !options.is_dry_run) else {
            return Ok(None);
        };
        let open = || {
            if path == Path::new("-") {
                return Ok((Box::new(stdio::stdout()?) as Box<dyn Write>, HEADING));
            } else if !continues {
                return Ok((Box::new(File::create(&path)?) as _, HEADING));
            }
            let file = File::options().read(true).append(true).create(true).open(&path)?;
            let len = file.metadata()?.len();
            let all = Blob::File { file: file.try_clone()?.into(), offset: 0, len };
            let start = match len.checked_sub(1).map(|last| all.read(last, 1)).transpose()? {
                None => HEADING,
                Some(last) if last == b"\n"[..] => b"",
                Some(_) => b"\n",
            };
            Ok((Box::new(file) as _, start))
        };
        let opened = open().and_then(|(mut to, start)| to.write_all(start).map(|()| to));
        let to = opened.map_err(|error| unwritten(&path, &error))?;
        Ok(Some(JobLog { path, to }))
    }

    /// Adds the line of a job whose output has some length.
    pub fn add(&mut self, line: &Line, printed_bytes: u64) -> Result<(), Fail> {
        let start = format!("{}{printed_bytes}", line.before);
        self.to
            .write_all(&[start.as_bytes(), &line.behind].concat())
            .map_err(|error| unwritten(&self.path, &error))
    }
}
