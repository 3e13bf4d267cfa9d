//! One chunk with files on demand, in a process of its own.

use std::ffi::OsString;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::sync::Arc;
use std::time::{Duration, Instant};

use essaim_jobs::as_here::{CHANGED, CHANGES};
use essaim_jobs::logs::Unsent;
use essaim_jobs::native::platform;
use essaim_jobs::step::{ENDING, NEAR_BYTES};
use essaim_jobs::{Role, encode};
use essaim_os::channel::ToParent;
use essaim_os::file::{AtOffset, Attributes, Moment, free_bytes};
use essaim_os::native::{self as system, Confined, Lookups, Need, Overlay, Rules, Viewed, path_of};
use essaim_os::process::shell_status;
use essaim_view::changes::Search;
use essaim_view::mirror::Mirror;
use essaim_view::places::below;
use essaim_view::wire::{Paths, Setting};
use essaim_wasi::{
    Chunk, ChunkError, Collector, Input, Output, ProgramSpec, Tail, with_archive, with_values,
};

use super::super::checkpoint::Saver;
use super::super::command::{has_value_argument, with_slot};
use super::super::ending::{self, Delivery, add_bytes};
use super::super::host::no_view;
use super::super::site::Site;
use super::super::watch::{self, Streams, Watch};
use super::super::{advice, scratch, terminated};
use super::root::{DRIVER, Prepared};
use crate::error::{Failure, bounded};
use crate::message::Report;
use crate::meter::Spent;
use crate::process::child::Message;
use crate::process::frame;

/// Free space below which a disk counts as full, in bytes.
const FULL_BYTES: u64 = 1 << 20;

/// Way in which a sandbox process gets at the files of a run.
pub(super) enum Access {
    /// A mount at this path shows them.
    Mounted(PathBuf),
    /// The node answers calls.
    Relayed(Arc<dyn Viewed>),
}

/// Chunk with all that it needs.
pub(super) struct Visit<'a> {
    pub(super) site: &'a Site,
    pub(super) node: &'a Arc<ToParent>,
    pub(super) setting: &'a Setting,
    pub(super) access: &'a Access,
    pub(super) job: &'a ProgramSpec,
    pub(super) chunk: &'a Chunk,
    /// Maximum memory of one chunk on this machine, in bytes.
    pub(super) memory_bytes: u64,
    /// True for the first chunk of the sandbox process.
    pub(super) is_first: bool,
}

/// Folder in which a chunk finds the files of its author.
enum Root {
    /// The root folder of this process is an overlay. The open folders are outside it.
    Overlay { lower: File, files: File, prepared: Vec<PathBuf> },
    /// The folder at this path is filled on demand.
    Mirror(PathBuf, Arc<Mirror>),
}

impl Root {
    /// Returns the path at which the program has had a file of its author.
    fn inside(&self, path: &Path) -> PathBuf {
        if let Root::Mirror(root, _) = self { below(root, path) } else { path.to_owned() }
    }

    /// Returns the chunk's own folder for temporary files.
    fn temporary<'a>(&self, site: &'a Site) -> &'a Path {
        match self {
            Root::Overlay { .. } => Path::new("/dev/shm"),
            Root::Mirror(..) => &site.rules.temporary,
        }
    }

    /// Reads a file as the chunk has found it.
    fn read_original(&self, path: &Path, at: u64, len: u32) -> io::Result<Vec<u8>> {
        match self {
            Root::Mirror(_, mirror) => mirror.read_original(path, at, len),
            Root::Overlay { lower, .. } => {
                let mut bytes = vec![0; len as usize];
                File::open(below(path_of(lower).as_ref(), path))?.read_exact_at(&mut bytes, at)?;
                Ok(bytes)
            }
        }
    }
}

/// Confined process, and its folders.
struct Room {
    confined: Confined,
    root: Root,
    /// Folder with all that the program writes.
    written: PathBuf,
    /// Time at which the folders were made, by the clock of their disk.
    began: Moment,
}

fn internal(error: impl std::fmt::Display) -> Failure {
    Failure::Internal { message: bounded(error) }
}

impl Visit<'_> {
    /// Runs the chunk, and reports its result.
    pub(super) fn answer(&self) -> io::Result<()> {
        let ticket = self.chunk.ticket;
        let at = Instant::now();
        let mut logs = Unsent::default();
        let mut result = self.run(&mut logs);
        system::end_descendants();
        if ending::is_void(&result) {
            result = Err(terminated());
        }
        let (pieces, is_first) = logs.finish(result.is_ok() && self.job.program.step().is_none());
        let spent = Spent {
            cpu_micros: watch::cpu().as_micros() as u64,
            wall_micros: at.elapsed().as_micros() as u64,
        };
        let last = Report::last(ticket, result.map(|output| (output, None)), spent);
        let reports = Report::log(ticket, pieces, is_first).into_iter().chain([last]).collect();
        frame::write(&**self.node, &Message::Reports(reports))
    }

    fn program(&self) -> &str {
        self.job.program.as_here().map_or(&self.job.name, |job| &job.program)
    }

    /// Creates the folders of the chunk, and confines this process.
    fn enter(&self, devices: &[PathBuf]) -> Result<Room, Failure> {
        let Site { rules, commands, .. } = self.site;
        let rules = &Rules { notes_appends: self.chunk.step.is_some(), ..rules.clone() };
        let support = commands.host.support;
        let own = rules.folder.join("own");
        let of_disk = |error| Failure::of_disk(&error);
        let create =
            |folders: &[&PathBuf]| folders.iter().try_for_each(fs::create_dir_all).map_err(of_disk);
        create(&[&rules.work, &rules.temporary])?;
        let began =
            Attributes::at(&rules.work).ok_or_else(|| internal("its folder is gone"))?.modified;
        let lower = match self.access {
            Access::Mounted(lower) => lower,
            Access::Relayed(files) => {
                let mirror = Arc::new(Mirror::new(rules.work.clone(), Arc::clone(files)));
                let rules = Rules { lookups: Some(Arc::clone(&mirror) as _), ..rules.clone() };
                let confined = Confined::new(&rules, support).map_err(internal)?;
                return Ok(Room {
                    confined,
                    root: Root::Mirror(rules.work, mirror),
                    written: own,
                    began,
                });
            }
        };
        let [files, upper, temporary, spare] =
            ["files", "files/upper", "files/shm", "spare"].map(|name| own.join(name));
        create(&[&upper, &temporary, &spare])?;
        let prepared = if self.job.program.has_pack() {
            let shown: Vec<_> = rules.read.iter().chain(&rules.software).cloned().collect();
            Prepared::of_this_machine(&upper, lower, &shown, rules)
        } else {
            Prepared::new(&upper, self.setting, rules.has_gpu)
        };
        let Prepared { paths, shown } = prepared.map_err(of_disk)?;
        system::hand_over(&files).map_err(of_disk)?;
        let overlay = Overlay { lower: lower.clone(), upper, spare, shown };
        let allowed = rules
            .write
            .iter()
            .filter(|path| path.starts_with("/dev") && !path.starts_with("/dev/shm"));
        let devices =
            devices.iter().chain(allowed.filter(|path| path.parent() != Some(Path::new("/"))));
        let rules = Rules { temporary, devices: devices.cloned().collect(), ..rules.clone() };
        let lower = File::open(lower).map_err(internal)?;
        let files = File::open(files).map_err(internal)?;
        let confined =
            Confined::in_view(&rules, support, &overlay, &[&lower, &files]).map_err(internal)?;
        let written = path_of(&files).into();
        Ok(Room { confined, root: Root::Overlay { lower, files, prepared: paths }, written, began })
    }

    /// Returns the command of the chunk, whose values are among the arguments of `job`.
    fn command(&self, job: &ProgramSpec, root: &Root) -> io::Result<Command> {
        let commands = &self.site.commands;
        let share = &self.chunk.share;
        let program = self.program();
        let Root::Mirror(root, mirror) = root else {
            if job.program.has_pack() {
                return self.command_with_pack(job);
            }
            let mut command = commands.in_view(program, job, share, self.setting);
            for name in ["PATH", "LD_LIBRARY_PATH"].into_iter().filter(|_| self.site.rules.has_gpu)
            {
                let others =
                    command.get_envs().find_map(|(other, value)| value.filter(|_| other == name));
                let all = [DRIVER.as_ref()]
                    .into_iter()
                    .chain(others)
                    .collect::<Vec<_>>()
                    .join(":".as_ref());
                command.env(name, all);
            }
            return Ok(command);
        };
        let folder = below(root, &self.setting.folder);
        mirror.prepare(&folder, Need::Target)?;
        let is_own = Path::new(program).is_relative()
            || self.setting.own.iter().any(|own| Path::new(program).starts_with(&**own));
        let file = (program.contains('/') && is_own)
            .then(|| below(root, &self.setting.folder.join(program)));
        file.iter().try_for_each(|file| mirror.prepare(file, Need::Target))?;
        let mut command = commands.with_file(job, share, file).ok_or(ErrorKind::NotFound)?;
        // The variables that name the author's places would be wrong here.
        let given: Vec<OsString> = command.get_envs().map(|(name, _)| name.to_owned()).collect();
        let of_shell = self.setting.variables.iter().map(|(name, value)| (&name.0, &value.0));
        let of_shell = of_shell.filter(|(name, value)| {
            let is_given = given.contains(name) && *name != "LANG";
            !is_given && !value.as_encoded_bytes().starts_with(b"/")
        });
        command.envs(of_shell).env("USER", &self.setting.user.0).current_dir(folder);
        // What the program writes there is a change like any other.
        let home = below(root, &self.setting.home);
        mirror.prepare(&home, Need::Target)?;
        if home.is_dir() {
            command.env("HOME", home);
        }
        Ok(command)
    }

    /// Returns the command of a chunk that finds its author's files at their paths, among the software of this machine.
    fn command_with_pack(&self, job: &ProgramSpec) -> io::Result<Command> {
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

    fn run(&self, logs: &mut Unsent) -> Result<Output, Failure> {
        let Visit { site, chunk, .. } = *self;
        let host = &site.commands.host;
        let ticket = chunk.ticket;
        system::was_terminated(Duration::ZERO);
        // A program such as ffmpeg takes its standard input for keys that the user presses.
        let input = if has_value_argument(self.job) { &Input::from("") } else { &chunk.input };
        let job = with_slot(self.job, chunk.share.slot);
        let job = with_values(&job, Role::Map, chunk)?;
        let gpus = site.commands.gpus(&chunk.share);
        let devices: Vec<PathBuf> = gpus.iter().flat_map(|gpu| gpu.files.clone()).collect();
        let node = Arc::clone(self.node);
        // The chunk's last report meets the same error.
        let say = move |report| drop(frame::write(&*node, &Message::Reports(vec![report])));
        let room = self.enter(&devices)?;
        let not_started = |error| ending::not_started(self.program(), &error);
        let mut command = self.command(&job, &room.root).map_err(not_started)?;
        command
            .env("ESSAIM_CHUNK", chunk.chunk.to_string())
            .env("ESSAIM_SLOT", chunk.share.slot.to_string());
        system::set_umask(self.setting.umask);
        let folder = room.root.inside(&self.setting.folder);
        if let Root::Mirror(_, mirror) = &room.root {
            // The changes that come home need to know what was at these paths before.
            for path in Saver::paths_in(chunk)? {
                mirror.prepare(&folder.join(path), Need::Target).map_err(internal)?;
            }
        }
        let temporary = room.root.temporary(site);
        let saver = Saver::begin(&job, chunk, &folder, temporary, self.node)?;
        let mut program =
            room.confined.start(command, self.program(), &devices).map_err(not_started)?;
        let pass = say.clone();
        let drain = Box::new(move |at, bytes| pass(Report::Part { ticket, at, bytes }));
        let mut streams = Streams {
            stdout: Collector::new(job.limits.output_bytes, Some(drain)),
            stderr: Tail::default(),
            errors: chunk.step.as_ref().map(|_| Vec::new()),
        };
        let mut watch = Watch {
            limits: job.limits,
            memory_bytes: self.memory_bytes,
            folder: &room.written,
            disk_bytes: host.disk_bytes,
            serves: false,
            asked: job.limits.first_memory_bytes,
            ticket,
            say: &say,
            logs,
            saver,
        };
        let status = watch.follow(&mut program, input, Duration::ZERO, &mut streams)?;
        self.end(&job, &room, status.unwrap_or_default(), streams)
    }

    /// Returns the output of a program that has ended.
    fn end(
        &self,
        job: &ProgramSpec,
        room: &Room,
        status: ExitStatus,
        mut streams: Streams,
    ) -> Result<Output, Failure> {
        let host = &self.site.commands.host;
        let unfinished = system::files_being_written();
        system::end_descendants();
        if let Root::Mirror(_, mirror) = &room.root {
            let missed = Paths::of(mirror.missed(), &self.site.rules.temporary);
            frame::write(&**self.node, &Message::Missed(missed)).map_err(internal)?;
            if self.is_first || !status.success() {
                self.remark_on_software(&mut streams);
            }
            if system::has_lost_lookup() {
                let remedy = no_view(host.support).1;
                streams.remark(&format!("a signal may have let the program take a file for missing; check its result, and {remedy}"));
            }
        }
        // A program can also choose this status.
        let is_full = || status.code().is_none() || scratch::size(&room.written) >= host.disk_bytes;
        if shell_status(status) == Some(watch::TOO_LONG) && is_full() {
            return Err(watch::no_room(host.disk_bytes, streams.stderr.text()));
        }
        // The program may have ignored an error that it would not have had at home.
        if free_bytes(&room.written).is_ok_and(|free| free < FULL_BYTES) {
            return Err(Failure::of_disk(&ErrorKind::StorageFull.into()));
        }
        let code =
            self.chunk.step.as_ref().and_then(|_| ending::of_step(job, host, status, &mut streams));
        let mut search = Search::new(self.setting, room.began);
        let found = self.search(&room.root, &mut search);
        let delivery =
            Delivery { node: self.node, ticket: self.chunk.ticket, heavy_bytes: NEAR_BYTES };
        let is_found = found.is_ok();
        match found.map_err(|error| (Failure::of_disk(&error), error)) {
            Err((full @ Failure::NoRoom { .. }, _)) => return Err(full),
            _ if code.is_none() && !status.code().is_some_and(|code| job.ok.contains(code)) => {
                if is_found && self.chunk.step.is_none() {
                    let output = |streams, to: &Delivery<'_>| output(&search, streams, None, to);
                    delivery.remains(&mut streams, room.root.temporary(self.site), output);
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
        let appended = system::appended_files();
        search.find_tails(
            |path| appended.get(&room.root.inside(path)).copied(),
            |path, at, len| room.root.read_original(path, at, len),
        );
        if let Some(change) = search
            .found
            .changes
            .iter()
            .find(|change| unfinished.contains(&room.root.inside(&change.path)))
        {
            return Err(ending::unfinished(&change.path.to_string_lossy(), streams.stderr.text()));
        }
        output(&search, streams, code, &delivery)
    }

    /// Finds all changes of the program, also among its temporary files.
    fn search(&self, root: &Root, search: &mut Search<'_>) -> io::Result<()> {
        match root {
            Root::Overlay { lower, files, prepared } => {
                let files = PathBuf::from(path_of(files));
                search.in_overlay(&files.join("upper"), path_of(lower).as_ref(), prepared)?;
                search.add_new(Path::new("/dev/shm"), &files.join("shm"))?;
            }
            Root::Mirror(_, mirror) => {
                mirror.search(search)?;
                search.add_new(Path::new("/tmp"), &self.site.rules.temporary)?;
            }
        }
        search.add_moved()
    }

    /// Says that the software of this machine runs, and not the author's.
    fn remark_on_software(&self, streams: &mut Streams) {
        if self.job.program.as_here().is_some_and(|job| job.platform != platform()) {
            return streams.remark(&format!(
                "a {} machine gets your files, and runs its own software",
                platform()
            ));
        }
        let (reason, remedy) = no_view(self.site.commands.host.support);
        streams.remark(&format!("a machine gets your project by relative paths only, and runs its own software, except what --with sends: {reason}; {remedy}"));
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
