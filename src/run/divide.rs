//! Divides a chunk that has exceeded a limit of its job, if essaim has chosen its size. The parts run
//! as a job of their own, and their outputs stand for that of the chunk. A part that exceeds the
//! limit is divided again, down to one record.
//!
//! The reader of the outputs does this when it comes to the chunk, so the order is kept.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, mpsc};

use essaim_base::blob::Blob;
use essaim_base::description::{Description, Purpose, first_part};
use essaim_jobs::{FailureKind, FailureNote, Halt, JobOptions, NodeId};
use essaim_node::{
    Bound, ChunkLabels, ChunkLabelsExt, Lost, NewJob, OutputsBound, Segment, TextPosition,
};
use essaim_service::report::{Error, Reporter};
use essaim_service::{Continuing, Service, ServiceExt};
use essaim_store::{Demands, DraftExt, InputsExt, RunsExt, SealedOutput};
use serde_json::json;
use tokio::runtime::Handle;
use tokio::sync::watch;

use super::cutting::{Cutting, Piece};
use super::failures::{FailedChunk, Failures};
use super::files::not_stored;

/// Divider of the chunks of one run. The default divides none. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Divider(Option<Arc<Shared>>);

#[derive(Debug)]
struct Shared {
    service: Service,
    runtime: Handle,
    reporter: Reporter,
    /// True once no more parts are to run.
    stopped: watch::Sender<bool>,
    divided: Arc<Mutex<Divided>>,
}

/// Outcome of the chunks that have exceeded a limit.
#[derive(Debug, Default)]
pub struct Divided {
    /// Chunks of which a part has failed for good.
    pub failures: Failures,
    /// For each other chunk, the worker of its last part.
    pub workers: Vec<NodeId>,
    /// Evidence about the parts' results from strangers.
    pub bound: Bound,
    /// Number of the run's chunks and parts so far that have failed for good.
    failed: u32,
    is_reported: bool,
    /// Reason why the outputs are lost.
    trouble: Option<Error>,
}

/// Returns the rule for dividing the chunks of `segment`, if there is one. Reads the disk.
fn cutting_of(segment: &Segment) -> Option<Cutting> {
    serde_json::from_slice(&segment.inputs.cutting()?).ok()
}

impl Divider {
    /// Creates a divider that submits its jobs to `service`, on the current runtime.
    pub fn new(service: &Service, reporter: &Reporter) -> Divider {
        Divider(Some(Arc::new(Shared {
            service: service.clone(),
            runtime: Handle::current(),
            reporter: reporter.clone(),
            stopped: watch::Sender::new(false),
            divided: Arc::default(),
        })))
    }

    /// True if the divider takes care of the chunks of `segment` that exceed a limit.
    pub fn divides(&self, segment: &Segment) -> bool {
        self.0.is_some() && cutting_of(segment).is_some()
    }

    /// Returns the outputs that stand for a chunk, in order. Those of failed chunks and parts are
    /// left out. `output` is `None` if the chunk has none. The iterator blocks.
    pub fn outputs(&self, segment: &Segment, chunk: u32, output: Option<SealedOutput>) -> Outputs {
        let (number, piece) = (segment.number(chunk), None);
        let parts = output
            .map(|output| vec![Part { output, number, piece, is_retried: false }])
            .ok_or(Lost);
        Outputs { divider: self.clone(), segment: segment.clone(), chunk, parts, is_whole: true }
    }

    /// Returns what the chunks of a run have printed, in order. The iterator blocks.
    pub fn printed(
        self,
        segments: impl Iterator<Item = Segment> + Send + 'static,
    ) -> impl Iterator<Item = Result<Blob, Lost>> + Send + 'static {
        let outputs = segments.flat_map(move |segment| {
            let (divider, chunks) = (self.clone(), 0..segment.manifest.chunks);
            chunks.flat_map(move |it| divider.outputs(&segment, it, segment.outputs.wait(it)))
        });
        outputs.map(|output| output?.printed().map_err(|_| Lost))
    }

    /// Cancels the parts that are running. The outputs of their chunk are lost.
    pub fn stop(&self) {
        if let Some(shared) = &self.0 {
            shared.stopped.send_replace(true);
        }
    }

    /// Removes and returns the reason why outputs are lost, if the divider knows it.
    pub fn take_trouble(&self) -> Option<Error> {
        self.0.as_ref()?.divided().trouble.take()
    }

    /// Removes and returns the outcome of the chunks so far.
    pub fn take_divided(&self) -> Divided {
        self.0.as_ref().map(|shared| std::mem::take(&mut *shared.divided())).unwrap_or_default()
    }
}

/// Output of a chunk, or of a part of it.
struct Part {
    output: SealedOutput,
    /// Number of the chunk or part, as its program has seen it.
    number: u32,
    /// Input of a part; `None` for the whole chunk.
    piece: Option<Piece>,
    /// True if the usual retries have applied to a failure at a limit.
    is_retried: bool,
}

/// Iterator over the outputs that stand for one chunk.
pub struct Outputs {
    divider: Divider,
    segment: Segment,
    chunk: u32,
    /// Outputs that have not been returned or divided yet, the last one first.
    parts: Result<Vec<Part>, Lost>,
    /// True if no part has failed for good.
    is_whole: bool,
}

impl Iterator for Outputs {
    type Item = Result<SealedOutput, Lost>;

    fn next(&mut self) -> Option<Result<SealedOutput, Lost>> {
        loop {
            let Ok(parts) = &mut self.parts else { return Some(Err(Lost)) };
            let part = parts.pop()?;
            let is_last = parts.is_empty();
            let Some(shared) = self.divider.0.as_ref().map(Arc::clone) else {
                return (!part.output.failed).then_some(Ok(part.output));
            };
            let Some(note) = part.output.failure() else {
                if is_last && self.is_whole && part.piece.is_some() {
                    shared.divided().workers.push(part.output.worker);
                }
                return Some(Ok(part.output));
            };
            if let Err(trouble) = self.replace(&shared, part, &note) {
                shared.divided().trouble = trouble;
                self.parts = Err(Lost);
            }
        }
    }
}

impl Outputs {
    /// Replaces a failed chunk or part by its parts, or records its failure. An error is `None` if
    /// the run was stopped.
    fn replace(
        &mut self,
        shared: &Shared,
        part: Part,
        note: &FailureNote,
    ) -> Result<(), Option<Error>> {
        let cutting =
            (note.kind == FailureKind::Limit).then(|| cutting_of(&self.segment)).flatten();
        if cutting.is_none() && part.piece.is_none() {
            // The job itself has counted and lists this failure.
            shared.divided().failed += 1;
            return Ok(());
        }
        let mut labels = ChunkLabels::new(self.segment.clone());
        let (input, start) = match &part.piece {
            Some(piece) => (piece.input.clone(), piece.bytes.start),
            None => (labels.content(self.chunk).ok_or_else(changed)?.to_vec(), 0),
        };
        let is_sure =
            part.is_retried || (note.deterministic && part.output.worker == shared.service.me());
        let divided = cutting.as_ref().and_then(|cutting| cutting.divide(&input));
        let is_last_try = divided.is_none();
        let mut pieces = match (divided, cutting) {
            (Some(mut pieces), _) => {
                if part.piece.is_none() {
                    shared.report(&mut labels, self.chunk, note);
                }
                for Piece { bytes, .. } in &mut pieces {
                    *bytes = start + bytes.start..start + bytes.end;
                }
                pieces
            }
            // The machine may have been too slow for the record.
            (None, Some(cutting)) if !is_sure => {
                let len = if cutting == Cutting::Range { 0 } else { input.len() as u64 };
                vec![part.piece.unwrap_or(Piece { input, bytes: 0..len })]
            }
            (None, _) => return self.give_up(shared, &mut labels, &part, note).map_err(Some),
        };
        // A program may treat the beginning of the input differently, so that keeps its number.
        let rest = pieces.split_off(usize::from(part.number == 0));
        let first = first_part(part.number);
        let jobs = [(0, pieces), (first, rest)].into_iter().filter(|(_, all)| !all.is_empty());
        let started: Vec<_> =
            jobs.map(|(first, all)| shared.start(self, first, all, is_last_try)).collect();
        for parts in started.into_iter().rev() {
            let parts = parts?.recv().map_err(|_| None)??;
            if let Ok(waiting) = &mut self.parts {
                waiting.extend(parts.into_iter().rev());
            }
        }
        Ok(())
    }

    /// Records a failure for good. Returns an error if the job does not tolerate it.
    fn give_up(
        &mut self,
        shared: &Shared,
        labels: &mut ChunkLabels,
        part: &Part,
        note: &FailureNote,
    ) -> Result<(), Error> {
        self.is_whole = false;
        let (worker, me) = (part.output.worker, shared.service.me());
        // No chunk is smaller than one record.
        let hint = note.hint.split(", or make the chunks smaller").next().unwrap_or_default();
        let note = &FailureNote { hint: hint.to_owned(), ..note.clone() };
        let mut failed = FailedChunk::new(labels, self.chunk, note, worker, me);
        if let Some(Piece { input, bytes }) = &part.piece {
            let within = |bytes: &Range<u64>| labels.position_within(self.chunk, bytes.clone());
            let position = Some(bytes).filter(|bytes| !bytes.is_empty()).and_then(within);
            let range = bytes.is_empty().then(|| String::from_utf8_lossy(input).into_owned());
            failed.input = position.as_ref().map(TextPosition::text).or(range);
            failed.print = position.map(|it| it.hint(failed.number)).unwrap_or_default();
        }
        let (chunk, input, message, hint) =
            (failed.number, &failed.input, &note.message, &note.hint);
        let fields = json!({
            "chunk": chunk, "input": input, "peer": worker.to_string(),
            "message": message, "hint": hint,
        });
        shared.reporter.record("given-up", fields);
        let mut divided = shared.divided();
        divided.failed += 1;
        if divided.failed > self.segment.manifest.options.halt.tolerated_failures() {
            return Err(failed.ending_the_job());
        }
        divided.failures.add_failed(failed);
        Ok(())
    }
}

fn changed() -> Error {
    let message = "the input has changed since the job was submitted";
    Error::new(message, "run the command again when no program changes the file")
}

/// Receiver of the parts of a job. An error is `None` if the job was stopped.
type Started = mpsc::Receiver<Result<Vec<Part>, Option<Error>>>;

impl Shared {
    fn divided(&self) -> MutexGuard<'_, Divided> {
        self.divided.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports that a chunk is divided. A person reads this only once.
    fn report(&self, labels: &mut ChunkLabels, chunk: u32, note: &FailureNote) {
        let (number, input) = (labels.number(chunk), labels.text(chunk));
        let name = essaim_service::report::format::chunk(number, input.as_deref());
        let reason = note.diagnostic().message.lines().next().unwrap_or_default().to_owned();
        let fields = json!({ "chunk": number, "input": input, "message": reason });
        if std::mem::replace(&mut self.divided().is_reported, true) {
            return self.reporter.record("divided", fields);
        }
        let message = format!("essaim: {name}: {reason}; such chunks run again in smaller parts");
        self.reporter.report(message, "divided", fields);
    }

    /// Starts a job with some parts of a chunk, which are numbered from `first` on. A part that
    /// exceeds a limit fails at once, unless it `is_retried`.
    fn start(
        &self,
        of: &Outputs,
        first: u32,
        pieces: Vec<Piece>,
        is_retried: bool,
    ) -> Result<Started, Error> {
        let work = self.submission(&of.segment, first, &pieces);
        let mut work = work.map_err(|error| not_stored(self.service.home().dir(), &error))?;
        if let Some(cutting) = of.segment.inputs.cutting().filter(|_| !is_retried) {
            work.draft.set_cutting(cutting);
        }
        let (service, stopped) = (self.service.clone(), self.stopped.subscribe());
        let (sender, started) = mpsc::sync_channel(1);
        let divided = Arc::clone(&self.divided);
        self.runtime.spawn(async move {
            let parts = run(&service, work, stopped).await.map(|(outputs, bound)| {
                divided.lock().unwrap_or_else(PoisonError::into_inner).bound.add(&bound);
                let part = |((number, output), piece)| Part {
                    output,
                    number,
                    piece: Some(piece),
                    is_retried,
                };
                (first..).zip(outputs).zip(pieces).map(part).collect()
            });
            // The reader may have gone.
            let _ = sender.send(parts);
        });
        Ok(started)
    }

    /// Describes a job like that of `segment`, whose chunks are `pieces`.
    fn submission(&self, of: &Segment, first: u32, pieces: &[Piece]) -> io::Result<NewJob> {
        let Segment { manifest, inputs, .. } = of;
        let mut draft = self.service.home().draft()?;
        draft
            .set_demands(Demands { wrong_below: of.outputs.runs().wrong_below(), is_fresh: false });
        for data in &manifest.data {
            let (path, _) = inputs.place(&data.blob.id).ok_or(io::ErrorKind::NotFound)?;
            let number = draft.file(&path, Arc::new(std::fs::File::open(&path)?))?;
            draft.data(data.blob, number);
        }
        pieces.iter().try_for_each(|piece| draft.push_copy(&piece.input))?;
        let program = inputs.find(&manifest.program.id).ok_or(io::ErrorKind::NotFound)?;
        let description = Description {
            purpose: Purpose::Part,
            first_chunk: first,
            values: 0,
            out_files: Vec::new(),
            options: JobOptions { halt: Halt::Never, reduces: false, ..manifest.options },
            ..Description::of(manifest)
        };
        let program = program.read(0, program.len() as usize)?.into();
        Ok(NewJob { description, program, draft, reuse: false })
    }
}

/// Runs a job, deletes it, and returns its outputs, which can still be read, and their bound.
async fn run(
    service: &Service,
    work: NewJob,
    mut stopped: watch::Receiver<bool>,
) -> Result<(Vec<SealedOutput>, Bound), Option<Error>> {
    let mut opened = service.open(work, Continuing::Transient).await?;
    let (id, job, mut is_stopped) = (opened.id, &mut *opened, false);
    let end = loop {
        tokio::select! {
            end = &mut job.ended => break end.ok(),
            Some(_) = job.notices.recv() => {}
            () = async { drop(stopped.wait_for(|it| *it).await) }, if !is_stopped => {
                is_stopped = true;
                service.cancel(id).await;
            }
        }
    };
    let outputs: Option<_> = (0..job.manifest.chunks).map(|it| job.outputs.get(it)).collect();
    let outputs = outputs.map(|outputs| (outputs, job.outputs.bound()));
    job.outputs.close();
    drop(opened);
    service.home().forget(id)?;
    outputs.ok_or_else(|| {
        let reason = end?.trouble.unwrap_or_else(|| "their job has ended".to_owned());
        let message = format!("cannot run the parts of a chunk: {reason}");
        (!is_stopped).then(|| Error::new(message, "--block chooses smaller chunks"))
    })
}
