//! Timeline of the user's latest steps, and what limits them.

use std::collections::VecDeque;
use std::path::Path;
use std::time::Duration;

use essaim_base::{private_files, saved};
use essaim_store::timeline_file;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::write_to_disk;

/// Maximum number of the ended runs in a timeline.
const RUNS: usize = 500;
/// Maximum length of a saved timeline, in bytes.
const SAVED_BYTES: u64 = 16 << 20;
/// Share of the cores' time in which they must compute to be the limit.
const BUSY: f64 = 0.75;
/// Time after which the use of the cores counts half for the limit.
const HALF_LIFE: Duration = Duration::from_secs(60);

/// Latest steps of `essaim exec`. Times are in seconds since the start of the node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct Timeline {
    /// Present time.
    pub now: f64,
    /// True while the node has open jobs. They close half a minute after their last steps.
    pub is_open: bool,
    /// Number of the steps that wait for a machine.
    pub waiting: u64,
    /// Number of the steps that have ended.
    pub ended: u64,
    /// Bytes of all inputs that machines had to fetch. Files below 256 KiB count each time.
    pub bytes_in: u64,
    /// Bytes of all outputs that have come from other machines.
    pub bytes_out: u64,
    /// Sentence about what keeps the steps from ending sooner. Empty if that is not known.
    pub limit: String,
    /// The latest runs that have ended, and then those that go on.
    pub runs: Vec<StepRun>,
}

impl Timeline {
    /// Saves the timeline in a home folder, in the place of an earlier one. An error is only logged.
    pub(crate) async fn save(self, home: &Path) {
        let path = timeline_file(home);
        let bytes = serde_json::to_vec(&self).unwrap_or_default();
        let write = move || private_files::replace(&path, &bytes);
        write_to_disk("the timeline of the steps was not saved", write).await;
    }

    /// Returns the timeline that a node has saved in a home folder, as it is now: what went on then has ended. Blocks.
    #[must_use]
    pub fn saved(home: &Path) -> Option<Timeline> {
        let path = timeline_file(home);
        let mut saved: Timeline =
            serde_json::from_slice(&saved::whole::read(&path, SAVED_BYTES).ok()?).ok()?;
        saved.runs.retain(|run| run.ended.is_some());
        let age = path.metadata().ok()?.modified().ok()?.elapsed().unwrap_or_default();
        Some(Timeline { now: saved.now + age.as_secs_f64(), is_open: false, waiting: 0, ..saved })
    }

    /// Returns the time since the last step has ended, in seconds. Returns `None` if there were no steps.
    #[must_use]
    pub fn age(&self) -> Option<f64> {
        let ends = self.runs.iter().map(|run| run.ended.unwrap_or(self.now));
        let last = ends.chain((self.waiting > 0).then_some(self.now)).reduce(f64::max)?;
        Some(self.now - last)
    }
}

/// Run of a step on one machine.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub struct StepRun {
    /// Name of the step.
    pub name: String,
    /// Short identifier and name of the machine.
    pub machine: String,
    /// Time at which the machine got the step, and began to fetch its inputs.
    pub placed: f64,
    /// Time at which the command began. A short one may never tell.
    pub started: Option<f64>,
    /// Time at which the command ended, and its output set out.
    pub ran: Option<f64>,
    /// Time at which the output was here, or the run was given up.
    pub ended: Option<f64>,
    /// True if the run has ended without an output, or with another exit status than 0.
    pub has_failed: bool,
    /// Bytes of the inputs that the machine did not hold.
    pub bytes_in: u64,
    /// Bytes of the output, unless this machine has run the step.
    pub bytes_out: u64,
}

/// Reason why steps do not use more machines at some time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delay {
    /// Each step has a machine.
    None,
    /// Some steps wait for a machine.
    Waiting,
    /// No other machine takes the steps yet, and some are joining.
    Joining,
}

/// Record from which timelines are made.
#[derive(Debug, Default)]
pub struct TimelineRecorder {
    ended: VecDeque<StepRun>,
    bytes_in: u64,
    bytes_out: u64,
    /// Seconds that cores have spent computing, waiting for files, free while steps were waiting, and free otherwise.
    spent: [f64; 4],
    /// Seconds in which there were steps.
    seconds: f64,
    /// Part of these seconds in which the other machines were joining.
    joining_seconds: f64,
}

impl TimelineRecorder {
    /// Adds a run that has ended.
    pub fn add(&mut self, run: StepRun) {
        self.bytes_in += run.bytes_in;
        self.bytes_out += run.bytes_out;
        self.ended.drain(..self.ended.len().saturating_sub(RUNS - 1));
        self.ended.push_back(run);
    }

    /// Notes how `cores` cores were used for a time. Each of the `runs` comes with its number of cores.
    pub fn sample<'a>(
        &mut self,
        time: Duration,
        cores: u32,
        runs: impl Iterator<Item = (&'a StepRun, u16)>,
        delay: Delay,
    ) {
        let mut computing = 0;
        let mut moving = 0;
        for (run, cores) in runs {
            let is_moving = if run.ran.is_some() {
                run.bytes_out > 0
            } else {
                run.started.is_none() && run.bytes_in > 0
            };
            *if is_moving { &mut moving } else { &mut computing } += u32::from(cores);
        }
        // While nothing computes, all cores wait for the files.
        let moving = if computing == 0 && moving > 0 {
            cores
        } else {
            moving.min(cores.saturating_sub(computing))
        };
        let kept = 0.5_f64.powf(time.div_duration_f64(HALF_LIFE));
        self.seconds = self.seconds * kept + time.as_secs_f64();
        self.joining_seconds *= kept;
        if delay == Delay::Joining {
            self.joining_seconds += time.as_secs_f64();
        }
        let free = cores.saturating_sub(computing + moving);
        let unfit = if delay == Delay::Waiting { free } else { 0 };
        for (spent, cores) in self.spent.iter_mut().zip([computing, moving, unfit, free - unfit]) {
            *spent = *spent * kept + f64::from(cores) * time.as_secs_f64();
        }
    }

    /// Returns a timeline with the ended runs, and with those that go on.
    pub fn timeline(&self, going: impl Iterator<Item = StepRun>) -> Timeline {
        let all: f64 = self.spent.iter().sum();
        let [computing, moving, unfit, idle] = self.spent.map(|spent| spent / all);
        let percent = |share: f64| (share * 100.0).round();
        let limit = if self.joining_seconds > self.seconds / 2.0 {
            format!(
                "the other machines, which were still joining {} % of the time",
                percent(self.joining_seconds / self.seconds)
            )
        } else if all < 1.0 {
            String::new()
        } else if computing >= BUSY {
            format!(
                "the cores, which compute {} % of the time: more machines would help",
                percent(computing)
            )
        } else if moving >= idle.max(unfit) {
            format!("the network: the cores wait for files {} % of the time", percent(moving))
        } else if unfit >= idle {
            format!(
                "machines that are not ready for the waiting steps, or do not fit them: the cores are free {} % of the time",
                percent(unfit)
            )
        } else {
            format!(
                "too few steps at once: the cores have none {} % of the time; raise -j, or split long steps",
                percent(idle)
            )
        };
        let runs = self.ended.iter().cloned().chain(going).collect();
        Timeline {
            bytes_in: self.bytes_in,
            bytes_out: self.bytes_out,
            limit,
            runs,
            ..Timeline::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_what_the_cores_spend_their_time_on() {
        let limit = |runs: &[&StepRun]| {
            let mut recorder = TimelineRecorder::default();
            recorder.sample(
                Duration::from_secs(1),
                4,
                runs.iter().map(|run| (*run, 1)),
                Delay::None,
            );
            recorder.timeline(std::iter::empty()).limit
        };
        let fetching = StepRun { bytes_in: 1 << 20, ..StepRun::default() };
        let computing = StepRun { started: Some(0.0), ..fetching.clone() };
        assert!(limit(&[&computing; 3]).starts_with("the cores, which compute 75 %"));
        assert!(limit(&[&computing, &fetching, &fetching]).contains("wait for files 50 %"));
        assert!(limit(&[&fetching]).contains("wait for files 100 %"));
        assert!(limit(&[&computing]).contains("have none 75 %"));
    }

    #[test]
    fn more_steps_are_advised_only_if_nothing_delays_the_present_ones() {
        let mut recorder = TimelineRecorder::default();
        let mut limit = |seconds, delay| {
            recorder.sample(Duration::from_secs(seconds), 4, std::iter::empty(), delay);
            recorder.timeline(std::iter::empty()).limit
        };
        assert!(limit(1, Delay::Joining).contains("still joining 100 %"));
        assert!(limit(3, Delay::Waiting).contains("not ready for the waiting steps"));
        assert!(limit(9, Delay::None).contains("raise -j"));
    }
}
