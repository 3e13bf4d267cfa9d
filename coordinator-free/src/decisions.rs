//! Decisions of a member with their reasons, for its node's log. They are those that no [`Output`](crate::Output)
//! shows, and nothing depends on them.

use essaim_jobs::{ChunkIndex, ChunkSet, NodeId};

/// Maximum number of decisions that wait for the node. Further ones are dropped.
const WAITING: usize = 1 << 16;

/// Decision of a member about a peer, or about some chunks.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Decision {
    /// Sentence for people, in the form `decision: reason`.
    pub text: &'static str,
    /// Peer that the decision concerns, if any.
    pub peer: Option<NodeId>,
    /// Chunks that the decision concerns. May be empty.
    pub chunks: ChunkSet,
}

/// Decisions that the node has not taken yet. None are recorded until [`Decisions::enable`] is called.
#[derive(Debug, Default)]
pub(crate) struct Decisions(Option<Vec<Decision>>);

impl Decisions {
    pub(crate) fn enable(&mut self) {
        self.0.get_or_insert_default();
    }

    pub(crate) fn take(&mut self) -> Vec<Decision> {
        self.0.as_mut().map(std::mem::take).unwrap_or_default()
    }

    pub(crate) fn of_peer(&mut self, peer: NodeId, text: &'static str) {
        self.add(Some(peer), ChunkSet::new, text);
    }

    pub(crate) fn of_chunk(&mut self, peer: Option<NodeId>, chunk: ChunkIndex, text: &'static str) {
        self.add(peer, || ChunkSet::of(chunk), text);
    }

    /// Records a decision about chunks, unless there are none.
    pub(crate) fn of_chunks(
        &mut self,
        peer: Option<NodeId>,
        chunks: &ChunkSet,
        text: &'static str,
    ) {
        if !chunks.is_empty() {
            self.add(peer, || chunks.clone(), text);
        }
    }

    fn add(&mut self, peer: Option<NodeId>, chunks: impl FnOnce() -> ChunkSet, text: &'static str) {
        if let Some(waiting) = &mut self.0
            && waiting.len() < WAITING
        {
            waiting.push(Decision { text, peer, chunks: chunks() });
        }
    }
}
