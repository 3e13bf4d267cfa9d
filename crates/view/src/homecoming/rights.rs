//! Changes that a run may make.

use std::collections::HashSet;
use std::path::{Component, Path, PathBuf};

use essaim_os::file::{Attributes, Form};

use super::{Cause, is_real_folder};
use crate::changes::{Change, Changes, Left};
use crate::places::{self, Trail};
use crate::scope::{Access, Judge, Scope};

/// Returns the changes that are to be made, each with the index of its content. Leaves out those that lose nothing, such as
/// writes to caches.
///
/// # Errors
/// Returns the paths of all other changes.
pub(super) fn allowed<'a>(
    scope: &Scope,
    changes: &'a Changes,
) -> Result<Vec<(&'a Change, Option<usize>)>, Cause> {
    let judge = Judge::new(scope);
    let vacated = changes.vacated();
    let mut refused: Vec<PathBuf> = changes.unsent.iter().map(|path| path.to_path_buf()).collect();
    let mut allowed = Vec::new();
    let mut seen = HashSet::new();
    for (change, index) in changes.with_indices() {
        let is_moved = matches!(
            change.after,
            Some(Left::File { time, .. }) if vacated.may_be_in(&change.path, time, &scope.home)
        );
        if seen.insert(&*change.path) && is_allowed(&judge, change) {
            allowed.push((change, index));
        } else if is_moved || !is_needless(change, &scope.home) {
            refused.push(change.path.to_path_buf());
        }
    }
    if refused.is_empty() { Ok(allowed) } else { Err(Cause::Refused(refused)) }
}

/// True if a run may make a change.
fn is_allowed(judge: &Judge<'_>, Change { path, before, after }: &Change) -> bool {
    if !places::is_plain(path) {
        return false;
    }
    let home = &judge.scope.home;
    let present = Attributes::at(path).map(|found| found.form);
    let is_new = before.is_none() && present.is_none();
    let mut forms = [before.map(|before| before.form), after.as_ref().map(Left::form), present]
        .into_iter()
        .flatten();
    // A new entry of `/tmp` belongs to the chunk that has made it.
    let temporary = places::temporary_entry(path)
        .filter(|entry| entry.symlink_metadata().is_err() && !places::is_routine_write(path, home));
    match after {
        // The user's next command could read or write a secret through it.
        Some(Left::Link(target)) if !leads_to_served(judge, path, target, temporary) => false,
        Some(_) if is_new && temporary.is_some() => true,
        Some(Left::File { .. } | Left::Tail { .. }) if is_new => judge.may_create(path),
        Some(Left::Folder { .. })
            if present.is_none() && judge.supposed(path, Form::Folder) == Access::Passage =>
        {
            !places::is_hidden_in(path, home) && !places::is_fixed(path)
        }
        _ => forms.all(|form| judge.may_change(path, form)),
    }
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

/// True if nothing is lost without a change.
fn is_needless(Change { path, after, .. }: &Change, home: &Path) -> bool {
    match after {
        // Programs prepare folders for their settings. Each file in one is a change of its own.
        Some(Left::Folder { .. }) => {
            is_real_folder(path)
                || places::is_hidden_in(path, home)
                || places::is_fixed(path)
                || places::is_routine_write(path, home)
        }
        _ => places::is_routine_write(path, home),
    }
}
