//! Resources that this machine offers to a node: cores, memory, threads, and the folders that the
//! nodes of one user share.

use std::path::PathBuf;
use std::sync::Mutex;
use std::{io, thread};

use essaim_os::file::try_lock_shared;
use essaim_os::place::{self, Kind};
use sysinfo::{MemoryRefreshKind, ProcessRefreshKind, ProcessesToUpdate, RefreshKind, System};

use crate::locking::Locking;
use crate::private_files;

/// Minimum memory that a node can be configured to lend, in bytes. With less, hardly any program
/// starts.
pub const LEAST_MEMORY: u64 = 16 << 20;
/// Memory size assumed if the operating system reports none, in bytes.
const ASSUMED_MEMORY: u64 = 1 << 30;
/// Maximum number of cores that a node lends.
const MAX_CPUS: usize = 1_024;

/// Returns the number of cores that this process may use, at most 1,024.
#[must_use]
pub fn all_cpus() -> u16 {
    thread::available_parallelism().map_or(1, |n| n.get().min(MAX_CPUS) as u16)
}

/// Memory of this machine, in bytes. A process in a container or in another control group (cgroup)
/// with a memory limit has only this much.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// Size of the memory.
    pub total: u64,
    /// Memory that no program needs at the moment.
    pub available: u64,
}

impl Memory {
    /// Returns the memory that this process can use now.
    #[must_use]
    pub fn now() -> Memory {
        let memory = RefreshKind::nothing().with_memory(MemoryRefreshKind::nothing().with_ram());
        let Ok(mut system) = System::new_with_specifics(memory) else {
            return Memory { total: ASSUMED_MEMORY, available: 0 };
        };
        let all = Memory { total: system.total_memory(), available: system.available_memory() };
        let Ok(me) = sysinfo::get_current_pid() else { return all };
        let kind = ProcessRefreshKind::nothing();
        system.refresh_processes_specifics(ProcessesToUpdate::Some(&[me]), false, kind);
        match system.process(me).and_then(|process| process.cgroup_limits()) {
            Some(group) => Memory {
                total: all.total.min(group.total_memory),
                available: all.available.min(group.total_memory.saturating_sub(group.rss)),
            },
            None => all,
        }
    }
}

/// Returns half of the memory that this process can use, in bytes; at least [`LEAST_MEMORY`].
#[must_use]
pub fn half_memory() -> u64 {
    (Memory::now().total / 2).max(LEAST_MEMORY)
}

/// Checks that this process can start `count` further threads. Some libraries panic if they cannot
/// start a thread. The limit counts all threads of the user or of the container, so only an attempt
/// tells.
///
/// # Errors
/// Returns the system's error if it refuses a thread.
pub fn check_threads(count: usize) -> io::Result<()> {
    let end = &Mutex::new(());
    thread::scope(|scope| {
        // All threads exist at the same time, because they wait for this lock.
        let wait = end.locked();
        let started = (0..count).try_for_each(|_| {
            let thread = thread::Builder::new().spawn_scoped(scope, move || drop(end.lock()));
            thread.map(drop)
        });
        drop(wait);
        started
    })
}

/// Checks that this process can start a node with `cpus` cores, its threads and sandbox processes.
///
/// # Errors
/// Returns the system's error if it refuses a thread.
pub fn check_node_threads(cpus: u16) -> io::Result<()> {
    let per_core = 6 * usize::from(cpus.max(1)) + usize::from(all_cpus());
    check_threads(per_core + 16)
}

/// Returns the folder in which this user's nodes on this machine meet. `None` if this user cannot
/// write anywhere.
#[must_use]
pub fn meeting_place() -> Option<PathBuf> {
    let own = [Kind::Runtime, Kind::Cache].into_iter().filter_map(place::of);
    own.chain([private_files::temporary_place()]).find(|folder| private_files::is_usable(folder))
}

/// Returns the folder in which this user's nodes publish their loopback addresses. Other hosts may
/// share the user's folders, and containers on this host have a loopback interface of their own, so
/// each of them has another folder. `None` if this user cannot write anywhere.
#[must_use]
pub fn loopback_place() -> Option<PathBuf> {
    let id = essaim_os::machine::loopback_id();
    let id = id.unwrap_or_else(|| System::host_name().unwrap_or_default().into_bytes());
    let name = blake3::hash(&id).to_hex();
    Some(meeting_place()?.join(&name[..16]))
}

/// Returns the cache folder that all nodes of this user share. Other hosts and containers may have
/// the same one. `None` if this user has no cache folder, cannot write there, or cannot lock files
/// there, as on some network file systems.
#[must_use]
pub fn cache_place() -> Option<PathBuf> {
    let folder = place::of(Kind::Cache)?;
    if !private_files::is_usable(&folder) {
        return None;
    }
    private_files::restrict(&folder);
    let lock = private_files::options().create(true).append(true).open(folder.join("lock"));
    lock.is_ok_and(|lock| try_lock_shared(&lock).is_ok()).then_some(folder)
}
