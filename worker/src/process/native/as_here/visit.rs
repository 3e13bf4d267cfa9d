//! One chunk that runs as on its author's machine.

mod verdict;

use std::borrow::Cow;
use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use essaim_jobs::Role;
use essaim_jobs::logs::Unsent;
use essaim_os::channel::ToParent;
use essaim_os::file::Moment;
use essaim_os::native::{self as system, Running};
use essaim_view::wire::Setting;
use essaim_wasi::{Chunk, Collector, Given, Input, ProgramSpec, Tail, with_values};

use self::verdict::{Trial, Verdict};
use super::super::checkpoint::{self, Saver};
use super::super::command::{has_value_argument, with_slot};
use super::super::ending::{self, Kills};
use super::super::host::has_authors_software;
use super::super::site::Site;
use super::super::terminated;
use super::super::watch::{Streams, THREADS, Watch};
use super::backstage::{MEMORY, Scene};
use super::resident::{self, INPUTS, INPUTS_VARIABLE, Resident};
use super::root::DRIVER;
use super::stage::{Room, Stage};
use crate::error::{Failure, bounded};
use crate::message::Report;
use crate::meter::Spent;
use crate::process::child::Message;
use crate::process::frame;

/// Chunk with all that it needs.
pub(super) struct Visit<'a, 's> {
    pub(super) site: &'a Site,
    pub(super) node: &'a Arc<ToParent>,
    pub(super) stage: &'s Stage,
    pub(super) job: &'a ProgramSpec,
    pub(super) chunk: &'a Chunk,
    /// Maximum memory of one chunk on this machine, in bytes.
    pub(super) memory_bytes: u64,
    /// True for the first chunk of the sandbox process.
    pub(super) is_first: bool,
}

/// Returns the failure of a chunk whose files cannot be prepared.
fn unprepared(error: &io::Error) -> Failure {
    match error.raw_os_error() {
        Some(_) => Failure::of_disk(error),
        None => Failure::Internal { message: bounded(error) },
    }
}

impl<'s> Visit<'_, 's> {
    /// Runs the chunk, and reports its result.
    pub(super) fn answer(&self, resident: &mut Resident<'s>) -> io::Result<()> {
        let ticket = self.chunk.ticket;
        let at = Instant::now();
        let cpu = resident.cpu();
        let mut logs = Unsent::default();
        let mut verdict = self.run(resident, &mut logs, cpu);
        if resident.program.is_none() {
            resident.end_program();
        }
        if ending::is_void(verdict.as_ref().err()) {
            verdict = Err(terminated());
        }
        let (result, (pieces, is_first)) = match verdict {
            Ok(Verdict::Done(output)) => {
                (Ok(output), logs.finish(self.job.program.step().is_none()))
            }
            Ok(Verdict::Failed(output)) => (Ok(output), logs.finish(false)),
            Ok(Verdict::Doubted(output)) => (Ok(output), Default::default()),
            Err(failure) => (Err(failure), logs.finish(false)),
        };
        let spent = Spent {
            cpu_micros: resident.spend(at.elapsed()).as_micros() as u64,
            wall_micros: at.elapsed().as_micros() as u64,
        };
        if self.stage.crew().is_some_and(|crew| !crew.restore()) {
            // The keeper can remove more.
            frame::write(&**self.node, &Message::NeedsRestart)?;
        }
        let last = Report::last(ticket, result.map(|output| (output, None)), spent);
        let reports = Report::log(ticket, pieces, is_first).into_iter().chain([last]).collect();
        frame::write(&**self.node, &Message::Reports(reports))
    }

    fn program(&self) -> &str {
        self.job.program.as_here().map_or(&self.job.name, |job| &job.program)
    }

    /// Returns the present time by the clock of the chunk's disk.
    fn now(&self, room: &Room<'_>) -> io::Result<Moment> {
        Ok(tempfile::tempfile_in(room.temporary(self.site))?.metadata()?.modified()?.into())
    }

    /// Prepares the files of the chunk, unless those of the previous one serve it.
    fn enter(
        &self,
        resident: &mut Resident<'s>,
        scene: &Scene,
        job: &ProgramSpec,
        devices: &[PathBuf],
    ) -> io::Result<Room<'s>> {
        if resident.room.as_ref().is_some_and(|room| !room.can_resume(scene)) {
            resident.end_program();
        }
        let goes_on = resident.program.is_some();
        // A process cannot leave a mount.
        if let Some(room) = resident.room.take().filter(|_| goes_on || self.stage.is_mounted()) {
            return Ok(room);
        }
        let rules = &self.site.rules;
        [&rules.work, &rules.temporary].into_iter().try_for_each(fs::create_dir_all)?;
        self.stage.enter(self.site, scene, job, devices)
    }

    /// Starts the program of the chunk, or resumes the one that is `paused`. Returns it with the preamble of its input.
    fn start(
        &self,
        paused: Option<Running>,
        mut command: Command,
        room: &Room<'_>,
        devices: &[PathBuf],
    ) -> io::Result<(Running, Vec<u8>)> {
        let Visit { site, chunk, .. } = *self;
        if !site.commands.native.serves() {
            command
                .env("ESSAIM_CHUNK", chunk.chunk.to_string())
                .env("ESSAIM_SLOT", chunk.share.slot.to_string());
            return Ok((room.start(command, self.program(), devices)?, Vec::new()));
        } else if !room.is_real() {
            let given = Given::of_chunk(&chunk.tree, &mut Cow::Borrowed(self.job));
            let given = given.map_err(io::Error::other)?;
            resident::write_inputs(&room.temporary(site).join(INPUTS), &given)?;
            command.env(INPUTS_VARIABLE, Path::new(MEMORY).join(INPUTS));
            system::suspend_descendants(std::process::id(), false);
        }
        let preamble = resident::preamble(&command);
        let start = || room.start(command, self.program(), devices);
        Ok((paused.map_or_else(start, Ok)?, preamble))
    }

    /// Returns the command of the chunk, whose values are among the arguments of `job`.
    fn command(
        &self,
        job: &ProgramSpec,
        setting: &Setting,
        room: &Room<'_>,
    ) -> io::Result<Command> {
        if !job.program.as_here().is_some_and(has_authors_software) {
            return self.installed_command(job, setting);
        }
        let mut command =
            self.site.commands.in_view(self.program(), job, &self.chunk.share, setting);
        if self.site.rules.has_gpu && !room.is_real() {
            for name in ["PATH", "LD_LIBRARY_PATH"] {
                let others =
                    command.get_envs().find_map(|(other, value)| value.filter(|_| other == name));
                let all = [DRIVER.as_ref()]
                    .into_iter()
                    .chain(others)
                    .collect::<Vec<_>>()
                    .join(":".as_ref());
                command.env(name, all);
            }
        }
        Ok(command)
    }

    /// Returns the command of a chunk that finds its author's files at their paths, among the software of this machine.
    fn installed_command(&self, job: &ProgramSpec, setting: &Setting) -> io::Result<Command> {
        let program = self.program();
        let file = program.contains('/').then(|| setting.folder.join(program));
        let command = self.site.commands.with_file(job, &self.chunk.share, file);
        let mut command = command.ok_or(ErrorKind::NotFound)?;
        let given: Vec<OsString> = command.get_envs().map(|(name, _)| name.to_owned()).collect();
        let of_shell = setting.variables.iter().map(|(name, value)| (&name.0, &value.0));
        let is_set_here = |name: &OsString| given.contains(name) && name != "LANG";
        command.envs(of_shell.filter(|(name, _)| !is_set_here(name)));
        command.env("HOME", &setting.home.0).env("TMPDIR", "/tmp");
        command.env("USER", &setting.user.0).current_dir(&*setting.folder);
        Ok(command)
    }

    /// Runs the chunk. `cpu` is the CPU time of earlier ones.
    fn run(
        &self,
        resident: &mut Resident<'s>,
        logs: &mut Unsent,
        cpu: Duration,
    ) -> Result<Verdict, Failure> {
        let Visit { site, chunk, stage, .. } = *self;
        let host = &site.commands.host;
        let ticket = chunk.ticket;
        ending::begin();
        let scene = match stage.begin() {
            Ok(scene) => scene,
            Err(reason) => return verdict::refused(reason),
        };
        let setting = &scene.ground.setting;
        // A program such as ffmpeg takes its standard input for keys that the user presses.
        let input = if has_value_argument(self.job) { &Input::from("") } else { &chunk.input };
        let job = with_slot(self.job, chunk.share.slot);
        let job = with_values(&job, Role::Map, chunk)?;
        let gpus = site.commands.gpus(&chunk.share);
        let devices: Vec<PathBuf> = gpus.iter().flat_map(|gpu| gpu.files.clone()).collect();
        let node = Arc::clone(self.node);
        // The chunk's last report meets the same error.
        let say = move |report| drop(frame::write(&*node, &Message::Reports(vec![report])));
        let room = self.enter(resident, &scene, &job, &devices);
        let paused = resident.program.take();
        let room = &*resident.room.insert(room.map_err(|error| unprepared(&error))?);
        let is_real = room.is_real();
        let serves = site.commands.native.serves();
        let began = if is_real && serves { Ok(SystemTime::now().into()) } else { self.now(room) };
        let trial = Trial {
            visit: self,
            job: &job,
            ground: &scene.ground,
            room,
            began: began.map_err(|error| unprepared(&error))?,
            at: Instant::now(),
            // The end of a program that serves is judged alike, whatever has caused it.
            kills: if serves { Kills::UNKNOWN } else { Kills::now() },
        };
        system::set_umask(setting.umask);
        let folder = room.place(&setting.folder);
        let saver = if is_real {
            checkpoint::catch_up(&job, chunk, &folder).map(|()| None)?
        } else {
            Saver::begin(&job, chunk, &folder, room.temporary(site), self.node)?
        };
        let command = self.command(&job, setting, room);
        let started = command.and_then(|command| self.start(paused, command, room, &devices));
        let pass = say.clone();
        let drain = Box::new(move |at, bytes| pass(Report::Part { ticket, at, bytes }));
        let mut streams = Streams {
            stdout: Collector::new(job.limits.output_bytes, Some(drain)),
            stderr: Tail::default(),
            errors: chunk.step.as_ref().map(|_| Vec::new()),
        };
        let mut watch = Watch {
            limits: job.limits,
            // On its author's machine, a command has only the limits that its author has set.
            memory_bytes: if is_real { u64::MAX } else { self.memory_bytes },
            threads: if is_real { u64::MAX } else { THREADS },
            written_bytes: &|| stage.crew().map_or(0, |crew| crew.written_bytes()),
            is_stopped: &|| stage.is_alarmed(),
            disk_bytes: host.disk_bytes,
            serves,
            asked: job.limits.first_memory_bytes,
            ticket,
            say: &say,
            logs,
            saver,
        };
        let (mut program, preamble) = match started {
            Ok(started) => started,
            Err(error) => {
                return trial.judge(Err(ending::not_started(self.program(), &error)), streams);
            }
        };
        let ended = watch.follow(&mut program, preamble, input, cpu, &mut streams);
        let has_answered = matches!(ended, Ok(None));
        let verdict = trial.judge(ended, streams);
        if has_answered && matches!(verdict, Ok(Verdict::Done(_))) {
            resident.program = Some(program);
        }
        verdict
    }
}
