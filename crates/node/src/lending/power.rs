//! Power supply of this machine: mains or battery. Also keeps the machine awake.

use std::time::Instant;

use essaim_os::machine::Awake;

use crate::tuning::TUNING;

/// True if this machine runs on battery.
#[must_use]
pub fn on_battery() -> bool {
    essaim_os::machine::on_battery()
}

/// Reader for the power supply state of this machine. The last answer is remembered.
#[derive(Debug)]
pub struct Power {
    ask: fn() -> bool,
    asked: Option<Instant>,
    on_battery: bool,
}

impl Power {
    /// Creates a reader. `ask` returns true if the machine runs on battery.
    pub fn new(ask: fn() -> bool) -> Power {
        Power { ask, asked: None, on_battery: false }
    }

    /// Returns true if this machine runs on battery. The answer is at most 2 s old.
    pub fn on_battery(&mut self, now: Instant) -> bool {
        if self.asked.is_none_or(|at| at + TUNING.ask_power_every <= now) {
            self.asked = Some(now);
            self.on_battery = (self.ask)();
        }
        self.on_battery
    }
}

/// Guard that keeps this machine awake while its user has a job. Other people's jobs never do.
#[derive(Debug, Default)]
pub struct SleepInhibitor(Option<(Instant, Option<Awake>)>);

impl SleepInhibitor {
    /// Records if the user has a job now. Called regularly.
    pub fn set(&mut self, has_job: bool) {
        self.0.take_if(|_| !has_job);
        if has_job
            && let (since, awake @ None) = self.0.get_or_insert_with(|| (Instant::now(), None))
            && since.elapsed() >= TUNING.awake_after
        {
            *awake = Some(Awake::new("essaim runs a job of yours"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_supply_is_read_again_after_two_seconds() {
        let mut power = Power::new(|| true);
        let start = Instant::now();
        assert!(power.on_battery(start));
        power.ask = || false;
        assert!(power.on_battery(start + TUNING.ask_power_every / 2));
        assert!(!power.on_battery(start + TUNING.ask_power_every));
    }
}
