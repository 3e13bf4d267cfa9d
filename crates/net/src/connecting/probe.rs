//! Probes, by which a node notices within seconds that a connection is dead.

use futures::channel::oneshot;
use libp2p::swarm::ConnectionId;
use libp2p::{PeerId, Stream};
use tokio::time::Instant;

use super::streams::OpenError;
use crate::tuning::CONNECTIONS;

/// Question to a peer if it is still there. Only peers that take part in a job ask it.
#[derive(Debug, Default)]
pub struct Probe {
    pub asked: Option<Instant>,
    /// Connection on which the peer was asked.
    pub connection: Option<ConnectionId>,
    pub answer: Option<oneshot::Receiver<Result<Stream, OpenError>>>,
    /// Time of the latest poll.
    pub polled: Option<Instant>,
}

/// Connection that is probably dead, because its peer has made another one.
#[derive(Clone, Copy, Debug)]
pub struct Doubt {
    pub peer: PeerId,
    pub doubted: ConnectionId,
    pub replacement: ConnectionId,
}

/// Next action of a [`Probe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProbeAction {
    Wait,
    Ask,
    /// The peer has not answered in time.
    Close,
}

impl Probe {
    /// Returns the next action. A peer is asked once, and again and again if `is_used` is true.
    pub fn poll(&mut self, now: Instant, is_used: bool) -> ProbeAction {
        let before = self.polled.replace(now);
        if before.is_some_and(|before| now >= before + CONNECTIONS.probe) {
            // This node has stood still itself, and has perhaps not read the answer yet.
            self.asked = None;
            self.answer = None;
        }
        let Some(answer) = &mut self.answer else {
            let is_due = self.asked.is_none_or(|at| is_used && now >= at + CONNECTIONS.probe);
            return if is_due { ProbeAction::Ask } else { ProbeAction::Wait };
        };
        let is_late = self.asked.is_none_or(|at| now >= at + CONNECTIONS.probe_answer);
        let action = match answer.try_recv() {
            Ok(None) if !is_late => return ProbeAction::Wait,
            Ok(None) => ProbeAction::Close,
            Ok(Some(Err(OpenError::TimedOut))) => ProbeAction::Close,
            // Even a refusal is a sign of life.
            _ => ProbeAction::Wait,
        };
        self.answer = None;
        action
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_peer_that_does_not_answer_is_disconnected() {
        let began = Instant::now();
        let later = began + CONNECTIONS.probe;
        for (answer, next) in [
            (Some(OpenError::TimedOut), ProbeAction::Close),
            (Some(OpenError::NotSpoken), ProbeAction::Wait),
            (None, ProbeAction::Wait),
        ] {
            let mut probe = Probe::default();
            assert_eq!(probe.poll(began, false), ProbeAction::Ask, "a new connection may be dead");
            let (reply, answered) = oneshot::channel();
            probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
            assert_eq!(probe.poll(later, true), ProbeAction::Wait, "the peer has time to answer");
            match answer {
                Some(error) => drop(reply.send(Err(error))),
                None => drop(reply),
            }
            assert_eq!(probe.poll(later, true), next);
            assert_eq!(probe.poll(later, false), ProbeAction::Wait, "the connection is not used");
            assert_eq!(probe.poll(later, true), ProbeAction::Ask);
        }
        let (_reply, answered) = oneshot::channel();
        let late = began + CONNECTIONS.probe_answer;
        let mut probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
        assert_eq!(probe.poll(late - CONNECTIONS.probe / 2, true), ProbeAction::Wait);
        assert_eq!(probe.poll(late, true), ProbeAction::Close);
    }

    #[test]
    fn a_node_that_has_stood_still_asks_again() {
        let began = Instant::now();
        let (reply, answered) = oneshot::channel();
        let mut probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
        assert_eq!(probe.poll(began, true), ProbeAction::Wait);
        drop(reply.send(Err(OpenError::TimedOut)));
        assert_eq!(probe.poll(began + CONNECTIONS.probe_answer, true), ProbeAction::Ask);
    }
}
