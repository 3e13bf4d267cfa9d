//! The protocol number, and the refusal of a process that has another one.
//!
//! Two processes of essaim work together only if their numbers are equal. This holds for peers, for
//! volunteers, and for a command and the node behind a socket.

use std::fmt::{self, Display};

use crate::Diagnostic;

/// Number of the protocol. It rises with every change to the encoding or the meaning of a message.
pub const PROTOCOL: u16 = 11;
/// Name of this release of essaim.
pub const RELEASE: &str = env!("CARGO_PKG_VERSION");
/// Maximum length of the name of a release, in bytes.
pub const RELEASE_BYTES: usize = 32;

/// Version of a process of essaim, as the process states it. It is safe to print.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Version {
    release: Option<String>,
    protocol: Option<u16>,
}

impl Version {
    /// Returns the version of this process.
    #[must_use]
    pub fn ours() -> Version {
        Version::new(RELEASE, Some(PROTOCOL))
    }

    /// Creates the version that another process has stated. A `release` that does not look like
    /// `1.2.3-rc.1` counts as unknown, so that a stranger cannot put words on the user's terminal.
    #[must_use]
    pub fn new(release: &str, protocol: Option<u16>) -> Version {
        let is_allowed = |char: char| char.is_ascii_alphanumeric() || ".+-".contains(char);
        let is_valid = release.len() <= RELEASE_BYTES
            && release.starts_with(|char: char| char.is_ascii_digit())
            && release.chars().all(is_allowed);
        Version { release: is_valid.then(|| release.to_owned()), protocol }
    }

    /// Returns the protocol number, if the process has stated one.
    #[must_use]
    pub fn protocol(&self) -> Option<u16> {
        self.protocol
    }

    /// True if this process can work with one of this version.
    #[must_use]
    pub fn matches(&self) -> bool {
        self.protocol == Some(PROTOCOL)
    }

    /// Returns the line that refuses `who`, a process of this version. Its hint says which of the
    /// two machines needs the upgrade.
    #[must_use]
    pub fn refusal(&self, who: impl Display) -> Diagnostic {
        let ours = Version::ours();
        let message = format!("{who} runs {self}, which cannot work with {ours} here");
        let place = if self.protocol < ours.protocol { "there" } else { "here" };
        Diagnostic::new(message, format!("upgrade essaim {place}, and start it again"))
    }
}

impl Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.release {
            Some(release) => write!(f, "essaim {release}")?,
            None => f.write_str("another version of essaim")?,
        }
        match self.protocol {
            Some(protocol) => write!(f, " (protocol {protocol})"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_protocol_number_decides() {
        assert!(Version::new("99.0.0", Some(PROTOCOL)).matches());
        for other in [None, Some(PROTOCOL - 1), Some(PROTOCOL + 1)] {
            assert!(!Version::new(RELEASE, other).matches());
        }
    }

    #[test]
    fn a_refusal_names_both_versions_and_the_machine_to_upgrade() {
        let line = |protocol| Version::new("1.2.3", protocol).refusal("ada").inline();
        let expected = format!(
            "ada runs essaim 1.2.3 (protocol 1), which cannot work with essaim {RELEASE} \
             (protocol {PROTOCOL}) here; hint: upgrade essaim there, and start it again"
        );
        assert_eq!(line(Some(1)), expected);
        assert!(line(None).contains("upgrade essaim there"));
        assert!(line(Some(PROTOCOL + 1)).contains("upgrade essaim here"));
    }

    #[test]
    fn a_stranger_cannot_choose_the_words() {
        for release in
            ["", "1\x1b[2J", "1\nessaim: done", "1 run this", "evil.org", &"1".repeat(33)]
        {
            assert_eq!(Version::new(release, None).to_string(), "another version of essaim");
        }
    }
}
