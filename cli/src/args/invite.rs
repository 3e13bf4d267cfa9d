//! Options for the link with which volunteers lend their cores.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Arg, Args};
use essaim_node::card::{ABOUT_BYTES, NAME_BYTES};

use super::values::lifetime;
use crate::invite::{Listening, Terms};

/// Options that invite volunteers to work for a node.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Volunteers")]
pub struct InviteArgs {
    /// Print a link and a QR code for volunteers
    ///
    /// They open it in a browser, or give it to `essaim join`. Whoever has it can read the programs
    /// and inputs of the jobs with this option. It stays the same until it ends, or `essaim invite
    /// --revoke`. This machine checks a sample of the results, on one core even with --cpus 0. The
    /// options below imply this one.
    #[arg(long)]
    pub invite: bool,
    #[command(flatten)]
    link: LinkArgs,
}

/// Identifiers of the options in [`LinkArgs`], each with its short name in `essaim invite`.
const OF_LINK: [(&str, Option<&str>); 7] = [
    ("invite_name", None),
    ("invite_about", Some("about")),
    ("invite_for", Some("for")),
    ("invite_trust", Some("trust")),
    ("invite_local", Some("local")),
    ("invite_at", Some("at")),
    ("invite_url", Some("url")),
];

#[derive(Debug, Clone, Default, Args)]
struct LinkArgs {
    /// Tell them your NAME, such as "Prof. Ada" [default: that of your last link, or of this
    /// machine]
    #[arg(long, value_name = "NAME", value_parser = text::<NAME_BYTES>, hide_short_help = true)]
    invite_name: Option<String>,
    /// Tell them what they work for
    #[arg(long, value_name = "TEXT", value_parser = text::<ABOUT_BYTES>, hide_short_help = true)]
    invite_about: Option<String>,
    /// End the link after TIME from now, such as 30d [default: 8h]
    #[arg(long, value_name = "TIME", value_parser = lifetime, hide_short_help = true)]
    invite_for: Option<Duration>,
    /// Trust them, as in a class, and check few results
    ///
    /// A volunteer who lies can then spoil the output, until essaim ends.
    #[arg(long, hide_short_help = true)]
    invite_trust: bool,
    /// Keep the link off BitTorrent's public DHT, without a question
    ///
    /// It is announced there only if you agree on a terminal, or with --internet.
    #[arg(long, hide_short_help = true)]
    invite_local: bool,
    /// Wait for volunteers at [IP:]PORT [default: a free port]
    #[arg(long, value_name = "ADDR", value_parser = place, hide_short_help = true)]
    invite_at: Option<Listening>,
    /// Begin the link with the URL of a proxy, as for TLS
    ///
    /// This needs --invite-at, whose IP address is then 127.0.0.1 by default. The proxy must pass
    /// WebSockets on, and set X-Forwarded-For.
    #[arg(long, value_name = "URL", value_parser = url, requires = "invite_at", hide_short_help = true)]
    invite_url: Option<String>,
}

impl LinkArgs {
    fn terms(&self) -> Terms {
        Terms {
            at: self.invite_at,
            url: self.invite_url.clone(),
            lifetime: self.invite_for,
            name: self.invite_name.clone(),
            about: self.invite_about.clone(),
            is_local: self.invite_local,
            is_agreed: false,
            is_trusted: self.invite_trust,
        }
    }
}

impl InviteArgs {
    /// Returns the conditions of the link, if one is wanted.
    pub fn terms(&self) -> Option<Terms> {
        Some(self.link.terms()).filter(|terms| self.invite || *terms != Terms::default())
    }
}

/// Show, change or revoke your link for volunteers, or thank them.
///
/// The command prints your link, and a QR code. The running essaim begins to serve the link, and
/// makes one if there is none. Whoever has the link can work on its jobs, and read their programs
/// and inputs.
#[derive(Debug, Args)]
#[command(mut_args(shown))]
pub struct Invite {
    /// End the link at once, and send all volunteers away
    #[arg(long, conflicts_with_all = OF_LINK.map(|(id, _)| id))]
    revoke: bool,
    /// Save a page of who has given how much
    ///
    /// The page counts the work through your latest link.
    #[arg(long, value_name = "FILE", conflicts_with = "revoke", conflicts_with_all = OF_LINK.map(|(id, _)| id))]
    pub thanks: Option<PathBuf>,
    #[command(flatten)]
    link: LinkArgs,
}

impl Invite {
    /// Returns the conditions of the link, unless it is to be revoked.
    pub fn terms(&self) -> Option<Terms> {
        (!self.revoke).then(|| self.link.terms())
    }
}

/// Returns an option as `essaim invite` has it.
fn shown(option: Arg) -> Arg {
    let alias = OF_LINK.iter().find(|(id, _)| option.get_id() == id).and_then(|(_, alias)| *alias);
    option.hide_short_help(false).aliases(alias)
}

/// Parses a text for people of at most `N` bytes.
pub fn text<const N: usize>(text: &str) -> Result<String, String> {
    let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
    if (1..=N).contains(&text.len()) { Ok(text) } else { Err(format!("write from 1 to {N} bytes")) }
}

fn place(text: &str) -> Result<Listening, String> {
    let whole = text.parse().map(|address: SocketAddr| (Some(address.ip()), address.port()));
    let hint = "write a port, such as 8000, or an IP address with a port, such as 192.168.1.5:8000";
    whole.or_else(|_| text.parse().map(|port| (None, port))).map_err(|_| hint.to_owned())
}

fn url(text: &str) -> Result<String, String> {
    let text = text.trim_end_matches('/');
    let rest = text.strip_prefix("https://").or(text.strip_prefix("http://"));
    let fits = |c: char| c.is_ascii_alphanumeric() || "-._~:/[]%".contains(c);
    let is_url = rest
        .is_some_and(|rest| rest.len() <= 200 && !rest.starts_with('/') && rest.chars().all(fits));
    let hint = "write it as in a browser, without ? and #, such as https://example.org/essaim";
    is_url.then(|| text.to_owned()).ok_or_else(|| hint.to_owned())
}
