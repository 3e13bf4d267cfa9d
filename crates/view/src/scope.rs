//! Scope of a run: the files that it may see, read and change. This is the author's guard against its workers.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::ops::Bound;
use std::path::{Path, PathBuf};

use essaim_os::file::{Attributes, Form, bytes_of_name, name_of_bytes};
use serde::{Deserialize, Serialize};

use crate::places::{self, is_plain};
use crate::secrets::{is_secret_file, is_secret_folder};
use crate::wire::RawPath;

/// Reason why a path matters to a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Role {
    /// The path is the project. The run may read and change it.
    Project,
    /// The command names the path. The same holds for it, and for the files beside it with the same stem.
    Named,
    /// The option `--serve` names the path. The same holds for it, even if it looks like a secret.
    Served,
    /// The run may read the path.
    Software,
    /// The path is a link or a folder on the way to another one.
    Passage,
    /// The path has keys of essaim.
    Secret,
    /// The run may read the path, which is no software. So no host keeps it afterwards.
    Private,
    /// A link among the run's own files leads to the path. The run may read and change it.
    Linked,
    /// A command has changed the path on this machine. The same holds for it.
    Written,
    /// A command has listed the folder on this machine. The run sees the names and attributes in it.
    Listed,
}

/// Path without links, and its role.
pub type Grant = (RawPath, Role);

/// Right of a run to an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The run may read and change the entry.
    Own,
    /// The run may read the entry.
    Software,
    /// The run may read the entry, because every user can.
    System,
    /// The run sees all entries of a folder, and reads only those to which it has a right of their own.
    Listed,
    /// The run sees of a folder only the entries that lead to others.
    Passage,
    /// The run sees the attributes of the entry, and cannot read it.
    Closed,
    /// The run does not learn that the entry exists.
    Hidden,
}

impl Access {
    /// True if the run may read a file, or the files in a folder.
    pub fn can_read(self) -> bool {
        matches!(self, Access::Own | Access::Software | Access::System)
    }

    /// True if the run may learn that the entry exists.
    pub fn is_shown(self) -> bool {
        self != Access::Hidden
    }

    /// True if the run may see all names in a folder.
    pub fn can_list(self) -> bool {
        self.can_read() || self == Access::Listed
    }
}

/// Files that a run may see.
#[derive(Debug, Default)]
pub struct Scope {
    /// Home folder of the user, without links.
    pub home: PathBuf,
    project: Option<PathBuf>,
    /// Working folder of a run that is denied its project.
    pub(crate) narrowed: Option<PathBuf>,
    named: HashSet<PathBuf>,
    served: HashSet<PathBuf>,
    software: HashSet<PathBuf>,
    /// Those among the paths of `software` that are private.
    private: HashSet<PathBuf>,
    secrets: HashSet<PathBuf>,
    /// Paths that are linked or written.
    written: HashSet<PathBuf>,
    listed: HashSet<PathBuf>,
    /// Paths up to the first dot in the names of the named ones.
    stems: HashSet<PathBuf>,
    /// All paths to which a way must lead.
    goals: BTreeSet<PathBuf>,
}

/// Returns a path up to the first dot in its name, unless the name begins with one.
fn stem(path: &Path) -> Option<PathBuf> {
    let stem = bytes_of_name(path.file_name()?).split(|byte| *byte == b'.').next()?;
    (!stem.is_empty()).then(|| path.with_file_name(name_of_bytes(stem)))
}

impl Scope {
    /// Creates a scope with nothing but the system's files.
    pub fn new(home: PathBuf) -> Scope {
        let ways = places::system().chain(
            places::TEMPORARY.into_iter().chain(["/var/run", "/run/systemd"]).map(Path::new),
        );
        let goals = ways.map(Path::to_owned).chain([home.join(".cache")]).collect();
        Scope { home, goals, ..Scope::default() }
    }

    pub fn add(&mut self, (path, role): Grant) {
        let path = PathBuf::from(path);
        if role != Role::Secret {
            self.goals.insert(path.clone());
        }
        match role {
            Role::Project => self.project = Some(path),
            Role::Named => {
                self.stems.extend(stem(&path));
                self.named.insert(path);
            }
            Role::Served => _ = self.served.insert(path),
            Role::Software => _ = self.software.insert(path),
            Role::Private => {
                self.private.insert(path.clone());
                self.software.insert(path);
            }
            Role::Secret => _ = self.secrets.insert(path),
            Role::Linked | Role::Written => _ = self.written.insert(path),
            Role::Listed => _ = self.listed.insert(path),
            Role::Passage => {}
        }
    }

    /// Returns the paths that the grants and the system name.
    pub fn goals(&self) -> impl Iterator<Item = &Path> {
        self.goals.iter().map(PathBuf::as_path)
    }

    /// Returns the folders in which the run gets the files beside a named one.
    pub fn folders_with_stems(&self) -> BTreeSet<&Path> {
        self.stems.iter().filter_map(|stem| stem.parent()).collect()
    }

    pub fn project(&self) -> Option<&Path> {
        self.project.as_deref()
    }

    /// Returns the folders with software that is none of the system's, and is not private.
    pub fn software(&self) -> impl Iterator<Item = &Path> {
        self.software.difference(&self.private).map(PathBuf::as_path)
    }

    /// True if a path is a secret by its name, or lies in one.
    pub fn is_secret(&self, path: &Path) -> bool {
        path.file_name().is_some_and(is_secret_file) && !path.is_dir()
            || path.iter().any(is_secret_folder)
            || self.is_of_essaim(path)
    }

    /// True if a path is in one of essaim's own folders. A run reaches only what its client has put there for it.
    pub fn is_of_essaim(&self, path: &Path) -> bool {
        path.ancestors().any(|above| self.secrets.contains(above))
    }

    /// True if something at or below a path is guarded by its place, which it would lose or gain if the path were renamed.
    pub fn guards_below(&self, path: &Path) -> bool {
        let of_git = self.project().or(self.narrowed.as_deref()).map(|top| top.join(".git"));
        of_git.iter().chain(&self.secrets).any(|guarded| guarded.starts_with(path))
    }

    /// Returns the folder in which the run works.
    fn workplace(&self) -> &Path {
        self.project().or(self.narrowed.as_deref()).unwrap_or(&self.home)
    }

    /// Works as [`places::is_idle_probe`] does.
    pub fn is_idle_probe(&self, path: &Path) -> bool {
        places::is_idle_probe(path, &self.home, self.workplace())
    }

    /// Works as [`places::is_routine_write`] does.
    pub fn is_routine_write(&self, path: &Path) -> bool {
        places::is_routine_write(path, &self.home, self.workplace())
    }

    /// True if a path is in the project.
    pub fn is_in_project(&self, path: &Path) -> bool {
        self.project.as_ref().is_some_and(|project| path.starts_with(project))
    }

    /// True if a path is in a folder with software, even one in the project.
    pub fn is_software(&self, path: &Path) -> bool {
        path.ancestors().any(|folder| self.software.contains(folder))
    }

    /// True if a path is in a [private](Role::Private) one, and in no software below that, such as a venv beside a script.
    pub fn is_private(&self, path: &Path) -> bool {
        let nearest = path.ancestors().find(|above| self.software.contains(*above));
        nearest.is_some_and(|folder| self.private.contains(folder))
    }

    /// Returns the [private](Role::Private) paths.
    pub fn private(&self) -> impl Iterator<Item = &Path> {
        self.private.iter().map(PathBuf::as_path)
    }

    /// True if only a lesson or a link lets the run have a path, and no word of the user's.
    pub fn is_learned(&self, path: &Path) -> bool {
        !self.is_in_project(path)
            && (self.is_private(path) || path.ancestors().any(|above| self.written.contains(above)))
    }

    /// True if the option `--serve` names this very path.
    pub fn is_served(&self, path: &Path) -> bool {
        self.served.contains(path)
    }

    /// True if a path decides which commands git runs in the project, so that no run may change it.
    fn controls_git(&self, path: &Path) -> bool {
        let top = self.project().or(self.narrowed.as_deref());
        let inner = top.and_then(|top| path.strip_prefix(top).ok());
        inner.is_some_and(|inner| places::is_in(inner, &[".git/config", ".git/hooks"]))
    }

    fn leads_to_goal(&self, path: &Path) -> bool {
        let mut later = self.goals.range::<Path, _>((Bound::Included(path), Bound::Unbounded));
        later.next().is_some_and(|goal| goal.starts_with(path))
    }

    /// Returns the right to an entry with some attributes, in a folder with the right `above`.
    pub fn access(&self, path: &Path, form: Form, mode: u16, above: Access) -> Access {
        let name = path.file_name().unwrap_or_default();
        let starts_anew = path == self.home
            || path.parent() == Some(&self.home) && places::is_hidden_in(path, &self.home);
        let above = if starts_anew { Access::Passage } else { above };
        let has_secret_name = match form {
            Form::Folder => is_secret_folder(name),
            _ => is_secret_file(name) || is_secret_folder(name),
        };
        // The system's software has files such as `token`.
        let is_secret = self.secrets.contains(path) || has_secret_name && above != Access::System;
        let is_named = || {
            self.named.contains(path)
                || self.written.contains(path)
                || !starts_anew && stem(path).is_some_and(|stem| self.stems.contains(&stem))
        };
        let is_public =
            if form == Form::Folder { mode & 0o005 == 0o005 } else { mode & 0o004 != 0 };
        let is_system = above == Access::System
            || places::system().any(|folder| folder.as_os_str() == path.as_os_str());
        if self.served.contains(path) {
            Access::Own
        } else if is_secret {
            self.without_right(path, form, above)
        } else if above == Access::Own || self.project.as_deref() == Some(path) || is_named() {
            Access::Own
        } else if above == Access::Software || self.software.contains(path) {
            Access::Software
        } else if is_system && is_public {
            Access::System
        } else if form == Form::Folder && self.listed.contains(path) {
            Access::Listed
        } else {
            self.without_right(path, form, above)
        }
    }

    fn without_right(&self, path: &Path, form: Form, above: Access) -> Access {
        if form != Form::File && self.leads_to_goal(path) {
            Access::Passage
        } else if above.can_list() {
            Access::Closed
        } else {
            Access::Hidden
        }
    }
}

/// Judge of the paths in one question or list of changes. It looks at each folder on their ways once.
#[derive(Debug)]
pub struct Judge<'a> {
    pub scope: &'a Scope,
    /// Rights to the folders that a run can enter. Other folders have `None`.
    folders: HashMap<PathBuf, Option<Access>>,
}

impl Judge<'_> {
    pub fn new(scope: &Scope) -> Judge<'_> {
        Judge { scope, folders: HashMap::new() }
    }

    /// Returns the right to a folder, if it exists, no link leads to it, and the run can enter it.
    pub fn folder(&mut self, path: &Path) -> Option<Access> {
        if let Some(known) = self.folders.get(path) {
            return *known;
        }
        let entry = self.entry(path).filter(|(found, _)| found.form == Form::Folder);
        let access = entry
            .map(|(_, access)| access)
            .filter(|access| access.can_list() || *access == Access::Passage);
        self.folders.insert(path.to_owned(), access);
        access
    }

    /// Returns the attributes of an entry and the right to it, if the run can enter its folder.
    pub fn entry(&mut self, path: &Path) -> Option<(Attributes, Access)> {
        if !is_plain(path) || places::is_in(path, &places::LOCAL) {
            return None;
        }
        let Some(folder) = path.parent() else {
            return Some((Attributes::at(path)?, Access::Passage));
        };
        let above = self.folder(folder)?;
        let found = Attributes::at(path)?;
        Some((found, self.scope.access(path, found.form, found.mode, above)))
    }

    /// Returns the right that the run would have to an entry of some form, whatever is at its path and above it now.
    pub fn supposed(&self, path: &Path, form: Form) -> Access {
        match path.parent().map(|folder| self.supposed(folder, Form::Folder)) {
            None => Access::Passage,
            Some(Access::Closed | Access::Hidden) => Access::Hidden,
            Some(above) => self.scope.access(path, form, 0o777, above),
        }
    }

    /// True if the run may create, replace or remove an entry of some form.
    pub fn may_change(&self, path: &Path, form: Form) -> bool {
        is_plain(path) && self.supposed(path, form) == Access::Own && !self.scope.controls_git(path)
    }

    /// Returns the outermost entry that is missing on the way to a path, if a run that is denied its project may make it. Such a
    /// run adds to its working folder, as that replaces nothing and shows nothing.
    pub fn addition<'p>(&self, path: &'p Path) -> Option<&'p Path> {
        let Scope { narrowed, home, secrets, .. } = self.scope;
        let entry =
            path.ancestors().take_while(|above| above.symlink_metadata().is_err()).last()?;
        let folder = entry.parent()?;
        let is_open = folder.starts_with(narrowed.as_ref()?)
            && folder.symlink_metadata().is_ok_and(|about| about.is_dir())
            && self.supposed(folder, Form::Folder) == Access::Passage;
        let is_guarded = places::is_hidden_in(entry, home)
            || places::is_fixed(entry)
            || entry.ends_with(".git")
            || self.scope.controls_git(path)
            || secrets.iter().any(|secret| secret.starts_with(entry) || entry.starts_with(secret));
        (is_open && !is_guarded).then_some(entry)
    }

    /// True if the run may create a file where there is none. Its name may be that of a secret, as the run knows its content.
    pub fn may_create(&self, path: &Path) -> bool {
        let is_in_own = path.parent().is_some_and(|folder| self.may_change(folder, Form::Folder));
        let is_guarded = places::is_hidden_in(path, &self.scope.home)
            || self.scope.controls_git(path)
            || self.scope.secrets.contains(path);
        self.may_change(path, Form::File) || is_plain(path) && is_in_own && !is_guarded
    }
}
