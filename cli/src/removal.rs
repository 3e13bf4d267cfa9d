//! `essaim swarm remove`: removes machines from a private swarm, while the others go on.

use essaim_jobs::{Diagnostic, Keypair, NodeId};
use essaim_net::{KeyFolder, Machine, MachineName, Roll};
use essaim_node::{Node, outdated_key};
use serde_json::json;

use crate::args::swarm::Remove;
use crate::console::Console;
use crate::fail::{Fail, cannot};
use crate::node::NodeOptions;
use crate::peer_label::label_of;

/// Gives a new key to all machines that are online, except the named ones.
///
/// # Errors
/// Returns an error if this machine is not the swarm's manager, if a word names no single machine,
/// or if a machine that should stay has not confirmed the key.
pub async fn remove(console: Console, options: &NodeOptions, remove: &Remove) -> Result<(), Fail> {
    let manager = manager(options, remove)?;
    let node = options.start_idle(options.open_home()?).await?;
    let done = remove_with(console, options, &node, &manager, remove).await;
    node.shutdown().await;
    done
}

/// Reads the key of the swarm's manager.
fn manager(options: &NodeOptions, remove: &Remove) -> Result<Keypair, Fail> {
    let swarm = &options.swarm;
    if !swarm.is_private() {
        let hint = "name a private swarm with --swarm FILE; `essaim join --never-authors` refuses \
                    a person's jobs";
        let message = if options.is_offline() {
            "this machine is in no swarm".to_owned()
        } else {
            format!("everybody can join the public swarm `{swarm}`")
        };
        return Err(Fail::new(message, hint));
    }
    let file = remove.key.clone().or_else(|| options.keys().manager_file(swarm)).ok_or_else(|| {
        let hint = "run this on the machine that has created the swarm, or give --key FILE; if the \
                    swarm has no manager, replace its key with `essaim swarm rotate FILE`";
        Fail::new(format!("this machine is not the manager of the swarm `{swarm}`"), hint)
    })?;
    let hint = "`essaim swarm show` names the file on the machine that has created the swarm";
    KeyFolder::read_manager(&file, swarm).map_err(|error| cannot("use", &file, error, hint))
}

async fn remove_with(
    console: Console,
    options: &NodeOptions,
    node: &Node,
    manager: &Keypair,
    remove: &Remove,
) -> Result<(), Fail> {
    let net = node.net();
    console.report("essaim: looking for the machines of the swarm", "searching", json!({}));
    let Roll { mut machines, mut silent, .. } = net.call_roll().await;
    silent.extend(net.refused().borrow().iter().map(|peer| peer.node));
    if *net.outdated().borrow() {
        return Err(outdated_key().into());
    }
    let mut gone = Vec::new();
    for word in &remove.machines {
        if !gone.iter().any(|machine| is_named(machine, word)) {
            gone.push(machines.remove(find(&machines, word)?));
        }
    }
    let staying: Vec<NodeId> =
        machines.iter().flat_map(|machine| &machine.nodes).map(|node| node.0).collect();
    let gone = labels(&gone);
    let stay = labels(&machines);
    let silent: Vec<String> = silent.iter().map(|node| net.names().label(node)).collect();
    let mut fields = json!({ "removed": gone, "staying": stay, "silent": silent });
    let mut lists = format!("staying beside this command: {}", listed(&stay));
    if !silent.is_empty() {
        lists += &format!("\n  out of reach, or of another version: {}", listed(&silent));
    }
    let gone = gone.iter().map(|label| format!("{label} and ")).collect::<String>();
    let gone = format!("{gone}all machines that are offline");
    if remove.dry_run {
        console.report(format!("essaim: would remove {gone}\n  {lists}"), "would-remove", fields);
        return Ok(());
    }
    let unsaved = |error| Fail::of(&error, "make essaim's data folder writable, and try again");
    let unconfirmed = net.keep_only(manager, &staying).await.map_err(unsaved)?;
    let file = options.keys().save(&net.swarm()).map_err(unsaved)?;
    fields["file"] = json!(file.to_string_lossy());
    let message = format!(
        "essaim: removed {gone} from the swarm `{}`\n  {lists}\n  to add or take back a machine, use \
         `essaim pair`, or copy the new key file {}\n  a removed machine keeps the programs, inputs \
         and outputs that it has received, and knows the names and addresses of the others",
        options.swarm,
        file.display()
    );
    console.report(message, "removed", fields);
    let unconfirmed: Vec<String> = unconfirmed.iter().map(|node| net.names().label(node)).collect();
    if unconfirmed.is_empty() {
        return Ok(());
    }
    let message = format!("the new key was not confirmed by {}", listed(&unconfirmed));
    let hint = "end essaim there, since it may still accept a removed machine, and pair it again";
    Err(Diagnostic::new(message, hint).into())
}

/// True if a word is the name of one of a machine's nodes, the beginning of its identifier, or both.
fn is_named(machine: &Machine, word: &str) -> bool {
    machine.nodes.iter().any(|(node, name)| {
        let id = node.to_string();
        let name = name.as_ref().map(ToString::to_string);
        let is_id = |digits: &str| digits.len() >= 4 && id.starts_with(digits);
        match word.split_once('@') {
            Some((digits, _)) => is_id(digits),
            None => is_id(word) || name.is_some_and(|name| name.eq_ignore_ascii_case(word)),
        }
    })
}

/// Returns the index of the one machine that a word names.
fn find(machines: &[Machine], word: &str) -> Result<usize, Fail> {
    let found: Vec<usize> =
        (0..machines.len()).filter(|at| is_named(&machines[*at], word)).collect();
    let online = format!("online are: {}", listed(&labels(machines)));
    match found[..] {
        [at] if !machines[at].is_this => Ok(at),
        [_] => {
            let hint = "it has the same data folder, and would get the new key from there";
            Err(Fail::new(format!("{word} is this machine"), hint))
        }
        [] => {
            let hint = "if machines are missing, name one with --peer ADDR; --offline removes all \
                        that are not online";
            Err(Fail::new(format!("no machine {word} is online; {online}"), hint))
        }
        _ => Err(Fail::new(format!("several machines are {word}; {online}"), "use its identifier")),
    }
}

fn labels(machines: &[Machine]) -> Vec<String> {
    let nodes = machines.iter().flat_map(|machine| &machine.nodes);
    let text = |name: &Option<_>| name.as_ref().map(MachineName::to_string).unwrap_or_default();
    nodes.map(|(node, name)| label_of(&node.to_string(), &text(name))).collect()
}

fn listed(labels: &[String]) -> String {
    if labels.is_empty() { "none".to_owned() } else { labels.join(", ") }
}
