//! Simulated job for a benchmark, with machines that come and go and chunks of different cost. It
//! is drawn once per seed and used for every scheduler.

use essaim_sim::net::Rng;

/// Approximate duration of the job without losses, in seconds.
pub const JOB_SECONDS: f64 = 60.0;
/// Number of chunks per worker.
pub const CHUNKS_A_WORKER: u32 = 240;
/// Maximum cost of a chunk, as a multiple of the mean cost. It is a twentieth of the job.
const LONGEST: f64 = CHUNKS_A_WORKER as f64 / 20.0;
/// Time until which machines join and crash, in seconds. Every job ends earlier.
const HORIZON: f64 = 4.0 * JOB_SECONDS;
/// Spread of the machines' speeds, as the standard deviation of their logarithm.
const SPEED_SIGMA: f64 = 0.3;
/// Fraction of the machines that are slow, and the factor by which they are slower.
const SLOW: (f64, f64) = (0.05, 3.0);

/// Distribution of the chunks' costs, limited to [`LONGEST`] times the mean.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Costs {
    Exponential,
    /// Bounded Pareto distribution, α = 1.5: a tenth of the chunks have two fifths of the work.
    Pareto,
}

impl Costs {
    pub fn name(self) -> &'static str {
        match self {
            Costs::Exponential => "exponential",
            Costs::Pareto => "Pareto",
        }
    }

    /// Returns the random cost of a chunk, with a mean of about 1.
    fn draw(self, rng: &mut Rng) -> f64 {
        match self {
            Costs::Exponential => rng.exponential().clamp(0.01, LONGEST),
            Costs::Pareto => {
                // The largest cost is 29.5 times the smallest, and 12 times the mean.
                let alpha = 1.5_f64;
                let most = 29.5_f64;
                let low = 1.0 / (3.0 * (1.0 - most.powf(1.0 - alpha)) / (1.0 - most.powf(-alpha)));
                low * (1.0 - rng.unit() * (1.0 - most.powf(-alpha))).powf(-1.0 / alpha)
            }
        }
    }
}

/// Simulated machine with one thread.
#[derive(Clone, Copy, Debug)]
pub struct Machine {
    /// Factor by which the machine is slower than the norm.
    pub slowness: f64,
    /// Time at which the machine joins, in seconds.
    pub from: f64,
    /// Time at which the machine crashes; infinite if it stays.
    pub until: f64,
}

impl Machine {
    /// Returns the work that this machine can do until `end`, in seconds on a machine of normal
    /// speed.
    pub fn power_until(&self, end: f64) -> f64 {
        (self.until.min(end) - self.from).max(0.0) / self.slowness
    }
}

/// Randomly drawn machines and chunks of one simulated job.
#[derive(Clone, Debug)]
pub struct Setting {
    pub seed: u64,
    /// Machines that take part in the job at some time. At every time, there are as many as there
    /// are peers.
    pub machines: Vec<Machine>,
    /// Cost of each chunk, in seconds on a machine of normal speed.
    pub costs: Vec<f64>,
}

impl Setting {
    /// Draws a random job for `peers` workers, each of which is replaced when it crashes.
    /// `lifetime` is the mean in seconds, 0 for unlimited.
    pub fn draw(seed: u64, peers: usize, costs: Costs, lifetime: f64) -> Setting {
        let mut rng = Rng::new(seed.wrapping_mul(1_000_003).wrapping_add(peers as u64));
        let slowness = |rng: &mut Rng| {
            let slow = if rng.chance(SLOW.0) { SLOW.1 } else { 1.0 };
            slow * rng.log_normal(SPEED_SIGMA)
        };
        let mut machines = Vec::new();
        for _ in 0..peers {
            let mut from = 0.0;
            while from < HORIZON {
                let until = if lifetime > 0.0 {
                    from + lifetime * rng.exponential()
                } else {
                    f64::INFINITY
                };
                machines.push(Machine { slowness: slowness(&mut rng), from, until });
                from = until;
            }
        }
        machines.sort_by(|a, b| a.from.total_cmp(&b.from));
        let chunks = CHUNKS_A_WORKER as usize * peers;
        let mut costs: Vec<f64> = (0..chunks).map(|_| costs.draw(&mut rng)).collect();
        let power: f64 = machines[..peers].iter().map(|machine| 1.0 / machine.slowness).sum();
        let scale = JOB_SECONDS * power / costs.iter().sum::<f64>();
        costs.iter_mut().for_each(|cost| *cost *= scale);
        Setting { seed, machines, costs }
    }

    /// Returns the total work of all chunks, in seconds on a machine of normal speed.
    pub fn work(&self) -> f64 {
        self.costs.iter().sum()
    }

    /// Returns the work that all machines can do until `end`, in seconds on a machine of normal
    /// speed.
    pub fn power_until(&self, end: f64) -> f64 {
        self.machines.iter().map(|machine| machine.power_until(end)).sum()
    }

    /// Returns the shortest possible duration of the job, with perfectly divisible work and no
    /// latency.
    pub fn ideal(&self, copies: u8) -> f64 {
        let work = self.work() * f64::from(copies);
        let mut low = 0.0;
        let mut high = 100.0 * JOB_SECONDS;
        for _ in 0..80 {
            let middle = f64::midpoint(low, high);
            if self.power_until(middle) < work { low = middle } else { high = middle }
        }
        high
    }
}
