//! Removal of machines from a private swarm. The manager's node calls the roll, which connects it to
//! every member, and then gives a new pass to each member that stays. No member passes it on.

use std::collections::{BTreeMap, HashSet};
use std::io;

use essaim_jobs::{Keypair, NodeId, Signable, Signed, bounds, decode, encode};
use futures::future::join_all;
use futures::{AsyncWriteExt, StreamExt};
use libp2p::{Multiaddr, Stream};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::connecting::commands::{Client, Command, PeerInfo};
use super::connecting::framing::{read_array, read_body, with_stall_timeout};
use super::connecting::membership::Membership;
use super::connecting::streams::Kind;
use super::limits::{ADDRESS_BYTES, CONNECTIONS as MEMBERS, HINTS_PER_PEER};
use super::naming::addr::peer_id;
use super::naming::pass::{Edition, Pass};
use super::naming::peer_names::{MachineName, PeerNames};
use super::tuning::{CONNECTIONS, REMOVAL};

/// Maximum length of a message, in bytes. The longest lists all peers with their addresses.
pub const MESSAGE_BYTES: usize = MEMBERS * (64 + HINTS_PER_PEER * (ADDRESS_BYTES + 2));
/// Number of members that are asked at once.
const AT_ONCE: usize = 32;

/// Request of the manager's node to a member.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub enum Request {
    /// Asks for [`Present`].
    Roll,
    /// Asks the receiver to take a new pass. The answer is true if it has saved it.
    Renew(Box<Signed<Renewal>>),
}

/// Answer of a member to a roll call.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
pub struct Present {
    #[serde(deserialize_with = "bounds::text::<_, 32>")]
    name: String,
    mark: [u8; 16],
    /// Connected peers.
    #[serde(deserialize_with = "bounds::seq::<_, _, MEMBERS>")]
    peers: Vec<Neighbour>,
}

/// Peer of a member, with its addresses.
#[derive(Debug, PartialEq, Serialize, Deserialize)]
struct Neighbour(
    NodeId,
    #[serde(deserialize_with = "bounds::seq::<_, _, HINTS_PER_PEER>")] Vec<Vec<u8>>,
);

/// Statement of the manager that only some nodes stay in the swarm.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Renewal {
    swarm: [u8; 32],
    pass: Pass,
    #[serde(deserialize_with = "bounds::seq::<_, _, MEMBERS>")]
    staying: Vec<NodeId>,
}

impl Signable for Renewal {
    const DOMAIN: &'static str = "essaim 2026 renewal of the pass v1";
}

/// Nodes of one user on one machine. They share their keys, so they stay or go together.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Machine {
    /// Nodes of the machine, each with the name that it has given itself.
    pub nodes: Vec<(NodeId, Option<MachineName>)>,
    /// True if this is the machine that has called the roll.
    pub is_this: bool,
}

/// Members of a private swarm that are online.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Roll {
    /// Machines whose nodes have answered.
    pub machines: Vec<Machine>,
    /// Nodes that others have named, but that cannot be reached.
    pub silent: Vec<NodeId>,
}

/// Asks all peers for their peers, until no further node turns up. `me` is this node.
pub async fn call_roll(client: &Client, me: NodeId, membership: &Membership) -> Roll {
    let mut asked = HashSet::from([me]);
    let mut named = Vec::new();
    let mut machines = BTreeMap::<_, Machine>::new();
    let mut silent = Vec::new();
    machines.entry(membership.folder.mark()).or_default().is_this = true;
    let mut news = Instant::now();
    while news.elapsed() < REMOVAL.quiet {
        client.tell(Command::NeedsPeers).await;
        let connected = client.ask(Command::Peers).await.unwrap_or_default();
        let all = connected.iter().map(|peer| peer.node).chain(named.drain(..));
        let new: Vec<NodeId> =
            all.filter(|node| asked.len() < MEMBERS && asked.insert(*node)).collect();
        let call = |node| async move { (node, ask::<Present>(client, node, &Request::Roll).await) };
        let mut answers = futures::stream::iter(new).map(call).buffer_unordered(AT_ONCE);
        while let Some((node, answer)) = answers.next().await {
            news = Instant::now();
            let Ok(Present { name, mark, peers }) = answer else {
                silent.push(node);
                continue;
            };
            machines.entry(mark).or_default().nodes.push((node, name.parse().ok()));
            for Neighbour(peer, addresses) in
                peers.into_iter().filter(|Neighbour(peer, _)| !asked.contains(peer))
            {
                let addresses =
                    addresses.into_iter().filter_map(|bytes| bytes.try_into().ok()).collect();
                let [witness, id] = [node, peer].map(peer_id);
                client.tell(Command::Hint { witness, peer: id, addresses }).await;
                named.push(peer);
            }
        }
        sleep(REMOVAL.poll).await;
    }
    Roll { machines: machines.into_values().collect(), silent }
}

/// Gives a new pass to this node `me`, and to the nodes in `staying`. Returns those among them that
/// have not confirmed it.
///
/// # Errors
/// Returns an error if this machine cannot save the pass. No other node has it then.
pub async fn renew(
    client: &Client,
    me: NodeId,
    membership: &Membership,
    manager: &Keypair,
    staying: &[NodeId],
) -> io::Result<Vec<NodeId>> {
    let swarm = membership.swarm();
    let edition = Edition::new(swarm.id(), swarm.removals().saturating_add(1), manager);
    let pass = Pass { edition, secret: rand::random() };
    let renewal = Renewal { swarm: swarm.id(), pass, staying: [staying, &[me]].concat() };
    let renewal = Signed::sign(renewal, manager);
    obey(client, membership, renewal.clone()).await?;
    let request = &Request::Renew(Box::new(renewal));
    let give = |node: NodeId| async move {
        (!ask::<bool>(client, node, request).await.unwrap_or(false)).then_some(node)
    };
    Ok(join_all(staying.iter().copied().map(give)).await.into_iter().flatten().collect())
}

/// Takes the pass in a statement of the manager, and closes the connections to all nodes that do not
/// stay.
async fn obey(client: &Client, membership: &Membership, said: Signed<Renewal>) -> io::Result<()> {
    let swarm = membership.swarm();
    let is_next = said.body.swarm == swarm.id() && swarm.is_replaced_by(said.body.pass.edition);
    if !is_next || !swarm.is_manager(&said.signer) || said.verify().is_err() {
        return Err(io::ErrorKind::PermissionDenied.into());
    }
    let Renewal { pass, staying, .. } = said.body;
    let membership = membership.clone();
    let saved = spawn_blocking(move || membership.renew(pass)).await;
    client.tell(Command::KeepOnly(staying.into_iter().map(peer_id).collect())).await;
    saved?
}

/// Answers a request of a peer. In a public swarm, nobody gets an answer.
pub async fn answer(
    mut stream: Stream,
    client: Client,
    membership: Membership,
    me: NodeId,
    names: PeerNames,
) -> io::Result<()> {
    if !membership.swarm().is_private() {
        return Ok(());
    }
    match receive(&mut stream).await? {
        Request::Roll => {
            let listed = |PeerInfo { node, addresses, .. }| {
                Neighbour(
                    node,
                    addresses.iter().take(HINTS_PER_PEER).map(Multiaddr::to_vec).collect(),
                )
            };
            let peers = client.ask(Command::Peers).await.unwrap_or_default();
            let name = names.of(&me).map(|name| name.to_string()).unwrap_or_default();
            let mark = spawn_blocking(move || membership.folder.mark()).await?;
            let peers = peers.into_iter().map(listed).collect();
            send(&mut stream, &Present { name, mark, peers }).await
        }
        Request::Renew(said) => {
            send(&mut stream, &obey(&client, &membership, *said).await.is_ok()).await
        }
    }?;
    with_stall_timeout(stream.close()).await
}

async fn ask<T: DeserializeOwned>(client: &Client, of: NodeId, request: &Request) -> io::Result<T> {
    let mut stream = client.open(peer_id(of), Kind::Removal).await.map_err(io::Error::other)?;
    send(&mut stream, request).await?;
    timeout(CONNECTIONS.open, receive(&mut stream)).await?
}

async fn send(stream: &mut Stream, message: &impl Serialize) -> io::Result<()> {
    let body = encode(message);
    let frame = [&(body.len() as u32).to_be_bytes()[..], &body].concat();
    with_stall_timeout(stream.write_all(&frame)).await?;
    with_stall_timeout(stream.flush()).await
}

async fn receive<T: DeserializeOwned>(stream: &mut Stream) -> io::Result<T> {
    let len = u32::from_be_bytes(read_array(stream).await?);
    let body = read_body(stream, len, MESSAGE_BYTES).await?;
    decode(&body, MESSAGE_BYTES).map_err(io::Error::other)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connecting::commands::channel;
    use crate::{KeyFolder, SwarmName};

    #[tokio::test]
    async fn only_the_manager_of_this_swarm_gives_a_pass_and_none_twice() {
        let [manager, member] = [1, 2].map(|seed| Keypair::from_seed(&[seed; 32]));
        let swarm = SwarmName::default().managed_by(&manager);
        let dir = tempfile::tempdir().unwrap();
        let folder = KeyFolder::new([dir.path().to_owned()]);
        let membership = Membership::new(&swarm, folder.clone());
        let (client, _commands) = channel();
        let said = |id, number, signer| {
            let pass =
                Pass { edition: Edition::new(swarm.id(), number, &manager), secret: [7; 32] };
            Signed::sign(Renewal { swarm: id, pass, staying: Vec::new() }, signer)
        };
        let mut forged = said(swarm.id(), 1, &member);
        forged.signer = manager.public();
        for (statement, is_obeyed, removals) in [
            (said(swarm.id(), 1, &member), false, 0),
            (forged, false, 0),
            (said([0; 32], 1, &manager), false, 0),
            (said(swarm.id(), 2, &manager), true, 2),
            (said(swarm.id(), 2, &manager), false, 2),
            (said(swarm.id(), 1, &manager), false, 2),
        ] {
            assert_eq!(obey(&client, &membership, statement).await.is_ok(), is_obeyed);
            assert_eq!(membership.swarm().removals(), removals);
            assert_eq!(folder.latest(&swarm), membership.swarm());
        }
        // A removed machine cannot make a member believe that it has missed a pass.
        for (number, signer, is_later) in
            [(3, &member, false), (2, &manager, false), (3, &manager, true)]
        {
            assert_eq!(membership.learn(Edition::new(swarm.id(), number, signer)).await, is_later);
            assert_eq!(
                (*membership.outdated.borrow(), folder.is_outdated(&swarm)),
                (is_later, is_later)
            );
        }
    }
}
