//! A checkpoint as one [archive]. Each long file begins a piece, so its pieces stay the same while it does, or only grows.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use essaim_jobs::checkpoint::{PIECE_BYTES, PIECES};
use essaim_jobs::{archive, bounds};
use essaim_os::file::{Attributes, Form, set_mode, symlink};
use essaim_view::wire::RawPath;
use essaim_wasi::Input;
use serde::{Deserialize, Serialize};

/// File, folder or link in a checkpoint.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Item {
    /// Path from the working folder on.
    pub(super) path: RawPath,
    pub(super) attributes: Attributes,
    /// Target of a link.
    target: Option<RawPath>,
}

impl Item {
    pub(super) fn is_file(&self) -> bool {
        self.attributes.form == Form::File
    }

    /// Returns the position of the file's content in a pack that has `len` bytes before it.
    fn position(&self, len: u64) -> u64 {
        if self.attributes.len >= PIECE_BYTES { len.next_multiple_of(PIECE_BYTES) } else { len }
    }
}

/// Lists what is at and below some paths in a folder. A folder comes before what is in it.
pub(super) fn list(folder: &Path, paths: &[String]) -> io::Result<Vec<Item>> {
    let mut items = Vec::new();
    let mut left: Vec<PathBuf> =
        paths.iter().map(|path| Path::new(path).components().collect()).collect();
    while let Some(path) = left.pop() {
        let place = folder.join(&path);
        let Some(attributes) = Attributes::at(&place) else { continue };
        let mut target = None;
        match attributes.form {
            Form::Folder => {
                let names = fs::read_dir(&place).into_iter().flatten().flatten();
                left.extend(names.map(|entry| path.join(entry.file_name())));
            }
            Form::Link => target = fs::read_link(&place).ok().map(|target| (&target).into()),
            Form::File => {}
        }
        items.push(Item { path: (&path).into(), attributes, target });
        if items.len() > bounds::DATA_FILES {
            return Err(io::Error::other(format!("it has more than {} files", bounds::DATA_FILES)));
        }
    }
    items.sort_unstable_by(|one, other| Path::cmp(&one.path, &other.path));
    items.dedup();
    Ok(items)
}

/// Packs the entries of a folder into a file without a name. Also returns its length.
pub(super) fn pack(items: &[Item], folder: &Path, temporary: &Path) -> io::Result<(File, u64)> {
    let most = PIECES as u64 * PIECE_BYTES - 2 * archive::INDEX_BYTES as u64;
    let files = || items.iter().filter(|item| item.is_file());
    if files().fold(0, |len, item| item.position(len) + item.attributes.len) > most {
        return Err(io::Error::other(format!("it has more than {} GiB", most >> 30)));
    }
    let mut packed = tempfile::tempfile_in(temporary)?;
    let mut len = 0;
    for item in files() {
        len = packed.seek(SeekFrom::Start(item.position(len)))? + item.attributes.len;
        let mut content = File::open(folder.join(&*item.path))?.take(item.attributes.len);
        io::copy(&mut content, &mut packed)?;
    }
    let end = archive::end_of(&items);
    if end.len() > archive::INDEX_BYTES {
        return Err(io::Error::other("the paths of its files are too long"));
    }
    packed.seek(SeekFrom::Start(len))?;
    packed.write_all(&end)?;
    let len = packed.stream_position()?;
    Ok((packed, len))
}

/// Entry of a checkpoint, as its author finds it.
#[derive(Debug)]
pub struct Saved {
    /// Path from the working folder on. A worker has chosen it.
    pub path: PathBuf,
    /// Form, permissions and time.
    pub attributes: Attributes,
    /// Target of a link.
    pub target: Option<RawPath>,
    /// Position of a file's content in the packed checkpoint.
    pub at: u64,
}

/// Returns the entries of a packed checkpoint.
///
/// # Errors
/// Returns an error if it cannot be read, or is malformed.
pub fn saved_in(packed: &Input) -> io::Result<Vec<Saved>> {
    let mut len = 0_u64;
    let place = |item: Item| {
        let at = item.position(len.min(packed.len()));
        if item.is_file() {
            len = at.saturating_add(item.attributes.len);
        }
        Saved { path: item.path.into(), attributes: item.attributes, target: item.target, at }
    };
    let (items, _): (Vec<Item>, _) =
        archive::read_end(packed.len(), |at, len| packed.part(at, len).bytes())?;
    let all = items.into_iter().map(place).collect();
    if len <= packed.len() { Ok(all) } else { Err(archive::malformed()) }
}

/// Replaces what is at some paths in a folder with a packed checkpoint. The process is confined as its program is.
pub(super) fn unpack(packed: &Input, folder: &Path, paths: &[String]) -> io::Result<()> {
    let entries = saved_in(packed)?;
    for old in list(folder, paths)?.iter().rev() {
        let place = folder.join(&*old.path);
        let is_kept = |new: &Saved| new.path == *old.path && new.attributes.form == Form::Folder;
        if old.attributes.form != Form::Folder {
            fs::remove_file(place)?;
        } else if !entries.iter().any(is_kept) {
            fs::remove_dir(place)?;
        }
    }
    for Saved { path, attributes, target, at } in &entries {
        let place = folder.join(path);
        place.parent().map_or(Ok(()), fs::create_dir_all)?;
        match attributes.form {
            Form::Folder => fs::create_dir_all(&place)?,
            Form::Link => symlink(target.as_deref().unwrap_or(Path::new("")), &place)?,
            Form::File => {
                let file = File::create(&place)?;
                packed.part(*at, attributes.len).write_to(&file)?;
                file.set_modified(attributes.modified.into())?;
                set_mode(&place, attributes.mode)?;
            }
        }
    }
    Ok(())
}
