//! Admission of other people's jobs: the limits set by the owner of a machine.

use std::time::Duration;

use essaim_jobs::{AuthorId, Description, JobOptions, Manifest};
use essaim_worker::native::Host;

use crate::observing::diagnosis::Cause;
use crate::observing::diagnosis::standby::StandbyNotice;
use crate::tuning::TUNING;
use crate::wire::keep_time;

/// Default maximum number of jobs of one author on which a node works at the same time.
pub const JOBS_PER_AUTHOR: u16 = 16;

/// Limits for the jobs that a node accepts from other people.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Admission {
    /// Maximum CPU time that a job may allow for each chunk. `None` sets no limit.
    pub max_chunk_time: Option<Duration>,
    /// Maximum time that the node keeps a job while its author is absent. `None` leaves the time to
    /// the author.
    pub max_keep: Option<Duration>,
    /// Maximum number of jobs of one author on which the node works at the same time.
    pub max_jobs_per_author: u16,
    /// Authors whose jobs the node accepts. An empty list stands for all authors.
    pub only_authors: Vec<AuthorId>,
    /// Authors whose jobs the node refuses.
    pub never_authors: Vec<AuthorId>,
}

impl Default for Admission {
    /// Returns limits that allow every author a quarter of all places for jobs.
    fn default() -> Admission {
        Admission {
            max_chunk_time: None,
            max_keep: None,
            max_jobs_per_author: JOBS_PER_AUTHOR,
            only_authors: Vec::new(),
            never_authors: Vec::new(),
        }
    }
}

impl Admission {
    /// True if the node works for an author.
    pub(crate) fn serves(&self, author: &AuthorId) -> bool {
        (self.only_authors.is_empty() || self.only_authors.contains(author))
            && !self.never_authors.contains(author)
    }

    /// Lets the node refuse an author, or work for the author.
    pub(crate) fn block(&mut self, author: AuthorId, is_blocked: bool) {
        self.never_authors.retain(|other| *other != author);
        if is_blocked {
            self.never_authors.push(author);
        } else if !self.serves(&author) {
            self.only_authors.push(author);
        }
    }

    /// Returns the reason why a node refuses a job. The node already works on `jobs` jobs of the
    /// same author. Returns `None` if the node accepts the job.
    pub(crate) fn refusal(
        &self,
        author: &AuthorId,
        options: &JobOptions,
        jobs: usize,
    ) -> Option<StandbyNotice> {
        // A job without a limit is not refused for that: its chunks get the owner's limit.
        let chunk_time = options.limits.time().unwrap_or_default();
        let (cause, message, hint) = if !self.serves(author) {
            (Cause::Refuses, "it does not work for this author".to_owned(), "ask its owner")
        } else if let Some(most) = self.max_chunk_time.filter(|most| chunk_time > *most) {
            let message = format!(
                "it runs each chunk for at most {} s, and the job allows {} s",
                most.as_secs_f64(),
                chunk_time.as_secs_f64()
            );
            (Cause::Refuses, message, "make the chunks smaller (--block), and lower --timeout")
        } else if jobs >= usize::from(self.max_jobs_per_author) {
            let message = format!("it works on {jobs} jobs of this author already");
            (Cause::Busy, message, "it tries again later")
        } else {
            return None;
        };
        Some(StandbyNotice::of(cause, message, hint))
    }

    /// Returns the time for which the node keeps a job while its author is absent.
    pub(crate) fn keep(&self, options: &JobOptions) -> Duration {
        let wanted = keep_time(options);
        self.max_keep.map_or(wanted, |most| most.min(wanted)).max(TUNING.least_kept)
    }
}

/// Returns the reason why a node with `cores` cores does not run the native program of a job.
/// `is_own` is true for a job of the node's user.
pub(crate) fn native_refusal(
    host: Option<&Host>,
    manifest: &Manifest,
    cores: u16,
    is_own: bool,
) -> Option<StandbyNotice> {
    let Description { program, env, .. } = &manifest.description;
    let native = program.native()?;
    let Some(host) = host.filter(|host| is_own || host.terms.lends) else {
        let hint = "its owner can allow native programs with `essaim join --native`";
        return Some(StandbyNotice::of(Cause::Refuses, "it runs no native programs", hint));
    };
    let author = if is_own {
        essaim_worker::Author::Own
    } else {
        essaim_worker::Author::Other(manifest.author)
    };
    host.refusal(native, author, env, native.gpus, cores)
        .map(|text| StandbyNotice::new(Cause::Refuses, text))
}

/// Returns the reason why a node refuses a job that is to be kept without end. Only a private swarm does that.
pub(crate) fn endless_refusal(options: &JobOptions, is_private: bool) -> Option<StandbyNotice> {
    let message = "it keeps no job of a stranger without end";
    (options.keep_seconds.is_none() && !is_private)
        .then(|| StandbyNotice::of(Cause::Refuses, message, "add --keep 7d"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_private_swarm_keeps_a_job_without_end() {
        let endless = JobOptions { keep_seconds: None, ..JobOptions::default() };
        assert!(endless_refusal(&endless, false).is_some());
        assert!(endless_refusal(&endless, true).is_none());
        assert!(endless_refusal(&JobOptions::default(), false).is_none());
    }

    const FRIEND: AuthorId = AuthorId([1; 32]);
    const STRANGER: AuthorId = AuthorId([2; 32]);

    fn refuses(admission: &Admission, author: AuthorId, jobs: usize) -> Option<Cause> {
        admission.refusal(&author, &JobOptions::default(), jobs).map(|notice| notice.cause)
    }

    #[test]
    fn an_author_has_a_limited_number_of_jobs() {
        let admission = Admission { max_jobs_per_author: 2, ..Admission::default() };
        assert_eq!(refuses(&admission, STRANGER, 1), None);
        assert_eq!(refuses(&admission, STRANGER, 2), Some(Cause::Busy));
    }

    #[test]
    fn the_owner_chooses_the_authors() {
        let only = Admission { only_authors: vec![FRIEND], ..Admission::default() };
        let never = Admission { never_authors: vec![STRANGER], ..Admission::default() };
        for admission in [only, never] {
            assert_eq!(refuses(&admission, FRIEND, 0), None);
            assert_eq!(refuses(&admission, STRANGER, 0), Some(Cause::Refuses));
        }
    }

    #[test]
    fn long_chunks_are_refused_and_absent_authors_forgotten_earlier() {
        let options = JobOptions::default();
        let chunk_time = options.limits.time().unwrap();
        let admission = Admission { max_chunk_time: Some(chunk_time), ..Admission::default() };
        assert_eq!(refuses(&admission, STRANGER, 0), None);
        let less = Some(chunk_time - Duration::from_millis(1));
        let admission = Admission { max_chunk_time: less, ..Admission::default() };
        assert_eq!(refuses(&admission, STRANGER, 0), Some(Cause::Refuses));

        let wanted = Duration::from_secs(options.keep_seconds.unwrap().into());
        assert_eq!(Admission::default().keep(&options), wanted);
        let [hour, second] = [3_600, 1].map(|seconds| {
            let max_keep = Some(Duration::from_secs(seconds));
            Admission { max_keep, ..Admission::default() }.keep(&options)
        });
        assert_eq!((hour, second), (Duration::from_secs(3_600), crate::wire::LEAST_KEPT));
    }
}
