//! Signals for tests.

use std::os::windows::io::AsRawHandle;
use std::ptr::{null, null_mut, without_provenance};

use windows_sys::Win32::System::Console::{CTRL_BREAK_EVENT, CTRL_C_EVENT, CTRL_CLOSE_EVENT};
use windows_sys::Win32::System::LibraryLoader::{GetModuleHandleA, GetProcAddress};
use windows_sys::Win32::System::Threading::{
    CreateRemoteThread, LPTHREAD_START_ROUTINE, OpenProcess, PROCESS_ALL_ACCESS, TerminateProcess,
};

use super::owned;
use super::process::{NtResumeProcess, NtSuspendProcess};

/// Does to a process what a signal, such as `INT`, does on Unix. Returns true if the process exists.
pub fn signal(process: u32, signal: &str) -> bool {
    // SAFETY: the handles are open. The library is at the same address in all processes, and its
    // function is the one that a console starts in a new thread of each of its processes.
    unsafe {
        let Ok(process) = owned(OpenProcess(PROCESS_ALL_ACCESS, 0, process)) else { return false };
        let process = process.as_raw_handle();
        let event = match signal {
            "KILL" => return TerminateProcess(process, 1) != 0,
            "STOP" => return NtSuspendProcess(process) >= 0,
            "CONT" => return NtResumeProcess(process) >= 0,
            "INT" => CTRL_C_EVENT,
            "HUP" => CTRL_CLOSE_EVENT,
            _ => CTRL_BREAK_EVENT,
        };
        let library = GetModuleHandleA(c"kernelbase.dll".as_ptr().cast());
        let start: LPTHREAD_START_ROUTINE =
            std::mem::transmute(GetProcAddress(library, c"CtrlRoutine".as_ptr().cast()));
        let event = without_provenance(event as usize);
        owned(CreateRemoteThread(process, null(), 0, start, event, 0, null_mut())).is_ok()
    }
}
