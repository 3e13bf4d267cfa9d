//! Labels by which messages name peers: a short identifier and, if the peer has told it, the name
//! of the peer's machine.

use std::sync::{LazyLock, OnceLock};

use essaim_jobs::NodeId;
use essaim_net::{Handle, PeerNames};
use essaim_node::{Node, Worker};

use crate::report::format::short;

/// Names that this command's node learns.
static NAMES: OnceLock<PeerNames> = OnceLock::new();
/// Names that the node of another process has told. The command may still start a node of its own.
static TOLD: LazyLock<PeerNames> = LazyLock::new(PeerNames::default);

/// Adds the names of machines to all later labels. `node` is this command's node, which learns the
/// names from its peers.
pub fn learn_from(node: &Node) {
    learn_from_net(node.net());
}

/// Works as [`learn_from`] does, for a command that has a network but no node.
pub fn learn_from_net(net: &Handle) {
    // The nodes of a command that starts several of them have the same peers.
    let _ = NAMES.set(net.names().clone());
}

/// Adds a name that the node of another process has learnt to all later labels.
pub(crate) fn learn(peer: NodeId, name: &str) {
    if let Ok(name) = name.parse() {
        TOLD.insert(peer, name);
    }
}

/// Returns the label of a peer, such as `1a2b3c4d@lab-3`. Without a name, the label is only the
/// identifier.
pub fn peer_label(peer: &NodeId) -> String {
    match Worker::from(*peer) {
        Worker::Tabs => "volunteers".to_owned(),
        Worker::Node(_) => label_of(&peer.to_string(), &peer_name(peer).unwrap_or_default()),
    }
}

/// Names the place where a chunk was run: `on this machine`, or `on machine` with the peer's label.
/// `me` is this machine's node.
pub fn place(peer: NodeId, me: NodeId) -> String {
    if peer == me {
        "on this machine".to_owned()
    } else {
        format!("on machine {}", peer_label(&peer))
    }
}

/// Returns the name that a peer has given itself, if it has told one.
pub fn peer_name(peer: &NodeId) -> Option<String> {
    NAMES
        .get()
        .and_then(|names| names.of(peer))
        .or_else(|| TOLD.of(peer))
        .map(|name| name.to_string())
}

/// Returns the label of a peer whose identifier and name are text. The name may be empty.
pub fn label_of(peer: &str, name: &str) -> String {
    let short = short(peer);
    if name.is_empty() { short.to_owned() } else { format!("{short}@{name}") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_this_machine_or_a_peer() {
        let [me, peer] = [1, 2].map(|n| NodeId([n; 32]));
        assert_eq!([place(me, me), place(peer, me)], ["on this machine", "on machine 02020202"]);
    }
}
