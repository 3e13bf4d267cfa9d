//! `essaim parallel`: takes a command line of GNU parallel, and runs its jobs here and on other machines.
//!
//! `options` reads the line, and `plan` makes jobs of its `records` or `blocks`. `schedule` gives each job to `local`,
//! which starts a shell, or to `remote`, which makes a step of it. With `--onall`, each job is a `visit` to a host.

mod amounts;
mod attempt;
mod blocks;
mod csv;
mod detached;
mod failures;
mod groups;
mod hosts;
mod job_log;
mod jobs;
mod local;
mod options;
mod plan;
mod plus;
mod printer;
mod progress;
mod receipts;
mod records;
mod remote;
mod results;
mod schedule;
mod shell;
mod table;
mod tally;
mod template;
mod visit;

use std::collections::VecDeque;
use std::env;
use std::ffi::OsString;
use std::io::{self, IsTerminal};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::{Arc, Mutex};

use essaim_base::saved::text::read_short;
use essaim_jobs::Diagnostic;
use essaim_os::file::{IS_LIKE_WORKERS, bytes_of_name};
use essaim_run::ErrorKind;
use tokio::sync::mpsc;

use self::groups::Groups;
use self::hosts::Places;
use self::job_log::JobLog;
use self::jobs::Job;
use self::local::Local;
use self::options::{Grouping, Options, Word};
use self::plan::Plan;
use self::printer::{Printer, unprinted};
use self::progress::Progress;
use self::receipts::Receipts;
use self::records::Stream;
use self::remote::Remote;
use self::schedule::{Reports, Schedule};
use self::shell::Shell;
use self::tally::Tally;
use crate::args::parallel::HELP;
use crate::args::parallel_line::Line;

use crate::fail::{Fail, cannot};
use crate::stdio;

/// Exit status if essaim has failed, and not a job. GNU parallel has the same.
const OWN_FAILURE: u8 = 255;
/// Maximum length of a file with options, in bytes.
const SETTINGS_BYTES: u64 = 1 << 20;

/// Runs a command line, and returns its exit status.
pub fn main(line: &Line) -> ExitCode {
    match check_company(line).and_then(|()| run(line)) {
        Ok(status) => status.into(),
        Err(fail) if fail.kind() == ErrorKind::OutputClosed => line.console.report_error(&fail),
        Err(fail) => {
            let _ = line.console.report_error(&fail);
            OWN_FAILURE.into()
        }
    }
}

/// Checks the options before the verb. Wrong settings matter only once the run needs another machine.
fn check_company(line: &Line) -> Result<(), Fail> {
    if !line.has_options() {
        return Ok(());
    }
    line.options(false).map_or(Ok(()), |cli| {
        crate::company::settle(line.console, &cli.global, &cli.command).map(drop)
    })
}

/// Returns the texts with the options that the user has for each command line of GNU parallel, with their places.
fn settings() -> Result<Vec<(String, String)>, Fail> {
    let home = env::home_dir().unwrap_or_default();
    let of_xdg = env::var_os("XDG_CONFIG_HOME").map_or(home.join(".config"), PathBuf::from);
    let folders = [of_xdg.join("parallel"), home.join(".parallel")]
        .into_iter()
        .chain(env::var_os("PARALLEL_HOME").map(PathBuf::from));
    let files = folders.map(|folder| folder.join("config")).chain([home.join(".parallelrc")]);
    let mut all = Vec::new();
    for file in files.filter(|file| file.is_file()) {
        let text = read_short(&file, SETTINGS_BYTES)
            .map_err(|error| cannot("read", &file, error, "--plain leaves it unread"))?;
        all.push((file.display().to_string(), text));
    }
    all.extend(env::var("PARALLEL").map(|text| ("the variable PARALLEL".to_owned(), text)));
    Ok(all)
}

fn parse(words: &[OsString]) -> Result<Options, Fail> {
    let mut words: VecDeque<Word> = words.iter().map(|word| bytes_of_name(word).to_vec()).collect();
    let mut typed = Options::default();
    typed.take(&mut words.clone())?;
    let mut options = Options::default();
    for (place, text) in if typed.is_plain { Vec::new() } else { settings()? } {
        let wrong =
            || Fail::new(format!("{place} has more than options"), "correct it, or add --plain");
        let mut standing =
            shlex::split(&text).ok_or_else(wrong)?.into_iter().map(String::into_bytes).collect();
        options.take(&mut standing).map_err(|error| error.in_context(&place))?;
        if !standing.is_empty() {
            return Err(wrong());
        }
    }
    options.take(&mut words)?;
    options.take_command(words);
    Ok(options)
}

/// Starts a thread that reads the jobs, at most one ahead.
fn read_ahead(jobs: Stream<Job>) -> io::Result<mpsc::Receiver<Result<Job, Fail>>> {
    let (to, from) = mpsc::channel(1);
    let read = move || {
        for job in jobs {
            let is_last = job.is_err();
            if to.blocking_send(job).is_err() || is_last {
                break;
            }
        }
    };
    std::thread::Builder::new().name("input".into()).spawn(read).map(|_| from)
}

fn run(line: &Line) -> Result<u8, Fail> {
    let console = line.console;
    let options = parse(&line.words)?;
    if options.shows_help || options.shows_version {
        let version = concat!("essaim ", env!("CARGO_PKG_VERSION"), "\n");
        return stdio::print(if options.shows_help { HELP } else { version }.as_bytes())
            .map(|()| 0);
    } else if !IS_LIKE_WORKERS {
        return Err(Fail::new(
            "essaim parallel needs a shell of Unix",
            "use it in WSL, or use `essaim run`",
        ));
    }
    options.check()?;
    let hosts = hosts::read(&options)?;
    let places = Places::of(console, &hosts, options.slots, options.is_on_all)?;
    if options.sources.is_empty() && !options.has_no_values && io::stdin().is_terminal() {
        let hint = "end them with Ctrl-D; `essaim parallel --help` shows other ways";
        console.warn(
            &Diagnostic::new("the values are read from the terminal", hint),
            "waits-for-input",
        );
    }
    let (plan, jobs) = Plan::new(options, Shell::of_user()?, &hosts, places, &console.reporter())?;
    let Plan { options, shell, results, .. } = &plan;
    if options.detaches && !options.is_dry_run {
        let groups = Groups::guarded().map_err(Fail::no_thread)?;
        let remote = Remote::new(line, &plan);
        let runtime = tokio::runtime::Runtime::new().map_err(Fail::no_thread)?;
        essaim_os::process::raise_file_limit();
        let left = runtime.block_on(detached::leave(console, &plan, &remote, jobs));
        runtime.shutdown_background();
        groups.end_all();
        return left.map(|()| 0);
    }
    let remote = Remote::new(line, &plan);
    let receipts = Receipts::open(options, &remote)?;
    let earlier = job_log::earlier(options)?;
    let is_done = |job: &Job| match results {
        Some(results) if options.job_log.is_none() => {
            options.resumes && results.has(job, plan.facts(job, 1))
        }
        _ => earlier
            .get(&job.number)
            .is_some_and(|has_succeeded| *has_succeeded || !options.repeats_failed),
    };
    let grouping = if results.is_some() { Grouping::Jobs } else { options.grouping };
    let temporary = options.temporary.clone().unwrap_or_else(env::temp_dir);
    let reports = Reports {
        console,
        printer: Arc::new(Mutex::new(
            Printer::new(grouping, options.keeps_order, temporary).map_err(unprinted)?,
        )),
        log: JobLog::open(options)?,
        receipts,
        progress: options.shows_progress.then(|| Progress::new(console, plan.total)),
        tally: Tally::new(options.halt, plan.total.unwrap_or_default()),
    };
    let groups = &*Groups::guarded().map_err(Fail::no_thread)?;
    let local = Local {
        groups,
        shell: &shell.path,
        temporary: options.temporary.as_deref(),
        timeout: options.timeout,
        is_direct: grouping == Grouping::Nothing,
    };
    let runtime = crate::exec::this_thread()?;
    let jobs = read_ahead(jobs).map_err(Fail::no_thread)?;
    let status =
        runtime.block_on(Schedule::new(&plan, &local, &remote, reports).run(jobs, is_done));
    groups.end_all();
    status
}
