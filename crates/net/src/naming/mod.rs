//! Names and addresses: of swarms (`swarm_key`), of machines (`peer_names`), of versions
//! (`versions`), of gossip topics (`topic`), and of places in the network (`addr`, `reach`,
//! `own_address`). Knows nothing of connections.

pub mod addr;
pub mod key_folder;
pub mod own_address;
pub mod pass;
pub mod peer_names;
pub mod reach;
pub mod swarm_key;
pub mod topic;
pub mod versions;
