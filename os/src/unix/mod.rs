//! Implementation for Linux. Other Unix systems get the parts that POSIX has, and a fall-back for
//! the rest.

pub mod channel;
pub mod confine;
pub mod error;
pub mod file;
pub mod machine;
pub mod memory;
#[cfg(target_os = "linux")]
pub mod native;
pub mod private;
pub mod process;
pub mod signal;
pub mod socket;
pub mod stdio;
