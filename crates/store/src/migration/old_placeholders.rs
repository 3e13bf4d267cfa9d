//! Placeholders in the arguments of a manifest of version 2.

use essaim_jobs::bounds;
use essaim_jobs::placeholder::{escape, replace_placeholders};

/// Rewrites the arguments of such a manifest with today's placeholders. In version 2, only
/// `{}` and `{1}`, `{2}` … are placeholders, and `{}` is all values in one argument.
///
/// Returns `None` if today's placeholders cannot express an argument, such as `\{}`, or if the
/// arguments become longer than a manifest.
pub(super) fn arguments(argv: &[String], values: u8) -> Option<Vec<String>> {
    let each = |name: fn(usize) -> String| (1..=usize::from(values)).map(name).collect::<Vec<_>>();
    let numbered = |n| format!("{{{n}}}");
    let sample = |n| format!("{n}");
    let all = if values == 1 { "{}".to_owned() } else { each(numbered).join(" ") };
    let all_samples = each(sample).join(" ");
    let input = each(sample).join("\t");
    let mut room = bounds::MANIFEST_BYTES;
    let convert = |argument: &String| {
        let new = rewrite(argument, escape, &all, numbered)?;
        room = room.checked_sub(new.len())?;
        let meant = rewrite(argument, str::to_owned, &all_samples, sample)?;
        let found = replace_placeholders(std::slice::from_ref(&new), values, input.as_bytes(), 0);
        (found.ok()? == [meant]).then_some(new)
    };
    argv.iter().map(convert).collect()
}

/// Replaces `{}` by `all`, each `{n}` by `one(n)`, and the text between them by `text`. Returns
/// `None` if the result grows too long for an argument.
fn rewrite(
    argument: &str,
    text: fn(&str) -> String,
    all: &str,
    one: fn(usize) -> String,
) -> Option<String> {
    let mut result = String::new();
    let mut start = 0;
    for (at, _) in argument.match_indices('{') {
        let inside = &argument[at + 1..];
        let (digits, after) =
            inside.split_at(inside.bytes().take_while(u8::is_ascii_digit).count());
        let replacement = match digits.parse() {
            _ if !after.starts_with('}') => continue,
            _ if digits.is_empty() => all.to_owned(),
            Ok(number @ 1..) => one(number),
            _ => continue,
        };
        result += &(text(&argument[start..at]) + &replacement);
        start = at + digits.len() + 2;
        if result.len() > bounds::ARG_BYTES {
            return None;
        }
    }
    Some(result + &text(&argument[start..]))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use super::*;

    /// Returns the arguments that the program gets for the values in `input`.
    fn filled(argument: &str, input: &str) -> Option<Vec<String>> {
        let values = input.split('\t').count() as u8;
        let converted = arguments(&[argument.to_owned()], values)?;
        Some(replace_placeholders(&converted, values, input.as_bytes(), 0).unwrap())
    }

    #[test]
    fn arguments_keep_their_meaning() {
        for (argument, input, expected) in [
            ("--seed={}", "a.txt", "--seed=a.txt"),
            ("<{}>", "a\tb", "<a b>"),
            ("{2}{1}{02}", "a\tb", "bab"),
            ("{.} {#} {0} {%} {1/} {}", "d/a.txt", "{.} {#} {0} {%} {1/} d/a.txt"),
            (r#"{"n": {1}}\{.}"#, "a", r#"{"n": a}\{.}"#),
            ("", "a", ""),
        ] {
            assert_eq!(filled(argument, input).unwrap(), [expected], "{argument}");
        }
    }

    #[test]
    fn an_argument_that_would_change_is_refused() {
        for argument in [r"\{}", "{= {} =}", &"{}".repeat(2_000)] {
            assert_eq!(filled(argument, "a\tb"), None, "{argument}");
        }
    }
}
