//! History of the work that a node has done while it lent its cores: chunks and CPU time by day,
//! author and program.

use std::io;
use std::path::Path;

use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::{AuthorId, decode, encode};
use serde::{Deserialize, Serialize};

use super::layout::{HISTORY, unless_missing};

/// Maximum number of days with work that a history lists. Earlier ones count only in its total.
const DAYS: usize = 366;
/// Maximum number of entries of one day. Anybody can invent authors and programs.
const ENTRIES: usize = 16;
/// Maximum length of a program's name in a history, in characters.
const NAME_CHARS: usize = 40;
/// Maximum length of a history's file, in bytes.
const FILE_BYTES: usize = DAYS * (ENTRIES + 1) * (64 + 4 * NAME_CHARS);

/// Amount of work.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Amount {
    pub chunks: u64,
    pub cpu_micros: u64,
}

impl std::ops::AddAssign for Amount {
    fn add_assign(&mut self, other: Amount) {
        self.chunks = self.chunks.saturating_add(other.chunks);
        self.cpu_micros = self.cpu_micros.saturating_add(other.cpu_micros);
    }
}

/// Work of one day.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Day {
    /// Local date, such as `2026-12-31`.
    pub date: String,
    /// All work of the day. It includes that of entries which had to make room.
    pub total: Amount,
    /// Work by author and name of the program.
    pub entries: Vec<(AuthorId, String, Amount)>,
}

/// Work of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// Work since the home was created.
    pub total: Amount,
    /// Days with work, the latest last.
    pub days: Vec<Day>,
}

impl History {
    /// Reads the history in a home folder. It is empty if there is none.
    pub fn read(home: &Path) -> io::Result<History> {
        let decoded = |bytes: Vec<u8>| decode(&bytes, FILE_BYTES).map_err(io::Error::other);
        unless_missing(whole::read(home.join(HISTORY), FILE_BYTES as u64).and_then(decoded))
    }

    /// Replaces the history in a home folder. Blocks.
    pub fn write(&self, home: &Path) -> io::Result<()> {
        private_files::replace(&home.join(HISTORY), &encode(self))
    }

    /// Adds work. If the day has no room for a further entry, the one with the least CPU time goes.
    pub fn add(&mut self, date: &str, author: AuthorId, program: &str, amount: Amount) {
        // The clock may have been set back.
        let at =
            self.days.binary_search_by(|day| day.date.as_str().cmp(date)).unwrap_or_else(|at| {
                self.days.insert(at, Day { date: date.to_owned(), ..Day::default() });
                at
            });
        let day = &mut self.days[at];
        let program: String = program.chars().take(NAME_CHARS).collect();
        match day.entries.iter_mut().find(|(by, name, _)| *by == author && *name == program) {
            Some((.., sum)) => *sum += amount,
            None => {
                day.entries.sort_by_key(|(.., sum)| std::cmp::Reverse(sum.cpu_micros));
                day.entries.truncate(ENTRIES - 1);
                day.entries.push((author, program, amount));
            }
        }
        day.total += amount;
        self.total += amount;
        self.days.drain(..self.days.len().saturating_sub(DAYS));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crowd_fills_no_file_and_changes_no_sum() {
        let dir = tempfile::tempdir().unwrap();
        let mut history = History::default();
        let amount = |cpu_micros| Amount { chunks: 1, cpu_micros };
        for day in 0..400 {
            history.add(&format!("{day:010}"), AuthorId([0; 32]), "large", amount(1_000));
            for author in 1..=20 {
                history.add(
                    &format!("{day:010}"),
                    AuthorId([author; 32]),
                    &"𝄞".repeat(99),
                    amount(1),
                );
            }
        }
        history.write(dir.path()).unwrap();
        assert_eq!(History::read(dir.path()).unwrap(), history);
        assert_eq!(history.total, Amount { chunks: 400 * 21, cpu_micros: 400 * 1_020 });
        let last = &history.days[DAYS - 1];
        assert_eq!((history.days.len(), last.date.as_str()), (DAYS, "0000000399"));
        assert_eq!((last.total.cpu_micros, last.entries.len()), (1_020, ENTRIES));
        assert_eq!(last.entries[0], (AuthorId([0; 32]), "large".to_owned(), amount(1_000)));
    }
}
