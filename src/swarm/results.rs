//! The results of a job, as a stream or as a single future.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use essaim_node::Progress;
use futures::Stream;
use tokio::sync::{mpsc, oneshot, watch};

use super::Error;

/// Maximum number of unread results kept in memory. Further results wait on the disk.
const WAITING: usize = 64;

/// Stream of a job's results. The last item may be an error. Dropping the stream cancels the job on
/// every machine.
#[derive(Debug)]
#[must_use = "dropping the results cancels the job"]
pub struct Results<T> {
    values: mpsc::Receiver<T>,
    /// Channel that reports the outcome of the job. `None` after the outcome has been returned.
    end: Option<oneshot::Receiver<Result<(), Error>>>,
    progress: watch::Receiver<Progress>,
}

/// Sending side of the stream [`Results`].
pub(super) struct Sender<T> {
    pub values: mpsc::Sender<T>,
    pub end: oneshot::Sender<Result<(), Error>>,
    pub progress: watch::Sender<Progress>,
}

impl<T> Results<T> {
    pub(super) fn new(chunks: u32) -> (Sender<T>, Results<T>) {
        let (values, taken) = mpsc::channel(WAITING);
        let (end, ended) = oneshot::channel();
        let (progress, watched) = watch::channel(Progress { chunks, ..Progress::default() });
        (
            Sender { values, end, progress },
            Results { values: taken, end: Some(ended), progress: watched },
        )
    }

    /// Returns the next result of the job. Returns `None` after the last result or an error.
    pub async fn next(&mut self) -> Option<Result<T, Error>> {
        std::future::poll_fn(|cx| self.poll(cx)).await
    }

    /// Returns the progress of the job: the peers that run it, and the number of finished chunks.
    /// The progress is updated about ten times per second. Some of the finished chunks may not have
    /// been read from this stream yet.
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.progress.borrow().clone()
    }

    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<T, Error>>> {
        if let Some(value) = ready!(self.values.poll_recv(cx)) {
            return Poll::Ready(Some(Ok(value)));
        }
        let Some(end) = &mut self.end else { return Poll::Ready(None) };
        let end = ready!(Pin::new(end).poll(cx));
        self.end = None;
        // Without an outcome, the task that followed the job has ended with the runtime.
        Poll::Ready(end.unwrap_or(Err(Error::Gone)).err().map(Err))
    }
}

impl<T> Stream for Results<T> {
    type Item = Result<T, Error>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.get_mut().poll(cx)
    }
}

/// Future that resolves to the result of a program's reduce function. Dropping the future cancels
/// the job on every machine.
#[derive(Debug)]
#[must_use = "dropping the results cancels the job"]
pub struct Reduced<R>(Results<R>);

impl<R> Reduced<R> {
    pub(super) fn new(results: Results<R>) -> Reduced<R> {
        Reduced(results)
    }

    /// Returns the progress of the job. See [`Results::progress`].
    #[must_use]
    pub fn progress(&self) -> Progress {
        self.0.progress()
    }
}

impl<R> Future for Reduced<R> {
    type Output = Result<R, Error>;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Self::Output> {
        self.get_mut().0.poll(cx).map(|reduced| reduced.unwrap_or(Err(Error::Gone)))
    }
}
