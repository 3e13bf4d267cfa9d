//! Jobs on this machine. They run as in a shell, on the real files.

use std::io::{self, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use essaim_base::blob::{Blob, PIECE};
use essaim_os::file::name_of_bytes;
use essaim_os::process::shell_status;
use essaim_os::signal::{GroupSignal, signal_group};
use futures::future::OptionFuture;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, ChildStdin};
use tokio::sync::watch;
use tokio::time::{Instant, timeout, timeout_at};

use super::attempt::{Attempt, Ending, Outcome};
use super::groups::{GRACE, Groups};
use super::printer::{Inlet, unprinted};
use crate::fail::Fail;

/// Time for which the processes that a job has left in the background can still add to its output.
const AFTERMATH: Duration = Duration::from_millis(50);
/// Number of bytes that a pipe holds, at most.
const PIPE_BYTES: usize = 1 << 20;

/// Runner of jobs on this machine.
pub struct Local<'a> {
    pub groups: &'a Groups,
    pub shell: &'a Path,
    pub temporary: Option<&'a Path>,
    pub timeout: Option<Duration>,
    /// True if jobs print to the streams of this process themselves.
    pub is_direct: bool,
}

/// Writes the input of a job, as far as that reads it.
async fn feed(mut to: ChildStdin, input: &[Blob]) -> io::Result<()> {
    for part in input {
        for at in (0..part.len()).step_by(PIECE) {
            if to.write_all(&part.read(at, PIECE)?).await.is_err() {
                return Ok(());
            }
        }
    }
    Ok(())
}

/// Passes a stream of a job on, until it ends or the job has.
async fn pass_on(
    from: Option<impl AsyncRead + Unpin + TryInto<Stdio>>,
    mut to: Inlet,
    mut has_ended: watch::Receiver<bool>,
) -> io::Result<()> {
    let Some(mut from) = from else { return Ok(()) };
    let mut piece = Vec::with_capacity(64 << 10);
    // Bytes that were read since the end of the job. Those beyond the content of a pipe are from the background.
    let mut late = 0;
    let mut deadline = None;
    loop {
        piece.clear();
        let read = match deadline {
            Some(deadline) if late > PIPE_BYTES && Instant::now() > deadline => break,
            // A slow reader of the output must not cost what the job has left in the pipe.
            Some(deadline) => {
                match timeout_at(deadline, tokio::task::unconstrained(from.read_buf(&mut piece)))
                    .await
                {
                    Ok(read) => read.inspect(|len| late += len)?,
                    Err(_) => break,
                }
            }
            None => tokio::select! {
                biased;
                _ = has_ended.changed() => {
                    deadline = Some(Instant::now() + AFTERMATH);
                    continue;
                }
                read = from.read_buf(&mut piece) => read?,
            },
        };
        if read == 0 {
            return Ok(());
        }
        to.write_all(&piece)?;
    }
    // Without a reader, the process in the background would die at its next write.
    if let Ok(pipe) = from.try_into() {
        let _ = tokio::process::Command::new("cat")
            .stdin(pipe)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn();
    }
    Ok(())
}

impl Local<'_> {
    /// Waits for the shell of a job, and ends the job if it takes too long.
    async fn wait(&self, child: &mut Child, leader: u32) -> io::Result<Ending> {
        let Ok(status) = timeout(self.timeout.unwrap_or(Duration::MAX), child.wait()).await else {
            signal_group(leader, GroupSignal::Terminate);
            let _ = timeout(GRACE, child.wait()).await;
            signal_group(leader, GroupSignal::Kill);
            return child.wait().await.map(|_| Ending::TimedOut);
        };
        let status = status?;
        Ok(match status.code() {
            Some(code) => Ending::Status(code as u8),
            None => Ending::Signal((shell_status(status).unwrap_or(255) - 128) as u8),
        })
    }

    /// Runs a job, and passes its streams to `inlets`.
    ///
    /// # Errors
    /// Returns an error if the shell cannot start, if the input cannot be read, or if the output cannot be written.
    pub async fn run(&self, attempt: &Attempt, [out, errors]: [Inlet; 2]) -> Result<Outcome, Fail> {
        let mut command = Command::new(self.shell);
        command.arg("-c").arg(name_of_bytes(&attempt.script)).envs(attempt.variables());
        command.envs(self.temporary.map(|folder| ("TMPDIR", folder)));
        command.stdin(if attempt.job.input.is_empty() { Stdio::null() } else { Stdio::piped() });
        if !self.is_direct {
            command.stdout(Stdio::piped()).stderr(Stdio::piped());
        }
        let (mut child, leader) = self.groups.start(command).map_err(|error| {
            let hint = match error.kind() {
                io::ErrorKind::ArgumentListTooLong => {
                    "its command is too long: pass long values in files"
                }
                _ => "lower -j, or raise `ulimit -u` and `ulimit -n`",
            };
            Fail::new(format!("cannot start job {}: {error}", attempt.job.number), hint)
        })?;
        let (ended, mut has_ended) = watch::channel(false);
        let out = pass_on(child.stdout.take(), out, has_ended.clone());
        let errors = pass_on(child.stderr.take(), errors, has_ended.clone());
        let feeding = OptionFuture::from(child.stdin.take().map(|to| feed(to, &attempt.job.input)));
        let feeding = async {
            tokio::select! {
                Some(fed) = feeding => fed.map_err(|error| Fail::new(format!("cannot read the input: {error}"), "check its disk")),
                _ = has_ended.changed() => Ok(()),
            }
        };
        let waiting = async {
            let ending = self.wait(&mut child, leader).await;
            self.groups.forget(leader);
            ended.send_replace(true);
            ending
                .map_err(|error| Fail::new(format!("cannot wait for a job: {error}"), "report it"))
        };
        let printing = async { tokio::try_join!(out, errors).map_err(unprinted) };
        let (ending, ..) = tokio::try_join!(waiting, feeding, printing)?;
        let host = attempt.job.visit.as_ref().map_or(":", |visit| &visit.host).to_owned();
        Ok(Outcome { ending, host })
    }
}
