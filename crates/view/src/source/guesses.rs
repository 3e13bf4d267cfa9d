//! Facts that a chunk gets with an answer, because they are near what it has asked for. The worker says how much a round trip is
//! worth to it.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};

use essaim_os::file::Attributes;

use super::pieces::{Motive, SHORT_BYTES};
use super::reply::Reply;
use super::visit::Visit;
use crate::wire::{Piece, Use};

/// Number of the entries of a folder with software up to which its listing comes in any case.
const SMALL_FOLDER: usize = 64;
/// Maximum number of the entries of a package of software that come at once.
const PACKAGE: usize = 2_048;
/// Room for which one further entry of a package comes, and one of the user's folders, in bytes.
const PACKAGE_ENTRY_BYTES: u64 = 512;
const ENTRY_BYTES: u64 = 3 << 10;
/// Number of the entries that a folder is expected to have before it is scanned.
const UNSCANNED: usize = 24;
/// Maximum number of the entries of a folder among which files are chosen.
const SCANNED: usize = 1 << 14;
/// Length up to which a file comes with the listing of its folder, whatever its kind, in bytes.
const TINY_BYTES: u64 = 4 << 10;
/// Names of the folders in a package that its users do not need.
const UNUSED: [&str; 4] = ["test", "tests", "doc", "help"];
/// Name of the file that makes a folder a package of Python.
const PACKAGE_MARK: &str = "__init__.py";
/// Name of the folder that has the compiled modules of the one above it.
const COMPILED: &str = "__pycache__";

/// Folder, with the names of its files and the number of all its entries.
struct Scanned {
    path: PathBuf,
    files: Vec<OsString>,
    entries: usize,
}

/// Returns what a file has in common with those that a chunk may read next: its extension, or else its folder.
fn kind(file: &Path, is_software: bool) -> Option<OsString> {
    let name = file.file_name()?.to_string_lossy();
    match file.extension() {
        // The libraries and commands in one folder have nothing to do with each other.
        Some(_) if name.starts_with("lib") && name.contains(".so") => None,
        None if is_software => None,
        None => Some(file.parent()?.into()),
        Some(extension) => {
            Some([if is_software { "s" } else { "." }.as_ref(), extension].join(".".as_ref()))
        }
    }
}

impl Visit {
    /// True if a file is of a kind that the chunk has asked for.
    fn is_alike(&self, file: &Path, is_software: bool) -> bool {
        kind(file, is_software).is_some_and(|kind| self.kinds.contains(&kind))
    }
}

impl Reply<'_> {
    /// Returns a folder with all that are below it, if they have at most `most` entries. Otherwise, returns the folder alone.
    fn neighbourhood(&mut self, top: &Path, most: usize) -> Vec<Scanned> {
        let mut all: Vec<Scanned> = Vec::new();
        let mut left = vec![top.to_owned()];
        let mut count = 0;
        while let Some(path) = left.pop() {
            if !self.judge.folder(&path).is_some_and(|access| access.can_read()) {
                continue;
            }
            let mut scanned = Scanned { path, files: Vec::new(), entries: 0 };
            let limit = if all.is_empty() { SCANNED } else { most + 1 };
            for entry in fs::read_dir(&scanned.path).into_iter().flatten().flatten().take(limit) {
                let name = entry.file_name();
                scanned.entries += 1;
                if entry.file_type().is_ok_and(|form| form.is_file()) {
                    scanned.files.push(name);
                } else if entry.file_type().is_ok_and(|form| form.is_dir())
                    && !name.as_encoded_bytes().starts_with(b".")
                    && !UNUSED.iter().any(|unused| name == *unused)
                {
                    // The compiled modules are scanned first.
                    left.insert(if name == COMPILED { left.len() } else { 0 }, entry.path());
                }
            }
            count += scanned.entries;
            all.push(scanned);
            let compiled = top.join(COMPILED);
            if count + UNSCANNED * left.len() > most && left.last() != Some(&compiled) {
                all.retain(|one| one.path == top || one.path == compiled);
                break;
            }
        }
        all
    }

    /// Adds guesses for a chunk that has asked for a use of a path.
    pub(super) fn add_guesses(&mut self, path: &Path, how: Use) {
        let is_software = self.is_steady(path);
        let file = self.readable(path);
        let is_folder = self.judge.folder(path).is_some();
        let Some(visit) = self.visit.as_mut().filter(|visit| !visit.is_full()) else { return };
        visit.has_asked = true;
        visit.on_sending(path, how);
        if file.is_some() && (how != Use::Look || !is_software) {
            visit.kinds.extend(kind(path, is_software));
        }
        let Some((folder, name)) = path.parent().zip(path.file_name()) else { return };
        // One question says little about the user's folders, whose other files may be the inputs of other chunks.
        let is_second = is_software
            || *visit.first_names.entry(folder.to_owned()).or_insert_with(|| name.into()) != name;
        match (how, file) {
            (Use::Read(0), Some(_)) => self.offer_program(path),
            (Use::Read(_), _) => return,
            (Use::Look, Some(found))
                if found.len <= if is_software { TINY_BYTES } else { SHORT_BYTES } =>
            {
                self.offer_piece(Piece::at(path, found, 0), Motive::Guessed);
            }
            (Use::Look, None) if is_software => {
                // The entry may be a link.
                let target = self.offer_way(path).and_then(|end| Some((self.readable(&end)?, end)));
                if let Some((found, end)) = target.filter(|(found, _)| found.len <= TINY_BYTES) {
                    self.offer_piece(Piece::at(&end, found, 0), Motive::Guessed);
                }
            }
            (Use::Look, None) if !is_folder => self.offer_sieve(folder),
            _ => {}
        }
        if how == Use::List || is_folder && is_software {
            self.guess_around(path, path, how);
        }
        if how != Use::List && is_second {
            self.guess_around(folder, path, how);
        }
        self.add_backlog();
    }

    /// Spends the room that is left on the packages that the chunk has entered before. The host gets these files when it has
    /// nothing else to do.
    fn add_backlog(&mut self) {
        let Some(visit) = &mut self.visit else { return };
        let backlog = std::mem::take(&mut visit.backlog);
        let (alike, mut left): (Vec<_>, Vec<_>) =
            backlog.into_iter().partition(|file| visit.is_alike(file, true));
        let mut alike = alike.into_iter();
        while let Some(file) = alike.next_back() {
            let is_lacking =
                self.visit.as_ref().is_some_and(|visit| !visit.has(&file, Use::Read(0)));
            let Some(found) = is_lacking.then(|| self.readable(&file)).flatten() else { continue };
            if found.len > self.room {
                left.extend(alike.chain([file]));
                break;
            }
            self.room -= found.len;
            Piece::all(&file, found).for_each(|piece| self.offer_unnamed(piece, Motive::Guessed));
        }
        self.visit.iter_mut().for_each(|visit| visit.backlog = std::mem::take(&mut left));
    }

    /// Adds the listings of a folder and of those below it, and the files in them that are like those that the chunk has read. It
    /// has `asked` for a use of a path there.
    pub(super) fn guess_around(&mut self, folder: &Path, asked: &Path, how: Use) {
        let is_software = self.is_steady(folder);
        let most = match is_software {
            true => PACKAGE.min(SMALL_FOLDER + (self.room / PACKAGE_ENTRY_BYTES) as usize),
            false => (self.room / ENTRY_BYTES) as usize,
        };
        let top = match folder.parent() {
            Some(package) if folder.ends_with(COMPILED) => package,
            _ => folder,
        };
        let mut files: Vec<PathBuf> = Vec::new();
        let scanned = self.neighbourhood(top, most);
        let is_small = scanned.iter().map(|one| one.entries).sum::<usize>() <= SMALL_FOLDER;
        // Python loads much of a package, and little of the others in its folder.
        let is_package = is_software
            && scanned.first().is_some_and(|top| top.files.iter().any(|name| name == PACKAGE_MARK));
        for Scanned { path, files: names, entries } in scanned {
            let takes_tiny =
                if is_software { is_small } else { how == Use::List && path == folder };
            let is_new = self.visit.as_ref().is_some_and(|visit| !visit.has(&path, Use::List));
            if entries <= most {
                self.offer_listing(&path, most);
            }
            let Some(visit) = &mut self.visit else { return };
            if is_package && is_new && visit.backlog.len() < SCANNED {
                visit.backlog.extend(names.iter().map(|name| path.join(name)));
            }
            let is_tiny = |file: &PathBuf| {
                takes_tiny && Attributes::at(file).is_some_and(|found| found.len <= TINY_BYTES)
            };
            let all = names.iter().map(|name| path.join(name));
            files.extend(all.filter(|file| {
                !visit.has(file, Use::Read(0))
                    && (visit.is_alike(file, is_software) || is_tiny(file))
            }));
        }
        // Each file saves one round trip, so the short ones are worth most. Data is read in the order of its names.
        if is_software {
            files.sort_by_cached_key(|file| Attributes::at(file).map(|found| found.len));
        } else {
            files.sort_unstable();
            let next = files.partition_point(|file| **file < *asked);
            files.rotate_left(next);
        }
        for file in files {
            let Some(found) = self.readable(&file) else { continue };
            if found.len > self.room {
                break;
            }
            self.offer_entry(&file);
            if !Piece::all(&file, found).all(|piece| self.offer_piece(piece, Motive::Guessed)) {
                break;
            }
        }
    }
}
