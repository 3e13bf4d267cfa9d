//! Benchmark of one job on many hosts, with HyperQueue and Dask beside essaim. The hosts are
//! network namespaces with CPU quotas, delays and limited links. `README.md` explains the method.
//!
//! `cargo bench --bench hosts -- [table|crowds|scaling|grid|tabs|counts] [--only NAME] [--rounds N]`
#![allow(
    clippy::unwrap_used,
    clippy::print_stdout,
    reason = "a benchmark prints its figures, and panics where it fails"
)]

mod cases;
mod cgroups;
mod item;
mod lab;
mod line;
mod measure;
mod messages;
mod nodes;
mod rivals;
mod system;
mod work;

#[path = "../../coordinator-free/sim/tests/sim/bench/chart.rs"]
#[allow(dead_code, reason = "the benchmark draws curves only")]
mod chart;
#[path = "../../tests/lab/namespace.rs"]
#[allow(dead_code, reason = "the benchmark needs no routers")]
mod namespace;

use std::collections::HashMap;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::{Parser, ValueEnum};
use tokio::signal::unix::{SignalKind, signal};

use cases::Case;
use measure::{Round, measure};
use messages::Count;

const SYSTEMS: [&str; 3] = ["essaim", "hyperqueue", "dask"];
const HEADING: &str = "\
| case | system | seconds | ÷ ideal | worst ÷ alone | at equal speed | first result | first line | half printed | fewest hosts | MB uploaded | CPU beside | messages sent; received |
| --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- | --- |";

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Group of cases.
#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Jobs with inputs, strangers and losses
    Table,
    /// Jobs on up to 100 hosts, and one with chunks of a minute
    Crowds,
    /// Speed-up on 1 to 16 hosts; draws docs/pictures/hosts.svg
    Scaling,
    /// Jobs that peers could slow down
    Grid,
    /// Browsers as workers
    Tabs,
    /// Small jobs whose chunks per host and uploaded bytes are tested
    Counts,
}

/// Runs jobs on many simulated hosts, as root.
#[derive(Parser)]
struct Options {
    #[arg(value_enum, default_value = "table")]
    part: Part,
    /// Runs only the cases whose names contain this text
    #[arg(long, value_name = "NAME", default_value = "")]
    only: String,
    /// Systems to measure
    #[arg(long, value_delimiter = ',', value_parser = SYSTEMS, default_values = SYSTEMS)]
    systems: Vec<String>,
    /// Number of jobs per case and system
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u8).range(1..))]
    rounds: u8,
    /// Request of a task of HyperQueue
    #[arg(long, hide = true)]
    task: Option<String>,
    /// Flag that cargo passes to every benchmark
    #[arg(long, hide = true)]
    bench: bool,
}

fn main() -> ExitCode {
    let options = Options::parse();
    if let Some(request) = &options.task {
        rivals::task(request);
        return ExitCode::SUCCESS;
    }
    match run(&options) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error}");
            ExitCode::FAILURE
        }
    }
}

/// Prints a row for each case and system. A rival that fails is only reported in its row.
fn run(options: &Options) -> Result<(), String> {
    let mut cases = match options.part {
        Part::Table => cases::table(),
        Part::Crowds => cases::crowds(),
        Part::Scaling => cases::scaling(),
        Part::Grid => cases::grid(),
        Part::Tabs => cases::tabs(),
        Part::Counts => cases::counts(),
    };
    let names: Vec<String> = cases.iter().map(|case| case.name.clone()).collect();
    cases.retain(|case| case.name.contains(&options.only));
    if cases.is_empty() {
        return Err(format!("no such case\nhint: the cases are {}", names.join(", ")));
    }
    if let Some(reason) = namespace::missing().or_else(cgroups::missing) {
        return Err(format!("{reason}\nhint: run it as root on Linux, with iproute2 installed"));
    }
    let systems = installed(&options.systems);
    work::compile();
    catch_interrupts();
    println!("{HEADING}");
    let mut alone = HashMap::new();
    let mut failed = Vec::new();
    let mut kinds = Vec::new();
    let rounds = options.rounds.into();
    let mut speed_ups = SYSTEMS.map(|name| chart::Line { name: name.into(), points: Vec::new() });
    for case in &cases {
        for system in systems.iter().filter(|name| case.has_rivals || **name == "essaim") {
            let figures = rounds_alone(case, rounds, &mut alone)
                .and_then(|alone| Ok((measure(case, system, rounds)?, alone)));
            if is_interrupted() {
                return Err("interrupted".to_owned());
            }
            match figures {
                Ok((rounds, alone)) => {
                    println!("| {} | {system} | {} |", case.name, cells(&rounds, &alone));
                    let last = rounds.last().and_then(|round| round.messages.as_ref());
                    kinds.extend(last.map(|messages| format!("{}: {messages}", case.name)));
                    let hosts = (case.shares.len() - 1) as f64;
                    let speed_up = median(&rounds, |round| hosts * round.ideal / round.seconds);
                    let line = speed_ups.iter_mut().find(|line| line.name == *system).unwrap();
                    line.points.push((hosts, speed_up));
                }
                Err(reason) => {
                    println!("| {} | {system} | fails: {reason} |", case.name);
                    failed.extend((*system == "essaim").then_some(case.name.as_str()));
                }
            }
        }
    }
    println!("\nMessages that all workers have sent/received in the last round, by kind:");
    kinds.iter().for_each(|line| println!("- {line}"));
    if options.part == Part::Scaling && options.only.is_empty() {
        draw(speed_ups.into_iter().filter(|line| !line.points.is_empty()).collect())?;
    }
    if failed.is_empty() { Ok(()) } else { Err(format!("essaim fails in {}", failed.join(", "))) }
}

/// Returns the wanted systems that are installed, and reports the others.
fn installed(wanted: &[String]) -> Vec<&'static str> {
    let wanted = SYSTEMS.into_iter().filter(|name| wanted.iter().any(|other| other == name));
    let (there, missing): (Vec<_>, Vec<_>) =
        wanted.partition(|name| *name == "essaim" || rivals::is_installed(name));
    missing.iter().for_each(|name| eprintln!("{name}: skipped; benches/peers/install installs it"));
    there
}

/// Returns the rounds of a job on the author's host alone, or none if that host does not compute.
/// `known` holds those that were measured before.
fn rounds_alone(
    case: &Case,
    rounds: usize,
    known: &mut HashMap<String, Vec<Round>>,
) -> Result<Vec<Round>, String> {
    let Some(alone) = case.alone() else { return Ok(Vec::new()) };
    let key = format!("{:?} {:?}", alone.work, alone.shares);
    if !known.contains_key(&key) {
        known.insert(key.clone(), measure(&alone, "essaim", rounds)?);
    }
    Ok(known[&key].clone())
}

fn sorted(rounds: &[Round], figure: impl Fn(&Round) -> f64) -> Vec<f64> {
    let mut figures: Vec<f64> = rounds.iter().map(figure).collect();
    figures.sort_by(f64::total_cmp);
    figures
}

fn median(rounds: &[Round], figure: impl Fn(&Round) -> f64) -> f64 {
    sorted(rounds, figure)[rounds.len() / 2]
}

/// Formats the figures of a row. They are medians, except where the heading says otherwise.
fn cells(rounds: &[Round], alone: &[Round]) -> String {
    // The figure is derived from a job's duration and the CPU time of its results.
    let worst = |figure: fn(f64, f64) -> f64| {
        let of = |round: &Round| figure(round.seconds, round.work);
        let usual = (!alone.is_empty()).then(|| median(alone, of));
        let twin = |round: &Round| round.twin.map(|(seconds, work)| figure(seconds, work));
        let ratios = rounds.iter().filter_map(|round| Some(of(round) / twin(round).or(usual)?));
        ratios.reduce(f64::max).map_or("–".to_owned(), |ratio| format!("{ratio:.2}"))
    };
    let beside = match rounds.iter().all(|round| round.beside.is_some()) {
        true => format!("{:.1} s", median(rounds, |round| round.beside.unwrap())),
        false => "–".to_owned(),
    };
    let rate = |direction: fn(&Count) -> u64| {
        median(rounds, |round| {
            round.messages.as_ref().unwrap().per_worker(direction) / round.seconds
        })
    };
    let messages = match rounds.iter().all(|round| round.messages.is_some()) {
        true => format!("{:.2}; {:.2}", rate(|count| count.sent), rate(|count| count.received)),
        false => "–".to_owned(),
    };
    let cells = [
        format!("{:.1}", median(rounds, |round| round.seconds)),
        format!("{:.2}", median(rounds, |round| round.seconds / round.ideal)),
        worst(|seconds, _| seconds),
        worst(|seconds, work| seconds / work),
        format!("{:.1} s", median(rounds, |round| round.first_result)),
        format!("{:.0} %", median(rounds, |round| 100.0 * round.first_line / round.seconds)),
        format!("{:.0} %", median(rounds, |round| 100.0 * round.half_printed / round.seconds)),
        format!("{}", sorted(rounds, |round| round.hosts)[0]),
        format!("{:.1}", median(rounds, |round| round.uploaded)),
        beside,
        messages,
    ];
    cells.join(" | ")
}

fn draw(lines: Vec<chart::Line>) -> Result<(), String> {
    let axis = chart::Axis { name: "hosts", label: |hosts| hosts.to_string() };
    let title = "30 ms between hosts, 20 Mbit/s up".to_owned();
    let panel = chart::Panel { title, lines, range: (1.0, 100.0), unit: " ×" };
    chart::lines("hosts.svg", "Speed-up of a CPU-bound job", &axis, &[panel])
}

/// True after Ctrl-C or `SIGTERM`. The job is then given up, so that the lab is removed.
fn is_interrupted() -> bool {
    IS_INTERRUPTED.load(Ordering::Relaxed)
}

fn catch_interrupts() {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let kinds = [SignalKind::interrupt(), SignalKind::terminate()];
    let [mut interrupt, mut terminate] =
        runtime.block_on(async { kinds.map(|it| signal(it).unwrap()) });
    std::thread::spawn(move || {
        runtime.block_on(futures::future::select(
            std::pin::pin!(interrupt.recv()),
            std::pin::pin!(terminate.recv()),
        ));
        IS_INTERRUPTED.store(true, Ordering::Relaxed);
    });
}
