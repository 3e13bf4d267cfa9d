//! Pieces of a text for the trial runs that choose the chunk size.

use std::io;
use std::num::NonZeroU64;

use bytes::Bytes;
use essaim_base::blob::{Blob, reserve_transient};
use essaim_jobs::split::{Block, Items, Records, TextSplitter};

use super::MAX_CHUNK_BYTES;
use crate::cutting::Layout;

/// Maximum number of extra bytes for completing the last line or record of a piece.
const MAX_EXCESS: u64 = 4 << 20;
/// Number of bytes in which pieces begin, if records can be found only from the start of the text.
const MAX_SEARCHED: u64 = 8 << 20;
/// Number of bytes to read at a time.
const PIECE_BYTES: usize = 64 << 10;

/// Returns a piece of a text, and its exact length without the heading. The piece consists of the
/// heading and of whole records, has about `len` bytes, and begins near the position `at`. Returns
/// `None` if the text ends before, or if a record there is too long for a trial.
pub fn sample(text: &Blob, layout: &Layout, at: u64, len: u64) -> io::Result<Option<(Bytes, u64)>> {
    let heading =
        layout.heading_splitter().map_or(Ok(Some(0)), |splitter| first_end(text, splitter))?;
    let Some(heading) = heading.filter(|heading| at.max(*heading) < text.len()) else {
        return Ok(None);
    };
    let body = text.part(heading, u64::MAX);
    let records = &layout.records;
    let at = at.saturating_sub(heading);
    let begin = match records {
        _ if at == 0 => Some(0),
        Records::Items(Items::Fixed(record)) => Some(at / record.get() * record.get()),
        // The position may be inside a record, whose rest is skipped.
        _ if records.are_found_anywhere() => end(&body, records, at, 1)?,
        _ => end(&body, records, 0, at % MAX_SEARCHED)?,
    };
    // Behind the last record of a text there is none.
    let begin = begin.filter(|begin| *begin < body.len()).unwrap_or(0);
    let Some(end) = end(&body, records, begin, len)? else { return Ok(None) };
    let mut piece = Vec::new();
    let total = (heading + end - begin) as usize;
    reserve_transient(&mut piece, total);
    piece.resize(total, 0);
    let (first, rest) = piece.split_at_mut(heading as usize);
    text.read_at(first, 0)?;
    body.read_at(rest, begin)?;
    Ok(Some((piece.into(), end - begin)))
}

/// Returns the end of the fewest records from `begin` on that have at least `len` bytes.
fn end(text: &Blob, records: &Records, begin: u64, len: u64) -> io::Result<Option<u64>> {
    let Some(block) = NonZeroU64::new(len) else { return Ok(Some(begin)) };
    let max = len.saturating_add(MAX_EXCESS).min(MAX_CHUNK_BYTES);
    let splitter = TextSplitter::of(records, Block::Bytes(block), max.saturating_mul(2));
    let found = first_end(&text.part(begin, max + 1), splitter)?;
    Ok(found.filter(|found| *found <= max).map(|found| begin + found))
}

/// Returns the end of the first chunk of a text. Returns `None` if the chunk is too long.
fn first_end(text: &Blob, mut splitter: TextSplitter) -> io::Result<Option<u64>> {
    for at in (0..text.len()).step_by(PIECE_BYTES) {
        match splitter.push(&text.read(at, PIECE_BYTES)?).as_deref() {
            Ok([]) => {}
            Ok([end, ..]) => return Ok(Some(*end)),
            Err(_) => return Ok(None),
        }
    }
    Ok(Some(text.len()))
}
