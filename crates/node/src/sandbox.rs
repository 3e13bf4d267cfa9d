//! Choice, start and checks of the sandbox processes, which isolate other people's programs.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use essaim_base::machine;
use essaim_jobs::{BlobId, Diagnostic};
use essaim_os::confine::{IS_CONFINED, LIMITS};
use essaim_os::file::identify;
use essaim_os::process::is_single_threaded;
use essaim_store::{COMPILED, Home};
use essaim_worker::process::{self, ProcessConfig};
use essaim_worker::{
    Engine, EngineConfig, EngineError, Program, ProgramError, ProgramId, Sandbox, native,
};

use crate::Terms;

pub use crate::config::launching::{
    allow_unconfined, check, check_public, is_ready, launch, run_if_started_as_sandbox,
};
pub use essaim_worker::process::Protection;

/// Kind of isolation used in addition to WebAssembly.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Programs run in sandbox processes. On Linux, these cannot open files, use the network or
    /// start processes.
    Process,
    /// Programs run in the node's own process, contained only by WebAssembly.
    None,
}

/// Enables this executable to start itself as a sandbox process. Must be called in the first line
/// of `main`. In a sandbox process, this function does not return.
///
/// ```no_run
/// # use essaim_node as essaim;
/// essaim::sandbox::init();
/// // A runtime starts threads and must come after `init`; `#[tokio::main]` would be too early.
/// let runtime = tokio::runtime::Runtime::new()?;
/// # Ok::<(), std::io::Error>(())
/// ```
///
/// # Panics
/// Panics if the process already has other threads, because those threads would keep the rights
/// that a sandbox process gives up.
pub fn init() {
    assert!(
        is_single_threaded(),
        "call essaim::sandbox::init() in the first line of main, before any thread or runtime"
    );
    run_if_started_as_sandbox();
}

/// Creates the sandbox in which a node runs programs. `home` is the node's home folder, and `terms`
/// limit the cores and the memory.
///
/// # Errors
/// Returns an error if the WebAssembly engine cannot start.
pub fn of(kind: Kind, home: &Home, terms: &Terms) -> Result<Sandbox, EngineError> {
    let threads = usize::from(terms.cpus).max(1);
    let total_bytes = terms.memory_bytes;
    match kind {
        Kind::None => {
            let engine =
                Engine::new(EngineConfig { threads, total_bytes, ..EngineConfig::default() });
            Ok(Sandbox::Threads(engine?, threads))
        }
        Kind::Process => Ok(Sandbox::Processes(ProcessConfig {
            cpus: threads,
            total_bytes,
            nice: terms.nice,
            ..ProcessConfig::new(launch(), cache_of(home.dir()))
        })),
    }
}

/// Lets a sandbox run native programs under the conditions `terms`, if it has sandbox processes and
/// its node's swarm is private. No program can read the folder `home`, or essaim's other keys and
/// settings. Blocks.
#[must_use]
pub fn with_native(sandbox: Sandbox, mut terms: native::Terms, home: &Home) -> Sandbox {
    let Sandbox::Processes(config) = sandbox else { return sandbox };
    let own = [
        Some(home.dir().to_owned()),
        Home::root().ok(),
        machine::cache_place(),
        machine::loopback_place(),
    ];
    terms.secrets.extend(own.into_iter().flatten());
    let native = Some(native::Host::new(terms, &config.launch).into());
    Sandbox::Processes(ProcessConfig { native, ..config })
}

/// Returns the folder for the compiled programs of a node with the home folder `home`. Most nodes
/// share one folder.
fn cache_of(home: &Path) -> PathBuf {
    let disk = |folder: &Path| identify(folder).ok().map(|(id, _)| id.disk);
    // The user may have put the home on another disk, because that one has more space.
    let shared = machine::cache_place().filter(|place| disk(place) == disk(home));
    shared.as_deref().unwrap_or(home).join(COMPILED)
}

/// Returns the folder for the compiled programs of all nodes of this user. If it is `None`, each
/// home has its own.
fn shared_cache() -> Option<PathBuf> {
    Some(machine::cache_place()?.join(COMPILED))
}

/// Loads a program of this node's user into this process. The program is compiled only if this
/// machine has not done so before. `on_compile` is called first in this case.
///
/// # Errors
/// Returns an error if the program needs features or functions that are not offered.
pub fn load(
    engine: &Engine,
    program: &Bytes,
    on_compile: impl FnOnce(),
) -> Result<Program, ProgramError> {
    match shared_cache() {
        Some(cache) => process::load(engine, &cache, program, on_compile),
        None => {
            on_compile();
            engine.load(program)
        }
    }
}

/// True if a node of this user has compiled a program on this machine. The next job with this
/// program then starts at once. `homes` are the home folders of the user's nodes.
#[must_use]
pub fn is_compiled(homes: &[PathBuf], program: BlobId) -> bool {
    let own = homes.iter().map(|home| home.join(COMPILED));
    let mut caches = shared_cache().into_iter().chain(own);
    caches.any(|cache| process::is_compiled(&cache, ProgramId::plain(program.0)))
}

/// Describes the protection that the operating system does not give to sandbox processes, with
/// advice for each gap.
#[must_use]
pub fn gaps(protection: &Protection) -> Vec<Diagnostic> {
    if !IS_CONFINED {
        let message = format!(
            "on this system, WebAssembly alone keeps other people's programs from your files and \
             your network; each runs in a process of its own, and {LIMITS}"
        );
        let hint = "lend only to people whom you trust, and keep essaim up to date";
        return vec![Diagnostic::new(message, hint)];
    }
    let mut gaps = Vec::new();
    if protection.landlock.is_none() {
        let message = "sandbox processes are confined by seccomp, but not by Landlock";
        gaps.push(Diagnostic::new(message, essaim_os::native::why_no_landlock()));
    }
    if protection.is_root {
        let message = "sandbox processes run as root, because this container allows no other user";
        let hint = "run essaim as another user, or let the container have more users and the \
                    capabilities SETUID, SETGID and KILL";
        gaps.push(Diagnostic::new(message, hint));
    }
    gaps
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn each_gap_is_described_with_advice() {
        let gaps = |landlock, is_root| gaps(&Protection { landlock, seccomp: true, is_root });
        assert_eq!(gaps(Some(6), false), []);
        assert!(gaps(None, false)[0].message.contains("not by Landlock"));
        assert!(gaps(Some(6), true)[0].message.contains("run as root"));
        let both = gaps(None, true);
        assert!(both.len() == 2 && both.iter().all(|gap| !gap.hint.is_empty()));
    }
}
