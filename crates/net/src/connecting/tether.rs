//! Tunnels: connections that could not be made again, such as one through ssh. Each side opens a
//! stream on the tunnel, the *tether*, and the other side echoes its signs of life.
//!
//! A node gives up other connections after seconds, because a mistake costs only another dial. The
//! end of a tunnel ends a worker, so only a long silence of the tether counts against it.

use std::io;

use futures::AsyncReadExt;
use libp2p::{Multiaddr, Stream};
use tokio::time::{sleep, timeout};

use super::commands::{Client, Command};
use super::framing::send_untimed;
use super::streams::OpenError;
use crate::tuning::CONNECTIONS;

/// Keeps the connection open whose other end has the address `end`, and which may not be
/// established yet. Returns when it has been silent or closed for a long time.
pub async fn hold(client: &Client, end: &Multiaddr) {
    let mut tether = None;
    loop {
        let alive = async {
            while let Err(error) = echo(client, end, &mut tether).await {
                tracing::debug!(%end, %error, "a tunnel has no tether: trying again");
                sleep(CONNECTIONS.check).await;
            }
        };
        if timeout(CONNECTIONS.silence, alive).await.is_err() {
            return;
        }
        sleep(CONNECTIONS.keep_alive).await;
    }
}

/// Sends a sign of life on `tether`, or else on a new stream, and waits for the echo. Keeps the
/// stream if it works.
pub async fn echo(client: &Client, end: &Multiaddr, tether: &mut Option<Stream>) -> io::Result<()> {
    let mut stream = match tether.take() {
        Some(stream) => stream,
        None => {
            let opened = client.ask(|reply| Command::Tether(end.clone(), reply)).await;
            opened.unwrap_or(Err(OpenError::Lost)).map_err(io::Error::other)?
        }
    };
    send_untimed(&mut stream, &[0]).await?;
    stream.read_exact(&mut [0]).await?;
    *tether = Some(stream);
    Ok(())
}

/// Echoes the signs of life of a peer until it is silent.
pub async fn answer(mut stream: Stream) -> io::Result<()> {
    loop {
        timeout(CONNECTIONS.silence + CONNECTIONS.keep_alive, stream.read_exact(&mut [0]))
            .await??;
        send_untimed(&mut stream, &[0]).await?;
    }
}
