//! State machine that decides which node runs which chunk of a job, without a coordinator. It is
//! the core of essaim, and does no I/O.
//!
//! A [`Member`] is one node's part in one job. It takes events ([`Input`]) with the time of each,
//! and returns what is to be done ([`Output`]). A member reads no clock, opens no socket, starts no
//! thread and draws randomness from its seed only. The network and the simulator in `sim/` drive
//! the same code.
//!
//! Every chunk of a job has a holder, the author's member at first. While that member is there, it
//! hands out all chunks, and the others talk to it alone (`mode`). Results go to the author
//! (`outbox`), which has some of them checked by others (`verification`), makes their outputs safe
//! and seals the chunks (`seals`), and gives up chunks that fail everywhere (`failures`). The author
//! invites as many idle peers as the job is worth ([`invitation`]). The chunks of an open job are appended
//! while it runs, and take the same path. The open jobs of an author share its machines ([`seats`]). A node passes some of its chunks on
//! to [`helpers`], such as browsers.
//!
//! Without the author, or if they are too many for it, members share the work themselves. A member
//! that runs out of chunks asks another one for a part of what that one holds (`work_stealing`). A
//! member's signed record shows what it holds and has run; records merge into a ledger that all
//! members come to share (`ledger`, `gossip`). Members watch one another (`failure_detector`) and
//! take over from the dead (`takeover`). The author has the last chunks of a late job copied
//! (`endgame`). While the author is away, results are kept at two members (`replication`).
//!
//! Each of these components keeps its state private and takes the shared `context` as an argument;
//! `member` wires them.

#![warn(clippy::disallowed_types)]
#![warn(missing_docs)]

mod author;
mod chunks;
mod config;
mod contacts;
mod context;
mod decisions;
mod directory;
mod endgame;
mod exclusions;
mod failure_detector;
mod failures;
mod gossip;
mod groups;
pub mod helpers;
mod holders;
mod intervals;
pub mod invitation;
pub mod io;
pub mod ledger;
mod load;
mod member;
pub mod message;
mod mode;
mod outbox;
mod peer;
mod replication;
mod run_reports;
mod seals;
pub mod seats;
mod stragglers;
mod takeover;
mod upload;
mod verification;
mod work_stealing;

pub use config::{Config, GroupSize, Resume, Tuning};
pub use decisions::Decision;
pub use invitation::Invitation;
pub use io::{
    Checks, ChunkView, Holder, Input, MemberView, Notice, Output, RunReport, View, Whereabouts,
};
pub use ledger::{Ledger, Rejection};
pub use member::{Cell, Member};
pub use message::{Load, Message, Reason};
pub use verification::{Bound, Standing};
