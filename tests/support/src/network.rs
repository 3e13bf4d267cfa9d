//! Network namespace for a test that needs an address other than loopback.

use std::process::Command;

use crate::cannot_run;

/// Address that the machine has in the namespace, beside loopback.
pub const OWN_ADDRESS: &str = "10.9.0.1";
/// Variable that is set in the namespace.
const INSIDE: &str = "ESSAIM_TEST_IN_NAMESPACE";

/// Starts the calling test again in a network namespace, and calls `test` there.
pub fn in_own_network(test: impl FnOnce()) {
    let unshare = || {
        let setup =
            format!("ip link set lo up && ip address add {OWN_ADDRESS}/24 dev lo && exec \"$@\"");
        // In a user namespace, root would lose the other accounts.
        let kinds = if essaim_os::confine::is_root() { "-n" } else { "-rn" };
        let mut command = Command::new("unshare");
        command.args([kinds, "sh", "-c", &setup, "sh"]).env(INSIDE, "1");
        command
    };
    if std::env::var_os(INSIDE).is_some() {
        test();
    } else if unshare().arg("true").status().is_ok_and(|status| status.success()) {
        let mut again = unshare();
        again.arg(std::env::current_exe().unwrap());
        let ran = again.args(["--exact", std::thread::current().name().unwrap()]).output().unwrap();
        let said = String::from_utf8_lossy(&ran.stdout);
        assert!(said.contains("ok. 1 passed"), "{said}");
    } else {
        cannot_run("`unshare -rn` gives no network namespace");
    }
}
