//! Formats numbers, sizes, rates, durations, identifiers and chunks in human-readable form.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use bytesize::ByteSize;

/// Maximum length of a message's line that is shown in full, in bytes. A path or a chunk's failure
/// fits.
const LINE_BYTES: usize = 8 << 10;
/// Number of bytes that are shown at each end of a longer line.
const END_BYTES: usize = 200;

/// Leaves out the middle of each line that is too long for a message. Such a line quotes a file,
/// and has the cause at one of its ends.
pub fn abridged(message: &str) -> String {
    let abridge = |line: &str| {
        if line.len() <= LINE_BYTES {
            return line.to_owned();
        }
        let start = &line[..line.floor_char_boundary(END_BYTES)];
        format!("{start}…{}", &line[line.ceil_char_boundary(line.len() - END_BYTES)..])
    };
    message.split_inclusive('\n').map(abridge).collect()
}

/// Formats a count with its noun, such as `1 chunk` or `1,200 chunks`.
pub fn count(n: u64, noun: &str) -> String {
    let plural = if n == 1 { "" } else { "s" };
    let mut digits = n.to_string();
    for at in (1..digits.len()).rev().skip(2).step_by(3) {
        digits.insert(at, ',');
    }
    format!("{digits} {noun}{plural}")
}

/// Describes how many chunks of a job have a result, such as `4 of 7 chunks here, 3 failed`.
/// `sealed` includes the failed chunks, and `state` describes the others.
pub fn counts(chunks: u64, sealed: u64, failed: u64, state: &str) -> String {
    let good = sealed.saturating_sub(failed);
    let failed = if failed > 0 { format!(", {failed} failed") } else { String::new() };
    format!("{good} of {} {state}{failed}", count(chunks, "chunk"))
}

/// Returns the first eight digits of the identifier of a job or a peer.
pub fn short(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}

/// Formats the number of a chunk, with its input if that is short, such as `chunk 7 (0.25)`.
pub fn chunk(number: u32, input: Option<&str>) -> String {
    input.map_or_else(|| format!("chunk {number}"), |input| format!("chunk {number} ({input})"))
}

/// Joins the parts of a hint, each on a line of its own. Empty parts are left out.
pub fn hint<'a>(parts: impl IntoIterator<Item = &'a str>) -> String {
    let parts = parts.into_iter().filter(|part| !part.is_empty());
    parts.collect::<Vec<_>>().join("\n")
}

/// Formats a number of bytes with a binary unit, such as `64.0 KiB`.
pub fn size(bytes: u64) -> String {
    ByteSize(bytes).display().iec().to_string()
}

/// Formats a rate with three significant digits, such as `1.23`.
pub fn rate(rate: f64) -> String {
    match rate {
        rate if rate < 10.0 => format!("{rate:.2}"),
        rate if rate < 100.0 => format!("{rate:.1}"),
        rate => format!("{rate:.0}"),
    }
}

/// Formats a duration in all its units, such as `6d 23h 5m`. Options accept the same form.
pub fn exact_duration(duration: Duration) -> String {
    humantime::format_duration(duration).to_string().replace("days", "d").replace("day", "d")
}

/// Formats a duration in its two largest units, such as `1h 6m`.
pub fn duration(duration: Duration) -> String {
    let step = match duration.as_secs() {
        0..3_600 => 1,
        3_600..86_400 => 60,
        _ => 3_600,
    };
    in_steps_of(step, duration)
}

/// Formats a duration, rounded down to minutes, or to hours if it is at least one day.
pub fn coarse_duration(duration: Duration) -> String {
    in_steps_of(if duration.as_secs() >= 86_400 { 3_600 } else { 60 }, duration)
}

/// Formats the time since an event, such as `5m 3s ago`. `at_ms` is the time of the event, in
/// milliseconds since 1970.
pub fn age(at_ms: u64) -> String {
    let at = UNIX_EPOCH + Duration::from_millis(at_ms);
    match SystemTime::now().duration_since(at) {
        Ok(age) => format!("{} ago", exact_duration(Duration::from_secs(age.as_secs()))),
        Err(_) => "in the future, by this machine's clock".into(),
    }
}

/// Formats a running time with about two significant digits, such as `1.2 s` or `35 ms`.
pub fn running_time(time: Duration) -> String {
    match time.as_secs_f64() * 1e3 {
        millis if millis >= 60e3 => duration(time),
        millis if millis >= 1e3 => format!("{:.1} s", millis / 1e3),
        millis if millis >= 10.0 => format!("{millis:.0} ms"),
        millis => format!("{millis:.1} ms"),
    }
}

/// Formats a duration, rounded down to a multiple of `seconds`.
fn in_steps_of(seconds: u64, duration: Duration) -> String {
    let rounded = Duration::from_secs(duration.as_secs() / seconds * seconds);
    exact_duration(rounded)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_and_rates_are_rounded_for_reading() {
        let time = |seconds| duration(Duration::from_secs(seconds));
        assert_eq!(
            [time(0), time(75), time(4_000), time(90_061)],
            ["0s", "1m 15s", "1h 6m", "1d 1h"]
        );
        assert_eq!(
            [rate(0.0), rate(1.234), rate(12.34), rate(1_234.4)],
            ["0.00", "1.23", "12.3", "1234"]
        );
    }

    #[test]
    fn counts_have_thousands_separators_and_a_plural() {
        assert_eq!(
            [count(0, "chunk"), count(1, "chunk"), count(1_234_567, "chunk")],
            ["0 chunks", "1 chunk", "1,234,567 chunks"]
        );
    }

    #[test]
    fn a_chunk_is_named_with_its_input() {
        assert_eq!([chunk(7, Some("0.25")), chunk(8, None)], ["chunk 7 (0.25)", "chunk 8"]);
    }

    #[test]
    fn coarse_durations_have_no_seconds() {
        let coarse = |seconds| coarse_duration(Duration::from_secs(seconds));
        assert_eq!(
            [coarse(59), coarse(3_675), coarse(90_061), coarse(604_799)],
            ["0s", "1h 1m", "1d 1h", "6d 23h"]
        );
    }
}
