//! Way from the view of a native chunk to its author's node, to the other hosts, and to this machine's caches.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_jobs::{AuthorId, BlobRef, ChunkIndex, JobId, Manifest, NodeId, decode, encode};
use essaim_os::file::AtOffset;
use essaim_os::native::Act;
use essaim_store::Blobs;
use essaim_view::sight::{Link, Pass, View};
use essaim_view::wire::{ANSWER_BYTES, Answer, Inquiry, PIECE_BYTES, Piece, Question, Refusal};
use essaim_worker::native::Host;
use essaim_worker::{Held, Input};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};
use tracing::debug;

use super::room::RESERVE_BYTES;
use super::source::{BlobSource, cached};
use crate::questions;
use crate::views::Views;

/// Longest pause before a question is asked again.
const PAUSE: Duration = Duration::from_millis(200);
/// First pause of that kind.
const FIRST_PAUSE: Duration = Duration::from_millis(5);
/// Time in which another host must be reached, and that in which it must send a piece, which may still be on its way to it.
const REACHED: Duration = Duration::from_secs(1);
const LENT: Duration = Duration::from_secs(4);
/// Longest wait for the author's decision on an earlier chunk.
const DECIDED: Duration = Duration::from_secs(30);
/// Number of the slow answers after which another host counts as far.
const GREETINGS: u32 = 12;

/// Views for the chunks of one job with files on demand.
#[derive(Clone)]
pub struct JobViews {
    job: JobId,
    author: AuthorId,
    source: BlobSource,
    views: Arc<Views>,
    view: Arc<View>,
    host: Option<Arc<Host>>,
    /// Runtime for the calls of the threads that serve a view.
    runtime: Handle,
}

#[derive(Clone)]
struct ViewLink {
    of: JobViews,
    chunk: ChunkIndex,
}

/// Opens a piece of an author's files in the caches of this machine.
fn kept(host: Option<&Host>, blobs: &Blobs, author: AuthorId, name: BlobRef) -> Option<Arc<File>> {
    if let Some(software) = host.and_then(|host| host.software(name)) {
        return Some(Arc::new(software));
    }
    let Blob::File { file, offset: 0, .. } = cached(blobs.cache(), Some(author), name)?.blob()?
    else {
        return None;
    };
    Some(file)
}

impl JobViews {
    /// `source` is that of the job.
    pub fn new(
        job: &Manifest,
        source: BlobSource,
        views: Arc<Views>,
        host: Option<Arc<Host>>,
    ) -> JobViews {
        let view = views.of_author(job.author);
        JobViews {
            job: job.id(),
            author: job.author,
            source,
            views,
            view,
            host,
            runtime: Handle::current(),
        }
    }

    /// Returns the view of a chunk.
    pub fn of(&self, chunk: ChunkIndex) -> Held {
        let link = Arc::new(ViewLink { of: self.clone(), chunk });
        Held(Some(Arc::new(Pass { view: Arc::clone(&self.view), link })))
    }
}

/// Returns a piece of the files of an author for another host, which knows its name. Blocks.
pub fn lend(
    views: &Views,
    host: Option<&Host>,
    blobs: &Blobs,
    author: AuthorId,
    name: BlobRef,
) -> Option<Bytes> {
    let coming = views.of_author(author).stock.get(name.id, LENT / 2);
    coming.or_else(|| {
        let mut bytes = vec![0; name.len.min(PIECE_BYTES.into()) as usize];
        kept(host, blobs, author, name)?.read_exact_at(&mut bytes, 0).ok().map(|()| bytes.into())
    })
}

impl ViewLink {
    fn is_here(&self) -> bool {
        self.of.source.holders.borrow().author == Some(self.of.source.net.node())
    }

    /// Waits for the result of a task, unless the job or the node ends.
    fn wait<T: Send + 'static>(&self, task: impl Future<Output = T> + Send + 'static) -> Option<T> {
        let source = self.of.source.clone();
        let until_end = async move {
            tokio::select! {
                done = task => Some(done),
                () = source.ended() => None,
            }
        };
        futures::executor::block_on(self.of.runtime.spawn(until_end)).ok().flatten()
    }

    /// Asks the author's node. With `patience`, tries again while it cannot be reached.
    async fn ask_author(self, question: Question, room: u32, patience: Duration) -> Answer {
        let inquiry = encode(&Inquiry { job: self.of.job, chunk: self.chunk, question, room });
        let began = Instant::now();
        let mut pause = FIRST_PAUSE;
        loop {
            let author = self.of.source.holders.borrow().author;
            if let Some(author) = author
                && let Ok(answer) = self.of.source.net.ask_question(author, &inquiry).await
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
                .of
                .views
                .audience(self.of.job, self.chunk)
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
        self.of
            .views
            .audience(self.of.job, self.chunk)
            .inspect(|audience| audience.observe(self.chunk, path, act));
    }

    fn ask(&self, question: Question, room: u32) -> Answer {
        if self.is_here() {
            return self.ask_here(&question);
        }
        // The author's machine may be asleep. The wait ends with the job.
        self.wait(self.clone().ask_author(question, room, Duration::MAX))
            .unwrap_or(Err(Refusal::NoRun))
    }

    fn tell(&self, question: Question) -> bool {
        matches!(self.wait(self.clone().ask_author(question, 0, Duration::ZERO)), Some(Ok(_)))
    }

    fn confirms(&self, question: Question) -> bool {
        matches!(self.wait(self.clone().ask_author(question, 0, DECIDED)), Some(Ok(_)))
    }

    fn chunk(&self) -> Option<(JobId, ChunkIndex)> {
        Some((self.of.job, self.chunk))
    }

    fn post(&self, question: Question) {
        self.of.runtime.spawn(self.clone().ask_author(question, 0, Duration::ZERO));
    }

    fn kept(&self, name: BlobRef) -> Option<Arc<File>> {
        kept(self.of.host.as_deref(), &self.of.source.blobs, self.of.author, name)
    }

    fn keep(&self, name: BlobRef, bytes: &Bytes, may_stay: bool) {
        let BlobSource { blobs, payer, .. } = &self.of.source;
        // A copy of software does not give way to the files of chunks.
        match &self.of.host {
            Some(host) if may_stay && blobs.cache().free_bytes() >= RESERVE_BYTES + name.len => {
                host.keep_software(name, &Input::Bytes(bytes.clone()));
            }
            // Without the copy, a later chunk asks again.
            _ => _ = blobs.cache().keep(*payer, bytes.clone()),
        }
    }

    fn alike(&self, piece: &Piece, is_software: bool) -> Vec<Arc<File>> {
        let JobViews { author, source, host, .. } = &self.of;
        let mut files = source.blobs.cache().with_len(*author, piece.attributes.len);
        if is_software && let Some(host) = host {
            files.extend(host.installed(&piece.path, *author).map(Arc::new));
        }
        files
    }

    fn is_near(&self, host: NodeId, round_trip: Duration) -> bool {
        let net = self.of.source.net.clone();
        let greet = async move {
            // The first question makes the connection, and any other may wait behind pieces.
            for _ in 0..GREETINGS {
                let began = Instant::now();
                questions::ask::<bool>(&net, host, &questions::Question::Hello, REACHED).await?;
                if began.elapsed() <= round_trip {
                    return Some(());
                }
            }
            None
        };
        let is_near = self.wait(greet).flatten().is_some();
        debug!(peer = host.short(), is_near, "another host has pieces that this one needs");
        is_near
    }

    fn borrow(&self, host: NodeId, name: BlobRef) -> Option<Bytes> {
        let net = self.of.source.net.clone();
        let question = questions::Question::Piece(self.of.author, name);
        self.wait(async move { questions::ask(&net, host, &question, LENT).await })??
    }
}
