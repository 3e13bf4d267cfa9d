//! Check of the system's own barrier to other machines: the firewall of Windows, and the permission
//! "Local Network" of macOS.

use essaim_os::machine::{Barrier, barrier};

use super::Check;

/// Checks that the system lets this command talk to other machines. Sends one packet of multicast
/// DNS if `may_multicast` is true. Returns `None` on Linux, whose firewalls essaim does not read.
pub fn check(may_multicast: bool) -> Option<Check> {
    let program = std::env::current_exe().ok()?;
    Some(judge(barrier(&program, may_multicast)?, &program.to_string_lossy()))
}

fn judge(barrier: Barrier, program: &str) -> Check {
    let permission = "in System Settings, Privacy & Security, Local Network, allow your terminal \
                      (for the service: essaim)";
    match barrier {
        Barrier::FirewallOff => Check::ok("firewall", "the firewall of Windows is off"),
        Barrier::Firewall { allowed, blocked } => {
            let rule = format!(
                "netsh advfirewall firewall add rule name=essaim dir=in action=allow profile=private,domain program=\"{program}\""
            );
            let mut hint =
                format!("as an administrator, run `{rule}`, and mark your network as private");
            if allowed.iter().any(|network| *network != "public") {
                let message = format!(
                    "it admits connections to essaim in {} networks",
                    allowed.join(" and ")
                );
                return Check::ok("firewall", message);
            } else if blocked.iter().any(|network| *network != "public") {
                let rules = format!(
                    "netsh advfirewall firewall delete rule name=all program=\"{program}\""
                );
                hint =
                    format!("first remove the rules that block it, with `{rules}`; then, {hint}");
            }
            let message = "no rule admits connections to essaim in private networks: other machines \
                           may not find this one, but it can dial them";
            Check::warning("firewall", message, hint)
        }
        Barrier::LocalNetwork { is_refused: Some(false) } => Check::ok(
            "firewall",
            "macOS lets this terminal use the local network; the service needs a permission of its own",
        ),
        Barrier::LocalNetwork { is_refused: Some(true) } => {
            Check::warning("firewall", "macOS keeps essaim out of the local network", permission)
        }
        Barrier::LocalNetwork { is_refused: None } => {
            Check::ok("firewall", "the permission \"Local Network\" of macOS was not checked")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::State;
    use super::*;

    #[test]
    fn a_closed_barrier_is_a_warning_with_the_way_to_open_it() {
        let firewall = |allowed: &[&'static str], blocked: &[&'static str]| {
            judge(Barrier::Firewall { allowed: allowed.into(), blocked: blocked.into() }, "e.exe")
        };
        assert_eq!(firewall(&["private"], &["public"]).state, State::Ok);
        let unnamed = firewall(&["public"], &[]);
        let blocked = firewall(&[], &["private"]);
        assert!(unnamed.state == State::Warning && unnamed.hint.contains("program=\"e.exe\""));
        assert!(blocked.hint.contains("delete rule") && !unnamed.hint.contains("delete rule"));
        let refused = judge(Barrier::LocalNetwork { is_refused: Some(true) }, "essaim");
        assert!(refused.state == State::Warning && refused.hint.contains("Local Network"));
    }
}
