//! Way of logs to a job's author. A member sends those of a failed chunk before its result, and those of running chunks
//! only while somebody reads them.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

use essaim_jobs::logs::Pieces;
use essaim_jobs::{ChunkIndex, JobId, NodeId, encode};
use tokio::time::Instant;

use super::context::Context;
use crate::job::JobState;
use crate::log_book::{ChunkRun, Excerpt, FAILED_RUNS, LogBook, LogReader, RunState};
use crate::wire::Direct;
use crate::write_to_disk;

/// Time for which a member sends logs after a request, and time after which the author's node repeats that.
const WATCHED: Duration = Duration::from_secs(6);
const ASK_AGAIN: Duration = Duration::from_secs(2);
/// Number of the bytes of one job's logs that a member sends per second, and about the most in one message.
const RATE: usize = 1 << 20;

/// Logs of this node, and who wants them.
#[derive(Default)]
pub(super) struct Logs {
    book: LogBook,
    /// Number of the runs at this node so far that have had logs.
    runs: u64,
    /// Jobs of others whose authors read the logs.
    watched: HashMap<JobId, Watched>,
    /// Number of the failed runs whose logs were sent, by job.
    sent_failures: HashMap<JobId, usize>,
    /// Members of the user's jobs that were asked for their logs since a time.
    asked: HashMap<JobId, (Instant, BTreeSet<NodeId>)>,
}

struct Watched {
    until: Instant,
    reader: LogReader,
    /// Time before which nothing more is sent.
    paused_until: Instant,
}

impl Logs {
    /// Adds pieces of a chunk that runs at this node.
    pub(super) fn on_pieces(
        &mut self,
        ctx: &Context,
        job: JobId,
        chunk: ChunkIndex,
        pieces: Pieces,
        is_first: bool,
    ) {
        let chunk = chunk.0;
        let worker = ctx.node.me;
        let mut running =
            self.book.running(job, Some(chunk)).into_iter().find(|run| run.worker == worker);
        running
            .take_if(|_| is_first)
            .into_iter()
            .for_each(|run| self.book.end(job, run, RunState::Done));
        self.runs += u64::from(running.is_none());
        let run =
            running.unwrap_or(ChunkRun { chunk, worker, number: ctx.node.incarnation + self.runs });
        self.book.add(job, &Excerpt { run, state: RunState::Running, pieces });
    }

    /// Notes the ends of chunks at this node, each with true if it has failed.
    pub(super) fn on_ended(
        &mut self,
        ctx: &Context,
        job: JobId,
        chunks: impl Iterator<Item = (ChunkIndex, bool)>,
    ) {
        let Some(state) = ctx.jobs.get(&job) else { return };
        if !self.book.has(job) {
            return;
        }
        for (ChunkIndex(chunk), has_failed) in chunks {
            for run in self
                .book
                .running(job, Some(chunk))
                .into_iter()
                .filter(|run| run.worker == ctx.node.me)
            {
                self.book.end(job, run, if has_failed { RunState::Failed } else { RunState::Done });
                let sent = self.sent_failures.entry(job).or_default();
                if has_failed && *sent < FAILED_RUNS {
                    *sent += 1;
                    let all = self.book.read(&mut LogReader::new(job, Some(chunk)), usize::MAX);
                    send(
                        ctx,
                        state,
                        all.into_iter().filter(|excerpt| excerpt.run == run).collect(),
                    );
                }
            }
        }
        self.send_watched(ctx);
    }

    /// Sends the new logs of the jobs whose authors read them.
    pub(super) fn send_watched(&mut self, ctx: &Context) {
        let now = Instant::now();
        self.watched.retain(|_, watched| watched.until > now);
        for (job, watched) in
            self.watched.iter_mut().filter(|(_, watched)| watched.paused_until <= now)
        {
            let Some(state) = ctx.jobs.get(job) else { continue };
            let bytes = send(ctx, state, self.book.read(&mut watched.reader, RATE));
            // A short burst is free.
            let begin = watched
                .paused_until
                .max(now.checked_sub(Duration::from_millis(100)).unwrap_or(now));
            watched.paused_until = begin + Duration::from_secs_f64(bytes as f64 / RATE as f64);
        }
    }

    /// True if an author is reading the logs of chunks that run here.
    pub(super) fn is_watched(&self) -> bool {
        !self.watched.is_empty()
    }

    /// Takes a request for the logs of a job, if it is from its author's node.
    pub(super) fn on_watch(&mut self, ctx: &Context, from: NodeId, job: JobId) {
        if ctx.jobs.get(&job).is_some_and(|state| state.author_node == Some(from)) {
            let now = Instant::now();
            let new =
                || Watched { until: now, reader: LogReader::new(job, None), paused_until: now };
            self.watched.entry(job).or_insert_with(new).until = now + WATCHED;
            self.send_watched(ctx);
        }
    }

    /// Takes the logs that a member of a job of this node's user has sent of its own runs.
    pub(super) fn on_excerpts(
        &mut self,
        ctx: &Context,
        from: NodeId,
        job: JobId,
        excerpts: &[Excerpt],
    ) {
        let Some(state) = ctx.jobs.get(&job).filter(|state| state.author.is_some()) else { return };
        if state.member.view().members.iter().any(|member| member.node == from) {
            let is_possible = |excerpt: &&Excerpt| {
                excerpt.run.worker == from && excerpt.run.chunk < state.manifest.chunks
            };
            excerpts.iter().filter(is_possible).for_each(|excerpt| self.book.add(job, excerpt));
        }
    }

    /// Returns a part of what a reader has not seen of the logs that are here.
    pub(super) fn read_own(&mut self, reader: &mut LogReader) -> Vec<Excerpt> {
        self.book.read(reader, RATE)
    }

    /// Returns what a reader has not seen, and asks the members for more. Returns `None` if the job is not open,
    /// and nothing of it is here.
    pub(super) fn read(&mut self, ctx: &Context, reader: &mut LogReader) -> Option<Vec<Excerpt>> {
        let job = reader.job;
        if let Some(state @ JobState { author: Some(author), .. }) = ctx.jobs.get(&job) {
            self.asked.retain(|_, (since, _)| since.elapsed() < ASK_AGAIN);
            let (_, asked) =
                self.asked.entry(job).or_insert_with(|| (Instant::now(), BTreeSet::new()));
            for member in ctx
                .peers
                .connected_members(state)
                .into_iter()
                .filter(|member| asked.insert(*member))
            {
                ctx.node.post(member, &Direct::Watch { job });
            }
            // Nobody tells of the runs that have ended while nobody was reading.
            let is_over = |run: &ChunkRun| author.outputs.get(run.chunk).is_some();
            self.book
                .running(job, None)
                .into_iter()
                .filter(is_over)
                .for_each(|run| self.book.end(job, run, RunState::Done));
        } else if !self.book.has(job) {
            return None;
        }
        Some(self.book.read(reader, usize::MAX))
    }

    /// Stores the logs of the failed chunks of a job of this node's user, and forgets those of others' jobs.
    pub(super) async fn on_close(&mut self, ctx: &Context, job: JobId, is_own: bool) {
        self.watched.remove(&job);
        self.sent_failures.remove(&job);
        if !is_own {
            return self.book.forget(job);
        }
        self.book
            .running(job, None)
            .into_iter()
            .for_each(|run| self.book.end(job, run, RunState::Done));
        let mut failed = self.book.read(&mut LogReader::new(job, None), usize::MAX);
        failed.retain(|excerpt| excerpt.state == RunState::Failed);
        if !failed.is_empty() {
            let home = ctx.node.home.clone();
            let write = move || essaim_store::write_logs(&home, job, &encode(&failed));
            write_to_disk("the logs of failed chunks were not stored", write).await;
        }
    }
}

/// Sends excerpts to the author's node of a job, unless that is this one. Returns the number of their bytes.
fn send(ctx: &Context, state: &JobState, excerpts: Vec<Excerpt>) -> usize {
    let Some(author) =
        state.author_node.filter(|author| *author != ctx.node.me && !excerpts.is_empty())
    else {
        return 0;
    };
    let bytes = Direct::Logs { job: state.location.job, excerpts }.counted(&ctx.node.net);
    let len = bytes.len();
    ctx.node.post_bytes(author, bytes);
    len
}
