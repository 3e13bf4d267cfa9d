//! Random numbers, and the simulated links between nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator_free::Message;
use rustc_hash::FxHashMap;

use crate::event::Cut;

/// Random number generator of the simulator. It is part of the simulator so that a seed keeps its
/// meaning for ever.
#[derive(Clone, Debug)]
pub struct Rng(u64);

impl Rng {
    /// Creates a random number generator from a seed.
    #[must_use]
    pub fn new(seed: u64) -> Rng {
        Rng(seed ^ 0x9e37_79b9_7f4a_7c15)
    }

    /// Creates a random number generator for one purpose, from a seed and the purpose's name. It is
    /// independent of generators for other purposes with the same seed.
    #[must_use]
    pub fn of(seed: u64, what: &str) -> Rng {
        let fold = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
        Rng::new(Rng::new(seed).next() ^ what.bytes().fold(0xcbf2_9ce4_8422_2325, fold))
    }

    /// Returns 64 random bits by SplitMix64 (Steele, Lea and Flood 2014).
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.0;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Returns a uniformly distributed random integer from 0 to `n - 1`.
    pub fn below(&mut self, n: u64) -> u64 {
        self.next() % n
    }

    /// Returns a uniformly distributed random number between 0 and 1.
    pub fn unit(&mut self) -> f64 {
        (self.next() >> 11) as f64 / (1_u64 << 53) as f64
    }

    /// Returns true with probability `p`.
    pub fn chance(&mut self, p: f64) -> bool {
        self.unit() < p
    }

    /// Returns a uniformly distributed random number between two bounds.
    pub fn between(&mut self, low: f64, high: f64) -> f64 {
        low + (high - low) * self.unit()
    }

    /// Returns an exponentially distributed random number with mean 1.
    pub fn exponential(&mut self) -> f64 {
        -(1.0 - self.unit()).ln()
    }

    /// Returns a log-normally distributed random number with median 1.
    pub fn log_normal(&mut self, sigma: f64) -> f64 {
        let normal =
            (-2.0 * (1.0 - self.unit()).ln()).sqrt() * (std::f64::consts::TAU * self.unit()).cos();
        (sigma * normal).exp()
    }
}

/// Properties shared by all simulated links, such as latency and loss.
#[derive(Clone, Debug)]
pub struct Weather {
    /// Median one-way latency of the links.
    pub median: Duration,
    /// Variation of latency between different links, as the standard deviation of its logarithm.
    pub sigma: f64,
    /// Variation of latency between messages on one link, as the standard deviation of its
    /// logarithm.
    pub jitter: f64,
    /// Fraction of messages that are lost.
    pub loss: f64,
    /// Fraction of messages that arrive twice.
    pub duplication: f64,
    /// Fraction of messages that take 10 to 100 times as long as others.
    pub tail: f64,
    /// Maximum number of bytes sent per second by each node; `None` for no limit.
    pub bandwidth: Option<u64>,
}

impl Weather {
    /// Returns the properties of links that lose no messages and have unlimited bandwidth.
    pub fn fair(median: Duration, sigma: f64, jitter: f64) -> Weather {
        Weather { median, sigma, jitter, loss: 0.0, duplication: 0.0, tail: 0.0, bandwidth: None }
    }
}

/// Simulated links between all nodes, with their faults and traffic counters.
#[derive(Debug)]
pub struct Links {
    /// Current latency, loss and other properties of the links.
    pub weather: Weather,
    /// Network failures that currently block links, by identifier.
    pub cuts: BTreeMap<usize, Cut>,
    /// Number of occurrences of each kind of fault.
    pub faults: BTreeMap<&'static str, u64>,
    /// Total number of messages sent by all nodes.
    pub messages: u64,
    /// Total number of bytes sent by all nodes.
    pub bytes: u64,
    /// Number of messages sent, by kind of message.
    pub kinds: BTreeMap<&'static str, u64>,
    /// Number of bytes sent, by kind of message.
    pub sizes: BTreeMap<&'static str, u64>,
    /// Latest arrival time of a message on each link.
    last: FxHashMap<(u32, u32), Duration>,
    /// Time at which each node will have sent all its messages, if bandwidth is limited.
    sent: BTreeMap<usize, Duration>,
}

impl Links {
    /// Creates the simulated links between all nodes, initially without failures.
    #[must_use]
    pub fn new(weather: Weather) -> Links {
        Links {
            weather,
            cuts: BTreeMap::new(),
            faults: BTreeMap::new(),
            messages: 0,
            bytes: 0,
            kinds: BTreeMap::new(),
            sizes: BTreeMap::new(),
            last: FxHashMap::default(),
            sent: BTreeMap::new(),
        }
    }

    /// Simulates the transmission of a message, and returns its arrival times. The list is empty if
    /// the message is lost, and has two times if it is duplicated.
    pub fn send(
        &mut self,
        rng: &mut Rng,
        now: Duration,
        from: usize,
        to: usize,
        message: &Message,
        len: usize,
    ) -> Vec<Duration> {
        self.messages += 1;
        self.bytes += len as u64;
        *self.kinds.entry(message.kind()).or_default() += 1;
        *self.sizes.entry(message.kind()).or_default() += len as u64;
        if let Some(name) = self.blocked(from, to) {
            self.count(name);
            return Vec::new();
        }
        let copies = if rng.chance(self.weather.loss) {
            self.count("loss");
            0
        } else if rng.chance(self.weather.duplication) {
            self.count("duplication");
            2
        } else {
            1
        };
        let now = self.on_its_way(now, from, len);
        let mut arrivals = Vec::new();
        for _ in 0..copies {
            let mut way = self.latency(rng, from, to);
            if rng.chance(self.weather.tail) {
                self.count("long delay");
                way = way.mul_f64(10_f64.powf(rng.between(1.0, 2.0)));
            }
            let at = now + way;
            let last = self.last.entry((from as u32, to as u32)).or_default();
            let reordered = *last > at;
            *last = (*last).max(at);
            if reordered {
                self.count("reordering");
            }
            arrivals.push(at);
        }
        arrivals
    }

    /// Returns the time at which a message leaves its sender. With limited bandwidth, it waits for
    /// the messages before it.
    fn on_its_way(&mut self, now: Duration, from: usize, len: usize) -> Duration {
        let Some(bandwidth) = self.weather.bandwidth else { return now };
        let sent = self.sent.entry(from).or_default();
        *sent = now.max(*sent) + Duration::from_secs_f64(len as f64 / bandwidth as f64);
        *sent
    }

    /// Returns the name of the network failure that separates two nodes.
    #[must_use]
    pub fn blocked(&self, from: usize, to: usize) -> Option<&'static str> {
        self.cuts.values().find(|cut| cut.blocks(from, to)).map(|cut| cut.name)
    }

    fn count(&mut self, what: &'static str) {
        *self.faults.entry(what).or_default() += 1;
    }

    /// Returns a random latency for one message between two nodes.
    pub fn latency(&self, rng: &mut Rng, from: usize, to: usize) -> Duration {
        let link = ((from.min(to) << 20) + from.max(to)) as u64;
        let of_link = Rng::new(link).log_normal(self.weather.sigma);
        self.weather.median.mul_f64(of_link * rng.log_normal(self.weather.jitter))
    }
}
