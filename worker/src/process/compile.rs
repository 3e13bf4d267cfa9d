//! Compilation of programs in sandbox processes, one process per program. The process writes the
//! compiled code to a file, or reports an error.

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use essaim_os::confine::Purpose;
use essaim_os::process::{Death, Resource, death, describe_end, limit};
use essaim_wasi::{Author, Input};

use super::ProcessConfig;
use super::cache::{self, Cache, Cached};
use super::child::{self, cannot_compile};
use super::handle::Handle;
use crate::error::ProgramError;
use crate::message::ProgramId;
use crate::module::{PROGRAM_BYTES, leb128};

/// Maximum length of an error message from a compiler process, in bytes.
const ERROR_MESSAGE_BYTES: u64 = 64 << 10;
/// WebAssembly code compiled per second of processor time, in bytes. Five programs with 70 KB to 10
/// MB of code were compiled at 310,000 to 470,000 bytes per second on a virtual x86-64 machine.
const CODE_PER_SECOND: u64 = 400_000;
/// Minimum time that a process waits for another one to compile a program.
const LEAST_PATIENCE: Duration = Duration::from_secs(1);
/// Identifier of the code section in a WebAssembly program.
const CODE: u8 = 10;
/// Maximum number of sections searched for the code of a program. There are twelve kinds of
/// sections, besides custom ones.
const SECTIONS: usize = 64;

/// Conditions under which a program is compiled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Terms {
    /// Number of threads, at most the number of cores that may work for the author.
    pub(super) threads: usize,
    /// Memory that the node lends, in bytes.
    pub(super) memory_bytes: u64,
    /// Author for whom the program is compiled, if a job needs it already. The author determines
    /// the priority ([`ProcessConfig::nice_for`]).
    pub(super) author: Option<Author>,
}

/// Handle that suspends or cancels a compilation.
#[derive(Debug, Clone, Default)]
pub(super) struct Cancel(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    cancelled: bool,
    /// True while no core may work for the program. The compiler process is suspended.
    suspended: bool,
    child: Option<Handle>,
    /// Clock of the compiler process at its start.
    started: Duration,
    /// CPU time that the compiler process has used, as far as known.
    used: Duration,
    /// CPU time that the compilation needs in total, as estimated from the length of the code.
    needed: Duration,
    /// Number of times that the compilation was ended to make room for another author.
    stops: u32,
}

impl Cancel {
    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// True if this handle and `other` belong to the same compilation.
    pub(super) fn is_same(&self, other: &Cancel) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }

    pub(super) fn is_cancelled(&self) -> bool {
        self.state().cancelled
    }

    /// Returns the CPU time that the compiler process has used.
    pub(super) fn used(&self) -> Duration {
        let mut state = self.state();
        if let Some(clock) = state.child.as_ref().map(|child| child.clock().read()) {
            // The clock of a process that has just ended is 0.
            state.used = state.used.max(clock.saturating_sub(state.started));
        }
        state.used
    }

    /// Returns the estimated progress of the compilation in percent, at most 99. Returns 0 if the
    /// compilation has not begun.
    pub(super) fn percent(&self) -> u8 {
        let used = self.used().as_millis();
        (100 * used / self.state().needed.as_millis().max(1)).min(99) as u8
    }

    /// Forgets the CPU time of an earlier compilation of the same program.
    pub(super) fn reset(&self) {
        self.state().used = Duration::ZERO;
    }

    /// Ends the compiler process. The program can be compiled again.
    pub(super) fn stop(&self) {
        let mut state = self.state();
        state.stops += 1;
        state.child.iter_mut().for_each(Handle::kill);
    }

    /// Returns the number of calls of [`Cancel::stop`].
    pub(super) fn stops(&self) -> u32 {
        self.state().stops
    }

    /// Returns the process ID of the compiler process, if it is running.
    pub(super) fn process(&self) -> Option<u32> {
        self.state().child.as_ref().map(|handle| handle.child.id())
    }

    /// Sets the CPU time that the compiler process seems to have used.
    #[cfg(test)]
    pub(super) fn set_used(&self, used: Duration) {
        self.state().used = used;
    }

    /// True if the compiler process is suspended, or will be when it starts.
    #[cfg(test)]
    pub(super) fn is_suspended(&self) -> bool {
        self.state().suspended
    }

    /// Suspends the compiler process, or resumes it.
    pub(super) fn suspend(&self, suspended: bool) {
        let mut state = self.state();
        state.suspended = suspended;
        if let Some(child) = &mut state.child {
            child.set_suspended(suspended);
        }
    }

    pub(super) fn cancel(&self) {
        let mut state = self.state();
        state.cancelled = true;
        state.child.iter_mut().for_each(Handle::kill);
    }
}

/// Returns a compiled program from the cache, or compiles the program first. If another node of this
/// user compiles the program already, waits for it.
pub(super) fn compile(
    config: &ProcessConfig,
    cache: &Cache,
    terms: Terms,
    program: ProgramId,
    bytes: &Input,
    cancel: &Cancel,
) -> Result<File, ProgramError> {
    if bytes.len() > PROGRAM_BYTES {
        return Err(ProgramError::TooLarge { bytes: bytes.len(), most: PROGRAM_BYTES });
    }
    let name = cache::name(program);
    let patience = patience(bytes, terms.threads);
    let entry = cache.find_or_begin(&name, patience, || cancel.is_cancelled());
    let draft = match entry.map_err(cannot_compile)? {
        Cached::Compiled(file) => return Ok(file),
        Cached::Missing(draft) => draft,
    };
    let to = draft.writer().map_err(cannot_compile)?;
    let (status, said) = run(config, terms, program, bytes, to, cancel).map_err(cannot_compile)?;
    match postcard::from_bytes::<Result<(), ProgramError>>(&said) {
        Ok(Ok(())) if status.success() => cache.keep(draft).map_err(cannot_compile),
        Ok(Err(error)) => Err(error),
        _ => Err(ended_early(config, status)),
    }
}

/// Returns the time that a process waits for another one to compile a program, before it does so
/// itself on `threads` threads. The other process may have a single one.
pub(super) fn patience(program: &Input, threads: usize) -> Duration {
    let threads = u32::try_from(threads).unwrap_or(u32::MAX).max(1);
    LEAST_PATIENCE + 2 * time_for(program) / threads
}

fn run(
    config: &ProcessConfig,
    terms: Terms,
    program: ProgramId,
    bytes: &Input,
    to: File,
    cancel: &Cancel,
) -> io::Result<(ExitStatus, Vec<u8>)> {
    let needed = time_for(bytes);
    let seconds = config.compile_within.as_secs().max(1);
    let nice = config.nice_for(terms.author);
    let numbers =
        [nice.into(), terms.threads as u64, seconds, terms.memory_bytes].map(|n| n.to_string());
    let mut words = vec![child::COMPILE.to_owned(), program.mode.word().to_owned()];
    words.extend(numbers);
    let mut command = config.launch.command(&words);
    command.stdin(Stdio::piped()).stdout(to).stderr(Stdio::piped());
    let purpose = Purpose::Compile { seconds, memory_bytes: terms.memory_bytes };
    let mut child = Handle::start(command, purpose, nice)?;
    let stdin = child.child.stdin.take();
    let stderr = child.child.stderr.take();
    let clock = child.clock();
    let started = child.clock().read();
    {
        let mut state = cancel.state();
        state.started = started;
        state.needed = needed;
        if state.cancelled {
            child.kill();
        }
        if state.suspended {
            child.set_suspended(true);
        }
        state.child = Some(child);
    }
    // The process ends by itself once its input has ended, even if that is incomplete.
    let sent = stdin.map_or(Ok(()), |mut stdin| bytes.write_to(&mut stdin));
    let mut said = Vec::new();
    if let Some(stderr) = stderr {
        stderr.take(ERROR_MESSAGE_BYTES).read_to_end(&mut said)?;
    }
    // The process has closed its output and is about to end, so `cancel` need not kill it.
    let child = {
        let mut state = cancel.state();
        // The clock of a process that has just ended is 0.
        state.used = state.used.max(clock.read().saturating_sub(started));
        state.child.take()
    };
    let status = child.ok_or_else(|| io::Error::other("the compiler is gone"))?.child.wait()?;
    match sent {
        // A process that ended early reports the reason by its exit status.
        Err(error) if error.kind() != ErrorKind::BrokenPipe => Err(error),
        _ => Ok((status, said)),
    }
}

/// Estimates the CPU time for compiling a program.
fn time_for(program: &Input) -> Duration {
    // Data, such as the library of a Python interpreter, is only copied.
    let code = code_bytes(program).unwrap_or_else(|| program.len());
    Duration::from_millis(code.saturating_mul(1_000) / CODE_PER_SECOND)
}

/// Returns the length of the code in a binary WebAssembly program, in bytes. Returns `None` for any
/// other file, such as WebAssembly text.
fn code_bytes(program: &Input) -> Option<u64> {
    let mut head = [0; 8];
    program.read_at(&mut head, 0).ok()?;
    let mut at = head.starts_with(b"\0asm").then_some(head.len() as u64)?;
    for _ in 0..SECTIONS {
        let read = program.read_at(&mut head, at).ok()?;
        let (id, after) = head[..read].split_first()?;
        let (length, content) = leb128(after)?;
        if *id == CODE {
            return Some(length as u64);
        }
        at += (read - content.len() + length) as u64;
    }
    None
}

/// Returns the error for a compiler process that has ended without an answer. Limits that the
/// process has inherited (`ulimit`) are no fault of the program.
fn ended_early(config: &ProcessConfig, status: ExitStatus) -> ProgramError {
    let seconds = config.compile_within.as_secs();
    let message = match death(status) {
        Some(Death::FileTooLong) => {
            return cannot_compile("the compiled program exceeds `ulimit -f`, the limit for files");
        }
        Some(Death::Killed) => match limit(Resource::CpuTime) {
            Some(inherited) if inherited < seconds => {
                let reason = format!("`ulimit -t` allows {inherited} s on the processor");
                return cannot_compile(reason);
            }
            _ => format!("was ended: it may take {seconds} s on the processor"),
        },
        Some(Death::Aborted) => "ran out of memory".to_owned(),
        _ => describe_end(status),
    };
    ProgramError::Compile { message: format!("the compiler {message}") }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use essaim_wasi::Stretch;

    use super::*;

    #[test]
    fn the_time_for_a_program_depends_on_its_code_and_not_on_its_data() {
        let data = "x".repeat(100_000);
        let text = format!(r#"(module (memory 2) (data (i32.const 0) "{data}") (func nop nop))"#);
        let binary = wat::parse_str(&text).unwrap();
        // One function, the length of its body, no local variables, two instructions, and the end.
        assert_eq!(code_bytes(&binary.clone().into()), Some(6));
        let file = tempfile::tempfile().unwrap();
        std::io::Write::write_all(&mut &file, &binary).unwrap();
        let file = Stretch::new(Arc::new(file), 0, binary.len() as u64, None);
        assert_eq!(code_bytes(&Input::File(file)), Some(6));
        assert_eq!(code_bytes(&text.clone().into()), None);
        let text: Input = text.into();
        assert_eq!(time_for(&text).as_millis(), 250);
        let patience = |threads| patience(&text, threads).as_millis();
        assert_eq!([0, 1, 5].map(patience), [1_500, 1_500, 1_100]);
        assert_eq!(code_bytes(&binary[..20].to_vec().into()), None, "a part of a program");
        // Empty custom sections without end.
        let custom = [0, 0].repeat(100_000);
        let many = [&binary[..8], &custom[..]].concat();
        assert_eq!(code_bytes(&many.into()), None);
    }

    #[test]
    fn the_progress_of_a_compilation_never_falls_and_never_ends_early() {
        let cancel = Cancel::default();
        assert_eq!(cancel.percent(), 0);
        cancel.state().needed = Duration::from_secs(10);
        let at = |seconds| {
            cancel.state().used = Duration::from_secs(seconds);
            cancel.percent()
        };
        assert_eq!([at(0), at(4), at(10), at(100)], [0, 40, 99, 99]);
    }
}
