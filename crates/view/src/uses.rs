//! Paths that the detached commands of a project have used when they had to run on their author's machine. The next snapshots
//! have these paths, as far as their runs may read them.

use std::collections::{BTreeSet, HashSet};
use std::path::{Path, PathBuf};

use crate::journal::JournaledRun;
use crate::lessons::Lessons;
use crate::log::Log;
use crate::places;
use crate::scope::{Role, Scope};
use crate::wire::RawPath;

/// Maximum number of the paths that a project learns.
const PATHS: usize = 1 << 17;

/// Used paths of one project.
#[derive(Debug)]
pub(crate) struct UsedPaths {
    log: Log<RawPath>,
    known: BTreeSet<PathBuf>,
}

impl UsedPaths {
    /// Reads the paths of a run's project in a home.
    pub(crate) fn of(home: &Path, run: &JournaledRun) -> UsedPaths {
        let mut log = Lessons::of(home, run.project()).used_paths();
        let known = log.news().into_iter().map(PathBuf::from).collect();
        UsedPaths { log, known }
    }

    /// Adds a path that a command has used. For a missing one, that is the folder in which the command has looked.
    pub(crate) fn add(&mut self, scope: &Scope, path: &Path) {
        if places::is_in(path, &places::LOCAL) || scope.is_secret(path) {
            return;
        }
        let Some(nearest) = path.ancestors().find(|above| above.exists()) else { return };
        if self.known.len() < PATHS && self.known.insert(nearest.to_owned()) {
            // Without the record, a later chunk waits for its author, too.
            let _ = self.log.append(&[nearest.into()]);
        }
    }
}

/// Returns the used paths of a run's project in a home, and lets the run read those among them that essaim has learned to serve.
///
/// The run gets no learned right to write, as a pack copies all that its run may change.
pub fn recall_uses(home: &Path, run: &mut JournaledRun) -> BTreeSet<PathBuf> {
    let used = UsedPaths::of(home, run).known;
    if used.is_empty() || run.scope.narrowed.is_some() {
        return used;
    }
    let trails = Vec::from_iter(used.iter().filter_map(|path| places::Trail::of(path)));
    let steps = trails.iter().flat_map(|trail| trail.passed.iter().chain([&trail.end]));
    let ways: HashSet<&Path> = steps.flat_map(|step| step.ancestors()).collect();
    for (path, role) in Lessons::of(home, run.project()).news() {
        if role != Role::Written && ways.contains(&*path) {
            run.scope.add((path, role));
        }
    }
    used
}
