//! Start of sandbox processes, and the check that they contain the programs of other people.

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use essaim_os::confine::IS_CONFINED;
use essaim_os::process::this_executable;
use essaim_worker::Sandbox;
use essaim_worker::process::{Launch, Protection, sandbox};

use super::StartError;

/// First command-line argument that makes the executable run as a sandbox process. It is not meant
/// for users.
const ARGUMENT: &str = "sandbox-process";

/// True if this executable can start itself as a sandbox process.
static READY: AtomicBool = AtomicBool::new(false);

/// Runs this process as a sandbox if it was started for that purpose. In that case, the function
/// never returns. Otherwise only notes that this executable can start itself as a sandbox process.
pub fn run_if_started_as_sandbox() {
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next().is_some_and(|first| first == ARGUMENT) {
        let status = sandbox(arguments);
        std::process::exit(i32::from(status != ExitCode::SUCCESS));
    }
    READY.store(true, Ordering::Relaxed);
}

/// Returns true if this executable can start itself as a sandbox process, because `sandbox::init` has been
/// called.
pub(crate) fn is_ready() -> bool {
    READY.load(Ordering::Relaxed)
}

/// Returns the command that starts a sandbox process.
pub fn launch() -> Launch {
    let program = this_executable().unwrap_or_else(|_| PathBuf::from("essaim"));
    Launch { program, words: vec![OsString::from(ARGUMENT)] }
}

/// Checks that other people's programs may run in `sandbox`, and returns the protection that they
/// find there. Starts a sandbox process for this purpose, and waits for it.
///
/// # Errors
/// Returns an error if the programs would run in the node's own process, or if a sandbox process
/// cannot run. On Linux, also returns an error if the kernel does not filter system calls
/// (seccomp).
pub fn check(sandbox: &Sandbox) -> Result<Protection, StartError> {
    let Sandbox::Processes(config) = sandbox else { return Err(StartError::Uncontained) };
    if config.launch == launch() && !is_ready() {
        // The executable would start itself for ever.
        return Err(StartError::Uncontained);
    }
    demand_seccomp(Protection::find(&config.launch).map_err(StartError::Sandbox)?)
}

/// Refuses a protection without seccomp on Linux. Other systems do not have it.
fn demand_seccomp(protection: Protection) -> Result<Protection, StartError> {
    if IS_CONFINED && !protection.seccomp {
        return Err(StartError::NoSeccomp);
    }
    Ok(protection)
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn a_kernel_without_seccomp_is_refused_and_one_without_landlock_is_not() {
        let judge =
            |seccomp| demand_seccomp(Protection { landlock: None, seccomp, is_root: false });
        assert!(judge(true).is_ok());
        assert!(matches!(judge(false), Err(StartError::NoSeccomp)));
    }
}
