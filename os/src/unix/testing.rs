//! Signals and links for tests.

use std::io;
use std::path::Path;
use std::process::Command;

/// Sends a signal, such as `INT`, to a process. Returns true if the process exists.
pub fn signal(process: u32, signal: &str) -> bool {
    let status = Command::new("kill").arg(format!("-{signal}")).arg(process.to_string()).status();
    status.is_ok_and(|status| status.success())
}

/// Creates a symbolic link.
pub fn symlink(target: impl AsRef<Path>, link: impl AsRef<Path>) -> io::Result<()> {
    std::os::unix::fs::symlink(target, link)
}
