//! Names of files. Unix allows any bytes except the slash and zero.

use std::borrow::Cow;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt;

/// True if paths and shells are those of Unix, as on the machines that run native programs.
pub const IS_LIKE_WORKERS: bool = true;
/// True if two names that differ only in letter case usually lead to the same file.
pub const IGNORES_CASE: bool = cfg!(not(linux));

/// Returns the bytes of a file name or a command-line argument. They need not be UTF-8.
pub fn bytes_of_name(name: &OsStr) -> &[u8] {
    name.as_bytes()
}

/// Returns the name whose [`bytes_of_name`] are given.
pub fn name_of_bytes(bytes: &[u8]) -> OsString {
    OsStr::from_bytes(bytes).to_owned()
}

/// Returns a path of this machine with slashes between its names, as programs and peers expect it.
pub fn with_slashes(path: &str) -> Cow<'_, str> {
    path.into()
}

/// Returns a word as a person types it in a shell of this system.
pub fn quoted(word: &str) -> Cow<'_, str> {
    // Only a word with a zero byte cannot be quoted, and no argument has one.
    shlex::try_quote(word).unwrap_or_default()
}

/// Returns the reason why no file can have a name, if there is one.
pub fn refusal(_name: &str) -> Option<&'static str> {
    None
}

/// Returns no files: the shell has replaced all wildcards that the user has meant as such.
pub fn wildcard_matches(_word: &OsStr) -> Vec<OsString> {
    Vec::new()
}
