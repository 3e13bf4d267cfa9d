//! Membership of a node in its swarm: the secrets that the node proves, as they are now.

use std::io;

use tokio::sync::watch;

use crate::net::naming::key_folder::KeyFolder;
use crate::net::naming::swarm_key::{Pass, SwarmName};

/// Swarm of a running node, with its latest pass. Clones share their state.
#[derive(Clone, Debug)]
pub struct Membership {
    swarm: watch::Sender<SwarmName>,
    /// True once a peer has shown a later pass than this node's.
    pub outdated: watch::Sender<bool>,
    pub folder: KeyFolder,
}

impl Membership {
    /// Starts with the latest pass of `swarm` that `folder` has. Later ones are saved there.
    pub fn new(swarm: &SwarmName, folder: KeyFolder) -> Membership {
        let swarm = watch::Sender::new(folder.latest(swarm));
        Membership { swarm, outdated: watch::Sender::default(), folder }
    }

    pub fn swarm(&self) -> SwarmName {
        self.swarm.borrow().clone()
    }

    /// Saves a pass, and demands it from all later connections. Blocks.
    ///
    /// # Errors
    /// Returns an error if the pass is not later than the present one, or cannot be saved. In the
    /// latter case, it is valid until the node ends.
    pub fn renew(&self, pass: Pass) -> io::Result<()> {
        let renewed = self.swarm().with_pass(pass);
        let is_later = self.swarm.send_if_modified(|swarm| {
            pass.number > swarm.removals() && std::mem::replace(swarm, renewed.clone()) != renewed
        });
        if !is_later {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.folder.save(&renewed).map(drop)
    }
}

/// The membership has no folder, so it cannot save a pass.
impl From<&SwarmName> for Membership {
    fn from(swarm: &SwarmName) -> Membership {
        Membership::new(swarm, KeyFolder::default())
    }
}
