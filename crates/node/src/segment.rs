//! Segment: the manifest, inputs and outputs of one job of a run.

use std::sync::Arc;

use essaim_jobs::Manifest;
use essaim_store::{Inputs, Outputs};

/// Job for one part of the input of an `essaim run` command. An endless input is divided among
/// several jobs. Any other input has one job.
#[derive(Clone, Debug)]
pub struct Segment {
    /// Manifest that describes the job.
    pub manifest: Arc<Manifest>,
    /// Inputs of the job's chunks.
    pub inputs: Arc<Inputs>,
    /// Outputs of the job's chunks, each available as soon as it is final.
    pub outputs: Arc<Outputs>,
}

impl Segment {
    /// Returns the index of a chunk in the whole run, which may consist of several jobs.
    #[must_use]
    pub fn number(&self, chunk: u32) -> u32 {
        self.manifest.description.first_chunk + chunk
    }
}
