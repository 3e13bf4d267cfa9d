//! List of the peers that work on a job of this home's user. It is a file in the job's folder, so
//! that commands can read it while a node uses the home.

use std::io;
use std::path::{Path, PathBuf};

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::{JobId, NodeId, decode, encode};

use super::checked_file;
use super::layout::job_dir;

/// Version of the file's format.
const VERSION: u16 = 1;
/// Name of the file with the hosts to which a job was left.
const HOSTS: &str = "hosts";

/// Peers that work on a job, each with its network addresses in the binary multiaddress format.
pub type Keepers = Vec<(NodeId, Vec<Vec<u8>>)>;

fn path(home: &Path, job: JobId) -> PathBuf {
    job_dir(home, job).join("keepers")
}

/// Records the peers that work on a job. If `is_synced`, waits until the list is safe on the disk.
pub fn write_keepers(
    home: &Path,
    job: JobId,
    keepers: &Keepers,
    is_synced: bool,
) -> io::Result<()> {
    let write = if is_synced { private_files::replace } else { private_files::write };
    write(&path(home, job), &checked_file::frame(VERSION, &encode(keepers)))
}

/// Returns the peers that have last worked on a job. The list is empty if they are not known.
pub fn read_keepers(home: &Path, job: JobId) -> Keepers {
    let content = checked_file::read(&path(home, job), VERSION).unwrap_or_default();
    decode(&content, checked_file::MAX_BYTES).unwrap_or_default()
}

/// Records how the hosts of a detached job are reached. The content means nothing to the store.
pub fn write_hosts(home: &Path, job: JobId, content: &[u8]) -> io::Result<()> {
    private_files::replace(&job_dir(home, job).join(HOSTS), content)
}

/// Returns what [`write_hosts`] has recorded, unless the job has no hosts.
pub fn read_hosts(home: &Path, job: JobId) -> Option<Vec<u8>> {
    whole::read(job_dir(home, job).join(HOSTS), whole::SHORT_BYTES).ok()
}
