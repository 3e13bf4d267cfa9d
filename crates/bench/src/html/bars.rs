//! Bar charts of the efficiency and the phases of each benchmark run. Each workload has a card, and
//! each run a row.

use maud::{Html, html};

use super::figures::{Text, peers, seconds};
use crate::format::percent;
use crate::phases::{PHASES, non_negative, total};
use crate::report::{Workload, WorkloadRun};

/// Height of a row in the bar charts, in pixels. The next constant is the height of a row's bar.
const ROW: usize = 22;
const BAR: usize = 14;
/// Approximate width of a letter in the labels of the bar charts, in pixels.
const LETTER: usize = 7;
/// Maximum value on the axis of the efficiency chart.
const MAX_EFFICIENCY: f64 = 2.0;
/// Minimum width of a bar segment labelled with its percentage, as a fraction of the bar.
const SHARE_WITH_FIGURE: f64 = 0.19;

/// Draws a bar chart of the efficiency of each run.
pub fn efficiency(workloads: &[Workload]) -> Html {
    let max = workloads
        .iter()
        .flat_map(|workload| &workload.runs)
        .map(|run| non_negative(run.efficiency))
        .fold(1.0, f64::max);
    let scale = (max * 10.0).ceil().min(MAX_EFFICIENCY * 10.0) / 10.0;
    let full = format!("{:.1}%", 100.0 / scale);
    cards(workloads, |name, run, y| {
        let width = (non_negative(run.efficiency) / scale * 100.0).min(100.0);
        let (class, reference) = match run.native {
            Some(_) => ("eff", "of native threads"),
            None => ("eff own", "of one machine, times their number"),
        };
        let figure = percent(run.efficiency);
        html! {
            g {
                title { (Text(name)) ", " (peers(run)) ": " (figure) " " (reference) }
                rect class="track" y=(y) width=(full) height=(BAR) {}
                rect class=(class) y=(y) width=(format!("{width:.1}%")) height=(BAR) {}
                line class="full" x1=(full) x2=(full) y1=(y - 3) y2=(y + BAR + 3) {}
            }
            (value(y, &figure))
        }
    })
}

/// Draws a bar chart that divides the time of each run into its phases.
pub fn phases(workloads: &[Workload]) -> Html {
    cards(workloads, |name, run, y| {
        let total = total(&run.phases);
        let mut end = 0.0;
        let parts = PHASES.each_ref().map(|phase| {
            let time = non_negative((phase.seconds)(&run.phases));
            let start = end;
            let share = time / total.max(f64::MIN_POSITIVE);
            end = start + share;
            (phase, time, start, share)
        });
        html! {
            @for (phase, time, start, share) in parts {
                @if share > 0.0 {
                    rect class=(phase.class) x=(format!("{:.2}%", start * 100.0)) y=(y)
                        width=(format!("{:.2}%", share * 100.0)) height=(BAR) {
                        title {
                            (Text(name)) ", " (peers(run)) ": " (phase.name) " " (seconds(time)) ", " (percent(share))
                        }
                    }
                }
                @if share > SHARE_WITH_FIGURE {
                    text class={ "in " (phase.class) } x=(format!("{:.1}%", (start + share / 2.0) * 100.0)) y=(y + 11) {
                        (percent(share))
                    }
                }
            }
            (value(y, &seconds(total)))
        }
    })
}

/// Lays out a bar chart as one card per workload, with one row per run. `row` draws a run at a
/// given height.
fn cards(workloads: &[Workload], row: impl Fn(&str, &WorkloadRun, usize) -> Html) -> Html {
    let labels =
        workloads.iter().flat_map(|workload| &workload.runs).map(|run| peers(run).chars().count());
    let left = labels.max().unwrap_or(0) * LETTER + 12;
    html! {
        div class="cards" style={ "--left:" (left) "px" } {
            @for workload in workloads.iter().filter(|workload| !workload.runs.is_empty()) {
                div class="card" {
                    h3 { (Text(&workload.name)) }
                    svg class="rows" height=(workload.runs.len() * ROW) role="img" aria-label=(Text(&workload.name)) {
                        @for (at, run) in workload.runs.iter().enumerate() {
                            @let y = at * ROW + (ROW - BAR) / 2;
                            text class="label" x="-8" y=(y + 11) text-anchor="end" { (peers(run)) }
                            (row(&workload.name, run, y))
                        }
                    }
                }
            }
        }
    }
}

/// Writes a value to the right of a bar in a bar chart.
fn value(y: usize, figure: &str) -> Html {
    html! { text class="value" x="100%" dx="8" y=(y + 11) { (figure) } }
}
