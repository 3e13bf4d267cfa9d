//! Probes, by which a node notices within seconds that a connection is dead.

use futures::channel::oneshot;
use libp2p::Stream;
use libp2p::swarm::ConnectionId;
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
    /// Time of the latest step.
    pub stepped: Option<Instant>,
}

/// Next step of a [`Probe`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Step {
    Wait,
    Ask,
    /// The peer has not answered in time.
    Close,
}

impl Probe {
    /// Returns the next step. A peer is asked once, and again and again if `is_used` is true.
    pub fn step(&mut self, now: Instant, is_used: bool) -> Step {
        let before = self.stepped.replace(now);
        if before.is_some_and(|before| now >= before + CONNECTIONS.probe) {
            // This node has stood still itself, and has perhaps not read the answer yet.
            self.asked = None;
            self.answer = None;
        }
        let Some(answer) = &mut self.answer else {
            let is_due = self.asked.is_none_or(|at| is_used && now >= at + CONNECTIONS.probe);
            return if is_due { Step::Ask } else { Step::Wait };
        };
        let is_late = self.asked.is_none_or(|at| now >= at + CONNECTIONS.probe_answer);
        let step = match answer.try_recv() {
            Ok(None) if !is_late => return Step::Wait,
            Ok(None) => Step::Close,
            Ok(Some(Err(OpenError::TimedOut))) => Step::Close,
            // Even a refusal is a sign of life.
            _ => Step::Wait,
        };
        self.answer = None;
        step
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
            (Some(OpenError::TimedOut), Step::Close),
            (Some(OpenError::NotSpoken), Step::Wait),
            (None, Step::Wait),
        ] {
            let mut probe = Probe::default();
            assert_eq!(probe.step(began, false), Step::Ask, "a new connection may be dead");
            let (reply, answered) = oneshot::channel();
            probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
            assert_eq!(probe.step(later, true), Step::Wait, "the peer has time to answer");
            match answer {
                Some(error) => drop(reply.send(Err(error))),
                None => drop(reply),
            }
            assert_eq!(probe.step(later, true), next);
            assert_eq!(probe.step(later, false), Step::Wait, "the connection is not used");
            assert_eq!(probe.step(later, true), Step::Ask);
        }
        let (_reply, answered) = oneshot::channel();
        let late = began + CONNECTIONS.probe_answer;
        let mut probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
        assert_eq!(probe.step(late - CONNECTIONS.probe / 2, true), Step::Wait);
        assert_eq!(probe.step(late, true), Step::Close);
    }

    #[test]
    fn a_node_that_has_stood_still_asks_again() {
        let began = Instant::now();
        let (reply, answered) = oneshot::channel();
        let mut probe = Probe { asked: Some(began), answer: Some(answered), ..Probe::default() };
        assert_eq!(probe.step(began, true), Step::Wait);
        drop(reply.send(Err(OpenError::TimedOut)));
        assert_eq!(probe.step(began + CONNECTIONS.probe_answer, true), Step::Ask);
    }
}
