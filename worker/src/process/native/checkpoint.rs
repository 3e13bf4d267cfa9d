//! Checkpoints of a native chunk: the files in which its program saves its progress. They are packed for the node whenever
//! they are whole, and put back before a later run.

mod packing;

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use essaim_jobs::frame;
use essaim_os::channel::ToParent;
use essaim_os::file::{Attributes, Form};
use essaim_os::native::{self as system, send_file};
use essaim_os::process::shell_status;
use essaim_wasi::{Chunk, ProgramSpec};

use self::packing::{Item, list, pack, unpack};
pub use self::packing::{Saved, saved_in};
use super::TERMINATED;
use crate::error::{Failure, bounded};
use crate::message::Report;
use crate::process::child::Message;

/// Shortest time between two looks at the files, and between two copies of them.
const LOOK_GAP: Duration = Duration::from_millis(250);
const COPY_GAP: Duration = Duration::from_secs(2);
/// Factor by which a pause is at least longer than the look or the copy before it.
const REST: u32 = 20;
/// Time in which a program must end after SIGTERM. Its node then has as long again to pass the checkpoint on.
const PARTING: Duration = Duration::from_secs(5);
/// Time without a first copy after which the user is told.
const PATIENCE: Duration = Duration::from_secs(600);

/// Next action of the watch over a chunk.
pub(super) enum Turn {
    GoOn,
    /// Tells the user something.
    Remark(String),
    /// Ends the chunk without a result, because its worker is leaving.
    Over,
}

/// Saver of the checkpoints of one run of a chunk.
pub(super) struct Saver<'a> {
    ticket: u64,
    node: &'a ToParent,
    /// Working folder of the program, without links.
    folder: PathBuf,
    /// Paths of the checkpoint. They begin at the working folder.
    paths: Vec<String>,
    temporary: PathBuf,
    is_restored: bool,
    began: Instant,
    look_at: Instant,
    /// Files that were not open for writing at the latest look, and the time at which they last differed.
    closed: Vec<Item>,
    changed: Instant,
    /// Those files as they were at the latest copy, or else at the beginning.
    copied: Vec<Item>,
    /// Files that were open for writing at the latest look, each with the time at which it was first seen so.
    open: BTreeMap<PathBuf, Instant>,
    /// True if a copy was sent, or if the user was told that none was.
    is_heard_of: bool,
    parting: Option<Parting>,
}

/// End of a run whose worker is leaving.
#[derive(Clone, Copy)]
struct Parting {
    since: Instant,
    /// Set once the program has got SIGTERM: true if it was writing no checkpoint then.
    was_whole: Option<bool>,
}

fn unusable(error: &io::Error) -> Failure {
    match Failure::of_disk(error) {
        full @ Failure::NoRoom { .. } => full,
        _ => Failure::Internal {
            message: bounded(format!("its checkpoint cannot be put back: {error}")),
        },
    }
}

/// Puts the checkpoint of a chunk among the real files in its working `folder`, unless these have later progress.
pub(super) fn catch_up(job: &ProgramSpec, chunk: &Chunk, folder: &Path) -> Result<(), Failure> {
    let Some(packed) = &chunk.checkpoint else { return Ok(()) };
    let paths = job.program.checkpoint();
    let catch_up = || {
        let written = |found: Attributes| (found.form == Form::File).then_some(found.modified);
        let here = list(folder, paths)?.iter().filter_map(|item| written(item.attributes)).max();
        let saved = saved_in(packed)?.iter().filter_map(|entry| written(entry.attributes)).max();
        if here < saved { unpack(packed, folder, paths) } else { Ok(()) }
    };
    catch_up().map_err(|error| unusable(&error))
}

impl<'a> Saver<'a> {
    /// Puts the checkpoint of a chunk into its working `folder`, if it has one. Returns `None` if its job saves none.
    pub(super) fn begin(
        job: &ProgramSpec,
        chunk: &Chunk,
        folder: &Path,
        temporary: &Path,
        node: &'a ToParent,
    ) -> Result<Option<Saver<'a>>, Failure> {
        let paths = job.program.checkpoint().to_vec();
        if paths.is_empty() {
            return Ok(None);
        }
        system::expect_leaving();
        let folder = folder.canonicalize().map_err(|error| unusable(&error))?;
        if let Some(packed) = &chunk.checkpoint {
            unpack(packed, &folder, &paths).map_err(|error| unusable(&error))?;
        }
        let found = list(&folder, &paths).map_err(|error| unusable(&error))?;
        let now = Instant::now();
        Ok(Some(Saver {
            ticket: chunk.ticket,
            node,
            folder,
            paths,
            temporary: temporary.to_owned(),
            is_restored: chunk.checkpoint.is_some(),
            began: now,
            look_at: now,
            closed: found.clone(),
            changed: now,
            copied: found,
            open: BTreeMap::new(),
            is_heard_of: false,
            parting: None,
        }))
    }

    /// Returns the remark with which a run begins that continues an earlier one.
    pub(super) fn beginning(&self) -> Option<String> {
        let paths = self.paths.join(", ");
        self.is_restored.then(|| {
            format!("the program starts again with its checkpoint ({paths}); what it had printed, or written elsewhere, is lost")
        })
    }

    /// True if the worker is leaving. The end of the program is then no result.
    pub(super) fn is_parting(&self) -> bool {
        self.parting.is_some()
    }

    /// Does what is due. If the first process of the program has `ended`, that has its status, and true if all others have, too.
    pub(super) fn tend(&mut self, ended: Option<(ExitStatus, bool)>) -> Turn {
        let now = Instant::now();
        if self.parting.is_none()
            && (system::was_terminated(Duration::ZERO) || system::is_leaving())
        {
            // The same signal may have ended the program in the middle of a file.
            if ended.is_some() {
                return Turn::Over;
            }
            self.parting = Some(Parting { since: now, was_whole: None });
        }
        match self.parting {
            Some(parting) => self.part(parting, ended),
            None if now >= self.look_at && ended.is_none() => self.look_regularly(now),
            None => Turn::GoOn,
        }
    }

    fn look_regularly(&mut self, began: Instant) -> Turn {
        let is_due = self.look().is_ok() && self.is_whole() && self.changed.elapsed() >= LOOK_GAP;
        let copied = if is_due { self.copy() } else { Ok(false) };
        let gap = if matches!(copied, Ok(false)) { LOOK_GAP } else { COPY_GAP };
        self.look_at = Instant::now() + gap.max(began.elapsed() * REST);
        let paths = self.paths.join(", ");
        let reason = match copied {
            Err(error) => {
                self.look_at += PATIENCE;
                error.to_string()
            }
            Ok(_) if self.is_heard_of || self.began.elapsed() < PATIENCE => return Turn::GoOn,
            Ok(_) if self.open.is_empty() && self.closed == self.copied => {
                "the program has saved nothing there for ten minutes".to_owned()
            }
            Ok(_) => "the program has been writing there all the time".to_owned(),
        };
        self.is_heard_of = true;
        Turn::Remark(format!("the checkpoint ({paths}) is not copied: {reason}"))
    }

    /// Copies what a program has saved before it has failed. One that a signal has killed may have left half a file.
    pub(super) fn after_failure(&mut self, status: ExitStatus) {
        if status.code().is_some() && self.look().is_ok() && self.is_whole() {
            // After an error, an earlier copy stands.
            let _ = self.copy();
        }
    }

    /// Asks the program to end, if possible while it writes no checkpoint, and copies what it has saved in the end.
    fn part(&mut self, parting: Parting, ended: Option<(ExitStatus, bool)>) -> Turn {
        let Parting { since, was_whole } = parting;
        if was_whole.is_none() && ended.is_none() {
            let me = std::process::id();
            system::suspend_descendants(me, true);
            let is_whole = self.look().is_ok() && self.is_whole();
            if is_whole || since.elapsed() >= PARTING / 4 {
                system::terminate_descendants();
                self.parting = Some(Parting { since, was_whole: Some(is_whole) });
            }
            system::suspend_descendants(me, false);
        }
        if ended.is_none_or(|(_, is_alone)| !is_alone) && since.elapsed() < PARTING {
            return Turn::GoOn;
        }
        // A program that the signal has killed may have left half a file.
        let has_handled = ended.is_some_and(|(status, _)| shell_status(status) != Some(TERMINATED));
        let is_sound = was_whole.is_some_and(|was_whole| was_whole || has_handled);
        if is_sound && self.look().is_ok() && self.is_whole() {
            // After an error, the next run begins with an earlier copy.
            let _ = self.copy();
        }
        Turn::Over
    }

    /// Looks at the files of the checkpoint, and returns all of them.
    fn look(&mut self) -> io::Result<Vec<Item>> {
        let now = Instant::now();
        let all = list(&self.folder, &self.paths)?;
        let written = system::files_being_written();
        let is_open = |item: &&Item| written.contains(&self.folder.join(&*item.path));
        let (open, closed): (Vec<&Item>, Vec<&Item>) = all.iter().partition(is_open);
        let since = |item: &&Item| {
            (item.path.to_path_buf(), self.open.get(&*item.path).copied().unwrap_or(now))
        };
        self.open = open.iter().map(since).collect();
        if !closed.iter().copied().eq(&self.closed) {
            self.closed = closed.into_iter().cloned().collect();
            self.changed = now;
        }
        Ok(all)
    }

    /// True if no file is half written. A log stays open for most of the run, and so while other files are completed.
    fn is_whole(&self) -> bool {
        let is_log =
            |since: &Instant| *since < self.changed && since.elapsed() >= self.began.elapsed() / 2;
        self.open.values().all(is_log)
    }

    /// Sends the checkpoint to the node, unless it has it already. Returns true if it was sent.
    fn copy(&mut self) -> io::Result<bool> {
        if self.closed == self.copied || !self.closed.iter().any(Item::is_file) {
            return Ok(false);
        }
        let me = std::process::id();
        let before = self.closed.clone();
        system::suspend_descendants(me, true);
        let packed = self.look().and_then(|all| {
            let packed = pack(&all, &self.folder, &self.temporary)?;
            // The owner of the machine may have resumed all processes meanwhile.
            self.look().map(|_| packed)
        });
        system::suspend_descendants(me, false);
        if self.closed != before || !self.is_whole() {
            return Ok(false);
        }
        let (file, len) = packed?;
        let report = Report::Checkpoint {
            ticket: self.ticket,
            has_failed: false,
            len,
            file: Default::default(),
        };
        send_file(self.node, &frame::frame(&Message::Reports(vec![report]))?, &file)?;
        self.copied = before;
        self.is_heard_of = true;
        Ok(true)
    }
}
