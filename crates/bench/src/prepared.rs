//! Jobs of the suite as files, for callers that measure other machines themselves.

use std::ffi::OsString;
use std::path::{Path, PathBuf};

use crate::input::{Input, Pace, SplitMix64};
use crate::measure::{stored, write};
use crate::workloads::Workload;
use crate::{Answer, Error};

/// Length of a line in the input that measures a link, in bytes.
const LINE: usize = 1_024;

/// Job whose program and input are on the disk. The next prepared job replaces the input.
#[derive(Debug)]
pub struct Prepared {
    /// Path of the program.
    pub program: PathBuf,
    /// Path of the input, or a range of integers.
    pub input: OsString,
    /// Only argument of the program.
    pub argument: &'static str,
    /// Way in which the outputs are reduced to an answer.
    pub answer: Answer,
}

impl Prepared {
    /// Writes a workload into the folder `scratch`, with `times` times its usual items.
    ///
    /// # Errors
    /// Returns an error if a file cannot be written, or this build has no suite.
    pub fn workload(workload: &Workload, times: f64, scratch: &Path) -> Result<Prepared, Error> {
        let (_, input) = workload.input(times, Pace::measure());
        Prepared::new(&input, workload.kernel, workload.answer, scratch)
    }

    /// Writes a job that only reads its input, which has `bytes` random letters.
    ///
    /// # Errors
    /// Returns the errors of [`Prepared::workload`].
    pub fn transfer(bytes: usize, seed: u64, scratch: &Path) -> Result<Prepared, Error> {
        let mut random = SplitMix64(seed);
        // Compression must not make the line seem faster.
        let mut letter = || b'\n' + 1 + (random.unit() * 245.0) as u8;
        let text = (1..=bytes).map(|at| if at % LINE == 0 { b'\n' } else { letter() });
        Prepared::new(&Input::Text(text.collect()), "length", Answer::Summed, scratch)
    }

    fn new(
        input: &Input,
        argument: &'static str,
        answer: Answer,
        scratch: &Path,
    ) -> Result<Prepared, Error> {
        let program = scratch.join("bench.wasm");
        write(&program, essaim_embedded::BENCH)?;
        Ok(Prepared { program, input: stored(input, scratch)?, argument, answer })
    }
}
