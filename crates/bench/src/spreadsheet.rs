//! The benchmark report as comma-separated values (CSV).

use essaim_jobs::printable_line;

use crate::report::{Report, Spread, Workload, WorkloadRun};

const HEADING: [&str; 17] = [
    "work",
    "items",
    "peers",
    "times",
    "seconds",
    "least",
    "most",
    "native",
    "speedup",
    "efficiency",
    "sandbox",
    "chunks",
    "cut",
    "start",
    "run",
    "tail",
    "between",
];

/// Returns the benchmark report as CSV: a heading, and one line per run. The format is that of RFC
/// 4180, with line feeds. Unknown figures are empty fields.
///
/// # Errors
/// Returns the error of the CSV writer, which can only be a bug, as it writes to memory.
pub fn csv(report: &Report) -> Result<Vec<u8>, csv::Error> {
    let mut writer = csv::Writer::from_writer(Vec::new());
    writer.write_record(HEADING)?;
    for workload in &report.workloads {
        for run in &workload.runs {
            writer.write_record(fields(workload, run))?;
        }
    }
    writer.into_inner().map_err(|error| error.into_error().into())
}

fn fields(workload: &Workload, run: &WorkloadRun) -> [String; HEADING.len()] {
    let optional = |value: Option<f64>| value.map_or_else(String::new, |value| value.to_string());
    let possible = |figure: f64| optional(Some(figure).filter(|figure| figure.is_finite()));
    let Spread { median, min, max, .. } = run.seconds;
    let [split, start, busy, tail, other] = run.phases.named().map(|(_, value)| value.to_string());
    [
        text(&workload.name),
        workload.items.map_or_else(String::new, |items| (items * u64::from(run.times)).to_string()),
        run.peers.to_string(),
        run.times.to_string(),
        median.to_string(),
        min.to_string(),
        max.to_string(),
        optional(run.native.map(|native| native.median)),
        possible(run.speedup),
        possible(run.efficiency),
        possible(workload.sandbox.unwrap_or(f64::NAN)),
        run.chunks.to_string(),
        split,
        start,
        busy,
        tail,
        other,
    ]
}

/// Escapes a name, such as that of a user's program. Spreadsheets take some names for formulas and
/// run them. An apostrophe before these names prevents this.
fn text(name: &str) -> String {
    let name = printable_line(name);
    let is_formula = name.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠']);
    if is_formula { format!("'{name}") } else { name }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::html::sample;

    #[test]
    fn each_run_is_a_line_and_names_are_quoted() {
        let mut report = sample::report(2);
        report.workloads.truncate(1);
        report.workloads[0].name = "mine, \"v2\"".to_owned();
        let text = String::from_utf8(csv(&report).unwrap()).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 1 + report.workloads[0].runs.len());
        assert!(lines[0].starts_with("work,items,peers,times,seconds,least,most,native,"));
        assert!(lines[1].starts_with("\"mine, \"\"v2\"\"\",200000,1,1,"), "{}", lines[1]);
    }

    #[test]
    fn a_name_is_neither_a_formula_nor_a_control_sequence() {
        assert_eq!(text("=HYPERLINK(\"http://a\")"), "'=HYPERLINK(\"http://a\")");
        assert_eq!([text("-1+2"), text("@a"), text("n-body")], ["'-1+2", "'@a", "n-body"]);
        assert_eq!(text("\t=1\x1b[2J\r\n"), r"\t=1\u001b[2J\u000d\n");
    }
}
