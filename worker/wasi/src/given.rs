//! Files, empty folders and links that a chunk finds when it begins: the data of its job, its own tree, and
//! its input if that has a name.

use std::io;

use essaim_jobs::MountKind;
use essaim_jobs::archive::{self, Index, malformed};
use essaim_jobs::tree::{Content, Kind, Tree};
use serde::{Deserialize, Serialize};

use crate::input::{Handle, Input, Stretch};

/// Data file that the programs of a job may read, or archive of several.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataFile {
    /// Meaning of the file.
    pub kind: MountKind,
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
        for DataFile { kind, len, file } in files {
            let whole = Input::File(Stretch::of(file.clone(), *len));
            match kind {
                MountKind::File(path) => add(Given::file(path.as_str(), whole))?,
                MountKind::Archive => Given::of_archive(&whole, &mut add)?,
                MountKind::Tree => parts.push(whole),
                MountKind::Pack | MountKind::Image => {}
            }
        }
        entries(read(&parts)?, &parts).try_for_each(add)
    }

    fn of_archive(whole: &Input, mut add: impl FnMut(Given) -> io::Result<()>) -> io::Result<()> {
        let index = Index::read(whole.len(), |at, len| whole.part(at, len).bytes())?;
        let mut at = 0;
        for archive::ArchiveEntry { path, len } in index.0 {
            let given = Given::file(path.as_str().trim_end_matches('/'), whole.part(at, len));
            let is_folder = given.path.len() < path.as_str().len();
            add(if is_folder { Given { kind: Kind::Folder, ..given } } else { given })?;
            at += len;
        }
        Ok(())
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
