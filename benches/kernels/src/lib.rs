//! Typical inner loops of compute-bound programs, for benchmarks. Each takes a size, and returns a
//! number that depends on all its work.

use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::process::Command;

use sha2::{Digest, Sha256};

/// A benchmark loop with its name and size. Its fields are the name, the size that takes some tens
/// of milliseconds, and the function.
pub type Kernel = (&'static str, u32, fn(u32) -> u64);

/// All inner loops measured by the benchmark. The last three show what makes a program slow: the
/// documentation of `essaim-guest` tells how to write them instead.
pub const KERNELS: [Kernel; 10] = [
    ("primes", 8_000_000, primes),
    ("mandelbrot", 300, mandelbrot),
    ("n-body", 400_000, n_body),
    ("sha-256", 16_000_000, sha_256),
    ("matrix product", 320, matrix_product),
    ("word count", 600_000, word_count),
    ("sort", 1_000_000, sort),
    ("escape, u64", 300, escape_u64),
    ("indexed product", 320, indexed_product),
    ("collatz", 300_000, collatz),
];

/// Runs the benchmark loop `name` with the given size.
#[must_use]
pub fn run(name: &str, size: u32) -> Option<u64> {
    KERNELS.iter().find(|(other, ..)| *other == name).map(|(.., kernel)| kernel(size))
}

/// Returns a SplitMix64 pseudorandom number generator (<https://prng.di.unimi.it/splitmix64.c>).
fn numbers(mut seed: u64) -> impl FnMut() -> u64 {
    move || {
        seed = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = seed;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }
}

/// Compiles this crate to WebAssembly (WASI) with the given compiler flags. Writes to the folder
/// `kernels-{name}` of `target`, and returns the path of the program.
///
/// # Errors
/// Returns an error if cargo cannot run or the build fails.
pub fn build(target: &Path, name: &str, flags: &str) -> io::Result<PathBuf> {
    let target = target.join(format!("kernels-{name}"));
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo
        .args(["build", "--release", "--quiet", "--target", "wasm32-wasip1", "--target-dir"])
        .arg(&target);
    let status = cargo.current_dir(env!("CARGO_MANIFEST_DIR")).env("RUSTFLAGS", flags).status()?;
    if !status.success() {
        return Err(io::Error::other("the kernels cannot be built for WASI"));
    }
    Ok(target.join("wasm32-wasip1/release/essaim-kernels.wasm"))
}

/// Counts the primes below `n` with a sieve.
fn primes(n: u32) -> u64 {
    let n = n as usize;
    let mut composite = vec![false; n];
    let mut count = 0;
    for p in 2..n {
        if !composite[p] {
            count += 1;
            // Smaller multiples have a smaller factor; larger squares would not fit into 32 bits.
            if p <= n / p {
                (p * p..n).step_by(p).for_each(|multiple| composite[multiple] = true);
            }
        }
    }
    count
}

/// Computes the Mandelbrot set on a grid of `n` by `n` points. Returns the total number of
/// iterations.
fn mandelbrot(n: u32) -> u64 {
    let mut all = 0;
    for y in 0..n {
        for x in 0..n {
            let a = 3.0 * f64::from(x) / f64::from(n) - 2.0;
            let b = 3.0 * f64::from(y) / f64::from(n) - 1.5;
            let mut u = 0.0;
            let mut v = 0.0;
            let mut k = 0;
            while u * u + v * v <= 4.0 && k < 500 {
                (u, v) = (u * u - v * v + a, 2.0 * u * v + b);
                k += 1;
            }
            all += k;
        }
    }
    all
}

/// Simulates the motion of five bodies under gravity for `n` time steps.
fn n_body(n: u32) -> u64 {
    let mut draw = numbers(1);
    let mut unit = move || (draw() >> 11) as f64 / (1u64 << 53) as f64;
    let mut at = [[0.0; 3]; 5].map(|point: [f64; 3]| point.map(|_| 10.0 * unit()));
    let mut speed = [[0.0; 3]; 5].map(|point: [f64; 3]| point.map(|_| unit() - 0.5));
    let mass = [40.0, 0.03, 0.01, 0.002, 0.002];
    let step = 0.0001;
    for _ in 0..n {
        for i in 0..5 {
            for j in i + 1..5 {
                let apart: [f64; 3] = std::array::from_fn(|k| at[i][k] - at[j][k]);
                let square: f64 = apart.iter().map(|d| d * d).sum::<f64>() + 0.01;
                let pull = step / (square * square.sqrt());
                for k in 0..3 {
                    speed[i][k] -= apart[k] * mass[j] * pull;
                    speed[j][k] += apart[k] * mass[i] * pull;
                }
            }
        }
        for (at, speed) in at.iter_mut().zip(&speed) {
            for (at, speed) in at.iter_mut().zip(speed) {
                *at += step * speed;
            }
        }
    }
    at.iter().flatten().fold(0, |sum, at| sum ^ at.to_bits())
}

/// Computes the SHA-256 hash of `n` bytes.
fn sha_256(n: u32) -> u64 {
    let mut hash = Sha256::new();
    let block: Vec<u8> = (0..=255).cycle().take(65_536).collect();
    let mut left = n as usize;
    while left > 0 {
        let part = left.min(block.len());
        hash.update(&block[..part]);
        left -= part;
    }
    hash.finalize().iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
}

/// Returns two `n` by `n` matrices of random numbers.
fn matrices(n: usize) -> (Vec<f64>, Vec<f64>) {
    let mut draw = numbers(2);
    let mut matrix = || (0..n * n).map(|_| (draw() >> 40) as f64).collect();
    (matrix(), matrix())
}

/// Multiplies two `n` by `n` matrices.
fn matrix_product(n: u32) -> u64 {
    let n = n as usize;
    let (a, b) = matrices(n);
    let mut c = vec![0.0; n * n];
    for (row, out) in a.chunks_exact(n).zip(c.chunks_exact_mut(n)) {
        for (factor, line) in row.iter().zip(b.chunks_exact(n)) {
            for (out, value) in out.iter_mut().zip(line) {
                *out += factor * value;
            }
        }
    }
    c.iter().fold(0, |sum, value| sum ^ value.to_bits())
}

/// Counts how often each word occurs in a text of `n` words.
fn word_count(n: u32) -> u64 {
    let mut draw = numbers(3);
    let mut text = String::new();
    for _ in 0..n {
        // Few words are frequent, and most are rare.
        let word = 1 + 50_000 / (1 + draw() % 50_000);
        text.push_str(&format!("w{word} "));
    }
    let mut counts: HashMap<&str, u64> = HashMap::new();
    for word in text.split_ascii_whitespace() {
        *counts.entry(word).or_default() += 1;
    }
    counts.iter().map(|(word, count)| word.len() as u64 * count * count).fold(0, u64::wrapping_add)
}

/// Sorts `n` numbers.
fn sort(n: u32) -> u64 {
    let mut draw = numbers(4);
    let mut all: Vec<u64> = (0..n).map(|_| draw()).collect();
    all.sort_unstable();
    all.iter().step_by(1_000).fold(0, |sum, number| sum ^ number)
}

/// Counts the points of the Mandelbrot set on a grid with `n` rows. The number of a point has 64
/// bits.
fn escape_u64(n: u32) -> u64 {
    const COLUMNS: u64 = 300;
    let n = u64::from(n);
    let mut all = 0;
    for point in 0..n * COLUMNS {
        let a = (point % COLUMNS) as f64 / n as f64 * 3.0 - 2.0;
        let b = (point / COLUMNS) as f64 / n as f64 * 3.0 - 1.5;
        let mut u = 0.0;
        let mut v = 0.0;
        let mut inside = true;
        for _ in 0..500 {
            (u, v) = (u * u - v * v + a, 2.0 * u * v + b);
            if u * u + v * v > 4.0 {
                inside = false;
                break;
            }
        }
        all += u64::from(inside);
    }
    all
}

/// Computes the same as [`matrix_product`], with indices instead of slices.
#[allow(clippy::needless_range_loop, reason = "people write it like this")]
fn indexed_product(n: u32) -> u64 {
    let n = n as usize;
    let (a, b) = matrices(n);
    let mut c = vec![0.0; n * n];
    for i in 0..n {
        for k in 0..n {
            let factor = a[i * n + k];
            for j in 0..n {
                c[i * n + j] += factor * b[k * n + j];
            }
        }
    }
    c.iter().fold(0, |sum, value| sum ^ value.to_bits())
}

/// Counts the steps of the Collatz sequences that begin with the numbers up to `n`.
fn collatz(n: u32) -> u64 {
    let mut steps = 0;
    for mut number in 1..=u64::from(n) {
        while number != 1 {
            number = if number.is_multiple_of(2) { number / 2 } else { 3 * number + 1 };
            steps += 1;
        }
    }
    steps
}
