//! Tree: files, empty folders and links with their paths, as a chunk finds them or leaves them. Only jobs
//! with [`has_trees`](crate::Description::has_trees) have trees.
//!
//! The blob of a tree has the form of an [archive]: the contents of its small files, the
//! encoded [`Tree`], and the length of that. Each other file is a blob of its own.
//!
//! | tree | place |
//! | --- | --- |
//! | for all chunks | the data of the kind [`Tree`](crate::MountKind::Tree): first the tree's blob, then its others |
//! | for one chunk | a [`TreeRef`] behind the inputs in a page of the chunk table ([`TablePage`]) |
//! | of an output | the entry [`ATTRIBUTES`] in its archive, which has the contents of the files |

use std::io;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::archive::{self, ArchivePath, malformed};
use crate::bounds;
use crate::chunk::{ChunkInput, Page};
use crate::id::BlobRef;
use crate::names::check_names;
use crate::wire::{WireError, decode, encode};

/// Path of the tree of an output in the output's archive.
pub const ATTRIBUTES: &str = "/dev/tree";
/// Maximum number of the files of a tree that are blobs of their own.
pub const BLOBS: usize = 256;
/// Maximum number of the folders that a tree says are moved.
pub const MOVED: usize = 256;

/// Files, empty folders and links. No path leads through a link, and no link out of the tree.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tree {
    /// Contents of the files that are not in the tree's blob.
    #[serde(deserialize_with = "bounds::seq::<_, _, BLOBS>")]
    pub blobs: Vec<BlobRef>,
    /// Entries, in the order of their contents in the tree's blob.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::DATA_FILES }>")]
    pub entries: Vec<TreeEntry>,
    /// Beginnings of paths that the user has typed and that no chunk can have, each with its replacement.
    #[serde(deserialize_with = "bounds::seq::<_, _, MOVED>")]
    pub moved: Vec<(ArchivePath, ArchivePath)>,
}

/// File, empty folder or link in a tree.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeEntry {
    /// Path from the program's root folder on.
    pub path: ArchivePath,
    /// Number that is greater for an older file. It keeps the order of the times, and reveals none.
    pub age: u64,
    /// Kind and content of the entry.
    pub kind: Kind<Content>,
}

/// Kind of an entry of a tree, whose files have contents of the type `C`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Kind<C> {
    /// File with its content. The second field is true if it is executable.
    File(C, bool),
    /// Empty folder.
    Folder,
    /// Symbolic link, with the path of its target.
    Link(ArchivePath),
}

/// Place of a file's content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Content {
    /// The next bytes of the tree's blob, with their number.
    Packed(u64),
    /// One of [`Tree::blobs`], with its index.
    Blob(u16),
}

impl<C> Kind<C> {
    /// Converts the content of a file.
    pub fn map<D>(self, convert: impl FnOnce(C) -> D) -> Kind<D> {
        match self {
            Kind::File(content, is_executable) => Kind::File(convert(content), is_executable),
            Kind::Folder => Kind::Folder,
            Kind::Link(target) => Kind::Link(target),
        }
    }
}

impl Tree {
    /// Returns the tree of an output. Each entry comes with the time of its last change. Returns `None`
    /// if a path is too long.
    pub fn of_output<T: Ord + Copy>(entries: Vec<(String, T, Kind<()>)>) -> Option<Tree> {
        let mut times: Vec<T> = entries.iter().map(|(_, time, _)| *time).collect();
        times.sort_unstable();
        let entry = |(path, time, kind): (String, T, Kind<()>)| {
            let age = (times.len() - times.partition_point(|other| *other <= time)) as u64;
            Some(TreeEntry {
                path: path.try_into().ok()?,
                age,
                kind: kind.map(|()| Content::Packed(0)),
            })
        };
        Some(Tree {
            entries: entries.into_iter().map(entry).collect::<Option<_>>()?,
            ..Tree::default()
        })
    }

    /// Returns the end of the tree's blob, which follows the contents of the small files.
    #[must_use]
    pub fn to_end(&self) -> Vec<u8> {
        archive::end_of(self)
    }

    /// Reads the tree in a blob, as [`archive::Index::read`] does.
    ///
    /// # Errors
    /// Returns the error of `read`, or [`io::ErrorKind::InvalidData`] if the tree is malformed.
    pub fn read(len: u64, read: impl Fn(u64, u64) -> io::Result<Bytes>) -> io::Result<Tree> {
        let (tree, packed): (Tree, u64) = archive::read_end(len, read)?;
        let add = |sum: u64, entry: &TreeEntry| match &entry.kind {
            Kind::File(Content::Packed(len), _) => sum.checked_add(*len),
            Kind::File(Content::Blob(at), _) => tree.blobs.get(usize::from(*at)).map(|_| sum),
            Kind::Folder => Some(sum),
            Kind::Link(target) => is_inner(entry.path.as_str(), target.as_str()).then_some(sum),
        };
        let count = check_names(tree.entries.iter().map(|entry| entry.path.as_str()));
        let is_valid = tree.entries.iter().try_fold(0, add) == Some(packed)
            && count.is_ok_and(|count| count <= bounds::DATA_FILES);
        if is_valid { Ok(tree) } else { Err(malformed()) }
    }

    /// Returns an argument in which the paths that the user has typed lead to the tree's files. Returns
    /// `None` if it would be too long.
    #[must_use]
    pub fn relocate(&self, argument: &str) -> Option<String> {
        let mut result = String::new();
        let mut rest = argument;
        let mut is_in_path = false;
        let mut is_behind_dash = false;
        while let Some(next) = rest.chars().next() {
            // A folder that has another name in the tree is not the beginning of a longer name.
            let ends = |typed: &str, inner: &str| {
                !inner.ends_with('.')
                    || !rest[typed.len()..]
                        .starts_with(|c: char| c.is_alphanumeric() || "._-".contains(c))
            };
            let fitting = self.moved.iter().filter(|(typed, inner)| {
                let typed = typed.as_str();
                let inner = inner.as_str();
                !is_in_path && !typed.is_empty() && rest.starts_with(typed) && ends(typed, inner)
            });
            let (old, new) = match fitting.max_by_key(|(typed, _)| typed.as_str().len()) {
                Some((typed, inner)) => (typed.as_str(), inner.as_str()),
                None => (&rest[..next.len_utf8()], &rest[..next.len_utf8()]),
            };
            result.push_str(new);
            // A path may follow an option directly, as in `-I/opt/include`.
            let is_option = is_behind_dash && old.bytes().all(|byte| byte.is_ascii_alphabetic());
            let begins_word =
                |before: &str| before.is_empty() || before.ends_with([' ', '"', '\'']);
            is_behind_dash = is_option || result.strip_suffix('-').is_some_and(begins_word);
            is_in_path = !is_option
                && old.ends_with(|last: char| last.is_alphanumeric() || "/._-}".contains(last));
            rest = &rest[old.len()..];
            if result.len() > bounds::ARG_BYTES {
                return None;
            }
        }
        Some(result)
    }
}

/// True if a link at `path` leads to a place in the folder at which the path begins, whatever other such
/// links there are. Its target may go up only at its beginning.
#[must_use]
pub fn is_inner(path: &str, target: &str) -> bool {
    let names = target.split('/').filter(|name| !matches!(*name, "" | "."));
    let ups = names.clone().take_while(|name| *name == "..").count();
    let is_plain = |name: &str| name != ".." && !name.contains(['\0', '\\', ':']);
    let is_relative = !target.is_empty() && !target.starts_with('/');
    is_relative && ups <= path.matches('/').count() && names.skip(ups).all(is_plain)
}

/// Tree of one chunk, as the chunk table names it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TreeRef {
    /// Blob of the tree, or its bytes if they are few.
    pub tree: ChunkInput,
    /// Number of the tree's other blobs.
    pub blobs: u16,
    /// Total length of these blobs, in bytes.
    pub bytes: u64,
}

/// Page of a chunk table. Without trees, it is encoded as a [`Page`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TablePage {
    /// Inputs of consecutive chunks.
    pub inputs: Vec<ChunkInput>,
    /// Trees of the same chunks, or none.
    pub trees: Vec<TreeRef>,
}

#[derive(Deserialize)]
struct Trees(
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::PAGE_CHUNKS }>")] Vec<TreeRef>,
);

impl TablePage {
    /// Maximum length of an encoded page, in bytes.
    pub const MAX_BYTES: usize = 2 * Page::MAX_BYTES;

    /// Returns the mean size of the blobs that a member fetches for one of the page's chunks, in bytes.
    #[must_use]
    pub fn mean_bytes(&self) -> u64 {
        let trees = self.trees.iter().map(|files| &files.tree);
        let blobs = self.inputs.iter().chain(trees).filter_map(ChunkInput::blob);
        let lengths = blobs.map(|blob| blob.len).chain(self.trees.iter().map(|tree| tree.bytes));
        let bytes = lengths.fold(0, u64::saturating_add);
        bytes.checked_div(self.inputs.len() as u64).unwrap_or(0)
    }

    /// Encodes the page.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        if self.trees.is_empty() {
            encode(&self.inputs)
        } else {
            encode(&(&self.inputs, &self.trees))
        }
    }

    /// Decodes a page.
    ///
    /// # Errors
    /// Returns an error if the page is malformed, or if only some of its chunks have trees.
    pub fn decode(bytes: &[u8]) -> Result<TablePage, WireError> {
        let (Page(inputs), rest) =
            postcard::take_from_bytes(bytes).map_err(WireError::Malformed)?;
        if rest.is_empty() {
            return Ok(TablePage { inputs, trees: Vec::new() });
        }
        let Trees(trees) = decode(rest, TablePage::MAX_BYTES)?;
        let is_whole = trees.len() == inputs.len();
        is_whole.then_some(TablePage { inputs, trees }).ok_or(WireError::Trailing(rest.len()))
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    fn path(text: &str) -> ArchivePath {
        text.to_owned().try_into().unwrap()
    }

    fn is_read(entries: &[(&str, Kind<Content>)], packed: usize) -> bool {
        let entry =
            |(at, kind): &(&str, Kind<_>)| TreeEntry { path: path(at), age: 0, kind: kind.clone() };
        let tree = Tree { entries: entries.iter().map(entry).collect(), ..Tree::default() };
        let blob = Bytes::from([vec![0; packed], tree.to_end()].concat());
        let read = |at: u64, len: u64| Ok(blob.slice(at as usize..(at + len) as usize));
        Tree::read(blob.len() as u64, read).is_ok_and(|read| read == tree)
    }

    #[test]
    fn a_tree_has_its_contents_and_no_way_out() {
        let file = Kind::File(Content::Packed(3), true);
        let link = |to| Kind::Link(path(to));
        assert!(is_read(
            &[("a/b", file.clone()), ("a/c", link("../a/./b")), ("d", Kind::Folder)],
            3
        ));
        assert!(!is_read(&[("a", file.clone())], 4));
        assert!(!is_read(&[("a", Kind::File(Content::Blob(0), false))], 0));
        assert!(
            !is_read(&[("a", link("b")), ("a/file", file.clone())], 3),
            "it lies behind a link"
        );
        assert!(!is_read(&[("../a", file)], 3));
        for target in ["../../x", "/etc", "b/../..", "b/../c", "", r"..\..\x", "C:x"] {
            assert!(!is_read(&[("a/link", link(target))], 0), "{target}");
        }
    }

    #[test]
    fn only_whole_beginnings_of_paths_are_relocated() {
        let moved = [("/data/", "./data/"), ("../", "./"), ("../../", "./")];
        let tree = Tree { moved: moved.map(|(a, b)| (path(a), path(b))).into(), ..Tree::default() };
        let script = "cat /data/a in=/data/b /old/data/c '../d' ../../e x/../f";
        let expected = "cat ./data/a in=./data/b /old/data/c './d' ./e x/../f";
        assert_eq!(tree.relocate(script).unwrap(), expected);
    }

    #[test]
    fn a_page_has_trees_for_all_chunks_or_for_none() {
        let inputs = vec![ChunkInput::of(&"a".into()), ChunkInput::Blob(BlobRef::of(b"b"))];
        let mut page = TablePage { inputs: inputs.clone(), trees: Vec::new() };
        assert_eq!(page.encode(), encode(&Page(inputs.clone())));
        for count in [0, 1, 2] {
            page.trees = vec![TreeRef { tree: inputs[1].clone(), blobs: 1, bytes: 9 }; count];
            assert_eq!(TablePage::decode(&page.encode()).ok(), (count != 1).then(|| page.clone()));
        }
    }
}
