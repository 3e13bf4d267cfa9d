//! Sandbox process for one native program. It speaks with the node as one for WebAssembly does,
//! and gets one chunk at a time. It is confined like the programs that it starts, so they gain
//! nothing by misleading it.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::Arc;
use std::time::{Duration, Instant};

use essaim_jobs::logs::{FIRST_FILE, Unsent};
use essaim_jobs::native::Origin;
use essaim_jobs::output::archive_path;
use essaim_jobs::step::{ENDING, NEAR_BYTES};
use essaim_jobs::{Role, bounds, manifest};
use essaim_os::channel::{FromParent, ToParent, to_parent};
use essaim_os::file::{AtOffset, try_lock};
use essaim_os::native::{self as system, Confined, Rules, Running, send_file};
use essaim_os::process::{describe_end, shell_status};
use essaim_os::{confine, private, stdio};
use essaim_wasi::{
    Chunk, ChunkError, Collector, Given, Input, Output, ProgramSpec, Tail, with_archive,
    with_values,
};

use super::command::{Commands, user_name, with_slot};
use super::host::Order;
use super::scratch::{self, Scratch};
use super::watch::{self, Streams, THREADS, Watch};
use super::{advice, gpus, layers, losses, outputs};
use crate::error::{Failure, bounded};
use crate::message::{Report, Request};
use crate::meter::Spent;
use crate::process::child::{Broken, Folders, Message, next_request};
use crate::process::frame;

pub(crate) use super::host::CHECK;

/// First command-line argument of a sandbox process that runs a native program.
pub(crate) const RUN: &str = "run-native";
/// Time in which SIGTERM reaches this process, if it has ended a program and is meant for all.
const SIGNALS: Duration = Duration::from_millis(200);
/// Time for which a chunk waits after such a signal, so that a node that ends can stop it.
const BEFORE_REPEAT: Duration = Duration::from_secs(2);
/// Exit statuses by which a shell reports a program that it cannot start, and one ended by SIGTERM.
const NOT_STARTED: i32 = 126;
const TERMINATED: i32 = 143;
/// Exit statuses for SIGKILL and SIGTERM. With these, a step counts as failed, and may run elsewhere.
const BY_THE_SYSTEM: [i32; 2] = [137, TERMINATED];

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
pub(in crate::process) fn run(nice: u8, memory_bytes: u64) -> Result<(), Broken> {
    confine::lower_priority(nice)?;
    let mut runner = Runner::start(memory_bytes).map_err(|error| Broken {
        unreadable: error.kind() == ErrorKind::NotFound,
        message: bounded(error),
    })?;
    let words = |error: io::Error| error.to_string();
    let mut requests = frame::Reader::new(FromParent::open().map_err(words)?, frame::FRAME_BYTES);
    let folders = Folders::of(&runner.commands).map_err(words)?;
    frame::write(&*runner.node, &folders.map_or(Message::Ready, Message::Serving))
        .map_err(words)?;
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
    /// Creates the folders, and confines a child of this process. Only the child returns.
    fn start(memory_bytes: u64) -> io::Result<Runner> {
        let Order { native, executable, layers, software, common, host } =
            Order::read(&stdio::stdout_file()?)?;
        let support = host.support;
        system::open_scratch(&host.scratch)?;
        let folder = private::temporary_folder(&host.scratch, scratch::PROCESS_FOLDER)?;
        let lock = File::open(folder.path())?;
        try_lock(&lock)?;
        let [tree, work, temporary] =
            ["program", "own/work", "own/tmp"].map(|name| folder.path().join(name));
        system::share_new_files();
        [&tree, &work, &temporary].into_iter().try_for_each(fs::create_dir_all)?;
        layers::link(&layers, &tree)?;
        if native.origin == Origin::Job {
            scratch::write_file(&tree.join(&native.command), &[executable.into()], true, 0)?;
        }
        let (beneath, found) = common.map(|common| (common.folder, common.sources)).unzip();
        let rules = Rules {
            folder: folder.keep(),
            work: host.kept.clone().unwrap_or(work),
            beneath,
            temporary,
            software: software.clone(),
            has_own_root: native.origin == Origin::Environment
                && host.is_plain
                && software.is_none(),
            devices: host.gpus.iter().flat_map(|gpu| gpu.files.clone()).collect(),
            has_gpu: !host.gpus.is_empty()
                || host.allowance.write.iter().any(|path| gpus::is_device(path)),
            read: host.allowance.read.clone(),
            write: host.allowance.write.clone(),
            hidden: host.secrets.clone(),
            has_network: host.allowance.has_network,
            is_confined: !host.allowance.is_unconfined,
            file_bytes: host.disk_bytes,
            // The watch ends a chunk earlier, with a better message.
            threads: 4 * THREADS,
        };
        system::keep(&rules.folder, support)?;
        let confined = Confined::new(&rules, support).map_err(io::Error::other)?;
        let scratch = Scratch::new(rules.work, found)?;
        let temporary = rules.temporary;
        let node = Arc::new(to_parent()?);
        Ok(Runner {
            commands: Commands { user: user_name(&host), native, host, tree, software, temporary },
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
        system::was_terminated(Duration::ZERO);
        let result = self.run(job, chunk, file.as_deref());
        if result.is_err() {
            system::end_descendants();
        }
        let (mut pieces, is_first) = self.logs.finish(result.is_ok());
        let files = std::mem::take(&mut self.log_files);
        if result.is_err() {
            for (stream, path) in (FIRST_FILE..).zip(files) {
                pieces.0.extend(outputs::end_of(&self.scratch, &path, stream));
            }
        }
        if let Some(report) = Report::log(chunk.ticket, pieces, is_first) {
            frame::write(&*self.node, &Message::Reports(vec![report]))?;
        }
        let status = result.as_ref().err().and_then(|failure| failure.note().exit_status());
        let is_void = system::was_terminated(if status == Some(TERMINATED) {
            SIGNALS
        } else {
            Duration::ZERO
        });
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
        self.log_files.clone_from(&job.extras.logs);
        let began = watch::cpu();
        let serves = self.commands.native.origin == Origin::Environment;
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
                let name = if serves { &own } else { &job.name };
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
        let asked = job.first_memory;
        let logs = &mut self.logs;
        let mut watch = Watch {
            limits,
            memory_bytes,
            folder: own,
            disk_bytes,
            serves,
            asked,
            ticket,
            say: &say,
            logs,
        };
        let Some(status) = watch.follow(&mut program, input, began, &mut streams)? else {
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
        let code = shell_status(status).filter(|code| !BY_THE_SYSTEM.contains(code));
        if let Some((step, code)) = chunk.step.as_ref().zip(code)
            && !serves
        {
            let errors = streams.stderr.text();
            let host = &self.commands.host;
            let hint = match code {
                0 => advice::of_refusal(&errors, &host.allowance),
                _ => advice::of_failure(&errors, &host.allowance, host.support),
            };
            let death =
                status.code().is_none().then(|| format!("the program {}", describe_end(status)));
            death.iter().chain(&hint).for_each(|remark| streams.remark(remark));
            // The author's side reports a missing output, after all that the step has printed.
            let is_wanted = |path: &String| code == 0 || step.logs.contains(path);
            job.to_mut()
                .out_files
                .retain(|path| is_wanted(path) && self.scratch.folder.join(path).exists());
            if step.returns_rest && code == 0 {
                job.to_mut().out_files.extend(outputs::rest(&self.scratch, start, &unfinished));
            }
            return self.output(&job, ticket, streams, Some(code as u8), &unfinished);
        } else if serves || !status.code().is_some_and(|code| job.ok.contains(code)) {
            return Err(self.failure(status, streams.stderr.text()));
        } else if let Some(hint) =
            advice::of_refusal(&streams.stderr.text(), &self.commands.host.allowance)
        {
            streams.remark(&hint);
        }
        self.output(&job, ticket, streams, None, &unfinished)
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

    /// Returns the failure of a program that cannot be started. Another machine may start it.
    fn not_started(&self, error: &io::Error) -> Failure {
        let hint = match error.kind() {
            ErrorKind::PermissionDenied => {
                "it must be executable, for the user `nobody` if essaim runs as root; if the disk \
                 of its folder is mounted with `noexec`, name another folder there with --scratch"
            }
            _ => "check that this machine has the program's interpreter and libraries",
        };
        let message =
            bounded(format!("`{}` cannot be started: {error}", self.commands.native.command));
        Failure::Native {
            message,
            hint: hint.to_owned(),
            code: Some(NOT_STARTED),
            stderr: String::new(),
        }
    }

    /// Returns the failure of a program that has ended with a status that is no success.
    fn failure(&self, status: ExitStatus, stderr: String) -> Failure {
        let code = status.code();
        let hint =
            advice::of_failure(&stderr, &self.commands.host.allowance, self.commands.host.support);
        let message = match (code, &hint) {
            (Some(code), None) => return Failure::Exit { code, unread: false, stderr },
            (Some(code), Some(_)) => format!("the program ended with exit status {code}"),
            (None, _) => format!("the program {}", describe_end(status)),
        };
        let hint = bounded(hint.unwrap_or_default());
        let code = shell_status(status);
        Failure::Native { message, hint, code, stderr }
    }

    /// Joins what a program has printed, its output files, and the end of its standard error.
    /// `unfinished` are the files that were open for writing when its last processes were killed. A
    /// step has an exit `status`.
    fn output(
        &self,
        job: &ProgramSpec,
        ticket: u64,
        mut streams: Streams,
        status: Option<u8>,
        unfinished: &[PathBuf],
    ) -> Result<Output, Failure> {
        let (files, attributes) = outputs::find(&self.scratch, job).map_err(|message| {
            Failure::OutFile { message: bounded(message), stderr: streams.stderr.text() }
        })?;
        if let Some(path) = outputs::unfinished(&self.scratch, &files, unfinished) {
            return Err(Failure::Native {
                message: bounded(format!(
                    "a process in the background was killed while it wrote `{path}`"
                )),
                hint: "let the program wait for its processes, as `wait` does in a script"
                    .to_owned(),
                code: None,
                stderr: streams.stderr.text(),
            });
        }
        let scratch = &self.scratch;
        let is_empty = streams.stdout.is_empty() && files.is_empty();
        let lost = outputs::unsaved(scratch, &files);
        let lost_files = is_empty && lost.is_some();
        let losses = match (status, &attributes) {
            (Some(0), Some(saved)) => losses::of_step(scratch, saved, lost),
            (Some(_), _) => Vec::new(),
            (None, saved) => {
                let temporary = is_empty.then_some(self.commands.temporary.as_path());
                let mut all = losses::of_chunk(scratch, job, lost, temporary);
                all.extend(saved.as_ref().and_then(|saved| losses::of_links(scratch, job, saved)));
                all
            }
        };
        losses
            .into_iter()
            .chain(losses::of_modes(scratch, &files, status == Some(0)))
            .for_each(|loss| streams.remark(&loss));
        let ending = status.map(|status| streams.ending(status));
        let Streams { stdout, stderr, .. } = streams;
        let add = |output: &mut Collector, path: &str, len| {
            if let Some(ending) = ending.as_ref()
                && path == ENDING
            {
                return output.copy(len, |into, at| {
                    into.copy_from_slice(&ending[at as usize..][..into.len()]);
                    Ok(())
                });
            }
            let add = |file: File| {
                // The node copies a heavy file itself. Some disks then share its bytes.
                if len < if status.is_some() { NEAR_BYTES } else { bounds::HEAVY_BYTES } {
                    return output.copy(len, |into, at| file.read_exact_at(into, at));
                }
                let report =
                    Report::File { ticket, at: output.skip(len), len, file: Default::default() };
                send_file(&self.node, &frame::frame(&Message::Reports(vec![report]))?, &file)
            };
            File::open(self.scratch.folder.join(path)).and_then(add).map_err(|error| {
                let message = format!("the file `{path}` cannot be read: {error}");
                ChunkError::OutFile { message, stderr: stderr.text() }
            })
        };
        let files = files
            .into_iter()
            .chain(ending.as_ref().map(|ending| (ENDING.to_owned(), ending.len() as u64)));
        let output = with_archive(stdout, files.collect(), attributes, add, stderr.bytes())?;
        Ok(Output { lost_files, ..output })
    }
}

fn terminated() -> Failure {
    Failure::Internal { message: "its processes have got SIGTERM".to_owned() }
}

/// True if an argument of a job is a placeholder for a whole value, such as `{}` or `{2}`.
fn has_value_argument(job: &ProgramSpec) -> bool {
    let inside = job.argv.iter().filter_map(|word| word.strip_prefix('{')?.strip_suffix('}'));
    job.values > 0 && { inside }.any(|number| number.bytes().all(|byte| byte.is_ascii_digit()))
}
