//! Tests of the queue with a made-up clock. The sandbox processes are simulated.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

use essaim_jobs::logs::{Piece, Pieces, STDERR};
use essaim_jobs::native::Native;
use essaim_jobs::{AuthorId, Limits};

use super::*;
use crate::message::Report;
use crate::process::compile::Terms;

/// Step of the made-up clock.
const STEP: Duration = Duration::from_millis(100);
/// Length of a chunk that does not end during a test.
const ENDLESS: Duration = Duration::from_secs(7_200);
/// Memory of the simulated machine, in bytes.
const MEMORY: u64 = 100;

/// Chunk that was submitted to the simulated machine.
struct Submitted {
    author: Author,
    needs: Duration,
    /// CPU time since the latest start of the chunk.
    ran: Duration,
    ended: Option<Duration>,
}

/// Attacker with many keys. Each runs one chunk, and gives way to a new key.
struct Crowd {
    /// Number of keys at a time, and weight of all of them together.
    keys: usize,
    weight: u32,
    /// CPU time and memory that each chunk needs.
    needs: Duration,
    memory_bytes: u64,
}

/// Simulated machine that runs the chunks of a queue.
struct Machine {
    queue: Queue,
    start: Instant,
    now: Duration,
    /// All submitted chunks, by ticket number.
    chunks: Vec<Submitted>,
    used: HashMap<Author, Duration>,
}

fn author(number: u8) -> Author {
    Author::Other(AuthorId([number; 32]))
}

/// Returns an author with another key than [`author`].
fn fresh(number: u32) -> Author {
    let mut key = [0; 32];
    key[..4].copy_from_slice(&number.to_le_bytes());
    Author::Other(AuthorId(key))
}

fn id(author: Author) -> AuthorId {
    match author {
        Author::Own => panic!("this node's user has no weight"),
        Author::Other(id) => id,
    }
}

fn program() -> ProgramId {
    ProgramId::plain([0; 32])
}

impl Machine {
    fn new(cores: usize) -> Machine {
        let compiled = Some(Arc::new(tempfile::tempfile().unwrap()));
        let loading =
            Loading { bytes: None, compiled, cancel: Cancel::default(), held: Vec::new() };
        let mut queue = Queue {
            programs: HashMap::from([(program(), loading)]),
            ready: Lanes::new(MEMORY),
            memory_bytes: MEMORY,
            lent: cores,
            workers: (0..2 * cores + SPARE).map(|_| WorkerState::default()).collect(),
            ..Queue::default()
        };
        queue.assign_cores();
        let start = Instant::now();
        Machine { queue, start, now: Duration::ZERO, chunks: Vec::new(), used: HashMap::new() }
    }

    /// Submits chunks that need the given CPU time and memory. All authors use the same program.
    /// Returns the ticket number of the last chunk.
    fn submit(
        &mut self,
        author: Author,
        count: usize,
        needs: Duration,
        memory_bytes: u64,
    ) -> usize {
        let limits = Limits { memory_bytes, ..Limits::default() };
        let spec = Arc::new(ProgramSpec { limits, author, ..ProgramSpec::default() });
        self.submit_with(&spec, count, needs)
    }

    fn submit_with(&mut self, spec: &Arc<ProgramSpec>, count: usize, needs: Duration) -> usize {
        let author = spec.author;
        for _ in 0..count {
            let ticket = self.chunks.len() as u64;
            let chunk = Chunk::new(ticket, 0, String::new());
            let spec = Arc::clone(spec);
            let item = Item {
                job: 0,
                spec,
                role: Role::Map,
                chunk,
                alone: false,
                evictions: 0,
                needed: 0,
            };
            self.queue.push(program(), [item]);
            self.chunks.push(Submitted { author, needs, ran: Duration::ZERO, ended: None });
        }
        self.chunks.len() - 1
    }

    fn run(&mut self, time: Duration) {
        let until = self.now + time;
        while self.now < until {
            self.now += STEP;
            let now = self.start + self.now;
            let running: Vec<usize> = (0..self.queue.workers.len())
                .filter(|worker| self.queue.workers[*worker].may_run())
                .collect();
            for worker in running {
                self.run_chunk(worker, now);
            }
            for worker in 0..self.queue.workers.len() {
                let current = self.queue.workers[worker].service;
                if self.queue.workers[worker].window.is_empty()
                    && let Some(batch) = self.queue.next(worker, current, self.start, 0, now)
                {
                    assert_eq!(batch.service.author, batch.spec.author);
                }
            }
            self.check_cores();
        }
    }

    /// Changes the numbers of lent and of claimed cores.
    fn set_cores(&mut self, lent: usize, claimed: usize) {
        self.queue.lent = lent;
        self.queue.claimed = claimed;
        assert_eq!(self.queue.assign_cores(), 0);
        self.check_cores();
    }

    /// Checks that no core is lost, and that other authors have no more than the node lends. Their
    /// idle processes count, too.
    fn check_cores(&self) {
        let queue = &self.queue;
        assert_eq!(queue.cores(), queue.lent.max(queue.claimed));
        let is_other = |service: Service| service.author != Author::Own;
        let others = || queue.workers.iter().filter(|worker| worker.service.is_some_and(is_other));
        assert!(others().filter(|worker| worker.may_run()).count() <= queue.lent);
        assert!(others().map(WorkerState::taken).sum::<u64>() <= MEMORY);
    }

    /// Returns the numbers of running chunks of this node's user and of other authors.
    fn running(&self) -> (usize, usize) {
        let running = self.queue.workers.iter().filter(|worker| worker.may_run());
        let authors: Vec<Author> = running.filter_map(WorkerState::author).collect();
        let own = authors.iter().filter(|author| **author == Author::Own).count();
        (own, authors.len() - own)
    }

    /// Runs while a crowd attacks the authors `honest`, who have the given weights. Returns the
    /// part of the CPU time that each of them gets, and the longest time for which the first one
    /// gets none, in seconds.
    fn attack(&mut self, crowd: &Crowd, honest: &[(Author, u32)], seconds: u32) -> (Vec<f64>, u32) {
        let used =
            |machine: &Machine, author| machine.used.get(author).copied().unwrap_or_default();
        let before: Vec<Duration> = honest.iter().map(|(author, _)| used(self, author)).collect();
        let mut tickets = Vec::new();
        let mut gap = 0;
        let mut longest = 0;
        for _ in 0..seconds {
            tickets.retain(|ticket: &usize| self.chunks[*ticket].ended.is_none());
            while tickets.len() < crowd.keys {
                let key = fresh(self.chunks.len() as u32);
                tickets.push(self.submit(key, 1, crowd.needs, crowd.memory_bytes));
            }
            let weight = crowd.weight / crowd.keys as u32;
            let keys = tickets.iter().map(|ticket| (self.chunks[*ticket].author, weight));
            let weights = keys.chain(honest.iter().copied());
            let weights = weights.map(|(author, weight)| (id(author), weight)).collect();
            self.queue.shares.set_weights(weights);
            let first = used(self, &honest[0].0);
            self.run(Duration::from_secs(1));
            gap = if used(self, &honest[0].0) == first { gap + 1 } else { 0 };
            longest = longest.max(gap);
        }
        let total = f64::from(seconds) * self.queue.cores() as f64;
        let got =
            honest.iter().zip(before).map(|((author, _), before)| used(self, author) - before);
        (got.map(|got| got.as_secs_f64() / total).collect(), longest)
    }

    /// Runs the chunk of one sandbox process for one step, if the process has one.
    fn run_chunk(&mut self, worker: usize, now: Instant) {
        let Some(item) = self.queue.workers[worker].window.front() else { return };
        let ticket = item.chunk.ticket as usize;
        let chunk = &mut self.chunks[ticket];
        chunk.ran += STEP;
        *self.used.entry(chunk.author).or_default() += STEP;
        self.queue.charge_chunk(worker, chunk.author, STEP);
        if chunk.ran >= chunk.needs {
            chunk.ended = Some(self.now);
            self.queue.workers[worker].window.clear();
        } else if chunk.ran >= TURN / 2 {
            self.queue.preempt(worker, chunk.ran, now);
        }
        if self.queue.workers[worker].evicted.take().is_some() {
            self.chunks[ticket].ran = Duration::ZERO;
            let (mut window, _) = self.queue.workers[worker].clear();
            window.iter_mut().for_each(|item| item.evictions += 1);
            self.queue.push_front(program(), window);
        }
    }
}

#[test]
fn jobs_of_a_minute_beside_one_of_two_hours_take_less_than_twice_their_time() {
    let mut machine = Machine::new(1);
    let long = machine.submit(author(1), 1, ENDLESS, 1);
    for number in 2..=5 {
        machine.run(Duration::from_secs(200));
        let began = machine.now;
        let short = machine.submit(author(number), 1, Duration::from_secs(60), 1);
        machine.run(Duration::from_secs(120));
        let took = machine.chunks[short].ended.unwrap() - began;
        assert!(took < Duration::from_secs(105), "author {number}: {took:?}");
    }
    // The long chunk was suspended, and not started again.
    let ran = machine.chunks[long].ran;
    assert!(ran >= Duration::from_secs(1_030), "{ran:?}");
}

#[test]
fn a_paused_job_starts_no_chunk_and_learns_once_of_those_that_have_started() {
    let mut machine = Machine::new(1);
    let program = Native::new("sh".into()).into();
    let spec = Arc::new(ProgramSpec { program, ..ProgramSpec::default() });
    machine.submit_with(&spec, 3, STEP);
    machine.run(STEP);
    assert_eq!(machine.queue.pauses.begin(0), [0]);
    machine.run(10 * STEP);
    assert_eq!((machine.queue.waiting, machine.queue.pauses.begin(0)), (2, Vec::new()));
    machine.queue.pauses.end(0);
    machine.run(10 * STEP);
    assert_eq!(machine.queue.pauses.begin(0), [1, 2]);
}

#[test]
fn authors_with_long_and_short_chunks_get_equal_time() {
    for cores in 1..=3 {
        let mut machine = Machine::new(cores);
        machine.submit(author(1), 10, ENDLESS, 1);
        machine.submit(author(2), 4_000, Duration::from_millis(300), 1);
        machine.run(Duration::from_secs(600));
        let [one, two] = [1, 2].map(|number| machine.used[&author(number)].as_secs_f64());
        assert!((0.9..1.1).contains(&(one / two)), "{cores} cores: {one} s and {two} s");
        assert!(one + two > 0.98 * 600.0 * cores as f64, "a core was idle");
    }
}

#[test]
fn authors_get_time_in_proportion_to_their_weights() {
    for (cores, needs) in [(1, ENDLESS), (1, STEP), (2, ENDLESS), (2, STEP), (3, ENDLESS)] {
        let mut machine = Machine::new(cores);
        let weights = [(1, 900), (2, 50), (3, 50)];
        let weights = weights.map(|(number, weight)| (AuthorId([number; 32]), weight));
        machine.queue.shares.set_weights(weights.into());
        for number in 1..=3 {
            machine.submit(author(number), 40_000, needs, 1);
        }
        machine.run(Duration::from_secs(1_200));
        let total = 1_200.0 * cores as f64;
        let parts = [1, 2, 3].map(|number| machine.used[&author(number)].as_secs_f64() / total);
        let is_fair =
            (0.88..0.92).contains(&parts[0]) && parts[1..].iter().all(|part| *part > 0.04);
        assert!(is_fair, "{cores} cores, chunks of {needs:?}: {parts:?}");
    }
}

#[test]
fn fresh_keys_get_no_more_time_than_keys_that_stay() {
    for (cores, memory_bytes) in [(1, 1), (4, MEMORY)] {
        let mut machine = Machine::new(cores);
        let honest = [(author(1), 900_000), (author(2), 50_000)];
        for (author, _) in honest {
            machine.submit(author, 3_000, Duration::from_secs(2), 1);
        }
        let needs = Duration::from_millis(900);
        let crowd = Crowd { keys: 20, weight: 50_000, needs, memory_bytes };
        let (parts, _) = machine.attack(&crowd, &honest, 1_000);
        assert!(parts[0] > 0.87 && parts[1] > 0.045, "{cores} cores: {parts:?}");
    }
}

#[test]
fn new_keys_do_not_suspend_an_older_author_for_long() {
    for (keys, seconds) in [(1, 20), (60, 60)] {
        let mut machine = Machine::new(1);
        machine.submit(author(1), 1, ENDLESS, 1);
        machine.run(Duration::from_secs(100));
        let needs = Duration::from_secs(seconds);
        let crowd = Crowd { keys, weight: 1_000, needs, memory_bytes: 1 };
        let (parts, longest) = machine.attack(&crowd, &[(author(1), 1_000)], 1_000);
        let is_fair = parts[0] > 0.48 && longest <= 4;
        assert!(is_fair, "{keys} keys, chunks of {seconds} s: {parts:?}, {longest} s without time");
    }
}

#[test]
fn many_programs_or_jobs_do_not_give_an_author_more_time() {
    let mut machine = Machine::new(2);
    for memory_bytes in 1..=6 {
        machine.submit(author(1), 10, Duration::from_secs(30), memory_bytes);
    }
    machine.submit(author(2), 10, ENDLESS, 1);
    machine.submit(author(3), 10, ENDLESS, 1);
    machine.run(Duration::from_secs(600));
    for number in 1..=3 {
        let used = machine.used[&author(number)].as_secs();
        assert!((380..=420).contains(&used), "author {number} got {used} s of 400");
    }
}

#[test]
fn an_author_that_holds_all_memory_gives_it_back_again_and_again() {
    let mut machine = Machine::new(1);
    machine.submit(author(1), 1, ENDLESS, MEMORY);
    // The author is no longer new.
    machine.run(Duration::from_secs(60));
    // Each time, the large chunk may run twice as long as before, so that it ends at last.
    for seconds in [10, 20, 40] {
        let short = machine.submit(author(2), 1, Duration::from_secs(1), MEMORY);
        machine.run(Duration::from_secs(seconds / 2));
        assert!(machine.chunks[short].ended.is_none(), "{seconds} s");
        machine.run(Duration::from_secs(seconds));
        assert!(machine.chunks[short].ended.is_some(), "{seconds} s");
    }
}

#[test]
fn a_chunk_with_all_memory_leaves_other_authors_their_share() {
    let mut machine = Machine::new(4);
    machine.submit(author(1), 1, ENDLESS, MEMORY);
    machine.submit(author(2), 10_000, Duration::from_millis(300), 1);
    machine.run(Duration::from_secs(600));
    // The large chunk uses one core, and the others find no memory.
    let used = machine.used[&author(2)].as_secs();
    assert!(used > 900, "the other author got {used} s of 1200");
}

#[test]
fn several_authors_make_room_for_a_larger_chunk() {
    let mut machine = Machine::new(4);
    machine.submit(author(1), 1, ENDLESS, MEMORY / 2);
    machine.submit(author(2), 1, ENDLESS, MEMORY / 2);
    machine.run(Duration::from_secs(5));
    let large = machine.submit(author(3), 1, Duration::from_secs(1), MEMORY / 2 + 1);
    machine.run(Duration::from_secs(30));
    assert!(machine.chunks[large].ended.is_some());
}

#[test]
fn authors_that_hold_all_processes_make_room_for_every_other() {
    let mut machine = Machine::new(1);
    // With all processes, each author would have one.
    machine.queue.workers.truncate(10);
    let processes = machine.queue.workers.len() as u8;
    for number in 0..processes {
        machine.submit(author(number), 1, ENDLESS, 1);
    }
    machine.run(Duration::from_secs(10));
    for number in processes..3 * processes {
        let short = machine.submit(author(number), 1, Duration::from_secs(1), 1);
        machine.run(Duration::from_secs(150));
        assert!(machine.chunks[short].ended.is_some(), "author {number}");
    }
}

#[test]
fn chunks_of_this_nodes_user_run_first_and_without_a_pause() {
    let mut machine = Machine::new(1);
    machine.submit(author(1), 10, ENDLESS, 1);
    machine.run(Duration::from_secs(5));
    let own = machine.submit(Author::Own, 2, Duration::from_secs(10), 1);
    machine.run(Duration::from_secs(21));
    assert!(machine.chunks[own].ended.is_some());
    machine.run(Duration::from_secs(5));
    let used = machine.used[&author(1)];
    assert!(used > Duration::from_secs(9), "the other author got {used:?}");
}

#[test]
fn a_job_of_this_nodes_user_suspends_chunks_that_have_booked_all_memory() {
    for (cores, chunks, own_bytes) in [(1, 1, 1), (2, 1, 1), (2, 2, MEMORY), (4, 4, MEMORY / 2)] {
        let mut machine = Machine::new(cores);
        machine.submit(author(1), chunks, ENDLESS, MEMORY / chunks as u64);
        machine.run(Duration::from_secs(100));
        let own = machine.submit(Author::Own, 1, Duration::from_secs(5), own_bytes);
        machine.run(Duration::from_secs(2));
        // The node repeats its assignment of the cores at any time.
        machine.set_cores(cores, 0);
        assert_eq!(machine.running().0, 1, "{cores} cores");
        assert!(machine.queue.booked_by(WorkerState::may_run) <= MEMORY, "{cores} cores");
        machine.run(Duration::from_secs(5));
        assert!(machine.chunks[own].ended.is_some(), "{cores} cores");
        assert_eq!(machine.running(), (0, chunks));
        let is_whole = |chunk: &Submitted| chunk.ran > Duration::from_secs(99);
        assert!(machine.chunks[..chunks].iter().all(is_whole), "a chunk has started again");
    }
}

#[test]
fn a_chunk_that_fits_beside_the_users_goes_on() {
    let mut machine = Machine::new(2);
    machine.submit(author(1), 1, ENDLESS, MEMORY / 2);
    machine.run(Duration::from_secs(5));
    machine.submit(Author::Own, 1, ENDLESS, MEMORY / 2);
    machine.run(Duration::from_secs(5));
    assert_eq!(machine.running(), (1, 1));
}

#[test]
fn a_machine_without_memory_ends_the_largest_suspended_chunk_and_says_why() {
    let mut machine = Machine::new(2);
    machine.submit(author(1), 1, ENDLESS, 30);
    let large = machine.submit(author(2), 1, ENDLESS, 70);
    machine.run(Duration::from_secs(5));
    let relieve = |queue: &mut Queue| {
        (0..queue.workers.len()).for_each(|worker| queue.relieve(worker));
        queue.workers.iter().filter_map(WorkerState::eviction_notice).collect::<Vec<_>>()
    };
    assert_eq!(relieve(&mut machine.queue), [], "the user has no job");
    machine.submit(Author::Own, 1, ENDLESS, MEMORY);
    machine.run(Duration::from_secs(5));
    assert_eq!(machine.running(), (1, 0));
    let printed = Piece { stream: STDERR, at: 10, bytes: "50 %".into() };
    let log = Report::Log { ticket: large as u64, pieces: Pieces(vec![printed]), is_first: false };
    machine.queue.workers.iter_mut().for_each(|worker| worker.note_log(&log));
    let notices = relieve(&mut machine.queue);
    let [Report::Log { ticket, pieces, is_first: false }] = &notices[..] else {
        panic!("{notices:?}");
    };
    assert_eq!((*ticket, pieces.0[0].at), (large as u64, 14));
    let text = String::from_utf8_lossy(&pieces.0[0].bytes);
    assert!(text.starts_with("\nessaim: ") && text.contains("ran out of memory"), "{text}");
}

#[test]
fn memory_is_short_if_the_machine_or_a_control_group_has_little_left() {
    let is_short = |available_mib: u64, files: &[(&str, &str)]| {
        let root = tempfile::tempdir().unwrap();
        let memory =
            format!("MemTotal: {} kB\nMemAvailable: {} kB\n", 8 << 20, available_mib << 10);
        for (path, text) in [("proc/meminfo", memory.as_str())].iter().chain(files) {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        headroom::is_short_below(root.path())
    };
    assert!(is_short(500, &[]) && !is_short(1_000, &[]));
    let group = |limit| {
        [
            ("proc/self/cgroup", "0::/job/step\n"),
            ("sys/fs/cgroup/job/memory.max", limit),
            ("sys/fs/cgroup/job/memory.stat", "anon 950\nfile 50\n"),
        ]
    };
    assert!(is_short(4_000, &group("1000\n")));
    assert!(!is_short(4_000, &group("2000\n")) && !is_short(4_000, &group("max\n")));
}

/// Returns a chunk that needs a whole GPU.
fn gpu_chunk() -> Item {
    let gpus = essaim_jobs::native::WHOLE_GPU;
    let program = Native { gpus, ..Native::new("sh".into()) }.into();
    let spec = ProgramSpec { author: Author::Own, program, ..ProgramSpec::default() };
    let chunk = Chunk::new(0, 0, String::new());
    let spec = Arc::new(spec);
    Item { job: 0, spec, role: Role::Map, chunk, alone: false, evictions: 0, needed: 0 }
}

#[test]
fn a_gpu_is_given_only_after_a_fresh_answer_of_the_driver() {
    let Machine { mut queue, start, .. } = Machine::new(2);
    queue.gpus = vec![GpuState::default(); 2];
    let mut item = gpu_chunk();
    assert!(queue.free_gpus(0, &item, start).is_none() && !queue.lacks_gpus(&item));
    assert!(queue.begin_survey());
    queue.end_survey(&[true, false], start);
    assert_eq!(queue.free_gpus(0, &item, start + ENDLESS), None);
    // The driver sees the chunk that starts during the next question.
    assert!(queue.begin_survey());
    queue.equip(0, &mut item, start);
    assert_eq!(item.chunk.share.gpus, [1]);
    queue.workers[0].window.push_back(item);
    queue.end_survey(&[true, true], start);
    assert!(queue.lacks_gpus(&gpu_chunk()));
    queue.workers[0].window.clear();
    assert_eq!(queue.free_gpus(1, &gpu_chunk(), start), Some(vec![1]));
}

#[test]
fn a_gpu_that_an_idle_interpreter_keeps_goes_to_no_other_process() {
    let Machine { mut queue, start, .. } = Machine::new(2);
    queue.gpus = vec![GpuState::default(); 2];
    queue.end_survey(&[false, false], start);
    queue.workers[0].kept = Some(KeptGpus { indices: vec![1], part: 100 });
    queue.push(program(), [gpu_chunk()]);
    let free = |queue: &Queue, worker| queue.free_gpus(worker, &gpu_chunk(), start);
    assert_eq!([free(&queue, 0), free(&queue, 1)], [Some(vec![1]), Some(vec![0])]);
    assert!(!queue.must_release_gpus(0));
    queue.end_survey(&[true, false], start);
    assert_eq!([free(&queue, 0), free(&queue, 1)], [Some(vec![1]), None]);
    assert!(queue.must_release_gpus(0) && !queue.must_release_gpus(1));
}

#[test]
fn claimed_cores_work_for_the_user_while_other_authors_stand_still_with_all_memory() {
    let mut machine = Machine::new(2);
    machine.submit(author(1), 10, ENDLESS, MEMORY / 2);
    machine.run(Duration::from_secs(5));
    machine.set_cores(0, 2);
    let own = machine.submit(Author::Own, 6, Duration::from_secs(10), MEMORY / 2);
    let before = machine.used[&author(1)];
    machine.run(Duration::from_secs(5));
    assert_eq!(machine.running(), (2, 0));
    machine.run(Duration::from_secs(60));
    assert!(machine.chunks[own].ended.is_some());
    assert_eq!(machine.used[&author(1)], before);
    machine.set_cores(2, 0);
    machine.run(STEP);
    assert_eq!(machine.running(), (0, 2));
    assert!(machine.chunks[0].ran > Duration::from_secs(4), "the chunk has not started again");
}

#[test]
fn the_user_gets_the_claimed_or_the_lent_cores_and_others_only_lent_ones() {
    let mut machine = Machine::new(2);
    machine.submit(author(1), 10, ENDLESS, 1);
    machine.submit(author(2), 10_000, STEP, 1);
    let running = |machine: &mut Machine, lent, claimed| {
        machine.set_cores(lent, claimed);
        machine.run(Duration::from_secs(5));
        machine.running()
    };
    assert_eq!(running(&mut machine, 1, 4), (0, 1));
    machine.submit(Author::Own, 10, ENDLESS, 1);
    for (lent, claimed, own) in [(1, 4, 4), (0, 4, 4), (2, 1, 2), (0, 0, 0), (0, 3, 3), (1, 0, 1)] {
        assert_eq!(
            running(&mut machine, lent, claimed),
            (own, 0),
            "{lent} lent, {claimed} claimed"
        );
    }
}

#[test]
fn the_users_chunks_on_claimed_cores_keep_to_the_memory() {
    let mut machine = Machine::new(1);
    machine.set_cores(0, 4);
    machine.submit(Author::Own, 10, ENDLESS, MEMORY / 3);
    machine.run(Duration::from_secs(5));
    assert_eq!(machine.running(), (3, 0));
}

#[test]
#[cfg(unix)]
fn a_kill_that_comes_too_late_does_not_protect_the_next_process() {
    use std::process::{Command, Stdio};
    // Without a signal, the process ends with its input.
    let start = || {
        let mut cat = Command::new("cat");
        cat.stdin(Stdio::piped());
        Handle::start(cat, essaim_os::confine::Purpose::Run { memory_bytes: 0, file_bytes: 0 }, 0)
            .unwrap()
    };
    let mut worker = WorkerState { core: Some(Core::Lent), ..WorkerState::default() };
    for ticket in [1, 2] {
        worker.attach(start());
        worker.kill(ticket, Failure::Stopped);
        let status = worker.child.take().unwrap().child.wait().unwrap();
        assert_eq!(essaim_os::process::shell_status(status), Some(128 + 9), "process {ticket}");
        assert_eq!(worker.killed, Some((ticket, Failure::Stopped)));
    }
}

/// Adds a program that a job of `author` needs. Returns the handle of its compilation.
fn load(queue: &mut Queue, number: u8, author: Author) -> Cancel {
    let program = ProgramId::plain([number; 32]);
    let spec = Arc::new(ProgramSpec { author, ..ProgramSpec::default() });
    queue.jobs.insert(number.into(), (program, spec));
    let bytes = String::new().into();
    let cancel = Cancel::default();
    queue.uncompiled.push(Uncompiled { program, bytes, cancel: cancel.clone(), native: None });
    cancel
}

/// Returns the number of the next program to compile, and its author.
fn next_program(queue: &mut Queue) -> Option<(u8, Option<Author>)> {
    let (next, terms) = queue.next_program()?;
    Some((next.program.hash[0], terms.author))
}

#[test]
fn programs_are_compiled_on_lent_cores_only() {
    let mut machine = Machine::new(2);
    load(&mut machine.queue, 1, Author::Own);
    machine.set_cores(0, 0);
    assert!(machine.queue.next_program().is_none());
    machine.set_cores(1, 0);
    let (_, terms) = machine.queue.next_program().unwrap();
    let author = Some(Author::Own);
    assert_eq!(terms, Terms { threads: 1, memory_bytes: MEMORY, author });
}

#[test]
fn claimed_cores_compile_only_programs_that_this_nodes_user_needs() {
    let mut machine = Machine::new(1);
    let begun = load(&mut machine.queue, 1, author(1));
    assert_eq!(next_program(&mut machine.queue), Some((1, Some(author(1)))));
    machine.set_cores(0, 3);
    assert!(begun.is_suspended());
    let queue = &mut machine.queue;
    load(queue, 2, author(2));
    assert_eq!(next_program(queue), None);
    let own = load(queue, 3, Author::Own);
    assert_eq!(queue.next_program().unwrap().1.threads, 3);
    // The user's job ends, and the next one has the program of the other author.
    queue.jobs.get_mut(&3).unwrap().0 = ProgramId::plain([1; 32]);
    queue.suspend_compilers();
    assert!(!begun.is_suspended());
    assert!(!own.is_suspended(), "it occupies the user's only compiler");
    machine.set_cores(0, 0);
    assert!(begun.is_suspended() && own.is_suspended());
}

#[test]
fn an_author_whose_programs_compile_slowly_waits_for_the_others() {
    let mut machine = Machine::new(1);
    machine.submit(author(2), 1, ENDLESS, 1);
    let queue = &mut machine.queue;
    let [slow, _, short] = [(1, author(1)), (2, author(1)), (3, author(2))]
        .map(|(number, author)| load(queue, number, author));
    assert_eq!(next_program(queue), Some((1, Some(author(1)))));
    slow.set_used(Duration::from_secs(600));
    queue.end_compiling(&slow);
    assert_eq!(next_program(queue), Some((3, Some(author(2)))));
    queue.end_compiling(&short);
    assert_eq!(next_program(queue), None, "the other author has a chunk");
    queue.ready.clear();
    assert_eq!(next_program(queue), Some((2, Some(author(1)))));
}

#[test]
fn slow_compilations_leave_a_compiler_to_an_author_who_is_far_behind() {
    let mut queue = Machine::new(1).queue;
    let slow = [1, 2].map(|number| load(&mut queue, number, author(number)));
    assert!(slow.iter().all(|_| next_program(&mut queue).is_some()));
    load(&mut queue, 3, author(3));
    let mut stops_after = |time| {
        slow.iter().for_each(|slow| slow.set_used(time));
        assert_eq!(next_program(&mut queue), None);
        slow.iter().map(Cancel::stops).sum::<u32>()
    };
    // The time of new authors counts half.
    assert_eq!(stops_after(SHUT_OUT), 0);
    assert_eq!(stops_after(SHUT_OUT * 5 / 2), 1);
    let stopped = slow.iter().find(|slow| slow.stops() > 0).unwrap();
    queue.end_compiling(stopped);
    assert_eq!(next_program(&mut queue), Some((3, Some(author(3)))));
}

#[test]
fn a_program_that_no_job_needs_waits_for_all_others() {
    let mut machine = Machine::new(1);
    machine.submit(author(1), 1, ENDLESS, 1);
    let queue = &mut machine.queue;
    load(queue, 1, author(2));
    queue.jobs.clear();
    assert_eq!(next_program(queue), None);
    load(queue, 2, author(3));
    assert_eq!(next_program(queue), Some((2, Some(author(3)))));
    queue.ready.clear();
    assert_eq!(next_program(queue), Some((1, None)));
}

#[test]
fn a_crowd_with_low_weights_does_not_delay_the_program_of_another_author() {
    let mut queue = Machine::new(1).queue;
    let weights = [1, 1, 1, 1, 4];
    let weights = (1..).zip(weights).map(|(number, weight)| (AuthorId([number; 32]), weight));
    queue.shares.set_weights(weights.collect());
    (1..=5).for_each(|number| drop(load(&mut queue, number, author(number))));
    let order: Vec<_> = (0..2).filter_map(|_| next_program(&mut queue)).collect();
    assert_eq!(order, [(5, Some(author(5))), (1, Some(author(1)))]);
}

#[test]
fn one_compiler_is_for_this_nodes_user_and_two_for_all_others() {
    let mut machine = Machine::new(3);
    machine.submit(author(1), 2, ENDLESS, 1);
    machine.run(STEP);
    let queue = &mut machine.queue;
    load(queue, 1, author(1));
    load(queue, 2, author(1));
    let (_, terms) = queue.next_program().unwrap();
    assert_eq!(terms.threads, 1, "the other cores have chunks");
    assert_eq!(next_program(queue), None, "one author has one compiler");
    load(queue, 3, author(2));
    load(queue, 4, author(3));
    assert_eq!(next_program(queue), Some((3, Some(author(2)))));
    assert_eq!(next_program(queue), None);
    load(queue, 5, Author::Own);
    load(queue, 6, Author::Own);
    assert_eq!(next_program(queue), Some((5, Some(Author::Own))));
    assert_eq!(next_program(queue), None);
}

#[test]
fn the_compiled_programs_of_other_people_have_limited_space() {
    let mut queue = Machine::new(1).queue;
    let compiled = |len| {
        let file = tempfile::tempfile().unwrap();
        file.set_len(len).unwrap();
        file
    };
    // A loaded program, whose file the cache may have removed.
    queue.programs.values_mut().for_each(|loading| loading.compiled = Some(compiled(60).into()));
    load(&mut queue, 1, author(1));
    load(&mut queue, 2, Author::Own);
    let fits =
        |number, len| queue.check_space(ProgramId::plain([number; 32]), compiled(len), 100).is_ok();
    assert!(fits(1, 40) && !fits(1, 41));
    assert!(fits(2, 41), "this node's user comes first");
}
