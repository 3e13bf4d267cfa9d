//! Command-line program `essaim`, based on the library of the same name.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

mod args;
mod at_peers;
mod bench;
mod clean;
mod command_line;
mod company;
mod config;
mod console;
mod detached;
mod doctor;
mod examples;
mod exec;
mod explain;
mod fail;
mod homes;
mod http;
mod interrupts;
mod invite;
mod jobs;
mod join;
mod join_messages;
mod lending;
mod logs;
#[cfg(test)]
mod module_graph;
mod native;
mod new;
mod node;
mod node_failure;
mod node_reports;
mod others;
mod pair;
mod parallel;
mod peers;
mod programs;
mod python;
mod rate;
mod reachability;
mod remote_worker;
mod removal;
mod resident;
mod run;
mod serve;
mod service;
mod shell;
mod slurm;
mod spread;
mod stdio;
mod step_node;
mod swarm;
mod swarm_change;
mod terminal;
mod top;
mod ulimits;
mod web;
mod wrapping;

use std::io::{self, IsTerminal};
use std::process::ExitCode;

use essaim_base::machine::{all_cpus, check_threads};
use essaim_base::terminal_filter::TerminalFilter;
use essaim_jobs::printable;
use essaim_os::process::{raise_file_limit, with_main_stack};
use essaim_os::signal::survive_long_files;
use essaim_service::Service;
use essaim_service::control::LendingRequest;
use essaim_service::report::{format, labels as peer_label};

use crate::args::Command;
use crate::args::service::{ServiceAction, ServiceArgs};
use crate::console::Console;
use crate::fail::Fail;
use crate::http::{Listener, Owner};
use crate::node::NodeOptions;

/// Exit status for invalid command-line arguments.
const USAGE: u8 = 2;

/// Parses the command line, and runs the command. The exit status is 0 after complete success, 2
/// after a wrong use, 124 if a job has exceeded its time limit, 130 after an interruption by the
/// user, 141 if the reader of the output has closed the pipe, and 1 after any other failure.
fn main() -> ExitCode {
    let status = with_main_stack(command);
    essaim_run::end_homecomings();
    status
}

fn command() -> ExitCode {
    essaim_node::sandbox::run_if_started_as_sandbox();
    let words: Vec<_> = std::env::args_os().collect();
    // Its jobs keep the user's limit on open files.
    if let Some(line) = args::parallel_line::Line::of(&words) {
        return parallel::main(&line);
    }
    if let Some(answered) = python::secrets::answer_if_asked(&words) {
        return answered
            .map_or_else(|fail| Console::default().report_error(&fail), |()| ExitCode::SUCCESS);
    }
    let (order, words) = match remote_worker::order(words) {
        Ok(started) => started,
        Err(fail) => return Console::default().report_error(&fail),
    };
    let args::Cli { global, mut command } = match args::parse(words) {
        Ok(parsed) => parsed,
        Err(error) => {
            // Clap reports --help as an error, too, but on standard output.
            let status = if error.use_stderr() { USAGE } else { 0 };
            return match print_usage(&error) {
                Ok(()) => ExitCode::from(status),
                Err(fail) => Console::default().report_error(&fail),
            };
        }
    };
    let console = global.console();
    console.start_log();
    let options = match company::settle(console, &global, &command) {
        Ok(options) => options,
        Err(fail) => return console.report_error(&fail),
    };
    if global.unconfined {
        essaim_node::sandbox::allow_unconfined();
    }
    if let Command::Join(join)
    | Command::Service(ServiceArgs { action: ServiceAction::Install { join, .. }, .. }) =
        &mut command
        && let Err(fail) = join.identify_people(&options)
    {
        return console.report_error(&fail);
    }
    if let Command::Spread(build) = &command {
        return spread::main(console, &options, &global, build, command.check_paths());
    }
    raise_file_limit();
    if let Command::Exec(step) = &command
        && step.node.is_none()
        && !step.detach
    {
        return exec::step(console, &options, &global, step, command.check_paths());
    }
    // The runtime panics if it cannot start its threads.
    let started = check_threads(usize::from(all_cpus()) + 2)
        .and_then(|()| tokio::runtime::Builder::new_multi_thread().enable_all().build());
    let runtime = match started {
        Ok(runtime) => runtime,
        Err(error) => {
            let message = format!("cannot start threads: {error}");
            return console.report_error(&Fail::new(message, "raise `ulimit -u`"));
        }
    };
    let command = async {
        match (order, command) {
            (Some(order), Command::Join(join)) => {
                remote_worker::work(console, &options, &join, order).await
            }
            (_, command) => run(console, &options, command).await,
        }
    };
    let done = runtime.block_on(node_failure::unless_failed(command));
    // A thread that waits for standard input would otherwise keep the process alive.
    runtime.shutdown_background();
    match done {
        Ok(()) => ExitCode::SUCCESS,
        Err(fail) => console.report_error(&fail),
    }
}

/// Prints a message about the command line, or the help text. If it repeats an argument that could
/// control the terminal or fake a message, such as a strange file name, it is escaped and has no
/// colours. A huge value is abridged.
///
/// # Errors
/// Returns an error if the help text cannot be written to standard output.
fn print_usage(error: &clap::Error) -> Result<(), Fail> {
    let coloured = error.render().ansi().to_string();
    let text = error.to_string();
    if !error.use_stderr() && !io::stdout().is_terminal() {
        return stdio::print(text.as_bytes());
    }
    let is_harmless = |line: &str| printable(line) == line && !line.starts_with("essaim:");
    let has_only_colours = TerminalFilter::default().filter(coloured.as_bytes()) == coloured;
    let short = format::abridged(&text);
    // Clap breaks the lines of the help, but not those of errors.
    let is_wide = |(_, columns)| wrapping::wrap(&text, columns, "") != text;
    let must_wrap = error.use_stderr() && terminal::size().is_some_and(is_wide);
    if has_only_colours && text.lines().all(is_harmless) && short == text && !must_wrap {
        let _ = error.print();
    } else {
        terminal::print_prose(short.trim_end());
    }
    Ok(())
}

/// Runs one command of `essaim`, such as `join` or `run`.
async fn run(console: Console, options: &NodeOptions, command: Command) -> Result<(), Fail> {
    survive_long_files();
    command.check_paths()?;
    options.check_peers().await?;
    if command.needs_nodes() {
        homes::check_versions(&options.homes().unwrap_or_default()).await?;
    }
    match command {
        Command::Join(join) => join::join(console, options, &join).await,
        Command::Service(args) => service::manage(console, options, &args).await,
        Command::Run(run) => run_job(console, options, *run).await,
        Command::Exec(step) if step.detach => exec::detach(console, options, &step).await,
        Command::Exec(step) => {
            let machines = step_node::Machines::of(console, &[], &step.machine, step.is_native())?;
            let machines = step_node::Machines { is_build: step.for_builds, ..machines };
            step_node::serve(console, options, machines).await
        }
        Command::Parallel(_) | Command::Spread(_) => {
            unreachable!("the verb has a runtime of its own")
        }
        Command::Serve(serve) if serve.stdio => python::serve(console, options, &serve).await,
        Command::Serve(serve) => serve::serve(console, options, &serve).await,
        Command::Open(open) => http::open(console, options, &open).await,
        Command::Invite(ref args) if let Some(file) = &args.thanks => {
            invite::thank(console, &options.homes()?, file).await
        }
        Command::Invite(args) => {
            let is_agreed = options.internet.is_some();
            let terms = args.terms().map(|terms| invite::Terms { is_agreed, ..terms });
            invite::invite(console, &options.homes()?, terms).await
        }
        Command::New(args) => new::new(console, &args.path),
        Command::Install(install) => programs::install(console, options, &install).await,
        Command::Programs(_) => programs::list(console, options),
        Command::Uninstall(program) => programs::uninstall(console, options, &program.name),
        Command::Jobs => jobs::list(console, options).await,
        Command::Attach(attach) => jobs::attach(console, options, &attach).await,
        Command::Results(results) => jobs::results(console, options, &results).await,
        Command::Cancel(cancel) => jobs::cancel(console, options, &cancel).await,
        Command::Peers(peers) => peers::peers(console, options, &peers).await,
        Command::Pair(pair) => pair::pair(console, options, pair.code.as_ref()).await,
        Command::Swarm(keys) => swarm::manage(console, options, &keys.action).await,
        Command::Logs(logs) => logs::logs(console, options, &logs).await,
        Command::Explain(explain) => explain::explain(console, options, &explain).await,
        Command::Doctor(args) => doctor::doctor(console, options, args.repair).await,
        Command::Top => top::top(console, options).await,
        Command::Shell(setup) => shell::set_up(console, &args::manual(), setup.print),
        Command::Bench(bench) => bench::bench(console, options, *bench).await,
        Command::Clean(args) => clean::clean(console, options, &args).await,
        Command::Config { text } => stdio::print(text.as_bytes()),
        Command::Status => lending::send(console, options, LendingRequest::Status).await,
        Command::Pause => lending::send(console, options, LendingRequest::Pause).await,
        Command::Resume => lending::send(console, options, LendingRequest::Resume).await,
        Command::Stop(args::Stop { job: Some(job), .. }) => {
            lending::stop_job(console, options, &job).await
        }
        Command::Stop(stop) => lending::stop(console, options, stop.now).await,
    }
}

/// Runs the job of `essaim run`, perhaps with a page on which the user can watch it, and with a link
/// for browsers.
async fn run_job(console: Console, options: &NodeOptions, mut run: args::Run) -> Result<(), Fail> {
    let repeated = run.repeat;
    let is_live = run.line_buffer;
    let mut options = options.clone();
    if repeated.is_some() {
        (run.machine.cpus, run.machine.ssh) = Default::default();
        options = options.alone();
    }
    let listener = Listener::bind_if_wanted(&run.http).await?;
    let mut server = None;
    let machine = run.machine.resolved(console);
    let has_page = listener.is_some();
    let invite = run.invite.terms();
    let hosts = run.machine.ssh.hosts()?;
    let rights = run.machine.native.clone();
    let arguments = (!run.args.is_empty()).then(|| run.args.iter().map(Into::into).collect());
    let typed = args::correction::Words {
        options: run.typed.clone(),
        lists: run.parameters.clone(),
        arguments,
    };
    let is_here = machine.cpus > 0 || !hosts.is_empty();
    native::check_rights(console, &rights.terms().allowance, rights.native, is_here);
    let mut run = run.run_options(&options.swarm_with(&hosts))?;
    run.repeated = repeated;
    run.is_live = is_live;
    let terms = rights.terms_for(run.gpus > 0);
    let options = &options.with_native(run.is_native.then_some(terms));
    let program = run.program.clone();
    if !run.is_native {
        run.program = programs::locate(console, options, run.program.clone())
            .map_err(|fail| args::correction::corrected(&typed, fail))?;
    }
    // An installed program may have the name of a command.
    let is_installed = run.program != program;
    let typed = if is_installed { args::correction::Words::default() } else { typed };
    let show = async |service: &Service| {
        server = http::show(console, listener, service, options, Owner::Command).await?;
        Ok(())
    };
    let done = run::run(
        console,
        options,
        run::Workers { machine, hosts, invite },
        run,
        &typed,
        has_page.then_some(show),
    )
    .await;
    if let Some(server) = server {
        server.close().await;
    }
    done
}
