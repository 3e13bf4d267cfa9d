//! Runs of this node's user with native programs. Workers ask about their files, and the node settles their outputs.

mod audience;
mod habits;
pub mod receipts;
mod returned;
mod settling;
#[cfg(all(test, unix))]
mod tests;

use std::collections::{HashMap, VecDeque};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Instant;

use essaim_base::locking::Locking;
use essaim_jobs::{AuthorId, BlobId, ChunkIndex, JobId, NodeId, decode, encode};
use essaim_view::sight::View;
use essaim_view::source::{Asker, Memory, Source};
use essaim_view::wire::{ANSWER_BYTES, Answer, Facts, INQUIRY_BYTES, Inquiry, Refusal};
use tracing::debug;

use self::habits::Habits;

pub use self::audience::{Audience, Recourse};
pub use self::returned::Returned;
pub(crate) use self::returned::copy;
pub use self::settling::{Settled, Settling};

/// Number of the latest commits that a worker can ask about.
const COMMITS: usize = 4_096;

/// Job, and one of its chunks if that is a step.
type Key = (JobId, Option<ChunkIndex>);

/// Runs of this node's user that have not ended.
#[derive(Debug)]
pub struct Views {
    home: PathBuf,
    memory: Arc<Memory>,
    audiences: Mutex<HashMap<Key, Arc<Audience>>>,
    /// Each run, with the number of its audiences.
    runs: Mutex<HashMap<BlobId, (Arc<ServedRun>, usize)>>,
    /// Habits of the commands, by their [keys](Source::command).
    habits: Mutex<HashMap<BlobId, Habits>>,
    /// Latest chunks of other machines whose outputs have counted, the latest first.
    commits: Mutex<VecDeque<(JobId, ChunkIndex)>>,
    /// Files of each author as this node gets at them, while it has a job of that author.
    shown: Mutex<HashMap<AuthorId, Weak<View>>>,
}

#[derive(Debug)]
struct ServedRun {
    id: BlobId,
    /// First job of the run.
    job: JobId,
    /// True if the run consists of steps, each of which sees the files as they are at its start.
    has_steps: bool,
    can_run_here: bool,
    /// Source of the run's files, once a worker has asked, unless its journal is lost.
    source: OnceLock<Option<Arc<Source>>>,
}

/// Proof that workers may ask about a run. Dropping it ends that.
#[derive(Debug)]
pub struct Served(pub Arc<Audience>);

impl Drop for Served {
    fn drop(&mut self) {
        let Audience { views, run, job, step, .. } = &*self.0;
        views.audiences.locked().remove(&(*job, *step));
        if let Some(Some(source)) = run.source.get() {
            let is_gone = |(other, chunk): &(JobId, ChunkIndex)| {
                other == job && step.is_none_or(|step| step == *chunk)
            };
            self.0.with_habits(source, |habits| habits.forget(is_gone));
        }
        let mut runs = views.runs.locked();
        runs.entry(run.id).and_modify(|(_, count)| *count -= 1);
        runs.retain(|_, (_, count)| *count > 0);
    }
}

impl Audience {
    fn is_served(&self) -> bool {
        self.views.audiences.locked().contains_key(&(self.job, self.step))
    }
}

impl Views {
    pub fn new(home: PathBuf) -> Arc<Views> {
        let memory = Arc::default();
        Arc::new(Views {
            home,
            memory,
            audiences: Mutex::default(),
            runs: Mutex::default(),
            habits: Mutex::default(),
            commits: Mutex::default(),
            shown: Mutex::default(),
        })
    }

    /// Lets workers ask about the run `id`, to which a job belongs, or one of its steps.
    pub fn serve(
        self: &Arc<Views>,
        id: BlobId,
        job: JobId,
        step: Option<ChunkIndex>,
        recourse: Recourse,
    ) -> Served {
        let Recourse { can_run_here, .. } = recourse;
        let new = || {
            (
                Arc::new(ServedRun {
                    id,
                    job,
                    has_steps: step.is_some(),
                    can_run_here,
                    source: OnceLock::new(),
                }),
                0,
            )
        };
        let mut runs = self.runs.locked();
        let (run, count) = runs.entry(id).or_insert_with(new);
        *count += 1;
        let audience = Audience {
            views: Arc::clone(self),
            run: Arc::clone(run),
            job,
            step,
            recourse,
            fates: Mutex::default(),
            footprints: OnceLock::new(),
        };
        Served(Arc::clone(
            self.audiences.locked().entry((job, step)).insert_entry(Arc::new(audience)).get(),
        ))
    }

    /// Returns the files of an author, which all its jobs on this node share.
    pub fn of_author(&self, author: AuthorId) -> Arc<View> {
        let mut shown = self.shown.locked();
        shown.retain(|_, view| view.strong_count() > 0);
        let view = shown.get(&author).and_then(Weak::upgrade).unwrap_or_default();
        shown.insert(author, Arc::downgrade(&view));
        view
    }

    /// Returns the home folder of the node.
    pub fn home(&self) -> &std::path::Path {
        &self.home
    }

    /// Returns the audience to which a chunk belongs.
    pub fn audience(&self, job: JobId, chunk: ChunkIndex) -> Option<Arc<Audience>> {
        let all = self.audiences.locked();
        all.get(&(job, Some(chunk))).or_else(|| all.get(&(job, None))).cloned()
    }

    fn on_commit(&self, job: JobId, chunk: ChunkIndex) {
        let mut commits = self.commits.locked();
        commits.truncate(COMMITS - 1);
        commits.push_front((job, chunk));
    }

    /// Answers the question if a chunk of another machine was committed.
    fn confirm_commit(&self, job: JobId, chunk: ChunkIndex) -> Answer {
        let is_open = |audience: Arc<Audience>| audience.fates.locked().began.contains_key(&chunk);
        if self.audience(job, chunk).is_some_and(is_open) {
            Err(Refusal::Later)
        } else if self.commits.locked().contains(&(job, chunk)) {
            Ok(Facts::default())
        } else {
            Err(Refusal::NoRun)
        }
    }

    /// Returns the source of the files of the run `id`. Blocks.
    pub fn source(&self, id: BlobId) -> Option<Arc<Source>> {
        let run = Arc::clone(&self.runs.locked().get(&id)?.0);
        self.source_of(&run)
    }

    fn source_of(&self, run: &ServedRun) -> Option<Arc<Source>> {
        let open = || {
            let source = Source::open(
                &self.home,
                run.id,
                run.job,
                run.can_run_here,
                Arc::clone(&self.memory),
            )?;
            Some(Arc::new(if run.has_steps { source } else { source.keeping_versions(run.id) }))
        };
        run.source.get_or_init(open).clone()
    }

    /// Answers the encoded question of a peer. `holds` says if that has got a step, or else any chunk of a job, and says
    /// nothing of a job that is not open. Blocks.
    pub fn answer_peer(
        &self,
        peer: NodeId,
        inquiry: &[u8],
        holds: impl Fn(JobId, Option<ChunkIndex>) -> Option<bool>,
    ) -> Vec<u8> {
        let answer = || {
            let Inquiry { job, chunk, question, room } =
                decode(inquiry, INQUIRY_BYTES).map_err(|_| Refusal::NoRun)?;
            let audience = match self.audience(job, chunk) {
                Some(audience) => audience,
                // A node that has just started may be about to continue the job.
                None if holds(job, None).is_none() => return Err(Refusal::Later),
                // The job may have been opened meanwhile.
                None => self.audience(job, chunk).ok_or(Refusal::NoRun)?,
            };
            // The news that the peer has taken a chunk from another one may be on its way.
            if audience.admits(peer, || holds(job, audience.step) == Some(true)) {
                let began = Instant::now();
                let answer = audience.answer_peer(Asker { host: peer, chunk, room }, &question);
                let facts = answer.as_ref().map(|Facts(all)| all.len());
                debug!(chunk = chunk.0, room, ?facts, time = ?began.elapsed(), "a host asks: {question}");
                answer
            } else {
                Err(Refusal::Later)
            }
        };
        let answer = encode(&answer());
        if answer.len() <= ANSWER_BYTES { answer } else { encode(&Answer::Err(Refusal::TooMany)) }
    }
}
