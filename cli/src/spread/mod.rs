//! `essaim spread`: runs a build here, and sends the slow programs that it starts as steps.
//!
//! Each new program is held before its first instruction. If it is sent, its process waits here, and then prints and ends as the
//! step has. Its parent thus sees the child that it has started. The node places the steps, and the view carries their files.

mod build;
mod kinds;
mod reputes;
mod sending;
mod summary;

use std::io::{self, ErrorKind};
use std::process::{Command, ExitCode};
use std::time::Duration;

use essaim_jobs::{Diagnostic, printable_line};
use essaim_os::native::Follower;
use essaim_os::process::{raise_file_limit, shell_status};
use essaim_run::{Given, JobSpec};
use futures::StreamExt;
use futures::future::FutureExt;
use futures::stream::FuturesUnordered;
use tokio::time::{MissedTickBehavior, interval};

use self::build::Build;
use crate::args::{self, step_options};
use crate::console::Console;
use crate::exec::{OWN_FAILURE, this_thread};
use crate::fail::Fail;
use crate::interrupts::Interrupts;
use crate::node::NodeOptions;
use crate::others::{Others, STARTER, Steps};
use crate::step_node::{Machines, StepNode};

pub use self::reputes::forget;

/// Interval between two looks at the processes.
const TICK: Duration = Duration::from_millis(100);

/// Runs a build, unless its paths were `checked` in vain, and returns its exit status.
pub fn main(
    console: Console,
    options: &NodeOptions,
    global: &args::Global,
    args: &args::Spread,
    checked: Result<(), Fail>,
) -> ExitCode {
    // Only the thread that has begun to trace a process can let it go on.
    let runtime = this_thread();
    let prepared = checked.and_then(|()| Ok((runtime?, prepare(console, options, global, args)?)));
    match prepared {
        Ok((runtime, (cores, others))) => {
            runtime.block_on(run(console, args, cores, others)).into()
        }
        Err(fail) => console.report_error(&fail),
    }
}

/// Returns the number of this machine's cores for the build, and the way to other machines, if there are any.
fn prepare(
    console: Console,
    options: &NodeOptions,
    global: &args::Global,
    args: &args::Spread,
) -> Result<(u16, Option<(StepNode, Steps)>), Fail> {
    let mut machines = Machines::of(console, &global.typed, &args.machine, true)?;
    machines.is_build = true;
    let cores = machines.own.cpus;
    if machines.hosts.is_empty() && !options.swarm.is_private() {
        let hint = "name hosts with -S, or connect your machines with `essaim pair`";
        console.warn(&Diagnostic::new("the build has only this machine", hint), "alone");
        return Ok((cores, None));
    }
    // The build runs here in any case, and so does a step that is dropped.
    machines.own.cpus = cores.max(1);
    let node = StepNode::of(options, machines);
    let mut spec = JobSpec::new(STARTER);
    spec.options.add("native", "true");
    args.serve.iter().for_each(|path| spec.options.add("serve", path));
    args.env.iter().for_each(|name| spec.options.add("env", name));
    let steps = Steps {
        verb: "spread",
        options: step_options(spec, Given::default(), &node.swarm())?,
        words: Vec::new(),
        takes_any_software: false,
        is_urgent: cores == 0 || !args.always.is_empty(),
    };
    Ok((cores, Some((node, steps))))
}

/// Says why a command has not started, and returns the exit status for that.
fn refuse(console: Console, program: &str, error: &io::Error) -> u8 {
    let program = printable_line(program);
    let (message, hint, status) = match error.kind() {
        ErrorKind::Unsupported => (
            format!("this system does not let essaim follow the processes of a build: {error}"),
            "send only the compilers, as in `make -j 32 CC='essaim exec -n -S n1,n2 -- cc'`",
            OWN_FAILURE,
        ),
        ErrorKind::NotFound => {
            let hint = match program.split_whitespace().collect::<Vec<_>>()[..] {
                [first, ..] if first.contains('=') => "write the variable before `essaim`",
                [_, _, ..] => "leave out the quotes, or write `sh -c` before a line of the shell",
                _ => "check its name",
            };
            (format!("there is no command `{program}`"), hint, 127)
        }
        _ => (format!("cannot start `{program}`: {error}"), "check that it is executable", 126),
    };
    let _ = console.report_error(&Fail::new(message, hint));
    status
}

async fn run(
    console: Console,
    args: &args::Spread,
    cores: u16,
    way: Option<(StepNode, Steps)>,
) -> u8 {
    let mut command = Command::new(&args.command[0]);
    command.args(&args.command[1..]);
    let follower = match Follower::start(command) {
        Ok(follower) => follower,
        Err(error) => return refuse(console, &args.command[0].to_string_lossy(), &error),
    };
    // The command has inherited the user's limit, and the signals that the user ignores.
    raise_file_limit();
    let mut interrupts = Interrupts::listen();
    let others = Others::default();
    let mut slots = others.slots.subscribe();
    let mut build = Build::new(console, args, follower, cores.into(), way.is_some());
    let attending = async {
        match way {
            Some((node, steps)) => others.attend(console, node, steps).await,
            None => std::future::pending().await,
        }
    };
    let mut attending = Box::pin(attending.fuse());
    let mut sent = FuturesUnordered::new();
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let status = loop {
        tokio::select! {
            sighting = build.follower.next() => build.on_sighting(sighting),
            Some(ended) = sent.next() => {
                if let Ok((process, end)) = ended {
                    build.on_step_end(process, end);
                }
            }
            Ok(()) = slots.changed() => build.set_slots(*slots.borrow()),
            Err(fail) = &mut attending => build.do_without_others(&fail),
            interrupt = interrupts.next() => build.on_interrupt(interrupt),
            _ = ticks.tick() => build.look(),
        }
        if let Some(status) = build.status() {
            break status;
        }
        sent.extend(build.admit().into_iter().map(|sending| sending.run(&others)));
    };
    drop((sent, attending));
    others.report_drops();
    build.finish();
    shell_status(status).map_or(OWN_FAILURE, |status| status as u8)
}
