//! Client of a home router, by the protocol UPnP Internet Gateway Device: a search by multicast,
//! and then requests by HTTP. `router_answers` decodes the answers.
//!
//! Any machine in the local network can answer in place of the router. So this node connects only
//! to the machine that answers, follows no redirection, and bounds the size and the duration of
//! each answer. The crate `igd-next` 0.17 opens any URL, and a few kilobytes of nested XML exhaust
//! its stack, which ends the process.

use std::future::pending;
use std::net::{IpAddr, SocketAddr};

use futures::future::join_all;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use http_body_util::{BodyExt, Limited};
use hyper::client::conn::http1;
use hyper::header::{CONNECTION, CONTENT_TYPE, HOST};
use hyper::{Request, StatusCode};
use hyper_util::rt::TokioIo;
use tokio::net::{TcpStream, UdpSocket};
use tokio::time::{interval, timeout};

use super::router_answers::{Service, Url, location, services, value};
use crate::limits;
use crate::naming::reach::{self, Reach};
use crate::tuning::NAT;

/// A router's service that forwards ports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Router {
    ip: IpAddr,
    service: Service,
}

/// Reason why a router has not carried out a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Refusal {
    /// The port is already forwarded (error 718).
    PortTaken,
    /// The router forwards ports only for an unlimited time (error 725).
    OnlyForEver,
    /// The router has named another error, or has not answered.
    Failed,
}

impl Router {
    /// Searches the local network of the address `own` for a router that has a public IP address,
    /// and returns both. `routers` is the address at which routers receive searches.
    pub(super) async fn find(own: IpAddr, routers: SocketAddr) -> Option<(Router, IpAddr)> {
        let socket = UdpSocket::bind((own, 0)).await.ok()?;
        let mut again = interval(NAT.router_search_again);
        let mut searches = 0;
        // A machine that answers slowly does not hide the router.
        let mut named = Vec::new();
        let mut asked = FuturesUnordered::new();
        let mut answer = [0; 1_500];
        let search = async {
            loop {
                tokio::select! {
                    _ = again.tick(), if searches < limits::ROUTER_SEARCHES => {
                        searches += 1;
                        for version in [1, 2] {
                            let _ = socket.send_to(search(routers, version).as_bytes(), routers).await;
                        }
                    }
                    received = socket.recv_from(&mut answer), if named.len() < limits::ROUTERS => {
                        let (len, from) = received.ok()?;
                        let Some(url) = location(&answer[..len]) else { continue };
                        let found = (from.ip(), url);
                        // The address of the sender may be forged.
                        let is_near = Reach::of(&from.ip().into()) == Reach::of(&own.into());
                        if is_near && !named.contains(&found) {
                            named.push(found.clone());
                            asked.push(Router::at(found.0, found.1));
                        }
                    }
                    Some(found) = asked.next() => if found.is_some() {
                        return found;
                    },
                    else => return None,
                }
            }
        };
        timeout(NAT.router_search, search).await.ok()?
    }

    /// Reads the description of the router at `ip`, and chooses one of its services. A router
    /// describes a service for each way in which it could be connected to the internet.
    async fn at(ip: IpAddr, description: Url) -> Option<(Router, IpAddr)> {
        let (_, text) = request(ip, &description, Request::builder(), String::new()).await?;
        let asked = services(&text, description.port).into_iter().map(|service| async move {
            let router = Router { ip, service };
            let outer = router.ask("GetExternalIPAddress", "", "NewExternalIPAddress").await?;
            // With a private address, the router is behind another router.
            let outer = outer.parse().ok().filter(|outer| reach::is_public(*outer))?;
            let status = router.ask("GetStatusInfo", "", "NewConnectionStatus").await;
            Some((status.as_deref() != Some("Connected"), (router, outer)))
        });
        let usable = join_all(asked).await.into_iter().flatten();
        usable.min_by_key(|(is_down, _)| *is_down).map(|(_, found)| found)
    }

    /// Has the router forward its `port` to the address `to`, for some `seconds`. Zero means an
    /// unlimited time.
    pub(super) async fn forward(
        &self,
        protocol: &str,
        port: u16,
        to: SocketAddr,
        seconds: u64,
    ) -> Result<(), Refusal> {
        let arguments = format!(
            "{}<NewInternalPort>{}</NewInternalPort><NewInternalClient>{}</NewInternalClient>\
             <NewEnabled>1</NewEnabled><NewPortMappingDescription>essaim</NewPortMappingDescription>\
             <NewLeaseDuration>{seconds}</NewLeaseDuration>",
            outer_port(protocol, port),
            to.port(),
            to.ip(),
        );
        self.call("AddPortMapping", &arguments).await.map(drop)
    }

    /// Returns the address to which the router forwards its `port`, if it tells.
    pub(super) async fn target(&self, protocol: &str, port: u16) -> Option<SocketAddr> {
        let arguments = outer_port(protocol, port);
        let answer = self.call("GetSpecificPortMappingEntry", &arguments).await.ok()?;
        let ip = value(&answer, "NewInternalClient")?.parse().ok()?;
        Some(SocketAddr::new(ip, value(&answer, "NewInternalPort")?.parse().ok()?))
    }

    /// Has the router stop forwarding its `port`.
    pub(super) async fn close(&self, protocol: &str, port: u16) {
        if let Err(refusal) = self.call("DeletePortMapping", &outer_port(protocol, port)).await {
            tracing::debug!(protocol, port, ?refusal, "the router may still forward a port");
        }
    }

    /// Sends a request, and returns the value called `name` in the answer.
    async fn ask(&self, action: &str, arguments: &str, name: &str) -> Option<String> {
        value(&self.call(action, arguments).await.ok()?, name)
    }

    /// Sends a request, and returns the answer.
    async fn call(&self, action: &str, arguments: &str) -> Result<Vec<u8>, Refusal> {
        let Service { name, control } = &self.service;
        let body = format!(
            "<?xml version=\"1.0\"?>\
             <s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\" \
             s:encodingStyle=\"http://schemas.xmlsoap.org/soap/encoding/\"><s:Body>\
             <u:{action} xmlns:u=\"{name}\">{arguments}</u:{action}></s:Body></s:Envelope>"
        );
        let head = Request::builder()
            .method("POST")
            .header(CONTENT_TYPE, "text/xml; charset=\"utf-8\"")
            .header("SOAPAction", format!("\"{name}#{action}\""));
        match request(self.ip, control, head, body).await.ok_or(Refusal::Failed)? {
            (StatusCode::OK, answer) => Ok(answer),
            (_, answer) => Err(match value(&answer, "errorCode").as_deref() {
                Some("718") => Refusal::PortTaken,
                Some("725") => Refusal::OnlyForEver,
                _ => Refusal::Failed,
            }),
        }
    }
}

/// Returns the packet that searches for routers with one version of the protocol.
fn search(routers: SocketAddr, version: u8) -> String {
    format!(
        "M-SEARCH * HTTP/1.1\r\nHOST: {routers}\r\n\
         ST: urn:schemas-upnp-org:device:InternetGatewayDevice:{version}\r\n\
         MAN: \"ssdp:discover\"\r\nMX: 2\r\n\r\n"
    )
}

/// Returns the arguments that name a port of the router.
fn outer_port(protocol: &str, port: u16) -> String {
    format!(
        "<NewRemoteHost></NewRemoteHost><NewExternalPort>{port}</NewExternalPort>\
         <NewProtocol>{protocol}</NewProtocol>"
    )
}

/// Sends an HTTP request to the machine `ip`. Returns the status of the answer, and as much of its
/// body as has arrived within the limits: some routers neither state its length nor close the
/// connection.
async fn request(
    ip: IpAddr,
    url: &Url,
    head: hyper::http::request::Builder,
    body: String,
) -> Option<(StatusCode, Vec<u8>)> {
    let address = SocketAddr::new(ip, url.port);
    let head = head.uri(url.path.clone()).header(HOST, address.to_string());
    let request = head.header(CONNECTION, "close").body(body).ok()?;
    let mut answer = None;
    let exchange = async {
        let stream = TokioIo::new(TcpStream::connect(address).await.ok()?);
        let mut client = http1::Builder::new();
        client.max_buf_size(limits::ROUTER_BYTES).title_case_headers(true);
        client.ignore_invalid_headers_in_responses(true);
        let (mut sender, connection) = client.handshake(stream).await.ok()?;
        let receive = async {
            let (head, body) = sender.send_request(request).await.ok()?.into_parts();
            let (_, bytes) = answer.insert((head.status, Vec::new()));
            let mut body = Limited::new(body, limits::ROUTER_BYTES);
            loop {
                bytes.extend(body.frame().await?.ok()?.data_ref()?);
            }
        };
        // The end of the connection also ends the answer.
        tokio::select! {
            end = receive => end,
            end = connection.then(|_| pending::<Option<()>>()) => end,
        }
    };
    let _ = timeout(NAT.router, exchange).await;
    answer
}
