//! Job that estimates the price of an Asian call option by Monte Carlo simulation. It gives one
//! estimate per seed.
//!
//! ```text
//! essaim run examples/montecarlo ::: 1 2 3 4
//! essaim run examples/montecarlo ::: $(seq 1000) | awk '{ sum += $2 } END { print sum / NR }'
//! ```
//!
//! The output has one line per seed: `seed<TAB>price<TAB>standard error`. The option pays the
//! difference between the mean of a year's weekly prices and the strike, if it is positive. There
//! is no closed formula for its price. Without a swarm: `echo 1 | cargo run -p montecarlo`.

use std::f64::consts::TAU;

use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

essaim_guest::main!(map: |seed: u64| {
    let (price, error) = asian_call(seed, 52, 100_000);
    format!("{seed}\t{price:.4}\t{error:.4}\n")
});

const SPOT: f64 = 100.0;
const STRIKE: f64 = 100.0;
/// Interest rate per year.
const RATE: f64 = 0.05;
/// Standard deviation of the yearly return.
const VOLATILITY: f64 = 0.2;

/// Estimates the price of an Asian call option, and returns it with its standard error. The
/// estimate comes from `paths` simulated years of `steps` prices each.
fn asian_call(seed: u64, steps: u32, paths: u32) -> (f64, f64) {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let dt = 1.0 / f64::from(steps);
    let drift = (RATE - VOLATILITY * VOLATILITY / 2.0) * dt;
    let mut sum = 0.0;
    let mut squares = 0.0;
    for _ in 0..paths {
        let mut log_return = 0.0_f64;
        let mut total = 0.0;
        for _ in 0..steps {
            log_return += drift + VOLATILITY * dt.sqrt() * normal(&mut rng);
            total += SPOT * log_return.exp();
        }
        let payoff = (-RATE).exp() * (total * dt - STRIKE).max(0.0);
        sum += payoff;
        squares += payoff * payoff;
    }
    let paths = f64::from(paths);
    let mean = sum / paths;
    (mean, ((squares / paths - mean * mean) / paths).sqrt())
}

/// Returns a normally distributed random number (Box and Muller 1958).
fn normal(rng: &mut impl RngExt) -> f64 {
    let (radius, angle): (f64, f64) = rng.random();
    (-2.0 * (1.0 - radius).ln()).sqrt() * (TAU * angle).cos()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_price_a_year_agrees_with_black_and_scholes() {
        // With one price per year the mean is this price, and the closed formula gives 10.4506.
        let (price, error) = asian_call(1, 1, 100_000);
        assert!(error < 0.06 && (price - 10.4506).abs() < 3.0 * error, "{price} ± {error}");
    }

    #[test]
    fn an_estimate_depends_on_its_seed_only() {
        let (price, error) = asian_call(1, 12, 2_000);
        assert_eq!(asian_call(1, 12, 2_000), (price, error));
        assert_ne!(asian_call(2, 12, 2_000).0, price);
    }
}
