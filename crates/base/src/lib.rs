//! Parts that all inner crates of `essaim` use: the description of a job, blobs, private files, files
//! as people save them, and facts about the machine.

#![cfg_attr(not(test), warn(clippy::disallowed_types))]

pub mod blob;
pub mod holdings;
pub mod keyed_semaphore;
pub mod locking;
pub mod machine;
pub mod private_files;
pub mod saved;
pub mod terminal_filter;
pub mod timers;
