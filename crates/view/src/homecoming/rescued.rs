//! Files of the checkpoints that have come home while their chunks may go on. The changes of a chunk may replace them.

use std::collections::HashSet;
use std::io;
use std::path::Path;

use essaim_jobs::BlobId;
use essaim_os::file::Attributes;

use crate::changes::Changes;
use crate::journal::Log;
use crate::wire::RawPath;

/// List of such files for one run, each with the attributes that it has got.
#[derive(Debug)]
pub struct Rescued {
    log: Log<(RawPath, Attributes)>,
    known: HashSet<(RawPath, Attributes)>,
}

impl Rescued {
    pub fn of_run(home: &Path, run: BlobId) -> Rescued {
        Rescued { log: Log::named(home, &format!("{run}.rescued")), known: HashSet::new() }
    }

    /// Adds the entries that some changes have just left.
    pub fn add(&self, made: &Changes) -> io::Result<()> {
        let paths = made.changes.iter().map(|change| &change.path);
        let left = paths.filter_map(|path| Some((path.clone(), Attributes::at(path)?)));
        self.log.append(&Vec::from_iter(left))
    }

    /// Lets some changes replace those of the files that are still as they have come.
    pub fn give_way_to(&mut self, changes: &mut Changes) {
        self.known.extend(self.log.news());
        if self.known.is_empty() {
            return;
        }
        for change in &mut changes.changes {
            let is_rescued = |now: &Attributes| self.known.contains(&(change.path.clone(), *now));
            change.before = Attributes::at(&change.path).filter(is_rescued).or(change.before);
        }
    }
}
