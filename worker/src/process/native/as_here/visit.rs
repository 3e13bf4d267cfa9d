//! One chunk that runs as on its author's machine.

mod verdict;

use std::borrow::Cow;

use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use essaim_jobs::Role;
use essaim_jobs::frame;
use essaim_jobs::logs::{Piece, Unsent};
use essaim_jobs::output::archive_path;
use essaim_jobs::step::Process;
use essaim_os::channel::ToParent;
use essaim_os::file::Moment;
use essaim_os::native::{self as system, Running};
use essaim_view::wire::Setting;
use essaim_wasi::{Chunk, Collector, Given, Input, ProgramSpec, with_values};

use self::verdict::{Trial, Verdict};
use super::super::checkpoint::{self, Saver};
use super::super::command::{has_value_argument, with_slot};
use super::super::ending::{self, Kills};
use super::super::own_folder::OwnFolder;
use super::super::site::Site;
use super::super::terminated;
use super::super::watch::{self, Streams, THREADS, Watch};
use super::backstage::Scene;
use super::redirections::Redirections;
use super::resident::{self, INPUTS_VARIABLE, Resident};
use super::root::DRIVER;
use super::stage::{Room, Stage};
use crate::error::{Failure, bounded};
use crate::message::Report;
use crate::meter::Spent;
use crate::process::child::Message;

/// Name of the folder with the files that have come with a chunk, among its temporary ones.
const OWN: &str = "tmp-chunk";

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
        let mut log_files = Vec::new();
        let mut verdict = self.run(resident, &mut logs, &mut log_files, cpu);
        if resident.program.is_none() {
            resident.end_program();
        }
        if ending::is_void(verdict.as_ref().err()) {
            verdict = Err(terminated());
        }
        let (result, (mut pieces, is_first)) = match verdict {
            Ok(Verdict::Done(output)) => {
                (Ok(output), logs.finish(self.job.program.step().is_none()))
            }
            Ok(Verdict::Failed(output)) => (Ok(output), logs.finish(false)),
            Ok(Verdict::Doubted(output)) => (Ok(output), Default::default()),
            Err(failure) => (Err(failure), logs.finish(false)),
        };
        pieces.0.extend(log_files);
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

    /// Returns the process of the author's for which the chunk stands.
    fn process(&self) -> Option<&Process> {
        self.chunk.step.as_ref()?.process.as_deref()
    }

    fn program(&self) -> &str {
        self.process().map_or(&self.site.commands.native.program, |process| &process.file)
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
        if !site.commands.native.serves {
            command
                .env("ESSAIM_CHUNK", chunk.chunk.to_string())
                .env("ESSAIM_SLOT", chunk.share.slot.to_string());
            let name = self.process().map_or(self.program(), |process| &process.name);
            return Ok((room.start(site, command, name, devices)?, Vec::new()));
        } else if !room.is_real() {
            command.env(INPUTS_VARIABLE, room.temporary_for_program(site).join(OWN));
            system::suspend_descendants(std::process::id(), false);
        }
        let preamble = resident::preamble(&command);
        let start = || room.start(site, command, self.program(), devices);
        Ok((paused.map_or_else(start, Ok)?, preamble))
    }

    /// Writes the files that have come with the chunk into a folder, if its program needs one. `job` has the chunk's values.
    fn unpack(
        &self,
        job: &mut Cow<'_, ProgramSpec>,
        room: &Room<'_>,
    ) -> Result<Option<OwnFolder>, Failure> {
        let Visit { site, chunk, .. } = *self;
        let native = &site.commands.native;
        // On its author's machine, a program that serves opens its inputs where they are.
        let needs_inputs = native.serves && !room.is_real();
        if !needs_inputs && !job.program.has_own_folder() {
            return Ok(None);
        }
        let mut given = Vec::new();
        if native.is_sent {
            given.push(Given::file(native.name(), site.executable.clone().into()));
        }
        let add = |entry| {
            given.push(entry);
            Ok(())
        };
        Given::of_job(job.data.files(), add).map_err(|error| unprepared(&error))?;
        given.extend(
            chunk.file.iter().map(|name| Given::file(&archive_path(name), chunk.input.clone())),
        );
        given.extend(Given::of_chunk(&chunk.tree, job)?);
        let above = |path: &String| archive_path(path.rsplit_once('/').unwrap_or_default().0);
        let folders: Vec<String> = job.out_files.iter().map(above).collect();
        let expected: Vec<&str> =
            folders.iter().map(String::as_str).chain([self.start_folder()]).collect();
        let own = OwnFolder::create(room.temporary(site).join(OWN), &given, &expected);
        own.map(Some).map_err(|error| unprepared(&error))
    }

    /// Returns the path in the chunk's own folder at which its program begins.
    fn start_folder(&self) -> &str {
        self.chunk.step.as_ref().map_or("", |step| &step.folder)
    }

    /// Returns the chunk, with the name by which the program gets its input file.
    fn with_file_name(&self) -> Cow<'_, Chunk> {
        let Some(typed) = &self.chunk.file else { return Cow::Borrowed(self.chunk) };
        let mut name =
            if self.job.program.has_own_folder() { archive_path(typed) } else { typed.clone() };
        // A program would take a name that begins with a dash for an option.
        if name.starts_with('-') || typed.starts_with("./") && !name.starts_with("./") {
            name.insert_str(0, "./");
        }
        Cow::Owned(Chunk { file: Some(name), ..self.chunk.clone() })
    }

    /// Returns the command of the chunk, whose values are among the arguments of `job`.
    fn command(
        &self,
        job: &ProgramSpec,
        setting: &Setting,
        room: &Room<'_>,
    ) -> io::Result<Command> {
        let Visit { site, chunk, .. } = *self;
        let Site { commands, .. } = site;
        let program = self.program();
        let own = room.temporary_for_program(site).join(OWN);
        let mut command = if room.is_real() || commands.native.has_authors_software() {
            let file = if commands.native.is_sent {
                own.join(commands.native.name())
            } else {
                program.into()
            };
            self.with_driver(commands.as_here(&file, job, &chunk.share, setting), room)
        } else {
            let file = if commands.native.is_sent {
                own.join(commands.native.name())
            } else if program.contains('/') {
                setting.folder.join(program)
            } else {
                commands.host.find(program, &job.env).ok_or(ErrorKind::NotFound)?
            };
            commands.installed(&file, job, &chunk.share, setting)
        };
        if job.program.has_own_folder() {
            let folder: PathBuf = own.join(self.start_folder()).components().collect();
            command.env("PWD", &folder).current_dir(folder);
        }
        Ok(command)
    }

    /// Lets a command with its author's software find the driver of this machine's GPUs.
    fn with_driver(&self, mut command: Command, room: &Room<'_>) -> Command {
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
        command
    }

    /// Runs the chunk. `cpu` is the CPU time of earlier ones. After a failure, `log_files` has the ends of those in its own folder.
    fn run(
        &self,
        resident: &mut Resident<'s>,
        logs: &mut Unsent,
        log_files: &mut Vec<Piece>,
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
        let mut job = with_values(&job, Role::Map, &self.with_file_name())?;
        let gpus = site.commands.gpus(&chunk.share);
        let devices: Vec<PathBuf> = gpus.iter().flat_map(|gpu| gpu.files.clone()).collect();
        let node = Arc::clone(self.node);
        // The chunk's last report meets the same error.
        let say = move |report| drop(frame::write(&*node, &Message::Reports(vec![report])));
        let room = self.enter(resident, &scene, &job, &devices);
        let paused = resident.program.take();
        let room = &*resident.room.insert(room.map_err(|error| unprepared(&error))?);
        let is_real = room.is_real();
        let serves = site.commands.native.serves;
        let unpacked = self.unpack(&mut job, room)?;
        let own = unpacked.as_ref().filter(|_| !serves);
        let began = if is_real && serves { Ok(SystemTime::now().into()) } else { self.now(room) };
        // Nobody knows what a chunk has read before its checkpoint, or what the software of a host consists of.
        let is_knowable =
            chunk.checkpoint.is_none() && (is_real || site.commands.native.has_authors_software());
        if !is_knowable {
            room.report_gap();
        }
        let trial = Trial {
            is_observed: scene.is_observed && is_knowable,
            visit: self,
            job: &job,
            ground: &scene.ground,
            room,
            own,
            began: began.map_err(|error| unprepared(&error))?,
            at: Instant::now(),
            // The end of a program that serves is judged alike, whatever has caused it.
            kills: if serves { Kills::UNKNOWN } else { Kills::now() },
        };
        system::set_umask(setting.umask);
        let folder = match own {
            Some(own) => own.folder.join(self.start_folder()),
            None => room.place(&setting.folder),
        };
        let saver = if is_real && own.is_none() {
            checkpoint::catch_up(&job, chunk, &folder).map(|()| None)?
        } else {
            Saver::begin(&job, chunk, &folder, room.temporary(site), self.node)?
        };
        let command = self.command(&job, setting, room);
        let mut redirections = None;
        let started = command.and_then(|mut command| {
            self.process()
                .inspect(|process| system::limit_stack(&mut command, process.stack_bytes));
            let open =
                |process| Redirections::open(process, &mut command, room, room.temporary(site));
            redirections = self.process().map(open).transpose()?;
            self.start(paused, command, room, &devices)
        });
        let pass = say.clone();
        let drain = Box::new(move |at, bytes| pass(Report::Part { ticket, at, bytes }));
        let mut streams = Streams {
            errors: chunk.step.as_ref().map(|_| Vec::new()),
            are_merged: self.process().is_some_and(|process| process.errors.is_none()),
            ..Streams::new(Collector::new(job.limits.output_bytes, Some(drain)))
        };
        let mut watch = Watch {
            limits: job.limits,
            // On its author's machine, a command has only the limits that its author has set.
            memory_bytes: if is_real { u64::MAX } else { self.memory_bytes },
            threads: if is_real { u64::MAX } else { THREADS },
            written_bytes: &|| stage.crew().map_or(0, |crew| crew.written_bytes()),
            is_stopped: &|| stage.is_alarmed(),
            disk_bytes: host.disk_bytes,
            is_process: self.process().is_some(),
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
        redirections.iter_mut().for_each(|streams| streams.connect(&mut program));
        let ended = watch.follow(&mut program, preamble, input, cpu, &mut streams);
        if let (Some(redirections), Ok(Some(status))) = (redirections, &ended) {
            let spent = watch::cpu().saturating_sub(cpu);
            redirections
                .finish(*status, spent, &mut streams)
                .map_err(|error| unprepared(&error))?;
        }
        let has_answered = matches!(ended, Ok(None));
        let verdict = trial.judge(ended, streams);
        if has_answered && matches!(verdict, Ok(Verdict::Done(_))) {
            resident.program = Some(program);
        } else if let Some(own) = own
            && matches!(verdict, Err(_) | Ok(Verdict::Failed(_)))
        {
            *log_files = own.ends_of_logs(&job);
        }
        verdict
    }
}
