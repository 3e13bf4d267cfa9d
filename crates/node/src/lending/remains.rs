//! Remains of a worker on a host that has been killed, or whose machine has lost its power. Nobody may ever start a node in its
//! home again, so the next worker on that host deletes what no author can come back for.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use std::{fs, io};

use essaim_store::{BlobCache, KeptJob};

use super::safekeeping::Header;
use crate::since_1970;
use crate::wire::keep_time;

/// Part of a home that a stored job needs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Need {
    Nothing,
    /// The job goes on only with its author, who has all inputs.
    Results,
    /// The job goes on without its author, so it also needs its files in the cache.
    All,
}

/// Deletes all in the home of a dead worker that no stored job needs, which is mostly the whole folder. The caller keeps nodes
/// out of it. Blocks.
///
/// # Errors
/// Returns the system's error.
pub fn delete_remains(home: &Path) -> io::Result<()> {
    let need = if KeptJob::count(home) == 0 { Need::Nothing } else { delete_needless(home)? };
    if need == Need::Nothing { fs::remove_dir_all(home) } else { Ok(()) }
}

/// Deletes the jobs and the cached files that are not needed. Returns the need of the other jobs.
fn delete_needless(home: &Path) -> io::Result<Need> {
    let cache = Arc::new(BlobCache::in_home(home)?);
    let jobs = KeptJob::all(home, &cache, None);
    // A job that cannot be read here is left alone.
    let mut most = if KeptJob::count(home) > jobs.len() { Need::All } else { Need::Nothing };
    for (files, header) in jobs {
        let need = Header::decode(&header).map_or(Need::All, |header| need_of(&header));
        if need == Need::Nothing {
            files.delete();
        }
        most = most.max(need);
    }
    if most == Need::Results {
        cache.give_way(u64::MAX)?;
    }
    Ok(most)
}

fn need_of(Header { announcement, heard_ms, .. }: &Header) -> Need {
    let manifest = &announcement.manifest.body;
    let absent_for = since_1970().saturating_sub(Duration::from_millis(*heard_ms));
    // The steps of an open job have changed nothing yet, and run again if anybody still waits for them.
    if manifest.is_open() || absent_for >= keep_time(&manifest.description.options) {
        Need::Nothing
    } else if announcement.location.body.left {
        Need::All
    } else {
        Need::Results
    }
}
