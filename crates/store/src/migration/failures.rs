//! Failures of chunks that are only a text, among the outputs of a job with a manifest of version 2.

use std::collections::HashMap;
use std::fs::File;
use std::io;
use std::path::Path;

use essaim_jobs::{FailureKind, FailureNote, bounds, encode};
use essaim_os::file::AtOffset;

use super::Disk;
use crate::layout::OUTPUTS;
use crate::rows::{Batch, Placed};

/// Appends today's form of each such failure to the outputs in the folder `dir`. The failures leave their `batches` for a new
/// one, which takes precedence as the latest. Returns true if there were any.
pub(super) fn convert(dir: &Path, batches: &mut Vec<Batch>, disk: &mut Disk) -> io::Result<bool> {
    let path = dir.join(OUTPUTS);
    // A repair deals with a file that is missing or too short. Bytes behind it would hide the gap.
    let Ok(file) = File::open(&path) else { return Ok(false) };
    let end = file.metadata()?.len();
    if batches.iter().any(|batch| batch.end() > end) {
        return Ok(false);
    }
    let mut latest = HashMap::new();
    for (number, batch) in batches.iter().enumerate() {
        for (at, output) in (0_u32..).zip(batch.placed()) {
            latest.insert(output.chunk, (number, at));
        }
    }
    let mut added = Batch { offset: end, ..Batch::default() };
    let mut bytes = Vec::new();
    for (number, batch) in batches.iter_mut().enumerate() {
        let outputs: Vec<Placed> = batch.placed().collect();
        for at in std::mem::take(&mut batch.failed) {
            let output = outputs.get(at as usize);
            let output = output.filter(|output| latest[&output.chunk] == (number, at));
            let worker = output.and_then(|output| batch.workers.get(output.worker as usize));
            let note = output.and_then(|output| read_text(&file, output));
            let (Some(output), Some(worker), Some(note)) = (output, worker, note) else {
                batch.failed.push(at);
                continue;
            };
            let note = encode(&note);
            let place = added.outputs.len() as u32;
            added.outputs.push((output.chunk, note.len() as u64, place));
            added.workers.push(*worker);
            added.failed.push(place);
            bytes.extend(note);
        }
    }
    if bytes.is_empty() {
        return Ok(false);
    }
    disk.write_at(&path, &bytes, end)?;
    batches.push(added);
    Ok(true)
}

/// Reads a failure that is a text, whose last line may be a hint. Today's form begins with the byte 0 or 1 instead.
fn read_text(file: &File, output: &Placed) -> Option<FailureNote> {
    let mut bytes = vec![0; output.len.min(bounds::FAILURE_BYTES as u64) as usize];
    file.read_exact_at(&mut bytes, output.offset).ok()?;
    let text = str::from_utf8(&bytes).ok().filter(|text| !text.starts_with(['\0', '\u{1}']))?;
    let (message, hint) = text.rsplit_once("\nhint: ").unwrap_or((text, ""));
    Some(FailureNote::new(FailureKind::Worker, message, hint))
}
