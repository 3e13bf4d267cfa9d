//! Work on one question of a worker.

use std::fs::{self, File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::MutexGuard;

use essaim_os::file::{AtOffset, Attributes, Form, Inode, open_without_links};

use super::visit::Visit;
use super::{Source, Version};
use crate::journal::JournaledRun;
use crate::lessons::{is_hidden, may_lead_out};
use crate::scope::{Access, Judge};
use crate::secrets::{SETTINGS_BYTES, START_BYTES, has_secret, has_secret_setting};
use crate::wire::{ENTRIES, Fact, FolderEntry, MESHES, Refusal, mesh};
use crate::{locked, places};

/// Maximum number of the files that one run reads.
const FILES: usize = 1 << 20;

/// Number of the names that a sieve may have with any room. A compiler looks for each header in all its folders.
const FREE_MESHES: usize = 2_048;
/// Room for which one further name is hashed for a sieve, in bytes.
const MESH_BYTES: u64 = 256;

/// State of the work.
pub(super) struct Reply<'a> {
    pub(super) source: &'a Source,
    pub(super) run: &'a JournaledRun,
    pub(super) judge: Judge<'a>,
    /// Chunk that asks, if it gets facts ahead.
    pub(super) visit: Option<MutexGuard<'a, Visit>>,
    /// Length that guesses may still have, and that of the contents in the answer, in bytes.
    pub(super) room: u64,
    pub(super) sent_bytes: u64,
    pub(super) facts: Vec<Fact>,
    /// Files and links that the run has not been given before.
    pub(super) given: Vec<Version>,
    /// Links among the run's own files that may lead out of them.
    pub(super) links: Vec<PathBuf>,
}

/// True if a folder has an environment that a tool has installed.
pub(crate) fn is_installed(folder: &Path) -> bool {
    folder.ends_with("node_modules")
        || ["pyvenv.cfg", "conda-meta"].iter().any(|mark| folder.join(mark).exists())
}

/// Returns the refusal of an entry that the run does not get. The user's own command might get the `attempt`.
fn withheld<T>(attempt: io::Result<T>) -> Refusal {
    match attempt {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Refusal::Denied,
        _ => Refusal::Withheld,
    }
}

/// Reads the first `len` bytes of a file.
fn start_of(file: &File, len: u64) -> Result<Vec<u8>, Refusal> {
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, 0).map_err(|_| Refusal::Unreadable)?;
    Ok(bytes)
}

/// Checks that an open file has some attributes.
fn check(file: &File, attributes: Attributes) -> Result<(), Refusal> {
    let now = file.metadata().ok().and_then(|about| Attributes::of(&about));
    if now == Some(attributes) { Ok(()) } else { Err(Refusal::Changed) }
}

impl<'a> Reply<'a> {
    pub(super) fn new(source: &'a Source, run: &'a JournaledRun) -> Reply<'a> {
        let judge = Judge::new(&run.scope);
        Reply {
            source,
            run,
            judge,
            visit: None,
            room: 0,
            sent_bytes: 0,
            facts: Vec::new(),
            given: Vec::new(),
            links: Vec::new(),
        }
    }

    /// True if a path is none of the user's data, so that other runs are likely to need the same.
    pub(super) fn is_common(&self, path: &Path) -> bool {
        let is_temporary = path.parent().is_some_and(places::is_temporary);
        let scope = &self.run.scope;
        !scope.is_private(path)
            && (scope.is_software(path)
                || !is_temporary && self.judge.supposed(path, Form::File) != Access::Own)
    }

    /// Returns the entry at a path. A link of the user's counts as given: it decides which file the run reads.
    fn entry(&mut self, path: &Path, about: &Metadata, access: Access) -> Option<FolderEntry> {
        let attributes = Attributes::of(about).filter(|_| access != Access::Hidden)?;
        let mut target = None;
        if attributes.form == Form::Link {
            let found = fs::read_link(path).ok()?;
            if access == Access::Own && may_lead_out(&found) {
                self.links.push(path.to_owned());
            }
            if self.source.versions.is_some() && !self.is_common(path) {
                let _ = self.give(path, attributes);
            }
            target = Some((&found).into());
        }
        Some(FolderEntry { attributes, inode: Inode::of(about, self.source.disk), target })
    }

    /// Adds the entry at a path, or that there is none. Returns the right to its folder, if the run can enter that.
    pub(super) fn add_entry(&mut self, path: &Path) -> Result<Option<Access>, Refusal> {
        let is_idle = || self.run.scope.is_idle_probe(path);
        let mut entry = None;
        let mut above = None;
        match path.parent() {
            _ if !places::is_plain(path) || places::is_in(path, &places::LOCAL) => {}
            None => {
                entry = path
                    .metadata()
                    .ok()
                    .and_then(|about| self.entry(path, &about, Access::Passage));
            }
            Some(folder) => {
                above = self.judge.folder(folder);
                let about = path.symlink_metadata();
                let is_closed = |(found, access): (Attributes, Access)| {
                    found.form == Form::Folder && access == Access::Closed
                };
                match (above, about) {
                    (None, about)
                        if self.judge.entry(folder).is_some_and(is_closed) && !is_idle() =>
                    {
                        return Err(withheld(about));
                    }
                    (None, _) if self.is_behind_closed_folder(path) && !is_idle() => {
                        return Err(Refusal::Withheld);
                    }
                    (None, _) => {}
                    (Some(_), Err(error)) if error.kind() == io::ErrorKind::PermissionDenied => {
                        return Err(Refusal::Denied);
                    }
                    (Some(_), Err(_)) => {}
                    (Some(above), Ok(about)) => {
                        let is_idle = is_idle();
                        entry = self.entry(path, &about, self.access(path, &about, above));
                        if entry.is_none() && !is_idle {
                            return Err(Refusal::Withheld);
                        }
                    }
                }
            }
        }
        if above.is_some() && !self.is_steady(path) && !self.is_common(path) {
            locked(&self.source.seen).on_look(path);
        }
        self.facts.push(Fact::Entry(path.into(), entry));
        Ok(above)
    }

    /// True if the way to a path ends at a folder that the run cannot enter. A lesson or a link may open that at any time.
    fn is_behind_closed_folder(&mut self, path: &Path) -> bool {
        let first = path
            .ancestors()
            .skip(1)
            .take_while(|folder| self.judge.folder(folder).is_none())
            .last();
        first.and_then(Attributes::at).is_some_and(|found| found.form == Form::Folder)
    }

    fn access(&self, path: &Path, about: &Metadata, above: Access) -> Access {
        Attributes::of(about).map_or(Access::Hidden, |found| {
            self.run.scope.access(path, found.form, found.mode, above)
        })
    }

    /// Adds the listing of a folder with at most `most` entries, unless the run would see only a part of them.
    pub(super) fn list(&mut self, folder: &Path, most: usize) -> Result<(), Refusal> {
        let Some(above) = self.judge.folder(folder) else {
            return Err(match self.judge.entry(folder) {
                Some((found, Access::Closed)) if found.form == Form::Folder => {
                    withheld(fs::read_dir(folder))
                }
                _ if places::is_plain(folder)
                    && self.judge.supposed(folder, Form::Folder).can_list() =>
                {
                    Refusal::Changed
                }
                _ => Refusal::Withheld,
            });
        };
        let all = fs::read_dir(folder)
            .map_err(|error| withheld::<()>(Err(error)))?
            .take(most.min(ENTRIES) + 1);
        let all: Vec<_> = all.collect::<Result<_, _>>().map_err(|_| Refusal::Unreadable)?;
        if all.len() > most {
            return Err(Refusal::TooMany);
        }
        let mut entries = Vec::new();
        for one in all {
            // The entry may have been removed meanwhile.
            let Ok(about) = one.metadata() else { continue };
            let path = one.path();
            if places::is_draft(&one.file_name()) {
                continue;
            }
            match self.entry(&path, &about, self.access(&path, &about, above)) {
                Some(entry) => entries.push(((&one.file_name()).into(), entry)),
                None if self.run.scope.is_idle_probe(&path) => {}
                None => return Err(Refusal::Withheld),
            }
        }
        if above == Access::Own && !self.is_common(folder) {
            locked(&self.source.seen).on_list(folder);
        }
        self.facts.push(Fact::Listing { folder: folder.into(), entries });
        Ok(())
    }

    /// True if the run may learn which names a folder lacks without asking for each.
    pub(super) fn may_sieve(&mut self, folder: &Path) -> bool {
        self.judge
            .folder(folder)
            .is_some_and(|access| access.can_list() || places::is_temporary(folder))
    }

    /// Adds the hashes of the names in a folder, if these are few enough for the room.
    pub(super) fn sieve(&mut self, folder: &Path) -> Result<(), Refusal> {
        if !self.may_sieve(folder) {
            return Err(Refusal::Withheld);
        }
        let most = MESHES.min(FREE_MESHES + (self.room / MESH_BYTES) as usize);
        let names = fs::read_dir(folder).map_err(|_| Refusal::Unreadable)?.take(most + 1);
        let meshes =
            names.map(|entry| Ok(mesh(&entry?.file_name()))).collect::<io::Result<Vec<_>>>();
        let meshes = meshes.ok().filter(|all| all.len() <= most).ok_or(Refusal::TooMany)?;
        if !places::is_temporary(folder) && !self.is_common(folder) {
            locked(&self.source.seen).on_list(folder);
        }
        self.facts.push(Fact::Sieve(folder.into(), meshes));
        Ok(())
    }

    /// Notes that the run gets a file. Its first version stays noted.
    pub(super) fn give(&mut self, path: &Path, attributes: Attributes) -> Result<(), Refusal> {
        let mut given = locked(&self.source.given);
        if given.contains_key(path) {
            return Ok(());
        } else if given.len() >= FILES {
            return Err(Refusal::TooMany);
        }
        given.insert(path.to_owned(), attributes);
        self.given.push((path.into(), attributes));
        Ok(())
    }

    /// Notes that a worker gets a file which its chunk may never read. Returns true if the run has been given that anyway.
    pub(super) fn offer(&mut self, path: &Path, attributes: Attributes) -> Result<bool, Refusal> {
        if locked(&self.source.given).contains_key(path) {
            return Ok(true);
        }
        let mut offered = locked(&self.source.offered);
        if offered.len() >= FILES {
            return Err(Refusal::TooMany);
        }
        offered.entry(path.to_owned()).or_insert(attributes);
        Ok(false)
    }

    /// Opens a file that the run may read, and returns it with its attributes.
    pub(super) fn open(&mut self, path: &Path) -> Result<(File, Attributes), Refusal> {
        let scope = &self.run.scope;
        let Some((found, access)) =
            self.judge.entry(path).filter(|(_, access)| *access != Access::Hidden)
        else {
            let was_served =
                places::is_plain(path) && self.judge.supposed(path, Form::File).can_read();
            return Err(if was_served { Refusal::Changed } else { Refusal::Withheld });
        };
        if found.form != Form::File {
            return Err(Refusal::Changed);
        } else if !access.can_read() {
            return Err(withheld(open_without_links(path)));
        }
        let file = open_without_links(path).map_err(|error| match error.kind() {
            io::ErrorKind::PermissionDenied => Refusal::Denied,
            io::ErrorKind::NotFound => Refusal::Changed,
            _ => Refusal::Unreadable,
        })?;
        check(&file, found)?;
        if access != Access::System && !scope.is_served(path) && !scope.is_of_essaim(path) {
            let has_settings =
                is_hidden(scope, path) && scope.is_learned(path) && found.len <= SETTINGS_BYTES;
            let start = start_of(
                &file,
                if has_settings { found.len } else { found.len.min(START_BYTES as u64) },
            );
            let start = start.or_else(|error| check(&file, found).and(Err(error)))?;
            if has_secret(path, &start)
                || has_settings && has_secret_setting(&String::from_utf8_lossy(&start))
            {
                return Err(Refusal::Withheld);
            }
        }
        Ok((file, found))
    }
}
