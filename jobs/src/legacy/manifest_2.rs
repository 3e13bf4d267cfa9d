//! Manifest of version 2.
//!
//! A converted manifest has today's fields and encoding, but keeps the number [`VERSION`]. Its
//! identifier is the hash of the old encoding, so the job keeps its name. That hash covers the
//! author, whose new signature covers the fields that the old form lacks.

use crate::manifest::Manifest;
use crate::manifest::version_2::Old;
pub use crate::manifest::version_2::{PROGRAM_NAME, VERSION};
use crate::sign::Signed;

/// Converts the signed manifest at the beginning of `bytes`, and returns the bytes after it. The
/// result names no swarm, and its signature is the old one: the author must sign it again.
///
/// The bytes must come from the node's own disk, because the lists in them have no bounds.
#[must_use]
pub fn read(bytes: &[u8]) -> Option<(Signed<Manifest>, &[u8])> {
    postcard::take_from_bytes(bytes).ok().filter(|(version, _): &(u16, _)| *version == VERSION)?;
    let (signed, rest) = postcard::take_from_bytes::<Signed<Old>>(bytes).ok()?;
    Some((signed.map(Manifest::from), rest))
}
