//! Task that serves the user's link at a node in this process, and answers requests about it.

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use essaim_base::private_files;
use essaim_jobs::{Diagnostic, Keypair, Signed};
use essaim_net::{self as net, AddrPart, Internet, MachineName, Multiaddr};
use essaim_node::{Gate, GateConfig, Givers, Node, Reception, TabPort};
use essaim_service::{Service, blocking, control};
use essaim_store::PeopleFiles;
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{MissedTickBehavior, timeout};

use super::link::{Invitation, Link, Terms, Wish};
use super::record::Record;
use super::showcase::Showcase;
use super::volunteer::gate_address;
use super::{consent, notices, server};
use crate::console::Console;
use crate::fail::{Fail, cannot};
use crate::node_reports::report_refused;
use crate::web::connections;

/// Interval between two looks at the end of a link, and at its volunteers. The clock of timers stops while a
/// machine sleeps.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// Interval between two looks for a job to show. The outputs of a job may be deleted as soon as it ends.
const SEEK_EVERY: Duration = Duration::from_millis(50);
/// Ports for links. They are short to type, and no system gives them to programs that want any port.
const PORTS: Range<u16> = 7_100..8_000;
/// Number of attempts to get a port.
const TRIES: u32 = 10;

/// Task of an HTTP server, with the sender whose end closes it.
type Server = (watch::Sender<()>, JoinHandle<()>);

/// Link that is being served.
struct Open {
    record: Record,
    /// Right to the saved link. Without it, another node serves that, and this one ends with its node.
    lock: Option<File>,
    reception: Arc<Reception>,
    gate: Option<Gate>,
    server: Server,
    /// Address at which the server listens.
    socket: SocketAddr,
    /// Record of the volunteers as it is on the disk.
    saved: Givers,
    showcase: Showcase,
    is_trusted: bool,
}

struct Inviter {
    console: Console,
    node: Node,
    port: TabPort,
    net: net::Handle,
    /// Key of the user, or `None` if the node takes no jobs of its user.
    author: Option<Keypair>,
    files: PeopleFiles,
    gate: GateConfig,
    /// True if the user has asked for BitTorrent's DHT, with `--internet`.
    is_dht_wanted: bool,
    open: Option<Open>,
    /// Server that tells the holders of a revoked link so.
    revoked: Option<Server>,
    /// Place of this node's latest link. A new link thus keeps its TLS.
    place: Terms,
}

/// Begins to answer requests about the link at a node in this process, until the node ends. `is_dht_wanted` is true
/// if the node has the option `--internet`.
pub fn start(console: Console, service: &Service, mut gate: GateConfig, is_dht_wanted: bool) {
    let Some(node) = service.node() else { return };
    let port = node.tabs().clone();
    let net = node.net().clone();
    let home = node.home();
    let peers_dir = Some(home.peers_dir());
    gate.internet = gate.internet.map(|internet| Internet { peers_dir, ..internet });
    let author = match home.keypair("author") {
        Ok(author) if node.engagement().borrow().plea.is_none() => Some(author),
        _ => None,
    };
    let files = PeopleFiles::of(home.dir());
    let mut inviter = Inviter {
        console,
        node: node.clone(),
        port,
        net,
        author,
        files,
        gate,
        is_dht_wanted,
        open: None,
        revoked: None,
        place: Terms::default(),
    };
    let mut requests = service.invitation_requests();
    tokio::spawn(async move {
        let mut looks = tokio::time::interval(LOOK_EVERY);
        looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let is_seeking = inviter.open.as_ref().is_some_and(|open| open.showcase.is_free());
            tokio::select! {
                request = requests.recv() => {
                    let Some((request, mut client)) = request else { return };
                    let answer = inviter.reply(request).await;
                    // The client may have gone.
                    let _ = timeout(LOOK_EVERY, control::answer(&mut client, &answer)).await;
                }
                _ = looks.tick(), if inviter.open.is_some() => drop(inviter.save().await),
                () = next_job(inviter.port.clone()), if is_seeking => inviter.seek().await,
            }
            if inviter.open.as_ref().is_some_and(|open| !open.record.is_valid()) {
                // The saved link has ended in any case.
                let _ = inviter.close(true).await;
                let message =
                    "essaim: the link for volunteers has ended; `essaim invite` makes a new one";
                console.report(message, "link-ended", json!({}));
            }
        }
    });
}

/// Waits until it is time to look for a job to show.
async fn next_job(port: TabPort) {
    port.wait_for_job().await;
    tokio::time::sleep(SEEK_EVERY).await;
}

impl Inviter {
    /// Answers a [`Wish`], or a [`consent::REQUEST`].
    async fn reply(&mut self, request: Value) -> Result<Value, Fail> {
        let unknown = |error: serde_json::Error| Fail::of(&error, "please report it");
        if let Some(terms) = request.get(consent::REQUEST) {
            let terms = serde_json::from_value(terms.clone()).map_err(unknown)?;
            return Ok(json!(self.needs_consent(&terms)));
        }
        let wish = serde_json::from_value(request).map_err(unknown)?;
        self.answer(wish).await.map(|invitation| json!(invitation))
    }

    /// True if only the user's consent keeps a link with `terms` off BitTorrent's DHT.
    fn needs_consent(&self, terms: &Terms) -> bool {
        let Some(author) = self.author.as_ref().map(Keypair::public) else { return false };
        let saved = || {
            let _lock = self.files.lock().ok()??;
            Record::read(&self.files)
                .ok()?
                .filter(|record| record.is_valid() && record.author == author)
        };
        let record = self.open.as_ref().map(|open| open.record.clone()).or_else(saved);
        let mut record = record.unwrap_or_else(|| Record::new(author, None));
        record.apply(&self.place);
        record.apply(terms);
        let chosen = record.at.and_then(|(ip, _)| ip).filter(|ip| !ip.is_unspecified());
        record.address.set_ip(chosen.unwrap_or_else(|| self.own_ip()));
        !self.is_for_dht(&record) && self.is_for_dht(&Record { is_agreed: true, ..record })
    }

    /// True if the gate of a link announces itself on BitTorrent's DHT.
    fn is_for_dht(&self, record: &Record) -> bool {
        self.gate_of(record).1.internet.is_some()
    }

    async fn answer(&mut self, wish: Wish) -> Result<Invitation, Fail> {
        match wish {
            Wish::Open(terms) => self.serve(terms).await?,
            Wish::Revoke if self.open.is_none() => _ = Record::change(&self.files, Record::end)?,
            Wish::Revoke => self.revoke().await?,
            Wish::Rest => self.rest().await?,
            Wish::Hide(number, is_hidden) if let Some(Open { record, .. }) = &mut self.open => {
                record.hidden.remove(&number);
                record.hidden.extend(is_hidden.then_some(number));
                self.publish()?;
            }
            Wish::Show | Wish::Hide(..) => {}
        }
        let link = self.open.as_ref().map(|Open { record, is_trusted, gate, .. }| Link {
            is_trusted: *is_trusted,
            is_on_dht: gate.is_some() && self.is_for_dht(record),
            ..record.link()
        });
        let givers = self.save().await.unwrap_or_default();
        let volunteers = self.open.iter().flat_map(|open| open.record.shown(&givers)).collect();
        let jobs = givers.jobs().iter().map(|opened| opened.job.to_string()).collect();
        let has_work = |givers: &Givers| givers.ranked().iter().any(|giver| giver.chunks > 0);
        let has_thanks = match &self.open {
            Some(open) if open.lock.is_some() => has_work(&open.saved),
            _ => blocking(|| self.saved_givers()).is_some_and(|givers| has_work(&givers)),
        };
        Ok(Invitation { link, tabs: self.port.status().tabs, volunteers, jobs, has_thanks })
    }

    /// Reads the volunteers of the saved link. Blocks.
    fn saved_givers(&self) -> Option<Givers> {
        Record::read(&self.files).ok()??.givers(&self.files).ok()
    }

    /// Ends the link. Its port says so to those who return, until the link's time is over or a new link needs the port.
    async fn revoke(&mut self) -> Result<(), Fail> {
        let ending = self.open.as_ref().map(|open| (open.socket, open.record.card.left()));
        let saved = self.close(true).await;
        if let Some((address, left)) = ending
            && let Ok(socket) = TcpListener::bind(address).await
        {
            let (closing, closed) = watch::channel(());
            let serve = timeout(left, connections::serve(socket, server::of_ended_link(), closed));
            self.revoked = Some((closing, tokio::spawn(async move { _ = serve.await })));
        }
        saved
    }

    /// Saves the record of the volunteers if it has changed, and returns it. Renews their view of the job, too.
    async fn save(&mut self) -> Option<Givers> {
        let open = self.open.as_mut()?;
        let givers = self.port.givers().await?;
        if open.lock.is_some() && givers != open.saved {
            match blocking(|| givers.write(&self.files)) {
                Ok(()) => open.saved = givers.clone(),
                Err(error) => tracing::warn!(%error, "the work of volunteers was not recorded"),
            }
        }
        open.showcase.update(&self.node, &givers).await;
        Some(givers)
    }

    /// Begins to show a job to the volunteers, if one is open to them.
    async fn seek(&mut self) {
        if let Some(open) = &mut self.open
            && let Some(givers) = self.port.givers().await
        {
            open.showcase.update(&self.node, &givers).await;
        }
    }

    /// Saves the link after a change, and shows its new card to the volunteers.
    fn publish(&self) -> Result<(), Fail> {
        let Some((open, author)) = self.open.as_ref().zip(self.author.as_ref()) else {
            return Ok(());
        };
        open.reception.card.send_replace(Signed::sign(open.record.card.clone(), author));
        if open.lock.is_some() { open.record.write(&self.files) } else { Ok(()) }
    }

    async fn serve(&mut self, mut terms: Terms) -> Result<(), Fail> {
        if let Some((closing, server)) = self.revoked.take() {
            drop(closing);
            let _ = server.await;
        }
        if let Some(open) = &self.open
            && open.record.clone().apply(&terms)
        {
            terms.is_trusted |= open.is_trusted;
            self.close(false).await?;
        }
        let mut open = match self.open.take() {
            Some(open) => open,
            None => self.listen(&terms).await?,
        };
        open.record.apply(&terms);
        if terms.is_trusted {
            open.is_trusted = true;
            self.port.trust().await;
        }
        let Record { at, proxy: url, is_local, .. } = open.record.clone();
        self.open = Some(open);
        self.place = Terms { at, url, is_local, ..Terms::default() };
        self.publish()
    }

    /// Stops serving the link, after the volunteers have seen the end of their job.
    async fn rest(&mut self) -> Result<(), Fail> {
        self.save().await;
        if let Some(open) = &self.open {
            open.showcase.window.linger().await;
        }
        self.close(false).await
    }

    /// Stops serving the link, which ends if it `is_over`.
    async fn close(&mut self, is_over: bool) -> Result<(), Fail> {
        let ending = self.open.as_mut().filter(|open| is_over || open.lock.is_none());
        let saved = ending.map(|open| open.record.end()).map_or(Ok(()), |()| self.publish());
        self.port.set_link(None).await;
        self.save().await;
        if let Some(Open { gate, server: (closing, server), lock: _lock, .. }) = self.open.take() {
            drop(closing);
            let _ =
                tokio::join!(server, futures::future::OptionFuture::from(gate.map(Gate::close)));
        }
        saved
    }

    /// Starts the server and the gate of the saved link, or of a new one.
    async fn listen(&self, terms: &Terms) -> Result<Open, Fail> {
        let busy = || {
            Fail::new(
                "this machine works for the author of another link",
                "start `essaim serve --invite`",
            )
        };
        let author = self.author.as_ref().ok_or_else(busy)?;
        let lock = self.files.lock().ok().flatten();
        let before = if lock.is_some() { Record::read(&self.files)? } else { None };
        let valid =
            before.clone().filter(|record| record.is_valid() && record.author == author.public());
        if valid.is_none()
            && let Some(ended) = &before
        {
            self.keep_thanks(ended)?;
        }
        let mut record = valid.clone().unwrap_or_else(|| Record::new(author.public(), before));
        for terms in [&self.place, terms] {
            record.apply(terms);
        }
        if record.card.name.is_empty() {
            let name = self.net.names().of(&self.net.node()).or_else(MachineName::of_host);
            record.card.name = name.map(|name| name.to_string()).unwrap_or_default();
        }
        let socket = self.bind(&mut record, terms.at.is_some()).await?;
        if lock.is_none() {
            let message = "another running essaim of yours has the lasting link, so this command gets a link that ends with it";
            self.console.warn(
                &Diagnostic::new(
                    message,
                    "`essaim serve --invite` serves one link for all commands",
                ),
                "other-link",
            );
        } else if valid.is_some_and(|valid| valid.url() != record.url()) {
            let hint = "browsers must open it again; `essaim join` finds it with the earlier one";
            self.console.warn(&Diagnostic::new("your link has a new address", hint), "link-moved");
        }
        let console = self.console;
        let link = record.number();
        let saved = record.givers(&self.files)?;
        let reception = Arc::new(Reception {
            port: self.port.clone(),
            link,
            card: watch::Sender::new(Signed::sign(record.card.clone(), author)),
            report: Box::new(move |tab| notices::report_tab(console, tab)),
        });
        self.port.continue_link(link, saved.clone()).await;
        let (closing, closed) = watch::channel(());
        let showcase = Showcase::new(link, lock.is_some().then(|| self.files.clone()), &saved);
        let window = Arc::clone(&showcase.window);
        let router =
            server::router(console, Arc::clone(&reception), window, &record, closed.clone());
        let address = socket.local_addr().unwrap_or(record.address);
        let server = (closing, tokio::spawn(connections::serve(socket, router, closed)));
        let gate = self.open_gate(&reception, &record).await;
        Ok(Open {
            record,
            lock,
            reception,
            gate,
            server,
            socket: address,
            saved,
            showcase,
            is_trusted: false,
        })
    }

    /// Saves the page of thanks of a link whose counts a new one replaces.
    fn keep_thanks(&self, ended: &Record) -> Result<(), Fail> {
        let Some(page) = ended.thanks(&self.files)? else { return Ok(()) };
        let file = self.files.folder().join(format!("thanks-{}.html", ended.card.gate.short()));
        private_files::write(&file, page.as_bytes())
            .map_err(|error| cannot("write", &file, error, "make room there"))?;
        let file = file.to_string_lossy();
        let message = format!(
            "essaim: a new link begins new counts; the thanks for the last one are in {file}"
        );
        self.console.report(message, "thanked", json!({ "file": file }));
        Ok(())
    }

    /// Returns the address by which other machines most likely reach this one.
    fn own_ip(&self) -> IpAddr {
        self.net.shared_ip().unwrap_or(Ipv4Addr::LOCALHOST.into())
    }

    /// Opens the port of a link, and notes its address. Unless the place `is_given`, another one will do.
    async fn bind(&self, record: &mut Record, is_given: bool) -> Result<TcpListener, Fail> {
        let own = if record.proxy.is_some() { Ipv4Addr::LOCALHOST.into() } else { self.own_ip() };
        let (ip, port) = record.at.unwrap_or_default();
        let first = [port, record.address.port()].into_iter().find(|port| *port > 0);
        let mut wanted =
            SocketAddr::new(ip.unwrap_or(own), first.unwrap_or_else(|| rand::random_range(PORTS)));
        let mut left = if port > 0 && (is_given || record.proxy.is_some()) { 0 } else { TRIES };
        let socket = loop {
            match TcpListener::bind(wanted).await {
                Ok(socket) => break socket,
                Err(_) if left > 0 => {
                    wanted = (wanted.ip(), rand::random_range(PORTS)).into();
                    left -= 1;
                }
                Err(error) => {
                    let hint =
                        "name a free port, or another address of this machine, with --invite-at";
                    return Err(Fail::new(
                        format!("cannot wait for volunteers on {wanted}: {error}"),
                        hint,
                    ));
                }
            }
        };
        record.address =
            (if wanted.ip().is_unspecified() { own } else { wanted.ip() }, wanted.port()).into();
        Ok(socket)
    }

    /// Returns the IP address at which the gate of a link listens, and its ways to find volunteers.
    fn gate_of(&self, record: &Record) -> (IpAddr, GateConfig) {
        let ip = if record.proxy.is_some() { self.own_ip() } else { record.address.ip() };
        if ip.is_loopback() || record.is_local {
            return (ip, GateConfig { mdns: false, internet: None, ..self.gate });
        }
        let is_chosen = record.at.is_some_and(|(chosen, _)| chosen == Some(ip));
        let internet =
            self.gate.internet.clone().filter(|_| record.is_agreed || self.is_dht_wanted);
        (
            if is_chosen || ip.is_ipv6() { ip } else { Ipv4Addr::UNSPECIFIED.into() },
            GateConfig { internet, ..self.gate },
        )
    }

    /// Opens the gate for nodes, at the link's port number in UDP. An earlier gate may have that for a moment.
    async fn open_gate(&self, reception: &Arc<Reception>, record: &Record) -> Option<Gate> {
        let (ip, config) = self.gate_of(record);
        let listen = vec![
            gate_address((ip, record.address.port()).into()),
            Multiaddr::from(ip).with(AddrPart::Tcp(0)),
        ];
        for left in (0..3 * TRIES).rev() {
            match Gate::open(Arc::clone(reception), record.seed, listen.clone(), config.clone())
                .await
            {
                Ok(gate) => {
                    report_refused(self.console, gate.refused());
                    return Some(gate);
                }
                Err(_) if left > 0 => tokio::time::sleep(LOOK_EVERY / TRIES).await,
                Err(error) => {
                    let message = format!("only browsers can use the link: {error}");
                    self.console.warn(
                        &Diagnostic::new(message, "name another port with --invite-at"),
                        "no-gate",
                    );
                }
            }
        }
        None
    }
}
