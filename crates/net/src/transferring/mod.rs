//! Transfer of messages and blobs over streams, in tasks of their own.
//!
//! Each peer has a writer and a reader of messages (`direct_messages`). Small blobs are fetched
//! whole (`blob_fetch`), and large ones are exchanged in pieces (`pieces`). Nodes of one user on one
//! machine copy blobs from each other's files (`local_files`), and so do machines with a common
//! folder (`shared_files`). `quotas`, `rate_floor` and `upload_limit` share the line among peers.

pub mod blob_fetch;
pub mod direct_messages;
pub mod event_queue;
pub(crate) mod holders;
pub mod local_files;
pub mod packing;
pub mod pieces;
pub(crate) mod questions;
pub mod quotas;
pub mod rate_floor;
pub mod shared_files;
pub mod upload_limit;
