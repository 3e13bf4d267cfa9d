//! Message that names the values of the jobs that have failed.

use essaim_service::report::FailedCommands;
use serde_json::json;

use super::attempt::Ending;
use super::jobs::Job;
use super::plan::shown;
use crate::console::Console;

/// Jobs that have failed.
#[derive(Debug, Default)]
pub struct Failures(FailedCommands);

impl Failures {
    /// Adds a job whose last attempt has failed.
    pub fn add(&mut self, job: &Job, ending: Ending) {
        let name = match &job.visit {
            Some(visit) => format!("host {}", visit.host),
            None if job.values.iter().all(Vec::is_empty) => format!("job {}", job.number),
            None => FailedCommands::quoted(shown(&job.values.join(&b' '))),
        };
        let reason = match ending {
            Ending::Status(status) => format!("status {status}"),
            Ending::Signal(signal) => format!("signal {signal}"),
            Ending::TimedOut => "--timeout".to_owned(),
        };
        self.0.add(job.number, &name, &reason);
    }

    /// Names the first jobs, if any have failed.
    pub fn report(&self, console: Console) {
        let Failures(failed) = self;
        let mut message = match failed.count() {
            0 => return,
            1 => format!("essaim: 1 job has failed: {failed}"),
            count => format!("essaim: {count} jobs have failed: {failed}"),
        };
        if failed.has_more() {
            message +=
                "\n  hint: --joblog FILE lists all, and --resume-failed then runs them again";
        }
        let fields = json!({ "failed": failed.count(), "first": failed.numbers() });
        console.report(message, "failed-jobs", fields);
    }
}
