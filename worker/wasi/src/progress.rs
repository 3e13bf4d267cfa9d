//! Progress of a running chunk, as reported by its program on standard error.

use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use essaim_jobs::logs::Unsent;

/// Prefix of the progress reports written to standard error by a program. A number from 0 to 100
/// and a line feed follow, and nothing else.
const MARK: &[u8] = b"\x1eessaim-progress ";
/// Special value meaning that there is no new progress report.
const SILENT: u8 = u8::MAX;

/// What a chunk shows while it runs: its latest progress report, and for a worker its logs and its memory.
#[derive(Debug, Clone)]
pub struct Progress {
    percent: Arc<AtomicU8>,
    watched: Option<Arc<Watched>>,
}

#[derive(Debug, Default)]
struct Watched {
    logs: Mutex<Unsent>,
    memory_bytes: AtomicU64,
}

impl Default for Progress {
    fn default() -> Progress {
        Progress { percent: Arc::new(AtomicU8::new(SILENT)), watched: None }
    }
}

impl Progress {
    /// Returns a value that also keeps logs and memory.
    #[must_use]
    pub fn watching() -> Progress {
        Progress { watched: Some(Arc::default()), ..Progress::default() }
    }

    /// Calls a function with the logs, if they are kept.
    pub fn with_logs<T>(&self, call: impl FnOnce(&mut Unsent) -> T) -> Option<T> {
        Some(call(&mut self.watched.as_ref()?.logs.lock().unwrap_or_else(PoisonError::into_inner)))
    }

    pub(crate) fn note_memory(&self, bytes: u64) {
        self.watched
            .iter()
            .for_each(|watched| _ = watched.memory_bytes.fetch_max(bytes, Ordering::Relaxed));
    }

    /// Returns the most memory to which the chunk has grown since the last call, in bytes.
    #[must_use]
    pub fn take_memory(&self) -> u64 {
        self.watched.as_ref().map_or(0, |watched| watched.memory_bytes.swap(0, Ordering::Relaxed))
    }

    /// Stores the progress if a text written to standard error is a progress report. Returns true
    /// in this case.
    pub(crate) fn record(&self, written: &[u8]) -> bool {
        let percent = percent(written);
        percent.inspect(|percent| self.percent.store(*percent, Ordering::Relaxed)).is_some()
    }

    /// Returns the latest progress report, unless it was returned before.
    pub fn take(&self) -> Option<u8> {
        Some(self.percent.swap(SILENT, Ordering::Relaxed)).filter(|percent| *percent != SILENT)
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
