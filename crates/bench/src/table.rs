//! The benchmark report as a table for a terminal.

use std::fmt::Write;

use essaim_jobs::printable_line;

use crate::format::{UNKNOWN, factor, percent};
use crate::phases::{PHASES, total};
use crate::report::{Report, Spread, Workload, WorkloadRun};

/// Minimum share of a run's time for a phase to be mentioned in the table.
const MIN_SHARE: f64 = 0.01;

/// Returns the benchmark report as a table, at most 80 columns wide.
#[must_use]
pub fn table(report: &Report) -> String {
    let mut out = String::new();
    let machine = &report.machine;
    let _ = writeln!(
        out,
        "{}, {} cores, {}, essaim {}",
        machine.processor, machine.cores, machine.system, machine.version
    );
    let _ = writeln!(out, "{}", report.conditions());
    let _ = writeln!(out, "a machine is a process here, up and warm; last column: largest loss");
    if let Some(reason) = report.lacking_reference() {
        let _ = writeln!(out, "{reason}");
    }
    let words = "speed-up: against one machine; efficiency: against native code, if there is any";
    let _ = writeln!(out, "{words}\n");
    let heads = [
        ["", "", "", "native", "speed", "effi-", "sand-", ""],
        ["workload", "machines", "seconds", "seconds", "-up", "ciency", "box", ""],
    ];
    for head in heads {
        let _ = writeln!(out, "{}", line(head).trim_end());
    }
    for workload in &report.workloads {
        for (at, run) in workload.runs.iter().enumerate() {
            let name = if at == 0 { workload.name.as_str() } else { "" };
            let _ = writeln!(out, "{}", row(name, workload, run));
        }
    }
    for workload in &report.workloads {
        for found in &workload.forecasts {
            let millis = found.latency * 1e3;
            let peers = found.peers.to_string();
            let seconds = three_digits(found.seconds);
            let speedup = factor(found.speedup);
            let efficiency = percent(found.speedup / f64::from(found.peers));
            let rest = format!("simulated, {millis:.0} ms");
            let [native, sandbox] = [UNKNOWN; 2];
            let fields: [&str; 8] =
                [&workload.name, &peers, &seconds, native, &speedup, &efficiency, sandbox, &rest];
            let _ = writeln!(out, "{}", line(fields));
        }
    }
    out
}

fn row(name: &str, workload: &Workload, run: &WorkloadRun) -> String {
    let peers =
        if run.times > 1 { format!("{} x{}", run.peers, run.times) } else { run.peers.to_string() };
    let Spread { median, min, max, .. } = run.seconds;
    let deviation = (max - min) / 2.0 / median.max(1e-9) * 100.0;
    let seconds = format!("{} ±{deviation:.0} %", three_digits(median));
    let native =
        run.native.map_or_else(|| UNKNOWN.to_owned(), |native| three_digits(native.median));
    let sandbox = workload.sandbox.map_or_else(|| UNKNOWN.to_owned(), factor);
    let speedup = factor(run.speedup);
    let efficiency = percent(run.efficiency);
    line([name, &peers, &seconds, &native, &speedup, &efficiency, &sandbox, &largest_loss(run)])
}

fn line([name, peers, seconds, native, speedup, efficiency, sandbox, rest]: [&str; 8]) -> String {
    let name = printable_line(name);
    format!(
        "{name:<10} {peers:>8} {seconds:>12} {native:>7} {speedup:>6} {efficiency:>6} {sandbox:>6}  {rest}"
    )
}

/// Returns the phase in which a run lost the most time, with its share, such as `splitting 5 %`.
/// The time in which chunks run is not a loss.
fn largest_loss(run: &WorkloadRun) -> String {
    let total = total(&run.phases);
    let losses = PHASES.iter().filter(|phase| !phase.is_work);
    let losses = losses.map(|phase| (phase.name, (phase.seconds)(&run.phases)));
    match losses.max_by(|one, other| one.1.total_cmp(&other.1)) {
        Some((phase, seconds)) if total > 0.0 && seconds / total >= MIN_SHARE => {
            format!("{phase} {:.0} %", seconds / total * 100.0)
        }
        _ => UNKNOWN.to_owned(),
    }
}

/// Formats a time in seconds with at least three digits.
fn three_digits(seconds: f64) -> String {
    match seconds {
        seconds if seconds >= 100.0 => format!("{seconds:.0}"),
        seconds if seconds >= 10.0 => format!("{seconds:.1}"),
        seconds if seconds >= 1.0 => format!("{seconds:.2}"),
        seconds => format!("{seconds:.3}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::html::{page, sample};
    use crate::phases::Phase;

    #[test]
    fn the_table_has_the_words_of_the_page() {
        let mut report = sample::report(2);
        report.scale = 0.1;
        let run = &mut report.workloads[4].runs[1];
        run.speedup = f64::NAN;
        run.efficiency = f64::NAN;
        let table = table(&report);
        let page = page(&report);
        let speedup = factor(report.workloads[5].runs[1].speedup);
        for words in ["medians of 5 rounds, with 0.1 times the usual work", UNKNOWN, &speedup] {
            assert!(table.contains(words) && page.contains(words), "{words:?} is not in {table}");
        }
        let is_in_both = |phase: &Phase| table.contains(phase.name) && page.contains(phase.name);
        assert!(PHASES.iter().any(is_in_both), "{table}");
        assert!(table.lines().all(|line| line.chars().count() <= 80), "{table}");
        // An impossible speed-up is no headline.
        assert!(page.contains("are impossible, and left out") && !page.contains("NaN"));
    }
}
