//! Plot of the speed-up over the number of peers, with one line per workload. The ideal, on which
//! each peer counts in full, is drawn too.

use std::collections::BTreeSet;

use maud::{Html, html};

use super::figures::{Text, shortened};
use crate::format::factor;

/// Width and height of the plot's inner area, which contains the lines. The next constants are the
/// position of the area, and the size of the whole plot. Names stand to the right of the area.
const AREA_WIDTH: f64 = 330.0;
const AREA_HEIGHT: f64 = 300.0;
const AREA_LEFT: f64 = 60.0;
const AREA_TOP: f64 = 14.0;
const PLOT_WIDTH: f64 = 580.0;
const PLOT_HEIGHT: f64 = 362.0;
/// Minimum number of peers for logarithmic axes in the speed-up plot.
const LOGARITHMIC_FROM: u16 = 9;
/// Minimum start value of a logarithmic speed-up axis.
const MIN_SPEEDUP: f64 = 1.0 / 64.0;
/// Maximum distance of a point beyond the end of a linear axis, in axis steps.
const SLACK: f64 = 0.05;
/// Minimum vertical distance between the names of two lines in the plot.
const NAME_HEIGHT: f64 = 17.0;
/// Maximum length of a line's name in the plot, in characters.
const NAME_CHARS: usize = 16;
/// SVG paths of the plot's data-point markers, such as circles and squares. They are centred on the
/// origin. With the colours of the style sheet they distinguish forty lines.
const MARKS: [&str; 5] = [
    "M-4 0a4 4 0 1 0 8 0a4 4 0 1 0-8 0z",
    "M-4-4h8v8h-8z",
    "M0-5.4L5.4 0L0 5.4L-5.4 0z",
    "M0-5L5 4h-10z",
    "M0 5L5-4h-10z",
];
const COLOURS: usize = 8;

/// Line in the speed-up plot that shows the runs of one workload.
pub struct Line<'a> {
    /// Index of the workload, which determines the colour of its line in all plots. It also
    /// determines the mark.
    pub number: usize,
    pub name: &'a str,
    /// Number of peers and speed-up of each run, ordered by the number of peers.
    pub points: Vec<(u16, f64)>,
}

/// Scale of the speed-up plot, which maps peers and speed-ups to positions.
struct Scale {
    max_peers: u16,
    /// Smallest and largest speed-up on the axis of the plot.
    range: (f64, f64),
    logarithmic: bool,
}

impl Scale {
    fn of(lines: &[Line<'_>]) -> Scale {
        let points = || lines.iter().flat_map(|line| &line.points);
        let max_peers = points().map(|point| point.0).max().unwrap_or(1);
        let (low, high) = points().fold((1.0_f64, f64::from(max_peers)), |(low, high), (_, y)| {
            (low.min(*y), high.max(*y))
        });
        let logarithmic = max_peers >= LOGARITHMIC_FROM;
        let range = if logarithmic {
            (low.max(MIN_SPEEDUP).log2().floor().exp2(), high.log2().ceil().exp2())
        } else {
            // A point slightly beyond the ideal does not lengthen the axis by a step.
            let step = step(high - low);
            ((low / step + SLACK).floor() * step, (high / step - SLACK).ceil() * step)
        };
        Scale { max_peers, range, logarithmic }
    }

    fn x(&self, peers: u16) -> f64 {
        let share = match self.logarithmic {
            true => f64::from(peers).log2() / f64::from(self.max_peers).log2(),
            false => {
                f64::from(peers.saturating_sub(1))
                    / f64::from(self.max_peers.saturating_sub(1).max(1))
            }
        };
        AREA_WIDTH * share
    }

    fn y(&self, speedup: f64) -> f64 {
        let (low, high) = self.range;
        let share = match self.logarithmic {
            true => (speedup.max(low) / low).log2() / (high / low).log2(),
            false => (speedup - low) / (high - low),
        };
        AREA_HEIGHT * (1.0 - share)
    }

    fn ticks(&self) -> Vec<f64> {
        let (low, high) = self.range;
        if self.logarithmic {
            std::iter::successors(Some(low), |tick| Some(tick * 2.0))
                .take_while(|tick| *tick <= high)
                .collect()
        } else {
            let step = step(high - low);
            (0..=((high - low) / step).round() as u32).map(|n| low + f64::from(n) * step).collect()
        }
    }
}

/// Chooses a round number as the distance between axis ticks. The axis then has four to nine parts.
fn step(range: f64) -> f64 {
    let rough = (range / 8.0).max(1e-9);
    let decade = rough.log10().floor();
    let of = |digit: f64| digit * 10_f64.powf(decade);
    [1.0, 2.5, 5.0].map(of).into_iter().find(|step| *step >= rough).unwrap_or_else(|| of(10.0))
}

/// Draws the speed-up plot. Returns `None` if all runs are on one peer.
pub fn speedup(title: &str, lines: &[Line<'_>], cores: u16) -> Option<Html> {
    let scale = Scale::of(lines);
    if scale.max_peers < 2 {
        return None;
    }
    let right = scale.x(scale.max_peers);
    let end = f64::from(scale.max_peers);
    let labels = label_heights(&scale, lines);
    Some(html! {
        svg class="plot" viewBox={ "0 0 " (PLOT_WIDTH) " " (PLOT_HEIGHT) } role="img" aria-label=(title) {
            g transform={ "translate(" (AREA_LEFT) " " (AREA_TOP) ")" } {
                (axes(&scale, lines))
                g class="ideal" {
                    title { "ideal: each machine counts in full" }
                    path d=(format!("M0 {:.1}L{right:.1} {:.1}", scale.y(1.0), scale.y(end))) {}
                }
                @if (1..scale.max_peers).contains(&cores) {
                    @let x = scale.x(cores);
                    g class="cores" {
                        title { "this machine has no more cores" }
                        path d=(format!("M{x:.1} 0V{}", AREA_HEIGHT)) {}
                        text x=(format!("{:.1}", x + 4.0)) y=(AREA_HEIGHT - 6.0) { "cores" }
                    }
                }
                g class="lines" {
                    @for (line, label) in lines.iter().zip(&labels) { (draw(&scale, line, *label)) }
                }
            }
        }
    })
}

fn axes(scale: &Scale, lines: &[Line<'_>]) -> Html {
    let right = AREA_WIDTH;
    let bottom = AREA_HEIGHT;
    let sizes: BTreeSet<u16> =
        lines.iter().flat_map(|line| &line.points).map(|point| point.0).collect();
    // Of two numbers that would touch, only the larger is written.
    let mut free = f64::INFINITY;
    let mut ticks = Vec::new();
    for peers in sizes.into_iter().rev() {
        let x = scale.x(peers);
        let written = free - x > 20.0;
        if written {
            free = x;
        }
        ticks.push((peers, x, written));
    }
    let unit = if scale.logarithmic { "machines (logarithmic)" } else { "machines" };
    html! {
        @for tick in scale.ticks() {
            @let y = scale.y(tick);
            path class="grid" d=(format!("M0 {y:.1}H{right}")) {}
            text class="tick" x="-8" y=(format!("{:.1}", y + 4.0)) text-anchor="end" { (tick) "×" }
        }
        @for (peers, x, written) in ticks {
            path class="axis" d=(format!("M{x:.1} {bottom}v5")) {}
            @if written {
                text class="tick" x=(format!("{x:.1}")) y=(bottom + 19.0) text-anchor="middle" { (peers) }
            }
        }
        path class="axis" d={ "M0 " (bottom) "H" (right) } {}
        text class="unit" x=(right / 2.0) y=(bottom + 40.0) text-anchor="middle" { (unit) }
        text class="unit" transform={ "translate(-50 " (bottom / 2.0) ")rotate(-90)" } text-anchor="middle" {
            "times as fast as one machine"
        }
    }
}

/// Returns the vertical position of each line's name in the plot. A name stands as close to the end
/// of its line as possible, without overlapping another name.
fn label_heights(scale: &Scale, lines: &[Line<'_>]) -> Vec<f64> {
    let end = |at: usize| lines[at].points.last().map_or(AREA_HEIGHT, |point| scale.y(point.1));
    let mut order: Vec<usize> = (0..lines.len()).collect();
    order.sort_by(|a, b| end(*a).total_cmp(&end(*b)));
    let distance = NAME_HEIGHT.min(AREA_HEIGHT / lines.len().max(1) as f64);
    let mut heights = vec![0.0; lines.len()];
    let mut free = 0.0_f64;
    for at in &order {
        heights[*at] = end(*at).max(free);
        free = heights[*at] + distance;
    }
    let mut free = AREA_HEIGHT;
    for at in order.iter().rev() {
        heights[*at] = heights[*at].min(free);
        free = heights[*at] - distance;
    }
    heights
}

/// Draws one workload's line in the plot, with its markers and name. The name stands at the height
/// `label`, with the speed-up on the most peers.
fn draw(scale: &Scale, line: &Line<'_>, label: f64) -> Html {
    let Some(last) = line.points.last() else { return Html::default() };
    let position = |(peers, speedup): &(u16, f64)| (scale.x(*peers), scale.y(*speedup));
    let mark = MARKS[line.number % MARKS.len()];
    let path: Vec<String> =
        line.points.iter().map(position).map(|(x, y)| format!("{x:.1} {y:.1}")).collect();
    let end = position(last);
    let is_whole = last.0 == scale.max_peers;
    let from = end.0 + 7.0;
    let to = AREA_WIDTH + 26.0;
    html! {
        g class={ "c" (line.number % COLOURS) } {
            path class="line" d={ "M" (path.join("L")) } {}
            @for point in &line.points {
                @let (x, y) = position(point);
                path class="mark" d=(mark) transform=(format!("translate({x:.1} {y:.1})")) {
                    title { (Text(line.name)) ", " (point.0) " machines: " (factor(point.1)) }
                }
            }
            @if is_whole {
                path class="lead" d=(format!("M{from:.1} {:.1}L{:.1} {label:.1}H{to}", end.1, to - 7.0)) {}
            }
            path class="mark" d=(mark) transform=(format!("translate({} {label:.1})", to + 6.0)) {}
            text class="name" x=(to + 16.0) y=(format!("{:.1}", label + 4.0)) {
                title { (Text(line.name)) }
                (Text(&shortened(line.name, NAME_CHARS))) " "
                tspan class="value" { (factor(if is_whole { last.1 } else { f64::NAN })) }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn line(number: usize, points: &[(u16, f64)]) -> Line<'static> {
        Line { number, name: "a<b", points: points.to_vec() }
    }

    #[test]
    fn names_never_overlap() {
        let points = [(1, 1.0), (2, 1.9)];
        let lines: Vec<_> = (0..12).map(|number| line(number, &points)).collect();
        let mut heights = label_heights(&Scale::of(&lines), &lines);
        heights.sort_by(f64::total_cmp);
        assert!(
            heights.windows(2).all(|pair| pair[1] - pair[0] > NAME_HEIGHT - 0.01),
            "{heights:?}"
        );
        assert!(heights[0] >= 0.0 && heights[11] <= AREA_HEIGHT);
    }

    #[test]
    fn the_ideal_lies_within_the_plot_and_one_peer_has_no_plot() {
        assert!(speedup("t", &[line(0, &[(1, 1.0)])], 2).is_none());
        for most in [2, 8, 64, 500] {
            let scale = Scale::of(&[line(0, &[(1, 1.0), (most, 0.4)])]);
            let x = scale.x(most);
            let y = scale.y(most.into());
            assert!(
                (0.0..=AREA_HEIGHT).contains(&y) && (x - AREA_WIDTH).abs() < 0.01,
                "{most}: {x} {y}"
            );
            assert!((2..=16).contains(&scale.ticks().len()), "{most}: {:?}", scale.ticks());
        }
    }

    #[test]
    fn names_are_escaped() {
        let svg = speedup("t", &[line(0, &[(1, 1.0), (2, 1.9)])], 2).unwrap().into_string();
        assert!(svg.contains("a&lt;b, 2 machines: 1.90×") && !svg.contains("a<b"));
    }
}
