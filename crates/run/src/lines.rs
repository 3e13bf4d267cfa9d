//! Lines of [logs](essaim_jobs::logs), which arrive in pieces.

use std::collections::BTreeMap;

use essaim_jobs::logs::{FIRST_FILE, Piece, STDERR, STDOUT, STREAMS};
use essaim_jobs::printable;
use essaim_node::{ChunkRun, Excerpt, RunState};
use essaim_service::report::format::size;

/// Length from which on a text without a line end counts as a line, in bytes.
const LINE_BYTES: usize = 16 << 10;

/// Returns the name of a stream for people.
#[must_use]
pub fn stream_name(stream: u8) -> String {
    match stream {
        STDOUT => "standard output".to_owned(),
        STDERR => "standard error".to_owned(),
        file => format!("log file {}", file - FIRST_FILE + 1),
    }
}

/// Splitter of logs into lines. It has the length so far of each stream, and its unfinished line.
#[derive(Debug, Default)]
pub struct Lines(BTreeMap<ChunkRun, [(u64, Vec<u8>); STREAMS]>);

impl Lines {
    /// Returns the new lines in an excerpt, each with its stream. They cannot control a terminal. A line also tells of a
    /// gap. An unfinished line waits for its end, unless the excerpt `is_last`, or its run has ended.
    pub fn add(
        &mut self,
        Excerpt { run, state, pieces }: &Excerpt,
        is_last: bool,
    ) -> Vec<(u8, String)> {
        let is_last = is_last || *state != RunState::Running;
        let mut lines = Vec::new();
        for (stream, (end, rest)) in (0..).zip(self.0.entry(*run).or_default()) {
            let mut add = |line: &str| lines.push((stream, printable(line)));
            for Piece { at, bytes, .. } in pieces.0.iter().filter(|piece| piece.stream == stream) {
                if *at > *end {
                    add(&format!("[{} left out]", size(at - *end + rest.drain(..).len() as u64)));
                }
                rest.extend_from_slice(bytes);
                *end = at.saturating_add(bytes.len() as u64);
            }
            // A bar of progress ends its lines with a carriage return.
            let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
            let whole = rest.iter().rposition(is_end).map_or(0, |at| at + 1);
            let whole = if is_last || rest.len() - whole > LINE_BYTES { rest.len() } else { whole };
            for line in String::from_utf8_lossy(&rest[..whole]).lines() {
                line.split('\r')
                    .filter(|part| !part.is_empty() || line.is_empty())
                    .for_each(&mut add);
            }
            rest.drain(..whole);
        }
        if is_last {
            self.0.remove(run);
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use essaim_jobs::NodeId;
    use essaim_jobs::logs::Pieces;

    use super::*;

    #[test]
    fn pieces_become_whole_and_harmless_lines() {
        let mut lines = Lines::default();
        let run = ChunkRun { chunk: 0, worker: NodeId([0; 32]), number: 0 };
        let mut add = |at, text: &'static str, state| {
            let pieces = Pieces(vec![Piece { stream: STDERR, at, bytes: text.into() }]);
            lines
                .add(&Excerpt { run, state, pieces }, false)
                .into_iter()
                .map(|(_, line)| line)
                .collect::<Vec<_>>()
        };
        assert_eq!(add(0, "a\r\n\n1%\r2%\rb", RunState::Running), ["a", "", "1%", "2%"]);
        assert_eq!(add(11, "\x1b[2J\nc", RunState::Running), ["b\\u001b[2J"]);
        assert_eq!(add(26, "end", RunState::Failed), ["[10 B left out]", "end"]);
    }
}
