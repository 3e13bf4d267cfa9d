//! Nodes that belong to the user of this node. Their results need no check.
//!
//! Nodes of one user on one machine know each other by files in a folder that only this user can
//! write to. Nodes on other machines belong to the user if the user has named them
//! (`essaim peers --mine`).

use std::collections::HashSet;
use std::net::IpAddr;
use std::path::PathBuf;
use std::{fs, io};

use essaim_base::machine::meeting_place;
use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::NodeId;
use serde::{Deserialize, Serialize};

use crate::config::Config;

/// Name of the folder that lists the user's nodes on this machine.
const FOLDER: &str = "nodes";

/// Registry of the nodes that belong to this node's user. The entry of this node is deleted on
/// drop.
#[derive(Debug)]
pub struct OwnNodes {
    me: NodeId,
    /// Nodes on other machines that the user has named.
    pub named: HashSet<NodeId>,
}

/// Node that the current user has started on this machine. It is the content of the node's file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct StartedNode {
    /// Identifier of the node, in hexadecimal.
    pub peer: String,
    /// Canonical path of the node's home folder.
    pub home: PathBuf,
    /// Name of the node's swarm.
    pub swarm: String,
    /// Identifier of the node's swarm, see [`essaim_net::SwarmName::id`].
    pub swarm_id: [u8; 32],
}

/// Returns the nodes of the current user that run on this machine, and those that have crashed.
#[must_use]
pub fn started_here() -> Vec<StartedNode> {
    let files = meeting_place().and_then(|place| fs::read_dir(place.join(FOLDER)).ok());
    let read = |file: fs::DirEntry| serde_json::from_str(&whole::text(file.path())?).ok();
    files.into_iter().flatten().flatten().filter_map(read).collect()
}

/// True if `node` runs on this machine and belongs to the current user. Also true after a crash of
/// `node`, whose file remains.
#[must_use]
pub fn runs_here(node: &NodeId) -> bool {
    file_of(node).is_some_and(|file| file.exists())
}

/// Returns the path of the file that registers `node` as one of the user's nodes.
fn file_of(node: &NodeId) -> Option<PathBuf> {
    Some(meeting_place()?.join(FOLDER).join(node.to_string()))
}

/// Creates the file that registers `node` as one of the user's nodes.
fn register(node: &NodeId, config: &Config) -> io::Result<()> {
    let Some(place) = meeting_place() else { return Ok(()) };
    private_files::folder(&place)?;
    let folder = place.join(FOLDER);
    private_files::folder(&folder)?;
    let peer = node.to_string();
    let home = config.home.dir().canonicalize()?;
    let swarm = if config.is_offline { String::new() } else { config.swarm.to_string() };
    let started = StartedNode { peer, home, swarm, swarm_id: config.swarm.id() };
    // JSON has no form for a path that is not UTF-8.
    let content = serde_json::to_vec(&started).unwrap_or_default();
    private_files::write(&folder.join(started.peer), &content)
}

impl OwnNodes {
    /// Registers this node as one of the user's nodes. `named` contains the nodes on other machines
    /// that the user has named as the user's own.
    pub fn new(me: NodeId, config: &Config, named: HashSet<NodeId>) -> OwnNodes {
        if let Err(error) = register(&me, config) {
            tracing::debug!(%error, "other nodes of this user take this one for a stranger");
        }
        OwnNodes { me, named }
    }

    /// Returns the number of machines that the user has named as the user's own, including this
    /// one. Returns `None` if `node` is not one of them.
    pub fn count_with(&self, node: &NodeId) -> Option<usize> {
        self.named.contains(node).then(|| self.named.len() + 1)
    }

    /// True if `node` belongs to the user of this node.
    pub fn contains(&self, node: &NodeId) -> bool {
        self.named.contains(node) || runs_here(node)
    }
}

impl Drop for OwnNodes {
    fn drop(&mut self) {
        if let Some(file) = file_of(&self.me) {
            let _ = fs::remove_file(file);
        }
    }
}

/// Returns a number that identifies the network of an address. The network is the first 24 bits of
/// an IPv4 address, or the first 48 bits of an IPv6 address.
pub fn network_of(ip: IpAddr) -> u64 {
    match ip.to_canonical() {
        IpAddr::V4(ip) => u64::from(u32::from(ip) >> 8),
        IpAddr::V6(ip) => (u128::from(ip) >> 80) as u64 | 1 << 63,
    }
}

/// Returns a number that identifies the network of a public address. Returns `None` for other
/// addresses: they are close to this node, where many people can be in one network.
pub fn public_network_of(ip: IpAddr) -> Option<u64> {
    let is_local = match ip.to_canonical() {
        IpAddr::V4(ip) => {
            ip.is_loopback() || ip.is_private() || ip.is_link_local() || ip.is_unspecified()
        }
        IpAddr::V6(ip) => ip.is_loopback() || ip.is_unique_local() || ip.is_unicast_link_local(),
    };
    (!is_local).then(|| network_of(ip))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbours_are_in_one_network() {
        let network = |text: &str| public_network_of(text.parse().unwrap());
        assert_eq!(network("8.8.8.8"), network("8.8.8.200"));
        assert_eq!(network("8.8.8.8"), network("::ffff:8.8.8.9"));
        assert_ne!(network("8.8.8.8"), network("8.8.9.8"));
        assert_eq!(network("2001:db8:1::1"), network("2001:db8:1:ffff::2"));
        assert_ne!(network("2001:db8:1::1"), network("2001:db8:2::1"));
        for local in ["127.0.0.1", "10.1.2.3", "192.168.1.9", "::1", "fe80::1", "fd00::1"] {
            assert_eq!(network(local), None, "{local}");
        }
        // One machine in the local network can have many addresses.
        let [one, other] = ["192.168.1.9", "192.168.1.10"].map(|ip| ip.parse().unwrap());
        assert_eq!(network_of(one), network_of(other));
    }
}
