//! State machine for exchanging the pieces of one blob with peers.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use essaim_jobs::{IntervalSet, NodeId};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use super::piece_set::PieceSet;
use super::session::Session;
use super::{Config, DisconnectReason, Input, Layout, Message, Output, SourceStatus, Tuning};

/// State machine for one node's exchange of a single blob with its peers. The same inputs at the
/// same times with the same seed give the same outputs.
#[derive(Debug)]
pub struct Exchange {
    pub(super) layout: Layout,
    pub(super) tuning: Tuning,
    pub(super) now: Duration,
    rng: ChaCha8Rng,
    out: VecDeque<Output>,
    pub(super) have: PieceSet,
    /// Open sessions with peers, at most [`Tuning::sessions`].
    pub(super) sessions: BTreeMap<NodeId, Session>,
    /// Peers banned from opening new sessions. At most [`Tuning::banned`] are kept.
    banned: VecDeque<NodeId>,
    /// Availability of each piece: the number of connected peers that have announced it.
    pub(super) availability: Vec<u16>,
    /// Number of open requests for each piece: in total, and to peers that are neither slow nor
    /// silent.
    pub(super) open_requests: Vec<(u16, u16)>,
    /// Time of the latest request for each piece that has open requests.
    pub(super) requested_at: BTreeMap<u32, Duration>,
    /// Moving average of the time between requesting a piece and receiving it.
    pub(super) download_time: Duration,
    /// Moving average of the time that this node takes to send a piece.
    pub(super) upload_time: Duration,
    /// Number of piece uploads started by this node.
    pub(super) uploads: u64,
    /// Upload credit of the most recently served peer: roughly, the number of bytes sent to it. A
    /// new session starts with the same credit.
    pub(super) last_credit: u64,
    /// True if this node had the complete blob from the start. It then super-seeds the blob
    /// (BitTorrent BEP 16).
    pub(super) super_seeds: bool,
    /// Pieces that a super-seeding node has offered to nobody.
    pub(super) unoffered: PieceSet,
    /// Time of the latest offer of each piece that no peer has announced since, and the number of
    /// uploads started before the offer.
    pub(super) offered: BTreeMap<u32, (Duration, u64)>,
    /// True if at least one other node is known to have the complete blob. The session with that
    /// node was closed, so no session shows the copy.
    pub(super) second_copy: bool,
    pub(super) downloading: bool,
    next_check: Duration,
}

impl Exchange {
    /// Creates the state machine for exchanging one blob, initially without peers.
    #[must_use]
    pub fn new(config: Config) -> Exchange {
        let pieces = config.layout.pieces();
        let mut have = PieceSet::none(pieces);
        for piece in config.have.iter().take_while(|piece| *piece < pieces) {
            have.insert(piece);
        }
        Exchange {
            layout: config.layout,
            tuning: config.tuning,
            now: Duration::ZERO,
            rng: ChaCha8Rng::from_seed(config.seed),
            out: VecDeque::new(),
            super_seeds: have.len() == pieces,
            unoffered: have.clone(),
            have,
            sessions: BTreeMap::new(),
            banned: VecDeque::new(),
            availability: vec![0; pieces as usize],
            open_requests: vec![(0, 0); pieces as usize],
            requested_at: BTreeMap::new(),
            download_time: Duration::ZERO,
            upload_time: Duration::ZERO,
            uploads: 0,
            last_credit: 0,
            offered: BTreeMap::new(),
            second_copy: false,
            downloading: true,
            next_check: Duration::ZERO,
        }
    }

    /// Handles one input event at the time `now`. Time never goes back: a `now` before the latest
    /// counts as the latest.
    pub fn handle(&mut self, now: Duration, input: Input) {
        self.now = self.now.max(now);
        match input {
            Input::Connected(peer) => self.connected(peer),
            Input::Disconnected(peer) => self.drop_session(peer),
            Input::Message { from, message } => self.receive(from, message),
            Input::BytesReceived { from, bytes } => self.bytes_received(from, bytes),
            Input::PieceReceived { from, piece, valid } => self.piece_received(from, piece, valid),
            Input::PieceSent { to, piece, sent } => self.piece_sent(to, piece, sent),
            Input::SetDownloading(take) => self.set_downloading(take),
            Input::Tick => {}
        }
        if self.now >= self.next_check && !self.sessions.is_empty() {
            self.next_check = self.now + self.tuning.check_interval;
            self.check_sources();
            self.close_idle();
            self.offer_all();
        }
        self.serve();
        self.send_announcements();
    }

    /// Returns the next pending output, or `None` if there is none.
    pub fn poll(&mut self) -> Option<Output> {
        self.out.pop_front()
    }

    /// Returns the time at which [`Input::Tick`] is due; `None` if no timer is needed. An earlier
    /// input takes the place of the tick.
    #[must_use]
    pub fn deadline(&self) -> Option<Duration> {
        let pending =
            |session: &Session| (session.pending.len() > 0).then_some(self.announce_at(session));
        let announced = self.sessions.values().filter_map(pending).min();
        let busy = self
            .sessions
            .values()
            .any(|session| !session.requested.is_empty() || !self.is_full(&session.theirs));
        let needs_check = busy || !self.is_complete() || !self.downloading;
        let check = (needs_check && !self.sessions.is_empty()).then_some(self.next_check);
        [announced, check].into_iter().flatten().min()
    }

    /// True if this node has every piece of the blob.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.is_full(&self.have)
    }

    /// Returns the pieces of the blob that this node has.
    #[must_use]
    pub fn have(&self) -> IntervalSet {
        self.have.intervals()
    }

    /// Returns the number of pieces of the blob that this node has.
    #[must_use]
    pub fn count(&self) -> u32 {
        self.have.len()
    }

    /// True if this node already has the piece, so that its bytes need not be verified again.
    #[must_use]
    pub fn has(&self, piece: u32) -> bool {
        piece < self.layout.pieces() && self.have.contains(piece)
    }

    /// Returns the state of the downloads from each connected peer.
    #[must_use]
    pub fn sources(&self) -> Vec<SourceStatus> {
        let source = |(node, session): (&NodeId, &Session)| SourceStatus {
            node: *node,
            announced: session.theirs.len(),
            requested: session.requested.len() as u32,
            rate: session.meter.rate(self.now).unwrap_or(0.0),
            degraded: session.degraded,
            degraded_until: session.degraded_until,
        };
        self.sessions.iter().map(source).collect()
    }

    fn connected(&mut self, peer: NodeId) {
        self.drop_session(peer);
        if self.banned.contains(&peer) {
            return self
                .output(Output::Disconnect { peer, reason: DisconnectReason::InvalidPiece });
        }
        if self.sessions.len() >= self.tuning.sessions {
            return self
                .output(Output::Disconnect { peer, reason: DisconnectReason::TooManySessions });
        }
        let mut session = Session::new(self.layout.pieces(), self.now);
        if self.sessions.is_empty() {
            self.next_check = self.now + self.tuning.check_interval;
        }
        if !self.super_seeds {
            session.pending = self.have.clone();
        }
        self.sessions.insert(peer, session);
        self.offer(peer);
    }

    /// Closes the session with a peer, and bans the peer if it broke the protocol.
    pub(super) fn disconnect(&mut self, peer: NodeId, reason: DisconnectReason) {
        if matches!(reason, DisconnectReason::InvalidPiece | DisconnectReason::ProtocolViolation) {
            self.banned.push_back(peer);
            if self.banned.len() > self.tuning.banned {
                self.banned.pop_front();
            }
        }
        self.drop_session(peer);
        self.output(Output::Disconnect { peer, reason });
    }

    fn drop_session(&mut self, peer: NodeId) {
        let Some(session) = self.sessions.remove(&peer) else { return };
        for piece in session.theirs.iter() {
            self.availability[piece as usize] -= 1;
        }
        for piece in &session.requested {
            self.drop_request(*piece, session.degraded);
        }
        // Pieces announced only to this peer must be announced to others.
        for piece in session.announced.without(&session.theirs) {
            self.offered.remove(&piece);
            self.unoffered.insert(piece);
        }
        self.request_all();
        self.offer_all();
    }

    fn receive(&mut self, from: NodeId, message: Message) {
        let pieces = self.layout.pieces();
        let in_range = match &message {
            Message::Have(set) => set.end() <= pieces,
            Message::Request(list) | Message::Cancel(list) | Message::Reject(list) => {
                list.iter().all(|n| *n < pieces)
            }
        };
        if !self.sessions.contains_key(&from) {
            return;
        }
        if !in_range {
            return self.disconnect(from, DisconnectReason::ProtocolViolation);
        }
        match message {
            Message::Have(set) => self.peer_has(from, &set),
            Message::Request(list) => self.requested_by(from, &list),
            Message::Cancel(list) => {
                if let Some(session) = self.sessions.get_mut(&from) {
                    session.upload_queue.retain(|piece| !list.contains(piece));
                    list.iter().for_each(|piece| session.ever_requested.remove(*piece));
                }
            }
            Message::Reject(list) => self.rejected(from, &list),
        }
    }

    fn peer_has(&mut self, from: NodeId, set: &IntervalSet) {
        let Some(session) = self.sessions.get_mut(&from) else { return };
        for piece in set.iter().filter(|piece| !session.rejected.contains(*piece)) {
            if session.theirs.insert(piece) {
                self.availability[piece as usize] += 1;
                self.offered.remove(&piece);
            }
        }
        let full = session.theirs.len() == self.layout.pieces();
        if full && self.is_complete() {
            self.second_copy = true;
            return self.disconnect(from, DisconnectReason::BothComplete);
        }
        self.request_from(from);
        self.offer(from);
    }

    /// Records that this node has a new piece, and queues an announcement to every peer.
    pub(super) fn add_piece(&mut self, piece: u32) {
        if !self.have.insert(piece) {
            return;
        }
        for session in self.sessions.values_mut() {
            session.pending.insert(piece);
        }
        if self.is_complete() {
            // A session with another complete peer ends once that peer has announced everything.
            self.output(Output::Complete);
        }
    }

    pub(super) fn is_full(&self, set: &PieceSet) -> bool {
        set.len() == self.layout.pieces()
    }

    pub(super) fn output(&mut self, output: Output) {
        self.out.push_back(output);
    }

    pub(super) fn send(&mut self, to: NodeId, message: Message) {
        self.output(Output::Send { to, message });
    }

    /// Picks a candidate among those with the lowest cost. Between two nodes alone, it is the first: no piece can become
    /// rare, and disks read and write fastest in order.
    pub(super) fn pick<K: Ord>(&mut self, candidates: Vec<(K, u32)>) -> Option<u32> {
        match self.sessions.len() {
            1 => candidates.into_iter().min().map(|(_, piece)| piece),
            _ => self.draw(candidates),
        }
    }

    /// Picks a random candidate among those with the lowest cost (reservoir sampling).
    pub(super) fn draw<K: Ord>(&mut self, candidates: Vec<(K, u32)>) -> Option<u32> {
        let mut best: Option<(K, u32, u64)> = None;
        for (cost, piece) in candidates {
            match &mut best {
                Some((least, _, _)) if *least < cost => {}
                Some((least, drawn, of)) if *least == cost => {
                    *of += 1;
                    if self.rng.next_u64().is_multiple_of(*of) {
                        *drawn = piece;
                    }
                }
                _ => best = Some((cost, piece, 1)),
            }
        }
        best.map(|(_, piece, _)| piece)
    }
}
