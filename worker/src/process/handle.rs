//! Handle of a sandbox process. One for native programs stands for a whole tree of processes.

use std::io;
use std::process::{Child, Command, ExitStatus};
use std::time::Duration;

use essaim_os::confine::{Leash, Purpose};
use essaim_os::{native, process};

/// Sandbox process that was started, and that nobody has waited for.
#[derive(Debug)]
pub(super) struct Handle {
    pub(super) child: Child,
    pub(super) is_native: bool,
    _leash: Leash,
}

/// Clock that shows the CPU time of a sandbox process.
#[derive(Debug, Clone, Copy)]
pub(super) struct Clock {
    pid: u32,
    is_native: bool,
}

impl Handle {
    /// Starts a sandbox process with the nice value `nice`. The caller marks a native one.
    pub(super) fn start(mut command: Command, purpose: Purpose, nice: u8) -> io::Result<Handle> {
        let (child, leash) = Leash::start(&mut command, purpose, nice)?;
        Ok(Handle { child, is_native: false, _leash: leash })
    }

    pub(super) fn clock(&self) -> Clock {
        Clock { pid: self.child.id(), is_native: self.is_native }
    }

    /// Suspends the process, or resumes it.
    pub(super) fn set_suspended(&mut self, is_suspended: bool) {
        if !self.is_native {
            process::set_suspended(&mut self.child, is_suspended);
        } else if matches!(self.child.try_wait(), Ok(None)) {
            native::suspend_descendants(self.child.id(), is_suspended);
        }
    }

    /// Ends the process, unless it has ended by itself.
    pub(super) fn kill(&mut self) {
        if self.is_native { native::dismiss(&mut self.child) } else { drop(self.child.kill()) }
    }

    /// Ends the process, and returns its status.
    pub(super) fn end(mut self) -> Option<ExitStatus> {
        self.kill();
        self.child.wait().ok()
    }
}

impl Clock {
    /// Returns the CPU time used so far. Zero if the process is gone.
    pub(super) fn read(self) -> Duration {
        if self.is_native {
            native::usage(self.pid, u64::MAX).cpu
        } else {
            process::cpu_time(self.pid)
        }
    }
}
