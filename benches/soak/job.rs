//! The honest jobs of the soak. Each has a file and values of its own. Its output is compared with
//! one that this process computes without the program.

use std::fmt::Write as _;
use std::fs::{self, File};
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::thread::sleep;
use std::time::{Duration, Instant};

use essaim_test_support::{World, root};

use crate::nodes::apart;
use crate::{Interrupted, check_interruption};

/// Name of the program, as the announcements of the jobs contain it.
pub const PROGRAM: &str = "work";
/// Authors of the jobs, in turn. Each has a name, and the number of cores of the author's own node.
pub const AUTHORS: [(&str, u16); 2] = [("author with one core", 1), ("author without cores", 0)];
/// Number of chunks of each job, which take some seconds together.
const CHUNKS: usize = 4_000;
/// Number of steps that the program makes for each chunk.
const STEPS: u64 = 1_500_000;
/// Length of the file that each node needs for a job, in bytes. The file is sent as several pieces.
const TABLE_BYTES: usize = 512 << 10;
/// Time after which a job counts as stuck.
const PATIENCE: Duration = Duration::from_secs(150);
/// Number of faulty jobs after which no more jobs are started.
const MOST_WRONG: usize = 10;
/// Interval between checks whether a job has ended.
const LOOK_EVERY: Duration = Duration::from_millis(5);
/// Number of lines of a failed command's messages that are printed.
const SAID_LINES: usize = 8;

/// Factor and summand of the program's steps. Each step is `x ← FACTOR · x + SUMMAND`.
const FACTOR: u64 = 6_364_136_223_846_793_005;
const SUMMAND: u64 = 1_442_695_040_888_963_407;

/// A job that has ended.
#[derive(Clone, Debug)]
pub struct Ended {
    /// Name of the author.
    pub author: &'static str,
    /// Time from the start of the author's command to its end.
    pub makespan: Duration,
    /// End of the job, as the time since the start of the soak.
    pub at: Duration,
    /// Fault of the job, such as a wrong output; `None` if there is none.
    pub wrong: Option<String>,
}

/// Authors of honest jobs. Each has a home of its own, and remembers what it has learnt about the
/// other nodes.
pub struct Authors<'a> {
    world: &'a World,
    /// Addresses of the nodes that the authors know.
    known: Vec<String>,
    began: Instant,
    jobs: usize,
}

impl Authors<'_> {
    pub fn new(world: &World, known: Vec<String>, began: Instant) -> Authors<'_> {
        Authors { world, known, began, jobs: 0 }
    }

    /// Runs jobs one after another for the time `length`, at least one for each author.
    pub fn work(&mut self, length: Duration) -> Result<Vec<Ended>, Interrupted> {
        let until = Instant::now() + length;
        let mut ended = Vec::new();
        let mut wrong = 0;
        while wrong < MOST_WRONG && (ended.len() < AUTHORS.len() || Instant::now() < until) {
            let job = self.run()?;
            wrong += usize::from(job.wrong.is_some());
            ended.push(job);
        }
        Ok(ended)
    }

    /// Runs the next job.
    pub fn run(&mut self) -> Result<Ended, Interrupted> {
        let number = self.jobs;
        self.jobs += 1;
        let (author, cores) = AUTHORS[number % AUTHORS.len()];
        let table = table(number as u64);
        let values: Vec<String> = (0..CHUNKS).map(|chunk| format!("{number}-{chunk}")).collect();
        let path = self.world.file("table", &table);
        let mut command = apart(self.world, &format!("author{cores}"), "run");
        command.args(["--json", "--no-cache", "--memory", "64MiB", "--cpus", &cores.to_string()]);
        for known in &self.known {
            command.args(["--peer", known]);
        }
        command.arg("--data").arg(format!("table={}", path.display()));
        command.arg(root().join("benches/soak/work.wat")).arg(":::").args(&values);
        let began = Instant::now();
        let outcome = self.output_of(&mut command)?;
        let makespan = began.elapsed();
        let wrong = outcome.and_then(|output| compare(&output, &expected(&table, &values))).err();
        if let Some(wrong) = &wrong {
            println!("job {number} ({author}): {wrong}");
        }
        Ok(Ended { author, makespan, at: self.began.elapsed(), wrong })
    }

    /// Runs a command to its end, and returns its output, or the reason why there is none.
    fn output_of(&self, command: &mut Command) -> Result<Result<String, String>, Interrupted> {
        let [stdout, stderr]: [PathBuf; 2] =
            ["stdout", "stderr"].map(|name| self.world.dir.path().join(name));
        command.stdin(Stdio::null());
        command.stdout(File::create(&stdout).unwrap()).stderr(File::create(&stderr).unwrap());
        let mut child = command.spawn().unwrap();
        let until = Instant::now() + PATIENCE;
        let status = loop {
            if let Some(status) = child.try_wait().unwrap() {
                break Some(status);
            }
            if check_interruption().is_err() || Instant::now() > until {
                child.kill().unwrap();
                child.wait().unwrap();
                break None;
            }
            sleep(LOOK_EVERY);
        };
        // Ctrl-C ends the command, too.
        check_interruption()?;
        if status.is_some_and(|status| status.success()) {
            return Ok(Ok(String::from_utf8_lossy(&fs::read(stdout).unwrap()).into_owned()));
        }
        let said = fs::read(stderr).unwrap();
        let said = String::from_utf8_lossy(&said);
        let last = said.lines().count().saturating_sub(SAID_LINES);
        let said: Vec<&str> = said.lines().skip(last).collect();
        let end = status.map_or_else(|| format!("no end within {PATIENCE:?}"), |s| s.to_string());
        Ok(Err(format!("{end}; its last messages:\n{}", said.join("\n"))))
    }
}

/// Returns the content of the file of a job.
fn table(number: u64) -> Vec<u8> {
    let mut x = number;
    let words = std::iter::repeat_with(|| {
        x = step(x, SUMMAND);
        x
    });
    words.take(TABLE_BYTES / 8).flat_map(u64::to_le_bytes).collect()
}

fn step(x: u64, more: u64) -> u64 {
    x.wrapping_mul(FACTOR).wrapping_add(more)
}

/// Computes the output of a job.
fn expected(table: &[u8], values: &[String]) -> String {
    let (words, _) = table.as_chunks();
    let seed = words.iter().fold(0, |x, word| step(x, u64::from_le_bytes(*word)));
    let (factor, summand) = many_steps(STEPS);
    let mut output = String::new();
    for value in values {
        let x = value.bytes().fold(seed, |x, byte| step(x, byte.into()));
        let _ = writeln!(output, "{:016x}", x.wrapping_mul(factor).wrapping_add(summand));
    }
    output
}

/// Returns the factor and the summand that have the same effect as `left` steps. Squares the steps
/// repeatedly (Brown, "Random Number Generation with Arbitrary Strides", 1994).
fn many_steps(mut left: u64) -> (u64, u64) {
    let mut factor = 1_u64;
    let mut summand = 0_u64;
    let mut by = FACTOR;
    let mut plus = SUMMAND;
    while left > 0 {
        if left % 2 == 1 {
            factor = factor.wrapping_mul(by);
            summand = summand.wrapping_mul(by).wrapping_add(plus);
        }
        plus = plus.wrapping_mul(by.wrapping_add(1));
        by = by.wrapping_mul(by);
        left /= 2;
    }
    (factor, summand)
}

/// Checks that a job has printed the expected output. Otherwise, returns the first difference.
fn compare(output: &str, expected: &str) -> Result<(), String> {
    if output == expected {
        return Ok(());
    }
    let pairs = output.lines().zip(expected.lines()).enumerate();
    match pairs.into_iter().find(|(_, (printed, right))| printed != right) {
        Some((chunk, (printed, right))) => {
            Err(format!("chunk {chunk} has printed {printed:?} instead of {right:?}"))
        }
        None => Err(format!("{} lines instead of {CHUNKS}", output.lines().count())),
    }
}
