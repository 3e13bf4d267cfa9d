//! Chooses the next peer to serve, and the piece of the blob to send to it.

use essaim_jobs::NodeId;

use super::{DisconnectReason, Exchange, Message, Output, REQUESTS};

impl Exchange {
    pub(super) fn requested_by(&mut self, from: NodeId, list: &[u32]) {
        let Some(session) = self.sessions.get_mut(&from) else { return };
        // A new or returning peer has no credit for the time in which it requested nothing.
        if session.upload_queue.is_empty() && session.uploading.is_empty() {
            session.credit = session.credit.max(self.last_credit);
        }
        let mut rejected = Vec::new();
        for piece in list {
            if session.is_waiting_for(*piece) {
                continue;
            }
            if self.have.contains(*piece) && session.upload_queue.len() < REQUESTS {
                session.upload_queue.push_back(*piece);
                session.ever_requested.insert(*piece);
            } else {
                rejected.push(*piece);
            }
        }
        if !rejected.is_empty() {
            self.send(from, Message::Reject(rejected));
        }
        self.offer(from);
    }

    /// Starts uploads to peers until the maximum number of concurrent uploads is reached. The peer
    /// with the lowest upload credit comes first. An upload that takes much longer than usual does
    /// not count against the limit: a peer that reads slowly, or not at all, must not delay the
    /// other peers.
    pub(super) fn serve(&mut self) {
        let (all, each) = self.tuning.upload_slots;
        let mut room = all.saturating_sub(self.counted_uploads());
        while room > 0 {
            let ready = |peer: &&NodeId| {
                let session = &self.sessions[*peer];
                !session.upload_queue.is_empty() && session.uploading.len() < each
            };
            let next = self
                .sessions
                .keys()
                .filter(ready)
                .min_by_key(|peer| self.sessions[*peer].credit)
                .copied();
            let Some(to) = next else { return };
            let Some(session) = self.sessions.get_mut(&to) else { return };
            let Some(piece) = session.upload_queue.pop_front() else { return };
            self.last_credit = session.credit;
            session.credit += self.layout.bytes(piece);
            session.uploading.push((piece, self.now));
            self.uploads += 1;
            room -= 1;
            self.output(Output::SendPiece { to, piece });
        }
    }

    /// Closes the sessions that have long served neither side. Otherwise silent peers could keep
    /// any number of exchanges open.
    pub(super) fn close_idle(&mut self) {
        let mut idle = Vec::new();
        for (peer, session) in &mut self.sessions {
            let is_waiting = !session.upload_queue.is_empty() || !session.uploading.is_empty();
            if is_waiting || self.downloading {
                session.used_at = self.now;
            } else if self.now.saturating_sub(session.used_at) >= self.tuning.idle_session {
                idle.push(*peer);
            }
        }
        for peer in idle {
            self.disconnect(peer, DisconnectReason::Idle);
        }
    }

    /// Returns the number of running uploads, not counting those that take much longer than usual.
    pub(super) fn counted_uploads(&self) -> usize {
        let (least, times) = self.tuning.slow_upload;
        let usual = least.max(self.upload_time * times);
        let uploading = self.sessions.values().flat_map(|session| &session.uploading);
        uploading.filter(|(_, since)| self.now.saturating_sub(*since) < usual).count()
    }

    pub(super) fn piece_sent(&mut self, to: NodeId, piece: u32, sent: bool) {
        let Some(session) = self.sessions.get_mut(&to) else { return };
        let Some(at) = session.uploading.iter().position(|(uploading, _)| *uploading == piece)
        else {
            return;
        };
        let (_, since) = session.uploading.remove(at);
        if sent {
            let took = self.now.saturating_sub(since);
            self.upload_time = (self.upload_time * 7 + took) / 8;
        } else {
            self.send(to, Message::Reject(vec![piece]));
        }
    }
}
