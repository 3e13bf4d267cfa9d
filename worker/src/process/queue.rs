//! Queue of chunks for the sandbox processes. Decides which chunk is given to which process next,
//! and which processes run.
//!
//! There are more processes than cores. The chunk of a process can therefore be suspended while the
//! core works for another author, whose turn it is ([`Shares`]).

mod compiling;
mod cores;
mod devices;
mod eviction;
mod headroom;
mod memory;
mod owner;
mod pauses;
mod shortage;

use std::collections::{HashMap, HashSet, VecDeque};
use std::fs::File;
use std::sync::Arc;
use std::time::{Duration, Instant};

use compiling::Compiling;
use essaim_jobs::Role;
use essaim_wasi::{Author, Chunk, Input, ProgramSpec};
use eviction::{Eviction, Logged};
use pauses::Pauses;

use super::compile::Cancel;
use super::handle::Handle;

use super::shares::{Shares, TURN};
use crate::admission::{Lane, Lanes};
use crate::error::Failure;
use crate::message::ProgramId;

pub(super) use cores::Core;
pub(super) use devices::{GpuState, KeptGpus};
pub(super) use headroom::is_memory_short;

/// CPU time that an author may use while another one finds no memory or no process for any chunk.
/// After that, a running chunk is given back to the queue if it has run for as long itself, and
/// next time for twice as long. For an author who is that far ahead of another one, no program is
/// compiled, either.
const SHUT_OUT: Duration = Duration::from_secs(10);
/// Duration below which a chunk counts as short, in microseconds. A process receives the next
/// chunks before it has finished a short one, and does not report the start of a short one.
pub(super) const SHORT_MICROS: u64 = 10_000;
/// Limits on a batch of chunks for one sandbox process. They are the target duration in
/// microseconds, the maximum bytes of the inputs, and the maximum number of chunks.
const BATCH_MICROS: u64 = 2_000;
const BATCH_BYTES: u64 = 1 << 20;
const BATCH_CHUNKS: u64 = 256;
/// Maximum number of sandbox processes in addition to two per core. Each suspended chunk occupies
/// a process. A node works on 64 jobs at the same time, so there is a process for each author. It
/// starts when it is needed, as does its thread, and has about 4 MB of memory of its own.
pub(super) const SPARE: usize = 64;

/// State shared by the threads that manage sandbox processes. It consists of the waiting chunks,
/// the programs, the jobs, and the state of each worker.
#[derive(Default)]
pub(super) struct Queue {
    pub(super) programs: HashMap<ProgramId, Loading>,
    /// Programs that wait for a compiler, oldest first.
    pub(super) uncompiled: Vec<Uncompiled>,
    /// Programs that are being compiled.
    pub(super) compiling: Vec<Compiling>,
    pub(super) jobs: HashMap<u64, (ProgramId, Arc<ProgramSpec>)>,
    /// Chunks that are ready to run, grouped by author, program and memory limit.
    pub(super) ready: Lanes<Service, Item>,
    pub(super) shares: Shares,
    /// Number of cores that the node lends.
    pub(super) lent: usize,
    /// Number of cores that this node's user may use, even if the node lends fewer.
    pub(super) claimed: usize,
    /// Maximum memory of one chunk on this machine, in bytes.
    pub(super) memory_bytes: u64,
    /// Memory that the latest chunks of a job have needed, in bytes, if that is more than at first.
    pub(super) learned: HashMap<u64, u64>,
    /// State of each GPU for native chunks.
    pub(super) gpus: Vec<GpuState>,
    pub(super) pauses: Pauses,
    pub(super) waiting: usize,
    pub(super) workers: Vec<WorkerState>,
    pub(super) quit: bool,
}

/// Author and program that a sandbox process serves. It never runs another author's chunks, even
/// if their program is the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Service {
    pub(super) author: Author,
    pub(super) program: ProgramId,
    /// True if the process may write a file for the files of its chunks.
    pub(super) has_disk: bool,
}

impl Service {
    fn of(job: &ProgramSpec, program: ProgramId) -> Service {
        Service { author: job.author, program, has_disk: job.has_disk }
    }
}

/// Program that is already compiled, or still being compiled.
pub(super) struct Loading {
    /// WebAssembly program, kept in case its compiled form is damaged and must be rebuilt. `None`
    /// after one rebuild.
    pub(super) bytes: Option<Input>,
    pub(super) compiled: Option<Arc<File>>,
    pub(super) cancel: Cancel,
    /// Chunks waiting for the compilation of the program.
    pub(super) held: Vec<Item>,
}

/// Program that waits for a compiler.
#[derive(Clone)]
pub(super) struct Uncompiled {
    pub(super) program: ProgramId,
    pub(super) bytes: Input,
    pub(super) cancel: Cancel,
    /// Job of a native program, whose environment is unpacked instead.
    pub(super) native: Option<Arc<ProgramSpec>>,
}

/// Chunk with all data that a sandbox process needs to run it.
#[derive(Clone)]
pub(super) struct Item {
    pub(super) job: u64,
    pub(super) spec: Arc<ProgramSpec>,
    pub(super) role: Role,
    pub(super) chunk: Chunk,
    /// True if the chunk must be sent to a sandbox process in a separate batch. An earlier process
    /// died while it had this chunk.
    pub(super) alone: bool,
    /// Number of times that the chunk was given back to the queue because it left no room for
    /// another author.
    pub(super) evictions: u32,
    /// Memory that the chunk has asked for, in bytes.
    pub(super) needed: u64,
}

impl Item {
    /// Returns the number of cores that the chunk uses.
    fn cores(&self) -> usize {
        self.spec.program.native().map_or(1, |native| native.cores.into())
    }
}

/// State of one sandbox process and its chunks. Other threads read it.
#[derive(Default)]
pub(super) struct WorkerState {
    /// Core of the sandbox process. Without one, the process is suspended.
    pub(super) core: Option<Core>,
    pub(super) child: Option<Handle>,
    /// Author and program of the latest chunks of the sandbox process.
    pub(super) service: Option<Service>,
    /// Unfinished chunks received by the sandbox process, oldest first.
    pub(super) window: VecDeque<Item>,
    /// Highest memory limit among the chunks of the sandbox process, in bytes. The process runs one
    /// after the other.
    pub(super) bytes: u64,
    /// Ticket number of the chunk reported as started by the sandbox process.
    pub(super) started: Option<u64>,
    /// Ticket number and failure of the chunk that caused the sandbox process to be killed.
    pub(super) killed: Option<(u64, Failure)>,
    /// Time at which the sandbox process got its latest chunks.
    pub(super) since: Option<Instant>,
    /// Reason why the sandbox process was killed, if that was to make room for another chunk.
    pub(super) evicted: Option<Eviction>,
    /// End of the running chunk's log. `None` if the chunk has none yet.
    pub(super) logged: Option<Logged>,
    /// GPUs that the program of the sandbox process has until the process ends.
    pub(super) kept: Option<KeptGpus>,
    /// Ticket numbers of chunks whose output is no longer needed.
    pub(super) abandoned: HashSet<u64>,
    /// Ticket numbers of unstarted chunks that the sandbox process was asked to return. Another
    /// process runs them.
    pub(super) recalled: HashSet<u64>,
}

/// Next action of the thread that manages a sandbox process.
pub(super) enum Next {
    /// Runs a batch of chunks in the sandbox process.
    Run(Batch),
    /// Ends the sandbox process, because its program was forgotten, or the job whose data files it
    /// has, or because another chunk needs its GPUs.
    End,
    /// Ends the thread that manages a sandbox process, because all sandbox processes are shut down.
    Go,
}

/// Work that a free core can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    /// Continues the suspended chunk of the sandbox process with this number.
    Resume(usize),
    /// Starts waiting chunks with this memory limit, in bytes.
    Start(Service, u64),
}

/// Batch of chunks sent to a sandbox process together. All belong to one program and one job.
pub(super) struct Batch {
    pub(super) service: Service,
    pub(super) compiled: Arc<File>,
    pub(super) job: u64,
    pub(super) spec: Arc<ProgramSpec>,
    pub(super) role: Role,
    pub(super) chunks: Vec<Chunk>,
}

impl WorkerState {
    /// Returns the memory currently reserved for the chunks of the sandbox process, in bytes.
    fn taken(&self) -> u64 {
        if self.window.is_empty() { 0 } else { self.bytes }
    }

    /// True if the sandbox process has neither a core nor chunks.
    pub(super) fn is_spare(&self) -> bool {
        self.core.is_none() && self.window.is_empty()
    }

    /// Returns the author whose chunks the sandbox process has, if there are any.
    pub(super) fn author(&self) -> Option<Author> {
        if self.window.is_empty() { None } else { self.service.map(|service| service.author) }
    }

    /// Removes all chunks from a sandbox process that has stopped running them. Returns those that
    /// are still to be run, and those whose output is no longer needed.
    pub(super) fn clear(&mut self) -> (Vec<Item>, Vec<Item>) {
        self.recalled.clear();
        let abandoned = std::mem::take(&mut self.abandoned);
        self.window.drain(..).partition(|item| !abandoned.contains(&item.chunk.ticket))
    }

    /// Kills the sandbox process because of one chunk, and records the failure of the chunk.
    pub(super) fn kill(&mut self, ticket: u64, failure: Failure) {
        if self.killed.is_none()
            && let Some(child) = &mut self.child
        {
            self.killed = Some((ticket, failure));
            child.kill();
        }
    }

    /// True if the sandbox process has a core that may work for its author. An idle process of
    /// another author can have a claimed core, and is replaced when the core finds work.
    pub(super) fn may_run(&self) -> bool {
        self.core.is_some_and(|core| core.serves(self.service.map(|service| service.author)))
    }

    /// Changes the core of the sandbox process, and resumes or suspends the process accordingly.
    fn set_core(&mut self, core: Option<Core>) {
        self.core = core;
        let may_run = self.may_run();
        if let Some(child) = &mut self.child {
            child.set_suspended(!may_run);
        }
    }

    /// Records a new sandbox process. The end of the previous one must not affect it.
    pub(super) fn attach(&mut self, child: Handle) {
        self.started = None;
        self.killed = None;
        self.evicted = None;
        self.logged = None;
        self.child = Some(child);
        if !self.may_run() {
            self.set_core(self.core);
        }
    }
}

impl Queue {
    /// Adds chunks of a known program to the queue.
    pub(super) fn push(&mut self, program: ProgramId, items: impl IntoIterator<Item = Item>) {
        for item in items {
            self.waiting += 1;
            match self.programs.get_mut(&program).filter(|loading| loading.compiled.is_none()) {
                Some(loading) => loading.held.push(item),
                None => {
                    self.ready.push(Service::of(&item.spec, program), self.booking(&item), item);
                }
            }
        }
    }

    pub(super) fn push_front(&mut self, program: ProgramId, items: Vec<Item>) {
        if self.programs.get(&program).is_some_and(|loading| loading.compiled.is_none()) {
            return self.push(program, items);
        }
        self.waiting += items.len();
        for item in items.into_iter().rev() {
            let service = Service::of(&item.spec, program);
            self.ready.push_front(service, self.booking(&item), item);
        }
    }

    /// Returns the number of sandbox processes that may run at the same time.
    pub(super) fn cores(&self) -> usize {
        self.cores_for(Some(Author::Own))
    }

    /// Returns the authors that have chunks without a core, possibly several times.
    fn waiting(&self) -> impl Iterator<Item = Author> {
        let ready = self.ready.iter().map(|lane| lane.kind.author);
        ready.chain(self.suspended().map(|(_, author)| author))
    }

    /// Counts the CPU time that a sandbox process has used for its author. If a chunk has more than
    /// one core's part of the memory, other cores may find none, and count as used, too (dominant
    /// resource fairness, Ghodsi et al. 2011).
    pub(super) fn charge_chunk(&mut self, worker: usize, author: Author, used: Duration) {
        let cores = self.cores_for(Some(author)) as u64;
        let bytes = self.workers[worker].taken();
        let part = cores.saturating_mul(bytes).checked_div(self.ready.total()).unwrap_or(1);
        self.charge(author, used * part.clamp(1, cores.max(1)) as u32);
    }

    /// Counts the CPU time that an author has used. This node's user has no share, but comes before
    /// all others.
    fn charge(&mut self, author: Author, used: Duration) {
        if author == Author::Own {
            return;
        }
        let cores = self.cores_for(Some(author)).max(1) as u32;
        let mut wanted = HashMap::new();
        let running = self.workers.iter().filter(|worker| worker.may_run());
        for other in running.filter_map(WorkerState::author) {
            *wanted.entry(other).or_default() += 1;
        }
        // A compiler has no core.
        wanted.entry(author).or_insert(1);
        let programs = self.uncompiled.iter().map(|waiting| waiting.program);
        let programs = programs.filter_map(|program| self.author_of(program));
        wanted.extend(self.waiting().chain(programs).map(|other| (other, cores)));
        wanted.remove(&Author::Own);
        self.shares.charge(author, used, &wanted, cores);
    }

    /// Returns a condition that is true if it is an author's turn to get memory. No other author
    /// who waits comes first. A new chunk may keep the memory for [`SHUT_OUT`], which counts in
    /// advance.
    fn has_turn(&self) -> impl Fn(Service) -> bool {
        let rank = |author| {
            let has_chunk = self.workers.iter().any(|worker| worker.author() == Some(author));
            let kept = if has_chunk { Duration::ZERO } else { SHUT_OUT };
            let (is_ahead, due) = self.shares.rank(author, self.shares.due(author));
            (author != Author::Own, is_ahead, due + self.shares.weigh(author, kept))
        };
        let first = self.waiting().map(rank).min();
        move |service| first.is_none_or(|first| rank(service.author) <= first)
    }

    /// Returns the next batch of chunks for a sandbox process, and removes it from the queue. A
    /// chunk of the process takes `micros`. Returns `None` if there is nothing to do, or if another
    /// process has received the core of this one.
    pub(super) fn next(
        &mut self,
        worker: usize,
        current: Option<Service>,
        since: Instant,
        micros: u64,
        now: Instant,
    ) -> Option<Batch> {
        let (service, bytes) = match self.choose(worker, current, since, now)? {
            Work::Start(service, bytes) => (service, bytes),
            Work::Resume(other) => {
                self.pass_core(worker, other);
                return None;
            }
        };
        // A process that has served the author before need not be started again.
        let is_prepared = |other: &WorkerState| {
            other.is_spare() && other.child.is_some() && other.service == Some(service)
        };
        if current.is_none_or(|current| current.author != service.author)
            && let Some(other) = self.workers.iter().position(is_prepared)
        {
            self.pass_core(worker, other);
            return None;
        }
        self.cut(worker, service, bytes, micros, now)
    }

    /// Chooses the next work for the core of a sandbox process. Only chunks that fit into memory
    /// count. The author whose turn it is comes first, and suspended chunks come before new ones.
    /// Among the author's programs, the one of the process comes first, unless another one has
    /// waited for its turn; then the one that has waited longest.
    ///
    /// A claimed core disregards other authors, and their memory, too: their chunks may stay
    /// suspended for as long as the owner wants. On a lent core, the chunks of this node's user
    /// disregard the memory of suspended ones ([`owner`]).
    pub(super) fn choose(
        &self,
        worker: usize,
        current: Option<Service>,
        since: Instant,
        now: Instant,
    ) -> Option<Work> {
        let core = self.workers[worker].core?;
        let others = self
            .workers
            .iter()
            .enumerate()
            .filter(|(other, state)| *other != worker && core.serves(state.author()))
            .map(|(_, other)| other);
        let open = self.fitting(others, self.workers[worker].taken(), now);
        let open = open.filter(|lane| !lane.front().is_some_and(|item| self.pauses.hold(item)));
        let has_gpus = |lane: &&Lane<Service, Item>| {
            lane.front().is_none_or(|item| self.free_gpus(worker, item, now).is_some())
        };
        let open: Vec<_> =
            open.filter(|lane| self.has_cores_for(worker, lane)).filter(has_gpus).collect();
        let authors = || {
            let suspended = self.resumable(worker).map(|(_, author)| author);
            let all = open.iter().map(|lane| lane.kind.author).chain(suspended);
            all.filter(|author| core.serves(Some(*author)))
        };
        let own = current.map(|current| current.author);
        let own = own.filter(|own| authors().any(|author| author == *own));
        let author = self.turn(worker, own, authors())?;
        if let Some((other, _)) = self.resumable(worker).find(|(_, of)| *of == author) {
            return Some(Work::Resume(other));
        }
        let lanes = || open.iter().filter(|lane| lane.kind.author == author);
        let own = lanes().filter(|lane| Some(lane.kind) == current).min_by_key(|lane| lane.first());
        let other =
            lanes().filter(|lane| Some(lane.kind) != current).min_by_key(|lane| lane.served());
        let lane = match (own, other) {
            (Some(_), Some(other)) if now.saturating_duration_since(since) > TURN => other,
            (Some(own), _) => own,
            (None, other) => other?,
        };
        Some(Work::Start(lane.kind, lane.bytes))
    }

    /// Returns the lanes whose first chunk fits into memory beside the chunks of the processes
    /// `others`. It runs after a chunk with `taken` bytes. Other authors leave the memory for which
    /// this node's user waits.
    fn fitting<'a>(
        &'a self,
        others: impl Iterator<Item = &'a WorkerState> + Clone,
        taken: u64,
        now: Instant,
    ) -> impl Iterator<Item = &'a Lane<Service, Item>> {
        let is_own = |lane: &&Lane<Service, Item>| lane.kind.author == Author::Own;
        let awake = others.clone().filter(|other| other.is_own() || other.may_run());
        let own = self.ready.open(awake.map(WorkerState::taken), taken, now, self.has_turn());
        let all = others.map(WorkerState::taken).chain([self.wanted_by_owner()]);
        let guests = self.ready.open(all, taken, now, self.has_turn());
        own.filter(is_own).chain(guests.filter(move |lane| !is_own(lane)))
    }

    /// Returns the [suspended](Queue::suspended) processes that may continue on the core of another.
    fn resumable(&self, worker: usize) -> impl Iterator<Item = (usize, Author)> {
        self.suspended().filter(move |(other, _)| !self.must_wait(*other, worker))
    }

    /// Returns the numbers of the processes that were suspended in the middle of a chunk, each with
    /// its author.
    pub(super) fn suspended(&self) -> impl Iterator<Item = (usize, Author)> {
        let suspended = self.workers.iter().enumerate().filter(|(_, worker)| !worker.may_run());
        suspended.filter_map(|(number, worker)| Some((number, worker.author()?)))
    }

    /// Returns the author for whom the core of a sandbox process works next. `current` is the
    /// author for whom it works now, if there is more to do. This node's user comes first. Another
    /// author keeps the core until half a turn after the share is used up, as starting a process
    /// takes time.
    fn turn(
        &self,
        worker: usize,
        current: Option<Author>,
        authors: impl Iterator<Item = Author>,
    ) -> Option<Author> {
        // `had` is CPU time that does not count.
        let rank = |author: Author, had: Duration| {
            let due = self.served(worker, author).saturating_sub(self.shares.weigh(author, had));
            (author != Author::Own, self.shares.rank(author, due))
        };
        let first = authors.min_by_key(|author| rank(*author, Duration::ZERO));
        let stays = |current: &Author| match (current, first) {
            (Author::Own, _) | (_, None) => true,
            (_, Some(first)) => rank(*current, TURN / 2) < rank(first, Duration::ZERO),
        };
        current.filter(stays).or(first)
    }

    /// Returns the CPU time that counts for an author when the core of a sandbox process is given
    /// away. This is the time used so far, one turn for this core, and one for each other core that
    /// works for the author.
    fn served(&self, worker: usize, author: Author) -> Duration {
        let others = self.workers.iter().enumerate().filter(|(other, _)| *other != worker);
        let cores = others.filter(|(_, other)| other.may_run() && other.author() == Some(author));
        self.shares.due(author) + self.shares.weigh(author, TURN * cores.count() as u32)
    }

    /// Suspends a sandbox process in the middle of its chunk if it is another author's turn.
    /// Another process receives the core. Returns true in this case. `ran` is the CPU time that the
    /// chunk has used.
    pub(super) fn preempt(&mut self, worker: usize, ran: Duration, now: Instant) -> bool {
        let state = &self.workers[worker];
        let Some(own) = state.author() else { return false };
        if !state.may_run() {
            return false;
        }
        let idle = self.workers.iter().position(WorkerState::is_spare);
        if let Some(idle) = idle.filter(|_| self.crowds_owner(worker)) {
            self.pass_core(worker, idle);
            return true;
        }
        // The suspended process keeps its memory.
        let waiting = self.fitting(self.workers.iter(), 0, now);
        let waiting = waiting.filter(|lane| lane.front().is_none_or(|item| !self.lacks_gpus(item)));
        let starts = waiting.filter_map(|lane| Some((idle?, lane.kind.author)));
        let work: Vec<(usize, Author)> = self.resumable(worker).chain(starts).collect();
        let author = self.turn(worker, Some(own), work.iter().map(|(_, author)| *author));
        let next = work.into_iter().find(|(_, of)| *of != own && Some(*of) == author);
        match next {
            Some((other, _)) => self.pass_core(worker, other),
            None => self.evict(worker, ran, now),
        }
        next.is_some()
    }

    /// Ends a sandbox process if its author leaves no memory or no process for another author, who
    /// has waited for long. The chunk is given back to the queue, and its work is lost. Each time,
    /// it may run twice as long as before, so that it ends at last. This node's user does not wait
    /// for that, but only ever lacks a process.
    fn evict(&mut self, worker: usize, ran: Duration, now: Instant) {
        let state = &self.workers[worker];
        let evictions = state.window.iter().map(|item| item.evictions).max().unwrap_or_default();
        let may_end = ran >= SHUT_OUT * 2_u32.saturating_pow(evictions);
        let is_due = self.ready.iter().any(|lane| {
            let is_own = lane.kind.author == Author::Own;
            (is_own || may_end && lane.is_overdue(now)) && self.is_in_the_way(worker, lane)
        });
        if is_due {
            self.workers[worker].evict(Eviction::Turn);
        }
    }

    /// True if a sandbox process must end before a chunk of `lane` can start. Processes end only
    /// for an author who has none and is far behind, or if this node's user finds no process. Those
    /// with the most memory end first.
    fn is_in_the_way(&self, worker: usize, lane: &Lane<Service, Item>) -> bool {
        let author = lane.kind.author;
        let state = &self.workers[worker];
        let has_process = self.workers.iter().any(WorkerState::is_spare);
        if author == Author::Own {
            return !has_process && !state.is_own() && self.wanted_by_owner() > 0;
        }
        let has_none = self.workers.iter().all(|other| other.author() != Some(author));
        let may_end = |other: &WorkerState| match other.author() {
            None | Some(Author::Own) => false,
            Some(of) => {
                has_none && self.served(worker, author) + SHUT_OUT <= self.served(worker, of)
            }
        };
        // True if the chunk fits into memory without the processes of at least `least` bytes.
        let fits_without = |least: u64| {
            let stay = |other: &&WorkerState| other.taken() < least || !may_end(other);
            let taken = self.workers.iter().filter(stay).map(WorkerState::taken);
            taken.fold(lane.bytes, u64::saturating_add) <= self.ready.total()
        };
        let larger = state.taken().saturating_add(1);
        may_end(state) && fits_without(0) && !(has_process && fits_without(larger))
    }

    /// Returns a batch of chunks with a total running time of about [`BATCH_MICROS`] microseconds.
    /// The chunks are removed from the queue.
    pub(super) fn cut(
        &mut self,
        worker: usize,
        service: Service,
        memory: u64,
        micros: u64,
        now: Instant,
    ) -> Option<Batch> {
        let compiled = self.programs.get(&service.program)?.compiled.clone()?;
        // A batch is at most a share of the queue, so that other processes have chunks too.
        let share = (self.ready.count(service) as u64).div_ceil(2 * self.cores().max(1) as u64);
        let mut first = self.ready.pop(service, memory, now)?;
        if first.spec.program.is_native() {
            self.equip(worker, &mut first, now);
        }
        let most = BATCH_MICROS.checked_div(micros).unwrap_or(1).clamp(1, BATCH_CHUNKS);
        // A process receives the next chunk before it has finished a short one.
        let is_idle = self.workers[worker].window.is_empty();
        let least = if is_idle && (1..SHORT_MICROS).contains(&micros) { 2 } else { 1 };
        let most = most.max(least).min(share.max(1));
        let len = |item: &Item| item.chunk.inputs().map(Input::len).sum::<u64>();
        let mut bytes = len(&first);
        let mut taken = vec![first];
        // A chunk whose input is a file is a batch by itself.
        let single =
            |item: &Item| item.alone || item.chunk.inputs().any(|input| input.stretch().is_some());
        while (taken.len() as u64) < most && !single(&taken[0]) {
            let fits = |item: &Item| {
                let is_same_job = Arc::ptr_eq(&item.spec, &taken[0].spec);
                let alike = is_same_job && item.role == taken[0].role && !single(item);
                alike && bytes + len(item) <= BATCH_BYTES
            };
            let Some(item) = self.ready.pop_if(service, memory, now, fits) else { break };
            bytes += len(&item);
            taken.push(item);
        }
        self.waiting -= taken.len();
        for item in taken.iter().filter(|item| item.spec.program.is_native()) {
            self.pauses.note_start(item);
        }
        let Item { job, ref spec, role, .. } = taken[0];
        let spec = Arc::clone(spec);
        let chunks = taken.iter().map(|item| item.chunk.clone()).collect();
        let state = &mut self.workers[worker];
        state.bytes = state.taken().max(memory);
        state.service = Some(service);
        state.since = Some(now);
        state.window.extend(taken);
        Some(Batch { service, compiled, job, spec, role, chunks })
    }
}

#[cfg(test)]
mod tests;
