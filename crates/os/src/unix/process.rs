//! Processes, by their IDs, signals and resource limits.

use std::ffi::CStr;
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{self as system, Pid, Rlimit, Signal, getrlimit, setrlimit};
use rustix::time::{ClockId, clock_gettime};

use crate::common::{Death, Resource};

/// Maximum number of open files on macOS, whatever it reports. Some versions refuse more.
const OPEN_FILES: u64 = 10_240;

/// Step by which CPU times grow. It is too small to matter.
pub const CPU_TIME_STEP: Duration = Duration::ZERO;

/// Calls the main function of a program. The first thread has a stack of 8 MiB.
pub fn with_main_stack<T: Send + 'static>(main: fn() -> T) -> T {
    main()
}

/// Returns the path of the running executable. On Linux, the path remains valid after the file is
/// replaced by a newer version.
pub fn this_executable() -> std::io::Result<PathBuf> {
    let own = PathBuf::from("/proc/self/exe");
    if cfg!(linux) && own.exists() { Ok(own) } else { std::env::current_exe() }
}

/// Returns a command whose process inherits no environment, no working folder and no open files.
/// Lists of processes show `name` instead of the path of `program`.
pub fn bare_command(program: &Path, name: &str) -> Command {
    let mut command = Command::new(program);
    command.arg0(name).env_clear().current_dir("/");
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// Keeps the signals of the terminal, such as Ctrl-C, from the process of `command`.
pub fn apart_from_terminal(command: &mut Command) {
    command.process_group(0);
}

/// Returns the first word of the command line of this process's parent, of its parent, and so on. Only Linux tells them.
pub fn ancestors() -> impl Iterator<Item = PathBuf> {
    let parent = |id: &u32| {
        let status = std::fs::read(format!("/proc/{id}/stat")).ok()?;
        // The name before the state and the parent can have any characters.
        let rest = std::str::from_utf8(status.rsplit(|byte| *byte == b')').next()?).ok()?;
        rest.split_whitespace().nth(1)?.parse().ok()
    };
    let program = |id: u32| {
        let words = std::fs::read(format!("/proc/{id}/cmdline")).ok()?;
        Some(super::names::name_of_bytes(words.split(|byte| *byte == 0).next()?).into())
    };
    std::iter::successors(Some(std::os::unix::process::parent_id()), parent).map_while(program)
}

/// Does nothing: the system opens no window for a process.
pub fn close_window() {}

/// Completes the start of a process of [`bare_command`], and sets its name in `ps` and `top`. Must be
/// called by the first thread, before it opens a file.
pub fn begin_bare(name: &CStr) {
    close_inherited();
    // Linux takes the name from the path of the executable, not from the command line.
    #[cfg(linux)]
    let _ = rustix::thread::set_name(name);
    let _ = name;
}

/// Closes the files that this process has inherited, except its three standard streams. Whoever waits for the end of a pipe, as
/// make does, would otherwise wait for this process.
#[allow(unsafe_code, reason = "nothing in this process owns the files that it closes")]
pub fn close_inherited() {
    let open = std::fs::read_dir(if cfg!(linux) { "/proc/self/fd" } else { "/dev/fd" });
    let open = open.into_iter().flatten().flatten();
    let open: Vec<i32> =
        open.filter_map(|entry| entry.file_name().to_str()?.parse().ok()).collect();
    for file in open.into_iter().filter(|file| *file > libc::STDERR_FILENO) {
        // SAFETY: the files of Rust and of the system's libraries have the flag that inherited ones lack.
        unsafe {
            if libc::fcntl(file, libc::F_GETFD) == 0 {
                libc::close(file);
            }
        }
    }
}

/// Kills the process `holder`, if it has the lock of a file or folder. Returns true in this case. Only Linux tells.
pub fn kill_lock_holder(path: &Path, holder: u32) -> bool {
    // The list of locks may name a process for a file with the same number on another disk.
    let has_open = |real: PathBuf| {
        let mut open = std::fs::read_dir(format!("/proc/{holder}/fd")).into_iter().flatten();
        open.any(|link| link.and_then(|link| link.path().read_link()).is_ok_and(|to| to == real))
    };
    super::file::lock_holder(path) == Some(holder)
        && path.canonicalize().is_ok_and(has_open)
        && Pid::from_raw(holder.cast_signed())
            .is_some_and(|holder| system::kill_process(holder, Signal::KILL).is_ok())
}

/// True if this process has only one thread, or if the system does not tell.
pub fn is_single_threaded() -> bool {
    cfg!(not(linux))
        || std::fs::read_dir("/proc/self/task").map_or(true, |threads| threads.count() == 1)
}

/// Returns the limit of this process on a resource. `None` means no limit.
pub fn limit(resource: Resource) -> Option<u64> {
    let resource = match resource {
        Resource::OpenFiles => system::Resource::Nofile,
        Resource::Processes => system::Resource::Nproc,
        Resource::AddressSpace => system::Resource::As,
        Resource::Memory => system::Resource::Data,
        Resource::FileLength => system::Resource::Fsize,
        Resource::CpuTime => system::Resource::Cpu,
    };
    getrlimit(resource).current
}

/// Raises the number of files that this process may open to the maximum for this user. The usual
/// limit is low for the sake of old programs.
pub fn raise_file_limit() {
    let Rlimit { current, maximum } = getrlimit(system::Resource::Nofile);
    let most = maximum.filter(|most| cfg!(linux) || *most < OPEN_FILES).unwrap_or(OPEN_FILES);
    // The current limit may be higher than `OPEN_FILES`.
    if current.is_some_and(|current| current < most) {
        // The old limit is enough for most jobs.
        let _ = setrlimit(system::Resource::Nofile, Rlimit { current: Some(most), maximum });
    }
}

/// Suspends a child process, or resumes it. Does nothing if the process has ended.
pub fn set_suspended(child: &mut Child, is_suspended: bool) {
    if matches!(child.try_wait(), Ok(None)) {
        // The process was not waited for yet, so its number is still its own.
        let signal = if is_suspended { Signal::STOP } else { Signal::CONT };
        let _ = system::kill_process(Pid::from_child(child), signal);
    }
}

/// Returns the reason why a process did not reach its own end, if it is a known one.
pub fn death(status: ExitStatus) -> Option<Death> {
    match status.signal()? {
        libc::SIGSYS => Some(Death::Forbidden),
        libc::SIGXCPU | libc::SIGKILL => Some(Death::Killed),
        libc::SIGXFSZ => Some(Death::FileTooLong),
        libc::SIGABRT => Some(Death::Aborted),
        _ => None,
    }
}

/// Returns the exit status of a process as a shell shows it: 128 more than the signal that has ended
/// it, if one has.
pub fn shell_status(status: ExitStatus) -> Option<i32> {
    status.code().or_else(|| Some(128 + status.signal()?))
}

/// Returns the signal that has ended a process, if one has.
pub fn signal_of(status: ExitStatus) -> Option<u8> {
    status.signal()?.try_into().ok()
}

/// Describes the end of a process, as in `was ended by signal 11`.
pub fn describe_end(status: ExitStatus) -> String {
    match status.signal() {
        Some(signal) => format!("was ended by signal {signal}"),
        None => format!("ended with {status}"),
    }
}

/// Returns the CPU time that the calling thread has used so far, in nanoseconds.
#[inline]
pub fn thread_cpu_nanos() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    u64::try_from(time.tv_sec).unwrap_or(0) * 1_000_000_000
        + u64::try_from(time.tv_nsec).unwrap_or(0)
}

/// True if the system tells the CPU time of another process.
pub fn has_cpu_time() -> bool {
    true
}

/// Returns the CPU time used by a process. Zero if the process is gone.
#[cfg(not(target_os = "macos"))]
#[inline]
pub fn cpu_time(pid: u32) -> Duration {
    let Ok(pid) = libc::pid_t::try_from(pid) else { return Duration::ZERO };
    let mut clock = 0;
    let mut time = libc::timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: both calls write only to the variables that they are given.
    #[allow(
        unsafe_code,
        reason = "there is no safe way to another process's clock; its file in /proc costs ten calls"
    )]
    let is_told = unsafe {
        libc::clock_getcpuclockid(pid, &raw mut clock) == 0
            && libc::clock_gettime(clock, &raw mut time) == 0
    };
    if is_told { Duration::new(time.tv_sec as u64, time.tv_nsec as u32) } else { Duration::ZERO }
}

/// Returns the CPU time used by a process. Zero if the process is gone.
#[cfg(target_os = "macos")]
#[allow(unsafe_code, reason = "sysinfo makes several more calls for the same number")]
pub fn cpu_time(pid: u32) -> Duration {
    // The kernel counts in ticks of the processor. Under Rosetta, `mach_timebase_info` has others.
    static TICKS_PER_SECOND: std::sync::LazyLock<u64> = std::sync::LazyLock::new(|| {
        let name = c"hw.tbfrequency";
        let mut rate = 1_000_000_000_u64;
        let mut len = size_of::<u64>();
        let into = (&raw mut rate).cast();
        let none = std::ptr::null_mut();
        // SAFETY: the call writes at most `len` bytes to `rate`.
        unsafe { libc::sysctlbyname(name.as_ptr(), into, &raw mut len, none, 0) };
        rate.max(1)
    });
    // SAFETY: the structure consists of numbers, and the call writes only to it.
    let usage = unsafe {
        let mut usage: libc::rusage_info_v2 = std::mem::zeroed();
        libc::proc_pid_rusage(pid.cast_signed(), libc::RUSAGE_INFO_V2, (&raw mut usage).cast());
        usage
    };
    let ticks = u128::from(usage.ri_user_time) + u128::from(usage.ri_system_time);
    Duration::from_nanos((ticks * 1_000_000_000 / u128::from(*TICKS_PER_SECOND)) as u64)
}
