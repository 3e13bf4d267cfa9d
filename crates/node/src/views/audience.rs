//! Chunks of one job, or one step, that ask for the files of a run: who may ask, and what each chunk has done so far.

use std::collections::{HashMap, HashSet};
use std::path::Path;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Instant;

use essaim_base::locking::Locking;
use essaim_jobs::{ChunkIndex, ChunkSet, JobId, NodeId};
use essaim_os::native::Act;
use essaim_view::footprints::Footprints;
use essaim_view::reason::Reason;
use essaim_view::source::{Asker, Source};
use essaim_view::wire::{Answer, FACTS, Fact, Facts, Piece, Question, Refusal};

use super::habits::Habits;
use super::{ServedRun, Views};

/// Facts about a job that decide what becomes of a chunk for which essaim cannot vouch.
#[derive(Clone, Copy, Debug, Default)]
pub struct Recourse {
    /// True if this machine runs the job's chunks.
    pub can_run_here: bool,
    /// True if the user lets a chunk run again, whatever it has done.
    pub may_repeat: bool,
    /// True if the job has a snapshot, so that only the chunks run here which lack something in it.
    pub has_snapshot: bool,
}

/// State of the chunks.
#[derive(Debug, Default)]
pub(super) struct Fates {
    /// Peers that are known to have got one.
    holders: HashSet<NodeId>,
    /// Times at which the latest runs on other machines have begun.
    pub(super) began: HashMap<ChunkIndex, Instant>,
    /// Chunks that have connected to another machine.
    pub(super) connected: ChunkSet,
    /// Chunks whose outputs are on their way, each with the number of these.
    pub(super) arriving: HashMap<ChunkIndex, u32>,
    pub(super) committed: ChunkSet,
    /// Chunks on this machine that are observed only for their footprints. They widen no scope.
    unteaching: ChunkSet,
}

/// Chunks of a job, or one step.
#[derive(Debug)]
pub struct Audience {
    pub(super) views: Arc<Views>,
    pub(super) run: Arc<ServedRun>,
    pub(super) job: JobId,
    pub(super) step: Option<ChunkIndex>,
    pub(super) recourse: Recourse,
    pub(super) fates: Mutex<Fates>,
    /// Footprints of the chunks, if the job has `--cache`.
    pub(super) footprints: OnceLock<Footprints>,
}

impl Audience {
    /// Lets the chunks be watched, if their job has the `file` for their footprints.
    pub fn keep_footprints(&self, file: &Path) {
        if let Some(footprints) = Footprints::open(file, &self.views.home, self.run.id) {
            self.footprints.get_or_init(|| footprints);
        }
    }

    /// Returns the source of the run's files. Blocks.
    pub(super) fn source(&self) -> Result<Arc<Source>, Refusal> {
        self.views.source_of(&self.run).ok_or(Refusal::NoRun)
    }

    pub(super) fn with_habits<T>(&self, source: &Source, act: impl FnOnce(&mut Habits) -> T) -> T {
        let command = source.command();
        let mut all = self.views.habits.locked();
        let done = act(all.entry(command).or_default());
        all.retain(|_, habits| !habits.is_empty());
        done
    }

    /// True if a peer may ask. `holds` says if it has got one of the chunks.
    pub(super) fn admits(&self, peer: NodeId, holds: impl FnOnce() -> bool) -> bool {
        let is_known = self.fates.locked().holders.contains(&peer);
        if !is_known && holds() {
            self.fates.locked().holders.insert(peer);
            return true;
        }
        is_known
    }

    /// Checks that a further run of a chunk may begin.
    fn may_begin(&self, chunk: ChunkIndex) -> Result<(), Refusal> {
        let fates = self.fates.locked();
        if fates.committed.contains(chunk) {
            Err(Refusal::NoRun)
        } else if fates.arriving.contains_key(&chunk) {
            Err(Refusal::Later)
        } else if fates.connected.contains(chunk) && !self.recourse.may_repeat {
            Err(Refusal::Dropped(Reason::Repeated))
        } else {
            Ok(())
        }
    }

    /// Answers a question of a chunk on this machine. Blocks.
    pub fn answer_own(&self, chunk: ChunkIndex, question: &Question) -> Answer {
        if !matches!(question, Question::Enter(..) | Question::Resume(_)) {
            return Ok(Facts::default());
        }
        self.may_begin(chunk)?;
        let source = self.source()?;
        let teaches = self.recourse.has_snapshot
            || self.with_habits(&source, |habits| habits.on_beginning((self.job, chunk)))
            || source.takes_lesson();
        let footprints = self.footprints.get();
        if let Some(footprints) = footprints {
            footprints.begin((chunk, None));
            let unteaching = &mut self.fates.locked().unteaching;
            if teaches { unteaching.discard(chunk) } else { unteaching.add(chunk) }
        }
        let is_observed = teaches || footprints.is_some();
        Ok(Facts(
            source
                .for_this_machine()
                .into_iter()
                .chain(is_observed.then_some(Fact::Observed))
                .collect(),
        ))
    }

    /// Notes that a chunk has failed, so that no other one waits for its lesson. Blocks briefly.
    pub fn on_failure(&self, chunk: ChunkIndex) {
        self.footprints.get().inspect(|footprints| footprints.forget(chunk));
        if let Some(Some(source)) = self.run.source.get() {
            self.with_habits(source, |habits| habits.on_end((self.job, chunk)));
        }
    }

    /// Notes a use that a chunk on this machine makes of a path, or learns from it. Blocks.
    pub fn observe(&self, chunk: ChunkIndex, path: &Path, act: Act) {
        self.footprints.get().inspect(|footprints| footprints.observe(chunk, path, act));
        if act == Act::Unknown || self.fates.locked().unteaching.contains(chunk) {
            return;
        }
        let Ok(source) = self.source() else { return };
        source.learn(path, act);
        if self.recourse.has_snapshot {
            source.learn_for_snapshots(path);
        }
    }

    /// Answers a question of a chunk on another machine. Blocks.
    pub(super) fn answer_peer(&self, asker: Asker, question: &Question) -> Answer {
        let chunk = asker.chunk;
        let source = self.source()?;
        match question {
            // The chunk is running again.
            Question::Committed(job, earlier) if (*job, *earlier) == (self.job, chunk) => {
                return Err(Refusal::NoRun);
            }
            Question::Committed(job, earlier) => return self.views.confirm_commit(*job, *earlier),
            Question::Footprint { imprints, is_last } => {
                let footprints = self.footprints.get().ok_or(Refusal::NoRun)?;
                footprints.receive((chunk, Some(asker.host)), &imprints.0, *is_last);
                return Ok(Facts::default());
            }
            Question::Connect => self.fates.locked().connected.add(chunk),
            Question::Enter(..) | Question::Resume(_) => {
                self.may_begin(chunk)?;
                if self.recourse.can_run_here {
                    let obstacle = self.with_habits(&source, |habits| habits.obstacle());
                    let lesson = || source.takes_lesson().then_some(Reason::Learning);
                    obstacle
                        .or_else(lesson)
                        .map_or(Ok(()), |reason| Err(Refusal::Dropped(reason)))?;
                }
                self.fates.locked().began.insert(chunk, Instant::now());
            }
            _ => {}
        }
        let may_be_learned = || {
            let (Question::Look(path) | Question::List(path) | Question::Read(Piece { path, .. })) =
                question
            else {
                return false;
            };
            self.with_habits(&source, |habits| habits.is_learning())
                && source.may_learn(&Reason::Missed(path.clone()))
        };
        match source.answer(asker, question) {
            Err(Refusal::Withheld) if may_be_learned() => Err(Refusal::Later),
            Ok(Facts(mut facts))
                if let Some(footprints) = self.footprints.get()
                    && matches!(question, Question::Enter(..))
                    && facts.len() < FACTS =>
            {
                footprints.begin((chunk, Some(asker.host)));
                facts.push(Fact::Observed);
                Ok(Facts(facts))
            }
            answer => answer,
        }
    }
}
