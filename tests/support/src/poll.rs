//! Functions that wait for a condition, with a deadline.

use std::time::{Duration, Instant};

/// Maximum time that a test waits for an event before it fails. A test that works neither waits for
/// the deadline nor depends on it.
pub const PATIENCE: Duration = Duration::from_secs(480);
/// Maximum pause after a costly check.
const LONGEST_PAUSE: Duration = Duration::from_millis(250);

/// Checks `condition` every 20 ms, or less often if it is costly, until it is true.
///
/// # Panics
/// Panics if the condition is still false after [`PATIENCE`]; `what` names it.
#[track_caller]
pub fn until(what: &str, condition: impl FnMut() -> bool) {
    until_every(Duration::from_millis(20), PATIENCE, what, condition);
}

/// Checks `condition` until it is true, with pauses of `interval`. After a costly check, such as one
/// that starts a command, the pause is longer, so that waiting leaves the processor to other tests.
///
/// # Panics
/// Panics if the condition is still false after `patience`; `what` names it.
#[track_caller]
pub fn until_every(
    interval: Duration,
    patience: Duration,
    what: &str,
    mut condition: impl FnMut() -> bool,
) {
    let deadline = Instant::now() + patience;
    let mut began = Instant::now();
    while !condition() {
        assert!(Instant::now() < deadline, "not within {patience:?}: {what}");
        std::thread::sleep((2 * began.elapsed()).min(LONGEST_PAUSE).max(interval));
        began = Instant::now();
    }
}
