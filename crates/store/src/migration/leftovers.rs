//! Files of format 1 that a converted home does not need.

use std::io;
use std::path::Path;

use super::Disk;
use super::backups::OLD_BACKUP;
use super::ended::OLD_ROW;
use super::manifest::MARKERS;
use crate::layout::{BLOBS, JOBS, KEPT, PAST, jobs_in};

/// Folders of caches. The software that all homes share stays: unfinished jobs read it in place.
pub(crate) const OLD_CACHES: [&str; 2] = [OLD_BLOBS, "hashes"];
const OLD_BLOBS: &str = "blobs";

/// Carries the cached blobs over if the home `home` keeps jobs of absent authors, which cannot go on without their data.
pub(super) fn keep_blobs_of_kept_jobs(home: &Path, disk: &mut Disk) -> io::Result<()> {
    let keeps_jobs = std::fs::read_dir(home.join(KEPT)).is_ok_and(|mut all| all.next().is_some());
    if !keeps_jobs || !home.join(OLD_BLOBS).is_dir() {
        return Ok(());
    }
    disk.delete(&home.join(BLOBS))?;
    disk.rename(&home.join(OLD_BLOBS), &home.join(BLOBS))
}

/// Deletes the old files in the home `home`, whose rows are converted. A file that cannot be deleted only takes room.
pub(super) fn delete(home: &Path, disk: &mut Disk) {
    let mut paths = Vec::from(OLD_CACHES.map(|name| home.join(name)));
    for parent in [JOBS, PAST].map(|name| home.join(name)) {
        for job in jobs_in(&parent) {
            let names = MARKERS.into_iter().chain([OLD_BACKUP, OLD_ROW]);
            paths.extend(names.map(|name| parent.join(job.to_string()).join(name)));
        }
    }
    for path in paths {
        if let Err(error) = disk.delete(&path) {
            tracing::warn!(%error, path = %path.display(), "an old file cannot be deleted");
        }
    }
}
