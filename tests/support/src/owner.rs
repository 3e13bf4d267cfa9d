//! Helpers that act as the owner of a running node.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::Value;

use crate::{World, run};

/// Runs a verb such as `status` on the node in `home`, and returns its answer.
pub fn tell(world: &World, verb: &str, home: &std::path::Path) -> Value {
    let mut command = world.bare(verb);
    let ran = run(command.arg("--home").arg(home).arg("--json"), b"").well();
    serde_json::from_slice(&ran.stdout).unwrap()
}

/// Returns a day of the week that is neither today nor next to today, in any time zone.
pub fn another_day() -> &'static str {
    let days = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() / 86_400;
    // Day 0 was a Thursday.
    ["sun", "mon", "tue", "wed", "thu", "fri", "sat"][days as usize % 7]
}
