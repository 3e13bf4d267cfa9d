//! Information about running processes, read from the system. On systems without `/proc` no process
//! is found.

pub use essaim_os::testing::signal;

/// Returns the child processes of a process, with their states. A state is one letter; `T` is
/// stopped.
#[must_use]
pub fn children(process: u32) -> Vec<(u32, char)> {
    let mut found = Vec::new();
    for entry in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
        let Some(id) = entry.file_name().to_str().and_then(|name| name.parse::<u32>().ok()) else {
            continue;
        };
        let stat = stat(&id.to_string());
        if let [state, parent, ..] = &stat[..]
            && *parent == process.to_string()
        {
            found.extend(state.chars().map(|state| (id, state)));
        }
    }
    found
}

/// True if a process runs. A process that has ended does not count, even if its parent has not
/// noticed the end yet.
#[must_use]
pub fn is_running(process: u32) -> bool {
    stat(&process.to_string()).first().is_some_and(|state| state != "Z")
}

/// True if a process exists, and a signal has stopped all its threads.
#[must_use]
pub fn has_stopped(process: u32) -> bool {
    let Ok(threads) = std::fs::read_dir(format!("/proc/{process}/task")) else { return false };
    threads
        .flatten()
        .map(|thread| stat(&format!("{process}/task/{}", thread.file_name().display())))
        .all(|fields| fields.first().is_none_or(|state| state == "T"))
}

/// Returns the parent of a process, or of the process to which a thread belongs.
#[must_use]
pub fn parent(process: u32) -> Option<u32> {
    stat(&process.to_string()).get(1)?.parse().ok()
}

/// Returns the time at which a process has started, in ticks since the machine has. Identifiers wrap around, and tell no age.
#[must_use]
pub fn start_time(process: u32) -> Option<u64> {
    stat(&process.to_string()).get(19)?.parse().ok()
}

/// Returns the CPU time that a thread has used, in seconds; 0 if it does not exist.
#[must_use]
pub fn thread_cpu_seconds(thread: u32) -> f64 {
    let times = std::fs::read_to_string(format!("/proc/{thread}/schedstat")).unwrap_or_default();
    times.split(' ').next().and_then(|nanos| nanos.parse::<f64>().ok()).unwrap_or(0.0) / 1e9
}

/// Returns the CPU time that a process has used, in seconds. It includes user and system mode;
/// `self` is this process. A process that does not exist has used no time.
#[must_use]
pub fn cpu_seconds(process: &str) -> f64 {
    // utime and stime.
    clocks(process, 2)
}

/// Returns the CPU time that a process and its ended children have used, in seconds. `self` is this
/// process.
#[must_use]
pub fn family_cpu_seconds(process: &str) -> f64 {
    // utime, stime, cutime and cstime.
    clocks(process, 4)
}

/// Returns the sum of the first `count` CPU times in `/proc/PROCESS/stat`, in seconds.
fn clocks(process: &str, count: usize) -> f64 {
    // The system counts in ticks of 10 ms.
    let ticks = stat(process).into_iter().skip(11).take(count);
    ticks.filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / 100.0
}

/// Returns the priority of a process as its nice value, from -20 to 19; `self` is this process.
/// `None` if the process does not exist.
#[must_use]
pub fn priority(process: &str) -> Option<i32> {
    stat(process).get(16)?.parse().ok()
}

/// Returns the fields of `/proc/PROCESS/stat` after the name of the program, which may contain
/// spaces.
fn stat(process: &str) -> Vec<String> {
    let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).unwrap_or_default();
    let fields = stat.rsplit_once(')').map_or("", |(_, rest)| rest);
    fields.split_ascii_whitespace().map(str::to_owned).collect()
}

/// Returns the resident memory of a process in bytes; `None` if the process does not exist.
#[must_use]
pub fn resident_bytes(process: &str) -> Option<u64> {
    memory(process, "status", "VmRSS:")
}

/// Returns the resident memory of a process without its code and other files, in bytes; `None` if the process does not exist.
#[must_use]
pub fn anonymous_bytes(process: &str) -> Option<u64> {
    memory(process, "status", "RssAnon:")
}

/// Returns the highest resident memory that a process has had, in bytes; `None` if the process does
/// not exist.
#[must_use]
pub fn peak_bytes(process: &str) -> Option<u64> {
    memory(process, "status", "VmHWM:")
}

/// Returns the proportional memory of a process in bytes: memory that several processes share is
/// divided among them. `None` if the process does not exist.
#[must_use]
pub fn proportional_bytes(process: &str) -> Option<u64> {
    memory(process, "smaps_rollup", "Pss:")
}

fn memory(process: &str, file: &str, field: &str) -> Option<u64> {
    let text = std::fs::read_to_string(format!("/proc/{process}/{file}")).ok()?;
    let line = text.lines().find_map(|line| line.strip_prefix(field))?;
    let kib: u64 = line.trim().strip_suffix(" kB")?.trim().parse().ok()?;
    Some(kib << 10)
}
