//! Job options chosen by the author, including the resource limits of chunks.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::bounds;
use crate::halt::Halt;
use crate::manifest_error::ManifestError;

/// Resource limits for one chunk, such as maximum memory. A chunk that exceeds a limit fails, and
/// the failure names the limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// Maximum memory of a chunk, in bytes.
    pub memory_bytes: u64,
    /// Memory that is booked for a chunk at first, in bytes, if that grows with the chunk's needs
    /// up to the limit. A machine that cannot book more for a running chunk allows only this.
    pub first_memory_bytes: Option<u64>,
    /// Maximum length of a chunk's output, in bytes.
    pub output_bytes: u64,
    /// Maximum CPU time of a chunk, in milliseconds. Time in which the chunk waits for a core does
    /// not count. Only a native program can have no limit.
    pub millis: Option<u64>,
    /// Maximum number of WebAssembly instructions that a chunk may execute. Most count 1, and the
    /// count is the same on every machine. With this limit, the program is compiled with code that
    /// counts, which makes it slower.
    pub fuel: Option<u64>,
}

impl Default for Limits {
    fn default() -> Limits {
        Limits {
            memory_bytes: 512 << 20,
            first_memory_bytes: None,
            output_bytes: 64 << 20,
            millis: Some(60_000),
            fuel: None,
        }
    }
}

impl Limits {
    /// Returns the memory that a chunk gets on every machine that runs it, in bytes.
    #[must_use]
    pub fn assured_memory_bytes(&self) -> u64 {
        self.first_memory_bytes.unwrap_or(self.memory_bytes)
    }

    /// Returns the limits with which the memory of a chunk grows from the present limit on, as far
    /// as a program of its kind can use it.
    #[must_use]
    pub fn with_growth(self, is_native: bool) -> Limits {
        let first_memory_bytes = Some(self.assured_memory_bytes());
        Limits { memory_bytes: most_memory(is_native), first_memory_bytes, ..self }
    }

    /// Returns the limits with which a chunk has only its assured memory.
    #[must_use]
    pub fn without_growth(self) -> Limits {
        Limits { memory_bytes: self.assured_memory_bytes(), first_memory_bytes: None, ..self }
    }

    /// Returns the maximum CPU time of a chunk, if it has one.
    #[must_use]
    pub fn time(&self) -> Option<Duration> {
        self.millis.map(Duration::from_millis)
    }

    /// True if no limit is higher than the same limit in `other`. Of the memory, the assured part counts.
    #[must_use]
    pub fn are_within(&self, other: &Limits) -> bool {
        let Limits { output_bytes, millis, fuel, .. } = *self;
        self.assured_memory_bytes() <= other.assured_memory_bytes()
            && output_bytes <= other.output_bytes
            && other.millis.is_none_or(|most| millis.is_some_and(|millis| millis <= most))
            && other.fuel.is_none_or(|most| fuel.is_some_and(|fuel| fuel <= most))
    }
}

/// Returns the highest memory limit that a program can have, in bytes.
fn most_memory(is_native: bool) -> u64 {
    if is_native { bounds::NATIVE_MEMORY_BYTES } else { bounds::CHUNK_MEMORY_BYTES }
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
    /// True if the author divides a chunk that needs more memory, and lets the memory of a part
    /// grow once it cannot be divided further. Only the author reads this field.
    pub parts_may_grow: bool,
    /// Time that peers keep the job while its author is away, in seconds; at most
    /// [`bounds::KEEP_SECONDS`]. With `None`, they keep it until it is fetched or cancelled, which
    /// only a private swarm does.
    pub keep_seconds: Option<u32>,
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
            parts_may_grow: false,
            keep_seconds: Some(7 * 24 * 3_600),
        }
    }
}

impl JobOptions {
    /// True if results of peers are checked.
    #[must_use]
    pub fn are_results_checked(&self) -> bool {
        self.trust != Trust::Own || self.copies > 1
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

    /// Checks that all options are within their bounds. `is_native` is true if the job has a
    /// native program, whose results cannot be compared.
    pub(crate) fn check(&self, is_native: bool) -> Result<(), ManifestError> {
        let Limits { memory_bytes, first_memory_bytes, output_bytes, millis, fuel: _ } =
            self.limits;
        // Checked results must not depend on the memory of a machine.
        let may_grow = |first| first <= memory_bytes && !self.are_results_checked();
        let is_timely = |millis| (1..=bounds::CHUNK_MILLIS).contains(&millis);
        ManifestError::unless_all(&[
            ("trust", !is_native || !self.are_results_checked()),
            ("copies", (1..=bounds::COPIES).contains(&self.copies)),
            ("keep time", self.keep_seconds.is_none_or(|keep| keep <= bounds::KEEP_SECONDS)),
            ("memory limit", memory_bytes <= most_memory(is_native)),
            ("first memory", first_memory_bytes.is_none_or(may_grow)),
            ("output limit", output_bytes <= bounds::FILE_BYTES),
            ("time limit", millis.map_or(is_native, is_timely)),
        ])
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
