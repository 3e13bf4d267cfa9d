//! Workers on machines to which the user can log in. The system's `ssh` starts each one, and carries
//! its connection to this node, so no other port has to be open. A worker lives as long as this
//! connection, unless it keeps a detached job, or has lost the connection during a long chunk. A later login then finds it again.
//!
//! | step | this machine | the host |
//! | --- | --- | --- |
//! | 1 | runs `start.sh` there | starts essaim, or names its system |
//! | 2 | if essaim is missing, sends a copy | saves the copy, and starts it |
//! | 3 | sends an [`Order`], which contains the swarm's key | starts a node |
//! | 4 | both pass the bytes of one libp2p connection | |

mod hosts;
mod login;
mod session;
mod worker;

pub use hosts::Hosts;
pub use login::{Login, read_logins};
pub use session::Ssh;
pub use worker::{ARGUMENT, OCCUPIED, Order, pass_on, probe, tether};
