//! Descendants of a process, as `/proc` lists them. The process adopts orphans, so none can leave
//! its tree, whatever group or session it begins.

use std::collections::HashSet;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use rustix::param::{clock_ticks_per_second, page_size};
use rustix::process::{Pid, Signal, WaitOptions, kill_process, wait};

use crate::common::Usage;
use crate::process::cpu_time;

/// Maximum number of searches for processes that were born while their parents were being stopped.
const ROUNDS: usize = 64;

/// Returns the folders of a process's threads. There are none if the process is gone.
fn threads(pid: u32) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten()
        .map(|entry| entry.path())
}

/// Copies this process. Returns the copy, or `None` in the copy.
#[allow(unsafe_code, reason = "only a child can be the first process of a namespace")]
pub(super) fn fork() -> io::Result<Option<Pid>> {
    // SAFETY: the process has one thread only, so the copy has all that it needs.
    match unsafe { libc::fork() } {
        -1 => Err(io::Error::last_os_error()),
        pid => Ok(Pid::from_raw(pid)),
    }
}

/// Returns the children of a process.
pub(super) fn children(parent: u32) -> Vec<u32> {
    let mut all = Vec::new();
    for thread in threads(parent) {
        let listed = fs::read_to_string(thread.join("children")).unwrap_or_default();
        all.extend(listed.split_ascii_whitespace().filter_map(|word| word.parse::<u32>().ok()));
    }
    all
}

/// Calls `visit` for each descendant of a process, before its children are listed.
pub(super) fn walk(root: u32, mut visit: impl FnMut(u32)) {
    let mut left = vec![root];
    while let Some(parent) = left.pop() {
        for child in children(parent) {
            visit(child);
            left.push(child);
        }
    }
}

/// Returns the descendants of this process.
pub(super) fn descendants() -> Vec<u32> {
    let mut all = Vec::new();
    walk(std::process::id(), |pid| all.push(pid));
    all
}

pub(super) fn signal(pid: u32, signal: Signal) {
    // The process may have ended.
    let _ = Pid::from_raw(pid.cast_signed()).map(|pid| kill_process(pid, signal));
}

/// Suspends all descendants of a process, or resumes them.
pub fn suspend_descendants(root: u32, is_suspended: bool) {
    if !is_suspended {
        return walk(root, |pid| signal(pid, Signal::CONT));
    }
    let mut stopped = HashSet::new();
    for _ in 0..ROUNDS {
        let before = stopped.len();
        walk(root, |pid| {
            signal(pid, Signal::STOP);
            stopped.insert(pid);
        });
        if stopped.len() == before {
            return;
        }
    }
}

/// Sends SIGTERM to all descendants of this process.
pub fn terminate_descendants() {
    walk(std::process::id(), |pid| signal(pid, Signal::TERM));
}

/// Returns the paths of the files that descendants of this process have open for writing.
pub fn files_being_written() -> Vec<PathBuf> {
    let mut files = Vec::new();
    walk(std::process::id(), |pid| {
        let open = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
        // The permissions of a link show how its file was opened.
        let is_written = |link: &fs::DirEntry| {
            link.metadata().is_ok_and(|about| about.permissions().mode() & 0o200 != 0)
        };
        files.extend(open.filter(is_written).filter_map(|link| fs::read_link(link.path()).ok()));
    });
    files
}

/// Returns the numbers of the open files of a process.
pub(super) fn open_numbers(pid: u32) -> impl Iterator<Item = u32> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

/// Returns the inode numbers of the sockets of a process, beside its standard streams.
pub(super) fn sockets(pid: u32) -> impl Iterator<Item = u64> {
    open_numbers(pid).filter(|number| *number > 2).filter_map(move |number| {
        let name = fs::read_link(format!("/proc/{pid}/fd/{number}")).ok()?;
        name.to_str()?.strip_prefix("socket:[")?.strip_suffix(']')?.parse().ok()
    })
}

/// True if a descendant of this process waits for connections.
pub fn is_any_listening() -> bool {
    /// Tables of proc_pid_net(5), each with the value in the fourth column of a listener, and the index of the inode number.
    const TABLES: [(&str, &str, usize); 3] =
        [("tcp", "0A", 9), ("tcp6", "0A", 9), ("unix", "00010000", 6)];
    let mut own = HashSet::new();
    walk(std::process::id(), |pid| own.extend(sockets(pid)));
    let has_listener = |(name, listening, at): (&str, &str, usize)| {
        let table = fs::read(format!("/proc/self/net/{name}")).unwrap_or_default();
        String::from_utf8_lossy(&table).lines().any(|line| {
            let column = |at| line.split_ascii_whitespace().nth(at).unwrap_or_default();
            column(3) == listening && column(at).parse().is_ok_and(|inode| own.contains(&inode))
        })
    };
    !own.is_empty() && TABLES.into_iter().any(has_listener)
}

/// Kills all descendants of this process, and waits for their end.
pub fn end_descendants() {
    let me = std::process::id();
    loop {
        // Without `NOHANG`, a process that has escaped the search would be waited for.
        match wait(WaitOptions::NOHANG) {
            Ok(Some(_)) => continue,
            Ok(None) => {}
            Err(_) => return,
        }
        // Stopped processes keep their places, so that the others cannot multiply for ever.
        suspend_descendants(me, true);
        descendants().into_iter().for_each(|pid| signal(pid, Signal::KILL));
        std::thread::sleep(Duration::from_micros(500));
    }
}

/// Returns the CPU time of the descendants of this process that it has waited for.
pub fn reaped_cpu() -> Duration {
    #[allow(unsafe_code, reason = "there is no safe form of the call")]
    // SAFETY: the structure consists of numbers, and the call writes only to it.
    let used = unsafe {
        let mut used: libc::rusage = std::mem::zeroed();
        libc::getrusage(libc::RUSAGE_CHILDREN, &raw mut used);
        used
    };
    duration_of(used.ru_utime) + duration_of(used.ru_stime)
}

pub(super) fn duration_of(time: libc::timeval) -> Duration {
    Duration::new(time.tv_sec as u64, time.tv_usec as u32 * 1_000)
}

/// Returns the fields of proc_pid_stat(5), from the state on. The name before them can be any text.
pub(super) fn status_fields(status: &str) -> &str {
    status.rsplit(") ").next().unwrap_or_default()
}

/// True unless all threads of a process with some [fields](status_fields) sleep by their own wish. Waiting for the disk is none.
pub(super) fn is_busy(pid: u32, fields: &str) -> bool {
    let works = |fields: &str| fields.starts_with(['R', 'D']);
    let of_thread = |thread: PathBuf| fs::read_to_string(thread.join("stat")).ok();
    let has_threads = fields.split(' ').nth(17) != Some("1");
    works(fields)
        || has_threads && threads(pid).filter_map(of_thread).any(|stat| works(status_fields(&stat)))
}

/// Measures the descendants of a process. Above `memory_bytes`, pages that several of them share
/// count only once, which takes longer to find out.
pub fn usage(root: u32, memory_bytes: u64) -> Usage {
    let mut usage = Usage::default();
    let mut sizes = Vec::new();
    let read = |path: String| fs::read_to_string(path).unwrap_or_default();
    let number = |text: &str, at| -> u64 {
        text.split_ascii_whitespace().nth(at).and_then(|word| word.parse().ok()).unwrap_or(0)
    };
    walk(root, |pid| {
        let status = read(format!("/proc/{pid}/stat"));
        let status = status_fields(&status);
        let reaped = number(status, 13) + number(status, 14);
        let count = number(status, 17);
        usage.cpu +=
            cpu_time(pid) + Duration::from_millis(reaped * 1_000 / clock_ticks_per_second());
        usage.threads += count;
        usage.is_busy = usage.is_busy || is_busy(pid, status);
        sizes.push((pid, number(status, 21) * page_size() as u64));
    });
    usage.memory_bytes = sizes.iter().map(|(_, resident)| resident).sum();
    if usage.memory_bytes > memory_bytes {
        // The system can drop the pages of files at any time, so they do not count.
        let own = |(pid, resident): (u32, u64)| {
            let sums = read(format!("/proc/{pid}/smaps_rollup"));
            let is_own =
                |line: &&str| line.starts_with("Pss_Anon") || line.starts_with("Pss_Shmem");
            let kibibytes = sums.lines().filter(is_own).map(|line| number(line, 1));
            kibibytes.reduce(u64::saturating_add).map_or(resident, |sum| sum << 10)
        };
        usage.memory_bytes = sizes.into_iter().map(own).sum();
    }
    usage
}
