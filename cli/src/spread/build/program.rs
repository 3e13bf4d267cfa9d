//! Program of a build, and the decision that is made when it begins.

use std::ffi::{OsStr, OsString};
use std::path::Path;
use std::time::Instant;

use essaim_jobs::bounds::{NAME_BYTES, cut};
use essaim_jobs::{Diagnostic, printable_line};
use essaim_os::native::{Channel, Course};
use futures::future::AbortHandle;

use super::super::kinds::{self, Kind};
use super::super::reputes::Repute;
use super::super::sending::{Obstacle, Order};
use super::Build;

/// Claim of a program on a core.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// The program begins here at once.
    Light,
    /// The program has not run before. Only a few such begin at once, until one has shown its speed.
    Trial,
    /// The program is slow, and waits for a core of any machine.
    Work,
    /// The user has asked that the program is sent.
    Sent,
}

pub enum State {
    /// The process waits for a core, with its step if it can be sent.
    Held(Option<Box<Order>>),
    Here {
        is_busy: bool,
    },
    Sent(AbortHandle),
    /// The process is about to end, and will not run its program.
    Replaying,
}

/// Program in a followed process.
pub struct Program {
    /// Key of its repute: its executable, and the script of an interpreter.
    pub key: String,
    /// Name for people.
    pub name: String,
    pub kind: Kind,
    pub role: Role,
    pub state: State,
    /// Process of the program that has started this one.
    pub starter: Option<u32>,
    /// Time at which it has begun to run here.
    pub since: Instant,
    pub obstacle: Option<Obstacle>,
    /// True if its executable is a part of the project, as that of a test is.
    pub is_own: bool,
    /// True if it feeds a pipeline of a shell, which may want only the beginning of an endless output.
    pub feeds_pipeline: bool,
    /// Length of its source file, if it is a compiler; else 0.
    pub source_bytes: u64,
}

impl Program {
    pub fn runs_here(&self) -> bool {
        matches!(self.state, State::Here { .. })
    }

    /// Returns its name without the subject of this run.
    pub fn short_name(&self) -> &str {
        self.name.split(' ').next().unwrap_or_default()
    }

    /// Returns the way in which it runs here.
    fn course(&self) -> Course {
        match self.kind {
            Kind::Compiler => Course::Alone,
            Kind::Tracing => Course::Free,
            Kind::Shell | Kind::Driver | Kind::Other => Course::Followed,
        }
    }

    /// Returns the role that a repute gives it.
    pub fn role_for(&self, repute: Option<Repute>) -> Role {
        match repute {
            None => Role::Trial,
            Some(Repute::Unfinished) if self.feeds_pipeline => Role::Trial,
            Some(Repute::Slow | Repute::Unfinished) => Role::Work,
            Some(Repute::Short | Repute::Driver | Repute::Entangled) => Role::Light,
        }
    }
}

fn base(word: &OsStr) -> &OsStr {
    Path::new(word).file_name().unwrap_or(word)
}

impl Build<'_> {
    /// Returns the nearest process above one that has a followed program. Those between are copies of it.
    fn starter(&self, process: u32) -> Option<u32> {
        let mut above = std::iter::successors(self.follower.parent(process), |parent| {
            self.follower.parent(*parent)
        });
        above.find(|parent| self.programs.contains_key(parent))
    }

    /// Decides on a process that has become a program.
    pub(super) fn on_program(&mut self, process: u32, executable: &Path) {
        let kind = self.kinds.of(executable);
        let words = self.follower.words(process);
        let script = kinds::script(executable, &words);
        let first_word = words.first().map_or(executable.as_os_str(), |word| word);
        let names =
            [executable.as_os_str(), first_word, script.unwrap_or_default().as_ref()].map(base);
        let is_among = |chosen: &[OsString]| chosen.iter().any(|name| names.contains(&base(name)));
        let name = base(script.map_or(first_word, OsStr::new)).to_string_lossy();
        let script = cut(script.unwrap_or_default().to_owned(), NAME_BYTES);
        let mut program = Program {
            key: format!("{} {script}", executable.display()),
            name: cut(printable_line(&name), NAME_BYTES),
            kind,
            role: Role::Light,
            state: State::Here { is_busy: false },
            starter: self.starter(process),
            since: Instant::now(),
            obstacle: None,
            is_own: executable.starts_with(&self.project),
            feeds_pipeline: false,
            source_bytes: 0,
        };
        let repute = self.reputes.get(&program.key);
        let is_kept = is_among(&self.args.never);
        program.role = match kind {
            _ if self.usual.is_none() => Role::Light,
            _ if is_among(&self.args.always) && !is_kept => Role::Sent,
            Kind::Compiler => Role::Work,
            Kind::Other => program.role_for(repute),
            Kind::Shell | Kind::Driver | Kind::Tracing => Role::Light,
        };
        if self.usual.is_none() {
            self.usual = self.follower.heritage(process).ok();
        } else if program.role != Role::Light {
            self.hold(process, &mut program, &words, is_kept);
        } else if repute == Some(Repute::Entangled) {
            program.obstacle = Some("has used a socket, got a signal, or left a process behind");
        }
        if kind == Kind::Driver || kind == Kind::Compiler && program.role != Role::Light {
            self.note_drivers(program.starter);
        }
        if program.runs_here() {
            self.begin_here(process, program);
        } else {
            self.enqueue(process, &program);
            self.programs.insert(process, program);
        }
    }

    /// Lets a held process run its program on this machine. One that traces others is not followed any more.
    pub(super) fn begin_here(&mut self, process: u32, mut program: Program) {
        program.state = State::Here { is_busy: program.role != Role::Light };
        program.since = Instant::now();
        self.follower.resume(process, program.course());
        if program.kind != Kind::Tracing {
            self.programs.insert(process, program);
        }
    }

    /// Lets a program wait for a core, with its step unless it `is_kept`. One on which others may be waiting begins at once.
    fn hold(&mut self, process: u32, program: &mut Program, words: &[OsString], is_kept: bool) {
        let role = std::mem::replace(&mut program.role, Role::Light);
        let (Ok(heritage), Some(usual)) = (self.follower.heritage(process), &self.usual) else {
            return;
        };
        let is_compiler = program.kind == Kind::Compiler;
        if is_compiler {
            let Some(bytes) = kinds::source_bytes(words, &heritage.folder) else { return };
            program.source_bytes = bytes;
        }
        let is_for_processor = is_compiler && kinds::names_processor(words, &heritage.folder);
        let is_in_background = heritage.is_in_background && !usual.is_in_background;
        let shell = program.starter.filter(|starter| self.programs[starter].kind == Kind::Shell);
        program.feeds_pipeline = heritage.files.get(1).zip(shell).is_some_and(|(output, shell)| {
            output.channel == Channel::Pipe && self.follower.output(shell) != Some(output.identity)
        });
        let is_child_of_ctest =
            program.starter.is_some_and(|starter| self.programs[&starter].short_name() == "ctest");
        let order = match Order::of(words, heritage, usual, is_compiler, is_child_of_ctest) {
            _ if is_kept => Err("is named by --never"),
            _ if is_for_processor => Err("compiles for this machine's processor"),
            Ok(_) if is_in_background && !is_compiler => Err("runs in the background"),
            order => order,
        };
        program.obstacle = order.as_ref().err().copied();
        if let Some(obstacle) = program.obstacle
            && role == Role::Sent
            && self.explained.insert(program.key.clone())
        {
            let message =
                format!("`{}` runs here in spite of --always, because it {obstacle}", program.name);
            self.console.warn(&Diagnostic::new(message, ""), "not-sent");
        }
        if order.is_err() && !is_compiler && (role == Role::Trial || is_in_background) {
            return;
        }
        program.role = role;
        if let Ok(order) = &order
            && is_compiler
        {
            program.name = order.name();
        }
        program.state = State::Held(order.ok().map(Box::new));
    }
}
