//! Job state that is kept only at the author's node.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use essaim_jobs::{ChunkIndex, ChunkSet, Leaf, NodeId};

use crate::config::Config;
use crate::endgame::Endgame;
use crate::failures::Failures;
use crate::holders::Holders;
use crate::invitation::Invitations;
use crate::io::Notice;
use crate::seals::Seals;
use crate::seats::Sharing;
use crate::upload::Upload;
use crate::verification::Verification;

/// State of a job that a failure ends as soon as its finished results are stored.
#[derive(Debug)]
pub(crate) struct Halting {
    /// Notice of the failure.
    pub(crate) failure: Notice,
    /// Chunks that were finished at the failure; `None` until all members have reported theirs.
    pub(crate) awaited: Option<ChunkSet>,
    /// Time at which the job ends without the results that have not begun to arrive.
    pub(crate) until: Duration,
}

/// State of a job at its author's node: received results, failed chunks, and final outputs.
#[derive(Debug)]
pub(crate) struct Author {
    pub(crate) verification: Verification,
    pub(crate) failures: Failures,
    pub(crate) halting: Option<Halting>,
    pub(crate) seals: Seals,
    pub(crate) invitations: Invitations,
    pub(crate) endgame: Endgame,
    pub(crate) upload: Upload,
    pub(crate) holders: Holders,
    pub(crate) sharing: Sharing,
    /// Chunks whose accepted outputs are being stored.
    pub(crate) collecting: BTreeSet<ChunkIndex>,
    /// Accepted outputs that wait for the sample, each with its worker: the job's last one, or any of an open job.
    pub(crate) held_back: BTreeMap<ChunkIndex, (NodeId, Leaf)>,
    /// True if further chunks may be appended.
    pub(crate) may_grow: bool,
    /// Final chunks whose outputs are being compared with this node's own.
    pub(crate) comparing: ChunkSet,
    /// Chunks that this node has taken from members for its own idle threads.
    pub(crate) taken_home: ChunkSet,
    /// Time of the next heartbeat.
    pub(crate) heartbeat_at: Duration,
}

impl Author {
    pub(crate) fn new(config: &Config, now: Duration) -> Author {
        let open = u64::from(config.chunks).saturating_sub(config.resume.sealed.len());
        Author {
            verification: Verification::new(config, now),
            failures: Failures::new(config.resume.given_up),
            halting: None,
            seals: Seals::default(),
            invitations: Invitations::new(now, config.resume.sealed.len()),
            endgame: Endgame::Far { at: now, open },
            upload: Upload::default(),
            holders: Holders::default(),
            sharing: Sharing::default(),
            collecting: BTreeSet::new(),
            held_back: BTreeMap::new(),
            may_grow: config.is_open(),
            comparing: ChunkSet::new(),
            taken_home: ChunkSet::new(),
            heartbeat_at: now + config.tuning.author_heartbeat,
        }
    }

    /// Returns the number of results, checks and failures that the author's node remembers.
    pub(crate) fn len(&self) -> usize {
        self.verification.len() + self.failures.len()
    }

    /// Forgets the results and the holders of a step that is over. An open job may have any number of steps.
    pub(crate) fn forget_step(&mut self, chunk: ChunkIndex) {
        self.verification.forget(chunk);
        self.holders.forget(chunk);
    }

    /// True if the author's node has received a result for the chunk from `node`.
    pub(crate) fn has_vote(&self, node: NodeId, chunk: ChunkIndex) -> bool {
        self.verification.voters(chunk).contains(&node)
    }
}
