//! Persistent state of a node on disk: keys, database, served blobs, and jobs with their outputs.
//! Knows nothing of the network, of scheduling, or of the command line.

mod account;
mod blob_cache;
mod blobs;
mod cache_lookup;
mod chunk_sizes;
mod closed_jobs;
mod complete_blob;
mod database;
mod database_file;
mod disk_budget;
mod draft;
mod error;
mod hash_tree;
mod home;
mod http_files;
mod inputs;
mod job_outcomes;
mod output_index;
mod outputs;
mod partial_blob;
mod programs;
mod result_cache;
mod runs;
mod saved_job;
mod sealed_output;
#[cfg(test)]
mod tests;

pub use account::{Account, Given};
pub use blob_cache::{BlobCache, CachedBlob};
pub use blobs::{BlobWriter, Blobs};
pub use chunk_sizes::{ChunkSizeKey, StoredChunkSize};
pub use closed_jobs::{CLOSED_KEPT, ClosedJob};
pub use complete_blob::CompleteBlob;
pub use database::{PEERS_KEPT, Reputation, Store};
pub use disk_budget::{NoRoom, is_full};
pub use draft::{Code, Draft, FileNumber};
pub use error::StoreError;
pub(crate) use home::COMPILED;
pub use home::{Home, HomeError, free_bytes};
pub use http_files::{HttpFiles, Upload, UploadNames};
pub use inputs::{Inputs, TextPart};
pub use job_outcomes::{OUTCOME_BYTES, StoredOutcome};
pub use outputs::{Output, Outputs, SealedChunk, WriteResult};
pub use partial_blob::PartialBlob;
pub use programs::{ProgramName, Programs, ProgramsError, verified_program};
pub use result_cache::CacheKey;
pub use runs::{ChunkTimes, FatalFailure, Runs};
pub use saved_job::{JobRow, SavedJob};
pub use sealed_output::{SealedOutput, Written};
