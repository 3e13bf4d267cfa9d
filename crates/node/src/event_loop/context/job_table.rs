//! Table of the jobs in which a node takes part, or whose files it fetches.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::time::Duration;

use coordinator_free::io::Input;
use essaim_jobs::{AuthorId, JobId, NodeId};
use tokio::sync::watch;
use tokio::time::Instant;

use super::room::{Expected, Open, to_drop, to_give_up};
use crate::job::{AuthorSide, JobState};
use crate::lending::weights::AuthorPlace;
use crate::running::source::Holders;

/// Maximum number of jobs in which a node takes part at the same time.
pub const MAX_JOBS: usize = 64;
/// Maximum number of jobs whose program and data a node fetches at the same time.
const MAX_JOINING: usize = 64;

/// Table of this node's jobs.
#[derive(Default)]
pub struct JobTable {
    open: BTreeMap<JobId, JobState>,
    /// Job identifiers, indexed by the job's number in the worker pool.
    numbers: HashMap<u32, JobId>,
    next_number: u32,
    /// Jobs whose state machines may have outputs.
    touched: BTreeSet<JobId>,
    /// Jobs whose program and data are being fetched.
    joining: HashMap<JobId, Joining>,
}

/// Job whose program and data are being fetched. Its announcement has cost nothing, so the job has
/// no place in the table yet.
struct Joining {
    author: AuthorId,
    /// Node of the author, if it has announced the job itself.
    node: Option<NodeId>,
    since: Instant,
    /// Nodes that may have the files.
    holders: watch::Sender<Holders>,
}

impl JobTable {
    pub fn get(&self, job: &JobId) -> Option<&JobState> {
        self.open.get(job)
    }

    pub fn get_mut(&mut self, job: &JobId) -> Option<&mut JobState> {
        self.open.get_mut(job)
    }

    pub fn contains(&self, job: &JobId) -> bool {
        self.open.contains_key(job)
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub fn len(&self) -> usize {
        self.open.len()
    }

    /// Returns the states of all jobs in which this node takes part.
    pub fn states(&self) -> impl Iterator<Item = &JobState> {
        self.open.values()
    }

    /// Returns mutable references to the states of all jobs in which this node takes part.
    pub fn states_mut(&mut self) -> impl Iterator<Item = &mut JobState> {
        self.open.values_mut()
    }

    /// Returns the identifiers of all jobs in which this node takes part.
    pub fn ids(&self) -> Vec<JobId> {
        self.open.keys().copied().collect()
    }

    /// Returns the identifiers of all unfinished jobs submitted by this node's user.
    pub fn own(&self) -> Vec<JobId> {
        self.open.iter().filter(|(_, state)| state.author.is_some()).map(|(job, _)| *job).collect()
    }

    /// Returns the part of a job's state that exists only on the author's node. Returns `None` at
    /// other nodes.
    pub fn author(&self, job: &JobId) -> Option<&AuthorSide> {
        self.open.get(job)?.author.as_ref()
    }

    /// Returns a mutable reference to the part of a job's state that exists only on the author's
    /// node.
    pub fn author_mut(&mut self, job: &JobId) -> Option<&mut AuthorSide> {
        self.open.get_mut(job)?.author.as_mut()
    }

    /// Returns an unused number that identifies a new job in the worker pool.
    pub fn take_number(&mut self) -> u32 {
        let number = self.next_number;
        self.next_number = self.next_number.wrapping_add(1);
        number
    }

    /// Returns the identifier of a job, given its number in the worker pool.
    pub fn by_number(&self, number: u32) -> Option<JobId> {
        self.numbers.get(&number).copied()
    }

    /// Returns the state of a job, given its number in the worker pool.
    pub fn numbered(&self, number: u32) -> Option<&JobState> {
        self.open.get(self.numbers.get(&number)?)
    }

    /// Returns a mutable reference to the state of a job, given its number in the worker pool.
    pub fn numbered_mut(&mut self, number: u32) -> Option<&mut JobState> {
        self.open.get_mut(self.numbers.get(&number)?)
    }

    /// Adds a job to the table of this node's jobs.
    pub fn insert(&mut self, job: JobId, state: JobState) {
        self.numbers.insert(state.number, job);
        self.open.insert(job, state);
        self.touched.insert(job);
    }

    /// Removes a job from the table of this node's jobs.
    pub fn remove(&mut self, job: &JobId) -> Option<JobState> {
        let state = self.open.remove(job)?;
        self.numbers.remove(&state.number);
        Some(state)
    }

    /// True if this node has reached its maximum number of jobs.
    pub fn is_full(&self) -> bool {
        self.open.len() >= MAX_JOBS
    }

    /// True if this node fetches the files of as many jobs as it can at the same time.
    pub fn is_joining_full(&self) -> bool {
        self.joining.len() >= MAX_JOINING
    }

    /// Returns the number of an author's jobs on which this node works for the author, or is about
    /// to. Jobs submitted at this node do not count.
    pub fn count_of(&self, author: &AuthorId) -> usize {
        let open = self.of_others().map(|(other, _)| other);
        let joining = self.of_joining().map(|(other, _)| other);
        open.chain(joining).filter(|other| other == author).count()
    }

    /// Returns the author of each job that was not submitted at this node, and the place of the
    /// author's node.
    pub fn of_others(&self) -> impl Iterator<Item = (AuthorId, AuthorPlace)> {
        self.states().filter_map(|state| Some((state.payer()?, state.place)))
    }

    /// Returns the author of each job whose program and data are being fetched, and the author's
    /// node, if it has announced the job itself.
    pub fn of_joining(&self) -> impl Iterator<Item = (AuthorId, Option<NodeId>)> {
        self.joining.values().map(|joining| (joining.author, joining.node))
    }

    /// Returns the job that this node drops if its table is full and `author` has no place in it.
    /// `loads` are the loads of the authors with jobs in the table, and of `author` with one job.
    /// Returns `None` if the author has a place, or if no job has to make room. Jobs submitted at
    /// this node stay.
    pub fn to_drop_for(&self, author: AuthorId, loads: &BTreeMap<AuthorId, u64>) -> Option<JobId> {
        if self.of_others().any(|(other, _)| other == author) {
            return None;
        }
        let others = self.open.iter().filter(|(_, state)| state.author.is_none());
        let open = others.map(|(job, state)| Open {
            job: *job,
            load: loads[&state.manifest.author],
            // Anybody can name a connected node as the author's.
            is_author_absent: state.is_author_absent()
                || state.author_node != Some(state.place.node),
            has_results: state.kept_bytes() > 0 || !state.custody.is_empty(),
            heard: state.author_heard,
        });
        to_drop(&open.collect::<Vec<_>>(), loads[&author])
    }

    /// Returns the job that this node stops fetching if it can fetch no more, and another one of
    /// `author` is announced. `loads` are the loads of all authors of these jobs, and `has_begun`
    /// tells if this node has stored data for an author.
    pub fn to_give_up_for(
        &self,
        author: AuthorId,
        loads: &BTreeMap<AuthorId, u64>,
        has_begun: impl Fn(AuthorId) -> bool,
    ) -> Option<JobId> {
        let expected = self.joining.iter().map(|(job, joining)| Expected {
            job: *job,
            load: loads[&joining.author],
            has_begun: has_begun(joining.author),
            since: joining.since,
        });
        to_give_up(&expected.collect::<Vec<_>>(), loads[&author], Instant::now())
    }

    /// True if the program and data of a job are being fetched.
    pub fn is_joining(&self, job: &JobId) -> bool {
        self.joining.contains_key(job)
    }

    /// Records that the program and data of a job are being fetched. `node` is the author's node,
    /// if it has announced the job itself. Returns the nodes that may have the files. The channel
    /// closes when the node no longer joins the job.
    pub fn begin_joining(
        &mut self,
        job: JobId,
        author: AuthorId,
        node: Option<NodeId>,
        holders: Holders,
    ) -> watch::Receiver<Holders> {
        let (holders, receiver) = watch::channel(holders);
        self.joining.insert(job, Joining { author, node, since: Instant::now(), holders });
        receiver
    }

    /// Records that the program and data of a job are no longer being fetched. Returns false if the
    /// job is not being joined any more.
    pub fn end_joining(&mut self, job: &JobId) -> bool {
        self.joining.remove(job).is_some()
    }

    /// Returns the author's node of a job whose program and data are being fetched. Returns `None`
    /// if only other nodes have announced the job.
    pub fn announcer(&self, job: &JobId) -> Option<NodeId> {
        self.joining.get(job)?.node
    }

    /// Records an announcement of a job. `node` is the author's node, if it has announced the job
    /// itself, and `place` is the place of the author's node.
    pub fn on_announced(&mut self, job: &JobId, node: Option<NodeId>, place: AuthorPlace) {
        if let Some(joining) = self.joining.get_mut(job) {
            joining.node = node.or(joining.node);
        }
        if let Some(state) = self.open.get_mut(job)
            && place != AuthorPlace::NOWHERE
        {
            state.place = place;
        }
    }

    /// Adds a newly connected peer as a possible source of programs and data.
    pub fn on_connected(&mut self, peer: NodeId) {
        for Joining { holders, .. } in self.joining.values() {
            // The number of connections bounds the list.
            holders.send_modify(|holders| holders.others.push(peer));
        }
    }

    /// Passes an event to the state machine of one job.
    pub fn input(&mut self, now: Duration, job: JobId, input: Input) {
        if let Some(state) = self.open.get_mut(&job) {
            crate::explanations::of_input(job, &input);
            state.member.handle(now, input);
            self.touched.insert(job);
        }
    }

    /// Returns the jobs whose state machines have handled something since the last call.
    pub fn take_touched(&mut self) -> BTreeSet<JobId> {
        std::mem::take(&mut self.touched)
    }

    /// Returns the time at which the next timer of any job expires.
    pub fn next_deadline(&self) -> Option<Duration> {
        self.open.values().filter_map(|state| state.member.deadline()).min()
    }

    /// Returns the jobs that have expired timers.
    pub fn due(&self, now: Duration) -> Vec<JobId> {
        let is_due = |state: &JobState| state.member.deadline().is_some_and(|at| at <= now);
        self.open.iter().filter(|(_, state)| is_due(state)).map(|(job, _)| *job).collect()
    }

    /// Handles the expired timers of a job.
    pub fn tick(&mut self, now: Duration, job: JobId) {
        if let Some(state) = self.open.get_mut(&job) {
            state.member.tick(now);
            self.touched.insert(job);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_job_counts_for_its_author_while_its_files_are_fetched() {
        let mut jobs = JobTable::default();
        let [one, two] = [1, 2].map(|number| AuthorId([number; 32]));
        for number in 1..=3 {
            drop(jobs.begin_joining(JobId([number; 32]), one, None, Holders::default()));
        }
        assert_eq!((jobs.count_of(&one), jobs.count_of(&two)), (3, 0));
        assert!(jobs.end_joining(&JobId([1; 32])));
        assert_eq!(jobs.count_of(&one), 2);
    }
}
