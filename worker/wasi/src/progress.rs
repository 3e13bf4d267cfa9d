//! Progress of a running chunk, as reported by its program on standard error.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

/// Prefix of the progress reports written to standard error by a program. A number from 0 to 100
/// and a line feed follow, and nothing else.
const MARK: &[u8] = b"\x1eessaim-progress ";
/// Special value meaning that there is no new progress report.
const SILENT: u8 = u8::MAX;

/// Latest progress report of a chunk. Of several reports between two readings, the last one counts.
#[derive(Debug, Clone)]
pub struct Progress(Arc<AtomicU8>);

impl Default for Progress {
    fn default() -> Progress {
        Progress(Arc::new(AtomicU8::new(SILENT)))
    }
}

impl Progress {
    /// Stores the progress if a text written to standard error is a progress report. Returns true
    /// in this case.
    pub(crate) fn record(&self, written: &[u8]) -> bool {
        let percent = percent(written);
        percent.inspect(|percent| self.0.store(*percent, Ordering::Relaxed)).is_some()
    }

    /// Returns the latest progress report, unless it was returned before.
    pub fn take(&self) -> Option<u8> {
        Some(self.0.swap(SILENT, Ordering::Relaxed)).filter(|percent| *percent != SILENT)
    }
}

fn percent(written: &[u8]) -> Option<u8> {
    let number = written.strip_prefix(MARK)?.strip_suffix(b"\n")?;
    std::str::from_utf8(number).ok()?.parse().ok().filter(|percent| *percent <= 100)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_word_is_heard() {
        let progress = Progress::default();
        assert_eq!(progress.take(), None);
        for other in [
            "",
            "40\n",
            "\x1eessaim-progress 101\n",
            "\x1eessaim-progress 4",
            "\x1eessaim-progress -1\n",
        ] {
            assert!(!progress.record(other.as_bytes()), "{other:?}");
        }
        assert_eq!(progress.take(), None);
        assert!(
            progress.record(b"\x1eessaim-progress 4\n")
                && progress.record(b"\x1eessaim-progress 100\n")
        );
        assert_eq!((progress.take(), progress.take()), (Some(100), None), "the last word, once");
    }
}
