//! Splits a job's input into chunks. The chunks are whole lines or other records, ranges of
//! integers, parameters, files, or the frames that the program's own `split` prints.
//!
//! [`ChunkSizer`] chooses the length of chunks. This module is sans-IO: it opens no file and reads
//! no clock. Text is pushed in pieces as it is read, and the ends of chunks come out; ranges and
//! parameters are split from the command line. A split depends only on the input, the options and
//! the block size. Naming, hashing and storing the chunks is left to others.

mod chunk_sizer;
mod combinations;
mod delimiter;
mod error;
mod frames;
mod parameters;
mod range;
mod records;
mod slow_start;
mod text_splitter;

use crate::bounds;

pub use chunk_sizer::{ChunkSize, ChunkSizer, InputSize};
pub use combinations::{Combinations, Linking};
pub use delimiter::unescape;
pub use error::{RangeFault, SplitError};
pub use frames::{FramePart, FrameReader};
pub use parameters::{List, Parameters, Rows, Source, begins_list, parameter_lists};
pub use range::{looks_like_range, parse_range, range_input, split_range};
pub use records::{Items, Records};
pub use text_splitter::{Block, TextSplitter};

/// Maximum number of chunks of a job.
pub const MAX_CHUNKS: u32 = (bounds::PAGE_CHUNKS * bounds::PAGES) as u32;

/// Checks that a job may have `chunks` chunks, and returns the number as a `u32`.
///
/// # Errors
/// Returns [`SplitError::TooManyChunks`] if there are more than [`MAX_CHUNKS`].
pub fn check_count(chunks: u64) -> Result<u32, SplitError> {
    u32::try_from(chunks)
        .ok()
        .filter(|&chunks| chunks <= MAX_CHUNKS)
        .ok_or(SplitError::TooManyChunks { chunks })
}

/// Checks that a file of `len` bytes fits into one chunk of at most `limit` bytes.
///
/// # Errors
/// Returns [`SplitError::FileTooLarge`] if the file is longer.
pub fn check_file(name: &str, len: u64, limit: u64) -> Result<(), SplitError> {
    if len > limit {
        return Err(SplitError::FileTooLarge { name: name.to_owned(), len, limit });
    }
    Ok(())
}
