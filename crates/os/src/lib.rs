//! All that essaim needs from an operating system, beyond the portable part of the standard library.
//!
//! This file is the interface: it names what each system has to implement. `common.rs` has the types.
//! Each system has a folder: `windows/`, and `unix/` with the extras of Linux and macOS behind `cfg`.
//! No handle, number or flag of a system crosses the interface. Unless a function says otherwise,
//! its errors are those of the system.

#![warn(missing_docs)]

mod attributes;
#[cfg(not(target_os = "linux"))]
mod battery;
mod common;
mod following;
mod locks;
#[cfg(not(linux))]
mod no_native;
#[cfg_attr(unix, path = "unix/mod.rs")]
#[cfg_attr(windows, path = "windows/mod.rs")]
mod system;
mod viewing;

/// Reading and writing at offsets, durability, and facts about files.
pub mod file {
    use std::fs::File;
    use std::io;
    use std::path::{Path, PathBuf};

    use tempfile::NamedTempFile;

    pub use crate::attributes::{
        Attributes, Form, Inode, Lock, Moment, data_ranges, has_special_mode, identity_of,
        is_writable, open_without_links, plain_account, set_mode, set_mode_of, set_modified, umask,
    };
    pub use crate::common::{AtOffset, FileId, Stamp};
    pub use crate::locks::take_lock;
    pub use crate::system::file::{
        NAMES_LOCK_HOLDERS, allow_holes, begin_sync, bytes_on_disk, copy_range, free_bytes,
        has_reliable_times, identify, identify_open, is_device, is_executable, is_of_this_process,
        is_pipe, is_regular, lock_holder, make_hole, read_within, remove_folder, rename,
        set_executable, stamp, successor, symlink, sync, sync_open, touched, try_lock,
        try_lock_shared, unlock,
    };
    pub use crate::system::names::{
        IS_LIKE_WORKERS, bytes_of_name, name_of_bytes, quoted, refusal, wildcard_matches,
        with_slashes,
    };
    pub use crate::system::private::open_shared;

    /// Works as [`copy_range`] does, for bytes that are not read again soon. The memory in which the system
    /// keeps them then serves the copy.
    pub fn hand_on(from: &File, at: u64, to: &File, len: u64) -> u64 {
        const PIECE_BYTES: u64 = 8 << 20;
        let mut copied = 0;
        loop {
            let more = copy_range(from, at + copied, to, PIECE_BYTES.min(len - copied));
            copied += more;
            if more < PIECE_BYTES {
                return copied;
            }
            crate::system::file::uncache(from, at + copied - PIECE_BYTES, PIECE_BYTES);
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
        match path.to_str() {
            Some(text) if crate::system::names::IGNORES_CASE => text.to_lowercase().into(),
            _ => path,
        }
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

    pub use crate::common::Kind;
    use crate::common::variable;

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

    pub use crate::common::User;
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
}

/// Blocking connection between a process and its child, for bytes and open files.
pub mod channel {
    pub use crate::common::FILES;
    pub use crate::system::channel::{FromParent, ToChild, ToParent, to_parent};
}

/// Requests to end this process.
pub mod signal {
    pub use crate::common::{GroupSignal, Interrupt};
    pub use crate::system::last_word::{HAS_LAST_WORD, LastWord};
    pub use crate::system::signal::{Signals, Suspensions, signal_group, survive_long_files};
}

/// This process and its children: their start, limits, CPU time and end.
pub mod process {
    pub use crate::common::{Death, Resource};
    pub use crate::system::process::{
        CPU_TIME_STEP, ancestors, apart_from_terminal, bare_command, begin_bare, close_inherited,
        close_window, cpu_time, death, describe_end, has_cpu_time, is_single_threaded,
        kill_lock_holder, limit, raise_file_limit, set_suspended, shell_status, signal_of,
        this_executable, thread_cpu_nanos, with_main_stack,
    };
}

/// Confinement of a sandbox process before it handles a peer's program. The process gives up
/// priority, and on Linux also files, sockets, processes, and every system call that running
/// WebAssembly does not need.
///
/// The parent holds a [`Leash`](confine::Leash). The process itself takes two steps: the first
/// binds only threads that are started later, and the second forbids starting threads.
pub mod confine {
    pub use crate::common::Purpose;
    pub use crate::system::confine::{
        IS_CONFINED, LIMITS, Leash, forbid_calls, give_up_rights, is_root, lower_priority,
    };
}

/// Native programs: their confinement, their processes and their files. Only Linux has them.
///
/// A node starts a *keeper* ([`keep`](native::keep)). The keeper's child confines itself
/// ([`Confined`](native::Confined)), and then starts programs, one at a time.
pub mod native {

    #[cfg(not(linux))]
    use crate::no_native as system;
    #[cfg(linux)]
    use crate::system::native as system;

    pub use crate::common::{Rules, Support, Usage};
    pub use crate::following::{
        Activity, Channel, Course, CpuTime, Heritage, OpenFile, Replay, Sighting,
    };
    pub use crate::viewing::{
        Act, Deed, Found, Grip, Holding, Holdings, Identity, Listed, MountedRoot, Need, Observer,
        Obstacle, Original, Presentation, Source, TracedRoot, Tree, Witness,
    };
    pub use system::{
        Confined, Running, create_file, dismiss, end_descendants, files_being_written, is_private,
        keep, open_scratch, path_of, reaped_cpu, remove_all, scratch_path, send_file,
        share_new_files, support, suspend_descendants, usage, was_terminated, why_no_landlock,
    };
    pub use system::{Follower, is_any_listening, limit_stack, open_terminal, redirect};
    pub use system::{
        Server, account_number, announce_leaving, can_use_device, expect_leaving, hold_inode,
        holdings, in_copy, is_leaving, mount_view, own_mounts, set_mode_without_links, set_umask,
        socket_pair, split, terminate_descendants,
    };
}

/// Means for the tests of other crates, which run on all systems.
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
    pub use crate::common::{Barrier, Services};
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
}
