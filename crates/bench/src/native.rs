//! Native computation of a workload, as a reference for the swarm's speed. Threads of this process
//! compute a workload, without a sandbox or a swarm.

use std::time::{Duration, Instant};

use rayon::ThreadPool;
use rayon::prelude::*;

use crate::input::Input;
use crate::workloads::Workload;
use crate::{Error, kernels};

/// Number of input pieces per thread. With many pieces, a thread is seldom idle at the end.
const PIECES_PER_THREAD: usize = 64;

/// Pool of native threads that compute workloads in this process.
pub struct Native(ThreadPool);

impl Native {
    /// Starts `threads` native threads that compute workloads.
    ///
    /// # Errors
    /// Returns an error if the system refuses a thread.
    pub fn new(threads: u16) -> Result<Native, Error> {
        Ok(Native(rayon::ThreadPoolBuilder::new().num_threads(threads.into()).build()?))
    }

    /// Computes a workload on all native threads, and returns the elapsed time and the answer.
    ///
    /// # Errors
    /// Returns an error if the kernel refuses its input, which would be a bug.
    pub fn run(
        &self,
        workload: &Workload,
        input: &Input,
    ) -> Result<(Duration, blake3::Hash), Error> {
        let pieces = pieces(input, PIECES_PER_THREAD * self.0.current_num_threads());
        let began = Instant::now();
        let outputs: Vec<Result<Vec<u8>, Error>> =
            self.0.install(|| pieces.par_iter().map(|piece| compute(workload, piece)).collect());
        let elapsed = began.elapsed();
        Ok((elapsed, workload.answer.of(outputs.into_iter())?))
    }
}

/// Computes the output of a workload for one piece of its input.
pub fn compute(workload: &Workload, piece: &[u8]) -> Result<Vec<u8>, Error> {
    let mut out = Vec::new();
    kernels::run(workload.kernel, piece, &mut out).map(|()| out).map_err(Error::Kernel)
}

/// Splits the input into about `count` pieces. Each piece has the form that a chunk receives.
pub fn pieces(input: &Input, count: usize) -> Vec<Vec<u8>> {
    match input {
        Input::Range(end) => {
            let step = end.div_ceil(count as u64).max(1);
            (0..*end)
                .step_by(step as usize)
                .map(|from| format!("{from}..{}", end.min(&(from + step))).into())
                .collect()
        }
        Input::Text(text) => {
            let size = text.len().div_ceil(count).max(1);
            let mut pieces = Vec::new();
            let mut rest = &text[..];
            while !rest.is_empty() {
                let least = size.min(rest.len()) - 1;
                let end = rest[least..]
                    .iter()
                    .position(|byte| *byte == b'\n')
                    .map_or(rest.len(), |at| least + at + 1);
                pieces.push(rest[..end].to_vec());
                rest = &rest[end..];
            }
            pieces
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::input::Pace;
    use crate::workloads::ALL;

    #[test]
    fn the_answer_does_not_depend_on_the_number_of_pieces() {
        for workload in &ALL {
            let name = workload.name;
            let (items, input) = workload.input(0.002, Pace(1.0));
            let answer = |input: &Input, count| {
                let outputs: Vec<_> =
                    pieces(input, count).iter().map(|piece| compute(workload, piece)).collect();
                workload.answer.of(outputs.into_iter()).unwrap()
            };
            let expected = answer(&input, 1);
            for count in [2, 7, 64] {
                assert_eq!(answer(&input, count), expected, "{name}: {items} items in {count}");
            }
            let native = Native::new(2).unwrap().run(workload, &input).unwrap().1;
            assert_eq!(native, expected, "{name}");
            let (more, other) =
                workload.input(0.004_f64.max(2.0 / workload.items as f64), Pace(1.0));
            assert!(more > items);
            assert_ne!(answer(&other, 1), expected, "{name}: twice the work");
        }
    }
}
