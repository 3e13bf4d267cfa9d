//! Chooses the chunk size for an input. The size is requested by the user, remembered from the same
//! work before, or measured by running pieces of the input on this machine ([`ChunkSizer`]).

use std::io;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::split::{Block, ChunkSize, ChunkSizer, InputSize};
use essaim_jobs::{ChunkInput, Diagnostic, FailureKind, printable_line};
use essaim_node::{ChunkLabel, TextPosition};
use essaim_service::report::Error;
use essaim_service::report::format::{self, chunk, count, exact_duration, running_time, size};
use essaim_service::{Service, Storage};
use essaim_store::{ChunkSizeKey, StoredChunkSize};
use essaim_worker::{ChunkSpec, Failure, Outcome, ProgramSpec, StopFlag, on_large_stack};
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio::task::AbortHandle;

use super::failures::OTHERS_RUN;
use super::program::CheckedProgram;
use super::remembered::Remembered;

/// Time limit for trying the first chunk after a sample has failed, in milliseconds.
const FIRST_CHUNK_MILLIS: u64 = 300;
/// Maximum program length for trial runs, in bytes. A longer program would be compiled for seconds.
const TRIAL_PROGRAM_BYTES: usize = 4 << 20;
/// Interval between searches for peers that lend cores.
const SEARCH_INTERVAL: Duration = Duration::from_millis(50);

/// Chosen chunk size, and how it was determined.
#[derive(Clone, Debug, Default)]
pub struct SizeChoice {
    /// Description of how the input is split, such as `by whole lines`.
    method: &'static str,
    /// Unit of the chunk size: `bytes`, `integers` or `items`.
    unit: &'static str,
    /// Chunk size in units such as bytes; `None` if the input itself determines the chunks.
    pub block: Option<NonZeroU64>,
    /// Expected running time of one chunk, in nanoseconds.
    nanos: Option<u64>,
    origin: Origin,
    /// First line of the error with which the program failed in a trial run, if it did.
    trouble: Option<String>,
    /// Chunk size with the key of the work, if neither the user nor the input has determined it.
    pub chosen: Option<(ChunkSizeKey, StoredChunkSize)>,
    /// True if the size depends on a slow start of the program.
    pub starts_slowly: bool,
    /// Names of the compressions and formats that were recognised in the input.
    pub recognised: Vec<&'static str>,
}

/// Source of a chunk size, such as a trial run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Origin {
    /// The chunk size was requested on the command line, or is determined by the input or by `--seed`.
    #[default]
    Requested,
    /// The chunk size was measured by a trial run.
    Measured,
    /// The chunk size was measured by a trial run for an earlier job.
    Remembered,
    /// The chunk size was estimated from the length of the input, because the trial run failed.
    Estimated,
}

impl SizeChoice {
    /// Returns the `SizeChoice` for an input that needs no chunk size, such as a list of values.
    pub fn determined(method: &'static str) -> SizeChoice {
        SizeChoice { method, ..SizeChoice::default() }
    }

    /// True if essaim has chosen the size, and a chunk can have several records or integers.
    pub fn is_divisible(&self) -> bool {
        self.origin != Origin::Requested && self.block.is_some_and(|block| block.get() > 1)
    }

    /// Returns the `SizeChoice` for a chunk size that was requested on the command line.
    pub fn requested(method: &'static str, unit: &'static str, block: NonZeroU64) -> SizeChoice {
        SizeChoice { block: Some(block), unit, ..SizeChoice::determined(method) }
    }

    /// Returns the chunk size requested by the user, or else the automatically chosen one.
    pub fn block_or(&self, requested: Option<Block>) -> Block {
        requested.unwrap_or(Block::Bytes(self.block.unwrap_or(NonZeroU64::MIN)))
    }

    /// Describes the chosen chunk size, such as `by whole lines, 64.0 KiB per chunk`. Also
    /// describes the running time of a chunk and the origin of the size, if they are known. `limit`
    /// is the time limit of a chunk.
    pub fn text(&self, limit: Duration) -> String {
        let size = match (self.block, self.unit) {
            (None, _) => return self.method.to_owned(),
            (Some(block), "bytes") if block.get() == 1 => "one per chunk".to_owned(),
            (Some(block), "bytes") => format!("{} per chunk", size(block.get())),
            (Some(block), unit) => {
                format!("{} per chunk", count(block.get(), unit.trim_end_matches('s')))
            }
        };
        let cost = self.nanos.map_or_else(String::new, |nanos| {
            let time = Duration::from_nanos(nanos);
            let excess = if time > limit {
                format!(", more than the limit of {} (--timeout)", exact_duration(limit))
            } else {
                String::new()
            };
            format!(", about {} each{excess}", running_time(time))
        });
        let origin = match self.origin {
            Origin::Requested => "",
            Origin::Measured => ", as a trial showed",
            Origin::Remembered => ", as a trial showed before",
            Origin::Estimated => ", by its length: it could not be tried",
        };
        let trouble = match (&self.trouble, self.origin) {
            (None, _) => String::new(),
            (Some(trouble), Origin::Estimated) => format!(", as {trouble}"),
            (Some(trouble), _) => format!("; on one sample, {trouble}"),
        };
        let recognised: String = self.recognised.iter().map(|name| format!("{name}, ")).collect();
        format!("{recognised}{}, {size}{cost}{origin}{trouble}", self.method)
    }

    /// Returns the JSON fields that describe the chosen chunk size. These are `way`, `block` with
    /// its `unit`, `chunk_seconds`, as `size` the origin `asked`, `tried`, `remembered` or `blind`,
    /// as `trouble` the error of a failed trial run, and the list `recognised`.
    pub fn fields(&self) -> Value {
        let origin = match self.origin {
            Origin::Requested => "asked",
            Origin::Measured => "tried",
            Origin::Remembered => "remembered",
            Origin::Estimated => "blind",
        };
        let seconds = self.nanos.map(|nanos| nanos as f64 / 1e9);
        json!({
            "way": self.method,
            "block": self.block,
            "unit": self.unit,
            "chunk_seconds": seconds,
            "size": origin,
            "trouble": self.trouble,
            "recognised": self.recognised,
        })
    }
}

/// Threads that may work on a job.
#[derive(Clone, Copy, Debug)]
pub struct Threads {
    pub count: u32,
    /// True if a peer on another machine is connected.
    pub are_elsewhere: bool,
    /// True if browsers may come, whose results are checked in any job.
    pub are_invited: bool,
}

impl From<u16> for Threads {
    fn from(count: u16) -> Threads {
        Threads { count: count.into(), are_elsewhere: false, are_invited: false }
    }
}

/// Search for the threads that may work on a job, on this machine and on its peers.
pub struct ThreadCount {
    known: watch::Receiver<Threads>,
    search: AbortHandle,
}

impl ThreadCount {
    /// Starts counting the cores of peers in the background.
    pub fn start(service: &Service) -> ThreadCount {
        let service = service.clone();
        let own = service.cores();
        let are_elsewhere = own == 0;
        let are_invited = service.invites();
        let (found, known) = watch::channel(Threads { are_elsewhere, are_invited, ..own.into() });
        let search = tokio::spawn(async move {
            loop {
                let are_elsewhere = service.has_distant_peers().await;
                found.send_modify(|known| known.are_elsewhere |= are_elsewhere);
                let count = service.peer_cores().await.saturating_add(own.into());
                found.send_modify(|known| known.count = known.count.max(count));
                tokio::time::sleep(SEARCH_INTERVAL).await;
            }
        });
        ThreadCount { known, search: search.abort_handle() }
    }

    /// Returns the threads found so far.
    pub fn known(&self) -> Threads {
        *self.known.borrow()
    }
}

impl Drop for ThreadCount {
    fn drop(&mut self) {
        self.search.abort();
    }
}

/// Settings for the trial runs that determine the chunk size.
pub struct Trial<'a> {
    /// Program to run in the trial.
    pub program: &'a CheckedProgram,
    /// Arguments, environment, data and limits of the program.
    pub spec: ProgramSpec,
    /// Threads that may work on the job.
    pub threads: &'a (dyn Fn() -> Threads + Sync),
    /// True if a sample of other machines' results is checked.
    pub is_audited: bool,
    /// True if the home remembers the chunk size for later jobs.
    pub remembers: bool,
    /// Home with the unfinished jobs that the run might continue.
    pub home: Option<&'a Storage>,
    /// Part of the key for remembered chunk sizes: the encoded program hash and settings.
    pub work: Vec<u8>,
    /// True if the job would end at its first failed chunk. Then the first chunk is tried, too, if
    /// the program fails on a sample of the input.
    pub ends_at_failure: bool,
    /// True if a chunk may get more memory than a trial has.
    pub may_grow: bool,
}

/// Description of an input that needs a chunk size.
pub struct SizeQuery {
    /// Description of how the input is split, for use in messages.
    pub method: &'static str,
    /// Complete description of how the input is split into chunks. It is part of the key under
    /// which the size is remembered.
    pub key: String,
    /// Unit of the chunk size, such as `bytes`.
    pub unit: &'static str,
    /// Length of the input, in the unit of the chunk size.
    pub total: u64,
    /// File that begins with the first chunk; `None` for an input that is not in a file.
    pub file: Option<PathBuf>,
}

impl Trial<'_> {
    /// Returns the remembered chunk size, or determines one by trial runs.
    ///
    /// `sample` returns about as many units of the input as it is asked for, from a given position
    /// on, with their exact length, or `None` if there is no such piece.
    ///
    /// # Errors
    /// Returns an error if the choice cannot be stored, or if the first chunk fails and would thus
    /// end the job.
    pub fn size(
        &self,
        query: SizeQuery,
        input: InputSize,
        mut sample: impl FnMut(u64, u64) -> io::Result<Option<(Bytes, u64)>> + Send,
    ) -> Result<SizeChoice, Error> {
        let SizeQuery { method, key, unit, total, file } = query;
        if let Some(seed) = self.spec.program.seed().filter(|seed| seed.is_chosen) {
            // Measurements would give other chunks on another day, and thus other random numbers.
            let block = seed.block.unwrap_or_else(|| ChunkSizer::new(input).choose(1).block);
            return Ok(SizeChoice::requested(method, unit, block));
        }
        let key = ChunkSizeKey::of(&self.work, &key, total);
        // The size may have been chosen for a higher limit on memory.
        let known = self.known_size(key)?;
        if let Some(size) = known.filter(|size| size.block <= input.max_chunk()) {
            let block = NonZeroU64::new(size.block);
            let nanos = size.nanos;
            let chosen = Some((key, size));
            let plain = SizeChoice::determined(method);
            return Ok(SizeChoice {
                unit,
                block,
                nanos,
                origin: Origin::Remembered,
                chosen,
                ..plain
            });
        }
        let mut sizer = ChunkSizer::new(input);
        let tried = on_large_stack(|| self.run_pieces(&mut sizer, &mut sample));
        if tried.is_err() {
            sizer.trial_failed();
        }
        let threads = (self.threads)();
        // Distant peers connect only after the trial, but those of earlier jobs are known.
        let has_met = |home: &Storage| home.reputations().is_ok_and(|peers| !peers.is_empty());
        if threads.are_invited
            || self.is_audited && (threads.are_elsewhere || self.home.is_some_and(has_met))
        {
            sizer.expect_checks();
        }
        let ChunkSize { block, nanos, is_measured } = sizer.choose(threads.count);
        let failure = tried.ok().flatten();
        if failure.is_some() && self.ends_at_failure {
            let is_text = unit == "bytes";
            let position = |input: &[u8]| is_text.then(|| TextPosition::of_first(file, input));
            let first = || self.run_first(block.get().min(total), &mut sample, position);
            on_large_stack(first).unwrap_or(Ok(()))?;
        }
        let trouble = failure.map(|failure| printable_line(&first_line(&failure)));
        let origin = if is_measured || total == 1 { Origin::Measured } else { Origin::Estimated };
        let size = StoredChunkSize { block: block.get(), nanos };
        if let Some(home) = self.home
            && self.remembers
            && origin == Origin::Measured
        {
            home.put_chunk_size(key, size)?;
        }
        let block = Some(block);
        let chosen = Some((key, size));
        let starts_slowly = sizer.starts_slowly();
        let plain = SizeChoice::determined(method);
        Ok(SizeChoice { unit, block, nanos, origin, trouble, chosen, starts_slowly, ..plain })
    }

    /// Returns the chunk size of earlier jobs with the same work. An unfinished job comes first,
    /// even without the cache: only equal chunks let the run continue it.
    fn known_size(&self, key: ChunkSizeKey) -> Result<Option<StoredChunkSize>, Error> {
        let unfinished = self.home.map(Storage::notes).transpose()?.unwrap_or_default();
        let mut sizes = unfinished.iter().filter_map(|notes| Remembered::decode(notes).size);
        match (sizes.find(|(other, _)| *other == key), self.home) {
            (None, Some(home)) if self.remembers => home.chunk_size(key),
            (found, _) => Ok(found.map(|(_, size)| size)),
        }
    }

    /// Runs the first chunk of the job, which is `len` units long. A sample may fail although whole
    /// chunks do not. `position` returns the position of the chunk's input, if it is a text.
    ///
    /// # Errors
    /// Returns the program's error if the chunk would fail on every machine.
    fn run_first(
        &self,
        len: u64,
        sample: &mut impl FnMut(u64, u64) -> io::Result<Option<(Bytes, u64)>>,
        position: impl FnOnce(&[u8]) -> Option<TextPosition>,
    ) -> Result<(), Error> {
        let Ok(Some((input, _))) = sample(0, len) else { return Ok(()) };
        let label = ChunkLabel::of(&ChunkInput::of(&input));
        let position = position(&input);
        match self.run(input, FIRST_CHUNK_MILLIS)? {
            Err((Failure::OutOfMemory { .. }, _)) if self.may_grow => Ok(()),
            Err((failure, _)) if failure.is_deterministic() => {
                let Diagnostic { message, hint } = failure.note().diagnostic();
                let print = position.as_ref().map(|position| position.hint(0)).unwrap_or_default();
                let input = label.text().or_else(|| Some(position?.text()));
                let chunk = chunk(0, input.as_deref());
                let message = format!("{chunk} failed in a trial on this machine: {message}");
                let hint = format::hint([hint.as_str(), print.as_str(), OTHERS_RUN]);
                Err(Error::new(message, hint))
            }
            _ => Ok(()),
        }
    }

    /// Runs the program on a piece of the input, for at most `millis` of CPU time. A failure comes
    /// with its CPU time in microseconds.
    ///
    /// # Errors
    /// Returns an error if the program does not compile.
    fn run(&self, input: Bytes, millis: u64) -> Result<Result<Outcome, (Failure, u64)>, Error> {
        let mut spec = self.spec.clone();
        spec.limits.millis = Some(spec.limits.millis.map_or(millis, |most| most.min(millis)));
        let program = self.program.compiled_first()?;
        Ok(program.run(&spec, ChunkSpec::map(0), input, &StopFlag::default()))
    }

    /// Runs pieces of the input one after another until the chunk size is known. A failed piece
    /// ends the trial, and its failure is returned.
    fn run_pieces(
        &self,
        sizer: &mut ChunkSizer,
        sample: &mut impl FnMut(u64, u64) -> io::Result<Option<(Bytes, u64)>>,
    ) -> Option<Failure> {
        // Nothing is compiled without a piece to run.
        let mut run = |at, len, limit_nanos: u64| {
            let is_short = self.program.bytes.len() <= TRIAL_PROGRAM_BYTES;
            let (input, len) = is_short.then(|| sample(at, len).ok().flatten())??;
            Some((self.run(input, limit_nanos.div_ceil(1_000_000)).ok()?, len))
        };
        // A program may fail on an empty input, which is no part of the job.
        if sizer.needs_empty_run()
            && let Some((Ok(done), _)) = run(0, 0, sizer.limit_nanos())
        {
            sizer.measured_empty(done.cpu_micros * 1_000);
        }
        loop {
            while let Some((at, len)) = sizer.next_trial() {
                match run(at, len, sizer.limit_nanos()) {
                    Some((Ok(done), len)) => {
                        sizer.measured(len, done.cpu_micros * 1_000, done.output.len() as u64);
                    }
                    Some((Err((Failure::TimedOut { .. }, _)), _)) => sizer.timed_out(),
                    Some((Err((failure, _)), len)) => {
                        sizer.trial_failed();
                        let is_limit = failure.note().kind == FailureKind::Limit;
                        return (!is_limit || !sizer.exceeded(len)).then_some(failure);
                    }
                    None => sizer.trial_failed(),
                }
            }
            if !sizer.may_start_slowly() {
                return None;
            }
            // A program that refuses an empty input has started nevertheless.
            match run(0, 0, ChunkSizer::MAX_START_NANOS)?.0 {
                Err((Failure::TimedOut { .. }, _)) => return None,
                Ok(Outcome { cpu_micros, .. }) | Err((_, cpu_micros)) => {
                    sizer.measured_start(cpu_micros * 1_000);
                }
            }
            if !sizer.starts_slowly() {
                return None;
            }
        }
    }
}

fn first_line(failure: &Failure) -> String {
    failure.to_string().lines().next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_that_would_reach_its_time_limit_is_announced() {
        let block = NonZeroU64::MIN.saturating_add(6);
        let nanos = Some(90_000_000_000);
        let size = SizeChoice { nanos, ..SizeChoice::requested("by range", "integers", block) };
        let text = |seconds| size.text(Duration::from_secs(seconds));
        assert_eq!(text(90), "by range, 7 integers per chunk, about 1m 30s each");
        let excess = ", more than the limit of 1m (--timeout)";
        assert_eq!(text(60), text(90) + excess);
    }
}
