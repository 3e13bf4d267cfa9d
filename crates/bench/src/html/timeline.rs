//! Timeline of the chunks run by each peer, with one row per peer.

use maud::{Html, html};

use super::figures::{Text, peers, range, seconds, unit};
use crate::format::{UNKNOWN, percent, three_digits};
use crate::report::{Span, WorkloadRun};

/// Maximum number of time columns in the chart of a run. Chunks closer than one column are drawn as
/// one block. The number of columns falls with the number of peers, so that a chart has at most
/// `MAX_CELLS` cells.
const MAX_COLUMNS: f64 = 1_000.0;
const MIN_COLUMNS: f64 = 250.0;
const MAX_CELLS: f64 = 32_000.0;
/// Minimum width of a separately drawn chunk, in chart columns.
const WIDE: f64 = 4.0;
/// Approximate maximum width of a block of several short chunks, in chart columns. So the load of
/// each part of the run is visible.
const BLOCK: f64 = 16.0;
/// Maximum number of blocks in a chart with a tooltip for each block. In larger charts, only peers
/// have them.
const MAX_TOOLTIPS: usize = 800;
/// Maximum number of peers shown in the chart of a run.
const MAX_ROWS: usize = 512;
/// Number of colour shades that show how busy a peer was.
const SHADES: usize = 4;

/// Consecutive chunks of one peer, drawn as one block.
#[derive(Clone, Debug, PartialEq)]
struct Block {
    from: f64,
    to: f64,
    /// Total processor time of the chunks in the block.
    busy: f64,
    chunks: u32,
    /// Index of the first chunk in the block.
    first: u32,
    /// True if the block's chunks are too short to be drawn separately.
    fine: bool,
}

/// Position and height of a chart's row, in pixels.
#[derive(Clone, Copy)]
struct Row {
    y: usize,
    height: usize,
}

/// Draws the chart of one run of the workload `name`. Returns `None` if the run has no valid spans.
pub fn chart(name: &str, run: &WorkloadRun) -> Option<Html> {
    let rows = by_peer(run);
    let end = rows.iter().flatten().map(|span| span.to).fold(0.0, f64::max);
    if end <= 0.0 {
        return None;
    }
    let height = match rows.len() {
        0..=8 => 22,
        9..=24 => 14,
        25..=64 => 8,
        65..=200 => 4,
        _ => 2,
    };
    let columns = (MAX_CELLS / rows.len() as f64).clamp(MIN_COLUMNS, MAX_COLUMNS).round();
    let rows: Vec<Vec<Block>> = rows.iter().map(|spans| blocks(spans, end / columns)).collect();
    let bottom = rows.len() * height;
    let tooltips = rows.iter().map(Vec::len).sum::<usize>() <= MAX_TOOLTIPS;
    let scale = columns / end;
    let row =
        |peer| Row { y: peer * height, height: height - (height / 6).max(usize::from(height > 2)) };
    let label_every = 14_usize.div_ceil(height);
    Some(html! {
        svg class="gantt" height=(bottom + 40) role="img"
            aria-label={ (Text(name)) ": chunks by machine on " (peers(run)) } {
            (phases(run, end, bottom))
            (ticks(end, bottom))
            svg width="100%" height=(bottom) viewBox={ "0 0 " (columns) " " (bottom) } preserveAspectRatio="none" {
                @for (peer, blocks) in rows.iter().enumerate() {
                    @if tooltips {
                        (single_blocks(blocks, scale, row(peer)))
                    } @else {
                        (merged_blocks(blocks, scale, row(peer), &describe_peer(peer, blocks, end)))
                    }
                }
            }
            @for (peer, blocks) in rows.iter().enumerate().step_by(label_every) {
                @let y = peer * height + height / 2 + 3;
                @let busy = blocks.iter().map(|block| block.busy).sum::<f64>() / end;
                text class="label" x="-8" y=(y) text-anchor="end" { "machine " (peer + 1) }
                text class="value" x="100%" dx="8" y=(y) {
                    title { (describe_peer(peer, blocks, end)) }
                    (percent(busy))
                }
            }
        }
    })
}

/// Returns the chunks run by each peer, in chronological order. Results may arrive together, so a
/// span only bounds the end of its chunk. As a peer has one core, overlapping spans are moved one
/// before the other.
fn by_peer(run: &WorkloadRun) -> Vec<Vec<Span>> {
    let valid = |span: &&Span| {
        span.from.is_finite() && span.to.is_finite() && span.to >= span.from && span.to >= 0.0
    };
    let seen =
        run.spans.iter().filter(valid).map(|span| usize::from(span.peer) + 1).max().unwrap_or(0);
    let mut rows = vec![Vec::new(); seen.max(run.peers.into()).min(MAX_ROWS)];
    for span in run.spans.iter().filter(valid) {
        if let Some(row) = rows.get_mut(usize::from(span.peer)) {
            row.push(*span);
        }
    }
    for row in &mut rows {
        row.sort_by(|a, b| {
            a.to.total_cmp(&b.to).then(a.from.total_cmp(&b.from)).then(a.chunk.cmp(&b.chunk))
        });
        let mut free = f64::INFINITY;
        for span in row.iter_mut().rev() {
            let took = span.to - span.from;
            span.to = span.to.min(free);
            span.from = (span.to - took).max(0.0);
            free = span.from;
        }
    }
    rows
}

/// Merges the consecutive chunks of a peer into blocks for the chart. A column is `column` seconds
/// wide.
fn blocks(spans: &[Span], column: f64) -> Vec<Block> {
    let mut blocks: Vec<Block> = Vec::new();
    for span in spans {
        let took = span.to - span.from;
        let fine = took < WIDE * column;
        match blocks.last_mut() {
            Some(last)
                if fine
                    && last.fine
                    && span.from - last.to < column
                    && last.to - last.from < BLOCK * column =>
            {
                last.to = last.to.max(span.to);
                last.busy += took;
                last.chunks += 1;
            }
            _ => {
                blocks.push(Block {
                    from: span.from,
                    to: span.to,
                    busy: took,
                    chunks: 1,
                    first: span.chunk,
                    fine,
                });
            }
        }
    }
    blocks
}

/// Draws the blocks of a peer's row separately, each with a tooltip.
fn single_blocks(blocks: &[Block], scale: f64, row: Row) -> Html {
    html! {
        @for block in blocks {
            path class={ "s" (shade(block)) } d=(path(block, scale, row)) { title { (describe_block(block)) } }
        }
    }
}

/// Draws the blocks of a peer's row as one SVG path per colour shade.
fn merged_blocks(blocks: &[Block], scale: f64, row: Row, tooltip: &str) -> Html {
    html! {
        g {
            title { (tooltip) }
            @for wanted in 1..=SHADES {
                @let drawn: String = blocks
                    .iter()
                    .filter(|block| shade(block) == wanted)
                    .map(|block| path(block, scale, row))
                    .collect();
                @if !drawn.is_empty() { path class={ "s" (wanted) } d=(drawn) {} }
            }
        }
    }
}

/// Returns the SVG path of a block in the chart. A gap of one column separates chunks that are
/// drawn by themselves.
fn path(block: &Block, scale: f64, Row { y, height }: Row) -> String {
    let gap = if block.fine { 0.0 } else { 1.0 };
    let width = ((block.to - block.from) * scale - gap).max(0.6);
    format!("M{:.1} {y}h{width:.1}v{height}h-{width:.1}z", block.from * scale)
}

/// Returns the colour shade of a block, from 1 (mostly waiting) to 4 (always busy).
fn shade(block: &Block) -> usize {
    let share = block.busy / (block.to - block.from).max(f64::MIN_POSITIVE);
    ((share * SHADES as f64).ceil() as usize).clamp(1, SHADES)
}

fn describe_block(block: &Block) -> String {
    let when = range(block.from, block.to);
    match block.chunks {
        1 => format!("chunk {}: {}, at {when}", block.first, seconds(block.busy)),
        count => format!(
            "{count} chunks from chunk {} on: {} on the processor, at {when}",
            block.first,
            seconds(block.busy)
        ),
    }
}

fn describe_peer(peer: usize, blocks: &[Block], end: f64) -> String {
    let chunks: u32 = blocks.iter().map(|block| block.chunks).sum();
    let busy: f64 = blocks.iter().map(|block| block.busy).sum();
    let last = blocks.last().map_or_else(|| UNKNOWN.to_owned(), |block| seconds(block.to));
    format!(
        "machine {}: {chunks} chunks, {} on the processor, {} of the time; the last ends at {last}",
        peer + 1,
        seconds(busy),
        percent(busy / end)
    )
}

/// Draws the start phase and the end phase of a run as the background of its chart.
fn phases(run: &WorkloadRun, end: f64, bottom: usize) -> Html {
    let share =
        |time: f64| if time.is_finite() { (time / end * 100.0).clamp(0.0, 100.0) } else { 0.0 };
    let start = share(run.phases.start);
    let tail = share(run.phases.tail);
    html! {
        @for (class, name, from, width) in [("start", "starting", 0.0, start), ("tail", "tail", 100.0 - tail, tail)] {
            @if width > 0.0 {
                rect class={ "phase " (class) } x=(format!("{from:.2}%")) width=(format!("{width:.2}%"))
                    height=(bottom) { title { (name) } }
            }
        }
    }
}

/// Draws the time axis with about six ticks.
fn ticks(end: f64, bottom: usize) -> Html {
    let (factor, sign) = unit(end);
    let end = end * factor;
    let rough = end / 6.0;
    let decade = 10_f64.powf(rough.log10().floor());
    let step = [1.0, 2.0, 5.0]
        .map(|digit| digit * decade)
        .into_iter()
        .find(|step| *step >= rough)
        .unwrap_or(10.0 * decade);
    // A label has as many decimals as the step.
    let decimals = if step >= 1.0 { 0 } else { (-step.log10().floor()) as usize };
    html! {
        line class="axis" x2="100%" y1=(bottom) y2=(bottom) {}
        @for tick in 0..=(end / step) as u32 {
            @let value = f64::from(tick) * step;
            @let x = format!("{:.2}%", value / end * 100.0);
            line class="grid" x1=(x) x2=(x) y2=(bottom) {}
            line class="axis" x1=(x) x2=(x) y1=(bottom) y2=(bottom + 4) {}
            text class="tick" x=(x) y=(bottom + 17) text-anchor="middle" { (format!("{value:.decimals$}")) }
        }
        text class="unit" x="50%" y=(bottom + 34) text-anchor="middle" {
            (sign) " since the submission; the last result after " (three_digits(end)) " " (sign)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::{Phases, Spread};

    fn span(chunk: u32, peer: u16, from: f64, to: f64) -> Span {
        Span { chunk, peer, from, to }
    }

    fn run(peers: u16, spans: Vec<Span>) -> WorkloadRun {
        let seconds = Spread { median: 1.0, min: 1.0, max: 1.0, outliers: 0 };
        WorkloadRun {
            peers,
            times: 1,
            seconds,
            native: None,
            speedup: 1.0,
            efficiency: 1.0,
            chunks: 1,
            phases: Phases::default(),
            spans,
        }
    }

    #[test]
    fn merged_spans_keep_their_bounds_and_their_processor_time() {
        let spans: Vec<Span> = (0..1_000_u32)
            .map(|n| (n, f64::from(n) * 0.001))
            .map(|(n, at)| span(n, 0, at, at + 0.000_5))
            .collect();
        let drawn = blocks(&spans, 0.01);
        assert!(drawn.len() < 100, "{}", drawn.len());
        assert_eq!((drawn[0].from, drawn[drawn.len() - 1].to), (spans[0].from, spans[999].to));
        assert_eq!(drawn.iter().map(|block| block.chunks).sum::<u32>(), 1_000);
        assert!((drawn.iter().map(|block| block.busy).sum::<f64>() - 0.5).abs() < 1e-9);
        assert!(
            drawn.iter().all(|block| shade(block) <= 3),
            "blocks that are busy half of the time have a lighter shade: {drawn:?}"
        );
    }

    #[test]
    fn distinguishable_chunks_are_drawn_by_themselves() {
        let spans = [
            span(0, 0, 0.0, 0.5),
            span(1, 0, 0.5, 0.9),
            span(2, 0, 0.9, 0.901),
            span(3, 0, 0.95, 0.951),
        ];
        let drawn = blocks(&spans, 0.001);
        assert_eq!(drawn.iter().map(|block| block.first).collect::<Vec<_>>(), [0, 1, 2, 3]);
    }

    #[test]
    fn results_that_arrive_together_are_drawn_one_after_the_other() {
        let spans = vec![
            span(0, 0, 0.7, 1.0),
            span(1, 0, 0.7, 1.0),
            span(2, 0, 0.8, 1.0),
            span(3, 0, 0.05, 0.1),
        ];
        let rows = by_peer(&run(1, spans));
        let times: Vec<String> = rows[0]
            .iter()
            .map(|span| format!("{}: {:.2} {:.2}", span.chunk, span.from, span.to))
            .collect();
        assert_eq!(times, ["3: 0.05 0.10", "0: 0.20 0.50", "1: 0.50 0.80", "2: 0.80 1.00"]);
    }

    #[test]
    fn a_chart_of_a_hundred_thousand_spans_is_below_one_mebibyte() {
        for peers in [1_u16, 2, 64, 600] {
            let spans = (0..100_000_u32).map(|n| {
                let at = f64::from(n / u32::from(peers)) * 0.002 + f64::from(n % 7) * 0.000_1;
                span(n, (n % u32::from(peers)) as u16, at, at + 0.001)
            });
            let svg = chart("x", &run(peers, spans.collect())).unwrap().into_string();
            assert!(svg.len() < 1 << 20, "{peers}: {}", svg.len());
        }
    }

    #[test]
    fn invalid_spans_are_not_drawn() {
        assert!(chart("x", &run(2, Vec::new())).is_none());
        assert!(
            chart(
                "x",
                &run(
                    2,
                    vec![
                        span(0, 0, f64::NAN, 1.0),
                        span(1, 0, 2.0, 1.0),
                        span(2, 1, 0.0, f64::INFINITY)
                    ]
                )
            )
            .is_none()
        );
    }
}
