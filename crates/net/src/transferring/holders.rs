//! Questions and news about the holders of heavy blobs, which the author of a job keeps for a private
//! swarm, as a tracker of BitTorrent does.
//!
//! A request consists of a byte that is 1 if the sender holds the blob, and of the blob's hash (32
//! bytes). The response consists of the number of the other holders (one byte), and their identifiers.

use std::io;

use essaim_base::holdings::{HOLDERS, Holdings};
use essaim_jobs::{BlobId, NodeId};
use futures::io::AsyncWriteExt;
use libp2p::Stream;

use crate::connecting::commands::Client;
use crate::connecting::framing::{read_array, send, with_stall_timeout, write_all};
use crate::connecting::streams::Kind;
use crate::naming::addr;

/// Returns the other holders of a blob that the node `keeper` knows. Tells it if this node `holds` it.
pub async fn ask(
    client: &Client,
    keeper: NodeId,
    blob: BlobId,
    holds: bool,
) -> io::Result<Vec<NodeId>> {
    let opened = client.open(addr::peer_id(keeper), Kind::Holders).await;
    let mut stream = opened.map_err(io::Error::other)?;
    send(&mut stream, &[&[holds.into()][..], &blob.0].concat()).await?;
    let [count] = read_array(&mut stream).await?;
    let mut holders = Vec::new();
    for _ in 0..HOLDERS.min(count.into()) {
        holders.push(NodeId(read_array(&mut stream).await?));
    }
    Ok(holders)
}

/// Answers the request of the node `from`.
pub async fn answer(mut stream: Stream, from: NodeId, holdings: Holdings) -> io::Result<()> {
    let [holds, blob @ ..] = read_array::<33>(&mut stream).await?;
    if holds == 1 {
        holdings.add(BlobId(blob), from);
    }
    let others = holdings.of(&BlobId(blob)).into_iter().filter(|node| *node != from);
    let others: Vec<[u8; 32]> = others.map(|node| node.0).collect();
    write_all(&mut stream, &[&[others.len() as u8], others.as_flattened()].concat()).await?;
    with_stall_timeout(stream.close()).await
}
