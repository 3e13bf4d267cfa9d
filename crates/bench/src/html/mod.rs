//! The benchmark report as a single HTML page that works offline. Its plots are inline SVG, its
//! style is inline, and it has no script. The page shows nothing but the report.

mod bars;
mod figures;
mod plot;
#[cfg(test)]
pub(crate) mod sample;
mod tables;
mod tiles;
mod timeline;

use maud::{DOCTYPE, Html, html};

use crate::format::{UNKNOWN, count};
use crate::phases::PHASES;
use crate::report::{Machine, Report, Workload, WorkloadRun};
use figures::{Text, peers};

/// Content security policy that prevents the HTML report from loading anything.
const SECURITY_POLICY: &str = "default-src 'none'; style-src 'unsafe-inline'";
/// Style sheet with the colours and base rules that the report shares with the page of
/// `essaim serve`.
pub const THEME: &str = include_str!("theme.css");
const STYLE: &str = include_str!("style.css");

/// Renders the benchmark report as an HTML page.
#[must_use]
pub fn page(report: &Report) -> String {
    let machine = &report.machine;
    html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content=(SECURITY_POLICY);
                meta name="generator" content="essaim bench";
                title { "essaim bench: " (Text(&machine.processor)) }
                style { (Html::from_already_escaped([THEME, STYLE].concat())) }
            }
            body {
                (heading(report))
                main {
                    (note_on_doubts(report))
                    (tiles::tiles(report))
                    (note_on_shared_cores(report))
                    @if let Some(reason) = report.lacking_reference() { p class="note" { (reason) } }
                    (tables::summary(report))
                    (speedups(report))
                    (efficiencies(report))
                    (phases(report))
                    (tables::forecasts(&report.workloads))
                    (chunks(&report.workloads))
                }
                footer {
                    "Made by " code { "essaim bench" } " " (machine.version)
                    ". This file is complete: it loads nothing."
                }
            }
        }
    }
    .into_string()
}

fn heading(report: &Report) -> Html {
    let Machine { processor, cores, system, version, began, .. } = &report.machine;
    html! {
        header {
            div class="brand" { (logo()) "essaim bench" }
            h1 { (Text(processor)) }
            p class="machine" {
                (count((*cores).into(), "core")) " · " (Text(system)) " · essaim " (Text(version)) " · "
                (date(*began)) " · " (report.conditions())
            }
        }
    }
}

/// Draws essaim's logo, a swarm.
fn logo() -> Html {
    let circles = [
        ("17", "15", "4.6"),
        ("7", "8", "3.2"),
        ("27", "7", "3.6"),
        ("6", "22", "3.6"),
        ("28", "22", "3"),
        ("17", "3", "2.2"),
        ("17", "27.4", "2.4"),
    ];
    html! {
        svg viewBox="0 0 34 30" aria-hidden="true" {
            @for (x, y, radius) in circles { circle cx=(x) cy=(y) r=(radius) {} }
        }
    }
}

/// Formats a Unix time as a date and time in UTC. Readers of the report may live in any time zone.
fn date(began: u64) -> String {
    let at = i64::try_from(began).ok().and_then(|began| jiff::Timestamp::from_second(began).ok());
    at.map_or_else(|| UNKNOWN.to_owned(), |at| at.strftime("%-d %B %Y, %H:%M UTC").to_string())
}

/// Formats a time in milliseconds since 1970 as a day in this machine's time zone, such as `4 January 2027`.
#[must_use]
pub fn local_day(millis: u64) -> String {
    let at = i64::try_from(millis).ok().and_then(|at| jiff::Timestamp::from_millisecond(at).ok());
    let at = at.map(|at| at.to_zoned_datetime(jiff::tz::TimeZone::system()));
    at.map_or_else(|| UNKNOWN.to_owned(), |at| at.strftime("%-d %B %Y").to_string())
}

/// Renders a note if the benchmark used more peers than the machine has cores.
fn note_on_shared_cores(report: &Report) -> Html {
    let cores = report.machine.cores;
    let runs = report.workloads.iter().flat_map(|workload| &workload.runs);
    let most = runs.map(|run| run.peers).max().unwrap_or(0);
    html! {
        @if most > cores {
            p class="note" {
                "There were up to " (most) " machines. Where all of them were processes on this one, more than "
                (count(cores.into(), "machine")) " share its cores and cannot be as fast as the ideal."
            }
        }
    }
}

/// Renders a note if other programs have disturbed the benchmark.
fn note_on_doubts(report: &Report) -> Html {
    html! { @if let Some(doubts) = report.doubts() { p class="note" { (Text(&doubts.inline())) } } }
}

/// Returns the strong-scaling runs of a workload, ordered by the number of peers. All of them have
/// the same amount of work.
fn strong(workload: &Workload) -> Vec<&WorkloadRun> {
    let mut runs: Vec<&WorkloadRun> = workload.runs.iter().filter(|run| run.times == 1).collect();
    runs.sort_by_key(|run| run.peers);
    runs
}

/// Returns the weak-scaling runs of a workload, ordered by the number of peers. Their amount of
/// work grows with the number of peers. Empty if there is only one peer.
fn weak(workload: &Workload) -> Vec<&WorkloadRun> {
    let mut runs: Vec<&WorkloadRun> =
        workload.runs.iter().filter(|run| run.times == run.peers).collect();
    runs.sort_by_key(|run| run.peers);
    if runs.last().is_some_and(|run| run.peers > 1) { runs } else { Vec::new() }
}

/// Returns the lines of the speed-up plot. The first run of a workload is only the reference of the
/// others, so a workload has a line if the speed-up of another run is known.
fn lines(workloads: &[Workload], runs: fn(&Workload) -> Vec<&WorkloadRun>) -> Vec<plot::Line<'_>> {
    let line = |(number, workload)| {
        let points = runs(workload).into_iter().map(|run| (run.peers, run.speedup));
        let points = points.filter(|(_, speedup)| speedup.is_finite() && *speedup > 0.0).collect();
        plot::Line { number, name: &workload.name, points }
    };
    workloads.iter().enumerate().map(line).filter(|line| line.points.len() > 1).collect()
}

fn speedups(report: &Report) -> Html {
    let plots = [
        (
            "Strong scaling",
            "The same work on more machines: how many times as fast it is done.",
            lines(&report.workloads, strong),
        ),
        (
            "Weak scaling",
            "More work on more machines: how many times as much is done per time.",
            lines(&report.workloads, weak),
        ),
    ];
    let drawn: Vec<Html> = plots
        .iter()
        .filter_map(|(title, about, lines)| {
            let plot = plot::speedup(title, lines, report.machine.cores)?;
            Some(html! { div class="card" { h3 { (title) } p class="about" { (about) } (plot) } })
        })
        .collect();
    html! {
        @if !drawn.is_empty() {
            h2 { "Speed-up" }
            p class="about" {
                "The dotted line is the ideal, on which every machine counts in full; a line below it loses something with \
                 each machine. "
                span class="hover" { "Point at a name to see its line alone." }
            }
            div class="plots" { @for plot in &drawn { (plot) } }
        }
    }
}

fn has_runs(report: &Report) -> bool {
    report.workloads.iter().any(|workload| !workload.runs.is_empty())
}

fn efficiencies(report: &Report) -> Html {
    let mut runs = report.workloads.iter().flat_map(|workload| &workload.runs);
    let some_without_native_form = runs.any(|run| run.native.is_none());
    html! {
        @if has_runs(report) {
            h2 { "Efficiency" }
            p class="about" {
                "The share of the processors that became results; the dashed line is all of it. “×2” is twice the work, \
                 as in weak scaling."
            }
            dl {
                (legend("", "of native", "the time of as many native threads of one process, divided by the time of the machines"))
                @if some_without_native_form {
                    (legend(
                        "own",
                        "of one machine",
                        "without a native form: the speed-up divided by the number of machines",
                    ))
                }
            }
            (bars::efficiency(&report.workloads))
        }
    }
}

fn phases(report: &Report) -> Html {
    html! {
        @if has_runs(report) {
            h2 { "Where the time went" }
            p class="about" {
                "From the command to the last result, in the median round. Each bar is the whole time of its run, which \
                 stands beside it."
            }
            dl { @for phase in &PHASES { (legend(phase.class, phase.name, phase.meaning)) } }
            (bars::phases(&report.workloads))
        }
    }
}

/// Renders one entry of a chart's legend. `class` gives the colour.
fn legend(class: &str, name: &str, meaning: &str) -> Html {
    html! { dt { i class=(class) {} (name) } dd { (meaning) } }
}

/// Renders a section per workload, with a chart of its chunks and a table of its runs. The chart
/// shows the run on the most peers.
fn chunks(workloads: &[Workload]) -> Html {
    let legends = [
        (
            "run",
            "chunk",
            "a block is a chunk where it ran, drawn as late as the arrival of its result allows",
        ),
        (
            "run pale",
            "short ones",
            "chunks too short to be told apart are one block, fainter the longer its machine waited",
        ),
        ("start pale", "starting", "behind the chunks: until the first of them ran"),
        ("tail pale", "tail", "behind the chunks: when some machines had no chunk left"),
    ];
    html! {
        @if !workloads.is_empty() {
            h2 { "Chunk by chunk" }
            p class="about" {
                "Each workload was split into chunks, which the machines shared among themselves without a coordinator. The \
                 chart shows the median round on the most machines; beside each machine stands the share of the time in which \
                 it ran chunks."
            }
            dl { @for (class, name, meaning) in legends { (legend(class, name, meaning)) } }
        }
        @for workload in workloads {
            // Of two runs on as many peers, the one with less work.
            @let most = workload.runs.iter().max_by_key(|run| (run.peers, u16::MAX - run.times));
            @let chart = most.and_then(|run| Some((run, timeline::chart(&workload.name, run)?)));
            section class="card work" {
                h3 { (Text(&workload.name)) }
                p class="about" {
                    (Text(&workload.about))
                    @if let Some(items) = workload.items { " · " (count(items, "item")) }
                }
                @if let Some((run, chart)) = chart {
                    small { (count(run.chunks.into(), "chunk")) " on " (peers(run)) }
                    (chart)
                }
                (tables::runs(workload))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outside_text_is_escaped() {
        let mut report = sample::report(2);
        let evil = "<script>alert('x')</script>\"&";
        report.machine.processor = evil.to_owned();
        report.machine.system = evil.to_owned();
        for workload in &mut report.workloads {
            workload.name = evil.to_owned();
            workload.about = evil.to_owned();
        }
        let page = page(&report);
        assert!(
            !page.contains("<script") && !page.contains("alert('x')") && !page.contains("\"&\"")
        );
        assert!(page.contains("&lt;script&gt;alert(&#39;x&#39;)&lt;/script&gt;&quot;&amp;"));
    }

    #[test]
    fn the_page_refers_to_no_other_file() {
        let page = page(&sample::report(4));
        for part in
            ["http:", "https:", "//", "src=", "href=", "url(", "@import", "<link", "<script"]
        {
            assert!(!page.contains(part), "{part}");
        }
    }

    #[test]
    fn the_page_has_the_figures() {
        let mut report = sample::report(2);
        for run in report.workloads.iter_mut().flat_map(|workload| &mut workload.runs) {
            run.speedup = 1.942;
            run.efficiency = 0.917;
        }
        let page = page(&report);
        for part in [
            "Sample &amp; Sons 3000",
            "2 cores",
            "21 November 2026, 06:40 UTC",
            "medians of 5 rounds",
            "mandelbrot",
            "2,048 items",
        ] {
            assert!(page.contains(part), "{part}");
        }
        assert!(
            page.contains("1.94×") && page.contains("92 %") && page.contains("1.04×"),
            "speed-up, efficiency, sandbox"
        );
        assert!(
            page.contains("Weak scaling") && page.contains("machine 2: "),
            "scaling and chunks"
        );
    }

    #[test]
    fn a_speedup_that_is_left_out_is_not_plotted() {
        let plots = |peers, left_out: fn(u16) -> bool| {
            let mut report = sample::report(peers);
            for run in report.workloads[4].runs.iter_mut().filter(|run| left_out(run.peers)) {
                run.speedup = f64::NAN;
            }
            speedups(&report).into_string()
        };
        let without = plots(2, |peers| peers == 2);
        assert!(without.contains("mandelbrot") && !without.contains("primes"), "{without}");
        // The names stand beside the points of the most peers.
        let shorter = plots(4, |peers| peers == 4);
        assert!(shorter.contains("primes, 2 machines") && !shorter.contains("primes, 4 machines"));
        assert!(
            shorter.contains(&format!("primes <tspan class=\"value\">{UNKNOWN}<")),
            "{shorter}"
        );
        let leads = |plots: &str| plots.matches("class=\"lead\"").count();
        assert_eq!(leads(&shorter) + 2, leads(&plots(4, |_| false)));
    }

    #[test]
    fn an_impossible_cost_of_the_sandbox_is_left_out_everywhere() {
        let mut report = sample::report(2);
        report.workloads.retain(|workload| workload.name == "primes");
        report.workloads[0].sandbox = Some(f64::NAN);
        let page = page(&report);
        assert!(!page.contains("the time of one thread, in the sandbox"), "{page}");
        assert!(page.contains("faster than native code (primes), which is left out"), "{page}");
        let csv = String::from_utf8(crate::csv(&report).unwrap()).unwrap();
        assert!([page, csv, crate::table(&report)].iter().all(|text| !text.contains("NaN")));
    }

    #[test]
    fn forecasts_are_on_the_page_and_marked_as_simulated() {
        let page = page(&sample::report(2));
        for words in [
            "What more machines would give",
            "Nothing of this was run",
            "4,321 chunks",
            "20 ms apart",
            ">500<",
        ] {
            assert!(page.contains(words), "{words}");
        }
        assert!(!super::page(&sample::many(10)).contains("Nothing of this was run"));
    }

    #[test]
    fn every_opened_tag_is_closed() {
        for report in [sample::report(1), sample::report(2), sample::report(64), sample::empty()] {
            let page = page(&report);
            for tag in [
                "div", "svg", "g", "table", "tr", "section", "dl", "small", "title", "text",
                "main", "p",
            ] {
                let opened = page.matches(&format!("<{tag}>")).count()
                    + page.matches(&format!("<{tag} ")).count();
                assert_eq!(opened, page.matches(&format!("</{tag}>")).count(), "{tag}");
            }
            for word in ["NaN", "inf"] {
                assert!(
                    !page.contains(&format!("\"{word}")) && !page.contains(&format!(" {word}")),
                    "{word}"
                );
            }
        }
    }

    #[test]
    fn a_report_of_a_hundred_thousand_chunks_is_below_two_mebibytes() {
        let report = sample::many(100_000);
        let page = page(&report);
        assert!(page.len() < 2 << 20, "{}", page.len());
    }

    /// Writes sample HTML reports to the folder named by the environment variable `ESSAIM_SAMPLE`.
    #[test]
    #[ignore = "writes pages for a person to look at"]
    fn sample_pages_are_written() {
        let folder = std::env::var_os("ESSAIM_SAMPLE").expect("ESSAIM_SAMPLE names a folder");
        let reports = [
            ("1", sample::report(1)),
            ("2", sample::report(2)),
            ("64", sample::report(64)),
            ("many", sample::many(100_000)),
        ];
        for (name, report) in reports {
            let path = std::path::Path::new(&folder).join(format!("{name}.html"));
            std::fs::write(&path, page(&report))
                .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
        }
    }
}
