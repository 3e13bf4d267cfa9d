//! One copy of a job's large data for all sandbox processes of a node. Each process lays its working folder
//! over it, and so copies only the files that its chunks change.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use essaim_jobs::BlobId;
use essaim_jobs::native::{Native, Origin};
use essaim_os::file::try_lock;
use essaim_os::native::hand_over;
use essaim_os::private::temporary_folder;
use essaim_wasi::DataFile;
use serde::{Deserialize, Serialize};
use tempfile::TempDir;

use super::scratch::{PROCESS_FOLDER, Scratch};

/// Size of a job's data from which on they are worth sandbox processes of their own, in bytes.
const LEAST_BYTES: u64 = 64 << 20;

/// True if data of `bytes` bytes are copied once for all processes. The identifier of the program must then
/// depend on them. The processes of an environment are too dear to be replaced for other data.
#[must_use]
pub fn has_common_data(native: &Native, bytes: u64) -> bool {
    native.origin != Origin::Environment && bytes >= LEAST_BYTES
}

/// Copy of a job's data. It is removed when it is dropped.
#[derive(Debug)]
pub(crate) struct CommonCopy {
    _folder: TempDir,
    /// Lock that keeps [`sweep`](super::scratch::sweep) from the folder.
    _lock: File,
}

/// Description of a [`CommonCopy`] for a sandbox process.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Common {
    pub(super) folder: PathBuf,
    /// [State of the files](Scratch::sources) from which it was made.
    pub(super) sources: BlobId,
}

impl CommonCopy {
    /// Copies the data files of a job into the folder for native programs.
    pub(super) fn new(scratch: &Path, data: &[DataFile]) -> io::Result<(CommonCopy, Common)> {
        let outer = temporary_folder(scratch, PROCESS_FOLDER)?;
        let lock = File::open(outer.path())?;
        let folder = outer.path().join("data");
        try_lock(&lock)?;
        fs::create_dir(&folder)?;
        let mut copy = Scratch::new(folder.clone(), None)?;
        copy.set_data(data)?;
        copy.fill(&[], &[])?;
        hand_over(&folder)?;
        Ok((CommonCopy { _folder: outer, _lock: lock }, Common { folder, sources: copy.sources() }))
    }
}
