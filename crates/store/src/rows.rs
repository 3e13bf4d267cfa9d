//! Rows that the database has about jobs and their outputs. Their encoding is stored data.

use std::path::PathBuf;

use essaim_jobs::{BlobRef, Description, JobOptions, Manifest, NodeId, Signed, encode};
use serde::{Deserialize, Serialize};

/// The database row of a job.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct JobRow {
    /// Manifest of the job.
    pub manifest: Signed<Manifest>,
    /// Number of times the author has restarted the job without its earlier outputs.
    pub term: u64,
    /// True if the job's inputs are stored by peers instead of on this machine. Such a job was
    /// submitted from another home.
    pub remote: bool,
    /// Files that contain the job's inputs. They are absolute paths, or names in the job's folder.
    #[serde(with = "path_bytes")]
    pub files: Vec<PathBuf>,
}

/// Encoding of paths as bytes, because a path need not be UTF-8. A path that is UTF-8 has the same
/// encoding as text.
mod path_bytes {
    use std::path::PathBuf;

    use essaim_os::file::{bytes_of_name, name_of_bytes};
    use serde::{Deserialize, Deserializer, Serializer};

    pub fn serialize<S: Serializer>(paths: &[PathBuf], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(paths.iter().map(|path| bytes_of_name(path.as_os_str())))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<PathBuf>, D::Error> {
        let paths = Vec::<Vec<u8>>::deserialize(from)?;
        Ok(paths.iter().map(|path| name_of_bytes(path).into()).collect())
    }
}

impl JobRow {
    /// Returns the database row of a new job.
    #[must_use]
    pub fn new(manifest: Signed<Manifest>) -> JobRow {
        JobRow { manifest, term: 0, remote: false, files: Vec::new() }
    }
}

/// Batch of outputs written together to a job's output file. They are adjacent in the file.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// Offset of the batch in the job's output file, in bytes.
    pub offset: u64,
    /// List of outputs: chunk number, length in bytes, and index of the worker in `workers`.
    pub outputs: Vec<(u32, u64, u32)>,
    /// Workers that ran the chunks of the batch.
    pub workers: Vec<NodeId>,
    /// Positions of the permanently failed chunks in `outputs`. They are ascending, and are stored
    /// in a table of their own.
    #[serde(skip)]
    pub failed: Vec<u32>,
}

impl Batch {
    /// Returns the offset after the batch in the job's output file, in bytes.
    pub fn end(&self) -> u64 {
        self.offset + self.outputs.iter().map(|(_, len, _)| len).sum::<u64>()
    }

    /// Returns the outputs of the batch, each with its offset.
    pub(super) fn placed(&self) -> impl Iterator<Item = Placed> {
        self.outputs.iter().scan(self.offset, |end, &(chunk, len, worker)| {
            let offset = std::mem::replace(end, *end + len);
            Some(Placed { chunk, offset, len, worker })
        })
    }

    /// Returns the outputs that other jobs may reuse. `sum` is the digest of the batch.
    pub(super) fn reusable(&self, sum: &BatchDigest) -> impl Iterator<Item = Placed> {
        let all = (0..).zip(self.placed());
        all.filter(|(at, _)| sum.excluded.binary_search(at).is_err()).map(|(_, output)| output)
    }
}

/// An output of a batch, with its place in the job's output file.
pub(super) struct Placed {
    pub chunk: u32,
    /// Offset of the output in the file, in bytes.
    pub offset: u64,
    pub len: u64,
    /// Index of the worker that produced the output, in the batch's list of workers.
    pub worker: u32,
}

impl Placed {
    /// Returns the offset after the output, in bytes.
    pub fn end(&self) -> u64 {
        self.offset + self.len
    }
}

/// Key for finding jobs with reusable outputs in the result cache. It is a hash of everything that
/// determines a chunk's output, except the chunk's number and input and the job's limits. Chunks with
/// equal number and input have equal outputs in jobs with the same key, unless they meet a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CacheKey(pub(super) [u8; 32]);

impl CacheKey {
    /// Returns the cache key of a job whose chunks run on `engine`.
    #[must_use]
    pub fn of(manifest: &Manifest, engine: &str) -> CacheKey {
        // All fields are listed, so that a new field must be included or excluded explicitly.
        let Description {
            name: _,
            program,
            purpose,
            first_chunk,
            argv,
            values,
            env,
            chunk_env,
            chunk_memory,
            data,
            out_files,
            has_trees,
            keeps_rest,
            allows_browsers: _,
            is_of_command: _,
            options:
                JobOptions {
                    limits: _,
                    strict,
                    ok,
                    trust: _,
                    copies: _,
                    retries: _,
                    halt: _,
                    reduces: _,
                    parts_may_grow: _,
                    keep_seconds: _,
                },
        } = &manifest.description;
        let mut program = program.clone();
        if let Some(seed) = program.seed_mut() {
            *seed = seed.of_cached_outputs();
        }
        let out_files: Vec<_> = out_files.iter().map(|file| &file.path).collect();
        let all = encode(&(
            (env!("CARGO_PKG_VERSION"), engine, strict, ok),
            (manifest.description.argv0(), manifest.code, program, purpose.role(), first_chunk),
            (argv, values, env, chunk_env, chunk_memory, data, out_files, has_trees, keeps_rest),
        ));
        CacheKey(blake3::derive_key("essaim 2026 key of results v5", &all))
    }
}

/// Digest for verifying a batch of cached outputs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct BatchDigest {
    /// BLAKE3 hash of all outputs in the batch.
    pub hash: [u8; 32],
    /// Positions, within the batch, of outputs that other jobs may not reuse. They are ascending.
    pub excluded: Vec<u32>,
    /// True if the outputs came from the result cache.
    pub from_cache: bool,
}

/// The database row of a finished job whose outputs are cached.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct CachedJob {
    pub key: CacheKey,
    /// Strictness of the checks on the cached outputs, from [`JobOptions::assurance`].
    pub copies: u8,
    pub pages: Vec<BlobRef>,
    /// Total size of the job's files and database rows, in bytes.
    pub bytes: u64,
    /// Sequence number of the latest use of the cached job.
    pub used: u64,
}

#[cfg(test)]
#[cfg(unix)]
mod tests {
    use essaim_jobs::decode;

    use super::*;

    #[derive(Debug, PartialEq, Serialize, Deserialize)]
    struct Paths(#[serde(with = "path_bytes")] Vec<PathBuf>);

    #[test]
    fn paths_are_stored_as_bytes_in_the_same_form_as_text() {
        use std::ffi::OsStr;
        use std::os::unix::ffi::OsStrExt;
        let text = vec!["/a/b".to_owned(), "input-0".to_owned()];
        let paths = Paths(text.iter().map(PathBuf::from).collect());
        assert_eq!(encode(&paths), encode(&text));
        let paths = Paths(vec![OsStr::from_bytes(b"/caf\xe9").into(), "".into()]);
        assert_eq!(decode::<Paths>(&encode(&paths), 100), Ok(paths));
    }
}
