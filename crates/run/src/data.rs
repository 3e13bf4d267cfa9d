//! Data files and folders (`--data`) that the program can read on every machine.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

use essaim_jobs::manifest::check_names;
use essaim_jobs::tree::Tree;
use essaim_jobs::{BlobRef, Mount, MountKind, bounds};
use essaim_service::Storage;
use essaim_service::report::{Error, Reporter};
use essaim_store::{Draft, FileNumber};
use essaim_worker::{DataFile, Handle};

use super::archive::{self, Item, not_utf8};
use super::files::{OpenInput, StoredInput, hash, not_stored, unreadable};

use super::tree_writer::too_many;
use super::trees::{Known, Large, Listing};
use crate::options::{DataOption, is_dash};

/// Maximum number of data files that are sent one by one. More are packed into archives, like all
/// folders, except for the [heavy ones](archive::take_heavy).
const SINGLE_FILES: usize = bounds::MOUNTS / 2;

/// Files that all chunks of a run are to get.
#[derive(Debug)]
pub struct Common<'a> {
    /// Values of `--data`.
    pub options: &'a [DataOption],
    /// Files of `--in`.
    pub listing: Listing,
    /// True if the program is native. Its data files then travel in the tree, which keeps their attributes.
    pub is_native: bool,
}

/// Data files of a run, opened and hashed.
#[derive(Debug, Default)]
pub struct Data {
    /// Name and hash of each data file and archive, as listed in the job's manifest.
    pub mounts: Vec<Mount>,
    /// Data files and archives, opened for running the program in this process.
    pub mounted: Vec<DataFile>,
    /// Name and size in bytes of each file and folder given with `--data`.
    pub listed: Vec<(String, u64)>,
    /// Tree for all chunks. It has the files of `--in`, the data of a native program, and those that fit into no archive.
    pub tree: Tree,
    /// Distinct times of the files in the tree, the latest first.
    pub times: Vec<SystemTime>,
    /// Location of each data file and archive on this machine.
    locations: Vec<Location>,
    /// Folder for archives, and for copies, for example of pipes. The jobs of the run share its
    /// files.
    copies: Option<Draft>,
}

/// Location of a data file or archive on this machine.
#[derive(Debug)]
struct Location {
    blob: BlobRef,
    file: Arc<File>,
    /// Path of the user's file, or else the number of an archive or a copy in [`Data::copies`].
    place: Result<PathBuf, FileNumber>,
}

impl Data {
    /// Opens and hashes the data files of a run, and adds them to the job in preparation. Blocks.
    ///
    /// # Errors
    /// Returns an error if there are too many files, if a file cannot be read or is too long, or if
    /// two names clash.
    pub fn open(
        common: Common<'_>,
        reporter: &Reporter,
        home: &Storage,
        draft: &mut Draft,
    ) -> Result<Data, Error> {
        let Common { options, mut listing, is_native } = common;
        let mut data = Data::default();
        if options.is_empty() && listing.is_empty() {
            return Ok(data);
        }
        let not_stored = |error| not_stored(home.dir(), &error);
        let mut copies = home.draft().map_err(not_stored)?;
        let files = options.iter().filter(|option| !option.file.is_dir()).count();
        let mut items = Vec::new();
        let mut packed = Vec::new();
        data.listed.extend((!listing.is_empty()).then(|| ("of --in".to_owned(), listing.bytes())));
        for DataOption { name, file } in options {
            let name = name.clone().map_or_else(|| own_name(file), Ok)?;
            let mut open = |path: &Path| open(path, reporter, home, &mut copies);
            if is_native && file.is_dir() {
                let before = listing.bytes();
                listing.add_data(file, &name)?;
                data.listed.push((format!("{name}/"), listing.bytes() - before));
                continue;
            } else if file.is_dir() {
                let inside = archive::list(file, &name, &mut open, reporter)?;
                data.listed.push((format!("{name}/"), inside.iter().map(|item| item.len).sum()));
                items.extend(inside);
                packed.push((name, file));
                continue;
            }
            let input = open(file)?;
            data.listed.push((name.clone(), input.len));
            if is_native && !input.is_copy && !is_dash(file) {
                listing.add_data(file, &name)?;
            } else if files <= SINGLE_FILES {
                data.add(named(&name)?, Some(file.as_path()), input, draft)?;
            } else {
                packed.push((name.clone(), file));
                items.push(Item::file(name, file, &input));
            }
        }
        listing.report_withheld(reporter);
        items.sort_unstable_by(|one, other| one.path.cmp(&other.path));
        let spare_mounts = archive::count(&items)
            .and_then(|archives| bounds::MOUNTS.checked_sub(data.mounts.len() + archives));
        if spare_mounts.is_none() {
            items.clear();
            packed.into_iter().try_for_each(|(name, file)| listing.add(file, &name))?;
        }
        data.check_names(&items, &listing)?;
        for item in archive::take_heavy(&mut items, spare_mounts.unwrap_or(0)) {
            let Item { path: name, file: Some(number), original, len } = item else { continue };
            let file = copies.open(number).map_err(|error| unreadable(name.as_ref(), &error))?;
            let input = StoredInput { number, file, len, is_copy: original.is_none() };
            data.add(named(&name)?, original.as_deref(), input, draft)?;
        }
        if !items.is_empty() {
            for archive in archive::pack(items, home, &mut copies)? {
                data.add(MountKind::Archive, None, archive, draft)?;
            }
        }
        if !listing.is_empty() {
            let most = bounds::DATA_PARTS - 1;
            data.add_tree(&listing, most, home, &mut copies)?;
        }
        data.copies = Some(copies);
        data.add_to(draft).map_err(not_stored)?;

        Ok(data)
    }

    /// Checks the names and the number of all data files, including those to be packed.
    fn check_names(&self, items: &[Item], listing: &Listing) -> Result<(), Error> {
        let names = self.mounts.iter().filter_map(|data| data.kind.path());
        let packed = items.iter().map(|item| match item.file {
            Some(_) => item.path.as_str(),
            None => item.path.trim_end_matches('/'),
        });
        let count = check_names(names.chain(packed).chain(listing.names())).map_err(|name| {
            let hint = "give it another name with --data NAME=FILE, such as model/weights.bin; \
                        names are unique, and have at most 64 parts of 255 bytes, none of them `.` \
                        or `..`";
            Error::new(format!("no data file can have the name {name:?} here"), hint).wrong_use()
        })?;
        if count > bounds::DATA_FILES { Err(too_many()) } else { Ok(()) }
    }

    /// Adds the tree for all chunks, of whose files at most `most` are blobs of their own.
    fn add_tree(
        &mut self,
        listing: &Listing,
        most: usize,
        home: &Storage,
        copies: &mut Draft,
    ) -> Result<(), Error> {
        let not_stored = |error| not_stored(home.dir(), &error);
        let (number, file) = copies.scratch().map_err(not_stored)?;
        self.times = listing.times();
        let (tree, large) =
            listing.pack(&file, home.dir(), &self.times, most, &mut Known::new(), copies)?;
        let len = file.metadata().map_err(not_stored)?.len();
        self.add(MountKind::Tree, None, StoredInput { number, file, len, is_copy: true }, copies)?;
        for Large { blob, path } in large {
            let file = File::open(&path).map_err(|error| unreadable(path.as_os_str(), &error))?;
            self.mount(MountKind::Tree, Location { blob, file: Arc::new(file), place: Ok(path) });
        }
        self.tree = tree;
        Ok(())
    }

    /// Adds a blob for all chunks.
    fn add(
        &mut self,
        kind: MountKind,
        path: Option<&Path>,
        input: StoredInput,
        draft: &Draft,
    ) -> Result<(), Error> {
        let StoredInput { number, file, len, is_copy } = input;
        let shown = path.map_or(OsStr::new("the packed data files"), Path::as_os_str);
        let blob = hash(shown, &file, len, draft)?;
        let place = match path {
            Some(path) if !is_copy => Ok(path.to_owned()),
            _ => Err(number),
        };
        self.mount(kind, Location { blob, file, place });
        Ok(())
    }

    fn mount(&mut self, kind: MountKind, location: Location) {
        let blob = location.blob;
        let file = Handle::new(Arc::clone(&location.file));
        self.mounted.push(DataFile { kind: kind.clone(), len: blob.len, file });
        self.mounts.push(Mount { kind, blob });
        self.locations.push(location);
    }

    /// Adds the data files to a job in preparation. Blocks.
    ///
    /// # Errors
    /// Returns an error if the disk is full.
    pub fn add_to(&self, draft: &mut Draft) -> io::Result<()> {
        for Location { blob, file, place } in &self.locations {
            let number = match place {
                Ok(path) => draft.file(path, Arc::clone(file))?,
                Err(number) => {
                    draft.share(self.copies.as_ref().ok_or(io::ErrorKind::NotFound)?, *number)?
                }
            };
            draft.data(*blob, number);
        }
        Ok(())
    }
}

/// Returns the kind of a data file that travels alone.
fn named(name: &str) -> Result<MountKind, Error> {
    let hint = "give it a shorter name with --data NAME=FILE";
    MountKind::file(name).map_err(|error| Error::new(error, hint))
}

/// Opens a data file. Anything but a file is copied into `copies`.
fn open(
    path: &Path,
    reporter: &Reporter,
    home: &Storage,
    copies: &mut Draft,
) -> Result<StoredInput, Error> {
    let most = bounds::FILE_BYTES;
    let input = OpenInput::open(path.as_os_str())?.store(most, reporter, home, copies)?;
    if input.len > most {
        return Err(archive::too_long(path.display(), input.len, most));
    }
    Ok(input)
}

/// Returns the name of a file or folder, which is also its name for the program.
pub(super) fn own_name(file: &Path) -> Result<String, Error> {
    // A folder such as `..` has its name elsewhere.
    let found = file.file_name().is_none().then(|| fs::canonicalize(file).ok()).flatten();
    let name = found.as_deref().unwrap_or(file).file_name().unwrap_or_default();
    name.to_str().map(str::to_owned).ok_or_else(|| not_utf8(file))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(paths: impl Iterator<Item = String>) -> Result<(), Error> {
        let items: Vec<Item> =
            paths.map(|path| Item { path, file: None, original: None, len: 0 }).collect();
        Data::default().check_names(&items, &Listing::default())
    }

    #[test]
    fn folders_count_like_data_files() {
        let in_folders = |count| (0..count).map(|number| format!("x/{number}/a/b/c/d/"));
        assert!(check(in_folders(13_000)).is_ok());
        assert!(check(in_folders(13_200)).is_err(), "66,001 folders");
    }

    #[test]
    fn a_name_that_no_program_could_open_is_refused() {
        assert!(check([format!("{}/file/", "x".repeat(256))].into_iter()).is_err());
    }
}
