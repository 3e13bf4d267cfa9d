//! Handle of a running job.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::JobId;
use essaim_node::{Progress, Segment};
use essaim_service::Service;
use essaim_service::report::{Error, Event, Observer, Reporter, Writer};
use tokio::sync::{mpsc, watch};

use super::follow::{Ended, Followed, Follower, Orders};
use super::piece_writer::PieceWriter;
use super::view::JobView;

/// Maximum number of unread events. Further ones are dropped.
const EVENTS: usize = 1_024;
/// Maximum number of unread pieces of output. The rest waits on the disk.
const PIECES: usize = 16;

/// Handle of a running job. Dropping it cancels the job on every machine.
#[derive(Debug)]
#[must_use = "dropping the handle cancels the job"]
pub struct Run {
    follower: Follower,
    channels: Option<Channels>,
    /// Result of the job, once it has ended.
    result: Option<Result<JobView, Error>>,
}

/// Next thing that a [`Run`] has to tell.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub enum News {
    /// Piece of the output, if that goes to no file. The pieces are what `essaim run` prints.
    Output(Bytes),
    /// Event of the job. The last one of a job that has not stopped early is `done`.
    Event(Event),
}

impl Followed {
    /// Starts to follow the job in the background.
    pub(super) fn spawn(self, service: &Service) -> Run {
        Run { follower: Follower::spawn(self, service.clone()), channels: None, result: None }
    }
}

impl Run {
    /// Returns the identifier of the job. If the input is endless, further jobs follow it.
    #[must_use]
    pub fn job(&self) -> JobId {
        self.follower.job
    }

    /// Returns a channel with the state of the job, which is updated ten times per second.
    #[must_use]
    pub fn view(&self) -> watch::Receiver<JobView> {
        self.follower.view.subscribe()
    }

    /// Cancels the job on every machine. Its result is then an error.
    pub fn cancel(&self) {
        self.orders().cancel();
    }

    /// Hands the job over to the peers that work on it. Its result is then an error, whose hint
    /// says how `essaim attach` continues the job.
    pub fn detach(&self) {
        self.orders().leave(Duration::ZERO);
    }

    /// Waits for the next piece of output or the next event. Returns `None` after the end of the
    /// job. No news is lost if the future is dropped.
    pub async fn next(&mut self) -> Option<News> {
        let Channels { events, output } = self.channels.as_mut()?;
        while self.result.is_none() {
            tokio::select! {
                biased;
                Some(event) = events.recv() => return Some(News::Event(event)),
                Some(piece) = output.recv() => return Some(News::Output(piece)),
                ended = self.follower.ended() => self.result = Some(ended.report()),
            }
        }
        let piece = output.try_recv().map(News::Output);
        piece.or_else(|_| events.try_recv().map(News::Event)).ok()
    }

    /// Waits for the end of the job, and returns its last state. Unread news are dropped.
    ///
    /// # Errors
    /// Returns an error if a chunk or the fold has failed, if the output cannot be written, or if
    /// the job was cancelled, detached, or out of time.
    pub async fn end(mut self) -> Result<JobView, Error> {
        while self.next().await.is_some() {}
        match self.result.take() {
            Some(result) => result,
            None => self.ended().await.report(),
        }
    }

    /// Waits for the end of the job, and returns the part of its output that was not read yet.
    ///
    /// # Errors
    /// Returns the errors of [`Run::end`].
    pub async fn output(mut self) -> Result<Vec<u8>, Error> {
        let mut all = Vec::new();
        while let Some(news) = self.next().await {
            if let News::Output(piece) = news {
                all.extend_from_slice(&piece);
            }
        }
        self.end().await.map(|_| all)
    }

    pub(super) fn with(mut self, channels: Channels) -> Run {
        self.channels = Some(channels);
        self
    }
}

/// Methods of a [`Run`] for the doors of essaim itself. The library does not export them.
pub trait DoorRun {
    /// Waits for the end of a job whose door has an observer of its own. The job goes on if such a
    /// handle is dropped. The future may be dropped, but completes only once.
    async fn ended(&mut self) -> Ended;

    /// Returns the channel through which the job is cancelled or left.
    fn orders(&self) -> &Orders;

    /// True if the job was started before, and is now continued.
    fn is_continued(&self) -> bool;

    /// Returns the files and the progress of a job that stays on the disk after its end, once.
    fn take_files(&mut self) -> Option<(Segment, watch::Receiver<Progress>)>;
}

impl DoorRun for Run {
    async fn ended(&mut self) -> Ended {
        self.follower.ended().await
    }

    fn orders(&self) -> &Orders {
        &self.follower.orders
    }

    fn is_continued(&self) -> bool {
        self.follower.again
    }

    fn take_files(&mut self) -> Option<(Segment, watch::Receiver<Progress>)> {
        self.follower.kept.take()
    }
}

impl Drop for Run {
    fn drop(&mut self) {
        if self.channels.is_some() {
            self.orders().abandon();
        }
    }
}

/// Channels through which a [`Run`] gets its news.
#[derive(Debug)]
pub struct Channels {
    events: mpsc::Receiver<Event>,
    output: mpsc::Receiver<Bytes>,
}

impl Channels {
    /// Returns the channels, and the reporter that feeds them.
    pub fn new() -> (Reporter, Channels) {
        let (to_events, events) = mpsc::channel(EVENTS);
        let (to_output, output) = mpsc::channel(PIECES);
        (Reporter(Arc::new(Senders { to_events, to_output })), Channels { events, output })
    }
}

struct Senders {
    to_events: mpsc::Sender<Event>,
    to_output: mpsc::Sender<Bytes>,
}

impl Observer for Senders {
    fn event(&self, event: Event) {
        let _ = self.to_events.try_send(event);
    }

    fn output(&self) -> Result<(Writer, bool), Error> {
        let to = self.to_output.clone();
        Ok((Box::new(PieceWriter(move |piece| to.blocking_send(piece).is_ok())), false))
    }
}
