//! Requests about the link of a node, and their answer.

use std::fmt::Write;
use std::net::IpAddr;
use std::time::Duration;

use essaim_node::{Giver, TabReport};
use qrcode::render::unicode::Dense1x2;
use qrcode::{Color, EcLevel, QrCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum time until a node's answer arrives.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// Place at which a node waits for browsers: a port, and perhaps an address.
pub type Listening = (Option<IpAddr>, u16);

/// Conditions of a link. Those that are `None` or false stay as they are, or have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Terms {
    pub at: Option<Listening>,
    /// Address of a proxy, without a slash at the end.
    pub url: Option<String>,
    pub lifetime: Option<Duration>,
    pub name: Option<String>,
    pub about: Option<String>,
    /// True if the link stays away from BitTorrent's DHT and from the router.
    pub is_local: bool,
    /// True if the user agrees that the link is announced on BitTorrent's DHT, and that the router forwards its port.
    pub is_agreed: bool,
    /// True if the node believes the holders. Unlike the other conditions, this is not saved with the link.
    pub is_trusted: bool,
}

/// Request about the link of a node. The answer is an [`Invitation`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Wish {
    /// Changes nothing.
    Show,
    /// Serves the user's link, and makes one if there is none.
    Open(Terms),
    /// Ends the link, and sends all volunteers away.
    Revoke,
    /// Stops serving the link, which stays valid.
    Rest,
    /// Hides the name of the volunteer with this number, or shows it again.
    Hide(u32, bool),
}

/// Link with which browsers lend their cores to the node, and these browsers.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Invitation {
    /// The valid link, if there is one.
    pub link: Option<Link>,
    /// Browsers that are connected, or were since the latest link was made.
    pub tabs: Vec<TabReport>,
    /// Holders of the valid link, with what they have given, also to earlier nodes. The most generous one is first.
    #[serde(default)]
    pub volunteers: Vec<Giver>,
    /// Identifiers of the latest jobs that have been open to the valid link, in the order in which they were opened.
    #[serde(default)]
    pub jobs: Vec<String>,
    /// True if there is a page of thanks: a result has been accepted through the latest link, which may have ended.
    #[serde(default)]
    pub has_thanks: bool,
}

/// Link for browsers. Whoever has it can read the programs and inputs of the user's jobs.
#[derive(Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Link {
    /// Address of the volunteers' page. It contains a secret.
    pub url: String,
    /// Time until the link ends, in seconds.
    pub seconds_left: u64,
    /// True if only this machine can open the link.
    pub is_local: bool,
    /// Short address for the local network, unless the link leads through a proxy.
    pub short_url: Option<String>,
    /// Name of the person who asks for help.
    #[serde(default)]
    pub name: String,
    /// Description of the work.
    #[serde(default)]
    pub about: String,
    /// True if the node believes the holders of the link, and checks little.
    #[serde(default)]
    pub is_trusted: bool,
    /// True if nodes in other networks find the link on BitTorrent's DHT.
    #[serde(default)]
    pub is_on_dht: bool,
    /// Number of squares in each row of the link's QR code.
    pub(super) qr_size: usize,
    /// Dark squares of the QR code, as the data of an SVG path.
    pub(super) qr_path: String,
}

impl Link {
    pub(super) fn new(url: String) -> Link {
        let (qr_size, squares) =
            qr(&url).map(|code| (code.width(), code.to_colors())).unwrap_or_default();
        let mut qr_path = String::new();
        for (at, _) in squares.iter().enumerate().filter(|(_, color)| **color == Color::Dark) {
            let _ = write!(qr_path, "M{} {}h1v1h-1z", at % qr_size, at / qr_size);
        }
        Link { url, qr_size, qr_path, ..Link::default() }
    }

    /// Draws the QR code for a terminal with light letters. Cameras also read the inverse.
    /// The code has half of the usual margin, so that it fits into 24 lines.
    pub(super) fn qr_lines(&self) -> Vec<String> {
        let draw = |code: QrCode| {
            code.render().dark_color(Dense1x2::Light).light_color(Dense1x2::Dark).build()
        };
        let text = qr(&self.url).map(draw).unwrap_or_default();
        let size = self.qr_size + 4;
        text.lines()
            .skip(1)
            .take(size.div_ceil(2))
            .map(|line| line.chars().skip(2).take(size).collect())
            .collect()
    }
}

/// Returns the QR code of an address, unless that is too long. A screen has no scratches, so the
/// code has the fewest squares possible.
fn qr(url: &str) -> Option<QrCode> {
    QrCode::with_error_correction_level(url, EcLevel::L).ok()
}
