//! Link as a volunteer gives it to `essaim join`: whole, short, or in a file.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use essaim_base::saved::text::read_short;
use essaim_net::pairing::Code;
use essaim_net::{AddrPart, Multiaddr, SwarmName};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use crate::fail::{Fail, cannot};

/// Maximum length of a file with a link, and of the answer to a short address, in bytes.
const BYTES: u64 = 4_096;
/// Time in which the machine behind a short address has to answer.
const ANSWER: Duration = Duration::from_secs(5);

/// Link of another person.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Held {
    pub secret: u128,
    /// Address in the link, unless that has a host name.
    pub address: Option<SocketAddr>,
}

/// Returns the address of the gate of a link whose server is at `at`.
pub fn gate_address(at: SocketAddr) -> Multiaddr {
    Multiaddr::from(at.ip()).with(AddrPart::Udp(at.port())).with(AddrPart::QuicV1)
}

impl Held {
    /// Reads a link. No error repeats it, because it is a secret.
    ///
    /// # Errors
    /// Returns an error if the word is no link, or if a short one gets no answer.
    pub async fn read(word: &str) -> Result<Held, Fail> {
        let path = Path::new(word);
        let hint = "copy the whole link, which ends with 32 digits and letters";
        let text = if path.is_file() {
            read_short(path, BYTES).map_err(|error| cannot("read", path, error, hint))?
        } else {
            word.to_owned()
        };
        let wrong = |message: &str, hint: &str| Err(Fail::new(message, hint).wrong_use());
        let (address, last) = parts(&text);
        match (secret_in(last), address) {
            (Some(secret), _) => Ok(Held { secret, address }),
            (_, Some(at))
                if (8..=9).contains(&last.len())
                    && last.bytes().all(|byte| byte == b'-' || byte.is_ascii_digit()) =>
            {
                Ok(Held { secret: ask(at, last).await?, address })
            }
            _ if text.parse::<Code>().is_ok() => wrong(
                "this is a code for pairing, and no link",
                &format!("run `essaim pair {}`, and then `essaim join`", text.trim()),
            ),
            _ if SwarmName::is_secret(&text) => {
                wrong("this is the key of a swarm, and no link", "write --swarm before it")
            }
            _ => wrong(
                "this is no link of essaim",
                &format!("{hint}; a swarm goes behind --swarm, and an address behind --peer"),
            ),
        }
    }

    /// True if something answers at the link's address.
    pub async fn is_near(&self) -> bool {
        let Some(address) = self.address else { return false };
        tokio::time::timeout(ANSWER, TcpStream::connect(address)).await.is_ok_and(|end| end.is_ok())
    }

    /// Returns a text from which [`Held::read`] gets the same link.
    pub fn text(&self) -> String {
        format!(
            "{}/{:032x}\n",
            self.address.map(|address| address.to_string()).unwrap_or_default(),
            self.secret
        )
    }
}

/// Returns the address of a link and the last part of its path. Mail and chats put signs around a link, or behind it.
fn parts(link: &str) -> (Option<SocketAddr>, &str) {
    let link = link
        .trim()
        .split(['?', '#'])
        .next()
        .unwrap_or_default()
        .trim_matches(['"', '\'', '<', '>', '.', ',', '/']);
    let link = link.split_once("://").map_or(link, |(_, rest)| rest);
    (
        link.split('/').next().and_then(|host| host.parse().ok()),
        link.rsplit('/').next().unwrap_or_default(),
    )
}

fn secret_in(word: &str) -> Option<u128> {
    if word.len() != 32 {
        return None;
    }
    u128::from_str_radix(word, 16).ok()
}

/// Asks the server of a link for the secret behind its short address.
async fn ask(at: SocketAddr, code: &str) -> Result<u128, Fail> {
    let mut answer = String::new();
    let exchange = async {
        let mut server = TcpStream::connect(at).await?;
        server.write_all(format!("GET /{code} HTTP/1.0\r\n\r\n").as_bytes()).await?;
        server.take(BYTES).read_to_string(&mut answer).await
    };
    let has_answered =
        tokio::time::timeout(ANSWER, exchange).await.is_ok_and(|result| result.is_ok());
    let message = format!(
        "{at} {}",
        if has_answered { "has no link with these digits" } else { "does not answer" }
    );
    let hint = "a short link works only in its author's network, while a command with --invite runs; ask for the long one";
    let secret =
        answer.lines().find_map(|line| secret_in(parts(line.strip_prefix("location:")?).1));
    secret.ok_or_else(|| Fail::new(message, hint))
}
