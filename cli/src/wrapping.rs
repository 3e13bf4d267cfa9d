//! Breaks messages between words. Commands stay on one line, so that they can be pasted.

use console::measure_text_width;

/// Breaks the lines of a text that are wider than `width` columns. Further lines begin with the indentation of the
/// first one, and with `more`. In the row of a table, they begin below a cell instead.
pub fn wrap(text: &str, width: usize, more: &str) -> String {
    let broken = |line: &str| {
        let indent = &line[..line.len() - line.trim_start_matches(' ').len()];
        let hanging = cell_start(line, width).unwrap_or(indent.len() + more.len());
        let mut broken = indent.to_owned();
        let mut column = indent.len();
        for (at, word) in words(&line[indent.len()..]).enumerate() {
            let len = measure_text_width(word);
            if at > 0 && column + 1 + len > width {
                if word.is_empty() {
                    continue;
                }
                broken.truncate(broken.trim_end_matches(' ').len());
                // A long path or command may fit only without the indentation of a cell.
                column = if hanging + len > width { indent.len() + more.len() } else { hanging };
                broken.extend(["\n", &" ".repeat(column)]);
            } else if at > 0 {
                broken.push(' ');
                column += 1;
            }
            broken.push_str(word);
            column += len;
        }
        broken
    };
    text.split('\n').map(broken).collect::<Vec<_>>().join("\n")
}

/// Returns the column of the last cell that begins in the first third of `width`. A cell follows two spaces.
fn cell_start(line: &str, width: usize) -> Option<usize> {
    let starts = line.char_indices().take(width / 3 + 1).filter(|(_, letter)| *letter != ' ');
    let before = starts.map(|(at, _)| &line[..at]).filter(|text| text.trim_start().ends_with("  "));
    before.map(measure_text_width).last()
}

/// Splits a line at spaces, except between backticks, and in a command that is the line or follows a colon.
fn words(line: &str) -> impl Iterator<Item = &str> {
    let starts = std::iter::once(0).chain(line.match_indices(": ").map(|(at, _)| at + 2));
    let is_command =
        |at: &usize| ["essaim ", "cd ", "sudo "].iter().any(|start| line[*at..].starts_with(start));
    let command = { starts }.find(is_command).unwrap_or(line.len());
    let mut at = 0;
    let mut is_code = false;
    line.split(move |letter: char| {
        at += letter.len_utf8();
        is_code ^= letter == '`';
        letter == ' ' && !is_code && at <= command
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_break_between_words_and_never_in_a_command() {
        for (text, wrapped) in [
            ("essaim: one two three four", "essaim: one two\n  three four"),
            (
                "a\n  hint: run `essaim join LINK` now",
                "a\n  hint: run\n    `essaim join LINK`\n    now",
            ),
            ("  try: essaim run rm -- a b c d", "  try:\n    essaim run rm -- a b c d"),
            ("日本語の名前 日本語", "日本語の名前\n  日本語"),
            ("ok  one two three", "ok  one two\n    three"),
            ("one two three       four", "one two three\n  four"),
            ("a  b\n", "a  b\n"),
        ] {
            assert_eq!(wrap(text, 16, "  "), wrapped);
        }
    }
}
