//! Outputs of chunks whose changes are made, until their job has stored them. A receipt gets its name together with the changes,
//! so no chunk runs twice, whenever the node is killed.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use essaim_jobs::{ChunkIndex, JobId, NodeId};
use essaim_store::{Output, SealedOutput};
use essaim_view::log::FOLDER;

/// Returns the path of the receipt of a chunk.
pub fn path(home: &Path, job: JobId, ChunkIndex(chunk): ChunkIndex) -> PathBuf {
    home.join(FOLDER).join(format!("{job}.receipt-{chunk}"))
}

/// Returns the outputs in the receipts of a job, as those of the node `me`. Blocks.
pub fn outputs(home: &Path, job: JobId, me: NodeId) -> io::Result<Vec<Output>> {
    let start = format!("{job}.receipt-");
    let entries = fs::read_dir(home.join(FOLDER)).into_iter().flatten().flatten();
    let chunks =
        entries.filter_map(|entry| entry.file_name().to_str()?.strip_prefix(&start)?.parse().ok());
    let output = |chunk| {
        let bytes = SealedOutput::in_file(File::open(path(home, job, ChunkIndex(chunk)))?)?.bytes;
        Ok(Output {
            chunk,
            worker: me,
            bytes,
            failed: false,
            cpu_micros: 0,
            cacheable: false,
            permit: None,
        })
    };
    chunks.map(output).collect()
}
