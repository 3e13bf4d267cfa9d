//! Logs of the failed chunks of the user's latest jobs, one file per job. Their form means nothing to the store.

use std::path::Path;
use std::{fs, io};

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::{JobId, bounds};

use super::layout::LOGS;

/// Number of the jobs whose logs are kept.
const JOBS: usize = 16;

/// Stores the logs of a job in the home folder `home`, and removes the oldest ones. Blocks.
///
/// # Errors
/// Returns the system's error if the file cannot be written.
pub fn write_logs(home: &Path, job: JobId, encoded: &[u8]) -> io::Result<()> {
    let dir = home.join(LOGS);
    private_files::folder(&dir)?;
    let is_of_job =
        |entry: &fs::DirEntry| entry.file_name().to_str().and_then(JobId::parse).is_some();
    let mut others: Vec<_> = fs::read_dir(&dir)?.flatten().filter(is_of_job).collect();
    others.sort_by_cached_key(|entry| entry.metadata().and_then(|about| about.modified()).ok());
    others.iter().rev().skip(JOBS - 1).try_for_each(|entry| fs::remove_file(entry.path()))?;
    private_files::write(&dir.join(job.to_string()), encoded)
}

/// Returns what [`write_logs`] has stored, or nothing. Blocks.
#[must_use]
pub fn read_logs(home: &Path, job: JobId) -> Vec<u8> {
    whole::read(home.join(LOGS).join(job.to_string()), bounds::BLOB_BYTES).unwrap_or_default()
}
