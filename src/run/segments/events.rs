//! Events during a run, such as the end of a job.

use std::pin::Pin;
use std::task::Poll;

use coordinator_free::io::Notice;
use essaim_node::End;

use super::Segments;
use crate::combine::CombineEvent;
use crate::input::FilledDraft;

/// Event during a run, such as the end of a job.
pub enum Event {
    /// Message from the node about a job, with the job's index.
    Notice(usize, Notice),
    /// End of a job, with the job's index. The end is `None` if the node has stopped.
    Ended(usize, Option<End>),
    /// Next segment of standard input; `None` if the reader has stopped.
    Read(Option<FilledDraft>),
    /// Event from the jobs that combine outputs, such as the end of a job.
    Combine(CombineEvent),
}

impl Segments {
    /// Waits for the next event of the run. The future may be dropped and called again.
    pub async fn next(&mut self) -> Event {
        let may_open = self.may_open();
        std::future::poll_fn(|context| {
            for (at, open) in self.open.iter_mut().enumerate() {
                if let Poll::Ready(Some(notice)) = open.job.notices.poll_recv(context) {
                    return Poll::Ready(Event::Notice(at, notice));
                }
                if open.end.is_none()
                    && let Poll::Ready(end) = Pin::new(&mut open.job.ended).poll(context)
                {
                    return Poll::Ready(Event::Ended(at, end.ok()));
                }
            }
            if let Some(Poll::Ready(event)) =
                self.combine.as_mut().map(|combine| combine.poll(context))
            {
                return Poll::Ready(Event::Combine(event));
            }
            match &mut self.stream {
                Some(stream) if may_open => stream.source.poll_next(context).map(Event::Read),
                _ => Poll::Pending,
            }
        })
        .await
    }
}
