//! End of a chunk that runs as on its author's machine: its failure, or its output with a transaction.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use essaim_jobs::as_here::{CHANGED, TRANSACTION};
use essaim_jobs::native::{Files, Software, platform};
use essaim_jobs::output::{MODES, archive_path};
use essaim_jobs::step::{ENDING, NEAR_BYTES, PROCESS_END};
use essaim_jobs::{Diagnostic, encode};
use essaim_os::file::{Attributes, Form, Moment, free_bytes};
use essaim_os::native as system;
use essaim_os::process::shell_status;
use essaim_view::changes::{Changes, Transaction};
use essaim_view::mirror::{Ended, Findings, Part};
use essaim_view::places::{is_hidden_in, is_temporary, is_wide};
use essaim_view::reason::{Reason, Text};
use essaim_view::spelling::shell_word;
use essaim_view::wire::{Ground, Setting};
use essaim_wasi::{ChunkError, Collector, Output, ProgramSpec, Tail, unsaved_files, with_archive};

use super::super::stage::Room;
use super::Visit;
use crate::error::{Failure, bounded};
use crate::process::native::advice;
use crate::process::native::ending::{self, Delivery, Kills, add_bytes};
use crate::process::native::own_folder::{Left, OwnFolder};
use crate::process::native::watch::{self, Streams};

/// Free space below which a disk counts as full, in bytes.
const FULL_BYTES: u64 = 1 << 20;
/// Time from which a chunk is too dear to be repeated for the place of its results.
const LONG: Duration = Duration::from_secs(120);

/// Exit status for SIGILL. The program may have been built for its author's processor, as with `-march=native`.
const ILLEGAL_INSTRUCTION: i32 = 132;

/// Output of a chunk.
pub(super) enum Verdict {
    /// The program has succeeded, or is a step.
    Done(Output),
    /// The program has failed, and its changes count all the same.
    Failed(Output),
    /// Nothing that the program has printed counts.
    Doubted(Output),
}

/// Failure of a program.
enum Mishap {
    /// The program has ended with a status that is no success.
    Own(Failure),
    /// The program might not have failed on its author's machine.
    Host(Failure),
    /// The program has been cut short.
    Cut(Failure),
}

/// Chunk whose program has been started.
pub(super) struct Trial<'a> {
    pub(super) visit: &'a Visit<'a, 'a>,
    /// Job, with the values of the chunk.
    pub(super) job: &'a ProgramSpec,
    pub(super) ground: &'a Ground,
    pub(super) room: &'a Room<'a>,
    /// Folder of the chunk's own, if its job has such.
    pub(super) own: Option<&'a OwnFolder>,
    /// Time of the beginning, by the clock of the disk.
    pub(super) began: Moment,
    pub(super) at: Instant,
    pub(super) kills: Kills,
    /// True if the author is to hear of all that the chunk has read.
    pub(super) is_observed: bool,
}

/// Returns the verdict on a chunk that must not begin.
pub(super) fn refused(reason: Reason) -> Result<Verdict, Failure> {
    let transaction = encode(&Transaction { doubt: Some(reason), ..Transaction::default() });
    let files = vec![(TRANSACTION.to_owned(), transaction.len() as u64)];
    let add = |output: &mut Collector, _: &str, _| add_bytes(output, &transaction);
    Ok(Verdict::Doubted(with_archive(Collector::new(u64::MAX, None), files, None, add, &[])?))
}

impl Trial<'_> {
    /// Judges a program that has ended with a status, has answered without one, or could not go on.
    pub(super) fn judge(
        &self,
        ended: Result<Option<ExitStatus>, Failure>,
        mut streams: Streams,
    ) -> Result<Verdict, Failure> {
        let Visit { stage, chunk, site, .. } = *self.visit;
        let mut unfinished = Vec::new();
        let mut holdings = None;
        if !matches!(ended, Ok(None)) {
            unfinished = system::files_being_written();
            self.room.confined().end_program();
        } else if !self.room.is_real() {
            system::suspend_descendants(std::process::id(), true);
            holdings = Some(self.room.holdings());
        }
        let is_stopped = stage.is_alarmed();
        let code = match ended {
            Ok(Some(status)) => self.code(status, &mut streams),
            Ok(None) => self.check_room().map(|()| None),
            Err(failure @ Failure::Native { .. }) => Err(Mishap::Host(failure)),
            Err(failure) => Err(Mishap::Cut(failure)),
        };
        let ended = Ended {
            began: self.began,
            has_checkpoints: !self.job.program.checkpoint().is_empty(),
            is_observed: self.is_observed,
        };
        let Findings { mut changes, mut parts, mut doubt, has_connected } =
            match (&code, stage.crew()) {
                (Err(Mishap::Cut(_)), _) if !is_stopped => Findings::default(),
                (_, crew) => crew.map(|crew| crew.search(ended, holdings)).unwrap_or_default(),
            };
        let native = &site.commands.native;
        let is_live = native.is_live();
        let mut stray = None;
        if native.files == Files::Nothing {
            // There is no place for these changes, which are temporary files as a rule.
            let is_visible = |path: &&Path| {
                path.parent().is_some_and(is_temporary) && !is_hidden_in(path, Path::new("/tmp"))
            };
            stray = changes.paths().find(is_visible).map(Path::to_owned);
            changes = Changes::default();
            parts.clear();
            doubt = doubt.filter(|_| is_stopped);
        }
        if self.ground.terms.can_run_here && doubt.is_none() {
            doubt = match &code {
                Err(Mishap::Host(failure)) => Some(Reason::Host(Text::of(failure))),
                _ if self.ground.terms.account.is_none()
                    && advice::is_denial(&streams.stderr.text()) =>
                {
                    Some(Reason::Host(Text::of("programs have not the rights of root there")))
                }
                _ => advice::of_refusal(&streams.stderr.text(), &site.commands.host.allowance)
                    .map(|_| Reason::Offline),
            };
        }
        let mut transaction = Transaction { changes, doubt, failure: None, is_long: false };
        let has_changes = transaction.changes != Changes::default();
        transaction.is_long = has_changes && self.at.elapsed() >= LONG;
        let delivery =
            Delivery { node: self.visit.node, ticket: chunk.ticket, heavy_bytes: NEAR_BYTES };
        let output = |transaction: &Transaction, left: Left, streams, code, to: &Delivery<'_>| {
            self.output(transaction, &parts, left, streams, code, to)
        };
        let failure = match (code, &transaction.doubt) {
            (code, Some(_)) if is_live => {
                return output(
                    &transaction,
                    Left::default(),
                    streams,
                    code.unwrap_or(None),
                    &delivery,
                )
                .map(Verdict::Doubted);
            }
            (_, Some(reason)) if is_stopped => self.stopped(reason, has_connected, &streams),
            (Ok(code), _) => {
                // The author reports the missing output of a step, after all that this has printed.
                let left = self.left(chunk.step.is_none()).map_err(|message| Failure::OutFile {
                    message: bounded(message),
                    stderr: streams.stderr.text(),
                })?;
                self.check_whole(&transaction.changes, &left, &unfinished, &streams)?;
                if code.unwrap_or(0) == 0 {
                    self.check_result(stray, &left, &streams)?;
                    left.losses.iter().for_each(|loss| streams.remark(loss));
                }
                return output(&transaction, left, streams, code, &delivery).map(Verdict::Done);
            }
            (Err(Mishap::Own(failure)), _) => failure,
            (Err(Mishap::Host(failure) | Mishap::Cut(failure)), _) => return Err(failure),
        };
        if chunk.step.is_some() {
            return Err(failure);
        }
        // The logs travel by themselves.
        let is_log =
            |path: &String| self.job.program.logs().iter().any(|log| archive_path(log) == *path);
        let left = if self.job.keeps_rest {
            self.left(false).unwrap_or_default()
        } else {
            Left::default()
        };
        let is_committed = is_live && has_changes;
        if !left.files.keys().all(is_log) || has_changes && !is_committed {
            let none = Transaction::default();
            let (kept, parts) =
                if is_committed { (&none, &[][..]) } else { (&transaction, &parts[..]) };
            let remains =
                |streams, to: &Delivery<'_>| self.output(kept, parts, left, streams, None, to);
            delivery.remains(&mut streams, self.room.temporary(site), remains);
        }
        if !is_committed {
            return Err(failure);
        }
        transaction.failure = Some(failure.note());
        output(&transaction, Left::default(), streams, None, &delivery).map(Verdict::Failed)
    }

    /// Returns what the program has left in its own folder, if it has one. Its output files may be missing unless they `are_required`.
    fn left(&self, are_required: bool) -> Result<Left, String> {
        let Some(own) = self.own else { return Ok(Left::default()) };
        let returns_rest = self.visit.chunk.step.as_ref().is_some_and(|step| step.returns_rest);
        let keeps_rest = self.job.keeps_rest || returns_rest;
        own.search(&ProgramSpec { keeps_rest, ..self.job.clone() }, are_required)
    }

    /// Checks that a `stray` file, which cannot come home, is not the only result of the program.
    fn check_result(
        &self,
        stray: Option<PathBuf>,
        left: &Left,
        streams: &Streams,
    ) -> Result<(), Failure> {
        let has_result = !streams.stdout.is_empty() || !left.files.is_empty();
        match stray {
            Some(path) if self.job.keeps_rest && !has_result => Err(Failure::Native {
                message: bounded(unsaved_files(&format!("`{}`", path.display()))),
                hint: "let it write into its working folder, or add --discard".to_owned(),
                code: None,
                stderr: streams.stderr.text(),
            }),
            _ => Ok(()),
        }
    }

    /// Returns the failure of a pack's chunk that has been stopped for a reason. The author's machine can run it instead,
    /// unless its effects could happen twice, or it needs this machine's software.
    fn stopped(&self, reason: &Reason, has_connected: bool, streams: &Streams) -> Failure {
        let Setting { folder, home, .. } = &self.ground.setting;
        let Diagnostic { message, mut hint } = reason.explain_for(folder, home);
        if let Reason::Missed(path) = reason
            && !is_wide(path, home)
        {
            let option = if self.ground.is_steady(path) { "--with" } else { "--serve" };
            let repository = path.ancestors().find(|above| above.ends_with(".git"));
            let word = shell_word(repository.unwrap_or(path));
            hint = format!("if you trust the other machines, add `{option} {word}`");
            if self.job.program.has_snapshot() && self.ground.is_steady(path) {
                hint = format!(
                    "later jobs get the software that a run by `essaim attach` uses; or add `--with {word}`"
                );
            }
        }
        let hint = bounded(hint);
        if self.job.program.has_snapshot() && !has_connected {
            return Failure::Dropped { message: bounded(message), hint };
        }
        let message = bounded(format!("the program was stopped: {message}"));
        Failure::Native { message, hint, code: None, stderr: streams.stderr.text() }
    }

    /// Returns the status with which a step ends, or `None` for the success of another chunk.
    fn code(&self, status: ExitStatus, streams: &mut Streams) -> Result<Option<u8>, Mishap> {
        let Visit { stage, chunk, site, is_first, .. } = *self.visit;
        let job = self.job;
        let host = &site.commands.host;
        let native = &site.commands.native;
        if native.software == Software::Preferred
            && native.platform != platform()
            && (is_first || !status.success())
        {
            streams.remark(&format!(
                "a {} machine gets your files, and runs its own software",
                platform()
            ));
        }
        let failure = |streams: &Streams| ending::failure(job, host, status, streams.stderr.text());
        if let Some(crew) = stage.crew() {
            // A program can also choose this status.
            let is_full = || status.code().is_none() || crew.written_bytes() >= host.disk_bytes;
            if shell_status(status) == Some(watch::TOO_LONG) && is_full() {
                return Err(Mishap::Host(watch::no_room(host.disk_bytes, streams.stderr.text())));
            }
            self.check_room()?;
            if self.kills.explain(status) || shell_status(status) == Some(ILLEGAL_INSTRUCTION) {
                return Err(Mishap::Host(failure(streams)));
            }
        }
        if site.commands.native.serves {
            // Such a program reports the failures of its own in its answer.
            return Err(Mishap::Host(failure(streams)));
        } else if chunk.step.is_some()
            && let Some(code) =
                ending::of_step(job, host, status, self.kills, streams).map_err(Mishap::Cut)?
        {
            return Ok(Some(code));
        } else if !status.code().is_some_and(|code| job.ok.contains(code)) {
            return Err(Mishap::Own(failure(streams)));
        }
        advice::of_refusal(&streams.stderr.text(), &host.allowance)
            .iter()
            .for_each(|hint| streams.remark(hint));
        Ok(None)
    }

    /// Checks that the disk of a view is not full. The program may have ignored an error that it would not have had at home.
    fn check_room(&self) -> Result<(), Mishap> {
        let free = || free_bytes(self.room.temporary(self.visit.site));
        if !self.room.is_real() && free().is_ok_and(|free| free < FULL_BYTES) {
            return Err(Mishap::Cut(Failure::of_disk(&ErrorKind::StorageFull.into())));
        }
        Ok(())
    }

    /// Checks that none of the files that were `unfinished` when the last processes were killed has changed.
    fn check_whole(
        &self,
        changes: &Changes,
        left: &Left,
        unfinished: &[PathBuf],
        streams: &Streams,
    ) -> Result<(), Failure> {
        let is_new = |found: Attributes| found.form == Form::File && found.changed >= self.began;
        let own_folder = self.own.and_then(|own| own.folder.canonicalize().ok());
        let is_users = |file: &Path| {
            self.room.is_real() && own_folder.as_ref().is_none_or(|own| !file.starts_with(own))
        };
        let real = unfinished
            .iter()
            .filter(|file| is_users(file) && Attributes::at(file).is_some_and(is_new));
        let changed = changes.paths().filter(|path| unfinished.contains(&self.room.place(path)));
        let is_open = |path: &&Path| {
            let real = self.own.and_then(|own| own.folder.join(path).canonicalize().ok());
            real.is_some_and(|real| unfinished.contains(&real))
        };
        let own =
            left.files.keys().map(Path::new).filter(|path| !unfinished.is_empty() && is_open(path));
        match own.chain(changed).chain(real.map(PathBuf::as_path)).next() {
            Some(path) => Err(ending::unfinished(&path.to_string_lossy(), streams.stderr.text())),
            None => Ok(()),
        }
    }

    /// Joins what a program has printed, its transaction with the `parts` of its files, what it has `left` in its own folder, and its
    /// standard error. A step has an
    /// exit `status`.
    fn output(
        &self,
        transaction: &Transaction,
        parts: &[Part],
        left: Left,
        mut streams: Streams,
        status: Option<u8>,
        delivery: &Delivery<'_>,
    ) -> Result<Output, Failure> {
        let encoded =
            (*transaction != Transaction::default()).then(|| (TRANSACTION, encode(transaction)));
        let process_end = streams.process_end.map(|end| (PROCESS_END, encode(&end)));
        let ending = status.map(|status| (ENDING, streams.ending(status)));
        let in_memory: Vec<(&str, Vec<u8>)> =
            [encoded, left.modes.map(|modes| (MODES, modes)), ending, process_end]
                .into_iter()
                .flatten()
                .collect();
        let Streams { stdout, stderr, .. } = streams;
        let is_needless = transaction.doubt.is_some() || self.visit.site.commands.native.serves;
        let stderr = if is_needless { Tail::default() } else { stderr };
        let add = |output: &mut Collector, path: &str, len| {
            if let Some((_, bytes)) = in_memory.iter().find(|(name, _)| *name == path) {
                return add_bytes(output, bytes);
            }
            let part = path
                .strip_prefix(CHANGED)
                .and_then(|index| parts.get(index.parse::<usize>().ok()?));
            let added = match (part, self.own) {
                (Some(Part(file, ranges)), _) => {
                    let file = self.room.reach(self.visit.site, file);
                    ranges.iter().try_for_each(|range| delivery.add(output, &file, range.clone()))
                }
                (None, Some(own)) => delivery.add(output, &own.folder.join(path), 0..len),
                (None, None) => Err(ErrorKind::NotFound.into()),
            };
            added.map_err(|error| {
                let message =
                    format!("a file that the program has written cannot be read: {error}");
                ChunkError::OutFile { message, stderr: stderr.text() }
            })
        };
        let len = |Part(_, ranges): &Part| ranges.iter().map(|range| range.end - range.start).sum();
        let files =
            parts.iter().enumerate().map(|(index, part)| (format!("{CHANGED}{index}"), len(part)));
        let others = in_memory.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.len() as u64));
        let all = left.files.into_iter().chain(files).chain(others).collect();
        Ok(with_archive(stdout, all, left.tree, add, stderr.bytes())?)
    }
}
