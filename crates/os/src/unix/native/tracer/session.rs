//! All processes of one traced program, from its start to the end of the last one.

use std::collections::{HashMap, VecDeque};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::ExitStatus;
use std::rc::Rc;

use rustix::io::{Errno, Result};
use rustix::process::Signal;

use super::super::deeds::Deeds;
use super::super::filter::{Calls, TRANSLATED};
use super::super::running::End;
use super::super::tree::signal;
use super::buffer::Ranges;
use super::call::{Addresses, Call, Outcome, Sequel};
use super::loading::Image;
use super::tracee::{self, Event, Tracee};
use crate::viewing::TracedRoot;

/// Call that the kernel is making with changed arguments.
struct Passed {
    /// Arguments of the program. It expects them in its registers after the call.
    arguments: [u64; 6],
    /// Starts of the ranges of the buffer that the call uses.
    taken: Vec<u64>,
    sequel: Sequel,
    /// Set if the deputy makes the call.
    held: Option<Held>,
}

/// Call during which its thread gets no signals. One could interrupt it after the deputy has made it, and its paths would then
/// lead elsewhere a second time.
#[derive(Clone, Copy)]
struct Held {
    /// Signals that the program has blocked.
    blocked: u64,
    translated: [u64; 6],
}

/// Result by which the kernel marks a call that it is about to begin anew (`ERESTARTSYS`).
const RESTART: Errno = Errno::from_raw_os_error(512);

pub(super) struct Session<'a> {
    root: &'a TracedRoot,
    /// Calls that the deputy has to see behind the tracer.
    of_deputy: &'a Calls,
    first: Tracee,
    /// True once the first process has become the program.
    has_begun: bool,
    images: HashMap<Tracee, Rc<Image>>,
    passed: HashMap<Tracee, Passed>,
    ranges: Ranges,
    addresses: Addresses,
    deeds: Deeds,
    waiting: VecDeque<(Tracee, Event)>,
}

impl<'a> Session<'a> {
    /// Begins with a first process that is traced already, and has its buffer at an address.
    pub(super) fn new(
        root: &'a TracedRoot,
        first: Tracee,
        buffer: u64,
        of_deputy: &'a Calls,
    ) -> Session<'a> {
        let image = Rc::new(Image { program: "/".into(), buffer });
        Session {
            root,
            of_deputy,
            first,
            has_begun: false,
            images: [(first, image)].into(),
            passed: HashMap::new(),
            ranges: Ranges::default(),
            addresses: Addresses::default(),
            deeds: Deeds::default(),
            waiting: VecDeque::new(),
        }
    }

    /// Serves all processes. Calls `tell` at the end of the first one, and at that of the last one.
    pub(super) fn run(mut self, mut tell: impl FnMut(End)) {
        let mut status = None;
        while let Some((tracee, event)) = self.next() {
            if let Event::Ended(raw) = event
                && tracee == self.first
                && status.is_none()
            {
                let status = *status.insert(ExitStatus::from_raw(raw));
                let is_alone =
                    tracee::wait(-1, libc::WNOHANG).map(|next| self.waiting.extend(next)).is_err();
                tell(End { status, is_alone });
            }
            // A request fails if its thread has just been killed, and the end of that comes next.
            let _ = self.handle(tracee, event);
        }
        tell(End { status: status.unwrap_or(ExitStatus::from_raw(libc::SIGKILL)), is_alone: true });
    }

    /// Returns the next event to handle, unless all processes have ended.
    fn next(&mut self) -> Option<(Tracee, Event)> {
        if !self.has_begun && !tracee::goes_on() {
            return None;
        }
        self.waiting.pop_front().or_else(tracee::next_event)
    }

    fn handle(&mut self, tracee: Tracee, event: Event) -> Result<()> {
        if !matches!(event, Event::Ended(_)) && !self.images.contains_key(&tracee) {
            self.adopt(tracee);
        }
        match event {
            Event::Ended(_) => {
                self.forget(tracee);
                Ok(())
            }
            Event::Filtered => self.begin_call(tracee),
            Event::AtCall => self.end_call(tracee),
            Event::Replaced => self.replace(tracee),
            Event::Parent => {
                let child = tracee.other()?;
                // The child may have been heard of first, and may even have ended.
                if !self.images.contains_key(&child)
                    && Path::new(&format!("/proc/{}", child.0)).exists()
                {
                    self.inherit(child, tracee);
                }
                tracee.resume(0)
            }
            Event::Signal(signal) => tracee.resume(signal),
            Event::Suspended => tracee.listen(),
            Event::Awake => tracee.resume(0),
        }
    }

    fn inherit(&mut self, child: Tracee, parent: Tracee) {
        if let Some(image) = self.images.get(&parent).cloned() {
            self.images.insert(child, image);
        }
    }

    /// Finds the parent of a thread that has stopped before that. The parent still waits, and so has the same image.
    fn adopt(&mut self, child: Tracee) {
        let of_process = || child.number_in("status", "PPid:").map(|number| Tracee(number as i32));
        if let Some(parent) =
            Some(child.leader()).filter(|leader| *leader != child).or_else(of_process)
        {
            self.inherit(child, parent);
        }
    }

    /// Forgets a thread. Returns the call in which it was.
    fn forget(&mut self, tracee: Tracee) -> Option<Passed> {
        self.images.remove(&tracee);
        self.passed.remove(&tracee).inspect(|passed| self.ranges.free(&passed.taken))
    }

    fn begin_call(&mut self, tracee: Tracee) -> Result<()> {
        let mut registers = tracee.registers()?;
        if let Some(held) = self.passed.get(&tracee).and_then(|passed| passed.held) {
            registers.set_arguments(held.translated);
            return tracee.set_registers(registers).and_then(|()| tracee.resume_to_call());
        }
        let number = registers.call();
        let given = registers.arguments();
        let mut call = Call {
            root: self.root,
            images: &self.images,
            ranges: &mut self.ranges,
            addresses: &mut self.addresses,
            tracee,
            arguments: given,
            taken: Vec::new(),
            deeds: &self.deeds,
        };
        let outcome = call.serve(number);
        let Call { mut arguments, taken, .. } = call;
        let result = match outcome {
            Ok(Outcome::Passed(sequel)) => {
                let mut held = None;
                if self.of_deputy.contains_key(&number) {
                    arguments[5] = TRANSLATED;
                    // Only this call may wait for long.
                    if number != libc::SYS_connect {
                        let blocked = tracee.swap_blocked_signals(u64::MAX)?;
                        held = Some(Held { blocked, translated: arguments });
                    }
                }
                if arguments == given && matches!(sequel, Sequel::Nothing) {
                    return tracee.resume(0);
                }
                let number =
                    if matches!(sequel, Sequel::Seek(_)) { libc::SYS_lseek } else { number };
                self.passed.insert(tracee, Passed { arguments: given, taken, sequel, held });
                registers.set_arguments(arguments);
                return tracee
                    .replace_call(registers, number)
                    .and_then(|()| tracee.resume_to_call());
            }
            Ok(Outcome::Answered(value)) => Ok(value),
            Err(error) => Err(error),
        };
        self.ranges.free(&taken);
        registers.set_result(result);
        tracee.replace_call(registers, -1)?;
        tracee.resume(0)
    }

    fn end_call(&mut self, tracee: Tracee) -> Result<()> {
        let Some(passed) = self.passed.remove(&tracee) else { return tracee.resume(0) };
        let mut registers = tracee.registers()?;
        let result = registers.result().and_then(|value| match passed.sequel {
            Sequel::Seek(len) => Ok(len),
            Sequel::Address(room) => {
                self.addresses.correct(tracee, passed.arguments, room).map(|()| value)
            }
            Sequel::Nothing | Sequel::Start(_) => Ok(value),
        });
        registers.set_arguments(passed.arguments);
        registers.set_result(result);
        if passed.held.is_some() && result == Err(RESTART) {
            self.passed.insert(tracee, passed);
        } else {
            self.ranges.free(&passed.taken);
            passed.held.map(|held| tracee.swap_blocked_signals(held.blocked)).transpose()?;
        }
        tracee.set_registers(registers)?;
        tracee.resume(0)
    }

    /// Completes a process that has become another program. Its other threads are gone.
    fn replace(&mut self, process: Tracee) -> Result<()> {
        self.has_begun = true;
        let passed = self.forget(process.other()?);
        self.forget(process);
        let mut interruption = None;
        let image = match passed.map(|passed| passed.sequel) {
            Some(Sequel::Start(start)) => start.complete(process, &mut interruption).ok(),
            _ => None,
        };
        let number = process.0.cast_unsigned();
        match (image, interruption) {
            (_, Some(end @ Event::Ended(_))) => self.waiting.push_front((process, end)),
            (None, _) => signal(number, Signal::KILL),
            (Some(image), suspension) => {
                self.images.insert(process, Rc::new(image));
                suspension.into_iter().for_each(|_| signal(number, Signal::STOP));
                return process.resume(0);
            }
        }
        Ok(())
    }
}
