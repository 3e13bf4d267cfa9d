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

use crate::running::prefetch::of_ticket;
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
        self.pause(job);
        self.jobs.input(self.node.now(), job, input);
    }

    /// Passes an event to the state machines of all jobs.
    pub fn input_all(&mut self, input: Input) {
        self.jobs.ids().into_iter().for_each(|job| self.input(job, input.clone()));
    }

    /// Handles the expired timers of all jobs.
    pub fn tick(&mut self) {
        let now = self.node.now();
        for job in self.jobs.due(now) {
            self.pause(job);
            self.jobs.tick(now, job);
        }
    }

    /// Tells the state machine of a native job which chunks have started, and lets no others start until [`Context::resume`].
    /// Otherwise it could give one away that has already acted on the world.
    fn pause(&mut self, job: JobId) {
        let Some(state) = self.jobs.get_mut(&job) else { return };
        if state.manifest.description.is_native() && state.member.must_know_starts() {
            state.is_paused = true;
            for ticket in self.node.pool.pause(state.number.into()) {
                let (_, chunk) = of_ticket(ticket);
                state.member.handle(self.node.now(), Input::Started { chunk });
            }
        }
    }

    /// Lets the chunks of a job start again, after the actions of its state machine have been carried out.
    pub fn resume(&mut self, job: JobId) {
        if let Some(state) = self.jobs.get_mut(&job)
            && std::mem::take(&mut state.is_paused)
        {
            self.node.pool.resume(state.number.into());
        }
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
