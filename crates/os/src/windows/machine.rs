//! Facts about this machine, mostly from the registry, and its sleep.

use std::os::windows::io::{AsRawHandle, OwnedHandle};
use std::path::Path;
use std::time::Duration;

use windows_registry::LOCAL_MACHINE;
use windows_sys::Win32::Foundation::FILETIME;
use windows_sys::Win32::System::Power::{
    PowerCreateRequest, PowerRequestSystemRequired, PowerSetRequest,
};
use windows_sys::Win32::System::Threading::{
    GetSystemTimes, POWER_REQUEST_CONTEXT_SIMPLE_STRING, REASON_CONTEXT,
};

use super::process::duration;
use super::{owned, wide};
pub use crate::battery::on_battery;
use crate::common::{Barrier, Services};

/// Program that starts services on this system.
pub const SERVICES: Services = Services::TaskScheduler;
/// Places of the firewall's settings: those of the machine, and those that its organisation sets.
const FIREWALL: [&str; 2] = [
    r"SYSTEM\CurrentControlSet\Services\SharedAccess\Parameters\FirewallPolicy",
    r"SOFTWARE\Policies\Microsoft\WindowsFirewall",
];

/// Returns `None`: all processes share the loopback interface.
pub fn loopback_id() -> Option<Vec<u8>> {
    None
}

/// Returns the model of the processor. `None` if the system does not tell.
pub fn processor() -> Option<String> {
    let first = LOCAL_MACHINE.open(r"HARDWARE\DESCRIPTION\System\CentralProcessor\0").ok()?;
    Some(first.get_string("ProcessorNameString").ok()?.trim().to_owned())
}

/// Returns `None`: Windows keeps no average of the load.
pub fn load_per_core() -> Option<f64> {
    None
}

/// Returns the time for which all processors have worked so far, and that for which they have existed.
/// sysinfo would load the performance counters for this, which Wine lacks.
pub fn busy_times() -> Option<(Duration, Duration)> {
    let [mut idle, mut kernel, mut user] = [FILETIME::default(); 3];
    // SAFETY: the call writes only to the variables.
    unsafe { GetSystemTimes(&raw mut idle, &raw mut kernel, &raw mut user) };
    // The kernel's time includes the idle time.
    let all = duration(kernel) + duration(user);
    Some((all.saturating_sub(duration(idle)), all))
}

/// Returns what the firewall does with connections to `program`.
pub fn barrier(program: &Path, _may_multicast: bool) -> Option<Barrier> {
    let keys = |name: &'static str| {
        FIREWALL.iter().filter_map(move |place| LOCAL_MACHINE.open(format!(r"{place}\{name}")).ok())
    };
    let profiles = ["DomainProfile", "StandardProfile", "PrivateProfile", "PublicProfile"];
    if !profiles.into_iter().flat_map(keys).any(|key| key.get_u32("EnableFirewall") == Ok(1)) {
        return Some(Barrier::FirewallOff);
    }
    let mut rules = Vec::new();
    for key in keys("FirewallRules") {
        let values = key.values().into_iter().flatten();
        rules.extend(values.filter_map(|(_, rule)| String::try_from(rule).ok()));
    }
    Some(judge(&rules, &program.to_string_lossy()))
}

/// Sums up the rules for connections to a program. Their grammar is in MS-GPFAS, section 2.2.2.19.
fn judge(rules: &[String], program: &str) -> Barrier {
    let own = ["Active=TRUE", "Dir=In", &format!("App={program}")].map(str::to_lowercase);
    let has = |rule: &str, field: &str| rule.to_lowercase().split('|').any(|part| part == field);
    // A rule without a profile applies to all of them.
    let applies = |rule: &str, network: &str| {
        has(rule, &format!("profile={network}")) || !rule.contains("|Profile=")
    };
    let networks = |action: &str| {
        let fits = |rule: &&String| has(rule, action) && own.iter().all(|field| has(rule, field));
        let is_named =
            |network: &&str| rules.iter().filter(fits).any(|rule| applies(rule, network));
        ["domain", "private", "public"].into_iter().filter(is_named).collect::<Vec<_>>()
    };
    let mut allowed = networks("action=allow");
    let blocked = networks("action=block");
    allowed.retain(|network| !blocked.contains(network));
    Barrier::Firewall { allowed, blocked }
}

/// Request that keeps this machine from falling asleep by itself, until it is dropped. The screen
/// may turn off, and the user can still put the machine to sleep.
#[derive(Debug)]
pub struct Awake {
    _request: Option<OwnedHandle>,
}

impl Awake {
    /// Makes the request, which `powercfg /requests` lists with `reason`. The system may refuse.
    pub fn new(reason: &str) -> Awake {
        let mut reason = wide(reason);
        let mut context =
            REASON_CONTEXT { Flags: POWER_REQUEST_CONTEXT_SIMPLE_STRING, ..<_>::default() };
        context.Reason.SimpleReasonString = reason.as_mut_ptr();
        // SAFETY: the first call copies the text, and returns a new handle.
        let request = unsafe {
            owned(PowerCreateRequest(&raw const context)).inspect(|request| {
                PowerSetRequest(request.as_raw_handle(), PowerRequestSystemRequired);
            })
        };
        Awake { _request: request.ok() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_active_inbound_rules_for_the_program_count_and_blocking_wins() {
        let rule = |fields: &str| format!(r"v2.30|{fields}|App=C:\bin\Essaim.exe|Name=x|");
        let judged = |rules: &[String]| match judge(rules, r"c:\bin\essaim.exe") {
            Barrier::Firewall { allowed, blocked } => (allowed.join(" "), blocked.join(" ")),
            other => panic!("{other:?}"),
        };
        let all = rule("Action=Allow|Active=TRUE|Dir=In");
        let others = [
            rule("Action=Allow|Active=FALSE|Dir=In"),
            rule("Action=Allow|Active=TRUE|Dir=Out"),
            all.replace("Essaim", "other"),
        ];
        assert_eq!(judged(&others), (String::new(), String::new()));
        let public = rule("Action=Block|Active=TRUE|Dir=In|Profile=Public");
        assert_eq!(judged(&[all, public]), ("domain private".into(), "public".into()));
    }
}
