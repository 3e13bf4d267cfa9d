//! Sandbox processes that a test starts without a node.

use std::path::Path;

use essaim_test_support::essaim;
use essaim_worker::process::{Launch, ProcessConfig};

/// Returns a configuration for `cpus` sandbox processes. They run the command `essaim`, and keep
/// compiled programs in `cache`.
#[must_use]
pub fn sandbox_processes(cpus: usize, cache: &Path) -> ProcessConfig {
    let launch = Launch { program: essaim(), words: vec!["sandbox-process".into()] };
    // With the lowest priority, tests beside other busy processes would hardly get any time.
    ProcessConfig { cpus, nice: 0, ..ProcessConfig::new(launch, cache.to_owned()) }
}
