//! Membership of a node in its swarm: the secrets that the node proves, as they are now.

use std::io;

use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::naming::key_folder::KeyFolder;
use crate::naming::pass::{Edition, Pass};
use crate::naming::swarm_key::SwarmName;

/// Swarm of a running node, with its latest pass. Clones share their state.
#[derive(Clone, Debug)]
pub struct Membership {
    swarm: watch::Sender<SwarmName>,
    /// True if the swarm has a later pass than this node. The node then accepts no peer, because only
    /// removed machines still have its own.
    pub outdated: watch::Sender<bool>,
    pub folder: KeyFolder,
}

impl Membership {
    /// Starts with the latest pass of `swarm` that `folder` has. Later ones are saved there.
    pub fn new(swarm: &SwarmName, folder: KeyFolder) -> Membership {
        let outdated = watch::Sender::new(folder.is_outdated(swarm));
        Membership { swarm: watch::Sender::new(folder.latest(swarm)), outdated, folder }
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
            pass.edition.number > swarm.removals()
                && std::mem::replace(swarm, renewed.clone()) != renewed
        });
        if !is_later {
            return Err(io::ErrorKind::AlreadyExists.into());
        }
        self.outdated.send_replace(self.folder.is_outdated(&renewed));
        self.folder.save(&renewed).map(drop)
    }

    /// Handles the edition of a peer's pass. Returns true if it replaces this node's.
    pub async fn learn(&self, edition: Edition) -> bool {
        let swarm = self.swarm();
        let folder = self.folder.clone();
        let is_later = swarm.is_replaced_by(edition);
        if is_later && !*self.outdated.borrow() {
            // Without the file, the next node learns it from a peer again.
            let _ = spawn_blocking(move || folder.save_missed(&swarm, edition)).await;
            self.outdated.send_replace(self.swarm().is_replaced_by(edition));
        }
        is_later
    }
}

/// The membership has no folder, so it cannot save a pass.
impl From<&SwarmName> for Membership {
    fn from(swarm: &SwarmName) -> Membership {
        Membership::new(swarm, KeyFolder::default())
    }
}
