//! Formats numbers and untrusted text for the HTML report.

use essaim_jobs::printable_line;
use maud::{Html, Output, ToHtml, html};

use crate::format::{UNKNOWN, count, three_digits};
use crate::report::{Spread, WorkloadRun};

/// Untrusted text, such as the name of a user's program. It is escaped as for a terminal and for
/// HTML, including `'`, which `maud` does not escape.
pub struct Text<'a>(pub &'a str);

impl ToHtml for Text<'_> {
    fn append_html_to(&self, out: &mut Output) {
        for char in printable_line(self.0).chars() {
            match char {
                '\'' => out.push_already_escaped("&#39;"),
                char => out.push(char),
            }
        }
    }
}

/// Shortens a text to at most `limit` characters.
pub fn shortened(text: &str, limit: usize) -> String {
    if text.chars().count() <= limit {
        return text.to_owned();
    }
    let start: String = text.chars().take(limit.saturating_sub(1)).collect();
    format!("{}…", start.trim_end())
}

/// Formats a time in a suitable unit, such as `4.02 ms`.
pub fn seconds(time: f64) -> String {
    let (factor, unit) = unit(time);
    if time == 0.0 { "0 s".to_owned() } else { format!("{} {unit}", three_digits(time * factor)) }
}

/// Formats a range of times such as `4.02–4.11 s`. Both ends have the unit of the later one.
pub fn range(from: f64, to: f64) -> String {
    let (factor, unit) = unit(to);
    format!("{}–{} {unit}", three_digits(from * factor), three_digits(to * factor))
}

/// Returns a suitable unit for a time, such as `ms`. The number is that of units per second.
pub fn unit(time: f64) -> (f64, &'static str) {
    match time.abs() {
        time if time < 0.000_999_5 => (1e6, "µs"),
        time if time < 0.999_5 => (1e3, "ms"),
        _ => (1.0, "s"),
    }
}

/// Renders the median of the measured times, followed by their range in small type.
pub fn spread(spread: Option<&Spread>) -> Html {
    let Some(Spread { median, min, max, .. }) = spread else { return html! { (UNKNOWN) } };
    html! { (seconds(*median)) " " small { (range(*min, *max)) } }
}

/// Formats the number of peers of a run, such as `2 peers`. In weak scaling, the amount of work
/// follows: `2 peers, ×2`.
pub fn peers(run: &WorkloadRun) -> String {
    let peers = count(run.peers.into(), "machine");
    if run.times == 1 { peers } else { format!("{peers}, ×{}", run.times) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outside_text_is_escaped() {
        let escape = |text: &str| Text(text).to_html().into_string();
        assert_eq!(
            escape("<b a='1' b=\"2\">&\u{202e}"),
            r"&lt;b a=&#39;1&#39; b=&quot;2&quot;&gt;&amp;\u202e"
        );
        let short = |text: &str, limit| escape(&shortened(text, limit));
        assert_eq!([short("n-body", 6), short("n-body & more", 9)], ["n-body", "n-body &amp;…"]);
    }

    #[test]
    fn times_have_three_digits_and_a_unit() {
        assert_eq!(
            [seconds(0.0), seconds(0.000_042), seconds(0.25), seconds(0.999_9)],
            ["0 s", "42.0 µs", "250 ms", "1.00 s"]
        );
        assert_eq!(range(0.95, 1.04), "0.95–1.04 s");
    }
}
