//! Checks that all members agree after the last fault, and that no chunk remains unassigned.

use std::collections::VecDeque;
use std::time::Duration;

use coordinator_free::Member;
use coordinator_free::message::Record;
use essaim_jobs::{ChunkIndex, ChunkSet, Signed, encode};

use crate::event::Event;
use crate::scenario::Nature;
use crate::world::World;

/// Interval between searches for chunks that are assigned to no member.
const LOOK: Duration = Duration::from_secs(1);
/// Maximum time in seconds that a chunk may remain unassigned after the last fault.
///
/// A failure is detected in 6 s, then a successor is chosen and adopts the orphans (5 checks of 1 s
/// each), all by a clock that may run at half speed. The successor may fail, too, which doubles the
/// time.
const UNASSIGNED_SECONDS: usize = 40;
/// Additional time in seconds that a chunk may remain unassigned if a member hoards chunks.
///
/// Other members pass over such a member after 10 s, and two chunk durations of 5 s each if the
/// duration is unknown; then its other chunks are adopted (14 s), again at half speed.
const HOARDED_SECONDS: usize = 68;
/// Maximum time until every member knows of a change published by another member.
const KNOWN_AFTER: Duration = Duration::from_secs(5);
/// Maximum extra time for members to reach the same replicated state during a pause of all work.
const AGREED_WITHIN: Duration = Duration::from_secs(15);
/// Interval between comparisons of the members' replicated state.
pub const AGAIN: Duration = Duration::from_secs(1);
/// Number of versions of each member's published state kept for comparison.
const VERSIONS: usize = 64;

/// Time, version number and hash of each state published by a node.
pub type Said = VecDeque<(Duration, u64, blake3::Hash)>;

/// Unassigned chunks, grouped by the length of time without a holder.
#[derive(Debug, Default)]
pub struct Orphans {
    ages: Vec<ChunkSet>,
    pub longest: usize,
}

impl Orphans {
    fn look(&mut self, nobodys: ChunkSet) {
        let mut ages = vec![nobodys];
        for older in &self.ages {
            let still = older.intersection(&ages[0]);
            if still.is_empty() {
                break;
            }
            ages.push(still);
        }
        self.longest = self.longest.max(if ages[0].is_empty() { 0 } else { ages.len() });
        self.ages = ages;
    }
}

fn hash(record: &Signed<Record>) -> blake3::Hash {
    blake3::hash(&encode(&record.body))
}

impl World {
    /// Remembers a state published by a node, for later comparison with the copies at other nodes.
    pub(crate) fn said(&mut self, number: usize, record: &Signed<Record>) {
        let said = &mut self.nodes[number].said;
        said.push_back((self.now, record.body.seq, hash(record)));
        if said.len() > VERSIONS {
            said.pop_front();
        }
    }

    /// Returns the honest members that still take part in the job.
    fn honest(&self) -> impl Iterator<Item = (usize, &Member)> {
        let takes_part = |node: &crate::world::Node| {
            let is_hostile = node.nature == Nature::Hog || node.nature.is_hostile();
            node.ended.is_none() && !is_hostile && !node.banned
        };
        let nodes = self.nodes.iter().enumerate().filter(move |(_, node)| takes_part(node));
        nodes.filter_map(|(number, node)| Some((number, node.member.as_ref()?)))
    }

    /// Checks that every unfinished chunk is assigned to a living member, or soon will be.
    ///
    /// Chunks of further copies are excluded: no member holds them before their chunk has run once.
    pub(crate) fn look(&mut self) {
        if self.makespan.is_some() {
            return;
        }
        let Some(author) = &self.nodes[0].member else { return };
        let mut nobodys = ChunkSet::from(0..self.chunks()).difference(author.sealed());
        for (_, member) in self.honest() {
            nobodys = nobodys.difference(member.held());
        }
        // The result of a chunk with votes is at the author's.
        let has_vote =
            |chunk: &ChunkIndex| author.chunk(*chunk).is_ok_and(|view| !view.voices.is_empty());
        let voted = nobodys.iter().filter(has_vote).collect();
        self.orphans.look(nobodys.difference(&voted));
        let claims =
            |nature: Nature| matches!(nature, Nature::Hog | Nature::Grabber) || nature.is_hostile();
        let hogged = self.nodes.iter().any(|node| claims(node.nature));
        let most = UNASSIGNED_SECONDS + if hogged { HOARDED_SECONDS } else { 0 };
        if self.orphans.longest > most {
            let lost =
                self.orphans.ages.last().map(|chunks| format!("{chunks:?}")).unwrap_or_default();
            self.checks.fail(format!(
                "no member has held chunks {lost} for {most} s: their lease is lost"
            ));
        }
        self.most_held = self.most_held.max(author.view().checks.held);
        self.queue.at(self.now + LOOK, Event::Look);
    }

    /// Compares the members' replicated state during a pause without faults and without work. All
    /// members must know the same, or learn it soon.
    ///
    /// On a link with high latency, a member with a fast clock sometimes takes another for dead; it
    /// must notice the error.
    pub(crate) fn replicas_agree(&mut self) -> bool {
        if self.makespan.is_some() {
            return true;
        }
        let members: Vec<(usize, &Member)> = self.honest().collect();
        let mut found = None;
        for (number, member) in &members {
            let view = member.view();
            let fellow = |(other, theirs): &&(usize, &Member)| {
                other != number && theirs.group() == member.group()
            };
            for (other, theirs) in members.iter().filter(fellow) {
                let differ = self.differ(*number, member, *other, theirs);
                let id = self.nodes[*other].id;
                let lives = view.members.iter().any(|seen| seen.node == id && seen.alive);
                let dead =
                    (!lives).then(|| format!("node {number} wrongly takes node {other} for dead"));
                found = found.or(differ).or(dead);
            }
        }
        let compared = members.len() as u64;
        *self.faults.entry("replicas compared").or_default() += compared;
        let late = self.thaw.is_none_or(|at| self.now >= at + AGREED_WITHIN);
        if late && let Some(violation) = &found {
            self.checks.fail(violation.clone());
        }
        found.is_none() || late
    }

    /// Returns the recently sealed (final) chunks that some members may not know about yet.
    fn sealed_lately(&self) -> ChunkSet {
        let lately = self.diary.sealed_at.iter().filter(|(at, _)| *at + KNOWN_AFTER >= self.now);
        lately.map(|(_, chunk)| *chunk).collect()
    }

    /// Returns a description of the first difference between the replicated states of two members.
    fn differ(
        &self,
        number: usize,
        member: &Member,
        other: usize,
        theirs: &Member,
    ) -> Option<String> {
        if theirs.ledger().term() != member.ledger().term() {
            return Some(format!("node {number} or node {other} does not know the author's term"));
        }
        // A member of another group learns only of the chunks that it holds.
        let all = theirs.sealed().difference(member.sealed());
        let all = all.difference(&self.sealed_lately());
        let missing = if member.group() == 0 { all } else { member.held().intersection(&all) };
        if !missing.is_empty() {
            return Some(format!(
                "node {number} does not know that {missing:?} are sealed, but node {other} does"
            ));
        }
        let said = &self.nodes[other].said;
        let Some(known) = member.ledger().records().get(&self.nodes[other].id) else {
            return Some(format!("node {number} has no record of node {other}"));
        };
        let due = said.iter().rev().find(|(at, ..)| *at + KNOWN_AFTER < self.now);
        if let Some((at, seq, _)) = due.filter(|(_, seq, _)| *seq > known.body.seq) {
            let have = known.body.seq;
            return Some(format!(
                "node {number} has record {have} of node {other}, which published {seq} at {at:?}"
            ));
        }
        let same = said.iter().find(|(_, seq, _)| *seq == known.body.seq);
        same.filter(|(.., is)| *is != hash(known)).map(|(_, seq, _)| {
            format!(
                "node {number} has a record {seq} of node {other} that differs from the signed one"
            )
        })
    }
}
