//! Outcomes of an author's latest jobs, kept after the jobs are deleted.

use essaim_jobs::JobId;
use redb::TableDefinition;

use super::database::{all_rows, keep_latest};
use super::{Store, StoreError};

/// Database table of job outcomes. Maps a job to a number that is higher for later outcomes, and to
/// the encoded details of the outcome. A clock would not do, because it can be set back.
pub(super) const OUTCOMES: TableDefinition<[u8; 32], (u64, &[u8])> = TableDefinition::new("ends");
/// Maximum number of stored job outcomes. The earliest are removed first.
const KEPT: usize = 64;
/// Maximum length of the encoded details of a job's outcome, in bytes. All stored outcomes fit into
/// one response of the control socket.
pub const OUTCOME_BYTES: usize = 15 << 10;

/// The stored outcome of a job.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoredOutcome {
    /// Identifier of the job.
    pub job: JobId,
    /// Encoded details of the job's outcome, at most `OUTCOME_BYTES` long.
    pub payload: Vec<u8>,
}

impl Store {
    /// Stores the outcome of a job. An outcome with a payload longer than `OUTCOME_BYTES` is
    /// ignored.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written.
    pub fn put_outcome(&self, end: &StoredOutcome) -> Result<(), StoreError> {
        if end.payload.len() > OUTCOME_BYTES {
            return Ok(());
        }
        self.change(|change| {
            let mut ends = change.open_table(OUTCOMES)?;
            let latest = all_rows(&ends, |_, (number, _)| Ok(number))?.into_iter().max();
            ends.insert(end.job.0, (latest.unwrap_or(0) + 1, end.payload.as_slice()))?;
            keep_latest(&mut ends, KEPT, |_, (number, _)| Ok(number))
        })
    }

    /// Removes the stored outcome of a job. This is necessary if the job is continued after its
    /// end.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written.
    pub fn remove_outcome(&self, job: JobId) -> Result<(), StoreError> {
        self.change(|change| {
            change.open_table(OUTCOMES)?.remove(job.0)?;
            Ok(())
        })
    }

    /// Returns the outcomes of the latest jobs, the latest first.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn outcomes(&self) -> Result<Vec<StoredOutcome>, StoreError> {
        let mut found = self.rows(OUTCOMES, |job, (number, payload)| {
            Ok((number, StoredOutcome { job: JobId(job), payload: payload.to_owned() }))
        })?;
        found.sort_by_key(|(number, _)| std::cmp::Reverse(*number));
        Ok(found.into_iter().map(|(_, end)| end).collect())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    fn end(n: u8) -> StoredOutcome {
        StoredOutcome { job: JobId([n; 32]), payload: vec![n; 100] }
    }

    #[test]
    fn only_the_latest_outcomes_are_kept() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("store.redb");
        let store = Store::open(&path).unwrap();
        assert_eq!(store.outcomes().unwrap(), []);
        for n in 0..100 {
            store.put_outcome(&end(n)).unwrap();
        }
        let kept: Vec<u8> = store.outcomes().unwrap().iter().map(|end| end.job.0[0]).collect();
        assert_eq!(kept, (36..100).rev().collect::<Vec<u8>>(), "the latest first");
        store.put_outcome(&end(50)).unwrap();
        store.remove_outcome(JobId([36; 32])).unwrap();
        store
            .put_outcome(&StoredOutcome { payload: vec![0; OUTCOME_BYTES + 1], ..end(8) })
            .unwrap();
        drop(store);
        let ends = Store::open(&path).unwrap().outcomes().unwrap();
        assert_eq!((ends.len(), &ends[0]), (63, &end(50)));
    }
}
