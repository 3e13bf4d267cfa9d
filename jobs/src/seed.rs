//! Seed of a WebAssembly job: the source of its random bytes, and the start of its clock.

use std::fmt;
use std::num::NonZeroU64;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Seed of a WebAssembly job. All runs of a chunk get the same random bytes and the same times from it.
///
/// As text, it is `NUMBER[@SECONDS][/BLOCK]`, such as `42` or `0x7c01@1799119222.5/4096`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seed {
    /// Key of the generator of random bytes. It is the seed's number, with the lowest byte first.
    pub key: [u8; 32],
    /// Time at which each chunk's wall clock starts, in milliseconds since 1970.
    pub start_ms: u64,
    /// Size of the chunks, if essaim has chosen it. Each chunk has random bytes of its own, so only
    /// the same chunks repeat a run. Only the author reads this field.
    pub block: Option<NonZeroU64>,
    /// True if the user has named the seed; false if it was drawn for the run.
    pub is_chosen: bool,
    /// True if the output of a chunk that has read the random bytes or the wall clock has the entry
    /// [`SEEDED`](crate::output::SEEDED). The other outputs then hold for every seed.
    pub marks_outputs: bool,
}

/// Error for a text that is no [`Seed`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "write a whole number such as 42, NUMBER@SECONDS with the seconds since 1970, or the seed of a job, as `essaim explain` shows it"
)]
pub struct SeedError;

impl Seed {
    /// Start of the clock for a seed that names no time: 2020-01-01T00:00:00Z, in milliseconds since 1970.
    pub const FIXED_START_MS: u64 = 1_577_836_800_000;
    /// Latest start of the clock: 2300-01-01T00:00:00Z. WASI counts nanoseconds in 64 bits, and a program may sleep for years.
    pub const LATEST_START_MS: u64 = 10_413_792_000_000;

    /// Creates the seed of a run whose user has named none. `random` comes from the system, and `now_ms` counts from 1970.
    #[must_use]
    pub fn drawn(random: u128, now_ms: u64) -> Seed {
        Seed { key: key_of(random), start_ms: now_ms.min(Seed::LATEST_START_MS), ..Seed::default() }
    }

    /// Returns the part of the seed on which the outputs in the result cache depend. Marked outputs do not get there.
    #[must_use]
    pub fn of_cached_outputs(&self) -> Seed {
        if self.marks_outputs {
            Seed { marks_outputs: true, ..Seed::default() }
        } else {
            Seed { key: self.key, start_ms: self.start_ms, ..Seed::default() }
        }
    }

    /// True if a run with this seed may continue an unfinished job with the seed `earlier`, which the job keeps.
    #[must_use]
    pub fn may_continue(&self, earlier: &Seed) -> bool {
        if self.is_chosen {
            (self.key, self.start_ms) == (earlier.key, earlier.start_ms)
        } else {
            !earlier.is_chosen
        }
    }
}

impl Default for Seed {
    fn default() -> Seed {
        Seed {
            key: [0; 32],
            start_ms: Seed::FIXED_START_MS,
            block: None,
            is_chosen: false,
            marks_outputs: false,
        }
    }
}

impl From<u64> for Seed {
    fn from(number: u64) -> Seed {
        Seed { key: key_of(number.into()), is_chosen: true, ..Seed::default() }
    }
}

impl FromStr for Seed {
    type Err = SeedError;

    fn from_str(text: &str) -> Result<Seed, SeedError> {
        let (text, block) = match text.split_once('/') {
            Some((text, block)) => (text, Some(block.parse().map_err(|_| SeedError)?)),
            None => (text, None),
        };
        let (number, start_ms) = match text.split_once('@') {
            Some((number, time)) => (number, parse_time(time).ok_or(SeedError)?),
            None => (text, Seed::FIXED_START_MS),
        };
        let key = parse_key(number).ok_or(SeedError)?;
        Ok(Seed { key, start_ms, block, is_chosen: true, marks_outputs: false })
    }
}

impl fmt::Display for Seed {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.key.split_first_chunk() {
            Some((low, high)) if high.iter().all(|byte| *byte == 0) => {
                write!(f, "{}", u64::from_le_bytes(*low))?;
            }
            _ => {
                f.write_str("0x")?;
                let mut bytes = self.key.iter().rev().skip_while(|byte| **byte == 0);
                bytes.try_for_each(|byte| write!(f, "{byte:02x}"))?;
            }
        }
        if self.start_ms != Seed::FIXED_START_MS {
            write!(f, "@{}.{:03}", self.start_ms / 1_000, self.start_ms % 1_000)?;
        }
        self.block.map_or(Ok(()), |block| write!(f, "/{block}"))
    }
}

fn key_of(number: u128) -> [u8; 32] {
    let mut key = [0; 32];
    key[..16].copy_from_slice(&number.to_le_bytes());
    key
}

/// Parses a number of up to 256 bits, which is hexadecimal after `0x`.
fn parse_key(text: &str) -> Option<[u8; 32]> {
    let (digits, radix) = text.strip_prefix("0x").map_or((text, 10), |digits| (digits, 16));
    let mut key = [0; 32];
    for digit in digits.chars() {
        let mut carry = digit.to_digit(radix)?;
        for byte in &mut key {
            carry += u32::from(*byte) * radix;
            *byte = carry as u8;
            carry >>= 8;
        }
        if carry > 0 {
            return None;
        }
    }
    (!digits.is_empty()).then_some(key)
}

/// Parses seconds with up to three decimals, and returns milliseconds.
fn parse_time(text: &str) -> Option<u64> {
    let (seconds, decimals) = text.split_once('.').unwrap_or((text, ""));
    if seconds.is_empty() || seconds.starts_with('+') || decimals.len() > 3 {
        return None;
    }
    let millis = format!("{seconds}{decimals:0<3}").parse().ok()?;
    (millis <= Seed::LATEST_START_MS).then_some(millis)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_seed_returns_from_its_text() {
        let long = Seed { key: [0xf7; 32], block: NonZeroU64::new(9), ..Seed::default() };
        for seed in [Seed::from(0), Seed::drawn(7, 5), Seed::drawn(u128::MAX, u64::MAX), long] {
            assert_eq!(seed.to_string().parse(), Ok(Seed { is_chosen: true, ..seed }));
        }
        assert_eq!(Seed::from(42).to_string(), "42");
        assert_eq!("0x2a".parse(), Ok(Seed::from(42)));
        assert_eq!("42@1.5".parse(), Ok(Seed { start_ms: 1_500, ..Seed::from(42) }));
    }

    #[test]
    fn other_texts_are_no_seeds() {
        let too_long = format!("0x1{}", "0".repeat(64));
        let times = ["1@", "1@.5", "1@-1", "1@+1", "1@1.0001", "1@1.-1", "1@10413792001", "@1"];
        for text in ["", "0x", "-1", "1.5", "abc", "1/0", "1/", &too_long].into_iter().chain(times)
        {
            assert_eq!(text.parse::<Seed>(), Err(SeedError), "{text}");
        }
    }

    #[test]
    fn a_run_continues_only_a_job_whose_seed_its_user_expects() {
        let [drawn, other] = [1, 2].map(|random| Seed::drawn(random, 0));
        assert!(drawn.may_continue(&other));
        assert!(Seed { is_chosen: true, ..drawn }.may_continue(&drawn));
        assert!(!Seed::from(1).may_continue(&drawn) && !drawn.may_continue(&Seed::from(1)));
        assert!(!Seed::from(1).may_continue(&Seed::from(2)));
    }
}
