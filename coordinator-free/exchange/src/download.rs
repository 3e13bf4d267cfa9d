//! Chooses the pieces of a blob to download from each peer, and avoids slow and silent peers. The
//! last pieces are requested from two peers (endgame).

use std::time::Duration;

use essaim_jobs::NodeId;

use super::piece_set::{CHOICE, PieceSet};
use super::session::Session;
use super::{DisconnectReason, Exchange, Message, PIECE_BYTES};

impl Exchange {
    /// Requests pieces from every peer, up to the maximum number of open requests per peer. Healthy
    /// peers come before degraded ones.
    pub(super) fn request_all(&mut self) {
        for degraded in [false, true] {
            let peers: Vec<NodeId> = self
                .sessions
                .iter()
                .filter(|(_, session)| session.degraded == degraded)
                .map(|(peer, _)| *peer)
                .collect();
            for peer in peers {
                self.request_from(peer);
            }
        }
    }

    /// Requests pieces from one peer, up to the maximum number of open requests.
    pub(super) fn request_from(&mut self, peer: NodeId) {
        if self.is_complete() || !self.downloading {
            return;
        }
        let mut batch = Vec::new();
        while let Some(piece) = self.next_from(peer) {
            let now = self.now;
            let Some(session) = self.sessions.get_mut(&peer) else { break };
            if session.requested.is_empty() {
                session.first_requested_at = Some(now);
                session.silent_since = now;
                session.meter.start(now);
            }
            session.requested.push_back(piece);
            let open_requests = &mut self.open_requests[piece as usize];
            open_requests.0 += 1;
            open_requests.1 += u16::from(!session.degraded);
            self.requested_at.insert(piece, now);
            batch.push(piece);
        }
        if !batch.is_empty() {
            self.send(peer, Message::Request(batch));
        }
    }

    pub(super) fn set_downloading(&mut self, take: bool) {
        self.downloading = take;
        if take {
            return self.request_all();
        }
        let requested = |session: &Session| session.requested.iter().copied().collect::<Vec<_>>();
        let pieces: Vec<u32> = self.sessions.values().flat_map(requested).collect();
        for piece in pieces {
            self.cancel(piece);
        }
    }

    fn next_from(&mut self, peer: NodeId) -> Option<u32> {
        let session = self.sessions.get(&peer)?;
        if session.requested.len() >= self.window(session) {
            return None;
        }
        let picked = if session.degraded { self.last_resort(peer) } else { self.rarest(peer) };
        picked.or_else(|| self.endgame(peer)).or_else(|| self.probe(peer))
    }

    /// Returns the maximum number of open requests to a peer, based on its throughput and latency.
    /// A peer that was degraded before gets one. A peer that has sent no valid piece gets the
    /// least: its bytes may be wrong, however fast they arrive.
    fn window(&self, session: &Session) -> usize {
        let least = self.tuning.min_window;
        let most = self.tuning.max_window;
        if session.failures > 0 {
            return 1;
        }
        if !session.is_proven {
            return least as usize;
        }
        let Some(rate) = session.meter.rate(self.now) else { return least as usize };
        let during = |time: Duration| rate * time.as_secs_f64() / self.layout.bytes(0) as f64;
        // The answers that are not on the line wait in this node's memory if its disk is slower.
        let most = most / self.layout.bytes(0).div_ceil(PIECE_BYTES).max(1) as u32;
        let waiting = during(self.tuning.pipeline).min(f64::from(most) / 2.0);
        let pieces = during(session.latency.unwrap_or_default()) + waiting;
        (pieces as u32).saturating_add(1).min(most).max(least) as usize
    }

    /// Chooses the rarest missing piece that can be requested from a peer (rarest first). Pieces
    /// that are already requested from a healthy peer are left out.
    fn rarest(&mut self, peer: NodeId) -> Option<u32> {
        let open = |exchange: &Exchange, piece: u32| exchange.open_requests[piece as usize].1 == 0;
        let candidates = self.lacking(peer, open);
        let cost = |piece: u32| {
            (self.open_requests[piece as usize].0 > 0, self.availability[piece as usize])
        };
        let costed: Vec<_> = candidates.into_iter().map(|piece| (cost(piece), piece)).collect();
        self.pick(costed)
    }

    /// Chooses a piece to request from a slow or silent peer: one that no healthy peer has.
    fn last_resort(&mut self, peer: NodeId) -> Option<u32> {
        let mut elsewhere = PieceSet::none(self.layout.pieces());
        for session in self.sessions.values().filter(|session| !session.degraded) {
            elsewhere.add(&session.theirs);
        }
        let candidates = self.lacking(peer, |_, piece| !elsewhere.contains(piece));
        let cost =
            |piece: u32| (self.open_requests[piece as usize].0, self.availability[piece as usize]);
        let costed: Vec<_> = candidates.into_iter().map(|piece| (cost(piece), piece)).collect();
        self.pick(costed)
    }

    /// Returns the first missing pieces that can be requested from a peer and match the filter `open`.
    /// The peer has them, and they are not yet requested from it.
    fn lacking(&self, peer: NodeId, open: impl Fn(&Exchange, u32) -> bool) -> Vec<u32> {
        let Some(session) = self.sessions.get(&peer) else { return Vec::new() };
        let missing = session.theirs.without(&self.have);
        let is_open = |piece: &u32| open(self, *piece) && !session.requested.contains(piece);
        missing.filter(is_open).take(CHOICE).collect()
    }

    /// Chooses a piece to request from a second peer as well, to finish the download sooner
    /// (endgame). Once every missing piece is requested, it is the piece that is expected last, if
    /// this source is likely to send it much sooner.
    fn endgame(&mut self, peer: NodeId) -> Option<u32> {
        let requested = self.requested_at.keys().filter(|piece| !self.have.contains(**piece));
        if self.have.len() + (requested.count() as u32) < self.layout.pieces() {
            return None;
        }
        let (times, by) = self.tuning.endgame;
        let session = self.sessions.get(&peer).filter(|session| !session.degraded)?;
        let here = self.expected(session, session.requested.len() + 1)?
            + session.latency.unwrap_or_default();
        let mut latest: Option<(Duration, u32)> = None;
        for session in
            self.sessions.iter().filter(|(other, _)| **other != peer).map(|(_, session)| session)
        {
            for (at, piece) in session.requested.iter().enumerate() {
                if !self.may_ask_too(peer, *piece) {
                    continue;
                }
                // With several sources for one piece, the soonest counts.
                let there = self.soonest(*piece).or_else(|| self.expected(session, at + 1));
                let there = there.unwrap_or(Duration::MAX);
                if there > here.mul_f64(times) + by && latest.is_none_or(|(worst, _)| there > worst)
                {
                    latest = Some((there, *piece));
                }
            }
        }
        latest.map(|(_, piece)| piece)
    }

    /// Chooses a piece for measuring a new source, if all its pieces are stuck at others. A source counts as slow
    /// only beside a faster one.
    fn probe(&self, peer: NodeId) -> Option<u32> {
        let is_new = |session: &&Session| {
            session.meter.rate(self.now).is_none()
                && session.failures == 0
                && session.requested.is_empty()
        };
        self.sessions.get(&peer).filter(is_new)?;
        self.requested_at.keys().copied().find(|piece| {
            self.may_ask_too(peer, *piece)
                && self.soonest(*piece).is_some_and(|wait| wait > self.tuning.stuck)
        })
    }

    /// True if a piece that is requested elsewhere may also be requested from a peer.
    fn may_ask_too(&self, peer: NodeId, piece: u32) -> bool {
        let could = |session: &Session| {
            session.theirs.contains(piece) && !session.requested.contains(&piece)
        };
        usize::from(self.open_requests[piece as usize].1) < self.tuning.endgame_sources
            && self.sessions.get(&peer).is_some_and(could)
    }

    fn soonest(&self, piece: u32) -> Option<Duration> {
        let of = |session: &Session| {
            let at = session.requested.iter().position(|requested| *requested == piece)?;
            self.expected(session, at + 1)
        };
        self.sessions.values().filter_map(of).min()
    }

    /// Estimates the time that a peer needs to send `pieces` more pieces.
    fn expected(&self, session: &Session, pieces: usize) -> Option<Duration> {
        let rate = session.meter.rate(self.now)?;
        let bytes = (self.layout.bytes(0) * pieces as u64).saturating_sub(session.partial);
        Some(Duration::try_from_secs_f64(bytes as f64 / rate).unwrap_or(Duration::MAX))
    }

    pub(super) fn bytes_received(&mut self, from: NodeId, bytes: u64) {
        let now = self.now;
        let fade = self.tuning.meter_time;
        let Some(session) = self.sessions.get_mut(&from) else { return };
        session.silent_since = now;
        session.partial = session.partial.saturating_add(bytes);
        session.meter.add(now, bytes, fade);
        if let Some(requested) = session.first_requested_at.take() {
            let took = now.saturating_sub(requested);
            session.latency = Some(session.latency.map_or(took, |least| least.min(took)));
        }
    }

    pub(super) fn piece_received(&mut self, from: NodeId, piece: u32, valid: bool) {
        let now = self.now;
        let fade = self.tuning.meter_time;
        let Some(session) = self.sessions.get_mut(&from) else { return };
        if !valid || piece >= self.layout.pieces() {
            return self.disconnect(from, DisconnectReason::InvalidPiece);
        }
        let requested = session.requested.iter().position(|requested| *requested == piece);
        match requested {
            Some(at) => drop(session.requested.remove(at)),
            None if session.cancelled > 0 => session.cancelled -= 1,
            // An unrequested piece wastes this node's download capacity.
            None => return self.disconnect(from, DisconnectReason::ProtocolViolation),
        }
        session.is_proven = true;
        session.partial = 0;
        session.first_requested_at = None;
        if session.requested.is_empty() {
            session.meter.stop(now, fade);
        }
        let was_degraded = session.degraded;
        if let Some(at) = requested.and(self.requested_at.get(&piece)) {
            let took = now.saturating_sub(*at);
            self.download_time = (self.download_time * 7 + took) / 8;
            self.drop_request(piece, was_degraded);
            self.restore(from);
        }
        self.add_piece(piece);
        let freed = self.cancel(piece);
        self.request_from(from);
        for peer in freed {
            self.request_from(peer);
        }
    }

    /// Cancels all open requests for a piece, and returns the affected peers.
    fn cancel(&mut self, piece: u32) -> Vec<NodeId> {
        let now = self.now;
        let fade = self.tuning.meter_time;
        let mut freed = Vec::new();
        for (peer, session) in &mut self.sessions {
            let Some(at) = session.requested.iter().position(|requested| *requested == piece)
            else {
                continue;
            };
            session.requested.remove(at);
            session.cancelled = (session.cancelled + 1).min(self.tuning.max_window);
            if session.requested.is_empty() {
                session.meter.stop(now, fade);
                session.first_requested_at = None;
            }
            freed.push((*peer, session.degraded));
        }
        for (peer, degraded) in &freed {
            self.drop_request(piece, *degraded);
            self.send(*peer, Message::Cancel(vec![piece]));
        }
        freed.into_iter().map(|(peer, _)| peer).collect()
    }

    pub(super) fn rejected(&mut self, from: NodeId, list: &[u32]) {
        let now = self.now;
        let fade = self.tuning.meter_time;
        let Some(session) = self.sessions.get_mut(&from) else { return };
        let mut freed = Vec::new();
        for piece in list {
            if session.theirs.contains(*piece) {
                session.theirs.remove(*piece);
                self.availability[*piece as usize] -= 1;
            }
            session.rejected.insert(*piece);
            if let Some(at) = session.requested.iter().position(|requested| requested == piece) {
                session.requested.remove(at);
                freed.push(*piece);
            }
        }
        if session.requested.is_empty() {
            session.meter.stop(now, fade);
        }
        let degraded = session.degraded;
        for piece in freed {
            self.drop_request(piece, degraded);
        }
        self.request_all();
    }

    pub(super) fn drop_request(&mut self, piece: u32, degraded: bool) {
        let open_requests = &mut self.open_requests[piece as usize];
        open_requests.0 -= 1;
        open_requests.1 -= u16::from(!degraded);
        if open_requests.0 == 0 {
            self.requested_at.remove(&piece);
        }
    }

    /// Marks silent and slow peers as degraded, and gives degraded peers another chance after a
    /// while.
    pub(super) fn check_sources(&mut self) {
        if self.is_complete() {
            return;
        }
        let fastest = self
            .sessions
            .values()
            .filter_map(|session| session.meter.rate(self.now))
            .fold(0.0, f64::max);
        let peers: Vec<NodeId> = self.sessions.keys().copied().collect();
        for peer in peers {
            let Some(session) = self.sessions.get(&peer) else { continue };
            if session.degraded {
                if self.now >= session.degraded_until {
                    self.set_degraded(peer, false);
                }
            } else if !session.requested.is_empty()
                && (self.is_silent(session) || self.is_slow(session, fastest))
            {
                self.set_degraded(peer, true);
            }
        }
        self.request_all();
    }

    fn is_silent(&self, session: &Session) -> bool {
        let least = self.tuning.min_silence;
        let times = self.tuning.silence_factor;
        let patience =
            least.max(self.download_time * times) + 2 * session.latency.unwrap_or_default();
        self.now.saturating_sub(session.silent_since) > patience
    }

    fn is_slow(&self, session: &Session, fastest: f64) -> bool {
        let (measured, times) = self.tuning.slow;
        let rate = session.meter.rate(self.now).unwrap_or(0.0);
        session.meter.measured(self.now) >= measured && rate * times < fastest
    }

    /// Marks a degraded peer as healthy again after it has sent a piece, unless it is still too
    /// slow.
    fn restore(&mut self, peer: NodeId) {
        let fastest = self
            .sessions
            .values()
            .filter_map(|session| session.meter.rate(self.now))
            .fold(0.0, f64::max);
        let Some(session) = self.sessions.get(&peer) else { return };
        if !self.is_slow(session, fastest) {
            self.set_degraded(peer, false);
            if let Some(session) = self.sessions.get_mut(&peer) {
                session.failures = 0;
            }
        }
    }

    fn set_degraded(&mut self, peer: NodeId, degraded: bool) {
        let now = self.now;
        let first = self.tuning.min_retry;
        let most = self.tuning.max_retry;
        let Some(session) =
            self.sessions.get_mut(&peer).filter(|session| session.degraded != degraded)
        else {
            return;
        };
        session.degraded = degraded;
        session.silent_since = now;
        if degraded {
            session.degraded_until =
                now + (first * 2_u32.saturating_pow(session.failures)).min(most);
            session.failures = (session.failures + 1).min(16);
        }
        for piece in &session.requested {
            let open_requests = &mut self.open_requests[*piece as usize];
            open_requests.1 = if degraded { open_requests.1 - 1 } else { open_requests.1 + 1 };
        }
    }
}
