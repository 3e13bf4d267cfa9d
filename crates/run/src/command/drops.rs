//! Line at the end of a run that says how many of its commands have been dropped, and why.

use essaim_jobs::Diagnostic;
use essaim_service::report::Reporter;
use essaim_service::report::format::count;
use serde_json::json;

/// Maximum number of the reasons that are told apart.
const REASONS: usize = 64;

/// Commands that have run here instead of on another machine.
#[derive(Debug, Default)]
pub struct Drops {
    total: u64,
    /// First reasons, each with its number of commands.
    reasons: Vec<(Diagnostic, u64)>,
}

impl Drops {
    /// Counts a command.
    pub fn add(&mut self, reason: Diagnostic) {
        self.total += 1;
        if let Some((_, commands)) =
            self.reasons.iter_mut().find(|(other, _)| other.message == reason.message)
        {
            *commands += 1;
        } else if self.reasons.len() < REASONS {
            self.reasons.push((reason, 1));
        }
    }

    /// Returns the line with the most frequent reason, unless no command has been dropped.
    #[must_use]
    pub fn line(&self) -> Option<String> {
        let (Diagnostic { message, hint }, commands) =
            self.reasons.iter().rev().max_by_key(|(_, commands)| *commands)?;
        let part = match *commands {
            1 if self.total == 1 => String::new(),
            all if all == self.total => ", each".to_owned(),
            some => format!(", {some} of them"),
        };
        let message = message.lines().next().unwrap_or_default();
        let remedy = if hint.is_empty() { String::new() } else { format!("; {hint}") };
        Some(format!("{} ran here{part} because {message}{remedy}", count(self.total, "command")))
    }

    /// Prints the line.
    pub fn report(&self, reporter: &Reporter) {
        if let Some(line) = self.line() {
            reporter.report(
                format!("essaim: {line}"),
                "ran-here",
                json!({ "commands": self.total, "message": line }),
            );
        }
    }
}
