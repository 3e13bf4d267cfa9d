//! Entries of the tree of a job's software, and the places in their contents that lead into the tree.

use std::collections::HashMap;
use std::fs::File;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use essaim_jobs::software::Kind;
use essaim_os::file::{identify, is_executable, stamp};
use essaim_service::report::Error;

use crate::files::unreadable;

/// Entry of the tree.
#[derive(Clone, Debug)]
pub struct Item {
    /// Path in the tree. That of an empty folder ends with a slash.
    pub path: String,
    pub kind: Kind,
    pub content: Content,
    pub len: u64,
    /// Number that changes with the content. That of a file changes more often, until it [is settled](Item::settle).
    pub version: u64,
    /// Offset of the tag of a RUNPATH that travels as an RPATH.
    pub runpath_at: Option<u64>,
}

#[derive(Clone, Debug)]
pub enum Content {
    /// File of this machine, with the time of its last change in seconds.
    File(PathBuf, u64),
    /// Text in which [`essaim_jobs::native::ENVIRONMENT_FOLDER`] stands for the tree.
    Text(String),
}

pub fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl Item {
    /// Returns an entry that no file of this machine has.
    pub fn text(path: String, kind: Kind, text: String) -> Item {
        Item {
            path,
            kind,
            len: text.len() as u64,
            version: hash((kind as u8, &text)),
            content: Content::Text(text),
            runpath_at: None,
        }
    }

    /// Returns the entry at `path` with the content of a file, if that is a regular one. Follows links.
    pub fn file(path: String, file: &Path) -> Option<Item> {
        let (id, about) = identify(file).ok().filter(|(_, about)| about.is_file())?;
        let modified = about
            .modified()
            .ok()
            .and_then(|at| at.duration_since(UNIX_EPOCH).ok())
            .unwrap_or_default();
        let kind = if is_executable(&about) { Kind::Program } else { Kind::File };
        let version = hash((id.number, about.len(), modified, stamp(&about).changed));
        Some(Item {
            path,
            kind,
            content: Content::File(file.to_owned(), modified.as_secs()),
            len: about.len(),
            version,
            runpath_at: None,
        })
    }

    /// True if the entry has the name of a shared library, and is no link.
    pub fn is_library(&self) -> bool {
        self.kind != Kind::Link && (self.path.ends_with(".so") || self.path.contains(".so."))
    }

    /// Gives a file a version that depends on its content, and returns the two. It is read unless `known` has its version.
    /// So it does not travel again if conda only links it into another environment.
    pub fn settle(&mut self, known: &HashMap<u64, u64>) -> Result<Option<(u64, u64)>, Error> {
        let Content::File(file, modified) = &self.content else { return Ok(None) };
        let read = || {
            let content = blake3::Hasher::new().update_reader(File::open(file)?)?.finalize();
            Ok(hash((content.as_bytes(), modified, self.kind as u8)))
        };
        let settled = known.get(&self.version).copied().map_or_else(read, Ok);
        let settled = settled.map_err(|error| unreadable(file.as_os_str(), &error))?;
        let version = hash((settled, self.runpath_at));
        Ok(Some((std::mem::replace(&mut self.version, version), settled)))
    }
}

/// Returns the offsets at which one of the `prefixes` begins a path.
pub fn places(content: &[u8], prefixes: &[String]) -> Vec<u32> {
    let is_in_name = |byte: &u8| byte.is_ascii_alphanumeric() || b"._-+".contains(byte);
    let begins = |at: usize, len: usize| {
        let before = &content[at.saturating_sub(16)..at];
        let after = content.get(at + len);
        let word = before
            .rsplit(|byte| !is_in_name(byte) && !b"/})".contains(byte))
            .next()
            .unwrap_or_default();
        // As in `-L/prefix/lib` and `file:///prefix`.
        let is_option = word.starts_with(b"-") && !word.contains(&b'/');
        !after.is_some_and(is_in_name) && (word.is_empty() || word == b"//" || is_option)
    };
    let found = |prefix: &String| {
        Vec::from_iter(
            memchr::memmem::find_iter(content, prefix).filter(|at| begins(*at, prefix.len())),
        )
    };
    let mut places: Vec<u32> = prefixes.iter().flat_map(found).map(|at| at as u32).collect();
    places.sort_unstable();
    places.dedup();
    places
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_counts_only_as_the_beginning_of_a_path() {
        let found = |text: &str| places(text.as_bytes(), &["/env".to_owned()]);
        assert_eq!(found("#!/env/bin/python\nA='/env':/env"), [2, 21, 27]);
        assert_eq!([found("cc -L/env/lib"), found("file:///env/x")], [[5], [7]]);
        for other in
            ["#!/usr/bin/env sh", "/envs/x", "/env.txt", "$HOME/env", "${A}/env", "-I/usr/env"]
        {
            assert!(found(other).is_empty(), "{other}");
        }
    }
}
