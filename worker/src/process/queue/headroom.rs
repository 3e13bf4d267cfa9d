//! Memory that this machine really has left, as Linux reports it. Other systems enlarge their swap space instead, to
//! which they move suspended processes, so they never count as short of memory.

use std::fs;
use std::path::Path;

/// Memory that must stay available, as a divisor of all memory, and at most in bytes.
const RESERVE_DIVISOR: u64 = 10;
const RESERVE_BYTES: u64 = 2 << 30;

/// True if the machine, or a control group of this process, is about to run out of memory.
pub(in crate::process) fn is_memory_short() -> bool {
    is_short_below(Path::new("/"))
}

/// Works as [`is_memory_short`] does, with the files in `root`.
pub(super) fn is_short_below(root: &Path) -> bool {
    let machine = root.join("proc/meminfo");
    let bytes = |name| number(&machine, name).map(|kibibytes| kibibytes << 10);
    let memory = bytes("MemTotal:").zip(bytes("MemAvailable:"));
    let groups = fs::read_to_string(root.join("proc/self/cgroup")).unwrap_or_default();
    memory.is_some_and(|(total, available)| is_short(total, available))
        || groups.lines().any(|line| is_group_short(root, line))
}

fn is_short(total: u64, available: u64) -> bool {
    available < (total / RESERVE_DIVISOR).min(RESERVE_BYTES)
}

/// True if the control group in a line of `/proc/self/cgroup`, or one above it, is close to its limit on memory.
fn is_group_short(root: &Path, line: &str) -> bool {
    let parts: Vec<&str> = line.splitn(3, ':').collect();
    let (mount, limit, used, group) = match parts[..] {
        [_, "", group] => ("sys/fs/cgroup", "memory.max", "anon ", group),
        [_, "memory", group] => {
            ("sys/fs/cgroup/memory", "memory.limit_in_bytes", "total_rss ", group)
        }
        _ => return false,
    };
    Path::new(group.trim_start_matches('/')).ancestors().any(|group| {
        let folder = root.join(mount).join(group);
        let memory = number(&folder.join(limit), "").zip(number(&folder.join("memory.stat"), used));
        memory.is_some_and(|(limit, used)| is_short(limit, limit.saturating_sub(used)))
    })
}

/// Returns the number that follows `name` at the beginning of a line of a file.
fn number(file: &Path, name: &str) -> Option<u64> {
    let text = fs::read_to_string(file).ok()?;
    let rest = text.lines().find_map(|line| line.strip_prefix(name))?;
    rest.split_ascii_whitespace().next()?.parse().ok()
}
