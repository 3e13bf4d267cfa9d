//! WebAssembly engine, configured for many short-lived instances. A ticker thread advances the
//! epoch by which running guests are interrupted.

use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use wasmtime::{
    Config, Enabled, InstanceAllocationStrategy, Linker, OptLevel, PoolingAllocationConfig,
};

use crate::error::{EngineError, bounded};
use crate::limits::{Hosted, OnTurn, ProcessLimits, TABLE_ELEMENTS, TABLES};
use crate::linker::linker;
use crate::stack::{PROGRAM_STACK_BYTES, THREAD_STACK_BYTES};

/// Version of wasmtime, the WebAssembly engine. The crate has no constant for it. A test compares
/// the value with Cargo.lock.
const WASMTIME: &str = "52.0.1";
/// Revision number of the WebAssembly engine's configuration. Must be raised with each change of
/// [`base_config`] or of the sandbox that may change what a program computes.
const REVISION: u32 = 9;

/// Interval between checks of a running program for exceeded limits and stop requests. The interval
/// is one tick of the epoch; a limit or a stop takes effect at most one tick late.
pub const TURN: Duration = Duration::from_millis(10);
/// Longest interval between the ticks for programs without checks in their loops. There, a tick only
/// passes on what a program has reported, so the ticks become rarer the longer it has run.
const LONGEST_TURN: Duration = Duration::from_millis(200);
/// Number of idle ticks before the engine's timer thread goes to sleep. A tick is idle if no
/// program runs.
const IDLE_TURNS: u32 = 20;

/// Number of spare WebAssembly instances, in addition to one per thread. Streaming and measuring
/// runs use them, as they have threads of their own.
const SPARE_INSTANCES: u32 = 8;
/// Maximum memory kept for reuse from a finished WebAssembly instance, in bytes. This part is
/// cleared; the rest is returned to the system.
const KEEP_RESIDENT_BYTES: usize = 1 << 20;
/// Maximum linear memory of a 32-bit program, in bytes.
const FOUR_GIB: u64 = 1 << 32;
/// Address space that a program's memory reserves when it grows, in bytes. Used only if this
/// process has little address space.
const GROWTH_BYTES: u64 = 16 << 20;

/// Method for interrupting a running WebAssembly program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interrupt {
    /// The compiled program checks for stop requests in its loops. This costs 0–50 % of the speed.
    /// The guest can share a process with others.
    Checks,
    /// The program is interrupted by killing its process.
    Process,
}

/// Instrumentation added to a WebAssembly program by the compiler. None by default, as it costs
/// speed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Mode {
    /// True if the program's executed instructions are counted (fuel).
    pub metered: bool,
    /// True if NaN results of floating-point operations have the same bits on every machine.
    pub strict: bool,
}

impl Mode {
    /// Returns the compilation mode with the given name ([`Mode::word`]).
    #[must_use]
    pub fn of_word(word: &str) -> Option<Mode> {
        let modes = [(false, false), (true, false), (false, true), (true, true)];
        modes
            .into_iter()
            .map(|(metered, strict)| Mode { metered, strict })
            .find(|mode| mode.word() == word)
    }

    /// Returns the name of the compilation mode.
    #[must_use]
    pub fn word(self) -> &'static str {
        match (self.metered, self.strict) {
            (false, false) => "plain",
            (true, false) => "metered",
            (false, true) => "strict",
            (true, true) => "metered-strict",
        }
    }
}

/// Configuration of a WebAssembly engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EngineConfig {
    /// Number of chunks to run at the same time (at least 1).
    pub threads: usize,
    /// Maximum memory of one chunk on this machine, in bytes. Applies whatever the job allows.
    pub memory_bytes: u64,
    /// Maximum sum of the memory limits of all running chunks, in bytes.
    pub total_bytes: u64,
    /// Method for interrupting running WebAssembly programs.
    pub interrupt: Interrupt,
    /// Instrumentation added to WebAssembly programs by the compiler.
    pub mode: Mode,
    /// True if the compiler optimizes WebAssembly programs. Otherwise it is faster, and programs
    /// run up to 1.6 times longer.
    pub optimize: bool,
}

impl Default for EngineConfig {
    /// Returns the default configuration of a WebAssembly engine. It has one thread per core, 4 GiB
    /// per chunk, no limit on the sum, interruption checks, no instrumentation, and optimization.
    fn default() -> EngineConfig {
        EngineConfig {
            threads: thread::available_parallelism().map_or(1, usize::from),
            memory_bytes: FOUR_GIB,
            total_bytes: u64::MAX,
            interrupt: Interrupt::Checks,
            mode: Mode::default(),
            optimize: true,
        }
    }
}

/// WebAssembly engine that compiles and runs programs. Cheap to clone.
#[derive(Clone)]
pub struct Engine(pub(crate) Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) wasmtime: wasmtime::Engine,
    pub(crate) linker: Linker<Hosted>,
    pub(crate) config: EngineConfig,
    timer: Arc<EpochTimer>,
    ticker: Thread,
    tag: String,
    allocator: String,
    needs_restart: AtomicBool,
}

impl Engine {
    /// Creates a WebAssembly engine. Instances come from a pool if the system has the address space
    /// for one, and from the system otherwise; [`Engine::allocator`] tells which.
    ///
    /// # Errors
    /// Returns an error if both fail, or if no thread can be started.
    pub fn new(config: EngineConfig) -> Result<Engine, EngineError> {
        Unstarted::new(config)?.start()
    }

    /// Returns the WebAssembly engine's identifier, included in each signed result. It consists of
    /// engine and version, architecture, and revision of the configuration.
    #[must_use]
    pub fn tag(&self) -> &str {
        &self.0.tag
    }

    /// Returns a human-readable description of the allocator for WebAssembly instances.
    #[must_use]
    pub fn allocator(&self) -> &str {
        &self.0.allocator
    }

    /// Returns the instrumentation added to programs by the engine.
    #[must_use]
    pub fn mode(&self) -> Mode {
        self.0.config.mode
    }

    /// Returns a WebAssembly engine with the same configuration but the given compilation mode.
    ///
    /// # Errors
    /// Returns the errors of [`Engine::new`].
    pub fn in_mode(&self, mode: Mode) -> Result<Engine, EngineError> {
        if mode == self.0.config.mode {
            Ok(self.clone())
        } else {
            Engine::new(EngineConfig { mode, ..self.0.config })
        }
    }

    /// Records that this process keeps much memory that a chunk has used.
    pub(crate) fn request_restart(&self) {
        self.0.needs_restart.store(true, Ordering::Relaxed);
    }

    /// True if this process keeps much memory that a chunk has used. The next chunk may find too
    /// little.
    pub(crate) fn needs_restart(&self) -> bool {
        self.0.needs_restart.load(Ordering::Relaxed)
    }

    /// Registers a running WebAssembly program until the returned guard is dropped. Without checks
    /// in the guest, the ticker thread calls `on_turn` at each tick meanwhile.
    pub(crate) fn enter(&self, on_turn: Option<&OnTurn>) -> Running<'_> {
        let on_turn =
            if self.0.config.interrupt == Interrupt::Process { on_turn.cloned() } else { None };
        self.0.timer.watched().extend(on_turn.clone());
        self.0.timer.running.fetch_add(1, Ordering::SeqCst);
        self.0.timer.has_begun.store(true, Ordering::SeqCst);
        if self.0.timer.asleep.load(Ordering::SeqCst) {
            self.0.ticker.unpark();
        }
        Running { timer: &self.0.timer, on_turn }
    }
}

/// WebAssembly engine that has not started its threads yet. A process gives up its rights before it
/// starts threads.
pub(crate) struct Unstarted {
    pub(crate) wasmtime: wasmtime::Engine,
    config: EngineConfig,
    allocator: String,
}

impl Unstarted {
    pub(crate) fn new(config: EngineConfig) -> Result<Unstarted, EngineError> {
        let config = EngineConfig {
            threads: config.threads.max(1),
            memory_bytes: config
                .memory_bytes
                .min(config.total_bytes)
                .min(ProcessLimits::of_this_process().memory)
                .min(FOUR_GIB),
            ..config
        };
        let (wasmtime, allocator) = match wasmtime::Engine::new(&pooled_config(&config)) {
            Ok(engine) => {
                let scan = PoolingAllocationConfig::is_pagemap_scan_available();
                (
                    engine,
                    format!(
                        "pooled, {}",
                        if scan { "pages kept" } else { "no PAGEMAP_SCAN: pages given back" }
                    ),
                )
            }
            Err(why) => {
                let engine = wasmtime::Engine::new(&base_config(&config)).map_err(refused)?;
                (engine, bounded(format!("on demand, for there is no pool: {why:#}")))
            }
        };
        Ok(Unstarted { wasmtime, config, allocator })
    }

    pub(crate) fn start(self) -> Result<Engine, EngineError> {
        let timer = Arc::new(EpochTimer::default());
        let ticker = thread::Builder::new()
            .name("essaim-epoch".to_owned())
            .spawn({
                let timer = timer.clone();
                let wasmtime = self.wasmtime.clone();
                let has_checks = self.config.interrupt == Interrupt::Checks;
                move || timer.tick(&wasmtime, has_checks)
            })
            .map_err(|e| EngineError::Thread { message: e.to_string() })?
            .thread()
            .clone();
        Ok(Engine(Arc::new(Inner {
            linker: linker(&self.wasmtime).map_err(refused)?,
            wasmtime: self.wasmtime,
            config: self.config,
            timer,
            ticker,
            tag: tag(),
            allocator: self.allocator,
            needs_restart: AtomicBool::new(false),
        })))
    }
}

impl fmt::Debug for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Engine")
            .field("tag", &self.0.tag)
            .field("allocator", &self.0.allocator)
            .finish()
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.timer.quit.store(true, Ordering::SeqCst);
        self.ticker.unpark();
    }
}

fn refused(error: wasmtime::Error) -> EngineError {
    EngineError::Config { message: bounded(format!("{error:#}")) }
}

/// Returns the WebAssembly engine's identifier, included in each signed result. It consists of
/// engine and version, architecture, and revision of the configuration.
#[must_use]
pub fn tag() -> String {
    format!("wasmtime-{WASMTIME}/{}/{REVISION}", std::env::consts::ARCH)
}

/// Returns the name of the folder for programs that sandbox processes of this engine can load.
/// Machines that share the folder may have other processors, and some processes have little address
/// space. Their programs are in other folders.
pub(crate) fn compiled_tag() -> String {
    static SETTINGS: LazyLock<String> = LazyLock::new(|| {
        let config = base_config(&EngineConfig { threads: 1, ..EngineConfig::default() });
        // Without an engine, no program runs here.
        wasmtime::Engine::new(&config).map(|engine| settings(&engine)).unwrap_or_default()
    });
    format!("{}-{}", tag().replace('/', "-"), *SETTINGS)
}

/// Returns a hash of everything on which the compiled programs of an engine depend, such as the
/// instructions of this machine's processor.
pub(crate) fn settings(engine: &wasmtime::Engine) -> String {
    let mut hasher = DefaultHasher::new();
    engine.precompile_compatibility_hash().hash(&mut hasher);
    format!("{:016x}", hasher.finish())
}

/// Returns the part of an engine's identifier that affects the outputs of programs ([`tag`]). The
/// architecture is left out if `strict`. Two engines for which this part is equal give a program
/// the same output, to the byte.
#[must_use]
pub fn kind(tag: &str, strict: bool) -> String {
    match tag.split('/').collect::<Vec<_>>()[..] {
        [version, _architecture, revision] if strict => format!("{version}/{revision}"),
        _ => tag.to_owned(),
    }
}

/// Returns the engine settings that affect the results and the speed of programs.
fn base_config(engine: &EngineConfig) -> Config {
    let mut config = Config::new();
    config
        .epoch_interruption(engine.interrupt == Interrupt::Checks)
        .consume_fuel(engine.mode.metered)
        .cranelift_nan_canonicalization(engine.mode.strict)
        .cranelift_opt_level(if engine.optimize { OptLevel::Speed } else { OptLevel::None })
        .max_wasm_stack(PROGRAM_STACK_BYTES)
        // The engine accepts no less, although it never makes such a stack here.
        .async_stack_size(THREAD_STACK_BYTES)
        .wasm_relaxed_simd(true)
        .relaxed_simd_deterministic(true)
        .wasm_exceptions(true)
        .wasm_gc(false)
        .wasm_multi_memory(false)
        .wasm_memory64(false)
        .wasm_wide_arithmetic(false)
        .concurrency_support(false)
        .wasm_backtrace_max_frames(std::num::NonZeroUsize::new(8));
    if has_little_space(engine.threads, ProcessLimits::of_this_process()) {
        // A memory then moves when it grows, and programs check each access to it, which can cost
        // half of their speed.
        config.memory_reservation(0).memory_reservation_for_growth(GROWTH_BYTES);
    }
    config
}

/// True if this process cannot reserve 4 GiB of address space per thread (`ulimit -v`). The
/// compiler and the sandbox process that runs its code have the same limit, and must agree.
fn has_little_space(threads: usize, limits: ProcessLimits) -> bool {
    limits.space < (threads as u64 + 1).saturating_mul(FOUR_GIB)
}

fn pooled_config(engine: &EngineConfig) -> Config {
    let threads = u32::try_from(engine.threads).unwrap_or(u32::MAX);
    let instances = threads.saturating_add(SPARE_INSTANCES);
    let keep =
        if PoolingAllocationConfig::is_pagemap_scan_available() { KEEP_RESIDENT_BYTES } else { 0 };
    let mut pool = PoolingAllocationConfig::new();
    pool.total_core_instances(instances)
        // A program that throws exceptions has a second memory for them.
        .total_memories(instances.saturating_add(threads))
        .total_gc_heaps(instances)
        .total_tables(instances.saturating_mul(TABLES))
        .max_tables_per_module(TABLES)
        .table_elements(TABLE_ELEMENTS)
        .max_core_instance_size(16 << 20)
        .max_memory_size(usize::try_from(FOUR_GIB).unwrap_or(usize::MAX))
        .linear_memory_keep_resident(keep)
        .table_keep_resident(keep)
        .max_unused_warm_slots(threads)
        .pagemap_scan(Enabled::Auto);
    let mut config = base_config(engine);
    config.allocation_strategy(InstanceAllocationStrategy::Pooling(pool));
    config
}

/// Timer that lets the engine interrupt running WebAssembly programs. Sleeps while none runs.
#[derive(Default)]
struct EpochTimer {
    running: AtomicUsize,
    /// True if a program has begun since the latest tick.
    has_begun: AtomicBool,
    /// True if the timer waits for longer than [`TURN`], so that a new program must wake it.
    asleep: AtomicBool,
    quit: AtomicBool,
    /// Functions called at each timer tick, at most one per running program.
    watched: Mutex<Vec<OnTurn>>,
}

impl EpochTimer {
    fn watched(&self) -> MutexGuard<'_, Vec<OnTurn>> {
        self.watched.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn tick(&self, engine: &wasmtime::Engine, has_checks: bool) {
        let mut idle = 0;
        // Time since the latest start of a program.
        let mut age = Duration::ZERO;
        while !self.quit.load(Ordering::SeqCst) {
            if self.has_begun.swap(false, Ordering::SeqCst) {
                age = Duration::ZERO;
                idle = 0;
            }
            let pause = if has_checks { TURN } else { age.clamp(TURN, LONGEST_TURN) };
            if idle >= IDLE_TURNS {
                self.sleep(None);
                continue;
            } else if pause == TURN {
                thread::sleep(TURN);
            } else if !self.sleep(Some(pause)) {
                continue;
            }
            age += pause;
            if self.running.load(Ordering::SeqCst) == 0 {
                idle += 1;
            } else {
                idle = 0;
                engine.increment_epoch();
                let watched = self.watched().clone();
                watched.iter().for_each(|on_turn| on_turn());
            }
        }
    }

    /// Waits for the given time, or without a limit. Returns false, and does so at once, if a
    /// program begins.
    fn sleep(&self, time: Option<Duration>) -> bool {
        // A guest that starts from here on sees `asleep`, or the second look sees the guest.
        self.asleep.store(true, Ordering::SeqCst);
        if !self.has_begun.load(Ordering::SeqCst) && !self.quit.load(Ordering::SeqCst) {
            time.map_or_else(thread::park, thread::park_timeout);
        }
        self.asleep.store(false, Ordering::SeqCst);
        !self.has_begun.load(Ordering::SeqCst)
    }
}

/// Guard that keeps the engine's timer running while a WebAssembly program runs.
pub(crate) struct Running<'a> {
    timer: &'a EpochTimer,
    on_turn: Option<OnTurn>,
}

impl Drop for Running<'_> {
    fn drop(&mut self) {
        if let Some(on_turn) = &self.on_turn {
            self.timer.watched().retain(|other| !Arc::ptr_eq(other, on_turn));
        }
        self.timer.running.fetch_sub(1, Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tag_names_the_engine_that_is_built_in() {
        let lock = include_str!("../../Cargo.lock");
        let entry = lock
            .split("[[package]]")
            .find(|p| p.contains("name = \"wasmtime\"\n"))
            .unwrap_or_default();
        assert!(
            entry.contains(&format!("version = \"{WASMTIME}\"")),
            "raise WASMTIME and REVISION: {entry}"
        );
    }

    #[test]
    fn memories_are_reserved_if_there_is_address_space_for_all_threads() {
        let has_little =
            |threads, space| has_little_space(threads, ProcessLimits { space, memory: u64::MAX });
        assert!(!has_little(64, u64::MAX) && !has_little(1, 2 * FOUR_GIB));
        assert!(has_little(1, FOUR_GIB) && has_little(2, 2 * FOUR_GIB));
    }

    #[test]
    #[cfg(all(target_os = "linux", target_arch = "x86_64"))]
    fn programs_compiled_for_another_processor_are_elsewhere() {
        let mut config = base_config(&EngineConfig { threads: 1, ..EngineConfig::default() });
        let own = wasmtime::Engine::new(&config).unwrap();
        assert!(compiled_tag().ends_with(&settings(&own)));
        // With an explicit target, the engine uses no instructions that some processors lack.
        config.target("x86_64-unknown-linux-gnu").unwrap();
        let other = wasmtime::Engine::new(&config).unwrap();
        assert_ne!(settings(&own), settings(&other));
    }

    #[test]
    fn this_machine_pools() -> Result<(), EngineError> {
        let engine = Engine::new(EngineConfig { threads: 1, ..EngineConfig::default() })?;
        assert!(!engine.allocator().is_empty());
        if cfg!(all(target_os = "linux", target_arch = "x86_64")) {
            assert!(engine.allocator().starts_with("pooled"), "{}", engine.allocator());
        }
        Ok(())
    }
}
