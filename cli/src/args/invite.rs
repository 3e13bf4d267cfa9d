//! Options for the link with which browsers lend their cores.

use std::net::SocketAddr;
use std::time::Duration;

use clap::Args;

use super::values::lifetime;
use crate::invite::{Place, Terms};

const AT: &str = "Wait for browsers at ADDR, which is PORT or IP:PORT [default: a free port]";
const URL: &str =
    "Begin the link with URL, at which a proxy passes requests on, for example with TLS";
const MORE_URL: &str = "Begin the link with URL, at which a proxy passes requests on, for example \
    with TLS\n\nThis needs --invite-at, whose IP address is then 127.0.0.1 by default. The proxy must pass \
    WebSockets on, and set the header X-Forwarded-For.";
const FOR: &str = "End the link after TIME [default: 8h]";

/// Options that invite browsers to work for a node.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Browsers")]
pub struct InviteArgs {
    /// Print a link and a QR code with which any browser lends its cores to your jobs
    ///
    /// Whoever has the link can read the programs and the inputs of your jobs. This machine checks
    /// a sample of the browsers' results, on one core even with --cpus 0. `essaim invite --revoke`
    /// ends the link. The options below imply this one.
    #[arg(long)]
    pub invite: bool,
    #[arg(long, value_name = "TIME", value_parser = lifetime, help = FOR, hide_short_help = true)]
    pub invite_for: Option<Duration>,
    #[arg(long, value_name = "ADDR", value_parser = place, help = AT, hide_short_help = true)]
    pub invite_at: Option<Place>,
    #[arg(long, value_name = "URL", value_parser = url, help = URL, long_help = MORE_URL)]
    #[arg(requires = "invite_at", hide_short_help = true)]
    pub invite_url: Option<String>,
}

impl InviteArgs {
    /// Returns the conditions of the link, if one is wanted.
    pub fn terms(&self) -> Option<Terms> {
        let terms =
            Terms { at: self.invite_at, url: self.invite_url.clone(), lifetime: self.invite_for };
        (self.invite || terms != Terms::default()).then_some(terms)
    }
}

/// Invite browsers to work for a running node, or revoke its link.
///
/// The command prints the link of the node, and a QR code. It makes the link if the node has none.
/// Whoever has the link can lend cores to your jobs, and read their programs and inputs.
#[derive(Debug, Args)]
pub struct Invite {
    /// End the link at once, and send all browsers away
    #[arg(long, conflicts_with_all = ["invite_for", "invite_at", "invite_url"])]
    revoke: bool,
    #[arg(long, alias = "for", value_name = "TIME", value_parser = lifetime, help = FOR)]
    invite_for: Option<Duration>,
    #[arg(long, alias = "at", value_name = "ADDR", value_parser = place, help = AT)]
    invite_at: Option<Place>,
    #[arg(long, alias = "url", value_name = "URL", value_parser = url, help = URL, long_help = MORE_URL)]
    #[arg(requires = "invite_at")]
    invite_url: Option<String>,
}

impl Invite {
    /// Returns the conditions of the link, unless it is to be revoked.
    pub fn terms(&self) -> Option<Terms> {
        let (at, url, lifetime) = (self.invite_at, self.invite_url.clone(), self.invite_for);
        (!self.revoke).then_some(Terms { at, url, lifetime })
    }
}

fn place(text: &str) -> Result<Place, String> {
    let whole = text.parse().map(|address: SocketAddr| (Some(address.ip()), address.port()));
    let hint = "write a port, such as 8000, or an IP address with a port, such as 192.168.1.5:8000";
    whole.or_else(|_| text.parse().map(|port| (None, port))).map_err(|_| hint.to_owned())
}

fn url(text: &str) -> Result<String, String> {
    let text = text.trim_end_matches('/');
    let rest = text.strip_prefix("https://").or(text.strip_prefix("http://"));
    let fits = |c: char| c.is_ascii_alphanumeric() || "-._~:/[]%".contains(c);
    let is_url =
        rest.is_some_and(|it| it.len() <= 200 && !it.starts_with('/') && it.chars().all(fits));
    let hint = "write it as in a browser, without ? and #, such as https://example.org/essaim";
    is_url.then(|| text.to_owned()).ok_or_else(|| hint.to_owned())
}
