//! Chart of the soak over time, readable on a light and a dark background: makespans of the jobs,
//! and memory and disk space of the honest nodes.

use std::fmt::Write as _;
use std::time::Duration;

use crate::job::AUTHORS;
use crate::nodes::{DISK_BYTES, Sample};
use crate::report::{MEMORY_BYTES, Report, mib};

const TITLE: &str = "Twenty honest nodes, later among ten hostile ones (shaded)";
const LEFT: f64 = 64.0;
const WIDTH: f64 = 620.0;
const HEIGHT: f64 = 150.0;
/// Height of a panel with its title, its legend and the space below.
const PANEL: f64 = 230.0;
const TOP: f64 = 64.0;
const COLOURS: [&str; 2] = ["#e0600f", "#2b83ba"];

/// Part of the chart with an axis of its own.
struct Panel {
    title: &'static str,
    /// Value that the curves must not exceed, if there is one.
    limit: Option<f64>,
    lines: Vec<Line>,
}

/// A curve. Each of its points consists of a time in minutes and a value.
struct Line {
    name: String,
    points: Vec<(f64, f64)>,
}

/// Draws the results as an SVG chart.
pub fn draw(report: &Report) -> String {
    let jobs = || report.quiet.jobs.iter().chain(&report.attacked.jobs);
    let makespans = AUTHORS.map(|(author, _)| {
        let jobs = jobs().filter(|job| job.author == author);
        let points = jobs.map(|job| (minutes(job.at), job.makespan.as_secs_f64())).collect();
        Line { name: author.to_owned(), points }
    });
    let of_nodes = |title, limit, bytes: fn(&Sample) -> &Vec<u64>| {
        let curve = |name: &str, of: fn(&[u64]) -> f64| {
            let points =
                report.samples.iter().map(|sample| (minutes(sample.at), of(bytes(sample))));
            Line { name: name.to_owned(), points: points.collect() }
        };
        let lines = vec![curve("the largest node", most), curve("median", middle)];
        Panel { title, limit: Some(mib(limit)), lines }
    };
    let panels = [
        Panel { title: "Time of a job, seconds", limit: None, lines: makespans.into() },
        of_nodes("Resident memory of an honest node, MiB", MEMORY_BYTES, |sample| &sample.resident),
        of_nodes("Disk space that an honest node uses for others, MiB", DISK_BYTES, |sample| {
            &sample.disk
        }),
    ];
    let points = panels.iter().flat_map(|panel| &panel.lines).flat_map(|line| &line.points);
    let end = points.map(|(minutes, _)| *minutes).fold(1.0, f64::max);
    let height = TOP + PANEL * panels.len() as f64;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 720 {height}\" width=\"720\" \
         height=\"{height}\" role=\"img\">\n\
         <title>{TITLE}</title>\n\
         <style>text{{font:13px sans-serif;fill:#222}}.grid{{stroke:#ccc}}\
         .title{{font-weight:bold}}.limit{{stroke:#c22;stroke-dasharray:6 4}}\
         .attack{{fill:#c22;fill-opacity:.08}}\
         @media(prefers-color-scheme:dark){{text{{fill:#ddd}}.grid{{stroke:#444}}}}</style>\n\
         <text class=\"title\" x=\"374\" y=\"20\" text-anchor=\"middle\">{TITLE}</text>\n"
    );
    for (number, panel) in panels.iter().enumerate() {
        let top = TOP + PANEL * number as f64;
        draw_panel(&mut svg, panel, top, minutes(report.attack_at), end);
    }
    svg.push_str("</svg>\n");
    svg
}

/// Draws one panel. The attack begins at the time `attack`, and the time axis ends at `end`, both
/// in minutes.
fn draw_panel(svg: &mut String, panel: &Panel, top: f64, attack: f64, end: f64) {
    let values = panel.lines.iter().flat_map(|line| &line.points).map(|(_, value)| *value);
    let most = 1.1 * values.chain(panel.limit).fold(1.0, f64::max);
    let x = |minutes: f64| LEFT + WIDTH * minutes / end;
    let y = |value: f64| top + HEIGHT - HEIGHT * value / most;
    let _ = writeln!(
        svg,
        "<text class=\"title\" x=\"374\" y=\"{:.1}\" text-anchor=\"middle\">{}</text>\n\
         <rect class=\"attack\" x=\"{:.1}\" y=\"{top:.1}\" width=\"{:.1}\" height=\"{HEIGHT}\"/>",
        top - 8.0,
        panel.title,
        x(attack),
        x(end) - x(attack)
    );
    for value in marks(most) {
        let at = y(value);
        let _ = writeln!(
            svg,
            "<path class=\"grid\" d=\"M{LEFT} {at:.1}h{WIDTH}\"/>\
             <text x=\"58\" y=\"{:.1}\" text-anchor=\"end\">{value}</text>",
            at + 4.0
        );
    }
    for minutes in marks(end) {
        let _ = writeln!(
            svg,
            "<text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{minutes} min</text>",
            x(minutes),
            top + HEIGHT + 18.0
        );
    }
    if let Some(limit) = panel.limit {
        let _ = writeln!(svg, "<path class=\"limit\" d=\"M{LEFT} {:.1}h{WIDTH}\"/>", y(limit));
    }
    for ((number, line), colour) in panel.lines.iter().enumerate().zip(COLOURS) {
        let points =
            line.points.iter().map(|(at, value)| format!("{:.1},{:.1}", x(*at), y(*value)));
        let points: Vec<String> = points.collect();
        let left = LEFT + 200.0 * number as f64;
        let below = top + HEIGHT + 40.0;
        let _ = writeln!(
            svg,
            "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\" points=\"{}\"/>\n\
             <rect x=\"{left}\" y=\"{:.1}\" width=\"12\" height=\"12\" fill=\"{colour}\"/>\
             <text x=\"{}\" y=\"{below:.1}\">{}</text>",
            points.join(" "),
            below - 11.0,
            left + 18.0,
            line.name
        );
    }
}

/// Returns the values that an axis from 0 to `end` shows, about four to ten in number.
fn marks(end: f64) -> impl Iterator<Item = f64> {
    let power = 10_f64.powf((end / 4.0).log10().floor());
    let step = [5.0, 2.0, 1.0].map(|factor| factor * power);
    let step = step.into_iter().find(|step| 4.0 * step <= end).unwrap_or(power);
    let value = move |number: u32| (1e3 * f64::from(number) * step).round() / 1e3;
    (0..).map(value).take_while(move |value| *value <= end)
}

fn minutes(time: Duration) -> f64 {
    time.as_secs_f64() / 60.0
}

fn most(bytes: &[u64]) -> f64 {
    mib(bytes.iter().max().copied().unwrap_or(0))
}

fn middle(bytes: &[u64]) -> f64 {
    let mut sorted = bytes.to_vec();
    sorted.sort_unstable();
    mib(sorted.get(sorted.len() / 2).copied().unwrap_or(0))
}
