//! Writes a job's inputs to the disk, one chunk per input.

use essaim_guest::codec::{encode, encode_part};
use essaim_jobs::{bounds, split};
use essaim_node::Node;
use essaim_store::{Draft, StoreError};
use serde::Serialize;

use super::Error;

/// Encodes the input number `chunk`. With `is_part`, it is encoded as a part for a program that has
/// a split function.
///
/// # Errors
/// Returns [`Error::Input`] if the input cannot be encoded or is too large.
pub fn encoded(chunk: usize, input: &impl Serialize, is_part: bool) -> Result<Vec<u8>, Error> {
    let refused = |why: String| Error::Input { chunk, why };
    let content =
        if is_part { encode_part(input) } else { encode(input).map_err(|error| error.to_string()) };
    let content = content.map_err(refused)?;
    if content.len() as u64 > bounds::BLOB_BYTES {
        let len = content.len();
        let most = bounds::BLOB_BYTES;
        return Err(refused(format!("it has {len} bytes; the maximum is {most}")));
    }
    Ok(content)
}

/// Writes all encoded inputs of a job to the disk. Blocks.
///
/// # Errors
/// Returns the first error among the inputs, [`Error::TooMany`] if there are too many inputs, and
/// [`Error::Store`] if the disk fails.
pub fn write(
    node: &Node,
    inputs: impl Iterator<Item = Result<Vec<u8>, Error>>,
) -> Result<Draft, Error> {
    let mut draft = node.draft().map_err(StoreError::from)?;
    for content in inputs {
        draft.push_copy(&content?).map_err(StoreError::from)?;
        split::check_count(draft.chunks())?;
    }
    Ok(draft)
}
