//! Message that names the values of the jobs that have failed.

use std::collections::BTreeMap;

use essaim_jobs::bounds::cut;
use serde_json::json;

use super::attempt::Ending;
use super::jobs::Job;
use super::plan::shown;
use crate::console::Console;

/// Maximum number of the jobs that are named.
const NAMED: usize = 5;
/// Maximum length of the values of one job in the message, in bytes.
const VALUES_BYTES: usize = 120;

/// Jobs that have failed.
#[derive(Debug, Default)]
pub struct Failures {
    count: u64,
    /// Descriptions of the first jobs, by their numbers.
    first: BTreeMap<u64, String>,
}

impl Failures {
    /// Adds a job whose last attempt has failed.
    pub fn add(&mut self, job: &Job, ending: Ending) {
        let name = match &job.visit {
            Some(visit) => format!("host {}", visit.host),
            None if job.values.iter().all(Vec::is_empty) => format!("job {}", job.number),
            None => format!("`{}`", cut(shown(&job.values.join(&b' ')), VALUES_BYTES)),
        };
        let reason = match ending {
            Ending::Status(status) => format!("status {status}"),
            Ending::Signal(signal) => format!("signal {signal}"),
            Ending::TimedOut => "--timeout".to_owned(),
        };
        self.count += 1;
        self.first.insert(job.number, format!("{name} ({reason})"));
        if self.first.len() > NAMED {
            self.first.pop_last();
        }
    }

    /// Names the first jobs, if any have failed.
    pub fn report(&self, console: Console) {
        let names: Vec<&str> = self.first.values().map(String::as_str).collect();
        let list = names.join(", ");
        let message = match self.count {
            0 => return,
            1 => format!("essaim: 1 job has failed: {list}"),
            count if count <= NAMED as u64 => format!("essaim: {count} jobs have failed: {list}"),
            count => format!(
                "essaim: {count} jobs have failed: {list}, and more\n  hint: --joblog FILE lists all, and --resume-failed then runs them again"
            ),
        };
        let first: Vec<&u64> = self.first.keys().collect();
        console.report(message, "failed-jobs", json!({ "failed": self.count, "first": first }));
    }
}
