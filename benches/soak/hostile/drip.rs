//! Hostile node that sends and receives at the minimum rate, or even more slowly. It requests a
//! file from the authors of honest jobs, and sends a long message to every node. The network layer
//! of essaim cannot do so, hence this is a plain libp2p client.

use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use essaim_net::decoders::encode_blob_request;
use essaim_net::{DIRECT_BYTES, Event, Multiaddr, SLOWEST, SwarmName, Topic};
use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::core::Endpoint;
use libp2p::core::transport::PortUse;
use libp2p::core::upgrade::{DeniedUpgrade, ReadyUpgrade};
use libp2p::swarm::handler::{ConnectionEvent, FullyNegotiatedOutbound};
use libp2p::swarm::{
    ConnectionDenied, ConnectionHandler, ConnectionHandlerEvent, ConnectionId, FromSwarm,
    NetworkBehaviour, SubstreamProtocol, THandler, THandlerInEvent, THandlerOutEvent, ToSwarm,
};
use libp2p::{PeerId, Stream, StreamProtocol, Swarm, SwarmBuilder, tcp, yamux};
use tokio::time::{Instant, sleep, sleep_until};

use super::{Count, Field, KEY_LIFE, honest_job};

/// Number of requests for the file on each connection. A node serves sixteen blobs to one peer at
/// once.
const REQUESTS: u64 = 24;
/// Number of bytes of a message sent per second. A message of this rate arrives just in time.
const MESSAGE_RATE: usize = 16 << 10;
/// Time after which a request for a blob that the peer does not have is repeated.
const AGAIN: Duration = Duration::from_secs(5);

pub async fn run(field: &Field, count: Count) {
    loop {
        // The first node only listens to announcements.
        let (net, mut events) = field.join().await;
        net.subscribe(Topic::Jobs).await;
        let mut client = plain_client(Dripper::new(&field.swarm, &count));
        let end = Instant::now() + KEY_LIFE;
        let mut latest = None;
        loop {
            tokio::select! {
                event = events.recv() => {
                    let Event::Gossip { topic: Topic::Jobs, message, .. } =
                        event.expect("the network runs") else { continue };
                    let Some(job) = honest_job(&message) else { continue };
                    if latest.replace(job.location.body.job) == Some(job.location.body.job) {
                        continue;
                    }
                    let file = job.manifest.body.description.data[0].blob;
                    client.behaviour_mut().request = encode_blob_request(file).into();
                    let author = job.location.body.addresses.iter().map(|text| text.as_str());
                    let others = field.victims.iter().map(|victim| victim.address.as_str());
                    for address in author.take(1).chain(others) {
                        // Most nodes are connected already.
                        let _ = client.dial(address.parse::<Multiaddr>().unwrap());
                    }
                }
                _ = client.select_next_some() => {}
                () = sleep_until(end) => break,
            }
        }
    }
}

/// Creates a libp2p client with a new key, which supports no protocol except that of its behaviour.
pub fn plain_client<B: NetworkBehaviour>(behaviour: B) -> Swarm<B> {
    SwarmBuilder::with_new_identity()
        .with_tokio()
        .with_tcp(tcp::Config::default(), libp2p_tls::Config::new, yamux::Config::default)
        .unwrap()
        .with_behaviour(|_| behaviour)
        .unwrap()
        .build()
}

/// The libp2p behaviour that opens streams on each connection, and lets bytes drip on them.
struct Dripper {
    /// Names of the protocols for direct messages and for blobs.
    protocols: [StreamProtocol; 2],
    /// Encoded request for a blob.
    request: Arc<[u8]>,
    count: Count,
}

impl Dripper {
    fn new(swarm: &str, count: &Count) -> Dripper {
        let swarm: SwarmName = swarm.parse().unwrap();
        let name = |kind| format!("/essaim/{}/{kind}/{}", swarm.scope(), essaim_jobs::PROTOCOL);
        let protocols =
            ["direct", "blob"].map(|kind| StreamProtocol::try_from_owned(name(kind)).unwrap());
        Dripper { protocols, request: Arc::default(), count: Arc::clone(count) }
    }

    fn handler(&self) -> Handler {
        let protocols = self.protocols.clone();
        let count = Arc::clone(&self.count);
        Handler { protocols, request: Arc::clone(&self.request), count, opened: 0 }
    }
}

impl NetworkBehaviour for Dripper {
    type ConnectionHandler = Handler;
    type ToSwarm = !;

    fn handle_established_inbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: &Multiaddr,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(self.handler())
    }

    fn handle_established_outbound_connection(
        &mut self,
        _: ConnectionId,
        _: PeerId,
        _: &Multiaddr,
        _: Endpoint,
        _: PortUse,
    ) -> Result<THandler<Self>, ConnectionDenied> {
        Ok(self.handler())
    }

    fn on_swarm_event(&mut self, _: FromSwarm<'_>) {}

    fn on_connection_handler_event(
        &mut self,
        _: PeerId,
        _: ConnectionId,
        event: THandlerOutEvent<Self>,
    ) {
        match event {}
    }

    fn poll(&mut self, _: &mut Context<'_>) -> Poll<ToSwarm<!, THandlerInEvent<Self>>> {
        Poll::Pending
    }
}

/// Handler of one connection. The first stream carries a message, and all others carry requests.
struct Handler {
    protocols: [StreamProtocol; 2],
    request: Arc<[u8]>,
    count: Count,
    opened: u64,
}

impl ConnectionHandler for Handler {
    type FromBehaviour = !;
    type ToBehaviour = !;
    type InboundProtocol = DeniedUpgrade;
    type OutboundProtocol = ReadyUpgrade<StreamProtocol>;
    type InboundOpenInfo = ();
    /// Number of the stream.
    type OutboundOpenInfo = u64;

    fn listen_protocol(&self) -> SubstreamProtocol<DeniedUpgrade> {
        SubstreamProtocol::new(DeniedUpgrade, ())
    }

    fn poll(
        &mut self,
        _: &mut Context<'_>,
    ) -> Poll<ConnectionHandlerEvent<ReadyUpgrade<StreamProtocol>, u64, !>> {
        let number = self.opened;
        if number > REQUESTS {
            return Poll::Pending;
        }
        self.opened += 1;
        let protocol = ReadyUpgrade::new(self.protocols[usize::from(number > 0)].clone());
        Poll::Ready(ConnectionHandlerEvent::OutboundSubstreamRequest {
            protocol: SubstreamProtocol::new(protocol, number),
        })
    }

    fn on_behaviour_event(&mut self, event: !) {
        match event {}
    }

    fn on_connection_event(
        &mut self,
        event: ConnectionEvent<'_, DeniedUpgrade, ReadyUpgrade<StreamProtocol>, (), u64>,
    ) {
        let ConnectionEvent::FullyNegotiatedOutbound(FullyNegotiatedOutbound {
            protocol: stream,
            info: number,
        }) = event
        else {
            return;
        };
        let request = Arc::clone(&self.request);
        let count = Arc::clone(&self.count);
        tokio::spawn(async move {
            // The peer may close the stream at any time.
            let _ = match number {
                0 => send(stream).await,
                _ => receive(stream, &request, number, &count).await,
            };
        });
    }
}

/// Sends direct messages of the maximum length, each byte of them as late as possible.
async fn send(mut stream: Stream) -> io::Result<()> {
    loop {
        stream.write_all(&(DIRECT_BYTES as u32).to_be_bytes()).await?;
        for _ in 0..DIRECT_BYTES / MESSAGE_RATE {
            stream.write_all(&[0; MESSAGE_RATE]).await?;
            stream.flush().await?;
            sleep(Duration::from_secs(1)).await;
        }
    }
}

/// Requests a blob, and reads it at the minimum rate, or at a quarter of it.
async fn receive(mut stream: Stream, request: &[u8], number: u64, count: &Count) -> io::Result<()> {
    let rate = if number.is_multiple_of(2) { SLOWEST } else { SLOWEST / 4 };
    let mut part = vec![0; rate as usize];
    loop {
        stream.write_all(request).await?;
        stream.flush().await?;
        // The answer begins with the length of the blob.
        let mut head = [0; 8];
        stream.read_exact(&mut head).await?;
        let mut left = u64::from_be_bytes(head);
        if left == u64::MAX {
            sleep(AGAIN).await;
            continue;
        }
        while left > 0 {
            sleep(Duration::from_secs(1)).await;
            let read = stream.read(&mut part[..rate.min(left) as usize]).await?;
            if read == 0 {
                return Ok(());
            }
            left -= read as u64;
            count.fetch_add(1, Ordering::Relaxed);
        }
    }
}
