//! End of a native chunk: the failure for which its exit status stands, and the files that join its output.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::ops::Range;
use std::path::Path;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::frame;
use essaim_os::channel::ToParent;
use essaim_os::file::AtOffset;
use essaim_os::native::{send_file, was_terminated};
use essaim_os::process::{describe_end, shell_status};
use essaim_wasi::{ChunkError, Collector, Output, ProgramSpec};

use super::host::NativeMachine;
use super::watch::Streams;
use super::{TERMINATED, advice, terminated};
use crate::error::{Failure, bounded};
use crate::message::Report;
use crate::process::child::Message;

/// Exit status by which a shell reports a program that it cannot start.
const NOT_STARTED: i32 = 126;
/// Exit status for SIGKILL.
const KILLED: i32 = 137;
/// Time in which SIGTERM reaches this process, if it has ended a program and is meant for all.
const SIGNALS: Duration = Duration::from_millis(200);

/// Number of the processes that this machine's kernel has killed for lack of memory.
#[derive(Clone, Copy, PartialEq, PartialOrd)]
pub(super) struct Kills(u64);

impl Kills {
    /// Number that explains no status.
    pub(super) const UNKNOWN: Kills = Kills(u64::MAX);

    pub(super) fn now() -> Kills {
        let counts = std::fs::read_to_string("/proc/vmstat").unwrap_or_default();
        Kills(
            counts
                .lines()
                .find_map(|line| line.strip_prefix("oom_kill ")?.parse().ok())
                .unwrap_or(0),
        )
    }

    /// True if a program that has begun at this number may have got its status for lack of memory.
    pub(super) fn explain(self, status: ExitStatus) -> bool {
        shell_status(status) == Some(KILLED) && Kills::now() > self
    }
}

/// Forgets the signals that have come before a chunk begins.
pub(super) fn begin() {
    was_terminated(Duration::ZERO);
}

/// True if all processes of the worker have got SIGTERM during a chunk, as from Slurm. The program may then have ended
/// early, with any status.
pub(super) fn is_void(failure: Option<&Failure>) -> bool {
    let status = failure.and_then(|failure| failure.note().exit_status());
    was_terminated(if status == Some(TERMINATED) { SIGNALS } else { Duration::ZERO })
}

/// Returns the failure of a program that cannot be started. Another machine may start it.
pub(super) fn not_started(command: &str, error: &io::Error) -> Failure {
    let hint = match error.kind() {
        ErrorKind::PermissionDenied => {
            "it must be executable, for the user `nobody` if essaim runs as root; if the disk \
             of its folder is mounted with `noexec`, name another folder there with --scratch"
        }
        _ => "check that this machine has the program's interpreter and libraries",
    };
    let message = bounded(format!("`{command}` cannot be started: {error}"));
    Failure::Native {
        message,
        hint: hint.to_owned(),
        code: Some(NOT_STARTED),
        stderr: String::new(),
    }
}

/// Returns the failure of a program that has ended with a status that is no success.
pub(super) fn failure(
    job: &ProgramSpec,
    host: &NativeMachine,
    status: ExitStatus,
    stderr: String,
) -> Failure {
    let code = status.code();
    let hint = advice::of_failure(&stderr, job, &host.allowance);
    let message = match (code, &hint) {
        (Some(code), None) => return Failure::Exit { code, unread: false, stderr },
        (Some(code), Some(_)) => format!("the program ended with exit status {code}"),
        (None, _) => format!("the program {}", describe_end(status)),
    };
    let hint = bounded(hint.unwrap_or_default());
    let code = shell_status(status);
    Failure::Native { message, hint, code, stderr }
}

/// Returns the failure of a program that has left a process which still wrote the file `path`.
pub(super) fn unfinished(path: &str, stderr: String) -> Failure {
    Failure::Native {
        message: bounded(format!("a process in the background was killed while it wrote `{path}`")),
        hint: "let the program wait for its processes, as `wait` does in a script".to_owned(),
        code: None,
        stderr,
    }
}

/// Returns the status with which a step ends, and adds the remarks on it. Returns `None` if this machine has lacked the
/// memory for the step, which may then run elsewhere. Fails if all processes of the worker have got SIGTERM.
pub(super) fn of_step(
    job: &ProgramSpec,
    host: &NativeMachine,
    status: ExitStatus,
    kills: Kills,
    streams: &mut Streams,
) -> Result<Option<u8>, Failure> {
    let code = match shell_status(status) {
        Some(TERMINATED) if was_terminated(SIGNALS) => return Err(terminated()),
        _ if kills.explain(status) => return Ok(None),
        Some(code) => code,
        None => return Ok(None),
    };
    let errors = streams.stderr.text();
    let hint = match code {
        0 => advice::of_refusal(&errors, &host.allowance),
        _ => advice::of_failure(&errors, job, &host.allowance),
    };
    // The parent of a process reports its death.
    let is_told = status.code().is_none() && streams.process_end.is_none();
    let death = is_told.then(|| format!("the program {}", describe_end(status)));
    death.as_deref().into_iter().chain(hint).for_each(|remark| streams.remark(remark));
    Ok(Some(code as u8))
}

/// Adds bytes in memory to an output.
pub(super) fn add_bytes(output: &mut Collector, bytes: &[u8]) -> Result<(), ChunkError> {
    output.copy(bytes.len() as u64, |into, at| {
        into.copy_from_slice(&bytes[at as usize..][..into.len()]);
        Ok(())
    })
}

/// Way in which the files of a chunk join its output.
pub(super) struct Delivery<'a> {
    pub(super) node: &'a ToParent,
    pub(super) ticket: u64,
    /// Length from which the node copies a file itself, in bytes. Some disks then share its bytes.
    pub(super) heavy_bytes: u64,
}

impl Delivery<'_> {
    /// Sends the remains of a chunk that has failed with some `streams`. `output` joins its files to other streams, by
    /// another delivery. The file for them lies in the folder `temporary`.
    pub(super) fn remains(
        &self,
        streams: &mut Streams,
        temporary: &Path,
        output: impl FnOnce(Streams, &Delivery<'_>) -> Result<Output, Failure>,
    ) {
        let send = || {
            let file = Arc::new(tempfile::tempfile_in(temporary)?);
            let parts = Arc::clone(&file);
            // The length of the file shows an error.
            let drain = Box::new(move |_, bytes: Bytes| drop((&*parts).write_all(&bytes)));
            let stdout = Collector::new(u64::MAX, Some(drain));
            let made = output(Streams::new(stdout), &Delivery { heavy_bytes: u64::MAX, ..*self });
            let made = made.map_err(|failure| io::Error::other(failure.note().message))?;
            (&*file).write_all(&made.bytes)?;
            let len = made.passed + made.bytes.len() as u64;
            if file.metadata()?.len() != len {
                return Err(ErrorKind::StorageFull.into());
            } else if len == 0 {
                return Ok(());
            }
            let ticket = self.ticket;
            let report =
                Report::Checkpoint { ticket, has_failed: true, len, file: Default::default() };
            send_file(self.node, &frame::frame(&Message::Reports(vec![report]))?, &file)
        };
        if let Err(error) = send() {
            streams.remark(&format!("the files of the failed program cannot be kept: {error}"));
        }
    }

    /// Adds a range of a file to an output.
    pub(super) fn add(
        &self,
        output: &mut Collector,
        file: &Path,
        range: Range<u64>,
    ) -> io::Result<()> {
        let file = File::open(file)?;
        let len = range.end - range.start;
        if len < self.heavy_bytes || range.start > 0 {
            return output.copy(len, |into, at| file.read_exact_at(into, range.start + at));
        }
        let report = Report::File {
            ticket: self.ticket,
            at: output.skip(len),
            len,
            file: Default::default(),
        };
        send_file(self.node, &frame::frame(&Message::Reports(vec![report]))?, &file)
    }
}
