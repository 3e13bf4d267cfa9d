//! Packs data files into archives, so that any number of files travels as few blobs.

use std::cmp::Reverse;
use std::ffi::OsStr;
use std::fmt::Display;
use std::io::{self, Read, Seek, Write};
use std::path::{Path, PathBuf};

use essaim_base::blob::HEAVY_BYTES;
use essaim_jobs::archive::{ArchiveEntry, INDEX_BYTES, Index};
use essaim_jobs::bounds;
use essaim_service::Storage;
use essaim_service::report::{Error, Reporter};
use essaim_store::{Draft, FileNumber};

use super::files::{StoredInput, check_length, not_stored, unreadable};
use super::trees::Listing;

/// Maximum length of an encoded entry of the index without its path, in bytes.
const ENTRY_BYTES: u64 = 16;
/// Maximum length of a file in an archive, in bytes. The rest is for its entry in the index.
const FILE_BYTES: u64 = bounds::BLOB_BYTES - bounds::PATH_BYTES as u64 - 2 * ENTRY_BYTES;

/// File or empty folder to be packed.
#[derive(Debug)]
pub struct Item {
    /// Path of the file as seen by the program. That of an empty folder ends with a slash.
    pub path: String,
    /// File in the draft that is used for packing; `None` for an empty folder.
    pub file: Option<FileNumber>,
    /// Path of the user's file, unless the draft has a copy.
    pub original: Option<PathBuf>,
    /// Length of the file, in bytes.
    pub len: u64,
}

impl Item {
    /// Describes the file `original`, which has been opened as `input`.
    pub fn file(path: String, original: &Path, input: &StoredInput) -> Item {
        let original = (!input.is_copy).then(|| original.to_owned());
        Item { path, file: Some(input.number), original, len: input.len }
    }

    fn folder(path: &str) -> Item {
        Item { path: format!("{path}/"), file: None, original: None, len: 0 }
    }
}

/// Lists a folder with all its files and folders. `name` is the folder's path as seen by the
/// program, and `open` opens a file. Links are followed, and secrets are left out.
///
/// # Errors
/// Returns the errors of [`Listing::followed`] and of `open`.
pub fn list(
    folder: &Path,
    name: &str,
    open: &mut dyn FnMut(&Path) -> Result<StoredInput, Error>,
    reporter: &Reporter,
) -> Result<Vec<Item>, Error> {
    let listing = Listing::followed(folder)?;
    listing.report_withheld(reporter);
    if listing.is_empty() {
        return Ok(vec![Item::folder(name)]);
    }
    let item = |(inner, file): (&str, Option<&Path>)| {
        let path = format!("{name}/{inner}");
        let Some(file) = file else { return Ok(Item::folder(&path)) };
        Ok(Item::file(path, file, &open(file)?))
    };
    listing.files().map(item).collect()
}

/// Returns the error for a file that is too long.
pub fn too_long(file: impl Display, len: u64, most: u64) -> Error {
    let message = format!("{file} has {len} bytes, and a data file has at most {most}");
    Error::new(message, "cut it into several files")
}

/// Returns the error for a file whose name is not UTF-8.
pub fn not_utf8(file: &Path) -> Error {
    let message = format!("the name of {} is not UTF-8", file.display());
    let hint = "programs need a name in UTF-8: give one with --data NAME=FILE";
    Error::new(message, hint).wrong_use()
}

/// Lengths of the contents of an archive, and of the entries in its index, in bytes.
#[derive(Default)]
struct Filling {
    contents: u64,
    entries: u64,
}

impl Filling {
    /// Counts a file. Returns true if it begins the next archive, since this one has no room for it.
    fn begins_next(&mut self, item: &Item) -> bool {
        let alone = Filling { contents: item.len, entries: item.path.len() as u64 + ENTRY_BYTES };
        let both = Filling {
            contents: self.contents + alone.contents,
            entries: self.entries + alone.entries,
        };
        let index_bytes = both.entries + ENTRY_BYTES;
        let fits =
            both.contents + index_bytes <= bounds::BLOB_BYTES && index_bytes <= INDEX_BYTES as u64;
        *self = if fits { both } else { alone };
        !fits
    }
}

/// Returns the number of the archives for some files. Returns `None` if a file is too long for one.
pub fn count(items: &[Item]) -> Option<usize> {
    let mut filling = Filling::default();
    let count = usize::from(!items.is_empty())
        + items.iter().filter(|item| filling.begins_next(item)).count();
    items.iter().all(|item| item.len <= FILE_BYTES).then_some(count)
}

/// Removes the heavy files from `items`, the longest first, and returns at most `most`. In an archive, such a file
/// would travel again with each other set of files.
pub fn take_heavy(items: &mut Vec<Item>, most: usize) -> Vec<Item> {
    let can_be_named = |path: &str| path.len() <= bounds::NAME_BYTES;
    let heavy = items.iter().filter(|item| item.len >= HEAVY_BYTES && can_be_named(&item.path));
    let mut heavy: Vec<&Item> = heavy.collect();
    heavy.sort_by_key(|item| Reverse(item.len));
    let taken: Vec<String> = heavy.iter().take(most).map(|item| item.path.clone()).collect();
    items.extract_if(.., |item| taken.contains(&item.path)).collect()
}

/// Archive that is being written.
struct Archive {
    file: StoredInput,
    index: Index,
}

impl Archive {
    fn new(draft: &mut Draft) -> io::Result<Archive> {
        let (number, file) = draft.scratch()?;
        let file = StoredInput { number, file, len: 0, is_copy: true };
        Ok(Archive { file, index: Index::default() })
    }

    /// Writes the index, and returns the complete archive.
    fn finish(self) -> io::Result<StoredInput> {
        let end = self.index.to_end();
        let mut file = &*self.file.file;
        file.write_all(&end)?;
        file.rewind()?;
        Ok(StoredInput { len: self.file.len + end.len() as u64, ..self.file })
    }
}

/// Packs files into archives in the same draft. Equal files always give equal archives.
///
/// # Errors
/// Returns an error if a file cannot be read or has become shorter, or if the disk is full.
pub fn pack(
    items: Vec<Item>,
    home: &Storage,
    draft: &mut Draft,
) -> Result<Vec<StoredInput>, Error> {
    let not_stored = |error| not_stored(home.dir(), &error);
    let mut complete = Vec::new();
    let mut archive = Archive::new(draft).map_err(not_stored)?;
    let mut filling = Filling::default();
    for item in items {
        if filling.begins_next(&item) {
            let next = Archive::new(draft).map_err(not_stored)?;
            complete.push(std::mem::replace(&mut archive, next).finish().map_err(not_stored)?);
        }
        if let Some(number) = item.file {
            let name = OsStr::new(&item.path);
            let file = draft.open(number).map_err(|error| unreadable(name, &error))?;
            let copied = io::copy(&mut (&*file).take(item.len), &mut &*archive.file.file);
            check_length(name, copied.map_err(not_stored)?, item.len)?;
        }
        archive.file.len += item.len;
        let path = item.path.try_into().map_err(|error| {
            Error::new(error, "give its folder a shorter name with --data NAME=FILE")
        })?;
        archive.index.0.push(ArchiveEntry { path, len: item.len });
    }
    complete.push(archive.finish().map_err(not_stored)?);
    Ok(complete)
}
