//! Sandbox process that runs the chunks of one program or compiles one program. The process can do
//! nothing else.

use std::fmt::Display;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::sync::{Arc, Mutex, PoisonError};

use essaim_jobs::Roles;
use essaim_jobs::frame;
use essaim_os::channel::{FromParent, to_parent};
use essaim_os::confine::{self, Purpose};
use essaim_os::file::AtOffset;
use essaim_os::process::{Resource, limit};
use essaim_os::stdio::{stderr_file, stdout_file};
use essaim_wasi::{Chunk, Data, DataFile, Disk, Handle, Input, PART_BYTES};
use serde::{Deserialize, Serialize};

use crate::engine::{EngineConfig, Interrupt, Mode, Unstarted};
use crate::error::{ProgramError, bounded};
use crate::message::{ProgramId, Report, Request};
use crate::meter::Meter;
use crate::module::PROGRAM_BYTES;
use crate::pool::Pool;
use crate::program::Program;

/// First command-line argument of a sandbox process, which selects its purpose. The process runs
/// chunks or compiles a program, unless it only checks its own protection.
pub(super) const RUN: &str = "run";
pub(super) const COMPILE: &str = "compile";
/// Returns the identifier used by each sandbox process for its only program.
pub(super) fn only_program() -> ProgramId {
    ProgramId::plain([0; 32])
}
/// Maximum number of reports in one message from a sandbox process.
const FRAME_REPORTS: usize = 512;

/// Reason why a sandbox process cannot run chunks.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Broken {
    /// True if the compiled program is unusable, and must be compiled again.
    pub(super) unreadable: bool,
    /// Reason why the sandbox process cannot run chunks.
    pub(super) message: String,
}

impl From<String> for Broken {
    fn from(message: String) -> Broken {
        Broken { unreadable: false, message: bounded(message) }
    }
}

/// Message from a sandbox process to the node.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Message {
    /// The sandbox process has dropped its privileges and is ready to run chunks.
    Ready,
    /// The sandbox process cannot run chunks.
    Broken(Broken),
    /// Reports about the chunks run by the sandbox process.
    Reports(Vec<Report>),
    /// The sandbox process keeps much memory that a chunk has used, and should end. Precedes the
    /// reports about this chunk.
    NeedsRestart,
    /// The chunks of the sandbox process have views. The connection for their calls comes along.
    Viewing,
}

/// Returns the engine configuration of a sandbox process. It is the same for compiling and for
/// running.
fn config_of(mode: Mode) -> EngineConfig {
    EngineConfig { threads: 1, interrupt: Interrupt::Process, mode, ..EngineConfig::default() }
}

/// Runs chunks until the node closes the socket. Standard error is a file for up to
/// `file_bytes` bytes of the programs' files.
pub(super) fn run(mode: Mode, nice: u8, memory_bytes: u64, file_bytes: u64) -> Result<(), Broken> {
    let words = |error: &dyn Display| error.to_string();
    let engine = Unstarted::new(EngineConfig { memory_bytes, ..config_of(mode) })
        .map_err(|error| words(&error))?;
    let file = stdout_file().map_err(|error| words(&error))?;
    let module = load(&engine.wasmtime, file).map_err(|error| Broken {
        unreadable: true,
        message: bounded(format!("the compiled program cannot be used: {error:#}")),
    })?;
    module.initialize_copy_on_write_image().map_err(|error| words(&error))?;
    let scratch = Arc::new(stderr_file().map_err(|error| words(&error))?);
    // A write beyond a lower limit of the system would end the process.
    let file_bytes = file_bytes.min(limit(Resource::FileLength).unwrap_or(u64::MAX));
    let disk: Disk = Arc::new(move || Ok((scratch.clone(), file_bytes)));
    let purpose = Purpose::Run { memory_bytes, file_bytes };
    confine::lower_priority(nice)?;
    confine::give_up_rights(purpose)?;
    let engine = engine.start().map_err(|error| words(&error))?;
    let program =
        Program::link(&engine, &module, Roles::default()).map_err(|error| words(&error))?;
    let requests = FromParent::open().map_err(|error| words(&error))?;
    let mut requests = frame::Reader::new(requests, frame::FRAME_BYTES);
    let node = to_parent().map_err(|error| words(&error))?;
    let node = Arc::new(Mutex::new(node));
    let say = move |word: &Message| {
        let node = node.lock().unwrap_or_else(PoisonError::into_inner);
        frame::write(&*node, word)
    };
    let pool = {
        let say = say.clone();
        let running = engine.clone();
        let report = move |reports: Vec<Report>| {
            let restart = running.needs_restart().then_some(Message::NeedsRestart);
            let reports = framed(reports).into_iter().map(Message::Reports);
            for message in restart.into_iter().chain(reports) {
                // Without a node there is no work.
                if say(&message).is_err() {
                    std::process::exit(1);
                }
            }
        };
        Pool::of_one(engine, only_program(), &program, disk, report)
            .map_err(|error| words(&error))?
    };
    // The first reading of a clock looks up the location of the clock.
    Meter::start();
    confine::forbid_calls(purpose)?;
    say(&Message::Ready).map_err(|error| words(&error))?;
    while let Some(request) = next_request(&mut requests)? {
        pool.submit(request);
    }
    Ok(())
}

/// Returns the node's next request, with its open files. Returns `None` if the node is gone.
pub(super) fn next_request(
    from: &mut frame::Reader<FromParent>,
) -> Result<Option<Request>, String> {
    let mut request = match from.receive::<Request>() {
        Err(error) if error.kind() == ErrorKind::UnexpectedEof => return Ok(None),
        request => request.map_err(|error| error.to_string())?,
    };
    match &mut request {
        Request::Job { spec, .. } => spec.data = with_files(spec.data.files(), from.get_mut())?,
        Request::Run { chunks, .. } => with_inputs(chunks, from.get_mut())?,
        _ => {}
    }
    Ok(Some(request))
}

/// Loads a compiled program from its file in the cache. All processes that run a program share the
/// memory of the file. If the file is on a disk without executable files (mount option `noexec`),
/// each process gets a copy.
#[allow(unsafe_code, reason = "compiled code is read back; it is never taken from a peer")]
pub(super) fn load(engine: &wasmtime::Engine, file: File) -> wasmtime::Result<wasmtime::Module> {
    let shared = file.try_clone()?;
    // SAFETY: a process of this user compiled the file and has completed it, and only this user can
    // write it. wasmtime checks its own version and configuration, and the processor.
    unsafe {
        wasmtime::Module::deserialize_open_file(engine, shared).or_else(|_| {
            let mut copy = vec![0; usize::try_from(file.metadata()?.len())?];
            // Several processes share the position in the file.
            file.read_exact_at(&mut copy, 0)?;
            wasmtime::Module::deserialize(engine, copy)
        })
    }
}

/// Attaches an open file to each chunk that reads its input from a file. The files came with the
/// request.
fn with_inputs(chunks: &mut [Chunk], from: &mut FromParent) -> Result<(), String> {
    for input in chunks.iter_mut().flat_map(essaim_wasi::Chunk::inputs_mut) {
        if let Input::File(stretch) = input {
            stretch.file = Handle::new(Arc::new(from.file().ok_or("a file did not come along")?));
        }
    }
    Ok(())
}

/// Attaches an open file to each data file of a job. The files came with the request.
fn with_files(data: &[DataFile], from: &mut FromParent) -> Result<Data, String> {
    let with_file = |data: &DataFile| {
        let file = from.file().ok_or("a file did not come along")?;
        Ok(DataFile { file: Handle::new(Arc::new(file)), ..data.clone() })
    };
    data.iter().map(with_file).collect::<Result<Vec<_>, _>>().map(Data::from)
}

/// Splits reports into messages of at most [`frame::REPORTS_BYTES`].
fn framed(reports: Vec<Report>) -> Vec<Vec<Report>> {
    let mut frames = Vec::<Vec<Report>>::new();
    let mut bytes = 0;
    for report in reports {
        let output = match &report {
            Report::Part { bytes, .. } | Report::Finished { output: bytes, .. } => bytes.len(),
            Report::Log { pieces, .. } => pieces.0.iter().map(|piece| piece.bytes.len()).sum(),
            _ => 0,
        };
        bytes += output;
        // A failure has several KiB of text.
        match frames.last_mut().filter(|last| last.len() < FRAME_REPORTS && bytes <= PART_BYTES) {
            Some(last) => last.push(report),
            None => {
                frames.push(vec![report]);
                bytes = output;
            }
        }
    }
    frames
}

/// Compiles the program from standard input, and writes the result to standard output.
pub(super) fn compile(
    mode: Mode,
    nice: u8,
    threads: usize,
    seconds: u64,
    memory_bytes: u64,
) -> Result<(), ProgramError> {
    let purpose = Purpose::Compile { seconds, memory_bytes };
    let mut to = stdout_file().map_err(cannot_compile)?;
    let engine = Unstarted::new(config_of(mode)).map_err(cannot_compile)?;
    confine::lower_priority(nice).map_err(cannot_compile)?;
    confine::give_up_rights(purpose).map_err(cannot_compile)?;
    let engine = engine.start().map_err(cannot_compile)?;
    let threads = rayon::ThreadPoolBuilder::new()
        .num_threads(threads.max(1))
        .build()
        .map_err(cannot_compile)?;
    confine::forbid_calls(purpose).map_err(cannot_compile)?;
    let mut bytes = Vec::new();
    io::stdin().take(PROGRAM_BYTES + 1).read_to_end(&mut bytes).map_err(cannot_compile)?;
    let compiled = threads.install(|| engine.load(&bytes))?.serialize()?;
    to.write_all(&compiled)
        .map_err(|error| cannot_compile(format!("the result cannot be written: {error}")))
}

/// Returns the error for a program that this machine cannot compile. The program may be valid.
pub(super) fn cannot_compile(reason: impl Display) -> ProgramError {
    ProgramError::Host { message: bounded(format!("cannot compile here: {reason}")) }
}
