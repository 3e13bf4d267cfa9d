//! Receipts for the jobs that have made their changes, and whose outputs and lines in the log are still to come. After a signal
//! or a crash, `--resume` prints and logs these jobs, and does not run them again.
//!
//! The receipt of a job on another machine gets its name together with the job's changes. Its file has the length of its
//! [`Heading`], the heading, and the job's standard output and standard error.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf, absolute};

use essaim_base::private_files;
use essaim_jobs::{BlobId, decode, encode};
use essaim_os::file::{bytes_of_name, rename};
use essaim_run::complete_killed;
use essaim_store::Home;
use serde::{Deserialize, Serialize};

use super::attempt::{Outcome, Times};
use super::job_log;
use super::options::Options;
use super::printer::Printer;
use super::remote::Remote;
use crate::fail::{Fail, cannot, with_hint};

/// Folder with the receipts of all runs, beside the user's homes, or in the one that the user has named.
const FOLDER: &str = "receipts";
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
    /// File, which has been read up to the streams.
    file: File,
}

/// Receipts of the runs with one job log, or else with one folder of results.
#[derive(Debug)]
pub struct Receipts {
    folder: PathBuf,
    /// Numbers of the jobs that have one.
    jobs: HashSet<u64>,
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
        let nodes = remote.command_line()?.global.node_options();
        for home in nodes.homes()? {
            complete_killed(&home)?;
        }
        let root = nodes.home.map_or_else(Home::root, Ok).map_err(with_hint)?;
        let real = record.canonicalize().or_else(|_| in_real_folder(&record)).unwrap_or(record);
        let key = BlobId::of(bytes_of_name(real.as_os_str()));
        let folder = root.join(FOLDER).join(key.to_string());
        // The user begins anew by removing the log.
        if !options.resumes || log.is_some_and(|log| !log.exists()) {
            remove_all(&folder).map_err(|error| unwritten(&folder, &error))?;
        }
        let entries = fs::read_dir(&folder).into_iter().flatten().flatten();
        let jobs = entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
        Ok(Some(Receipts { folder, jobs }))
    }

    fn path(&self, job: u64) -> PathBuf {
        self.folder.join(job.to_string())
    }

    /// Writes the receipt of a job whose output a printer holds at a position. Returns its path, and the one that it must get.
    ///
    /// # Errors
    /// Returns an error if the disk is full.
    pub fn draft(
        &mut self,
        job: u64,
        outcome: &Outcome,
        times: Times,
        printer: &mut Printer,
        position: u64,
    ) -> Result<[PathBuf; 2], Fail> {
        let draft = self.folder.join("draft");
        let mut write = || {
            private_files::folder(&self.folder)?;
            let lens = printer.held_bytes(position)?;
            let heading = encode(&Heading { outcome: outcome.clone(), times, lens });
            let mut file = private_files::options().create(true).truncate(true).open(&draft)?;
            file.write_all(&[&(heading.len() as u32).to_le_bytes()[..], &heading].concat())?;
            printer.copy_held(position, &mut file)
        };
        write().map_err(|error| unwritten(&self.folder, &error))?;
        self.jobs.insert(job);
        Ok([draft, self.path(job)])
    }

    /// Gives a draft its name.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn issue([draft, path]: [PathBuf; 2]) -> Result<(), Fail> {
        rename(&draft, &path).map_err(|error| unwritten(&path, &error))
    }

    /// Returns the receipt of a job, if it has one.
    ///
    /// # Errors
    /// Returns an error if it cannot be read.
    pub fn of(&self, job: u64) -> Result<Option<Receipt>, Fail> {
        if !self.jobs.contains(&job) {
            return Ok(None);
        }
        let path = self.path(job);
        let read = || {
            let mut file = File::open(&path)?;
            let mut len = [0; 4];
            file.read_exact(&mut len)?;
            let mut heading = vec![0; (u32::from_le_bytes(len) as usize).min(HEADING_BYTES)];
            file.read_exact(&mut heading)?;
            let heading = decode(&heading, HEADING_BYTES).map_err(io::Error::other)?;
            io::Result::Ok(Some(Receipt { heading, file }))
        };
        let hint = "the job has made its changes; delete this file to run it again";
        read().map_err(|error| cannot("read", &path, error, hint))
    }

    /// Removes the receipt of a job that is printed and logged, if it has one.
    pub fn remove(&mut self, job: u64) {
        if self.jobs.remove(&job) {
            // The log has precedence over a receipt that stays.
            let _ = fs::remove_file(self.path(job));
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
    /// Copies the job's standard output and standard error.
    ///
    /// # Errors
    /// Returns the error of either side.
    pub fn copy_to(&mut self, to: [impl Write; 2]) -> io::Result<()> {
        for (len, mut to) in self.heading.lens.into_iter().zip(to) {
            io::copy(&mut (&self.file).take(len), &mut to)?;
        }
        Ok(())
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
