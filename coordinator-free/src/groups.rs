//! Groups of members that exchange their complete state with each other.
//!
//! A member's record goes to its fellows, some thirty members, so that traffic per member does not
//! grow with the swarm. Chunks belong to members, not to groups: a member that moves takes along
//! what it holds, and work moves between groups as it does within one, by work stealing.
//!
//! Group 0 is the author's, and every member's at first; the author sends newcomers elsewhere when
//! it is full. A group that has grown too large splits, and one that has shrunk joins another, by
//! the same step: a record with another group.

use std::time::Duration;

use essaim_jobs::NodeId;

use crate::chunks::Chunks;
use crate::config::GroupSize;
use crate::contacts::Contacts;
use crate::context::Context;
use crate::directory::{BELIEVED, FIRST_GROUP};
use crate::load::{left_ms, left_of};
use crate::message::{CONTACTS, Contact, Message};

/// Minimum interval between a member's contacts with other groups, which is for idle members.
const MIN_LOOK_GAP: Duration = Duration::from_millis(250);
/// Maximum interval between a member's contacts with other groups.
const MAX_LOOK_GAP: Duration = Duration::from_secs(3);
/// Minimum interval between a member's reports to the author.
const REPORT_GAP_LEAST: Duration = Duration::from_secs(1);

/// Known members of other groups, and the time of the next contact with them.
#[derive(Clone, Debug)]
pub(crate) struct Groups {
    contacts: Contacts,
    look_at: Duration,
    looked: Duration,
    /// Earliest time at which this member asks the author for other groups, if there seem to be none.
    lone_look_at: Duration,
    /// Time of this member's latest report to the author.
    reported: Duration,
    /// Time at which the author expects the next report, by the work that the latest one showed.
    /// `None` in the author's group.
    report_by: Option<Duration>,
    /// Number of consecutive checks in which the group was too large or too small.
    misfits: u32,
}

impl Groups {
    pub(crate) fn new(now: Duration) -> Groups {
        Groups {
            contacts: Contacts::default(),
            look_at: now + MAX_LOOK_GAP,
            looked: now,
            lone_look_at: now,
            reported: now,
            report_by: None,
            misfits: 0,
        }
    }

    pub(crate) fn contacts(&self) -> &Contacts {
        &self.contacts
    }

    pub(crate) fn contacts_mut(&mut self) -> &mut Contacts {
        &mut self.contacts
    }

    /// Returns the time of this member's next contact with other groups.
    pub(crate) fn look_at(&self, ctx: &Context) -> Option<Duration> {
        let at = self.report_by.map_or(self.look_at, |report_by| report_by.min(self.look_at));
        (!ctx.is_dispatched()).then_some(at)
    }

    /// Schedules an early contact with other groups, because this group has no chunks left to take.
    pub(crate) fn look_soon(&mut self) {
        self.look_at = self.look_at.min(self.looked + MIN_LOOK_GAP);
    }

    /// Begins this member's periodic contact with other groups. Returns true if it comes early
    /// because this member is `hungry`. The nearer the end of this member's work, the more often it
    /// looks: what is uneven then can be evened out no later.
    pub(crate) fn begin_look(&mut self, now: Duration, hungry: bool, own_time: Duration) -> bool {
        let early = hungry && self.look_at < self.looked + MAX_LOOK_GAP;
        self.looked = now;
        self.look_at = now + (own_time / 8).clamp(MIN_LOOK_GAP, MAX_LOOK_GAP);
        early
    }

    /// True if this member's next report to the author is due. Reports come more often near the end
    /// of the work, when a loss is noticed by all. New work never delays a report: the author would
    /// take the silence for a loss, and have that work done twice.
    pub(crate) fn begin_report(&mut self, ctx: &Context, own_time: Duration) -> bool {
        let gap = ctx.config.tuning.tell_gap.min(REPORT_GAP_LEAST.max(own_time / 2));
        let due = self.report_by.is_some_and(|by| ctx.now >= by.min(self.reported + gap));
        if due {
            self.reported = ctx.now;
            self.report_by = Some(ctx.now + gap);
        }
        due
    }

    /// Asks a random member of another group which members it knows. A member that has nothing to
    /// do may also ask the author. It does so seldom if there seems to be no other group, because
    /// the answers take time from the author's chunks.
    pub(crate) fn ask_contact(&mut self, ctx: &mut Context, idle: bool) {
        let author = ctx.config.author_node;
        let mut known = self.contacts.nodes();
        let has_room = ctx.group == FIRST_GROUP && ctx.group_size() < ctx.config.tuning.group.full;
        if known.is_empty() && has_room && ctx.now < self.lone_look_at {
            return;
        }
        if idle && !ctx.author_was_here() && !self.contacts.contains(&author) {
            known.push(author);
            self.lone_look_at = ctx.now + MAX_LOOK_GAP;
        }
        if !known.is_empty() {
            let chosen = known[(ctx.chance() * known.len() as f64) as usize];
            ctx.send(chosen, Message::Look);
        }
    }

    /// Sends a list of known members to the member `from`, in answer to its request. The members in
    /// the answer are chosen at random, so that requests spread.
    pub(crate) fn answer_look(&self, ctx: &mut Context, chunks: &Chunks, from: NodeId) {
        let group = ctx.group;
        let members = ctx.group_size().min(usize::from(u16::MAX)) as u16;
        let left = left_of(&chunks.load());
        let mut contacts = vec![Contact { node: ctx.config.me, group, left_ms: left, members }];
        let fellows = ctx.ledger.records().iter();
        let mut fellows: Vec<(u32, NodeId)> = fellows
            .map(|(node, signed)| (left_ms(&signed.body), *node))
            // Any of them may inherit the queue of an author that hands out all work.
            .filter(|(left, node)| *left > 0 || ctx.is_dispatched() && ctx.is_alive(node))
            .filter(|(_, node)| *node != from)
            .collect();
        for _ in 0..(CONTACTS - 4).min(fellows.len()) {
            let chosen = (ctx.chance() * fellows.len() as f64) as usize;
            let (left_ms, node) = fellows.swap_remove(chosen);
            contacts.push(Contact { node, group, left_ms, members });
        }
        let room = CONTACTS - contacts.len();
        if ctx.is_author() {
            let from = (ctx.chance() * u64::MAX as f64) as u64;
            contacts.extend(ctx.directory.contacts_from(from).take(room));
        } else {
            let others: Vec<Contact> = self.contacts.aged(ctx.now).collect();
            for _ in 0..room.min(others.len()) {
                contacts.push(others[(ctx.chance() * others.len() as f64) as usize]);
            }
        }
        ctx.send(from, Message::Contacts { contacts });
    }

    /// Returns another group for this member to join, if its own group is too large or too small.
    /// Some members of the other group are returned, too.
    pub(crate) fn fit(&mut self, ctx: &mut Context) -> Option<(u64, Vec<Contact>)> {
        let GroupSize { least, most, .. } = ctx.config.tuning.group;
        let size = ctx.group_size();
        let misfit = size > most || (size < least && ctx.group != FIRST_GROUP);
        self.misfits = if misfit { self.misfits + 1 } else { 0 };
        if self.misfits < 2 || ctx.chance() > 0.5 {
            return None;
        }
        if size > most { split(ctx) } else { self.join(ctx, size, most) }
    }

    /// Chooses a larger group for this member to join. Of two groups of the same size, the one with
    /// the higher number counts as larger; else the members of both would change places.
    fn join(&self, ctx: &Context, size: usize, most: usize) -> Option<(u64, Vec<Contact>)> {
        let fits = |(contact, at): &(&Contact, Duration)| {
            let larger = (usize::from(contact.members), contact.group) > (size, ctx.group);
            let room = usize::from(contact.members) + size <= most;
            (contact.members > 0 && larger && room || contact.group == FIRST_GROUP)
                && ctx.now < *at + BELIEVED
        };
        let target = self.contacts.reported().filter(fits).map(|(contact, _)| contact);
        let group = target.max_by_key(|contact| contact.members)?.group;
        if group == FIRST_GROUP {
            return None;
        }
        let there = self.contacts.reported().map(|(contact, _)| *contact);
        Some((group, there.filter(|contact| contact.group == group).take(CONTACTS).collect()))
    }

    /// Records that this member has moved to another group.
    pub(crate) fn moved(&mut self, ctx: &Context) {
        self.misfits = 0;
        self.report_by = (ctx.group != FIRST_GROUP).then(|| ctx.now + REPORT_GAP_LEAST);
    }
}

/// Returns this member's new group after a split of its group, or `None` if this member stays. Some
/// members of the new group are returned, too.
fn split(ctx: &Context) -> Option<(u64, Vec<Contact>)> {
    if !leaves(ctx.group, &ctx.config.me) {
        return None;
    }
    let group = hash(ctx.group, b"half");
    let with = ctx.ledger.records().keys().filter(|node| leaves(ctx.group, node)).copied();
    let contact = |node| Contact { node, group, left_ms: 0, members: 0 };
    Some((group, with.map(contact).take(CONTACTS).collect()))
}

/// True if `node` leaves its group when the group splits.
fn leaves(group: u64, node: &NodeId) -> bool {
    hash(group, &node.0) & 1 == 1
}

fn hash(group: u64, node: &[u8]) -> u64 {
    let mut hasher = blake3::Hasher::new_derive_key("essaim 2026 group v1");
    hasher.update(&group.to_le_bytes()).update(node);
    let mut bytes = [0; 8];
    bytes.copy_from_slice(&hasher.finalize().as_bytes()[..8]);
    u64::from_le_bytes(bytes).max(FIRST_GROUP + 1)
}
