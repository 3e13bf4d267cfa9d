//! Final output of a chunk, and its parts: what the program has printed, the files that the job
//! wants, and the end of standard error.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use essaim_base::blob::Blob;
use essaim_jobs::archive::{ArchiveEntry, ArchivePath, INDEX_BYTES, Index, malformed};
use essaim_jobs::as_here::{CHANGED, EARLIER_CHANGES, TRANSACTION};
use essaim_jobs::manifest::check_names;
use essaim_jobs::output::{MODES, SEEDED, STDERR, STDERR_BYTES, archive_range, to_tail};
use essaim_jobs::step::{ENDING, PROCESS_END};
use essaim_jobs::tree::{ATTRIBUTES, Kind, Tree};
use essaim_jobs::{FailureKind, FailureNote, NodeId, bounds, decode};

/// Final (sealed) output of a chunk, stored safely by the author.
#[derive(Clone, Debug)]
pub struct SealedOutput {
    /// Bytes of the output, as workers send it: files can follow what the program has printed. If
    /// the chunk failed for good, they are an encoded [`FailureNote`].
    pub bytes: Blob,
    /// Worker that ran the chunk.
    pub worker: NodeId,
    /// True if the chunk has failed and will not be run again.
    pub failed: bool,
    /// Approximate processor time of the chunk. None after a restart, since the time is not stored.
    pub cpu: Option<Duration>,
}

/// Parts of an output beside what the program has printed.
#[derive(Clone, Debug, Default)]
pub struct Written {
    /// Files that the job wants, with their paths below the program's root folder. The paths are
    /// safe: they do not lead out of the folder that contains them all.
    pub files: Vec<(String, Blob)>,
    /// End of the program's standard error.
    pub stderr: String,
}

impl SealedOutput {
    /// Returns the reason for the chunk's failure, if the chunk failed and will not run again.
    /// Blocks.
    #[must_use]
    pub fn failure(&self) -> Option<FailureNote> {
        let decoded = || {
            let bytes = self.bytes.read(0, bounds::FAILURE_BYTES).ok()?;
            decode(&bytes, bounds::FAILURE_BYTES).ok()
        };
        let unreadable = || {
            let message = "the stored failure cannot be read";
            FailureNote::new(FailureKind::Worker, message, "")
        };
        self.failed.then(|| decoded().unwrap_or_else(unreadable))
    }

    /// Returns what the program has printed on the chunk. Blocks for a short read.
    ///
    /// # Errors
    /// Returns the system's error if the disk cannot be read.
    pub fn printed(&self) -> io::Result<Blob> {
        if self.failed { Ok(self.bytes.clone()) } else { printed(&self.bytes) }
    }

    /// Returns the parts of the output that the program has not printed. Blocks.
    ///
    /// # Errors
    /// Returns an error in the cases of [`Written::of`].
    pub fn written(&self) -> io::Result<Written> {
        if self.failed { Ok(Written::default()) } else { Written::of(&self.bytes) }
    }

    /// Returns the end of what the program has written to standard error on the chunk. The text is
    /// empty if it cannot be read. Blocks.
    #[must_use]
    pub fn stderr(&self) -> String {
        self.written().unwrap_or_default().stderr
    }
}

impl Written {
    /// Reads the parts of an output that the program has not printed. Blocks.
    ///
    /// # Errors
    /// Returns the system's error if the disk cannot be read, or [`io::ErrorKind::InvalidData`] if
    /// no worker can have made such an output.
    pub fn of(output: &Blob) -> io::Result<Written> {
        parts(output).map(|(written, _)| written)
    }
}

impl SealedOutput {
    /// Opens the file with the output of a step. The file does not name its worker.
    pub fn of_step(path: &Path) -> io::Result<SealedOutput> {
        SealedOutput::in_file(File::open(path)?)
    }

    /// Takes a whole file for the output of an unknown worker.
    ///
    /// # Errors
    /// Returns the system's error.
    pub fn in_file(file: File) -> io::Result<SealedOutput> {
        let bytes = Blob::File { len: file.metadata()?.len(), file: Arc::new(file), offset: 0 };
        Ok(SealedOutput { bytes, worker: NodeId([0; 32]), failed: false, cpu: None })
    }

    /// Works as [`SealedOutput::written`] does. Also returns the tree of the files, which is empty unless
    /// the job has trees.
    pub fn written_tree(&self) -> io::Result<(Written, Tree)> {
        if self.failed { Ok(Default::default()) } else { parts(&self.bytes) }
    }

    /// Returns the [permissions](MODES) of the files and folders in the output of a native program, by their paths.
    ///
    /// # Errors
    /// Returns an error in the cases of [`Written::of`].
    pub fn modes(&self) -> io::Result<BTreeMap<String, u16>> {
        let all = if self.failed { Vec::new() } else { entries(&self.bytes)? };
        let Some((_, list)) = all.iter().find(|(path, _)| path.as_str() == MODES) else {
            return Ok(BTreeMap::new());
        };
        decode(&list.read(0, INDEX_BYTES + 1)?, INDEX_BYTES).map_err(|_| malformed())
    }

    /// Returns the exit status and the standard error of a native step.
    pub fn ending(&self) -> io::Result<Option<(u8, Blob)>> {
        let Some(ending) = self.entry(ENDING)? else { return Ok(None) };
        let status = ending.read(0, 1)?.first().copied().unwrap_or(1);
        Ok(Some((status, ending.part(1, u64::MAX))))
    }

    /// True if the output is that of a step whose command has ended with a status other than 0.
    #[must_use]
    pub fn has_failed_command(&self) -> bool {
        matches!(self.ending(), Ok(Some((1.., _))))
    }

    /// Returns the entry with a path in the archive of the output.
    pub fn entry(&self, path: &str) -> io::Result<Option<Blob>> {
        let all = if self.failed { Vec::new() } else { entries(&self.bytes)? };
        Ok(all.into_iter().find(|(other, _)| other.as_str() == path).map(|(_, content)| content))
    }

    /// Returns the changed files in the output of a chunk with files on demand.
    #[must_use]
    pub fn changed(&self) -> Vec<Blob> {
        changed(&self.bytes)
    }

    /// Returns the parts of the same output without its transaction and the changed files.
    pub fn without_changes(&self) -> io::Result<Vec<Blob>> {
        let printed = self.printed()?;
        let mut rest = entries(&self.bytes)?;
        rest.retain(|(path, _)| {
            path.as_str() != TRANSACTION && !path.as_str().starts_with(CHANGED)
        });
        let index = Index(
            rest.iter()
                .map(|(path, content)| ArchiveEntry { path: path.clone(), len: content.len() })
                .collect(),
        );
        let end = Blob::Memory([&index.to_end()[..], &to_tail(printed.len())].concat().into());
        Ok([printed]
            .into_iter()
            .chain(rest.into_iter().map(|(_, content)| content))
            .chain([end])
            .collect())
    }
}

/// True if an output has the entry [`SEEDED`], or may have it and cannot be read. Blocks.
pub(super) fn is_seeded(output: &Blob) -> bool {
    entries(output).map_or(true, |all| all.iter().any(|(path, _)| path.as_str() == SEEDED))
}

/// Returns the changed files in an output.
pub(super) fn changed(output: &Blob) -> Vec<Blob> {
    entries(output)
        .unwrap_or_default()
        .into_iter()
        .filter(|(path, _)| path.as_str().starts_with(CHANGED))
        .map(|(_, file)| file)
        .collect()
}

/// Reads the parts of an output that the program has not printed, and the tree of its files.
fn parts(output: &Blob) -> io::Result<(Written, Tree)> {
    let mut written = Written::default();
    let mut tree = None;
    for (path, content) in entries(output)? {
        if path.as_str() == STDERR {
            let bytes = content.read(0, STDERR_BYTES)?;
            written.stderr = String::from_utf8_lossy(&bytes).into_owned();
        } else if path.as_str() == ATTRIBUTES && tree.is_none() {
            tree = Some(Tree::read(content.len(), |at, len| content.read(at, len as usize))?);
        } else if ![ENDING, PROCESS_END, TRANSACTION, EARLIER_CHANGES, MODES, SEEDED]
            .contains(&path.as_str())
            && !path.as_str().starts_with(CHANGED)
        {
            written.files.push((path.as_str().to_owned(), content));
        }
    }
    let tree = tree.unwrap_or_default();
    let others = tree.entries.iter().filter(|entry| !matches!(entry.kind, Kind::File(..)));
    let files = written.files.iter().map(|(path, _)| path.as_str());
    check_names(files.chain(others.map(|entry| entry.path.as_str()))).map_err(|_| malformed())?;
    Ok((written, tree))
}

/// Returns the entries of the archive in an output.
fn entries(output: &Blob) -> io::Result<Vec<(ArchivePath, Blob)>> {
    let Some(Range { start, end }) = archive(output)? else { return Ok(Vec::new()) };
    let archive = output.part(start, end - start);
    let mut at = 0;
    let Index(entries) = Index::read(archive.len(), |at, len| archive.read(at, len as usize))?;
    let content = |ArchiveEntry { path, len }| {
        at += len;
        (path, archive.part(at - len, len))
    };
    Ok(entries.into_iter().map(content).collect())
}

/// Returns the part of an output that the program has printed.
pub(super) fn printed(output: &Blob) -> io::Result<Blob> {
    Ok(output.part(0, archive(output)?.map_or(output.len(), |archive| archive.start)))
}

/// Returns the range of the archive in an output, if there is one.
fn archive(output: &Blob) -> io::Result<Option<Range<u64>>> {
    archive_range(output.len(), |at, len| output.read(at, len as usize))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sealed(bytes: Vec<u8>) -> SealedOutput {
        let bytes = Blob::Memory(bytes.into());
        SealedOutput { bytes, worker: NodeId([1; 32]), failed: false, cpu: None }
    }

    /// Returns an output that begins with `text`. The archive lists files that follow one another
    /// in `contents`.
    fn output(contents: &str, files: &[(&str, u64)]) -> SealedOutput {
        let entry = |(path, len): &(&str, u64)| {
            let path = (*path).to_owned().try_into().unwrap();
            ArchiveEntry { path, len: *len }
        };
        let index = Index(files.iter().map(entry).collect());
        sealed([&b"text"[..], contents.as_bytes(), &index.to_end(), &to_tail(4)].concat())
    }

    fn all(blob: &Blob) -> String {
        let bytes = blob.read(0, blob.len() as usize).unwrap();
        String::from_utf8(bytes.to_vec()).unwrap()
    }

    #[test]
    fn an_output_has_a_text_files_and_standard_error() {
        let output = output("onetwooops", &[("a/b", 3), ("c", 3), (STDERR, 4)]);
        assert_eq!(all(&output.printed().unwrap()), "text");
        let Written { files, stderr } = output.written().unwrap();
        let files: Vec<_> = files.iter().map(|(path, file)| (path.as_str(), all(file))).collect();
        assert_eq!(files, [("a/b", "one".to_owned()), ("c", "two".to_owned())]);
        assert_eq!(stderr, "oops");
    }

    #[test]
    fn an_output_without_more_is_only_a_text() {
        for text in ["", "a text that is longer than the end of an archive"] {
            let output = sealed(text.into());
            assert_eq!(all(&output.printed().unwrap()), text);
            assert!(output.written().unwrap().files.is_empty());
        }
    }

    #[test]
    fn a_worker_cannot_name_files_outside_the_folder_of_the_chunk() {
        for path in ["../a", "/a", "a/../../b", "", "a//b", "a\0"] {
            let error = output("x", &[(path, 1)]).written().unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{path:?}");
        }
        let twice = output("xy", &[("a", 1), ("a", 1)]);
        assert!(twice.written().is_err());
    }

    #[test]
    fn an_index_that_does_not_fit_the_contents_is_nonsense() {
        let lists: [&[(&str, u64)]; 4] = [
            &[("a", 2)],
            &[("a", 1 << 50)],
            &[("a", u64::MAX), ("b", 4)],
            &[("a", 3), (STDERR, 1)],
        ];
        for files in lists {
            let error = output("one", files).written().unwrap_err();
            assert_eq!(error.kind(), io::ErrorKind::InvalidData, "{files:?}");
        }
        let nonsense = sealed([&b"text"[..], &[0xff; 8], &to_tail(4)].concat());
        assert!(nonsense.written().is_err() && nonsense.stderr().is_empty());
        assert_eq!(all(&nonsense.printed().unwrap()), "text");
    }
}
