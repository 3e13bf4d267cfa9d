//! Chooses a job's chunk length, based on trial runs of its program. Runs over growing pieces of
//! the input show what an item costs.
//!
//! Nothing runs here: [`ChunkSizer`] names the piece to try next, is given the measurements, and
//! chooses. All lengths are in units of the input: bytes of a text, integers of a range.

use std::num::NonZeroU64;

use super::MAX_CHUNKS;
use super::slow_start::SlowStart;
use crate::bounds;

/// Soft limit on the total CPU time of all trial runs, in nanoseconds. It applies after
/// [`MIN_TRIALS`] pieces.
const BUDGET_NANOS: u64 = 40_000_000;
/// Hard limit on the CPU time of one trial run, and of all of them together, in nanoseconds. A slow
/// start of the program does not count.
const MAX_NANOS: u64 = 300_000_000;
/// Ratio of a short job's CPU time to the CPU time allowed for its trial runs.
const BUDGET_PART: f64 = 256.0;
/// Minimum CPU time allowed for trial runs, even for a short job, in nanoseconds.
const MIN_BUDGET_NANOS: u64 = 5_000_000;
/// Minimum number of trial runs. Fewer suffice if a single line or other item of the input takes
/// long.
const MIN_TRIALS: usize = 3;
/// Maximum number of trial runs.
const MAX_TRIALS: usize = 40;
/// Minimum CPU time of a trial run for a reliable measurement, in nanoseconds. After such a run,
/// later pieces of the input have the same length, at other positions.
const LONG_NANOS: u64 = BUDGET_NANOS / 8;
/// Maximum length of a range whose trial may end early; see [`ChunkSizer::needs_empty_run`].
const SHORT_RANGE: u64 = 256;
/// Minimum ratio of the CPU time of an item to that of the program's start, for an item that
/// becomes a chunk of its own without being run to its end.
const ITEM_PER_START: u64 = 32;

/// Target number of chunks per thread. With this number, differences in load between threads even
/// out at the end.
const CHUNKS_PER_THREAD: f64 = 240.0;
/// Number of a stranger's chunks that are run again before its results are believed.
const CHECKED_CHUNKS: f64 = 40.0;
/// Minimum number of threads assumed when the chunk length is calculated. Fewer may be known, but
/// more may join.
const MIN_THREADS: u32 = 8;
/// Minimum CPU time of a chunk, in nanoseconds. With less, the overhead of a chunk would not be
/// negligible.
const MIN_CHUNK_NANOS: f64 = 2e6;
/// Maximum CPU time of a chunk, in nanoseconds. It limits the work that is lost when a peer leaves.
/// A chunk takes longer only if the program starts slowly.
const MAX_CHUNK_NANOS: f64 = 2e9;
/// Maximum CPU time of a chunk whose program starts slowly, in nanoseconds. It leaves room below the
/// default time limit.
const MAX_SLOW_CHUNK_NANOS: f64 = 20e9;
/// Target CPU time of a chunk if the length of the input is unknown, in nanoseconds.
const STREAM_CHUNK_NANOS: f64 = 2.5e8;
/// Overhead of a chunk with a short input, summed over all nodes, in nanoseconds. A short input is
/// stored in the chunk table.
///
/// Measured, as the following constant, by `cargo bench --bench splitting` on a machine whose cores
/// were all busy.
const INLINE_NANOS: f64 = 100e3;
/// Overhead of a chunk with a long input, summed over all nodes, in nanoseconds. A long input is a
/// blob that is fetched.
const FETCHED_NANOS: f64 = 200e3;
/// Time to send one byte of output to the author and process it there, in nanoseconds.
///
/// Measured by `cargo bench --bench splitting`, counting the words of 512 MiB in chunks of 2 and of
/// 16 MiB.
const OUTPUT_NANOS: f64 = 20.0;
/// Maximum ratio of the longest to the shortest input used to predict output lengths. Shorter
/// pieces do not predict the outputs of long ones.
const OUTPUT_REACH: u64 = 64;

/// Number of iterations for estimating the cost of a chunk.
const ROUNDS: usize = 4;
/// Minimum CPU time assumed per unit of input (byte or integer), in nanoseconds.
const MIN_RATE: f64 = 1e-3;

/// Target number of chunks if no trial run succeeded.
const DEFAULT_CHUNKS: u64 = 256;
/// Minimum and maximum length of a text chunk if no trial run succeeded, in bytes.
const DEFAULT_BYTES: (u64, u64) = (64 << 10, 1 << 20);
/// Maximum target length of a text chunk, in bytes.
const MAX_TEXT_BYTES: u64 = 16 << 20;
/// Minimum ratio between a program's memory and the length of a text chunk. A program may hold the
/// whole chunk in memory.
const PART_OF_MEMORY: u64 = 8;

/// Size of an input, used to choose the chunk length.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct InputSize {
    /// Length of the input, if known.
    total: Option<u64>,
    /// Length of the input available for trial runs.
    here: u64,
    /// Maximum length of a chunk, in units of the input (bytes or integers).
    max_chunk: u64,
    /// Maximum length of a chunk's input stored directly in the chunk table, in bytes or integers.
    inline: u64,
    /// Minimum and maximum chunk length if no trial run succeeded.
    default: (u64, u64),
    /// True if the input is a range of at most [`SHORT_RANGE`] integers.
    is_short: bool,
}

impl InputSize {
    /// Describes a text input of `total` bytes. Its chunks may use `memory_bytes` of memory.
    #[must_use]
    pub fn text(total: u64, memory_bytes: u64) -> InputSize {
        InputSize { total: Some(total), ..InputSize::stream(total, memory_bytes) }
    }

    /// Describes a text input of unknown length. Of it, `here` bytes are available; its chunks may
    /// use `memory_bytes` of memory.
    #[must_use]
    pub fn stream(here: u64, memory_bytes: u64) -> InputSize {
        let max_chunk = MAX_TEXT_BYTES.min(memory_bytes / PART_OF_MEMORY).max(1);
        InputSize {
            total: None,
            here,
            max_chunk,
            inline: bounds::INLINE_INPUT as u64,
            default: DEFAULT_BYTES,
            is_short: false,
        }
    }

    /// Returns the maximum length of a chunk, in units of the input.
    #[must_use]
    pub fn max_chunk(&self) -> u64 {
        self.max_chunk
    }

    /// True if the input is so short that a start of the program for each unit is bearable.
    fn is_small(&self) -> bool {
        self.here <= SHORT_RANGE
    }

    /// Describes an input range of `total` integers.
    #[must_use]
    pub fn range(total: u64) -> InputSize {
        InputSize {
            total: Some(total),
            here: total,
            max_chunk: total.max(1),
            inline: u64::MAX,
            default: (1, u64::MAX),
            is_short: total <= SHORT_RANGE,
        }
    }
}

/// Chosen chunk length, and the CPU time per chunk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChunkSize {
    /// Length of a chunk, in units of the input (bytes or integers). It is a power of two.
    pub block: NonZeroU64,
    /// CPU time of a chunk, in nanoseconds, if known.
    pub nanos: Option<u64>,
    /// True if the chunk length is based on trial runs.
    pub is_measured: bool,
}

/// Measurements of one trial run.
#[derive(Debug, Clone, Copy)]
struct Trial {
    /// Length of the trial run's input, in bytes or integers.
    len: u64,
    /// CPU time of the trial run, in nanoseconds.
    nanos: u64,
    /// Length of the trial run's output, in bytes.
    output: u64,
}

/// Chooses the chunk length for a job from the measurements of trial runs.
#[derive(Debug, Clone)]
pub struct ChunkSizer {
    input: InputSize,
    trials: Vec<Trial>,
    /// True if no further trial run is useful.
    is_over: bool,
    /// True if one of the first trial runs exceeded its time limit. A single line or other item of
    /// the input then takes long.
    is_expensive: bool,
    /// CPU time of the program for an empty input, in nanoseconds, if it was measured.
    empty_nanos: Option<u64>,
    /// Time that each thread loses whatever the size of the chunks, as a number of chunks.
    lost_chunks: f64,
    /// Further measurements, if the program starts slowly.
    slow: Option<SlowStart>,
}

impl ChunkSizer {
    /// Limit on the CPU time of the run that [`ChunkSizer::may_start_slowly`] asks for, in
    /// nanoseconds.
    pub const MAX_START_NANOS: u64 = 5_000_000_000;

    /// Creates a chunk sizer without any measurements.
    #[must_use]
    pub fn new(input: InputSize) -> ChunkSizer {
        let is_over = input.here <= 1;
        ChunkSizer {
            input,
            trials: Vec::new(),
            is_over,
            is_expensive: false,
            empty_nanos: None,
            lost_chunks: 0.5,
            slow: None,
        }
    }

    /// Chooses smaller chunks, because a sample of strangers' results will be checked.
    pub fn expect_checks(&mut self) {
        self.lost_chunks = CHECKED_CHUNKS;
    }

    /// True if the program should run on an empty input before the first trial run.
    ///
    /// A job of few items would spend much of its time on running some of them to their end. It is
    /// enough to know that an item takes much longer than the start of the program.
    #[must_use]
    pub fn needs_empty_run(&self) -> bool {
        self.input.is_short && !self.is_over
    }

    /// Records that the program took `nanos` of CPU time for an empty input.
    pub fn measured_empty(&mut self, nanos: u64) {
        self.empty_nanos = Some(nanos);
    }

    /// True if the trial runs have ended because one item took long, and only a run on an empty
    /// input can show whether the start of the program is the cause.
    #[must_use]
    pub fn may_start_slowly(&self) -> bool {
        let is_long = self.is_expensive || (self.one_item_nanos() >= LONG_NANOS && self.is_done());
        is_long && self.slow.is_none() && !self.input.is_small()
    }

    /// Records the CPU time of that run. After a slow start, there are more trial runs.
    pub fn measured_start(&mut self, nanos: u64) {
        let is_much = !self.is_expensive && nanos >= LONG_NANOS.max(self.one_item_nanos() / 4);
        if nanos >= BUDGET_NANOS || is_much {
            self.is_over = false;
            self.is_expensive = false;
            self.slow = Some(SlowStart::new(nanos));
        }
    }

    /// True if the chunk length depends on a slow start of the program.
    #[must_use]
    pub fn starts_slowly(&self) -> bool {
        self.slow.is_some()
    }

    /// Returns the program's slow start, if even the longest piece took little more than one item.
    fn seen_start(&self) -> Option<SlowStart> {
        let first = self.trials.first()?;
        let one = self.one_item_nanos();
        let longest = self.trials.iter().max_by_key(|piece| piece.len)?;
        let mut slow = SlowStart::new(one);
        slow.measured(longest.len, longest.nanos);
        let is_flat = longest.len > first.len && longest.nanos < one.saturating_add(one / 2);
        (is_flat && one >= LONG_NANOS && !self.input.is_small()).then_some(slow)
    }

    /// Returns the limit on the CPU time of the next trial run, in nanoseconds.
    #[must_use]
    pub fn limit_nanos(&self) -> u64 {
        if let Some(slow) = self.slow {
            return slow.nanos.saturating_mul(4).saturating_add(MAX_NANOS);
        }
        match self.empty_nanos {
            Some(start) if self.trials.is_empty() => {
                start.saturating_mul(ITEM_PER_START).clamp(LONG_NANOS, MAX_NANOS)
            }
            _ => MAX_NANOS,
        }
    }

    /// Returns the position and the approximate length of the input for the next trial run. This
    /// piece of the input must consist of whole items and at least one. `None` if no further trial
    /// is needed.
    ///
    /// The first piece is one item. The second one is one item, too, unless items are expensive,
    /// because the first run of a program is slower than later ones.
    #[must_use]
    pub fn next_trial(&self) -> Option<(u64, u64)> {
        let here = self.input.here;
        let count = self.trials.len();
        let most = self.input.max_chunk.min(here);
        let len = match self.slow {
            _ if self.is_over => return None,
            Some(slow) => slow.next_len(most.min(here / 2))?,
            None if self.is_done() => return None,
            None => self.next_len().min(most),
        };
        // Positions that advance by the golden ratio are spread evenly, whatever their number.
        let turn = (count as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let at = (u128::from(turn) * u128::from(here - len)) >> 64;
        Some((at as u64, len))
    }

    /// True if the trial runs so far are sufficient. They have then used their allowed CPU time, or
    /// have covered enough of the input.
    fn is_done(&self) -> bool {
        let count = self.trials.len();
        let spent: u64 = self.trials.iter().map(|piece| piece.nanos).sum();
        let covered = sum(self.trials.iter().map(|piece| piece.len));
        let (work, budget) = self.spent_and_budget();
        let is_expensive = match self.trials[..] {
            [first] => first.nanos >= MAX_NANOS / 2,
            // Two items take much longer than one: the items are expensive, and not the start.
            [first, _] => first.nanos >= BUDGET_NANOS && work >= first.nanos / 2,
            _ => false,
        };
        let is_seen =
            count >= MIN_TRIALS && (work >= budget - budget / 4 || covered >= self.input.here / 2);
        is_expensive || is_seen || spent >= MAX_NANOS || count >= MAX_TRIALS
    }

    /// Returns the CPU time used by trial runs and the time allowed for them, in nanoseconds. The
    /// time of one item per trial does not count.
    ///
    /// A run counts only as far as the one before it explains its time. Otherwise, a single delay,
    /// such as that of a cold start, would end the trial while the pieces are too short.
    fn spent_and_budget(&self) -> (u64, u64) {
        let one = self.one_item_nanos();
        let beyond = |piece: &Trial| piece.nanos.saturating_sub(one);
        let work = sum(self.trials.array_windows().map(|[before, piece]| {
            let grown = beyond(before).saturating_mul(piece.len.div_ceil(before.len));
            beyond(piece).min(grown.saturating_mul(2).saturating_add(one))
        }));
        let Some(total) = self.input.total else { return (work, BUDGET_NANOS) };
        let covered = sum(self.trials.iter().map(|piece| piece.len));
        let all = work as f64 * total as f64 / covered.max(1) as f64;
        // If the program starts slowly, a piece that is too short shows nothing.
        let least = MIN_BUDGET_NANOS.max(one / 2);
        (work, ((all / BUDGET_PART) as u64).max(least).min(BUDGET_NANOS))
    }

    /// Returns the length of the input for the next trial run. It is twice the last one, until a
    /// piece takes long enough beyond one item.
    ///
    /// The length grows faster if the last piece took hardly longer than one item, as with a
    /// program that starts slowly; it is smaller if little of the budget is left.
    fn next_len(&self) -> u64 {
        let (Some(first), Some(&Trial { len, nanos, .. })) =
            (self.trials.first(), self.trials.last())
        else {
            return 1;
        };
        if self.trials.len() == 1 {
            return if nanos >= BUDGET_NANOS { len.saturating_add(1) } else { 1 };
        }
        let one = self.one_item_nanos();
        let more = match nanos.saturating_sub(one) {
            beyond if beyond >= LONG_NANOS => len,
            beyond if len > first.len && beyond < one / 4 => len.saturating_mul(16),
            _ => len.saturating_mul(2),
        };
        let beyond = sum(self.trials.iter().map(|piece| piece.len.saturating_sub(first.len)));
        let (work, budget) = self.spent_and_budget();
        let left = budget.saturating_sub(work) as f64 * beyond as f64 / work as f64;
        if beyond == 0 || work == 0 {
            more
        } else {
            more.min(first.len.saturating_add(left as u64)).max(len / 2)
        }
    }

    /// Returns the CPU time for one item of the input, such as a line, in nanoseconds. It is that
    /// of the first piece, or of the cheapest piece of its length.
    fn one_item_nanos(&self) -> u64 {
        let len = self.trials.first().map_or(0, |piece| piece.len);
        let same = self.trials.iter().filter(|piece| piece.len <= len);
        same.map(|piece| piece.nanos).min().unwrap_or(0)
    }

    /// Records the measurements of a trial run. The run over `len` units took `nanos` of CPU time
    /// and returned `output` bytes.
    pub fn measured(&mut self, len: u64, nanos: u64, output: u64) {
        let len = len.max(1);
        let nanos = nanos.max(1);
        self.trials.push(Trial { len, nanos, output });
        if let Some(slow) = &mut self.slow {
            slow.measured(len, nanos);
        } else if self.is_done() {
            self.slow = self.seen_start();
        }
    }

    /// Records that the latest trial run exceeded its time limit.
    pub fn timed_out(&mut self) {
        let piece = self.next_trial();
        let limit = self.limit_nanos();
        match (&mut self.slow, piece) {
            (Some(slow), Some((_, len))) if len > 1 => slow.measured(len, limit),
            (slow, _) => self.is_expensive = slow.is_some() || self.trials.len() < MIN_TRIALS,
        }
        self.is_over = true;
    }

    /// Records that a piece of `len` units exceeded another limit of the job, such as that on
    /// memory. Returns true if a shorter piece did not: chunks then stay shorter.
    pub fn exceeded(&mut self, len: u64) -> bool {
        let has_shorter = self.trials.iter().any(|piece| piece.len < len);
        if has_shorter {
            self.input.max_chunk = self.input.max_chunk.min(len / 2);
        }
        self.is_over = true;
        has_shorter
    }

    /// Records that the latest trial run gave no measurement. The program failed, or the input has
    /// no item at the position.
    pub fn trial_failed(&mut self) {
        self.is_over = true;
    }

    /// Returns the best chunk length for `threads` threads, based on the trial runs so far.
    #[must_use]
    pub fn choose(&self, threads: u32) -> ChunkSize {
        if self.is_expensive {
            return ChunkSize { block: NonZeroU64::MIN, nanos: None, is_measured: true };
        }
        let slow = self.slow.and_then(|slow| Some((slow.rate()?, slow.nanos as f64)));
        let Some((rate, begins)) = slow.or_else(|| self.unit_and_start_nanos()) else {
            return ChunkSize {
                block: self.round(self.default_len()),
                nanos: None,
                is_measured: false,
            };
        };
        let inline = self.with_outputs(rate, begins + INLINE_NANOS, threads);
        let is_inline = inline <= self.input.inline as f64;
        let block = if is_inline {
            inline
        } else {
            self.with_outputs(rate, begins + FETCHED_NANOS, threads)
        };
        let block = self.round(block);
        let len = block.get().min(self.input.total.unwrap_or(u64::MAX));
        ChunkSize { block, nanos: Some((rate * len as f64 + begins) as u64), is_measured: true }
    }

    /// Estimates the CPU time per unit of input and per program start, in nanoseconds.
    ///
    /// The start takes what the cheapest of the short pieces took beyond the time for its units.
    /// Each value is computed from the other, in several rounds.
    fn unit_and_start_nanos(&self) -> Option<(f64, f64)> {
        // The first run is slower than later ones.
        let warm = if self.trials.len() > MIN_TRIALS { &self.trials[1..] } else { &self.trials };
        let longest = warm.iter().map(|piece| piece.len).max()?;
        let (len, nanos) = warm
            .iter()
            .fold((0.0, 0.0), |sum, one| (sum.0 + one.len as f64, sum.1 + one.nanos as f64));
        let mut rate = nanos / len;
        let mut begins = 0.0;
        for _ in 0..ROUNDS {
            let short = warm.iter().filter(|piece| piece.len <= longest / 8);
            let beyond = short.map(|piece| (piece.nanos as f64 - rate * piece.len as f64).max(0.0));
            begins = beyond.min_by(f64::total_cmp).unwrap_or(0.0);
            rate = ((nanos - begins * warm.len() as f64) / len).max(MIN_RATE);
        }
        Some((rate, begins))
    }

    /// Returns the best chunk length, taking into account the cost of processing outputs. Otherwise
    /// like [`ChunkSizer::block`].
    ///
    /// The output of a long piece can be shorter than the outputs of its parts together, as for
    /// counts of words; then fewer chunks are better. Only the author processes outputs, so all
    /// threads wait for it.
    fn with_outputs(&self, rate: f64, overhead: f64, threads: u32) -> f64 {
        let block = self.block(rate, overhead, threads);
        // The user waits for the first results of a stream.
        if self.input.total.is_none() {
            return block;
        }
        let Some((of_one, power)) = self.outputs() else { return block };
        let saved = (1.0 - power) * OUTPUT_NANOS * f64::from(threads.max(MIN_THREADS));
        (0..ROUNDS).fold(block, |len, _| {
            self.block(rate, overhead + saved * of_one * len.powf(power), threads)
        })
    }

    /// Estimates how the length of an output depends on the length of the input. Returns the output
    /// of one unit in bytes, and the power, from 0 to 1, of the piece's length with which outputs
    /// grow.
    ///
    /// The model is a least-squares fit to the logarithms of at least two different lengths.
    fn outputs(&self) -> Option<(f64, f64)> {
        let longest = self.trials.iter().map(|piece| piece.len).max()?;
        let telling = self
            .trials
            .iter()
            .filter(|piece| piece.len >= longest / OUTPUT_REACH && piece.output > 0);
        let points: Vec<(f64, f64)> =
            telling.map(|piece| ((piece.len as f64).ln(), (piece.output as f64).ln())).collect();
        let count = points.len() as f64;
        let mean = |of: &dyn Fn(&(f64, f64)) -> f64| points.iter().map(of).sum::<f64>() / count;
        let x = mean(&|point| point.0);
        let y = mean(&|point| point.1);
        let spread = mean(&|point| (point.0 - x).powi(2));
        let power = (mean(&|point| (point.0 - x) * (point.1 - y)) / spread).clamp(0.0, 1.0);
        power.is_finite().then(|| ((y - power * x).exp(), power))
    }

    /// Returns the best chunk length if each chunk has an overhead of `overhead` nanoseconds.
    ///
    /// The number of chunks is large enough to balance the input, but limited so that the overhead
    /// does not exceed the expected waiting time at the end, which is half a chunk; this gives the
    /// square root.
    fn block(&self, rate: f64, overhead: f64, threads: u32) -> f64 {
        let amortised = (50.0 * overhead).min(MAX_SLOW_CHUNK_NANOS);
        let Some(total) = self.input.total else {
            return STREAM_CHUNK_NANOS.max(amortised) / rate;
        };
        let a_thread = rate * total as f64 / f64::from(threads.max(MIN_THREADS));
        let even = a_thread / CHUNKS_PER_THREAD;
        let chunk = even
            .max((overhead * a_thread / self.lost_chunks).sqrt())
            .min(MAX_CHUNK_NANOS.max(amortised));
        chunk.max(MIN_CHUNK_NANOS) / rate
    }

    fn default_len(&self) -> f64 {
        let (least, max_chunk) = self.input.default;
        (self.input.total.unwrap_or(u64::MAX) / DEFAULT_CHUNKS).clamp(least, max_chunk) as f64
    }

    /// Rounds a chunk length to a power of two. Thus two runs with slightly different measurements
    /// choose the same length.
    fn round(&self, block: f64) -> NonZeroU64 {
        let power = block.max(1.0).log2().round().min(63.0) as u32;
        let max_chunk = 1 << self.input.max_chunk.ilog2();
        // Long enough that no job has too many chunks.
        let least =
            self.input.total.unwrap_or(0).div_ceil(u64::from(MAX_CHUNKS)).next_power_of_two();
        NonZeroU64::new((1_u64 << power).min(max_chunk).max(least)).unwrap_or(NonZeroU64::MIN)
    }
}

/// Adds lengths or times. Pieces of a range can be nearly as long as the largest integer.
fn sum(numbers: impl Iterator<Item = u64>) -> u64 {
    numbers.fold(0, u64::saturating_add)
}
