//! List of the commands of a series that have failed.

use std::collections::BTreeMap;
use std::fmt::{self, Display};

use essaim_jobs::bounds::cut;

/// Maximum number of the commands that are named.
const NAMED: usize = 5;
/// Maximum length of the text that names one command, in bytes.
const NAME_BYTES: usize = 200;

/// Commands that have failed. Its text names the first ones.
#[derive(Debug, Default)]
pub struct FailedCommands {
    count: u64,
    /// Descriptions of the first commands, by their numbers.
    first: BTreeMap<u64, String>,
}

impl FailedCommands {
    /// Returns the name of a command that is known by a printable text, such as its values.
    #[must_use]
    pub fn quoted(text: String) -> String {
        format!("`{}`", cut(text, NAME_BYTES))
    }

    /// Adds the command with a number.
    pub fn add(&mut self, number: u64, name: &str, reason: &str) {
        self.count += 1;
        self.first.insert(number, format!("{name} ({reason})"));
        if self.first.len() > NAMED {
            self.first.pop_last();
        }
    }

    /// Returns the number of all commands.
    #[must_use]
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the numbers of the commands that are named.
    #[must_use]
    pub fn numbers(&self) -> Vec<u64> {
        self.first.keys().copied().collect()
    }

    /// True if some commands are not named.
    #[must_use]
    pub fn has_more(&self) -> bool {
        self.count > NAMED as u64
    }
}

impl Display for FailedCommands {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.first.values().map(String::as_str).collect();
        let more = if self.has_more() { ", and more" } else { "" };
        write!(formatter, "{}{more}", names.join(", "))
    }
}
