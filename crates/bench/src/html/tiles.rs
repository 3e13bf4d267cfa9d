//! Key figures at the top of the HTML benchmark report.

use maud::{Html, html};

use super::figures::Text;
use super::strong;
use crate::format::{count, factor, percent};
use crate::phases::total;
use crate::report::{Report, Workload, WorkloadRun};

/// Renders up to four tiles, each with one key figure of the benchmark. The figure is the median of
/// all workloads in their runs on the most peers.
pub fn tiles(report: &Report) -> Html {
    let workloads = &report.workloads;
    let runs: Vec<(&Workload, &WorkloadRun)> =
        workloads.iter().filter_map(|workload| Some((workload, strong(workload).pop()?))).collect();
    let most = runs.iter().map(|(_, run)| run.peers).max().unwrap_or(1);
    let runs = || runs.iter().filter(|(_, run)| run.peers == most && !report.leaves_out(run));
    let on = count(most.into(), "machine");
    let figures = |of: fn(&WorkloadRun) -> f64| {
        runs().map(move |(workload, run)| (of(run), workload.name.as_str()))
    };
    let native = runs().filter(|(_, run)| run.native.is_some());
    let native = native.map(|(workload, run)| (run.efficiency, workload.name.as_str()));
    let sandbox =
        workloads.iter().filter_map(|workload| Some((workload.sandbox?, workload.name.as_str())));
    let is_compared =
        workloads.iter().flat_map(|workload| &workload.runs).any(|run| run.peers < most);
    let speedup = if is_compared { figures(|run| run.speedup).collect() } else { Vec::new() };
    let running = figures(|run| run.phases.run / total(&run.phases));
    html! {
        div class="tiles" {
            (tile(speedup, factor, &format!("as fast on {on} as on one")))
            (tile(native.collect(), percent, &format!("of native speed on {on}")))
            (tile(sandbox.collect(), factor, "the time of one thread, in the sandbox"))
            (tile(running.collect(), percent, &format!("of the time on {on} was work")))
        }
    }
}

/// Renders a tile with the median of the given numbers. The smallest and the largest are shown with
/// their workloads. Returns nothing without numbers.
fn tile(mut figures: Vec<(f64, &str)>, format: fn(f64) -> String, caption: &str) -> Html {
    figures.retain(|(figure, _)| figure.is_finite());
    figures.sort_by(|a, b| a.0.total_cmp(&b.0));
    let named = |(figure, workload): (f64, &str)| format!("{} ({workload})", format(figure));
    let range = match figures.as_slice() {
        [] => return Html::default(),
        [(_, only)] => (*only).to_owned(),
        [low, .., high] => format!("median; from {} to {}", named(*low), named(*high)),
    };
    let median = format(figures[(figures.len() - 1) / 2].0.midpoint(figures[figures.len() / 2].0));
    html! { div { b { (median) } span { (caption) } small { (Text(&range)) } } }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_tile_has_the_median_and_names_the_extremes() {
        let tile =
            |figures: &[(f64, &'static str)]| tile(figures.to_vec(), factor, "x").into_string();
        assert!(tile(&[]).is_empty() && tile(&[(f64::NAN, "a")]).is_empty());
        assert!(tile(&[(1.0, "a"), (2.0, "b")]).contains("<b>1.50×"));
        assert!(tile(&[(1.5, "<a>")]).contains("1.50×</b><span>x</span><small>&lt;a&gt;<"));
        assert!(
            tile(&[(3.0, "c"), (1.0, "a"), (2.0, "b")])
                .contains("2.00×</b><span>x</span><small>median; from 1.00× (a) to 3.00× (c)<")
        );
    }
}
