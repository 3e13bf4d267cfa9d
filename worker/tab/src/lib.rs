//! Host of a program in a browser: `essaim-wasi`, compiled to WebAssembly. Each Web Worker has one
//! instance for one job, which runs one chunk at a time.
//!
//! The program is another module with its own memory. JavaScript connects its imports to the exports
//! of this library, and copies bytes between the two memories (`host`). A chunk that fails here
//! runs again at the node, so failures need no details.

#![allow(unsafe_code, reason = "JavaScript finds the exports by their names")]

mod host;

use std::cell::RefCell;
use std::sync::Arc;

use bytes::Bytes;
use essaim_jobs::{Role, decode};
use essaim_wasi::{
    Breach, Chunk, ChunkSpec, Collector, DataFile, Given, Guest, Handle, Memory, Output,
    ProgramSpec, Progress, Sink, Stdio, calls, with_values,
};

use self::host::{Data, ProgramMemory};

/// Result of a function of WASI after which the program must not go on.
const ENDED: i32 = -1;
/// Part of the memory limit that only the node lets a chunk use, in bytes. There, the memory for
/// exceptions counts, too, so the limit comes a little sooner.
const EXCEPTION_BYTES: u64 = 4 << 20;
/// Number of bytes of a memory image that are copied at once.
const PIECE_BYTES: u32 = 1 << 20;

/// Chunk whose program is running.
struct Running {
    /// Job with the values of the chunk in its arguments.
    job: ProgramSpec,
    role: Role,
    guest: Guest,
    memory: ProgramMemory,
    /// Reason why the program has ended. It may catch the exception that ends it, and call again.
    end: Option<Breach>,
}

thread_local! {
    static JOB: RefCell<Option<(ProgramSpec, Role)>> = const { RefCell::new(None) };
    static RUNNING: RefCell<Option<Running>> = const { RefCell::new(None) };
}

impl Running {
    /// Counts the memory that the program has gained since its last call. Files change only in
    /// calls, so the limit decides as it would have at the moment of the growth.
    fn measure(&mut self) -> Result<(), Breach> {
        let before = self.memory.measure();
        let is_granted = self.guest.memory.grow(before, self.memory.len, None)?;
        is_granted.then_some(()).ok_or(Breach::HostMemory)
    }

    fn load_image(&mut self) -> Result<(), Breach> {
        let Some(image) = self.job.data.image().cloned() else { return Ok(()) };
        let len = u32::try_from(image.len).map_err(|_| Breach::HostMemory)?;
        host::grow_memory(len);
        self.measure()?;
        for at in (0..len).step_by(PIECE_BYTES as usize) {
            let read = |into: &mut [u8]| image.file.read_at(into, at.into()).map_err(Breach::Input);
            let _ = self.memory.fill(at, PIECE_BYTES.min(len - at), |into| read(into).map(Ok))?;
        }
        Ok(())
    }

    /// Returns the output of a program that has ended, unless the node might find another one.
    fn output(mut self) -> Option<Bytes> {
        match self.end {
            None => self.measure().ok()?,
            Some(Breach::Exit(status)) if self.job.ok.contains(status) => {}
            Some(_) => return None,
        }
        let printed = self.guest.stdio.finish().ok()?;
        Some(Output::of(&mut self.guest, &self.job, self.role, printed).ok()?.bytes)
    }
}

/// Calls a function of WASI for the running program, and returns its error number or [`ENDED`].
fn call(function: impl FnOnce(&mut Running) -> calls::Answer) -> i32 {
    RUNNING.with_borrow_mut(|running| {
        let Some(running) = running.as_mut().filter(|running| running.end.is_none()) else {
            return ENDED;
        };
        let answer = running.measure().and_then(|()| function(running));
        answer.map(calls::number_of).unwrap_or_else(|breach| {
            running.end = Some(breach);
            ENDED
        })
    })
}

/// Exports the functions of WASI with a prefix, because the C library has functions of these names.
macro_rules! offer {
    (
        with_memory { $($name:ident($($argument:ident: $type:ty),*);)* }
        without_memory { $($plain:ident($($parameter:ident: $kind:ty),*);)* }
    ) => {
        $(#[unsafe(export_name = concat!("wasi_", stringify!($name)))]
        extern "C" fn $name($($argument: $type),*) -> i32 {
            call(|running| calls::$name(&mut running.memory, &mut running.guest, $($argument),*))
        })*
        $(#[unsafe(export_name = concat!("wasi_", stringify!($plain)))]
        extern "C" fn $plain($($parameter: $kind),*) -> i32 {
            call(|running| calls::$plain(&mut running.guest, $($parameter),*))
        })*
    };
}
essaim_wasi::functions!(offer);

#[unsafe(no_mangle)]
extern "C" fn wasi_proc_exit(status: i32) -> i32 {
    call(|_| Err(Breach::Exit(status)))
}

/// Reads the description of the job, which is the message of `len` bytes. Returns false on failure.
#[unsafe(no_mangle)]
extern "C" fn open_job(len: u32) -> bool {
    let open = || {
        let (job, role): (ProgramSpec, Role) = decode(&host::message(len), len as usize).ok()?;
        let with_content = |(number, file): (u32, &DataFile)| {
            let content = Data { number, len: file.len };
            DataFile { file: Handle::new(Arc::new(content)), ..file.clone() }
        };
        let files: Vec<DataFile> = (0..).zip(job.data.files()).map(with_content).collect();
        let job = ProgramSpec { data: files.into(), ..job };
        job.data.load(job.limits.memory_bytes).ok()?;
        Some((job, role))
    };
    JOB.with_borrow_mut(|job| {
        *job = open();
        job.is_some()
    })
}

/// Prepares the run of a chunk. The message of `len` bytes is the chunk's number and the name of its
/// input file, followed by its input. Returns false on failure.
#[unsafe(no_mangle)]
extern "C" fn begin_chunk(len: u32, head_len: u32) -> bool {
    let begin = |job: &ProgramSpec, role| {
        let mut input = Bytes::from(host::message(len));
        let head = input.split_to(head_len.min(len) as usize);
        let (chunk, file): (u32, Option<String>) = decode(&head, head.len()).ok()?;
        let whole = Chunk { file, ..Chunk::new(0, chunk, input) };
        let job = with_values(job, role, &whole).ok()?.into_owned();
        let sink = Sink::Output(Collector::new(job.limits.output_bytes, None));
        let stdio = Stdio::new(whole.input.clone().into(), sink);
        let spec = ChunkSpec { role, chunk };
        let most = job.limits.memory_bytes - EXCEPTION_BYTES.min(job.limits.memory_bytes / 16);
        let mut guest = Guest::new(&job, spec, stdio, most, Progress::default());
        if let Some(name) = &whole.file {
            guest.add_input(Given::file(name, whole.input)).ok()?;
        }
        Some(Running { job, role, guest, memory: ProgramMemory::default(), end: None })
    };
    let running = JOB.with_borrow(|job| job.as_ref().and_then(|(job, role)| begin(job, *role)));
    let has_begun = running.is_some();
    RUNNING.set(running);
    has_begun
}

/// Copies the job's memory image to a new instance of a program that asks for it. Returns 0 or
/// [`ENDED`].
#[unsafe(no_mangle)]
extern "C" fn load_image() -> i32 {
    call(|running| running.load_image().map(Ok))
}

/// Passes the output of the ended program to JavaScript. Returns false if the chunk has failed.
#[unsafe(no_mangle)]
extern "C" fn end_chunk() -> bool {
    RUNNING.take().and_then(Running::output).inspect(|output| host::deliver(output)).is_some()
}
