//! Mock of a home router that forwards ports on request (UPnP Internet Gateway Device). It keeps a
//! list of the ports, and forwards no packets. Its threads end with the test's process.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

/// Public address that the router claims. It belongs to the simulated internet of `tests/lab`.
pub const OUTER_IP: Ipv4Addr = Ipv4Addr::new(11, 0, 0, 2);
/// Beginning of the names of devices and services.
const UPNP: &str = "urn:schemas-upnp-org";

/// Way in which a router differs from the most common ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Quirk {
    /// The router does not differ.
    None,
    /// The only service has this name.
    Service(&'static str),
    /// The service for IP is disconnected and reports this address. The one for PPP is connected.
    IpDown(Ipv4Addr),
    /// Bodies are sent in small chunks.
    Chunked,
    /// Connections stay open after an answer.
    KeepsOpen,
    /// `URLBase` names the port for requests.
    BasePort,
    /// The control URL names the port for requests.
    ControlPort,
    /// The control URL comes before the name of its service.
    Reversed,
    /// Values have attributes.
    Attributes,
    /// The description has an unescaped `&`, and a zero byte at its end.
    Sloppy,
    /// Searches are lost during the first half second.
    LosesSearch,
    /// Another device answers each search first, and then no request.
    SilentNeighbour,
    /// Ports are forwarded for an unlimited time only (error 725).
    OnlyForEver,
    /// Each port with the number of the client's port is taken (error 718).
    SamePortTaken,
    /// A renewal conflicts with the mapping that it renews (error 718).
    NoRenewal,
    /// Requests that close a port are never answered.
    NeverCloses,
    /// The description has no end.
    Endless,
    /// The answer to a search names this host.
    LocationAt(SocketAddr),
    /// `URLBase` names this host.
    BaseAt(SocketAddr),
    /// The control URL names this host.
    ControlAt(SocketAddr),
    /// Each request is redirected to this host.
    RedirectsTo(SocketAddr),
}

impl Quirk {
    /// Quirks of the routers that can forward and close ports.
    pub const ALL: [Quirk; 18] = [
        Quirk::None,
        Quirk::Service("WANIPConnection:2"),
        Quirk::Service("WANPPPConnection:1"),
        Quirk::Service("WANPPPConnection:2"),
        Quirk::IpDown(Ipv4Addr::UNSPECIFIED),
        Quirk::IpDown(Ipv4Addr::new(11, 0, 0, 3)),
        Quirk::Chunked,
        Quirk::KeepsOpen,
        Quirk::BasePort,
        Quirk::ControlPort,
        Quirk::Reversed,
        Quirk::Attributes,
        Quirk::Sloppy,
        Quirk::LosesSearch,
        Quirk::SilentNeighbour,
        Quirk::OnlyForEver,
        Quirk::SamePortTaken,
        Quirk::NoRenewal,
    ];
}

/// Port that a router forwards.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mapped {
    /// `TCP` or `UDP`.
    pub protocol: String,
    /// Port of the router.
    pub outer: u16,
    /// Address to which the port is forwarded.
    pub to: SocketAddr,
}

/// Running router.
#[derive(Clone, Debug)]
pub struct MockRouter(Arc<State>);

#[derive(Debug)]
struct State {
    quirk: Quirk,
    searches: UdpSocket,
    /// Sockets for the description, for requests with some quirks, and of the silent neighbour.
    servers: [TcpListener; 3],
    mapped: Mutex<BTreeMap<(String, u16), SocketAddr>>,
    requests: AtomicUsize,
}

impl MockRouter {
    /// Starts a router that receives searches at a free port on loopback.
    #[must_use]
    pub fn on_loopback(quirk: Quirk) -> MockRouter {
        let here = Ipv4Addr::LOCALHOST;
        MockRouter::start(quirk, here, UdpSocket::bind((here, 0)).unwrap())
    }

    /// Starts a router with the address `ip`, which receives searches on the socket `searches`.
    ///
    /// # Panics
    /// Panics if this machine does not have the address.
    #[must_use]
    pub fn start(quirk: Quirk, ip: Ipv4Addr, searches: UdpSocket) -> MockRouter {
        let servers = [(); 3].map(|()| TcpListener::bind((ip, 0)).unwrap());
        let (mapped, requests) = Default::default();
        let state = Arc::new(State { quirk, searches, servers, mapped, requests });
        for server in 0..2 {
            let state = Arc::clone(&state);
            thread::spawn(move || {
                for stream in state.servers[server].incoming().flatten() {
                    let state = Arc::clone(&state);
                    thread::spawn(move || state.serve(server, &stream));
                }
            });
        }
        let router = MockRouter(Arc::clone(&state));
        thread::spawn(move || state.answer_searches());
        router
    }

    /// Returns the address at which the router receives searches.
    #[must_use]
    pub fn searches(&self) -> SocketAddr {
        self.0.searches.local_addr().unwrap()
    }

    /// Returns the forwarded ports, first those of TCP.
    #[must_use]
    pub fn mapped(&self) -> Vec<Mapped> {
        let mapped = self.0.mapped.lock().unwrap().clone().into_iter();
        mapped.map(|((protocol, outer), to)| Mapped { protocol, outer, to }).collect()
    }

    /// Forwards a port, as for another client.
    pub fn set(&self, Mapped { protocol, outer, to }: Mapped) {
        self.0.mapped.lock().unwrap().insert((protocol, outer), to);
    }

    /// Returns the number of HTTP requests that the router has received.
    #[must_use]
    pub fn requests(&self) -> usize {
        self.0.requests.load(Ordering::Relaxed)
    }
}

impl State {
    fn address(&self, server: usize) -> SocketAddr {
        self.servers[server].local_addr().unwrap()
    }

    /// Returns the URL of a host that a quirk names. The node finds this router at the same port,
    /// so the router sees that the node has read the URL.
    fn elsewhere(&self, other: SocketAddr) -> [String; 2] {
        [other.port(), self.address(0).port()].map(|port| format!("http://{}:{port}", other.ip()))
    }

    fn answer_searches(&self) -> io::Result<()> {
        let own = |server| format!("http://{}", self.address(server));
        let hosts = match self.quirk {
            Quirk::SilentNeighbour => vec![own(2), own(0)],
            Quirk::LocationAt(other) => self.elsewhere(other).into(),
            _ => vec![own(0)],
        };
        let first = OnceLock::new();
        loop {
            let (_, client) = self.searches.recv_from(&mut [0; 1_500])?;
            let is_early = first.get_or_init(Instant::now).elapsed() < Duration::from_millis(500);
            if self.quirk == Quirk::LosesSearch && is_early {
                continue;
            }
            for host in &hosts {
                let device = format!("{UPNP}:device:InternetGatewayDevice:1");
                let answer = format!(
                    "HTTP/1.1 200 OK\r\nLocation: {host}/root.xml\r\nST: {device}\r\n\
                     USN: uuid:7::{device}\r\n\r\n"
                );
                self.searches.send_to(answer.as_bytes(), client)?;
            }
        }
    }

    /// Answers one HTTP request to the socket number `server`.
    fn serve(&self, server: usize, mut stream: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(stream);
        let lines = reader.by_ref().lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let field = |name: &str| {
            let mut fields = head.iter().filter_map(|line| line.split_once(':'));
            fields
                .find(|field| field.0.eq_ignore_ascii_case(name))
                .map_or("", |field| field.1.trim())
        };
        let mut body = String::new();
        reader.take(field("Content-Length").parse().unwrap_or(0)).read_to_string(&mut body)?;
        self.requests.fetch_add(1, Ordering::Relaxed);
        let path = head.first().and_then(|line| line.split(' ').nth(1)).unwrap_or_default();
        let action = field("SOAPAction").trim_matches('"').split_once('#');
        let control = usize::from(matches!(self.quirk, Quirk::BasePort | Quirk::ControlPort));
        let (status, text) = match (self.quirk, action) {
            (Quirk::RedirectsTo(other), _) => {
                (format!("307 Elsewhere\r\nLocation: http://{other}/"), String::new())
            }
            (Quirk::Endless, _) => {
                stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
                loop {
                    stream.write_all("<a>".repeat(1_000).as_bytes())?;
                }
            }
            (Quirk::NeverCloses, Some((_, "DeletePortMapping"))) => {
                return stream.read(&mut [0]).map(drop);
            }
            (_, None) if path == "/root.xml" => ("200 OK".to_owned(), self.description()),
            (_, Some((service, action))) if server == control && self.has(service, path) => {
                envelope(service, action, self.act(path, action, &body))
            }
            _ => ("404 Not Found".to_owned(), String::new()),
        };
        let mut answer = format!("HTTP/1.1 {status}\r\nContent-Type: text/xml\r\n");
        if self.quirk == Quirk::Chunked {
            answer += "Transfer-Encoding: chunked\r\n\r\n";
            for chunk in text.as_bytes().chunks(13).chain([&[][..]]) {
                answer += &format!("{:x}\r\n{}\r\n", chunk.len(), String::from_utf8_lossy(chunk));
            }
        } else {
            answer += &format!("Content-Length: {}\r\n\r\n{text}", text.len());
        }
        stream.write_all(answer.as_bytes())?;
        if self.quirk == Quirk::KeepsOpen {
            io::copy(&mut stream, &mut io::sink())?;
        }
        Ok(())
    }

    /// Returns the names and the paths of the services.
    fn services(&self) -> Vec<(String, &'static str)> {
        let connections = match self.quirk {
            Quirk::Service(name) => vec![(name, "/up")],
            Quirk::IpDown(_) => vec![("WANIPConnection:1", "/down"), ("WANPPPConnection:1", "/up")],
            _ => vec![("WANIPConnection:1", "/up")],
        };
        let all = [("WANCommonInterfaceConfig:1", "/common")].into_iter().chain(connections);
        all.map(|(name, path)| (format!("{UPNP}:service:{name}"), path)).collect()
    }

    fn has(&self, service: &str, path: &str) -> bool {
        path != "/common" && self.services().contains(&(service.to_owned(), path))
    }

    fn description(&self) -> String {
        let base = |host| format!("<URLBase>http://{host}/</URLBase>");
        let (extra, host) = match self.quirk {
            Quirk::BasePort => (base(self.address(1)), String::new()),
            Quirk::BaseAt(other) => (base(other), String::new()),
            Quirk::ControlPort => (String::new(), format!("http://{}", self.address(1))),
            Quirk::ControlAt(other) => (String::new(), format!("http://{other}")),
            Quirk::Sloppy => ("<friendlyName>Bed & Breakfast</friendlyName>".into(), String::new()),
            _ => Default::default(),
        };
        let services = self.services().into_iter().map(|(name, path)| {
            let mut parts = [
                format!("<serviceType>{name}</serviceType>"),
                format!("<controlURL>{host}{path}</controlURL>"),
            ];
            if self.quirk == Quirk::Reversed {
                parts.reverse();
            }
            format!("<service>{}</service>", parts.concat())
        });
        format!(
            "<?xml version=\"1.0\"?>\n<root xmlns=\"{UPNP}:device-1-0\">{extra}\
             <device><serviceList>{}</serviceList></device></root>{}",
            services.collect::<String>(),
            if self.quirk == Quirk::Sloppy { "\0" } else { "" }
        )
    }

    /// Carries out a request to the service at `path`. Returns the values of the answer as XML, or
    /// the number of an error.
    fn act(&self, path: &str, action: &str, request: &str) -> Result<String, u16> {
        let argument = |name: &str| {
            let rest = request.split_once(&format!("<New{name}>")).map_or("", |(_, rest)| rest);
            rest.split('<').next().unwrap_or_default()
        };
        let attributes = if self.quirk == Quirk::Attributes { " type=\"string\"" } else { "" };
        let value = |name: &str, value: &dyn ToString| {
            format!("<New{name}{attributes}>{}</New{name}>", value.to_string())
        };
        let (status, ip) = match self.quirk {
            Quirk::IpDown(ip) if path == "/down" => ("Disconnected", ip),
            _ => ("Connected", OUTER_IP),
        };
        let port = (argument("Protocol").to_owned(), argument("ExternalPort").parse().unwrap_or(0));
        let mut mapped = self.mapped.lock().unwrap();
        match action {
            "GetStatusInfo" => Ok(value("ConnectionStatus", &status)),
            "GetExternalIPAddress" => Ok(value("ExternalIPAddress", &ip)),
            _ if path == "/down" => Err(501),
            "GetSpecificPortMappingEntry" => {
                let to = mapped.get(&port).ok_or(714_u16)?;
                Ok(value("InternalPort", &to.port()) + &value("InternalClient", &to.ip()))
            }
            "DeletePortMapping" => mapped.remove(&port).map(|_| String::new()).ok_or(714),
            "AddPortMapping" => {
                let to = format!("{}:{}", argument("InternalClient"), argument("InternalPort"));
                let to: SocketAddr = to.parse().map_err(|_| 402_u16)?;
                match (self.quirk, mapped.get(&port)) {
                    (Quirk::OnlyForEver, _) if argument("LeaseDuration") != "0" => Err(725),
                    (Quirk::SamePortTaken, _) if port.1 == to.port() => Err(718),
                    (quirk, Some(old)) if *old != to || quirk == Quirk::NoRenewal => Err(718),
                    _ => {
                        mapped.insert(port, to);
                        Ok(String::new())
                    }
                }
            }
            _ => Err(401),
        }
    }
}

/// Returns the status and the body of the answer to a request.
fn envelope(service: &str, action: &str, outcome: Result<String, u16>) -> (String, String) {
    let (status, body) = match outcome {
        Ok(values) => {
            let name = format!("m:{action}Response");
            ("200 OK", format!("<{name} xmlns:m=\"{service}\">{values}</{name}>"))
        }
        Err(code) => {
            let error = format!("<UPnPError><errorCode>{code}</errorCode></UPnPError>");
            ("500 Refused", format!("<e:Fault><detail>{error}</detail></e:Fault>"))
        }
    };
    let soap = "http://schemas.xmlsoap.org/soap/envelope/";
    (
        status.to_owned(),
        format!("<e:Envelope xmlns:e=\"{soap}\"><e:Body>{body}</e:Body></e:Envelope>"),
    )
}
