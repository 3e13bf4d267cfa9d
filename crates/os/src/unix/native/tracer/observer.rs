//! Observer: tells which paths a program uses among the real files, and changes nothing for it. The program gets no filter, and
//! keeps its privileges. If it needs a debugger, or becomes another user's, the observer leaves it alone from then on.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::{Arc, Mutex, PoisonError};
use std::{env, fs, io, thread};

use rustix::fs::{Access, access};

use super::super::deputy::block_signals;
use super::super::running::{End, Running};
use super::Greeting;
use super::calls::{Follow, Form, Named, form_of, impossible};
use super::tracee::{self, Event, Tracee};
use crate::viewing::{Act, Need, Observer};

/// Starts a program, and a thread that observes it.
pub(in super::super) fn run(mut command: Command, mut observer: Observer) -> io::Result<Running> {
    // The tracing of calls begins only when the program has been found.
    places_of_program(&command).iter().for_each(|place| observer(place, Act::Look));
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

/// Returns the paths at which the system looks for the program of a command, up to the one that has it.
fn places_of_program(command: &Command) -> Vec<PathBuf> {
    let folder = command.get_current_dir().unwrap_or(Path::new("/"));
    let program = command.get_program();
    if program.as_bytes().contains(&b'/') {
        return vec![folder.join(program)];
    }
    let listed = command.get_envs().find_map(|(name, value)| value.filter(|_| name == "PATH"));
    let folders = env::split_paths(listed.unwrap_or("/bin:/usr/bin".as_ref()));
    let mut places = Vec::from_iter(folders.map(|listed| folder.join(listed).join(program)));
    let is_program = |place: &PathBuf| place.is_file() && access(place, Access::EXEC_OK).is_ok();
    places.truncate(places.iter().position(is_program).map_or(places.len(), |at| at + 1));
    places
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
        Need::Change => Act::Change,
        _ => Act::Write,
    }
}

/// Returns the path of an open file of a thread, or of its working folder.
fn path_of_open(tracee: Tracee, file: i32) -> Option<PathBuf> {
    let name = if file == libc::AT_FDCWD { "cwd".to_owned() } else { format!("fd/{file}") };
    fs::read_link(format!("/proc/{}/{name}", tracee.0)).ok()
}

/// Returns the absolute form of a path that begins at an open `folder` of a thread.
fn absolute(tracee: Tracee, folder: i32, given: &[u8]) -> Option<PathBuf> {
    let given = Path::new(OsStr::from_bytes(given));
    Some(if given.is_absolute() {
        given.to_owned()
    } else {
        path_of_open(tracee, folder)?.join(given)
    })
}

/// True if a call lets a program reach files in a way that the observer cannot follow, or changes what its paths mean.
fn hides_paths(call: i64, arguments: [u64; 6]) -> bool {
    match call {
        // The second argument is the number of the requests.
        libc::SYS_io_uring_enter => arguments[1] > 0,
        libc::SYS_open_by_handle_at | libc::SYS_setns => true,
        _ => impossible(call).is_some(),
    }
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
        let seize = |first: Tracee| {
            // Where the system forbids tracing, the program runs unobserved.
            if first.seize(false).is_err() {
                self.note_gap();
            }
            Ok(())
        };
        let first = greeting.answer(seize).ok()?;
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
                        self.note_gap();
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

    /// Notes a use of a path, or else of one that cannot be found out.
    fn note(&mut self, path: Option<PathBuf>, act: Act) {
        let (path, act) = path.map_or(("/".into(), Act::Unknown), |path| (path, act));
        if self.known.insert((path.clone(), act)) {
            (self.observer)(&path, act);
        }
    }

    /// Notes that the program may use something of which the observer does not hear.
    fn note_gap(&mut self) {
        self.note(None, Act::Unknown);
    }

    /// Notes the use of a path among the arguments of a call, and returns its absolute form. A call without one means an open file.
    fn note_named(
        &mut self,
        tracee: Tracee,
        arguments: [u64; 6],
        named: Named,
        act: Act,
    ) -> Option<PathBuf> {
        let address = arguments[named.at];
        let given = if address == 0 { Ok(Vec::new()) } else { tracee.path(address) };
        if given.as_ref().is_ok_and(Vec::is_empty) {
            return None;
        }
        let folder = if named.has_folder { arguments[named.at - 1] as i32 } else { libc::AT_FDCWD };
        let path = given.ok().and_then(|given| absolute(tracee, folder, &given));
        self.note(path.clone(), act);
        path
    }

    /// Notes the use of the address of a socket, which has `len` bytes at a place in the memory of a thread.
    fn note_address(&mut self, tracee: Tracee, place: u64, len: u32, need: Need) {
        if place == 0 {
            return;
        }
        let mut address = vec![0; (len as usize).min(size_of::<libc::sockaddr_un>())];
        let is_read = tracee.read(place, &mut address).is_ok();
        let Some((family, rest)) = address.split_first_chunk().filter(|_| is_read) else {
            return self.note_gap();
        };
        let name = rest.split(|byte| *byte == 0).next().unwrap_or_default();
        match i32::from(u16::from_ne_bytes(*family)) {
            libc::AF_UNIX if !name.is_empty() => {
                self.note(absolute(tracee, libc::AT_FDCWD, name), act_of(need));
            }
            libc::AF_NETLINK | libc::AF_UNSPEC => {}
            // Libraries bind a socket only to find out if there is IPv6.
            _ if need == Need::Create => {}
            _ => self.note_gap(),
        }
    }

    /// Notes the address of a message, which its header begins with.
    fn note_message(&mut self, tracee: Tracee, header: u64) {
        let (mut place, mut len) = ([0; 8], [0; 4]);
        if tracee
            .read(header, &mut place)
            .and(tracee.read(header.wrapping_add(8), &mut len))
            .is_err()
        {
            return self.note_gap();
        }
        self.note_address(tracee, u64::from_ne_bytes(place), u32::from_ne_bytes(len), Need::Read);
    }

    /// Notes the files that the kernel has opened for a new program: its interpreter, and its loader.
    fn on_program(&mut self, process: Tracee) {
        self.in_call.insert(process);
        let read = |name: &str| fs::read(format!("/proc/{}/{name}", process.0)).unwrap_or_default();
        let (words, mappings) = (read("cmdline"), read("maps"));
        // The calls of a program with 32 bits have other numbers.
        let mut head = [0; 5];
        let program = fs::File::open(format!("/proc/{}/exe", process.0));
        if program.and_then(|mut file| file.read_exact(&mut head)).is_err()
            || head != *b"\x7fELF\x02"
        {
            self.note_gap();
        }
        let lines = mappings
            .split(|byte| *byte == b'\n')
            .chain(words.split(|byte| *byte == 0).take(1).filter(|word| word.starts_with(b"/")));
        for line in lines {
            if let Some(at) = line.iter().position(|byte| *byte == b'/') {
                self.note(Some(OsStr::from_bytes(&line[at..]).into()), Act::Look);
            }
        }
    }

    /// Notes the paths of a call that is about to begin. Returns false if it would fail under a tracer.
    fn on_call(&mut self, tracee: Tracee) -> bool {
        self.in_call.insert(tracee);
        let Ok(registers) = tracee.registers() else { return true };
        let arguments = registers.arguments();
        let mut note = |named, act| self.note_named(tracee, arguments, named, act);
        match form_of(registers.call()) {
            Some(Form::Path(named, need)) => _ = note(named, act_of(need)),
            Some(Form::Open(named)) => {
                note(named, act_of(Need::of_opening(arguments[named.at + 1] as i32)));
            }
            Some(Form::Link(old, new) | Form::Rename(old, new, _)) => {
                note(old, Act::Write);
                note(new, Act::Write);
            }
            Some(Form::Exec(named)) => {
                let program = note(named, Act::Look);
                let is_privileged =
                    |about: fs::Metadata| about.mode() & (libc::S_ISUID | libc::S_ISGID) != 0;
                let is_privileged =
                    program.as_ref().is_some_and(|file| file.metadata().is_ok_and(is_privileged));
                return !is_privileged;
            }
            Some(
                Form::Disk(named)
                | Form::Stat(named)
                | Form::Statx(named)
                | Form::Access(named)
                | Form::ReadLink(named),
            ) => {
                note(named, Act::Look);
            }
            Some(Form::List) => self.note(path_of_open(tracee, arguments[0] as i32), Act::List),
            Some(Form::Address(at, need)) => {
                self.note_address(tracee, arguments[at], arguments[at + 1] as u32, need);
            }
            Some(Form::Message | Form::Messages) => self.note_message(tracee, arguments[1]),
            None if registers.call() == libc::SYS_openat2 => {
                // The flags come first in a structure.
                let mut flags = [0; 8];
                let _ = tracee.read(arguments[2], &mut flags);
                let need = Need::of_opening(u64::from_ne_bytes(flags) as i32);
                note(Named { at: 1, has_folder: true, follows: Follow::Always }, act_of(need));
            }
            None if hides_paths(registers.call(), arguments) => self.note_gap(),
            _ => {}
        }
        registers.call() != libc::SYS_ptrace
    }
}
