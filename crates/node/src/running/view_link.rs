//! Way from the view of a native chunk to its author's node, and to this node's cache.

use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_jobs::{BlobId, BlobRef, ChunkIndex, JobId, decode, encode};
use essaim_os::native::Act;
use essaim_store::CachedBlob;
use essaim_view::sight::{Body, Link, Opened, Pass, View};
use essaim_view::wire::{ANSWER_BYTES, Answer, Fact, Inquiry, Question, Refusal};
use essaim_worker::native::Host;
use essaim_worker::{Held, Input, Stretch};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use super::room::RESERVE_BYTES;
use super::source::BlobSource;
use crate::tuning::TUNING;
use crate::views::Views;

/// Longest pause before a question is asked again.
const PAUSE: Duration = Duration::from_millis(200);
/// First pause of that kind.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// Number of the runs of one job whose views are kept.
const RUNS: usize = 3;

#[derive(Clone)]
struct ViewLink {
    job: JobId,
    chunk: ChunkIndex,
    source: BlobSource,
    views: Arc<Views>,
    host: Option<Arc<Host>>,
    /// Runtime for the calls of the threads that serve a mount.
    runtime: Handle,
}

/// Views for the chunks of one job with files on demand.
pub struct JobViews {
    job: JobId,
    /// Run of the job, unless each step has its own.
    run: Option<BlobId>,
    source: BlobSource,
    views: Arc<Views>,
    host: Option<Arc<Host>>,
    /// Views of the latest runs, the newest last. Steps of the same run share what they have learned.
    latest: Mutex<Vec<(BlobId, Arc<View>)>>,
}

impl JobViews {
    /// `source` is that of the job.
    pub fn new(
        job: JobId,
        run: Option<BlobId>,
        source: BlobSource,
        views: Arc<Views>,
        host: Option<Arc<Host>>,
    ) -> JobViews {
        JobViews { job, run, source, views, host, latest: Mutex::default() }
    }

    fn link(&self, chunk: ChunkIndex) -> ViewLink {
        ViewLink {
            job: self.job,
            chunk,
            source: self.source.clone(),
            views: Arc::clone(&self.views),
            host: self.host.clone(),
            runtime: Handle::current(),
        }
    }

    async fn run_of(&self, step: ChunkIndex) -> Option<BlobId> {
        let link = self.link(step);
        let answer = if link.is_here() {
            link.ask(Question::Run)
        } else {
            link.ask_author(Question::Run, TUNING.download_patience).await
        };
        if let [Fact::Run(id)] = answer.ok()?.0[..] { Some(id) } else { None }
    }

    /// Returns the view of a chunk. It has none if its run has ended.
    pub async fn of(&self, chunk: ChunkIndex) -> Held {
        let run = if self.run.is_some() { self.run } else { self.run_of(chunk).await };
        let Some(run) = run else { return Held::default() };
        let mut latest = self.latest.locked();
        let known =
            latest.iter().position(|(other, _)| *other == run).map(|at| latest.remove(at).1);
        let view = known.unwrap_or_default();
        if latest.len() == RUNS {
            latest.remove(0);
        }
        latest.push((run, Arc::clone(&view)));
        Held(Some(Arc::new(Pass { view, link: Arc::new(self.link(chunk)) })))
    }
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
        let inquiry = encode(&Inquiry { job: self.job, chunk: self.chunk, question });
        let began = Instant::now();
        let mut pause = FIRST_PAUSE;
        loop {
            let author = self.source.holders.borrow().author;
            if let Some(author) = author
                && let Ok(answer) = self.source.net.ask_question(author, &inquiry).await
                && let answer = decode(&answer, ANSWER_BYTES).map_err(|_| Refusal::NoRun)?
                && answer != Err(Refusal::Later)
            {
                return answer;
            } else if began.elapsed() >= patience {
                return Err(Refusal::NoRun);
            }
            sleep(pause).await;
            pause = PAUSE.min(2 * pause);
        }
    }

    fn ask_here(&self, question: &Question) -> Answer {
        loop {
            match self
                .views
                .audience(self.job, self.chunk)
                .ok_or(Refusal::NoRun)?
                .answer_own(self.chunk, question)
            {
                Err(Refusal::Later) => std::thread::sleep(FIRST_PAUSE),
                answer => return answer,
            }
        }
    }
}

impl Link for ViewLink {
    fn observe(&self, path: &Path, act: Act) {
        self.views.audience(self.job, self.chunk).inspect(|audience| audience.observe(path, act));
    }

    fn ask(&self, question: Question) -> Answer {
        if self.is_here() {
            return self.ask_here(&question);
        }
        // The author's machine may be asleep. The wait ends with the job.
        self.wait(self.clone().ask_author(question, Duration::MAX)).unwrap_or(Err(Refusal::NoRun))
    }

    fn tell(&self, question: Question) {
        // The run may end with the chunk, and the author then takes no more questions.
        if !self.is_here() {
            self.wait(self.clone().ask_author(question, Duration::ZERO));
        }
    }

    fn cached(&self, name: BlobRef) -> Option<Opened> {
        let kept = self.host.as_ref().and_then(|host| host.software(name));
        kept.map(|file| Opened { file: Arc::new(file), held: None })
            .or_else(|| opened(self.source.cached(name)?))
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

    fn keep_software(&self, name: BlobRef, body: &Body) {
        let Some(host) = self.host.clone() else { return };
        let content = match body {
            Body::Memory(bytes) => Input::Bytes(bytes.clone()),
            Body::Packed(..) => return,
            Body::Cached(Opened { file, .. }) => {
                Input::File(Stretch::of(essaim_worker::Handle::new(Arc::clone(file)), name.len))
            }
        };
        // This copy does not give way to the files of chunks.
        if self.source.blobs.cache().free_bytes() >= RESERVE_BYTES.saturating_add(name.len) {
            self.runtime.spawn_blocking(move || host.keep_software(name, &content));
        }
    }
}
