//! Way from the view of a native chunk to its author's node, and to this node's cache.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_jobs::{BlobRef, decode, encode};
use essaim_store::CachedBlob;
use essaim_view::sight::{Link, Opened, View};
use essaim_view::source::Source;
use essaim_view::wire::{ANSWER_BYTES, Answer, Inquiry, Question, Refusal, Subject};
use essaim_worker::Held;
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::source::BlobSource;
use crate::authoring::views::Views;
use crate::tuning::TUNING;

/// Pause before a question is asked again.
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Clone)]
struct ViewLink {
    subject: Subject,
    source: BlobSource,
    views: Arc<Views>,
    /// Runtime for the calls of the threads that serve a mount.
    runtime: Handle,
}

/// Returns the view of a run, for its chunks. `source` is that of their job.
pub fn view_of(subject: Subject, source: &BlobSource, views: &Arc<Views>) -> Held {
    let link = ViewLink {
        subject,
        source: source.clone(),
        views: Arc::clone(views),
        runtime: Handle::current(),
    };
    Held(Some(Arc::new(View::new(Arc::new(link)))))
}

fn opened(held: Arc<CachedBlob>) -> Option<Opened> {
    let Blob::File { file, offset: 0, .. } = held.blob()? else { return None };
    Some(Opened { file, held: Some(held) })
}

impl ViewLink {
    fn is_here(&self) -> bool {
        self.source.holders.borrow().author == Some(self.source.net.node())
    }

    /// Waits for the result of a task, unless the job or the node ends.
    fn wait<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let source = self.source.clone();
        let until_end = async move {
            tokio::select! {
                done = task => Some(done),
                () = source.ended() => None,
            }
        };
        futures::executor::block_on(self.runtime.spawn(until_end)).ok().flatten()
    }

    /// Asks the author's node. With `patience`, tries again while it cannot be reached.
    async fn ask_author(self, question: Question, patience: Duration) -> Answer {
        let inquiry = encode(&Inquiry { subject: self.subject, question });
        let began = Instant::now();
        loop {
            let author = self.source.holders.borrow().author;
            if let Some(author) = author
                && let Ok(answer) = self.source.net.ask_question(author, &inquiry).await
            {
                return decode(&answer, ANSWER_BYTES).map_err(|_| Refusal::NoRun)?;
            } else if began.elapsed() >= patience {
                return Err(Refusal::NoRun);
            }
            sleep(PAUSE).await;
        }
    }
}

impl Link for ViewLink {
    fn here(&self) -> Option<Arc<Source>> {
        if self.is_here() { self.views.source(self.subject) } else { None }
    }

    fn ask(&self, question: Question) -> Answer {
        if self.is_here() {
            return self.views.answer(&Inquiry { subject: self.subject, question });
        }
        let is_needed = !matches!(question, Question::Missed(_));
        let patience = if is_needed { TUNING.download_patience } else { Duration::ZERO };
        self.wait(self.clone().ask_author(question, patience)).unwrap_or(Err(Refusal::NoRun))
    }

    fn tell(&self, question: Question) {
        // The run may end with the chunk, and the author then takes no more questions.
        self.wait(self.clone().ask_author(question, Duration::ZERO));
    }

    fn cached(&self, name: BlobRef) -> Option<Opened> {
        opened(self.source.cached(name)?)
    }

    fn fetch(&self, name: BlobRef) -> Result<Opened, String> {
        let source = self.source.clone();
        let (held, _) =
            self.wait(async move { source.download(name).await }).ok_or("its job has ended")??;
        opened(held).ok_or_else(|| "its copy cannot be opened".to_owned())
    }

    fn keep(&self, bytes: &Bytes) {
        let BlobSource { blobs, payer, .. } = self.source.clone();
        let bytes = bytes.clone();
        // Without the copy, a later run asks again.
        self.runtime.spawn_blocking(move || drop(blobs.cache().keep(payer, bytes)));
    }
}
