//! Runner that simulates many random seeds on all cores. Each world runs in one thread and is
//! independent of the others, so the output does not depend on the scheduling of threads.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::process::{Command, ExitCode};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::thread;
use std::time::Duration;

use coordinator_free::Reason;
use essaim_sim::world::{Outcome, World};

use crate::draw::draw;
use crate::menu::{Kind, MENU, Menu};

/// Default number of simulated seeds. With that many, every fault occurs, and occurs together with
/// others.
pub const SEEDS: u64 = 1_000;
/// Number of simulated seeds after which a fault that was requested by name must have occurred.
const NAMED: u64 = 100;
/// Number of seeds of which one runs twice, to check that the same seed gives the same bytes.
const TWICE: u64 = 20;
/// Number of seeds that also run in another process, to detect a dependence on the process. They
/// are the first ones.
const ELSEWHERE: u64 = 3;
/// Number of seeds between two reports of progress.
const PROGRESS: u64 = 1_000;
/// Number of wrong results that a job must stay below if the author's node runs chunks, and the
/// number of chunks for which that is 5 %. Larger jobs must stay below that share.
const PROMISED: (u64, u64) = (100, 2_000);
/// Number of stated bounds of which one may be false.
const CONFIDENCE: u64 = 100;
/// Names of events that must occur in a full test run, besides those of the faults.
const ALWAYS: [&str; 2] = ["collected", "replicas compared"];

thread_local! {
    /// Message and location of this thread's last panic.
    static PANIC: RefCell<String> = const { RefCell::new(String::new()) };
}

/// Options of a run of the simulator.
pub struct Runner {
    pub seeds: Range<u64>,
    pub menu: Menu,
    /// Number of worlds that are simulated at the same time.
    pub threads: usize,
    pub trace: bool,
    /// True if the run stops at the first failure. All seeds before it have then run.
    pub first: bool,
    /// True if only the hash of each simulation and one hash over all of them are printed.
    pub hashes: bool,
}

/// Statistics over all simulated seeds.
#[derive(Default)]
struct Totals {
    passed: u64,
    failures: BTreeMap<u64, String>,
    /// Hashes of the first simulations, by their seeds.
    hashes: BTreeMap<u64, String>,
    faults: BTreeMap<&'static str, u64>,
    drawn: BTreeMap<&'static str, u64>,
    kinds: BTreeMap<&'static str, u64>,
    ends: BTreeMap<String, u64>,
    events: u64,
    rejected: u64,
    wastes: Vec<f64>,
    longest: (Duration, u64),
    nobodys: (usize, u64),
    most_sent: [(u64, u64); 2],
    /// Numbers of chunks, accepted wrong results and banned honest nodes, in simulations with
    /// liars. The first entry is for simulations in which the author's node runs chunks, the second
    /// for the others.
    attacked: [(u64, u64, u64); 2],
    /// Number of simulations with liars, and of those in which the job has failed for a wrong result.
    lied_to: (u64, u64),
    /// Number of bounds stated in simulations with liars, and of those that were false.
    bounds: (u64, u64),
    /// Largest number of wrong results per million in a large job that is done, if the author's node
    /// runs chunks, and its seed.
    most_wrong: (u64, u64),
}

impl Totals {
    fn add(&mut self, seed: u64, outcome: &Outcome) {
        if ["attack", "liar", "sybils", "tabs"].iter().any(|kind| outcome.drawn.contains(kind)) {
            self.add_attacked(seed, outcome);
        }
        self.passed += 1;
        self.events += outcome.events;
        self.rejected += outcome.rejected;
        outcome
            .faults
            .iter()
            .for_each(|(name, count)| *self.faults.entry(name).or_default() += count);
        outcome
            .kinds
            .iter()
            .for_each(|(name, count)| *self.kinds.entry(name).or_default() += count);
        outcome.drawn.iter().for_each(|name| *self.drawn.entry(name).or_default() += 1);
        *self.ends.entry(format!("{:?}", outcome.reason)).or_default() += 1;
        self.wastes.push(outcome.waste);
        self.longest = self.longest.max((outcome.makespan, seed));
        self.nobodys = self.nobodys.max((outcome.nobodys, seed));
        self.most_sent[0] = self.most_sent[0].max((outcome.most_sent.messages, seed));
        self.most_sent[1] = self.most_sent[1].max((outcome.most_sent.bytes, seed));
    }

    fn add_attacked(&mut self, seed: u64, outcome: &Outcome) {
        let (chunks, wrong, bans) = &mut self.attacked[usize::from(outcome.author_is_idle)];
        *bans += outcome.honest_banned;
        self.lied_to.0 += 1;
        if outcome.reason != Some(Reason::Done) {
            self.lied_to.1 += 1;
            return;
        }
        *chunks += outcome.chunks;
        *wrong += outcome.wrong;
        if let Some(share) = outcome.bound.share()
            && outcome.bound.results() > 0
        {
            let bound = (share * outcome.bound.results() as f64).max(1.0);
            self.bounds.0 += 1;
            self.bounds.1 += u64::from(outcome.wrong as f64 >= bound);
        }
        if !outcome.author_is_idle && outcome.chunks >= PROMISED.1 {
            self.most_wrong =
                self.most_wrong.max((outcome.wrong * 1_000_000 / outcome.chunks, seed));
        }
    }

    fn print(&mut self) {
        self.wastes.sort_by(f64::total_cmp);
        let waste = |part: usize| {
            100.0 * self.wastes.get(self.wastes.len() * part / 100).copied().unwrap_or_default()
        };
        println!(
            "{} events; outcomes {:?}; {} messages rejected",
            self.events, self.ends, self.rejected
        );
        println!("waste: median {:.1} %, 99 of 100 below {:.1} %", waste(50), waste(99));
        println!("the longest world took {:.1?} (seed {})", self.longest.0, self.longest.1);
        println!("a chunk had no holder for up to {} s (seed {})", self.nobodys.0, self.nobodys.1);
        let [messages, bytes] = self.most_sent;
        println!(
            "besides answers, a node sent up to {} messages (seed {}) and {} bytes (seed {}) per second",
            messages.0, messages.1, bytes.0, bytes.1
        );
        for (name, (chunks, wrong, bans)) in ["runs chunks", "runs none"].iter().zip(self.attacked)
        {
            println!(
                "liars, and the author's node {name}: {wrong} of {chunks} results wrong, {bans} honest bans"
            );
        }
        let percent = self.most_wrong.0 as f64 / 1e4;
        let seed = self.most_wrong.1;
        println!(
            "the worst large job whose author runs chunks: {percent:.2} % wrong (seed {seed})"
        );
        let (jobs, failed) = self.lied_to;
        let (stated, untrue) = self.bounds;
        println!("{failed} of {jobs} jobs with liars or tabs failed, and named a wrong output");
        println!("{untrue} of the {stated} bounds that the others stated were false");
        println!("messages {:?}", self.kinds);
        println!("worlds with {:?}", self.drawn);
        println!("faults {:?}", self.faults);
    }
}

impl Runner {
    pub fn run(&self) -> ExitCode {
        if self.hashes {
            self.print_hashes();
            return ExitCode::SUCCESS;
        }
        std::panic::set_hook(Box::new(|panic| {
            PANIC.with(|last| *last.borrow_mut() = panic.to_string().replace('\n', " "));
        }));
        let one = self.seeds.end - self.seeds.start == 1;
        if one {
            println!("{:#?}", draw(self.seeds.start, &self.menu));
        } else {
            let from = self.seeds.start;
            let seeds = self.seeds.end - self.seeds.start;
            println!("cargo sim --from {from} --seeds {seeds}{}", self.menu.options());
        }
        let next = AtomicU64::new(self.seeds.start);
        let totals = Mutex::new(Totals::default());
        let work = || {
            loop {
                let seed = next.fetch_add(1, Ordering::Relaxed);
                if !self.seeds.contains(&seed)
                    || (self.first && !totals.lock().unwrap().failures.is_empty())
                {
                    return;
                }
                let result = self.judge(seed, one);
                if let (true, Ok(outcome)) = (one, &result) {
                    println!("{outcome:#?}");
                }
                let mut totals = totals.lock().unwrap();
                match result {
                    Ok(outcome) => {
                        if seed < self.seeds.start + ELSEWHERE {
                            totals.hashes.insert(seed, outcome.hash.clone());
                        }
                        totals.add(seed, &outcome);
                    }
                    Err(error) => {
                        eprintln!("seed {seed}: {}", error.lines().next().unwrap_or_default());
                        totals.failures.insert(seed, error);
                    }
                }
                let done = totals.passed + totals.failures.len() as u64;
                if done.is_multiple_of(PROGRESS) {
                    eprintln!("{done} seeds, {} failed", totals.failures.len());
                }
            }
        };
        thread::scope(|scope| (0..self.threads).for_each(|_| drop(scope.spawn(work))));
        let mut totals = totals.into_inner().unwrap();
        if self.seeds.end - self.seeds.start >= NAMED {
            self.compare_elsewhere(&mut totals);
        }
        totals.print();
        self.verdict(&totals)
    }

    /// Runs the first seeds again in another process, and compares the hashes.
    fn compare_elsewhere(&self, totals: &mut Totals) {
        let mut program = Command::new(std::env::current_exe().unwrap());
        program.args([
            "--hashes",
            "--from",
            &self.seeds.start.to_string(),
            "--seeds",
            &ELSEWHERE.to_string(),
        ]);
        let output = program.args(self.menu.options().split_whitespace()).output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        for (seed, hash) in std::mem::take(&mut totals.hashes) {
            if !text.lines().any(|line| line == format!("{seed} {hash}")) {
                let error =
                    format!("not reproducible in another process: {hash} here, and there: {text}");
                totals.failures.insert(seed, error);
            }
        }
    }

    /// Prints the hash of each simulation in the order of the seeds, and one hash over all of them.
    fn print_hashes(&self) {
        let mut all = blake3::Hasher::new();
        for (seed, hash) in on_all_cores(self.seeds.clone(), |seed| self.hash(seed)) {
            let line = format!("{seed} {hash}\n");
            all.update(line.as_bytes());
            print!("{line}");
        }
        println!("all {}", &all.finalize().to_hex()[..16]);
    }

    fn hash(&self, seed: u64) -> String {
        self.simulate(seed, false).map_or_else(|error| error, |outcome| outcome.hash)
    }

    fn verdict(&self, totals: &Totals) -> ExitCode {
        let mut failed = totals.failures.len();
        let commit = commit();
        for (seed, error) in &totals.failures {
            println!("seed {seed} FAILED at commit {commit}: {error}");
            println!("  replay: cargo sim --seed {seed}{} --trace", self.menu.options());
        }
        for name in self.must_happen().filter(|name| !totals.faults.contains_key(name)) {
            println!("\"{name}\" never occurred: no scenario produces it any more");
            failed += 1;
        }
        let (stated, untrue) = totals.bounds;
        if untrue > 1 + stated / CONFIDENCE {
            println!("too many bounds were false: {untrue} of {stated}");
            failed += 1;
        }
        let word = if failed == 0 { "ok" } else { "FAILED" };
        println!("test result: {word}. {} passed; {failed} failed; commit {commit}", totals.passed);
        if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
    }

    /// Returns the names of the events that must have occurred. In a full run, these are all
    /// events; in a smaller run, those of the faults that were requested by name, which are planned
    /// in every world.
    fn must_happen(&self) -> impl Iterator<Item = &'static str> {
        let seeds = self.seeds.end - self.seeds.start;
        let all = seeds >= SEEDS && self.menu.only.is_none();
        let named = move |kind: &Kind| {
            seeds >= NAMED && self.menu.with.iter().any(|name| name == kind.name)
        };
        let kinds =
            MENU.iter().filter(move |kind| if all { self.menu.has(kind) } else { named(kind) });
        let always = ALWAYS.iter().filter(move |_| all);
        kinds.flat_map(|kind| kind.fires).chain(always).copied()
    }

    fn judge(&self, seed: u64, one: bool) -> Result<Outcome, String> {
        let outcome = self.simulate(seed, self.trace && one)?;
        if outcome.honest_banned > 0 {
            return Err(format!("{} honest nodes were banned", outcome.honest_banned));
        }
        let Outcome { wrong, chunks, .. } = outcome;
        let is_promised = !outcome.author_is_idle && !outcome.drawn.contains(&"asked");
        let is_beyond = wrong * PROMISED.1 >= PROMISED.0 * chunks.max(PROMISED.1);
        if is_promised && is_beyond && outcome.reason == Some(Reason::Done) {
            return Err(format!("the job is done with {wrong} wrong results of {chunks}"));
        }
        if one || seed.is_multiple_of(TWICE) {
            let again = self.simulate(seed, false)?.hash;
            if again != outcome.hash {
                return Err(format!("not reproducible: {} and {again}", outcome.hash));
            }
        }
        Ok(outcome)
    }

    fn simulate(&self, seed: u64, trace: bool) -> Result<Outcome, String> {
        let run = || {
            World::new(seed, draw(seed, &self.menu), trace).run().map_err(|halt| halt.to_string())
        };
        catch_unwind(AssertUnwindSafe(run))
            .unwrap_or_else(|_| PANIC.with(|last| Err(last.borrow().clone())))
    }
}

/// Runs a simulation for each number on all cores. Returns the results in the order of the numbers.
pub fn on_all_cores<T: Send>(
    numbers: Range<u64>,
    run: impl Fn(u64) -> T + Sync,
) -> BTreeMap<u64, T> {
    let next = AtomicU64::new(numbers.start);
    let results = Mutex::new(BTreeMap::new());
    let work = || {
        loop {
            let number = next.fetch_add(1, Ordering::Relaxed);
            if !numbers.contains(&number) {
                return;
            }
            let result = run(number);
            results.lock().unwrap().insert(number, result);
        }
    };
    thread::scope(|scope| (0..cores()).for_each(|_| drop(scope.spawn(work))));
    results.into_inner().unwrap()
}

/// Returns the default number of threads that run simulations at the same time.
pub fn cores() -> usize {
    thread::available_parallelism().map_or(1, std::num::NonZero::get)
}

/// Returns the commit under test, as reported by git.
fn commit() -> String {
    let git = |args: &[&str]| {
        let output = Command::new("git")
            .args(args)
            .output()
            .ok()
            .filter(|output| output.status.success())?;
        Some(String::from_utf8_lossy(&output.stdout).trim().to_owned())
    };
    let Some(head) = git(&["rev-parse", "--short", "HEAD"]) else { return "unknown".into() };
    let clean = git(&["status", "--porcelain", "--untracked-files=no"])
        .is_some_and(|changes| changes.is_empty());
    if clean { head } else { head + "-dirty" }
}
