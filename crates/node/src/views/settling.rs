//! End of a chunk with a view: its changes are committed, or it is dropped and runs here, or it fails by name.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_jobs::{ChunkIndex, Diagnostic, FailureKind, FailureNote, NodeId};
use essaim_store::SealedOutput;
use essaim_view::homecoming::{Cause, Mark, Rescued, kept};
use essaim_view::reason::Reason;
use essaim_view::source::Source;

use super::audience::Audience;
use super::returned::{Returned, copy};

/// Result of an output.
#[derive(Debug)]
pub enum Settled {
    /// The output counts, and its changes are made. If it has a receipt, the blob is that.
    Done(Blob),
    /// The output stands for a failure.
    Rejected(FailureNote),
    /// Nobody waits for the chunk at present.
    Unwanted,
}

/// Output of a chunk on its way. No further run of the chunk begins meanwhile.
#[derive(Debug)]
pub struct Settling {
    audience: Arc<Audience>,
    chunk: ChunkIndex,
    /// Other machine on which the chunk has run, unless it has run on this one.
    host: Option<NodeId>,
    /// Path that the output gets, without its files, together with its changes.
    receipt: Option<PathBuf>,
}

impl Drop for Settling {
    fn drop(&mut self) {
        let arriving = &mut self.audience.fates.locked().arriving;
        arriving.entry(self.chunk).and_modify(|count| *count -= 1);
        arriving.retain(|_, count| *count > 0);
    }
}

/// Writes an output without its changes to a new file.
fn write_receipt(output: &SealedOutput, path: &Path) -> io::Result<Blob> {
    path.parent().map_or(Ok(()), essaim_base::private_files::folder)?;
    let file = essaim_os::private::options().read(true).create(true).truncate(true).open(path)?;
    output.without_changes()?.iter().try_for_each(|part| copy(part, &file))?;
    Ok(SealedOutput::in_file(File::open(path)?)?.bytes)
}

impl Settling {
    pub fn begin(
        audience: &Arc<Audience>,
        chunk: ChunkIndex,
        host: Option<NodeId>,
        receipt: Option<PathBuf>,
    ) -> Settling {
        *audience.fates.locked().arriving.entry(chunk).or_default() += 1;
        Settling { audience: Arc::clone(audience), chunk, host, receipt }
    }

    /// Settles an output that has arrived. `is_wanted` is asked at the last moment. Blocks.
    ///
    /// # Errors
    /// Returns [`io::ErrorKind::InvalidData`] if no worker can have made the output, or the error of this machine's disk.
    pub fn settle(&self, bytes: Blob, is_wanted: &dyn Fn() -> bool) -> io::Result<Settled> {
        let Settling { ref audience, chunk, .. } = *self;
        let output = SealedOutput { bytes, worker: NodeId([0; 32]), failed: false, cpu: None };
        let source = audience.source().map_err(io::Error::other)?;
        let Some(mut returned) = Returned::in_output(&output)? else {
            self.on_end(&source, true);
            return Ok(Settled::Done(output.bytes));
        };
        if let Some(reason) = returned.transaction.doubt.clone() {
            return Ok(self.reject(&source, &returned, &reason));
        } else if audience.fates.locked().committed.contains(chunk) {
            return Ok(Settled::Unwanted);
        }
        let home = &audience.views.home;
        let failure = returned.transaction.failure.take();
        let receipt = if failure.is_some() { None } else { self.receipt.as_ref() };
        let draft = receipt
            .map(|receipt| receipt.with_added_extension(format!("{:x}", rand::random::<u64>())));
        let counted = draft.as_ref().map(|draft| write_receipt(&output, draft)).transpose();
        let marks = Vec::from_iter(
            draft.iter().zip(receipt).map(|(from, to)| Mark::Renamed(from.into(), to.into())),
        );
        Rescued::of_run(home, audience.run.id).give_way_to(&mut returned.transaction.changes);
        let is_wanted = &|| audience.is_served() && is_wanted();
        let made = counted.map(|counted| {
            (
                counted,
                returned.on_its_way(home, marks, is_wanted, |homecoming| source.commit(homecoming)),
            )
        });
        // After a commit, it has another name.
        draft.iter().for_each(|draft| _ = std::fs::remove_file(draft));
        Ok(match made? {
            (counted, Ok(())) => {
                if audience.step.is_some()
                    && let Some(host) = self.host
                {
                    source.on_step(host, &returned.transaction.changes);
                }
                self.on_end(&source, failure.is_none());
                let of_program =
                    |note: FailureNote| FailureNote { kind: FailureKind::Exit, ..note };
                failure.map(of_program).map_or_else(
                    || Settled::Done(counted.unwrap_or(output.bytes)),
                    Settled::Rejected,
                )
            }
            (_, Err(Cause::Unwanted)) => Settled::Unwanted,
            (_, Err(Cause::Broken(cause, unsaved))) => {
                let Diagnostic { message, hint } = source.explain(&cause.reason());
                failed(
                    format!("only a part of its changes was made: {message}{}", kept(&unsaved)),
                    &hint,
                )
            }
            (_, Err(cause)) => self.reject(&source, &returned, &cause.reason()),
        })
    }

    /// Notes the end of a run that counts. No other one follows if it `is_final`.
    fn on_end(&self, source: &Source, is_final: bool) {
        let Settling { ref audience, chunk, host, .. } = *self;
        match audience.footprints.get() {
            Some(footprints) if is_final => footprints.end((chunk, host)),
            Some(footprints) => footprints.forget(chunk),
            None => {}
        }
        if host.is_some() {
            audience.views.on_commit(audience.job, chunk);
        }
        {
            let mut fates = audience.fates.locked();
            fates.began.remove(&chunk);
            if is_final {
                fates.committed.add(chunk);
            }
        }
        if host.is_some() {
            return audience.with_habits(source, |habits| habits.on_commit());
        }
        let reason = audience.with_habits(source, |habits| habits.on_end((audience.job, chunk)));
        if let Some(reason) = reason.filter(|reason| source.is_lasting(reason)) {
            audience.with_habits(source, |habits| habits.strike(reason));
        }
    }

    /// Drops a chunk for a reason, unless a run here would be no answer.
    fn reject(&self, source: &Source, returned: &Returned, reason: &Reason) -> Settled {
        let Settling { ref audience, chunk, host, .. } = *self;
        let (began, has_connected) = {
            let mut fates = audience.fates.locked();
            (fates.began.remove(&chunk), fates.connected.contains(chunk))
        };
        let Diagnostic { message, hint } = source.explain(reason);
        let may_learn = source.may_learn(reason);
        let obstacle = if has_connected && !audience.recourse.may_repeat {
            "it has connected to another machine, so it does not run again"
        } else if host.is_none() || !audience.recourse.can_run_here {
            "it cannot run on this machine instead, as with --cpus 0"
        } else if returned.transaction.is_long && matches!(reason, Reason::Wrote(_)) {
            "it has run for minutes, so it does not run again"
        } else {
            let taken = may_learn.then(|| began.map(|began| began.elapsed()).unwrap_or_default());
            audience.with_habits(source, |habits| {
                habits.on_drop((audience.job, chunk), reason.clone(), taken);
            });
            let hint = if may_learn { "essaim learns its paths from the run here" } else { &hint };
            return Settled::Rejected(FailureNote::new(FailureKind::Dropped, message, hint));
        };
        audience.with_habits(source, |habits| habits.on_end((audience.job, chunk)));
        if may_learn {
            source.want_lesson();
        }
        let unsaved =
            returned.on_its_way(&audience.views.home, Vec::new(), &|| true, |homecoming| {
                homecoming.set_aside()
            });
        failed(
            format!("{message}\n  {obstacle}; none of its changes was made{}", kept(&unsaved)),
            &hint,
        )
    }
}

fn failed(message: String, hint: &str) -> Settled {
    Settled::Rejected(FailureNote {
        deterministic: true,
        ..FailureNote::new(FailureKind::Dropped, message, hint)
    })
}
