//! State shared by the components of the event loop: this node's resources, its jobs, its peers and
//! its background tasks.
//!
//! A component keeps its own state private and takes the context as an argument.

mod background;
mod job_table;
mod local;
mod peers;
mod room;

use coordinator_free::io::Input;
use coordinator_free::message::Message;
use essaim_jobs::{JobId, NodeId};

use crate::wire::Direct;

pub use background::{BackgroundTasks, TaskEvent};
pub use job_table::{JobTable, MAX_JOBS};
pub use local::LocalNode;
pub use peers::Peers;

/// State shared by the components of the event loop.
pub struct Context {
    pub node: LocalNode,
    pub jobs: JobTable,
    pub peers: Peers,
    pub tasks: BackgroundTasks,
}

impl Context {
    /// Passes an event to the state machine of one job.
    pub fn input(&mut self, job: JobId, input: Input) {
        self.jobs.input(self.node.now(), job, input);
    }

    /// Passes an event to the state machines of all jobs.
    pub fn input_all(&mut self, input: Input) {
        self.jobs.input_all(self.node.now(), || input.clone());
    }

    /// Sends a message about a job to one of the job's members.
    pub fn send(&mut self, job: JobId, to: NodeId, message: Message) {
        let bytes = Direct::Member { job, message: Box::new(message) }.counted(&self.node.net);
        self.count_sent(job, bytes.len());
        self.node.post_bytes(to, bytes);
    }

    /// Adds a sent message to the traffic of a job.
    pub fn count_sent(&mut self, job: JobId, bytes: usize) {
        if let Some(state) = self.jobs.get_mut(&job) {
            state.traffic.messages_out += 1;
            state.traffic.bytes_out += bytes as u64;
        }
    }
}
