//! Messages between a node and a tab. Each is a binary message of a WebSocket: the length of a JSON
//! object in four bytes (little-endian), this object, and a payload.

use std::sync::Weak;
use std::time::Duration;

use bytes::Bytes;
use essaim_worker::Chunk;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Length of a part of an input or an output, in bytes. Only the last part is shorter.
pub const PART_BYTES: usize = 64 << 10;
/// Maximum length of the JSON in a tab's message, in bytes.
const HEAD_BYTES: usize = 4 << 10;
/// Maximum length of a tab's message, in bytes.
pub const TAB_MESSAGE_BYTES: usize = 4 + HEAD_BYTES + PART_BYTES;
/// Maximum number of jobs that a tab has at once.
pub const JOBS: usize = 8;
/// Interval between two signs of life, from either side.
pub const ALIVE_EVERY: Duration = Duration::from_secs(2);
/// Time without a message after which the other side counts as gone. It is frozen, or has lost its network.
pub const SILENCE: Duration = Duration::from_secs(10);
/// Maximum length of an input for a tab, in bytes. The node runs chunks with longer ones.
pub const INPUT_BYTES: u64 = 64 << 20;
/// Maximum length of an output from a tab, in bytes. The node runs chunks with longer ones.
pub const OUTPUT_BYTES: usize = 16 << 20;

/// Kind of the device with a browser, as the browser reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Device {
    /// A mobile phone.
    Phone,
    /// A tablet computer.
    Tablet,
    /// Any other computer.
    Computer,
}

impl std::fmt::Display for Device {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Device::Phone => "phone",
            Device::Tablet => "tablet",
            Device::Computer => "computer",
        })
    }
}

/// Introduction of a tab that connects. None of it can be verified.
#[derive(Clone, Debug, Deserialize)]
pub struct TabHello {
    /// Random text by which the node recognizes a tab that connects again.
    pub(super) key: String,
    pub(super) name: String,
    pub(super) device: Device,
    pub(super) cores: u16,
    /// True if the visitor agrees to be named in public.
    pub(super) is_named: bool,
    /// True if the tab is a node, whose key has been verified.
    #[serde(skip)]
    pub(super) is_node: bool,
}

/// Reason why the node ends the connection of a tab.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Farewell {
    /// The link has ended, or the node has.
    Ended,
    /// The node has too many tabs, in all or from one address.
    Full,
    /// The tab has returned wrong results.
    Banned,
    /// The tab has sent what it must not.
    Misbehaved,
    /// The connection has failed, or the tab has been silent for long.
    Lost,
    /// The node has ended, but the link stays valid.
    Away,
    /// The tab, or a copy of it, has connected again.
    Replaced,
}

/// Message from the node to a tab.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum Order {
    /// The tab is to download the files of a job, and to answer with `ready` or `unfit`. The
    /// payload describes the job for `essaim-tab`.
    Job {
        job: u32,
        program: String,
        data: Vec<String>,
        /// Function that runs a chunk, if the program is a library.
        entry: Option<String>,
        /// Time limit of a chunk, in milliseconds.
        millis: u64,
        #[serde(skip)]
        payload: Bytes,
        /// Payload for a tab that is a node.
        #[serde(skip)]
        manifest: Bytes,
    },
    /// The job has ended.
    Forget { job: u32 },
    /// The payload is the next part of a chunk's input.
    Part { job: u32, chunk: u32 },
    /// The tab is to run a chunk, and to answer with `done` or `failed`. The payload is the last
    /// part of the input, whose first `head` bytes describe the chunk.
    Run {
        job: u32,
        chunk: u32,
        head: usize,
        /// A tab that does not read must not keep the input in memory.
        #[serde(skip)]
        input: Weak<Chunk>,
    },
    /// The result of a chunk is not needed any more.
    Drop { job: u32, chunk: u32 },
    /// The node has accepted this number of the tab's results so far, and knows the tab by `number`.
    Accepted { chunks: u64, number: u32 },
    /// The node is there. The tab answers with `alive` now and then.
    Alive,
}

/// Message from a tab to the node.
#[derive(Debug, Serialize, Deserialize)]
#[serde(tag = "type", rename_all = "kebab-case")]
pub enum Reply {
    /// The tab can run the chunks of a job.
    Ready { job: u32 },
    /// The browser cannot run the program of a job.
    Unfit { job: u32, reason: String },
    /// The payload is the next part of a chunk's output.
    Part { job: u32, chunk: u32 },
    /// The payload is the last part of a chunk's output of `len` bytes. Earlier parts are missing if
    /// the chunk was withdrawn meanwhile, and given to the tab again.
    Done { job: u32, chunk: u32, len: usize },
    /// A chunk has failed in the tab.
    Failed { job: u32, chunk: u32, reason: String },
    /// The tab is there.
    Alive,
}

/// Encodes an order or a reply with a payload.
pub fn framed(message: &impl Serialize, payload: &[u8]) -> Bytes {
    let head = serde_json::to_vec(message).unwrap_or_default();
    [&(head.len() as u32).to_le_bytes()[..], &head, payload].concat().into()
}

/// Decodes an order or a reply whose JSON has at most `most` bytes, and returns it with its payload.
pub fn unframed<T: DeserializeOwned>(message: &[u8], most: usize) -> Option<(T, &[u8])> {
    let (len, rest) = message.split_first_chunk()?;
    let (head, payload) = rest.split_at_checked(u32::from_le_bytes(*len) as usize)?;
    Some((serde_json::from_slice(Some(head).filter(|head| head.len() <= most)?).ok()?, payload))
}

impl Reply {
    /// Decodes a message, and returns it with its payload. Returns `None` if it is malformed.
    pub fn decode(message: &[u8]) -> Option<(Reply, &[u8])> {
        let (reply, payload) = unframed(message, HEAD_BYTES)?;
        let fits = match reply {
            // Short parts would let a tab send any number of messages.
            Reply::Part { .. } => payload.len() == PART_BYTES,
            Reply::Done { .. } => payload.len() <= PART_BYTES,
            _ => payload.is_empty(),
        };
        fits.then_some((reply, payload))
    }

    /// Returns the number of the job that the message concerns.
    pub fn job(&self) -> Option<u32> {
        match *self {
            Reply::Ready { job }
            | Reply::Unfit { job, .. }
            | Reply::Part { job, .. }
            | Reply::Done { job, .. }
            | Reply::Failed { job, .. } => Some(job),
            Reply::Alive => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn message(head: &str, payload: usize) -> Vec<u8> {
        [&(head.len() as u32).to_le_bytes()[..], head.as_bytes(), &vec![7; payload]].concat()
    }

    #[test]
    fn only_whole_messages_with_fitting_payloads_are_decoded() {
        let part = r#"{"type":"part","job":1,"chunk":2}"#;
        let done = r#"{"type":"done","job":1,"chunk":2,"len":3}"#;
        let whole = message(done, 3);
        assert!(matches!(Reply::decode(&whole), Some((Reply::Done { .. }, [7, 7, 7]))));
        assert!((0..whole.len() - 3).all(|len| Reply::decode(&whole[..len]).is_none()));
        assert!(Reply::decode(&message(part, PART_BYTES)).is_some());
        let long = format!(r#"{{"type":"unfit","job":1,"reason":"{}"}}"#, "x".repeat(HEAD_BYTES));
        let alive = r#"{"type":"alive"}"#;
        for (head, payload) in [(part, 1), (done, PART_BYTES + 1), (&long, 0), (alive, 1), ("", 0)]
        {
            assert!(Reply::decode(&message(head, payload)).is_none(), "{head:.40} {payload}");
        }
        assert!(Reply::decode(&[0xff; 9]).is_none());
    }
}
