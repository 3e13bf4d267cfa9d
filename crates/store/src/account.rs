//! Account of the CPU time that other people's machines have given to this node's user. In return,
//! the user's machines prefer these people.
//!
//! Each home folder has an account, which only the node in this home writes. Nodes that lend cores
//! read the accounts of all default homes, because these belong to the same user.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::{AuthorId, decode, encode};

use super::Home;
use super::layout::{ACCOUNT, unless_missing};

/// Maximum number of people in an account. Those who have given least are forgotten first.
const PEOPLE: usize = 4_096;
/// Maximum length of an account's file, in bytes. An entry has a key of 32 bytes, and a number.
const FILE_BYTES: usize = PEOPLE * 48;
/// CPU time at which an account is full, in milliseconds: 10,000 hours. All entries are halved
/// then. So work counts less, the more others have worked since. No clock is needed for that.
const FULL_MS: u64 = 10_000 * 3_600 * 1_000;

/// Given CPU time in milliseconds, for each author to whom the machines belong.
pub type Given = BTreeMap<AuthorId, u64>;

/// Account of the work that a user's jobs have received.
#[derive(Clone, Debug)]
pub struct Account {
    /// File of this node's home.
    file: PathBuf,
    /// True if the user's default homes share their accounts with this home.
    is_shared: bool,
}

impl Home {
    /// Returns the account of the work that other people's machines have done for this user.
    #[must_use]
    pub fn account(&self) -> Account {
        Account { file: self.dir().join(ACCOUNT), is_shared: self.is_default() }
    }
}

impl Account {
    /// Adds CPU time that people's machines have given. Blocks.
    ///
    /// # Errors
    /// Returns an error if the file cannot be read or written.
    pub fn add(&self, given: &[(AuthorId, Duration)]) -> io::Result<()> {
        let mut all = read(&self.file)?;
        for (author, time) in given {
            let sum = all.entry(*author).or_default();
            *sum = (*sum + time.as_millis().min(FULL_MS.into()) as u64).min(FULL_MS);
        }
        private_files::replace(&self.file, &encode(&bounded(all)))
    }

    /// Returns the CPU time that people's machines have given to this user. Blocks. An account that
    /// cannot be read is left out.
    #[must_use]
    pub fn total(&self) -> Given {
        let others = if self.is_shared { Home::defaults().unwrap_or_default() } else { Vec::new() };
        let others = others.into_iter().map(|home| home.join(ACCOUNT));
        let files = others.filter(|file| *file != self.file).chain([self.file.clone()]);
        let mut total = Given::new();
        for file in files {
            let given = read(&file).unwrap_or_else(|error| {
                tracing::warn!(%error, file = %file.display(), "an account cannot be read");
                Given::new()
            });
            for (author, millis) in given {
                *total.entry(author).or_default() += millis;
            }
        }
        total
    }
}

/// Reads the account in a file. It is empty if there is no such file.
fn read(file: &Path) -> io::Result<Given> {
    let decoded = |bytes: Vec<u8>| decode(&bytes, FILE_BYTES).map_err(io::Error::other);
    unless_missing(whole::read(file, FILE_BYTES as u64).and_then(decoded))
}

/// Reduces an account to its maximum sum and length.
fn bounded(mut all: Given) -> Given {
    while all.values().sum::<u64>() > FULL_MS {
        all.values_mut().for_each(|millis| *millis /= 2);
    }
    let mut all: Vec<(AuthorId, u64)> = all.into_iter().filter(|(_, millis)| *millis > 0).collect();
    all.sort_by_key(|(_, millis)| Reverse(*millis));
    all.truncate(PEOPLE);
    all.into_iter().collect()
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    fn author(number: u32) -> AuthorId {
        let mut author = AuthorId([0; 32]);
        author.0[..4].copy_from_slice(&number.to_be_bytes());
        author
    }

    fn account(dir: &tempfile::TempDir) -> Account {
        Account { file: dir.path().join(ACCOUNT), is_shared: false }
    }

    #[test]
    fn work_is_added_up_and_survives_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        assert!(account(&dir).total().is_empty());
        let second = Duration::from_secs(1);
        account(&dir).add(&[(author(1), second), (author(2), 3 * second)]).unwrap();
        account(&dir).add(&[(author(1), second)]).unwrap();
        assert_eq!(account(&dir).total(), [(author(1), 2_000), (author(2), 3_000)].into());
    }

    #[test]
    fn earlier_work_loses_its_value_once_others_have_worked_much() {
        let dir = tempfile::tempdir().unwrap();
        let full = Duration::from_millis(FULL_MS);
        account(&dir).add(&[(author(1), full / 2)]).unwrap();
        for _ in 0..3 {
            account(&dir).add(&[(author(2), full / 2)]).unwrap();
        }
        let total = account(&dir).total();
        assert_eq!(total, [(author(1), FULL_MS / 8), (author(2), FULL_MS / 2)].into());
        // A false report does not count for more than a full account.
        account(&dir).add(&[(author(3), Duration::MAX)]).unwrap();
        assert!(account(&dir).total().contains_key(&author(2)));
    }

    #[test]
    fn a_crowd_does_not_push_out_those_who_have_given_more() {
        let dir = tempfile::tempdir().unwrap();
        let millis = Duration::from_millis;
        account(&dir).add(&[(author(0), millis(100))]).unwrap();
        for part in 0..2 {
            let crowd = 1 + part * PEOPLE as u32..1 + (part + 1) * PEOPLE as u32;
            let crowd: Vec<_> = crowd.map(|number| (author(number), millis(9))).collect();
            account(&dir).add(&crowd).unwrap();
        }
        let total = account(&dir).total();
        assert_eq!((total.len(), total[&author(0)]), (PEOPLE, 100));
    }
}
