//! Windows has no last word, so nobody can tell why a process has ended.

use super::socket::Connection;

/// True if this system has a [`LastWord`].
pub const HAS_LAST_WORD: bool = false;

/// Promise that has no effect.
#[derive(Debug)]
pub struct LastWord;

impl LastWord {
    /// Makes the promise.
    #[must_use]
    pub fn promise(_: &Connection) -> LastWord {
        LastWord
    }

    /// Takes the promise back.
    pub fn withdraw(self) {}
}
