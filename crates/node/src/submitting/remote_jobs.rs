//! Jobs submitted by this node's user from another node. The other node has another home folder,
//! often on another machine. The user can adopt or end such a job from this node.

use coordinator_free::message::{Close, Reason};
use essaim_jobs::{AuthorId, JobId, Keypair, Signed};
use essaim_store::{Draft, JobRow, SavedJob, StoreError};
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, timeout_at};

use super::submission::SubmitError;
use crate::Node;
use crate::authoring::handover;
use crate::event_loop::Command;
use crate::tuning::TUNING;
use crate::wire::VerifiedAnnouncement;

/// Maximum number of queued announcements during the search for a job. Further ones are dropped,
/// because peers repeat them.
const ANNOUNCEMENTS: usize = 64;

impl Node {
    /// Takes over a job submitted by this node's user from another node. Finds the job in the swarm
    /// by a prefix of its identifier, and fetches the outputs that its author has handed over. The
    /// job can be attached then.
    ///
    /// # Errors
    /// Returns [`SubmitError::Unknown`] if no peer announces the job, [`SubmitError::NotTheAuthor`]
    /// if `key`, by default the home's own key, is not the author's, [`SubmitError::Ambiguous`] if
    /// several jobs of the author match, and other errors if the job cannot be fetched or stored.
    pub async fn adopt(
        &self,
        prefix: &str,
        key: Option<[u8; 32]>,
    ) -> Result<SavedJob, SubmitError> {
        let author = self.author(key)?;
        let announcement = self.find_job(prefix, &author, Search::Latest).await?;
        let manifest = announcement.manifest();
        let location = announcement.location();
        let source = self.source().await;
        let program = source.fetch_now(manifest.code).await.map_err(SubmitError::Unreachable)?;
        let manifest = manifest.as_signed().clone();
        let row = JobRow { term: location.term + 1, remote: true, ..JobRow::new(manifest) };
        let draft = Draft::new(&self.home).map_err(StoreError::from)?;
        if let Some(seed) = key {
            draft.set_author_key(&seed).map_err(StoreError::from)?;
        }
        let saved = draft.save(&self.home, row, program, None)?;
        if let Some(list) = location.collected {
            // Chunks whose output cannot be fetched run again.
            if let Err(reason) = handover::collect(&source, list, saved.outputs()?).await {
                tracing::warn!(reason, "some of the job's former outputs cannot be fetched");
            }
        }
        Ok(saved)
    }

    /// Ends a job submitted by this node's user from another node. Finds the job in the swarm by a
    /// prefix of its identifier, and tells all its members. Returns the job's identifier, and the
    /// number of members that have confirmed.
    ///
    /// # Errors
    /// Returns [`SubmitError::Unknown`] if no peer announces the job, [`SubmitError::NotTheAuthor`]
    /// if `key` is not its author's, and [`SubmitError::Ambiguous`] if several jobs of the author
    /// match.
    pub async fn revoke(&self, prefix: &str, key: [u8; 32]) -> Result<(JobId, usize), SubmitError> {
        let author = Keypair::from_seed(&key);
        let job = self.find_job(prefix, &author, Search::Job).await?.location().job;
        Ok((job, self.revoke_known(job, Some(key)).await?))
    }

    /// Tells all members of a job that is not open at this node that it is cancelled. `key` is its
    /// author's, by default the home's own key. Returns the number of members that have confirmed.
    ///
    /// # Errors
    /// Returns an error if the home's key cannot be read, or if the node is shutting down.
    pub async fn revoke_known(
        &self,
        job: JobId,
        key: Option<[u8; 32]>,
    ) -> Result<usize, SubmitError> {
        let author = self.author(key)?;
        let statement = Box::new(Signed::sign(Close { job, reason: Reason::Cancelled }, &author));
        let (count, mut confirmed) = watch::channel(0);
        let command = Command::Revoke(statement, count);
        self.commands.send(command).await.map_err(|_| SubmitError::Gone)?;
        // Further members are being found meanwhile. All have confirmed when none does for a while.
        let mut within = TUNING.first_confirmation_within;
        while let Ok(Ok(())) = tokio::time::timeout(within, confirmed.changed()).await {
            within = TUNING.next_confirmation_within;
        }
        Ok(*confirmed.borrow())
    }

    /// Returns the author's key with the seed `key`, or else the home's own one.
    pub(super) fn author(&self, key: Option<[u8; 32]>) -> Result<Keypair, SubmitError> {
        match key {
            Some(seed) => Ok(Keypair::from_seed(&seed)),
            None => Ok(self.home.keypair("author")?),
        }
    }

    /// Returns the latest announcement of the author's job whose identifier starts with `prefix`.
    async fn find_job(
        &self,
        prefix: &str,
        author: &Keypair,
        search: Search,
    ) -> Result<VerifiedAnnouncement, SubmitError> {
        let (found, announcements) = mpsc::channel(ANNOUNCEMENTS);
        let command = Command::Find(prefix.to_owned(), found);
        self.commands.send(command).await.map_err(|_| SubmitError::Gone)?;
        latest(prefix, AuthorId(author.public()), search, announcements).await
    }
}

/// Aim of a search for a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Search {
    /// The job itself. Any announcement of the author suffices if the whole identifier is known.
    Job,
    /// The latest announcement of the job, which names its author's place.
    Latest,
}

/// Chooses the author's latest announcement among those of all jobs whose identifiers start with
/// `prefix`. The first one is not reliable: anybody can repeat an old announcement, or submit a job
/// whose identifier starts with the same digits.
async fn latest(
    prefix: &str,
    author: AuthorId,
    search: Search,
    mut announcements: mpsc::Receiver<VerifiedAnnouncement>,
) -> Result<VerifiedAnnouncement, SubmitError> {
    let mut latest: Option<VerifiedAnnouncement> = None;
    let mut failure = SubmitError::Unknown(prefix.to_owned());
    let mut until = Instant::now() + TUNING.announced_within;
    while let Ok(Some(announcement)) = timeout_at(until, announcements.recv()).await {
        let location = announcement.location();
        if announcement.manifest().author != author {
            failure = SubmitError::NotTheAuthor;
            if location.job.to_string() == prefix {
                // No other job has this identifier.
                break;
            }
            continue;
        }
        match &latest {
            Some(other) if other.location().job != location.job => {
                return Err(SubmitError::Ambiguous(prefix.to_owned()));
            }
            Some(other) if !location.is_after(other.location()) => continue,
            Some(_) => {}
            None => until = Instant::now() + TUNING.announced_again_within,
        }
        let is_certain = announcement.location().job.to_string() == prefix;
        latest = Some(announcement);
        if is_certain && search == Search::Job {
            break;
        }
    }
    latest.ok_or(failure)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;
    use crate::wire::Announcement;
    use crate::wire::tests::{END, SWARM, announced};

    /// Searches for a job of the author with the seed 1, while `announcements` arrive. Returns the
    /// number of the chosen one.
    async fn found(prefix: &str, announcements: Vec<Announcement>) -> Result<u64, SubmitError> {
        let (sender, arriving) = mpsc::channel(ANNOUNCEMENTS);
        for announcement in announcements {
            sender.try_send(announcement.verify(&SWARM, END).unwrap()).unwrap();
        }
        // The search ends when no further announcement can arrive.
        drop(sender);
        let author = AuthorId(Keypair::from_seed(&[1; 32]).public());
        latest(prefix, author, Search::Latest, arriving).await.map(|found| found.location().seq)
    }

    /// Creates announcement number `seq` of the only job of the author with the given seed.
    fn by(seed: u8, seq: u64) -> Announcement {
        announced(&Keypair::from_seed(&[seed; 32]), seq)
    }

    #[tokio::test]
    async fn the_latest_announcement_of_the_author_is_chosen() {
        assert_eq!(found("", vec![by(1, 1), by(1, 3), by(1, 2)]).await.unwrap(), 3);
        assert_eq!(found("", vec![by(2, 9), by(1, 1), by(2, 9)]).await.unwrap(), 1);
        assert!(matches!(found("", vec![]).await, Err(SubmitError::Unknown(_))));
        assert!(matches!(found("", vec![by(2, 1)]).await, Err(SubmitError::NotTheAuthor)));
    }

    #[tokio::test]
    async fn several_jobs_of_the_author_need_a_longer_prefix() {
        let key = Keypair::from_seed(&[1; 32]);
        let mut another = by(1, 2);
        another.manifest.body.nonce = 1;
        another.location.body.job = another.manifest.body.id();
        another.manifest = Signed::sign(another.manifest.body, &key);
        another.location = Signed::sign(another.location.body, &key);
        let both = vec![by(1, 1), another];
        assert!(matches!(found("", both).await, Err(SubmitError::Ambiguous(_))));
    }
}
