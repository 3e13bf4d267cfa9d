//! Compiled WebAssembly program, and functions that run it. A run is a new sandbox, a call of one
//! function, and the classification of the result.

use std::borrow::Cow;
use std::io::{ErrorKind, Write};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::{fmt, iter};

use bytes::Bytes;
use essaim_jobs::{Role, Roles};
use essaim_wasi::{
    Breach, Chunk, ChunkSpec, Collector, Disk, Drain, Given, Guest, Input, Output, ProgramSpec,
    Progress, Sink, Stdin, Stdio, StopFlag,
};
use wasmtime::{
    Extern, ExternType, Instance, InstancePre, Module, ModuleExport, Store, Trap, UpdateDeadline,
    WasmBacktrace,
};

use crate::engine::{Engine, Interrupt};
use crate::error::{Failure, ProgramError, bounded};
use crate::image::{self, with_image};
use crate::inspect;
use crate::limits::{Hosted, OnTurn, Watch, is_of_the_system};
use crate::meter::{Meter, thread_cpu};
use crate::module::{INITIALIZE, START, compile_error, declared, is_entry, link_error, to_binary};
use crate::stack::on_large_stack;

/// Minimum input length for the use of large memory pages, in bytes. For less, neither the call nor
/// clearing a large page pays off.
const LARGE_BYTES: u64 = 4 << 20;
/// Maximum amount of a program's memory requested as large pages, in bytes. Each guest reserves
/// this much, unless the process has little address space.
const ADVISED_BYTES: usize = 1 << 30;

/// WebAssembly program that is compiled and ready to run. Cheap to clone.
#[derive(Clone)]
pub struct Program {
    engine: Engine,
    pre: InstancePre<Hosted>,
    /// Function [`START`]. A library has none.
    start: Option<ModuleExport>,
    roles: Roles,
}

/// Result of a successfully completed chunk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Outcome {
    /// Standard output of the program. Empty for a streaming run.
    pub output: Bytes,
    /// CPU time of the chunk, in microseconds.
    pub cpu_micros: u64,
    /// End of the program's standard error output.
    pub stderr: String,
    /// Number of executed instructions (fuel), if they were counted.
    pub fuel: Option<u64>,
}

/// The worker's means to stop and to observe one program run, and the disk that it offers.
struct Context {
    watch: Watch,
    progress: Progress,
    disk: Option<Disk>,
}

/// Result of one program run, without its CPU time.
pub(crate) struct UntimedOutcome {
    pub(crate) output: Output,
    pub(crate) stderr: String,
    pub(crate) fuel: Option<u64>,
}

/// Connections of a run to the worker that makes it.
#[derive(Default)]
pub(crate) struct Hooks {
    /// Function that is called at each tick of the epoch.
    pub(crate) on_turn: Option<OnTurn>,
    /// Receiver of the progress that the program reports.
    pub(crate) progress: Progress,
    /// Receiver of the parts of a long output.
    pub(crate) drain: Option<Drain>,
    /// Disk for the files of a job that has one.
    pub(crate) disk: Option<Disk>,
}

impl UntimedOutcome {
    fn after(self, cpu_micros: u64) -> Outcome {
        let UntimedOutcome { output: Output { bytes, printed, .. }, stderr, fuel } = self;
        Outcome { output: bytes.slice(..printed as usize), cpu_micros, stderr, fuel }
    }
}

impl Engine {
    /// Compiles a WebAssembly program in binary or text form. Checks that it can run here. Takes
    /// milliseconds to minutes depending on the size, on the threads of the current rayon pool.
    ///
    /// # Errors
    /// Returns an error if no function of the program can run chunks, or if the program needs
    /// features or functions that are not offered.
    pub fn load(&self, bytes: &[u8]) -> Result<Program, ProgramError> {
        let binary = to_binary(bytes)?;
        let module = Module::from_binary(&self.0.wasmtime, &binary).map_err(|error| {
            inspect::validate(self, &binary).err().unwrap_or_else(|| compile_error(error))
        })?;
        image::check(&binary)?;
        Program::link(self, &module, declared(&binary))
    }
}

impl Program {
    /// Serializes the compiled program for execution in another process. That process must have the
    /// same engine configuration.
    pub(crate) fn serialize(&self) -> Result<Vec<u8>, ProgramError> {
        self.pre.module().serialize().map_err(compile_error)
    }

    /// Links a compiled WebAssembly module with the functions provided by essaim.
    pub(crate) fn link(
        engine: &Engine,
        module: &Module,
        roles: Roles,
    ) -> Result<Program, ProgramError> {
        let pre = engine.0.linker.instantiate_pre(module).map_err(link_error)?;
        if entries(module).next().is_none() {
            return Err(ProgramError::no_function(START, iter::empty()));
        }
        let start = if has_entry(module, START) { module.get_export_index(START) } else { None };
        Ok(Program { engine: engine.clone(), pre, start, roles })
    }

    /// Returns the roles of the program besides `map`, such as `reduce`.
    #[must_use]
    pub fn roles(&self) -> Roles {
        self.roles
    }

    /// Checks that the program exports the function that should run its chunks. `invoke` is the
    /// function of [`essaim_jobs::Program::invoke`].
    ///
    /// # Errors
    /// Returns [`ProgramError::NoFunction`] otherwise.
    pub fn check_function(&self, invoke: Option<&str>) -> Result<(), ProgramError> {
        let name = invoke.unwrap_or(START);
        let module = self.pre.module();
        let is_start = name == START && self.start.is_some();
        if is_start || has_entry(module, name) {
            Ok(())
        } else {
            Err(ProgramError::no_function(name, entries(module)))
        }
    }

    /// Returns the maximum memory of one run on this machine, in bytes.
    pub(crate) fn host_memory_bytes(&self) -> u64 {
        self.engine.0.config.memory_bytes
    }

    /// Runs one chunk, and waits for its end. The chunk runs on a thread of [`on_large_stack`].
    ///
    /// # Errors
    /// Returns the failure and the CPU time in microseconds.
    pub fn run(
        &self,
        job: &ProgramSpec,
        chunk: ChunkSpec,
        stdin: impl Into<Input>,
        stop: &StopFlag,
    ) -> Result<Outcome, (Failure, u64)> {
        let ChunkSpec { role, chunk } = chunk;
        let chunk = Chunk::new(0, chunk, stdin);
        measured(|| self.execute(job, role, chunk, stop, Hooks::default()))
    }

    /// Runs one chunk on the calling thread, without measuring its CPU time. The thread needs
    /// [`THREAD_STACK_BYTES`](crate::stack::THREAD_STACK_BYTES) of stack.
    pub(crate) fn execute(
        &self,
        job: &ProgramSpec,
        role: Role,
        chunk: Chunk,
        stop: &StopFlag,
        Hooks { on_turn, progress, drain, disk }: Hooks,
    ) -> Result<UntimedOutcome, Failure> {
        let Chunk { chunk, file, input, tree, .. } = chunk;
        let mut job = Cow::Borrowed(job);
        let mut given = Given::of_chunk(&tree, &mut job)?;
        given.extend(file.map(|name| Given::file(&name, input.clone())));
        let sink = Sink::Output(Collector::new(job.limits.output_bytes, drain));
        let stdio = Stdio::new(input.into(), sink);
        let deadline = job.limits.time().and_then(|time| thread_cpu().checked_add(time));
        let watch = Watch { stop: stop.clone(), deadline, on_turn };
        self.guarded(
            &job,
            ChunkSpec { role, chunk },
            given,
            stdio,
            Context { watch, progress, disk },
        )
    }

    /// Runs one chunk whose input and output are streamed in pieces. Memory holds the guest and one
    /// piece. Iterator and writer may block. `limits.millis` and `limits.output_bytes` do not
    /// apply: the run ends with the program, with an error of the writer, or after `stop` (at the
    /// iterator's next item or end if it is blocking).
    ///
    /// # Errors
    /// Returns the failure and the CPU time in microseconds. The output that was written before
    /// stays.
    pub fn run_streaming(
        &self,
        job: &ProgramSpec,
        chunk: ChunkSpec,
        stdin: impl Iterator<Item = Bytes> + Send + 'static,
        stdout: impl Write + Send + 'static,
        stop: &StopFlag,
    ) -> Result<Outcome, (Failure, u64)> {
        let source =
            Stdin::Pieces { rest: Box::new(stdin), piece: Bytes::new(), stop: stop.clone() };
        let stdio = Stdio::new(source, Sink::Writer(Box::new(stdout)));
        let watch = Watch { stop: stop.clone(), deadline: None, on_turn: None };
        let context = Context { watch, progress: Progress::default(), disk: None };
        measured(|| self.guarded(job, chunk, Vec::new(), stdio, context))
    }

    /// Runs a chunk, and reports a panic as a failure of the chunk. A panic would be a defect of
    /// this crate or of the engine, and must not end the worker.
    fn guarded(
        &self,
        job: &ProgramSpec,
        chunk: ChunkSpec,
        given: Vec<Given>,
        stdio: Stdio,
        context: Context,
    ) -> Result<UntimedOutcome, Failure> {
        let run = || self.instantiate_and_call(job, chunk, given, stdio, context);
        catch_unwind(AssertUnwindSafe(run)).unwrap_or_else(|panic| {
            let why = panic.downcast_ref::<String>().map(String::as_str);
            let why = why.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic");
            Err(Failure::Internal { message: bounded(why) })
        })
    }

    /// Runs a chunk in a new sandbox. `given` are the chunk's own files.
    fn instantiate_and_call(
        &self,
        job: &ProgramSpec,
        chunk: ChunkSpec,
        given: Vec<Given>,
        stdio: Stdio,
        context: Context,
    ) -> Result<UntimedOutcome, Failure> {
        let Context { watch, progress, disk } = context;
        self.check_function(job.program.invoke()).map_err(|_| Failure::NoFunction {
            name: bounded(job.program.invoke().unwrap_or(START)),
        })?;
        // The time for reading the lists of files in archives counts for the chunk.
        let _running = self.engine.enter(watch.on_turn.as_ref());
        let memory_bytes = job.limits.memory_bytes;
        job.data.load(memory_bytes).map_err(|error| match error.kind() {
            ErrorKind::StorageFull => {
                Failure::OutOfMemory { bytes: memory_bytes, stderr: String::new() }
            }
            _ => Failure::Internal {
                message: bounded(format!("its data files cannot be read: {error}")),
            },
        })?;
        let inner = &self.engine.0;
        let mut guest = Guest::new(job, chunk, stdio, inner.config.memory_bytes, progress);
        if let Some(disk) = disk
            && job.has_disk
        {
            guest.add_disk(disk);
        }
        given.into_iter().try_for_each(|given| guest.add_input(given))?;
        let mut store = Store::new(&inner.wasmtime, Hosted(guest));
        store.limiter(|hosted| hosted);
        let tank = job.limits.fuel.unwrap_or(u64::MAX);
        if inner.config.mode.metered {
            store.set_fuel(tank).map_err(|error| Failure::Internal { message: bounded(error) })?;
        }
        if inner.config.interrupt == Interrupt::Checks {
            store.set_epoch_deadline(1);
            store.epoch_deadline_callback(move |_| {
                watch.check().map_err(wasmtime::Error::new)?;
                Ok(UpdateDeadline::Continue(1))
            });
        }

        let result = (|| {
            let instance = self.pre.instantiate(&mut store)?;
            if store.data().0.stdio.left() >= LARGE_BYTES
                && let Some(memory) = instance.get_memory(&mut store, "memory")
            {
                // Large pages save page faults and address lookups.
                essaim_os::memory::prefer_large_pages(memory.data_ptr(&store), ADVISED_BYTES);
            }
            with_image(&mut store, instance, &job.data, |store| self.call(store, instance, job))
        })();
        let fuel = store.get_fuel().ok().map(|left| tank - left);
        let Hosted(guest) = store.data_mut();
        if guest.needs_process_restart() {
            self.engine.request_restart();
        }
        if let Err(error) = result
            && let Some(failure) = failure(&error, guest, job, inner.config.memory_bytes)
        {
            return Err(failure);
        }
        let printed =
            guest.stdio.finish().map_err(|breach| Failure::Sink { message: bounded(breach) })?;
        let output = Output::of(guest, job, chunk.role, printed)?;
        Ok(UntimedOutcome { output, stderr: guest.stdio.stderr(), fuel })
    }

    /// Calls the function of an instance that runs the job's chunks.
    fn call(
        &self,
        store: &mut Store<Hosted>,
        instance: Instance,
        job: &ProgramSpec,
    ) -> wasmtime::Result<()> {
        match (job.program.invoke(), &self.start) {
            (None, Some(start)) => {
                let start = instance.get_module_export(&mut *store, start);
                let start = start.and_then(Extern::into_func);
                let start = start.ok_or_else(|| wasmtime::Error::msg("`_start` is gone"))?;
                start.typed::<(), ()>(&*store)?.call(store, ())
            }
            (name, _) => invoke(store, instance, name.unwrap_or(START)),
        }
    }
}

impl fmt::Debug for Program {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Program").field("roles", &self.roles).finish_non_exhaustive()
    }
}

/// Runs a chunk on a thread with enough stack, and measures its CPU time.
fn measured(
    run: impl FnOnce() -> Result<UntimedOutcome, Failure> + Send,
) -> Result<Outcome, (Failure, u64)> {
    let ran = on_large_stack(|| {
        let mut meter = Meter::start();
        let result = run();
        let cpu_micros = meter.lap().cpu_micros;
        match result {
            Ok(outcome) => Ok(outcome.after(cpu_micros)),
            Err(failure) => Err((failure, cpu_micros)),
        }
    });
    ran.unwrap_or_else(|error| {
        let message = bounded(format!("no thread for the program: {error}"));
        Err((Failure::Internal { message }, 0))
    })
}

/// Calls an exported function of a program. A result other than 0 ends the run like an exit with
/// this status.
fn invoke(store: &mut Store<Hosted>, instance: Instance, name: &str) -> wasmtime::Result<()> {
    if let Ok(initialize) = instance.get_typed_func::<(), ()>(&mut *store, INITIALIZE) {
        initialize.call(&mut *store, ())?;
    }
    if let Ok(function) = instance.get_typed_func::<(), ()>(&mut *store, name) {
        return function.call(store, ());
    }
    match instance.get_typed_func::<(), i32>(&mut *store, name)?.call(store, ())? {
        0 => Ok(()),
        status => Err(wasmtime::Error::new(Breach::Exit(status))),
    }
}

/// Converts the error that ended a run into a failure of the chunk. `None` for an exit with a
/// status that counts as success.
fn failure(
    error: &wasmtime::Error,
    guest: &Guest,
    job: &ProgramSpec,
    host_memory_bytes: u64,
) -> Option<Failure> {
    let stderr = guest.stdio.stderr();
    let limits = &job.limits;
    if let Some(breach) = error.downcast_ref::<Breach>() {
        return match breach {
            Breach::Exit(status) if job.ok.contains(*status) => None,
            Breach::Exit(_) if guest.memory.refused() => {
                Some(Failure::OutOfMemory { bytes: limits.memory_bytes, stderr })
            }
            Breach::Exit(code) => {
                let unread = job.values == 0 && guest.stdio.is_unread();
                Some(Failure::Exit { code: *code, unread, stderr })
            }
            Breach::TimedOut => {
                Some(Failure::TimedOut { millis: limits.millis.unwrap_or_default(), stderr })
            }
            Breach::Stopped => Some(Failure::Stopped),
            Breach::Output => Some(Failure::OutputTooLarge { bytes: limits.output_bytes, stderr }),
            Breach::Input(error) => Some(Failure::Internal {
                message: bounded(format!("its input cannot be read: {error}")),
            }),
            Breach::Sink(error) => Some(Failure::Sink { message: bounded(error) }),
            Breach::Disk(error) => Some(Failure::of_disk(error)),
            Breach::HostMemory => Some(Failure::HostMemory { bytes: host_memory_bytes }),
            Breach::Pointer => Some(of_trap(error, guest, job, host_memory_bytes)),
        };
    }
    Some(of_trap(error, guest, job, host_memory_bytes))
}

/// Converts an error of the engine, or an invalid argument of a host function, into a failure.
fn of_trap(
    error: &wasmtime::Error,
    guest: &Guest,
    job: &ProgramSpec,
    host_memory_bytes: u64,
) -> Failure {
    let stderr = guest.stdio.stderr();
    let limits = &job.limits;
    let trap = error.downcast_ref::<Trap>();
    match trap {
        Some(Trap::OutOfFuel) => {
            Failure::OutOfFuel { fuel: limits.fuel.unwrap_or(u64::MAX), stderr }
        }
        Some(Trap::StackOverflow) => Failure::StackOverflow { stderr },
        _ if guest.memory.is_host_short() => Failure::HostMemory { bytes: host_memory_bytes },
        _ if guest.memory.refused() => Failure::OutOfMemory { bytes: limits.memory_bytes, stderr },
        // An error with a backtrace comes from the guest: a trap, or an invalid argument of a host
        // function.
        _ if trap.is_some() || error.is::<WasmBacktrace>() => {
            Failure::Trap { message: trap_message(error), stderr }
        }
        _ if is_of_the_system(error) => Failure::HostMemory { bytes: host_memory_bytes },
        _ => Failure::Internal { message: bounded(format!("{error:#}")) },
    }
}

/// Describes a WebAssembly trap and the functions in which it occurred, innermost first. Names that
/// a compiler has encoded for the linker (mangled) are left out.
fn trap_message(error: &wasmtime::Error) -> String {
    let mut message = error.root_cause().to_string();
    if let Some(backtrace) = error.downcast_ref::<WasmBacktrace>() {
        let names = backtrace.frames().iter().filter_map(|frame| frame.func_name());
        let names = names.filter(|name| !name.starts_with("_R") && !name.starts_with("_Z"));
        for (i, name) in names.take(4).enumerate() {
            message += if i == 0 { ", in " } else { " < " };
            message += name;
        }
    }
    bounded(message)
}

/// Returns the names of the functions of a module that can run a chunk.
fn entries(module: &Module) -> impl Iterator<Item = &str> {
    let entries = module.exports().filter(|export| can_run(export.name(), &export.ty()));
    entries.map(|export| export.name())
}

/// True if a module exports a function with the given name that can run a chunk.
fn has_entry(module: &Module, name: &str) -> bool {
    module.get_export(name).is_some_and(|of_type| can_run(name, &of_type))
}

/// True if an export with the given name and type can run a chunk.
fn can_run(name: &str, of_type: &ExternType) -> bool {
    let ExternType::Func(function) = of_type else { return false };
    let results = function.results().map(|result| result.is_i32());
    is_entry(name, function.params().len(), results)
}
