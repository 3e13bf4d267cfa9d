//! Job options chosen by the author, including the resource limits of chunks.

use serde::{Deserialize, Serialize};

use crate::bounds;
use crate::halt::Halt;

/// Resource limits for one chunk, such as maximum memory. A chunk that exceeds a limit fails, and
/// the failure names the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Maximum memory of a chunk, in bytes.
    pub memory_bytes: u64,
    /// Maximum length of a chunk's output, in bytes.
    pub output_bytes: u64,
    /// Maximum CPU time of a chunk, in milliseconds. Time in which the chunk waits for a core does
    /// not count.
    pub millis: u64,
    /// Maximum number of WebAssembly instructions that a chunk may execute. Most count 1, and the
    /// count is the same on every machine. With this limit, the program is compiled with code that
    /// counts, which makes it slower.
    pub fuel: Option<u64>,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits { memory_bytes: 512 << 20, output_bytes: 64 << 20, millis: 60_000, fuel: None }
    }
}

impl Limits {
    /// True if no limit is higher than the same limit in `other`.
    #[must_use]
    pub fn are_within(&self, other: &Limits) -> bool {
        let Limits { memory_bytes, output_bytes, millis, fuel } = *self;
        memory_bytes <= other.memory_bytes
            && output_bytes <= other.output_bytes
            && millis <= other.millis
            && other.fuel.is_none_or(|most| fuel.is_some_and(|fuel| fuel <= most))
    }
}

/// Exit statuses of a program that count as success. The status 0 always does.
///
/// Some programs report a result by their status. For example, `grep` ends with status 1 if it
/// finds nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExitStatuses([u64; 4]);

impl ExitStatuses {
    /// True if a program that ends with the exit status `status` has succeeded.
    #[must_use]
    pub fn contains(self, status: i32) -> bool {
        let is_listed = |status: u8| {
            let bits = self.0[usize::from(status / 64)];
            (bits >> (status % 64)) & 1 == 1
        };
        status == 0 || u8::try_from(status).is_ok_and(is_listed)
    }
}

impl FromIterator<u8> for ExitStatuses {
    fn from_iter<T: IntoIterator<Item = u8>>(statuses: T) -> ExitStatuses {
        let mut all = ExitStatuses::default();
        // The status 0 is left out, so that equal sets have equal encodings.
        for status in statuses.into_iter().filter(|status| *status > 0) {
            all.0[usize::from(status / 64)] |= 1 << (status % 64);
        }
        all
    }
}

/// Rule for choosing which results from peers are checked.
///
/// A check runs a chunk once more, on a member that the author draws at random. The author's own
/// run of a chunk always decides.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Trust {
    /// No result is checked, because all peers belong to the author.
    Own,
    /// A share of each peer's results is checked. The share depends on what earlier checks have
    /// found.
    #[default]
    Audit,
    /// Every result is checked.
    Quorum,
}

/// Options of a job. The defaults are those of the command `essaim run`.
///
/// The options are a consecutive part of the encoded [`crate::Manifest`], so the order of the
/// fields is part of the wire form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobOptions {
    /// Resource limits for one chunk, such as maximum memory.
    pub limits: Limits,
    /// True if floating-point NaNs have the same bits on every machine. The program is then
    /// compiled with code that makes floating-point operations several times slower. Without this
    /// option, NaN bits are the only difference between the outputs of two architectures.
    pub strict: bool,
    /// Exit statuses of the program that count as success.
    pub ok: ExitStatuses,
    /// Rule for choosing which results from peers are checked. It has no effect if `copies` is
    /// above 1.
    pub trust: Trust,
    /// Number of different peers that must return the same result for each chunk. It is from 1 to
    /// [`bounds::COPIES`]; with 1, `trust` decides.
    pub copies: u8,
    /// Maximum number of retries for a failed chunk. Only the author reads this field.
    pub retries: u32,
    /// Rule for ending the job after failed chunks. Only the author reads this field.
    pub halt: Halt,
    /// True if the program reduces the outputs to one result. Only the author reads this field.
    pub reduces: bool,
    /// Time that peers keep the job while its author is away, in seconds. It is at most
    /// [`bounds::KEEP_SECONDS`], or else [`bounds::KEEP_ENDLESS`].
    pub keep_seconds: u32,
}

impl Default for JobOptions {
    fn default() -> JobOptions {
        JobOptions {
            limits: Limits::default(),
            strict: false,
            ok: ExitStatuses::default(),
            trust: Trust::default(),
            copies: 1,
            retries: 1,
            halt: Halt::default(),
            reduces: false,
            keep_seconds: 7 * 24 * 3_600,
        }
    }
}

impl JobOptions {
    /// True if results of peers are checked.
    #[must_use]
    pub fn are_results_checked(&self) -> bool {
        self.trust != Trust::Own || self.copies > 1
    }

    /// True if peers keep the job until it is fetched or cancelled.
    #[must_use]
    pub fn is_kept_endlessly(&self) -> bool {
        self.keep_seconds == bounds::KEEP_ENDLESS
    }

    /// Returns a score for how strictly the job's results are checked; higher is stricter. Results
    /// may be reused for jobs with the same score or a lower one.
    #[must_use]
    pub fn assurance(&self) -> u8 {
        match self.trust {
            _ if self.copies > 1 => self.copies,
            Trust::Own => 0,
            Trust::Audit => 1,
            Trust::Quorum => 2,
        }
    }

    /// Returns the name of the first out-of-range option. `is_native` is true if the job has a
    /// native program, whose results cannot be compared.
    pub(crate) fn out_of_bounds(&self, is_native: bool) -> Option<&'static str> {
        let Limits { memory_bytes, output_bytes, millis, fuel: _ } = self.limits;
        let most = if is_native { bounds::NATIVE_MEMORY_BYTES } else { bounds::CHUNK_MEMORY_BYTES };
        let checks = [
            ("trust", !is_native || !self.are_results_checked()),
            ("copies", (1..=bounds::COPIES).contains(&self.copies)),
            ("keep time", self.keep_seconds <= bounds::KEEP_SECONDS || self.is_kept_endlessly()),
            ("memory limit", memory_bytes <= most),
            ("output limit", output_bytes <= bounds::FILE_BYTES),
            ("time limit", (1..=bounds::CHUNK_MILLIS).contains(&millis)),
        ];
        checks.iter().find(|(_, fits)| !fits).map(|(name, _)| *name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_exit_statuses_and_0_count_as_success() {
        let listed = ExitStatuses::from_iter([1, 64, 255]);
        let all: Vec<i32> = (-300..300).filter(|status| listed.contains(*status)).collect();
        assert_eq!(all, [0, 1, 64, 255]);
        assert!(ExitStatuses::default().contains(0) && !ExitStatuses::default().contains(1));
        assert_eq!(ExitStatuses::from_iter([0, 1]), ExitStatuses::from_iter([1]));
    }
}
