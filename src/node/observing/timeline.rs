//! Timeline of the user's latest steps, and what limits them.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// Maximum number of the ended runs in a timeline.
const RUNS: usize = 500;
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

/// Record from which timelines are made.
#[derive(Debug, Default)]
pub struct Chronicle {
    ended: VecDeque<StepRun>,
    bytes: (u64, u64),
    /// Seconds that cores have spent computing, waiting for files, and without a step.
    spent: [f64; 3],
}

impl Chronicle {
    /// Adds a run that has ended.
    pub fn add(&mut self, run: StepRun) {
        self.bytes = (self.bytes.0 + run.bytes_in, self.bytes.1 + run.bytes_out);
        self.ended.drain(..self.ended.len().saturating_sub(RUNS - 1));
        self.ended.push_back(run);
    }

    /// Notes how `cores` cores were used for a time. Each of the `runs` comes with its number of cores.
    pub fn sample<'a>(
        &mut self,
        time: Duration,
        cores: u32,
        runs: impl Iterator<Item = (&'a StepRun, u16)>,
    ) {
        let (mut computing, mut moving) = (0, 0);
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
        for (spent, cores) in
            self.spent.iter_mut().zip([computing, moving, cores.saturating_sub(computing + moving)])
        {
            *spent = *spent * kept + f64::from(cores) * time.as_secs_f64();
        }
    }

    /// Returns a timeline with the ended runs, and with those that go on.
    pub fn timeline(&self, going: impl Iterator<Item = StepRun>) -> Timeline {
        let all: f64 = self.spent.iter().sum();
        let [computing, moving, idle] = self.spent.map(|spent| spent / all);
        let percent = |share: f64| (share * 100.0).round();
        let limit = if all < 1.0 {
            String::new()
        } else if computing >= BUSY {
            format!(
                "the cores, which compute {} % of the time: more machines would help",
                percent(computing)
            )
        } else if moving >= idle {
            format!("the network: the cores wait for files {} % of the time", percent(moving))
        } else {
            format!(
                "too few steps at once: the cores have none {} % of the time; raise -j, or split long steps",
                percent(idle)
            )
        };
        let runs = self.ended.iter().cloned().chain(going).collect();
        Timeline {
            bytes_in: self.bytes.0,
            bytes_out: self.bytes.1,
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
            let mut chronicle = Chronicle::default();
            chronicle.sample(Duration::from_secs(1), 4, runs.iter().map(|run| (*run, 1)));
            chronicle.timeline(std::iter::empty()).limit
        };
        let fetching = StepRun { bytes_in: 1 << 20, ..StepRun::default() };
        let computing = StepRun { started: Some(0.0), ..fetching.clone() };
        assert!(limit(&[&computing; 3]).starts_with("the cores, which compute 75 %"));
        assert!(limit(&[&computing, &fetching, &fetching]).contains("wait for files 50 %"));
        assert!(limit(&[&fetching]).contains("wait for files 100 %"));
        assert!(limit(&[&computing]).contains("have none 75 %"));
    }
}
