//! Breaks messages between words. Commands stay on one line, so that they can be pasted.

use textwrap::core::{Word, display_width};
use textwrap::{Options, WordSeparator, WordSplitter};

/// Breaks the lines of a text that are wider than `width` columns. Further lines begin with the indentation of the
/// first one, and with `more`. In the row of a table, they begin below a cell instead.
pub fn wrap(text: &str, width: usize, more: &str) -> String {
    let broken = |line: &str| {
        if display_width(line) <= width {
            return line.to_owned();
        }
        let content = line.trim_start_matches(' ');
        let indent = &line[..line.len() - content.len()];
        // A long path or command may fit only without the indentation of a cell.
        let widest = words(content).map(|word| word.width).max().unwrap_or(0);
        let cell = cell_start(line, width).filter(|cell| cell + widest <= width);
        let hanging = " ".repeat(cell.unwrap_or(indent.len() + more.len()));
        let options = Options::new(width)
            .initial_indent(indent)
            .subsequent_indent(&hanging)
            .word_separator(WordSeparator::Custom(words))
            .word_splitter(WordSplitter::NoHyphenation)
            .break_words(false);
        textwrap::fill(content, options)
    };
    text.split('\n').map(broken).collect::<Vec<_>>().join("\n")
}

/// Returns the column of the last cell that begins in the first third of `width`. A cell follows two spaces.
fn cell_start(line: &str, width: usize) -> Option<usize> {
    let starts = line.char_indices().take(width / 3 + 1).filter(|(_, letter)| *letter != ' ');
    let before = starts.map(|(at, _)| &line[..at]).filter(|text| text.trim_start().ends_with("  "));
    before.map(display_width).last()
}

/// Splits a line behind spaces, except between backticks, and in a command that is the line or follows a colon.
fn words(line: &str) -> Box<dyn Iterator<Item = Word<'_>> + '_> {
    let starts = std::iter::once(0).chain(line.match_indices(": ").map(|(at, _)| at + 2));
    let is_command =
        |at: &usize| ["essaim ", "cd ", "sudo "].iter().any(|start| line[*at..].starts_with(start));
    let command = { starts }.find(is_command).unwrap_or(line.len());
    let mut at = 0;
    let mut is_code = false;
    let ends_word = move |letter: char| {
        at += letter.len_utf8();
        is_code ^= letter == '`';
        letter == ' ' && !line[at..].starts_with(' ') && !is_code && at <= command
    };
    Box::new(line.split_inclusive(ends_word).map(Word::from))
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
