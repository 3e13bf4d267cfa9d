//! Receipts for the jobs that have made their changes, and whose outputs and lines in the log are still to come. After a signal
//! or a crash, `--resume` prints and logs these jobs, and does not run them again.
//!
//! A receipt has the length of its [`Heading`], the heading, and the job's standard output and standard error. A job on another
//! machine first gets one from the node, together with its changes. That is the output of its step, and has the extension `step`.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf, absolute};
use std::time::Duration;

use essaim_base::private_files;
use essaim_jobs::{BlobId, decode, encode};
use essaim_os::file::{bytes_of_name, rename, try_lock};
use essaim_run::{complete_killed, replay};
use essaim_store::Home;
use essaim_view::homecoming::wait_for_others;
use serde::{Deserialize, Serialize};

use super::attempt::{Ending, Outcome, Times};
use super::job_log;
use super::options::Options;
use super::printer::{Inlet, Printer, unprinted};
use super::remote::Remote;
use crate::fail::{Fail, cannot, with_hint};

/// Folder with the receipts of all runs, beside the user's homes, or in the one that the user has named.
const FOLDER: &str = "receipts";
/// Extension of a receipt of the node's.
const STEP: &str = "step";
/// Extension of the empty file that a run keeps locked. The node makes no changes for one that has ended.
const TOKEN: &str = "token";
/// Maximum length of an encoded [`Heading`], in bytes.
const HEADING_BYTES: usize = 4_096;

/// End of a job.
#[derive(Debug, Serialize, Deserialize)]
pub struct Heading {
    pub outcome: Outcome,
    pub times: Times,
    /// Lengths of the two streams, in bytes.
    lens: [u64; 2],
}

/// Receipt that an earlier run has left.
#[derive(Debug)]
pub struct Receipt {
    pub heading: Heading,
    streams: Streams,
}

/// Place of the streams of a job.
#[derive(Debug)]
enum Streams {
    /// File that has been read up to them.
    Own(File),
    /// Output of a step.
    Step(PathBuf),
}

/// Receipts of the runs with one job log, or else with one folder of results.
#[derive(Debug)]
pub struct Receipts {
    folder: PathBuf,
    /// Numbers of the jobs that have one.
    jobs: HashSet<u64>,
    /// Token of this run, once a job has needed it.
    token: Option<(PathBuf, File)>,
}

impl Receipts {
    /// Opens the receipts of a run that can be resumed. Those of an earlier run count only if this one resumes it. Must be
    /// called before the log is opened.
    ///
    /// # Errors
    /// Returns an error if the changes of a killed run cannot be completed.
    pub fn open(options: &Options, remote: &Remote<'_>) -> Result<Option<Receipts>, Fail> {
        let log = job_log::file(options);
        let record = log.clone().or_else(|| options.results.as_deref().map(super::options::path));
        let Some(record) = record.filter(|_| !options.is_dry_run) else { return Ok(None) };
        let nodes = remote.machines()?.0;
        let homes = nodes.homes()?;
        let root = nodes.home.map_or_else(Home::root, Ok).map_err(with_hint)?;
        let real = record.canonicalize().or_else(|_| in_real_folder(&record)).unwrap_or(record);
        let key = BlobId::of(bytes_of_name(real.as_os_str()));
        let folder = root.join(FOLDER).join(key.to_string());
        let entries =
            || fs::read_dir(&folder).into_iter().flatten().flatten().map(|entry| entry.path());
        for home in homes {
            wait_for_others(&home);
            complete_killed(&home)?;
        }
        // The user begins anew by removing the log.
        if !options.resumes || log.is_some_and(|log| !log.exists()) {
            remove_all(&folder).map_err(|error| unwritten(&folder, &error))?;
        }
        let number = |path: PathBuf| {
            path.file_name()?.to_str()?.trim_end_matches(STEP).trim_end_matches('.').parse().ok()
        };
        let jobs = entries().filter_map(number).collect();
        Ok(Some(Receipts { folder, jobs, token: None }))
    }

    /// Returns the place for the receipt that the node gives to a job.
    ///
    /// # Errors
    /// Returns an error if the disk is full.
    pub fn for_step(&mut self, job: u64) -> Result<essaim_node::Receipt, Fail> {
        let (token, _) = match &self.token {
            Some(token) => token,
            None => {
                let token = self.folder.join(format!("{:x}.{TOKEN}", rand::random::<u64>()));
                let create = || {
                    private_files::folder(&self.folder)
                        .and_then(|()| private_files::options().create_new(true).open(&token))
                };
                let file = create().map_err(|error| unwritten(&self.folder, &error))?;
                // On a disk without locks, the node goes by its connection.
                let _ = try_lock(&file);
                self.token.insert((token, file))
            }
        };
        let absolute =
            |path: &Path| absolute(path).map(Into::into).map_err(|error| unwritten(path, &error));
        let receipt = essaim_node::Receipt {
            token: absolute(token)?,
            path: absolute(&self.path(job).with_extension(STEP))?,
        };
        self.jobs.insert(job);
        Ok(receipt)
    }

    fn path(&self, job: u64) -> PathBuf {
        self.folder.join(job.to_string())
    }

    /// Writes the receipt of a job whose output a printer holds at a position.
    ///
    /// # Errors
    /// Returns an error if the disk is full.
    pub fn issue(
        &mut self,
        job: u64,
        outcome: &Outcome,
        times: Times,
        printer: &mut Printer,
        position: u64,
    ) -> Result<(), Fail> {
        let draft = self.folder.join("draft");
        let mut write = || {
            private_files::folder(&self.folder)?;
            let lens = printer.held_bytes(position)?;
            let heading = encode(&Heading { outcome: outcome.clone(), times, lens });
            let mut file = private_files::options().create(true).truncate(true).open(&draft)?;
            file.write_all(&[&(heading.len() as u32).to_le_bytes()[..], &heading].concat())?;
            printer.copy_held(position, &mut file)?;
            rename(&draft, &self.path(job))
        };
        write().map_err(|error| unwritten(&self.folder, &error))?;
        self.jobs.insert(job);
        Ok(())
    }

    /// Returns the receipt of a job, if it has one.
    ///
    /// # Errors
    /// Returns an error if it cannot be read.
    pub fn of(&self, job: u64) -> Result<Option<Receipt>, Fail> {
        let path = self.path(job);
        if !self.jobs.contains(&job) {
            return Ok(None);
        } else if !path.exists() {
            return Receipt::of_step(path.with_extension(STEP));
        }
        let read = || {
            let mut file = File::open(&path)?;
            let mut len = [0; 4];
            file.read_exact(&mut len)?;
            let mut heading = vec![0; (u32::from_le_bytes(len) as usize).min(HEADING_BYTES)];
            file.read_exact(&mut heading)?;
            let heading = decode(&heading, HEADING_BYTES).map_err(io::Error::other)?;
            io::Result::Ok(Some(Receipt { heading, streams: Streams::Own(file) }))
        };
        let hint = "the job has made its changes; delete this file to run it again";
        read().map_err(|error| cannot("read", &path, error, hint))
    }

    /// Removes the receipt of a job that is printed and logged, if it has one.
    pub fn remove(&mut self, job: u64) {
        if self.jobs.remove(&job) {
            // The log has precedence over a receipt that stays.
            for path in [self.path(job), self.path(job).with_extension(STEP)] {
                let _ = fs::remove_file(path);
            }
        }
    }
}

impl Drop for Receipts {
    fn drop(&mut self) {
        if self.jobs.is_empty() {
            // The next run with this log tries again.
            let _ = remove_all(&self.folder);
        }
    }
}

impl Receipt {
    /// Reads the receipt of the node's at a path, if there is one. It names no host.
    fn of_step(path: PathBuf) -> Result<Option<Receipt>, Fail> {
        let Ok(began) = path.metadata().and_then(|about| about.modified()) else { return Ok(None) };
        let ending = Ending::Status(replay(&path, [Box::new(io::sink()), Box::new(io::sink())])?);
        let times = Times { began, took: Duration::ZERO };
        let heading =
            Heading { outcome: Outcome { ending, host: "?".to_owned() }, times, lens: [0; 2] };
        Ok(Some(Receipt { heading, streams: Streams::Step(path) }))
    }

    /// Copies the job's standard output and standard error.
    ///
    /// # Errors
    /// Returns the error of either side.
    pub fn copy_to(&self, to: [Inlet; 2]) -> Result<(), Fail> {
        match &self.streams {
            Streams::Step(path) => replay(path, to.map(|inlet| Box::new(inlet) as _)).map(drop),
            Streams::Own(file) => {
                let mut all = self.heading.lens.into_iter().zip(to);
                all.try_for_each(|(len, mut to)| io::copy(&mut file.take(len), &mut to).map(drop))
                    .map_err(unprinted)
            }
        }
    }
}

/// Returns the path that a new file will have without links.
fn in_real_folder(path: &Path) -> io::Result<PathBuf> {
    let path = absolute(path)?;
    let folder = path.parent().and_then(|folder| folder.canonicalize().ok());
    Ok(folder.zip(path.file_name()).map_or(path.clone(), |(folder, name)| folder.join(name)))
}

fn remove_all(folder: &Path) -> io::Result<()> {
    if folder.exists() { fs::remove_dir_all(folder) } else { Ok(()) }
}

fn unwritten(path: &Path, error: &io::Error) -> Fail {
    cannot("write", path, error, "make room there, or name another folder with --home DIR")
}
