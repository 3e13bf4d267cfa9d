//! Test that runs all fuzz targets of `fuzz/` on a stable toolchain. It replays the committed
//! corpus of each, and then a fixed number of mutations, always the same. `FUZZ_ROUNDS=100` runs
//! 100 times as many.

#![allow(clippy::unwrap_used, reason = "a test may fail")]

#[path = "../../fuzz/src/allocation.rs"]
mod allocation;
mod encodings;
mod lengths;
mod seeds;
#[path = "../../fuzz/src/targets.rs"]
mod targets;
mod view_seeds;

use std::fs;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;

use targets::{TARGETS, Target};

/// Maximum length of a mutated input, in bytes.
const MAX_BYTES: usize = 16 << 10;

/// Returns the corpus folder of a fuzz target.
fn folder(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(name)
}

/// Returns the committed inputs of a fuzz target, in the order of their names.
fn corpus(name: &str) -> Vec<Vec<u8>> {
    let entries = fs::read_dir(folder(name)).into_iter().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.unwrap().path()).collect();
    paths.sort();
    paths.into_iter().map(|path| fs::read(path).unwrap()).collect()
}

/// Random number generator SplitMix64 (Steele, Lea and Flood 2014).
struct Rng(u64);

impl Rng {
    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    fn below(&mut self, n: usize) -> usize {
        (self.next() % n.max(1) as u64) as usize
    }
}

/// Returns a random input of the corpus, changed in one to four places.
fn mutate(rng: &mut Rng, corpus: &[Vec<u8>]) -> Vec<u8> {
    let mut bytes = corpus[rng.below(corpus.len())].clone();
    for _ in 0..=rng.below(4) {
        let at = rng.below(bytes.len() + 1);
        match rng.below(8) {
            0 if at < bytes.len() => bytes[at] ^= 1 << rng.below(8),
            1 if at < bytes.len() => bytes[at] = rng.next() as u8,
            2 => bytes.insert(at, rng.next() as u8),
            3 if at < bytes.len() => drop(bytes.remove(at)),
            4 => bytes.truncate(at),
            // The largest lengths and numbers that the encodings can express.
            5 => drop(bytes.splice(at..at, [0xff, 0xff, 0xff, 0xff, 0x0f])),
            6 => {
                let end = (at + 4).min(bytes.len());
                bytes[at..end].fill(0xff);
            }
            // The beginning of one input, the end of another.
            _ => {
                let other = &corpus[rng.below(corpus.len())];
                bytes.truncate(at);
                bytes.extend_from_slice(&other[rng.below(other.len() + 1)..]);
            }
        }
    }
    bytes.truncate(MAX_BYTES);
    bytes
}

/// Runs a fuzz target on an input, and prints the input if the target fails.
fn run(target: &Target, bytes: &[u8]) {
    if let Err(failure) = catch_unwind(AssertUnwindSafe(|| targets::run(target.name, bytes))) {
        eprintln!("target {}, {} bytes: {}", target.name, bytes.len(), bytes.escape_ascii());
        std::panic::resume_unwind(failure);
    }
}

#[test]
fn no_input_breaks_a_decoder() {
    let rounds = std::env::var("FUZZ_ROUNDS").map_or(1, |rounds| rounds.parse().unwrap());
    // Only Unix has views, whose paths may have any bytes.
    let applies = |name: &str| cfg!(unix) || !name.starts_with("view_");
    for (number, target) in (0..).zip(TARGETS).filter(|(_, target)| applies(target.name)) {
        let corpus = corpus(target.name);
        assert!(corpus.len() >= 4, "target {} has {} inputs", target.name, corpus.len());
        for bytes in &corpus {
            run(target, bytes);
        }
        let mut rng = Rng(number);
        for _ in 0..target.mutations * rounds {
            run(target, &mutate(&mut rng, &corpus));
        }
    }
}

#[test]
fn every_seed_is_in_the_corpus() {
    for (name, seeds) in seeds::all() {
        let corpus = corpus(name);
        let missing = seeds.iter().filter(|seed| !corpus.contains(seed)).count();
        assert_eq!(missing, 0, "target {name}: run the ignored test `write_corpus`");
    }
}

#[test]
#[ignore = "writes the seeds of every target into the corpus"]
fn write_corpus() {
    for (name, seeds) in seeds::all() {
        let folder = folder(name);
        fs::create_dir_all(&folder).unwrap();
        let mut rng = Rng(1);
        let mutated: Vec<Vec<u8>> = (0..3).map(|_| mutate(&mut rng, &seeds)).collect();
        for (number, bytes) in seeds.iter().chain(&mutated).enumerate() {
            let kind = if number < seeds.len() { "seed" } else { "mutation" };
            fs::write(folder.join(format!("{kind}-{number:02}")), bytes).unwrap();
        }
    }
}
