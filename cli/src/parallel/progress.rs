//! Progress of `--bar`, `--eta` and `--progress`: a bar on a terminal, and a line from time to time elsewhere.

use std::time::{Duration, Instant};

use indicatif::{HumanDuration, ProgressBar};
use serde_json::json;

use crate::console::Console;
use crate::terminal::bar_style;

/// Minimum time between two lines.
const INTERVAL: Duration = Duration::from_secs(5);

/// Count of the jobs that have ended. Dropping it says the last one.
pub struct Progress {
    console: Console,
    bar: ProgressBar,
    said: Instant,
}

impl Progress {
    /// Begins to show the progress of some jobs, whose number may not be known.
    pub fn new(console: Console, total: Option<u64>) -> Progress {
        let bar = console.bar();
        let template = match total {
            Some(_) => "{wide_bar} {pos} of {len} jobs, {msg}{eta} left",
            None => "{spinner} {pos} jobs have ended, {msg}{elapsed} so far",
        };
        bar.set_style(bar_style(template));
        total.into_iter().for_each(|total| bar.set_length(total));
        Progress { console, bar, said: Instant::now() }
    }

    /// Counts a job that has ended.
    pub fn add(&mut self, has_failed: bool) {
        self.bar.inc(1);
        if has_failed {
            self.bar.set_message("some have failed, ");
        }
        if !self.console.shows_bar() && self.said.elapsed() >= INTERVAL {
            self.say();
        }
    }

    fn say(&mut self) {
        self.said = Instant::now();
        let ended = self.bar.position();
        let total = self.bar.length();
        let text = match total {
            Some(total) if ended < total => {
                format!(
                    "{ended} of {total} jobs have ended, {} left",
                    HumanDuration(self.bar.eta())
                )
            }
            _ => format!("{ended} jobs have ended"),
        };
        self.console.report(
            format!("essaim: {text}"),
            "progress",
            json!({ "ended": ended, "total": total }),
        );
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
        self.say();
    }
}
