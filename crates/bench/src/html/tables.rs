//! Tables of the HTML benchmark report. They have one line per workload, one line per run, and the
//! forecasts.

use std::collections::BTreeSet;

use maud::{Html, html};

use super::figures::{Text, peers, spread};
use super::strong;
use crate::format::{UNKNOWN, count, factor, percent, three_digits};
use crate::report::{Report, Workload};

/// Columns of the summary table, with their meanings.
const MEANINGS: [(&str, &str); 5] = [
    (
        "Speed-up",
        "how many times as fast the most machines were as one machine; the ideal is the number of machines.",
    ),
    (
        "Efficiency",
        "the native time divided by the time of the machines or, without a native form, the speed-up divided by their number.",
    ),
    (
        "Sandbox",
        "the time of one thread as a guest, in WebAssembly, divided by its native time: the price of safety.",
    ),
    (
        "Native",
        "the same work on as many threads of one ordinary process of this machine, without a sandbox or a swarm.",
    ),
    (
        "Machines",
        "the time from the command to the last result, with the machines up and warm; in small the fastest and the slowest round.",
    ),
];

/// Renders the summary table, which has one line per workload.
pub fn summary(report: &Report) -> Html {
    let runs: Vec<_> =
        report.workloads.iter().map(|workload| (workload, strong(workload))).collect();
    let sizes: BTreeSet<u16> =
        runs.iter().flat_map(|(_, runs)| runs).map(|run| run.peers).collect();
    let optional = |figure: Option<String>| figure.unwrap_or_else(|| UNKNOWN.to_owned());
    html! {
        h2 { "In short" }
        div class="scroll" { table {
            thead { tr {
                th { "Workload" }
                th { "Speed-up" small { "on most machines" } }
                th { "Efficiency" small { "on most machines" } }
                th { "Sandbox" small { "one thread" } }
                th { "Native" small { "as many threads" } }
                @for size in &sizes { th { (count((*size).into(), "machine")) } }
            } }
            tbody { @for (workload, runs) in &runs {
                @let last = runs.last();
                tr {
                    th title=(Text(&workload.about)) {
                        (Text(&workload.name))
                        @if let Some(items) = workload.items { small { (count(items, "item")) } }
                    }
                    td class="strong" { (optional(last.map(|run| factor(run.speedup)))) }
                    td class="strong" { (optional(last.map(|run| percent(run.efficiency)))) }
                    td { (optional(workload.sandbox.map(factor))) }
                    td { (spread(last.and_then(|run| run.native.as_ref()))) }
                    @for size in &sizes {
                        @let run = runs.iter().find(|run| run.peers == *size);
                        td { (spread(run.map(|run| &run.seconds))) }
                    }
                }
            } }
        } }
        dl { @for (column, meaning) in MEANINGS { dt { (column) } dd { (meaning) } } }
    }
}

/// Renders the table that forecasts the workloads' speed on more peers. Returns nothing without
/// forecasts.
pub fn forecasts(workloads: &[Workload]) -> Html {
    let found: Vec<_> = workloads
        .iter()
        .flat_map(|workload| workload.forecasts.iter().map(move |found| (workload, found)))
        .collect();
    let Some((_, first)) = found.first() else { return Html::default() };
    html! {
        h2 { "What more machines would give" }
        p class="about" {
            "Nothing of this was run: the costs measured above went through the protocol’s own simulator, \
             with machines of one core each, as fast as this machine’s and "
            (format!("{:.0}", first.latency * 1e3)) " ms apart. The forecast leaves out compiling, and sending the \
             program, inputs and outputs."
        }
        div class="scroll" { table {
            thead { tr {
                th { "Workload" } th { "Machines" } th { "Time" } th { "Ideal" } th { "Speed-up" } th { "Busy" }
                th { "Run twice" }
            } }
            tbody { @for (workload, found) in &found {
                tr {
                    th { (Text(&workload.name)) small { (count(found.chunks.into(), "chunk")) } }
                    td { (found.peers) }
                    td { (three_digits(found.seconds)) " s" }
                    td { (three_digits(found.ideal)) " s" }
                    td class="strong" { (factor(found.speedup)) }
                    td { (percent(found.busy)) }
                    td { (found.run_twice) }
                }
            } }
        } }
    }
}

/// Renders the table of a workload's runs, one per line. Returns nothing without runs.
pub fn runs(workload: &Workload) -> Html {
    if workload.runs.is_empty() {
        return Html::default();
    }
    html! {
        div class="scroll" { table {
            thead { tr {
                th { "Run" } th { "Time" } th { "Native" } th { "Speed-up" } th { "Efficiency" } th { "Chunks" }
            } }
            tbody { @for run in &workload.runs {
                tr {
                    td { (peers(run)) }
                    td { (spread(Some(&run.seconds))) }
                    td { (spread(run.native.as_ref())) }
                    td { (factor(run.speedup)) }
                    td { (percent(run.efficiency)) }
                    td { (run.chunks) }
                }
            } }
        } }
    }
}
