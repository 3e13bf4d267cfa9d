//! Addresses of the peers that have last worked for this home's user, in one file per swarm.

use std::io;
use std::path::{Path, PathBuf};

use essaim_base::private_files;
use essaim_jobs::{decode, encode};

use super::checked_file;
use super::layout::PEERS;

/// Version of the file's format.
const VERSION: u16 = 1;

fn path(home: &Path, swarm: &[u8; 32]) -> PathBuf {
    home.join(PEERS).join(format!("{}.helpers", &blake3::hash(swarm).to_hex()[..16]))
}

/// Records the addresses, which are in the binary multiaddress format. They only save time, so
/// nobody waits until they are safe on the disk. `search` describes how the node has found peers.
pub fn write_helpers(
    home: &Path,
    swarm: &[u8; 32],
    search: &str,
    addresses: &[Vec<u8>],
) -> io::Result<()> {
    private_files::folder(&home.join(PEERS))?;
    let content = encode(&(search, addresses));
    private_files::write(&path(home, swarm), &checked_file::frame(VERSION, &content))
}

/// Returns the addresses that the same search has found. A user who names other peers may not want
/// the former ones to see a job. The list is also empty if the file is missing or damaged.
pub fn read_helpers(home: &Path, swarm: &[u8; 32], search: &str) -> Vec<Vec<u8>> {
    let content = checked_file::read(&path(home, swarm), VERSION).unwrap_or_default();
    let (recorded, addresses): (String, _) =
        decode(&content, checked_file::MAX_BYTES).unwrap_or_default();
    if recorded == search { addresses } else { Vec::new() }
}
