//! Checks the sandbox by running a tiny test program in a sandbox process.

use std::path::Path;

use essaim_jobs::Diagnostic;
use essaim_node::sandbox::{self, Protection, launch};
use essaim_worker::Sandbox;
use essaim_worker::process::ProcessConfig;

use super::Check;

/// Checks that the sandbox can run other people's programs. The compiled program is on the disk of
/// the home folder `home`.
pub fn check(home: &Path) -> Check {
    let config = ProcessConfig::new(launch(), home.join("compiled"));
    match sandbox::check(&Sandbox::Processes(config)) {
        Ok(protection) => judge(&protection),
        Err(error) => Check::bad("sandbox", error.to_string(), error.hint()),
    }
}

/// Describes the protection added by the operating system to the WebAssembly sandbox.
fn judge(protection: &Protection) -> Check {
    let gaps = sandbox::gaps(protection);
    if gaps.is_empty() {
        let version = protection.landlock.unwrap_or_default();
        let message =
            format!("a program ran, confined by Landlock (version {version}) and seccomp");
        return Check::ok("sandbox", message);
    }
    let join = |text: fn(&Diagnostic) -> &str| gaps.iter().map(text).collect::<Vec<_>>().join("; ");
    let message = format!("a program ran, but {}", join(|gap| &gap.message));
    Check::warning("sandbox", message, join(|gap| &gap.hint))
}

#[cfg(all(test, linux))]
mod tests {
    use super::super::State;
    use super::*;

    #[test]
    fn the_protection_of_the_system_is_named() {
        let judge = |landlock, is_root| judge(&Protection { landlock, seccomp: true, is_root });
        assert!(judge(Some(6), false).message.contains("Landlock (version 6)"));
        let both = judge(None, true);
        assert_eq!(both.state, State::Warning);
        assert!(both.message.contains("not by Landlock") && both.message.contains("as root"));
    }
}
