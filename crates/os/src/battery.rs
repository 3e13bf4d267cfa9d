//! Batteries of systems other than Linux.

/// True if this machine runs on battery now. Some machines take long to answer.
#[must_use]
pub fn on_battery() -> bool {
    let batteries = starship_battery::Manager::new().and_then(|manager| manager.batteries());
    let mut batteries = batteries.into_iter().flatten().flatten();
    batteries.any(|battery| battery.state() == starship_battery::State::Discharging)
}
