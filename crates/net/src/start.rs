//! Configuration and startup of a node's networking: its identity and its tasks.

use std::fmt;
use std::net::{Ipv4Addr, UdpSocket};
use std::path::PathBuf;

use essaim_base::holdings::Holdings;
use essaim_jobs::NodeId;
use essaim_jobs::PROTOCOL;
use libp2p::Multiaddr;
use libp2p::identity::Keypair;
use tokio::sync::watch;

use super::callbacks::{Serve, ServePieces, Validate};
use super::connecting::commands;
use super::connecting::listening::{NetError, listen};
use super::connecting::membership::Membership;
use super::connecting::nat::keep_forwarded;
use super::connecting::watched::Heard;
use super::counters::Counters;
use super::finding::internet::{self, Internet};
use super::finding::rendezvous;
use super::handle::Handle;
use super::naming::addr::{self, PeerAddr};
use super::naming::key_folder::KeyFolder;
use super::naming::peer_names::{MachineName, PeerNames};
use super::naming::reach::is_on_loopback;
use super::naming::swarm_key::SwarmName;
use super::naming::versions::{Introduction, RefusedPeers};
use super::swarm_task::behaviour;
use super::swarm_task::state::{Parts, SwarmTask};
use super::transferring::blob_fetch::Fetcher;
use super::transferring::direct_messages::Outboxes;
use super::transferring::event_queue::{self, Events};
use super::transferring::local_files::{self, LocalNodes};
use super::transferring::packing::Packer;
use super::transferring::pieces::{Exchanges, Uplink};
use super::transferring::questions::Questions;
use super::transferring::shared_files::SharedFiles;
use super::transferring::upload_limit::UploadLimit;

/// Configuration of a node's network.
#[derive(Clone)]
pub struct Config {
    /// Ed25519 secret key that determines the node's identity.
    pub seed: [u8; 32],
    /// Name of this machine, which every peer learns. `None` if the machine has no name.
    pub name: Option<MachineName>,
    /// Name of the swarm that the node joins.
    pub swarm: SwarmName,
    /// True if the node opens no port, and sends no packet. The next five fields then have no effect.
    pub is_offline: bool,
    /// Addresses on which the node listens. An empty list means TCP and QUIC on all interfaces, on
    /// free ports.
    pub listen: Vec<Multiaddr>,
    /// Peers to dial at startup, and again whenever no peer is connected.
    pub peers: Vec<PeerAddr>,
    /// True if the node looks for peers on the local network by multicast DNS.
    pub mdns: bool,
    /// Search for peers all over the internet. `None` if the node does not search there. Only a node
    /// that does asks its router to forward ports.
    pub internet: Option<Internet>,
    /// Folder in which this user's nodes on the same machine publish their addresses, and pass each
    /// other the files that contain blobs. Each swarm has a subfolder for the addresses.
    pub local_dir: Option<PathBuf>,
    /// Folder whose files the peers see, too. It is ignored in a public swarm.
    pub shared_files: Option<SharedFiles>,
    /// Function that finds blobs requested by peers.
    pub serve: Serve,
    /// Function that finds blobs to exchange with peers in pieces.
    pub serve_pieces: ServePieces,
    /// Maximum total rate of blob uploads to peers, in bytes per second. None means unlimited.
    pub upload: Option<u64>,
    /// Function that validates gossip messages.
    pub validate: Validate,
}

impl fmt::Debug for Config {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Config")
            .field("name", &self.name)
            .field("swarm", &self.swarm)
            .field("is_offline", &self.is_offline)
            .field("listen", &self.listen)
            .field("peers", &self.peers)
            .field("mdns", &self.mdns)
            .field("internet", &self.internet)
            .field("local_dir", &self.local_dir)
            .field("shared_files", &self.shared_files)
            .field("upload", &self.upload)
            .finish_non_exhaustive()
    }
}

/// Starts a node's networking, and returns once the node is listening.
///
/// # Errors
/// Returns [`NetError`] if the node cannot listen on a requested address.
pub async fn start(config: Config) -> Result<(Handle, Events), NetError> {
    start_with(config, KeyFolder::default()).await
}

/// Starts a node's networking like [`start`]. The pass of a private swarm is kept in `keys`.
pub async fn start_with(config: Config, keys: KeyFolder) -> Result<(Handle, Events), NetError> {
    start_as(PROTOCOL, config, keys).await
}

/// Starts a node's networking like [`start_with`], with any protocol number. Tests thus play a node
/// of another version.
pub async fn start_as(
    protocol: u16,
    config: Config,
    keys: KeyFolder,
) -> Result<(Handle, Events), NetError> {
    let is_offline = config.is_offline;
    let config = if is_offline {
        Config { peers: Vec::new(), mdns: false, internet: None, local_dir: None, ..config }
    } else {
        config
    };
    let (key, node) = identity(config.seed)?;
    let membership = Membership::new(&config.swarm, keys);
    let me = addr::peer_id(node);
    let heard = Heard::default();
    let counters = Counters::default();
    let mdns = uses_local_network(&config);
    let mut swarm = behaviour::swarm(
        key,
        &Introduction { protocol, name: config.name.clone() },
        membership.clone(),
        mdns,
        heard.clone(),
        counters.clone(),
    )?;
    let port = config.internet.as_ref().map_or(0, |_| lasting_port(node));
    swarm.behaviour_mut().limits.is_offline = is_offline;
    let early =
        if is_offline { Vec::new() } else { listen(&mut swarm, &config.listen, port).await? };

    let (client, commands) = commands::channel();
    let (event_queue, events) = event_queue::channel();
    let (addresses, addresses_now) = watch::channel(Vec::new());
    let (members, members_now) = watch::channel(0);
    let (joined, joined_now) = watch::channel(false);
    let (announced, announced_now) = watch::channel(true);
    let (same_key, same_key_now) = watch::channel(None);
    let (unreached, unreached_now) = watch::channel(Vec::new());
    let names = PeerNames::new(node, config.name);
    let refused = RefusedPeers::default();
    let refused_now = refused.subscribe();
    let outboxes = Outboxes::new(client.clone(), event_queue.clone());
    let upload = UploadLimit::new(config.upload);
    let packer = Packer::default();
    let holdings = Holdings::default();
    let questions = Questions::default();
    let uplink =
        Uplink { node, client: client.clone(), upload: upload.clone(), packer: packer.clone() };
    let exchanges = Exchanges::new(uplink, config.serve_pieces);
    let shared_files = if config.swarm.is_private() { config.shared_files } else { None };
    let local = LocalNodes::new(node, &config.swarm, config.local_dir.clone());
    let local = local.with_shared(shared_files.clone(), client.clone());
    let fetcher = Fetcher::new(client.clone(), local);
    let mut task = SwarmTask::new(Parts {
        swarm,
        heard,
        counters: counters.clone(),
        node,
        names: names.clone(),
        refused,
        name: config.swarm.clone(),
        membership: membership.clone(),
        serve: Serve::clone(&config.serve),
        shared_files,
        fetcher: fetcher.clone(),
        holdings: holdings.clone(),
        questions: questions.clone(),
        exchanges: exchanges.clone(),
        upload: upload.clone(),
        packer,
        validate: config.validate,
        client: client.clone(),
        commands,
        outboxes: outboxes.clone(),
        events: event_queue,
        addresses,
        members,
        joined,
        announced,
        namesake: same_key.clone(),
    });
    let nat = task.nat.status.subscribe();
    early.into_iter().for_each(|event| task.on_swarm_event(event));
    let meeting = config.local_dir.as_ref().map(|folder| folder.join(&*config.swarm.scope()));
    if let Some((folder, meeting)) = config.local_dir.as_ref().zip(meeting.as_ref()) {
        task.tasks.spawn(local_files::answer(folder, &config.swarm, node, config.serve));
        let own = rendezvous::RendezvousFile::new(meeting, me);
        let client = client.clone();
        let addresses = addresses_now.clone();
        let members = members_now.clone();
        task.tasks.spawn(rendezvous::keep(own, me, client, addresses, members, same_key));
    }
    let (forwarding, forwarding_now) = watch::channel(());
    if mdns && config.internet.is_some() {
        tokio::spawn(keep_forwarded(client.clone(), addresses_now.clone(), forwarding));
    }
    let (lacks, lacks_now) = watch::channel(None);
    let searchable = internet::search(
        config.internet,
        &config.swarm,
        &client,
        &addresses_now,
        &members_now,
        lacks_now,
    );
    if !config.peers.is_empty() {
        let members = members_now.clone();
        let seek = rendezvous::seek(config.peers, config.swarm, client.clone(), members, unreached);
        task.tasks.spawn(seek);
    }
    tokio::spawn(task.run());
    Ok((
        Handle {
            node,
            is_offline,
            listen: config.listen.into(),
            membership,
            names,
            refused: refused_now,
            client,
            counters,
            outboxes,
            fetcher,
            holdings,
            questions,
            exchanges,
            upload,
            rendezvous: meeting.map(Into::into),
            addresses: addresses_now,
            nat,
            members: members_now,
            joined: joined_now,
            announced: announced_now,
            namesake: same_key_now,
            unreached: unreached_now,
            searchable,
            lacks,
            forwarding: forwarding_now,
        },
        events,
    ))
}

/// True if a node searches the local network, and answers there. A node that listens on loopback
/// alone has no address to answer with.
fn uses_local_network(config: &Config) -> bool {
    config.mdns && (config.listen.is_empty() || !config.listen.iter().all(is_on_loopback))
}

/// Returns the key pair and the identity of a node with the given secret key.
fn identity(mut seed: [u8; 32]) -> Result<(Keypair, NodeId), NetError> {
    let key = Keypair::ed25519_from_bytes(&mut seed)
        .map_err(|error| NetError::Transport { reason: error.to_string() })?;
    let node = addr::node_id(&key.public().to_peer_id())
        .ok_or(NetError::Transport { reason: "the key is not ed25519".to_owned() })?;
    Ok((key, node))
}

/// Returns the port on which a node listens for QUIC after each start, so that peers find it again.
/// The port is 0, which means any free port, if another program uses it.
fn lasting_port(node: NodeId) -> u16 {
    let [first, second, ..] = node.0;
    // Systems give higher ports to programs that want any port.
    let port = 20_000 + u16::from_be_bytes([first, second]) % 10_000;
    UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).map_or(0, |_| port)
}

#[cfg(test)]
mod tests {
    use libp2p::PeerId;
    use libp2p::swarm::SwarmEvent;

    use super::*;
    use crate::naming::addr::tests::addrs;
    use crate::tests;

    #[test]
    fn a_node_on_loopback_alone_is_silent_on_the_local_network() {
        let uses = |mdns, listen: &[&str]| {
            uses_local_network(&Config { mdns, listen: addrs(listen), ..tests::config() })
        };
        let here = "/ip4/127.0.0.1/tcp/0";
        let everywhere = "/ip4/0.0.0.0/tcp/0";
        assert!(uses(true, &[]) && uses(true, &[here, everywhere]));
        assert!(!uses(true, &[here]) && !uses(false, &[]));
    }

    #[test]
    fn a_node_keeps_its_port_unless_another_program_uses_it() {
        let node = NodeId([7; 32]);
        let port = lasting_port(node);
        assert_eq!(lasting_port(node), port);
        let _other = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, port)).expect("a free port");
        assert_eq!(lasting_port(node), 0);
    }

    #[tokio::test]
    async fn a_peer_found_before_the_node_listens_is_not_forgotten() {
        let name: SwarmName = "test".parse().expect("a name");
        let swarm = behaviour::swarm(
            Keypair::generate_ed25519(),
            &Introduction { protocol: PROTOCOL, name: None },
            &name,
            false,
            Heard::default(),
            Counters::default(),
        );
        let mut swarm = swarm.expect("a swarm");
        // The DHT reports the new peer at once, as multicast DNS does with a fast answer.
        let found = addrs(&["/ip4/127.0.0.1/tcp/1"]).remove(0);
        swarm.behaviour_mut().dht.add_address(&PeerId::random(), found);
        let early = listen(&mut swarm, &addrs(&["/ip4/127.0.0.1/tcp/0"]), 0).await;
        let early = early.expect("an address on loopback");
        let is_kept = matches!(early[0], SwarmEvent::Behaviour(_));
        assert!(is_kept, "the first of {} events is another", early.len());
    }
}
