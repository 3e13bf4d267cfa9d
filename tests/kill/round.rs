//! One round of the test: a job whose processes are killed and restarted until it is done.

use std::collections::BTreeSet;
use std::fmt::{self, Display};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use essaim_test_support::{PATIENCE, World, root, run, until_every};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use crate::process::Process;
use crate::work::{Here, Text, look};

/// Interval at which the test checks if it is time to kill a process.
const INTERVAL: Duration = Duration::from_millis(1);

/// Numbers of kills and of chunk runs over all rounds.
#[derive(Debug, Default)]
pub struct Tally {
    /// Number of authors killed before their job was saved. The next fields count authors killed
    /// with no output safe, with some, and with all.
    before: u32,
    none: u32,
    some: u32,
    all: u32,
    /// Number of authors killed after their job was finished and forgotten.
    after: u32,
    /// Number of kills of workers alone. The next field counts kills of workers together with the
    /// author.
    workers: u32,
    both: u32,
    /// Number of kills that came after the process had ended.
    late: u32,
    chunks: u64,
    ran: u64,
    /// Number of runs of chunks whose output was already safe, by workers that could not know it.
    again: u64,
    /// Total running time of author's processes that were not killed, in milliseconds, and their
    /// number.
    lives: (u64, u64),
}

impl Tally {
    /// Returns true if every kind of kill has occurred.
    pub fn is_varied(&self) -> bool {
        [self.before, self.none, self.some, self.all, self.workers, self.both]
            .iter()
            .all(|seen| *seen > 0)
    }

    /// Returns the average lifetime of an author's process that is not killed, in milliseconds.
    fn life_ms(&self) -> u64 {
        self.lives.0.checked_div(self.lives.1).unwrap_or(2_000)
    }
}

impl Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Tally {
            before, none, some, all, after, workers, both, late, chunks, ran, again, ..
        } = self;
        write!(
            f,
            "authors killed: {before} before their job was on the disk, {none} with nothing safe, {some} with some, \
             {all} with all, {after} at the very end; workers killed: {workers} times alone, {both} with the author; \
             {late} came too late; {chunks} chunks, {ran} runs, {again} of them of what was safe already, by workers that could not know"
        )
    }
}

/// Time at which a process is killed.
#[derive(Debug)]
enum When {
    /// Time after the start of the author's process.
    After(Duration),
    /// Time after the author has printed a number of bytes.
    Printed(usize, Duration),
}

/// The processes to kill.
#[derive(Debug)]
struct Victims {
    author: bool,
    workers: Vec<usize>,
}

/// The state of the job when an author was killed.
struct Death {
    /// Chunks whose outputs were safe on the author's disk.
    safe: BTreeSet<u32>,
    /// Number of chunks that each process had run.
    ran: Vec<usize>,
    /// True if some workers died with the author and some survived. The survivors take over chunks
    /// that may be safe.
    inherited: bool,
}

pub struct Round {
    seed: u64,
    born: Instant,
    rng: SmallRng,
    world: World,
    text: Text,
    input: PathBuf,
    spooled: bool,
    author_cpus: &'static str,
    sandbox: &'static str,
    home: PathBuf,
    /// All processes that this round has started, including dead ones.
    processes: Vec<Process>,
    /// Home folder of each worker, and the number of its current process.
    workers: Vec<(PathBuf, usize)>,
    deaths: Vec<Death>,
    /// Number of outputs that the author reported as safe just before it was killed.
    told: u64,
    workers_died: bool,
    trail: Vec<String>,
}

impl Round {
    pub fn new(seed: u64) -> Round {
        let mut rng = SmallRng::seed_from_u64(seed);
        let world = World::new(&format!("kill{seed}"));
        let text = Text::draw(&mut rng);
        Round {
            seed,
            born: Instant::now(),
            input: world.file("input", &text.bytes),
            spooled: rng.random_ratio(1, 2),
            author_cpus: if rng.random_ratio(1, 4) { "1" } else { "0" },
            sandbox: if rng.random_ratio(1, 4) { "process" } else { "none" },
            home: world.dir.path().join("author"),
            rng,
            world,
            text,
            processes: Vec::new(),
            workers: Vec::new(),
            deaths: Vec::new(),
            told: 0,
            workers_died: false,
            trail: Vec::new(),
        }
    }

    /// Returns the history of the round, and keeps all files of the test for analysis.
    pub fn report(&mut self) -> String {
        self.world.dir.disable_cleanup(true);
        format!(
            "  {}\n  the output of the processes is in {}",
            self.trail.join("\n  "),
            self.world.dir.path().display()
        )
    }

    /// Kills and restarts processes until the job is done.
    ///
    /// # Panics
    /// Panics if an output is lost, wrong or computed again, or a home does not open.
    pub fn play(&mut self, tally: &mut Tally) {
        let workers = self.rng.random_range(1..=3);
        self.note(format!(
            "seed {}: {workers} workers, {} chunks, an author with {} cores in sandbox {}, input {}",
            self.seed,
            self.text.chunks(),
            self.author_cpus,
            self.sandbox,
            if self.spooled { "spooled" } else { "a file" }
        ));
        for number in 0..workers {
            let home = self.world.dir.path().join(format!("worker{number}"));
            let process = self.join(&home);
            self.workers.push((home, process));
        }
        self.all_joined();
        let mut kills = self.rng.random_range(1..=3);
        let mut here = None;
        loop {
            let began = Instant::now();
            let undisturbed = kills == 0;
            let author = self.author(here.as_ref());
            let mut killed = false;
            while kills > 0 && !killed && self.processes[author].is_alive() {
                kills -= 1;
                killed = self.strike(author, began, tally);
            }
            if killed {
                here = self.find(author, here.as_ref(), tally);
                self.rise();
                if here.is_none() && self.processes[author].printed() == self.text.bytes {
                    break;
                }
            } else {
                self.finish(author, here.as_ref());
                if undisturbed {
                    tally.lives.0 += began.elapsed().as_millis() as u64;
                    tally.lives.1 += 1;
                }
                break;
            }
        }
        self.account(tally);
    }

    fn note(&mut self, what: impl Display) {
        self.trail.push(format!("{:>6} ms: {what}", self.born.elapsed().as_millis()));
    }

    fn start(&mut self, command: Command, name: &str) -> usize {
        let number = self.processes.len();
        self.processes
            .push(Process::start(command, self.world.dir.path().join(format!("{number}-{name}"))));
        number
    }

    /// Starts a worker with the home folder `home`.
    fn join(&mut self, home: &Path) -> usize {
        let mut command = self.world.bare("join");
        command.args(["--cpus", "1"]).arg("--home").arg(home);
        self.start(command, "join")
    }

    /// Starts an author that continues the saved job, or submits the job.
    fn author(&mut self, here: Option<&Here>) -> usize {
        let verb = if here.is_some() { "attach" } else { "run" };
        let mut command = self.world.bare(verb);
        command
            .args(["--cpus", self.author_cpus, "--sandbox", self.sandbox])
            .arg("--home")
            .arg(&self.home);
        match here {
            Some(here) => {
                command.arg(&here.job);
            }
            None => {
                let program = root().join("tests/kill/work.wat");
                command.args(["--block", "1"]).arg(program);
                if self.spooled {
                    command.stdin(File::open(&self.input).unwrap());
                } else {
                    command.arg(&self.input);
                }
            }
        }
        self.note(format!("process {}: {verb}", self.processes.len()));
        self.start(command, verb)
    }

    fn all_joined(&self) {
        self.workers
            .iter()
            .for_each(|(_, process)| drop(self.processes[*process].wait_for("joined")));
    }

    /// Kills random processes at a random instant, and returns true if the author was killed.
    fn strike(&mut self, author: usize, began: Instant, tally: &mut Tally) -> bool {
        let when = self.when(tally);
        let victims = self.victims();
        let mut reached = None;
        wait_until(|| {
            let process = &mut self.processes[author];
            let since = match when {
                When::After(_) => Some(began),
                When::Printed(bytes, _) => {
                    reached =
                        reached.or_else(|| (process.printed_len() >= bytes).then(Instant::now));
                    reached
                }
            };
            let (When::After(pause) | When::Printed(_, pause)) = when;
            since.is_some_and(|since| since.elapsed() >= pause) || !process.is_alive()
        });
        self.told = if self.rng.random_ratio(1, 3) { self.sealed() } else { 0 };
        let in_time = self.processes[author].is_alive();
        let author_first = self.rng.random_ratio(1, 2);
        let mut killed = author_first && victims.author && self.processes[author].kill();
        for worker in &victims.workers {
            self.workers_died |= self.processes[self.workers[*worker].1].kill();
        }
        killed |= !author_first && victims.author && self.processes[author].kill();
        self.note(format!("{when:?}, {victims:?}, killed: {killed}"));
        match (killed, victims.workers.is_empty()) {
            (true, false) => tally.both += 1,
            (false, false) if in_time => tally.workers += 1,
            (false, _) => tally.late += 1,
            (true, true) => {}
        }
        if !killed {
            self.rise();
        }
        killed
    }

    /// Returns the number of outputs that `essaim jobs` reports as safe.
    fn sealed(&self) -> u64 {
        let listed = run(self.world.bare("jobs").arg("--json").arg("--home").arg(&self.home), b"");
        listed.unfinished_jobs().first().and_then(|job| job["sealed"].as_u64()).unwrap_or(0)
    }

    fn when(&mut self, tally: &Tally) -> When {
        let whole = self.text.bytes.len();
        match self.rng.random_range(0..7) {
            // During the start: the job is not saved yet, or has just been saved.
            0 | 1 => When::After(Duration::from_millis(self.rng.random_range(0..300))),
            2 => When::After(Duration::from_millis(self.rng.random_range(0..=tally.life_ms()))),
            3 | 4 => {
                let bytes = self.rng.random_range(1..=whole);
                When::Printed(bytes, Duration::from_millis(self.rng.random_range(0..50)))
            }
            _ => When::Printed(whole, Duration::from_millis(self.rng.random_range(0..20))),
        }
    }

    fn victims(&mut self) -> Victims {
        let (author, some) = match self.rng.random_range(0..5) {
            0 | 1 => (true, false),
            2 => (false, true),
            _ => (true, true),
        };
        let mut workers = Vec::new();
        if some {
            let all = self.rng.random_ratio(1, 2);
            let one = self.rng.random_range(0..self.workers.len());
            workers.extend((0..self.workers.len()).filter(|worker| all || *worker == one));
        }
        Victims { author, workers }
    }

    /// Checks the files that a killed author left in its home folder.
    fn find(&mut self, author: usize, before: Option<&Here>, tally: &mut Tally) -> Option<Here> {
        let author = &self.processes[author];
        let printed = author.printed();
        assert!(self.text.bytes.starts_with(&printed), "the printed output is wrong");
        let here = look(&self.home, &self.text);
        let listed = self.world.jobs(&self.home);
        assert_eq!(listed.len(), usize::from(here.is_some()), "{listed:?}");
        let Some(here) = here else {
            if printed == self.text.bytes {
                tally.after += 1;
            } else {
                let acknowledged = before.is_some() || author.event("submitted").is_some();
                assert!(!acknowledged, "the submitted job is lost");
                tally.before += 1;
            }
            return None;
        };
        assert_eq!(listed[0]["sealed"], here.safe.len(), "{listed:?}");
        let acknowledged = (0..self.text.whole_in(printed.len()) as u32)
            .chain(before.into_iter().flat_map(|b| b.safe.clone()));
        let lost: Vec<u32> = acknowledged.filter(|chunk| !here.safe.contains(chunk)).collect();
        assert!(lost.is_empty(), "the outputs {lost:?} were safe and are lost");
        assert!(
            here.safe.len() as u64 >= self.told,
            "{} outputs were reported as safe, {} are",
            self.told,
            here.safe.len()
        );
        self.note(format!("{} of {} outputs are safe", here.safe.len(), self.text.chunks()));
        match here.safe.len() {
            0 => tally.none += 1,
            all if all == self.text.chunks() => tally.all += 1,
            _ => tally.some += 1,
        }
        let ran = self.processes.iter().map(|process| process.ran().len()).collect();
        let dead = self
            .workers
            .iter()
            .filter(|(_, process)| self.processes[*process].was_killed())
            .count();
        let inherited = (1..self.workers.len()).contains(&dead);
        self.deaths.push(Death { safe: here.safe.clone(), ran, inherited });
        Some(here)
    }

    /// Restarts the killed workers with their home folders.
    fn rise(&mut self) {
        for at in 0..self.workers.len() {
            if self.processes[self.workers[at].1].was_killed() {
                let home = self.workers[at].0.clone();
                self.workers[at].1 = self.join(&home);
            }
        }
        self.all_joined();
    }

    /// Waits until the author finishes the job.
    fn finish(&mut self, author: usize, here: Option<&Here>) {
        let process = &mut self.processes[author];
        wait_until(|| !process.is_alive());
        assert!(process.succeeded(), "the author failed: {}", process.said());
        if let Some(here) = here {
            assert_eq!(process.wait_for("attached")["sealed"], here.safe.len());
        }
        assert!(process.printed() == self.text.bytes, "the output differs");
        assert!(look(&self.home, &self.text).is_none(), "a finished job is still in the home");
    }

    /// Checks that no chunk was run again after its output was safe, except for the author's sample.
    fn account(&self, tally: &mut Tally) {
        let ran: Vec<Vec<u32>> = self.processes.iter().map(Process::ran).collect();
        for death in &self.deaths {
            for (number, ran) in ran.iter().enumerate() {
                // A process cannot know that the chunk it runs at that instant is safe.
                let since = death.ran.get(number).map_or(0, |ran| ran + 1).min(ran.len());
                let again: Vec<u32> = ran[since..]
                    .iter()
                    .copied()
                    .filter(|chunk| death.safe.contains(chunk))
                    .collect();
                if death.inherited {
                    tally.again += again.len() as u64;
                } else {
                    // The author runs a sample of the workers' results again: about one in twenty.
                    let is_worker = self.processes[number].is_worker();
                    let sample = if is_worker { 0 } else { 3 + death.safe.len() / 4 };
                    assert!(
                        again.len() <= sample,
                        "process {number} ran the safe chunks {again:?} again"
                    );
                }
            }
        }
        let total: usize = ran.iter().map(Vec::len).sum();
        tally.chunks += self.text.chunks() as u64;
        tally.ran += total as u64;
        if self.workers.len() == 1 && self.author_cpus == "0" && !self.workers_died {
            assert_eq!(
                total,
                self.text.chunks(),
                "a single worker that survived ran a chunk twice"
            );
        }
    }
}

fn wait_until(condition: impl FnMut() -> bool) {
    until_every(INTERVAL, PATIENCE, "the author hangs", condition);
}
