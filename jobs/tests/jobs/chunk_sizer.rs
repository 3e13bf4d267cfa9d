//! Tests of the choice of the chunk length. For any cost of items, chunks are neither too short nor
//! too long, and consist of whole items.

use essaim_jobs::split::{ChunkSize, ChunkSizer, InputSize};
use proptest::prelude::*;

/// Lengths of a millisecond and a second, in nanoseconds.
const MILLI: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MILLI;

/// Simulates the trial runs of a program, and returns them with the chosen chunk length. The
/// program takes `begins` to start and `of(position)` per unit; the length is for `threads`.
fn size_for(
    load: InputSize,
    threads: u32,
    begins: u64,
    of: impl Fn(u64) -> u64,
) -> (Vec<(u64, u64)>, ChunkSize) {
    size_with_outputs(load, threads, begins, of, |_| 8)
}

/// Simulates the trial runs of a program whose output has `gives(length)` bytes for a piece.
/// Otherwise like [`size_for`].
fn size_with_outputs(
    load: InputSize,
    threads: u32,
    begins: u64,
    of: impl Fn(u64) -> u64,
    gives: impl Fn(u64) -> u64,
) -> (Vec<(u64, u64)>, ChunkSize) {
    let mut sizer = ChunkSizer::new(load);
    let mut tried = Vec::new();
    while let Some((at, len)) = sizer.next_trial() {
        // Adding up every unit of a long piece would take too long: a thousand of them stand for
        // all.
        let step = (len / 1_000).max(1);
        let looked: u64 = (at..at + len).step_by(step as usize).map(&of).sum();
        sizer.measured(len, begins + looked * step, gives(len));
        tried.push((at, len));
    }
    (tried, sizer.choose(threads))
}

fn range(total: u64, begins: u64, nanos: u64) -> (Vec<(u64, u64)>, ChunkSize) {
    size_for(InputSize::range(total), 2, begins, |_| nanos)
}

#[test]
fn expensive_items_are_one_per_chunk() {
    for millis in [60, 100, 290, 10_000] {
        let (tried, size) = range(64, 0, millis * MILLI);
        assert_eq!(size.block.get(), 1, "{millis} ms");
        assert!(tried.len() <= 5, "{tried:?}");
    }
    let mut sizer = ChunkSizer::new(InputSize::range(64));
    sizer.timed_out();
    assert_eq!((sizer.next_trial(), sizer.choose(2).block.get()), (None, 1));
}

#[test]
fn the_first_item_of_a_short_range_is_not_run_to_its_end() {
    let limit = |total, start| {
        let mut sizer = ChunkSizer::new(InputSize::range(total));
        if sizer.needs_empty_run() {
            sizer.measured_empty(start);
        }
        let first = sizer.limit_nanos();
        sizer.measured(1, start, 0);
        assert_eq!(sizer.limit_nanos(), 300 * MILLI, "later pieces have several items");
        first
    };
    assert_eq!(limit(64, MILLI / 100), 5 * MILLI);
    assert_eq!(limit(64, MILLI), 32 * MILLI);
    assert_eq!(limit(64, 50 * MILLI), 300 * MILLI, "a slow start is no expensive item");
    assert_eq!(limit(257, MILLI / 100), 300 * MILLI, "many items may share a chunk");
}

#[test]
fn cheap_items_give_chunks_of_moderate_cost() {
    let micro = 1_000;
    for (total, nanos) in
        [(1 << 20, micro), (2_000, MILLI), (1 << 30, micro), (1 << 36, 10 * micro), (1 << 24, 300)]
    {
        let (_, size) = range(total, 0, nanos);
        let cost = size.block.get() * nanos;
        assert!((MILLI..=3 * SECOND).contains(&cost), "{total} of {nanos} ns: {cost} ns per chunk");
        assert!(size.block.is_power_of_two());
        let chunks = total / size.block;
        assert!(
            chunks >= 240 || cost < 8 * MILLI,
            "{total} of {nanos} ns: {chunks} chunks of {cost} ns"
        );
    }
}

#[test]
fn a_large_job_has_many_chunks_per_known_thread() {
    for threads in [8_u64, 64, 1_024] {
        let total = 10_000_000;
        let (_, size) = size_for(InputSize::range(total), threads as u32, 0, |_| MILLI);
        // Rounding to a power of two may halve the number.
        assert!(total / size.block >= threads * 240 / 2, "{threads} threads");
        assert!(size.block.get() * MILLI <= 3 * SECOND);
    }
}

#[test]
fn a_program_that_starts_slowly_gets_longer_chunks() {
    let (_, quick) = range(1 << 30, 0, 1_000);
    let (_, slow) = range(1 << 30, 20 * MILLI, 1_000);
    assert!(slow.block > quick.block, "{slow:?} and {quick:?}");
    let (_, short) = range(10_000, 20 * MILLI, 1_000);
    assert!(
        short.block.get() * 1_000 >= 5 * MILLI,
        "its beginning is not paid for again and again: {short:?}"
    );
}

/// Simulates the trial runs over a text of `total` lines. The lines have eight bytes and cost
/// `line` each, and the program takes `begins` to start; there is measurement noise. Returns the
/// lines of each trial and of a chunk.
fn lines(total: u64, begins: u64, line: u64) -> (Vec<u64>, u64) {
    let mut sizer = ChunkSizer::new(InputSize::text(8 * total, 512 << 20));
    let mut tried = Vec::new();
    while let Some((_, len)) = sizer.next_trial() {
        let whole = len.div_ceil(8);
        let noise = [100, 94, 106, 97, 103][tried.len() % 5];
        sizer.measured(8 * whole, (begins + whole * line) * noise / 100, 8);
        tried.push(whole);
    }
    (tried, sizer.choose(2).block.get().div_ceil(8))
}

#[test]
fn an_expensive_line_and_a_slow_start_are_distinguished() {
    for millis in [50, 100, 140] {
        let (tried, block) = lines(64, 0, millis * MILLI);
        assert_eq!((&tried[..], block), (&[1, 2][..], 1), "{millis} ms per line");
        let (tried, block) = lines(200, millis * MILLI, 1_000);
        assert!(block >= 32, "{millis} ms to start: {block} lines per chunk, {tried:?}");
    }
}

#[test]
fn one_expensive_item_after_a_cheap_one_does_not_end_the_trials() {
    let mut sizer = ChunkSizer::new(InputSize::range(10_000));
    for nanos in [MILLI, 45 * MILLI] {
        assert!(sizer.next_trial().is_some_and(|(_, len)| len == 1));
        sizer.measured(1, nanos, 8);
    }
    assert!(sizer.next_trial().is_some());
}

#[test]
fn one_delayed_run_does_not_make_the_chunks_tiny() {
    for (start, delay) in [(MILLI / 20, 35), (3 * MILLI, 35), (MILLI / 20, 140), (3 * MILLI, 140)] {
        for delayed in 0..10 {
            let mut sizer = ChunkSizer::new(InputSize::range(10_000_000));
            let mut delays = (0..).map(|run| if run == delayed { delay * MILLI } else { 0 });
            while let Some((_, len)) = sizer.next_trial() {
                sizer.measured(len, start + 20 * len + delays.next().unwrap(), 8);
            }
            let size = sizer.choose(2);
            assert!(size.block.get() >= 8_192, "{start} ns, {delay} ms in run {delayed}: {size:?}");
        }
    }
}

#[test]
fn trials_are_a_small_part_of_a_short_job() {
    for (total, nanos) in [(2_000, MILLI), (1_000_000, 1_000), (20_000, 100_000), (500_000, 10_000)]
    {
        let (tried, _) = lines(total, 0, nanos);
        let part = tried.iter().sum::<u64>() as f64 / total as f64;
        assert!(part < 1.0 / 150.0, "{total} of {nanos} ns: {tried:?}");
    }
}

#[test]
fn chunks_are_longer_if_a_long_chunk_has_less_output_than_its_parts() {
    let text = || InputSize::text(512 << 20, 512 << 20);
    let block =
        |gives: &dyn Fn(u64) -> u64| size_with_outputs(text(), 2, 0, |_| 8, gives).1.block.get();
    let none = block(&|_| 0);
    let as_long = block(&|len| len);
    assert_eq!(none, as_long, "the total output does not depend on the chunk length");
    // Roughly the number of different words in a text.
    let words = block(&|len| 20 * (len as f64).powf(0.7) as u64);
    assert!(words >= 4 * none, "{words}, and {none} without outputs");
    let sums = block(&|_| 8);
    assert_eq!(none, sums, "a few bytes of output do not matter");
    // A large job still has enough chunks for many threads.
    let (_, size) =
        size_with_outputs(InputSize::text(1 << 40, 512 << 20), 64, 0, |_| 8, |len| len / 2);
    assert!((1_u64 << 40) / size.block >= 64 * 240, "{size:?}");
}

#[test]
fn no_text_chunk_fills_the_programs_memory() {
    for memory in [16 << 20, 512 << 20, 4 << 30] {
        let (_, size) = size_for(InputSize::text(1 << 40, memory), 2, 0, |_| 1);
        assert!(size.block.get() <= memory / 8 && size.block.get() <= 16 << 20, "{size:?}");
        assert!((1_u64 << 40) / size.block <= 1 << 20, "the number of chunks is limited");
    }
    let (_, endless) = size_for(InputSize::stream(1 << 30, 512 << 20), 2, 0, |_| 1_000);
    assert_eq!(
        endless.block.get(),
        1 << 18,
        "a quarter of a second of what nobody knows the length of"
    );
}

#[test]
fn without_trials_the_length_of_the_input_decides() {
    for (total, block) in
        [(0, 64 << 10), (16 << 20, 64 << 10), (64 << 20, 256 << 10), (1 << 40, 1 << 20)]
    {
        let mut sizer = ChunkSizer::new(InputSize::text(total, 512 << 20));
        sizer.trial_failed();
        let size = sizer.choose(2);
        assert_eq!((size.block.get(), size.nanos), (block, None), "{total}");
    }
    let mut sizer = ChunkSizer::new(InputSize::range(100_000));
    sizer.trial_failed();
    assert_eq!(sizer.choose(2).block.get(), 512);
}

#[test]
fn an_expensive_start_of_the_input_does_not_represent_all_of_it() {
    // The first hundredth costs a hundred times as much as the rest.
    let total = 1_000_000;
    let (tried, size) =
        size_for(
            InputSize::range(total),
            2,
            0,
            |at| if at < total / 100 { 1_000_000 } else { 10_000 },
        );
    assert!(
        tried.iter().any(|(at, _)| *at > total / 2)
            && tried.iter().any(|(at, _)| (1..total / 2).contains(at))
    );
    assert!(size.block.get() >= 64, "{size:?}");
}

#[test]
fn a_slow_start_is_a_small_part_of_a_chunk_or_the_chunks_are_few() {
    for start in [10, 45, 100, 200, 2_000].map(|millis| millis * MILLI) {
        for (input, total) in [
            (InputSize::text(36 << 20, 512 << 20), 36 << 20),
            (InputSize::range(10_000_000), 10_000_000),
        ] {
            // A processor that is shared takes up to twice as long. Each bit slows one run down.
            for (slow_runs, most) in
                (0..=u8::MAX).map(|bits| (bits, if bits == 0 { 32 } else { 64 }))
            {
                let mut speeds = (0..8).cycle().map(|run| 1 + u64::from(slow_runs >> run & 1));
                let mut taken = |len: u64| (start + 10 * len) * speeds.next().unwrap();
                let mut sizer = ChunkSizer::new(input);
                for _ in 0..2 {
                    while let Some((_, len)) = sizer.next_trial() {
                        match taken(len) {
                            nanos if nanos > sizer.limit_nanos() => sizer.timed_out(),
                            nanos => sizer.measured(len, nanos, 8),
                        }
                    }
                    if sizer.may_start_slowly() {
                        sizer.measured_start(taken(0));
                    }
                }
                let chunks = u64::div_ceil(total, sizer.choose(2).block.get());
                assert!(chunks <= most, "{chunks} chunks of {total}, {start} ns, {slow_runs:08b}");
            }
        }
    }
}

#[test]
fn chunks_stay_shorter_than_a_piece_that_has_exceeded_a_limit() {
    let mut sizer = ChunkSizer::new(InputSize::range(1 << 40));
    assert!(!sizer.clone().exceeded(1), "no chunk is shorter than one item");
    sizer.measured(1, 1_000, 8);
    assert!(sizer.exceeded(1 << 24));
    assert!(sizer.choose(2).block.get() <= 1 << 23);
}

proptest! {
    #[test]
    fn trying_stays_within_its_bounds(
        total in prop_oneof![1u64..100, any::<u64>()], begins in 0..100 * MILLI, nanos in 1..1_000 * MILLI, is_text: bool,
    ) {
        let load = if is_text { InputSize::text(total, 512 << 20) } else { InputSize::range(total) };
        let mut sizer = ChunkSizer::new(load);
        let (mut spent, mut last) = (0_u64, 0);
        while let Some((at, len)) = sizer.next_trial() {
            prop_assert!(len >= 1 && at.checked_add(len).is_some_and(|end| end <= total.max(1)));
            let budget = 300 * MILLI + if sizer.starts_slowly() { 48 * (begins + nanos) } else { 0 };
            prop_assert!(spent < budget, "the trials continue beyond their budget");
            last = begins + len.saturating_mul(nanos).min(u64::MAX / 100);
            spent = spent.saturating_add(last);
            sizer.measured(len, last, 0);
        }
        prop_assert!(total <= 1 || last > 0);
        let size = sizer.choose(3);
        prop_assert!(size.block.is_power_of_two());
        prop_assert!(total.div_ceil(size.block.get()) <= 1 << 20 || is_text);
    }

    #[test]
    fn two_tries_that_differ_a_little_mostly_choose_alike(noise in 0.97_f64..1.03, nanos in 100_u64..100_000) {
        let (_, one) = range(1 << 30, 0, nanos);
        let (_, other) = range(1 << 30, 0, (nanos as f64 * noise) as u64);
        let (one, other) = (one.block.get(), other.block.get());
        prop_assert!(one == other || one == 2 * other || other == 2 * one, "{} and {}", one, other);
    }
}

#[test]
fn each_stranger_gets_enough_chunks_to_make_its_checks_cheap() {
    // 16 threads share ten seconds of work.
    let mut sizer = ChunkSizer::new(InputSize::range(10_000));
    while let Some((_, len)) = sizer.next_trial() {
        sizer.measured(len, len * MILLI, 8);
    }
    let per_thread = |sizer: &ChunkSizer| 10_000_u64 / 16 / sizer.choose(16).block;
    assert!(per_thread(&sizer) < 100, "{}", per_thread(&sizer));
    sizer.expect_checks();
    assert!(per_thread(&sizer) >= 200, "{}", per_thread(&sizer));
}
