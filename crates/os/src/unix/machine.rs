//! Facts about this machine, mostly from the files in which Linux describes it.

use std::fs;
use std::io::ErrorKind;
use std::net::UdpSocket;
use std::path::Path;
use std::time::Duration;

pub use super::awake::Awake;
#[cfg(not(target_os = "linux"))]
pub use crate::battery::on_battery;
use crate::common::{Barrier, Services};

/// Program that starts services on this system.
pub const SERVICES: Services = if cfg!(linux) { Services::Systemd } else { Services::Launchd };
/// Query of multicast DNS without questions, which nobody answers.
const NO_QUESTIONS: [u8; 12] = [0; 12];

/// Returns the state of the permission "Local Network" of macOS. Only an attempt shows it (Apple's
/// technical note 3179), so one packet is sent if `may_multicast` is true. Linux has no such thing.
pub fn barrier(_program: &Path, may_multicast: bool) -> Option<Barrier> {
    let is_refused = || {
        let socket = UdpSocket::bind("0.0.0.0:0").ok()?;
        match socket.send_to(&NO_QUESTIONS, "224.0.0.251:5353") {
            Ok(_) => Some(false),
            Err(error) => (error.kind() == ErrorKind::HostUnreachable).then_some(true),
        }
    };
    cfg!(not(linux))
        .then(|| Barrier::LocalNetwork { is_refused: may_multicast.then(is_refused).flatten() })
}

/// Returns bytes that two processes have in common exactly if they share a loopback interface.
/// Containers may have one of their own. `None` if the system does not tell.
pub fn loopback_id() -> Option<Vec<u8>> {
    if cfg!(not(linux)) {
        return None;
    }
    let boot = fs::read("/proc/sys/kernel/random/boot_id").ok()?;
    let network = fs::read_link("/proc/self/ns/net").ok()?;
    Some([boot, network.into_os_string().into_encoded_bytes()].concat())
}

/// Returns `None`: sysinfo tells the load of each processor.
pub fn busy_times() -> Option<(Duration, Duration)> {
    None
}

/// Returns the model of the processor. `None` if the system does not tell.
pub fn processor() -> Option<String> {
    let all = fs::read_to_string("/proc/cpuinfo").ok()?;
    let (_, model) =
        all.lines().find_map(|line| line.strip_prefix("model name")?.split_once(": "))?;
    Some(model.trim().to_owned())
}

/// Returns the average number of threads that wanted to run in the last minute, per core of the
/// whole machine. `None` if the system does not tell.
pub fn load_per_core() -> Option<f64> {
    let load: f64 = fs::read_to_string("/proc/loadavg").ok()?.split(' ').next()?.parse().ok()?;
    let all = fs::read_to_string("/proc/cpuinfo").ok()?;
    Some(load / all.lines().filter(|line| line.starts_with("processor")).count().max(1) as f64)
}

/// True if this machine runs on battery now. Some machines take long to answer.
#[cfg(target_os = "linux")]
#[must_use]
pub fn on_battery() -> bool {
    runs_down(Path::new("/sys/class/power_supply"))
}

/// Returns true if no mains supply is online and a battery is discharging. Supplies that cannot be
/// read do not count. A machine without any supply runs on mains, because the kernel of a server
/// may list none.
///
/// The format of the folder: Linux, `Documentation/ABI/testing/sysfs-class-power`.
#[cfg(target_os = "linux")]
fn runs_down(supplies: &Path) -> bool {
    let folders = fs::read_dir(supplies).into_iter().flatten().flatten().map(|entry| entry.path());
    let word = |folder: &Path, name: &str| {
        let text = fs::read_to_string(folder.join(name)).unwrap_or_default();
        text.trim().to_owned()
    };
    // The batteries of mice and headsets do not count.
    let own = folders.filter(|folder| word(folder, "scope") != "Device");
    let is_battery =
        |folder: &std::path::PathBuf| matches!(word(folder, "type").as_str(), "Battery" | "UPS");
    let (batteries, mains): (Vec<_>, Vec<_>) = own.partition(is_battery);
    // 2 means online with a programmable voltage.
    let is_online =
        |folder: &std::path::PathBuf| matches!(word(folder, "online").as_str(), "1" | "2");
    // Batteries are read last, because some take long to answer.
    !mains.iter().any(is_online)
        && batteries.iter().any(|folder| word(folder, "status") == "Discharging")
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    /// Creates a test folder that describes power supplies. Each power supply has a name and files.
    fn machine(supplies: &[(&str, &[(&str, &str)])]) -> tempfile::TempDir {
        let dir = tempfile::tempdir().unwrap();
        for (name, files) in supplies {
            fs::create_dir(dir.path().join(name)).unwrap();
            for (file, text) in *files {
                fs::write(dir.path().join(name).join(file), format!("{text}\n")).unwrap();
            }
        }
        dir
    }

    const ON: &[(&str, &str)] = &[("type", "Mains"), ("online", "1")];
    const OFF: &[(&str, &str)] = &[("type", "Mains"), ("online", "0")];
    const USB_ON: &[(&str, &str)] = &[("type", "USB"), ("online", "1")];
    const FULL: &[(&str, &str)] = &[("type", "Battery"), ("status", "Full"), ("scope", "System")];
    const CHARGES: &[(&str, &str)] = &[("type", "Battery"), ("status", "Charging")];
    const RUNS_DOWN: &[(&str, &str)] = &[("type", "Battery"), ("status", "Discharging")];
    const MOUSE: &[(&str, &str)] =
        &[("type", "Battery"), ("status", "Discharging"), ("scope", "Device")];

    #[test]
    fn a_discharging_battery_counts_only_without_mains() {
        for (supplies, on_battery) in [
            (&[][..], false),
            (&[("AC", ON)], false),
            (&[("AC", OFF)], false),
            (&[("BAT0", RUNS_DOWN)], true),
            (&[("AC", OFF), ("BAT0", RUNS_DOWN)], true),
            (&[("AC", OFF), ("BAT0", FULL), ("BAT1", RUNS_DOWN)], true),
            (&[("AC", OFF), ("BAT0", FULL)], false),
            (&[("AC", ON), ("BAT0", CHARGES)], false),
            // A charger that is too weak still counts as mains.
            (&[("AC", ON), ("BAT0", RUNS_DOWN)], false),
            (&[("AC", OFF), ("ucsi", USB_ON), ("BAT0", CHARGES)], false),
            (&[("AC", OFF), ("ucsi", USB_ON), ("BAT0", RUNS_DOWN)], false),
            (&[("hid", MOUSE)], false),
            (&[("AC", OFF), ("BAT0", FULL), ("hid", MOUSE)], false),
            (&[("AC", OFF), ("BAT0", &[])], false),
        ] {
            let dir = machine(supplies);
            assert_eq!(runs_down(dir.path()), on_battery, "{supplies:?}");
        }
        assert!(!runs_down(Path::new("/nowhere")), "a machine without any supply is on mains");
    }
}
