//! Generation of inputs for the benchmark workloads. The same arguments give the same input on
//! every machine, except for inputs whose items are calibrated to a time.

use std::fmt::Write as _;
use std::io::Write as _;

use crate::kernels;

/// The input of a benchmark workload.
#[derive(Clone, Debug)]
pub enum Input {
    /// Integers from 0 up to, but not including, the given number.
    Range(u64),
    /// Text that consists of lines.
    Text(Vec<u8>),
}

/// Speed of this machine, in random numbers computed per microsecond by one thread.
#[derive(Clone, Copy, Debug)]
pub struct Pace(pub f64);

impl Pace {
    /// Measures the speed of this machine on one thread. The fastest of five tries counts.
    pub fn measure() -> Pace {
        const STEPS: u64 = 10_000_000;
        let micros = |_| {
            let began = std::time::Instant::now();
            std::hint::black_box(kernels::spin(std::hint::black_box(STEPS)));
            began.elapsed().as_secs_f64() * 1e6
        };
        Pace(STEPS as f64 / (0..5).map(micros).fold(f64::MAX, f64::min))
    }
}

/// Returns a workload input with a given processing time per item. Each line contains the steps of
/// `spin` that take the item's microseconds.
pub fn timed_items(items: u64, Pace(steps): Pace, mut micros: impl FnMut(u64) -> f64) -> Input {
    let mut text = String::new();
    for item in 0..items {
        let _ = writeln!(text, "{}", (micros(item) * steps) as u64);
    }
    Input::Text(text.into_bytes())
}

/// Returns random text of at least `bytes` bytes, ten words per line. The n-th most frequent word
/// of the vocabulary is about n times rarer than the first (Zipf's law).
#[must_use]
pub fn zipf_text(bytes: usize, vocabulary: u32) -> Vec<u8> {
    let mut random = SplitMix64(11);
    let mut text = Vec::with_capacity(bytes + 128);
    let mut words = 0;
    while text.len() < bytes {
        // The inverse of the distribution function, approximately.
        let rank = f64::from(vocabulary).powf(random.unit()) as u64;
        let _ = write!(&mut text, "w{rank}");
        words += 1;
        text.push(if words % 10 == 0 { b'\n' } else { b' ' });
    }
    text
}

/// SplitMix64 random number generator (Steele, Lea and Flood, 2014), created from a seed.
#[derive(Clone, Debug)]
pub struct SplitMix64(pub u64);

impl SplitMix64 {
    /// Returns the next random number, at least 0 and below 1.
    pub fn unit(&mut self) -> f64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut x = self.0;
        x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        ((x ^ (x >> 31)) >> 11) as f64 / (1_u64 << 53) as f64
    }
}
