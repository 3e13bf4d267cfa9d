//! Requests about the link of a node, and their answer.

use std::fmt::Write;
use std::net::IpAddr;
use std::time::Duration;

use essaim_node::TabReport;
use qrcode::render::unicode::Dense1x2;
use qrcode::{Color, EcLevel, QrCode};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Place at which a node waits for browsers: a port, and perhaps an address.
pub type Place = (Option<IpAddr>, u16);

/// Conditions of a link. Those that are `None` have their defaults.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    pub at: Option<Place>,
    /// Address of a proxy, without a slash at the end.
    pub url: Option<String>,
    pub lifetime: Option<Duration>,
}

/// Request about the link of a node. The answer is an [`Invitation`].
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Wish {
    /// Changes nothing.
    Show,
    /// Makes a link, unless the node has one.
    Open(Terms),
    /// Ends the link, and sends all browsers away.
    Revoke,
}

/// Link with which browsers lend their cores to the node, and these browsers.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Invitation {
    /// The valid link, if there is one.
    pub link: Option<Link>,
    /// Browsers that are connected, or were since the latest link was made.
    pub tabs: Vec<TabReport>,
}

/// Link for browsers. Whoever has it can read the programs and inputs of the user's jobs.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub struct Link {
    /// Address of the volunteers' page. It contains a secret.
    pub url: String,
    /// Time until the link ends, in seconds.
    pub seconds_left: u64,
    /// True if only this machine can open the link.
    pub is_local: bool,
    /// Number of squares in each row of the link's QR code.
    qr_size: usize,
    /// Dark squares of the QR code, as the data of an SVG path.
    qr_path: String,
}

impl Link {
    pub(super) fn new(url: String, seconds_left: u64, is_local: bool) -> Link {
        let (qr_size, squares) =
            qr(&url).map(|it| (it.width(), it.to_colors())).unwrap_or_default();
        let mut qr_path = String::new();
        for (at, _) in squares.iter().enumerate().filter(|(_, it)| **it == Color::Dark) {
            let _ = write!(qr_path, "M{} {}h1v1h-1z", at % qr_size, at / qr_size);
        }
        Link { url, seconds_left, is_local, qr_size, qr_path }
    }

    /// Draws the QR code for a terminal with light letters. Cameras also read the inverse.
    pub(super) fn qr_text(&self) -> String {
        let draw = |code: QrCode| {
            code.render().dark_color(Dense1x2::Light).light_color(Dense1x2::Dark).build()
        };
        qr(&self.url).map(draw).unwrap_or_default()
    }
}

/// Returns the QR code of an address, unless that is too long. A screen has no scratches, so the
/// code has the fewest squares possible.
fn qr(url: &str) -> Option<QrCode> {
    QrCode::with_error_correction_level(url, EcLevel::L).ok()
}
