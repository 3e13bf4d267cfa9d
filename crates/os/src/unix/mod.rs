//! Implementation for Linux and macOS. Where Linux has an extra, macOS gets what POSIX has. A build
//! for Linux can run that code, too (`build.rs`).

mod awake;
pub mod channel;
pub mod confine;
pub mod error;
pub mod file;
pub mod last_word;
pub mod machine;
pub mod memory;
pub mod names;
#[cfg(linux)]
pub mod native;
pub mod place;
pub mod private;
pub mod process;
pub mod signal;
pub mod socket;
pub mod stdio;
pub mod testing;
