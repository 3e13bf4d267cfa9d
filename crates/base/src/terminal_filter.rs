//! Filter for a program's output on a terminal.

use std::fmt;

use encoding_rs::{Decoder, UTF_8};

/// Filter that removes all control characters from a program's output, except tabs, line feeds and
/// the sequences that set colours.
///
/// Other sequences could, for example, write to the clipboard (OSC 52) or hide text that was
/// printed before. An output may arrive in pieces of any length.
pub struct TerminalFilter {
    /// The parser gets whole characters only: it can lose one that follows a character in two pieces.
    decoder: Decoder,
    parser: Box<vte::Parser>,
    passed: Passed,
}

/// Part of an output that has passed the filter.
#[derive(Default)]
struct Passed {
    text: String,
    /// True if the latest sequence that sets colours did not reset them.
    is_coloured: bool,
}

impl Default for TerminalFilter {
    fn default() -> TerminalFilter {
        TerminalFilter {
            decoder: UTF_8.new_decoder_without_bom_handling(),
            parser: Box::default(),
            passed: Passed::default(),
        }
    }
}

impl fmt::Debug for TerminalFilter {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("TerminalFilter").finish_non_exhaustive()
    }
}

impl TerminalFilter {
    /// Returns the next piece of an output in the form in which it can be sent to a terminal. Bytes
    /// that are not UTF-8 are replaced.
    #[must_use]
    pub fn filter(&mut self, piece: &[u8]) -> String {
        let most = self.decoder.max_utf8_buffer_length(piece.len()).expect("a piece is in memory");
        let mut text = String::with_capacity(most);
        let _ = self.decoder.decode_to_string(piece, &mut text, false);
        // The character CAN ends any sequence, so an unfinished one hides no further line.
        self.parser.advance(&mut self.passed, text.replace('\n', "\x18\n").as_bytes());
        std::mem::take(&mut self.passed.text)
    }

    /// Ends the output, and returns the sequence that resets the colours if the output did not.
    #[must_use]
    pub fn finish(&mut self) -> &'static str {
        if std::mem::take(self).passed.is_coloured { "\x1b[0m" } else { "" }
    }
}

impl vte::Perform for Passed {
    fn print(&mut self, letter: char) {
        if !letter.is_control() {
            self.text.push(letter);
        }
    }

    fn execute(&mut self, control: u8) {
        if matches!(control, b'\n' | b'\t') {
            self.text.push(control.into());
        }
    }

    fn csi_dispatch(&mut self, params: &vte::Params, marks: &[u8], is_cut: bool, action: char) {
        if action == 'm' && marks.is_empty() && !is_cut {
            let written =
                |parts: &[u16]| parts.iter().map(u16::to_string).collect::<Vec<_>>().join(":");
            let colours = params.iter().map(written).collect::<Vec<_>>().join(";");
            self.text.push_str(&format!("\x1b[{colours}m"));
            self.is_coloured = colours != "0";
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_text_and_colours_reach_a_terminal() {
        for (output, shown) in [
            ("one\ttwo\n\x1b[1;31mred\x1b[0m\n", "one\ttwo\n\x1b[1;31mred\x1b[0m\n"),
            ("\x1b[38:5:208morange\x1b[m", "\x1b[38:5:208morange\x1b[0m"),
            ("\x1b]52;c;aGk=\x07copied", "copied"),
            ("\x1b]8;;http://a\x1b\\link\x1b]8;;\x1b\\", "link"),
            ("\x1b[2J\x1b[1;1Hgone\x1bc\x1b(B\x1b[K", "gone"),
            ("\x1b[>4;2m\x1b[?1m\x1b[31\nm", "\nm"),
            ("back\rover\x08\x7f\u{9b}2J", "backover2J"),
            ("\x1bPnever ended\nnext line", "\nnext line"),
            ("\x1b\nnext \u{e9}", "\nnext \u{e9}"),
            ("👩\u{200d}🔬 ⚠\u{fe0f} prîmes", "👩\u{200d}🔬 ⚠\u{fe0f} prîmes"),
        ] {
            assert_eq!(TerminalFilter::default().filter(output.as_bytes()), shown);
        }
        let long = format!("\x1b[{}m!", "1;".repeat(64));
        assert_eq!(TerminalFilter::default().filter(long.as_bytes()), "!");
        // The byte 0x9b alone begins a control sequence on some terminals.
        assert_eq!(TerminalFilter::default().filter(b"\x9b2J\xe2\x80!"), "\u{fffd}2J\u{fffd}!");
    }

    #[test]
    fn colours_end_with_the_output() {
        let mut filter = TerminalFilter::default();
        for (output, end) in [("plain", ""), ("\x1b[8mhidden", "\x1b[0m"), ("\x1b[31m\x1b[0m", "")]
        {
            assert_eq!(filter.filter(output.as_bytes()), output);
            assert_eq!(filter.finish(), end);
        }
    }

    #[test]
    fn a_character_in_two_pieces_hides_no_other() {
        let mut filter = TerminalFilter::default();
        assert_eq!(filter.filter(b"\xc3") + &filter.filter(b"\xa9t\xc3\xa9"), "été");
    }

    /// Returns outputs with many parts of sequences.
    fn output() -> impl Strategy<Value = Vec<u8>> {
        let special =
            ["\x1b[", "\x1b]52;c;", "\x1b", "\x07", "\r", "\n", "\u{9b}", "0;1", "m", "é", "\\"];
        let special = prop::sample::select(special.map(Vec::from).to_vec());
        let part = prop_oneof![special, prop::collection::vec(any::<u8>(), 1..3)];
        prop::collection::vec(part, 0..30).prop_map(|parts| parts.concat())
    }

    proptest! {
        #[test]
        fn plain_text_stays_as_it_is(text in "[ -~à-öø-ÿα-ω一-龥]*") {
            prop_assert_eq!(TerminalFilter::default().filter(text.as_bytes()), text);
        }

        #[test]
        fn a_terminal_receives_only_text_and_colours(output in output(), at: usize) {
            let shown = TerminalFilter::default().filter(&output);
            prop_assert!(!shown.contains(|c: char| c.is_control() && !"\x1b\n\t".contains(c)));
            for sequence in shown.split('\x1b').skip(1) {
                let end = sequence.trim_start_matches(|c: char| "[0123456789;:".contains(c));
                prop_assert!(sequence.starts_with('[') && end.starts_with('m'), "{shown:?}");
            }
            let line_feeds = output.iter().filter(|byte| **byte == b'\n').count();
            prop_assert_eq!(shown.matches('\n').count(), line_feeds);
            let (one, two) = output.split_at(at % (output.len() + 1));
            let mut filter = TerminalFilter::default();
            let pieces = filter.filter(one) + &filter.filter(two);
            prop_assert_eq!(pieces, shown, "the pieces do not matter");
        }
    }
}
