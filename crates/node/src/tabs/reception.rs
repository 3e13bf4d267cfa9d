//! Reception of the holders of a link, whether they come with a browser or with a node.

use std::net::IpAddr;

use bytes::Bytes;
use essaim_jobs::{NodeId, Signed};
use futures::{Sink, Stream};
use tokio::sync::watch;

use super::card::Card;
use super::messages::{Farewell, TabHello};
use super::port::TabPort;
use super::roster::{TabReport, id_of};

/// Link that a node serves.
#[expect(missing_debug_implementations, reason = "it has the secret of the link")]
pub struct Reception {
    pub port: TabPort,
    /// Number of the link at the node.
    pub link: u64,
    pub card: watch::Sender<Signed<Card>>,
    /// Function that hears of a tab when it first arrives, and when it is banned.
    pub report: Box<dyn Fn(&TabReport) + Send + Sync>,
}

impl Reception {
    /// Returns the secret of the link.
    pub fn secret(&self) -> u128 {
        let card = self.card.borrow();
        card.body.secret(&card.signer)
    }

    /// Returns the identifier of the browser's tab that has the secret `key`.
    #[must_use]
    pub fn id_of_browser(key: &str) -> NodeId {
        id_of(key, false)
    }

    /// Lets a tab work, as [`TabPort::serve`] does. A link outlives its node.
    pub async fn attend(
        &self,
        hello: TabHello,
        address: IpAddr,
        to: impl Sink<Bytes>,
        from: impl Stream<Item = Option<Bytes>>,
    ) -> Farewell {
        let mut admitted = None;
        let on_admitted = |tab: &TabReport, is_new| {
            admitted = Some(tab.clone());
            if is_new {
                (self.report)(tab);
            }
        };
        let farewell = self.port.serve((self.link, hello, address), (to, from), on_admitted).await;
        match (farewell, admitted) {
            (Farewell::Ended, _) if self.card.borrow().body.until > 0 => return Farewell::Away,
            (Farewell::Banned, Some(tab)) => (self.report)(&TabReport { banned: true, ..tab }),
            _ => {}
        }
        farewell
    }
}
