//! Course of a run that has an input: its lanes, the rest of the input, and the queue of the jobs whose
//! outputs are to be read.

use std::collections::BTreeSet;
use std::task::Poll;

use coordinator_free::message::Reason;
use essaim_jobs::{JobId, NodeId};
use essaim_node::{End, Handed, Segment};
use essaim_service::report::Error;
use essaim_service::{Continuing, Opened, Service, Storage};
use serde_json::{Value, json};

use super::stream::Stream;
use crate::input::FilledDraft;
use crate::lanes::{Hold, Job, Jobs, LaneKind, Lanes, News, sum};
use crate::queue::{self, SegmentQueue, SegmentSender};
use crate::view::JobView;

/// Next thing that happens in a run.
pub enum Event {
    Job(News),
    /// Next segment of standard input; `None` if the reader has stopped.
    Read(Option<Box<FilledDraft>>),
}

/// Course of a run.
pub struct Course {
    pub jobs: Jobs,
    stream: Option<Stream>,
    queue: SegmentSender,
    /// Job that was submitted last.
    pub latest: JobId,
    /// Number of the chunk behind the last one of the latest job.
    next_chunk: u32,
    /// Error that occurred while reading the input.
    pub trouble: Option<Error>,
    /// Reason why a finished job has remained on the disk after the end of the input.
    remains: Option<Error>,
    /// True if the input is divided into several jobs while it is read.
    pub is_streamed: bool,
    is_cut_short: bool,
}

impl Course {
    /// Begins a run with its first job. `stream` is the unread rest of the input. The queue gives the
    /// jobs of the input to the reader of the outputs.
    pub fn new(jobs: Jobs, job: Opened, stream: Option<Stream>) -> (Course, SegmentQueue) {
        let (queue, segments) = queue::channel(LaneKind::Input.room());
        let latest = job.id;
        let is_streamed = stream.is_some();
        let bytes = stream.as_ref().map_or(0, |stream| stream.bytes);
        let mut course = Course {
            jobs,
            stream,
            queue,
            latest,
            next_chunk: 0,
            trouble: None,
            remains: None,
            is_streamed,
            is_cut_short: false,
        };
        course.push(job, bytes);
        (course, segments)
    }

    fn push(&mut self, job: Opened, bytes: u64) {
        self.queue.send(job.id, Segment::of(&job));
        self.latest = job.id;
        self.next_chunk = job.manifest.description.first_chunk + job.manifest.chunks;
        self.jobs.add(LaneKind::Input, job, false).into_iter().for_each(|job| job.bytes = bytes);
        self.stream.iter_mut().for_each(|stream| stream.measure(&self.jobs.lanes));
    }

    pub fn lanes(&self) -> &Lanes<Job> {
        &self.jobs.lanes
    }

    /// Waits for the next event. No event is lost if the future is dropped.
    pub async fn next(&mut self) -> Event {
        let mut stream = self.stream.as_mut().filter(|stream| stream.may_open(&self.jobs.lanes));
        let read = std::future::poll_fn(|context| {
            stream.as_mut().map_or(Poll::Pending, |stream| stream.source.poll_next(context))
        });
        tokio::select! {
            news = self.jobs.next() => Event::Job(news),
            filled = read => Event::Read(filled.map(Box::new)),
        }
    }

    /// Carries out the actions of the lanes. A run that has stopped reads no more input.
    pub async fn act(&mut self) {
        self.is_cut_short |= self.stream.take_if(|_| self.jobs.lanes.is_stopped()).is_some();
        if self.stream.is_none() {
            self.queue.close();
        }
        self.jobs.act().await;
    }

    /// Submits a job for the newly read segment of the input, and requests the next segment.
    /// Returns the fields of the event for a program, if the segment has any chunk.
    pub async fn open(
        &mut self,
        service: &Service,
        filled: Option<Box<FilledDraft>>,
    ) -> Option<Value> {
        let Some(FilledDraft { draft, is_last, trouble }) = filled.map(|boxed| *boxed) else {
            let message = "the thread that reads standard input has stopped";
            self.end_input(Error::new(message, "please report it"));
            return None;
        };
        let stream = self.stream.as_mut()?;
        let chunks = draft.chunks();
        let bytes = draft.bytes();
        let rule = if stream.template.resumes() { Continuing::Always } else { Continuing::Never };
        let work = (chunks > 0).then(|| stream.template.submission(draft, self.next_chunk));
        stream.bytes += bytes;
        self.stream.take_if(|_| is_last);
        trouble.into_iter().for_each(|trouble| self.end_input(trouble));
        self.order(&service.home());
        let job = service.open(work?, rule).await.map_err(|error| self.end_input(error)).ok()?;
        let id = job.id.to_string();
        let name = job.manifest.description.argv0();
        let fields = json!({ "job": id, "name": name, "chunks": chunks, "bytes": bytes });
        self.push(job, bytes);
        Some(fields)
    }

    fn order(&mut self, home: &Storage) {
        if let Some(Err(error)) =
            self.stream.as_mut().map(|stream| stream.order(&self.jobs.lanes, home))
        {
            self.end_input(error);
        }
    }

    /// Stops reading standard input because of an error. The part that was read is still run and
    /// written.
    fn end_input(&mut self, trouble: Error) {
        self.trouble.get_or_insert(trouble);
        self.stream = None;
    }

    /// Records that a job of the input could not be deleted.
    pub fn on_remaining(&mut self, error: Error) {
        if self.stream.is_some() { self.end_input(error) } else { self.remains = Some(error) }
    }

    /// Releases the segments whose outputs have been written, and requests more input.
    pub fn tick(&mut self, home: &Storage) {
        self.release_written();
        self.stream.iter_mut().for_each(|stream| stream.measure(&self.jobs.lanes));
        self.order(home);
        if let Some(stream) = &self.stream {
            stream
                .source
                .inform(stream.may_open(self.lanes()), self.lanes().count(LaneKind::Input));
        }
    }

    fn release_written(&mut self) {
        // A single job is kept: a fold has read all outputs before it prints anything.
        while let Some(job) = self.queue.next_written()
            && self.is_streamed
        {
            self.jobs.lanes.on_let_go(job, Hold::Released);
        }
    }

    /// Deletes the jobs of the run from the disk. If they are `kept`, only the transient ones are deleted,
    /// and those whose outputs are written. Returns the others, and the reason why one remains unasked.
    pub fn end(mut self, home: &Storage, are_kept: bool) -> (Vec<Opened>, Option<Error>) {
        self.release_written();
        let mut kept = Vec::new();
        for entry in self.jobs.lanes.take_all() {
            let is_kept = are_kept && !entry.is_transient && !entry.is_spent();
            let job = entry.job.opened;
            job.outputs.close();
            if is_kept {
                kept.push(job);
            } else if let Err(error) = home.forget(job.id) {
                self.remains = Some(error);
            }
        }
        (kept, self.remains)
    }

    /// True if all jobs of the input are finished. No other segment follows then.
    pub fn has_ended(&self) -> bool {
        self.stream.is_none() && self.running().next().is_none()
    }

    /// True if standard input has not been read to its end.
    pub fn is_partial(&self) -> bool {
        self.stream.is_some() || self.is_cut_short
    }

    /// Returns the jobs of the input that are still running, or whose outputs have not been written yet.
    pub fn opened(&self) -> impl Iterator<Item = &Opened> {
        self.lanes().of(LaneKind::Input).map(|entry| &entry.job.opened)
    }

    /// Returns those of [`Course::opened`] that have not ended for this node.
    pub fn running(&self) -> impl Iterator<Item = &Opened> {
        self.lanes().running(LaneKind::Input).map(|job| &job.opened)
    }

    /// True if a peer works on one of the unfinished jobs. `me` is this node.
    pub fn has_peers(&self, me: NodeId) -> bool {
        self.running().any(|job| job.progress.borrow().live_peers(me).next().is_some())
    }

    /// True if a node is a member of a running job.
    pub fn has_member(&self, node: &NodeId) -> bool {
        let has = |job: &Opened| {
            let progress = job.progress.borrow();
            progress.view.iter().flat_map(|view| &view.members).any(|member| member.node == *node)
        };
        self.running().any(has)
    }

    /// Returns the nodes at which a chunk only sleeps, each with its notice.
    pub fn sleepers(&self) -> Vec<(NodeId, essaim_jobs::Diagnostic)> {
        let mut all = Vec::new();
        for job in self.running() {
            let progress = job.progress.borrow();
            let asleep = progress
                .standby
                .iter()
                .filter(|(_, notice)| notice.cause == essaim_node::Cause::LongRunning);
            all.extend(asleep.map(|(node, notice)| (*node, notice.text.clone())));
        }
        all
    }

    /// Returns the reason why the run has ended; `None` if jobs go on elsewhere, or if a part of the
    /// input was not read.
    pub fn reason(&self) -> Option<Reason> {
        let ends = || {
            self.lanes()
                .of(LaneKind::Input)
                .map(|entry| entry.end.as_ref().and_then(|end| end.reason))
        };
        let early = [Reason::Failed, Reason::Cancelled];
        let early = early.into_iter().find(|reason| ends().any(|end| end == Some(*reason)));
        early.or((!self.is_cut_short && ends().all(|end| end.is_some())).then_some(Reason::Done))
    }

    /// Returns the total chunk counts of the input's finished jobs, and the traffic of all.
    pub fn total(&self) -> End {
        let open = self.open_total();
        let End { progress, mut traffic, .. } = sum([&open, self.lanes().gone(LaneKind::Input)]);
        traffic.add(&self.lanes().gone(LaneKind::Combine).traffic);
        End { reason: self.reason(), progress, traffic, ..open }
    }

    /// Returns the total chunk counts and network traffic of the finished jobs still on the disk.
    pub fn open_total(&self) -> End {
        let ends = || self.lanes().of(LaneKind::Input).filter_map(|entry| entry.end.as_ref());
        let handed =
            ends().filter(|end| end.reason.is_none()).map(|end| end.handed).reduce(|one, two| {
                let one = one?;
                let two = two?;
                let blobs = one.blobs + two.blobs;
                let bytes = one.bytes + two.bytes;
                Some(Handed { blobs, bytes, lonely: one.lonely + two.lonely, collected: None })
            });
        let mut total = sum(ends());
        total.progress.standby = ends().flat_map(|end| end.progress.standby.clone()).collect();
        End {
            trouble: ends().find_map(|end| end.trouble.clone()),
            handed: handed.flatten(),
            ..total
        }
    }

    /// Returns the progress of the run. `me` is this node.
    pub fn view(&self, me: NodeId) -> JobView {
        let lanes = self.lanes();
        let gone = &lanes.gone(LaneKind::Input).progress;
        let combined = &lanes.gone(LaneKind::Combine).progress;
        let read = self.stream.as_ref().map(|stream| stream.source.bytes());
        let mut state = JobView { read, bound: lanes.bound, ..JobView::default() };
        state.sealed = gone.sealed;
        state.failed = gone.given_up;
        state.chunks = gone.chunks;
        let mut workers = BTreeSet::new();
        let mut combine_sealed = combined.sealed;
        let mut combine_chunks = combined.chunks;
        for entry in lanes.of(LaneKind::Input).chain(lanes.of(LaneKind::Combine)) {
            let progress = entry.progress();
            let working = progress.live_peers(me).filter(|member| member.load.threads > 0);
            workers.extend(working.map(|member| member.node));
            if entry.kind == LaneKind::Combine {
                combine_sealed += progress.sealed;
                combine_chunks += progress.chunks;
                continue;
            }
            state.sealed += progress.sealed;
            state.failed += progress.given_up;
            state.chunks += progress.chunks;
            state.held_back += progress.checks.held;
            state.connected = progress.connected;
            if entry.end.is_none() {
                state.browser_cores = state.browser_cores.max(progress.browser_cores());
                state.delays.add(progress, me);
            }
        }
        JobView {
            combined: (combine_chunks > 0).then_some((combine_sealed, combine_chunks)),
            workers: workers.len(),
            ..state
        }
    }
}
