//! Carries out the actions requested by the state machine of each job. Among them are messages,
//! runs of chunks, copies and collections of outputs, and notices.

use std::sync::Arc;
use std::time::Duration;

use coordinator_free::io::{Input, Notice, Output, RunReport};
use coordinator_free::message::Message;
use essaim_jobs::{
    BlobRef, ChunkIndex, ChunkSet, FailureKind, FailureNote, JobId, Leaf, Limits, NodeId, Receipt,
    bounds, encode,
};
use essaim_worker::Request;
use futures::future::Abortable;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use tracing::warn;

use super::EventLoop;
use super::background::TaskEvent;
use crate::blob::Blob;
use crate::net::{SLOWEST, Topic};
use crate::node::authoring::handover;
use crate::node::running::prefetch::ticket;
use crate::node::running::source::{Lack, Source};
use crate::node::wire::Direct;
use crate::store::{Output as Collected, Written};

/// Time limit for fetching a small output from a worker, with all attempts. Large outputs get more
/// time: 1 s per [`SLOWEST`] bytes.
const COLLECTED_WITHIN: Duration = Duration::from_secs(60);

impl EventLoop {
    /// Carries out all actions requested by the state machines of this node's jobs.
    pub(super) async fn carry_out_all(&mut self) {
        let mut ended = Vec::new();
        for job in self.jobs.take_touched() {
            while let Some(output) = self.jobs.get_mut(&job).and_then(|state| state.member.poll()) {
                match output {
                    Output::Send { to, message } => self.send(job, to, message),
                    Output::Gossip(message) => {
                        let bytes = encode(&message);
                        self.count_sent(job, bytes.len());
                        self.node.publish(Topic::Job(job), bytes).await;
                    }
                    Output::Invite => {
                        self.announcer.announce(&self.node, &self.jobs, job).await;
                        self.announcer.greet(&self.node, &self.jobs).await;
                    }
                    Output::Ended { reason, word } => {
                        ended.push((job, reason, word));
                        break;
                    }
                    other => self.carry_out(job, other),
                }
            }
        }
        for (job, reason, statement) in ended {
            self.end(job, Some(reason), statement).await;
        }
    }

    /// Sends a message about a job to one of the job's members.
    pub(super) fn send(&mut self, job: JobId, to: NodeId, message: Message) {
        let bytes = encode(&Direct::Member { job, message: Box::new(message) });
        self.count_sent(job, bytes.len());
        self.node.post_bytes(to, bytes);
    }

    fn count_sent(&mut self, job: JobId, bytes: usize) {
        if let Some(state) = self.jobs.get_mut(&job) {
            state.traffic.messages_out += 1;
            state.traffic.bytes_out += bytes as u64;
        }
    }

    fn carry_out(&mut self, job: JobId, output: Output) {
        let Some(state) = self.jobs.get_mut(&job) else { return };
        match output {
            Output::Run(chunks) => {
                if !state.prefetch.push(chunks) {
                    warn!(job = %job.short(), "more chunks are queued than the window allows");
                }
            }
            Output::Stop(chunks) => {
                state.prefetch.drop_chunks(&chunks);
                state.postponed.drop_chunks(&chunks);
                let tickets = chunks.iter().map(|chunk| ticket(state.number, *chunk)).collect();
                self.node.pool.submit(Request::Stop { tickets });
            }
            Output::Keep { chunk, worker, leaf } => self.copy(job, chunk, worker, leaf),
            Output::Release(chunks) => self.release(job, &chunks),
            Output::Collect { chunk, worker, leaf, run } => {
                self.collect(job, chunk, worker, leaf, &run);
            }
            Output::Notice(notice) => self.on_notice(job, notice),
            Output::Send { .. } | Output::Gossip(_) | Output::Invite | Output::Ended { .. } => {
                unreachable!("`carry_out_all` handles these")
            }
        }
    }

    /// Deletes stored outputs that a job no longer needs.
    fn release(&mut self, job: JobId, chunks: &ChunkSet) {
        let Some(state) = self.jobs.get_mut(&job) else { return };
        let blobs = &self.node.blobs;
        state.kept.retain(|chunk, id| {
            let is_released = chunks.contains(*chunk);
            if is_released {
                blobs.forget(id);
            }
            !is_released
        });
    }

    /// Records a notice about a job, such as a failed chunk, and informs the job's user.
    fn on_notice(&mut self, job: JobId, notice: Notice) {
        let Some(author) = self.jobs.author_mut(&job) else { return };
        let now = Instant::now();
        match &notice {
            Notice::Sealed { chunk, worker } => {
                *author.by.entry(*worker).or_default() += 1;
                author.evidence.on_sealed(*worker, now);
                author.seal(*chunk);
                author.count_work(*chunk, *worker, self.node.me);
                // The progress shows sealed chunks.
                return;
            }
            Notice::Banned { peer } => author.observations.banned(*peer),
            Notice::Failed { chunk, worker, note, retried } => {
                if !retried {
                    author.outputs.runs().set_fatal(chunk.0, *worker, note);
                }
                author.evidence.on_failed(chunk.0, *worker, note.clone(), now);
            }
            Notice::GivenUp { chunk, worker, note } => {
                author.given_up += 1;
                author.evidence.on_failed(chunk.0, *worker, note.clone(), now);
                author.seal(*chunk);
            }
            Notice::Disagreement { chunk, workers } => {
                // If the job goes on without the chunk, the chunk gets a failure as its output.
                if let Some(worker) = workers.last() {
                    let note =
                        FailureNote::new(FailureKind::Disagreement, "no two peers agree", "");
                    author.outputs.runs().set_fatal(chunk.0, *worker, &note);
                }
                author.evidence.on_disagreement(chunk.0, workers.clone());
            }
            _ => {}
        }
        // The queue is bounded: a slow reader misses the newest notices.
        let _ = author.notices.try_send(notice);
    }

    /// Copies a chunk's output to this node from the member that ran it.
    fn copy(&mut self, job: JobId, chunk: ChunkIndex, worker: NodeId, leaf: Leaf) {
        let Some(state) = self.jobs.get_mut(&job) else { return };
        // A node that is full takes no copies. The result stays at its worker, and is offered
        // again.
        if state.is_full {
            return;
        }
        let Leaf::Blob(name) = leaf else {
            state.remember(chunk, &leaf, None);
            return self.input(job, Input::Kept { chunk, leaf });
        };
        if !is_promised(&state.manifest.options.limits, name) {
            return;
        }
        let Some(queued) = self.tasks.queue_copy() else { return };
        let payer = state.payer();
        let permits = self.tasks.copying();
        let net = self.node.net.sharing(Arc::clone(&permits));
        let source = Source::only(&self.node.blobs, &net, worker, payer);
        self.tasks.spawn_event(async move {
            let _queued = queued;
            let _permit = permits.acquire_owned().await;
            // An output that cannot be fetched or stored stays at its worker.
            let (kept, _) = handover::keep(source, vec![name], None).await;
            let leaf = Leaf::Blob(name);
            (!kept.is_empty()).then_some(TaskEvent::Copied { job, chunk, leaf })
        });
    }

    /// Fetches the output of a chunk, and stores it for this node's user.
    fn collect(
        &mut self,
        job: JobId,
        chunk: ChunkIndex,
        worker: NodeId,
        leaf: Leaf,
        run: &RunReport,
    ) {
        let Some(author) = self.jobs.author_mut(&job) else { return };
        if author.handing.is_some() {
            // The outputs that are being handed over must not change. The members keep this one,
            // too.
            return;
        }
        let outputs = Arc::clone(&author.outputs);
        let limited = run.engine.strip_suffix(Receipt::MET_LIMIT);
        if limited.is_some() {
            outputs.runs().add_limited(chunk.0);
        }
        let engine = limited.unwrap_or(&run.engine);
        let again = author.reusable.as_ref().is_some_and(|kind| kind.includes(engine));
        let cpu_micros = run.cpu_micros;
        let output = move |bytes, failed, turn| Collected {
            chunk: chunk.0,
            worker,
            bytes,
            failed,
            cpu_micros,
            cacheable: again,
            permit: turn,
        };
        match leaf {
            Leaf::Inline(bytes) if Written::of(&Blob::Memory(bytes.clone())).is_err() => {
                self.input(job, Input::Collected { chunk, worker, safe: false });
            }
            Leaf::Inline(bytes) => outputs.put(output(Blob::Memory(bytes), false, None)),
            Leaf::Failed(note) => {
                outputs.put(output(Blob::Memory(encode(&note).into()), true, None));
            }
            Leaf::Blob(name) if !is_promised(&author.manifest.body.options.limits, name) => {
                self.input(job, Input::Collected { chunk, worker, safe: false });
            }
            Leaf::Blob(name) => {
                let (own, all) = author.collecting.of(worker, self.node.me);
                let stopped = author.collecting.begin(chunk);
                let net = self.node.net.sharing(Arc::clone(&all));
                let source = Source::only(&self.node.blobs, &net, worker, None);
                let fetch = async move {
                    // The worker's own place comes first: while its outputs wait for one, they use no
                    // place of the others.
                    let _own = own.acquire_owned().await;
                    let permit = all.acquire_owned().await.ok();
                    let slowest = COLLECTED_WITHIN + Duration::from_secs(name.len / SLOWEST);
                    let late = || Lack::Missing("it sends its output too slowly".to_owned());
                    let found = timeout(slowest, source.find(name)).await;
                    let found = found.unwrap_or_else(|_| Err(late())).map(|(bytes, _)| bytes);
                    let found = match found {
                        Ok(bytes) => checked(bytes).await,
                        lack => lack,
                    };
                    match found {
                        Ok(bytes) => {
                            outputs.put(output(bytes, false, permit));
                            None
                        }
                        Err(Lack::Missing(reason) | Lack::InputFile(reason)) => {
                            Some(TaskEvent::Uncollected { job, chunk, worker, reason })
                        }
                        Err(Lack::Disk(error)) => {
                            let stored = (Vec::new(), Err(outputs.refused(error)));
                            Some(TaskEvent::Stored { job, stored })
                        }
                    }
                };
                self.tasks.spawn_event(async { Abortable::new(fetch, stopped).await.ok()? });
            }
        }
    }
}

/// True if a job's limits allow an output of this length. A longer one is not fetched.
fn is_promised(limits: &Limits, output: BlobRef) -> bool {
    output.len <= limits.output_bytes.min(bounds::BLOB_BYTES)
}

/// Returns an output that a worker has sent, unless no program can have such an output. The author
/// could not save the files in it.
async fn checked(output: Blob) -> Result<Blob, Lack> {
    let check = move || Written::of(&output).map(|_| output);
    match spawn_blocking(check).await {
        Ok(Ok(output)) => Ok(output),
        _ => Err(Lack::Missing("it sends nonsense instead of files".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use essaim_jobs::output::to_tail;

    use super::*;

    #[tokio::test]
    async fn an_output_that_no_program_can_have_is_not_collected() {
        let output = |bytes: Vec<u8>| Blob::Memory(bytes.into());
        assert!(checked(output(b"a text".to_vec())).await.is_ok());
        // The last four bytes of the text are no list of files.
        let nonsense = [&b"a text"[..], &to_tail(2)].concat();
        assert!(checked(output(nonsense)).await.is_err());
    }

    #[test]
    fn an_output_longer_than_the_job_allows_is_not_fetched() {
        let limits = Limits { output_bytes: 5_000, ..Limits::default() };
        let output = |len| BlobRef { len, ..BlobRef::of(b"an output") };
        assert!(is_promised(&limits, output(5_000)));
        for len in [5_001, bounds::BLOB_BYTES, 1 << 50] {
            assert!(!is_promised(&limits, output(len)), "{len}");
        }
        let unlimited = Limits { output_bytes: u64::MAX, ..limits };
        assert!(!is_promised(&unlimited, output(bounds::BLOB_BYTES + 1)));
    }
}
