//! Running native program, and the pipes to it.

use std::fs::File;
use std::io::{self, PipeReader};
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Command, ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, poll};
use rustix::process::{
    Pid, PidfdFlags, Resource, Rlimit, WaitOptions, getrlimit, pidfd_open, setrlimit, wait,
};
use rustix::pty::{OpenptFlags, ioctl_tiocgptpeer, openpt, unlockpt};
use rustix::stdio::{dup2_stderr, dup2_stdin, dup2_stdout, stdout};
use rustix::termios::{OptionalActions, tcgetattr, tcsetattr};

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
    /// File that becomes readable at the end of the first process. A kernel before 5.3 has none.
    end: Option<OwnedFd>,
    /// Place in which a tracer tells the end. It alone may wait for the processes.
    traced: Option<Arc<Mutex<Option<End>>>>,
}

/// End of a program's first process.
#[derive(Clone, Copy, Debug)]
pub(super) struct End {
    pub(super) status: ExitStatus,
    /// True if the program has no other processes left.
    pub(super) is_alone: bool,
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
            end: pidfd_open(pid, PidfdFlags::empty()).ok(),
            traced: None,
        })
    }

    /// Starts a program whose tracer sets its `end`, and then closes the other end of `notice`.
    pub(super) fn traced(
        command: Command,
        end: Arc<Mutex<Option<End>>>,
        notice: PipeReader,
    ) -> io::Result<Running> {
        Ok(Running { end: Some(notice.into()), traced: Some(end), ..Running::start(command)? })
    }

    /// Waits until a pipe can be read, the first process ends, or `timeout` has passed. With
    /// `has_input`, also returns if standard input can be written.
    pub fn wait(&self, has_input: bool, timeout: Duration) {
        let outputs = [&self.stdout, &self.stderr].into_iter().flatten().map(File::as_fd);
        let readable =
            outputs.chain(self.end.iter().filter(|_| self.status.is_none()).map(AsFd::as_fd));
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
        if let Some(told) = &self.traced {
            let End { status, is_alone } = (*told.lock().unwrap_or_else(PoisonError::into_inner))?;
            return Some((*self.status.insert(status), is_alone));
        }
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

/// Gives a command files in place of the pipes for its three standard streams. If they `are_merged`, standard error is the same
/// as standard output.
#[allow(unsafe_code, reason = "the pipes of the standard library are put in place before")]
pub fn redirect(
    command: &mut Command,
    [input, output, errors]: [Option<File>; 3],
    are_merged: bool,
) {
    // SAFETY: between fork and exec, the closure only makes system calls.
    unsafe {
        command.pre_exec(move || {
            input.iter().try_for_each(dup2_stdin)?;
            output.iter().try_for_each(dup2_stdout)?;
            errors.iter().try_for_each(dup2_stderr)?;
            if are_merged {
                dup2_stderr(stdout())?;
            }
            Ok(())
        });
    }
}

/// Sets the limit of a command's stack, in bytes. The command does not start if this machine allows less.
#[allow(unsafe_code, reason = "the limit is for the child alone")]
pub fn limit_stack(command: &mut Command, bytes: Option<u64>) {
    let limit = Rlimit { current: bytes, ..getrlimit(Resource::Stack) };
    // SAFETY: between fork and exec, the closure only makes a system call.
    unsafe { command.pre_exec(move || Ok(setrlimit(Resource::Stack, limit)?)) };
}

/// Opens a terminal that passes all bytes as they are. Returns the end for a reader, which never blocks, and that for a program.
pub fn open_terminal() -> io::Result<(File, File)> {
    let flags = OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC;
    let reader = openpt(flags)?;
    unlockpt(&reader)?;
    let terminal = ioctl_tiocgptpeer(&reader, flags)?;
    let mut settings = tcgetattr(&terminal)?;
    settings.make_raw();
    tcsetattr(&terminal, OptionalActions::Now, &settings)?;
    rustix::io::ioctl_fionbio(&reader, true)?;
    Ok((reader.into(), terminal.into()))
}
