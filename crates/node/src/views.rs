//! Runs of this node's user with `--as-here`, about whose files workers may ask.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fs::File;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_jobs::{BlobId, BlobRef, ChunkIndex, JobId, decode, encode};
use essaim_store::Blobs;
use essaim_view::source::{Lender, Memory, Source};
use essaim_view::wire::{
    ANSWER_BYTES, Answer, Fact, Facts, INQUIRY_BYTES, Inquiry, Question, Refusal, Subject,
};

/// Runs of this node's user that have not ended.
#[derive(Debug)]
pub struct Views {
    home: PathBuf,
    blobs: Arc<Blobs>,
    memory: Arc<Memory>,
    /// Each run, with the number of the jobs or steps that its subject stands for.
    runs: Mutex<HashMap<Subject, (Arc<ServedRun>, usize)>>,
}

#[derive(Debug)]
struct ServedRun {
    id: BlobId,
    /// First job of the run.
    job: JobId,
    /// True if the run consists of steps, each of which sees the files as they are at its start.
    has_steps: bool,
    /// Source of the run's files, once a worker has asked, unless its journal is lost.
    source: OnceLock<Option<Arc<Source>>>,
}

/// Proof that workers may ask about a run. Dropping it ends that.
#[derive(Debug)]
pub struct Served {
    views: Arc<Views>,
    subjects: Vec<Subject>,
}

impl Drop for Served {
    fn drop(&mut self) {
        let mut runs = self.views.runs.locked();
        for subject in &self.subjects {
            if let Entry::Occupied(mut entry) = runs.entry(*subject) {
                entry.get_mut().1 -= 1;
                if entry.get().1 == 0 {
                    entry.remove();
                }
            }
        }
        if runs.is_empty() {
            self.views.blobs.stop_lending();
        }
    }
}

struct Shelf(Arc<Blobs>);

impl Lender for Shelf {
    fn name(&self, file: &Arc<File>, len: u64) -> io::Result<BlobRef> {
        self.0.hashes().for_steps().name(&Blob::File { file: Arc::clone(file), offset: 0, len })
    }

    fn lend(&self, name: BlobRef, file: Arc<File>) {
        self.0.lend(name, file);
    }
}

impl Views {
    pub fn new(home: PathBuf, blobs: Arc<Blobs>) -> Arc<Views> {
        Arc::new(Views { home, blobs, memory: Arc::default(), runs: Mutex::default() })
    }

    /// Lets workers ask about the run `id`, to which a job belongs, or one of its steps.
    pub fn serve(self: &Arc<Views>, id: BlobId, job: JobId, step: Option<ChunkIndex>) -> Served {
        let mut runs = self.runs.locked();
        let new =
            || Arc::new(ServedRun { id, job, has_steps: step.is_some(), source: OnceLock::new() });
        let run = runs.get(&Subject::Run(id)).map_or_else(new, |(run, _)| Arc::clone(run));
        let of_step = step.map(|step| Subject::Step(job, step));
        let subjects: Vec<Subject> = of_step.into_iter().chain([Subject::Run(id)]).collect();
        for subject in &subjects {
            runs.entry(*subject).or_insert_with(|| (Arc::clone(&run), 0)).1 += 1;
        }
        Served { views: Arc::clone(self), subjects }
    }

    fn run(&self, subject: Subject) -> Option<Arc<ServedRun>> {
        self.runs.locked().get(&subject).map(|(run, _)| Arc::clone(run))
    }

    /// Returns the source of a run's files. Blocks.
    pub fn source(&self, subject: Subject) -> Option<Arc<Source>> {
        let run = self.run(subject)?;
        let shelf = || Arc::new(Shelf(Arc::clone(&self.blobs)));
        let open = || {
            let source =
                Source::open(&self.home, run.id, run.job, Arc::clone(&self.memory), shelf())?;
            Some(Arc::new(if run.has_steps { source } else { source.keeping_versions(run.id) }))
        };
        run.source.get_or_init(open).clone()
    }

    /// Answers a question. Blocks.
    pub fn answer(&self, Inquiry { subject, question }: &Inquiry) -> Answer {
        let run = self.run(*subject).ok_or(Refusal::NoRun)?;
        match question {
            Question::Run => Ok(Facts(vec![Fact::Run(run.id)])),
            _ => self.source(*subject).ok_or(Refusal::NoRun)?.answer(question),
        }
    }

    /// Answers the encoded question of a peer. Blocks.
    pub fn answer_peer(&self, inquiry: &[u8]) -> Vec<u8> {
        let inquiry = decode(inquiry, INQUIRY_BYTES).map_err(|_| Refusal::NoRun);
        let answer = encode(&inquiry.and_then(|inquiry| self.answer(&inquiry)));
        if answer.len() <= ANSWER_BYTES { answer } else { encode(&Answer::Err(Refusal::TooMany)) }
    }
}
