//! Proof that both ends of a connection know the key of their private swarm. Without it, a peer
//! gets nothing from a node: the proof precedes every other byte on the encrypted connection, so
//! identify, Kademlia and gossip never see a stranger. A public swarm has no such proof.
//!
//! The dialling side opens the first substream, and the two sides exchange three messages. Each
//! message ends with a MAC over its number, the identities of both ends, and the random nonces sent
//! so far. The transport has already authenticated the identities, so the MAC of one connection is
//! worthless on any other. The dialling side proves its knowledge in its first message, so a
//! stranger that dials a node gets no answer, even if it knows this protocol.
//!
//! After a machine was removed from the swarm, the second and third MAC depend on the pass, too.
//! Both are then followed by the edition of the pass, so that the side with an earlier one finds out.
//!
//! The proof is part of the transport, because libp2p's own layer for pre-shared keys (pnet) works
//! with TCP, but not with QUIC.

use std::error::Error;
use std::future::ready;
use std::io::{self, ErrorKind};
use std::pin::{Pin, pin};
use std::task::{Context, Poll};

use futures::future::{Either, poll_fn, select};
use futures::{AsyncRead, AsyncWrite, FutureExt};
use libp2p::core::muxing::{StreamMuxer, StreamMuxerBox, StreamMuxerEvent, SubstreamBox};
use libp2p::core::transport::timeout::TransportTimeout;
use libp2p::core::transport::{Boxed, OptionalTransport};
use libp2p::core::upgrade::Version;
use libp2p::core::{ConnectedPoint, Endpoint};
use libp2p::identity::Keypair;
use libp2p::{PeerId, Transport, noise, quic, relay, tcp};
use tokio::time::timeout;

use super::framing::{read_untimed, send_untimed};
use super::membership::Membership;
use super::multiplexer::Yamux;
use super::nat::OwnPort;
use super::tls::Encryption;
use super::watched::{Heard, Sender, Watched};
use crate::naming::pass::Edition;
use crate::naming::swarm_key::Purpose;
use crate::naming::{addr, reach};
use crate::tuning::CONNECTIONS;

/// First byte from the dialling side, the version of the proof. No libp2p protocol begins with this
/// byte, so most strangers are refused after it.
const VERSION: u8 = 1;

/// Random bytes that make the proofs of each connection unique.
type Nonce = [u8; 16];

/// An authenticated and encrypted connection, and the identity of its other end.
pub type Connected = (PeerId, StreamMuxerBox);

/// Returns the transports of a node: TCP, QUIC, and relayed connections if there are `circuits`. In
/// a private swarm, every connection begins with the proof. Signs of life are added to `heard`.
pub fn transport(
    key: &Keypair,
    membership: impl Into<Membership>,
    circuits: Option<relay::client::Transport>,
    heard: Heard,
) -> Result<Boxed<Connected>, Box<dyn Error + Send + Sync>> {
    let circuits = circuits.map_or_else(OptionalTransport::none, OptionalTransport::some);
    let relayed =
        circuits.upgrade(Version::V1Lazy).authenticate(noise::Config::new(key)?).multiplex(Yamux);
    let direct = tcp::tokio::Transport::new(tcp::Config::default().nodelay(true))
        .upgrade(Version::V1Lazy)
        .authenticate(Encryption::new(key, essaim_os::machine::has_aes())?)
        .multiplex(Yamux);
    let tcp =
        relayed.boxed().or_transport(direct.boxed()).map(|connected, _| connected.into_inner());
    let mut config = quic::Config::new(key);
    config.max_idle_timeout = CONNECTIONS.silence.as_millis() as u32;
    config.keep_alive_interval = CONNECTIONS.keep_alive;
    let quic = quic::tokio::Transport::new(config)
        .map(|(peer, connection), _| (peer, StreamMuxerBox::new(connection)));
    let both = tcp.or_transport(quic).map(move |connected, _| {
        let is_ordered = matches!(connected, futures::future::Either::Left(_));
        let (peer, muxer) = connected.into_inner();
        (peer, StreamMuxerBox::new(Watched::new(muxer, Sender { peer, is_ordered }, heard)))
    });
    let both = OwnPort::new(both.boxed())
        .and_then(|connected, endpoint| ready(as_dialled(connected, &endpoint)))
        .boxed();
    let me = key.public().to_peer_id();
    let membership = membership.into();
    if !membership.swarm().is_private() {
        return Ok(in_time(both));
    }
    let proven = both
        .and_then(move |(peer, muxer), endpoint| {
            Box::pin(async move {
                let name = membership.swarm();
                let proof = Proof::new(membership, me, peer, &endpoint);
                let proven = timeout(CONNECTIONS.proof, proof.exchange(muxer)).await;
                let muxer = proven.unwrap_or_else(|late| Err(late.into())).map_err(|error| {
                    tracing::debug!(%peer, %error, "a peer without the key of the swarm");
                    let refused = format!("the machine has not proved the key of the swarm {name}");
                    io::Error::new(ErrorKind::PermissionDenied, refused)
                })?;
                Ok::<Connected, io::Error>((peer, muxer))
            })
        })
        .boxed();
    Ok(in_time(proven))
}

/// Returns a connection, unless another peer than the dialled one has answered. Many homes use the
/// same private addresses, so a peer's address there often belongs to a neighbour, or to this node.
/// libp2p itself would end the whole dial then, and not wait for the peer's other addresses.
fn as_dialled(connected: Connected, endpoint: &ConnectedPoint) -> io::Result<Connected> {
    let dialled = match endpoint {
        ConnectedPoint::Dialer { address, .. } => addr::split_peer(address.clone()).1,
        ConnectedPoint::Listener { .. } => None,
    };
    match dialled {
        Some(peer) if peer != connected.0 => {
            Err(io::Error::other(format!("another machine answers there, {}", connected.0)))
        }
        _ => Ok(connected),
    }
}

/// Closes incoming connections that are not established in time.
fn in_time(transport: Boxed<Connected>) -> Boxed<Connected> {
    TransportTimeout::with_ingoing_timeout(transport, CONNECTIONS.handshake).boxed()
}

/// Proof for one connection, as seen from one of its ends.
struct Proof {
    membership: Membership,
    /// Secret for the MACs that depend only on the swarm's key.
    secret: [u8; 32],
    /// Secret for the MACs that depend on the pass, too.
    pass_secret: [u8; 32],
    /// Edition of that pass.
    edition: Option<Edition>,
    role: Endpoint,
    dialer: PeerId,
    listener: PeerId,
    /// True if the proof of an honest peer always arrives before the peer's next substream. With
    /// QUIC, a lost packet can change the order on the listening side.
    in_order: bool,
}

impl Proof {
    fn new(membership: Membership, me: PeerId, peer: PeerId, endpoint: &ConnectedPoint) -> Proof {
        let is_quic = !endpoint.is_relayed() && !reach::is_tcp(endpoint.get_remote_address());
        // If two peers dial each other through their NATs, libp2p assigns the roles. With TCP, the
        // two then share a connection. With QUIC, each dialer has one of its own.
        let role = match endpoint {
            ConnectedPoint::Dialer { role_override, .. } if !is_quic => *role_override,
            _ => endpoint.to_endpoint(),
        };
        let (dialer, listener) = match role {
            Endpoint::Dialer => (me, peer),
            Endpoint::Listener => (peer, me),
        };
        let in_order = role == Endpoint::Dialer || !is_quic;
        let swarm = membership.swarm();
        let [secret, pass_secret] =
            [swarm.derive(Purpose::Proof), swarm.derive_with_pass(Purpose::Proof)]
                .map(|secret| secret.unwrap_or_else(rand::random));
        let edition = swarm.edition();
        Proof { membership, secret, pass_secret, edition, role, dialer, listener, in_order }
    }

    /// Exchanges the proofs on the first substream, and returns the connection.
    async fn exchange(&self, mut muxer: StreamMuxerBox) -> io::Result<StreamMuxerBox> {
        let mut stream = next_stream(&mut muxer, self.role).await?;
        let exchange = async {
            match self.role {
                Endpoint::Dialer => self.dial(&mut stream).await,
                Endpoint::Listener => self.listen(&mut stream).await,
            }
        };
        let early = driven(&mut muxer, exchange, self.in_order).await?;
        drop(stream);
        if self.membership.swarm().edition() != self.edition || *self.membership.outdated.borrow() {
            return Err(io::Error::other("the pass of the proof has been replaced"));
        }
        Ok(StreamMuxerBox::new(Proven { muxer, early }))
    }

    async fn dial(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
        let mine: Nonce = rand::random();
        let hello = [&[VERSION][..], &mine, self.mac(1, &[mine]).as_bytes()].concat();
        send_untimed(stream, &hello).await?;
        let theirs = read_untimed(stream).await?;
        let nonces = [mine, theirs];
        let checked = self.check(stream, 2, &nonces).await;
        if checked.is_ok() || self.edition.is_some() {
            send_untimed(stream, &self.with_edition(3, &nonces)).await?;
        }
        if checked.is_err() {
            self.compare_editions(stream).await?;
        }
        checked
    }

    async fn listen(&self, stream: &mut (impl AsyncRead + AsyncWrite + Unpin)) -> io::Result<()> {
        let [version] = read_untimed(stream).await?;
        if version != VERSION {
            return Err(ErrorKind::InvalidData.into());
        }
        let theirs = read_untimed(stream).await?;
        self.check(stream, 1, &[theirs]).await?;
        let mine: Nonce = rand::random();
        let nonces = [theirs, mine];
        send_untimed(stream, &[&mine[..], &self.with_edition(2, &nonces)].concat()).await?;
        let checked = self.check(stream, 3, &nonces).await;
        if checked.is_err() {
            self.compare_editions(stream).await?;
        }
        checked
    }

    /// Returns the MAC of a message, followed by the edition of this node's pass if it has one.
    fn with_edition(&self, message: u8, nonces: &[Nonce]) -> Vec<u8> {
        let edition = self.edition.map(Edition::to_bytes).unwrap_or_default();
        [&self.mac(message, nonces).as_bytes()[..], &edition].concat()
    }

    /// Reads the edition of the peer's pass behind a wrong MAC. Unless it is a later one, waits for the
    /// peer to close the stream, so that it reads this node's.
    async fn compare_editions(&self, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<()> {
        match Edition::from_bytes(&read_untimed::<{ Edition::BYTES }>(stream).await?) {
            Some(edition) if self.membership.learn(edition).await => Ok(()),
            _ => read_untimed::<1>(stream).await.map(drop),
        }
    }

    /// Reads the MAC of a message from the other end, and compares it in constant time.
    async fn check(
        &self,
        stream: &mut (impl AsyncRead + Unpin),
        message: u8,
        nonces: &[Nonce],
    ) -> io::Result<()> {
        let mac = blake3::Hash::from_bytes(read_untimed(stream).await?);
        if mac == self.mac(message, nonces) { Ok(()) } else { Err(ErrorKind::InvalidData.into()) }
    }

    /// Returns the MAC by which the sender of a message proves that it knows the key. `message` is
    /// the number of the message. `nonces` are those sent so far, the dialling side's first.
    fn mac(&self, message: u8, nonces: &[Nonce]) -> blake3::Hash {
        // An identity contains its own length, and the number of nonces depends on the message.
        let secret = if matches!(message, 2 | 3) { &self.pass_secret } else { &self.secret };
        let mut hasher = blake3::Hasher::new_keyed(secret);
        hasher.update(b"essaim swarm proof").update(&[VERSION, message]);
        hasher.update(&self.dialer.to_bytes()).update(&self.listener.to_bytes());
        hasher.update(nonces.as_flattened());
        hasher.finalize()
    }
}

/// Opens or accepts the next substream of a connection.
pub async fn next_stream(muxer: &mut StreamMuxerBox, role: Endpoint) -> io::Result<SubstreamBox> {
    poll_fn(|cx| {
        let stream = match role {
            Endpoint::Dialer => Pin::new(&mut *muxer).poll_outbound(cx),
            Endpoint::Listener => Pin::new(&mut *muxer).poll_inbound(cx),
        };
        if stream.is_pending() {
            while let Poll::Ready(event) = Pin::new(&mut *muxer).poll(cx) {
                event?;
            }
        }
        stream
    })
    .await
}

/// Runs the exchange of the proofs on the first substream. Meanwhile, the connection must be
/// polled, or no byte would move. Returns the second substream if the peer has opened it before the
/// end of the exchange.
///
/// The second substream ends the polling, so a stranger cannot fill the memory with more of them.
/// An honest peer has sent its proof before. If the two arrive `in_order`, the proof is there now
/// or never. Otherwise, the connection uses QUIC, which receives the rest without being polled.
async fn driven(
    muxer: &mut StreamMuxerBox,
    exchange: impl Future<Output = io::Result<()>>,
    in_order: bool,
) -> io::Result<Option<SubstreamBox>> {
    let exchange = pin!(exchange);
    let second = pin!(next_stream(muxer, Endpoint::Listener));
    match select(exchange, second).await {
        Either::Left((exchanged, _)) => exchanged.map(|()| None),
        Either::Right((second, exchange)) => {
            let second = second?;
            if in_order {
                exchange.now_or_never().ok_or(ErrorKind::InvalidData)??;
            } else {
                exchange.await?;
            }
            Ok(Some(second))
        }
    }
}

/// Connection to a peer that has proved its knowledge of the key.
struct Proven {
    muxer: StreamMuxerBox,
    /// Substream that the peer has opened early, until the swarm accepts it.
    early: Option<SubstreamBox>,
}

impl StreamMuxer for Proven {
    type Substream = SubstreamBox;
    type Error = io::Error;

    fn poll_inbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<SubstreamBox>> {
        match self.early.take() {
            Some(stream) => Poll::Ready(Ok(stream)),
            None => Pin::new(&mut self.muxer).poll_inbound(cx),
        }
    }

    fn poll_outbound(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<SubstreamBox>> {
        Pin::new(&mut self.muxer).poll_outbound(cx)
    }

    fn poll_close(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.muxer).poll_close(cx)
    }

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
        Pin::new(&mut self.muxer).poll(cx)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::Waker;

    use libp2p::core::transport::PortUse;

    use super::*;
    use crate::SwarmName;

    fn proof(secret: u8, dialer: PeerId, listener: PeerId) -> Proof {
        let membership = (&SwarmName::default()).into();
        let secret = [secret; 32];
        let role = Endpoint::Dialer;
        Proof {
            membership,
            secret,
            pass_secret: secret,
            edition: None,
            role,
            dialer,
            listener,
            in_order: true,
        }
    }

    /// Connection of a stranger that opens substreams without end. Counts those in memory.
    struct Flood(Arc<AtomicUsize>);

    impl StreamMuxer for Flood {
        type Substream = Silent;
        type Error = io::Error;

        fn poll_inbound(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<Silent>> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Poll::Ready(Ok(Silent))
        }

        fn poll_outbound(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<Silent>> {
            Poll::Pending
        }

        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        /// Like yamux, keeps a new substream for the next call of `poll_inbound`.
        fn poll(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<StreamMuxerEvent>> {
            self.0.fetch_add(1, Ordering::Relaxed);
            Poll::Pending
        }
    }

    /// Substream on which nothing moves.
    struct Silent;

    impl AsyncRead for Silent {
        fn poll_read(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            _: &mut [u8],
        ) -> Poll<io::Result<usize>> {
            Poll::Pending
        }
    }

    impl AsyncWrite for Silent {
        fn poll_write(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            _: &[u8],
        ) -> Poll<io::Result<usize>> {
            Poll::Pending
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Pending
        }

        fn poll_close(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Pending
        }
    }

    #[test]
    fn a_stranger_cannot_fill_the_memory_with_substreams() {
        let [dialer, listener] = [(); 2].map(|()| PeerId::random());
        for in_order in [true, false] {
            let proof = Proof { role: Endpoint::Listener, in_order, ..proof(0, dialer, listener) };
            let opened = Arc::new(AtomicUsize::new(0));
            let mut exchange =
                pin!(proof.exchange(StreamMuxerBox::new(Flood(Arc::clone(&opened)))));
            let is_refused = (0..100).any(|_| {
                let polled = exchange.as_mut().poll(&mut Context::from_waker(Waker::noop()));
                matches!(polled, Poll::Ready(Err(_)))
            });
            assert_eq!(is_refused, in_order);
            assert_eq!(opened.load(Ordering::Relaxed), 2, "{in_order}");
        }
    }

    #[test]
    fn two_peers_that_punch_through_their_routers_agree_who_begins() {
        let [me, peer] = [(); 2].map(|()| PeerId::random());
        for (address, role) in [
            ("/ip4/203.0.113.9/tcp/1", Endpoint::Listener),
            ("/ip4/203.0.113.9/udp/1/quic-v1", Endpoint::Dialer),
        ] {
            let address = address.parse().expect("a multiaddr");
            let endpoint = ConnectedPoint::Dialer {
                address,
                role_override: Endpoint::Listener,
                port_use: PortUse::Reuse,
            };
            assert_eq!(Proof::new((&SwarmName::default()).into(), me, peer, &endpoint).role, role);
        }
    }

    #[test]
    fn a_mac_is_valid_for_one_message_on_one_connection() {
        let [one, other, third] = [(); 3].map(|()| PeerId::random());
        let nonces = [[1; 16], [2; 16]];
        let valid = proof(0, one, other).mac(3, &nonces);
        for invalid in [
            proof(0, one, other).mac(2, &nonces),
            proof(0, one, other).mac(3, &[nonces[1], nonces[0]]),
            proof(0, one, other).mac(3, &[nonces[0]; 2]),
            proof(0, other, one).mac(3, &nonces),
            proof(0, one, third).mac(3, &nonces),
            proof(0, third, other).mac(3, &nonces),
            proof(1, one, other).mac(3, &nonces),
        ] {
            assert_ne!(invalid, valid);
        }
    }
}
