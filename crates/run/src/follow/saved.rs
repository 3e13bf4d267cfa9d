//! Outputs of a run that stay in the result cache of its home, beside the copy that the user has received.

use std::path::Path;

use essaim_jobs::JobId;
use essaim_service::report::format::size;
use essaim_store::{Home, cached_bytes};

use essaim_view::spelling::shell_word;

/// Size of the saved outputs from which on the summary mentions them, in bytes.
const LARGE_BYTES: u64 = 64 << 20;

/// Saved outputs of a run. Only a run with a single job for its input has any.
#[derive(Default)]
pub struct Saved {
    /// Size of the job's files in the cache, in bytes.
    pub bytes: u64,
    /// Line for the summary, if the outputs are large.
    pub line: Option<String>,
}

impl Saved {
    /// Measures what the home folder `home` keeps of a job that the run has deleted.
    pub fn of(home: &Path, job: JobId) -> Saved {
        let bytes = cached_bytes(home, job);
        if bytes < LARGE_BYTES {
            return Saved { bytes, line: None };
        }
        let mut command = format!("essaim clean {}", job.short());
        if !Home::defaults().is_ok_and(|homes| homes.iter().any(|default| default == home)) {
            command += &format!(" --home {}", shell_word(home));
        }
        let line =
            format!("essaim keeps a copy of the outputs ({}); `{command}` frees it", size(bytes));
        Saved { bytes, line: Some(line) }
    }
}
