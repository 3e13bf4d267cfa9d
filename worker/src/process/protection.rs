//! Check of the protection that this machine gives to sandbox processes. A process gives up its
//! rights like one that runs chunks, and reports what the operating system has enforced.

use std::io;
use std::process::Stdio;

use essaim_os::confine::{self, Purpose};
use serde::{Deserialize, Serialize};

use super::Launch;

/// First command-line argument of a sandbox process that only checks its protection.
pub(super) const CHECK: &str = "check";

/// Protection by the operating system, in addition to WebAssembly, in a sandbox process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Protection {
    /// Version of Landlock (Linux sandboxing) that the kernel enforces. `None` if it enforces none.
    pub landlock: Option<i32>,
    /// True if seccomp forbids all system calls that a sandbox process does not need.
    pub seccomp: bool,
    /// True if the process could not change from root to another user.
    pub is_root: bool,
}

impl Protection {
    /// Starts a sandbox process, and returns its protection.
    ///
    /// # Errors
    /// Returns an error if the process cannot be started, or cannot give up its rights.
    pub fn find(launch: &Launch) -> io::Result<Protection> {
        let mut command = launch.command(&[CHECK.to_owned()]);
        let done = command.stderr(Stdio::piped()).output()?;
        match postcard::from_bytes::<Result<Protection, String>>(&done.stderr) {
            Ok(Ok(protection)) if done.status.success() => Ok(protection),
            Ok(Err(reason)) => Err(io::Error::other(reason)),
            _ => Err(io::Error::other(format!("it ended early ({})", done.status))),
        }
    }

    /// Gives up the rights of the calling process, and returns its protection.
    pub(super) fn of_this_process() -> Result<Protection, String> {
        let purpose = Purpose::Run { memory_bytes: 0, file_bytes: 0 };
        let landlock = confine::give_up_rights(purpose)?;
        let is_root = confine::is_root();
        // This must come last, as it forbids the call above.
        let seccomp = confine::IS_CONFINED && confine::forbid_calls(purpose).is_ok();
        Ok(Protection { landlock, seccomp, is_root })
    }
}
