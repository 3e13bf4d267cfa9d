//! Warnings about the nodes that stay in their swarm after a command has changed the default swarm
//! or a key. A node keeps the swarm with which it has started: its jobs belong to that swarm, and
//! its owner has chosen the terms for that swarm.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_jobs::Diagnostic;
use essaim_net::SwarmName;
use essaim_node::{JobQuery, StartedNode, started_here};
use essaim_service::control::{self, LendingRequest};
use essaim_store::Home;
use futures::future::join_all;
use serde_json::json;
use tokio::time::timeout;

use crate::args;
use crate::console::Console;
use crate::node::NodeOptions;
use crate::peer_label::label_of;

/// Time that a node has to describe itself. It may be stopped, or busy with its start.
const ANSWER: Duration = Duration::from_secs(5);

/// Node of this user that runs on this machine.
#[derive(Default)]
struct Running {
    home: PathBuf,
    /// Identifier of the node, and the name that it has given itself. `None` without an answer.
    peer: Option<(String, String)>,
    /// Name of the node's swarm, if it is known. It is empty if the node is offline.
    swarm: Option<String>,
    /// Identifier of the node's swarm, if it is known.
    swarm_id: Option<[u8; 32]>,
    /// True if `essaim stop` ends the node.
    can_finish: bool,
}

/// Reports what does not follow the new default swarm, which may be none: running nodes, and settings.
pub async fn report_default(console: Console, options: &NodeOptions, default: Option<&SwarmName>) {
    let public = SwarmName::default();
    // Without a default, the nodes in the public swarm are there by an option, or are offline.
    let unremarkable = default.unwrap_or(&public);
    for node in running(options).await.iter().filter(|node| !node.is_in(unremarkable)) {
        node.report(console, unremarkable);
    }
    // A command without options shows what the settings select.
    let selected = args::parse(["essaim", "status"].map(Into::into));
    let selected = selected.ok().map(|cli| cli.global.node_options());
    // A bare name hides the default, too.
    let is_named = |other: &NodeOptions| !other.is_offline() || other.swarm != public;
    if let Some(other) = selected.filter(|other| is_named(other) && Some(&other.swarm) != default) {
        let instead = default.map(|swarm| format!(" instead of the default `{swarm}`"));
        let message = format!(
            "your settings select the swarm `{}`{}",
            other.swarm,
            instead.unwrap_or_default()
        );
        let hint = "unset ESSAIM_SWARM and ESSAIM_PUBLIC, and delete `swarm` and `public` from the \
                    file that `essaim config` names";
        console.warn(&Diagnostic::new(message, hint), "other-swarm");
    }
}

/// Reports the running nodes whose swarm has the name of `swarm`, but not its key.
pub async fn report_key(console: Console, options: &NodeOptions, swarm: &SwarmName) {
    let is_namesake = |node: &&Running| node.swarm.as_deref() == Some(swarm.as_str());
    for node in running(options).await.iter().filter(is_namesake).filter(|node| !node.is_in(swarm))
    {
        node.report(console, swarm);
    }
}

/// Finds the running nodes of this user, in any home folder.
async fn running(options: &NodeOptions) -> Vec<Running> {
    let started = started_here();
    let homes = Home::defaults().unwrap_or_default().into_iter().chain(options.home.clone());
    let homes = homes.chain(started.iter().map(|node| node.home.clone()));
    let homes: BTreeSet<PathBuf> = homes.filter_map(|home| home.canonicalize().ok()).collect();
    let nodes = join_all(homes.iter().map(|home| Running::at(home, &started))).await;
    nodes.into_iter().flatten().collect()
}

impl Running {
    /// Describes the node that runs in `home`, if there is one.
    async fn at(home: &Path, started: &[StartedNode]) -> Option<Running> {
        let mut node = Running { home: home.into(), ..Running::default() };
        let ask = async {
            if let Some(status) = control::lending(home, LendingRequest::Status).await? {
                node.swarm = Some(status.swarm);
                node.can_finish = true;
                return Ok(Some((status.peer, status.name)));
            }
            control::snapshot(home, JobQuery::default())
                .await
                .map(|answer| answer.map(|snapshot| (snapshot.peer, snapshot.name)))
        };
        if let Ok(Ok(peer)) = timeout(ANSWER, ask).await {
            node.peer = Some(peer?);
        }
        let is_it = |started: &&StartedNode| match &node.peer {
            Some((peer, _)) => *peer == started.peer,
            None => started.home == home,
        };
        if let Some(started) = started.iter().find(is_it) {
            node.swarm = Some(started.swarm.clone());
            node.swarm_id = Some(started.swarm_id);
        }
        Some(node)
    }

    /// True if the node is known to be in `swarm`.
    fn is_in(&self, swarm: &SwarmName) -> bool {
        let by_name = !swarm.is_private() && self.swarm.as_deref() == Some(swarm.as_str());
        self.swarm_id.map_or(by_name, |id| id == swarm.id())
    }

    /// Reports that the node does not move to the swarm `new`.
    fn report(&self, console: Console, new: &SwarmName) {
        let home = self.home.to_string_lossy();
        let label = self.peer.as_ref().map(|(peer, name)| label_of(peer, name) + " ");
        let swarm = match &self.swarm {
            Some(swarm) if swarm.is_empty() => "no swarm".to_owned(),
            Some(swarm) if swarm != new.as_str() => format!("the swarm `{swarm}`"),
            Some(swarm) if self.swarm_id.is_some() => format!("another swarm called `{swarm}`"),
            _ => "the swarm with which it has started".to_owned(),
        };
        let message =
            format!("the running essaim {}in {home} stays in {swarm}", label.unwrap_or_default());
        let hint = if self.can_finish {
            let home = essaim_os::file::quoted(&home);
            format!("to move it, end it with `essaim stop --home {home}`, and start it again")
        } else {
            "its jobs go on in that swarm; to move it, end its command and start it again"
                .to_owned()
        };
        let peer = self.peer.as_ref().map(|(peer, _)| peer);
        let fields = json!({
            "peer": peer, "home": home, "swarm": self.swarm, "message": message, "hint": hint,
        });
        console.report(format!("essaim: {}", Diagnostic::new(message, hint)), "staying", fields);
    }
}
