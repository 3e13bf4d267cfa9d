//! Directory of the members of other groups, and the choice of a group for each new member. Only
//! the author's member has one.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use essaim_jobs::{NodeId, Signed};

use crate::config::{GroupSize, Tuning};
use crate::load::left_ms;
use crate::message::{CONTACTS, Contact, Record};

/// Identifier of the author's group, in which every member starts.
pub(crate) const FIRST_GROUP: u64 = 0;
/// Age from which a report about a member of another group no longer counts.
pub(crate) const BELIEVED: Duration = Duration::from_secs(10);
/// Time for which the messages of a new member may be older than its assignment to a group. It is less than the pause
/// after which the member repeats them.
const ON_ITS_WAY: Duration = Duration::from_millis(500);

/// Directory of the members of other groups, kept at the author's node. Empty at every other
/// member.
#[derive(Clone, Debug, Default)]
pub(crate) struct Directory {
    records: BTreeMap<NodeId, Signed<Record>>,
    /// Arrival times of each member's two latest reports.
    told: BTreeMap<NodeId, [Duration; 2]>,
    /// New members that were assigned to a group but have not reported from it yet, each with the
    /// group and the time.
    sent: BTreeMap<NodeId, (u64, Duration)>,
    /// The members in `records` and in `sent`, by group. No group is empty.
    groups: BTreeMap<u64, Group>,
}

/// Members of one group, as known to the author.
#[derive(Clone, Debug, Default)]
struct Group {
    /// Members that have reported from the group.
    reported: BTreeSet<NodeId>,
    /// Members that were assigned to the group but have not reported from it yet.
    sent: BTreeSet<NodeId>,
}

impl Group {
    fn size(&self) -> usize {
        self.reported.len() + self.sent.len()
    }
}

impl Directory {
    pub(crate) fn records(&self) -> &BTreeMap<NodeId, Signed<Record>> {
        &self.records
    }

    /// Returns the latest reports of the members of `group`.
    pub(crate) fn records_of(
        &self,
        group: u64,
    ) -> impl Iterator<Item = (&NodeId, &Signed<Record>)> {
        let members = self.groups.get(&group).into_iter().flat_map(|group| &group.reported);
        members.filter_map(|node| self.records.get_key_value(node))
    }

    /// Returns all members, beginning with the first one whose key starts with at least the number
    /// `from`. Keys are random, so the first few are a random sample if that number is.
    pub(crate) fn contacts_from(&self, from: u64) -> impl Iterator<Item = Contact> {
        let mut first = NodeId([0; 32]);
        first.0[..8].copy_from_slice(&from.to_be_bytes());
        let all = self.records.range(first..).chain(self.records.range(..first));
        all.map(|(node, signed)| Contact::of(*node, &signed.body))
    }

    /// Returns the number of new members that have not reported from their groups yet.
    pub(crate) fn on_their_way(&self) -> usize {
        self.sent.len()
    }

    /// True if a new member was sent to a group so recently that it may not have heard of that yet.
    pub(crate) fn is_just_sent(&self, now: Duration, node: &NodeId) -> bool {
        self.sent.get(node).is_some_and(|(_, at)| now < *at + ON_ITS_WAY)
    }

    /// Forgets the new members that have not reported from their groups in time.
    pub(crate) fn expire(&mut self, now: Duration) {
        let late = self.sent.iter().filter(|(_, (_, at))| now >= *at + BELIEVED);
        for node in late.map(|(node, _)| *node).collect::<Vec<_>>() {
            self.take_assignment(&node);
        }
    }

    pub(crate) fn forget(&mut self, node: &NodeId) {
        self.take_record(node);
        self.told.remove(node);
    }

    /// Stores a member's latest report, and returns the previous one.
    pub(crate) fn insert(
        &mut self,
        now: Duration,
        node: NodeId,
        record: Signed<Record>,
    ) -> Option<Signed<Record>> {
        self.take_assignment(&node);
        let told = self.told.entry(node).or_default();
        *told = [told[1], now];
        let old = self.take_record(&node);
        self.groups.entry(record.body.group).or_default().reported.insert(node);
        self.records.insert(node, record);
        old
    }

    /// Removes and returns the latest report of a member.
    fn take_record(&mut self, node: &NodeId) -> Option<Signed<Record>> {
        let record = self.records.remove(node)?;
        self.shrink(record.body.group, |group| group.reported.remove(node));
        Some(record)
    }

    /// Removes the assignment of a new member, and returns the assigned group.
    fn take_assignment(&mut self, node: &NodeId) -> Option<u64> {
        let (group, _) = self.sent.remove(node)?;
        self.shrink(group, |group| group.sent.remove(node));
        Some(group)
    }

    /// Removes a member from a group with `remove`, and drops the group if it is then empty.
    fn shrink(&mut self, group: u64, remove: impl FnOnce(&mut Group) -> bool) {
        if let Entry::Occupied(mut entry) = self.groups.entry(group)
            && remove(entry.get_mut())
            && entry.get().size() == 0
        {
            entry.remove();
        }
    }

    /// Returns the time of a recent report from each member selected by `counts`. `which` is 1 for
    /// the last report, and 0 for the one before.
    pub(crate) fn told(
        &self,
        which: usize,
        counts: impl Fn(&NodeId) -> bool,
    ) -> impl Iterator<Item = Duration> {
        self.told.iter().filter(move |(node, _)| counts(node)).map(move |(_, told)| told[which])
    }

    /// Chooses a group for a new member, and returns the group and some of its members. The choice
    /// is the fullest group with room, else the smallest group below the maximum size, else a new
    /// group.
    pub(crate) fn place(
        &mut self,
        now: Duration,
        newcomer: NodeId,
        tuning: &Tuning,
    ) -> (u64, Vec<Contact>) {
        let group = self.take_assignment(&newcomer).or_else(|| self.group_with_room(tuning.group));
        let group = group.unwrap_or_else(|| named_after(&newcomer));
        let heard = self.records_of(group).map(|(node, signed)| (*node, left_ms(&signed.body)));
        let sent = self.groups.get(&group).into_iter().flat_map(|group| &group.sent);
        let known = heard.chain(sent.map(|node| (*node, 0)));
        let contact = |(node, left_ms)| Contact { node, group, left_ms, members: 0 };
        let contacts = known.map(contact).take(CONTACTS - 1).collect();
        self.sent.insert(newcomer, (group, now));
        self.groups.entry(group).or_default().sent.insert(newcomer);
        (group, contacts)
    }

    /// Returns the fullest group with room, else the smallest group below the maximum size.
    fn group_with_room(&self, GroupSize { least, full, .. }: GroupSize) -> Option<u64> {
        let below = |limit: usize| {
            let sizes = self.groups.iter().map(|(group, members)| (*group, members.size()));
            sizes.filter(move |(group, size)| *group != FIRST_GROUP && *size < limit)
        };
        let fullest = below(full).max_by_key(|(_, size)| *size);
        // A member that founds a group must not be alone there for long.
        let chosen = fullest.or_else(|| below(full + least / 2).min_by_key(|(_, size)| *size));
        chosen.map(|(group, _)| group)
    }
}

/// Derives the identifier of a new group from the name of its first member.
fn named_after(node: &NodeId) -> u64 {
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&node.0[..8]);
    u64::from_le_bytes(bytes).max(FIRST_GROUP + 1)
}
