//! Failure of a chunk, as it is stored among the outputs of a job with a manifest of version 2.

use crate::bounds;
use crate::failure::{FailureKind, FailureNote};
use crate::wire::decode;

/// Maximum length of an encoded failure in any form, in bytes.
pub const FAILURE_BYTES: usize = bounds::FAILURE_BYTES + 3;

/// Decodes a failure that has no kind, and whose hint is the last line of its message.
#[must_use]
pub fn failure(bytes: &[u8]) -> Option<FailureNote> {
    let (deterministic, text): (bool, String) = decode(bytes, FAILURE_BYTES).ok()?;
    let (message, hint) = text.rsplit_once("\nhint: ").unwrap_or((&text, ""));
    Some(FailureNote { deterministic, ..FailureNote::new(FailureKind::Worker, message, hint) })
}
