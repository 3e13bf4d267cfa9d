//! Persistent state of a node on disk: keys, database, served blobs, and jobs with their outputs.
//! Knows nothing of the network, of scheduling, or of the command line.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

mod account;
mod arriving;
mod backup;
mod blob_cache;
mod blobs;
mod cache_lookup;
mod checked_file;
#[doc(hidden)]
pub mod checkpoints;
mod chunk_sizes;
mod clean;
mod closed_jobs;
mod complete_blob;
mod database;
mod database_file;
mod disk_budget;
mod draft;
mod error;
mod hash_tree;
mod hashes;
mod helpers;
mod history;
mod home;
mod http_files;
mod inputs;
mod job_files;
mod job_outcomes;
mod keepers;
mod kept_job;
mod kept_log;
mod layout;
mod lock;
mod logs;
mod migration;
mod new_output;
mod output_index;
mod outputs;
mod partial_blob;
mod parts;
mod people;
mod programs;
mod repair;
mod result_cache;
mod rows;
mod runs;
mod saved_job;
mod sealed_output;
mod software_cache;
#[cfg(test)]
mod tests;
mod write_behind;

pub use account::{Account, Given};
pub use blob_cache::{BlobCache, CachedBlob};
pub use blobs::{BlobWriter, Blobs};
pub use chunk_sizes::{ChunkSizeKey, StoredChunkSize};
pub use clean::{CleanError, Cleaning, Space, cached_bytes};
pub use closed_jobs::{CLOSED_KEPT, ClosedJob};
pub use complete_blob::CompleteBlob;
pub use database::{PEERS_KEPT, Reputation, Store};
pub use disk_budget::{NoRoom, free_bytes, is_full, usual_budget};
pub use draft::{Code, Draft, DraftParcel};
pub use error::StoreError;
pub use hashes::Hashes;
pub use helpers::{read_helpers, write_helpers};
pub use history::{Amount, History};
pub use home::{Home, HomeError, author_key_file, derived_seed};
pub use http_files::{HttpFiles, Upload, UploadNames};
pub use inputs::{FileNumber, Inputs, TextPart};
pub use job_files::JobFiles;
pub use job_outcomes::{OUTCOME_BYTES, StoredOutcome};
#[doc(hidden)]
pub use keepers::{read_hosts, write_hosts};
pub use keepers::{read_keepers, write_keepers};
pub use kept_job::{HeaderKey, KeptJob};
pub use kept_log::{KeptResult, KeptRun};
pub use layout::{COMPILED, timeline_file};
pub use logs::{read_logs, write_logs};
pub use migration::{RENAMED_SETTINGS, is_unconverted};
pub use new_output::NewOutput;
pub use output_index::{IndexPart, Output};
pub use outputs::{Outputs, SealedChunk, WriteResult};
pub use partial_blob::PartialBlob;
pub use parts::Parts;
pub use people::PeopleFiles;
pub use programs::{PROGRAM_FILE_BYTES, ProgramName, Programs, ProgramsError, verified_program};
pub use repair::Repair;
pub use rows::{CacheKey, JobRow};
pub use runs::{ChunkTimes, FatalFailure, Origin, Runs};
pub use saved_job::SavedJob;
pub use sealed_output::{SealedOutput, Written};
pub use software_cache::SoftwareCache;
