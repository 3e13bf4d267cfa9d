//! Sandbox process for one native program. It speaks with the node as one for WebAssembly does,
//! and gets one chunk at a time. It is confined like the programs that it starts, so they gain
//! nothing by misleading it.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use essaim_jobs::logs::{FIRST_FILE, Unsent};
use essaim_jobs::output::{MODES, archive_path};
use essaim_jobs::step::{ENDING, NEAR_BYTES};
use essaim_jobs::tree::Kind;
use essaim_jobs::{Role, bounds, manifest};
use essaim_os::channel::{FromParent, ToParent, to_parent};
use essaim_os::native::{self as system, Confined, Running};
use essaim_os::process::shell_status;
use essaim_os::{confine, stdio};
use essaim_wasi::{
    Chunk, ChunkError, Collector, Given, Input, Output, ProgramSpec, Tail, unsaved_files,
    with_archive, with_values,
};

use super::checkpoint::Saver;
use super::command::{Commands, has_value_argument, user_name, with_slot};
use super::ending::{self, Delivery, Kills, add_bytes, is_void};
use super::host::Order;
use super::scratch::{self, Scratch};
use super::site::Site;
use super::terms::Standing;
use super::watch::{self, Streams, Watch};
use super::{advice, as_here, losses, outputs, terminated};
use crate::error::{Failure, bounded};
use crate::message::{Report, Request};
use crate::meter::Spent;
use crate::process::child::{Broken, Message, next_request};
use crate::process::frame;

pub(crate) use super::host::CHECK;

/// First command-line argument of a sandbox process that runs a native program.
pub(crate) const RUN: &str = "run-native";
/// Time for which a chunk waits after such a signal, so that a node that ends can stop it.
const BEFORE_REPEAT: Duration = Duration::from_secs(2);

/// State of a sandbox process.
struct Runner {
    commands: Commands,
    confined: Confined,
    /// Logs of the running chunk.
    logs: Unsent,
    /// Paths of the running chunk's log files.
    log_files: Vec<String>,
    scratch: Scratch,
    /// Maximum memory of one chunk on this machine, in bytes.
    memory_bytes: u64,
    /// Program that serves many chunks, and the description of its command. It is suspended between
    /// them.
    server: Option<(Running, String)>,
    node: Arc<ToParent>,
    /// Lock that keeps [`scratch::sweep`] from the folder.
    _lock: File,
}

/// Runs chunks until the node closes the socket. Standard output is the file with the [`Order`].
pub(in crate::process) fn run(
    nice: u8,
    memory_bytes: u64,
    standing: Standing,
) -> Result<(), Broken> {
    confine::lower_priority(nice)?;
    let broken = |error: io::Error| Broken {
        unreadable: error.kind() == ErrorKind::NotFound,
        message: bounded(error),
    };
    let order = stdio::stdout_file().and_then(|file| Order::read(&file)).map_err(broken)?;
    let site = Site::new(order, standing).map_err(broken)?;
    if site.commands.native.as_here.is_some() {
        return as_here::run(site, memory_bytes).map_err(|error| Broken::from(error.to_string()));
    }
    let mut runner = Runner::start(site, memory_bytes).map_err(broken)?;
    let words = |error: io::Error| error.to_string();
    let mut requests = frame::Reader::new(FromParent::open().map_err(words)?, frame::FRAME_BYTES);
    frame::write(&*runner.node, &Message::Ready).map_err(words)?;
    // The job's number and description, and the number of the job whose data files are there.
    let mut jobs = std::collections::HashMap::new();
    let mut filled = None;
    while let Some(request) = next_request(&mut requests)? {
        match request {
            Request::Job { job, spec, .. } => {
                jobs.insert(job, spec);
                filled.take_if(|filled| *filled == job);
            }
            Request::ForgetJob { job } => drop(jobs.remove(&job)),
            Request::Run { job, chunks, .. } => {
                let spec = jobs.get(&job).ok_or("a job is unknown".to_owned())?;
                if filled.replace(job) != Some(job) {
                    runner.scratch.set_data(spec.data.files()).map_err(words)?;
                }
                chunks.iter().try_for_each(|chunk| runner.answer(spec, chunk)).map_err(words)?;
            }
            _ => {}
        }
    }
    Ok(())
}

impl Runner {
    /// Confines this process.
    fn start(site: Site, memory_bytes: u64) -> io::Result<Runner> {
        let Site { commands, rules, found, lock } = site;
        let support = commands.host.support;
        let confined = Confined::new(&rules, support).map_err(io::Error::other)?;
        let scratch = Scratch::new(rules.work, found)?;
        let node = Arc::new(to_parent()?);
        Ok(Runner {
            commands: Commands { user: user_name(&commands.host), ..commands },
            confined,
            logs: Unsent::default(),
            log_files: Vec::new(),
            scratch,
            memory_bytes,
            server: None,
            node,
            _lock: lock,
        })
    }

    /// Runs a chunk, and removes what it has left. Returns `None` if all processes of the worker have
    /// got SIGTERM meanwhile, as from Slurm: the program may then have ended early, with any status.
    fn attempt(
        &mut self,
        job: &ProgramSpec,
        chunk: &Chunk,
    ) -> io::Result<Option<Result<Output, Failure>>> {
        let file = chunk.file.as_deref().map(archive_path);
        ending::begin();
        let result = self.run(job, chunk, file.as_deref());
        if result.is_err() {
            system::end_descendants();
        }
        let (mut pieces, is_first) =
            self.logs.finish(result.is_ok() && job.program.step().is_none());
        let files = std::mem::take(&mut self.log_files);
        if result.is_err() {
            for (stream, path) in (FIRST_FILE..).zip(files) {
                pieces.0.extend(outputs::end_of(&self.scratch, &path, stream));
            }
        }
        if let Some(report) = Report::log(chunk.ticket, pieces, is_first) {
            frame::write(&*self.node, &Message::Reports(vec![report]))?;
        }
        // Another attempt here would lack the checkpoint that this one has saved.
        let is_void = is_void(result.as_ref().err()) && job.program.checkpoint().is_empty();
        self.server.take_if(|_| is_void);
        let mut is_clean = true;
        if self.server.is_none() {
            system::end_descendants();
            is_clean = scratch::empty(&self.commands.temporary).is_ok();
        }
        if self.commands.host.kept.is_none() && !(is_clean && self.scratch.restore().is_ok()) {
            // The keeper can remove more.
            frame::write(&*self.node, &Message::NeedsRestart)?;
            return Ok(Some(if is_void { Err(terminated()) } else { result }));
        }
        Ok((!is_void).then_some(result))
    }

    /// Runs a chunk, and reports its result.
    fn answer(&mut self, job: &ProgramSpec, chunk: &Chunk) -> io::Result<()> {
        let ticket = chunk.ticket;
        let at = Instant::now();
        let began = watch::cpu();
        let result = match self.attempt(job, chunk)? {
            Some(result) => result,
            None => {
                std::thread::sleep(BEFORE_REPEAT);
                self.attempt(job, chunk)?.unwrap_or_else(|| Err(terminated()))
            }
        };
        let cpu_micros = watch::cpu().saturating_sub(began).as_micros() as u64;
        let wall_micros = at.elapsed().as_micros() as u64;
        let result = result.map(|output| (output, None));
        let report = Report::last(ticket, result, Spent { cpu_micros, wall_micros });
        frame::write(&*self.node, &Message::Reports(vec![report]))
    }

    /// Runs a chunk whose input is the file `file`, if it has a name.
    fn run(
        &mut self,
        job: &ProgramSpec,
        chunk: &Chunk,
        file: Option<&str>,
    ) -> Result<Output, Failure> {
        // A program such as ffmpeg takes its standard input for keys that the user presses.
        let input = if has_value_argument(job) { &Input::from("") } else { &chunk.input };
        // A program would take a name that begins with a dash for an option.
        let has_dot = |file: &str| {
            file.starts_with('-') || chunk.file.as_ref().is_some_and(|name| name.starts_with("./"))
        };
        let name =
            file.map(|file| if has_dot(file) { format!("./{file}") } else { file.to_owned() });
        let job = with_slot(job, chunk.share.slot);
        let mut job = with_values(&job, Role::Map, &Chunk { file: name, ..chunk.clone() })?;
        let mut given = Given::of_chunk(&chunk.tree, &mut job)?;
        // The same file in the tree has its attributes.
        let file = file.filter(|file| given.iter().all(|other| other.path != *file));
        given.extend(file.map(|file| Given::file(file, chunk.input.clone())));
        let node = Arc::clone(&self.node);
        let to_node = Arc::clone(&self.node);
        let ticket = chunk.ticket;
        // The chunk's last report meets the same error.
        let say = move |report| drop(frame::write(&*node, &Message::Reports(vec![report])));
        let files = job.data.files().iter().map(|data| data.len);
        if chunk.inputs().map(Input::len).chain(files).any(|len| len > bounds::BLOB_BYTES) {
            // Copies can take longer than a process may be silent.
            say(Report::Started { ticket });
        }
        let start = chunk.step.as_ref().map_or("", |step| &step.folder);
        self.fill(&job, &given, start)?;
        job.program.logs().clone_into(&mut self.log_files);
        let folder = self.scratch.folder.join(start);
        let saver = Saver::begin(&job, chunk, &folder, &self.commands.temporary, &to_node)?;
        let began = watch::cpu();
        let kills = chunk.step.as_ref().map(|_| Kills::now());
        let serves = self.commands.native.serves();
        let command = self.commands.of(&job, &chunk.share);
        let mut command = command.ok_or_else(|| self.not_started(&ErrorKind::NotFound.into()))?;
        command.current_dir(if start.is_empty() {
            self.scratch.folder.clone()
        } else {
            self.scratch.folder.join(start)
        });
        let described = format!("{command:?}");
        let mut program = match self.server.take() {
            Some((server, same)) if same == described => {
                system::suspend_descendants(std::process::id(), false);
                server
            }
            _ => {
                system::end_descendants();
                let numbers =
                    [("ESSAIM_CHUNK", chunk.chunk), ("ESSAIM_SLOT", chunk.share.slot.into())];
                if !serves {
                    command.envs(numbers.iter().map(|(name, number)| (name, number.to_string())));
                }
                let devices: Vec<_> = self
                    .commands
                    .gpus(&chunk.share)
                    .iter()
                    .flat_map(|gpu| gpu.files.clone())
                    .collect();
                let own = command.get_program().to_string_lossy().into_owned();
                // The name of a detached step is only for people.
                let name = match job.program.step() {
                    _ if serves => &own,
                    Some(_) => &self.commands.native.command,
                    None => &job.name,
                };
                self.confined
                    .start(command, name, &devices)
                    .map_err(|error| self.not_started(&error))?
            }
        };
        let pass = say.clone();
        let drain = Box::new(move |at, bytes| pass(Report::Part { ticket, at, bytes }));
        let own = self.commands.temporary.parent().unwrap_or(&self.commands.temporary);
        let limits = job.limits;
        let memory_bytes = self.memory_bytes;
        let disk_bytes = self.commands.host.disk_bytes;
        let stdout = Collector::new(limits.output_bytes, Some(drain));
        let mut streams = Streams {
            stdout,
            stderr: Tail::default(),
            errors: chunk.step.as_ref().map(|_| Vec::new()),
        };
        let asked = job.limits.first_memory_bytes;
        let logs = &mut self.logs;
        let mut watch = Watch {
            limits,
            memory_bytes,
            threads: watch::THREADS,
            written_bytes: &|| scratch::size(own),
            is_stopped: &|| false,
            disk_bytes,
            serves,
            asked,
            ticket,
            say: &say,
            logs,
            saver,
        };
        let Some(status) = watch.follow(&mut program, Vec::new(), input, began, &mut streams)?
        else {
            system::suspend_descendants(std::process::id(), true);
            self.server = Some((program, described));
            return Ok(with_archive(streams.stdout, Vec::new(), None, |_, _, _| Ok(()), &[])?);
        };
        let unfinished = system::files_being_written();
        system::end_descendants();
        // A program can also choose this status.
        let is_full = || status.code().is_none() || scratch::size(own) >= disk_bytes;
        if shell_status(status) == Some(watch::TOO_LONG) && is_full() {
            return Err(watch::no_room(disk_bytes, streams.stderr.text()));
        }
        let heavy_bytes = if chunk.step.is_some() { NEAR_BYTES } else { bounds::HEAVY_BYTES };
        let delivery = &Delivery { node: &self.node, ticket, heavy_bytes };
        let is_written = |path: &String| self.scratch.folder.join(archive_path(path)).exists();
        if !serves
            && let Some((step, kills)) = chunk.step.as_ref().zip(kills)
            && let Some(code) =
                ending::of_step(&job, &self.commands.host, status, kills, &mut streams)?
        {
            // The author's side reports a missing output, after all that the step has printed.
            let job = job.to_mut();
            job.out_files.retain(is_written);
            job.keeps_rest |= step.returns_rest;
            return self.output(job, delivery, streams, Some(code), &unfinished);
        } else if serves || !status.code().is_some_and(|code| job.ok.contains(code)) {
            if job.keeps_rest && chunk.step.is_none() {
                job.to_mut().out_files.retain(is_written);
                // Its logs travel by themselves.
                let has_files = |(files, _): (outputs::Files, _)| {
                    files
                        .keys()
                        .any(|path| job.program.logs().iter().all(|log| archive_path(log) != *path))
                };
                if outputs::find(&self.scratch, &job).is_ok_and(has_files) {
                    let output =
                        |streams, to: &Delivery<'_>| self.output(&job, to, streams, None, &[]);
                    delivery.remains(&mut streams, &self.commands.temporary, output);
                }
            }
            return Err(ending::failure(&job, &self.commands.host, status, streams.stderr.text()));
        } else if let Some(hint) =
            advice::of_refusal(&streams.stderr.text(), &job, &self.commands.host.allowance)
        {
            streams.remark(&hint);
        }
        self.output(&job, delivery, streams, None, &unfinished)
    }

    /// Prepares the working folder for a chunk that begins in its folder `start`.
    fn fill(&mut self, job: &ProgramSpec, given: &[Given], start: &str) -> Result<(), Failure> {
        let folder = |path: &String| archive_path(path.rsplit_once('/').unwrap_or_default().0);
        let folders: Vec<String> = job
            .out_files
            .iter()
            .map(folder)
            .chain([start.to_owned()])
            .filter(|folder| !folder.is_empty())
            .collect();
        let folders: Vec<&str> = folders.iter().map(String::as_str).collect();
        let mut paths =
            folders.iter().copied().chain(given.iter().map(|entry| entry.path.as_str()));
        if let Some(path) = paths.find(|path| manifest::check_names([*path].into_iter()).is_err()) {
            let message = bounded(format!("`{path}` is no path in the chunk's own folder"));
            return Err(Failure::Arguments { message });
        }
        self.scratch.fill(given, &folders).map_err(|error| Failure::of_disk(&error))
    }

    fn not_started(&self, error: &io::Error) -> Failure {
        ending::not_started(&self.commands.native.command, error)
    }

    /// Joins what a program has printed, its output files, and the end of its standard error.
    /// `unfinished` are the files that were open for writing when its last processes were killed. A
    /// step has an exit `status`.
    fn output(
        &self,
        job: &ProgramSpec,
        delivery: &Delivery<'_>,
        mut streams: Streams,
        status: Option<u8>,
        unfinished: &[PathBuf],
    ) -> Result<Output, Failure> {
        let (files, attributes) = outputs::find(&self.scratch, job).map_err(|message| {
            Failure::OutFile { message: bounded(message), stderr: streams.stderr.text() }
        })?;
        if let Some(path) = outputs::unfinished(&self.scratch, &files, unfinished) {
            return Err(ending::unfinished(path, streams.stderr.text()));
        }
        let scratch = &self.scratch;
        let has_result = !streams.stdout.is_empty() || !files.is_empty();
        if job.keeps_rest
            && !has_result
            && status.unwrap_or(0) == 0
            && let Some(name) = losses::visible_file(&self.commands.temporary)
        {
            return Err(Failure::Native {
                message: bounded(unsaved_files(&format!("`{name}`, in ~ or /tmp"))),
                hint: "let it write into its working folder, or add --discard".to_owned(),
                code: None,
                stderr: streams.stderr.text(),
            });
        }
        let losses = match (status, &attributes) {
            (Some(0), Some(saved)) => losses::of_step(scratch, saved),
            (Some(_), _) => Vec::new(),
            (None, saved) => {
                let of_links =
                    saved.as_ref().and_then(|saved| losses::of_links(scratch, job, saved));
                losses::of_chunk(scratch, job).into_iter().chain(of_links).collect()
            }
        };
        losses.iter().for_each(|loss| streams.remark(loss));
        let entries = attributes.iter().flat_map(|tree| &tree.entries);
        let folders = entries.filter(|entry| entry.kind == Kind::Folder);
        let paths =
            files.keys().map(String::as_str).chain(folders.map(|entry| entry.path.as_str()));
        let modes = outputs::modes(scratch, paths).map(|modes| (MODES, modes));
        let ending = status.map(|status| (ENDING, streams.ending(status)));
        let in_memory: Vec<(&str, Vec<u8>)> = modes.into_iter().chain(ending).collect();
        let Streams { stdout, stderr, .. } = streams;
        let add = |output: &mut Collector, path: &str, len| {
            if let Some((_, bytes)) = in_memory.iter().find(|(name, _)| *name == path) {
                return add_bytes(output, bytes);
            }
            delivery.add(output, &self.scratch.folder.join(path), 0..len).map_err(|error| {
                let message = format!("the file `{path}` cannot be read: {error}");
                ChunkError::OutFile { message, stderr: stderr.text() }
            })
        };
        let others = in_memory.iter().map(|(name, bytes)| ((*name).to_owned(), bytes.len() as u64));
        let files = files.into_iter().chain(others).collect();
        Ok(with_archive(stdout, files, attributes, add, stderr.bytes())?)
    }
}
