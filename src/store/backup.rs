//! Copy of an unfinished job's database rows, one per line, in a file in the job's folder. A line is
//! added after its transaction, and is not synced: a lost line only means that some chunks run again.

use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use essaim_base::private_files;
use essaim_base::saved::whole::{self, TABLE_BYTES};
use essaim_jobs::{JobId, decode, encode};
use serde::{Deserialize, Serialize};

use super::layout::job_dir;
use super::rows::{Batch, BatchDigest, CacheKey, JobRow};

/// Name of the file with the copy of a job's database rows.
const BACKUP: &str = "backup";
/// Length of the hash at the beginning of each line, in bytes.
const HASH_BYTES: usize = 8;

/// Copy of the rows that one transaction has written about a job.
#[derive(Serialize, Deserialize)]
pub(super) enum Backup {
    Job(Box<JobRow>, Option<CacheKey>),
    Outputs { number: u32, batch: Batch, failed: Vec<u32>, digest: Option<BatchDigest> },
}

impl Backup {
    pub(super) fn of_outputs(number: u32, batch: Batch, digest: Option<BatchDigest>) -> Backup {
        Backup::Outputs { number, failed: batch.failed.clone(), batch, digest }
    }

    /// Appends the rows to the backup of the job `job` in the home folder `home`.
    pub(super) fn append(&self, home: &Path, job: JobId) {
        let bytes = encode(self);
        let line = BASE64.encode(&[&hash(&bytes)[..], &bytes].concat());
        let file = private_files::options().create(true).append(true).open(path(home, job));
        // The line end comes first, because the last line may be incomplete.
        if let Err(error) = file.and_then(|mut file| file.write_all(format!("\n{line}").as_bytes()))
        {
            tracing::debug!(%error, "the backup of a job is incomplete");
        }
    }

    /// Returns the intact rows in the backup of a job.
    pub(super) fn read(home: &Path, job: JobId) -> io::Result<Vec<Backup>> {
        let text = unless_missing(whole::read(path(home, job), TABLE_BYTES))?;
        let intact = |line: &[u8]| {
            let line = BASE64.decode(line).ok()?;
            let (_, bytes) =
                line.split_first_chunk().filter(|(sum, bytes)| **sum == hash(bytes))?;
            decode(bytes, bytes.len()).ok()
        };
        Ok(text.split(|byte| *byte == b'\n').filter_map(intact).collect())
    }
}

pub(super) fn path(home: &Path, job: JobId) -> PathBuf {
    job_dir(home, job).join(BACKUP)
}

fn hash(bytes: &[u8]) -> [u8; HASH_BYTES] {
    let hash = blake3::hash(bytes);
    std::array::from_fn(|at| hash.as_bytes()[at])
}

/// Returns the default value instead of the error about a missing file.
pub(super) fn unless_missing<T: Default>(result: io::Result<T>) -> io::Result<T> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(T::default()),
        other => other,
    }
}
