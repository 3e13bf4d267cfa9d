//! Decoders of data received from peers, as entry points for fuzz tests.

use std::sync::Arc;

use essaim_base::blob::{Blob, Pieces};
use essaim_jobs::BlobRef;

use super::connecting::framing::{BLOB_REF_BYTES, decode_blob_ref, encode_blob_ref, read_head};
use super::connecting::nat::router_answers;
use super::finding::mdns::Packet;
use super::limits;
use super::transferring::direct_messages::next_message;
use super::transferring::packing::Packer;
use super::transferring::{blob_fetch, event_queue, pieces};

pub use super::removal::{MESSAGE_BYTES as REMOVAL_BYTES, Present, Request as RemovalRequest};

/// Maximum length of an encoded [`super::Advert`], in bytes.
pub const ADVERT_BYTES: usize = limits::ADVERT_BYTES;

/// Decodes direct messages from `stream`, until its end or the first error. Greetings are included.
pub async fn direct_messages(mut stream: &[u8]) -> Vec<Vec<u8>> {
    let (queue, _events) = event_queue::channel();
    let mut messages = Vec::new();
    while let Ok(Some((message, _room))) = next_message(&mut stream, &queue).await {
        messages.push(message);
    }
    messages
}

/// Decodes requests for small blobs from `stream`, until its end or the first error.
pub async fn blob_requests(mut stream: &[u8]) -> Vec<BlobRef> {
    let mut requests = Vec::new();
    while let Ok(Some(request)) = read_head::<BLOB_REF_BYTES>(&mut stream).await {
        requests.push(decode_blob_ref(&request));
    }
    requests
}

/// Encodes a request for a small blob.
#[must_use]
pub fn encode_blob_request(name: BlobRef) -> Vec<u8> {
    encode_blob_ref(name).to_vec()
}

/// Decodes a piece of a small blob that may be compressed, and must have `len` bytes.
pub async fn blob_piece(stream: &[u8], len: u16) -> Option<Vec<u8>> {
    blob_fetch::decode_piece(stream, len.into()).await
}

/// Encodes a piece of a small blob, compressed if that shortens it.
#[must_use]
pub fn encode_blob_piece(piece: Vec<u8>) -> Vec<u8> {
    let blob = Blob::Memory(piece.into());
    blob_fetch::piece_at(&blob, 0, &Packer::default()).map(Vec::from).unwrap_or_default()
}

/// Decodes the frames exchanged by two peers to transfer a blob in pieces. Stops at the end of the
/// stream or at the first error, and returns the number of inputs for the exchange.
pub async fn session_frames(stream: &[u8], pieces: Arc<dyn Pieces>) -> usize {
    pieces::decode_session(stream, pieces).await
}

/// Decodes the bytes as each kind of answer of a router. Returns the number of things found.
#[must_use]
pub fn router_answer(answer: &[u8]) -> usize {
    usize::from(router_answers::location(answer).is_some())
        + router_answers::services(answer, 80).len()
        + usize::from(router_answers::value(answer, "errorCode").is_some())
}

/// Decodes a packet of multicast DNS. Returns the number of addresses in it, unless it does not concern libp2p.
#[must_use]
pub fn neighbour_packet(packet: &[u8]) -> Option<usize> {
    Packet::read(packet).map(|packet| match packet {
        Packet::Question(_) => 0,
        Packet::Answer(_, addresses) => addresses.len(),
    })
}
