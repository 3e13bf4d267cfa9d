//! Known members of other groups, with estimates of the time until they run out of work.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::NodeId;

use crate::context::Context;
use crate::directory::BELIEVED;
use crate::load::left_ms;
use crate::message::{Contact, Record};

/// Maximum number of remembered members of other groups.
const KNOWN: usize = 64;

/// Members of other groups known to this member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Contacts {
    known: BTreeMap<NodeId, (Contact, Duration)>,
}

impl Contacts {
    /// Remembers a member of another group, or forgets a member that has joined this group.
    pub(crate) fn note(&mut self, ctx: &Context, contact: Contact) {
        if contact.node == ctx.config.me
            || contact.group == ctx.group
            || ctx.is_fellow(&contact.node)
        {
            self.known.remove(&contact.node);
            return;
        }
        if self.known.len() >= KNOWN && !self.known.contains_key(&contact.node) {
            let oldest = self.known.iter().min_by_key(|(_, (_, at))| *at).map(|(node, _)| *node);
            oldest.and_then(|node| self.known.remove(&node));
        }
        self.known.insert(contact.node, (contact, ctx.now));
    }

    pub(crate) fn forget(&mut self, node: &NodeId) {
        self.known.remove(node);
    }

    /// Updates the estimated time until a member of another group runs out of work.
    pub(crate) fn note_left(&mut self, now: Duration, node: NodeId, left_ms: u32) {
        if let Some((contact, at)) = self.known.get_mut(&node) {
            contact.left_ms = left_ms;
            *at = now;
        }
    }

    pub(crate) fn contains(&self, node: &NodeId) -> bool {
        self.known.contains_key(node)
    }

    pub(crate) fn nodes(&self) -> Vec<NodeId> {
        self.known.keys().copied().collect()
    }

    /// Returns the latest report about each known member of another group, with its arrival time.
    pub(crate) fn reported(&self) -> impl Iterator<Item = (&Contact, Duration)> {
        self.known.values().map(|(contact, at)| (contact, *at))
    }

    /// Returns the known members of other groups, with estimates of their remaining work. A contact
    /// that is passed on must not look fresh, or the dead would be passed on for ever.
    pub(crate) fn aged(&self, now: Duration) -> impl Iterator<Item = Contact> {
        self.known.values().map(move |(contact, at)| contact.aged(now.saturating_sub(*at)))
    }

    /// Returns the estimated time until each known member of another group runs out of work.
    pub(crate) fn left(&self, now: Duration) -> Vec<(NodeId, Duration)> {
        let left =
            |contact: Contact| (contact.node, Duration::from_millis(u64::from(contact.left_ms)));
        self.aged(now).map(left).collect()
    }
}

impl Contact {
    /// Creates a contact (a known member of another group) from that member's published state.
    pub(crate) fn of(node: NodeId, record: &Record) -> Contact {
        Contact { node, group: record.group, left_ms: left_ms(record), members: 0 }
    }

    /// Reduces the estimate of a member's remaining work by the elapsed time `age`. A member that
    /// cannot run its chunks itself still has them.
    fn aged(self, age: Duration) -> Contact {
        let left_ms = match self.left_ms {
            u32::MAX => u32::MAX,
            _ if age >= BELIEVED => 0,
            left_ms => left_ms.saturating_sub(u32::try_from(age.as_millis()).unwrap_or(u32::MAX)),
        };
        Contact { left_ms, ..self }
    }
}
