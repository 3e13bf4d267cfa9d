//! End of a chunk that runs as on its author's machine: its failure, or its output with a transaction.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use essaim_jobs::as_here::{CHANGED, TRANSACTION};
use essaim_jobs::native::platform;
use essaim_jobs::step::{ENDING, NEAR_BYTES};
use essaim_jobs::{Diagnostic, encode};
use essaim_os::file::{Attributes, Form, Moment, free_bytes};
use essaim_os::native as system;
use essaim_os::process::shell_status;
use essaim_view::changes::{Changes, Transaction};
use essaim_view::mirror::{Ended, Findings, Part};
use essaim_view::places::is_wide;
use essaim_view::reason::{Reason, Text};
use essaim_view::spelling::shell_word;
use essaim_view::wire::Ground;
use essaim_wasi::{ChunkError, Collector, Output, ProgramSpec, Tail, with_archive};

use super::super::stage::Room;
use super::Visit;
use crate::error::{Failure, bounded};
use crate::process::native::advice;
use crate::process::native::ending::{self, Delivery, Kills, add_bytes};
use crate::process::native::watch::{self, Streams};

/// Free space below which a disk counts as full, in bytes.
const FULL_BYTES: u64 = 1 << 20;
/// Time from which a chunk is too dear to be repeated for the place of its results.
const LONG: Duration = Duration::from_secs(120);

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
    /// Time of the beginning, by the clock of the disk.
    pub(super) began: Moment,
    pub(super) at: Instant,
    pub(super) kills: Kills,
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
        let ended =
            Ended { began: self.began, has_checkpoints: !self.job.program.checkpoint().is_empty() };
        let Findings { changes, parts, mut doubt, has_connected } = match (&code, stage.crew()) {
            (Err(Mishap::Cut(_)), _) if !is_stopped => Findings::default(),
            (_, crew) => crew.map(|crew| crew.search(ended, holdings)).unwrap_or_default(),
        };
        let is_live = self.job.program.as_here().is_some_and(|job| job.is_live());
        if self.ground.terms.can_run_here && doubt.is_none() {
            doubt = match &code {
                Err(Mishap::Host(failure)) => Some(Reason::Host(Text::of(failure))),
                _ if self.ground.terms.account.is_none()
                    && advice::is_denial(&streams.stderr.text()) =>
                {
                    Some(Reason::Host(Text::of("programs have not the rights of root there")))
                }
                _ => advice::of_refusal(
                    &streams.stderr.text(),
                    self.job,
                    &site.commands.host.allowance,
                )
                .map(|_| Reason::Offline),
            };
        }
        let mut transaction = Transaction { changes, doubt, failure: None, is_long: false };
        let has_changes = transaction.changes != Changes::default();
        transaction.is_long = has_changes && self.at.elapsed() >= LONG;
        let delivery =
            Delivery { node: self.visit.node, ticket: chunk.ticket, heavy_bytes: NEAR_BYTES };
        let output = |transaction: &Transaction, streams, code, to: &Delivery<'_>| {
            self.output(transaction, &parts, streams, code, to)
        };
        let failure = match (code, &transaction.doubt) {
            (code, Some(_)) if is_live => {
                return output(&transaction, streams, code.unwrap_or(None), &delivery)
                    .map(Verdict::Doubted);
            }
            (_, Some(reason)) if is_stopped => self.stopped(reason, has_connected, &streams),
            (Ok(code), _) => {
                self.check_whole(&transaction.changes, &unfinished, &streams)?;
                return output(&transaction, streams, code, &delivery).map(Verdict::Done);
            }
            (Err(Mishap::Own(failure)), _) if is_live && has_changes && chunk.step.is_none() => {
                transaction.failure = Some(failure.note());
                return output(&transaction, streams, None, &delivery).map(Verdict::Failed);
            }
            (Err(Mishap::Own(failure)), _) => failure,
            (Err(Mishap::Host(failure) | Mishap::Cut(failure)), _) => return Err(failure),
        };
        if has_changes && chunk.step.is_none() {
            let remains = |streams, to: &Delivery<'_>| output(&transaction, streams, None, to);
            delivery.remains(&mut streams, self.room.temporary(site), remains);
        }
        Err(failure)
    }

    /// Returns the failure of a pack's chunk that has been stopped for a reason. The author's machine can run it instead,
    /// unless its effects could happen twice, or it needs this machine's software.
    fn stopped(&self, reason: &Reason, has_connected: bool, streams: &Streams) -> Failure {
        let Diagnostic { message, mut hint } = reason.explain(&self.ground.setting.folder);
        if let Reason::Missed(path) = reason
            && is_wide(path, &self.ground.setting.home)
        {
            hint = "let it run on your machine: such a folder has too much to be sent".to_owned();
        } else if let Reason::Missed(path) = reason {
            let option = if self.ground.is_steady(path) { "--with" } else { "--serve" };
            let repository = path.ancestors().find(|above| above.ends_with(".git"));
            let word = shell_word(repository.unwrap_or(path));
            hint = format!("if you trust the other machines, add `{option} {word}`");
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
        if job.program.as_here().is_some_and(|job| job.platform != platform())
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
            if self.kills.explain(status) {
                return Err(Mishap::Host(failure(streams)));
            }
        }
        if site.commands.native.serves() {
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
        advice::of_refusal(&streams.stderr.text(), job, &host.allowance)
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
        unfinished: &[PathBuf],
        streams: &Streams,
    ) -> Result<(), Failure> {
        let is_new = |found: Attributes| found.form == Form::File && found.changed >= self.began;
        let real = unfinished
            .iter()
            .filter(|file| self.room.is_real() && Attributes::at(file).is_some_and(is_new));
        let changed = changes.paths().filter(|path| unfinished.contains(&self.room.place(path)));
        match changed.chain(real.map(PathBuf::as_path)).next() {
            Some(path) => Err(ending::unfinished(&path.to_string_lossy(), streams.stderr.text())),
            None => Ok(()),
        }
    }

    /// Joins what a program has printed, its transaction with the `parts` of its files, and its standard error. A step has an
    /// exit `status`.
    fn output(
        &self,
        transaction: &Transaction,
        parts: &[Part],
        mut streams: Streams,
        status: Option<u8>,
        delivery: &Delivery<'_>,
    ) -> Result<Output, Failure> {
        let encoded =
            (*transaction != Transaction::default()).then(|| (TRANSACTION, encode(transaction)));
        let ending = status.map(|status| (ENDING, streams.ending(status)));
        let in_memory: Vec<(&str, Vec<u8>)> = encoded.into_iter().chain(ending).collect();
        let Streams { stdout, stderr, .. } = streams;
        let is_needless = transaction.doubt.is_some() || self.visit.site.commands.native.serves();
        let stderr = if is_needless { Tail::default() } else { stderr };
        let add = |output: &mut Collector, path: &str, _| {
            let part = path
                .strip_prefix(CHANGED)
                .and_then(|index| parts.get(index.parse::<usize>().ok()?));
            let Some(Part(file, ranges)) = part else {
                let mut all = in_memory.iter().filter(|(name, _)| *name == path);
                return all.try_for_each(|(_, bytes)| add_bytes(output, bytes));
            };
            let file = self.room.reach(self.visit.site, file);
            ranges.iter().try_for_each(|range| delivery.add(output, &file, range.clone())).map_err(
                |error| {
                    let message = format!("a changed file cannot be read: {error}");
                    ChunkError::OutFile { message, stderr: stderr.text() }
                },
            )
        };
        let len = |Part(_, ranges): &Part| ranges.iter().map(|range| range.end - range.start).sum();
        let files =
            parts.iter().enumerate().map(|(index, part)| (format!("{CHANGED}{index}"), len(part)));
        let others = in_memory.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.len() as u64));
        Ok(with_archive(stdout, files.chain(others).collect(), None, add, stderr.bytes())?)
    }
}
