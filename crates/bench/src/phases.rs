//! Phases of a benchmark run, such as splitting, with their names in all reports for people.

use crate::report::Phases;

/// Phase of a benchmark run, such as splitting.
pub struct Phase {
    /// CSS class of the phase in the HTML report.
    pub class: &'static str,
    /// Name of the phase in reports.
    pub name: &'static str,
    /// Explanation of the phase in the legend.
    pub meaning: &'static str,
    /// True if the phase is work, and not a loss.
    pub is_work: bool,
    /// Function that returns the time spent in the phase, in seconds.
    pub seconds: fn(&Phases) -> f64,
}

/// All phases of a benchmark run, in the order of the bar charts.
pub const PHASES: [Phase; 5] = [
    Phase {
        class: "cut",
        name: "splitting",
        meaning: "splitting the input into chunks, and running parts of it to find out how large \
                  chunks should be",
        is_work: false,
        seconds: |phases| phases.split,
    },
    Phase {
        class: "start",
        name: "starting",
        meaning: "announcing the job to the machines, sending them the program and compiling it, \
                  until the first chunk runs",
        is_work: false,
        seconds: |phases| phases.start,
    },
    Phase {
        class: "run",
        name: "running",
        meaning: "the work itself: processor time of the chunks, divided by the number of machines",
        is_work: true,
        seconds: |phases| phases.run,
    },
    Phase {
        class: "between",
        name: "waiting",
        meaning: "everything else: waiting for input or for the processor, sending results",
        is_work: false,
        seconds: |phases| phases.other,
    },
    Phase {
        class: "tail",
        name: "tail",
        meaning: "at the end, when some machines had no chunk left while others still ran",
        is_work: false,
        seconds: |phases| phases.tail,
    },
];

/// Returns the total time of a run: the sum of its phases.
pub fn total(phases: &Phases) -> f64 {
    PHASES.iter().map(|phase| non_negative((phase.seconds)(phases))).sum()
}

/// Replaces a negative or unknown number with zero.
pub fn non_negative(figure: f64) -> f64 {
    if figure.is_finite() { figure.max(0.0) } else { 0.0 }
}
