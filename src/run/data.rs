//! Data files and folders (`--data`) that the program can read on every machine.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_jobs::manifest::check_names;
use essaim_jobs::{BlobRef, Mount, bounds};
use essaim_service::Storage;
use essaim_service::report::format::size;
use essaim_service::report::{Error, Reporter};
use essaim_store::{Draft, FileNumber};
use essaim_worker::DataFile;

use super::archive::{self, Item, not_utf8};
use super::files::{OpenInput, StoredInput, check_length, not_stored, unreadable};
use crate::options::DataOption;

/// Maximum number of data files that are sent one by one. More are packed into archives, like all
/// folders.
const SINGLE_FILES: usize = bounds::MOUNTS / 2;

/// Data files of a run, opened and hashed.
#[derive(Debug, Default)]
pub struct Data {
    /// Name and hash of each data file and archive, as listed in the job's manifest.
    pub mounts: Vec<Mount>,
    /// Data files and archives, opened for running the program in this process.
    pub mounted: Vec<DataFile>,
    /// Name and size in bytes of each file and folder given with `--data`.
    pub listed: Vec<(String, u64)>,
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
    /// Path of the user's file. `None` for an archive or a copy.
    path: Option<PathBuf>,
    /// Number of the file in [`Data::copies`].
    number: FileNumber,
}

impl Data {
    /// Opens and hashes the data files of a run, and adds them to the job in preparation. Blocks.
    ///
    /// # Errors
    /// Returns an error if there are too many files, if a file cannot be read or is too long, or if
    /// two names clash.
    pub fn open(
        options: &[DataOption],
        reporter: &Reporter,
        home: &Storage,
        draft: &mut Draft,
    ) -> Result<Data, Error> {
        let mut data = Data::default();
        if options.is_empty() {
            return Ok(data);
        }
        let not_stored = |error| not_stored(home.dir(), &error);
        let mut copies = home.draft().map_err(not_stored)?;
        let files = options.iter().filter(|option| !option.file.is_dir()).count();
        let mut items = Vec::new();
        for DataOption { name, file } in options {
            let name = name.clone().map_or_else(|| own_name(file), Ok)?;
            let mut open = |path: &Path| open(path, reporter, home, &mut copies);
            if file.is_dir() {
                let before = items.len();
                archive::list(file, &name, &mut open, &mut items, &[])?;
                let bytes = items[before..].iter().map(|item| item.len).sum();
                data.listed.push((format!("{name}/"), bytes));
                continue;
            }
            let input = open(file)?;
            data.listed.push((name.clone(), input.len));
            if files <= SINGLE_FILES {
                data.add(name, Some(file.as_path()), input)?;
            } else {
                items.push(Item { path: name, file: Some(input.number), len: input.len });
            }
        }
        data.check_names(&items)?;
        if !items.is_empty() {
            items.sort_unstable_by(|one, other| one.path.cmp(&other.path));
            for archive in data.pack(items, home, &mut copies)? {
                data.add(String::new(), None, archive)?;
            }
        }
        data.copies = Some(copies);
        data.add_to(draft).map_err(not_stored)?;
        Ok(data)
    }

    /// Checks the names and the number of all data files, including those to be packed.
    fn check_names(&self, items: &[Item]) -> Result<(), Error> {
        let names = self.mounts.iter().map(|data| data.name.as_str());
        let packed = items.iter().map(|item| match item.file {
            Some(_) => item.path.as_str(),
            None => item.path.trim_end_matches('/'),
        });
        let count = check_names(names.chain(packed)).map_err(|name| {
            let hint = "give it another name with --data NAME=FILE, such as model/weights.bin; \
                        names are unique, and have at most 64 parts of 255 bytes, none of them `.` \
                        or `..`";
            Error::new(format!("no data file can have the name {name:?} here"), hint).wrong_use()
        })?;
        if count > bounds::DATA_FILES { Err(archive::too_many()) } else { Ok(()) }
    }

    /// Packs files into as many archives as a job can have.
    fn pack(
        &self,
        items: Vec<Item>,
        home: &Storage,
        copies: &mut Draft,
    ) -> Result<Vec<StoredInput>, Error> {
        let free = bounds::MOUNTS - self.mounts.len();
        let most = free as u64 * bounds::BLOB_BYTES;
        let bytes = items.iter().map(|item| item.len).sum();
        let too_long = || {
            let message = format!(
                "the data files have {}, and this job has space for {}",
                size(bytes),
                size(most)
            );
            Error::new(message, "leave out what the program does not need")
        };
        if bytes > most {
            return Err(too_long());
        }
        let archives = archive::pack(items, home, copies)?;
        if archives.len() > free { Err(too_long()) } else { Ok(archives) }
    }

    /// Adds a data file, or an archive without a name.
    fn add(&mut self, name: String, path: Option<&Path>, input: StoredInput) -> Result<(), Error> {
        let StoredInput { number, file, len, is_copy } = input;
        let shown = path.map_or(OsStr::new("the packed data files"), Path::as_os_str);
        let unreadable = |error| unreadable(shown, &error);
        // The part that another program appends meanwhile does not count.
        let blob = BlobRef::of_reader((&*file).take(len)).map_err(unreadable)?;
        check_length(shown, blob.len, len)?;
        let mounted = DataFile::of(name.clone(), Arc::clone(&file)).map_err(unreadable)?;
        let name = name
            .try_into()
            .map_err(|error| Error::new(error, "give it a shorter name with --data NAME=FILE"))?;
        self.mounts.push(Mount { name, blob });
        self.mounted.push(DataFile { len, ..mounted });
        let path = path.filter(|_| !is_copy).map(Path::to_owned);
        self.locations.push(Location { blob, file, path, number });
        Ok(())
    }

    /// Adds the data files to a job in preparation. Blocks.
    ///
    /// # Errors
    /// Returns an error if the disk is full.
    pub fn add_to(&self, draft: &mut Draft) -> io::Result<()> {
        let Some(copies) = &self.copies else { return Ok(()) };
        for Location { blob, file, path, number } in &self.locations {
            let number = match path {
                Some(path) => draft.file(path, Arc::clone(file))?,
                None => draft.share(copies, *number)?,
            };
            draft.data(*blob, number);
        }
        Ok(())
    }
}

/// Opens a data file. Anything but a file is copied into `copies`.
fn open(
    path: &Path,
    reporter: &Reporter,
    home: &Storage,
    copies: &mut Draft,
) -> Result<StoredInput, Error> {
    let most = bounds::BLOB_BYTES;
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
        let items: Vec<Item> = paths.map(|path| Item { path, file: None, len: 0 }).collect();
        Data::default().check_names(&items)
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
