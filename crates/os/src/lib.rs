//! All that essaim needs from an operating system, beyond the portable part of the standard library.
//!
//! This file is the interface: it defines the types, and names what each system has to implement.
//! Each system has a folder: `windows/`, and `unix/` with the extras of Linux and macOS behind `cfg`.
//! No handle, number or flag of a system crosses the interface. Unless a function says otherwise,
//! its errors are those of the system.

#![warn(missing_docs)]

#[cfg(not(target_os = "linux"))]
mod battery;
#[cfg(not(linux))]
mod no_native;
#[cfg_attr(unix, path = "unix/mod.rs")]
#[cfg_attr(windows, path = "windows/mod.rs")]
mod system;

/// Reading and writing at offsets, durability, and facts about files.
pub mod file {
    use std::fs::File;
    use std::io;
    use std::path::{Path, PathBuf};

    use tempfile::NamedTempFile;

    pub use crate::system::file::{
        allow_holes, begin_sync, bytes_on_disk, copy_range, free_bytes, has_reliable_times,
        identify, identify_open, is_device, is_executable, is_of_this_process, is_pipe, is_regular,
        lock_holder, make_hole, open_shared, read_within, remove_folder, rename, set_executable,
        stamp, successor, symlink, sync, sync_open, touched, try_lock, try_lock_shared, unlock,
    };
    pub use crate::system::names::{
        bytes_of_name, name_of_bytes, quoted, refusal, wildcard_matches, with_slashes,
    };

    /// Works as [`copy_range`] does, for bytes that are not read again soon. The memory in which the system
    /// keeps them then serves the copy.
    pub fn hand_on(from: &File, at: u64, to: &File, len: u64) -> u64 {
        const STEP: u64 = 8 << 20;
        let mut copied = 0;
        loop {
            let more = copy_range(from, at + copied, to, STEP.min(len - copied));
            copied += more;
            if more < STEP {
                return copied;
            }
            crate::system::file::uncache(from, at + copied - STEP, STEP);
        }
    }

    /// Gives a temporary file its final name, and replaces any file with this name, even an open one.
    pub fn persist(draft: NamedTempFile, path: &Path) -> io::Result<()> {
        let (_, draft) = draft.keep()?;
        rename(&draft, path).inspect_err(|_| drop(std::fs::remove_file(&draft)))
    }

    /// Returns a form of `path` that is the same for all ways to write it in upper and lower case,
    /// if this system usually ignores the case. It serves only for comparisons.
    pub fn caseless(path: PathBuf) -> PathBuf {
        let text = path.to_str().filter(|_| crate::system::names::IGNORES_CASE);
        text.map(str::to_lowercase).map_or(path, Into::into)
    }

    /// Access to a [`File`] at offsets in bytes. Several threads may use one file at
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
        pub written: std::time::Duration,
        /// Time of the last change, if the system keeps one that no program can set.
        pub changed: Option<std::time::Duration>,
    }

    /// Identity of a file or folder. It is the same under all names of the file.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
    pub struct FileId {
        /// Number of the disk. It may change when the machine starts.
        pub disk: u64,
        /// Number of the file on its disk (inode). It stays when the machine starts.
        pub number: u64,
    }
}

/// Files and folders that other users of this machine cannot access.
pub mod private {
    pub use crate::system::private::{
        access_of_others, can_create_in, is_own_folder, is_written_by_this_user, new_folder,
        options, restrict, restrict_open, restricting_command, temporary_folder, user_name,
    };
}

/// Folders of this user for essaim's files.
pub mod place {
    use std::path::PathBuf;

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

    /// Returns essaim's folder for a kind of files, if this user has one. It need not exist. On all
    /// systems, the variables of XDG come first.
    pub fn of(kind: Kind) -> Option<PathBuf> {
        let named = variable(match kind {
            Kind::Data => "XDG_DATA_HOME",
            Kind::Cache => "XDG_CACHE_HOME",
            Kind::Settings => "XDG_CONFIG_HOME",
            Kind::Runtime => "XDG_RUNTIME_DIR",
        });
        named.map(|folder| folder.join("essaim")).or_else(|| crate::system::place::usual(kind))
    }

    /// Returns the path in an environment variable, if it is absolute.
    pub(crate) fn variable(name: &str) -> Option<PathBuf> {
        std::env::var_os(name).map(PathBuf::from).filter(|path| path.is_absolute())
    }
}

/// Causes of errors that [`std::io::ErrorKind`] does not tell apart.
pub mod error {
    pub use crate::system::error::{
        is_device_lost, is_of_the_system, is_out_of_files, lacks_locks,
    };
}

/// Standard input, standard output and standard error.
pub mod stdio {
    pub use crate::system::stdio::{
        Writer, is_in_foreground, stderr_file, stdin_file, stdin_path, stdout_file,
    };
}

/// Sockets between the processes of this machine, and those that share a port.
pub mod socket {
    use std::io;
    use std::net::{SocketAddr, UdpSocket};

    use socket2::{Domain, Socket, Type};

    pub use crate::system::socket::{Connection, Listener, PASSES_FILES};

    /// Opens a UDP socket at an address that other programs of this machine may use, too. A socket
    /// for IPv6 receives no IPv4.
    pub fn shared_udp(address: SocketAddr) -> io::Result<UdpSocket> {
        let socket = Socket::new(Domain::for_address(address), Type::DGRAM, None)?;
        socket.set_reuse_address(true)?;
        crate::system::socket::share_port(&socket)?;
        if address.is_ipv6() {
            socket.set_only_v6(true)?;
        }
        socket.bind(&address.into())?;
        Ok(socket.into())
    }

    /// User of the process at the other end of a [`Connection`].
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum User {
        /// The user of this process, who may be the administrator.
        This,
        /// The administrator of the machine (root).
        Administrator,
        /// Any other user.
        Other,
    }
}

/// Blocking connection between a process and its child, for bytes and open files.
pub mod channel {
    pub use crate::system::channel::{FromParent, ToChild, ToParent, to_parent};

    /// Maximum number of open files in one message to another process.
    pub const FILES: usize = 16;
}

/// Requests to end this process.
pub mod signal {
    pub use crate::system::signal::{Signals, survive_long_files};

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
}

/// This process and its children: their start, limits, CPU time and end.
pub mod process {
    pub use crate::system::process::{
        CPU_TIME_STEP, apart_from_terminal, bare_command, begin_bare, close_window, cpu_time,
        death, describe_end, has_cpu_time, is_single_threaded, limit, raise_file_limit,
        set_suspended, shell_status, this_executable, thread_cpu_nanos, with_main_stack,
    };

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
}

/// Confinement of a sandbox process before it handles a peer's program. The process gives up
/// priority, and on Linux also files, sockets, processes, and every system call that running
/// WebAssembly does not need.
///
/// The parent holds a [`Leash`](confine::Leash). The process itself takes two steps: the first
/// binds only threads that are started later, and the second forbids starting threads.
pub mod confine {
    pub use crate::system::confine::{
        IS_CONFINED, LIMITS, Leash, forbid_calls, give_up_rights, is_root, lower_priority,
    };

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
}

/// Native programs: their confinement, their processes and their files. Only Linux has them.
///
/// A node starts a *keeper* ([`keep`](native::keep)). The keeper's child confines itself
/// ([`Confined`](native::Confined)), and then starts programs, one at a time.
pub mod native {
    use std::path::PathBuf;
    use std::time::Duration;

    #[cfg(not(linux))]
    use crate::no_native as system;
    #[cfg(linux)]
    use crate::system::native as system;

    pub use system::{
        Confined, Running, create_file, create_folder, dismiss, end_descendants,
        files_being_written, hand_over, is_private, keep, list_unnoticed, open_scratch, path_of,
        reaped_cpu, remove_all, scratch_path, send_file, share_new_files, stamp, support,
        suspend_descendants, usage, was_terminated, why_no_landlock,
    };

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
        /// Working folder of programs. It usually lies beside `temporary`.
        pub work: PathBuf,
        /// Folder whose files `work` shows at first, if the system can do that. They never change.
        pub beneath: Option<PathBuf>,
        /// Folder for the temporary files of programs. Its parent is in `folder`.
        pub temporary: PathBuf,
        /// Folder with the software of programs, which they may read and run.
        pub software: Option<PathBuf>,
        /// True if programs get a root folder with only the paths that they may read, to which they can add links.
        /// `write` must be empty then.
        pub has_own_root: bool,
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
}

/// Means for the tests of other crates, which run on all systems.
#[doc(hidden)]
pub mod testing {
    pub use crate::system::file::symlink;
    pub use crate::system::testing::signal;
}

/// Pages of this process's memory.
pub mod memory {
    pub use crate::system::memory::{prefer_large_pages, replace_pages, return_free};
}

/// Facts about this machine, and its sleep.
pub mod machine {
    pub use crate::system::machine::{
        Awake, SERVICES, barrier, busy_times, load_per_core, loopback_id, on_battery, processor,
    };

    /// True if the processor has instructions for AES.
    pub fn has_aes() -> bool {
        #[cfg(target_arch = "x86_64")]
        return std::arch::is_x86_feature_detected!("aes");
        #[cfg(target_arch = "aarch64")]
        return std::arch::is_aarch64_feature_detected!("aes");
        #[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
        false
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
}
