//! Functions that draw SVG charts of benchmark results into the folder `docs/pictures`. The charts
//! are readable on a light and a dark background. The same figures give the same bytes.

use std::fmt::Write as _;
use std::path::Path;

/// Part of a chart, with curves on two logarithmic axes.
pub struct Panel {
    pub title: String,
    pub lines: Vec<Line>,
    /// Smallest and largest value on the vertical axis.
    pub range: (f64, f64),
    /// Text after each value on the vertical axis, such as ` %`.
    pub unit: &'static str,
}

/// Horizontal axis of a chart.
pub struct Axis {
    pub name: &'static str,
    /// Function that formats a value on the axis.
    pub label: fn(f64) -> String,
}

pub struct Line {
    pub name: String,
    pub points: Vec<(f64, f64)>,
}

/// Bar of a chart, divided into parts that are given in percent.
pub struct Bar {
    pub name: String,
    pub parts: [f64; 6],
}

/// Folder of the charts, relative to the root of the repository.
const FOLDER: &str = "docs/pictures";
/// Colours with sufficient contrast on white and on black.
const COLOURS: [&str; 6] = ["#e0600f", "#2b83ba", "#5aa02c", "#9467bd", "#c2408e", "#8a8a8a"];
const STYLE: &str = "<style>text{font:13px sans-serif;fill:#222}.axis{stroke:#666}.grid{stroke:#ccc}\
     .title{font-weight:bold}@media(prefers-color-scheme:dark){text{fill:#ddd}.axis{stroke:#999}.grid{stroke:#444}}</style>\n";
const WIDTH: f64 = 380.0;
const HEIGHT: f64 = 260.0;
/// Distance between two panels, with space for the values on the vertical axis.
const GAP: f64 = 76.0;

/// Draws panels of curves side by side.
pub fn lines(file: &str, title: &str, axis: &Axis, panels: &[Panel]) -> Result<(), String> {
    let left = 64.0;
    let top = 56.0;
    let all = panels.iter().flat_map(|panel| &panel.lines).flat_map(|line| &line.points);
    let mut places: Vec<f64> = all.map(|(place, _)| *place).collect();
    places.sort_by(f64::total_cmp);
    places.dedup();
    let (Some(first), Some(last)) = (places.first().copied(), places.last().copied()) else {
        return Err("nothing to draw".to_owned());
    };
    let x = |place: f64| WIDTH * (place / first).ln() / (last / first).ln().max(1e-9);
    let total = (left + (WIDTH + GAP) * panels.len() as f64, top + HEIGHT + 76.0);
    let mut svg = open(total, title);
    for (number, panel) in panels.iter().enumerate() {
        let (least, most) = panel.range;
        let highest = panel.lines.iter().flat_map(|line| &line.points).map(|(_, value)| *value);
        let highest = highest.fold(least, f64::max).min(most);
        let decades = (highest.log10().ceil() - least.log10()).max(1.0);
        let y = |value: f64| HEIGHT - HEIGHT * (value.max(least) / least).log10() / decades;
        let unit = panel.unit;
        let _ = writeln!(
            svg,
            "<g transform=\"translate({:.1} {top})\">",
            left + (WIDTH + GAP) * number as f64
        );
        let _ = writeln!(
            svg,
            "<text class=\"title\" x=\"{:.1}\" y=\"-8\" text-anchor=\"middle\">{}</text>",
            WIDTH / 2.0,
            panel.title
        );
        for decade in 0..=decades as i32 {
            let value = least * 10_f64.powi(decade);
            let _ = writeln!(
                svg,
                "<path class=\"grid\" d=\"M0 {0:.1}H{WIDTH}\"/><text x=\"-6\" y=\"{1:.1}\" text-anchor=\"end\">{value}{unit}</text>",
                y(value),
                y(value) + 4.0
            );
        }
        for place in &places {
            let _ = writeln!(
                svg,
                "<path class=\"axis\" d=\"M{0:.1} {HEIGHT}v5\"/><text x=\"{0:.1}\" y=\"{1:.1}\" text-anchor=\"middle\">{2}</text>",
                x(*place),
                HEIGHT + 18.0,
                (axis.label)(*place)
            );
        }
        let _ = writeln!(svg, "<path class=\"axis\" fill=\"none\" d=\"M0 0V{HEIGHT}H{WIDTH}\"/>");
        let _ = writeln!(
            svg,
            "<text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{}</text>",
            WIDTH / 2.0,
            HEIGHT + 36.0,
            axis.name
        );
        for (line, colour) in panel.lines.iter().zip(COLOURS) {
            let points: Vec<String> = line
                .points
                .iter()
                .map(|(place, value)| format!("{:.1},{:.1}", x(*place), y(*value)))
                .collect();
            let _ = writeln!(
                svg,
                "<polyline fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\" points=\"{}\"/>",
                points.join(" ")
            );
            for (place, value) in &line.points {
                let _ = writeln!(
                    svg,
                    "<circle cx=\"{:.1}\" cy=\"{:.1}\" r=\"3\" fill=\"{colour}\"><title>{}: {value:.2}{unit} at {}</title></circle>",
                    x(*place),
                    y(*value),
                    line.name,
                    (axis.label)(*place)
                );
            }
        }
        svg.push_str("</g>\n");
    }
    let names: Vec<&str> = panels[0].lines.iter().map(|line| line.name.as_str()).collect();
    legend(&mut svg, &names, (left, top + HEIGHT + 60.0));
    close(svg, file)
}

/// Draws horizontal bars that consist of parts.
pub fn bars(file: &str, title: &str, parts: &[&str], bars: &[Bar]) -> Result<(), String> {
    let left = 170.0;
    let top = 40.0;
    let width = 620.0;
    let high = 24.0;
    let most = bars.iter().map(|bar| bar.parts.iter().sum::<f64>()).fold(1.0, f64::max).ceil();
    let bottom = top + high * bars.len() as f64;
    let mut svg = open((left + width + 40.0, bottom + 76.0), title);
    let step = if most > 10.0 { 5 } else { 1 };
    for percent in (0..=most as u32).step_by(step) {
        let x = left + width * f64::from(percent) / most;
        let _ = writeln!(
            svg,
            "<path class=\"grid\" d=\"M{x:.1} {top}V{bottom}\"/><text x=\"{x:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{percent} %</text>",
            bottom + 16.0
        );
    }
    for (number, bar) in bars.iter().enumerate() {
        let y = top + high * number as f64;
        let _ = writeln!(
            svg,
            "<text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"end\">{}</text>",
            left - 8.0,
            y + 16.0,
            bar.name
        );
        let mut x = left;
        for ((part, name), colour) in bar.parts.iter().zip(parts).zip(COLOURS) {
            let long = width * part / most;
            let _ = writeln!(
                svg,
                "<rect x=\"{x:.1}\" y=\"{:.1}\" width=\"{long:.1}\" height=\"{:.1}\" fill=\"{colour}\"><title>{name}: {part:.2} %</title></rect>",
                y + 3.0,
                high - 6.0
            );
            x += long;
        }
    }
    let _ = writeln!(
        svg,
        "<text x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"middle\">of the useful work</text>",
        left + width / 2.0,
        bottom + 34.0
    );
    legend(&mut svg, parts, (left, bottom + 60.0));
    close(svg, file)
}

fn open((width, height): (f64, f64), title: &str) -> String {
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {width} {height}\" width=\"{width}\" height=\"{height}\" role=\"img\">\n"
    );
    let _ = writeln!(svg, "<title>{title}</title>");
    svg.push_str(STYLE);
    let _ = writeln!(
        svg,
        "<text class=\"title\" x=\"{:.1}\" y=\"20\" text-anchor=\"middle\">{title}</text>",
        width / 2.0
    );
    svg
}

fn legend(svg: &mut String, names: &[&str], (mut x, y): (f64, f64)) {
    for (name, colour) in names.iter().zip(COLOURS) {
        let _ = writeln!(
            svg,
            "<rect x=\"{x:.1}\" y=\"{:.1}\" width=\"12\" height=\"12\" fill=\"{colour}\"/><text x=\"{:.1}\" y=\"{y:.1}\">{name}</text>",
            y - 11.0,
            x + 18.0
        );
        x += 48.0 + 7.0 * name.chars().count() as f64;
    }
}

fn close(mut svg: String, file: &str) -> Result<(), String> {
    svg.push_str("</svg>\n");
    let mut folders = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().map(|it| it.join(FOLDER));
    let path = folders.find(|it| it.is_dir()).ok_or(format!("no folder {FOLDER}"))?.join(file);
    std::fs::write(&path, svg).map_err(|error| format!("{}: {error}", path.display()))?;
    println!("drawn: {FOLDER}/{file}");
    Ok(())
}
