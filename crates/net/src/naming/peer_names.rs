//! Names of machines, by which people tell peers apart. Anybody can choose any name. A name
//! therefore appears beside the identifier of its peer, and never decides anything.
//!
//! A node tells its name in the agent text of libp2p's identify protocol (see `versions`).

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::str::FromStr;
use std::sync::{Arc, Mutex};

use essaim_base::locking::Locking;
use essaim_jobs::NodeId;

use super::addr::AddrError;
use crate::limits;

/// Host names of machines without a name of their own.
const NAMELESS: [&str; 3] = ["", "localhost", "(none)"];

/// The name of a machine: 1 to 32 of the characters `A-Z a-z 0-9 - _ .`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineName(String);

impl MachineName {
    /// Returns the host name of this machine, without its domain. Returns `None` if the machine has
    /// no name of its own.
    #[must_use]
    pub fn of_host() -> Option<MachineName> {
        MachineName::of_host_name(&sysinfo::System::host_name().ok()?)
    }

    fn of_host_name(name: &str) -> Option<MachineName> {
        let first = name.split('.').next().filter(|first| !NAMELESS.contains(first))?;
        let fitting = |c: char| if c.is_ascii() && fits(c as u8) { c } else { '-' };
        first.chars().take(limits::NAME_BYTES).map(fitting).collect::<String>().parse().ok()
    }
}

/// True if the name of a machine can contain the character `c`.
fn fits(c: u8) -> bool {
    c.is_ascii_alphanumeric() || b"-_.".contains(&c)
}

impl fmt::Display for MachineName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl FromStr for MachineName {
    type Err = AddrError;

    fn from_str(text: &str) -> Result<MachineName, AddrError> {
        if (1..=limits::NAME_BYTES).contains(&text.len()) && text.bytes().all(fits) {
            Ok(MachineName(text.to_owned()))
        } else {
            Err(AddrError::MachineName(text.to_owned()))
        }
    }
}

/// Names of a node and of the peers that it has met most recently. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct PeerNames(Arc<Mutex<Known>>);

#[derive(Debug, Default)]
struct Known {
    names: HashMap<NodeId, MachineName>,
    /// Peers with a name, in the order in which they were met.
    order: VecDeque<NodeId>,
}

impl PeerNames {
    /// Creates the names that the node `me` knows at first: its own name, if it has one. The node
    /// never forgets this name.
    pub(crate) fn new(me: NodeId, name: Option<MachineName>) -> PeerNames {
        let names = name.map(|name| (me, name)).into_iter().collect();
        PeerNames(Arc::new(Mutex::new(Known { names, order: VecDeque::new() })))
    }

    /// Returns the name that a node has given itself. Returns `None` if it has told none.
    #[must_use]
    pub fn of(&self, node: &NodeId) -> Option<MachineName> {
        self.0.locked().names.get(node).cloned()
    }

    /// Returns the short identifier of a node for messages, with the node's name if it has one,
    /// such as `1a2b3c4d@lab-3`.
    #[must_use]
    pub fn label(&self, node: &NodeId) -> String {
        let name = self.of(node).map_or_else(String::new, |name| format!("@{name}"));
        node.short() + &name
    }

    /// Remembers the name of a peer. Forgets the peer that was met first if there are too many.
    pub fn insert(&self, node: NodeId, name: MachineName) {
        let known = &mut *self.0.locked();
        if known.names.insert(node, name).is_none() {
            known.order.push_back(node);
        }
        if known.order.len() > limits::NAMED_PEERS
            && let Some(first) = known.order.pop_front()
        {
            known.names.remove(&first);
        }
    }
}

/// Returns the span of the log for all that concerns one peer. It has no parent, because a
/// connection outlives the job that has caused it.
pub fn span(peer: NodeId) -> tracing::Span {
    tracing::debug_span!(parent: None, "peer", id = %peer.short())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(text: &str) -> MachineName {
        text.parse().expect("a name")
    }

    fn node(number: u32) -> NodeId {
        let mut node = NodeId([0; 32]);
        node.0[..4].copy_from_slice(&number.to_be_bytes());
        node
    }

    #[test]
    fn a_name_cannot_look_like_another_part_of_a_message() {
        for text in ["lab-3", "LAB_3.example", &"x".repeat(32)] {
            assert_eq!(named(text).to_string(), text);
        }
        for text in ["", "a b", "a@b", "(this machine)", "é", "a\n", "\x1b", &"x".repeat(33)] {
            assert_eq!(text.parse::<MachineName>(), Err(AddrError::MachineName(text.to_owned())));
        }
    }

    #[test]
    fn a_host_name_becomes_a_valid_name() {
        let of = |host: &str| MachineName::of_host_name(host).map(|name| name.to_string());
        assert_eq!(of("lab-3.example.org").as_deref(), Some("lab-3"));
        assert_eq!(of("Zoés Mac").as_deref(), Some("Zo-s-Mac"));
        assert_eq!(of(&"é".repeat(99)), Some("-".repeat(32)));
        for nameless in ["", "localhost", "localhost.localdomain", "(none)"] {
            assert_eq!(of(nameless), None, "{nameless:?}");
        }
    }

    #[test]
    fn a_label_has_the_name_once_it_is_known() {
        let names = PeerNames::default();
        let node = NodeId([0x1a; 32]);
        assert_eq!(names.label(&node), "1a1a1a1a");
        names.insert(node, named("lab-3"));
        assert_eq!(names.label(&node), "1a1a1a1a@lab-3");
    }

    #[test]
    fn the_number_of_names_is_bounded() {
        let names = PeerNames::default();
        for number in 0..=limits::NAMED_PEERS as u32 {
            names.insert(node(number), named("a"));
            names.insert(node(number), named("b"));
        }
        assert_eq!(names.0.locked().names.len(), limits::NAMED_PEERS);
        assert_eq!(names.of(&node(0)), None, "the first one is forgotten");
        assert_eq!(names.of(&node(1)), Some(named("b")));
    }

    #[test]
    fn a_node_keeps_its_own_name_however_many_peers_it_meets() {
        let me = NodeId([0xff; 32]);
        let names = PeerNames::new(me, Some(named("me")));
        for number in 0..=limits::NAMED_PEERS as u32 {
            names.insert(node(number), named("a"));
        }
        assert_eq!(names.of(&me), Some(named("me")));
    }
}
