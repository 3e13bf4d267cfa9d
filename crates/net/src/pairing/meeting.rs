//! Decides if a connected machine is the other end of a pairing, and which version it has.

use std::collections::HashMap;

use essaim_jobs::Version;
use libp2p::swarm::{StreamUpgradeError, SwarmEvent};
use libp2p::{PeerId, identify};

use super::BehaviourEvent;
use crate::connecting::streams;
use crate::naming::swarm_key::SwarmName;
use crate::naming::versions;

/// Facts about the connected machines that may have another protocol number.
pub(super) struct Meetings {
    name: SwarmName,
    peers: HashMap<PeerId, Meeting>,
}

/// The two facts that a refusal needs. They arrive in either order.
#[derive(Default)]
struct Meeting {
    /// True if the machine has a code with this number, but another protocol number.
    is_refused: bool,
    version: Option<Version>,
}

impl Meetings {
    /// Creates the facts for a code with the given public number.
    pub(super) fn new(number: u8) -> Meetings {
        Meetings { name: SwarmName::of_pairing(number), peers: HashMap::new() }
    }

    /// Returns the version of the other end, once it is known to have another protocol number.
    pub(super) fn other_version(&mut self, event: &SwarmEvent<BehaviourEvent>) -> Option<Version> {
        let event = match event {
            SwarmEvent::Behaviour(event) => event,
            SwarmEvent::ConnectionClosed { peer_id, num_established: 0, .. } => {
                let meeting = self.peers.remove(peer_id)?;
                return meeting.is_refused.then(unknown);
            }
            _ => return None,
        };
        let (peer, version) = match event {
            BehaviourEvent::Streams(streams::Event::OtherProtocol(peer)) => {
                self.peers.entry(*peer).or_default().is_refused = true;
                (peer, None)
            }
            BehaviourEvent::Identify(identify::Event::Received { peer_id, info, .. }) => {
                (peer_id, versions::other_version(&self.name, info))
            }
            BehaviourEvent::Identify(identify::Event::Error {
                peer_id,
                error: StreamUpgradeError::NegotiationFailed,
                ..
            }) => (peer_id, Some(unknown())),
            _ => return None,
        };
        let meeting = self.peers.entry(*peer).or_default();
        if version.is_some() {
            meeting.version = version;
        }
        meeting.version.clone().filter(|_| meeting.is_refused)
    }
}

/// Returns the version of a machine that has stated none.
fn unknown() -> Version {
    Version::new("", None)
}
