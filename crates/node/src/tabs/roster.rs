//! Tabs that a node knows, with the limits on their number and on the memory for their results.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use coordinator_free::Standing;
use coordinator_free::helpers::{self, Helper};
use essaim_base::blob::reserve_transient;
use essaim_jobs::{JobId, Manifest, NodeId, bounds, printable_line};
use essaim_net::link_of;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};
use tracing::debug;
use utoipa::ToSchema;

use super::card::NAME_BYTES;
use super::givers::{Giver, Givers};
use super::messages::{Device, Farewell, OUTPUT_BYTES, Order, PART_BYTES, TabHello};
use crate::spans;

/// Maximum number of tabs, in all and from one address. A class behind a router has one address.
const TABS: usize = 256;
const TABS_PER_ADDRESS: usize = 64;
/// Maximum memory for results that are not accepted yet, in bytes: per tab, per address and in all.
const BYTES: [usize; 3] = [32 << 20, 64 << 20, 256 << 20];
/// Memory that counts for a result beside its bytes.
const RESULT_BYTES: usize = 256;
/// Maximum number of cores that count for one tab.
const CORES: u16 = 64;
/// Maximum number of messages in a tab's answer to one order.
const ANSWER_MESSAGES: usize = OUTPUT_BYTES / PART_BYTES + 2;

/// Browser that works, or has worked, for a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
#[non_exhaustive]
pub struct TabReport {
    /// Identifier of the tab, in hexadecimal.
    pub tab: String,
    /// Name that the visitor has chosen, safe to print on a terminal.
    pub name: String,
    /// Kind of the device.
    pub device: Device,
    /// Network address of the device.
    #[schema(value_type = String)]
    pub address: IpAddr,
    /// Number of cores that the tab lends; 0 if it is not connected.
    pub cores: u16,
    /// Number of the tab's results that the node has accepted.
    pub accepted: u64,
    /// Number of the tab's results that the node has checked, and that were right.
    pub right: u32,
    /// Number of the tab's results that were wrong.
    pub wrong: u32,
    /// True if the tab gets no more work because of wrong results.
    pub banned: bool,
}

impl TabReport {
    /// Returns the name of the tab with the kind of its device, such as `Ada (phone)`.
    #[must_use]
    pub fn label(&self) -> String {
        format!("{} ({})", self.name, self.device)
    }
}

/// Node's end of a tab's connection. Dropping it tells the tab that the link has ended.
#[derive(Debug)]
pub struct Seat {
    /// Number of the connection, which no other one has.
    pub connection: u64,
    pub orders: mpsc::Sender<Order>,
    pub farewell: oneshot::Sender<Farewell>,
}

/// Tab that is connected, or was.
#[derive(Debug)]
pub struct Tab {
    pub id: NodeId,
    hello: TabHello,
    address: IpAddr,
    seat: Option<Seat>,
    pub standing: Standing,
    accepted: u64,
    /// CPU time that the accepted results are worth.
    pub cpu: Duration,
    /// Entry of the tab in the link's record, before this node met it.
    before: Giver,
    /// Standing of the tab in that entry.
    standing_before: Standing,
    /// Number of the link with which the tab has come.
    link: u64,
    /// Number of messages about withdrawn orders that may still arrive.
    late_messages: usize,
    /// Memory used by the tab's [`Answer`]s, in bytes.
    bytes: Arc<AtomicUsize>,
}

impl Tab {
    /// Returns the number of the tab's connection, if it has one.
    pub fn connection(&self) -> Option<u64> {
        self.seat.as_ref().map(|seat| seat.connection)
    }

    /// Returns the number of cores that the tab lends now.
    pub fn cores(&self) -> u16 {
        if self.seat.is_some() { self.hello.cores } else { 0 }
    }

    /// Queues an order. A tab that does not read its orders loses the connection.
    pub fn send(&mut self, order: Order) {
        if self.seat.as_ref().is_some_and(|seat| seat.orders.try_send(order).is_err()) {
            self.dismiss(Farewell::Lost);
        }
    }

    /// Queues an order that withdraws `count` earlier ones, whose answers may be on their way.
    pub fn withdraw(&mut self, order: Order, count: usize) {
        self.late_messages = self.late_messages.saturating_add(count * ANSWER_MESSAGES);
        self.send(order);
    }

    /// Handles a message that answers no open order.
    pub fn on_stray(&mut self) {
        match self.late_messages.checked_sub(1) {
            Some(left) => self.late_messages = left,
            None => self.dismiss(Farewell::Misbehaved),
        }
    }

    /// Counts results that the node has accepted, and tells the tab.
    pub fn accept(&mut self, count: u64) {
        self.accepted += count;
        let Giver { chunks, number, .. } = self.before;
        self.send(Order::Accepted { chunks: chunks + self.accepted, number });
    }

    /// Ends the tab's connection.
    pub fn dismiss(&mut self, farewell: Farewell) {
        if self.seat.is_some() {
            debug!(parent: &spans::peer(self.id), "a volunteer is dismissed: {farewell:?}");
        }
        // The connection may have ended already.
        let _ = self.seat.take().map(|seat| seat.farewell.send(farewell));
    }

    pub fn report(&self) -> TabReport {
        TabReport {
            tab: self.id.to_string(),
            name: self.hello.name.clone(),
            device: self.hello.device,
            address: self.address,
            cores: self.cores(),
            accepted: self.accepted,
            right: self.standing.right - self.standing_before.right,
            wrong: self.standing.wrong - self.standing_before.wrong,
            banned: self.standing.is_banned(),
        }
    }

    /// Returns the tab's entry in the record of its link.
    fn entry(&self) -> (Giver, Standing) {
        let TabHello { name, is_named, device, .. } = self.hello.clone();
        let before = &self.before;
        let chunks = before.chunks + self.accepted;
        let cpu_seconds = before.cpu_seconds + self.cpu.as_secs_f64();
        (
            Giver {
                number: before.number,
                name,
                is_named,
                device,
                cores: self.cores(),
                chunks,
                cpu_seconds,
            },
            self.standing,
        )
    }

    fn bytes(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// True if the tab is gone, and the node has none of its results.
    fn is_over(&self) -> bool {
        self.seat.is_none() && self.bytes() == 0
    }
}

/// Output of a chunk from a tab, or its beginning. It counts for the tab until it is dropped.
#[derive(Debug)]
pub struct Answer {
    /// Number of the tab.
    pub tab: u32,
    output: Vec<u8>,
    account: Arc<AtomicUsize>,
    counted: usize,
}

impl Answer {
    pub fn output(&self) -> &[u8] {
        &self.output
    }
}

impl Drop for Answer {
    fn drop(&mut self) {
        self.account.fetch_sub(self.counted, Ordering::Relaxed);
    }
}

/// Returns the identifier of the tab with a key.
pub(super) fn id_of(key: &str, is_node: bool) -> NodeId {
    // The key of a node is public, so no browser may pass for it.
    let kind = if is_node { "essaim 2026 node as a tab v1" } else { "essaim 2026 tab v1" };
    NodeId(blake3::derive_key(kind, key.as_bytes()))
}

/// Tabs that a node knows, by their numbers. A number is never used again.
#[derive(Debug, Default)]
pub struct Roster {
    pub tabs: BTreeMap<u32, Tab>,
    numbers: u32,
    /// Number of the latest link, and its record without the latest news of `tabs`.
    link: u64,
    givers: Givers,
    /// True if the user trusts the holders of the link.
    pub is_trusted: bool,
}

impl Roster {
    /// Gives a seat to a tab, or sends it away. A tab that connects again keeps its standing.
    /// Returns the description of an admitted tab, and true if it is new.
    pub fn admit(
        &mut self,
        mut hello: TabHello,
        address: IpAddr,
        seat: Seat,
    ) -> Option<(TabReport, bool)> {
        let id = id_of(&hello.key, hello.is_node);
        let name = printable_line(bounds::cut(hello.name, NAME_BYTES).trim());
        hello.name =
            if name.is_empty() { "volunteer".into() } else { bounds::cut(name, NAME_BYTES) };
        hello.key = String::new();
        hello.cores = hello.cores.clamp(1, CORES);
        let known = self.tabs.iter().find(|(_, tab)| (tab.id, tab.link) == (id, self.link));
        let (before, standing_before) =
            known.map_or_else(|| self.givers.of(id), |(_, tab)| tab.entry());
        let known = known.map(|(number, _)| *number);
        let is_banned = standing_before.is_banned();
        if is_banned || !self.make_room(known, address) {
            let _ = seat.farewell.send(if is_banned { Farewell::Banned } else { Farewell::Full });
            return None;
        }
        self.numbers += 1;
        let tab = self.tabs.entry(known.unwrap_or(self.numbers)).or_insert_with(|| Tab {
            id,
            hello: hello.clone(),
            address,
            seat: None,
            standing: standing_before,
            cpu: Duration::ZERO,
            before,
            standing_before,
            link: self.link,
            accepted: 0,
            late_messages: 0,
            bytes: Arc::default(),
        });
        tab.dismiss(Farewell::Replaced);
        tab.hello = hello;
        tab.address = address;
        tab.seat = Some(seat);
        tab.late_messages = 0;
        debug!(parent: &spans::peer(id), name = tab.hello.name, "a volunteer has joined by the link");
        tab.accept(0);
        Some((tab.report(), known.is_none()))
    }

    /// Forgets tabs that are gone, until there is a place for the tab `known` or a new one. A tab
    /// with a wrong result keeps the place at its address, so that a liar cannot return for ever.
    fn make_room(&mut self, known: Option<u32>, address: IpAddr) -> bool {
        for (most, is_all) in [(TABS_PER_ADDRESS, false), (TABS, true)] {
            let counts = |(number, tab): &(&u32, &Tab)| {
                Some(**number) != known && (is_all || link_of(tab.address) == link_of(address))
            };
            if self.tabs.iter().filter(counts).count() >= most {
                let mut others = self.tabs.iter().filter(counts);
                let gone =
                    others.find(|(_, tab)| tab.is_over() && (is_all || tab.standing.wrong == 0));
                let Some(number) = gone.map(|(number, _)| *number) else { return false };
                if let Some(tab) = self.tabs.remove(&number).filter(|tab| tab.link == self.link) {
                    self.givers.put(tab.id, tab.entry());
                }
            }
        }
        true
    }

    /// Forgets all tabs that are gone, and continues the record of a link.
    pub fn begin(&mut self, link: u64, givers: Givers) {
        self.tabs.retain(|_, tab| !tab.is_over());
        self.link = link;
        self.givers = givers;
    }

    /// Notes if the volunteer of a tab agrees to be named. The tab need not be connected.
    pub fn set_named(&mut self, id: NodeId, is_named: bool) {
        for tab in self.tabs.values_mut().filter(|tab| tab.id == id) {
            tab.hello.is_named = is_named;
        }
        self.givers.set_named(id, is_named);
    }

    /// Returns the record of the latest link.
    pub fn givers(&mut self) -> Givers {
        let tabs = self.tabs.values().filter(|tab| tab.link == self.link);
        tabs.for_each(|tab| self.givers.put(tab.id, tab.entry()));
        self.givers.clone()
    }

    /// Notes in the record of the link that a job is open to it, unless the job only serves another one.
    pub fn note_job(&mut self, job: JobId, manifest: &Manifest, is_helped: bool) {
        if !manifest.is_auxiliary() {
            self.givers.open(job, manifest).is_helped |= is_helped;
        }
    }

    /// Queues an order for a tab.
    pub fn send(&mut self, tab: u32, order: Order) {
        if let Some(tab) = self.tabs.get_mut(&tab) {
            tab.send(order);
        }
    }

    /// Returns the number of the tab with a connection.
    pub fn of_connection(&self, connection: u64) -> Option<u32> {
        let mut tabs = self.tabs.iter();
        tabs.find(|(_, tab)| tab.connection() == Some(connection)).map(|(number, _)| *number)
    }

    /// Appends a part to the output that a tab sends. Returns `None` if that exceeds a limit.
    pub fn append(&self, tab: u32, before: Option<Answer>, part: &[u8]) -> Option<Answer> {
        let account = Arc::clone(&self.tabs.get(&tab)?.bytes);
        let mut answer = before.unwrap_or(Answer { tab, output: Vec::new(), account, counted: 0 });
        let len = answer.output.len() + part.len();
        let capacity = if len <= PART_BYTES { len } else { len.next_power_of_two() };
        let more = capacity + RESULT_BYTES - answer.counted;
        let fits = self.used(tab).into_iter().zip(BYTES).all(|(used, most)| used + more <= most);
        if !fits || len > OUTPUT_BYTES {
            return None;
        }
        answer.account.fetch_add(more, Ordering::Relaxed);
        answer.counted += more;
        reserve_transient(&mut answer.output, capacity);
        answer.output.extend_from_slice(part);
        Some(answer)
    }

    /// Returns the memory for the results of a tab, of all tabs at its address, and of all tabs.
    fn used(&self, tab: u32) -> [usize; 3] {
        let Some(tab) = self.tabs.get(&tab) else { return BYTES };
        let near =
            self.tabs.values().filter(|other| link_of(other.address) == link_of(tab.address));
        [tab.bytes(), near.map(Tab::bytes).sum(), self.tabs.values().map(Tab::bytes).sum()]
    }
}

impl helpers::Roster for Roster {
    fn numbers(&self) -> impl Iterator<Item = u32> {
        self.tabs.keys().copied()
    }

    fn helper(&self, number: u32) -> Option<Helper> {
        let tab = self.tabs.get(&number)?;
        Some(Helper {
            connection: tab.connection(),
            cores: tab.cores(),
            standing: tab.standing,
            is_trusted: self.is_trusted && tab.standing.wrong == 0,
        })
    }

    /// True if the results of a tab take less than half of the memory that they may.
    fn has_room(&self, tab: u32) -> bool {
        self.used(tab).into_iter().zip(BYTES).all(|(used, most)| used < most / 2)
    }
}

#[cfg(test)]
mod tests {
    use helpers::Roster as _;

    use super::*;

    /// Connects a tab, and returns its number or the reason for its refusal.
    fn connect(roster: &mut Roster, key: usize, host: u8) -> Result<u32, Farewell> {
        let name = "Ada\x1b[2J".to_owned();
        let hello = TabHello {
            key: key.to_string(),
            name,
            device: Device::Phone,
            cores: 999,
            is_named: false,
            is_node: false,
        };
        let (orders, queue) = mpsc::channel(8);
        let (farewell, mut told) = oneshot::channel();
        let seat = Seat { connection: key as u64, orders, farewell };
        roster.admit(hello, [10, 0, 0, host].into(), seat);
        drop(queue);
        roster.of_connection(key as u64).ok_or_else(|| told.try_recv().unwrap())
    }

    #[test]
    fn the_tabs_of_one_address_leave_places_to_others_and_a_ban_keeps_its_place() {
        let mut roster = Roster::default();
        let numbers: Vec<_> = (0..64).map(|key| connect(&mut roster, key, 1).unwrap()).collect();
        assert_eq!(connect(&mut roster, 64, 1), Err(Farewell::Full));
        assert_eq!(connect(&mut roster, 5, 1), Ok(numbers[5]), "a tab connects again");
        let liar = roster.tabs.get_mut(&numbers[0]).unwrap();
        let report = liar.report();
        assert!(report.cores == CORES && !report.label().contains('\x1b'), "{report:?}");
        (0..2).for_each(|_| liar.standing.count(false));
        liar.dismiss(Farewell::Banned);
        assert_eq!(connect(&mut roster, 0, 2), Err(Farewell::Banned));
        assert_eq!(connect(&mut roster, 64, 1), Err(Farewell::Full));
        roster.tabs.get_mut(&numbers[1]).unwrap().dismiss(Farewell::Lost);
        assert!(connect(&mut roster, 64, 1).is_ok());
        let admitted = (100..1_000).filter(|key| connect(&mut roster, *key, *key as u8).is_ok());
        assert_eq!(admitted.count(), TABS - 63);
    }

    #[test]
    fn results_take_bounded_memory_per_tab_per_address_and_in_all() {
        let mut roster = Roster::default();
        let part = vec![0; PART_BYTES];
        let mut kept = Vec::new();
        let mut fill = |key, host| {
            let tab = connect(&mut roster, key, host).unwrap();
            let before = kept.len();
            kept.extend(std::iter::from_fn(|| roster.append(tab, None, &part)));
            assert!(!roster.has_room(tab));
            ((kept.len() - before) * PART_BYTES).div_ceil(1 << 20)
        };
        assert_eq!([fill(0, 1), fill(1, 1), fill(2, 1)], [32, 32, 0]);
        assert_eq!((3..11).map(|key| fill(key, key as u8)).sum::<usize>(), 192);
        kept.clear();
        let longest = (0..256).try_fold(None, |it, _| roster.append(1, it, &part).map(Some));
        assert!(roster.append(1, longest.unwrap(), b"x").is_none());
        assert!(roster.has_room(1));
    }
}
