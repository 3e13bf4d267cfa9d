//! Versions of essaim in a swarm.
//!
//! The name of each stream ends with the protocol number, so nodes with different numbers cannot
//! exchange a message. Two things never change, so that such nodes can still name each other: the
//! stream `Kind::Swarm`, and the form of the texts in libp2p's
//! identify protocol.

use essaim_jobs::version::RELEASE;
use essaim_jobs::{Diagnostic, NodeId, Version};
use libp2p::identity::PublicKey;
use libp2p::{StreamProtocol, identify};
use tokio::sync::watch;

use super::peer_names::MachineName;
use super::swarm_key::SwarmName;

/// Maximum number of remembered peers with another protocol number. Anybody can invent peers.
const REMEMBERED: usize = 32;
/// Beginnings of the words in an agent text, such as `essaim/0.2.0 manifest/8 name/lab-3`.
const RELEASE_WORD: &str = "essaim/";
const PROTOCOL_WORD: &str = "manifest/";
const NAME_WORD: &str = "name/";

/// Returns the name under which nodes negotiate a stream of the kind `word`.
pub(crate) fn stream_name(swarm: &SwarmName, word: &str, protocol: u16) -> StreamProtocol {
    StreamProtocol::try_from_owned(format!("{}/{word}/{protocol}", prefix(swarm)))
        .expect("the name begins with a slash")
}

fn prefix(swarm: &SwarmName) -> String {
    format!("/essaim/{}", swarm.scope())
}

/// Facts that a node states about itself when it meets a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Introduction {
    pub protocol: u16,
    pub name: Option<MachineName>,
}

impl Introduction {
    /// Returns the settings of the identify protocol that state these facts.
    pub fn config(&self, swarm: &SwarmName, key: PublicKey) -> identify::Config {
        identify::Config::new(prefix(swarm), key)
            .with_agent_version(self.agent())
            // Peers learn only the addresses at which others can connect to this node.
            .with_hide_listen_addrs(true)
            // Addresses enter the DHT's routing table through this crate's own filter instead.
            .with_cache_size(0)
    }

    fn agent(&self) -> String {
        let mut agent = format!("{RELEASE_WORD}{RELEASE} {PROTOCOL_WORD}{}", self.protocol);
        if let Some(name) = &self.name {
            agent += &format!(" {NAME_WORD}{name}");
        }
        agent
    }
}

/// Returns the rest of the first word in an agent text that begins with `beginning`.
fn word<'a>(agent: &'a str, beginning: &str) -> Option<&'a str> {
    agent.split(' ').find_map(|word| word.strip_prefix(beginning))
}

/// Returns the name of the machine in a peer's agent text, if it has a valid one.
pub(crate) fn name_in(agent: &str) -> Option<MachineName> {
    word(agent, NAME_WORD)?.parse().ok()
}

fn version_in(agent: &str) -> Version {
    let protocol = word(agent, PROTOCOL_WORD).and_then(|number| number.parse().ok());
    Version::new(word(agent, RELEASE_WORD).unwrap_or_default(), protocol)
}

/// Returns the version of a peer that is in `swarm`, but has another protocol number.
pub(crate) fn other_version(swarm: &SwarmName, info: &identify::Info) -> Option<Version> {
    let version = version_in(&info.agent_version);
    (info.protocol_version == prefix(swarm) && !version.matches()).then_some(version)
}

/// Peer of this swarm that has another protocol number.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusedPeer {
    /// Identity of the peer.
    pub node: NodeId,
    /// Short identifier of the peer, with the name of its machine.
    pub label: String,
    /// Version that the peer has stated.
    pub version: Version,
}

impl RefusedPeer {
    /// Returns the line that names the peer, both versions and the remedy.
    #[must_use]
    pub fn refusal(&self) -> Diagnostic {
        self.version.refusal(format_args!("machine {}", self.label))
    }
}

/// The latest peers with another protocol number, the newest last.
#[derive(Debug, Default)]
pub(crate) struct RefusedPeers(watch::Sender<Vec<RefusedPeer>>);

impl RefusedPeers {
    pub fn subscribe(&self) -> watch::Receiver<Vec<RefusedPeer>> {
        self.0.subscribe()
    }

    pub fn add(&self, peer: RefusedPeer) {
        self.0.send_if_modified(|all| {
            if all.contains(&peer) {
                return false;
            }
            tracing::info!("{}", peer.refusal().inline());
            all.retain(|other| other.node != peer.node);
            if all.len() == REMEMBERED {
                all.remove(0);
            }
            all.push(peer);
            true
        });
    }

    /// Forgets a peer that has become a member.
    pub fn forget(&self, node: NodeId) {
        self.0.send_if_modified(|all| all.extract_if(.., |peer| peer.node == node).count() > 0);
    }
}

#[cfg(test)]
mod tests {
    use essaim_jobs::PROTOCOL;

    use super::*;

    #[test]
    fn an_agent_text_states_the_version_and_the_name() {
        let name: Option<MachineName> = "lab-3".parse().ok();
        let agent = Introduction { protocol: PROTOCOL, name: name.clone() }.agent();
        assert_eq!((version_in(&agent), name_in(&agent)), (Version::ours(), name));
        let other = version_in("essaim/0.1.2 manifest/7 more/words name/a");
        assert_eq!(other, Version::new("0.1.2", Some(7)));
        for agent in ["", "essaim/\x1b[2J manifest/-1 name/\x1b[2J", "manifest/65536 name/"] {
            assert_eq!((version_in(agent), name_in(agent)), (Version::new("", None), None));
        }
    }

    #[test]
    fn the_latest_refused_peers_are_remembered_until_they_are_upgraded() {
        let refused = RefusedPeers::default();
        for number in (0..100).chain([99]) {
            let version = Version::new("1", Some(1));
            refused.add(RefusedPeer { node: NodeId([number; 32]), label: String::new(), version });
        }
        refused.forget(NodeId([68; 32]));
        let left: Vec<u8> = refused.0.borrow().iter().map(|peer| peer.node.0[0]).collect();
        assert_eq!(left, Vec::from_iter(69..100));
    }
}
