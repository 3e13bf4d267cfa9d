//! `essaim service`: lets the system run `essaim join`. On Linux, systemd does so, for one user or for
//! the system; `started` has the other systems.

mod install;
mod runner;
mod started;
mod starter;
mod systemd;
mod unit;

use std::process::Command;

use essaim_os::machine::{SERVICES, Services};
use essaim_service::control::LendingRequest;
use serde_json::json;

use self::started::Started;
use self::starter::Starter;
use self::systemd::Scope;
use self::unit::NAME;
use crate::args::service::{ServiceAction, ServiceArgs};
use crate::console::Console;
use crate::fail::Fail;
use crate::lending;
use crate::node::NodeOptions;

/// Runs one subcommand of `essaim service`.
///
/// # Errors
/// Returns an error if the system refuses, if there is no such service, or if the service does not run.
pub async fn manage(
    console: Console,
    options: &NodeOptions,
    args: &ServiceArgs,
) -> Result<(), Fail> {
    let scope = if args.system { Scope::System } else { Scope::User };
    let started = match SERVICES {
        Services::Systemd => None,
        Services::Launchd => Some(Started::by(Starter::Launchd)?),
        Services::TaskScheduler => Some(Started::by(Starter::TaskScheduler)?),
    };
    match (&args.action, started) {
        (ServiceAction::Run { file }, _) => runner::run(file).await,
        (ServiceAction::Install { print, join }, None) => {
            install::install(console, options, scope, join, *print).await
        }
        (ServiceAction::Install { print, join }, Some(started)) => {
            started.install(console, options, join, args.system, *print).await
        }
        (ServiceAction::Status, None) => status(console, options, scope.installed()?).await,
        (ServiceAction::Status, Some(started)) => started.status(console, options).await,
        (ServiceAction::Logs { follow }, None) => logs(scope.installed()?, *follow),
        (ServiceAction::Logs { follow }, Some(started)) => started.logs(*follow).await,
        (ServiceAction::Uninstall, None) => uninstall(console, scope.installed()?),
        (ServiceAction::Uninstall, Some(started)) => started.uninstall(console).await,
    }
}

/// Prints the state of the unit, and the status of its node.
async fn status(console: Console, options: &NodeOptions, scope: Scope) -> Result<(), Fail> {
    let [state, boot, restarts] =
        ["ActiveState", "UnitFileState", "NRestarts"].map(|name| scope.property(name));
    let state = state?;
    let boot = boot?;
    let restarts = restarts?;
    let file = scope.unit_file()?;
    let unit = file.to_string_lossy();
    let text = format!("service {state}, {boot} at boot, restarts: {restarts}\n  unit {unit}");
    let system = scope == Scope::System;
    let restarts = restarts.parse::<u64>().ok();
    let fields = json!({
        "state": state, "boot": boot, "restarts": restarts, "system": system, "unit": unit,
    });
    console.print(fields, text)?;
    if state != "active" {
        let hint = format!(
            "`essaim service logs` tells why; `{} start {NAME}` starts it",
            scope.systemctl_text()
        );
        return Err(Fail::new("the service does not run", hint));
    }
    let home = scope.home().or_else(|| options.home.clone());
    if scope == Scope::System && !essaim_os::confine::is_root() {
        console.report(
            "essaim: with sudo, this command also shows what the service lends",
            "hint",
            json!({}),
        );
        return Ok(());
    }
    lending::send(console, &NodeOptions { home, ..options.clone() }, LendingRequest::Status).await
}

/// Lets journalctl print the messages of the service.
fn logs(scope: Scope, follow: bool) -> Result<(), Fail> {
    let mut journal = Command::new("journalctl");
    let unit = if scope == Scope::System { "--unit" } else { "--user-unit" };
    journal.args([unit, NAME, "--no-pager", "--lines=100"]).args(follow.then_some("--follow"));
    match journal.status() {
        Ok(status) if status.success() || follow => Ok(()),
        Ok(_) => {
            Err(Fail::new("journalctl has failed", "the group `systemd-journal` may read all logs"))
        }
        Err(error) => Err(Fail::new(format!("cannot run journalctl: {error}"), "install systemd")),
    }
}

/// Stops the service, and deletes the files that its installation has written.
fn uninstall(console: Console, scope: Scope) -> Result<(), Fail> {
    scope.check()?;
    scope.systemctl(&["disable", "--now", NAME])?;
    install::delete([scope.unit_file()?, scope.key_file()?])?;
    if scope == Scope::System {
        install::delete([install::COPY.into()])?;
    }
    scope.systemctl(&["daemon-reload"])?;
    let stays = match scope {
        Scope::System => "the account `essaim` and its folder /var/lib/essaim stay",
        Scope::User => "its home folder stays",
    };
    console.report(format!("essaim: removed the service; {stays}"), "service-removed", json!({}));
    Ok(())
}
