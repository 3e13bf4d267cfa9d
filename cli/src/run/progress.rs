//! Display of a run's progress: a bar on a terminal, otherwise plain lines or JSON events.

use std::sync::LazyLock;
use std::time::{Duration, Instant};

use essaim_base::timers;
use essaim_jobs::Diagnostic;
use essaim_run::{JobView, preparation, summary};
use indicatif::ProgressBar;
use serde_json::json;

use crate::console::Console;
use crate::format::{count, duration, rate, size};
use crate::rate::Rate;
use crate::terminal::{bar_style, bar_width};

/// Timers of the reports of progress.
struct Reports {
    /// Interval between two reports if there is no progress bar.
    line_every: Duration,
    /// Time to wait for peers before a run reports that there are none.
    alone_after: Duration,
}

static REPORTS: LazyLock<Reports> =
    timers!(Reports { line_every: Duration::from_secs(5), alone_after: Duration::from_secs(2) });

/// Layout of the progress bar.
const BAR: &str = "{wide_bar:.cyan/black.bright} {pos}/{len} · {elapsed} · {msg}";
/// Number of columns that it needs beside the counts and the message, with a short bar.
const BAR_COLUMNS: usize = 18;
/// Template of the line that replaces the bar while the number of chunks is unknown.
const SPINNER: &str = "{spinner:.cyan} {pos} of {len} chunks so far · {elapsed} · {wide_msg}";

/// Progress display of one run.
pub struct ProgressView {
    console: Console,
    bar: ProgressBar,
    began: Instant,
    last_line: Instant,
    /// Time at which a peer was last seen getting ready, or else the start.
    prepared: Instant,
    reported_alone: bool,
    /// True if a peer has worked on the job.
    has_had_peers: bool,
    template: &'static str,
    rate: Rate,
    /// Number of chunks that had run before this command, here or at peers.
    earlier: u32,
    /// True if this node works on the job.
    lends: bool,
    /// Number of machines that must run each chunk.
    copies: u8,
}

impl ProgressView {
    /// Starts the progress display. `lends` is true if this node works on the job. `copies` is the
    /// number of machines that must run each chunk. `earlier` chunks had run before this command.
    pub fn new(console: Console, lends: bool, copies: u8, earlier: u32) -> ProgressView {
        let now = Instant::now();
        ProgressView {
            console,
            bar: console.bar(),
            began: now,
            last_line: now,
            prepared: now,
            reported_alone: false,
            has_had_peers: false,
            template: "",
            rate: Rate::default(),
            earlier,
            lends,
            copies,
        }
    }

    /// Updates the progress display.
    pub fn update(&mut self, state: &JobView) {
        self.update_bar(state);
        self.has_had_peers |= state.workers > 0;
        // Without browsers, the job may stand still, which is then said anew.
        self.reported_alone &= state.browser_cores == 0 || self.lends;
        if state.delays.preparing() > 0 {
            // A peer that has fetched a program tells only after a while that it unpacks or compiles it.
            self.prepared = Instant::now();
        }
        let is_alone =
            state.workers == 0 && state.browser_cores == 0 && state.sealed < state.chunks;
        if is_alone && !self.reported_alone && self.prepared.elapsed() > REPORTS.alone_after {
            self.reported_alone = true;
            self.report_alone(state);
        }
        if !self.console.shows_bar() && self.last_line.elapsed() > REPORTS.line_every {
            self.last_line = Instant::now();
            self.report_line(state);
        }
    }

    fn update_bar(&mut self, state: &JobView) {
        let template = if state.read.is_some() { SPINNER } else { BAR };
        if template != self.template {
            self.template = template;
            self.bar.set_style(bar_style(template));
        }
        self.bar.set_length(u64::from(state.chunks));
        self.bar.set_position(u64::from(state.sealed));
        self.rate.observe(self.began.elapsed(), state.sealed.max(self.earlier).into());
        let parts = [
            if template == BAR { self.speed(state) } else { None },
            state.read.map(|bytes| self.read_speed(bytes)),
            (state.failed > 0).then(|| format!("{} failed", state.failed)),
            state.combined.map(|(done, of)| format!("combined {done} of {of}")),
            Some(self.describe_workers(state)),
            (state.held_back > 0).then(|| count(state.held_back, "result") + " being checked"),
        ];
        let message = parts.into_iter().flatten().collect::<Vec<_>>().join(" · ");
        let room = usize::from(bar_width())
            .saturating_sub(BAR_COLUMNS + 2 * state.chunks.to_string().len());
        self.bar.set_message(::console::truncate_str(&message, room.max(1), "…").into_owned());
    }

    /// Formats the speed in chunks per second and the remaining time, once they are known.
    fn speed(&self, state: &JobView) -> Option<String> {
        let left = self.rate.seconds_for(state.chunks.saturating_sub(state.sealed).into());
        let left = duration(Duration::from_secs(left.filter(|seconds| *seconds > 0)?));
        Some(format!("{}/s · {left} left", rate(self.rate.per_second()?)))
    }

    /// Names the machines that work on the job. If there are none yet, names the reason.
    fn describe_workers(&self, state: &JobView) -> String {
        let delays = &state.delays;
        let mut text = match (state.workers, self.lends, &delays.here) {
            (0, _, Some(here)) => return summary(here).to_owned(),
            (0, false, None) if state.browser_cores == 0 => {
                let first = delays.lines().into_iter().next();
                return first.unwrap_or_else(|| "waiting for other machines".to_owned());
            }
            _ => self.name_workers(state),
        };
        let working = self.working(state);
        match delays.slowed() {
            0 => {}
            slowed if slowed >= working => text += ", busy with other things",
            slowed => text += &format!(", {slowed} of them busy with other things"),
        }
        if let Some(doing) = preparation(delays) {
            text += &format!(
                ", {} getting ready: {doing}",
                count(delays.preparing() as u64, "machine")
            );
        }
        text
    }

    /// Names the machines that work on the job, such as `2 other machines + this one`.
    fn name_workers(&self, state: &JobView) -> String {
        let peers = count(state.workers as u64, "other machine");
        let browsers = format!("{} of volunteers", count(state.browser_cores.into(), "core"));
        let has_browsers = state.browser_cores > 0;
        let is_here = self.working(state) > state.workers;
        let here = if state.workers > 0 && !has_browsers { "this one" } else { "this machine" };
        let parts = [
            (state.workers > 0 || !has_browsers && !is_here).then_some(peers.as_str()),
            has_browsers.then_some(browsers.as_str()),
            is_here.then_some(here),
        ];
        parts.into_iter().flatten().collect::<Vec<_>>().join(" + ")
    }

    /// Returns the number of machines that work on the job, including this one.
    fn working(&self, state: &JobView) -> usize {
        state.workers + usize::from(self.lends && state.delays.here.is_none())
    }

    /// Reports the progress of the run in one line, without a bar. Further lines name the nodes
    /// that do not work yet.
    fn report_line(&self, state: &JobView) {
        let JobView {
            sealed, chunks, failed, held_back, read, workers, combined, ref delays, ..
        } = *state;
        let seconds = self.began.elapsed().as_secs_f64();
        let slowed = match delays.slowed() {
            0 => String::new(),
            slowed => format!(" ({slowed} busy with other things)"),
        };
        let message = format!(
            "essaim: {sealed} of {}{}{}{}{}, {} working{slowed}, {seconds:.0} s{}",
            count(u64::from(chunks), "chunk"),
            if failed > 0 { format!(", {failed} of them failed") } else { String::new() },
            match held_back {
                0 => String::new(),
                n => format!(", {} being checked", count(n, "result")),
            },
            read.map_or_else(String::new, |bytes| format!(" so far, {}", self.read_speed(bytes))),
            combined.map_or_else(String::new, |(done, of)| format!(", combined {done} of {of}")),
            self.name_workers(state),
            delays.as_rest()
        );
        let mut fields = json!({
            "sealed": sealed,
            "chunks": chunks,
            "failed": failed,
            "held_back": held_back,
            "peers": workers,
            "delays": delays.fields(),
            "seconds": seconds,
        });
        if let Some(bytes) = read {
            fields["read"] = bytes.into();
        }
        if let Some((done, of)) = combined {
            fields["combined"] = json!([done, of]);
        }
        self.console.report(message, "progress", fields);
    }

    /// Describes how many bytes were read, in total and per second.
    fn read_speed(&self, bytes: u64) -> String {
        let per_second = (bytes as f64 / self.began.elapsed().as_secs_f64().max(0.1)) as u64;
        format!("{} read, {}/s", size(bytes), size(per_second))
    }

    fn report_alone(&self, state: &JobView) {
        let connected = state.connected;
        let delays = state.delays.as_rest();
        let fields = json!({
            "connected": connected,
            "lends": self.lends,
            "delays": state.delays.fields(),
        });
        let now = if self.has_had_peers { "any more" } else { "yet" };
        let copies = self.copies;
        let peers = count(connected as u64, "other machine");
        let idle = "and this machine lends nothing (--cpus 0)";
        let (message, hint) = match (self.lends, connected) {
            (true, _) if copies > 1 => (
                format!(
                    "no other machine works on this {now}, and each chunk needs {copies} machines \
                     (--copies){delays}"
                ),
                "run `essaim join` on other machines, in the same swarm, or name a machine with --peer ADDR",
            ),
            (true, _) => {
                (format!("no other machine works on this {now}; this one works alone{delays}"), "")
            }
            (false, _) if let Some(browsers) = state.delays.of_browsers() => {
                (format!("nobody works on this, {idle}{delays}"), browsers.text.hint.as_str())
            }
            (false, 0) => (
                format!("no other machine is connected {now}, {idle}"),
                "run `essaim join` on another machine or in another terminal, in the same swarm (both with \
                 --public, or after `essaim pair`), or name a machine with --peer ADDR",
            ),
            (false, _) => (
                format!("{peers} connected, but none works on this {now}, {idle}{delays}"),
                "run `essaim peers` to see which machines lend cores",
            ),
        };
        self.console.mention(
            format!("essaim: {}", Diagnostic::new(message, hint)),
            "alone",
            fields,
        );
    }

    /// Removes the progress bar from the terminal.
    pub fn finish(&self) {
        self.bar.finish_and_clear();
    }
}
