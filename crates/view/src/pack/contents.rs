//! Choice of the entries of a pack, on the author's machine.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use essaim_jobs::bounds;
use essaim_os::file::{Attributes, Form, open_without_links};

use super::software::Needed;
use super::{Gap, Packed, hash_of_name};
use crate::journal::JournaledRun;
use crate::scope::{Access, Judge};
use crate::secrets::{START_BYTES, has_secret};
use crate::source::{is_installed, terms_of};
use crate::survey::Survey;
use crate::wire::{ENTRIES, Setting, Terms};

/// Part of an entry that travels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freight {
    /// Only the attributes travel.
    Nothing,
    /// The entry is one of the user's files.
    Data,
    /// The entry is a file of software, which other jobs are likely to have, too.
    Software,
}

/// Entries that are to be packed.
#[derive(Debug, Default)]
pub struct Contents {
    pub(super) setting: Setting,
    pub(super) terms: Terms,
    pub(super) entries: BTreeMap<PathBuf, (Packed, Freight)>,
    pub(super) gaps: BTreeMap<PathBuf, Gap>,
    /// Folders of which all entries are among the `entries`.
    listed: BTreeSet<PathBuf>,
    /// Files and folders that are left out, because they look like secrets or cannot be read.
    pub withheld: Vec<PathBuf>,
    /// Scripts of the user's that the commands name.
    pub scripts: Vec<PathBuf>,
}

fn paths_in(folder: &Path) -> io::Result<Vec<PathBuf>> {
    fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect()
}

impl Contents {
    /// Lists all that a run may change, except for git's repositories .
    pub fn of(run: &JournaledRun) -> io::Result<Contents> {
        let mut contents = Contents { setting: run.setting.clone(), ..Contents::default() };
        let mut judge = Judge::new(&run.scope);
        let mut goals: Vec<PathBuf> = run.scope.goals().map(Path::to_owned).collect();
        for folder in run.scope.folders_with_stems() {
            let is_own = |path: &PathBuf| matches!(judge.entry(path), Some((_, Access::Own)));
            goals.extend(paths_in(folder).unwrap_or_default().into_iter().filter(is_own));
        }
        let mut ways = goals.clone();
        ways.retain(|path| judge.supposed(path, Form::Folder) == Access::Own);
        let mut left = Vec::from_iter(goals.into_iter().map(|path| (path, Freight::Data)));
        while let Some((path, freight)) = left.pop() {
            let Some((mut found, access)) = judge.entry(&path) else { continue };
            if contents.entries.contains_key(&path) {
                continue;
            }
            let is_folder = found.form == Form::Folder;
            let stays_here = path.ends_with(".git") && !run.scope.is_served(&path);
            let mut sent = Freight::Nothing;
            match (access, found.form) {
                (Access::Own, Form::Link) => {}
                (Access::Own, _) if stays_here => {}
                (Access::Own, Form::Folder) => match paths_in(&path) {
                    Ok(inner) => {
                        let freight = if is_installed(&path) { Freight::Software } else { freight };
                        left.extend(inner.into_iter().map(|path| (path, freight)));
                        contents.listed.insert(path.clone());
                    }
                    Err(_) => contents.withheld.push(path.clone()),
                },
                (Access::Own, _) if is_harmless(&path, run.scope.is_served(&path)) => {
                    sent = freight;
                }
                (Access::Own, _) if freight == Freight::Software => {}
                (Access::Own, _) => contents.withheld.push(path.clone()),
                (Access::Passage, _) => {}
                (Access::Closed, _) if run.scope.is_in_project(&path) => {
                    contents.withheld.push(path.clone());
                }
                _ => continue,
            }
            if is_folder && access == Access::Passage {
                found.len = 0;
            } else if is_folder {
                found.len = found.len.max(1);
                if !contents.listed.contains(&path) {
                    contents.gaps.insert(path.clone(), Gap::Unknown);
                }
            }
            if !run.scope.is_in_project(&path) {
                ways.push(path.clone());
            }
            contents.add(path, found, sent)?;
        }
        for folder in ways.iter().flat_map(|path| path.ancestors().skip(1)) {
            if let Some(found) = Attributes::at(folder).filter(|found| found.form == Form::Folder) {
                contents.add(
                    folder.to_owned(),
                    Attributes { len: 0, ..found },
                    Freight::Nothing,
                )?;
            }
        }
        contents.withheld.sort_unstable();
        Ok(contents)
    }

    /// Adds an entry, unless there is one at its path.
    fn add(&mut self, path: PathBuf, attributes: Attributes, freight: Freight) -> io::Result<()> {
        if self.entries.len() >= ENTRIES - bounds::DATA_FILES {
            return Err(io::Error::other("there are more than a million files"));
        }
        let mut target = None;
        if attributes.form == Form::Link {
            // The link may have been removed meanwhile.
            let Ok(found) = fs::read_link(&path) else { return Ok(()) };
            target = Some((&found).into());
        }
        self.entries.entry(path).or_insert((Packed { attributes, target }, freight));
        Ok(())
    }

    /// Adds the software that the commands of a run are likely to need, and notes what else exists beside it. The pack is then
    /// a snapshot of the view. `lines` are further words of the commands, beside those of the `survey`, and `used` are the
    /// paths of [`recall_uses`](crate::uses::recall_uses).
    pub fn add_software(
        &mut self,
        run: &JournaledRun,
        survey: &Survey,
        lines: &[&str],
        used: &BTreeSet<PathBuf>,
    ) -> io::Result<()> {
        let own = self.sent(Freight::Data).chain(self.sent(Freight::Software));
        let needed = Needed::of(run, survey, lines, used, own);
        let mut judge = Judge::new(&run.scope);
        for path in needed.files {
            let Some((found, access)) = judge.entry(&path) else { continue };
            let freight = match access {
                Access::Software if run.scope.is_private(&path) => Freight::Data,
                Access::Software | Access::System => Freight::Software,
                _ => continue,
            };
            if found.form == Form::File && is_harmless(&path, access == Access::System) {
                self.add(path, found, freight)?;
            }
        }
        for folder in &needed.folders {
            self.add_folder(folder, &mut judge)?;
        }
        let is_folder = |entry: &Packed| entry.attributes.form == Form::Folder;
        for (folder, _) in self.entries.iter().filter(|(_, (entry, _))| is_folder(entry)) {
            if self.listed.contains(folder) {
                continue;
            }
            let is_passage = judge.folder(folder) == Some(Access::Passage);
            let inner = if is_passage { paths_in(folder).ok() } else { None };
            let Some(mut lacking) = inner else {
                self.gaps.insert(folder.clone(), Gap::Unknown);
                continue;
            };
            lacking
                .retain(|path| !self.entries.contains_key(path) && !run.scope.is_idle_probe(path));
            let names = lacking.iter().filter_map(|path| path.file_name());
            let hashes = BTreeSet::from_iter(names.map(hash_of_name));
            if !hashes.is_empty() {
                self.gaps.insert(folder.clone(), Gap::Names(hashes.into_iter().collect()));
            }
        }
        self.scripts = needed.scripts;
        self.terms = terms_of(run);
        Ok(())
    }

    /// Adds a folder of which the run needs something, with the attributes of the entries that it may see there.
    fn add_folder(&mut self, folder: &Path, judge: &mut Judge<'_>) -> io::Result<()> {
        let Some((found, access)) = judge.entry(folder) else { return Ok(()) };
        if found.form != Form::Folder || !access.is_shown() || access == Access::Own {
            return Ok(());
        }
        self.add(folder.to_owned(), found, Freight::Nothing)?;
        let Ok(inner) = paths_in(folder) else { return Ok(()) };
        for path in inner {
            if let Some((found, _)) = judge.entry(&path).filter(|(_, access)| access.is_shown()) {
                self.add(path, found, Freight::Nothing)?;
            }
        }
        if access.can_list() {
            self.listed.insert(folder.to_owned());
        }
        Ok(())
    }

    /// Returns the files of a kind whose contents travel.
    pub(super) fn sent(&self, kind: Freight) -> impl Iterator<Item = (&Path, Attributes)> {
        let all = self.entries.iter().filter(move |(_, (_, freight))| *freight == kind);
        all.map(|(path, (entry, _))| (path.as_path(), entry.attributes))
    }

    /// Returns the number of the user's files, and the sum of their lengths.
    pub fn size(&self) -> (u64, u64) {
        self.sent(Freight::Data)
            .fold((0, 0), |(count, bytes), (_, found)| (count + 1, bytes + found.len))
    }

    /// Returns the sum of the lengths of the software.
    pub fn software_bytes(&self) -> u64 {
        self.sent(Freight::Software).map(|(_, found)| found.len).sum()
    }
}

/// True if a file can be read, and has no secret, unless it `is_served` in any case.
fn is_harmless(path: &Path, is_served: bool) -> bool {
    let Ok(file) = open_without_links(path) else { return false };
    let mut start = Vec::new();
    is_served
        || file.take(START_BYTES as u64).read_to_end(&mut start).is_ok()
            && !has_secret(path, &start)
}
