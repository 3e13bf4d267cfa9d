//! Files of this machine that the workers of a job have been given on demand.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use essaim_jobs::{JobId, printable_line};
use essaim_view::log::Log;
use essaim_view::places::is_fixed;
use serde_json::json;

use crate::format::count;

/// Maximum number of the files that the text for people names.
const NAMED: usize = 40;

/// Files that a job has been given. Only a native job has any.
pub struct Given(BTreeSet<PathBuf>);

impl Given {
    pub fn of(home: &Path, job: Option<JobId>) -> Given {
        Given(
            job.into_iter()
                .flat_map(|job| Log::given(home, job).news())
                .map(PathBuf::from)
                .collect(),
        )
    }

    /// Returns lines that name the files outside the system's folders. `job` is the short identifier of the job.
    pub fn text(&self, job: &str) -> String {
        if self.0.is_empty() {
            return String::new();
        }
        let mut own: Vec<&PathBuf> = self.0.iter().filter(|file| !is_fixed(file)).collect();
        let here = std::env::current_dir().unwrap_or_default();
        own.sort_by_key(|file| !file.starts_with(&here));
        let all = count(self.0.len() as u64, "file");
        let of_system = self.0.len() - own.len();
        let names = own
            .iter()
            .take(NAMED)
            .map(|file| format!("\n    {}", printable_line(&file.to_string_lossy())));
        let names: String = names.collect();
        format!(
            "\n  given: {all} of this machine, {of_system} of them the system's; `essaim explain --json {job}` lists all{names}"
        )
    }

    /// Returns a line of JSON with all files, if there are any.
    pub fn json(&self, job: &str) -> Option<String> {
        let files: Vec<_> = self.0.iter().map(|file| file.to_string_lossy()).collect();
        (!files.is_empty())
            .then(|| json!({ "job": job, "cause": "given", "files": files }).to_string())
    }
}
