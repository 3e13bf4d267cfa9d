//! Announcement and lookup of large blobs on the DHT (distributed hash table). A node that has a
//! whole blob announces itself under a key derived from the blob's hash. A node without a source
//! looks up that key.
//!
//! The key is a hash of the blob's hash and does not reveal it, so the peers that store the record
//! cannot request the blob. A key keeps the first 20 providers; nodes that fetch the blob from them
//! pass it on.

use std::collections::HashSet;

use essaim_jobs::{BlobId, NodeId};
use libp2p::kad;

use crate::connecting::commands::{Client, Command};
use crate::limits;
use crate::naming::addr;

/// Returns the DHT key for looking up the providers of a blob.
pub fn key(blob: &BlobId) -> kad::RecordKey {
    kad::RecordKey::new(&blake3::derive_key("essaim 2026 provider of a blob v1", &blob.0))
}

/// Searches the DHT for peers that have the whole blob. Returns at most [`limits::BLOB_PROVIDERS`]
/// peers, which are being dialled.
pub async fn find(client: &Client, me: NodeId, blob: &BlobId) -> HashSet<NodeId> {
    let asked =
        client.ask(|reply| Command::Providers(key(blob), limits::BLOB_PROVIDERS, reply)).await;
    let found = asked.unwrap_or_default();
    found.iter().filter_map(addr::node_id).filter(|node| *node != me).collect()
}
