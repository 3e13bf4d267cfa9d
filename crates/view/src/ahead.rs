//! Memory of the author's node across runs: the names of contents, and the software that each kind of command has needed.

use std::collections::HashMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use essaim_jobs::{BlobId, BlobRef};
use essaim_os::file::Attributes;

use crate::locked;
use crate::log::Log;
use crate::wire::{RawPath, Use};

/// Maximum number of the names in memory, and of the kinds of commands.
const NAMES: usize = 1 << 16;
const KINDS: usize = 64;
/// Age from which any further change of a file gives it another time, on every disk.
const SETTLED: Duration = Duration::from_secs(2);

/// Use of a path, and the name that its content has had with some attributes.
type Stored = (RawPath, Use, Option<(Attributes, BlobRef)>);
/// Paths that a command has used.
pub type Trace = Arc<[(RawPath, Use)]>;

/// Memory of one node.
#[derive(Debug, Default)]
pub struct Memory {
    names: Mutex<HashMap<PathBuf, (Attributes, BlobRef)>>,
    traces: Mutex<HashMap<BlobId, Trace>>,
}

fn log(home: &Path, kind: BlobId) -> Log<Stored> {
    Log::named(home, &format!("{kind}.ahead"))
}

impl Memory {
    /// Returns the name of the content that a file has had with the same attributes.
    pub fn name(&self, file: &Path, attributes: Attributes) -> Option<BlobRef> {
        locked(&self.names)
            .get(file)
            .filter(|(known, _)| *known == attributes)
            .map(|(_, name)| *name)
    }

    /// Remembers the name of a file's content, which was read at the time `read`.
    pub fn add_name(&self, file: &Path, attributes: Attributes, name: BlobRef, read: SystemTime) {
        if read.duration_since(attributes.changed.into()).is_ok_and(|age| age >= SETTLED) {
            let mut names = locked(&self.names);
            if names.len() >= NAMES {
                names.clear();
            }
            names.insert(file.to_owned(), (attributes, name));
        }
    }

    /// Returns what the latest command of a kind has used.
    pub fn trace(&self, home: &Path, kind: BlobId) -> Trace {
        if let Some(trace) = locked(&self.traces).get(&kind) {
            return Arc::clone(trace);
        }
        let mut trace = Vec::new();
        for (path, how, named) in log(home, kind).news() {
            locked(&self.names).extend(named.map(|named| (path.to_path_buf(), named)));
            trace.push((path, how));
        }
        self.keep(kind, trace.into())
    }

    /// Replaces the trace of a kind of commands.
    pub fn set_trace(&self, home: &Path, kind: BlobId, trace: Trace) {
        if self.trace(home, kind) == trace {
            return;
        }
        let stored = |(path, how): &(RawPath, Use)| {
            (path.clone(), *how, locked(&self.names).get(&**path).copied())
        };
        let stored: Vec<Stored> = self.keep(kind, trace).iter().map(stored).collect();
        let log = log(home, kind);
        log.remove();
        // Without the file, a later run asks more questions.
        let _ = log.append(&stored);
    }

    fn keep(&self, kind: BlobId, trace: Trace) -> Trace {
        let mut traces = locked(&self.traces);
        if traces.len() >= KINDS {
            traces.clear();
        }
        traces.insert(kind, Arc::clone(&trace));
        trace
    }
}
