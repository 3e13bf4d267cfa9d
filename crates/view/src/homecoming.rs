//! Makes the changes of a chunk on the author's machine. The chunk's worker may be hostile.
//!
//! All new files are written beside their places first. Only then do they get their names, and only after that is anything
//! removed. So a full disk changes nothing, and an end at any moment leaves each file whole, and loses none.
//! Only bytes that a step has appended are written to the file itself.

use std::collections::HashSet;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime};

use essaim_os::file::{Attributes, Form, rename, set_mode, symlink, sync, try_lock};
use essaim_os::private;
use tempfile::{Builder, TempPath};

use crate::changes::{Change, Changes, Left, Time, are_equal};
use crate::drafts::Drafts;
use crate::journal::{Record, Run};
use crate::places::{self, Trail};
use crate::scope::{Access, Judge};

/// Ending of the name of a chunk's version of a file that has changed here, too.
const OTHER_VERSION: &str = "essaim-conflict";
/// Maximum time for which the changes of one command wait for those of others.
const PATIENCE: Duration = Duration::from_secs(60);

/// Result of the changes of a chunk.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Outcome {
    /// Paths that have changed here, too. Each has the place of the chunk's version, if it has left one.
    pub conflicts: Vec<(PathBuf, Option<PathBuf>)>,
    /// Paths whose changes have not come home, because the run may not make them.
    pub refused: Vec<PathBuf>,
}

/// Error of this machine's disk.
#[derive(Debug, thiserror::Error)]
#[error("cannot write {}: {error}", path.display())]
pub struct NotWritten {
    pub path: PathBuf,
    pub error: io::Error,
}

fn at(path: &Path) -> impl Fn(io::Error) -> NotWritten {
    move |error| NotWritten { path: path.to_owned(), error }
}

/// Change that the run may make.
struct Staged<'a> {
    change: &'a Change,
    /// New file or link, under another name.
    draft: Option<TempPath>,
}

/// Makes the changes of a chunk. `write` copies the content of the file with an index, among the files of the changes.
pub fn bring(
    run: &mut Run,
    Changes { changes, unsent }: &Changes,
    write: &dyn Fn(usize, &File) -> io::Result<()>,
) -> Result<Outcome, NotWritten> {
    run.refresh();
    let now = SystemTime::now();
    let mut outcome = Outcome {
        refused: unsent.iter().map(|path| path.to_path_buf()).collect(),
        ..Outcome::default()
    };
    let judge = Judge::new(&run.scope);
    let mut drafts = Drafts::new(run.journal.folder());
    let mut staged = Vec::new();
    let mut seen = HashSet::new();
    let mut files = 0..;
    for change in changes {
        let path = &*change.path;
        let index = if change.has_content() { files.next() } else { None };
        if seen.insert(path) && is_allowed(&judge, change) {
            staged.push(Staged {
                change,
                draft: stage(change, index, write, now, &mut drafts).map_err(at(path))?,
            });
        } else if is_missed(change, &run.scope.home) {
            outcome.refused.push(path.to_owned());
        }
    }
    staged.sort_by(|one, other| Path::cmp(&one.change.path, &other.change.path));
    let replaced =
        staged.iter().filter(|one| one.draft.is_some()).map(|one| one.change.path.clone());
    let replaced: Vec<_> = replaced.collect();
    let folder = run.journal.folder().to_owned();
    if !replaced.is_empty() {
        run.add(Record::Returned(replaced)).map_err(at(&folder))?;
    }
    if !staged.is_empty() {
        let _turn = wait_for_turn(&folder).map_err(at(&folder))?;
        commit(&mut staged, &mut outcome, now)?;
    }
    Ok(outcome)
}

/// True if a run may make a change.
fn is_allowed(judge: &Judge<'_>, Change { path, before, after }: &Change) -> bool {
    if !places::is_plain(path) {
        return false;
    }
    let present = Attributes::at(path).map(|found| found.form);
    let mut forms = [before.map(|before| before.form), after.as_ref().map(Left::form), present]
        .into_iter()
        .flatten();
    match after {
        // The user's next command could read or write a secret through it.
        Some(Left::Link(target)) if !leads_to_served(judge, path, target) => false,
        Some(Left::Folder { .. })
            if present.is_none() && judge.supposed(path, Form::Folder) == Access::Passage =>
        {
            !places::is_hidden_in(path, &judge.scope.home) && !places::is_fixed(path)
        }
        _ => forms.all(|form| judge.may_change(path, form)),
    }
}

fn leads_to_served(judge: &Judge<'_>, link: &Path, target: &Path) -> bool {
    // Behind a name, `..` could go up from the target of a link that comes later.
    let mut names =
        target.components().skip_while(|part| !matches!(part, std::path::Component::Normal(_)));
    let Some(Trail { end, .. }) = link.parent().and_then(|folder| Trail::of(&folder.join(target)))
    else {
        return false;
    };
    let form = if end.is_dir() { Form::Folder } else { Form::File };
    names.all(|part| part != std::path::Component::ParentDir)
        && !target.as_os_str().is_empty()
        && (judge.supposed(&end, form).can_read() || end == Path::new("/dev/null"))
}

/// True if the user should hear that a change has not come home.
fn is_missed(Change { path, before, after }: &Change, home: &Path) -> bool {
    let is_touched_folder = before.is_some() && matches!(after, Some(Left::Folder { .. }));
    !is_touched_folder && !places::is_routine_write(path, home)
}

fn moment(time: Time, now: SystemTime) -> SystemTime {
    match time {
        Time::Ago(nanos) => now.checked_sub(Duration::from_nanos(nanos)).unwrap_or(now),
        Time::Set(moment) => moment.into(),
    }
}

/// True if a path is a folder, and no link leads to it.
fn is_real_folder(path: &Path) -> bool {
    path.is_dir() && path.canonicalize().is_ok_and(|real| real == path)
}

/// Writes the new file or link of a change into the nearest folder that exists.
fn stage(
    Change { path, after, .. }: &Change,
    index: Option<usize>,
    write: &dyn Fn(usize, &File) -> io::Result<()>,
    now: SystemTime,
    drafts: &mut Drafts,
) -> io::Result<Option<TempPath>> {
    let Some(left) = after.as_ref().filter(|left| left.form() != Form::Folder) else {
        return Ok(None);
    };
    let folder = path.ancestors().skip(1).find(|folder| is_real_folder(folder));
    let folder = folder.ok_or(io::ErrorKind::NotFound)?;
    let prefix = drafts.prefix_in(folder)?;
    let mut builder = Builder::new();
    builder.prefix(&prefix);
    if let Left::Link(target) = left {
        return Ok(Some(
            builder.make_in(folder, |draft| symlink(&**target, draft))?.into_temp_path(),
        ));
    }
    let draft = builder.tempfile_in(folder)?;
    index.into_iter().try_for_each(|index| write(index, draft.as_file()))?;
    if let Left::File { time, .. } = left {
        draft.as_file().set_modified(moment(*time, now))?;
    }
    if let Left::File { mode, .. } | Left::Tail { mode } = left {
        // Some disks have no permissions.
        let _ = set_mode(draft.path(), *mode | 0o400);
    }
    Ok(Some(draft.into_temp_path()))
}

/// Waits until no other command of this home makes changes. The turn ends when the file is dropped.
fn wait_for_turn(folder: &Path) -> io::Result<File> {
    let lock = private::options().create(true).truncate(false).open(folder.join("turn"))?;
    let began = Instant::now();
    // The other command may have been stopped, and some disks have no locks.
    while matches!(try_lock(&lock), Err(fs::TryLockError::WouldBlock)) && began.elapsed() < PATIENCE
    {
        std::thread::sleep(Duration::from_millis(1));
    }
    Ok(lock)
}

/// True if the place of a change is as the chunk has found it.
fn is_as_found(Change { path, before, after }: &Change) -> bool {
    let is_direct = path.parent().is_some_and(is_real_folder);
    match (before, Attributes::at(path).filter(|_| is_direct)) {
        // Others may have appended, too.
        (_, Some(now)) if matches!(after, Some(Left::Tail { .. })) => now.form == Form::File,
        (Some(before), Some(now)) => {
            *before == now || before.form == Form::Folder && now.form == Form::Folder
        }
        (None, None) => !is_direct || path.symlink_metadata().is_err(),
        _ => false,
    }
}

impl Staged<'_> {
    /// True if the place already has what the chunk has left.
    fn is_done(&self) -> bool {
        let path = &*self.change.path;
        let present = Attributes::at(path).filter(|_| path.parent().is_some_and(is_real_folder));
        match (&self.change.after, present.map(|found| found.form), &self.draft) {
            (None, None, _) | (Some(Left::Folder { .. }), Some(Form::Folder), _) => true,
            (Some(Left::Link(target)), Some(Form::Link), _) => {
                fs::read_link(path).is_ok_and(|other| other == **target)
            }
            (Some(Left::File { .. }), Some(Form::File), Some(draft)) => {
                are_equal(draft, path).unwrap_or(false)
            }
            _ => false,
        }
    }
}

/// Gives the drafts their names, and then removes what the chunk has removed. The changes are in the order of their paths.
fn commit(
    staged: &mut [Staged<'_>],
    outcome: &mut Outcome,
    now: SystemTime,
) -> Result<(), NotWritten> {
    let is_in_conflict: Vec<bool> =
        staged.iter().map(|one| !is_as_found(one.change) && !one.is_done()).collect();
    // A file may have moved to a place at which it cannot arrive.
    let may_remove = !is_in_conflict.contains(&true);
    let mut removals: Vec<&Path> = staged
        .iter()
        .filter(|one| one.change.after.is_none())
        .map(|one| &*one.change.path)
        .collect();
    if !removals.is_empty() {
        let mut drafts = staged.iter().filter(|one| one.change.has_content());
        drafts.try_for_each(|one| {
            one.draft.as_deref().map_or(Ok(()), sync).map_err(at(&one.change.path))
        })?;
    }
    for (one, is_in_conflict) in staged.iter_mut().zip(is_in_conflict) {
        let path = &*one.change.path;
        let is_placed = match &one.change.after {
            _ if is_in_conflict => false,
            None => true,
            Some(left) => place(path, left, &mut one.draft, may_remove.then_some(&mut removals))
                .map_err(at(path))?,
        };
        if !is_placed {
            let other = one
                .draft
                .take()
                .map(|draft| keep_beside(path, draft))
                .transpose()
                .map_err(at(path))?;
            outcome.conflicts.push((path.to_owned(), other));
        }
    }
    if outcome.conflicts.is_empty() {
        for path in removals.into_iter().rev() {
            if !remove(path).map_err(at(path))? {
                outcome.conflicts.push((path.to_owned(), None));
            }
        }
    }
    for Change { path, before, after } in staged.iter().rev().map(|one| one.change) {
        if let Some(Left::Folder { mode, time }) = after
            && is_real_folder(path)
        {
            // The folder may be another user's.
            let _ = File::open(&**path).and_then(|folder| folder.set_modified(moment(*time, now)));
            if before.is_none_or(|before| before.mode != *mode) {
                let _ = set_mode(path, *mode);
            }
        }
    }
    Ok(())
}

/// Puts an entry at its path. Returns false if something is in its way. It can replace an entry of another form only with
/// the list of the `removals`, from which it takes those below its path.
fn place(
    path: &Path,
    left: &Left,
    draft: &mut Option<TempPath>,
    removals: Option<&mut Vec<&Path>>,
) -> io::Result<bool> {
    if !path.parent().is_some_and(is_real_folder) {
        return Ok(false);
    }
    let is_folder = left.form() == Form::Folder;
    let was_folder = Attributes::at(path).map(|found| found.form == Form::Folder);
    if was_folder == Some(!is_folder) {
        let Some(removals) = removals else { return Ok(false) };
        let inner: Vec<&Path> = removals.extract_if(.., |other| other.starts_with(path)).collect();
        for one in inner.into_iter().rev().chain([path]) {
            if !remove(one)? {
                return Ok(false);
            }
        }
    }
    match draft.take() {
        Some(draft) if matches!(left, Left::Tail { .. }) => append(&draft, path)?,
        Some(draft) => {
            rename(&draft, path)?;
            draft.keep().map_err(|error| error.error)?;
        }
        None if was_folder == Some(true) => {}
        None => fs::create_dir(path)?,
    }
    if let Left::File { mode, .. } = left
        && mode & 0o400 == 0
    {
        set_mode(path, *mode)?;
    }
    Ok(true)
}

/// Appends a draft to a file, or creates that. The file stays the same one, because programs here may have it open.
fn append(draft: &Path, path: &Path) -> io::Result<()> {
    let mut from = File::open(draft)?;
    let is_new = path.symlink_metadata().is_err();
    let to = File::options().append(true).create(true).open(path)?;
    if is_new {
        // Some disks have no permissions.
        let _ = to.set_permissions(from.metadata()?.permissions());
    }
    let len = to.metadata()?.len();
    // With few writes, the lines of such a program rarely come in between.
    let mut buffered = BufWriter::with_capacity(1 << 20, &to);
    let appended = io::copy(&mut from, &mut buffered).and_then(|_| buffered.flush());
    drop(buffered);
    appended.inspect_err(|_| _ = to.set_len(len))
}

/// Removes a file or an empty folder. Returns false if the folder has got further entries.
fn remove(path: &Path) -> io::Result<bool> {
    let removed = match Attributes::at(path).filter(|_| path.parent().is_some_and(is_real_folder)) {
        None => Ok(()),
        Some(found) if found.form == Form::Folder => fs::remove_dir(path),
        Some(_) => fs::remove_file(path),
    };
    match removed {
        Err(error) if error.kind() == io::ErrorKind::DirectoryNotEmpty => Ok(false),
        removed => removed.map(|()| true),
    }
}

/// Gives a chunk's version of a file a name of its own, and returns that.
fn keep_beside(path: &Path, draft: TempPath) -> io::Result<PathBuf> {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let name: String = name.chars().take(50).collect();
    let numbered = |number: u32| draft.with_file_name(format!("{name}.{OTHER_VERSION}-{number}"));
    let free =
        (1..).map(numbered).find(|other| other.symlink_metadata().is_err()).unwrap_or_default();
    rename(&draft, &free)?;
    draft.keep().map_err(|error| error.error)?;
    Ok(free)
}
