//! Jobs submitted by one `essaim run` command: several if the input is endless, otherwise one. An
//! endless input is divided into segments, and each segment is a job. Few segments are open at the
//! same time. A segment whose outputs have been written is forgotten.

mod events;
mod queue;
mod sizing;

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

use coordinator_free::io::Notice;
use coordinator_free::message::Reason;
use essaim_jobs::{FailureKind, FailureNote, JobId, NodeId};
use essaim_node::{
    BROWSERS, Bound, ChunkLabels, End, Handed, OutputsBound, Progress, ProgressExt, Segment,
    Traffic,
};
use essaim_service::report::Error;
use essaim_service::{Continuing, Opened, OpenedExt, Service, ServiceExt, Storage, blocking};
use essaim_store::is_full;
use serde_json::{Value, json};

use self::queue::SegmentSender;
use self::sizing::{Sample, Sizing};
use super::combine::CombineJobs;
use super::divide::Divider;
use super::failures::Failures;
use super::files::not_stored;
use super::input::{FilledDraft, Source};
use super::template::JobTemplate;
use super::view::JobView;

pub use self::events::Event;
pub use self::queue::SegmentQueue;

/// Maximum number of standard input segments stored on the disk at the same time. The segment that
/// is being read does not count.
const MAX_OPEN: usize = 3;

/// Rest of standard input, to be processed by later jobs.
pub struct StreamInput {
    /// Handle to the thread that reads standard input.
    pub source: Source,
    /// Properties shared by all jobs of the command.
    pub template: Arc<JobTemplate>,
    /// Length of the first segment of standard input, in bytes.
    pub first_bytes: u64,
}

/// Job that is still running, or whose outputs have not been written yet.
struct OpenSegment {
    job: Opened,
    labels: ChunkLabels,
    /// Length of the job's input, in bytes.
    bytes: u64,
    end: Option<End>,
}

impl OpenSegment {
    fn progress(&self) -> Progress {
        match &self.end {
            Some(end) => end.progress.clone(),
            None => self.job.progress.borrow().clone(),
        }
    }

    fn is_done(&self) -> bool {
        self.end.as_ref().is_some_and(|end| end.reason == Some(Reason::Done))
    }
}

/// Jobs submitted by one command, with their progress.
pub struct Segments {
    open: VecDeque<OpenSegment>,
    stream: Option<StreamInput>,
    combine: Option<CombineJobs>,
    divider: Divider,
    /// For each chunk that was completed in parts, the worker of its last part.
    divided: Vec<NodeId>,
    /// Number of chunks that the jobs count as failed, but that are run in parts.
    dividing: u32,
    me: NodeId,
    sizing: Sizing,
    began: Instant,
    /// Index of the next chunk, counted across all jobs of the run.
    next_chunk: u32,
    /// Identifier of the job that was submitted last.
    latest: JobId,
    /// Total chunk counts and network traffic of the finished jobs deleted from the disk.
    forgotten: End,
    /// Number of finished jobs deleted from the disk.
    forgotten_count: u64,
    /// Total input length of the finished jobs deleted from the disk, in bytes.
    forgotten_bytes: u64,
    queue: SegmentSender,
    /// Error that occurred while reading the input.
    trouble: Option<Error>,
    /// Reason why a finished job has remained on the disk after the end of the input.
    remains: Option<Error>,
    failures: Failures,
    /// Evidence about the ended jobs' results from strangers.
    bound: Bound,
    is_streamed: bool,
    is_cut_short: bool,
    is_left: bool,
}

impl Segments {
    /// Creates the state of a run from its first job. `stream` is the unread rest of the input, and
    /// `combine` are the jobs that combine outputs, if there are any. The queue gives the segments
    /// to the writer of the outputs. `me` is this node.
    pub fn new(
        job: Opened,
        stream: Option<StreamInput>,
        combine: Option<CombineJobs>,
        divider: Divider,
        me: NodeId,
    ) -> (Segments, SegmentQueue) {
        let (sender, queue) = queue::channel(MAX_OPEN);
        let mut segments = Segments {
            open: VecDeque::new(),
            is_streamed: stream.is_some(),
            combine,
            divider,
            divided: Vec::new(),
            dividing: 0,
            me,
            sizing: Sizing::default(),
            began: Instant::now(),
            next_chunk: 0,
            latest: job.id,
            forgotten: empty(),
            forgotten_count: 0,
            forgotten_bytes: 0,
            queue: sender,
            trouble: None,
            remains: None,
            failures: Failures::default(),
            bound: Bound::default(),
            is_cut_short: false,
            is_left: false,
            stream: None,
        };
        segments.push(job, stream.as_ref().map_or(0, |stream| stream.first_bytes));
        segments.stream = stream;
        segments.close_queue_at_end();
        (segments, queue)
    }

    fn push(&mut self, job: Opened, bytes: u64) {
        self.queue.send(Segment::of(&job));
        self.latest = job.id;
        self.next_chunk = job.manifest.first_chunk + job.manifest.chunks;
        let labels = ChunkLabels::new(Segment::of(&job));
        self.open.push_back(OpenSegment { job, labels, bytes, end: None });
        self.measure();
    }

    /// Closes the queue of jobs if no more input will be read. The queue passes the jobs to the
    /// writer of the outputs.
    fn close_queue_at_end(&mut self) {
        if self.stream.is_none() {
            self.queue.close();
        }
    }

    /// True if another job may be started, because the running jobs are nearly finished.
    fn may_open(&self) -> bool {
        self.open.len() < MAX_OPEN
            && (self.sizing.is_nearly_idle() || self.open.iter().all(|open| open.end.is_some()))
    }

    /// Submits a job for the newly read segment of the input, and requests the next segment.
    /// Returns the fields of the event for a program, if the segment has any chunk.
    pub async fn open(&mut self, service: &Service, filled: Option<FilledDraft>) -> Option<Value> {
        let Some(FilledDraft { draft, is_last, trouble }) = filled else {
            let message = "the thread that reads standard input has stopped";
            self.end_input(Error::new(message, "please report it"));
            return None;
        };
        let stream = self.stream.as_ref()?;
        let (chunks, bytes) = (draft.chunks(), draft.bytes());
        let rule =
            if stream.template.options.resume { Continuing::Always } else { Continuing::Never };
        let submission = (chunks > 0).then(|| stream.template.submission(draft, self.next_chunk));
        if let Some(trouble) = trouble {
            self.end_input(trouble);
        } else if is_last {
            self.stream = None;
        } else {
            self.order(&service.home());
        }
        let mut fields = None;
        if let Some(submission) = submission {
            let name = submission.description.name.clone();
            match service.open(submission, rule).await {
                Ok(job) => {
                    let id = job.id.to_string();
                    fields =
                        Some(json!({ "job": id, "name": name, "chunks": chunks, "bytes": bytes }));
                    self.push(job, bytes);
                }
                Err(error) => self.end_input(error),
            }
        }
        self.close_queue_at_end();
        fields
    }

    /// Stops reading standard input because of an error. The part that was read is still run and
    /// written.
    fn end_input(&mut self, trouble: Error) {
        self.trouble.get_or_insert(trouble);
        self.stream = None;
        self.close_queue_at_end();
    }

    /// Stops reading standard input, which leaves the output incomplete.
    pub fn stop_reading(&mut self) {
        self.is_cut_short |= self.stream.take().is_some();
        self.close_queue_at_end();
    }

    /// Deletes the jobs whose outputs have been written, and requests more input. Blocks for a
    /// moment.
    pub fn tick(&mut self, home: &Storage) {
        match self.forget_written(home) {
            Ok(()) => {}
            Err(error) if self.stream.is_some() => self.end_input(error),
            Err(error) => self.remains = Some(error),
        }
        if self.stream.is_some() {
            self.measure();
            self.order(home);
        }
        if let Some(stream) = &self.stream {
            stream.source.inform(self.may_open(), self.open.len());
        }
    }

    /// Requests the next segment of standard input, if the reader is idle.
    fn order(&mut self, home: &Storage) {
        let Some(stream) = self.stream.as_mut().filter(|stream| stream.source.wants_a_draft())
        else {
            return;
        };
        let size = self.sizing.size();
        match blocking(|| stream.template.draft(home)) {
            Ok(draft) => stream.source.order(draft, size),
            // Space becomes free when an open segment is forgotten.
            Err(error) if is_full(&error) && !self.open.is_empty() => {}
            Err(error) => self.end_input(not_stored(home.dir(), &error)),
        }
    }

    /// Measures the current throughput of the swarm.
    fn measure(&mut self) {
        let sample = self.sample();
        self.sizing.add(self.began.elapsed(), sample);
    }

    fn sample(&self) -> Sample {
        let mut sample = Sample { sealed: self.forgotten_bytes, ..Sample::default() };
        for open in &self.open {
            let progress = open.progress();
            let sealed =
                open.bytes * u64::from(progress.sealed) / u64::from(progress.chunks.max(1));
            sample.sealed += sealed;
            sample.open += open.bytes - sealed;
            sample.chunks += u64::from(progress.chunks - progress.sealed.min(progress.chunks));
            let members =
                progress.view.iter().flat_map(|view| &view.members).filter(|member| member.alive);
            let loads: Vec<_> =
                members.map(|member| member.load).filter(|load| load.threads > 0).collect();
            sample.threads += loads.iter().map(|load| u64::from(load.threads)).sum::<u64>();
            let known: Vec<f64> = loads
                .iter()
                .map(|load| f64::from(load.chunk_micros))
                .filter(|t| *t > 0.0)
                .collect();
            if !known.is_empty() && open.bytes > 0 {
                let seconds = known.iter().sum::<f64>() / known.len() as f64 / 1e6;
                sample.seconds_per_byte =
                    Some(seconds * f64::from(progress.chunks) / open.bytes as f64);
            }
        }
        sample
    }

    fn forget_written(&mut self, home: &Storage) -> Result<(), Error> {
        // A single job is kept: a fold has read all outputs before it prints anything.
        while self.is_streamed
            && self.forgotten_count < self.queue.written()
            && let Some(OpenSegment { job, labels, bytes, end: Some(end) }) =
                self.open.pop_front_if(|open| open.is_done())
        {
            add(&mut self.forgotten, &end);
            self.forgotten_bytes += bytes;
            self.forgotten_count += 1;
            let id = job.id;
            drop((job, labels));
            home.forget(id)?;
        }
        Ok(())
    }

    /// Records the end of a job. `at` is the index of the job. An incomplete job ends the others,
    /// too.
    pub async fn record_end(&mut self, service: &Service, at: usize, end: End) {
        let reason = end.reason;
        let segment = Segment::of(&self.open[at].job);
        self.failures.add(&segment, self.me, self.divider.divides(&segment));
        self.bound.add(&segment.outputs.bound());
        self.open[at].end = Some(end);
        match reason {
            Some(Reason::Done) => {}
            Some(_) => self.cancel(service).await,
            None => self.leave(service, Duration::ZERO).await,
        }
    }

    /// Counts a chunk that has failed with `note`, and returns true, if it is to be divided. `at` is
    /// the index of its job.
    pub fn divides(&mut self, at: usize, note: &FailureNote) -> bool {
        let divides = note.kind == FailureKind::Limit
            && self.divider.divides(&Segment::of(&self.open[at].job));
        self.dividing += u32::from(divides);
        divides
    }

    /// Adds the outcome of the divided chunks to the failures and the totals.
    pub fn end_dividing(&mut self) {
        self.divider.stop();
        let divided = self.divider.take_divided();
        self.failures.extend(divided.failures);
        self.bound.add(&divided.bound);
        (self.dividing, self.divided) = (divided.workers.len() as u32, divided.workers);
    }

    /// Stops the jobs that combine outputs, or run parts of a chunk. Returns true if the run
    /// combines outputs.
    pub async fn stop_combining(&mut self, service: &Service) -> bool {
        self.divider.stop();
        if let Some(combine) = &mut self.combine {
            combine.stop(service).await;
        }
        self.combine.is_some()
    }

    /// Cancels all unfinished jobs.
    pub async fn cancel(&mut self, service: &Service) {
        self.stop_reading();
        self.stop_combining(service).await;
        for open in self.open.iter().filter(|open| open.end.is_none()) {
            service.cancel(open.job.id).await;
        }
    }

    /// Hands all unfinished jobs over to the peers that work on them. The jobs can still be
    /// cancelled for the time `grace` after the handover.
    pub async fn leave(&mut self, service: &Service, grace: Duration) {
        self.stop_reading();
        self.stop_combining(service).await;
        if !std::mem::replace(&mut self.is_left, true) {
            for open in self.open.iter_mut().filter(|open| open.end.is_none()) {
                service.leave(&mut open.job, grace).await;
            }
        }
    }

    /// Deletes the jobs of the run from the disk. If the jobs were left to their peers, only those
    /// whose outputs are written are deleted.
    ///
    /// # Errors
    /// Returns an error if a job cannot be forgotten.
    pub fn forget(&mut self, home: &Storage, is_left: bool) -> Result<(), Error> {
        if let Some(combine) = &mut self.combine {
            combine.forget_all(home);
        }
        if is_left {
            return self.forget_written(home);
        }
        self.jobs().for_each(|job| job.outputs.close());
        self.open.drain(..).try_for_each(|open| home.forget(open.job.id))?;
        self.remains.take().map_or(Ok(()), Err)
    }

    /// True if all jobs of the run are finished, including those that combine outputs.
    pub fn are_over(&self) -> bool {
        self.have_ended() && self.combine.as_ref().is_none_or(CombineJobs::are_finished)
    }

    /// True if all jobs of the run are finished, except those that combine outputs. No other
    /// segment follows then.
    pub fn have_ended(&self) -> bool {
        self.stream.is_none() && self.open.iter().all(|open| open.end.is_some())
    }

    /// True if the jobs were handed over to the peers that work on them.
    pub fn are_left(&self) -> bool {
        self.is_left
    }

    /// True if peers have taken over all jobs that have not ended for this node yet, and there is
    /// such a job.
    pub fn are_handed_over(&self) -> bool {
        let mut open = self.open.iter().filter(|open| open.end.is_none()).peekable();
        open.peek().is_some() && open.all(|open| open.job.progress.borrow().is_handed_over)
    }

    /// True if the node of another process goes on with the jobs that were left.
    pub fn are_released(&self) -> bool {
        self.jobs().any(OpenedExt::is_released)
    }

    /// True if another command has cancelled one of the jobs.
    pub fn is_cancelled(&self) -> bool {
        self.jobs().any(OpenedExt::is_cancelled)
    }

    /// True if a peer works on one of the unfinished jobs. `me` is this node.
    pub fn have_peers(&self, me: NodeId) -> bool {
        let mut open = self.open.iter().filter(|open| open.end.is_none());
        open.any(|open| open.job.progress.borrow().live_peers(me).next().is_some())
    }

    /// Returns the jobs that combine outputs, if there are any.
    pub fn combine(&mut self) -> Option<&mut CombineJobs> {
        self.combine.as_mut()
    }

    /// Returns the number of finished chunks that were used to combine outputs.
    pub fn combined(&self) -> u32 {
        self.combine.as_ref().map_or(0, |combine| combine.progress().0)
    }

    /// Returns the number of a peer's results in the jobs that are done.
    pub fn done_by(&self, peer: &NodeId) -> u32 {
        let ends = self.open.iter().filter_map(|open| open.end.as_ref()).chain([&self.forgotten]);
        ends.filter_map(|end| end.progress.by.get(peer)).sum()
    }

    /// Returns the evidence about all results from strangers, including those that combine outputs.
    pub fn bound(&self) -> Bound {
        let mut bound = self.bound;
        self.combine.iter().for_each(|combine| bound.add(&combine.bound));
        bound
    }

    /// Returns the reason why the run has ended; `None` if jobs go on elsewhere, or if a part of the
    /// input was not read.
    pub fn reason(&self) -> Option<Reason> {
        let ends = || self.open.iter().map(|open| open.end.as_ref().and_then(|end| end.reason));
        let early = [Reason::Failed, Reason::Cancelled];
        let early = early.into_iter().find(|reason| ends().any(|end| end == Some(*reason)));
        early.or((!self.is_cut_short && ends().all(|end| end.is_some())).then_some(Reason::Done))
    }

    /// Removes and returns the error that occurred while reading the input, if any.
    pub fn take_trouble(&mut self) -> Option<Error> {
        self.trouble.take()
    }

    /// Returns the failed chunks of the finished jobs.
    pub fn failures(&self) -> &Failures {
        &self.failures
    }

    /// True if standard input has not been read to its end.
    pub fn is_partial(&self) -> bool {
        self.stream.is_some() || self.is_cut_short
    }

    /// True if the input is divided into several jobs while it is read.
    pub fn is_streamed(&self) -> bool {
        self.is_streamed
    }

    /// Returns the jobs that are still running, or whose outputs have not been written yet.
    pub fn jobs(&self) -> impl Iterator<Item = &Opened> {
        self.open.iter().map(|open| &open.job)
    }

    /// Returns the identifiers of [`Segments::jobs`], and that of the last job in any case.
    pub fn latest_jobs(&self) -> BTreeSet<JobId> {
        self.jobs().map(|job| job.id).chain([self.latest]).collect()
    }

    /// Returns the job that was submitted last.
    pub fn latest(&self) -> JobId {
        self.latest
    }

    /// Returns the next unread message about a finished job. `at` is the index of the job.
    pub fn remaining_notice(&mut self, at: usize) -> Option<Notice> {
        self.open[at].job.notices.try_recv().ok()
    }

    /// Returns the labels for the chunks of a job. `at` is the index of the job.
    pub fn labels(&mut self, at: usize) -> &mut ChunkLabels {
        &mut self.open[at].labels
    }

    /// Returns the total chunk counts and network traffic of all finished jobs.
    pub fn total(&self) -> End {
        let mut total = End { reason: self.reason(), ..self.open_total() };
        add(&mut total, &self.forgotten);
        for worker in &self.divided {
            total.progress.given_up = total.progress.given_up.saturating_sub(1);
            *total.progress.by.entry(*worker).or_default() += 1;
        }
        if let Some(combine) = &self.combine {
            total.traffic.add(combine.traffic());
        }
        total
    }

    /// Returns the total chunk counts and network traffic of the finished jobs still on the disk.
    pub fn open_total(&self) -> End {
        let ends: Vec<&End> = self.open.iter().filter_map(|open| open.end.as_ref()).collect();
        let mut total = empty();
        ends.iter().for_each(|end| add(&mut total, end));
        total.trouble = ends.iter().find_map(|end| end.trouble.clone());
        let handed = ends.iter().filter(|end| end.reason.is_none()).map(|end| end.handed).reduce(
            |one, two| {
                let (one, two) = (one?, two?);
                let (blobs, bytes) = (one.blobs + two.blobs, one.bytes + two.bytes);
                Some(Handed { blobs, bytes, lonely: one.lonely + two.lonely, collected: None })
            },
        );
        total.handed = handed.flatten();
        total
    }

    /// Returns the progress of the run. `me` is this node.
    pub fn view(&self, me: NodeId) -> JobView {
        let Progress { sealed, given_up: failed, chunks, .. } = self.forgotten.progress;
        let read = self.stream.as_ref().map(|stream| stream.source.bytes());
        let mut state = JobView { sealed, failed, chunks, read, ..JobView::default() };
        state.bound = self.bound();
        let mut workers = BTreeSet::new();
        let mut add_workers = |progress: &Progress| {
            let working = progress.live_peers(me).filter(|member| member.load.threads > 0);
            workers.extend(working.map(|member| member.node));
        };
        for open in &self.open {
            let progress = open.progress();
            state.sealed += progress.sealed;
            state.failed += progress.given_up;
            state.chunks += progress.chunks;
            state.held_back += progress.checks.held;
            state.is_unchecked |= progress.checks.unchecked > 0;
            state.connected = progress.connected;
            add_workers(&progress);
            if open.end.is_none() {
                let members = progress.view.iter().flat_map(|view| &view.members);
                let tabs = members.filter(|it| it.node == BROWSERS).map(|it| it.load.threads);
                state.browser_cores = tabs.fold(state.browser_cores, u16::max);
                state.delays.add(progress, me);
            }
        }
        if let Some(combine) = &self.combine {
            combine.open().for_each(|job| add_workers(&job.progress.borrow()));
            state.combined = Some(combine.progress()).filter(|(_, chunks)| *chunks > 0);
        }
        state.failed = state.failed.saturating_sub(self.dividing);
        state.workers = workers.len();
        state
    }
}

impl Drop for Segments {
    /// Wakes the reader of the outputs, also while the runtime ends.
    fn drop(&mut self) {
        self.jobs().for_each(|job| job.outputs.close());
    }
}

/// Returns totals of zero, for adding up the counts of finished jobs.
fn empty() -> End {
    let (progress, traffic) = (Progress::default(), Traffic::default());
    End { reason: Some(Reason::Done), trouble: None, handed: None, progress, traffic }
}

/// Adds the chunk counts and network traffic of a finished job to the totals.
fn add(total: &mut End, end: &End) {
    let (all, one) = (&mut total.progress, &end.progress);
    all.sealed += one.sealed;
    all.chunks += one.chunks;
    all.given_up += one.given_up;
    all.lost_files |= one.lost_files;
    for (node, chunks) in &one.by {
        *all.by.entry(*node).or_default() += chunks;
    }
    all.checks.add(&one.checks);
    total.traffic.add(&end.traffic);
}
