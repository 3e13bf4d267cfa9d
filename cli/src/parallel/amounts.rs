//! Values of options, as GNU parallel writes them. Each parser returns `None` for a text that is no such value.

use std::time::Duration;

use regex::bytes::Regex;

/// Number of jobs that one machine runs at once.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Slots {
    Exactly(usize),
    /// The cores, and this many more.
    Cores(isize),
    /// This percentage of the cores.
    Share(f64),
    /// As many as the system allows.
    Most,
}

impl Slots {
    pub fn parse(text: &str) -> Option<Slots> {
        if let Some(share) = text.strip_suffix('%') {
            return number(share).map(Slots::Share);
        } else if text.starts_with(['+', '-']) {
            return text.parse().ok().map(Slots::Cores);
        }
        Some(match size(text)? {
            0 => Slots::Most,
            count => Slots::Exactly(count as usize),
        })
    }

    /// Returns the number for a machine with some cores.
    pub fn of(self, cores: usize) -> usize {
        let slots = match self {
            Slots::Exactly(count) => count,
            Slots::Cores(more) => cores.saturating_add_signed(more),
            Slots::Share(share) => (cores as f64 * share / 100.0).ceil() as usize,
            Slots::Most => usize::MAX,
        };
        slots.max(1)
    }
}

/// Compiles a regular expression for bytes.
pub fn pattern(text: &str) -> Option<Regex> {
    // Letters beyond ASCII need the mode for Unicode, in which a dot matches no stray byte.
    Regex::new(&format!("(?-u){text}")).or_else(|_| Regex::new(text)).ok()
}

/// Parses a decimal number without a sign.
fn number(text: &str) -> Option<f64> {
    text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.').then(|| text.parse().ok())?
}

/// Parses a number with a unit: `k` is 1,000, and `K`, `Ki` and `ki` are 1,024.
pub fn size(text: &str) -> Option<u64> {
    let (digits, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let letter = unit.strip_suffix(['i', 'I']).unwrap_or(unit);
    let power =
        ["", "k", "m", "g", "t", "p"].iter().position(|one| one.eq_ignore_ascii_case(letter))?;
    let is_decimal = unit == letter && unit == unit.to_ascii_lowercase();
    Some((number(digits)? * if is_decimal { 1e3_f64 } else { 1_024.0 }.powi(power as i32)) as u64)
}

/// Parses seconds, or a time such as `1h30m`.
pub fn duration(text: &str) -> Option<Duration> {
    let seconds = |part: &str| {
        let units = [('s', 1.0), ('m', 60.0), ('h', 3_600.0), ('d', 86_400.0)];
        let scaled =
            units.iter().find_map(|(unit, seconds)| Some((part.strip_suffix(*unit)?, *seconds)));
        let (digits, seconds) = scaled.unwrap_or((part, 1.0));
        Some(number(digits)? * seconds)
    };
    let total: Option<f64> =
        text.to_ascii_lowercase().split_inclusive(char::is_alphabetic).map(seconds).sum();
    Duration::try_from_secs_f64(total.filter(|_| !text.is_empty())?).ok()
}

/// Replaces the escapes of C, such as `\t`, `\033` and `\x1b`, by their bytes. Other backslashes stay.
pub fn unescaped(mut text: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::new();
    while let Some((&first, rest)) = text.split_first() {
        let coded = |skipped: usize, most: usize, radix: u32| {
            let is_digit = |byte: &&u8| char::from(**byte).is_digit(radix);
            let len = rest[skipped..].iter().take(most).take_while(is_digit).count();
            let digits = str::from_utf8(&rest[skipped..][..len]).ok()?;
            Some((u8::from_str_radix(digits, radix).ok()?, skipped + len))
        };
        let escape = match rest.first().filter(|_| first == b'\\') {
            Some(b'x') => coded(1, 2, 16),
            Some(b'0'..=b'7') => coded(0, 3, 8),
            Some(letter) => {
                let at = b"abefnrtv\\".iter().position(|known| known == letter);
                at.map(|at| (b"\x07\x08\x1b\x0c\n\r\t\x0b\\"[at], 1))
            }
            None => None,
        };
        let (byte, len) = escape.unwrap_or((first, 0));
        bytes.push(byte);
        text = &rest[len..];
    }
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_units_are_decimal_and_others_binary() {
        let sizes = ["7", "0.1k", "1K", "1ki", "2m", "1Mi", "1x", "k", "-1", "1e3"].map(size);
        assert_eq!(sizes[..6], [7, 100, 1_024, 1_024, 2_000_000, 1 << 20].map(Some));
        assert_eq!(sizes[6..], [None; 4]);
    }

    #[test]
    fn the_parts_of_a_time_add_up() {
        let times = ["0.5", "1h2m3", "1d", "", "5x", "200%"].map(duration);
        assert_eq!(
            times[..3],
            [0.5, 3_723.0, 86_400.0].map(|time| Some(Duration::from_secs_f64(time)))
        );
        assert_eq!(times[3..], [None; 3]);
    }

    #[test]
    fn slots_follow_the_cores() {
        let slots = ["3", "+1", "-9", "50%", "30%"].map(|text| Slots::parse(text).unwrap().of(8));
        assert_eq!(slots, [3, 9, 1, 4, 3]);
    }

    #[test]
    fn escapes_become_bytes() {
        assert_eq!(unescaped(br"a\t\0\033\x41\\\q\"), b"a\t\0\x1bA\\\\q\\");
    }
}
