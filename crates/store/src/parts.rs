//! Outputs of the parts of a divided chunk. They stand for that of the chunk, which has exceeded a
//! limit.
//!
//! Each such chunk has a file in its job's folder. For each part, the file has the worker, the length
//! of the output in eight bytes (little-endian), and the output. It gets its name when all parts have
//! run, with the extension `.some` if some of them have failed.

use std::fs::File;
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::Arc;

use essaim_base::blob::{Blob, PIECE};
use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_jobs::{IntervalSet, NodeId};
use essaim_os::file::{AtOffset, rename};

use super::runs::{PARTS, divided};
use super::{Outputs, SealedOutput};

/// Length of what precedes an output, in bytes.
const HEAD_BYTES: usize = 32 + 8;

fn name(chunk: u32) -> String {
    format!("{PARTS}{chunk}")
}

fn read(file: Arc<File>) -> io::Result<Vec<SealedOutput>> {
    let mut outputs = Vec::new();
    let mut offset = 0;
    let end = file.metadata()?.len();
    while offset < end || outputs.is_empty() {
        let mut worker = [0; 32];
        let mut len = [0; 8];
        file.read_exact_at(&mut worker, offset)?;
        file.read_exact_at(&mut len, offset + 32)?;
        let start = offset + HEAD_BYTES as u64;
        let len = u64::from_le_bytes(len);
        offset = start.saturating_add(len);
        let bytes = Blob::File { file: Arc::clone(&file), offset: start, len };
        outputs.push(SealedOutput { bytes, worker: NodeId(worker), failed: false, cpu: None });
    }
    if offset == end { Ok(outputs) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
}

/// Unfinished file with the outputs of one chunk's parts. All methods block, and fail if the disk is full.
#[derive(Debug)]
pub struct Parts {
    file: Arc<File>,
    path: PathBuf,
}

impl Parts {
    /// Appends the output of the next part.
    pub fn push(&mut self, SealedOutput { bytes, worker, .. }: &SealedOutput) -> io::Result<()> {
        self.file.write_all(&[&worker.0[..], &bytes.len().to_le_bytes()].concat())?;
        let mut offsets = (0..bytes.len()).step_by(PIECE);
        offsets.try_for_each(|at| self.file.write_all(&bytes.read(at, PIECE)?))
    }

    /// Returns the outputs. The job keeps them if all parts have run. `is_whole` then says if none has
    /// failed.
    pub fn finish(self, is_whole: Option<bool>) -> io::Result<Vec<SealedOutput>> {
        if let Some(is_whole) = is_whole {
            self.file.sync_data()?;
            rename(&self.path, &self.path.with_extension(if is_whole { "" } else { "some" }))?;
        }
        if self.file.metadata()?.len() == 0 { Ok(Vec::new()) } else { read(self.file) }
    }
}

impl Outputs {
    /// Begins the file for the parts of a chunk.
    pub fn begin_parts(&self, chunk: u32) -> io::Result<Parts> {
        let dir = self.runs().dir().ok_or(io::ErrorKind::NotFound)?;
        let path = dir.join(name(chunk)).with_extension("new");
        let file = private_files::options().create(true).truncate(true).open(&path)?;
        Ok(Parts { file: Arc::new(file), path })
    }

    /// Returns the outputs that stand for the `output` of a chunk: those of its parts if it is among
    /// [`Outputs::divided`], and otherwise the output itself. There is at least one.
    pub fn standing_for(&self, chunk: u32, output: SealedOutput) -> io::Result<Vec<SealedOutput>> {
        let is_divided = output.failed && self.runs().divided.locked().contains(chunk);
        match self.runs().dir() {
            Some(dir) if is_divided => read(Arc::new(File::open(dir.join(name(chunk)))?)),
            _ => Ok(vec![output]),
        }
    }

    /// Returns the outputs of the other parts of a chunk of which some parts have failed.
    pub fn saved_of(&self, chunk: u32) -> io::Result<Vec<SealedOutput>> {
        let path = self.runs().dir().map(|dir| dir.join(name(chunk)).with_extension("some"));
        path.filter(|path| path.exists())
            .map_or(Ok(Vec::new()), |path| read(Arc::new(File::open(path)?)))
    }

    /// Returns the chunks that were completed in parts when the outputs were opened, or when
    /// [`Outputs::look_for_parts`] was last called. So a reader has the parts of all chunks that it
    /// does not count as failed.
    pub fn divided(&self) -> IntervalSet {
        self.runs().divided.locked().clone()
    }

    /// Adds the chunks that were completed in parts since. Reads the disk.
    pub fn look_for_parts(&self) {
        let found = self.runs().dir().map(divided).unwrap_or_default();
        self.runs().divided.locked().union(&found);
    }

    /// Returns the chunks that have failed, and were not completed in parts either.
    pub fn failed(&self) -> IntervalSet {
        self.given_up().difference(&self.divided())
    }
}
