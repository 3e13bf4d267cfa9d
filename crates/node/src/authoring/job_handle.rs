//! Handle of a submitted job, which gives access to its outputs and progress.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator_free::io::{Notice, View};
use coordinator_free::message::Reason;
use coordinator_free::{Checks, MemberView};
use essaim_jobs::{JobId, Manifest, NodeId};
use essaim_store::{Inputs, Outputs};
use essaim_worker::{DataFile, ProgramSpec};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot, watch};

use super::handover::Handed;
use crate::observing::diagnosis::standby::StandbyNotice;
use crate::observing::snapshot::{JobSnapshot, Traffic};
use crate::running::assets;
use crate::segment::Segment;
use crate::tabs::offer::BROWSERS;

/// Handle of a job submitted by this node's user.
#[derive(Debug)]
pub struct Job {
    /// Identifier of the job.
    pub id: JobId,
    /// Manifest that describes the job.
    pub manifest: Arc<Manifest>,
    /// Data files that the program may read.
    pub(crate) data: Arc<[DataFile]>,
    /// Number of nodes banned from the job because of wrong results in earlier jobs.
    pub distrusted: usize,
    /// Inputs of the job's chunks.
    pub inputs: Arc<Inputs>,
    /// Outputs of the job's chunks, each available as soon as it is final.
    pub outputs: Arc<Outputs>,
    /// True if the job was started before and is now continued.
    pub again: bool,
    /// Number of chunks whose outputs were reused from earlier jobs.
    pub reused: u32,
    /// Queue of notices for the user about the job. Final outputs are not reported here. If nothing
    /// reads the notices, the newest are dropped.
    pub notices: mpsc::Receiver<Notice>,
    /// Progress of the job, updated about ten times per second.
    pub progress: watch::Receiver<Progress>,
    /// Channel that reports the end of the job.
    pub ended: oneshot::Receiver<End>,
}

impl Job {
    /// Returns the arguments, environment and data files of the program.
    #[must_use]
    pub fn spec(&self) -> ProgramSpec {
        assets::spec(&self.manifest, &self.data)
    }
}

impl Job {
    /// Returns the handle of a new job without earlier results, whose node reports on `channels`.
    pub fn on_channels(
        id: JobId,
        Segment { manifest, inputs, outputs }: Segment,
        data: Arc<[DataFile]>,
        channels: (mpsc::Receiver<Notice>, watch::Receiver<Progress>, oneshot::Receiver<End>),
    ) -> Job {
        let (notices, progress, ended) = channels;
        Job {
            id,
            manifest,
            data,
            distrusted: 0,
            inputs,
            outputs,
            again: false,
            reused: 0,
            notices,
            progress,
            ended,
        }
    }
}

impl Segment {
    /// Treats a submitted job as one part (segment) of a longer run.
    #[must_use]
    pub fn of(job: &Job) -> Segment {
        let manifest = Arc::clone(&job.manifest);
        let inputs = Arc::clone(&job.inputs);
        let outputs = Arc::clone(&job.outputs);
        Segment { manifest, inputs, outputs }
    }
}

/// View of a job that the author's node works on. Unlike a [`Job`], anybody in the process can get
/// one.
#[derive(Clone, Debug)]
pub struct OpenJob {
    /// Manifest, inputs and outputs of the job.
    pub segment: Segment,
    /// Progress of the job. The channel keeps the last value after the end of the job.
    pub progress: watch::Receiver<Progress>,
    /// State of the job at the time of the request.
    pub snapshot: JobSnapshot,
}

/// Progress of a job.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Progress {
    /// Number of chunks whose results are final (sealed).
    pub sealed: u32,
    /// Number of failed chunks that will not run again. They are included in `sealed`.
    pub given_up: u32,
    /// Number of chunks in the job.
    pub chunks: u32,
    /// Number of chunks with final (sealed) results, for each node that ran them. Chunks taken from
    /// earlier jobs are not included. Those of this node's browsers count for [`BROWSERS`].
    pub by: BTreeMap<NodeId, u32>,
    /// Statistics on the verification of peers' results.
    pub checks: Checks,
    /// Nodes that work on the job, with the number of chunks assigned to each node. `None` before
    /// the first report.
    pub view: Option<View>,
    /// Number of peers connected to this node. Some may not be members of the job.
    pub connected: usize,
    /// True if peers have taken over the job, because this node is leaving it.
    pub is_handed_over: bool,
    /// Nodes that do not work on the job at the moment, each with the reason.
    pub standby: Vec<(NodeId, StandbyNotice)>,
    /// Nodes that work slowly, because other programs use their machines.
    pub slowed: BTreeSet<NodeId>,
}

impl Progress {
    /// Returns the number of cores with which this node's browsers work on the job.
    pub fn browser_cores(&self) -> u16 {
        let mut members = self.view.iter().flat_map(|view| &view.members);
        members.find(|member| member.node == BROWSERS).map_or(0, |tabs| tabs.load.threads)
    }

    /// Returns the peers that take part in the job and respond. `me` is this node.
    pub fn live_peers(&self, me: NodeId) -> impl Iterator<Item = &MemberView> {
        let members = self.view.iter().flat_map(|view| &view.members);
        members.filter(move |member| ![me, BROWSERS].contains(&member.node) && member.alive)
    }
}

/// Final report on a job that has ended, or that was left by its author's node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct End {
    /// Reason why the job has ended. `None` if only this node has left the job.
    pub reason: Option<Reason>,
    /// Error that made this node leave the job, such as a full disk.
    pub trouble: Option<String>,
    /// Result of handing the job over to peers, if the author has done so.
    pub handed: Option<Handed>,
    /// Progress of the job when it ended.
    pub progress: Progress,
    /// Number and size of the messages sent and received by this node for the job.
    pub traffic: Traffic,
}
