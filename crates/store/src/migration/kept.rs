//! Headers of the jobs that a node keeps for absent authors. One with secrets can be read only with the key of its swarm, which
//! a home need not have. So a header is converted when a node reads it, and is stored in today's form when it next changes.
//!
//! The node cannot sign the new manifest. It needs no signature either: the author has signed the job's identifier, in the
//! location that follows the manifest, and the identifier is the hash of what has been converted.

use essaim_jobs::{JobId, encode};

use super::manifest::{self, Markers};
use super::old_manifest::OldManifest;
use crate::header_key::HeaderKey;

/// Version of the file with the header.
pub(crate) const OLD_VERSION: u16 = 1;
/// First byte of an encrypted header. A plain one begins with the version of its manifest.
const ENCRYPTED: u8 = 0;

/// Converts the header of the job `job`, of which only the manifest has changed. Returns `None` if it is encrypted with another
/// key than `key`, or if it cannot be converted.
pub(crate) fn header(job: JobId, old: &[u8], key: Option<&HeaderKey>) -> Option<Vec<u8>> {
    let plain = match old.strip_prefix(&[ENCRYPTED]) {
        Some(encrypted) => key?.decrypt(encrypted)?,
        None => old.to_vec(),
    };
    let (old, rest) = OldManifest::take_signed(job, &plain)?;
    let is_private = key.is_some_and(|key| key.swarm == old.swarm);
    let manifest = manifest::convert(&old, &Markers::guessed(&old, is_private))?;
    Some([&encode(&manifest::unsigned(manifest)), rest].concat())
}
