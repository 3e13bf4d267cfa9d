//! Check that a command has the company that its options presume. Strangers take part only if the user says so.

use essaim_jobs::Diagnostic;
use essaim_net::SwarmName;

use crate::args::service::{ServiceAction, ServiceArgs};
use crate::args::{Command, Global, Join};
use crate::console::Console;
use crate::fail::Fail;
use crate::node::{Company, NodeOptions, WAYS};
use crate::terminal;

const BEFORE_LENDING: &str = "essaim: this machine is in no swarm. To lend to your own machines alone, say no, and run \
    `essaim pair`. A yes, or --public, lets everybody in this network run programs here, in a sandbox.";

/// Returns the options for the nodes of a command. May ask a person at a terminal, and blocks then.
///
/// # Errors
/// Returns an error if the command would need strangers, and the user has not asked for them.
pub fn settle(console: Console, global: &Global, command: &Command) -> Result<NodeOptions, Fail> {
    let options = global.node_options();
    if matches!(command, Command::Serve(serve) if serve.offline) {
        return Ok(options.alone());
    } else if !options.is_offline() {
        return Ok(options);
    }
    match command {
        Command::Join(join) => return for_lending(console, global, join),
        Command::Service(ServiceArgs { action: ServiceAction::Install { join, .. }, system })
            if !system =>
        {
            return for_lending(console, global, join);
        }
        Command::Run(run) => {
            check_name(console, global)?;
            check_search(global, run.invite.terms().is_some())?;
        }
        Command::Serve(serve) if serve.machine.lend => return Err(lends_to_nobody()),
        Command::Serve(_) => {
            check_name(console, global)?;
            // `essaim invite` and the page can make a link later.
            check_search(global, true)?;
        }
        // A warning would be repeated for each step of a pipeline.
        Command::Exec(_) | Command::Parallel(_) | Command::Spread(_) if !global.is_swarm_typed => {
            check_search(global, false)?;
        }
        Command::Exec(_)
        | Command::Parallel(_)
        | Command::Spread(_)
        | Command::Peers(_)
        | Command::Bench(_)
        | Command::Doctor(_) => {
            check_name(console, global)?;
            check_search(global, false)?;
        }
        // The name only says to which swarm a saved job belongs.
        Command::Attach(_) | Command::Cancel(_) | Command::Jobs => check_search(global, false)?,
        _ => {}
    }
    Ok(options)
}

/// Returns the options for `essaim join`, if the user has named no swarm.
fn for_lending(console: Console, global: &Global, join: &Join) -> Result<NodeOptions, Fail> {
    let options = global.node_options();
    if join.link.is_some() {
        return Ok(options);
    } else if let Some(name) = &global.swarm {
        return Err(Fail::from(bare_name(name)).wrong_use());
    } else if !join.cluster.ssh().is_empty() || join.cluster.slurm.is_some() {
        return Ok(options);
    } else if join.native.native {
        return Err(crate::native::public_swarm());
    }
    if !console.is_json() && terminal::can_ask() {
        terminal::print_prose(BEFORE_LENDING);
        let whom = if global.internet { "on the internet" } else { "in this network" };
        if terminal::confirm(&format!("Lend to everybody {whom}?")) {
            return Ok(NodeOptions { company: Company::Swarm, ..options });
        }
    }
    Err(lends_to_nobody())
}

fn lends_to_nobody() -> Fail {
    let hint = "run `essaim pair` first, for your own machines alone; or add --public, for everybody in this network";
    Fail::new("you have not said to whom this machine lends its cores", hint).wrong_use()
}

/// Refuses the name of a swarm without `--public`. One in the settings only gets a warning, and the jobs stay here.
fn check_name(console: Console, global: &Global) -> Result<(), Fail> {
    match &global.swarm {
        Some(name) if global.is_swarm_typed => return Err(Fail::from(bare_name(name)).wrong_use()),
        Some(name) => {
            let message =
                format!("the swarm `{name}` of your settings is not used: anybody can enter it");
            let hint = "to use it, add `public = true` to the file that `essaim config` names";
            console.warn(&Diagnostic::new(message, hint), "unused-swarm");
        }
        None => {}
    }
    Ok(())
}

fn bare_name(name: &SwarmName) -> Diagnostic {
    Diagnostic::new(
        format!("`{name}` is no key file, but the name of a swarm that anybody can enter"),
        format!(
            "for a private swarm, name its file, such as {name}.swarm; for a public one, add --public"
        ),
    )
}

/// Refuses options on the command line that search for the machines of a swarm. `--internet` also serves a link, if
/// the command `may_invite`.
fn check_search(global: &Global, may_invite: bool) -> Result<(), Fail> {
    let option = if global.are_peers_typed {
        "--peer"
    } else if global.is_internet_typed && !may_invite {
        "--internet"
    } else {
        return Ok(());
    };
    let message = format!("{option} finds the machines of a swarm, and you have named none");
    Err(Fail::new(message, WAYS).wrong_use())
}
