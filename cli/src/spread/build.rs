//! State of a build: its programs from their start to their end, and the choice between this machine and a step.

mod admission;
mod program;

use std::collections::{HashMap, HashSet, VecDeque};
use std::io::{self, Cursor};
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use essaim_jobs::Diagnostic;
use essaim_os::native::{Course, CpuTime, Follower, Heritage, Replay, Sighting};
use essaim_os::process::signal_of;
use essaim_view::survey::project_here;

use self::program::{Program, Role, State};
use super::TICK;
use super::kinds::{Kind, Kinds};
use super::reputes::{Repute, Reputes, SLOW};
use super::sending::StepEnd;
use super::summary::Summary;
use crate::args::Spread;
use crate::console::Console;
use crate::exec::OWN_FAILURE;
use crate::fail::Fail;
use crate::interrupts::Interrupt;

/// Time for which nothing is sent after no machine has taken a step.
const REST: Duration = Duration::from_secs(30);
/// Interval between two searches for the signals of held processes, until the build is interrupted.
const SEARCH: Duration = Duration::from_secs(1);

/// Build that is being followed.
pub struct Build<'a> {
    console: Console,
    args: &'a Spread,
    pub follower: Follower,
    project: PathBuf,
    /// Paths that the command names. Its steps may use them.
    paths: Vec<PathBuf>,
    /// Heritage of the command itself.
    usual: Option<Heritage>,
    kinds: Kinds,
    reputes: Reputes,
    summary: Summary,
    /// Keys of the programs of which the user has heard why they are not sent.
    explained: HashSet<String>,
    programs: HashMap<u32, Program>,
    /// Processes that are held, the oldest first.
    waiting: VecDeque<u32>,
    /// Highest number of programs so far that have had a core, or have waited for one, at the same time.
    most_demand: usize,
    /// Number of this machine's cores for slow programs.
    cores: usize,
    /// Number of the cores of other machines, unless there will be none.
    slots: Option<usize>,
    /// Time at which no machine has last taken a step.
    refused: Option<Instant>,
    /// Signal that this process has got, and that the command may not have got.
    interrupt: Option<(Interrupt, Instant)>,
    /// True once this process has got such a signal.
    is_interrupted: bool,
    /// Time of the latest search for the signals of held processes.
    searched: Instant,
    /// Time at which the command has last got a signal.
    signalled: Option<Instant>,
    /// Status of the command, and the time of all its processes.
    end: Option<(ExitStatus, Duration)>,
}

impl<'a> Build<'a> {
    pub fn new(
        console: Console,
        args: &'a Spread,
        follower: Follower,
        cores: usize,
        has_others: bool,
    ) -> Build<'a> {
        let project = project_here();
        let named = args.command[1..].iter().flat_map(std::fs::canonicalize);
        Build {
            console,
            args,
            follower,
            paths: named.filter(|path| path.is_dir() && !path.starts_with(&project)).collect(),
            usual: None,
            kinds: Kinds::default(),
            reputes: Reputes::of(&project),
            project,
            summary: Summary::new(),
            explained: HashSet::new(),
            programs: HashMap::new(),
            waiting: VecDeque::new(),
            most_demand: 0,
            cores,
            slots: has_others.then_some(0),
            refused: None,
            interrupt: None,
            is_interrupted: false,
            searched: Instant::now(),
            signalled: None,
            end: None,
        }
    }

    /// Returns the status of the command, once it has ended, and no process needs this one any more.
    pub fn status(&self) -> Option<ExitStatus> {
        let (status, _) = self.end?;
        self.programs.values().all(|program| program.runs_here()).then_some(status)
    }

    /// Saves what the build has shown of its programs, and prints its summary. An interrupted one has shown nothing.
    pub fn finish(self) {
        if let Some((_, cpu)) = self.end
            && !self.is_interrupted
        {
            self.reputes.save();
            self.summary.report(self.console, cpu);
        }
    }

    pub fn set_slots(&mut self, count: usize) {
        self.slots = self.slots.and(Some(count));
    }

    /// Lets all further programs run here, because no node has started.
    pub fn do_without_others(&mut self, fail: &Fail) {
        self.warn_of_others(fail);
        self.slots = None;
    }

    fn warn_of_others(&self, fail: &Fail) {
        let (message, hint) = fail.parts();
        let message = format!("the build goes on here: {message}");
        self.console.warn(&Diagnostic::new(message, hint), "alone");
    }

    pub fn on_interrupt(&mut self, interrupt: Interrupt) {
        self.interrupt = Some((interrupt, Instant::now()));
        self.is_interrupted = true;
        self.release_doomed();
    }

    pub fn on_sighting(&mut self, sighting: Sighting) {
        match sighting {
            Sighting::Began(process, _) if self.end.is_some() => {
                self.programs.remove(&process);
                self.follower.resume(process, Course::Free);
            }
            Sighting::Began(process, executable) => self.on_program(process, &executable),
            Sighting::Untraced(process) => drop(self.programs.remove(&process)),
            Sighting::Signalled(process) => {
                if process == self.follower.first() {
                    self.signalled = Some(Instant::now());
                } else if let Some(program) = self.programs.get(&process) {
                    self.reputes.note(&program.key, Repute::Entangled);
                }
            }
            Sighting::Ended(process, status, cpu) => self.on_end(process, status, cpu),
        }
    }

    fn on_end(&mut self, process: u32, status: ExitStatus, CpuTime { user, system }: CpuTime) {
        if process == self.follower.first() {
            self.end = Some((status, user + system));
        }
        let Some(program) = self.programs.remove(&process) else { return };
        self.waiting.retain(|other| *other != process);
        match &program.state {
            State::Here { .. } => {}
            State::Sent(cancelling) => return cancelling.abort(),
            State::Held(_) | State::Replaying => return,
        }
        let is_slow = match program.kind {
            Kind::Compiler => program.role == Role::Work,
            Kind::Other => {
                let has_left_one =
                    self.programs.values().any(|other| other.starter == Some(process));
                let repute = match user >= SLOW {
                    _ if has_left_one => Repute::Entangled,
                    // The run may have been cut short.
                    false if signal_of(status).is_some() => return,
                    false => Repute::Short,
                    true => Repute::Slow,
                };
                self.note(&program, repute);
                user >= SLOW && self.reputes.get(&program.key) != Some(Repute::Driver)
            }
            Kind::Shell | Kind::Driver | Kind::Tracing => false,
        };
        if is_slow {
            self.summary.add(&program.name, None, user + system);
            if let Some(obstacle) = program.obstacle {
                self.summary.add_kept(program.short_name(), obstacle, user + system);
            }
        }
    }

    /// Notes the repute of a program. Those that have started a slow one leave the work to it.
    fn note(&mut self, program: &Program, repute: Repute) {
        self.reputes.note(&program.key, repute);
        if matches!(repute, Repute::Slow | Repute::Unfinished) && program.obstacle.is_none() {
            self.note_drivers(program.starter);
        }
    }

    /// Notes that a program and all above it are drivers.
    fn note_drivers(&mut self, mut starter: Option<u32>) {
        // Numbers of processes are used again, so the chain could be a circle.
        for _ in 0..self.programs.len() {
            let Some(program) = starter.and_then(|process| self.programs.get(&process)) else {
                break;
            };
            if program.kind == Kind::Other {
                self.reputes.note(&program.key, Repute::Driver);
            }
            starter = program.starter;
        }
    }

    pub fn on_step_end(&mut self, process: u32, end: StepEnd) {
        let Some(mut program) = self.programs.remove(&process) else { return };
        let replay = match end {
            StepEnd::Done { host, cpu, replay } => {
                self.summary.add(&program.name, host, cpu);
                // Some of the time on a host goes into the view.
                if program.kind == Kind::Other && cpu < SLOW / 2 && replay.status == 0 {
                    self.reputes.note(&program.key, Repute::Short);
                }
                Some(replay)
            }
            StepEnd::Failed { fail, is_repeatable: false } if program.kind != Kind::Compiler => {
                let (message, hint) = fail.parts();
                let text = format!("essaim: {}: {message}\n  hint: {hint}\n", program.name);
                let streams = [Box::new(io::empty()) as _, Box::new(Cursor::new(text)) as _];
                Some(Replay { streams, offset: None, status: OWN_FAILURE, signal: None })
            }
            StepEnd::Failed { .. } => {
                program.obstacle = Some("has failed on another machine");
                self.reputes.note(&program.key, Repute::Entangled);
                None
            }
            StepEnd::Unplaced(fail) => {
                if self.refused.replace(Instant::now()).is_none() {
                    self.warn_of_others(&fail);
                }
                None
            }
        };
        if let Some(replay) = replay {
            program.state = State::Replaying;
            self.follower.replay(process, replay);
        } else {
            program.state = State::Held(None);
            self.waiting.push_front(process);
        }
        self.programs.insert(process, program);
    }

    /// Lets each held process die that has got a signal, and cancels its step.
    fn release_doomed(&mut self) {
        self.searched = Instant::now();
        for (process, program) in &mut self.programs {
            if matches!(program.state, State::Held(_) | State::Sent(_))
                && self.follower.is_doomed(*process)
            {
                if let State::Sent(cancelling) = &program.state {
                    cancelling.abort();
                }
                program.state = State::Replaying;
                self.waiting.retain(|other| other != process);
                self.follower.resume(*process, Course::Followed);
            }
        }
    }

    /// Looks at all processes, and passes on a signal that only this process has got.
    pub fn look(&mut self) {
        if let Some((interrupt, at)) = self.interrupt.take_if(|(_, at)| at.elapsed() >= TICK)
            && self.end.is_none()
            && self.signalled.is_none_or(|signalled| signalled + TICK < at)
        {
            self.follower.interrupt(interrupt);
        }
        // No event tells of a signal for a held process, and there may be hundreds.
        if self.is_interrupted || self.searched.elapsed() >= SEARCH {
            self.release_doomed();
        }
        let is_due = |program: &Program| {
            program.runs_here()
                && matches!(program.kind, Kind::Compiler | Kind::Other)
                && program.since.elapsed() >= TICK / 2
        };
        let due = self.programs.iter().filter(|(_, program)| is_due(program));
        for process in Vec::from_iter(due.map(|(process, _)| *process)) {
            self.measure(process);
        }
    }

    /// Finds out if a program that runs here takes a core, and what it proves to be.
    fn measure(&mut self, process: u32) {
        let Some(mut program) = self.programs.remove(&process) else { return };
        let activity = self.follower.activity(process);
        let is_driver = self.reputes.get(&program.key) == Some(Repute::Driver);
        program.state = State::Here { is_busy: activity.is_busy && !is_driver };
        if program.kind == Kind::Other && activity.has_socket {
            self.note(&program, Repute::Entangled);
        } else if program.kind == Kind::Other && activity.user >= SLOW {
            self.note(&program, Repute::Unfinished);
        }
        self.programs.insert(process, program);
    }
}
