//! Names of the files and folders in a home, and the version of their format. Most of them may be
//! missing.
//!
//! The name of a cache ends with the version of its form. A new form gets a new folder, and the old one is thrown away.

use std::path::{Path, PathBuf};
use std::{fs, io};

use essaim_base::private_files;
use essaim_jobs::JobId;
use essaim_os::file::sync;

/// Version of the data format of a home folder.
pub(super) const VERSION: u64 = 2;

/// File name of the database in a home folder.
pub(super) const STORE: &str = "store.redb";
pub(super) const LOCK: &str = "lock";
pub(super) const TURN: &str = "turn";
pub(super) const JOBS: &str = "jobs";
pub(super) const KEPT: &str = "kept";
pub(super) const BLOBS: &str = "blobs-2";
/// Name of the folder with the hashes of the user's heavy files, and with the record of their holders.
pub(super) const HASHES: &str = "hashes-2";
/// Name of the folder with the logs of failed chunks, in one file per job.
pub(super) const LOGS: &str = "logs";
pub(super) const PAST: &str = "past";
pub(super) const CONTROL: &str = "control";
pub(super) const PEERS: &str = "peers";
pub(super) const HTTP: &str = "http";
/// Name of the folder with the compiled programs. It is in a home only if the home cannot use the
/// folder that the user's nodes share.
pub const COMPILED: &str = "compiled";
/// Name of the file with the account in a home folder.
pub(super) const ACCOUNT: &str = "account";
/// Name of the folder with the installed programs.
pub(super) const PROGRAMS: &str = "programs";
/// Name of the file with the format version of a home, as a decimal number.
pub(super) const FORMAT: &str = "format";
/// Name of the folder in a home for the files that a repair cannot use.
pub(super) const LOST: &str = "lost";
/// Name of the folder with secrets of private swarms. It is in a home only if the user's data folder
/// cannot be written.
pub(super) const SWARMS: &str = "swarms";
/// Name of the file with the key of the swarm that was made for machines reached by ssh or Slurm.
pub(super) const OCCASION: &str = "occasion.swarm";
/// Name of the folder with the key and the logs of the workers that were submitted to Slurm.
pub(super) const SLURM: &str = "slurm";
/// Name of the file with the work that the node has done.
pub(super) const HISTORY: &str = "history";
/// Name of the folder with the link for volunteers, and with what is known of other people.
pub(super) const PEOPLE: &str = "people";
/// Name of the file with the timeline of the latest steps.
pub(super) const TIMELINE: &str = "timeline";
/// Name of the folder with the journals of the runs whose chunks get files on demand.
const VIEWS: &str = "views";
/// Name of the folder with the checkpoints of chunks, in one folder per job.
pub(super) const CHECKPOINTS: &str = "checkpoints";
/// Name of the folder with the files of the chunks whose changes were rejected.
const UNSAVED: &str = "unsaved";
/// Name of the folder with the receipts of `essaim parallel`.
const RECEIPTS: &str = "receipts";
/// Names of all files and folders that essaim creates in a home folder.
pub(super) const NAMES: [&str; 29] = [
    UNSAVED,
    RECEIPTS,
    CHECKPOINTS,
    STORE,
    LOCK,
    TURN,
    JOBS,
    KEPT,
    BLOBS,
    HASHES,
    LOGS,
    PAST,
    CONTROL,
    PEERS,
    HTTP,
    ACCOUNT,
    PROGRAMS,
    COMPILED,
    FORMAT,
    LOST,
    SWARMS,
    OCCASION,
    SLURM,
    HISTORY,
    PEOPLE,
    TIMELINE,
    VIEWS,
    "node.key",
    "author.key",
];

/// Name of the file with the outputs in a job's folder.
pub(super) const OUTPUTS: &str = "outputs";
/// Name of the folder in a job's folder for the hashes of the heavy outputs that are being fetched.
pub(super) const ARRIVING: &str = "arriving";
/// Name of the file that contains the seed of the author's key. The file exists only if the job was
/// submitted with another key than the home's own.
pub(super) const AUTHOR_KEY: &str = "author.key";

/// Returns the path of the file with the timeline of the latest steps in the home folder `home`.
#[must_use]
pub fn timeline_file(home: &Path) -> PathBuf {
    home.join(TIMELINE)
}

/// Returns the folder of one of the author's unfinished jobs in the home folder `home`.
pub(super) fn job_dir(home: &Path, job: JobId) -> PathBuf {
    home.join(JOBS).join(job.to_string())
}

/// Returns the jobs that have a folder in `dir`.
pub(super) fn jobs_in(dir: &Path) -> Vec<JobId> {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(|entry| JobId::parse(entry.file_name().to_str()?)).collect()
}

/// Returns the default value instead of the error about a missing file.
pub(super) fn unless_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}

/// Moves a file or folder to the folder `lost` of a home, under an unused name.
pub(super) fn set_aside(home: &Path, path: &Path) -> io::Result<()> {
    if let Some(name) = path.file_name()
        && path.exists()
    {
        let lost = home.join(LOST);
        private_files::folder(&lost)?;
        let mut to = lost.join(name);
        let mut numbers = 2..;
        while let Some(number) = numbers.next()
            && to.exists()
        {
            to = lost.join(format!("{}.{number}", name.display()));
        }
        fs::rename(path, to)?;
        sync(&lost)?;
    }
    Ok(())
}
