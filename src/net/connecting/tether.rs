//! Streams that keep a connection open which could not be made again, such as one through ssh. A
//! node closes no connection with an open stream. Each side opens one, and the other side echoes.

use std::io;

use futures::{AsyncReadExt, AsyncWriteExt};
use libp2p::{PeerId, Stream};
use tokio::time::{sleep, timeout};

use super::commands::Client;
use super::streams::Kind;
use crate::net::tuning::CONNECTIONS;

/// Keeps the connection to `peer` open. Returns when it is closed, or when the peer is silent.
pub async fn hold(client: &Client, peer: PeerId) -> io::Result<()> {
    let mut stream = client.open(peer, Kind::Tether).await.map_err(io::Error::other)?;
    loop {
        let echo = async {
            stream.write_all(&[0]).await?;
            stream.flush().await?;
            stream.read_exact(&mut [0]).await
        };
        timeout(CONNECTIONS.silence, echo).await??;
        sleep(CONNECTIONS.keep_alive).await;
    }
}

/// Echoes the signs of life of a peer until it is silent.
pub async fn answer(mut stream: Stream) -> io::Result<()> {
    loop {
        timeout(CONNECTIONS.silence + CONNECTIONS.keep_alive, stream.read_exact(&mut [0]))
            .await??;
        stream.write_all(&[0]).await?;
        stream.flush().await?;
    }
}
