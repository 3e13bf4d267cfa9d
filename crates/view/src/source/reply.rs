//! Work on one question of a worker.

use std::fs::{self, File, Metadata};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use essaim_jobs::BlobRef;
use essaim_os::file::{AtOffset, Attributes, Form, Inode, has_reliable_times, open_without_links};

use super::{Source, Version};
use crate::journal::JournaledRun;
use crate::lessons::{is_hidden, may_lead_out};
use crate::scope::{Access, Judge};
use crate::secrets::{SETTINGS_BYTES, START_BYTES, has_secret, has_secret_setting};
use crate::wire::{
    Content, ENTRIES, Fact, FolderEntry, Ground, INLINE_BYTES, RawPath, Refusal, Use,
};
use crate::{locked, places};

/// Maximum number of the files that one run reads.
const FILES: usize = 1 << 20;
/// Maximum number of the entries of a folder whose listing comes with the answer about one of them.
const SMALL_FOLDER: usize = 64;
/// Maximum length of a file of the software that comes with a neighbour, and of all of them, in bytes.
const SMALL_FILE_BYTES: u64 = 4 << 10;
const SMALL_FILES_BYTES: u64 = 32 << 10;

/// Time after which a further change of a file gives it another time.
const TICK: Duration = Duration::from_millis(10);

/// State of the work.
pub(super) struct Reply<'a> {
    source: &'a Source,
    run: &'a JournaledRun,
    judge: Judge<'a>,
    pub(super) facts: Vec<Fact>,
    /// Files and links that the run has not been given before.
    pub(super) given: Vec<Version>,
    /// Links among the run's own files that may lead out of them.
    pub(super) links: Vec<PathBuf>,
}

/// True if a folder has an environment that a tool has installed.
pub(super) fn is_installed(folder: &Path) -> bool {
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
fn start_of(file: &File, len: u64) -> Result<Bytes, Refusal> {
    let mut bytes = vec![0; len as usize];
    file.read_exact_at(&mut bytes, 0).map_err(|_| Refusal::Unreadable)?;
    Ok(bytes.into())
}

/// Checks that an open file has some attributes.
fn check(file: &File, attributes: Attributes) -> Result<(), Refusal> {
    let now = file.metadata().ok().and_then(|about| Attributes::of(&about));
    if now == Some(attributes) { Ok(()) } else { Err(Refusal::Changed) }
}

impl<'a> Reply<'a> {
    pub(super) fn new(source: &'a Source, run: &'a JournaledRun) -> Reply<'a> {
        let judge = Judge::new(&run.scope);
        Reply { source, run, judge, facts: Vec::new(), given: Vec::new(), links: Vec::new() }
    }

    /// True if a path is none of the user's data, so that other runs are likely to need the same.
    fn is_common(&self, path: &Path) -> bool {
        let is_temporary =
            path.parent().is_some_and(|folder| places::TEMPORARY.map(Path::new).contains(&folder));
        let scope = &self.run.scope;
        !scope.is_private(path)
            && (scope.is_software(path)
                || !is_temporary && self.judge.supposed(path, Form::File) != Access::Own)
    }

    /// True if a host may keep a [common](Self::is_common) file after the run. A variable such as `PYTHONPATH` can make the whole
    /// project count as software, so among the user's own files, only those of an installed environment may stay.
    fn may_stay(&self, file: &Path) -> bool {
        let is_apart = |folder: &&Path| !self.run.setting.folder.starts_with(folder);
        self.judge.supposed(file, Form::File) != Access::Own
            || file.ancestors().skip(1).take_while(is_apart).any(is_installed)
    }

    /// Adds the setting and the terms of the run.
    pub(super) fn add_ground(&mut self) {
        let Ground { setting, terms } = self.source.ground(self.run);
        self.facts.extend([Fact::Setting(setting.into()), Fact::Terms(terms.into())]);
    }

    /// Adds the software that earlier runs of the same kind have used.
    pub(super) fn add_ahead(&mut self) {
        for (path, how) in self.source.memory.trace(&self.source.home, self.run.kind).iter() {
            if self.is_common(path) {
                self.add_unasked(path, *how);
            }
        }
    }

    /// Adds the facts for a use of a path, if it is served. Otherwise the worker has to ask.
    pub(super) fn add_unasked(&mut self, path: &Path, how: Use) {
        match how {
            Use::Look => _ = self.add_entry(path),
            Use::List => _ = self.list(path, 16 * SMALL_FOLDER),
            Use::Read => {
                // A name is known only of a file whose content has been checked for keys.
                if let Some((found, access)) = self.judge.entry(path)
                    && let Some(name) = self.source.memory.name(path, found)
                    && access.can_read()
                    && self.give(path, found).is_ok()
                {
                    self.facts.push(Fact::Content(path.into(), found, Content::Blob(name)));
                }
            }
        }
    }

    pub(super) fn remember(&self, trace: &[(RawPath, Use)]) {
        let common =
            trace.iter().filter(|(path, _)| places::is_plain(path) && self.is_common(path));
        self.source.memory.set_trace(&self.source.home, self.run.kind, common.cloned().collect());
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
        if above.is_some() && !self.is_common(path) {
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

    pub(super) fn look(&mut self, path: &Path) -> Result<(), Refusal> {
        let above = self.add_entry(path)?;
        // The user's own folders change, and a run rarely needs much of them.
        if let Some(folder) = path.parent().filter(|folder| self.is_common(folder))
            && above.is_some_and(Access::can_read)
        {
            // Without the listing, the worker asks for each name.
            let _ = self.list(folder, SMALL_FOLDER);
        }
        Ok(())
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

    /// Adds the small files beside a small file of the software. Each would cost a round trip.
    pub(super) fn add_neighbours(&mut self, file: &Path, attributes: Attributes) {
        let is_small = |found: &Attributes| {
            found.form == Form::File && (1..=SMALL_FILE_BYTES).contains(&found.len)
        };
        let Some(folder) =
            file.parent().filter(|folder| is_small(&attributes) && self.is_common(folder))
        else {
            return;
        };
        let all: Vec<_> =
            fs::read_dir(folder).into_iter().flatten().flatten().take(SMALL_FOLDER + 1).collect();
        let small = all.iter().filter_map(|one| {
            Some((one.path(), Attributes::of(&one.metadata().ok()?).filter(is_small)?))
        });
        let small: Vec<_> = small.filter(|(path, _)| path != file).collect();
        if all.len() <= SMALL_FOLDER
            && small.iter().map(|(_, found)| found.len).sum::<u64>() <= SMALL_FILES_BYTES
        {
            small.iter().for_each(|(path, found)| _ = self.read(path, *found));
        }
    }

    /// Notes that the run gets a file. Its first version stays noted.
    fn give(&mut self, path: &Path, attributes: Attributes) -> Result<(), Refusal> {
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
        if access != Access::System && !scope.is_served(path) {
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

    pub(super) fn read(&mut self, path: &Path, attributes: Attributes) -> Result<(), Refusal> {
        let Source { memory, lender, .. } = self.source;
        let (file, found) = self.open(path)?;
        let file = Arc::new(file);
        if found != attributes {
            return Err(Refusal::Changed);
        } else if let Ok(age) = SystemTime::from(found.changed).elapsed() {
            std::thread::sleep(TICK.saturating_sub(age));
        }
        let began = SystemTime::now();
        let named = if attributes.len <= INLINE_BYTES as u64 {
            start_of(&file, attributes.len)
                .map(|bytes| (BlobRef::of(&bytes), Content::Inline(bytes)))
        } else {
            let name = memory
                .name(path, attributes)
                .map_or_else(|| lender.name(&file, attributes.len), Ok);
            name.map(|name| (name, Content::Blob(name))).map_err(|_| Refusal::Unreadable)
        };
        check(&file, attributes)?;
        let (name, content) = named?;
        self.give(path, attributes)?;
        // A program can change the user's data through a mapping, which changes no time at once.
        if self.is_common(path) && !self.run.scope.is_served(path) && has_reliable_times(&file) {
            memory.add_name(path, attributes, name, began);
            if self.may_stay(path) {
                self.facts.push(Fact::Software(path.into()));
            }
        }
        if matches!(content, Content::Blob(_)) {
            lender.lend(name, file);
        }
        self.facts.push(Fact::Content(path.into(), attributes, content));
        Ok(())
    }
}
