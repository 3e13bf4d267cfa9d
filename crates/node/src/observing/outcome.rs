//! Outcomes of ended jobs, saved in the database for later reports.

use std::sync::Arc;

use coordinator_free::message::Reason;
use essaim_jobs::version::RELEASE;
use essaim_jobs::{ChunkIndex, FailureNote, IntervalSet, JobId, Manifest, NodeId};
use essaim_net::PeerNames;
use essaim_store::{Home, OUTCOME_BYTES, Outputs, SavedJob, Store, StoreError, StoredOutcome};
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::chunk_label::ChunkLabels;
use super::diagnosis::{Cause, Evidence, FINDINGS, Finding};
use crate::segment::Segment;
use crate::{since_1970, write_to_disk};

/// Maximum number of intervals in a list of chunks.
const INTERVALS: usize = 128;

/// Outcome of a job that has ended, or that was left by its author's node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOutcome {
    /// Identifier of the job, in hexadecimal.
    pub job: String,
    /// Human-readable name of the job.
    pub name: String,
    /// Number of chunks in the job.
    pub chunks: u32,
    /// Number of the job's first chunk in the whole run, which may consist of several jobs.
    pub first_chunk: u32,
    /// Number of chunks whose results are final (sealed).
    pub sealed: u32,
    /// Number of failed chunks that did not run again. They are included in `sealed`.
    pub failed: u32,
    /// Chunks that failed and did not run again. `None` if they are too scattered to be listed.
    failed_chunks: Option<IntervalSet>,
    /// Chunks without a final result. `None` if they are too scattered to be listed.
    unfinished_chunks: Option<IntervalSet>,
    /// Time at which the job was submitted, in milliseconds since 1970, if that is known.
    pub created_ms: Option<u64>,
    /// Time at which the job ended, in milliseconds since 1970.
    pub ended_ms: u64,
    /// True if peers continue the job, because its author's node has handed it over to them.
    pub is_handed_over: bool,
    /// Command line that submitted the job, if it is known.
    pub command: Option<String>,
    /// Value of `--seed` that repeats the job, if it has one.
    pub seed: Option<String>,
    /// Release of essaim whose later jobs can take the outputs of this one, if there is any.
    pub reusable_in: Option<String>,
    /// Reasons why the job ended, starting with the direct cause.
    pub findings: Vec<Finding>,
}

impl JobOutcome {
    /// Creates the outcome of a job that ends now. Reads the disk.
    fn now(segment: Segment, end: LocalEnd) -> JobOutcome {
        let LocalEnd { reason, evidence, is_handed_over, me, names } = end;
        let manifest = Arc::clone(&segment.manifest);
        let command = segment.inputs.command();
        segment.outputs.look_for_parts();
        let sealed = segment.outputs.sealed();
        let mut failed = segment.outputs.failed();
        let unfinished = IntervalSet::from(0..manifest.chunks).difference(&sealed);
        let mut findings = evidence.of_end(reason, &failed, me, Instant::now());
        let divided = segment.outputs.divided();
        findings.retain(|finding| {
            !finding.passed || finding.chunk.is_none_or(|chunk| !divided.contains(chunk))
        });
        findings.splice(1..1, failed.iter().take(FINDINGS).map(Finding::of_given_up));
        findings.truncate(FINDINGS);
        // A detached command with any exit status has an output.
        if manifest.description.program.native().is_some_and(|native| native.step.is_some()) {
            let has_failed = |chunk: &u32| {
                segment.outputs.get(*chunk).is_some_and(|output| output.has_failed_command())
            };
            failed.union(&sealed.iter().filter(has_failed).collect());
        }
        ChunkLabels::new(segment).complete(&mut findings, me);
        JobOutcome {
            job: manifest.id().to_string(),
            name: manifest.description.name.clone(),
            chunks: manifest.chunks,
            first_chunk: manifest.description.first_chunk,
            sealed: sealed.len() as u32,
            failed: failed.len() as u32,
            failed_chunks: Some(failed).filter(is_short),
            unfinished_chunks: Some(unfinished).filter(is_short),
            created_ms: Some(manifest.created_ms),
            ended_ms: since_1970().as_millis() as u64,
            is_handed_over,
            command,
            seed: manifest.description.seed_text(),
            reusable_in: manifest.former.is_none().then(|| RELEASE.to_owned()),
            findings: findings.into_iter().map(|found| found.with_names(&names)).collect(),
        }
    }

    /// Creates the outcome of an open job, all of whose steps have ended.
    pub(crate) fn of_steps(
        manifest: &Manifest,
        tally: &StepsTally,
        names: &PeerNames,
    ) -> JobOutcome {
        let StepsTally { count, failed, cancelled, findings } = tally;
        let end = match cancelled.is_empty() || !failed.is_empty() {
            true => Finding::of_success(failed.len() as u64),
            false => Finding::of(Cause::Cancelled),
        };
        let hint = "steps give their outputs to the commands that start them; make and Snakemake \
                    run again only what is missing";
        let end = Finding { hint: Some(hint.to_owned()), ..end };
        let findings = std::iter::once(end).chain(findings.iter().cloned());
        let set = |chunks: &[u32]| Some(chunks.iter().copied().collect()).filter(is_short);
        JobOutcome {
            job: manifest.id().to_string(),
            name: manifest.description.name.clone(),
            chunks: *count,
            first_chunk: 0,
            sealed: count - cancelled.len() as u32,
            failed: failed.len() as u32,
            failed_chunks: set(failed),
            unfinished_chunks: set(cancelled),
            created_ms: Some(manifest.created_ms),
            ended_ms: since_1970().as_millis() as u64,
            is_handed_over: false,
            command: None,
            seed: None,
            reusable_in: Some(RELEASE.to_owned()),
            findings: findings.map(|found| found.with_names(names)).collect(),
        }
    }

    /// Encodes the outcome for the database. Its last findings are left out if it is too long.
    fn encode(mut self) -> Vec<u8> {
        loop {
            let bytes = serde_json::to_vec(&self).unwrap_or_default();
            if bytes.len() <= OUTCOME_BYTES || self.findings.pop().is_none() {
                return bytes;
            }
        }
    }

    /// Returns the outcome after a fold of the job's outputs; `None` if it stays the same.
    fn after_fold(mut self, failure: Option<&FailureNote>) -> Option<JobOutcome> {
        let first = self.findings.first_mut()?;
        let found = match failure {
            Some(note) => Finding::of_failure(note),
            None if first.is_of_fold() => Finding::of_success(self.failed.into()),
            None => return None,
        };
        let is_new = std::mem::replace(first, found.clone()) != found;
        is_new.then(|| JobOutcome { ended_ms: since_1970().as_millis() as u64, ..self })
    }

    /// Returns the outcome after some chunks were completed in parts; `None` if it stays the same.
    fn after_parts(mut self, outputs: &Outputs) -> Option<JobOutcome> {
        let failed = outputs.failed();
        let divided = outputs.divided();
        let count = Some(failed.len()).filter(|count| *count != u64::from(self.failed))?;
        let is_divided = |chunk: u32| divided.contains(chunk.wrapping_sub(self.first_chunk));
        self.findings.retain(|found| !(found.given_up && found.chunk.is_some_and(is_divided)));
        let end = self.findings.first_mut().filter(|finding| finding.cause == Cause::SomeFailed);
        end.into_iter().for_each(|end| *end = Finding::of_success(count));
        self.failed = count as u32;
        self.failed_chunks = Some(failed).filter(is_short);
        Some(self)
    }

    /// Returns the direct cause of the job's end.
    #[must_use]
    pub fn cause(&self) -> Cause {
        self.findings.first().map_or(Cause::Detached, |finding| finding.cause)
    }

    /// True if the job is over. False if its author's node has only left it.
    #[must_use]
    pub fn is_over(&self) -> bool {
        let left = |found: &Finding| match found.cause {
            Cause::Detached => true,
            // The disk of the author's node, not that of a peer.
            Cause::DiskFull => found.peers.is_empty(),
            _ => false,
        };
        !self.findings.first().is_none_or(left)
    }

    /// Returns the reasons for the final state of a chunk. `chunk` is its number in the whole run.
    /// If the state is not known any more, returns the findings about the whole job.
    #[must_use]
    pub fn of_chunk(&self, chunk: u32) -> Vec<Finding> {
        let of_chunk = self.findings.iter().filter(|found| found.chunk == Some(chunk));
        let own: Vec<Finding> = of_chunk.cloned().collect();
        if own.iter().any(|found| !found.passed) {
            return own;
        }
        let index = chunk.saturating_sub(self.first_chunk);
        let contains = |chunks: &Option<IntervalSet>| Some(chunks.as_ref()?.contains(index));
        let state = |cause| Finding { chunk: Some(chunk), ..Finding::of(cause) };
        match (contains(&self.failed_chunks), contains(&self.unfinished_chunks)) {
            (Some(true), _) => vec![Finding::of_given_up(chunk)],
            (_, Some(true)) => {
                let reason = self.findings.first().cloned();
                std::iter::once(state(Cause::NotFinished)).chain(reason).collect()
            }
            (Some(false), Some(false)) => std::iter::once(state(Cause::Done)).chain(own).collect(),
            _ => self.findings.clone(),
        }
    }
}

fn is_short(chunks: &IntervalSet) -> bool {
    chunks.spans().len() <= INTERVALS
}

/// Counts and failures of the steps of an open job.
#[derive(Debug, Default)]
pub(crate) struct StepsTally {
    /// Number of all steps.
    pub count: u32,
    /// Steps that have ended without an output, or with another exit status than 0.
    pub failed: Vec<u32>,
    /// Steps for which nobody has waited to their end.
    pub cancelled: Vec<u32>,
    /// Reasons for the latest failures, the newest first.
    findings: Vec<Finding>,
}

impl StepsTally {
    /// Notes the reason why a step with a `name` has failed.
    pub fn add_failure(&mut self, chunk: ChunkIndex, name: &str, reason: Finding) {
        self.failed.push(chunk.0);
        let input = Some(name.to_owned());
        let hint = match reason.cause {
            Cause::LimitReached | Cause::PeerMemory => {
                Some("change the limit of the step, or divide its work".to_owned())
            }
            _ => reason.hint.clone(),
        };
        let finding = Finding { chunk: Some(chunk.0), input, hint, given_up: true, ..reason };
        self.findings.insert(0, finding);
        self.findings.truncate(FINDINGS - 1);
    }
}

/// End of a job at its author's node.
pub(crate) struct LocalEnd {
    /// Reason why the job has ended. `None` if only this node has left the job.
    pub reason: Option<Reason>,
    /// Recorded events that explain the end.
    pub evidence: Evidence,
    /// True if peers continue the job, because this node has handed it over to them.
    pub is_handed_over: bool,
    /// Identifier of this node.
    pub me: NodeId,
    /// Names of the peers.
    pub names: PeerNames,
}

/// Saves the outcome of a job that ends now in the database. `segment` contains the job's outputs.
/// An error is only logged, because the job itself is over.
pub(crate) async fn record(store: &Arc<Store>, segment: Segment, end: LocalEnd) {
    let store = Arc::clone(store);
    let write = move || {
        let job = segment.manifest.id();
        store.put_outcome(&StoredOutcome { job, payload: JobOutcome::now(segment, end).encode() })
    };
    write_to_disk("the outcome of a job was not recorded", write).await;
}

/// Saves the outcome of an open job that closes now. An error is only logged.
pub(crate) async fn record_steps(store: &Arc<Store>, job: JobId, outcome: JobOutcome) {
    let store = Arc::clone(store);
    let write = move || store.put_outcome(&StoredOutcome { job, payload: outcome.encode() });
    write_to_disk("the outcome of a job was not recorded", write).await;
}

/// Records in the outcome of an ended job how its outputs were folded: with `failure`, or with
/// success. A job whose fold has failed has failed. An error is only logged. Blocks.
pub fn record_fold(home: &Home, job: JobId, failure: Option<&FailureNote>) {
    amend(home, job, |outcome| outcome.after_fold(failure));
}

/// Records in the outcome of an ended job which chunks were completed in parts after its end. An error
/// is only logged. Blocks.
pub fn record_parts(home: &Home, job: JobId) {
    let saved =
        SavedJob::find(home, job).ok().flatten().filter(|saved| !saved.divided().is_empty());
    if let Some(Ok((_, _, outputs))) = saved.map(SavedJob::read) {
        amend(home, job, |outcome| outcome.after_parts(&outputs));
    }
}

fn amend(home: &Home, job: JobId, change: impl FnOnce(JobOutcome) -> Option<JobOutcome>) {
    let is_it = |outcome: &JobOutcome| outcome.job == job.to_string() && outcome.is_over();
    let amended = outcomes(home).and_then(|all| {
        let Some(outcome) = all.into_iter().find(is_it).and_then(change) else { return Ok(()) };
        home.store().put_outcome(&StoredOutcome { job, payload: outcome.encode() })
    });
    if let Err(error) = amended {
        tracing::warn!(%error, "the end of a run was not recorded");
    }
}

/// Deletes the saved outcome of a job when the job is continued.
pub(crate) async fn forget(store: &Arc<Store>, job: JobId) {
    let store = Arc::clone(store);
    let remove = move || store.remove_outcome(job);
    write_to_disk("the former outcome of a job was not removed", remove).await;
}

/// Returns the outcomes of recently ended jobs, newest first. The jobs were submitted from the home
/// folder `home`.
///
/// # Errors
/// Returns an error if the home's database cannot be read.
pub fn outcomes(home: &Home) -> Result<Vec<JobOutcome>, StoreError> {
    let stored = home.store().outcomes()?;
    // A damaged outcome does not hide the others.
    let known = stored.iter().filter_map(|end| serde_json::from_slice(&end.payload).ok());
    Ok(in_order(known))
}

/// Corrects the times of `outcomes`, which come newest first. If the clock was set back, an earlier
/// job would otherwise seem to have ended later.
fn in_order(outcomes: impl Iterator<Item = JobOutcome>) -> Vec<JobOutcome> {
    let mut latest = u64::MAX;
    let correct = |outcome: JobOutcome| {
        let ended_ms = outcome.ended_ms.min(latest);
        latest = ended_ms.saturating_sub(1);
        JobOutcome { ended_ms, ..outcome }
    };
    outcomes.map(correct).collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    /// Creates the outcome of a job with the chunks 100 to 199.
    fn outcome(findings: Vec<Finding>, failed: &[u32], unfinished: &[u32]) -> JobOutcome {
        let set = |chunks: &[u32]| Some(chunks.iter().copied().collect()).filter(is_short);
        JobOutcome {
            job: "01".repeat(32),
            name: "test".into(),
            chunks: 100,
            first_chunk: 100,
            sealed: 100 - unfinished.len() as u32,
            failed: failed.len() as u32,
            failed_chunks: set(failed),
            unfinished_chunks: set(unfinished),
            created_ms: None,
            ended_ms: 0,
            is_handed_over: false,
            command: None,
            seed: None,
            reusable_in: Some(RELEASE.to_owned()),
            findings,
        }
    }

    fn causes(findings: &[Finding]) -> Vec<(Cause, Option<u32>)> {
        findings.iter().map(|found| (found.cause, found.chunk)).collect()
    }

    #[test]
    fn the_final_state_of_each_chunk_is_known() {
        let told = Finding { words: Some("no bees".into()), ..Finding::of_given_up(103) };
        let end = Finding { number: Some(2), ..Finding::of(Cause::SomeFailed) };
        let job = outcome(vec![end, told.clone()], &[3, 70], &[]);
        assert_eq!(job.of_chunk(103), [told]);
        assert_eq!(job.of_chunk(170), [Finding::of_given_up(170)], "without its words");
        assert_eq!(causes(&job.of_chunk(104)), [(Cause::Done, Some(104))]);

        let job = outcome(vec![Finding::of(Cause::Cancelled)], &[], &[8, 9]);
        assert_eq!(causes(&job.of_chunk(107)), [(Cause::Done, Some(107))]);
        let ended_before = [(Cause::NotFinished, Some(108)), (Cause::Cancelled, None)];
        assert_eq!(causes(&job.of_chunk(108)), ended_before);

        // Too many gaps are not stored: nothing is claimed about a chunk.
        let scattered: IntervalSet = (0..=INTERVALS as u32).map(|chunk| chunk * 2).collect();
        assert!(!is_short(&scattered));
        let job = JobOutcome { failed_chunks: None, ..job };
        assert_eq!(causes(&job.of_chunk(107)), [(Cause::Cancelled, None)]);
    }

    #[test]
    fn a_job_has_failed_until_a_fold_of_its_outputs_succeeds() {
        let note = FailureNote::new(essaim_jobs::FailureKind::Trap, "it trapped", "");
        let done = outcome(vec![Finding::of(Cause::Done)], &[], &[]);
        assert_eq!(done.clone().after_fold(None), None);
        let failed = done.after_fold(Some(&note)).unwrap();
        assert!(failed.is_over() && failed.findings[0].is_of_fold());
        assert_eq!(causes(&failed.of_chunk(104)), [(Cause::Done, Some(104))]);
        assert_eq!(failed.clone().after_fold(Some(&note)), None);
        assert_eq!(failed.after_fold(None).unwrap().cause(), Cause::Done);
    }

    #[test]
    fn a_job_that_was_only_left_is_not_over() {
        let is_over = |found| outcome(vec![found], &[], &[]).is_over();
        assert!(is_over(Finding::of(Cause::Done)) && is_over(Finding::of(Cause::Cancelled)));
        assert!(!is_over(Finding::of(Cause::Detached)) && !is_over(Finding::of(Cause::DiskFull)));
        let at_a_peer = Finding::of(Cause::DiskFull).at(NodeId([1; 32]), NodeId([2; 32]));
        assert!(is_over(at_a_peer));
    }

    #[test]
    fn the_job_that_ended_last_has_the_latest_time_even_if_the_clock_was_set_back() {
        let ended = |ended_ms| JobOutcome { ended_ms, ..outcome(Vec::new(), &[], &[]) };
        let corrected = in_order([500, 9_000, 400, 300].into_iter().map(ended));
        let times: Vec<u64> = corrected.iter().map(|outcome| outcome.ended_ms).collect();
        assert_eq!(times, [500, 499, 400, 300]);
    }

    #[test]
    fn a_long_outcome_keeps_its_first_findings() {
        let long = Finding { words: Some("\"".repeat(1_000)), ..Finding::of_given_up(1) };
        let outcome = outcome([vec![Finding::of(Cause::Done)], vec![long; 20]].concat(), &[], &[]);
        let bytes = outcome.clone().encode();
        assert!(bytes.len() <= OUTCOME_BYTES);
        let JobOutcome { findings, .. } = serde_json::from_slice(&bytes).unwrap();
        assert!((2..21).contains(&findings.len()) && outcome.findings.starts_with(&findings));
    }
}
