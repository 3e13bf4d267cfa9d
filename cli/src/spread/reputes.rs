//! Memory of the programs of a project's builds. It lies in the user's cache, and is only a hint.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_base::machine::cache_place;
use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::{BlobId, encode};
use essaim_view::survey::project_here;
use serde::{Deserialize, Serialize};

/// Name of the folder with one file per project, in the user's cache.
const FOLDER: &str = "spread";
/// Time in its own code from which a program is worth sending. Copying files does not count, as it would cost more elsewhere.
pub const SLOW: Duration = Duration::from_millis(150);
/// Number of the programs above which only those of the latest build are kept.
const PROGRAMS: usize = 10_000;

/// Conclusion from the runs of a program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Repute {
    Short,
    /// A run is slow, but none has ended yet.
    Unfinished,
    Slow,
    /// The program has started others that are worth sending themselves.
    Driver,
    /// The program has worked together with other processes, by a socket or a signal, or has left one behind.
    Entangled,
}

/// Reputes of programs, by their keys.
#[derive(Default)]
pub struct Reputes {
    file: Option<PathBuf>,
    all: HashMap<String, Repute>,
    /// Keys of the programs that have run in this build.
    noted: HashSet<String>,
}

fn file_of(project: &Path) -> Option<PathBuf> {
    let name = BlobId::of(&encode(&project.as_os_str())).to_string();
    Some(cache_place()?.join(FOLDER).join(name))
}

/// Forgets what the builds of the project around the working folder have shown.
pub fn forget() {
    // There may have been none.
    let _ = file_of(&project_here()).map(std::fs::remove_file);
}

impl Reputes {
    /// Reads what is known from the earlier builds of a project.
    pub fn of(project: &Path) -> Reputes {
        let file = file_of(project);
        let read = |file: &PathBuf| serde_json::from_str(&whole::text(file)?).ok();
        let all = file.as_ref().and_then(read).unwrap_or_default();
        Reputes { file, all, noted: HashSet::new() }
    }

    pub fn get(&self, key: &str) -> Option<Repute> {
        self.all.get(key).copied()
    }

    /// Notes a run. The latest one tells the speed of a program, but one is enough to keep it here for good.
    pub fn note(&mut self, key: &str, new: Repute) {
        let repute = match (self.get(key), new) {
            (Some(Repute::Entangled), _) | (_, Repute::Entangled) => Repute::Entangled,
            (Some(Repute::Driver), _) => Repute::Driver,
            (Some(Repute::Slow), Repute::Unfinished) => Repute::Slow,
            _ => new,
        };
        self.all.insert(key.to_owned(), repute);
        self.noted.insert(key.to_owned());
    }

    pub fn save(mut self) {
        let Some(file) = self.file.filter(|_| !self.noted.is_empty()) else { return };
        if self.all.len() > PROGRAMS {
            self.all.retain(|key, _| self.noted.contains(key));
        }
        let text = serde_json::to_vec(&self.all).unwrap_or_default();
        let folder = file.parent().map_or(Ok(()), private_files::folder);
        // The next build then learns the same again.
        let _ = folder.and_then(|()| private_files::replace(&file, &text));
    }
}
