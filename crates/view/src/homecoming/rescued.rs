//! Files of the checkpoints that have come home while their chunks may go on. The changes of a chunk may replace them.

use std::collections::HashSet;
use std::io;
use std::path::Path;

use essaim_jobs::BlobId;
use essaim_os::file::Attributes;

use crate::changes::{Changes, Manner};
use crate::log::Log;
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
        let left = made.paths().filter_map(|path| Some((path.into(), Attributes::at(path)?)));
        self.log.append(&Vec::from_iter(left))
    }

    /// Lets some changes replace those of the files that are still as they have come.
    pub fn give_way_to(&mut self, changes: &mut Changes) {
        self.known.extend(self.log.news());
        if self.known.is_empty() {
            return;
        }
        let rescued = |path: &RawPath| {
            Attributes::at(path).filter(|now| self.known.contains(&(path.clone(), *now)))
        };
        changes.premises.retain(|(path, _)| rescued(path).is_none());
        for (path, found) in &mut changes.departures {
            *found = rescued(path).unwrap_or(*found);
        }
        for arrival in
            changes.arrivals.iter_mut().filter(|arrival| rescued(&arrival.path).is_some())
        {
            arrival.manner = Manner::Replaces;
        }
    }
}
