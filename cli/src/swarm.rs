//! `essaim swarm`: creates, shows and replaces the keys of private swarms.

use std::io;
use std::path::Path;

use essaim_net::SwarmName;
use essaim_os::file::is_regular;
use essaim_os::private::restrict_open;
use essaim_os::stdio::stdout_file;
use essaim_store::Home;
use serde_json::json;

use super::args::swarm::SwarmAction;
use super::console::{Console, print};
use super::fail::{Fail, cannot, with_hint};
use super::format::count;
use super::node::NodeOptions;
use super::{removal, swarm_change};

/// Runs one subcommand of `essaim swarm`, and names the running nodes that it leaves behind.
///
/// # Errors
/// Returns an error if a key file cannot be read or written.
pub async fn manage(
    console: Console,
    options: &NodeOptions,
    action: &SwarmAction,
) -> Result<(), Fail> {
    let swarm = match action {
        SwarmAction::New { name } => print_key(options.create_swarm(console, name))?,
        SwarmAction::Show => show(console, options).map(|()| options.swarm.clone())?,
        SwarmAction::Rotate { file } => rotate(console, options, file)?,
        SwarmAction::Remove(remove) => return removal::remove(console, options, remove).await,
        SwarmAction::Leave => {
            leave(console)?;
            swarm_change::report_default(console, options, None).await;
            return Ok(());
        }
    };
    swarm_change::report_key(console, options, &swarm).await;
    Ok(())
}

/// Prints the key of a new swarm, and returns the swarm. If standard output is a file, only its owner can read
/// it afterwards.
fn print_key(new: SwarmName) -> Result<SwarmName, Fail> {
    if let Ok(out) = stdout_file()
        && is_regular(&out)
    {
        restrict_open(&out).map_err(|error| {
            let message = format!("cannot keep others from reading the file for the key: {error}");
            Fail::new(message, "write it to a new file that belongs to you")
        })?;
    }
    print(new.key_text().unwrap_or_default())?;
    Ok(new)
}

/// Prints the name of a swarm, and the fingerprint of its key.
fn show(console: Console, options: &NodeOptions) -> Result<(), Fail> {
    if options.is_offline() {
        let fields = json!({ "swarm": null, "private": false, "fingerprint": null });
        return console
            .print(fields, "no swarm: jobs stay on this machine, and on the hosts of -S");
    }
    let swarm = &options.keys().latest(&options.swarm);
    if options.keys().is_outdated(swarm) {
        console.warn(&essaim_node::outdated_key(), "outdated-key");
    }
    let manager = options.keys().manager_file(swarm).map(|file| file.display().to_string());
    let fingerprint = swarm.fingerprint();
    let mut fields = json!({
        "swarm": swarm.as_str(),
        "private": swarm.is_private(),
        "fingerprint": fingerprint,
    });
    let mut more = String::new();
    if swarm.removals() > 0 {
        fields["removals"] = swarm.removals().into();
        more += &format!(", renewed {}", count(swarm.removals().into(), "time"));
    }
    if let Some(file) = manager {
        fields["manager_key"] = json!(file);
        more += &format!("\n  this machine can remove others, by {file}");
    }
    let text = match fingerprint {
        Some(digits) => format!("{swarm}: private, with the key {digits}{more}"),
        None => format!("{swarm}: public, open to everybody who knows its name"),
    };
    console.print(fields, text)
}

/// Replaces the key in a file, and returns the new swarm.
fn rotate(console: Console, options: &NodeOptions, file: &Path) -> Result<SwarmName, Fail> {
    let old = SwarmName::read(file).map_err(with_hint)?;
    let new = options.create_swarm(console, &old);
    let hint = "check that the folder is writable; the old key is still valid";
    new.write(file).map_err(|error| cannot("write", file, error, hint))?;
    let digits = new.fingerprint().unwrap_or_default();
    let message = format!(
        "essaim: {} contains a new key of the private swarm `{new}`, {digits}\n  copy the file to \
         your other machines, and restart essaim there",
        file.display()
    );
    console.report(message, "rotated", json!({ "swarm": new.as_str(), "fingerprint": digits }));
    Ok(new)
}

/// Removes the key of the private swarm that `essaim pair` has set as the default.
fn leave(console: Console) -> Result<(), Fail> {
    let file = Home::swarm_file().map_err(with_hint)?;
    std::fs::remove_file(&file).map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => {
            let hint = "a swarm given with --swarm needs no command to leave it";
            Fail::new("this machine belongs to no private swarm by default", hint)
        }
        _ => cannot("delete", &file, error, "delete the file yourself"),
    })?;
    let message = "essaim: this machine is in no swarm, for commands that start from now on";
    console.report(message, "left-swarm", json!({}));
    Ok(())
}
