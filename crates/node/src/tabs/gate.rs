//! Gate of a link: a second network of the author's node, in a swarm whose key follows from the link. The nodes of
//! volunteers find it as they find any peer, and then work as tabs. It knows nothing of the node's own swarm, and
//! serves only the files of the jobs that tabs work on.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use essaim_jobs::NodeId;
use essaim_net::{
    self as net, Event, Events, Internet, Multiaddr, NetError, RefusedPeer, Verdict, swarm_of_link,
};
use futures::{sink, stream};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};

use super::card::{AT_WORK, Word};
use super::messages::{Device, TabHello};
use super::reception::Reception;

/// Ways in which a gate finds and serves volunteers, as in [`net::Config`].
#[derive(Clone, Debug)]
pub struct GateConfig {
    pub mdns: bool,
    pub internet: Option<Internet>,
    pub upload: Option<u64>,
}

/// Running gate. It ends when it is dropped.
#[derive(Debug)]
pub struct Gate {
    open: oneshot::Sender<()>,
    task: JoinHandle<()>,
    refused: watch::Receiver<Vec<RefusedPeer>>,
}

impl Gate {
    /// Starts the gate with the secret key `seed`.
    ///
    /// # Errors
    /// Returns an error if it cannot listen.
    pub async fn open(
        reception: Arc<Reception>,
        seed: [u8; 32],
        listen: Vec<Multiaddr>,
        GateConfig { mdns, internet, upload }: GateConfig,
    ) -> Result<Gate, NetError> {
        let whole = reception.port.clone();
        let pieces = reception.port.clone();
        let (net, events) = start(net::Config {
            seed,
            name: None,
            swarm: swarm_of_link(&reception.secret().to_be_bytes()),
            is_offline: false,
            listen,
            peers: Vec::new(),
            mdns,
            internet,
            local_dir: None,
            shared_files: None,
            serve: Arc::new(move |id| whole.store_of(id)?.find(&id)),
            serve_pieces: Arc::new(move |name| pieces.store_of(name.id)?.pieces(name)),
            upload,
            validate: Arc::new(|_, _| Verdict::Ignore),
        })
        .await?;
        // Behind a home router, each further volunteer gets in only if the gate dials it, too.
        net.seek_member(true);
        net.subscribe(AT_WORK).await;
        let (open, closed) = oneshot::channel();
        let refused = net.refused();
        Ok(Gate { open, task: tokio::spawn(run(reception, net, events, closed)), refused })
    }

    /// Returns the latest nodes of volunteers that have another protocol number.
    #[must_use]
    pub fn refused(&self) -> watch::Receiver<Vec<RefusedPeer>> {
        self.refused.clone()
    }

    /// Sends the last messages, and has the router close its ports.
    pub async fn close(self) {
        drop(self.open);
        // The task fails only if the runtime ends.
        let _ = self.task.await;
    }
}

/// Without the box, each crate that opens a gate would compile the network layer once more.
#[inline(never)]
fn start(
    config: net::Config,
) -> futures::future::BoxFuture<'static, Result<(net::Handle, Events), NetError>> {
    Box::pin(net::start(config))
}

async fn run(
    reception: Arc<Reception>,
    net: net::Handle,
    mut events: Events,
    mut closed: oneshot::Receiver<()>,
) {
    let mut addresses = HashMap::<NodeId, IpAddr>::new();
    let mut tasks = JoinSet::new();
    let mut visits = HashMap::<NodeId, (u64, mpsc::Sender<Bytes>)>::new();
    let mut cards = reception.card.subscribe();
    // A volunteer without an answer knocks again.
    let show = |peer: &NodeId| {
        _ = net.post(*peer, Word::Card(reception.card.borrow().clone().into()).into());
    };
    loop {
        let event = tokio::select! {
            biased;
            Ok(()) = cards.changed() => {
                addresses.keys().for_each(show);
                continue;
            }
            _ = &mut closed => break,
            Some(_) = tasks.join_next() => continue,
            event = events.recv() => event,
        };
        match event {
            Some(Event::Address(peer, ip)) => _ = addresses.insert(peer, ip),
            Some(Event::Down(peer)) => _ = (addresses.remove(&peer), visits.remove(&peer)),
            Some(Event::Unreachable(peer)) => _ = visits.remove(&peer),
            Some(Event::Direct { from, message }) => {
                match (Word::read(&message), visits.get(&from)) {
                    (Some(Word::Knock), _) => show(&from),
                    (Some(Word::Hello { visit, name, is_named, cores }), _) => {
                        let Some(address) = addresses.get(&from) else { continue };
                        let key = from.to_string();
                        let hello = TabHello {
                            key,
                            name,
                            device: Device::Computer,
                            cores,
                            is_named,
                            is_node: true,
                        };
                        let (to, replies) = mpsc::channel(1);
                        // A flood of greetings waits for the visits that it has ended.
                        if visits.insert(from, (visit, to)).is_some()
                            && tasks.len() > 2 * visits.len()
                        {
                            tasks.join_next().await;
                        }
                        tasks.spawn(attend(
                            Arc::clone(&reception),
                            net.clone(),
                            from,
                            visit,
                            hello,
                            *address,
                            replies,
                        ));
                    }
                    (Some(Word::Tab(visit, reply)), Some((open, to))) if visit == *open => {
                        _ = to.send(reply).await;
                    }
                    (Some(Word::Farewell(..)), _) => _ = visits.remove(&from),
                    _ => {}
                }
            }
            Some(_) => {}
            None => break,
        }
    }
    drop(visits);
    tasks.join_all().await;
    net.shutdown().await;
}

/// Lets the node of a volunteer work for one visit.
async fn attend(
    reception: Arc<Reception>,
    net: net::Handle,
    peer: NodeId,
    visit: u64,
    hello: TabHello,
    address: IpAddr,
    mut replies: mpsc::Receiver<Bytes>,
) {
    let orders = sink::unfold((), |(), order| net.send(peer, Word::Tab(visit, order).into()));
    let replies = stream::poll_fn(|cx| replies.poll_recv(cx).map(|reply| reply.map(Some)));
    let farewell = reception.attend(hello, address, orders, replies).await;
    // The volunteer may be gone.
    let _ = net.post(peer, Word::Farewell(visit, farewell).into());
}
