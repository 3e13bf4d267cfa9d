//! Chooses the pieces of a blob to announce to each peer. Every node announces each new piece to
//! all peers at once, except a node that was complete from the start: it super-seeds, as in
//! BitTorrent (BEP 16). Such a node announces each piece to one peer first, and to further peers,
//! rarest first, only after every piece has been announced once. A peer that requests every
//! announced piece always gets further announcements, so that a lone peer, or peers without
//! connections among each other, lose nothing.

use std::time::Duration;

use essaim_jobs::NodeId;

use super::message::SPANS;
use super::piece_set::CHOICE;
use super::session::Session;
use super::{Exchange, Message};

impl Exchange {
    /// Returns the time of the next piece announcement to a peer. Soonest from a super-seeding
    /// node, since its peers know few other pieces, and at once if one has requested them all. Later
    /// if the peer already has all queued pieces: then the announcement only serves
    /// the peer's rarity estimates.
    pub(super) fn announce_at(&self, session: &Session) -> Duration {
        let needless = session.pending.is_within(&session.theirs) && !self.is_complete();
        let gap = match () {
            () if self.super_seeds && session.announced.is_within(&session.ever_requested) => {
                Duration::ZERO
            }
            () if self.super_seeds => self.tuning.offer_interval,
            () if needless => self.tuning.needless_announce_interval,
            () => self.tuning.announce_interval,
        };
        session.announced_at.map_or(Duration::ZERO, |at| at + gap)
    }

    /// Sends queued piece announcements to every peer whose next announcement is due.
    pub(super) fn send_announcements(&mut self) {
        let due = |(peer, session): (&NodeId, &Session)| {
            (session.pending.len() > 0 && self.announce_at(session) <= self.now).then_some(*peer)
        };
        let peers: Vec<NodeId> = self.sessions.iter().filter_map(due).collect();
        for peer in peers {
            let Some(session) = self.sessions.get_mut(&peer) else { continue };
            let mut pending = session.pending.intervals();
            if let Some(beyond) = pending.spans().get(SPANS) {
                pending.remove(beyond.start..pending.end());
            }
            for piece in pending.iter() {
                session.announced.insert(piece);
                session.pending.remove(piece);
            }
            session.announced_at = Some(self.now);
            self.send(peer, Message::Have(pending));
        }
    }

    pub(super) fn offer_all(&mut self) {
        if self.super_seeds {
            let peers: Vec<NodeId> = self.sessions.keys().copied().collect();
            for peer in peers {
                self.offer(peer);
            }
        }
    }

    /// Queues piece announcements for a peer, so that the peer always has pieces to request.
    pub(super) fn offer(&mut self, peer: NodeId) {
        while let Some(piece) = self.next_offer(peer) {
            self.unoffered.remove(piece);
            if self.availability[piece as usize] == 0 {
                self.offered.insert(piece, (self.now, self.uploads));
            }
            if let Some(session) = self.sessions.get_mut(&peer) {
                session.pending.insert(piece);
            }
        }
    }

    fn next_offer(&mut self, peer: NodeId) -> Option<u32> {
        let session = self
            .sessions
            .get(&peer)
            .filter(|session| self.super_seeds && !self.is_full(&session.theirs))?;
        let asking = session.ever_requested.without(&session.theirs).count();
        let announced = session
            .announced
            .without(&session.theirs)
            .chain(session.pending.without(&session.theirs));
        let spare = announced.filter(|piece| !session.ever_requested.contains(*piece)).count();
        if spare >= asking.max(self.tuning.offers) {
            return None;
        }
        // A peer has a fair number of turns, and some time, to fetch an announced piece. A peer
        // that is too slow, or requests nothing, must not withhold the piece from the others.
        let (patience, turns) = self.tuning.offer_patience;
        let turns = turns * self.sessions.len() as u64;
        let served = self.counted_uploads() > 0;
        let fresh = |(at, uploads): (Duration, u64)| {
            self.now.saturating_sub(at) < patience || (served && self.uploads - uploads < turns)
        };
        let is_news =
            |piece: &u32| !session.announced.contains(*piece) && !session.pending.contains(*piece);
        let unoffered = self.unoffered.without(&session.theirs).filter(is_news);
        let with_cost = |piece: u32| (self.availability[piece as usize], piece);
        let mut candidates: Vec<_> = unoffered.take(CHOICE).map(with_cost).collect();
        if candidates.is_empty() {
            let is_fetched = |piece: &u32| {
                !self.second_copy && self.offered.get(piece).copied().is_some_and(fresh)
            };
            let others = self.have.without(&session.theirs).filter(is_news);
            candidates
                .extend(others.filter(|piece| !is_fetched(piece)).take(CHOICE).map(with_cost));
        }
        // Several sources that offered in order would all offer the same pieces.
        let is_sole_source =
            session.theirs.len() > 0 && session.theirs.is_within(&session.ever_requested);
        if is_sole_source { self.pick(candidates) } else { self.draw(candidates) }
    }
}
