//! Simulated clock of one node, which may start at any time, run fast or slow, and jump.

use std::time::Duration;

#[derive(Clone, Debug)]
pub struct Clock {
    /// Simulation time at which the clock was last set.
    world: Duration,
    local: Duration,
    /// Speed of the clock, in clock seconds per second of simulation time.
    pub rate: f64,
}

impl Clock {
    pub fn new(start: Duration, rate: f64) -> Clock {
        Clock { world: Duration::ZERO, local: start, rate }
    }

    /// Returns the time shown by the node's clock.
    pub fn local(&self, world: Duration) -> Duration {
        self.local + self.scaled(world - self.world)
    }

    /// Converts a duration in simulation time to a duration on the node's clock.
    pub fn scaled(&self, time: Duration) -> Duration {
        if self.rate == 1.0 { time } else { time.mul_f64(self.rate) }
    }

    /// Returns the simulation time at which the node's clock shows `local`. If the clock is already
    /// past `local`, returns a time in the past.
    pub fn world(&self, local: Duration) -> Duration {
        let ahead = local.saturating_sub(self.local);
        self.world + if self.rate == 1.0 { ahead } else { ahead.div_f64(self.rate) }
    }

    pub fn jump(&mut self, world: Duration, millis: i64) {
        let shown = self.local(world);
        let by = Duration::from_millis(millis.unsigned_abs());
        self.local = if millis < 0 { shown.saturating_sub(by) } else { shown + by };
        self.world = world;
    }
}
