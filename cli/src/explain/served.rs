//! Paths that other machines get for the commands of the project around the working folder, and why.

use std::collections::BTreeSet;
use std::path::PathBuf;

use essaim_jobs::printable_line;
use essaim_view::lessons::Lessons;
use essaim_view::scope::Role;
use essaim_view::survey::project_here;
use serde_json::json;

use crate::console::{Console, print, print_text};
use crate::fail::Fail;
use crate::format::count;
use crate::node::NodeOptions;

/// Maximum number of the paths that the text for people names.
const NAMED: usize = 100;

/// Project, with what essaim has learned for it.
pub struct Served {
    project: PathBuf,
    lessons: Vec<Lessons>,
    /// Learned paths, each with its reason.
    paths: BTreeSet<(PathBuf, &'static str)>,
}

fn reason(role: Role) -> Option<&'static str> {
    match role {
        Role::Passage | Role::Secret => None,
        Role::Written => Some("a command has written there; hosts may read and write"),
        Role::Listed => Some("a command has listed it; hosts see the names in it"),
        Role::Software => Some("a command has used this software; hosts may read"),
        _ => Some("a command has read there; hosts may read"),
    }
}

impl Served {
    /// Reads the lessons in the user's homes.
    pub fn here(options: &NodeOptions) -> Result<Served, Fail> {
        let project = project_here();
        let mut lessons =
            Vec::from_iter(options.homes()?.iter().map(|home| Lessons::of(home, &project)));
        let grants = lessons.iter_mut().flat_map(Lessons::news);
        let paths = grants.filter_map(|(path, role)| Some((path.into(), reason(role)?))).collect();
        Ok(Served { project, lessons, paths })
    }

    /// True if essaim has learned nothing.
    pub fn is_empty(&self) -> bool {
        self.paths.is_empty()
    }

    /// Prints the paths.
    pub fn print(&self, console: Console) -> Result<(), Fail> {
        let project = self.project.to_string_lossy();
        if console.is_json() {
            let paths = self
                .paths
                .iter()
                .map(|(path, reason)| json!({ "path": path.to_string_lossy(), "reason": reason }));
            return print(
                json!({ "cause": "served", "project": project, "paths": Vec::from_iter(paths) }),
            );
        }
        let line = |(path, reason): &(PathBuf, _)| {
            format!("\n  {}: {reason}", printable_line(&path.to_string_lossy()))
        };
        let mut lines: String = self.paths.iter().take(NAMED).map(line).collect();
        if self.paths.len() > NAMED {
            lines += &format!(
                "\n  and {} more; `essaim explain --json` lists all",
                self.paths.len() - NAMED
            );
        }
        print_text(format!(
            "the hosts of the commands in {} get that folder, what a line names, what the folder's links lead to, and the software; \
             from runs here, essaim has learned more:{lines}\n  hint: `essaim clean --forget` forgets that",
            printable_line(&project)
        ))
    }

    /// Deletes the lessons, unless the run `is_dry`, and says so.
    pub fn forget(&self, console: Console, is_dry: bool) -> Result<(), Fail> {
        if !is_dry {
            self.lessons.iter().for_each(Lessons::forget);
        }
        let project = self.project.to_string_lossy();
        if console.is_json() {
            return print(json!({ "project": project, "forgotten": self.paths.len() }));
        }
        let verb = if is_dry { "would forget" } else { "has forgotten" };
        print_text(format!(
            "essaim {verb} {} for {}",
            count(self.paths.len() as u64, "learned path"),
            printable_line(&project)
        ))
    }
}
