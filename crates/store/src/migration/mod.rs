//! Conversion of a home of format 1, and refusal of one of a later format. No other code knows the old forms.
//!
//! The process that has locked a home converts it in three steps. After a loss of power, the next one begins again.
//!
//! 1. It adds the files that the new rows need. These mean nothing to an essaim of format 1.
//! 2. One transaction replaces all rows, and raises the database's version. From now on, such an essaim refuses the home.
//! 3. It deletes the old files, and writes the file `format`.
//!
//! On a full disk, a copy of the database is converted in memory, so that commands can read jobs and free room.
//!
//! An old form uses today's type for a part that has not changed. The homes in `tests/compatibility` reveal a change of one.

mod backups;
mod disk;
mod ended;
mod failures;
mod jobs;
mod json;
mod kept;
mod leftovers;
mod manifest;
mod old_manifest;
mod old_placeholders;

use std::path::Path;

use essaim_base::saved::whole::{self, TABLE_BYTES};
use redb::{Database, ReadOnlyDatabase, ReadableDatabase};

pub(super) use self::backups::files_of_job;
pub(super) use self::disk::Disk;
pub(super) use self::jobs::convert as convert_database;
pub(super) use self::kept::{OLD_VERSION as OLD_KEPT_VERSION, header as kept_header};
pub(super) use self::leftovers::OLD_CACHES;
pub(super) use self::manifest::settle;
use super::database::version_of;
use super::error::unless_full;
use super::layout::{FORMAT, STORE, VERSION};
use super::{Store, StoreError, database_file};

/// Version of the format that is converted.
const OLD_VERSION: u64 = 1;

/// Settings that have been renamed: the section of the file, the old name, and today's. The file is the user's own, and may
/// be shared by machines, so it is never rewritten.
pub const RENAMED_SETTINGS: [(&str, &str, &str); 1] = [("run", "output", "max-output")];

/// Returns an error if the file `format` says that a later release has written the home `dir`.
pub(super) fn refuse_later(dir: &Path) -> Result<(), StoreError> {
    refuse(stated_version(dir))
}

/// Returns an error if a later release has written the database of the home `dir`. Opening
/// a database for writing would change its file. After a crash, only the file `format` tells.
pub(super) fn refuse_later_database(dir: &Path) -> Result<(), StoreError> {
    let database = ReadOnlyDatabase::open(dir.join(STORE)).ok();
    refuse(database.and_then(|database| version_of(&database.begin_read().ok()?).ok()?))
}

fn refuse(version: Option<u64>) -> Result<(), StoreError> {
    let later = version.filter(|version| *version > VERSION);
    later.map_or(Ok(()), |version| Err(StoreError::Version(version)))
}

fn stated_version(dir: &Path) -> Option<u64> {
    whole::text(dir.join(FORMAT))?.trim().parse().ok()
}

/// True if the folder `dir` is a home that has not been converted. Whoever has it open is an earlier version of essaim, unless
/// it is just converting it.
#[must_use]
pub fn is_unconverted(dir: &Path) -> bool {
    stated_version(dir).is_none() && dir.join(STORE).exists()
}

/// True if a database has yet to be converted.
pub(super) fn is_old(database: &Database) -> Result<bool, StoreError> {
    Ok(version_of(&database.begin_read()?)? == Some(OLD_VERSION))
}

/// Brings the locked home `dir` to today's format, and then calls `open` for its database. On a full disk, may return a
/// [`preview`] instead.
pub(super) fn open_converted(
    dir: &Path,
    disk: &mut Disk,
    open: fn(&Path) -> Result<Store, StoreError>,
) -> Result<Store, StoreError> {
    if stated_version(dir) == Some(VERSION) {
        match open(dir) {
            // A copy of an old home has been restored over a converted one.
            Err(StoreError::Version(OLD_VERSION)) => {}
            opened => return opened,
        }
    }
    match convert(dir, disk) {
        Ok(()) => open(dir),
        Err(error) if error.is_full() && dir.join(STORE).exists() => preview(dir, disk),
        Err(error) => Err(error),
    }
}

/// Converts the locked home `dir`. A new home only gets the file `format`.
fn convert(dir: &Path, disk: &mut Disk) -> Result<(), StoreError> {
    if dir.join(STORE).exists() {
        let database = database_file::open_existing(&dir.join(STORE))?;
        if is_old(&database)? {
            convert_database(dir, &Store::of_any_version(database), disk)?;
        }
    } else {
        backups::convert(dir, disk)?;
    }
    leftovers::keep_blobs_of_kept_jobs(dir, disk)?;
    leftovers::delete(dir, disk);
    json::convert_journals(disk);
    let stated = disk.replace(&dir.join(FORMAT), format!("{VERSION}\n").as_bytes());
    // The home works without the file, which the next process writes.
    unless_full(stated.map_err(StoreError::from))
}

/// Returns a converted copy of the database of the locked home `dir`, whose disk is full. The copy refuses all changes.
fn preview(dir: &Path, disk: &mut Disk) -> Result<Store, StoreError> {
    let copy = database_file::in_memory_from(&whole::read(dir.join(STORE), TABLE_BYTES)?)?;
    let is_old = is_old(&copy)?;
    let store = Store::of_any_version(copy);
    if is_old {
        jobs::preview(dir, &store, disk)?;
    }
    Ok(store.on_full_disk(dir))
}
