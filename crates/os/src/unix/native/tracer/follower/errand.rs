//! Errand: system calls that a held process makes in place of its program. It thus writes with its own open files and rights,
//! and meets a full pipe or a signal as the program would have.
//!
//! The first call of the program is replaced. After each call, the process is set back to the instruction that has made it.

use std::collections::VecDeque;
use std::fmt;
use std::io::Read;
use std::ops::Range;

use rustix::io::{Errno, Result};
use rustix::process::Signal;

use super::super::super::tree::signal;
use super::super::tracee::Tracee;
use super::facts;
use crate::following::Replay;

/// Length of the memory that the process gets for the bytes of its calls.
const BUFFER_BYTES: u64 = 256 << 10;
/// Length of its beginning, which is for all but printed bytes.
const HEAD_BYTES: u64 = 64;
/// Path at which a process finds its executable, with zero bytes up to two words.
const OWN_FILE: &[u8; 16] = b"/proc/self/exe\0\0";
/// Length of `robust_list_head`.
const LIST_BYTES: u64 = 24;
/// Results by which the kernel marks a call that a signal has interrupted (`ERESTARTSYS` and the like).
const INTERRUPTED: Range<i32> = 512..517;

enum Task {
    /// Gets the buffer.
    Map,
    /// Makes a call whose arguments are plain numbers.
    Call(i64, [u64; 3]),
    /// Copies a stream into the open file with a number.
    Print(u64, Box<dyn Read>),
    /// Waits until the open file with a number takes bytes.
    AwaitRoom(u64),
    /// Sends a signal to the process itself.
    Raise(u64),
    /// Stores the word of the latest `set_robust_list` at an offset of the buffer.
    Store(u64),
    /// Starts the program whose path is in the buffer, with the arguments and variables at two addresses, and without a tracer.
    Start(u64, u64),
    Exit,
}

/// Next stop of the process.
#[derive(Clone, Copy, Debug)]
enum Stop {
    EndOfStart,
    Beginning,
    End,
}

pub(super) struct Errand {
    tasks: VecDeque<Task>,
    stop: Stop,
    /// Address of the buffer.
    buffer: u64,
    /// Addresses of the bytes that are still to be printed.
    unprinted: Range<u64>,
    status: u8,
}

impl fmt::Debug for Errand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Errand({} tasks)", self.tasks.len())
    }
}

impl Errand {
    fn of(tasks: VecDeque<Task>, status: u8) -> Errand {
        Errand { tasks, stop: Stop::EndOfStart, buffer: 0, unprinted: 0..0, status }
    }

    pub(super) fn to_replay(Replay { streams, offset, status, signal }: Replay) -> Errand {
        let [output, errors] = streams;
        let mut tasks = VecDeque::from([Task::Map, Task::Print(1, output), Task::Print(2, errors)]);
        if let Some(offset) = offset {
            tasks.push_back(Task::Call(libc::SYS_lseek, [0, offset, libc::SEEK_SET as u64]));
        }
        if let Some(signal) = signal {
            // A dump would not show the program.
            tasks.push_back(Task::Call(libc::SYS_prctl, [libc::PR_SET_DUMPABLE as u64, 0, 0]));
            tasks.push_back(Task::Raise(signal.into()));
        }
        tasks.push_back(Task::Exit);
        Errand::of(tasks, status)
    }

    /// Lets a held process start its program again, without a tracer. Under one, the system has denied it its privileges.
    pub(super) fn to_start_again(tracee: Tracee) -> Errand {
        // The stack begins with the number of the arguments, and the pointers to them and to the variables.
        let arguments = tracee.registers().map_or(0, |registers| registers.stack()) + 8;
        let count = facts::list(tracee.0.cast_unsigned(), "cmdline").len() as u64;
        let mut tasks = VecDeque::from([Task::Map]);
        // A tracer cannot write into a program that it may not read. So the process stores the path itself, from registers.
        for (at, word) in [0, 8].into_iter().zip(OWN_FILE.as_chunks::<8>().0) {
            let word = u64::from_ne_bytes(*word);
            tasks.push_back(Task::Call(libc::SYS_set_robust_list, [word, LIST_BYTES, 0]));
            tasks.push_back(Task::Store(at));
        }
        tasks.push_back(Task::Start(arguments, arguments + 8 * (count + 1)));
        Errand::of(tasks, 0)
    }

    /// Handles a stop at a call. Returns false if the tracer has left the process.
    pub(super) fn go_on(&mut self, tracee: Tracee) -> bool {
        let handled = match self.stop {
            Stop::EndOfStart => Ok(Stop::Beginning),
            Stop::Beginning => self.begin_call(tracee).map(|()| Stop::End),
            Stop::End => self.end_call(tracee).map(|()| Stop::Beginning),
        };
        match (handled, self.tasks.front()) {
            (Ok(Stop::End), Some(Task::Start(..))) => return tracee.detach().is_err(),
            (Ok(stop), _) => self.stop = stop,
            (Err(_), _) => signal(tracee.0.cast_unsigned(), Signal::KILL),
        }
        let _ = tracee.resume_to_call();
        true
    }

    /// Puts the next bytes of a stream into the buffer, unless some are left there. Passes over streams that have ended.
    fn fill(&mut self, tracee: Tracee) -> Result<()> {
        while self.unprinted.is_empty()
            && let Some(Task::Print(_, stream)) = self.tasks.front_mut()
        {
            let mut bytes = Vec::new();
            let mut piece = stream.take(BUFFER_BYTES - HEAD_BYTES);
            if piece.read_to_end(&mut bytes).map_err(|_| Errno::IO)? == 0 {
                self.tasks.pop_front();
                continue;
            }
            let start = self.buffer + HEAD_BYTES;
            tracee.write(start, &bytes)?;
            self.unprinted = start..start + bytes.len() as u64;
        }
        Ok(())
    }

    fn begin_call(&mut self, tracee: Tracee) -> Result<()> {
        self.fill(tracee)?;
        let Errand { buffer, unprinted: Range { start, end }, .. } = *self;
        let (number, [first, second, third], fourth) = match *self.tasks.front().ok_or(Errno::IO)? {
            Task::Map => {
                let rights = (libc::PROT_READ | libc::PROT_WRITE) as u64;
                let kind = (libc::MAP_PRIVATE | libc::MAP_ANONYMOUS) as u64;
                (libc::SYS_mmap, [0, BUFFER_BYTES, rights], kind)
            }
            Task::Call(number, arguments) => (number, arguments, 0),
            Task::Print(file, _) => (libc::SYS_write, [file, start, end - start], 0),
            Task::AwaitRoom(file) => {
                // The bytes are those of a `pollfd`.
                tracee.write(buffer, &(file | (libc::POLLOUT as u64) << 32).to_le_bytes())?;
                (libc::SYS_ppoll, [buffer, 1, 0], 0)
            }
            Task::Raise(signal) => (libc::SYS_kill, [tracee.0 as u64, signal, 0], 0),
            Task::Store(at) => (libc::SYS_get_robust_list, [0, buffer + at, buffer + 16], 0),
            Task::Start(words, variables) => (libc::SYS_execve, [buffer, words, variables], 0),
            Task::Exit => (libc::SYS_exit_group, [self.status.into(), 0, 0], 0),
        };
        let mut registers = tracee.registers()?;
        registers.set_arguments([first, second, third, fourth, 0, 0]);
        tracee.replace_call(registers, number)
    }

    fn end_call(&mut self, tracee: Tracee) -> Result<()> {
        let mut registers = tracee.registers()?;
        match (self.tasks.front().ok_or(Errno::IO)?, registers.result()) {
            (_, Err(Errno::INTR)) => {}
            (_, Err(error)) if INTERRUPTED.contains(&error.raw_os_error()) => {}
            (Task::Print(..), Ok(len)) => self.unprinted.start += len,
            (Task::Print(file, _), Err(Errno::AGAIN)) => {
                self.tasks.push_front(Task::AwaitRoom(*file));
            }
            // The disk is full, or the reader has left.
            (Task::Print(..), Err(_)) => {
                self.status = self.status.max(1);
                self.unprinted = 0..0;
                self.tasks.pop_front();
            }
            (Task::Map, address) => {
                self.buffer = address?;
                self.tasks.pop_front();
            }
            (_, result) => {
                result?;
                self.tasks.pop_front();
            }
        }
        registers.repeat_call();
        tracee.set_registers(registers)
    }
}
