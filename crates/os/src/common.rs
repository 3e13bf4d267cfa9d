//! Types, constants and functions that all systems share. The crate's root exports them by topic.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

/// Access to a [`File`](std::fs::File) at offsets in bytes. Several threads may use one file at
/// the same time. The position in the file is undefined afterwards.
pub trait AtOffset {
    /// Reads some bytes, and returns their number. Returns 0 at the end of the file.
    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize>;
    /// Fills `into`. Fails with [`io::ErrorKind::UnexpectedEof`] if the file is too short.
    fn read_exact_at(&self, into: &mut [u8], at: u64) -> io::Result<()>;
    /// Writes all of `bytes`.
    fn write_all_at(&self, bytes: &[u8], at: u64) -> io::Result<()>;
}

/// State of a file, which changes whenever the file is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Stamp {
    /// Length of the file, in bytes.
    pub len: u64,
    /// Time of the last write, which any program can set.
    pub written: Duration,
    /// Time of the last change, if the system keeps one that no program can set.
    pub changed: Option<Duration>,
}

/// Identity of a file or folder. It is the same under all names of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct FileId {
    /// Number of the disk. It may change when the machine starts.
    pub disk: u64,
    /// Number of the file on its disk (inode). It stays when the machine starts.
    pub number: u64,
}

/// Kind of files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// Keys, jobs and results.
    Data,
    /// Files that the user may delete at any time.
    Cache,
    /// Settings.
    Settings,
    /// Files that are of no use after the user has logged out.
    Runtime,
}

/// Returns the path in an environment variable, if it is absolute.
pub(crate) fn variable(name: &str) -> Option<PathBuf> {
    std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute())
}

/// User of the process at the other end of a [`Connection`](crate::socket::Connection).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum User {
    /// The user of this process, who may be the administrator.
    This,
    /// The administrator of the machine (root).
    Administrator,
    /// Any other user.
    Other,
}

/// Maximum number of open files in one message to another process.
pub const FILES: usize = 16;

/// Signal for all processes of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupSignal {
    /// SIGTERM.
    Terminate,
    /// SIGKILL.
    Kill,
    /// SIGSTOP.
    Suspend,
    /// SIGCONT.
    Resume,
}

/// Signal that asks a process to end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Interrupt {
    /// The user has pressed Ctrl-C (SIGINT).
    CtrlC,
    /// Another program ends the process, for example at a shutdown of the machine (SIGTERM).
    Terminate,
    /// The terminal is gone, for example because a connection was lost (SIGHUP).
    HangUp,
}

/// Resource whose use the system can limit for a process (`ulimit`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Resource {
    /// Number of open files.
    OpenFiles,
    /// Number of the user's processes and threads.
    Processes,
    /// Address space, in bytes.
    AddressSpace,
    /// Memory, in bytes.
    Memory,
    /// Length of a file, in bytes.
    FileLength,
    /// CPU time, in seconds.
    CpuTime,
}

/// Reason why a process did not reach its own end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Death {
    /// The process made a call that [`confine`](crate::confine) forbids.
    Forbidden,
    /// The process exceeded its CPU time, the system had no memory, or somebody killed it.
    Killed,
    /// The process exceeded [`Resource::FileLength`].
    FileTooLong,
    /// The process aborted, as Rust does when it gets no memory.
    Aborted,
}

/// Maximum memory of a sandbox process that compiles a program, in bytes.
const COMPILE_BYTES: u64 = 4 << 30;

/// Memory that a sandbox process may use in addition to the memory that the node lends, in bytes.
const OWN_BYTES: u64 = 768 << 20;

/// Purpose of a sandbox process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// The sandbox process runs chunks.
    Run {
        /// Maximum memory of a chunk, in bytes.
        memory_bytes: u64,
        /// Maximum length of the file that is the process's standard error, in bytes.
        file_bytes: u64,
    },
    /// The sandbox process compiles a program.
    Compile {
        /// Maximum CPU time of the compilation, in seconds.
        seconds: u64,
        /// Memory that the node lends, in bytes.
        memory_bytes: u64,
    },
}

impl Purpose {
    /// Returns the maximum memory of the whole process, in bytes.
    pub(crate) fn most_bytes(self) -> u64 {
        match self {
            Purpose::Run { memory_bytes, .. } => memory_bytes.saturating_add(OWN_BYTES),
            Purpose::Compile { memory_bytes, .. } => {
                memory_bytes.saturating_add(OWN_BYTES).min(COMPILE_BYTES)
            }
        }
    }
}

/// Protection that a system has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Support {
    /// True if programs get their own lists of processes and mounts.
    pub has_namespaces: bool,
    /// True if programs can have local sockets, and all that they would otherwise lack without namespaces
    /// or with the first version of Landlock.
    pub has_deputy: bool,
    /// Version of Landlock, or 0 if there is none.
    pub landlock: u8,
}

impl Support {
    /// No protection at all.
    pub const NONE: Support = Support { has_namespaces: false, has_deputy: false, landlock: 0 };

    /// True if programs cannot send signals to other processes of their user.
    #[must_use]
    pub fn guards_signals(self) -> bool {
        self.has_namespaces || self.landlock >= 6
    }
}

/// Rights of native programs. All paths are absolute, and lead through no links.
#[derive(Clone, Debug)]
pub struct Rules {
    /// Folder of the keeper, which programs may read.
    pub folder: PathBuf,
    /// Folder for the mirror of a view. It lies beside `temporary`.
    pub work: PathBuf,
    /// Folder for the temporary files of programs. Its parent is in `folder`.
    pub temporary: PathBuf,
    /// Devices of which each program gets some.
    pub devices: Vec<PathBuf>,
    /// True if programs may make the calls that the driver of a GPU needs.
    pub has_gpu: bool,
    /// Further files and folders that programs may read and run.
    pub read: Vec<PathBuf>,
    /// Further files and folders that programs may change.
    pub write: Vec<PathBuf>,
    /// Files and folders that `read` and `write` do not include.
    pub hidden: Vec<PathBuf>,
    /// True if programs may use the network.
    pub has_network: bool,
    /// False if programs have all rights of their user, and only their limits count.
    pub is_confined: bool,
    /// True if the author of the programs has a shell here, so that no kind of call is refused, and they get terminals.
    pub is_login: bool,
    /// Maximum length of a file, in bytes.
    pub file_bytes: u64,
    /// Number of further processes and threads after which the system refuses more.
    pub threads: u64,
}

/// Resources that a tree of processes uses.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// CPU time of the processes, and of the children that they have waited for.
    pub cpu: Duration,
    /// Memory of the processes, in bytes.
    pub memory_bytes: u64,
    /// Number of threads in all processes.
    pub threads: u64,
    /// True if a thread runs, or waits for a core or the disk.
    pub is_busy: bool,
}

/// Program that starts services.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Services {
    /// systemd, on Linux.
    Systemd,
    /// launchd, on macOS.
    Launchd,
    /// The Task Scheduler of Windows.
    TaskScheduler,
}

/// Part of the system that stands between a program and other machines.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Barrier {
    /// The firewall of Windows is turned off.
    FirewallOff,
    /// The firewall of Windows is turned on. In kinds of networks without a rule, it asks or blocks.
    Firewall {
        /// Kinds of networks, such as `private`, from which the program gets connections.
        allowed: Vec<&'static str>,
        /// Kinds of networks for which a rule blocks the program.
        blocked: Vec<&'static str>,
    },
    /// macOS lets only programs with the permission "Local Network" use the local network.
    LocalNetwork {
        /// True if the system has refused a packet. `None` if none could be tried.
        is_refused: Option<bool>,
    },
}
