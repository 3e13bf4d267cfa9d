//! Power supply of this machine: mains or battery.

#[cfg(target_os = "linux")]
use std::path::{Path, PathBuf};
use std::time::Instant;

use crate::node::tuning::TUNING;

/// Returns true if this machine runs on battery now.
#[must_use]
pub fn on_battery() -> bool {
    Power::new().ask()
}

/// Reader for the power supply state of this machine. The last answer is remembered.
#[derive(Debug)]
pub struct Power {
    /// Folder in which the kernel describes the power supplies.
    #[cfg(target_os = "linux")]
    supplies: PathBuf,
    asked: Option<Instant>,
    on_battery: bool,
}

impl Power {
    /// Creates a reader for the power supply state of this machine.
    pub fn new() -> Power {
        Power {
            #[cfg(target_os = "linux")]
            supplies: PathBuf::from("/sys/class/power_supply"),
            asked: None,
            on_battery: false,
        }
    }

    /// Creates a reader for the power supplies described in the folder `supplies`.
    #[cfg(all(test, target_os = "linux"))]
    pub fn read_from(supplies: &Path) -> Power {
        Power { supplies: supplies.to_owned(), ..Power::new() }
    }

    /// Returns true if this machine runs on battery. The answer is at most 2 s old.
    pub fn on_battery(&mut self, now: Instant) -> bool {
        if self.asked.is_none_or(|at| at + TUNING.ask_power_every <= now) {
            self.asked = Some(now);
            self.on_battery = self.ask();
        }
        self.on_battery
    }

    #[cfg(target_os = "linux")]
    fn ask(&self) -> bool {
        runs_down(&self.supplies)
    }

    #[cfg(not(target_os = "linux"))]
    fn ask(&self) -> bool {
        let batteries = starship_battery::Manager::new().and_then(|manager| manager.batteries());
        let mut batteries = batteries.into_iter().flatten().flatten();
        batteries.any(|battery| battery.state() == starship_battery::State::Discharging)
    }
}

/// Returns true if no mains supply is online and a battery is discharging. Supplies that cannot be
/// read do not count. A machine without any supply runs on mains, because the kernel of a server
/// may list none.
///
/// The format of the folder: Linux, `Documentation/ABI/testing/sysfs-class-power`.
#[cfg(target_os = "linux")]
fn runs_down(supplies: &Path) -> bool {
    let folders =
        std::fs::read_dir(supplies).into_iter().flatten().flatten().map(|entry| entry.path());
    let word = |folder: &Path, name: &str| {
        let text = std::fs::read_to_string(folder.join(name)).unwrap_or_default();
        text.trim().to_owned()
    };
    // The batteries of mice and headsets do not count.
    let own = folders.filter(|folder| word(folder, "scope") != "Device");
    let is_battery = |folder: &PathBuf| matches!(word(folder, "type").as_str(), "Battery" | "UPS");
    let (batteries, mains): (Vec<_>, Vec<_>) = own.partition(is_battery);
    // 2 means online with a programmable voltage.
    let is_online = |folder: &PathBuf| matches!(word(folder, "online").as_str(), "1" | "2");
    // Batteries are read last, because some take long to answer.
    !mains.iter().any(is_online)
        && batteries.iter().any(|folder| word(folder, "status") == "Discharging")
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use std::fs;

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

    #[test]
    fn the_supply_is_read_again_after_two_seconds() {
        let dir = machine(&[("AC", OFF), ("BAT0", RUNS_DOWN)]);
        let mut power = Power::read_from(dir.path());
        let start = Instant::now();
        assert!(power.on_battery(start));
        fs::write(dir.path().join("AC/online"), "1").unwrap();
        assert!(power.on_battery(start + TUNING.ask_power_every / 2));
        assert!(!power.on_battery(start + TUNING.ask_power_every));
    }
}
