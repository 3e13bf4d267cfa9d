//! Divides a chunk that has exceeded a limit of its job, if essaim has chosen its size. The parts
//! are a lane of the run, and their outputs stand for that of the chunk. A part that exceeds the
//! limit is divided again, down to one record.
//!
//! The reader of the outputs does this when it comes to the chunk, so the order is kept.

use std::io;
use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use essaim_base::blob::Blob;
use essaim_jobs::{
    BlobId, Description, FailureKind, FailureNote, Halt, JobOptions, NodeId, Purpose,
};
use essaim_node::{ChunkLabels, Lost, NewJob, Reason, Segment, TextPosition};
use essaim_service::report::{Error, Reporter};
use essaim_store::{Parts, SealedOutput};
use serde_json::json;

use super::cutting::{Cutting, Piece};
use super::failures::{FailedChunk, Failures, remedy};
use super::files::not_stored;
use super::lanes::{Lane, LaneKind};

/// Divider of the chunks of one run. The default divides none. Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub struct Divider(Option<Arc<Shared>>);

#[derive(Debug)]
struct Shared {
    lane: Lane,
    reporter: Reporter,
    divided: Mutex<Divided>,
}

/// Outcome of the chunks that have exceeded a limit.
#[derive(Debug, Default)]
pub struct Divided {
    /// Chunks of which a part has failed for good.
    pub failures: Failures,
    /// For each other chunk, the worker of its last part.
    pub workers: Vec<NodeId>,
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
    /// Creates a divider for the run that `lane` belongs to.
    pub fn new(lane: &Lane, reporter: &Reporter) -> Divider {
        let lane = lane.of(LaneKind::Parts);
        let reporter = reporter.clone();
        Divider(Some(Arc::new(Shared { lane, reporter, divided: Mutex::default() })))
    }

    /// True if the divider takes care of the chunks of `segment` that exceed a limit.
    pub fn divides(&self, segment: &Segment) -> bool {
        self.0.is_some() && cutting_of(segment).is_some()
    }

    /// Returns the outputs that stand for a chunk, in order. Those of failed chunks and parts are
    /// left out. `output` is `None` if the chunk has none. An error comes last. Blocks.
    pub fn outputs(
        &self,
        segment: &Segment,
        chunk: u32,
        output: Option<SealedOutput>,
    ) -> Vec<Result<SealedOutput, Lost>> {
        let is_failed = output.as_ref().is_some_and(|output| output.failed);
        let Some(Ok(mut outputs)) =
            output.map(|output| segment.outputs.standing_for(chunk, output))
        else {
            return vec![Err(Lost)];
        };
        let mut result = Ok(());
        if let Some(shared) = self.0.as_deref()
            && is_failed
        {
            let mut is_whole = true;
            if let Some(output) = outputs.pop_if(|output| output.failed) {
                let labels = ChunkLabels::new(segment.clone());
                let mut division =
                    Division { shared, segment, chunk, labels, parts: None, is_whole };
                let number = segment.number(chunk);
                result = division.add(Part { output, number, piece: None, is_retried: false });
                is_whole = division.is_whole && result.is_ok();
                let finish = |parts: Parts| parts.finish(result.is_ok().then_some(is_whole));
                match division.parts.map_or(Ok(Vec::new()), finish) {
                    Ok(all) => outputs = all,
                    Err(error) => result = Err(Some(shared.not_stored(&error))),
                }
            }
            let mut divided = shared.divided();
            if is_whole {
                divided.workers.extend(outputs.last().map(|output| output.worker));
            }
            divided.trouble = result.clone().err().flatten().or(divided.trouble.take());
        } else if outputs[0].failed {
            let Ok(saved) = segment.outputs.saved_of(chunk) else { return vec![Err(Lost)] };
            outputs = saved;
        }
        let good = outputs.into_iter().filter(|output| !output.failed).map(Ok);
        good.chain(result.err().map(|_| Err(Lost))).collect()
    }

    /// Returns what the chunks of a run have printed, in order. The iterator blocks.
    pub fn printed(
        self,
        segments: impl Iterator<Item = Segment> + Send + 'static,
    ) -> impl Iterator<Item = Result<Blob, Lost>> + Send + 'static {
        let outputs = segments.flat_map(move |segment| {
            let divider = self.clone();
            let chunks = 0..segment.manifest.chunks;
            chunks.flat_map(move |chunk| {
                divider.outputs(&segment, chunk, segment.outputs.wait(chunk))
            })
        });
        outputs.map(|output| output?.printed().map_err(|_| Lost))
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

/// Division of one chunk that has failed.
struct Division<'a> {
    shared: &'a Shared,
    segment: &'a Segment,
    chunk: u32,
    labels: ChunkLabels,
    /// Outputs of the parts so far.
    parts: Option<Parts>,
    /// True if no part has failed for good.
    is_whole: bool,
}

impl Division<'_> {
    /// Adds the output of a part. A failed chunk or part is replaced by its parts, or its failure is
    /// recorded. An error is `None` if the run was stopped.
    fn add(&mut self, part: Part) -> Result<(), Option<Error>> {
        let shared = self.shared;
        let Some(note) = &part.output.failure() else {
            // The parts of a chunk would each have a file of that name.
            if let Some((path, _)) = part.output.written().unwrap_or_default().files.first() {
                let message = format!("a part of the divided chunk has written `{path}`");
                let hint = "--block chooses smaller chunks, and --discard throws such files away";
                let note = FailureNote::new(FailureKind::OutFile, message, hint);
                return self.give_up(&part, &note).map_err(Some);
            }
            let parts =
                self.parts.take().map_or_else(|| self.segment.outputs.begin_parts(self.chunk), Ok);
            let pushed = parts.and_then(|parts| self.parts.insert(parts).push(&part.output));
            return pushed.map_err(|error| Some(shared.not_stored(&error)));
        };
        let cutting = (note.kind == FailureKind::Limit).then(|| cutting_of(self.segment)).flatten();
        if cutting.is_none() && part.piece.is_none() {
            // The job itself has counted and lists this failure.
            shared.divided().failed += 1;
            return Ok(());
        }
        let (input, start) = match &part.piece {
            Some(piece) => (piece.input.clone(), piece.bytes.start),
            None => (self.labels.content(self.chunk).ok_or_else(changed)?.to_vec(), 0),
        };
        let is_sure = part.is_retried
            || (note.deterministic && part.output.worker == shared.lane.service.me());
        let divided = cutting.as_ref().and_then(|cutting| cutting.divide(&input));
        let is_last_try = divided.is_none();
        let mut pieces = match (divided, cutting) {
            (Some(mut pieces), _) => {
                if part.piece.is_none() {
                    shared.report(&mut self.labels, self.chunk, note);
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
            (None, _) => return self.give_up(&part, note).map_err(Some),
        };
        // A program may treat the beginning of the input differently, so that keeps its number.
        let rest = pieces.split_off(usize::from(part.number == 0));
        let first = first_part(part.number);
        let jobs = [(0, pieces), (first, rest)].into_iter().filter(|(_, all)| !all.is_empty());
        let start = |(first, pieces): (u32, Vec<Piece>)| {
            let work = self
                .submission(first, &pieces, is_last_try)
                .map_err(|error| shared.not_stored(&error))?;
            Ok((shared.lane.submit(work)?.ok_or(None)?, first, pieces))
        };
        let started: Vec<_> = jobs.map(start).collect::<Result<_, Option<Error>>>()?;
        for ((job, ended), first, pieces) in started {
            let end = ended.blocking_recv().map_err(|_| None)?.end;
            let lost = || {
                let reason = end.trouble.as_deref().unwrap_or("their job has ended");
                let error = Error::new(
                    format!("cannot run the parts of a chunk: {reason}"),
                    "--block chooses smaller chunks",
                );
                if end.reason == Some(Reason::Cancelled) { None } else { Some(error) }
            };
            for (at, piece) in (0..).zip(pieces) {
                let output = job.segment.outputs.get(at).ok_or_else(lost)?;
                let piece = Some(piece);
                self.add(Part { output, number: first + at, piece, is_retried: is_last_try })?;
            }
        }
        Ok(())
    }

    /// Records a failure for good. Returns an error if the job does not tolerate it.
    fn give_up(&mut self, part: &Part, note: &FailureNote) -> Result<(), Error> {
        let Division { shared, labels, .. } = self;
        self.is_whole = false;
        let worker = part.output.worker;
        let me = shared.lane.service.me();
        // No chunk is smaller than one record.
        let hint = remedy(note).unwrap_or(&note.hint);
        let note = &FailureNote { hint: hint.to_owned(), ..note.clone() };
        let mut failed = FailedChunk::new(labels, self.chunk, note, worker, me);
        if let Some(Piece { input, bytes }) = &part.piece {
            let within = |bytes: &Range<u64>| labels.position_within(self.chunk, bytes.clone());
            let position = Some(bytes).filter(|bytes| !bytes.is_empty()).and_then(within);
            let range = bytes.is_empty().then(|| String::from_utf8_lossy(input).into_owned());
            failed.input = position.as_ref().map(TextPosition::text).or(range);
            failed.print =
                position.map(|position| position.hint(failed.number)).unwrap_or_default();
        }
        let chunk = failed.number;
        let input = &failed.input;
        let message = &note.message;
        let hint = &note.hint;
        let fields = json!({
            "chunk": chunk, "input": input, "peer": worker.to_string(),
            "message": message, "hint": hint,
        });
        shared.reporter.record("given-up", fields);
        let mut divided = shared.divided();
        divided.failed += 1;
        if divided.failed > self.segment.manifest.description.options.halt.tolerated_failures() {
            return Err(failed.ending_the_job());
        }
        divided.failures.add_failed(failed);
        Ok(())
    }

    /// Describes a job like that of the chunk, whose chunks are `pieces`, numbered from `first` on. A part
    /// that exceeds a limit fails at once, unless it `is_retried`.
    fn submission(&self, first: u32, pieces: &[Piece], is_retried: bool) -> io::Result<NewJob> {
        let Segment { manifest, inputs, outputs } = self.segment;
        let mut draft = self.shared.lane.service.home().draft()?;
        draft.set_wrong_below(outputs.runs().wrong_below());
        if let Some(cutting) = inputs.cutting()
            && !is_retried
        {
            draft.set_cutting(cutting);
        }
        for data in &manifest.description.data {
            let (path, _) = inputs.place(&data.blob.id).ok_or(io::ErrorKind::NotFound)?;
            let number = draft.file(&path, Arc::new(std::fs::File::open(&path)?))?;
            draft.data(data.blob, number);
        }
        pieces.iter().try_for_each(|piece| draft.push_copy(&piece.input))?;
        let program = inputs.find(&manifest.code.id).ok_or(io::ErrorKind::NotFound)?;
        let whole = manifest.description.clone().for_purpose(Purpose::Part(manifest.id()));
        let mut options = JobOptions { halt: Halt::Never, reduces: false, ..whole.options };
        if options.parts_may_grow && !draft.has_cutting() {
            options.parts_may_grow = false;
            options.limits = options.limits.with_growth(whole.is_native());
        }
        let description =
            Description { first_chunk: first, values: 0, out_files: Vec::new(), options, ..whole };
        let program = program.read(0, program.len() as usize)?.into();
        Ok(NewJob { description, program, draft, reuse: false, is_fresh: false })
    }
}

/// Returns the number of the first part of the chunk or part with the number `whole`. Parts have high numbers, so
/// that they share no stream of random bytes with a chunk, and hardly ever with one another.
fn first_part(whole: u32) -> u32 {
    let [a, b, c, d, ..] = BlobId::of(&whole.to_le_bytes()).0;
    (1 << 31) + (u32::from_le_bytes([a, b, c, d]) >> 2)
}

fn changed() -> Error {
    let message = "the input has changed since the job was submitted";
    Error::new(message, "run the command again when no program changes the file")
}

impl Shared {
    fn divided(&self) -> MutexGuard<'_, Divided> {
        self.divided.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Reports that a chunk is divided. A person reads this only once.
    fn report(&self, labels: &mut ChunkLabels, chunk: u32, note: &FailureNote) {
        let number = labels.number(chunk);
        let input = labels.text(chunk);
        let name = essaim_service::report::format::chunk(number, input.as_deref());
        let reason = note.diagnostic().message.lines().next().unwrap_or_default().to_owned();
        let fields = json!({ "chunk": number, "input": input, "message": reason });
        if std::mem::replace(&mut self.divided().is_reported, true) {
            return self.reporter.record("divided", fields);
        }
        let message = format!("essaim: {name}: {reason}; such chunks run again in smaller parts");
        self.reporter.report(message, "divided", fields);
    }

    fn not_stored(&self, error: &io::Error) -> Error {
        not_stored(self.lane.service.home().dir(), error)
    }
}
