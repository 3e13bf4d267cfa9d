//! Backups of the rows of unfinished jobs. They matter if a home has lost its database, and to the software that all homes share.

use std::io;
use std::path::{Path, PathBuf};

use essaim_jobs::{JobId, decode};

use super::Disk;
use super::jobs::{self, Converted, OldRow, lone_key};
use crate::backup::{self, Backup};
use crate::layout::{JOBS, job_dir, jobs_in};
use crate::rows::Batch;

/// Name of the file with a job's backup. Its lines have today's frame, and those about outputs today's form.
pub(super) const OLD_BACKUP: &str = "backup";
/// First byte of a line with a job's row.
const ROW_LINE: u8 = 0;

/// Contents of the intact lines of a backup.
#[derive(Default)]
struct OldBackup {
    /// Latest row of the job.
    row: Option<OldRow>,
    has_cache_key: bool,
    batches: Vec<Batch>,
}

impl OldBackup {
    fn read(home: &Path, job: JobId) -> OldBackup {
        let mut backup = OldBackup::default();
        for line in backup::lines(&job_dir(home, job).join(OLD_BACKUP)).unwrap_or_default() {
            if let Some(row) = line.strip_prefix(&[ROW_LINE]) {
                let Some((row, key)) = OldRow::take(job, row) else { continue };
                backup.row = Some(row);
                backup.has_cache_key |= key.first() == Some(&1);
            } else if let Ok(Backup::Outputs { batch, failed, .. }) = decode(&line, line.len()) {
                backup.batches.push(Batch { failed, ..batch });
            }
        }
        backup
    }
}

/// Returns the files that an unfinished job reads, if the home `home` has not been converted. The home may be in use.
pub(crate) fn files_of_job(home: &Path, job: JobId) -> Vec<PathBuf> {
    OldBackup::read(home, job).row.map(|row| row.files()).unwrap_or_default()
}

/// Writes today's backups in a home without a database, which is then restored from them. A job that gets none moves to the
/// folder `lost` at once, with its old one.
pub(super) fn convert(home: &Path, disk: &mut Disk) -> io::Result<()> {
    for job in jobs_in(&home.join(JOBS)) {
        let dir = job_dir(home, job);
        let path = backup::path(home, job);
        if path.exists() {
            continue;
        }
        let OldBackup { row, has_cache_key, batches } = OldBackup::read(home, job);
        let converted = match row {
            Some(old) => jobs::unfinished(job, &dir, &old, || batches.clone(), disk)?,
            None => None,
        };
        let Some(Converted { row, batches: changed }) = converted else {
            disk.write(|| crate::layout::set_aside(home, &dir))?;
            continue;
        };
        let mut text = Backup::Job(Box::new(row), has_cache_key.then(|| lone_key(job))).line();
        for (number, batch) in (0..).zip(changed.unwrap_or(batches)) {
            text += &Backup::of_outputs(number, batch, None).line();
        }
        disk.replace(&path, text.as_bytes())?;
    }
    Ok(())
}
