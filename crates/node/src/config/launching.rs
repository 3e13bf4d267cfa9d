//! Start of sandbox processes, and the check that they contain the programs of other people.

use std::ffi::OsString;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::Duration;

use bytes::Bytes;
use essaim_base::private_files;
use essaim_jobs::{BlobId, Limits};
use essaim_os::confine::IS_CONFINED;
use essaim_os::process::this_executable;
use essaim_worker::process::{Launch, ProcessConfig, Protection, sandbox};
use essaim_worker::{Chunk, ProgramId, ProgramSpec, Report, Request, Role, Sandbox, Workers};

use super::{StartError, Unconfined};

/// First command-line argument that makes the executable run as a sandbox process. It is not meant
/// for users.
const ARGUMENT: &str = "sandbox-process";

/// Program that grows its memory, adds the roots of 1 to 100, and prints the sum as four bytes.
const PROBE: &[u8] = include_bytes!("probe.wat");
/// Output of [`PROBE`].
const PROBE_OUTPUT: [u8; 4] = 671_u32.to_le_bytes();
/// Timeout for compiling and running [`PROBE`].
const PROBE_TIMEOUT: Duration = Duration::from_secs(60);

/// True if this executable can start itself as a sandbox process.
static READY: AtomicBool = AtomicBool::new(false);

/// True if the machine's owner lets strangers run programs that the system does not confine.
static UNCONFINED: AtomicBool = AtomicBool::new(false);

/// Lets the nodes of this process lend cores to a public swarm on Windows and macOS. There, a program
/// that breaks out of WebAssembly has all rights of the user. Has no effect on Linux.
pub fn allow_unconfined() {
    UNCONFINED.store(true, Ordering::Relaxed);
}

/// Checks that a node may lend cores to a public swarm on this system.
pub fn check_public() -> Result<(), StartError> {
    let is_allowed = IS_CONFINED || UNCONFINED.load(Ordering::Relaxed);
    if is_allowed { Ok(()) } else { Err(StartError::Sandbox(io::Error::other(Unconfined))) }
}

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
pub fn is_ready() -> bool {
    READY.load(Ordering::Relaxed)
}

/// Returns the command that starts a sandbox process.
pub fn launch() -> Launch {
    let program = this_executable().unwrap_or_else(|_| PathBuf::from("essaim"));
    Launch { program, words: vec![OsString::from(ARGUMENT)] }
}

/// Checks that other people's programs may run in `sandbox`, and returns the protection that they
/// find there. For this purpose, sandbox processes compile and run a small program. Blocks.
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
    let protection =
        demand_seccomp(Protection::find(&config.launch).map_err(StartError::Sandbox)?)?;
    run_probe(config).map(|()| protection).map_err(StartError::Sandbox)
}

/// Compiles and runs [`PROBE`]. Its code is on the same disk as that of other programs, because a
/// disk can forbid to run code.
fn run_probe(config: &ProcessConfig) -> io::Result<()> {
    let parent = config.cache.parent().unwrap_or(&config.cache);
    let cache = private_files::temporary_folder(parent, "probe").map_err(|error| {
        let message = format!("cannot keep compiled programs in {}: {error}", parent.display());
        io::Error::new(error.kind(), message)
    })?;
    let config = ProcessConfig::new(config.launch.clone(), cache.path().to_owned());
    let (sender, reports) = mpsc::sync_channel(16);
    let send = move |batch: Vec<Report>| {
        batch.into_iter().for_each(|report| drop(sender.try_send(report)));
    };
    let sandbox = Sandbox::Processes(ProcessConfig { cpus: 1, nice: 0, ..config });
    let workers = Workers::new(sandbox, send).map_err(io::Error::other)?;
    let program = ProgramId::plain(BlobId::of(PROBE).0);
    let limits = Limits { memory_bytes: 1 << 20, ..Limits::default() };
    workers.submit(Request::Load { program, bytes: Bytes::from_static(PROBE).into() });
    workers.submit(Request::Job {
        job: 0,
        program,
        spec: ProgramSpec { limits, ..ProgramSpec::default() },
    });
    let chunks = vec![Chunk::new(0, 0, Bytes::new())];
    workers.submit(Request::Run { job: 0, role: Role::Map, chunks });
    let reason = loop {
        match reports.recv_timeout(PROBE_TIMEOUT) {
            Ok(Report::Finished { output, .. }) if output[..] == PROBE_OUTPUT => return Ok(()),
            Ok(Report::Finished { .. }) => break "a test program gives a wrong result".to_owned(),
            Ok(Report::Refused { error, .. }) => break error.to_string(),
            Ok(Report::Failed { failure, .. }) => break failure.to_string(),
            Ok(_) => {}
            Err(_) => break format!("it did not finish within {} s", PROBE_TIMEOUT.as_secs()),
        }
    };
    Err(io::Error::other(reason))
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
