//! Jobs of a run at the node: passes their events to [`Lanes`], and carries out its actions.

use std::pin::Pin;
use std::task::Poll;

use coordinator_free::io::Notice;
use essaim_jobs::{Diagnostic, JobId, NodeId};
use essaim_node::{Bound, ChunkLabels, End, Progress, Segment, own_bound};
use essaim_service::report::format::count;
use essaim_service::report::labels::peer_label;
use essaim_service::report::{Error, Reporter};
use essaim_service::{Opened, Service};
use futures::stream::{self, BoxStream, SelectAll};
use futures::{FutureExt, StreamExt};
use serde_json::json;
use tokio::runtime::Handle;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tracing::{Instrument, Span, debug, debug_span};

use super::lane::{Added, Deleted, JobEnd, Lane, Request};
use super::{Action, Hold, LaneJob, LaneKind, Lanes, sum};

/// Maximum number of queued requests of the sources.
const REQUESTS: usize = 16;

/// Job of a run that is running, or still on the disk.
#[derive(Debug)]
pub struct Job {
    pub opened: Opened,
    pub labels: ChunkLabels,
    /// Length of the job's input, in bytes, if that is a segment of a stream.
    pub bytes: u64,
    fatal: Option<Notice>,
    ended: Option<oneshot::Sender<JobEnd>>,
    deleted: Option<Deleted>,
    span: Span,
}

impl LaneJob<Job> {
    /// Returns the latest progress of the job.
    pub fn progress(&self) -> Progress {
        let of_end = self.end.as_ref().map(|end| end.progress.clone());
        of_end.unwrap_or_else(|| self.job.opened.progress.borrow().clone())
    }
}

enum Event {
    Request(Request),
    /// A source has opened a job, or has failed to.
    Opened(LaneKind, Option<Box<Added>>),
    Notice(JobId, Notice),
    /// A job has ended, or its node has.
    Ended(JobId, Option<Box<End>>),
    /// The holder of a job wants it deleted, or has gone.
    LetGo(JobId, Option<Deleted>),
    Deleted(LaneKind, Option<Error>),
}

/// Event that the follower of a run may want to know of. Its job is still among the lanes.
#[derive(Debug)]
pub enum News {
    Notice(JobId, Notice),
    Ended(JobId),
    /// The node has ended without leaving a job.
    NodeEnded,
    /// A lane cannot go on, or one of its jobs remains on the disk.
    Failed(LaneKind, Error),
    /// Only the lanes have changed.
    Nothing,
}

/// Jobs of a run.
pub struct Jobs {
    pub lanes: Lanes<Job>,
    service: Service,
    reporter: Reporter,
    events: SelectAll<BoxStream<'static, Event>>,
    /// Sources that wait for the permission to open a job, the earliest first.
    asking: Vec<(LaneKind, oneshot::Sender<oneshot::Sender<Added>>)>,
}

impl Jobs {
    /// Creates a run without jobs, and the entrance of its lane for pushed inputs.
    pub fn new(service: &Service, reporter: Reporter) -> (Jobs, Lane) {
        let (requests, mut requested) = mpsc::channel(REQUESTS);
        let events =
            stream::poll_fn(move |context| requested.poll_recv(context)).map(Event::Request);
        let service = service.clone();
        let events = stream::select_all([events.boxed()]);
        let lane = Lane {
            service: service.clone(),
            kind: LaneKind::Pushed,
            requests,
            runtime: Handle::current(),
        };
        (Jobs { lanes: Lanes::default(), service, reporter, events, asking: Vec::new() }, lane)
    }

    /// Starts a run that consists of pushed jobs alone. Its task ends when the entrance is dropped, and
    /// all jobs are deleted or left. The reporter gets the warnings that concern several jobs.
    pub fn start(service: &Service, reporter: Reporter) -> (Lane, JoinHandle<()>) {
        let (mut jobs, lane) = Jobs::new(service, reporter);
        let run = async move {
            while !jobs.events.is_empty() {
                if let News::Failed(_, error) = jobs.next().await {
                    tracing::warn!(%error, "a job remains on the disk");
                }
                jobs.act().await;
            }
        };
        (lane, tokio::spawn(run.instrument(debug_span!(parent: None, "run"))))
    }

    /// Adds a job that the node has opened.
    pub fn add(
        &mut self,
        kind: LaneKind,
        mut opened: Opened,
        is_transient: bool,
    ) -> Option<&mut Job> {
        let id = opened.id;
        let span = debug_span!("lane", kind = ?kind, job = %opened.id.short());
        debug!(parent: &span, "job added");
        let mut notices = std::mem::replace(&mut opened.notices, mpsc::channel(1).1);
        let mut ended = Some(std::mem::replace(&mut opened.ended, oneshot::channel().1));
        let mut end = None;
        let events = stream::poll_fn(move |context| {
            if let Some(Poll::Ready(last)) =
                ended.as_mut().map(|ended| Pin::new(ended).poll(context))
            {
                ended = None;
                end = Some(Event::Ended(id, last.ok().map(Box::new)));
                notices.close();
            }
            // All notices come before the end.
            match std::task::ready!(notices.poll_recv(context)) {
                Some(notice) => Poll::Ready(Some(Event::Notice(id, notice))),
                None if ended.is_some() => Poll::Pending,
                None => Poll::Ready(end.take()),
            }
        });
        self.events.push(events.boxed());
        let labels = ChunkLabels::new(Segment::of(&opened));
        let job = Job { opened, labels, bytes: 0, fatal: None, ended: None, deleted: None, span };
        self.lanes.on_open(id, kind, is_transient, job);
        self.lanes.entry(id).map(|entry| &mut entry.job)
    }

    /// Waits for the next event, and tells the lanes. [`Jobs::act`] must follow. No event is lost if the
    /// future is dropped.
    pub async fn next(&mut self) -> News {
        if self.events.is_empty() {
            std::future::pending::<()>().await;
        }
        self.events.next().await.and_then(|event| self.handle(event)).unwrap_or(News::Nothing)
    }

    fn handle(&mut self, event: Event) -> Option<News> {
        match event {
            Event::Request(Request::Failed(error)) => {
                return Some(News::Failed(LaneKind::Combine, error));
            }
            Event::Request(Request::Ask(kind, answer)) => {
                self.lanes.on_ask(kind);
                self.asking.push((kind, answer));
            }
            Event::Opened(kind, added) => {
                self.lanes.on_settled(kind);
                let Added { job, is_transient, ended, released } = *added?;
                let id = job.id;
                self.add(kind, job, is_transient)?.ended = Some(ended);
                if kind == LaneKind::Pushed {
                    self.expect(released.map(move |deleted| Event::LetGo(id, deleted.ok())));
                }
            }
            Event::Notice(id, notice) => {
                if let Notice::Outvoted { workers, .. } = &notice {
                    let doubts = workers.iter().filter_map(|peer| self.lanes.on_caught(id, *peer));
                    doubts.for_each(|(peer, results)| report_doubt(&self.reporter, peer, results));
                } else if matches!(
                    notice,
                    Notice::Failed { retried: false, .. } | Notice::Disagreement { .. }
                ) {
                    self.lanes.entry(id)?.job.fatal.get_or_insert_with(|| notice.clone());
                }
                return Some(News::Notice(id, notice));
            }
            Event::Ended(id, None) => {
                let job = &mut self.lanes.entry(id)?.job;
                job.opened.outputs.close();
                job.ended = None;
                if self.lanes.entry(id)?.kind == LaneKind::Pushed {
                    self.lanes.on_end(id, End { reason: None, ..sum([]) }, &Bound::default());
                }
                return Some(News::NodeEnded);
            }
            Event::Ended(id, Some(end)) => {
                let own = own_bound(&self.lanes.entry(id)?.job.opened.outputs);
                let doubts = self.lanes.on_end(id, End::clone(&end), &own);
                doubts
                    .into_iter()
                    .for_each(|(peer, results)| report_doubt(&self.reporter, peer, results));
                let bounds = (own, self.lanes.bound);
                let job = &mut self.lanes.entry(id)?.job;
                let end = JobEnd { end: *end, fatal: job.fatal.take(), bounds };
                // The holder may have gone.
                job.ended.take().map(|to| to.send(end).ok());
                return Some(News::Ended(id));
            }
            Event::LetGo(id, deleted) => {
                self.lanes
                    .on_let_go(id, if deleted.is_some() { Hold::Released } else { Hold::Dropped });
                self.lanes.entry(id)?.job.deleted = deleted;
            }
            Event::Deleted(kind, error) => {
                self.lanes.on_settled(kind);
                return Some(News::Failed(kind, error?));
            }
        }
        None
    }

    /// Carries out the actions of the lanes.
    pub async fn act(&mut self) {
        while let Some(action) = self.lanes.poll() {
            match action {
                Action::Answer(kind, is_permitted) => {
                    let answer = self.asking.extract_if(.., |(of, _)| *of == kind).next();
                    if let Some((_, answer)) = answer
                        && is_permitted
                    {
                        let (place, added) = oneshot::channel();
                        // A source that has gone drops the place.
                        let _ = answer.send(place);
                        self.expect(
                            added.map(move |added| Event::Opened(kind, added.ok().map(Box::new))),
                        );
                    }
                }
                Action::Cancel(id) => self.service.cancel(id).await,
                Action::Leave(id, grace) => {
                    if let Some(entry) = self.lanes.entry(id) {
                        self.service.leave(&mut entry.job.opened, grace).await;
                    }
                }
                Action::Delete(entry) => {
                    let LaneJob { id, kind, job: Job { opened, deleted, span, .. }, .. } = *entry;
                    let home = self.service.home();
                    let delete = tokio::task::spawn_blocking(move || {
                        let result = home.forget(id);
                        // The node of another process would delete a transient job, too.
                        drop(opened);
                        debug!(parent: &span, "job deleted");
                        let unheard = match deleted {
                            Some(to) => to.send(result).err(),
                            None => Some(result),
                        };
                        unheard?.err()
                    });
                    self.expect(
                        delete.map(move |deleted| Event::Deleted(kind, deleted.ok().flatten())),
                    );
                }
            }
        }
    }

    fn expect(&mut self, event: impl Future<Output = Event> + Send + 'static) {
        self.events.push(stream::once(event).boxed());
    }
}

impl std::fmt::Debug for Jobs {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.lanes.fmt(f)
    }
}

impl Drop for Jobs {
    /// Wakes the readers of the outputs, also while the runtime ends.
    fn drop(&mut self) {
        self.lanes.take_all().iter().for_each(|entry| entry.job.opened.outputs.close());
    }
}

/// Warns that a peer with a wrong result has returned `results` results in other jobs of the run.
fn report_doubt(reporter: &Reporter, peer: NodeId, results: u32) {
    let message = format!(
        "the output so far may be wrong: machine {} has returned a wrong result, and {} in earlier \
         parts of the input",
        peer_label(&peer),
        count(results.into(), "other one")
    );
    let warning =
        Diagnostic::new(message, "give the input again, with --trust quorum or --wrong-below");
    let fields = json!({ "message": warning.message, "hint": warning.hint, "results": results });
    reporter.report(format!("essaim: {warning}"), "doubted", fields);
}
