//! List of changes in the outputs that the release d315d5d0 has stored. An output is signed, so it is converted when it is read.

use essaim_jobs::bounds::{self, DATA_FILES};
use essaim_os::file::{Attributes, Form};
use serde::Deserialize;

use super::{Arrival, Base, Edit, Extents, Manner, New, Time, Transaction};
use crate::reason::Reason;
use crate::wire::RawPath;

/// Each path, with the entry that the chunk has found and the one that it has left; and the paths that could not travel.
#[derive(Debug, Deserialize)]
pub struct List(
    #[serde(deserialize_with = "bounds::seq::<_, _, DATA_FILES>")]
    Vec<(RawPath, Option<Attributes>, Option<Left>)>,
    #[serde(deserialize_with = "bounds::seq::<_, _, DATA_FILES>")] Vec<RawPath>,
);

#[derive(Debug, Deserialize)]
enum Left {
    File { mode: u16, time: Time },
    Folder { mode: u16, time: Time },
    Link(RawPath),
    Tail { mode: u16 },
}

impl List {
    /// Converts the list. `lens` are the lengths of its files, of which the empty ones are no contents any more.
    pub fn convert(self, mut lens: impl Iterator<Item = u64>) -> Transaction {
        let List(all, unsent) = self;
        let mut transaction = Transaction {
            doubt: unsent.into_iter().next().map(Reason::Unsendable),
            ..Transaction::default()
        };
        let changes = &mut transaction.changes;
        for (path, before, after) in all {
            let mut file = |mode, time| New::File {
                content: Extents::whole(lens.next().unwrap_or(0)),
                mode,
                time,
            };
            let (entry, manner) = match after {
                Some(Left::Folder { mode, time })
                    if before.is_some_and(|old| old.form == Form::Folder) =>
                {
                    let mode =
                        Some(mode).filter(|mode| before.is_some_and(|old| old.mode != *mode));
                    changes.edits.push(Edit {
                        path,
                        is_folder: true,
                        content: None,
                        base: Base::Nothing,
                        mode,
                        time: Some(time),
                    });
                    continue;
                }
                Some(Left::Tail { mode }) => (Some(file(mode, Time::Ago(0))), Manner::Appends),
                Some(Left::File { mode, time }) => (Some(file(mode, time)), Manner::Agrees),
                Some(Left::Folder { mode, time }) => {
                    (Some(New::Folder { mode, time }), Manner::Agrees)
                }
                Some(Left::Link(target)) => {
                    (Some(New::Link { target, time: Time::Ago(0) }), Manner::Agrees)
                }
                None => (None, Manner::Agrees),
            };
            if manner != Manner::Appends {
                changes.departures.extend(before.map(|before| (path.clone(), before)));
            }
            changes.arrivals.extend(entry.map(|entry| Arrival { path, entry, manner }));
        }
        transaction
    }
}
