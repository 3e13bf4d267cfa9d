//! Parsers for the values of command-line options.

use std::fmt::Display;
use std::num::NonZeroU64;
use std::ops::{Range, RangeInclusive};
use std::time::Duration;

use clap::builder::{OsStringValueParser, TypedValueParser};
use essaim_jobs::manifest::{Arg, Name};
use essaim_jobs::{AuthorId, Diagnostic, ExitStatuses, Halt, HaltError, OutFile, bounds, split};
use libp2p::Multiaddr;
use regex::bytes::Regex;

use crate::format::{exact_duration, size};
use crate::options::DataOption;
use essaim::machine::LEAST_MEMORY;
use essaim::net::pairing::{Code, CodeError};
use essaim::net::{AddrError, MachineName, PeerAddr, SwarmName, parse_listen};
use essaim::node::{HourRange, HoursError};
use essaim::store::{ProgramName, ProgramsError};

/// Shortest limit on a time, such as the CPU time of a chunk.
const MILLISECOND: Duration = Duration::from_millis(1);
/// Memory of the smallest WebAssembly program: one page, in bytes.
const PAGE_BYTES: u64 = 64 << 10;

/// Parses a whole number from 1 on.
pub fn positive(text: &str) -> Result<NonZeroU64, String> {
    text.parse().map_err(|_| "write a whole number from 1 on".to_owned())
}

/// Parses a time such as `90s` or `5m`, and checks that it is within `bounds`.
fn time(text: &str, bounds: RangeInclusive<Duration>) -> Result<Duration, String> {
    let time = humantime::parse_duration(text).map_err(|error| error.to_string())?;
    if bounds.contains(&time) {
        return Ok(time);
    }
    let [least, most] = [bounds.start(), bounds.end()].map(|end| exact_duration(*end));
    Err(format!("the time must be between {least} and {most}"))
}

/// Parses the limit on the CPU time of a chunk.
pub fn chunk_time(text: &str) -> Result<Duration, String> {
    time(text, MILLISECOND..=Duration::from_millis(bounds::CHUNK_MILLIS))
}

/// Parses the limit on the real time of a whole job.
pub fn wall_time(text: &str) -> Result<Duration, String> {
    time(text, MILLISECOND..=Duration::from_hours(30 * 24))
}

/// Parses the maximum time of a search for peers.
pub fn search_time(text: &str) -> Result<Duration, String> {
    time(text, MILLISECOND..=Duration::from_hours(1))
}

/// Parses the simulated delay of messages between two machines.
pub fn latency(text: &str) -> Result<Duration, String> {
    time(text, Duration::ZERO..=Duration::from_secs(10))
}

/// Parses a number of bytes, and checks that it is within `bounds`.
fn limited_bytes(text: &str, bounds: RangeInclusive<u64>) -> Result<u64, String> {
    let bytes = bytes(text)?;
    if bounds.contains(&bytes) {
        return Ok(bytes);
    }
    let [least, most] = [bounds.start(), bounds.end()].map(|end| size(*end));
    Err(format!("the size must be between {least} and {most}"))
}

/// Parses the limit on the memory of a chunk.
pub fn chunk_memory(text: &str) -> Result<u64, String> {
    limited_bytes(text, PAGE_BYTES..=bounds::CHUNK_MEMORY_BYTES)
}

/// Parses the limit on the length of a chunk's output.
pub fn chunk_output(text: &str) -> Result<u64, String> {
    limited_bytes(text, 1..=bounds::BLOB_BYTES)
}

/// Parses a number of bytes, such as `65536` or `64KiB`.
pub fn bytes(text: &str) -> Result<u64, String> {
    let size: bytesize::ByteSize = text
        .parse()
        .map_err(|_| "a size is a number of bytes, such as 65536, 64KiB or 1M".to_owned())?;
    Ok(size.as_u64())
}

/// Parses the amount of memory lent by a node.
pub fn memory(text: &str) -> Result<u64, String> {
    let size = bytes(text)?;
    let hint = "lend at least 16MiB; to lend nothing for a while, run `essaim pause`";
    if size < LEAST_MEMORY {
        Err(hinted(&"too little memory to run any program", hint))
    } else {
        Ok(size)
    }
}

/// Parses the length of an input record.
pub fn record(text: &str) -> Result<NonZeroU64, String> {
    let bytes = limited_bytes(text, 1..=bounds::BLOB_BYTES)?;
    Ok(NonZeroU64::new(bytes).unwrap_or(NonZeroU64::MIN))
}

/// Bytes that mark the end of each input record.
#[derive(Clone, Debug)]
pub struct Delimiter(pub Vec<u8>);

/// Parses the delimiter of input records.
pub fn delimiter(text: &str) -> Result<Delimiter, String> {
    split::unescape(text).map(Delimiter).map_err(|error| hinted(&error, error.hint()))
}

/// Parses the regular expression that separates two columns.
pub fn column_separator(text: &str) -> Result<Regex, String> {
    let hint = "write the text between two columns, such as , or \\t; special characters such as | \
                and . follow a backslash";
    match Regex::new(text) {
        // Such an expression would separate any two characters.
        Ok(regex) if regex.is_match(b"") => Err(hinted(&"it also matches an empty text", hint)),
        Ok(regex) => Ok(regex),
        Err(_) => Err(hinted(&"it is not a valid regular expression", hint)),
    }
}

/// Parses a name for a program.
pub fn program_name(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Err("write a name".to_owned());
    }
    let name = Name::try_from(text.to_owned()).map_err(|error| error.to_string())?;
    Ok(name.as_str().to_owned())
}

/// Parses the name of an installed program.
pub fn installed_name(text: &str) -> Result<ProgramName, String> {
    text.parse().map_err(|error: ProgramsError| hinted(&error, error.hint()))
}

/// Parses a range of integers.
pub fn range(text: &str) -> Result<Range<u64>, String> {
    split::parse_range(text).map_err(|error| hinted(&error, error.hint()))
}

/// Parses a chunk size.
pub fn block(text: &str) -> Result<NonZeroU64, String> {
    NonZeroU64::new(bytes(text)?).ok_or_else(|| "a chunk cannot be empty".to_owned())
}

/// Addresses given with one `--listen` option. `IP:PORT` stands for two addresses: TCP and QUIC.
#[derive(Clone, Debug)]
pub struct Listen(pub Vec<Multiaddr>);

/// Parses an address to listen on.
pub fn listen(text: &str) -> Result<Listen, String> {
    parse_listen(text).map(Listen).map_err(|error| hinted(&error, error.hint()))
}

/// Parses the address of a peer.
pub fn peer(text: &str) -> Result<PeerAddr, String> {
    text.parse().map_err(|error: AddrError| hinted(&error, error.hint()))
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

/// Parses the name of this machine.
pub fn machine_name(text: &str) -> Result<MachineName, String> {
    text.parse().map_err(|error: AddrError| hinted(&error, error.hint()))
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

/// Parses the value of `--out-file`, which is `PATH` or `FILE=PATH`.
pub fn out_file(text: &str) -> Result<OutFile, String> {
    let (destination, path) = destination(text)?;
    if [Some(path), destination].into_iter().flatten().any(|path| path.ends_with('/')) {
        let hint = "--collect keeps all files in a folder";
        return Err(hinted(&"a name of a file does not end with a slash", hint));
    }
    kept(destination, path.to_owned())
}

/// Parses the value of `--collect`, which is `PATH` or `DIR=PATH`.
pub fn out_folder(text: &str) -> Result<OutFile, String> {
    let (destination, path) = destination(text)?;
    kept(destination, format!("{}/", path.trim_end_matches('/')))
}

/// Splits the value of `--out-file` or `--collect` into the path on this machine, if there is one,
/// and the path for the program. The former can contain the character `=`.
fn destination(text: &str) -> Result<(Option<&str>, &str), String> {
    match text.rsplit_once('=') {
        None if !text.is_empty() => Ok((None, text)),
        Some((destination, path)) if !destination.is_empty() && !path.is_empty() => {
            Ok((Some(destination), path))
        }
        _ => Err("write the path for the program last, as in small/{/}=/out.png".to_owned()),
    }
}

/// Returns an output file with the path `path` for the program.
fn kept(destination: Option<&str>, path: String) -> Result<OutFile, String> {
    let arg = |text: String| Arg::try_from(text).map_err(|error| error.to_string());
    let destination = destination.map(|text| arg(text.to_owned())).transpose()?;
    Ok(OutFile { path: arg(path)?, destination })
}

/// Parses the name of a new swarm.
pub fn new_swarm(text: &str) -> Result<SwarmName, String> {
    text.parse().map_err(|error: AddrError| hinted(&error, error.hint()))
}

/// Parses a code for pairing two machines.
pub fn pairing_code(text: &str) -> Result<Code, String> {
    text.parse().map_err(|error: CodeError| hinted(&error, error.hint()))
}

/// Parses the hours during which a node lends its cores.
pub fn hours(text: &str) -> Result<HourRange, String> {
    text.parse().map_err(|error: HoursError| hinted(&error, error.hint()))
}

/// Parses the public key of an author.
pub fn author(text: &str) -> Result<AuthorId, String> {
    let hint = "`essaim run -v` prints the key of the job's author";
    AuthorId::parse(text).ok_or_else(|| hinted(&"a key has 64 hexadecimal digits", hint))
}

/// Parses the upload limit, in bytes per second.
pub fn upload(text: &str) -> Result<u64, String> {
    match bytes(text)? {
        0 => Err(hinted(
            &"without uploads, no peer can work on your jobs",
            "set a rate such as 100KiB, or leave out --upload",
        )),
        size => Ok(size),
    }
}

/// Parses the value of `--halt`, the rule for stopping a job when chunks fail.
pub fn halt(text: &str) -> Result<Halt, String> {
    text.parse().map_err(|error: HaltError| hinted(&error, error.hint()))
}

/// Parses the exit statuses that count as success, such as `0,1`.
pub fn statuses(text: &str) -> Result<ExitStatuses, String> {
    let statuses = text.split(',').map(|status| status.trim().parse::<u8>());
    let statuses: Result<ExitStatuses, _> = statuses.collect();
    statuses.map_err(|_| "write numbers from 0 to 255, separated by commas, such as 0,1".to_owned())
}

/// Parses the maximum time that peers keep a job while its author is offline.
pub fn keep(text: &str) -> Result<Duration, String> {
    time(text, Duration::from_secs(1)..=Duration::from_secs(bounds::KEEP_SECONDS.into()))
}

/// Formats an error together with its hint.
fn hinted(error: &dyn Display, hint: impl Display) -> String {
    Diagnostic::new(error, hint).to_string()
}

/// Parses an environment variable in the form `NAME=VALUE`.
pub fn variable(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some(("ESSAIM_CHUNK" | "ESSAIM_ROLE", _)) => {
            Err("essaim itself sets this variable for each chunk".to_owned())
        }
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("write it as NAME=VALUE".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_path_for_the_program_follows_the_last_equals_sign() {
        let file = out_file("day=7/{#}.csv=/out.csv").unwrap();
        assert_eq!(file.path.as_str(), "/out.csv");
        assert_eq!(file.destination.as_ref().map(Arg::as_str), Some("day=7/{#}.csv"));
    }
}
