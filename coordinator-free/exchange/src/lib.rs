//! Peer-to-peer exchange of one blob in pieces, as in BitTorrent.
//!
//! An [`Exchange`] is one node's part in the exchange of one blob: it downloads, uploads, or both
//! at once. The machine is sans-IO: it reads no clock and opens no stream. Its driver reads,
//! verifies, stores and sends the bytes, and reports the results. Peer discovery is the driver's
//! task too: the driver reports each session as [`Input::Connected`].
//!
//! *Downloads* (`download`) request the rarest pieces first, from all sources at once, with as many
//! requests open per source as its speed needs. *Uploads* (`upload`) give every requesting peer an
//! equal share. *Announcements* (`announce`) save the upload of a node that was complete from the
//! start (super-seeding): each piece is announced to one peer first, and the other peers learn of
//! the piece from that peer. The driver limits the total send rate with a [`TokenBucket`] that all
//! blobs share.

#![warn(clippy::disallowed_types)]
#![warn(missing_docs)]

mod announce;
mod download;
mod exchange;
mod io;
mod layout;
mod message;
mod piece_set;
mod session;
mod throughput;
mod token_bucket;
mod tuning;
mod upload;

pub use exchange::Exchange;
pub use io::{Config, DisconnectReason, Input, Output, SourceStatus};
pub use layout::{BLOB_BYTES, Layout, PIECE_BYTES, PIECE_BYTES_MOST, PIECES};
pub use message::{MESSAGE_BYTES, Message, REQUESTS};
pub use token_bucket::TokenBucket;
pub use tuning::Tuning;
