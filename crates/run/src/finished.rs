//! Final result of a chunk, for the doors that pass results on one by one.

use std::io;
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::{FailureNote, NodeId};
use essaim_store::SealedOutput;

/// Final result of one chunk.
#[derive(Clone, Debug)]
pub struct Finished {
    /// Number of the chunk's input, counted from 0.
    pub input: usize,
    /// Peer that ran the chunk.
    pub peer: NodeId,
    /// Approximate processor time of the chunk. `None` for a result from the disk.
    pub cpu: Option<Duration>,
    /// Standard output of the program, or its failure after all retries.
    pub result: Result<Bytes, FailureNote>,
}

impl Finished {
    /// Reads the result of the input number `input`. Blocks.
    ///
    /// # Errors
    /// Returns the system's error if the disk cannot be read.
    pub fn read(input: usize, output: &SealedOutput) -> io::Result<Finished> {
        let result = match output.failure() {
            Some(failure) => Err(failure),
            None => Ok(output.printed().and_then(|all| all.read(0, all.len() as usize))?),
        };
        Ok(Finished { input, peer: output.worker, cpu: output.cpu, result })
    }
}
