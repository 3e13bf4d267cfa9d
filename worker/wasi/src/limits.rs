//! Limit on the memory of a program and its files, and the flag that stops a program.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::error::Breach;

/// Maximum memory for the files of a chunk that is free for the next chunk, in bytes. The allocator
/// keeps the memory of many small blocks, even if all of them are free.
const REUSED_BYTES: u64 = 8 << 20;

/// Flag that lets one thread stop a chunk running on another thread. Takes effect within about ten
/// milliseconds, at the next tick of the epoch.
#[derive(Debug, Clone, Default)]
pub struct StopFlag(Arc<AtomicBool>);

impl StopFlag {
    /// Asks the running chunk to stop.
    pub fn stop(&self) {
        self.0.store(true, Ordering::Release);
    }

    /// True if the chunk was asked to stop.
    #[must_use]
    pub fn is_stopped(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }

    /// Clears the stop request before the next chunk runs.
    pub fn clear(&self) {
        self.0.store(false, Ordering::Release);
    }
}

/// Limits on the memory of one running program.
///
/// A program that throws exceptions has a second memory for them. The limits apply to the sum.
/// The program's files count, too.
#[derive(Debug)]
pub struct MemoryLimit {
    /// Memory limit per chunk set by the job, in bytes.
    job: u64,
    /// Memory limit per chunk on this machine, in bytes.
    host: u64,
    /// Total size of the program's memories, in bytes.
    used: u64,
    /// Memory used by the program's files, in bytes.
    files: u64,
    /// Highest value of `files` so far.
    most_files: u64,
    /// Highest value of `files` since the allocator has returned free memory to the system.
    kept_files: u64,
    refused: bool,
    is_host_short: bool,
}

impl MemoryLimit {
    pub(crate) fn new(job: u64, host: u64) -> MemoryLimit {
        MemoryLimit {
            job,
            host,
            used: 0,
            files: 0,
            most_files: 0,
            kept_files: 0,
            refused: false,
            is_host_short: false,
        }
    }

    /// True if the program's files have used much memory, which this process keeps.
    pub fn needs_process_restart(&self) -> bool {
        self.most_files > REUSED_BYTES
    }

    pub(crate) fn total(&self) -> u64 {
        self.used.saturating_add(self.files)
    }

    /// Returns the memory that the job's limit leaves for files, in bytes.
    pub(crate) fn left_for_files(&self) -> u64 {
        self.job.saturating_sub(self.used)
    }

    /// Records the memory used by files, in bytes. `refused` is true if a file needed more than was
    /// left.
    ///
    /// # Errors
    /// Returns an error if files and program together exceed this machine's limit.
    pub(crate) fn count_files(&mut self, files: u64, refused: bool) -> Result<(), Breach> {
        self.files = files;
        self.most_files = self.most_files.max(files);
        self.kept_files = self.kept_files.max(files);
        self.refused |= refused;
        if self.used.saturating_add(files) > self.host { Err(self.end()) } else { Ok(()) }
    }

    /// True if the running program's request for more memory was refused. The guest may have coped
    /// with it.
    pub fn refused(&self) -> bool {
        self.refused
    }

    /// True if this machine could not give the running program more memory. The engine may have
    /// coped with it, if the memory was for exceptions.
    pub fn is_host_short(&self) -> bool {
        self.is_host_short
    }

    /// Ends the running program, because this machine has too little memory for it.
    pub fn end(&mut self) -> Breach {
        self.is_host_short = true;
        Breach::HostMemory
    }

    /// Decides whether a memory may grow from `current` to `desired` bytes. Beyond the job's limit
    /// or the memory's declared `maximum`, growth fails as WebAssembly defines it, alike everywhere.
    ///
    /// # Errors
    /// Returns an error beyond the machine's limit: a program that coped with a failed growth would
    /// give another output than elsewhere.
    pub fn grow(
        &mut self,
        current: u64,
        desired: u64,
        maximum: Option<u64>,
    ) -> Result<bool, Breach> {
        let used = (self.used + desired).saturating_sub(current);
        let all = used.saturating_add(self.files);
        // A growth beyond the declared maximum fails later, and must not count.
        if all > self.job || maximum.is_some_and(|maximum| desired > maximum) {
            self.refuse();
            return Ok(false);
        }
        if all > self.host {
            return Err(self.end());
        }
        self.used = used;
        Ok(true)
    }

    /// Records that a request for more memory was refused by a rule of WebAssembly.
    pub fn refuse(&mut self) {
        self.refused = true;
    }

    /// Calls `return_free` if the memory of removed files would make the process exceed a limit.
    /// That memory is free, but the process still has it.
    pub fn trim(&mut self, return_free: impl FnOnce()) {
        if self.used.saturating_add(self.kept_files) > self.job.min(self.host) {
            return_free();
            self.kept_files = self.files;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_jobs_limit_refuses_and_the_machines_ends() {
        let mut limit = MemoryLimit::new(100, 50);
        assert!(limit.grow(0, 50, None).is_ok_and(|granted| granted));
        assert!(!limit.refused());
        assert!(limit.grow(50, 51, None).is_err());
        assert!(!limit.refused());
        assert!(limit.grow(50, 101, None).is_ok_and(|granted| !granted));
        assert!(limit.refused());
    }

    #[test]
    fn files_count_like_the_programs_memory() {
        let mut limit = MemoryLimit::new(100, 90);
        assert!(limit.grow(0, 40, None).is_ok_and(|granted| granted));
        assert_eq!(limit.left_for_files(), 60);
        assert!(limit.count_files(50, false).is_ok());
        assert!(limit.grow(40, 51, None).is_ok_and(|granted| !granted));
        assert!(!limit.is_host_short());
        assert!(limit.grow(40, 41, None).is_err(), "more than this machine has");
        assert!(limit.count_files(51, false).is_err() && limit.is_host_short());
        let mut limit = MemoryLimit::new(100, 100);
        assert!(limit.count_files(100, true).is_ok());
        assert!(limit.refused(), "a file found no memory");
        assert!(!limit.needs_process_restart());
        let mut limit = MemoryLimit::new(u64::MAX, u64::MAX);
        assert!(limit.count_files(REUSED_BYTES + 1, false).is_ok());
        assert!(limit.count_files(0, false).is_ok());
        assert!(limit.needs_process_restart(), "the files were removed, but had used the memory");
    }

    #[test]
    fn the_limits_apply_to_the_sum_of_all_memories() {
        let mut limit = MemoryLimit::new(100, 100);
        let mut grows = |from, to, most| limit.grow(from, to, most).unwrap();
        assert!(grows(0, 60, None) && grows(0, 30, None));
        assert!(!grows(30, 41, None), "60 and 41 are more than 100");
        assert!(!grows(30, 35, Some(32)), "a memory does not exceed its declared maximum");
        assert!(grows(30, 40, None), "what was refused does not count");
    }
}
