//! Small files that contain a checksum and the version of their format. A reader can therefore
//! tell a damaged file from one that another version of essaim has written.
//!
//! A file consists of a BLAKE3 hash, the version (`u16`, little-endian), and the content. The hash
//! covers the other two. This frame is the same in all versions.

use std::fs::File;
use std::io::Read;
use std::path::Path;

/// Maximum length of a file, in bytes.
pub(super) const MAX_BYTES: usize = 16 << 20;

/// Reason why a file cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unusable {
    /// The file is missing, or does not match its checksum.
    Damaged,
    /// The file has another version, or cannot be read at the moment.
    Unknown,
}

/// Returns the bytes of a file with the given content.
pub(super) fn frame(version: u16, content: &[u8]) -> Vec<u8> {
    let checked = [&version.to_le_bytes()[..], content].concat();
    [&blake3::hash(&checked).as_bytes()[..], &checked].concat()
}

/// Returns the content of a file of the given version.
pub(super) fn read(path: &Path, version: u16) -> Result<Vec<u8>, Unusable> {
    let mut bytes = Vec::new();
    match File::open(path).and_then(|file| file.take(MAX_BYTES as u64).read_to_end(&mut bytes)) {
        Ok(_) => {}
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(_) => return Err(Unusable::Unknown),
    }
    let (sum, checked) = bytes.split_first_chunk::<32>().ok_or(Unusable::Damaged)?;
    if blake3::hash(checked) != *sum {
        return Err(Unusable::Damaged);
    }
    checked.strip_prefix(&version.to_le_bytes()).map(<[u8]>::to_vec).ok_or(Unusable::Unknown)
}
