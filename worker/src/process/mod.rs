//! Sandbox processes that compile and run programs from peers. The node, which holds the keys and
//! has the connections, never runs a peer's code: one process compiles the code, other processes
//! run it, and a sandbox process can do nothing else ([`confine`]).
//!
//! A process that runs chunks has one thread and one program. Killing it stops one chunk and
//! nothing else, and code that broke out of WebAssembly finds no other program there. Compiled code
//! contains no interruption checks, and runs at full speed.

mod cache;
mod child;
mod compile;
mod conversation;
mod entry;

mod handle;
mod local;
pub mod native;
mod protection;
mod queue;
mod shared;
mod shares;
mod supervisor;
mod worker;

use std::ffi::OsString;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use essaim_wasi::Author;

use self::native::Host;

pub use cache::is_compiled;
pub use entry::sandbox;
pub use essaim_os::confine;
pub use local::load;
pub use protection::Protection;
pub use supervisor::Processes;

/// Command line that starts a sandbox process. The executable passes its further arguments to
/// [`sandbox`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Launch {
    /// Path of the executable to start as a sandbox process.
    pub program: PathBuf,
    /// First command-line arguments of a sandbox process.
    pub words: Vec<OsString>,
}

impl Launch {
    /// Returns a command that starts a sandbox process with the additional arguments `words`. The
    /// process inherits no environment and no open files.
    fn command(&self, words: &[String]) -> Command {
        let mut command = essaim_os::process::bare_command(&self.program, "essaim");
        command.args(&self.words).args(words);
        command
    }
}

/// Configuration of the sandbox processes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessConfig {
    /// Command line that starts a sandbox process.
    pub launch: Launch,
    /// Number of chunks to run at the same time (at least 1).
    pub cpus: usize,
    /// Maximum memory of one chunk on this machine, in bytes.
    pub memory_bytes: u64,
    /// Maximum sum of the memory limits of all running chunks, in bytes.
    pub total_bytes: u64,
    /// Folder for compiled programs, writable only by this user. All nodes of the user can have the
    /// same one.
    pub cache: PathBuf,
    /// Maximum size of all compiled programs on disk, in bytes.
    pub cache_bytes: u64,
    /// Maximum CPU time of one compilation.
    pub compile_within: Duration,
    /// Time for which an idle process may keep the data files of a job that has ended. The next job
    /// of its author often follows at once, and then needs no new process.
    pub linger: Duration,
    /// Nice value of the programs of other people, from 0 (the priority of this node) to 19 (the
    /// lowest).
    pub nice: u8,
    /// Folder for the files that the WebAssembly programs of jobs with a disk write, and the most bytes
    /// that one chunk may have there.
    pub disk: (PathBuf, u64),
    /// Consent to native programs. Without it, none run.
    pub native: Option<Arc<Host>>,
}

impl ProcessConfig {
    /// Returns the nice value of the programs and compilers that work for `author`.
    fn nice_for(&self, author: Option<Author>) -> u8 {
        if author == Some(Author::Own) { 0 } else { self.nice }
    }

    /// Returns the default configuration of the sandbox processes. It has all cores, 4 GiB per
    /// chunk, no limit on the sum, 2 GiB of compiled programs, 10 minutes per compilation, a
    /// second to linger, and the lowest priority for other people's programs.
    #[must_use]
    pub fn new(launch: Launch, cache: PathBuf) -> ProcessConfig {
        ProcessConfig {
            launch,
            cpus: std::thread::available_parallelism().map_or(1, usize::from),
            memory_bytes: 4 << 30,
            total_bytes: u64::MAX,
            cache,
            cache_bytes: cache::CACHE_BYTES,
            compile_within: Duration::from_secs(600),
            linger: Duration::from_secs(1),
            nice: 19,
            disk: (std::env::temp_dir(), u64::MAX),
            native: None,
        }
    }
}
