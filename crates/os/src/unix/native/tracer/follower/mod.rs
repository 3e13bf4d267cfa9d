//! Follower: tells of each program that a command starts, and holds it until the caller has decided where it runs.
//!
//! The processes get no filter, and stop only when they start another one, become a program, or get a signal. All methods must
//! be called on the thread that has started the command.

mod errand;
mod facts;

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::os::unix::process::ExitStatusExt;

use std::process::{Command, ExitStatus};
use std::{io, thread};

use rustix::process::{Pid, Signal, getpriority_process, setpriority_process};
use tokio::signal::unix::{self as listening, SignalKind};

use self::errand::Errand;
use super::super::tree::{signal, sockets};
use super::Greeting;
use super::tracee::{self, Event, Tracee};
use crate::common::Interrupt;
use crate::following::{Activity, Course, Heritage, Replay, Sighting};

/// Signals by which one process asks something of another.
const REQUESTS: [i32; 7] = [
    libc::SIGHUP,
    libc::SIGINT,
    libc::SIGQUIT,
    libc::SIGUSR1,
    libc::SIGUSR2,
    libc::SIGPIPE,
    libc::SIGTERM,
];
/// Steps by which the priority of a process is lowered that runs [alone](Course::Alone).
const NICER: i32 = 10;

/// Tracer of one command, and of all that this starts. It also collects the other children of this process when they end.
#[derive(Debug)]
pub struct Follower {
    first: u32,
    /// Listener for the signal that comes with each event.
    changes: listening::Signal,
    errands: HashMap<Tracee, Errand>,
    /// Inode numbers of the sockets that the command has inherited.
    sockets: HashSet<u64>,
}

fn tracee_of(process: u32) -> Tracee {
    Tracee(process.cast_signed())
}

impl Follower {
    /// Starts a command. Needs a tokio runtime. The error is [`io::ErrorKind::Unsupported`] if the system forbids tracing.
    pub fn start(mut command: Command) -> io::Result<Follower> {
        let greeting = Greeting::of(&mut command, Vec::new())?;
        let sockets = sockets(std::process::id()).collect();
        // The call returns only once the process has become the program, for which it needs its tracer.
        let starting = thread::Builder::new().spawn(move || command.spawn().map(drop))?;
        let seize = |first: Tracee| {
            first.seize(false).map_err(|error| io::Error::new(io::ErrorKind::Unsupported, error))
        };
        let first = greeting.answer(seize);
        if first.is_err() || !tracee::goes_on() {
            let started = starting.join().unwrap_or(Ok(()));
            if !first.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::Unsupported) {
                started?;
            }
        }
        let first = first?.0.cast_unsigned();
        let changes = listening::signal(SignalKind::child())?;
        Ok(Follower { first, changes, errands: HashMap::new(), sockets })
    }

    /// Returns the number of the command's own process.
    #[must_use]
    pub fn first(&self) -> u32 {
        self.first
    }

    /// Waits for the next event. None is lost if the future is dropped.
    pub async fn next(&mut self) -> Sighting {
        loop {
            while let Ok(Some((tracee, event, cpu))) = tracee::wait_timed(-1, libc::WNOHANG) {
                let process = tracee.0.cast_unsigned();
                if let Event::Ended(raw) = event {
                    self.errands.remove(&tracee);
                    return Sighting::Ended(process, ExitStatus::from_raw(raw), cpu);
                } else if let Some(sighting) = self.handle(tracee, event) {
                    return sighting;
                }
            }
            self.changes.recv().await;
        }
    }

    /// Lets a thread go on after an event, unless it is to be held.
    fn handle(&mut self, tracee: Tracee, event: Event) -> Option<Sighting> {
        let process = tracee.0.cast_unsigned();
        let signal = if let Event::Signal(signal) = event { signal } else { 0 };
        let is_asked = REQUESTS.contains(&signal) && !tracee.has_own_signal();
        // A request fails if its thread has just been killed, and the end of that comes next.
        let _ = match (event, self.errands.get_mut(&tracee)) {
            (Event::Suspended, _) => tracee.listen(),
            (Event::AtCall, Some(errand)) => {
                if !errand.go_on(tracee) {
                    self.errands.remove(&tracee);
                }
                Ok(())
            }
            (_, Some(_)) => tracee.signal_and_resume_to_call(signal),
            (Event::Replaced, None) => match facts::plain_executable(process) {
                Some(executable) => return Some(Sighting::Began(process, executable)),
                None => {
                    self.begin_errand(tracee, Errand::to_start_again(tracee));
                    return Some(Sighting::Untraced(process));
                }
            },
            (_, None) => tracee.resume(signal),
        };
        is_asked.then(|| Sighting::Signalled(tracee.leader().0.cast_unsigned()))
    }

    fn begin_errand(&mut self, tracee: Tracee, errand: Errand) {
        self.errands.insert(tracee, errand);
        let _ = tracee.resume_to_call();
    }

    /// Lets a held process go on here.
    pub fn resume(&self, process: u32, course: Course) {
        let tracee = tracee_of(process);
        let _ = match course {
            Course::Followed => tracee.resume(0),
            Course::Alone => {
                let pid = Pid::from_raw(tracee.0);
                let _ = getpriority_process(pid).map(|nice| setpriority_process(pid, nice + NICER));
                tracee.leave_children(false).and_then(|()| tracee.resume(0))
            }
            Course::Free => tracee.detach(),
        };
    }

    /// Lets a held process print and end as another run of it has.
    pub fn replay(&mut self, process: u32, replay: Replay) {
        let tracee = tracee_of(process);
        // Without its tracer, the process would go on in the middle of its loader.
        let _ = tracee.leave_children(true);
        self.begin_errand(tracee, Errand::to_replay(replay));
    }

    /// Passes a signal on to the command's own process.
    pub fn interrupt(&self, interrupt: Interrupt) {
        let kind = match interrupt {
            Interrupt::CtrlC => Signal::INT,
            Interrupt::Terminate => Signal::TERM,
            Interrupt::HangUp => Signal::HUP,
        };
        signal(self.first, kind);
    }

    /// Returns the parent of a process, unless that is this one.
    #[must_use]
    pub fn parent(&self, process: u32) -> Option<u32> {
        facts::parent(process).filter(|parent| *parent > 1 && *parent != std::process::id())
    }

    /// Returns the command line of a process.
    #[must_use]
    pub fn words(&self, process: u32) -> Vec<OsString> {
        facts::list(process, "cmdline")
    }

    /// Describes a held process.
    pub fn heritage(&self, process: u32) -> io::Result<Heritage> {
        facts::heritage(tracee_of(process))
    }

    /// Returns the identity of the standard output of a process.
    #[must_use]
    pub fn output(&self, process: u32) -> Option<(u64, u64)> {
        facts::open_file(process, 1).ok().map(|file| file.identity)
    }

    /// Measures a process and its descendants.
    #[must_use]
    pub fn activity(&self, process: u32) -> Activity {
        facts::activity(process, &self.sockets)
    }

    /// True if a signal waits for a held process, which ends it as soon as it goes on.
    #[must_use]
    pub fn is_doomed(&self, process: u32) -> bool {
        facts::has_fatal_signal(process)
    }
}
