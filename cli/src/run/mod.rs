//! `essaim run`: starts a job, shows its progress, and turns signals into orders.

mod earlier;
mod leaver;
mod lints;
mod progress;

use std::io::{self, IsTerminal};
use std::sync::Arc;
use std::time::Duration;

use essaim_run::{DoorRun, Invocation, Plan, Run, RunOptions};
use essaim_service::remote::Login;
use essaim_service::{Service, Storage};
use serde_json::json;

pub use self::leaver::Leaver;
use self::progress::ProgressView;
use crate::args::correction::{self, Words};
use crate::console::{Console, print};
use crate::fail::Fail;
use crate::interrupts::{Interrupt, Interrupts, while_building};
use crate::invite::{self, Terms};
use crate::node::{self, Machine, NodeOptions};

/// Time after a job was left in which a second Ctrl-C still cancels it.
const CANCEL_WITHIN: Duration = Duration::from_secs(3);

/// Machines that the command line names as workers of a job.
pub struct Workers {
    /// Share of this machine.
    pub machine: Machine,
    /// Hosts on which workers are started.
    pub hosts: Vec<Login>,
    /// Terms of the link that invites volunteers.
    pub invite: Option<Terms>,
}

/// Runs a program on the machines of the swarm, and prints its output. With `on_start`, the command
/// has a node of its own in any case, and calls the function when that has started. With `invite`, it uses
/// a running node only if that has a link already. Hints offer a correction of the `typed` words.
///
/// # Errors
/// Returns an error if the options contradict one another, if the program or the input cannot be
/// used, if the job failed, or if the user interrupted it.
pub async fn run(
    console: Console,
    options: &NodeOptions,
    Workers { machine, hosts, invite }: Workers,
    run: RunOptions,
    typed: &Words,
    on_start: Option<impl AsyncFnOnce(&Service) -> Result<(), Fail>>,
) -> Result<(), Fail> {
    let gpus = run.gpus;
    let is_repeated = run.repeated.is_some();
    let corrected = |fail| correction::corrected(typed, fail);
    let invocation =
        Invocation::new(run, lints::reporter(console, typed.clone())).map_err(corrected)?;
    if invocation.command.is_some() {
        lints::report_taken_option(console, typed);
    }
    let built = while_building(&invocation.options.program.clone(), invocation.build()).await;
    let invocation = built.map_err(corrected)?;
    let RunOptions { command, dry_run, detach, copies, limits, .. } = invocation.options.clone();
    if detach && !hosts.is_empty() && !dry_run {
        let leaver = Leaver::start(console, options, machine, &hosts).await?;
        let plan = Plan::on(&leaver.service, invocation).await?;
        let interrupts = Interrupts::listen();
        let run = plan.submit(&leaver.service, None).await?;
        return leaver.leave(console, run, interrupts).await;
    }
    let earlier = earlier::home(options, &command);
    // A detached job must survive this machine, and the copies of a chunk need several nodes.
    let needs = node::first_given(&[
        ("-S", !hosts.is_empty()),
        ("--detach", detach),
        ("--copies", copies > 1),
        ("--http", on_start.is_some()),
        ("--repeat", is_repeated),
    ]);
    let mut running = match earlier {
        None => options.running_for_jobs(console, machine, limits.memory_bytes, needs).await,
        Some(_) => None,
    };
    if let Some(service) = running.take_if(|service| invite.is_some() && !service.invites()) {
        node::Misfit::Needs("--invite").report(console, service.about());
    }
    let is_alone = hosts.is_empty() && !options.swarm.is_private();
    // A native job has checks of its own, and a page or a running node can still invite volunteers.
    let may_invite = invite.is_some() || on_start.is_some() || running.is_some();
    if is_alone && options.is_offline() && options.native.is_none() && !may_invite && !dry_run {
        check_alone(machine, detach, copies)?;
    }
    let (service, kept) = match (running, earlier) {
        (Some(service), _) => (service, None),
        (None, earlier) => {
            let home = earlier.map_or_else(|| options.open_home(), Ok)?;
            if dry_run {
                let home = Storage::Open(Arc::new(home));
                let cpus = machine.cpus.into();
                let plan = tokio::task::block_in_place(|| Plan::new(invocation, &home, &|| cpus));
                return plan.map(|plan| plan.report());
            }
            let options = options.for_jobs(&home, &hosts)?;
            let kept = match hosts.is_empty() {
                true => earlier::kept_results(console, &options, &home, &command).await?,
                false => None,
            };
            let service = options.embed(console, home, machine).await?;
            if is_alone
                && let Some(node) = service.node()
                && let Some(command) = &invocation.command
            {
                crate::native::check_alone(node, &command.native, &invocation.options.env, gpus)?;
                if !is_repeated {
                    crate::native::report_alone(console);
                }
            }
            (service, kept)
        }
    };

    node::add_hosts(console, &service, hosts, Vec::new()).await?;
    if let Some(on_start) = on_start {
        on_start(&service).await?;
    }
    let link = invite::open(console, &service, invite).await?;
    let plan = Plan::on(&service, invocation).await?;
    if dry_run {
        plan.report();
        return Ok(());
    }
    let reason = plan.needs_own_job();
    let interrupts = Interrupts::listen();
    let run = plan.submit(&service, None).await?;
    let job = run.job();
    if !run.is_continued() {
        earlier::report_other(console, options, &service, &command, job, reason);
    }
    let at_peers = kept.filter(|kept| kept.job == job).map_or(0, |kept| kept.report(console));
    link.inspect(|link| invite::report(console, link));
    if !detach {
        let tabs = service.node().map(|node| node.tabs().clone());
        let ended =
            watch(console, service, run, interrupts, Some(Shown { copies, kept: at_peers })).await;
        tabs.inspect(|tabs| invite::report_work(console, &tabs.status().tabs));
        return ended;
    }
    let ended = watch(console, service, run, interrupts, None).await;
    // For a script. The message on standard error has the identifier, too.
    ended.and(print(job))
}

/// Checks that a job can end without any other machine.
fn check_alone(machine: Machine, detach: bool, copies: u8) -> Result<(), Fail> {
    if detach {
        Err(node::nobody("nobody could take the job over"))
    } else if machine.cpus == 0 {
        Err(node::no_cores())
    } else if copies > 1 {
        Err(node::nobody(&format!("each chunk needs {copies} machines")))
    } else {
        Ok(())
    }
}

/// Figures that the progress of a run starts with.
pub struct Shown {
    /// Number of machines that run each chunk.
    pub copies: u8,
    /// Number of results that peers have kept.
    pub kept: u32,
}

/// Shows the progress of a run until it ends, and stops the node if it is this command's. `shown` is
/// `None` for a job that is only handed over.
///
/// The first signal leaves the job. Later, Ctrl-C cancels it, and SIGTERM ends the command without
/// further delay.
///
/// # Errors
/// Returns an error if the job is incomplete, or if its output could not be written.
pub async fn watch(
    console: Console,
    service: Service,
    mut run: Run,
    mut interrupts: Interrupts,
    shown: Option<Shown>,
) -> Result<(), Fail> {
    let here = run.view().borrow().sealed;
    let lends = service.cores() > 0;
    let mut shown =
        shown.map(|Shown { copies, kept }| ProgressView::new(console, lends, copies, here + kept));
    let mut view = run.view();
    let orders = run.orders().clone();
    let mut is_leaving = shown.is_none();
    let ended = loop {
        tokio::select! {
            ended = run.ended() => break ended,
            Ok(()) = view.changed() => {
                let view = view.borrow_and_update().clone();
                shown.iter_mut().for_each(|shown| shown.update(&view));
            }
            interrupt = interrupts.next() => match (interrupt, is_leaving) {
                (_, false) => {
                    is_leaving = true;
                    if service.dismiss_hosts().await {
                        let message = "essaim: the hosts of -S no longer work for you; the same command starts essaim there again";
                        console.report(message, "hosts-ended", json!({}));
                    }
                    // Without a terminal, nobody presses Ctrl-C again.
                    let is_typed = interrupt == Interrupt::CtrlC && io::stderr().is_terminal();
                    orders.leave(if is_typed { CANCEL_WITHIN } else { Duration::ZERO });
                }
                // The shell and the system may both report the end of the same terminal.
                (Interrupt::HangUp, true) => {}
                (Interrupt::CtrlC, true) if shown.is_some() => orders.cancel(),
                (_, true) => orders.abort(),
            },
        }
    };
    shown.iter().for_each(ProgressView::finish);
    // A dropped node stops at once.
    if !ended.is_aborted() || shown.is_none() {
        interrupts.shut_down(service).await;
    }
    ended.report().map(drop)
}
