//! Task that owns the link of a node in this process, and answers requests about it.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::time::{Duration, SystemTime};

use essaim_net::{self as net, MachineName, PeerAddr, shared_address};
use essaim_node::TabPort;
use essaim_service::{Service, control};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::time::timeout;

use super::link::{Invitation, Link, Terms, Wish};
use super::server::{self, Host};
use crate::console::Console;
use crate::fail::Fail;
use crate::web::connections;

/// Time for which a link is valid by default.
const LIFETIME: Duration = Duration::from_hours(8);
/// Interval between two looks at the end of a link. The clock of timers stops while a machine sleeps.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Valid link. Its server ends when it is dropped.
struct Open {
    url: String,
    until: SystemTime,
    is_local: bool,
    _closing: watch::Sender<()>,
}

struct Inviter {
    console: Console,
    port: TabPort,
    net: net::Handle,
    open: Option<Open>,
    /// Conditions of the latest link.
    terms: Terms,
}

/// Begins to answer requests about the link of a node in this process, until the node ends.
pub fn start(console: Console, service: &Service) {
    let Some(node) = service.node() else { return };
    let (port, net) = (node.tabs().clone(), node.net().clone());
    let mut inviter = Inviter { console, port, net, open: None, terms: Terms::default() };
    let mut requests = service.invitation_requests();
    tokio::spawn(async move {
        loop {
            tokio::select! {
                request = requests.recv() => {
                    let Some((mut request, mut client)) = request else { return };
                    let answer = match serde_json::from_value(request["invite"].take()) {
                        Ok(wish) => inviter.answer(wish).await,
                        Err(error) => Err(Fail::of(&error, "use the node's version of essaim")),
                    };
                    // The client may have gone.
                    let _ = timeout(LOOK_EVERY, control::respond(&mut client, &answer)).await;
                }
                () = tokio::time::sleep(LOOK_EVERY), if inviter.open.is_some() => {}
            }
            if inviter.open.as_ref().is_some_and(|open| open.until <= SystemTime::now()) {
                inviter.close().await;
                let message =
                    "essaim: the link for browsers has ended; `essaim invite` makes a new one";
                console.report(message, "link-ended", json!({}));
            }
        }
    });
}

impl Inviter {
    async fn answer(&mut self, wish: Wish) -> Result<Invitation, Fail> {
        match (wish, &self.open) {
            (Wish::Open(terms), None) => {
                let terms = self.with_place(terms);
                (self.open, self.terms) = (Some(self.listen(&terms).await?), terms);
            }
            (Wish::Open(terms), Some(_))
                if terms != Terms::default() && self.with_place(terms.clone()) != self.terms =>
            {
                let hint = "end it first with `essaim invite --revoke`";
                return Err(Fail::new("the node has a link with other options already", hint));
            }
            (Wish::Revoke, _) => self.close().await,
            (Wish::Open(_) | Wish::Show, _) => {}
        }
        let link = self.open.as_ref().map(|open| {
            let left = open.until.duration_since(SystemTime::now()).unwrap_or_default();
            Link::new(open.url.clone(), left.as_secs_f64().round() as u64, open.is_local)
        });
        Ok(Invitation { link, tabs: self.port.status().tabs })
    }

    /// Adds the address and the proxy of the latest link to `terms` that name none. A new link thus
    /// keeps its TLS.
    fn with_place(&self, terms: Terms) -> Terms {
        match terms.at {
            Some(_) => terms,
            None => Terms { lifetime: terms.lifetime, ..self.terms.clone() },
        }
    }

    async fn close(&mut self) {
        self.open = None;
        self.port.set_link(None).await;
    }

    /// Starts the server of a new link.
    async fn listen(&self, terms: &Terms) -> Result<Open, Fail> {
        let own = match shared_address(&self.net.addresses()).filter(|_| terms.url.is_none()) {
            Some(PeerAddr::Host(ip, _)) => ip.parse().ok(),
            _ => None,
        };
        let own: IpAddr = own.unwrap_or(Ipv4Addr::LOCALHOST.into());
        let (ip, port) = terms.at.unwrap_or_default();
        let wanted = SocketAddr::new(ip.unwrap_or(own), port);
        let refused = |error| {
            let hint = "name a free port, or another address of this machine";
            Fail::new(format!("cannot wait for browsers on {wanted}: {error}"), hint)
        };
        let socket = TcpListener::bind(wanted).await.map_err(refused)?;
        let mut address = socket.local_addr().map_err(refused)?;
        if address.ip().is_unspecified() {
            address.set_ip(own);
        }
        let name = self.net.names().of(&self.net.node()).or_else(MachineName::of_host);
        let host = Host {
            console: self.console,
            port: self.port.clone(),
            link: rand::random(),
            secret: format!("{:032x}", rand::random::<u128>()),
            name: name.map(|name| name.to_string()),
            until: SystemTime::now() + terms.lifetime.unwrap_or(LIFETIME),
            is_behind_proxy: terms.url.is_some(),
        };
        let base = terms.url.clone().unwrap_or_else(|| format!("http://{address}"));
        let (url, until) = (format!("{base}/{}/", host.secret), host.until);
        let is_local = terms.url.is_none()
            && address.ip().is_loopback()
            && ip.is_none_or(|ip| !ip.is_loopback());
        self.port.set_link(Some(host.link)).await;
        let (closing, closed) = watch::channel(());
        tokio::spawn(connections::serve(socket, server::router(host, closed.clone()), closed));
        Ok(Open { url, until, is_local, _closing: closing })
    }
}
