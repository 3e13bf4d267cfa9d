//! Messages between two peers exchanging a blob. The bytes of pieces are sent beside these
//! messages.

use essaim_jobs::{IntervalSet, bounds};
use serde::{Deserialize, Serialize};

/// Maximum number of pieces in one [`Message::Request`], [`Message::Cancel`] or
/// [`Message::Reject`]. Also the maximum number of pieces queued for one requesting peer.
pub const REQUESTS: usize = 64;
/// Maximum number of intervals in one [`Message::Have`].
pub(crate) const SPANS: usize = 2_048;
/// Maximum size of one encoded [`Message`] in bytes. Each interval of the longest message has a gap
/// and a width of up to three bytes.
pub const MESSAGE_BYTES: usize = 16 << 10;

/// A message between two peers exchanging a blob. A piece number beyond the layout ends the
/// session.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Message {
    /// Announces pieces of the blob that the sender has. Earlier announcements stay valid.
    Have(IntervalSet),
    /// Requests pieces of the blob, to be sent in the given order.
    Request(#[serde(deserialize_with = "bounds::seq::<_, _, REQUESTS>")] Vec<u32>),
    /// Cancels earlier requests for pieces that the sender of this message no longer needs. Uploads
    /// that have begun may go on.
    Cancel(#[serde(deserialize_with = "bounds::seq::<_, _, REQUESTS>")] Vec<u32>),
    /// Refuses requests for pieces of the blob. The sender will not send them, whatever it
    /// announced.
    Reject(#[serde(deserialize_with = "bounds::seq::<_, _, REQUESTS>")] Vec<u32>),
}

#[cfg(test)]
mod tests {
    use essaim_jobs::{decode, encode};

    use super::*;

    #[test]
    fn the_longest_messages_fit_and_longer_lists_are_rejected() {
        let sparse: IntervalSet = (0..).step_by(2).take(SPANS).collect();
        let pieces: Vec<u32> = (0..REQUESTS as u32).map(|n| u32::MAX - n).collect();
        for message in [
            Message::Have(sparse),
            Message::Request(pieces.clone()),
            Message::Reject(pieces.clone()),
        ] {
            let bytes = encode(&message);
            assert!(bytes.len() <= MESSAGE_BYTES);
            assert_eq!(decode::<Message>(&bytes, MESSAGE_BYTES), Ok(message));
        }
        let one_more = [pieces, vec![0]].concat();
        assert!(decode::<Message>(&encode(&Message::Cancel(one_more)), MESSAGE_BYTES).is_err());
    }
}
