//! Pairing of two machines: one shows a short code, and the other takes over the key of a private
//! swarm with it.
//!
//! Both run a small libp2p swarm of their own for this, apart from any node. It supports a single
//! protocol, whose name contains the public number of the code. The giver answers one exchange and
//! then stops listening, so there is one guess per code. `exchange` describes the messages.
//!
//! The giver saves the key before it sends the key, and the taker saves the key before it confirms
//! the receipt. If the connection is lost, another pairing therefore uses the same key.
#![allow(unreachable_code, reason = "`NetworkBehaviour` derives it for parts without events")]

mod code;
mod exchange;
mod meeting;

use std::fmt;
use std::io;
use std::path::Path;
use std::pin::pin;
use std::time::Duration;

use essaim_jobs::{PROTOCOL, Version};
use futures::channel::oneshot;
use futures::{AsyncReadExt, AsyncWriteExt, StreamExt};
use libp2p::identity::Keypair;
use libp2p::swarm::dial_opts::{DialOpts, PeerCondition};
use libp2p::swarm::{NetworkBehaviour, SwarmEvent};
use libp2p::{Multiaddr, PeerId, Stream, Swarm, SwarmBuilder, identify};
use tokio::time::{Instant, interval_at, sleep, timeout};

pub use self::code::{Code, CodeError};

use self::exchange::{MAC_BYTES, POINT_BYTES, Taker, WrongCode};
use self::meeting::Meetings;
use super::connecting::framing::{read_untimed, send_untimed};
use super::connecting::listening::{self, NetError};
use super::connecting::streams::{self, Kind, OpenError, Opening, dial_error_text};
use super::connecting::watched::Heard;
use super::connecting::{connection_limits, swarm_proof};
use super::finding::local_network::{self, LocalNetwork};
use super::finding::mdns::Audience;
use super::naming::addr::PeerAddr;
use super::naming::swarm_key::SwarmName;
use super::naming::versions::Introduction;
use super::tuning::{CONNECTIONS, DISCOVERY, PAIRING};

/// Reason why two machines were not paired.
#[derive(Debug, thiserror::Error)]
pub enum PairError {
    /// The network could not be used.
    #[error(transparent)]
    Net(#[from] NetError),
    /// No machine that offers the code was found.
    #[error("no machine was found that shows a code with the number {number}{reason}")]
    NotFound {
        /// Public number at the beginning of the code.
        number: u8,
        /// Error of the last attempt to connect, after a colon. Empty if there was none.
        reason: String,
    },
    /// The other machine has another protocol number.
    #[error("{}", .0.refusal("the other machine").message)]
    OtherVersion(Version),
    /// The codes on the two machines differ. The code is no longer valid.
    #[error("the codes on the two machines differ")]
    WrongCode,
    /// The connection was lost during the exchange. The code is no longer valid.
    #[error("the connection to the other machine was lost: {0}")]
    Lost(#[from] io::Error),
    /// The key was saved on this machine and sent to the other one, which has not confirmed that it
    /// has saved the key, too.
    #[error("the other machine has not confirmed that it has the key of the swarm")]
    Unconfirmed,
    /// The key could not be saved on this machine.
    #[error("cannot save the key of the swarm in {path}: {reason}")]
    Unsaved {
        /// Path of the key file.
        path: String,
        /// Error of the operating system.
        reason: io::Error,
    },
    /// No machine has used the code in time.
    #[error("the code has expired")]
    Expired,
    /// The swarm that should be shared has no key, because it is public.
    #[error("the swarm is public, and has no key to share")]
    Public,
}

impl PairError {
    /// Returns advice on how to resolve the error.
    #[must_use]
    pub fn hint(&self) -> &'static str {
        match self {
            PairError::Net(error) => error.hint(),
            PairError::NotFound { .. } => {
                "run `essaim pair` on the other machine, and use the command with --peer that it \
                 prints"
            }
            PairError::OtherVersion(_) => {
                "install the same version of essaim on both machines, and run `essaim pair` again"
            }
            PairError::WrongCode => {
                "a code allows one attempt: run `essaim pair` again for a new code; if nobody \
                 mistyped the code, somebody else in the network has tried to guess it"
            }
            PairError::Lost(_) | PairError::Expired => {
                "run `essaim pair` again on both machines, with a new code"
            }
            PairError::Unconfirmed => {
                "run `essaim swarm show` on both machines: if the keys differ, run `essaim pair` \
                 again here, and use the new code on the other machine"
            }
            PairError::Unsaved { .. } => {
                "make the folder writable, and run `essaim pair` again on both machines"
            }
            PairError::Public => "create a private swarm with `essaim swarm new`",
        }
    }
}

impl From<WrongCode> for PairError {
    fn from(_: WrongCode) -> PairError {
        PairError::WrongCode
    }
}

#[derive(NetworkBehaviour)]
struct Behaviour {
    limits: connection_limits::Behaviour,
    streams: streams::Behaviour,
    identify: identify::Behaviour,
    mdns: LocalNetwork,
}

/// Creates the libp2p swarm for pairing, with a new identity.
fn swarm(number: u8, mdns: bool) -> Result<Swarm<Behaviour>, NetError> {
    let failed = |reason: String| NetError::Transport { reason };
    let key = Keypair::generate_ed25519();
    let me = key.public().to_peer_id();
    // No swarm of nodes has a name with a space.
    let name = SwarmName::of_pairing(number);
    let introduction = Introduction { protocol: PROTOCOL, name: None };
    let behaviour = Behaviour {
        limits: connection_limits::Behaviour::new(),
        streams: streams::Behaviour::new(&name, PROTOCOL),
        identify: identify::Behaviour::new(introduction.config(&name, key.public())),
        mdns: LocalNetwork::new(me, mdns),
    };
    Ok(SwarmBuilder::with_existing_identity(key)
        .with_tokio()
        .with_other_transport(|key| swarm_proof::transport(key, &name, None, Heard::default()))
        .map_err(|error| failed(error.to_string()))?
        .with_behaviour(|_| behaviour)
        .unwrap_or_else(|never| never)
        .with_swarm_config(|config| {
            config.with_idle_connection_timeout(CONNECTIONS.idle_connection)
        })
        .build())
}

/// A code shown by this machine, which waits for another machine that uses it.
pub struct Offer {
    code: Code,
    swarm: Swarm<Behaviour>,
    addresses: Vec<Multiaddr>,
}

impl fmt::Debug for Offer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Offer").field("code", &self.code).finish_non_exhaustive()
    }
}

impl Offer {
    /// Creates a code, and starts to listen. An empty `listen` means all interfaces, on free ports.
    /// With `mdns`, machines on the local network find this one by themselves.
    ///
    /// # Errors
    /// Returns [`NetError`] if this machine cannot listen.
    pub async fn new(listen: &[Multiaddr], mdns: bool) -> Result<Offer, NetError> {
        let code = Code::random();
        let mut swarm = swarm(code.number(), mdns)?;
        let early = listening::listen(&mut swarm, listen, 0).await?;
        // Nobody knows the code yet, so only the addresses matter.
        let addresses = early.into_iter().filter_map(|event| match event {
            SwarmEvent::NewListenAddr { address, .. } => Some(address),
            _ => None,
        });
        Ok(Offer { code, swarm, addresses: addresses.collect() })
    }

    /// Returns the code.
    #[must_use]
    pub fn code(&self) -> &Code {
        &self.code
    }

    /// Returns the addresses at which another machine can reach this one.
    #[must_use]
    pub fn addresses(&self) -> &[Multiaddr] {
        &self.addresses
    }

    /// Waits for another machine, and gives it the key of the private swarm `shared` if it knows
    /// the code. Before, saves the key in `file`.
    ///
    /// # Errors
    /// Returns [`PairError`] if no other machine has confirmed that it has the key.
    pub async fn give(self, shared: &SwarmName, file: &Path) -> Result<(), PairError> {
        let Offer { code, mut swarm, .. } = self;
        let me = *swarm.local_peer_id();
        let mut meetings = Meetings::new(code.number());
        let first = async {
            loop {
                let event = swarm.select_next_some().await;
                if let Some(version) = meetings.other_version(&event) {
                    return Err(refuse(&mut swarm, version).await);
                }
                if let SwarmEvent::Behaviour(BehaviourEvent::Streams(event)) = event
                    && let streams::Event::Inbound(taker, Kind::Direct, stream) = event
                {
                    return Ok((taker, stream));
                }
            }
        };
        // Only the first stream is answered: there is one guess per code.
        let (taker, stream) =
            timeout(PAIRING.valid, first).await.map_err(|_| PairError::Expired)??;
        run(&mut swarm, give_to(stream, &code, [taker, me], shared, file)).await
    }
}

/// Takes over the key of a private swarm from the machine that shows `code`, and saves the key in
/// `file`. Searches for the machine at the addresses `peers`, or on the local network if there are
/// none.
///
/// # Errors
/// Returns [`PairError`] if the machine was not found or shows another code, or if the key cannot
/// be saved.
pub async fn take(code: &Code, peers: &[PeerAddr], file: &Path) -> Result<SwarmName, PairError> {
    let number = code.number();
    let mut swarm = swarm(number, false)?;
    if peers.is_empty() {
        swarm.behaviour_mut().mdns.enter_all();
    }
    let mut reason = String::new();
    // Dials of the named peers that may still succeed.
    let mut dials = 0_usize;
    for peer in peers {
        match peer.resolve().await {
            Ok((addresses, _)) => {
                for address in addresses {
                    let dial = DialOpts::unknown_peer_id().address(address).allocate_new_port();
                    dials += usize::from(swarm.dial(dial.build()).is_ok());
                }
            }
            Err(error) => reason = format!(": {error}"),
        }
    }
    let mut meetings = Meetings::new(number);
    let search = async {
        let mut again = interval_at(Instant::now() + PAIRING.ask_again, PAIRING.ask_again);
        while peers.is_empty() || dials > 0 {
            let event = tokio::select! {
                event = swarm.select_next_some() => event,
                _ = again.tick(), if peers.is_empty() => {
                    swarm.behaviour_mut().mdns.ask(Audience::All, Duration::ZERO);
                    continue;
                }
            };
            if let Some(version) = meetings.other_version(&event) {
                return Some(Err(refuse(&mut swarm, version).await));
            }
            match event {
                SwarmEvent::Behaviour(BehaviourEvent::Streams(streams::Event::Member(peer))) => {
                    return Some(Ok(peer));
                }
                SwarmEvent::Behaviour(BehaviourEvent::Streams(streams::Event::Stranger(peer))) => {
                    let _ = swarm.disconnect_peer_id(peer);
                }
                SwarmEvent::Behaviour(BehaviourEvent::Mdns(local_network::Event::Found(near))) => {
                    for (peer, addresses) in near {
                        let dial = DialOpts::peer_id(peer)
                            .condition(PeerCondition::DisconnectedAndNotDialing)
                            .addresses(addresses)
                            .allocate_new_port();
                        let _ = swarm.dial(dial.build());
                    }
                }
                SwarmEvent::OutgoingConnectionError { error, .. } if !peers.is_empty() => {
                    reason = format!(": {}", dial_error_text(&error));
                    dials = dials.saturating_sub(1);
                }
                SwarmEvent::ConnectionClosed { .. } => dials = dials.saturating_sub(1),
                _ => {}
            }
        }
        None
    };
    let found = timeout(PAIRING.search, search).await.ok().flatten();
    let giver = found.ok_or(PairError::NotFound { number, reason })??;
    let me = *swarm.local_peer_id();
    let (reply, opened) = oneshot::channel();
    swarm.behaviour_mut().streams.open(giver, Opening { kind: Kind::Direct, reply });
    run(&mut swarm, take_from(opened, code, [me, giver], file)).await
}

/// Returns the error about a machine of another version, after that has had time to hear this one's.
async fn refuse(swarm: &mut Swarm<Behaviour>, version: Version) -> PairError {
    run(swarm, sleep(DISCOVERY.newcomer)).await;
    PairError::OtherVersion(version)
}

/// Runs an exchange, while `swarm` handles its connection.
async fn run<T>(swarm: &mut Swarm<Behaviour>, exchange: impl Future<Output = T>) -> T {
    let mut exchange = pin!(exchange);
    loop {
        tokio::select! {
            _ = swarm.select_next_some() => {}
            done = &mut exchange => return done,
        }
    }
}

async fn in_time<T>(exchange: impl Future<Output = Result<T, PairError>>) -> Result<T, PairError> {
    let late = |_| Err(PairError::Lost(io::ErrorKind::TimedOut.into()));
    timeout(PAIRING.exchange, exchange).await.unwrap_or_else(late)
}

fn save(swarm: &SwarmName, file: &Path) -> Result<(), PairError> {
    let path = || file.display().to_string();
    swarm.write(file).map_err(|reason| PairError::Unsaved { path: path(), reason })
}

/// Gives the key of `shared` to the machine at the other end of a stream, if it knows the code.
async fn give_to(
    mut stream: Stream,
    code: &Code,
    [taker, me]: [PeerId; 2],
    shared: &SwarmName,
    file: &Path,
) -> Result<(), PairError> {
    let proven = in_time(async {
        let first = read_untimed::<POINT_BYTES>(&mut stream).await?;
        let (secret, second) = exchange::answer(code, taker, me, &first)?;
        send_untimed(&mut stream, &second).await?;
        let proof = read_untimed::<MAC_BYTES>(&mut stream).await?;
        let is_right = blake3::Hash::from_bytes(proof) == secret.proof();
        if is_right { Ok(secret) } else { Err(PairError::WrongCode) }
    });
    let sealed = proven.await?.seal(shared).ok_or(PairError::Public)?;
    let length = u16::try_from(sealed.len()).map_err(io::Error::other)?.to_be_bytes();
    save(shared, file)?;
    let confirmed = in_time(async {
        stream.write_all(&length).await?;
        send_untimed(&mut stream, &sealed).await?;
        // The other machine confirms that it has saved the key.
        Ok(stream.read_exact(&mut [0]).await?)
    });
    confirmed.await.map_err(|_| PairError::Unconfirmed)
}

/// Takes over a key from the machine `giver`, to which a stream is being opened.
async fn take_from(
    opened: oneshot::Receiver<Result<Stream, OpenError>>,
    code: &Code,
    [me, giver]: [PeerId; 2],
    file: &Path,
) -> Result<SwarmName, PairError> {
    let received = in_time(async {
        let opened = opened.await.map_err(io::Error::other)?;
        let mut stream = opened.map_err(io::Error::other)?;
        let (taker, first) = Taker::start(code, me, giver);
        send_untimed(&mut stream, &first).await?;
        let second = read_untimed::<POINT_BYTES>(&mut stream).await?;
        let secret = taker.finish(&second)?;
        send_untimed(&mut stream, secret.proof().as_bytes()).await?;
        // The giver closes the stream without a word if the code is wrong.
        let length = read_untimed(&mut stream).await.map_err(|_| PairError::WrongCode)?;
        let mut sealed = vec![0; u16::from_be_bytes(length).into()];
        stream.read_exact(&mut sealed).await?;
        Ok((secret.open(&sealed)?, stream))
    });
    let (swarm, mut stream) = received.await?;
    save(&swarm, file)?;
    // Both machines have the key now, even if the confirmation is lost.
    let _ = in_time(async {
        send_untimed(&mut stream, &[1]).await?;
        // The giver closes the stream when it has read the confirmation.
        Ok(stream.read(&mut [0]).await?)
    })
    .await;
    Ok(swarm)
}
