//! Messages about a link and its holders.

use std::time::Duration;

use essaim_jobs::Diagnostic;
use essaim_node::TabReport;
use serde_json::json;

use super::link::Link;
use crate::console::Console;
use crate::format::{count, duration};
use crate::{terminal, wrapping};

/// Minimum width of the text beside a QR code, in columns.
const BESIDE: usize = 32;

/// Formats the time until a link ends, rounded to minutes unless it is shorter.
pub fn time_left(seconds: u64) -> String {
    duration(Duration::from_secs(if seconds < 60 { seconds } else { (seconds + 30) / 60 * 60 }))
}

/// Shows a link, and says what its holders can see. A terminal also gets its QR code, if that fits.
pub fn report(console: Console, link: &Link) {
    if link.is_local {
        let hint =
            "connect this machine to a network, or name its address with --invite-at IP:PORT";
        console.warn(&Diagnostic::new("only this machine can open the link", hint), "local-link");
    }
    let reach = match link.is_on_dht {
        true => ", anywhere: they find you on BitTorrent's public DHT",
        false => "",
    };
    let trust = if link.is_trusted { ", and is trusted" } else { "" };
    let facts = [
        format!(
            "volunteers can help {} with this link, for {}",
            link.name,
            time_left(link.seconds_left)
        ),
        link.short_url
            .as_ref()
            .map(|url| format!("short, for browsers in this network: {url}"))
            .unwrap_or_default(),
        format!("computers can also run `essaim join LINK`{reach}"),
        format!(
            "whoever has it can read the programs and the inputs of your jobs{trust}; `essaim invite --revoke` ends it"
        ),
    ];
    let facts: Vec<_> = facts.into_iter().filter(|fact| !fact.is_empty()).collect();
    let picture = match terminal::size() {
        Some((rows, columns)) if console.shows_bar() => with_code(link, &facts, rows, columns),
        _ => None,
    };
    match picture {
        Some(picture) => terminal::keep_in_view(&picture),
        None => {
            let message =
                format!("essaim: {}:\n  {}\n  {}", facts[0], link.url, facts[1..].join("\n  "));
            let Link { url, seconds_left, short_url, is_on_dht, .. } = link;
            let fields = json!({ "url": url, "seconds": seconds_left, "short_url": short_url, "is_on_dht": is_on_dht });
            console.report(message, "invited", fields);
        }
    }
}

/// Draws the QR code of a link with facts beside it, unless a terminal of this size could not show it whole.
fn with_code(link: &Link, facts: &[String], rows: usize, columns: usize) -> Option<String> {
    let code = link.qr_lines();
    let width = code.first()?.chars().count();
    let room = columns.checked_sub(width + 3).filter(|room| *room >= BESIDE)?;
    let facts =
        facts.iter().map(|fact| wrapping::wrap(fact, room, "")).collect::<Vec<_>>().join("\n\n");
    let mut facts = facts.lines();
    let mut lines: Vec<_> =
        code.iter().map(|row| format!(" {row}  {}", facts.next().unwrap_or_default())).collect();
    lines.extend(facts.map(|fact| format!(" {:width$}  {fact}", "")));
    (lines.len() + (link.url.len() + 1).div_ceil(columns) < rows)
        .then(|| format!("{}\n {}", lines.join("\n"), link.url))
}

/// Reports that a tab has arrived, or is banned.
pub fn report_tab(console: Console, tab: &TabReport) {
    if tab.banned {
        let message =
            format!("volunteer {} has returned wrong results, and gets no more work", tab.label());
        let hint =
            "its unchecked results are computed again; `essaim invite --revoke` ends the link";
        return console.warn(&Diagnostic::new(message, hint), "browser-banned");
    }
    let message =
        format!("essaim: volunteer {} lends {}", tab.label(), count(tab.cores.into(), "core"));
    console.mention(message, "browser", json!(tab));
}

/// Reports what volunteers have done for a node.
pub fn report_work(console: Console, tabs: &[TabReport]) {
    let sum = |of: fn(&TabReport) -> u64| tabs.iter().map(of).sum::<u64>();
    let accepted = sum(|tab| tab.accepted);
    let right = sum(|tab| tab.right.into());
    let wrong = match sum(|tab| tab.wrong.into()) {
        0 => String::new(),
        wrong => format!(", and rejected {}", count(wrong, "wrong result")),
    };
    if !tabs.is_empty() {
        let message = format!(
            "essaim: {} ran {}; this machine checked {right} of them{wrong}",
            count(tabs.len() as u64, "volunteer"),
            count(accepted, "chunk")
        );
        console.report(message, "browsers", json!({ "tabs": tabs }));
    }
}
