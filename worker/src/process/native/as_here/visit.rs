//! One chunk that runs as on its author's machine.

use std::ffi::OsString;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};

use essaim_jobs::as_here::{CHANGED, CHANGES};
use essaim_jobs::logs::Unsent;
use essaim_jobs::native::platform;
use essaim_jobs::step::{ENDING, NEAR_BYTES};
use essaim_jobs::{Role, encode};
use essaim_os::channel::ToParent;
use essaim_os::file::{Attributes, Form, Moment, free_bytes};
use essaim_os::native::{self as system};
use essaim_os::process::shell_status;
use essaim_view::changes::Search;
use essaim_view::wire::Setting;
use essaim_wasi::{
    Chunk, ChunkError, Collector, Input, Output, ProgramSpec, Tail, with_archive, with_values,
};

use super::super::checkpoint::{self, Saver};
use super::super::command::{has_value_argument, with_slot};
use super::super::ending::{self, Delivery, add_bytes};
use super::super::host::has_authors_software;
use super::super::site::Site;
use super::super::watch::{self, Streams, THREADS, Watch};
use super::super::{advice, terminated};
use super::root::DRIVER;
use super::stage::{Room, Stage};
use crate::error::{Failure, bounded};
use crate::message::Report;
use crate::meter::Spent;
use crate::process::child::Message;
use crate::process::frame;

/// Free space below which a disk counts as full, in bytes.
const FULL_BYTES: u64 = 1 << 20;

/// Chunk with all that it needs.
pub(super) struct Visit<'a> {
    pub(super) site: &'a Site,
    pub(super) node: &'a Arc<ToParent>,
    pub(super) setting: &'a Setting,
    pub(super) stage: &'a Stage,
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

impl Visit<'_> {
    /// Runs the chunk, and reports its result.
    pub(super) fn answer(&self) -> io::Result<()> {
        let ticket = self.chunk.ticket;
        let at = Instant::now();
        let cpu = watch::cpu();
        let mut logs = Unsent::default();
        let mut result = self.run(&mut logs, cpu);
        system::end_descendants();
        if ending::is_void(&result) {
            result = Err(terminated());
        }
        let (pieces, is_first) = logs.finish(result.is_ok() && self.job.program.step().is_none());
        let spent = Spent {
            cpu_micros: watch::cpu().saturating_sub(cpu).as_micros() as u64,
            wall_micros: at.elapsed().as_micros() as u64,
        };
        if self.stage.clean(self.site).is_err() {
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
    fn now(&self) -> io::Result<Moment> {
        let rules = &self.site.rules;
        [&rules.work, &rules.temporary].into_iter().try_for_each(fs::create_dir_all)?;
        Ok(tempfile::tempfile_in(&rules.temporary)?.metadata()?.modified()?.into())
    }

    /// Returns the command of the chunk, whose values are among the arguments of `job`.
    fn command(&self, job: &ProgramSpec, room: &Room<'_>) -> io::Result<Command> {
        if !job.program.as_here().is_some_and(has_authors_software) {
            return self.installed_command(job);
        }
        let mut command =
            self.site.commands.in_view(self.program(), job, &self.chunk.share, self.setting);
        if self.site.rules.has_gpu && !matches!(room, Room::Real(_)) {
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
    fn installed_command(&self, job: &ProgramSpec) -> io::Result<Command> {
        let program = self.program();
        let file = program.contains('/').then(|| self.setting.folder.join(program));
        let command = self.site.commands.with_file(job, &self.chunk.share, file);
        let mut command = command.ok_or(ErrorKind::NotFound)?;
        let given: Vec<OsString> = command.get_envs().map(|(name, _)| name.to_owned()).collect();
        let of_shell = self.setting.variables.iter().map(|(name, value)| (&name.0, &value.0));
        let is_set_here = |name: &OsString| given.contains(name) && name != "LANG";
        command.envs(of_shell.filter(|(name, _)| !is_set_here(name)));
        command.env("HOME", &self.setting.home.0).env("TMPDIR", "/tmp");
        command.env("USER", &self.setting.user.0).current_dir(&*self.setting.folder);
        Ok(command)
    }

    /// Runs the chunk. `cpu` is the CPU time of earlier ones.
    fn run(&self, logs: &mut Unsent, cpu: Duration) -> Result<Output, Failure> {
        let Visit { site, chunk, .. } = *self;
        let host = &site.commands.host;
        let ticket = chunk.ticket;
        ending::begin(chunk);
        // A program such as ffmpeg takes its standard input for keys that the user presses.
        let input = if has_value_argument(self.job) { &Input::from("") } else { &chunk.input };
        let job = with_slot(self.job, chunk.share.slot);
        let job = with_values(&job, Role::Map, chunk)?;
        let gpus = site.commands.gpus(&chunk.share);
        let devices: Vec<PathBuf> = gpus.iter().flat_map(|gpu| gpu.files.clone()).collect();
        let node = Arc::clone(self.node);
        // The chunk's last report meets the same error.
        let say = move |report| drop(frame::write(&*node, &Message::Reports(vec![report])));
        let began = self.now().map_err(|error| unprepared(&error))?;
        let room = self
            .stage
            .enter(site, self.setting, &job, chunk.step.is_some(), &devices)
            .map_err(|error| unprepared(&error))?;
        let is_real = matches!(room, Room::Real(_));
        let not_started = |error| ending::not_started(self.program(), &error);
        let mut command = self.command(&job, &room).map_err(not_started)?;
        command
            .env("ESSAIM_CHUNK", chunk.chunk.to_string())
            .env("ESSAIM_SLOT", chunk.share.slot.to_string());
        system::set_umask(self.setting.umask);
        let folder = room.place(&self.setting.folder);
        let saver = if is_real {
            checkpoint::catch_up(&job, chunk, &folder).map(|()| None)?
        } else {
            Saver::begin(&job, chunk, &folder, room.temporary(site), self.node)?
        };
        let mut program = room.start(command, self.program(), &devices).map_err(not_started)?;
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
            written_bytes: &|| room.written_bytes(site),
            disk_bytes: host.disk_bytes,
            serves: false,
            asked: job.limits.first_memory_bytes,
            ticket,
            say: &say,
            logs,
            saver,
        };
        let status = watch.follow(&mut program, input, cpu, &mut streams)?;
        self.end(&job, &room, began, status.unwrap_or_default(), streams)
    }

    /// Returns the output of a program that has ended, and that `began` at some time.
    fn end(
        &self,
        job: &ProgramSpec,
        room: &Room<'_>,
        began: Moment,
        status: ExitStatus,
        mut streams: Streams,
    ) -> Result<Output, Failure> {
        let host = &self.site.commands.host;
        let unfinished = system::files_being_written();
        room.confined().end_program();
        let is_real = matches!(room, Room::Real(_));
        if job.program.as_here().is_some_and(|job| job.platform != platform())
            && (self.is_first || !status.success())
        {
            streams.remark(&format!(
                "a {} machine gets your files, and runs its own software",
                platform()
            ));
        }
        // A program can also choose this status.
        let is_full =
            || status.code().is_none() || room.written_bytes(self.site) >= host.disk_bytes;
        if !is_real && shell_status(status) == Some(watch::TOO_LONG) && is_full() {
            return Err(watch::no_room(host.disk_bytes, streams.stderr.text()));
        }
        // The program may have ignored an error that it would not have had at home.
        if !is_real && free_bytes(room.temporary(self.site)).is_ok_and(|free| free < FULL_BYTES) {
            return Err(Failure::of_disk(&ErrorKind::StorageFull.into()));
        }
        let code = match self.chunk.step {
            Some(_) => ending::of_step(job, host, status, &mut streams)?,
            None => None,
        };
        let mut search = Search::new(self.setting, began);
        let found = room.search(self.site, &mut search);
        let delivery =
            Delivery { node: self.node, ticket: self.chunk.ticket, heavy_bytes: NEAR_BYTES };
        let is_found = found.is_ok();
        match found.map_err(|error| (Failure::of_disk(&error), error)) {
            Err((full @ Failure::NoRoom { .. }, _)) => return Err(full),
            _ if code.is_none() && !status.code().is_some_and(|code| job.ok.contains(code)) => {
                if is_found && !is_real && self.chunk.step.is_none() {
                    let output = |streams, to: &Delivery<'_>| output(&search, streams, None, to);
                    delivery.remains(&mut streams, room.temporary(self.site), output);
                }
                return Err(ending::failure(job, host, status, streams.stderr.text()));
            }
            Err((_, error)) => {
                let message =
                    bounded(format!("the changes of the program cannot come home: {error}"));
                let hint = "let it pack many files, or deep ones, into an archive".to_owned();
                return Err(Failure::Native {
                    message,
                    hint,
                    code: None,
                    stderr: streams.stderr.text(),
                });
            }
            Ok(()) => {}
        }
        if code.is_none() {
            advice::of_refusal(&streams.stderr.text(), job, &host.allowance)
                .iter()
                .for_each(|hint| streams.remark(hint));
        }
        if self.chunk.step.is_some() {
            room.find_tails(&mut search);
        }
        let is_changed = |file: &&PathBuf| {
            let is_new = |found: Attributes| found.form == Form::File && found.changed >= began;
            is_real && Attributes::at(file).is_some_and(is_new)
        };
        let changed = search.found.changes.iter().map(|change| &*change.path);
        let mut cut = changed.filter(|path| unfinished.contains(&room.place(path)));
        if let Some(path) = cut.next().or(unfinished.iter().find(is_changed).map(PathBuf::as_path))
        {
            return Err(ending::unfinished(&path.to_string_lossy(), streams.stderr.text()));
        }
        output(&search, streams, code, &delivery)
    }
}

/// Joins what a program has printed, its changes, and its standard error. A step has an exit `status`.
fn output(
    search: &Search<'_>,
    mut streams: Streams,
    status: Option<u8>,
    delivery: &Delivery<'_>,
) -> Result<Output, Failure> {
    let has_changes = search.found != Default::default();
    let changes = has_changes.then(|| (CHANGES, encode(&search.found)));
    let ending = status.map(|status| (ENDING, streams.ending(status)));
    let in_memory: Vec<(&str, Vec<u8>)> = changes.into_iter().chain(ending).collect();
    let Streams { stdout, stderr, .. } = streams;
    let add = |output: &mut Collector, path: &str, _| {
        let file = path
            .strip_prefix(CHANGED)
            .and_then(|index| search.files.get(index.parse::<usize>().ok()?));
        let Some((file, range)) = file else {
            let mut all = in_memory.iter().filter(|(name, _)| *name == path);
            return all.try_for_each(|(_, bytes)| add_bytes(output, bytes));
        };
        delivery.add(output, file, range.clone()).map_err(|error| {
            let message = format!("a changed file cannot be read: {error}");
            ChunkError::OutFile { message, stderr: stderr.text() }
        })
    };
    let files = search
        .files
        .iter()
        .enumerate()
        .map(|(index, (_, range))| (format!("{CHANGED}{index}"), range.end - range.start));
    let others = in_memory.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.len() as u64));
    Ok(with_archive(stdout, files.chain(others).collect(), None, add, stderr.bytes())?)
}
