//! Footprint of a chunk on a host, which its author needs for `--cache`.

use essaim_os::native::Act;

use crate::changes::{Changes, New};
use crate::wire::{Imprint, RawPath};

/// Returns the imprints of the changes of a chunk.
pub(super) fn of_changes(changes: &Changes) -> impl Iterator<Item = (RawPath, Imprint)> {
    // Other chunks may fill the same folder, so its contents are this one's only if they have moved there with it.
    let act = |is_folder| if is_folder { Act::Create } else { Act::Write };
    let edits = changes.edits.iter().map(move |edit| (&edit.path, act(edit.is_folder)));
    let departures = changes.departures.iter().map(|(path, _)| (path, Act::Write));
    let arrivals = changes
        .arrivals
        .iter()
        .map(move |arrival| (&arrival.path, act(matches!(arrival.entry, New::Folder { .. }))));
    edits.chain(departures).chain(arrivals).map(|(path, act)| (path.clone(), Imprint::Changed(act)))
}
