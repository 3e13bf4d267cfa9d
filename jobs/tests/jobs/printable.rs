//! Property tests of the functions that make outside text safe for a terminal.

use essaim_jobs::{printable, printable_line};
use proptest::prelude::*;

/// Returns texts with many special characters.
fn text() -> impl Strategy<Value = String> {
    let special = prop::sample::select(vec![
        "\x1b[",
        "\x1b]52;c;",
        "\x1b",
        "\x07",
        "\x08",
        "\r",
        "\r\n",
        "\n",
        "\nessaim: ",
        "\t",
        "  ",
        "\u{7f}",
        "\u{9b}",
        "\u{9d}",
        "\u{202e}",
        "\u{200b}",
        "\u{2028}",
        "\u{e0041}",
        "0;1",
        "m",
        "\\",
        "'",
        "é",
        "素",
    ]);
    let part = prop_oneof![3 => special.prop_map(str::to_owned), 1 => any::<String>()];
    prop::collection::vec(part, 0..12).prop_map(|parts| parts.concat())
}

/// True if a terminal shows the character and does nothing else.
fn is_shown(char: char) -> bool {
    !char.is_control() && !"\u{200b}\u{202e}\u{2028}\u{2066}\u{feff}\u{e0041}".contains(char)
}

proptest! {
    #[test]
    fn printable_text_has_no_special_characters_and_no_foreign_lines(text in text()) {
        let safe = printable(&text);
        prop_assert!(safe.chars().all(|char| is_shown(char) || "\n\t".contains(char)), "{safe:?}");
        let mut others = safe.split('\n').skip(1);
        let is_indented = |line: &str| line.is_empty() || line.starts_with([' ', '\t']);
        prop_assert!(others.all(is_indented), "{safe:?}");
        prop_assert_eq!(printable(&safe), safe);
        let line = printable_line(&text);
        prop_assert!(line.chars().all(is_shown), "{line:?}");
        prop_assert_eq!(printable_line(&line), line);
    }

    #[test]
    fn plain_text_stays_as_it_is(text in "[ -~à-öø-ÿα-ω一-龥]*") {
        prop_assert_eq!(printable(&text), text);
    }
}
