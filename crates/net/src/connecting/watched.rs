//! Connections on which every byte from the peer counts as a sign of life ([`Heard`]). A peer that
//! sends anything need not be asked if it is there, and its answer could wait behind a file.
//!
//! Closing has a time limit. On a connection that is one ordered stream of bytes (over TCP, or
//! through a relay), the goodbye may never leave. libp2p has no limit, and would take the peer for
//! connected until the system gives up, which takes a quarter of an hour.

use std::collections::HashSet;
use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, ready};

use essaim_base::locking::Locking;
use futures::{AsyncRead, AsyncWrite};
use libp2p::PeerId;
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent, SubstreamBox};
use tokio::time::{Sleep, sleep};

use crate::limits;
use crate::tuning::CONNECTIONS;

/// Peer at the other end of a connection, and the kind of that connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sender {
    pub peer: PeerId,
    /// True for a connection over TCP or through a relay; false for one by QUIC.
    pub is_ordered: bool,
}

/// Senders from which bytes have arrived since the latest [`Heard::take`]. All clones share the same
/// set.
#[derive(Clone, Debug, Default)]
pub struct Heard(Arc<Mutex<HashSet<Sender>>>);

impl Heard {
    /// Returns the senders, and forgets them.
    pub fn take(&self) -> HashSet<Sender> {
        std::mem::take(&mut self.0.locked())
    }

    fn add(&self, sender: Sender) {
        let mut senders = self.0.locked();
        if senders.len() < limits::CONNECTIONS {
            senders.insert(sender);
        }
    }
}

/// Connection whose bytes are signs of life.
pub struct Watched {
    muxer: StreamMuxerBox,
    sender: Sender,
    heard: Heard,
    /// End of the time for closing. `None` until the connection is being closed.
    closing: Option<Pin<Box<Sleep>>>,
}

impl Watched {
    /// Wraps a connection to `sender`, which is added to `heard` whenever bytes arrive.
    pub fn new(muxer: StreamMuxerBox, sender: Sender, heard: Heard) -> Watched {
        Watched { muxer, sender, heard, closing: None }
    }

    fn watched(&self, stream: SubstreamBox) -> Substream {
        Substream { stream, sender: self.sender, heard: self.heard.clone() }
    }
}

impl StreamMuxer for Watched {
    type Substream = Substream;
    type Error = io::Error;

    fn poll_inbound(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<Substream>> {
        Pin::new(&mut self.muxer).poll_inbound(cx).map_ok(|stream| self.watched(stream))
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<Substream>> {
        Pin::new(&mut self.muxer).poll_outbound(cx).map_ok(|stream| self.watched(stream))
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Poll::Ready(closed) = Pin::new(&mut self.muxer).poll_close(cx) {
            return Poll::Ready(closed);
        }
        let late = self.closing.get_or_insert_with(|| Box::pin(sleep(CONNECTIONS.close)));
        late.as_mut().poll(cx).map(|()| Err(ErrorKind::TimedOut.into()))
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        Pin::new(&mut self.muxer).poll(cx)
    }
}

/// Stream on a watched connection.
pub struct Substream {
    stream: SubstreamBox,
    sender: Sender,
    heard: Heard,
}

impl AsyncRead for Substream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<usize>> {
        let len = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        if len > 0 {
            self.heard.add(self.sender);
        }
        Poll::Ready(Ok(len))
    }
}

impl AsyncWrite for Substream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_close(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use futures::future::select;
    use futures::{AsyncReadExt, AsyncWriteExt, FutureExt, StreamExt};
    use libp2p::Transport;
    use libp2p::core::Endpoint;
    use libp2p::core::muxing::StreamMuxerExt;
    use libp2p::core::transport::{DialOpts, ListenerId, PortUse};
    use libp2p::identity::Keypair;
    use tokio::time::timeout;

    use super::*;
    use crate::SwarmName;
    use crate::connecting::swarm_proof::{Connected, next_stream, transport};

    const TCP: &str = "/ip4/127.0.0.1/tcp/0";

    /// Returns the two ends of a connection to `address`. The second one reports to `heard`.
    async fn connection(address: &str, heard: &Heard) -> (Connected, Connected) {
        let new =
            |heard| transport(&Keypair::generate_ed25519(), &SwarmName::default(), None, heard);
        let mut dialler = new(Heard::default()).unwrap();
        let mut listener = new(heard.clone()).unwrap();
        listener.listen_on(ListenerId::next(), address.parse().unwrap()).unwrap();
        let at = listener.select_next_some().await.into_new_address().unwrap();
        let options = DialOpts { role: Endpoint::Dialer, port_use: PortUse::New };
        let accepted =
            async move { listener.select_next_some().await.into_incoming().unwrap().0.await };
        let accepted = tokio::spawn(accepted);
        let (peer, mut muxer) = dialler.dial(at, options).unwrap().await.unwrap();
        // The last bytes of the handshake leave only if the connection is polled.
        tokio::select! {
            accepted = accepted => ((peer, muxer), accepted.unwrap().unwrap()),
            _ = next_stream(&mut muxer, Endpoint::Listener) => panic!("nobody opens a stream"),
        }
    }

    #[tokio::test]
    async fn each_byte_from_a_peer_is_a_sign_of_life() {
        for (address, is_ordered) in [(TCP, true), ("/ip4/127.0.0.1/udp/0/quic-v1", false)] {
            let heard = Heard::default();
            let ((_, mut sending), (peer, mut receiving)) = connection(address, &heard).await;
            let mut stream = next_stream(&mut sending, Endpoint::Dialer).await.unwrap();
            tokio::spawn(
                async move { next_stream(&mut sending, Endpoint::Listener).await.is_ok() },
            );
            stream.write_all(b"x").await.unwrap();
            let mut received = next_stream(&mut receiving, Endpoint::Listener).await.unwrap();
            assert_eq!(heard.take(), HashSet::new());
            let driven = Box::pin(next_stream(&mut receiving, Endpoint::Listener));
            select(received.read_exact(&mut [0]), driven).await;
            let sender = Sender { peer, is_ordered };
            assert_eq!([heard.take(), heard.take()], [HashSet::from([sender]), HashSet::new()]);
        }
    }

    #[tokio::test]
    async fn a_connection_closes_although_the_peer_reads_nothing() {
        let ((_, mut muxer), _deaf) = connection(TCP, &Heard::default()).await;
        // These are more bytes than the system's buffers hold.
        let mut streams = Vec::new();
        for _ in 0..200 {
            let mut stream = next_stream(&mut muxer, Endpoint::Dialer).await.unwrap();
            for _ in 0..8 {
                let _ = stream.write(&[0; 16 << 10]).now_or_never();
            }
            streams.push(stream);
        }
        tokio::time::pause();
        assert!(timeout(Duration::from_secs(60), muxer.close()).await.is_ok());
    }
}
