//! Observer: tells which paths a program uses among the real files, and changes nothing for it. The program gets no filter, and
//! keeps its privileges. If it needs a debugger, or becomes another user's, the observer leaves it alone from then on.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::{Arc, Mutex, PoisonError};
use std::{fs, io, thread};

use super::super::deputy::block_signals;
use super::super::running::{End, Running};
use super::Greeting;
use super::calls::{Form, Named, form_of};
use super::tracee::{self, Event, Tracee};
use crate::viewing::{Act, Need, Observer};

/// Starts a program, and a thread that observes it.
pub(in super::super) fn run(mut command: Command, observer: Observer) -> io::Result<Running> {
    let greeting = Greeting::of(&mut command, Vec::new())?;
    let (ended, notice) = io::pipe()?;
    let end = Arc::<Mutex<Option<End>>>::default();
    let told = Arc::clone(&end);
    let mut notice = Some(notice);
    let tell = move |now| {
        *told.lock().unwrap_or_else(PoisonError::into_inner) = Some(now);
        notice.take();
    };
    let mut watch =
        Watch { observer, known: HashSet::new(), in_call: HashSet::new(), tell, status: None };
    thread::Builder::new().name("observer".into()).spawn(move || {
        block_signals();
        // The end of the tracing thread sets all processes free.
        let traced = thread::scope(|threads| threads.spawn(|| watch.trace(greeting)).join());
        if let Ok(Some(first)) = traced {
            while let Ok(Some((process, event))) = tracee::wait(-1, 0) {
                watch.on_end(first, process, event);
            }
        }
        let status = watch.status.unwrap_or(ExitStatus::from_raw(libc::SIGKILL));
        (watch.tell)(End { status, is_alone: true });
    })?;
    Running::traced(command, end, ended)
}

struct Watch<T> {
    observer: Observer,
    /// Uses of which the observer has heard.
    known: HashSet<(PathBuf, Act)>,
    /// Threads whose next stop is the end of a call.
    in_call: HashSet<Tracee>,
    /// Function that gets the end of the first process.
    tell: T,
    status: Option<ExitStatus>,
}

fn act_of(need: Need) -> Act {
    match need {
        Need::Read => Act::Look,
        Need::Create => Act::Create,
        _ => Act::Write,
    }
}

/// Returns the path of an open file of a thread, or of its working folder.
fn path_of_open(tracee: Tracee, file: i32) -> Option<PathBuf> {
    let name = if file == libc::AT_FDCWD { "cwd".to_owned() } else { format!("fd/{file}") };
    fs::read_link(format!("/proc/{}/{name}", tracee.0)).ok()
}

/// Returns the absolute form of a path among the arguments of a call.
fn path_in(tracee: Tracee, arguments: [u64; 6], named: Named) -> Option<PathBuf> {
    let given = tracee.path(arguments[named.at]).ok().filter(|given| !given.is_empty())?;
    let given = Path::new(OsStr::from_bytes(&given));
    let folder = if named.has_folder { arguments[named.at - 1] as i32 } else { libc::AT_FDCWD };
    Some(if given.is_absolute() {
        given.to_owned()
    } else {
        path_of_open(tracee, folder)?.join(given)
    })
}

/// True if a process that has ended is still a copy of this one.
fn has_failed_to_start(process: Tracee) -> bool {
    /// Flag in `/proc/PID/stat` of a process that has not called `execve` (`PF_FORKNOEXEC`).
    const COPY: u32 = 0x40;
    let status = fs::read_to_string(format!("/proc/{}/stat", process.0)).unwrap_or_default();
    let flags = status.rsplit(") ").next().and_then(|fields| fields.split(' ').nth(6));
    flags.and_then(|flags| flags.parse::<u32>().ok()).is_none_or(|flags| flags & COPY != 0)
}

impl<T: FnMut(End)> Watch<T> {
    /// Traces a program for as long as that does no harm. Returns its first process, if that may have begun.
    fn trace(&mut self, greeting: Greeting) -> Option<Tracee> {
        // Where the system forbids tracing, the program runs unobserved.
        let first = greeting.answer(|first| first.seize(false).or(Ok(()))).ok()?;
        if !tracee::goes_on() && has_failed_to_start(first) {
            return None;
        }
        while let Some((tracee, event)) = tracee::next_event() {
            // A request fails if its thread has just been killed, and the end of that comes next.
            let _ = match event {
                Event::Ended(_) => {
                    self.in_call.remove(&tracee);
                    self.on_end(first, tracee, event);
                    continue;
                }
                Event::AtCall => {
                    if !self.in_call.remove(&tracee) && !self.on_call(tracee) {
                        break;
                    }
                    tracee.resume_to_call()
                }
                Event::Replaced => {
                    self.on_program(tracee);
                    tracee.resume_to_call()
                }
                Event::Signal(signal) => tracee.signal_and_resume_to_call(signal),
                Event::Suspended => tracee.listen(),
                Event::Filtered | Event::Parent | Event::Awake => tracee.resume_to_call(),
            };
        }
        Some(first)
    }

    fn on_end(&mut self, first: Tracee, process: Tracee, event: Event) {
        if let Event::Ended(raw) = event
            && process == first
            && self.status.is_none()
        {
            let status = *self.status.insert(ExitStatus::from_raw(raw));
            (self.tell)(End { status, is_alone: false });
        }
    }

    fn note(&mut self, path: Option<PathBuf>, act: Act) {
        if let Some(path) = path
            && self.known.insert((path.clone(), act))
        {
            (self.observer)(&path, act);
        }
    }

    /// Notes the files that the kernel has opened for a new program: its interpreter, and its loader.
    fn on_program(&mut self, process: Tracee) {
        self.in_call.insert(process);
        let read = |name: &str| fs::read(format!("/proc/{}/{name}", process.0)).unwrap_or_default();
        let (words, mappings) = (read("cmdline"), read("maps"));
        let lines = mappings
            .split(|byte| *byte == b'\n')
            .chain(words.split(|byte| *byte == 0).take(1).filter(|word| word.starts_with(b"/")));
        for line in lines {
            let path = line
                .iter()
                .position(|byte| *byte == b'/')
                .map(|at| OsStr::from_bytes(&line[at..]).into());
            self.note(path, Act::Look);
        }
    }

    /// Notes the paths of a call that is about to begin. Returns false if it would fail under a tracer.
    fn on_call(&mut self, tracee: Tracee) -> bool {
        self.in_call.insert(tracee);
        let Ok(registers) = tracee.registers() else { return true };
        let arguments = registers.arguments();
        let path = |named| path_in(tracee, arguments, named);
        match form_of(registers.call()) {
            Some(Form::Path(named, need)) => self.note(path(named), act_of(need)),
            Some(Form::Open(named)) => {
                self.note(path(named), act_of(Need::of_opening(arguments[named.at + 1] as i32)));
            }
            Some(Form::Link(old, new) | Form::Rename(old, new, _)) => {
                self.note(path(old), Act::Write);
                self.note(path(new), Act::Write);
            }
            Some(Form::Exec(named)) => {
                let program = path(named);
                let is_privileged =
                    |about: fs::Metadata| about.mode() & (libc::S_ISUID | libc::S_ISGID) != 0;
                let is_privileged =
                    program.as_ref().is_some_and(|file| file.metadata().is_ok_and(is_privileged));
                self.note(program, Act::Look);
                return !is_privileged;
            }
            Some(
                Form::Disk(named)
                | Form::Stat(named)
                | Form::Statx(named)
                | Form::Access(named)
                | Form::ReadLink(named),
            ) => {
                self.note(path(named), Act::Look);
            }
            Some(Form::List) => self.note(path_of_open(tracee, arguments[0] as i32), Act::List),
            _ => {}
        }
        registers.call() != libc::SYS_ptrace
    }
}
