//! Ties of a program that serves many chunks to its earlier ones. It goes on only while these are as they would be on the
//! author's machine.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use essaim_os::file::Attributes;
use essaim_os::native::{Grip, Holding};

use super::Result;
use super::state::State;
use crate::places::{LOCAL, is_in};
use crate::reason::Reason;
use crate::relay::Trouble;

/// Program that has paused after a chunk.
#[derive(Debug, Default)]
pub(super) struct Resident {
    /// Versions of the user's files that it has open or mapped.
    read: HashMap<PathBuf, Attributes>,
    /// True if it holds something that the next chunk would not find.
    is_stale: bool,
    /// True if it has changed files, so that its chunk may yet be dropped.
    pub(super) has_changes: bool,
    pub(super) is_connected: bool,
}

impl Resident {
    /// Describes a program by its holdings. `earlier` is its state after the chunk before.
    pub(super) fn of(held: &[Holding], earlier: &Resident, state: &mut State) -> Result<Resident> {
        let mut resident = Resident::default();
        for Holding { path, is_named, grip } in held {
            let path = Path::new(path);
            if path.parent().is_none() || is_in(path, &LOCAL) || state.originals.is_steady(path) {
                continue;
            }
            // A mount drops the names of the user's files after each chunk.
            let known = earlier.read.get(path).copied();
            let version = match grip {
                _ if !is_named && known.is_none() => continue,
                Grip::Changes => return Err(Trouble::Doubt(Reason::Held(path.into()))),
                Grip::Reads if !state.is_on_disk(path) => match known {
                    None => state.originals.first_version(path),
                    known => known,
                },
                Grip::Reads | Grip::Enters => None,
            };
            match version {
                Some(version) => _ = resident.read.insert(path.to_owned(), version),
                None => resident.is_stale = true,
            }
        }
        Ok(resident)
    }

    /// True if the chunk that begins has the very files that the program holds.
    pub(super) fn is_current(&self, state: &mut State) -> bool {
        let is_same = |(path, then): (&PathBuf, &Attributes)| {
            let now = state.originals.entry(path).ok().flatten();
            now.is_some_and(|now| now.attributes == *then)
        };
        !self.is_stale && self.read.iter().all(is_same)
    }
}
