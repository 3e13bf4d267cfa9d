//! Thread that is traced, with its registers and its memory (ptrace(2)). All that differs between processors is here, except
//! the numbers of calls.

use std::fs;
use std::time::{Duration, Instant};

use rustix::io::{Errno, Result};
use rustix::process::{WaitId, WaitIdOptions, waitid};

use super::super::tree::duration_of;
use crate::following::CpuTime;

const IS_X86: bool = cfg!(target_arch = "x86_64");
/// Number of the general registers, and the indices of some among them (`user_regs_struct`).
const REGISTERS: usize = if IS_X86 { 27 } else { 34 };
const ARGUMENTS: [usize; 6] = if IS_X86 { [14, 13, 12, 7, 9, 8] } else { [0, 1, 2, 3, 4, 5] };
const RESULT: usize = if IS_X86 { 10 } else { 0 };
const RUNNING_CALL: usize = if IS_X86 { 15 } else { 8 };
const NEXT_CALL: usize = if IS_X86 { 10 } else { 8 };
const INSTRUCTION: usize = if IS_X86 { 16 } else { 32 };
const STACK: usize = if IS_X86 { 19 } else { 31 };
/// Sets of registers: the general ones, and on ARM the number of the running call.
const NT_PRSTATUS: usize = 1;
const NT_ARM_SYSTEM_CALL: usize = 0x404;
/// Machine code that makes a call: `syscall`, or `svc #0`.
pub(super) const CALL_INSTRUCTION: u64 = if IS_X86 { 0x050f } else { 0xd400_0001 };
/// Number of this processor in the header of an executable.
pub(super) const MACHINE: u16 = if IS_X86 { libc::EM_X86_64 } else { libc::EM_AARCH64 };
/// Maximum length of a path with its zero byte.
pub(super) const PATH_BYTES: usize = libc::PATH_MAX as usize;
/// Length that divides that of a page. A read that stays within such a piece works wholly or not at all.
const PIECE_BYTES: u64 = 4_096;
/// Time for which the tracer looks for a further event before it sleeps.
const AWAKE: Duration = Duration::from_micros(60);

/// Requests whose numbers not every C library has.
const PTRACE_GETSIGMASK: u32 = 0x420a;
const PTRACE_SETSIGMASK: u32 = 0x420b;

/// Number of a traced thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(super) struct Tracee(pub(super) i32);

/// Reason why a thread has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// The thread has ended, with this status of wait(2).
    Ended(i32),
    /// The filter has stopped a call before it began.
    Filtered,
    /// A call begins or ends, after [`Tracee::resume_to_call`].
    AtCall,
    /// The thread has started another thread or a process.
    Parent,
    /// The process has become another program, and `execve` is about to return.
    Replaced,
    /// The thread is about to get this signal.
    Signal(i32),
    /// The process is suspended.
    Suspended,
    /// The thread is new, or its process has been resumed.
    Awake,
}

/// General registers of a stopped thread.
#[derive(Clone, Copy, Debug)]
pub(super) struct Registers([u64; REGISTERS]);

impl Registers {
    /// Returns the number of the call that is about to begin.
    pub(super) fn call(&self) -> i64 {
        (self.0[RUNNING_CALL] as i32).into()
    }

    pub(super) fn arguments(&self) -> [u64; 6] {
        ARGUMENTS.map(|at| self.0[at])
    }

    pub(super) fn set_arguments(&mut self, arguments: [u64; 6]) {
        ARGUMENTS.into_iter().zip(arguments).for_each(|(at, value)| self.0[at] = value);
    }

    /// Returns the result of the call that has ended.
    pub(super) fn result(&self) -> Result<u64> {
        match self.0[RESULT].cast_signed() {
            error @ -4_095..0 => Err(Errno::from_raw_os_error(-error as i32)),
            value => Ok(value.cast_unsigned()),
        }
    }

    /// Sets the result of a call. On ARM, that replaces its first argument.
    pub(super) fn set_result(&mut self, result: Result<u64>) {
        self.0[RESULT] =
            result.unwrap_or_else(|error| i64::from(-error.raw_os_error()).cast_unsigned());
    }

    /// Chooses the call that the next [`CALL_INSTRUCTION`] makes.
    pub(super) fn set_next_call(&mut self, number: i64) {
        self.0[NEXT_CALL] = number.cast_unsigned();
    }

    /// Lets a thread whose call has ended execute the same instruction again, for a call without an effect.
    pub(super) fn repeat_call(&mut self) {
        // With the result of an interrupted call, the kernel would set the thread back once more.
        self.set_result(Ok(0));
        self.set_next_call(libc::SYS_getpid);
        self.0[INSTRUCTION] -= if IS_X86 { 2 } else { 4 };
    }

    pub(super) fn instruction(&self) -> u64 {
        self.0[INSTRUCTION]
    }

    pub(super) fn stack(&self) -> u64 {
        self.0[STACK]
    }
}

fn checked(result: i64) -> Result<u64> {
    let error = || Errno::from_io_error(&std::io::Error::last_os_error()).unwrap_or(Errno::IO);
    u64::try_from(result).map_err(|_| error())
}

/// Waits for an event of the thread `of`, or of any if that is -1. `flags` are those of wait(2). With `WNOHANG`, the result
/// is `None` if there is none. Fails if no thread is left.
pub(super) fn wait(of: i32, flags: i32) -> Result<Option<(Tracee, Event)>> {
    wait_into(of, flags, None)
}

/// Works as [`wait`] does, and also returns the time of the thread's process, with that of its collected children.
#[allow(unsafe_code, reason = "the structure has no constructor")]
pub(super) fn wait_timed(of: i32, flags: i32) -> Result<Option<(Tracee, Event, CpuTime)>> {
    // SAFETY: the structure consists of numbers.
    let mut used: libc::rusage = unsafe { std::mem::zeroed() };
    let next = wait_into(of, flags, Some(&mut used))?;
    let cpu = CpuTime { user: duration_of(used.ru_utime), system: duration_of(used.ru_stime) };
    Ok(next.map(|(tracee, event)| (tracee, event, cpu)))
}

#[allow(unsafe_code, reason = "the crates in use do not tell the events of tracing")]
fn wait_into(
    of: i32,
    flags: i32,
    used: Option<&mut libc::rusage>,
) -> Result<Option<(Tracee, Event)>> {
    let mut status = 0;
    let used = used.map_or(std::ptr::null_mut(), std::ptr::from_mut);
    // SAFETY: the call writes only to the status, and to the structure if there is one.
    let wait =
        || checked(unsafe { libc::wait4(of, &raw mut status, flags | libc::__WALL, used) }.into());
    let thread = rustix::io::retry_on_intr(wait)?;
    let signal = libc::WSTOPSIG(status);
    let event = match status >> 16 {
        _ if !libc::WIFSTOPPED(status) => Event::Ended(status),
        0 if signal == libc::SIGTRAP | 0x80 => Event::AtCall,
        0 => Event::Signal(signal),
        libc::PTRACE_EVENT_SECCOMP => Event::Filtered,
        libc::PTRACE_EVENT_EXEC => Event::Replaced,
        libc::PTRACE_EVENT_STOP if signal == libc::SIGTRAP => Event::Awake,
        libc::PTRACE_EVENT_STOP => Event::Suspended,
        _ => Event::Parent,
    };
    Ok((thread != 0).then_some((Tracee(thread as i32), event)))
}

/// Waits for the next event of a process that has not become its program yet, and leaves it for [`next_event`]. Returns false if
/// the process ends instead, because the standard library waits for that.
pub(super) fn goes_on() -> bool {
    let any = WaitIdOptions::EXITED | WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT;
    waitid(WaitId::All, any).is_ok_and(|next| next.is_some_and(|next| !next.exited()))
}

/// Waits for an event of any thread. Calls come in bursts, and waking an idle core takes longer than serving one. So the tracer
/// stays awake for a moment, unless another thread needs its core.
pub(super) fn next_event() -> Option<(Tracee, Event)> {
    let began = Instant::now();
    while began.elapsed() < AWAKE {
        if let Some(next) = wait(-1, libc::WNOHANG).ok()? {
            return Some(next);
        }
        std::thread::yield_now();
    }
    wait(-1, 0).ok()?
}

#[allow(clippy::unnecessary_cast, reason = "the C libraries differ in the type of a request")]
impl Tracee {
    /// Makes a request. If the kernel takes `address` or `data` for a pointer into this process, it must be a valid one.
    #[allow(unsafe_code, reason = "no crate in use has these requests")]
    fn request(self, request: u32, address: usize, data: usize) -> Result<()> {
        // SAFETY: the callers in this file pass pointers to numbers, with the lengths that their requests have.
        checked(unsafe { libc::syscall(libc::SYS_ptrace, request as usize, self.0, address, data) })
            .map(drop)
    }

    /// Begins to trace a process, and all that it starts. If they `depend` on the calling thread, they end with it.
    pub(super) fn seize(self, depend: bool) -> Result<()> {
        let options = libc::PTRACE_O_TRACESECCOMP
            | libc::PTRACE_O_TRACESYSGOOD
            | libc::PTRACE_O_TRACEFORK
            | libc::PTRACE_O_TRACEVFORK
            | libc::PTRACE_O_TRACECLONE
            | libc::PTRACE_O_TRACEEXEC
            | if depend { libc::PTRACE_O_EXITKILL } else { 0 };
        self.request(libc::PTRACE_SEIZE as u32, 0, options as usize)
    }

    /// Stops tracing what a stopped thread starts from now on. If the thread `depends` on the calling one, it ends with it.
    pub(super) fn leave_children(self, depends: bool) -> Result<()> {
        let options =
            libc::PTRACE_O_TRACESYSGOOD | if depends { libc::PTRACE_O_EXITKILL } else { 0 };
        let options = options | libc::PTRACE_O_TRACEEXEC;
        self.request(libc::PTRACE_SETOPTIONS as u32, 0, options as usize)
    }

    /// Lets a stopped thread go on without a tracer.
    pub(super) fn detach(self) -> Result<()> {
        self.request(libc::PTRACE_DETACH as u32, 0, 0)
    }

    /// Lets the thread go on, with a signal unless that is 0.
    pub(super) fn resume(self, signal: i32) -> Result<()> {
        self.request(libc::PTRACE_CONT as u32, 0, signal as usize)
    }

    /// Lets the thread go on until a call begins or ends.
    pub(super) fn resume_to_call(self) -> Result<()> {
        self.signal_and_resume_to_call(0)
    }

    /// Works as [`Tracee::resume_to_call`] does, with a signal unless that is 0.
    pub(super) fn signal_and_resume_to_call(self, signal: i32) -> Result<()> {
        self.request(libc::PTRACE_SYSCALL as u32, 0, signal as usize)
    }

    /// Leaves a suspended thread so, until a signal resumes it.
    pub(super) fn listen(self) -> Result<()> {
        self.request(libc::PTRACE_LISTEN as u32, 0, 0)
    }

    /// Returns the new thread of [`Event::Parent`], or the thread that has called `execve` in [`Event::Replaced`].
    pub(super) fn other(self) -> Result<Tracee> {
        let mut number = 0_u64;
        self.request(libc::PTRACE_GETEVENTMSG as u32, 0, (&raw mut number) as usize)?;
        Ok(Tracee(number as i32))
    }

    /// True if the signal of [`Event::Signal`] is for this thread alone, as the threads of one process send them.
    pub(super) fn has_own_signal(self) -> bool {
        // The structure begins with the number of the signal, an error, and the way in which it was sent.
        let mut about = [0_i32; size_of::<libc::siginfo_t>() / size_of::<i32>()];
        let asked = self.request(libc::PTRACE_GETSIGINFO as u32, 0, (&raw mut about) as usize);
        asked.is_ok() && about[2] == libc::SI_TKILL
    }

    fn transfer_set<T>(self, request: u32, set: usize, registers: &mut T) -> Result<()> {
        let mut place =
            libc::iovec { iov_base: std::ptr::from_mut(registers).cast(), iov_len: size_of::<T>() };
        self.request(request, set, (&raw mut place) as usize)
    }

    pub(super) fn registers(self) -> Result<Registers> {
        let mut all = [0; REGISTERS];
        self.transfer_set(libc::PTRACE_GETREGSET as u32, NT_PRSTATUS, &mut all)?;
        Ok(Registers(all))
    }

    pub(super) fn set_registers(self, Registers(mut all): Registers) -> Result<()> {
        self.transfer_set(libc::PTRACE_SETREGSET as u32, NT_PRSTATUS, &mut all)
    }

    /// Sets the registers, and replaces the call that is about to begin by the one with a number. -1 stands for none.
    pub(super) fn replace_call(self, mut registers: Registers, number: i64) -> Result<()> {
        if IS_X86 {
            registers.0[RUNNING_CALL] = number.cast_unsigned();
        } else {
            let request = libc::PTRACE_SETREGSET as u32;
            self.transfer_set(request, NT_ARM_SYSTEM_CALL, &mut (number as i32))?;
        }
        self.set_registers(registers)
    }

    /// Replaces the set of the thread's blocked signals, and returns the earlier one.
    pub(super) fn swap_blocked_signals(self, signals: u64) -> Result<u64> {
        let mut earlier = 0_u64;
        self.request(PTRACE_GETSIGMASK, size_of::<u64>(), (&raw mut earlier) as usize)?;
        self.request(PTRACE_SETSIGMASK, size_of::<u64>(), (&raw const signals) as usize)?;
        Ok(earlier)
    }

    /// Replaces eight bytes, even of code, and returns the earlier ones.
    pub(super) fn swap_word(self, address: u64, word: u64) -> Result<u64> {
        let mut earlier = 0_u64;
        self.request(libc::PTRACE_PEEKTEXT as u32, address as usize, (&raw mut earlier) as usize)?;
        self.request(libc::PTRACE_POKETEXT as u32, address as usize, word as usize)?;
        Ok(earlier)
    }

    /// Copies `len` bytes between `ours` and the thread's `address`. `call` decides in which direction.
    #[allow(unsafe_code, reason = "no crate in use has these calls")]
    fn transfer(self, call: i64, address: u64, ours: *mut u8, len: usize) -> Result<()> {
        let ours = libc::iovec { iov_base: ours.cast(), iov_len: len };
        let theirs = libc::iovec { iov_base: address as *mut _, iov_len: len };
        // SAFETY: in this process, the call touches only the bytes of the caller's slice.
        let copied = checked(unsafe {
            libc::syscall(
                call,
                self.0,
                &raw const ours,
                1_usize,
                &raw const theirs,
                1_usize,
                0_usize,
            )
        })?;
        if copied == len as u64 { Ok(()) } else { Err(Errno::FAULT) }
    }

    pub(super) fn read(self, address: u64, into: &mut [u8]) -> Result<()> {
        self.transfer(libc::SYS_process_vm_readv, address, into.as_mut_ptr(), into.len())
    }

    pub(super) fn write(self, address: u64, bytes: &[u8]) -> Result<()> {
        self.transfer(libc::SYS_process_vm_writev, address, bytes.as_ptr().cast_mut(), bytes.len())
    }

    /// Reads items of `N` bytes up to the first that is zero. Returns `None` if there are `most` or more.
    fn until_zero<const N: usize>(self, address: u64, most: usize) -> Result<Option<Vec<u8>>> {
        let mut bytes = Vec::new();
        let mut searched = 0;
        while searched < most {
            let start = bytes.len();
            let at = address.wrapping_add(start as u64);
            // Most paths are short.
            let wanted = if start == 0 { 256 } else { PIECE_BYTES };
            bytes.resize(start + wanted.min(PIECE_BYTES - at % PIECE_BYTES) as usize, 0);
            self.read(at, &mut bytes[start..])?;
            let items = bytes.as_chunks::<N>().0;
            if let Some(more) = items[searched..].iter().position(|item| *item == [0; N]) {
                bytes.truncate((searched + more) * N);
                return Ok((searched + more < most).then_some(bytes));
            }
            searched = items.len();
        }
        Ok(None)
    }

    /// Reads a path, without its zero byte.
    pub(super) fn path(self, address: u64) -> Result<Vec<u8>> {
        self.until_zero::<1>(address, PATH_BYTES)?.ok_or(Errno::NAMETOOLONG)
    }

    /// Reads a list of pointers, without the null pointer at its end.
    pub(super) fn pointers(self, address: u64) -> Result<Vec<u64>> {
        // The kernel takes at most 6 MiB of arguments.
        let bytes = self.until_zero::<8>(address, 1 << 20)?.ok_or(Errno::TOOBIG)?;
        Ok(bytes.as_chunks().0.iter().copied().map(u64::from_ne_bytes).collect())
    }

    /// Returns a number in a file of the thread in `/proc`, on the line that begins with `name`.
    pub(super) fn number_in(self, file: &str, name: &str) -> Option<u64> {
        let text = fs::read(format!("/proc/{}/{file}", self.0)).ok()?;
        let number = |line: &str| line.strip_prefix(name)?.trim().parse().ok();
        String::from_utf8_lossy(&text).lines().find_map(number)
    }

    /// Returns the first thread of this one's process.
    pub(super) fn leader(self) -> Tracee {
        self.number_in("status", "Tgid:").map_or(self, |number| Tracee(number as i32))
    }
}
