//! Changes that a run may make.

use std::fs;
use std::path::{Component, Path, PathBuf};

use essaim_os::file::{Attributes, Form};

use super::layout::Layout;
use super::{Cause, present};
use crate::changes::{Arrival, Changes, Edit, New, Time};
use crate::places::{self, Trail};
use crate::scope::{Access, Judge, Scope};

/// Returns the changes that are to be made. Leaves out those that lose nothing, such as writes to caches.
///
/// # Errors
/// Returns the paths of all other changes.
pub(super) fn allowed<'a>(scope: &Scope, changes: &'a Changes) -> Result<Layout<'a>, Cause> {
    let judge = Judge::new(scope);
    if let Some(odd) =
        changes.paths().find(|path| !places::is_plain(path) || path.parent().is_none())
    {
        return Err(Cause::Refused(vec![odd.to_owned()]));
    }
    let is_needless =
        |path: &Path| scope.is_routine_write(path) && !judge.may_change(path, Form::Folder);
    let mut layout = Layout::of(changes, is_needless);
    if !layout.is_consistent() {
        return Err(Cause::Refused(changes.paths().take(1).map(Path::to_owned).collect()));
    }
    // Each entry that a chunk makes or removes changes the time of its folder. Among the user's data, it counts as a write even
    // if it is gone again.
    let is_only_trace = |folder: &Path| {
        scope.is_private(folder) && changes.paths().all(|path| path.parent() != Some(folder))
    };
    layout.edits.retain(|(edit, _)| {
        !is_touch(edit) || judge.may_change(&edit.path, Form::Folder) || is_only_trace(&edit.path)
    });
    let edited = layout
        .edits
        .iter()
        .filter(|(edit, _)| !may_edit(&judge, edit))
        .map(|(edit, _)| &*edit.path);
    let departed = layout
        .departures
        .iter()
        .filter(|(path, found)| !may_replace(&judge, path, found.form))
        .map(|(path, _)| *path);
    let arrived = layout
        .arrivals
        .iter()
        .filter(|(new, _)| !may_arrive(&judge, &layout, new))
        .map(|(new, _)| &*new.path);
    let refused: Vec<PathBuf> = arrived.chain(edited).chain(departed).map(Path::to_owned).collect();
    if refused.is_empty() { Ok(layout) } else { Err(Cause::Refused(refused)) }
}

fn is_touch(edit: &Edit) -> bool {
    edit.is_folder
        && edit.content.is_none()
        && edit.mode.is_none()
        && matches!(edit.time, Some(Time::Ago(_)))
}

fn may_edit(judge: &Judge<'_>, edit: &Edit) -> bool {
    may_replace(judge, &edit.path, if edit.is_folder { Form::Folder } else { Form::File })
}

/// True if a run may change an entry of some form at a path, and also the one that is there now.
fn may_replace(judge: &Judge<'_>, path: &Path, form: Form) -> bool {
    [form]
        .into_iter()
        .chain(Attributes::at(path).map(|now| now.form))
        .all(|form| judge.may_change(path, form))
}

fn may_arrive(
    judge: &Judge<'_>,
    layout: &Layout<'_>,
    Arrival { path, entry, .. }: &Arrival,
) -> bool {
    let scope = judge.scope;
    // A new entry of `/tmp` belongs to the chunk that has made it.
    let temporary = places::temporary_entry(path).filter(|entry| entry.symlink_metadata().is_err());
    let made = temporary.or_else(|| judge.addition(path));
    let (form, is_harmless) = match entry {
        New::File { .. } => (Form::File, true),
        New::Folder { .. } => (Form::Folder, true),
        // The user's next command could read or write a secret through it.
        New::Link { target, .. } => {
            (Form::Link, !scope.guards_below(path) && leads_to_served(judge, path, target, made))
        }
        New::Moved(old) => match layout.departure(old).map(|found| found.form) {
            Some(Form::File) => (Form::File, true),
            Some(Form::Folder) => {
                let keeps_links = old.parent() == path.parent() || !has_climbing_link(old, 0);
                (Form::Folder, !scope.guards_below(old) && !scope.guards_below(path) && keeps_links)
            }
            _ => return false,
        },
        New::Twin(of) => {
            let is_new = layout
                .arrival(of)
                .is_some_and(|first| matches!(first.entry, New::File { .. } | New::Moved(_)));
            let may_have =
                || layout.former(of).is_some_and(|old| judge.may_change(&old, Form::File));
            (
                Form::File,
                places::is_plain(of) && (is_new || layout.arrival(of).is_none() && may_have()),
            )
        }
    };
    let occupant = layout.slot(path).and_then(|old| Some((present(&old)?.form, old)));
    is_harmless
        && match occupant {
            // Others may have made the same folder.
            Some((Form::Folder, _))
                if matches!(entry, New::Folder { .. })
                    && judge.supposed(path, form) == Access::Passage =>
            {
                true
            }
            Some((other, old)) => judge.may_change(&old, other) && judge.may_change(path, form),
            None if made.is_some() => true,
            None if form == Form::File => judge.may_create(path),
            None if matches!(entry, New::Folder { .. })
                && judge.supposed(path, form) == Access::Passage =>
            {
                !places::is_fixed(path)
            }
            None => judge.may_change(path, form),
        }
}

/// True if a folder, which lies `depth` below one that is moved, has a link whose target would become another place.
fn has_climbing_link(folder: &Path, depth: usize) -> bool {
    let climbs = |entry: fs::DirEntry| match fs::read_link(entry.path()) {
        Ok(target) => {
            target.is_relative()
                && target.components().filter(|part| *part == Component::ParentDir).count() > depth
        }
        Err(_) => {
            entry.file_type().is_ok_and(|kind| kind.is_dir())
                && has_climbing_link(&entry.path(), depth + 1)
        }
    };
    fs::read_dir(folder).into_iter().flatten().flatten().any(climbs)
}

/// True if a link leads to what the run can read, or into a folder that the chunk has `made`.
fn leads_to_served(judge: &Judge<'_>, link: &Path, target: &Path, made: Option<&Path>) -> bool {
    // Behind a name, `..` could go up from the target of a link that comes later.
    let mut names = target.components().skip_while(|part| !matches!(part, Component::Normal(_)));
    let Some(Trail { end, .. }) = link.parent().and_then(|folder| Trail::of(&folder.join(target)))
    else {
        return false;
    };
    let form = if end.is_dir() { Form::Folder } else { Form::File };
    let is_served = judge.supposed(&end, form).can_read()
        || made.is_some_and(|made| end.starts_with(made))
        || end == Path::new("/dev/null");
    names.all(|part| part != Component::ParentDir) && !target.as_os_str().is_empty() && is_served
}
