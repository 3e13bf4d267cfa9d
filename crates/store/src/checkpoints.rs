//! Checkpoints of chunks, of this node's runs and of those of its peers. A chunk's folder has the pieces, named by their
//! hashes, and the list of its two latest generations. The list names no generation before all its pieces are on the disk.

use std::collections::HashSet;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::checkpoint::{PIECE_BYTES, PIECES};
use essaim_jobs::{BlobId, JobId, bounds, decode, encode};
use serde::{Deserialize, Serialize};

use super::layout::{CHECKPOINTS, JOBS, KEPT};

/// Number of the generations that are kept of a chunk.
pub const GENERATIONS: usize = 2;
/// Name of the list of a chunk's generations.
const LIST: &str = "list";
/// Maximum length of that list, in bytes.
pub const LIST_BYTES: usize = GENERATIONS * (32 * PIECES + 64);

/// One checkpoint of a chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Generation {
    /// Number of the checkpoints that have led to this one. The highest is the furthest.
    pub number: u64,
    /// Hashes of its pieces. All but the last have [`PIECE_BYTES`] bytes.
    #[serde(deserialize_with = "bounds::seq::<_, _, PIECES>")]
    pub pieces: Vec<BlobId>,
}

impl Generation {
    /// Returns the most disk space that it can take, in bytes.
    pub fn bytes(&self) -> u64 {
        self.pieces.len() as u64 * PIECE_BYTES
    }
}

/// Checkpoints of one chunk in a home. All functions block.
#[derive(Clone, Debug)]
pub struct ChunkCheckpoints(PathBuf);

fn job_folder(home: &Path, job: JobId) -> PathBuf {
    home.join(CHECKPOINTS).join(job.to_string())
}

impl ChunkCheckpoints {
    pub fn of(home: &Path, job: JobId, chunk: u32) -> ChunkCheckpoints {
        ChunkCheckpoints(job_folder(home, job).join(chunk.to_string()))
    }

    /// Returns the generations, the furthest first.
    pub fn generations(&self) -> Vec<Generation> {
        let list = whole::read(self.0.join(LIST), LIST_BYTES as u64).unwrap_or_default();
        decode(&list, LIST_BYTES).unwrap_or_default()
    }

    /// True if a piece is on the disk.
    pub fn has(&self, piece: &BlobId) -> bool {
        self.0.join(piece.to_string()).exists()
    }

    /// Returns a piece, unless it is missing or damaged. A damaged one is deleted.
    pub fn piece(&self, piece: &BlobId) -> Option<Vec<u8>> {
        let path = self.0.join(piece.to_string());
        let bytes = whole::read(&path, PIECE_BYTES).ok()?;
        if BlobId::of(&bytes) == *piece {
            return Some(bytes);
        }
        let _ = fs::remove_file(path);
        None
    }

    /// Joins the pieces of the furthest generation that is whole, in a file without a name.
    pub fn joined(&self) -> io::Result<Option<fs::File>> {
        'generations: for generation in self.generations() {
            let mut file = tempfile::tempfile_in(&self.0)?;
            for piece in &generation.pieces {
                let Some(bytes) = self.piece(piece) else { continue 'generations };
                file.write_all(&bytes)?;
            }
            return Ok(Some(file));
        }
        Ok(None)
    }

    /// Stores a piece, and returns its hash.
    pub fn put(&self, bytes: &[u8]) -> io::Result<BlobId> {
        let piece = BlobId::of(bytes);
        if !self.has(&piece) {
            private_files::folder(&self.0)?;
            private_files::replace(&self.0.join(piece.to_string()), bytes)?;
        }
        Ok(piece)
    }

    /// Adds a generation whose pieces are stored, and deletes all that the kept generations do not need.
    pub fn commit(&self, generation: Generation) -> io::Result<()> {
        if !generation.pieces.iter().all(|piece| self.has(piece)) {
            return Err(io::ErrorKind::NotFound.into());
        }
        let mut all = self.generations();
        all.retain(|other| other.number != generation.number);
        all.push(generation);
        all.sort_by_key(|generation| std::cmp::Reverse(generation.number));
        all.truncate(GENERATIONS);
        private_files::replace(&self.0.join(LIST), &encode(&all))?;
        let pieces = all.iter().flat_map(|generation| &generation.pieces);
        let needed: HashSet<String> = pieces.map(BlobId::to_string).chain([LIST.into()]).collect();
        for entry in fs::read_dir(&self.0)?.flatten() {
            if !needed.contains(&*entry.file_name().to_string_lossy()) {
                fs::remove_file(entry.path())?;
            }
        }
        Ok(())
    }

    /// Deletes the checkpoints of the chunk.
    pub fn remove(&self) {
        // They go with their job at the latest.
        let _ = fs::remove_dir_all(&self.0);
    }
}

/// Returns the chunks of a job that have checkpoints in a home.
pub fn chunks_with_checkpoints(home: &Path, job: JobId) -> Vec<u32> {
    let entries = fs::read_dir(job_folder(home, job)).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect()
}

/// Returns the name under which the remains of a job's failed chunks are stored, in the way of checkpoints.
pub fn remains_of(job: JobId) -> JobId {
    JobId(blake3::derive_key("essaim 2027 remains v1", &job.0))
}

/// Deletes all checkpoints and remains of a job.
pub fn remove_checkpoints(home: &Path, job: JobId) {
    for name in [job, remains_of(job)] {
        // After an error, they go when they are old.
        let _ = fs::remove_dir_all(job_folder(home, name));
    }
}

/// Deletes the old checkpoints of jobs that the home has no longer, neither as its own nor for an absent author.
pub fn sweep_checkpoints(home: &Path) {
    let longest = Duration::from_secs(bounds::KEEP_SECONDS.into());
    let is_old = |entry: fs::DirEntry| {
        let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
        age().is_some_and(|age| age > longest)
    };
    let entries = |folder| fs::read_dir(folder).into_iter().flatten().flatten();
    for job in entries(home.join(CHECKPOINTS)) {
        let is_its = |folder: fs::DirEntry| {
            folder.file_name().as_encoded_bytes().starts_with(job.file_name().as_encoded_bytes())
        };
        let is_waiting = || entries(home.join(JOBS)).chain(entries(home.join(KEPT))).any(is_its);
        if entries(job.path()).all(is_old) && !is_waiting() {
            // The next node in this home tries again.
            let _ = fs::remove_dir_all(job.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_whole_generations_stay_and_share_their_pieces() {
        let home = tempfile::tempdir().unwrap();
        let store = ChunkCheckpoints::of(home.path(), JobId([1; 32]), 7);
        let save = |number: u64| {
            let pieces = [b"same".to_vec(), number.to_le_bytes().to_vec()];
            let pieces = pieces.iter().map(|bytes| store.put(bytes).unwrap()).collect();
            store.commit(Generation { number, pieces }).unwrap();
        };
        [1, 3, 4, 2].into_iter().for_each(save);
        let numbers = || Vec::from_iter(store.generations().iter().map(|one| one.number));
        assert_eq!(numbers(), [4, 3]);
        assert_eq!(fs::read_dir(&store.0).unwrap().count(), 4, "the list, and three pieces");
        let lacking = Generation { number: 5, pieces: vec![BlobId::of(b"never sent")] };
        assert!(store.commit(lacking).is_err());
        assert_eq!(numbers(), [4, 3]);

        let same = BlobId::of(b"same");
        fs::write(store.0.join(same.to_string()), "damaged").unwrap();
        assert_eq!((store.piece(&same), store.has(&same)), (None, false));
    }

    #[test]
    #[cfg(unix)]
    fn an_old_checkpoint_stays_while_its_job_waits() {
        let home = tempfile::tempdir().unwrap();
        let home = home.path();
        let jobs = [1, 2, 3].map(|byte| JobId([byte; 32]));
        for job in jobs {
            let chunk = job_folder(home, job).join("0");
            fs::create_dir_all(&chunk).unwrap();
            fs::File::open(chunk).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
        }
        fs::create_dir_all(crate::layout::job_dir(home, jobs[0])).unwrap();
        fs::create_dir_all(home.join(KEPT).join(format!("{}-0123abcd", jobs[1]))).unwrap();
        sweep_checkpoints(home);
        assert_eq!(jobs.map(|job| job_folder(home, job).exists()), [true, true, false]);
    }
}
