//! `essaim bench`: measures how much faster jobs run with more nodes on this machine. The crate
//! `essaim_bench` measures the nodes that this module starts. The module `peers` measures the
//! user's other machines instead.

mod observe;
mod peers;
mod peers_report;
mod swarm;

use std::path::Path;

use essaim_base::machine::all_cpus;
use essaim_bench::report::{Machine, Report, Workload};
use essaim_bench::{Options, Progress, html, workloads};
use essaim_jobs::{Diagnostic, printable_line};
use essaim_run::{Invocation, Purpose, RunOptions, check_writable, find_program, read_files};
use indicatif::ProgressBar;
use serde::Serialize;

use self::swarm::LocalSwarm;
use crate::args::Run;
use crate::args::bench::{Bench, Own};
use crate::console::{self, Console};
use crate::fail::Fail;
use crate::interrupts::{Interrupts, while_building};
use crate::node::NodeOptions;
use crate::programs;
use crate::terminal::bar_style;

/// Layout of the progress bar.
const BAR: &str = "{wide_bar:.cyan/black.bright} {pos}/{len} · {elapsed} · {msg}";

/// Measures the built-in workloads or a given program, and reports the results.
///
/// # Errors
/// Returns an error if a run fails, an answer is wrong, or a report cannot be written. Also returns
/// an error if a signal stops the command.
pub async fn bench(console: Console, node: &NodeOptions, bench: Bench) -> Result<(), Fail> {
    if bench.list {
        let lines = workloads::ALL
            .iter()
            .map(|workload| format!("{:<12} {}\n", workload.name, workload.about));
        return print(&lines.collect::<String>());
    }
    if cfg!(debug_assertions) {
        let message = "essaim: this is a debug build, and its native reference is slow: measure with a release build";
        console.report(message, "debug-build", serde_json::json!({}));
    }
    let own = match &bench.own {
        Some(Own::Run(_)) if !bench.suite.is_empty() => {
            let message = "workloads of the suite and a program cannot be measured together";
            let hint = "name workloads, or write `run` and a program of your own";
            return Err(Fail::new(message, hint).wrong_use());
        }
        Some(Own::Run(_)) if bench.scale != 1.0 => {
            let message = "--scale changes only the work of the built-in test programs";
            let hint = "leave it out, and give your program a smaller or larger input";
            return Err(Fail::new(message, hint).wrong_use());
        }
        Some(Own::Run(run)) => Some(prepared(console, node, run).await?),
        None => None,
    };
    // If a file were refused after the measurement, the results would be lost.
    let csv = bench.csv.as_deref();
    let html = bench.html.as_deref();
    check_reports(csv.into_iter().chain(html), own.as_ref())?;
    let bar = console.bar().with_style(bar_style(BAR));
    let progress = |progress: Progress<'_>| show(console, &bar, progress);
    if bench.with_peers {
        let report = peers::measure(console, node, &bench, own.as_ref(), &progress).await;
        bar.finish_and_clear();
        let report = report?;
        return print_report(console, &report, &report.text());
    }
    let options = options(&bench);
    let machine = Machine::current(all_cpus());
    let mut interrupts = Interrupts::listen();
    let mut swarm = LocalSwarm::start(node).await?;
    let measured = interrupts.during(measure(&mut swarm, &options, own.as_ref(), &progress)).await;
    swarm.stop().await;
    interrupts.release();
    bar.finish_and_clear();
    let mut report =
        Report { machine, rounds: bench.rounds.into(), scale: bench.scale, workloads: measured? };
    let forecast = match bench.simulate {
        Some(peers) => tokio::task::block_in_place(|| report.forecast(peers, bench.latency)),
        None => Ok(()),
    };
    let printed = print_report(console, &report, &essaim_bench::table(&report));
    if let Some(doubts) = report.doubts() {
        console.warn(&doubts, "doubts");
    }
    write(csv, || {
        essaim_bench::csv(&report).map_err(|error| Fail::of(&error, "please report the error"))
    })?;
    write(html, || Ok(html::page(&report).into_bytes()))?;
    printed.and(forecast.map_err(failed))
}

/// Measures the user's own program or, without one, the built-in workloads.
async fn measure(
    swarm: &mut LocalSwarm,
    options: &Options,
    own: Option<&RunOptions>,
    progress: &dyn Fn(Progress<'_>),
) -> Result<Vec<Workload>, Fail> {
    if let Some(run) = own {
        let name = essaim_run::compile::name(&run.program);
        return Ok(essaim_bench::measure_program(swarm, options, name, run, progress).await?);
    }
    let scratch = swarm.dir().to_owned();
    Ok(essaim_bench::measure_suite(swarm, options, &scratch, progress).await?)
}

fn failed(error: essaim_bench::Error) -> Fail {
    Diagnostic::from(error).into()
}

fn options(bench: &Bench) -> Options {
    let mut peers =
        if bench.on.is_empty() { Options::doubling(all_cpus()) } else { bench.on.clone() };
    peers.sort_unstable();
    peers.dedup();
    Options {
        workloads: bench.suite.clone(),
        peers,
        rounds: bench.rounds,
        scale: bench.scale,
        weak: !bench.strong,
    }
}

/// Builds the program if necessary, and returns its options without the result cache, and
/// without a limit on its real time.
async fn prepared(console: Console, node: &NodeOptions, run: &Run) -> Result<RunOptions, Fail> {
    if run.http.address.is_some() {
        let hint = "leave it out; --html FILE writes a report";
        return Err(Fail::new("`essaim bench` has no page for --http", hint).wrong_use());
    }
    let program = programs::locate(console, node, run.program.clone())?;
    let options = run.clone().run_options(&node.swarm)?;
    if options.wrong_below.is_some() {
        let hint = "leave it out; `essaim run` shows what the bound costs";
        return Err(Fail::new("`essaim bench` earns no bound for --wrong-below", hint).wrong_use());
    }
    let reporter = console.reporter();
    let program = while_building(&program, find_program(&reporter, &program, options.simd)).await?;
    Ok(RunOptions { program, cache: false, wall: None, ..options })
}

/// Shows the progress of the benchmark: on the bar or, without a bar, as messages.
fn show(console: Console, bar: &ProgressBar, progress: Progress<'_>) {
    match progress {
        Progress::Total(rounds) => bar.set_length(rounds),
        Progress::Case(case) if console.shows_bar() => bar.set_message(printable_line(case)),
        Progress::Case(case) => {
            let message = format!("essaim: measuring {case}");
            console.report(message, "measuring", serde_json::json!({ "case": case }));
        }
        Progress::Round => bar.inc(1),
        Progress::Warning(message, hint) => {
            console.warn(&Diagnostic::new(message, hint), "warning");
        }
    }
}

/// Checks that the reports can be written, and replace no file that the measured run uses.
fn check_reports<'a>(
    reports: impl Iterator<Item = &'a Path>,
    own: Option<&RunOptions>,
) -> Result<(), Fail> {
    let sources = own.map(|run| Invocation::new(run.clone(), Default::default())).transpose()?;
    let sources = sources.map(|run| run.sources);
    let mut used = read_files(&sources.unwrap_or_default());
    used.add_stream(essaim_os::stdio::stdout_file(), Purpose::Stdout);
    for path in reports {
        used.add_written(path, Purpose::Report)?;
        check_writable(path).map_err(|error| unwritable(path, error))?;
    }
    Ok(())
}

fn write(path: Option<&Path>, content: impl FnOnce() -> Result<Vec<u8>, Fail>) -> Result<(), Fail> {
    let Some(path) = path else { return Ok(()) };
    std::fs::write(path, content()?).map_err(|error| unwritable(path, error))
}

fn unwritable(path: &Path, error: std::io::Error) -> Fail {
    failed(essaim_bench::Error::Write { path: path.to_owned(), error })
}

/// Prints a report as `text`, or as JSON if the user has asked for that.
fn print_report(console: Console, report: &impl Serialize, text: &str) -> Result<(), Fail> {
    let json =
        || serde_json::to_string(report).map_err(|e| Fail::new(e, "please report the error"));
    if console.is_json() { console::print(json()?) } else { print(text) }
}

/// Prints `text` to standard output.
fn print(text: &str) -> Result<(), Fail> {
    text.lines().try_for_each(console::print_text)
}
