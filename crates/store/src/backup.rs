//! Copy of an unfinished job's database rows, one per line, in a file in the job's folder. A line is
//! added after its transaction, and is not synced: a lost line only means that some chunks run again.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use data_encoding::BASE64;
use essaim_base::private_files;
use essaim_base::saved::whole::{self, TABLE_BYTES};
use essaim_jobs::{JobId, decode, encode};
use serde::{Deserialize, Serialize};

use super::checked_file::{checksum, verified};
use super::layout::{job_dir, unless_missing};
use super::rows::{Batch, BatchDigest, CacheKey, JobRow};

/// Name of the file with the copy of a job's database rows.
const BACKUP: &str = "backup-2";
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

    /// Returns the rows as a line. The line end comes first, because the line before may be incomplete.
    pub(super) fn line(&self) -> String {
        let bytes = encode(self);
        let line = BASE64.encode(&[&checksum::<HASH_BYTES>(None, &bytes)[..], &bytes].concat());
        format!("\n{line}")
    }

    /// Appends the rows to the backup of the job `job` in the home folder `home`.
    pub(super) fn append(&self, home: &Path, job: JobId) {
        let file = private_files::options().create(true).append(true).open(path(home, job));
        if let Err(error) = file.and_then(|mut file| file.write_all(self.line().as_bytes())) {
            tracing::debug!(%error, "the backup of a job is incomplete");
        }
    }

    /// Returns the intact rows in the backup of a job.
    pub(super) fn read(home: &Path, job: JobId) -> io::Result<Vec<Backup>> {
        let lines = lines(&path(home, job))?;
        Ok(lines.iter().filter_map(|bytes| decode(bytes, bytes.len()).ok()).collect())
    }
}

/// Returns the contents of the intact lines in the file `path`, which may be missing.
pub(super) fn lines(path: &Path) -> io::Result<Vec<Vec<u8>>> {
    let text = unless_missing(whole::read(path, TABLE_BYTES))?;
    let intact = |line: &[u8]| {
        let line = BASE64.decode(line).ok()?;
        verified::<HASH_BYTES>(None, &line).map(<[u8]>::to_vec)
    };
    Ok(text.split(|byte| *byte == b'\n').filter_map(intact).collect())
}

pub(super) fn path(home: &Path, job: JobId) -> PathBuf {
    job_dir(home, job).join(BACKUP)
}
