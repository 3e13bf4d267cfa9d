//! Discovery of peers on the same machine, and at addresses given by the user. Nodes on the same
//! machine find each other by files in a common folder. The folder takes milliseconds, and works
//! without multicast.

use std::fs;
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::str::FromStr;

use essaim_base::private_files;
use libp2p::{Multiaddr, PeerId};
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, interval, sleep};

use super::candidates::sample;
use crate::connecting::commands::{Client, Command, Dialled};
use crate::limits;
use crate::naming::addr::{self, PeerAddr};
use crate::naming::reach;
use crate::naming::swarm_key::SwarmName;
use crate::tuning::{DISCOVERY, Interval};

/// File in which this node publishes its addresses to other nodes on the same machine. The file is
/// deleted on drop.
#[derive(Debug)]
pub struct RendezvousFile {
    path: PathBuf,
    /// Latest content of the file. It is empty until the file is written.
    written: String,
}

impl RendezvousFile {
    pub fn new(folder: &Path, me: PeerId) -> RendezvousFile {
        RendezvousFile {
            path: folder.join(me.to_string()).with_extension(EXTENSION),
            written: String::new(),
        }
    }

    /// Updates the file with this node's addresses, which other local nodes read. Does nothing if
    /// the file is up to date. The write is atomic, so that no reader sees a part of the file.
    /// Returns an address of another node with the same identity, if that node has written the file
    /// since this node did.
    pub fn write(&mut self, addresses: &[Multiaddr]) -> io::Result<Option<Multiaddr>> {
        let here = Multiaddr::from(std::net::Ipv4Addr::LOCALHOST);
        let mut addresses = reach::worth_dialling(addresses, &here);
        // All readers are on this machine, so loopback addresses suffice if there are any.
        if addresses.iter().any(is_loopback) {
            addresses.retain(is_loopback);
        }
        let text: String =
            addresses.iter().take(limits::HINTS_PER_PEER).map(|addr| format!("{addr}\n")).collect();
        let found = read(&self.path, limits::RENDEZVOUS_BYTES).unwrap_or_default();
        if found == text {
            self.written = text;
            return Ok(None);
        }
        let is_foreign = !self.written.is_empty() && !found.is_empty() && found != self.written;
        let folder = self.path.parent().unwrap_or(Path::new("."));
        private_files::folder(folder)?;
        let mut draft = tempfile::Builder::new().suffix(".tmp").tempfile_in(folder)?;
        draft.write_all(text.as_bytes())?;
        essaim_os::file::persist(draft, &self.path)?;
        self.written = text;
        Ok(if is_foreign { parse(&found).into_iter().next() } else { None })
    }
}

impl Drop for RendezvousFile {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
        // The folders of this machine's earlier starts are of no use if they are empty.
        let _ = self.path.ancestors().skip(1).take(2).try_for_each(fs::remove_dir);
    }
}

const EXTENSION: &str = "addrs";

fn is_loopback(address: &Multiaddr) -> bool {
    addr::ip(address).is_some_and(|ip| ip.is_loopback())
}

/// Returns the content of a file with addresses. Reads at most `most` bytes.
pub(super) fn read(path: &Path, most: u64) -> io::Result<String> {
    let mut text = String::new();
    fs::File::open(path)?.take(most).read_to_string(&mut text)?;
    Ok(text)
}

fn parse(text: &str) -> Vec<Multiaddr> {
    text.lines().filter_map(|line| line.parse().ok()).take(limits::HINTS_PER_PEER).collect()
}

/// Returns the nodes that have published their addresses in `folder`, each with its file.
pub fn published(folder: &Path) -> impl Iterator<Item = (PathBuf, PeerId)> {
    let paths = fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path());
    let named = paths.filter_map(|path| {
        let peer = PeerId::from_str(path.file_name()?.to_str()?.strip_suffix(".addrs")?).ok()?;
        Some((path, peer))
    });
    named.take(limits::RENDEZVOUS_FILES)
}

/// Returns up to `count` of the other nodes that have published their addresses in `folder`, chosen
/// at random.
fn others(folder: &Path, me: PeerId, count: usize) -> Vec<(PathBuf, PeerId, Vec<Multiaddr>)> {
    let chosen = sample(published(folder).filter(|(_, peer)| *peer != me).collect(), count);
    let others = chosen.into_iter().filter_map(|(path, peer)| {
        let addresses = parse(&read(&path, limits::RENDEZVOUS_BYTES).ok()?);
        Some((path, peer, addresses))
    });
    others.collect()
}

/// True if files in `folder` were added or removed a moment ago, or if that is unknown.
fn has_changed(folder: &Path) -> bool {
    let changed = fs::metadata(folder).and_then(|about| about.modified());
    let age = changed.ok().and_then(|changed| changed.elapsed().ok());
    age.is_none_or(|age| age < 3 * DISCOVERY.rendezvous)
}

/// Keeps the file with this node's addresses up to date. Dials other local nodes while this node
/// has few `members`. The file of a node that cannot be dialled is deleted; a live owner writes it
/// again. Reports an address of another local node with the same identity to `namesake`.
pub async fn keep(
    mut own: RendezvousFile,
    me: PeerId,
    client: Client,
    addresses: watch::Receiver<Vec<Multiaddr>>,
    members: watch::Receiver<usize>,
    namesake: watch::Sender<Option<Multiaddr>>,
) {
    let Some(folder) = own.path.parent().map(Path::to_owned) else { return };
    let mut ticks = interval(DISCOVERY.rendezvous);
    let mut before = 0;
    loop {
        ticks.tick().await;
        let now = addresses.borrow().clone();
        match own.write(&now) {
            Ok(None) => {}
            Ok(foreign) => {
                namesake.send_replace(foreign);
            }
            Err(error) => {
                let path = own.path.display();
                tracing::warn!(%error, %path, "other nodes on this machine cannot find this one");
            }
        }
        let connected = *members.borrow();
        let has_lost = connected < std::mem::replace(&mut before, connected);
        let wanted = limits::MEMBERS_LOW.saturating_sub(connected);
        // The files of nodes that were dialled already are not read again and again.
        if wanted == 0 || !has_lost && !has_changed(&folder) {
            continue;
        }
        let folder = folder.clone();
        let found = spawn_blocking(move || others(&folder, me, wanted)).await.unwrap_or_default();
        let dials = found.into_iter().map(|(path, peer, addresses)| {
            let client = client.clone();
            async move {
                let dialled = client.ask(|reply| Command::Dial(Some(peer), addresses, reply)).await;
                let Some(Dialled::Failed(reason)) = dialled else { return false };
                tracing::debug!(%peer, reason, "the file of a vanished node");
                fs::remove_file(path).is_ok()
            }
        });
        if futures::future::join_all(dials).await.contains(&true) {
            // Others may be there instead.
            ticks.reset_immediately();
        }
    }
}

/// Peer named by the user that this node cannot reach.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreached {
    /// Address of the peer, as the user has named it.
    pub peer: PeerAddr,
    /// Reason why the peer cannot be reached, such as the operating system's error.
    pub reason: String,
}

/// Dials the peers named by the user. Dials them once at the start, and again with exponential
/// backoff whenever this node has no peer. Keeps the list of those that cannot be reached.
pub async fn seek(
    peers: Vec<PeerAddr>,
    swarm: SwarmName,
    client: Client,
    mut members: watch::Receiver<usize>,
    unreached: watch::Sender<Vec<Unreached>>,
) {
    let Interval { shortest: first, longest } = DISCOVERY.redial;
    let mut wait = first;
    loop {
        let began = Instant::now();
        let reached = peers.iter().map(|peer| reach(peer, &swarm, &client, &unreached));
        futures::future::join_all(reached).await;
        if tokio::time::timeout(wait, members.wait_for(|members| *members > 0))
            .await
            .is_ok_and(|seen| seen.is_ok())
        {
            wait = first;
            if members.wait_for(|members| *members == 0).await.is_err() {
                return;
            }
        }
        sleep(wait.saturating_sub(began.elapsed())).await;
        wait = (wait * 2).min(longest);
    }
}

/// Tries to connect to a peer named by the user, and records the result. A peer that does not
/// answer for a while is recorded as unreached before the attempt ends.
async fn reach(
    peer: &PeerAddr,
    swarm: &SwarmName,
    client: &Client,
    unreached: &watch::Sender<Vec<Unreached>>,
) {
    let mut dialling = pin!(dial(peer, swarm, client));
    let done = match tokio::time::timeout(DISCOVERY.answer, &mut dialling).await {
        Ok(done) => done,
        Err(_) => {
            record(unreached, peer, Some("there is no answer".to_owned()));
            dialling.await
        }
    };
    record(unreached, peer, done.err());
}

/// Adds a peer to the list of unreached peers, or removes it if there is no reason.
fn record(unreached: &watch::Sender<Vec<Unreached>>, peer: &PeerAddr, reason: Option<String>) {
    unreached.send_if_modified(|all| {
        let before = all.clone();
        match (reason, all.iter().position(|other| other.peer == *peer)) {
            (Some(reason), Some(at)) => all[at].reason = reason,
            (Some(reason), None) => {
                tracing::info!(%peer, reason, "a peer named by the user is out of reach");
                all.push(Unreached { peer: peer.clone(), reason });
            }
            (None, _) => all.retain(|other| other.peer != *peer),
        }
        *all != before
    });
}

/// Connects to a peer named by the user. Returns the reason if this fails.
async fn dial(peer: &PeerAddr, swarm: &SwarmName, client: &Client) -> Result<(), String> {
    let (addresses, id) = peer.resolve().await.map_err(|error| error.to_string())?;
    let mut reason = String::new();
    for address in addresses {
        let met = match client.ask(|reply| Command::Dial(id, vec![address], reply)).await {
            Some(Dialled::Failed(why)) => {
                reason = why;
                continue;
            }
            Some(Dialled::Connected(peer)) => {
                // The peers prove their membership to each other right after the connection.
                sleep(DISCOVERY.newcomer).await;
                Some(peer)
            }
            Some(Dialled::Needless) | None => id,
        };
        let Some(met) = met else { return Ok(()) };
        return match client.ask(|reply| Command::IsStranger(met, reply)).await {
            Some(true) => Err(format!("it is not in the swarm {swarm}")),
            _ => Ok(()),
        };
    }
    Err(reason)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use std::collections::HashSet;

    use super::*;

    #[test]
    fn a_node_reads_the_files_of_few_other_nodes_and_not_always_of_the_same() {
        let folder = tempfile::tempdir().unwrap();
        let address: Multiaddr = "/ip4/127.0.0.1/tcp/1".parse().unwrap();
        let peers: Vec<PeerId> = std::iter::repeat_with(PeerId::random).take(99).collect();
        for peer in &peers {
            let file = folder.path().join(peer.to_string()).with_extension(EXTENSION);
            fs::write(file, format!("{address}\n")).unwrap();
        }
        let mut seen = HashSet::new();
        for _ in 0..9 {
            let found = others(folder.path(), peers[0], 8);
            assert_eq!(found.len(), 8);
            assert!(
                found.iter().all(|(_, peer, at)| *peer != peers[0] && at[..] == [address.clone()])
            );
            seen.extend(found.into_iter().map(|(_, peer, _)| peer));
        }
        assert!(seen.len() > 8);
    }
}
