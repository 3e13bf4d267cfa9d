//! Signals for tests.

use std::process::Command;

/// Sends a signal, such as `INT`, to a process. Returns true if the process exists.
pub fn signal(process: u32, signal: &str) -> bool {
    let status = Command::new("kill").arg(format!("-{signal}")).arg(process.to_string()).status();
    status.is_ok_and(|status| status.success())
}
