//! Reduces the outputs of a benchmark workload to one hash, to check that they are correct. The
//! hash does not depend on how the input was split into chunks.

use std::collections::BTreeMap;

/// Method for reducing a benchmark workload's outputs to one answer.
#[derive(Clone, Copy, Debug)]
pub enum Answer {
    /// Joins all outputs in the order of their chunks.
    Joined,
    /// Adds up all numbers in the outputs.
    Summed,
    /// Adds up the counts of each word across all outputs.
    Counted,
}

impl Answer {
    /// Reduces the outputs of a workload to one answer, and returns the answer's hash. The outputs
    /// must be in the order of their chunks.
    ///
    /// # Errors
    /// Returns the first error that `outputs` yields.
    pub fn of<E>(
        self,
        outputs: impl Iterator<Item = Result<Vec<u8>, E>>,
    ) -> Result<blake3::Hash, E> {
        let mut hasher = blake3::Hasher::new();
        let mut sum = 0_u64;
        let mut counts: BTreeMap<String, u64> = BTreeMap::new();
        let number = |digits: &str| digits.trim().parse::<u64>().unwrap_or_default();
        for output in outputs {
            let output = output?;
            match self {
                Answer::Joined => drop(hasher.update(&output)),
                Answer::Summed => {
                    let text = String::from_utf8_lossy(&output);
                    sum = text.lines().map(number).fold(sum, u64::wrapping_add);
                }
                Answer::Counted => {
                    for line in String::from_utf8_lossy(&output).lines() {
                        let (word, count) = line.split_once('\t').unwrap_or((line, ""));
                        *counts.entry(word.to_owned()).or_default() += number(count);
                    }
                }
            }
        }
        match self {
            Answer::Joined => {}
            Answer::Summed => drop(hasher.update(sum.to_string().as_bytes())),
            Answer::Counted => {
                for (word, count) in counts {
                    hasher.update(format!("{word}\t{count}\n").as_bytes());
                }
            }
        }
        Ok(hasher.finalize())
    }
}
