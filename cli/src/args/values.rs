//! Parsers for the values of command-line options. Those of a job's options are in the library.

use std::fmt::Display;
use std::str::FromStr;
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use essaim_base::machine::LEAST_MEMORY;
use essaim_jobs::Diagnostic;
use essaim_net::{Multiaddr, PeerAddr, SwarmName, parse_listen};
use essaim_run::DataOption;
use essaim_service::remote::Login;

use crate::fail::{Fail, Hinted};

pub use essaim_run::values::*;

/// Parses the maximum time of a search for peers.
pub fn search_time(text: &str) -> Result<Duration, Fail> {
    time(text, MILLISECOND..=Duration::from_hours(1))
}

/// Parses the simulated delay of messages between two machines.
pub fn latency(text: &str) -> Result<Duration, Fail> {
    time(text, Duration::ZERO..=Duration::from_secs(10))
}

/// Parses the time after which a worker ends.
pub fn lifetime(text: &str) -> Result<Duration, Fail> {
    time(text, Duration::from_secs(1)..=Duration::from_hours(8_766))
}

/// Hosts given with one option.
pub type Logins = Vec<Login>;

/// Parses the amount of memory lent by a node.
pub fn memory(text: &str) -> Result<u64, String> {
    let size = bytes(text).map_err(|error| error.to_string())?;
    let hint = "lend at least 16MiB; to lend nothing for a while, run `essaim pause`";
    if size < LEAST_MEMORY {
        Err(hinted(&"too little memory to run any program", hint))
    } else {
        Ok(size)
    }
}

/// Addresses given with one `--listen` option. `IP:PORT` stands for two addresses: TCP and QUIC.
pub type Listen = Vec<Multiaddr>;

/// Parses an address to listen on.
pub fn listen(text: &str) -> Result<Listen, String> {
    parse_listen(text).map_err(|error| hinted(&error, error.hint()))
}

/// Parses the address of a node of BitTorrent's DHT, which is `HOST:PORT`.
pub fn dht_node(text: &str) -> Result<String, String> {
    match text.parse() {
        Ok(PeerAddr::Host(..)) => Ok(text.to_owned()),
        _ => Err("write HOST:PORT, such as 192.0.2.7:6881".to_owned()),
    }
}

/// Parses the address of the HTTP server: an IP address with a port, or a port on loopback.
pub fn http_address(text: &str) -> Result<std::net::SocketAddr, String> {
    let port = text.strip_prefix("localhost:").unwrap_or(text).parse::<u16>();
    let address = port.map(|port| (std::net::Ipv4Addr::LOCALHOST, port).into());
    address.or_else(|_| text.parse()).map_err(|_| {
        "write a port, such as 8000, or an IP address with a port, such as 127.0.0.1:8000"
            .to_owned()
    })
}

/// Parses a name under which browsers know the HTTP server.
pub fn http_host(text: &str) -> Result<String, String> {
    let is_host =
        !text.is_empty() && text.chars().all(|c| c.is_ascii_alphanumeric() || "-._:[]".contains(c));
    let hint = "write it as in the browser, but without http://, such as localhost:8000";
    is_host.then(|| text.to_owned()).ok_or_else(|| hint.to_owned())
}

/// Returns the parser for the name of a public swarm, or for the key or the key file of a private
/// swarm. The path of the file need not be UTF-8.
pub fn swarm() -> impl TypedValueParser<Value = SwarmName> {
    OsStringValueParser::new()
        .try_map(|value| SwarmName::open(value).map_err(|error| hinted(&error, error.hint())))
}

/// Returns the parser for the value of `--data`. The path of the file need not be UTF-8.
pub fn data() -> impl TypedValueParser<Value = DataOption> {
    OsStringValueParser::new().try_map(DataOption::parse)
}

/// Parses a value whose type explains what is wrong with a text.
pub fn parsed<T: FromStr<Err: Hinted>>(text: &str) -> Result<T, String> {
    text.parse().map_err(|error: T::Err| hinted(&error, error.advice()))
}

/// Parses the upload limit, in bytes per second.
pub fn upload(text: &str) -> Result<u64, String> {
    match bytes(text).map_err(|error| error.to_string())? {
        0 => Err(hinted(
            &"without uploads, no other machine can work on your jobs",
            "set a rate such as 100KiB, or leave out --upload",
        )),
        size => Ok(size),
    }
}

/// Formats an error together with its hint.
fn hinted(error: &dyn Display, hint: impl Display) -> String {
    Diagnostic::new(error, hint).to_string()
}
