//! All that essaim needs from an operating system, beyond the portable part of the standard library.
//!
//! This file is the interface: it defines the types, and names what each system has to implement.
//! Each system has a folder. Only `unix/` exists, with the extras of Linux behind `cfg`. No handle,
//! number or flag of a system crosses the interface. Unless a function says otherwise, its errors
//! are those of the system.

#![warn(missing_docs)]

#[cfg(unix)]
#[path = "unix/mod.rs"]
mod system;

/// Reading and writing at offsets, durability, and facts about files.
pub mod file {
    use std::io;

    pub use crate::system::file::{
        bytes_of_name, bytes_on_disk, free_bytes, identify, identify_open, is_device,
        is_of_this_process, is_pipe, lock_holder, name_of_bytes, open_shared, read_within, sync,
        touched, usual_permissions,
    };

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
        options, restrict, restrict_open, temporary_folder, user_name,
    };
}

/// Causes of errors that [`std::io::ErrorKind`] does not tell apart.
pub mod error {
    pub use crate::system::error::{
        is_device_lost, is_of_the_system, is_out_of_files, lacks_locks,
    };
}

/// Standard input, standard output and standard error.
pub mod stdio {
    pub use crate::system::stdio::{Writer, stdin_file, stdin_path, stdout_file};
}

/// Sockets between the processes of this machine, and those that share a port.
pub mod socket {
    pub use crate::system::socket::{Connection, Listener, shared_udp};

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
    pub use crate::system::channel::{FromParent, ToChild, to_parent};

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
        HAS_CPU_TIME, apart_from_terminal, bare_command, cpu_time, death, describe_end,
        is_single_threaded, limit, raise_file_limit, set_name, set_suspended, shell_status,
        this_executable, thread_cpu_nanos,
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
/// priority, files, sockets, processes, and every system call that running WebAssembly does not
/// need.
///
/// Confinement has two steps: the first binds only threads that are started later, and the second
/// forbids starting threads.
pub mod confine {
    pub use crate::system::confine::{
        IS_CONFINED, forbid_calls, give_up_rights, is_root, lower_priority,
    };

    /// Purpose of a sandbox process.
    #[derive(Debug, Clone, Copy, PartialEq, Eq)]
    pub enum Purpose {
        /// The sandbox process runs chunks.
        Run {
            /// Maximum memory of a chunk, in bytes.
            memory_bytes: u64,
        },
        /// The sandbox process compiles a program.
        Compile {
            /// Maximum CPU time of the compilation, in seconds.
            seconds: u64,
            /// Memory that the node lends, in bytes.
            memory_bytes: u64,
        },
    }
}

/// Native programs: their confinement, their processes and their files. Only Linux has them.
///
/// A node starts a *keeper* ([`keep`](native::keep)). The keeper's child confines itself
/// ([`Confined`](native::Confined)), and then starts programs, one at a time.
pub mod native {
    use std::path::PathBuf;
    use std::time::Duration;

    pub use crate::system::native::{
        Confined, Running, create_file, dismiss, end_descendants, keep, open_scratch, reaped_cpu,
        remove_all, scratch_path, share_new_files, stamp, support, suspend_descendants, usage,
    };

    /// Protection that a system has beyond the minimum.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub struct Support {
        /// True if programs get their own lists of processes and mounts.
        pub has_namespaces: bool,
        /// True if programs cannot send signals to other processes of their user.
        pub guards_signals: bool,
    }

    /// Rights of native programs. All paths are absolute, and lead through no links.
    #[derive(Clone, Debug)]
    pub struct Rules {
        /// Folder of the keeper, which programs may read.
        pub folder: PathBuf,
        /// Working folder of programs. Its parent is in `folder`, and contains `temporary`, too.
        pub work: PathBuf,
        /// Folder for the temporary files of programs.
        pub temporary: PathBuf,
        /// Further files and folders that programs may read and run.
        pub read: Vec<PathBuf>,
        /// Further files and folders that programs may change.
        pub write: Vec<PathBuf>,
        /// Files and folders that `read` and `write` do not include.
        pub hidden: Vec<PathBuf>,
        /// True if programs may use the network.
        pub has_network: bool,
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

/// Pages of this process's memory.
pub mod memory {
    pub use crate::system::memory::{prefer_large_pages, replace_pages, return_free};
}

/// Facts about this machine.
pub mod machine {
    pub use crate::system::machine::{load_per_core, loopback_id, on_battery, processor};
}
