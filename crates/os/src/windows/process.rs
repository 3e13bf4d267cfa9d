//! Processes, by their handles.

use std::ffi::CStr;
use std::io;
use std::os::windows::io::AsRawHandle;
use std::os::windows::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{LazyLock, RwLock};
use std::time::{Duration, Instant};

use windows_sys::Win32::Foundation::{
    ERROR_NOT_ENOUGH_QUOTA, FILETIME, HANDLE, HANDLE_FLAG_INHERIT, STATUS_QUOTA_EXCEEDED,
    STATUS_STACK_BUFFER_OVERRUN, SetHandleInformation,
};
use windows_sys::Win32::System::Console::FreeConsole;
use windows_sys::Win32::System::LibraryLoader::{GetModuleHandleA, GetProcAddress};
use windows_sys::Win32::System::Threading::{
    CREATE_NEW_PROCESS_GROUP, CREATE_NO_WINDOW, DETACHED_PROCESS, GetCurrentThread,
    GetProcessTimes, GetThreadTimes, OpenProcess, PROCESS_QUERY_LIMITED_INFORMATION,
};

use super::owned;
use crate::common::{Death, Resource};

/// Step by which CPU times grow: one tick of the system's clock.
pub const CPU_TIME_STEP: Duration = Duration::from_micros(15_625);
/// Length of the first thread's stack on Linux, in bytes. Windows gives it an eighth of that.
const STACK_BYTES: usize = 8 << 20;

/// Lock that threads share while they start a sandbox process. If this process ended meanwhile, the
/// child would stay, suspended and without its job object.
pub(super) static STARTING: RwLock<()> = RwLock::new(());

#[link(name = "ntdll")]
unsafe extern "system" {
    pub(super) fn NtSuspendProcess(process: HANDLE) -> i32;
    pub(super) fn NtResumeProcess(process: HANDLE) -> i32;
}

/// Calls the main function of a program, with a stack of 8 MiB. No sandbox process starts afterwards.
pub fn with_main_stack<T: Send + 'static>(main: fn() -> T) -> T {
    let ended =
        match std::thread::Builder::new().name("main".into()).stack_size(STACK_BYTES).spawn(main) {
            Ok(thread) => thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)),
            Err(_) => main(),
        };
    std::mem::forget(STARTING.write());
    ended
}

/// Returns the path of the running executable.
pub fn this_executable() -> io::Result<PathBuf> {
    std::env::current_exe()
}

/// Keeps the standard streams of this process from the children that get other ones.
fn keep_streams() {
    for handle in
        [io::stdin().as_raw_handle(), io::stdout().as_raw_handle(), io::stderr().as_raw_handle()]
    {
        // SAFETY: the call changes only a flag of the handle, and refuses an invalid one.
        unsafe { SetHandleInformation(handle, HANDLE_FLAG_INHERIT, 0) };
    }
}

/// Returns a command whose process inherits no console, no working folder and no open files, and of
/// the environment only the place of the system's libraries.
pub fn bare_command(program: &Path, _name: &str) -> Command {
    keep_streams();
    let mut command = Command::new(program);
    command.env_clear().creation_flags(DETACHED_PROCESS);
    if let Some(system) = std::env::var_os("SystemRoot") {
        command.env("SystemRoot", &system).current_dir(system);
    }
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    command
}

/// Keeps the events of the console, such as Ctrl-C, from the process of `command`.
pub fn apart_from_terminal(command: &mut Command) {
    keep_streams();
    command.creation_flags(CREATE_NEW_PROCESS_GROUP | CREATE_NO_WINDOW);
}

/// Returns nothing: no process here is a shell for commands of Unix.
pub fn ancestors() -> impl Iterator<Item = PathBuf> {
    std::iter::empty()
}

/// Closes the window that the system has opened for this process.
pub fn close_window() {
    // SAFETY: the call has no arguments. Later writes to the console fail.
    unsafe { FreeConsole() };
}

/// Does nothing: a process has the name of its executable.
pub fn begin_bare(_name: &CStr) {}

/// Does nothing: a process that is [apart from the terminal](apart_from_terminal) gets no streams of its parent.
pub fn close_inherited() {}

/// Returns false: Windows does not tell which process has locked a file.
pub fn kill_lock_holder(_path: &Path, _holder: u32) -> bool {
    false
}

/// Returns true: Windows starts threads in every process, and confinement binds all of them.
pub fn is_single_threaded() -> bool {
    true
}

/// Returns `None`: Windows has no `ulimit`.
pub fn limit(_resource: Resource) -> Option<u64> {
    None
}

/// Does nothing: a process may open millions of files.
pub fn raise_file_limit() {}

/// Suspends a child process, or resumes it. Does nothing if the process has ended.
pub fn set_suspended(child: &mut Child, is_suspended: bool) {
    // SAFETY: the handle is open.
    unsafe {
        // Windows counts suspensions, and one call has to undo all of them.
        NtResumeProcess(child.as_raw_handle());
        if is_suspended {
            NtSuspendProcess(child.as_raw_handle());
        }
    }
}

/// Returns the reason why a process did not reach its own end, if it is a known one.
pub fn death(status: ExitStatus) -> Option<Death> {
    match status.code()? {
        STATUS_QUOTA_EXCEEDED => Some(Death::Killed),
        code if code.cast_unsigned() == ERROR_NOT_ENOUGH_QUOTA => Some(Death::Killed),
        // Rust aborts by `__fastfail`, which has this status.
        STATUS_STACK_BUFFER_OVERRUN => Some(Death::Aborted),
        _ => None,
    }
}

/// Returns the exit status of a process as a shell shows it.
pub fn shell_status(status: ExitStatus) -> Option<i32> {
    status.code()
}

/// Describes the end of a process, as in `ended with exit code: 0xc0000005`.
pub fn describe_end(status: ExitStatus) -> String {
    format!("ended with {status}")
}

/// Signature of `GetProcessTimes` and `GetThreadTimes`.
type Times = unsafe extern "system" fn(HANDLE, Time, Time, Time, Time) -> i32;
type Time = *mut FILETIME;

/// Returns the time that a process or a thread has run for itself and in the kernel.
fn time_of(handle: HANDLE, times: Times) -> Duration {
    let [mut start, mut end, mut kernel, mut user] = [FILETIME::default(); 4];
    // SAFETY: the call writes only to the variables, and not at all if it fails.
    unsafe { times(handle, &raw mut start, &raw mut end, &raw mut kernel, &raw mut user) };
    duration(kernel) + duration(user)
}

pub(super) fn duration(time: FILETIME) -> Duration {
    let units = u64::from(time.dwHighDateTime) << 32 | u64::from(time.dwLowDateTime);
    Duration::from_micros(units / 10)
}

/// Returns the CPU time that the calling thread has used so far, in nanoseconds.
pub fn thread_cpu_nanos() -> u64 {
    // SAFETY: the call returns a constant.
    time_of(unsafe { GetCurrentThread() }, GetThreadTimes).as_nanos() as u64
}

/// True if the system tells the CPU time of another process, which Wine does not. Otherwise,
/// [`cpu_time`] returns the wall-clock time, which goes on while the process waits or is suspended.
pub fn has_cpu_time() -> bool {
    // SAFETY: the names end with a zero, and each process has this library.
    static IS_WINE: LazyLock<bool> = LazyLock::new(|| unsafe {
        let library = GetModuleHandleA(c"ntdll.dll".as_ptr().cast());
        GetProcAddress(library, c"wine_get_version".as_ptr().cast()).is_some()
    });
    !*IS_WINE
}

/// Returns the CPU time used by a process. Zero if the process is gone.
pub fn cpu_time(pid: u32) -> Duration {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    if !has_cpu_time() {
        return ORIGIN.elapsed();
    }
    // SAFETY: the call returns a new handle.
    let process = unsafe { owned(OpenProcess(PROCESS_QUERY_LIMITED_INFORMATION, 0, pid)) };
    process.map_or(Duration::ZERO, |process| time_of(process.as_raw_handle(), GetProcessTimes))
}

/// Returns the signal that has ended a process. Windows has none.
pub fn signal_of(_: ExitStatus) -> Option<u8> {
    None
}
