//! Files, empty folders and links that a chunk finds when it begins: the data of its job, its own tree, and
//! its input if that has a name.

use std::io;

use essaim_jobs::archive::{self, Index, malformed};
use essaim_jobs::tree::{self, Content, Kind, Tree};
use serde::{Deserialize, Serialize};

use crate::input::{Handle, Input, Stretch};

/// Data file that the programs of a job may read, or archive of several.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFile {
    /// Path of the data file below the program's root folder, such as `model/weights.bin`. Empty
    /// for an archive ([`essaim_jobs::archive`]).
    pub name: String,
    /// Length of the data file, in bytes.
    pub len: u64,
    /// Open file that contains the data.
    #[serde(skip)]
    pub file: Handle,
}

/// File, empty folder or link that a chunk finds.
#[derive(Debug, Clone)]
pub struct Given {
    /// Path from the program's root folder on.
    pub path: String,
    /// Time by which the last change precedes the beginning of 2020, in milliseconds. `None` if the entry
    /// is from no tree, and has no attributes of its own.
    pub age: Option<u64>,
    /// Kind and content of the entry.
    pub kind: Kind<Input>,
}

impl Given {
    /// Describes a file that is from no tree.
    #[must_use]
    pub fn file(path: &str, content: Input) -> Given {
        Given { path: path.to_owned(), age: None, kind: Kind::File(content, false) }
    }

    /// Passes all that the data files of a job stand for to `add`.
    ///
    /// # Errors
    /// Returns the error of `add`, or an error if an archive or a tree cannot be read or is malformed.
    pub fn of_job(
        files: &[DataFile],
        mut add: impl FnMut(Given) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut parts = Vec::new();
        for DataFile { name, len, file } in files {
            let whole = Input::File(Stretch::of(file.clone(), *len));
            let mut at = 0;
            if name.starts_with(tree::MOUNTS) {
                parts.push(whole);
                continue;
            } else if !name.is_empty() {
                add(Given::file(name, whole))?;
                continue;
            }
            for archive::Entry { path, len } in
                Index::read(*len, |at, len| whole.part(at, len).bytes())?.0
            {
                let given = Given::file(path.as_str().trim_end_matches('/'), whole.part(at, len));
                let is_folder = given.path.len() < path.as_str().len();
                add(if is_folder { Given { kind: Kind::Folder, ..given } } else { given })?;
                at += len;
            }
        }
        entries(read(&parts)?, &parts).try_for_each(add)
    }
}

/// Reads a tree. `parts` are its blob and then its others, or none for an empty one.
pub(crate) fn read(parts: &[Input]) -> io::Result<Tree> {
    let Some((whole, blobs)) = parts.split_first() else { return Ok(Tree::default()) };
    let tree = Tree::read(whole.len(), |at, len| whole.part(at, len).bytes())?;
    let fits = tree.blobs.iter().map(|blob| blob.len).eq(blobs.iter().map(Input::len));
    if fits { Ok(tree) } else { Err(malformed()) }
}

pub(crate) fn entries(tree: Tree, parts: &[Input]) -> impl Iterator<Item = Given> {
    let mut end = 0;
    tree.entries.into_iter().map(move |entry| {
        let kind = entry.kind.map(|content| match content {
            Content::Packed(len) => {
                end += len;
                parts[0].part(end - len, len)
            }
            Content::Blob(at) => parts[1 + usize::from(at)].clone(),
        });
        Given { path: entry.path.as_str().to_owned(), age: Some(entry.age), kind }
    })
}
