//! The workloads of the benchmark suite, including their inputs and answer checks.

use crate::Answer;
use crate::input::{Input, Pace, SplitMix64, timed_items, zipf_text};

/// Number of different words in the input text of the workload `wordcount`.
const VOCABULARY: u32 = 100_000;

/// One workload of the benchmark suite.
#[derive(Debug)]
pub struct Workload {
    /// Name of the workload on the command line.
    pub name: &'static str,
    /// Human-readable description of the workload.
    pub about: &'static str,
    /// Name of the function (kernel) that computes one chunk of the workload.
    pub(crate) kernel: &'static str,
    /// Number of items in the workload's usual input. The input takes about one second of one core.
    pub(crate) items: u64,
    generate: fn(u64, Pace) -> Input,
    /// Method for reducing the workload's outputs to one answer.
    pub(crate) answer: Answer,
}

/// All workloads of the benchmark suite, in the order of measurement.
pub const ALL: [Workload; 11] = [
    Workload {
        name: "noop",
        about: "items that cost nothing: what is left is essaim's own time",
        kernel: "noop",
        items: 100_000,
        generate: |items, _| Input::Range(items),
        answer: Answer::Joined,
    },
    Workload {
        name: "fixed-1ms",
        about: "items of 1 ms each",
        kernel: "spin",
        items: 1_000,
        generate: |items, pace| timed_items(items, pace, |_| 1e3),
        answer: Answer::Joined,
    },
    Workload {
        name: "fixed-100ms",
        about: "items of 100 ms each: few, and none can be split",
        kernel: "spin",
        items: 16,
        generate: |items, pace| timed_items(items, pace, |_| 1e5),
        answer: Answer::Joined,
    },
    Workload {
        name: "heavy-tail",
        about: "items with Pareto-distributed costs (1.5): a few cost as much as most others together",
        kernel: "spin",
        items: 3_000,
        generate: |items, pace| {
            let mut random = SplitMix64(7);
            timed_items(items, pace, move |_| 110.0 * random.unit().max(1e-4).powf(-1.0 / 1.5))
        },
        answer: Answer::Joined,
    },
    Workload {
        name: "primes",
        about: "primes counted by trial division: integers, branches",
        kernel: "primes",
        items: 2_000_000,
        generate: |items, _| Input::Range(items),
        answer: Answer::Summed,
    },
    Workload {
        name: "mandelbrot",
        about: "rows of a picture: floating point, uneven rows, 1 KiB of output per row",
        kernel: "mandelbrot",
        items: 4_096,
        generate: |items, _| Input::Range(items),
        answer: Answer::Joined,
    },
    Workload {
        name: "n-body",
        about: "systems of five bodies, 1,000 steps each: floating point, square roots",
        kernel: "nbody",
        items: 8_000,
        generate: |items, _| Input::Range(items),
        answer: Answer::Joined,
    },
    Workload {
        name: "sha256",
        about: "SHA-256 of blocks of 64 KiB, without the processor's instructions for SHA-256",
        kernel: "sha256",
        items: 3_000,
        generate: |items, _| Input::Range(items),
        answer: Answer::Joined,
    },
    Workload {
        name: "matmul",
        about: "rows of a matrix product, 256 columns: a loop that compilers vectorise",
        kernel: "matmul",
        items: 40_000,
        generate: |items, _| Input::Range(items),
        answer: Answer::Joined,
    },
    Workload {
        name: "wordcount",
        about: "words counted in a generated text: 64 MiB of input are read and sent",
        kernel: "wordcount",
        items: 64 << 20,
        generate: |items, _| Input::Text(zipf_text(items as usize, VOCABULARY)),
        answer: Answer::Counted,
    },
    Workload {
        name: "shuffle",
        about: "64 KiB of output per item, 128 MiB in all, like a shuffle: outputs are sent and stored",
        kernel: "shuffle",
        items: 2_048,
        generate: |items, _| Input::Range(items),
        answer: Answer::Joined,
    },
];

impl Workload {
    /// Returns an input for the workload and the number of its items. That is the usual number
    /// multiplied by `times`, but at least one.
    pub(crate) fn input(&self, times: f64, pace: Pace) -> (u64, Input) {
        let items = ((self.items as f64 * times).round() as u64).max(1);
        (items, (self.generate)(items, pace))
    }
}

/// Checks that a benchmark workload with the given name exists, and returns the name.
///
/// # Errors
/// Returns a message with all names if no workload has this name.
pub fn parse_name(text: &str) -> Result<String, String> {
    let names = ALL.map(|workload| workload.name);
    if names.contains(&text) {
        Ok(text.to_owned())
    } else {
        Err(format!("the workloads are {}", names.join(", ")))
    }
}
