//! Seeds for the tests that generate their cases.

use std::ops::Range;

/// Returns one seed per case. `ESSAIM_CASES` replaces the usual `count`, and `ESSAIM_SEED` the first seed, 0.
#[must_use]
pub fn seeds(count: u64) -> Range<u64> {
    let first = number_in("ESSAIM_SEED").unwrap_or(0);
    first..first + number_in("ESSAIM_CASES").unwrap_or(count)
}

fn number_in(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable} must be a number, and is `{text}`")))
}
