//! Signed statements that jobs have ended. A node remembers them, so that a recorded announcement
//! does not open such a job again after the node has restarted.

use essaim_jobs::JobId;
use redb::TableDefinition;

use super::database::keep_latest;
use super::{Store, StoreError};

/// Database table of closed jobs. Maps a job to the time until which the job is remembered, in
/// milliseconds since 1970, and to the author's encoded statement.
const CLOSED: TableDefinition<[u8; 32], (u64, &[u8])> = TableDefinition::new("closed");
/// Maximum number of remembered closed jobs. Those that end first are forgotten first.
pub const CLOSED_KEPT: usize = 4_096;

/// A job that its author has closed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClosedJob {
    /// Identifier of the job.
    pub job: JobId,
    /// Time until which the job is remembered, in milliseconds since 1970.
    pub until_ms: u64,
    /// Encoded statement of the author that the job has ended.
    pub statement: Vec<u8>,
}

impl Store {
    /// Remembers jobs that their authors have closed.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written.
    pub fn put_closed_jobs(&self, jobs: &[ClosedJob]) -> Result<(), StoreError> {
        self.change(|change| {
            let mut closed = change.open_table(CLOSED)?;
            for job in jobs {
                closed.insert(job.job.0, (job.until_ms, job.statement.as_slice()))?;
            }
            keep_latest(&mut closed, CLOSED_KEPT, |_, (until_ms, _)| Ok(until_ms))
        })
    }

    /// Forgets that a job was closed, because its author continues the job.
    ///
    /// # Errors
    /// Returns an error if the database cannot be written.
    pub fn remove_closed_job(&self, job: JobId) -> Result<(), StoreError> {
        self.change(|change| {
            change.open_table(CLOSED)?.remove(job.0)?;
            Ok(())
        })
    }

    /// Returns the closed jobs that are still remembered at the time `now_ms`, in milliseconds
    /// since 1970.
    ///
    /// # Errors
    /// Returns an error if the database cannot be read.
    pub fn closed_jobs(&self, now_ms: u64) -> Result<Vec<ClosedJob>, StoreError> {
        let all = self.rows(CLOSED, |job, (until_ms, statement)| {
            Ok(ClosedJob { job: JobId(job), until_ms, statement: statement.to_owned() })
        })?;
        Ok(all.into_iter().filter(|closed| now_ms <= closed.until_ms).collect())
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    fn closed(number: u64, until_ms: u64) -> ClosedJob {
        let mut job = JobId([0; 32]);
        job.0[..8].copy_from_slice(&number.to_be_bytes());
        ClosedJob { job, until_ms, statement: vec![7; 100] }
    }

    #[test]
    fn closed_jobs_are_remembered_until_their_end() {
        let home = tempfile::tempdir().unwrap();
        let path = home.path().join("store.redb");
        let store = Store::open(&path).unwrap();
        assert_eq!(store.closed_jobs(0).unwrap(), []);
        store.put_closed_jobs(&[closed(1, 100), closed(2, 200), closed(3, 300)]).unwrap();
        store.remove_closed_job(closed(3, 0).job).unwrap();
        drop(store);
        let store = Store::open(&path).unwrap();
        assert_eq!(store.closed_jobs(100).unwrap(), [closed(1, 100), closed(2, 200)]);
        assert_eq!(store.closed_jobs(101).unwrap(), [closed(2, 200)]);
    }

    #[test]
    fn the_number_of_closed_jobs_is_bounded() {
        let home = tempfile::tempdir().unwrap();
        let store = Store::open(&home.path().join("store.redb")).unwrap();
        let many: Vec<ClosedJob> =
            (0..CLOSED_KEPT as u64 + 10).map(|number| closed(number, number)).collect();
        store.put_closed_jobs(&many).unwrap();
        assert_eq!(store.closed_jobs(0).unwrap(), many[10..]);
    }
}
