//! Lane of a run that combines its outputs, and the errors of that lane.

use std::io;
use std::sync::Arc;

use coordinator_free::message::Reason;
use essaim_jobs::{FailureNote, JobId, NodeId};
use essaim_node::{End, Lost};
use essaim_service::report::labels::place;
use essaim_service::report::{Error, format};
use essaim_store::{Draft, Outputs};

use super::Swarm;
use crate::files::not_stored;
use crate::lanes::Lane;
use crate::template::JobTemplate;

/// Lane that combines the outputs of the run whose first job is `job`.
pub struct CombineLane {
    pub lane: Lane,
    pub template: Arc<JobTemplate>,
    pub job: JobId,
}

impl Swarm for CombineLane {
    fn draft(&self) -> io::Result<Draft> {
        self.template.draft(&self.lane.service.home())
    }

    fn submit(&self, draft: Draft, first: u32) -> Result<Arc<Outputs>, Lost> {
        let added = self.lane.submit(self.template.combine_submission(draft, first, self.job));
        let (held, _) = added.map_err(|error| self.lane.fail(error)).ok().flatten().ok_or(Lost)?;
        Ok(held.segment.outputs)
    }

    fn fail(&self, error: &io::Error) {
        self.lane.fail(not_stored(self.lane.service.home().dir(), error));
    }
}

/// Returns the error to report if a job that combines outputs has ended early by itself.
pub fn failure(end: &End) -> Option<Error> {
    Some(failed(&match (end.reason, &end.trouble) {
        (Some(Reason::Failed), _) => {
            Error::new("a combine job failed", "run it again with --verbose")
        }
        (None, Some(trouble)) => Error::new(trouble, "make room"),
        _ => return None,
    }))
}

/// Returns the error to report if a peer failed to combine outputs. Also returns the error's
/// message alone. `me` is this machine's node.
pub fn failed_at(worker: NodeId, me: NodeId, note: &FailureNote) -> (Error, String) {
    let fail = Error::from(note.diagnostic()).in_context(place(worker, me));
    let fail = failed(&fail);
    let message = fail.parts().0.to_owned();
    (fail, message)
}

/// Returns the error to report if outputs could not be combined.
pub fn failed(reason: &Error) -> Error {
    let (message, hint) = reason.parts();
    let rest = "--reduce=here folds all outputs on this machine, and combines none";
    Error::new(format!("combining the outputs failed: {message}"), format::hint([hint, rest]))
}
