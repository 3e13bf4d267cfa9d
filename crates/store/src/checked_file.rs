//! Small files that contain a checksum and the version of their format. A reader can therefore
//! tell a damaged file from one that another version of essaim has written.
//!
//! A file consists of a BLAKE3 hash, the version (`u16`, little-endian), and the content. The hash
//! covers the other two. This frame is the same in all versions.
//!
//! The entries of logs and the installed programs begin with the same kind of [`checksum`].

use std::fs::File;
use std::io::Read;
use std::path::Path;

use super::layout::unless_missing;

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

/// Returns the first `N` bytes of the BLAKE3 hash of `content`. The hash is keyed if there is a `key`.
pub(super) fn checksum<const N: usize>(key: Option<&[u8; 32]>, content: &[u8]) -> [u8; N] {
    let mut hasher = key.map_or_else(blake3::Hasher::new, blake3::Hasher::new_keyed);
    let mut sum = [0; N];
    hasher.update(content).finalize_xof().fill(&mut sum);
    sum
}

/// Returns the content that follows a [`checksum`] of `N` bytes, if the two match.
pub(super) fn verified<'a, const N: usize>(
    key: Option<&[u8; 32]>,
    bytes: &'a [u8],
) -> Option<&'a [u8]> {
    let (sum, content) = bytes.split_first_chunk::<N>()?;
    (*sum == checksum(key, content)).then_some(content)
}

/// Returns the bytes of a file with the given content.
pub(super) fn frame(version: u16, content: &[u8]) -> Vec<u8> {
    let checked = [&version.to_le_bytes()[..], content].concat();
    [&checksum::<32>(None, &checked)[..], &checked].concat()
}

/// Returns the content of a file of the given version.
pub(super) fn read(path: &Path, version: u16) -> Result<Vec<u8>, Unusable> {
    let (found, content) = read_any(path)?;
    if found == version { Ok(content) } else { Err(Unusable::Unknown) }
}

/// Returns the version and the content of a file.
pub(super) fn read_any(path: &Path) -> Result<(u16, Vec<u8>), Unusable> {
    let mut bytes = Vec::new();
    let read =
        File::open(path).and_then(|file| file.take(MAX_BYTES as u64).read_to_end(&mut bytes));
    unless_missing(read).map_err(|_| Unusable::Unknown)?;
    let checked = verified::<32>(None, &bytes).ok_or(Unusable::Damaged)?;
    let (version, content) = checked.split_first_chunk().ok_or(Unusable::Unknown)?;
    Ok((u16::from_le_bytes(*version), content.to_vec()))
}
