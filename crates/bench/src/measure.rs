//! Main loop of a benchmark: measures each workload on different numbers of peers. Each measurement
//! takes several rounds.

use std::ffi::OsString;
use std::path::Path;

use tokio::task::{block_in_place, yield_now};

use crate::cases::{Rounds, medians};
use crate::format::count;
use crate::input::{Input, Pace};
use crate::native::Native;
use crate::report;
use crate::round::{Observation, Round};
use crate::sandbox::{Guest, SHARE};
use crate::workloads::{ALL, Workload};
use crate::{Answer, Error, Options};

/// Swarm under measurement: a node that submits jobs, and workers with one core each.
pub trait Swarm {
    /// Job that the swarm can run repeatedly.
    type Job;
    /// Type of the errors reported by the measured swarm. Errors of the measurement are converted
    /// into it.
    type Error: From<Error>;

    /// Returns a job that runs `program` over `input`. The input is a path, or a range of integers.
    /// The program receives one argument. No result is taken from a cache.
    fn job(&self, program: &Path, input: OsString, argument: &str) -> Self::Job;

    /// Starts workers until there are `peers` of them. Returns when the author is connected to all
    /// of them.
    fn grow(&mut self, peers: u16) -> impl Future<Output = Result<(), Self::Error>>;

    /// Runs a job on `peers` workers, and then deletes the job. The run lasts from splitting the
    /// input to the last result. `answer` reduces the outputs.
    fn run(
        &self,
        job: &Self::Job,
        peers: u16,
        answer: Answer,
    ) -> impl Future<Output = Result<Observation, Self::Error>>;
}

/// An event for a benchmark's progress display.
#[derive(Clone, Copy, Debug)]
pub enum Progress<'a> {
    /// Total number of rounds in the benchmark.
    Total(u64),
    /// The benchmark begins a new case: one workload on a given number of peers. Contains the
    /// description of the case.
    Case(&'a str),
    /// One round of the benchmark is finished.
    Round,
    /// A warning for the user, with a hint.
    Warning(&'a str, &'a str),
}

impl Progress<'_> {
    /// Warning that the answers of two rounds differ.
    pub const UNEQUAL: Progress<'static> = Progress::Warning(
        "the program does not print the same in each round",
        "if its output depends on how the input is split, --block SIZE splits it alike each time",
    );
}

/// Measures the workloads of the benchmark suite. Native and swarm rounds alternate, so that other
/// load on the machine slows both. `scratch` is a folder for the program and its inputs.
///
/// # Errors
/// Returns an error if a run fails, an answer is wrong, or this build has no suite.
pub async fn measure_suite<S: Swarm>(
    swarm: &mut S,
    options: &Options,
    scratch: &Path,
    progress: &dyn Fn(Progress<'_>),
) -> Result<Vec<report::Workload>, S::Error> {
    let named = |workload: &&Workload| options.workloads.iter().any(|name| name == workload.name);
    let workloads: Vec<&Workload> =
        ALL.iter().filter(|workload| options.workloads.is_empty() || named(workload)).collect();
    let program = scratch.join("bench.wasm");
    write(&program, essaim_embedded::BENCH)?;
    let (guest, pace) = block_in_place(|| Ok::<_, Error>((Guest::new()?, Pace::measure())))?;
    let cases = options.cases();
    progress(Progress::Total((workloads.len() * cases.len() * usize::from(options.rounds)) as u64));
    let mut rounds: Vec<Vec<Rounds>> =
        workloads.iter().map(|_| cases.iter().map(|_| Rounds::default()).collect()).collect();
    // Ascending, so that each worker is started only once.
    let mut order: Vec<usize> = (0..cases.len()).collect();
    order.sort_by_key(|at| cases[*at].peers);
    for at in order {
        let peers = cases[at].peers;
        swarm.grow(peers).await?;
        let native = Native::new(peers)?;
        for (workload, rounds) in workloads.iter().zip(&mut rounds) {
            progress(Progress::Case(&format!(
                "{} on {}",
                workload.name,
                count(peers.into(), "machine")
            )));
            let (_, input) = workload.input(options.scale * f64::from(cases[at].times), pace);
            let job = swarm.job(&program, stored(&input, scratch)?, workload.kernel);
            let case = SuiteCase { workload, input, native: &native, peers };
            rounds[at] = case.measure(swarm, &job, options.rounds, progress).await?;
        }
    }
    let mut measured = Vec::new();
    for (workload, rounds) in workloads.into_iter().zip(rounds) {
        let (items, _) = workload.input(options.scale, pace);
        let (_, part) = workload.input(options.scale * SHARE, pace);
        // The caller can stop the benchmark here.
        yield_now().await;
        let sandbox = block_in_place(|| guest.slowdown(workload, &part))?;
        measured.push(report::Workload {
            name: workload.name.to_owned(),
            about: workload.about.to_owned(),
            items: Some(items),
            sandbox: Some(sandbox),
            runs: medians(&cases, rounds),
            forecasts: Vec::new(),
        });
    }
    Ok(measured)
}

/// One workload of the benchmark suite on a given number of peers.
struct SuiteCase<'a> {
    workload: &'static Workload,
    input: Input,
    native: &'a Native,
    peers: u16,
}

impl SuiteCase<'_> {
    async fn measure<S: Swarm>(
        &self,
        swarm: &S,
        job: &S::Job,
        count: u8,
        progress: &dyn Fn(Progress<'_>),
    ) -> Result<Rounds, S::Error> {
        let answer = self.workload.answer;
        // Not counted: the peers fetch and compile the program.
        swarm.run(job, self.peers, answer).await?;
        let mut rounds = Rounds::default();
        for _ in 0..count {
            let (native, expected) =
                block_in_place(|| self.native.run(self.workload, &self.input))?;
            let round = Round::of(&swarm.run(job, self.peers, answer).await?, self.peers);
            if round.answer != expected {
                return Err(Error::WrongAnswer(self.workload.name).into());
            }
            rounds.native.push(native.as_secs_f64());
            rounds.rounds.push(round);
            progress(Progress::Round);
        }
        Ok(rounds)
    }
}

/// Measures a user's program instead of the benchmark suite. The report calls the program `name`.
/// Its answer has no reference: a warning tells if the answers of two rounds differ.
///
/// # Errors
/// Returns an error if a run fails.
pub async fn measure_program<S: Swarm>(
    swarm: &mut S,
    options: &Options,
    name: String,
    job: &S::Job,
    progress: &dyn Fn(Progress<'_>),
) -> Result<Vec<report::Workload>, S::Error> {
    let cases = options.strong_cases();
    progress(Progress::Total((cases.len() * usize::from(options.rounds)) as u64));
    let mut rounds = Vec::new();
    let mut answer = None;
    for case in &cases {
        swarm.grow(case.peers).await?;
        progress(Progress::Case(&count(case.peers.into(), "machine")));
        // Not counted: the peers fetch and compile the program.
        swarm.run(job, case.peers, Answer::Joined).await?;
        let mut measured = Rounds::default();
        for _ in 0..options.rounds {
            let round = Round::of(&swarm.run(job, case.peers, Answer::Joined).await?, case.peers);
            if *answer.get_or_insert(round.answer) != round.answer {
                progress(Progress::UNEQUAL);
                answer = Some(round.answer);
            }
            measured.rounds.push(round);
            progress(Progress::Round);
        }
        rounds.push(measured);
    }
    Ok(vec![report::Workload {
        name,
        about: "your own program".to_owned(),
        items: None,
        sandbox: None,
        runs: medians(&cases, rounds),
        forecasts: Vec::new(),
    }])
}

/// Converts a workload's input to a command-line argument of `essaim run`. That is a range, or the
/// path of a file in `scratch`, which is written.
pub(crate) fn stored(input: &Input, scratch: &Path) -> Result<OsString, Error> {
    match input {
        Input::Range(end) => Ok(format!("0..{end}").into()),
        Input::Text(text) => {
            let path = scratch.join("input");
            write(&path, text)?;
            Ok(path.into_os_string())
        }
    }
}

pub(crate) fn write(path: &Path, bytes: &[u8]) -> Result<(), Error> {
    std::fs::write(path, bytes).map_err(|error| Error::Write { path: path.to_owned(), error })
}
