//! Running native program, and the pipes to it.

use std::fs::File;
use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{Pid, PidfdFlags, WaitOptions, pidfd_open, wait};

/// Program that was started. Its pipes never block, and are `None` once the caller has closed them.
#[derive(Debug)]
pub struct Running {
    /// Pipe to the program's standard input.
    pub stdin: Option<File>,
    /// Pipe from the program's standard output.
    pub stdout: Option<File>,
    /// Pipe from the program's standard error.
    pub stderr: Option<File>,
    /// End of the program's first process.
    status: Option<ExitStatus>,
    pid: Pid,
    /// File that becomes readable at the end of the first process.
    end: OwnedFd,
}

impl Running {
    pub(super) fn start(mut command: Command) -> io::Result<Running> {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn()?;
        let pipe = |pipe: Option<OwnedFd>| {
            pipe.iter().try_for_each(|pipe| rustix::io::ioctl_fionbio(pipe, true))?;
            io::Result::Ok(pipe.map(File::from))
        };
        let pid = Pid::from_child(&child);
        Ok(Running {
            stdin: pipe(child.stdin.take().map(Into::into))?,
            stdout: pipe(child.stdout.take().map(Into::into))?,
            stderr: pipe(child.stderr.take().map(Into::into))?,
            status: None,
            pid,
            end: pidfd_open(pid, PidfdFlags::empty())?,
        })
    }

    /// Waits until a pipe can be read, the first process ends, or `timeout` has passed. With
    /// `has_input`, also returns if standard input can be written.
    pub fn wait(&self, has_input: bool, timeout: Duration) {
        let outputs = [&self.stdout, &self.stderr].into_iter().flatten().map(File::as_fd);
        let readable = outputs.chain(self.status.is_none().then(|| self.end.as_fd()));
        let mut files: Vec<_> =
            readable.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        if has_input && let Some(stdin) = &self.stdin {
            files.push(PollFd::new(stdin, PollFlags::OUT));
        }
        // After an interruption, the caller finds nothing new, and waits again.
        let _ = poll(&mut files, timeout.try_into().ok().as_ref());
    }

    /// Collects the processes that have ended. Once the first process has, returns its status, and
    /// true if the program has no other processes left.
    pub fn ended(&mut self) -> Option<(ExitStatus, bool)> {
        loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, status))) if pid == self.pid && self.status.is_none() => {
                    self.status = Some(ExitStatus::from_raw(status.as_raw()));
                }
                Ok(Some(_)) => {}
                others => return Some((self.status?, others.is_err())),
            }
        }
    }
}
