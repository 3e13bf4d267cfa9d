//! Job whose processes are killed, with its input, its expected output, and a check of its files.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::Path;

use essaim_store::{Home, HomeError, SavedJob};
use essaim_test_support::until;
use rand::RngExt;
use rand::rngs::SmallRng;

/// Input text of the job, in which each line is one chunk and also the chunk's expected output. All
/// lines differ, so that a misplaced or repeated output is noticed.
pub struct Text {
    pub bytes: Vec<u8>,
    /// Position of the end of each line, in bytes.
    ends: Vec<usize>,
}

impl Text {
    /// Returns a random text with short and long lines. Short lines are kept in the chunk table,
    /// and long lines are blobs. Their outputs are sent inside messages, kept in memory, or kept in
    /// a file.
    pub fn draw(rng: &mut SmallRng) -> Text {
        let mut bytes = Vec::new();
        let mut ends = Vec::new();
        for line in 0..rng.random_range(20..200) {
            let len = match rng.random_range(0..8) {
                0 => rng.random_range(1_100..4_000),
                1 => rng.random_range(4_200..20_000),
                2 => rng.random_range(250..1_000),
                _ => rng.random_range(0..100),
            };
            bytes.extend(format!("{line} ").into_bytes());
            bytes.extend((0..len).map(|at| b'a' + ((at + line * 7) % 26) as u8));
            bytes.push(b'\n');
            ends.push(bytes.len());
        }
        Text { bytes, ends }
    }

    pub fn chunks(&self) -> usize {
        self.ends.len()
    }

    /// Returns the position of a chunk's output in the whole output.
    fn range(&self, chunk: usize) -> Range<usize> {
        chunk.checked_sub(1).map_or(0, |before| self.ends[before])..self.ends[chunk]
    }

    /// Returns the number of complete outputs in the first `bytes` bytes.
    pub fn whole_in(&self, bytes: usize) -> usize {
        self.ends.partition_point(|end| *end <= bytes)
    }
}

/// Job that a killed author left in its home folder.
pub struct Here {
    pub job: String,
    /// Chunks whose outputs are safe and correct.
    pub safe: BTreeSet<u32>,
}

/// Opens a home folder as a restarted author would, and returns its job, if there is one.
pub fn look(dir: &Path, text: &Text) -> Option<Here> {
    // A process that the killed node was just starting has a copy of its lock.
    until("the home is free", || !matches!(Home::open(dir), Err(HomeError::InUse(_))));
    let home = Home::open(dir).unwrap_or_else(|error| panic!("the home does not open: {error:?}"));
    let mut jobs =
        SavedJob::all(&home).unwrap_or_else(|error| panic!("its jobs cannot be read: {error}"));
    let folders = std::fs::read_dir(dir.join("jobs")).unwrap().count();
    assert_eq!(folders, jobs.len(), "the folders of jobs do not match the jobs");
    let saved = jobs.pop()?;
    assert!(jobs.is_empty(), "the home has two jobs");
    let job = saved.id().to_string();
    let (counted, _) = saved.collected().unwrap();
    let (row, _inputs, outputs) =
        saved.open().unwrap_or_else(|error| panic!("the job does not open: {error}"));
    assert_eq!(row.manifest.body.chunks as usize, text.chunks());
    let safe: BTreeSet<u32> = outputs.sealed().iter().collect();
    assert_eq!(
        counted,
        safe.len() as u64,
        "the number of collected outputs is wrong: an output was collected twice"
    );
    outputs.close();
    for chunk in &safe {
        let output = outputs.wait(*chunk).unwrap().bytes;
        let bytes = output
            .read(0, output.len() as usize)
            .unwrap_or_else(|error| panic!("chunk {chunk}: {error}"));
        assert!(
            bytes == text.bytes[text.range(*chunk as usize)],
            "the output of chunk {chunk} is wrong"
        );
    }
    Some(Here { job, safe })
}
