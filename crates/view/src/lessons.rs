//! Grants beyond a run's survey: the files that a dropped command has really used on this machine, and those to which
//! the user's own links lead. No word of a worker adds anything.

use std::collections::HashSet;
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use essaim_jobs::BlobId;
use essaim_os::file::{Attributes, Form, bytes_of_name, identity_of};
use essaim_os::native::Act;
use essaim_os::place::{self, Kind};
use serde::{Deserialize, Serialize};

use crate::log::Log;
use crate::places::{self, Trail};
use crate::scope::{Access, Grant, Judge, Role, Scope};
use crate::wire::RawPath;

/// Name of the folder with the lessons of all projects.
const FOLDER: &str = "learned";
/// Maximum number of the grants that a project learns.
const GRANTS: usize = 1 << 17;
/// Number of the learned folders in one folder from which all of that is learned.
const SAMPLES: usize = 3;

#[derive(Clone, Debug, Serialize, Deserialize)]
enum Lesson {
    Granted(Grant),
    /// The next chunk of a kind of command is to run here, or has.
    Wanted(BlobId, bool),
}

/// Lessons of one project.
#[derive(Debug)]
pub struct Lessons {
    log: Log<Lesson>,
    wanted: HashSet<BlobId>,
    grants: usize,
}

/// Returns the folder with the lessons for a home. The user's default homes share one.
fn folder(home: &Path) -> PathBuf {
    let shared = place::of(Kind::Data).filter(|root| home.parent() == Some(root));
    shared.as_deref().unwrap_or(home).join(FOLDER)
}

impl Lessons {
    pub fn of(home: &Path, project: &Path) -> Lessons {
        let name = BlobId::of(bytes_of_name(project.as_os_str())).to_string();
        Lessons { log: Log::at(folder(home).join(name)), wanted: HashSet::new(), grants: 0 }
    }

    /// Returns the grants that were added since the last call.
    pub fn news(&mut self) -> Vec<Grant> {
        let mut grants = Vec::new();
        for lesson in self.log.news() {
            match lesson {
                Lesson::Granted(grant) => grants.push(grant),
                Lesson::Wanted(kind, true) => _ = self.wanted.insert(kind),
                Lesson::Wanted(kind, false) => _ = self.wanted.remove(&kind),
            }
        }
        self.grants += grants.len();
        grants
    }

    pub(crate) fn add(&self, grants: Vec<Grant>) {
        if self.grants < GRANTS {
            // Without the record, a later chunk is dropped, too.
            let _ = self.log.append(&Vec::from_iter(grants.into_iter().map(Lesson::Granted)));
        }
    }

    pub(crate) fn is_wanted(&self, kind: BlobId) -> bool {
        self.wanted.contains(&kind)
    }

    /// Notes if the next chunk of a kind of command is to run here.
    pub(crate) fn set_wanted(&self, kind: BlobId, is_wanted: bool) {
        // Without the record, the command fails again, and says why.
        let _ = self.log.append(&[Lesson::Wanted(kind, is_wanted)]);
    }

    /// Returns the list of the paths that the project's snapshots are to have.
    pub(crate) fn used_paths(&self) -> Log<RawPath> {
        Log::at(self.log.path.with_extension("used"))
    }

    /// Deletes all lessons of the project.
    pub fn forget(&self) {
        self.used_paths().remove();
        self.log.remove();
    }
}

/// Links that workers have made, by their inodes and targets. They widen no scope, wherever they are moved.
#[derive(Debug)]
pub(crate) struct ForeignLinks {
    log: Log<(u64, RawPath)>,
    known: HashSet<(u64, RawPath)>,
}

/// True if the target of a link may lie outside the link's folder.
pub(crate) fn may_lead_out(target: &Path) -> bool {
    target.components().any(|part| !matches!(part, Component::Normal(_) | Component::CurDir))
}

fn name_of(link: &Path) -> io::Result<(u64, RawPath)> {
    Ok((identity_of(&link.symlink_metadata()?).number, (&fs::read_link(link)?).into()))
}

impl ForeignLinks {
    pub(crate) fn of(home: &Path) -> ForeignLinks {
        ForeignLinks { log: Log::at(folder(home).join("links")), known: HashSet::new() }
    }

    /// Adds a new link, unless it leads nowhere by itself that its folder does not have.
    pub(crate) fn add(&self, link: &Path) -> io::Result<()> {
        let name = name_of(link)?;
        if may_lead_out(&name.1) { self.log.append(&[name]) } else { Ok(()) }
    }

    /// Follows a path, unless a link on its way is a worker's.
    fn trail(&mut self, path: &Path) -> Option<Trail> {
        let trail = Trail::of(path)?;
        let links = Vec::from_iter(trail.passed.iter().filter_map(|link| name_of(link).ok()));
        if !links.is_empty() {
            self.known.extend(self.log.news());
        }
        links.iter().all(|link| !self.known.contains(link)).then_some(trail)
    }
}

/// True if a folder has more than the data of one command: it is wide, hidden, the system's, or has other projects.
fn is_mixed(scope: &Scope, folder: &Path) -> bool {
    places::is_wide(folder, &scope.home)
        || places::is_fixed(folder)
        || places::is_hidden_in(folder, &scope.home)
        || scope.project().is_some_and(|project| project.starts_with(folder))
}

/// True if a file is hidden, or lies in a hidden entry of the home folder.
pub(crate) fn is_hidden(scope: &Scope, file: &Path) -> bool {
    places::is_hidden_in(file, &scope.home)
        || file.file_name().is_some_and(|name| bytes_of_name(name).starts_with(b"."))
}

/// Returns the grants that a run lacks for the links and folders on a trail.
fn passages(judge: &mut Judge<'_>, trail: &Trail) -> Vec<Grant> {
    let is_lacking = |passed: &&PathBuf| match Attributes::at(passed).map(|found| found.form) {
        _ if judge.scope.is_secret(passed) => false,
        Some(Form::Folder) => judge.folder(passed).is_none(),
        Some(_) => judge.entry(passed).is_none_or(|(_, access)| access == Access::Hidden),
        None => false,
    };
    trail.passed.iter().filter(is_lacking).map(|passed| (passed.into(), Role::Passage)).collect()
}

/// Returns the grants that a run lacks for the place to which a link among its own files leads.
pub(crate) fn of_link(scope: &Scope, foreign: &mut ForeignLinks, link: &Path) -> Vec<Grant> {
    let Some(trail) = foreign.trail(link) else { return Vec::new() };
    let mut judge = Judge::new(scope);
    let end = &trail.end;
    let is_withheld = scope.is_secret(end) || is_mixed(scope, end) && !places::is_fixed(end);
    if is_withheld {
        return Vec::new();
    }
    let mut grants = passages(&mut judge, &trail);
    if !(judge.supposed(end, Form::Folder) == Access::Own
        || places::is_fixed(end)
        || scope.is_software(end) && !scope.is_private(end))
    {
        grants.push((end.into(), Role::Linked));
    }
    grants
}

/// Returns the grants that a run lacks for a use that its command has made of a path on this machine. `made` has the entries of
/// the folders for temporary files that the command has made itself.
pub(crate) fn of_use(
    scope: &Scope,
    foreign: &mut ForeignLinks,
    made: &mut HashSet<PathBuf>,
    path: &Path,
    act: Act,
) -> Vec<Grant> {
    let Some(trail) = foreign.trail(path).filter(|_| !places::is_in(path, &places::LOCAL)) else {
        return Vec::new();
    };
    let mut judge = Judge::new(scope);
    let mut grants = passages(&mut judge, &trail);
    let end = &trail.end;
    let exists = |path: &&Path| path.symlink_metadata().is_ok();
    // A path below a missing folder only shows that this is missing.
    let Some(nearest) = end.ancestors().find(exists) else { return grants };
    let form = Attributes::at(nearest).map(|found| found.form);
    let is_new = end.parent() == Some(nearest);
    let changes = matches!(act, Act::Change | Act::Write);
    let writes = changes && nearest == end || is_new && (changes || act == Act::Create);
    let temporary = places::temporary_entry(end);
    if writes && is_new && temporary == Some(end) {
        made.insert(end.clone());
    }
    if scope.is_secret(end)
        || scope.is_idle_probe(end)
        || form.is_none()
        || temporary.is_some_and(|entry| made.contains(entry))
    {
        return grants;
    }
    let with_folder = |file: &Path| match file.parent() {
        Some(folder) if !is_mixed(scope, folder) && !is_hidden(scope, file) => {
            RawPath::from(folder)
        }
        _ => file.into(),
    };
    if writes && !places::is_fixed(end) && !scope.is_routine_write(end) {
        let is_open = !(end.is_dir() && is_mixed(scope, end));
        if is_open && judge.supposed(end, Form::Folder) != Access::Own {
            grants.push((if end.is_dir() { end.into() } else { with_folder(end) }, Role::Written));
            return grants;
        }
    }
    let access = judge.entry(nearest).map_or(Access::Hidden, |(_, access)| access);
    grants.extend(match form {
        _ if access.can_read() => None,
        Some(Form::Folder) if act == Act::List && !is_mixed(scope, nearest) => {
            Some((nearest.into(), Role::Private))
        }
        Some(Form::Folder) if act == Act::List && !places::is_wide(nearest, &scope.home) => {
            (access != Access::Listed).then(|| (nearest.into(), Role::Listed))
        }
        Some(Form::Folder) => {
            judge.folder(nearest).is_none().then(|| (nearest.into(), Role::Passage))
        }
        _ => Some((with_folder(nearest), Role::Private)),
    });
    let read = grants.last().filter(|(path, role)| *role == Role::Private && path.is_dir());
    grants.extend(
        read.and_then(|(folder, _)| collection(scope, folder)).map(|all| (all, Role::Private)),
    );
    grants
}

/// Returns the nearest folder above a new one in several of whose folders commands have read, as with one for each sample.
fn collection(scope: &Scope, new: &Path) -> Option<RawPath> {
    let has_several = |above: &&Path| {
        let read = scope
            .private()
            .chain([new])
            .filter_map(|path| path.strip_prefix(above).ok()?.iter().next());
        read.collect::<HashSet<_>>().len() >= SAMPLES
    };
    new.ancestors()
        .skip(1)
        .take_while(|above| !is_mixed(scope, above))
        .find(has_several)
        .map(Into::into)
}
