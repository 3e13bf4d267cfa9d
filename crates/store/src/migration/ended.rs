//! Ended jobs whose outputs a home keeps. Format 1 has the row of each in a file. The first release has kept no row and no
//! folder, but only the files `JOB.outputs` and `JOB.pages`.

use std::io;
use std::path::Path;

use essaim_jobs::{BlobRef, JobId};
use serde::Deserialize;

use super::Disk;
use super::old_manifest::OldManifest;
use crate::inputs::{LOCATIONS, PAGES, PROGRAM};
use crate::layout::OUTPUTS;

/// Name of the file with the row of an ended job.
pub(super) const OLD_ROW: &str = "row";

/// Makes up the manifest of a job of the first release from its outcome. It has an empty program, and serves only to print the
/// outputs.
pub(super) fn manifest_of(outcome: &[u8], pages: Vec<BlobRef>) -> Option<OldManifest> {
    #[derive(Deserialize)]
    struct Outcome {
        name: String,
        chunks: u32,
        ended_ms: u64,
    }
    let Outcome { name, chunks, ended_ms } = serde_json::from_slice(outcome).ok()?;
    Some(OldManifest::without_program(name, chunks, pages, ended_ms))
}

/// Creates the folder of a job of the first release in `past`, if the job has its two files there. The sweep of the result
/// cache deletes these files, and a folder that was not completed.
pub(super) fn make_folder(past: &Path, job: JobId, disk: &mut Disk) -> io::Result<()> {
    let folder = past.join(job.to_string());
    let old = |name| past.join(format!("{job}.{name}"));
    if folder.is_dir() || !old(OUTPUTS).is_file() || !old(PAGES).is_file() {
        return Ok(());
    }
    let draft = disk.draft(past)?;
    for name in [OUTPUTS, PAGES] {
        disk.link(&old(name), &draft.join(name))?;
    }
    for name in [PROGRAM, LOCATIONS] {
        disk.replace(&draft.join(name), b"")?;
    }
    disk.rename(&draft, &folder)
}
