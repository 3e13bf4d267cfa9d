//! Output of a chunk. Usually, it is exactly what the program has printed. If the job has output
//! files, or if the program has written to standard error, an archive with both follows
//! ([`crate::archive`]). The last [`TAIL_BYTES`] bytes then tell where the archive begins.

use std::ops::Range;
use std::{io, iter};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::names::Arg;

/// Length of the last field of an output with an archive, in bytes.
pub const TAIL_BYTES: u64 = 16;
/// Path of the end of standard error in the archive of an output. The path of a file does not begin
/// with a slash.
pub const STDERR: &str = "/dev/stderr";
/// Path of the permissions in the archive of a native program's output: an encoded list with the path and the mode of each file
/// and folder that has not the usual ones.
pub const MODES: &str = "/dev/modes";
/// Path of an empty entry in the archive of an output: the program has read the random bytes or the wall clock
/// ([`Seed::marks_outputs`](crate::Seed::marks_outputs)). Checks compare the entry, as they compare all of an output.
pub const SEEDED: &str = "/dev/seeded";
/// Maximum number of bytes kept from the end of a program's standard error.
pub const STDERR_BYTES: usize = 4_096;
/// Last bytes of each output with an archive.
const MARK: [u8; 8] = *b"\x1e+files\n";

/// Output file of a job: a file that the program writes, and that is part of the chunk's output.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutFile {
    /// Path of the file as the program sees it, in which placeholders are replaced
    /// ([`crate::placeholder`]). With a slash at the end, it is the path of a folder, and the files
    /// that the program has written there are output files. There may be none. Without a slash, the
    /// chunk fails if there is no such file.
    pub path: Arg,
    /// Path of the file or folder on the author's machine, in which placeholders are replaced, too.
    /// `None` if the author wants the results of each chunk in a folder. Only the author reads this
    /// field.
    pub destination: Option<Arg>,
}

impl OutFile {
    /// Returns the paths in which placeholders are replaced.
    pub fn paths(&self) -> impl Iterator<Item = &Arg> {
        iter::once(&self.path).chain(&self.destination)
    }
}

/// Returns the path of an output file in the archive. It begins at the program's root folder, and
/// has no repeated slashes and no `.`.
#[must_use]
pub fn archive_path(path: &str) -> String {
    let names = path.split('/').filter(|name| !matches!(*name, "" | "."));
    names.collect::<Vec<_>>().join("/")
}

/// True if the text that a program has printed looks like an output with an archive. An archive
/// must then follow, even if it is empty.
#[must_use]
pub fn is_ambiguous(printed: &[u8]) -> bool {
    printed.ends_with(&MARK)
}

/// Returns the last bytes of an output whose archive begins at offset `start`.
#[must_use]
pub fn to_tail(start: u64) -> Vec<u8> {
    [start.to_le_bytes(), MARK].concat()
}

/// Returns the range of the archive in an output that has `len` bytes. `None` if the output is only
/// what the program has printed. `read` returns the bytes at an offset of the output; its second
/// argument is their number.
///
/// # Errors
/// Returns the error of `read`.
pub fn archive_range(
    len: u64,
    read: impl Fn(u64, u64) -> io::Result<Bytes>,
) -> io::Result<Option<Range<u64>>> {
    let Some(end) = len.checked_sub(TAIL_BYTES) else { return Ok(None) };
    let tail = read(end, TAIL_BYTES)?;
    let start = tail.strip_suffix(&MARK).and_then(|start| start.first_chunk());
    let start = start.copied().map(u64::from_le_bytes);
    Ok(start.filter(|start| *start <= end).map(|start| start..end))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    fn range(output: &[u8]) -> Option<Range<u64>> {
        let read = |at: u64, len: u64| {
            Ok(Bytes::copy_from_slice(&output[at as usize..(at + len) as usize]))
        };
        archive_range(output.len() as u64, read).unwrap()
    }

    #[test]
    fn an_archive_is_found_behind_what_the_program_has_printed() {
        for printed in [&b""[..], b"text\n", &to_tail(2)] {
            let output = [printed, b"archive", &to_tail(printed.len() as u64)].concat();
            let start = printed.len() as u64;
            assert_eq!(range(&output), Some(start..start + 7));
            assert!(is_ambiguous(&output));
        }
    }

    #[test]
    fn an_output_without_a_valid_tail_has_no_archive() {
        let beyond = [&b"text"[..], &to_tail(5)].concat();
        for output in [&b""[..], b"text\n", &MARK, &to_tail(0)[..15], &beyond] {
            assert_eq!(range(output), None, "{}", output.escape_ascii());
        }
        assert!(!is_ambiguous(b"text\n") && is_ambiguous(&MARK));
    }

    #[test]
    fn a_path_in_the_archive_begins_at_the_root_folder() {
        for (path, plain) in
            [("/out.png", "out.png"), ("./a//b/", "a/b"), ("/", ""), ("a/../b", "a/../b")]
        {
            assert_eq!(archive_path(path), plain);
        }
    }
}
