//! Failure of a chunk, as it is stored among the outputs of a job with a manifest of version 2.

use crate::failure::{FailureKind, FailureNote};

/// Reads a failure that is only a text, whose last line may be a hint. Today's form begins with the
/// byte 0 or 1 instead.
#[must_use]
pub fn failure(bytes: &[u8]) -> Option<FailureNote> {
    let text = str::from_utf8(bytes).ok().filter(|text| !text.starts_with(['\0', '\u{1}']))?;
    let (message, hint) = text.rsplit_once("\nhint: ").unwrap_or((text, ""));
    Some(FailureNote::new(FailureKind::Worker, message, hint))
}
