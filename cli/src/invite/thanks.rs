//! Page of thanks: one file without scripts, which says who has given how much. It has nothing of the link's secret.

use std::time::Duration;

use essaim_node::Giver;
use maud::{DOCTYPE, PreEscaped, html};

use super::link::Link;
use crate::format::{count, running_time};

const STYLE: &str = "main { max-width: 760px; margin: 0 auto; padding: 32px 16px } \
    .tiles { margin: 22px 0 14px; grid-template-columns: repeat(auto-fit, minmax(150px, 1fr)) } .tiles b { font-size: 24px } \
    h1, p, tbody th { white-space: normal; overflow-wrap: anywhere; overflow: hidden } tbody th small { display: inline } \
    .card { margin-bottom: 14px; padding: 6px }";

/// Returns the page for the volunteers of a link, unless none has helped.
pub fn page(link: &Link, givers: &[Giver]) -> Option<String> {
    let all: Vec<_> = givers.iter().filter(|giver| giver.chunks > 0).collect();
    let (named, others): (Vec<&Giver>, Vec<&Giver>) = all.iter().partition(|giver| giver.is_named);
    let pieces = |some: &[&Giver]| count(some.iter().map(|giver| giver.chunks).sum(), "piece");
    let time = |some: &[&Giver]| {
        running_time(
            Duration::try_from_secs_f64(some.iter().map(|giver| giver.cpu_seconds).sum())
                .unwrap_or_default(),
        )
    };
    let cells = |some: &[&Giver]| html! { td { (time(some)) } td { (pieces(some)) } };
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                title { "Thank you" }
                style { (PreEscaped(essaim_bench::html::THEME)) (PreEscaped(STYLE)) }
            }
            body { main {
                h1 { "Thank you for helping " bdi { (link.name) } }
                p { bdi { (link.about) } }
                div.tiles {
                    div { b { (count(all.len() as u64, "volunteer")) } span { "took part" } }
                    div { b { (time(&all)) } span { "of computing" } }
                    div { b { (pieces(&all)) } span { "accepted" } }
                }
                div.card { table {
                    thead { tr { @for heading in ["Volunteer", "Computing", "Accepted"] { th scope="col" { (heading) } } } }
                    tbody {
                        @for giver in named {
                            tr { th scope="row" { small { "#" (giver.number) } " " bdi { (giver.name) } } (cells(&[giver])) }
                        }
                        @if !others.is_empty() {
                            tr { th scope="row" { i { (count(others.len() as u64, "volunteer")) " not named here" } } (cells(&others)) }
                        }
                    }
                } }
                small { "Only accepted results count, each with the time that it takes on the author's machine. Made with essaim." }
            } }
        }
    };
    (!all.is_empty()).then(|| page.into_string())
}
