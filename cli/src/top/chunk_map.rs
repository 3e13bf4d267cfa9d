//! Map of a job's chunks, with one character per range of chunks. The character shows the state of
//! the range, and its colour the peer that holds it.

use essaim_node::CellSnapshot;
use ratatui::style::{Color, Modifier, Style};
use ratatui::text::{Line, Span};

/// Colours for distinguishing peers on the chunk map. Green and red are reserved for finished and
/// failed chunks.
const PEERS: [Color; 6] = [
    Color::Cyan,
    Color::Yellow,
    Color::Magenta,
    Color::Blue,
    Color::LightMagenta,
    Color::LightCyan,
];
/// Maximum width of one chunk range on the map, in characters.
const MAX_WIDTH: usize = 4;

/// State of a chunk range on the map. If several states apply, the first one counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// At least one chunk of the range has failed, and will be retried.
    Failed,
    /// At least one chunk of the range is running.
    Running,
    /// All chunks of the range are finished.
    Sealed,
    /// Some chunks of the range have been run, but not all are finished.
    Partial,
    /// At least one chunk of the range is queued at a peer.
    Held,
    /// No chunk of the range is assigned to a peer.
    Unassigned,
}

/// States in the order of the map's legend, each with its name there.
const LEGEND: [(State, &str); 6] = [
    (State::Sealed, "done"),
    (State::Partial, "partly"),
    (State::Running, "running"),
    (State::Held, "waiting"),
    (State::Unassigned, "unassigned"),
    (State::Failed, "failed, retried"),
];

impl State {
    fn of(cell: &CellSnapshot) -> State {
        match cell {
            cell if cell.failed > 0 => State::Failed,
            cell if cell.running > 0 => State::Running,
            cell if cell.sealed == cell.chunks => State::Sealed,
            cell if cell.sealed + cell.done > 0 => State::Partial,
            cell if cell.held > 0 => State::Held,
            _ => State::Unassigned,
        }
    }

    fn shape(self) -> char {
        match self {
            State::Failed => '!',
            State::Running => '▓',
            State::Sealed => '█',
            State::Partial => '▒',
            State::Held => '░',
            State::Unassigned => '·',
        }
    }

    fn style(self, holder: Option<usize>) -> Style {
        match self {
            State::Failed => Style::new().fg(Color::Red).add_modifier(Modifier::BOLD),
            State::Sealed | State::Partial => Style::new().fg(Color::Green),
            State::Running | State::Held => Style::new().fg(holder.map_or(Color::Gray, colour)),
            State::Unassigned => Style::new().fg(Color::DarkGray),
        }
    }
}

/// Returns the colour of a peer on the chunk map. `peer` is the peer's position in the list.
pub fn colour(peer: usize) -> Color {
    PEERS[peer % PEERS.len()]
}

/// Draws the chunk map of a job with at most `height` lines of `width` characters.
pub fn lines(cells: &[CellSnapshot], width: usize, height: usize) -> Vec<Line<'static>> {
    let space = width * height;
    if cells.is_empty() || space == 0 {
        return Vec::new();
    }
    let count = cells.len().min(space);
    let wide = (space / count).clamp(1, MAX_WIDTH);
    let drawn = (0..count).flat_map(|at| {
        let cell = merge(&cells[at * cells.len() / count..(at + 1) * cells.len() / count]);
        let state = State::of(&cell);
        std::iter::repeat_n((state.shape(), state.style(cell.holder)), wide)
    });
    drawn.collect::<Vec<_>>().chunks(width).map(line).collect()
}

/// Draws the legend of the chunk map.
pub fn legend() -> Line<'static> {
    let entry = |(state, name): (State, &str)| {
        [Span::styled(state.shape().to_string(), state.style(None)), format!(" {name}  ").into()]
    };
    Line::from_iter(LEGEND.into_iter().flat_map(entry))
}

/// Merges several adjacent chunk ranges into one. The holder of the most waiting chunks becomes the
/// holder of the merged range.
fn merge(cells: &[CellSnapshot]) -> CellSnapshot {
    let mut merged = CellSnapshot::default();
    let mut most = 0;
    for cell in cells {
        merged.chunks += cell.chunks;
        merged.sealed += cell.sealed;
        merged.failed += cell.failed;
        merged.done += cell.done;
        merged.running += cell.running;
        merged.held += cell.held;
        let waiting = cell.running + cell.held;
        if cell.holder.is_some() && waiting > most {
            most = waiting;
            merged.holder = cell.holder;
        }
    }
    merged
}

/// Draws one line of the chunk map. Adjacent characters of the same style are in one span.
fn line(drawn: &[(char, Style)]) -> Line<'static> {
    let spans = drawn.chunk_by(|a, b| a.1 == b.1);
    Line::from_iter(spans.map(|same| {
        Span::styled(same.iter().map(|(shape, _)| shape).collect::<String>(), same[0].1)
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cells(shapes: &str) -> Vec<CellSnapshot> {
        let one = CellSnapshot { chunks: 1, ..CellSnapshot::default() };
        let cell = |shape| match shape {
            '█' => CellSnapshot { sealed: 1, ..one.clone() },
            '▒' => CellSnapshot { done: 1, ..one.clone() },
            '▓' => CellSnapshot { running: 1, holder: Some(0), ..one.clone() },
            '░' => CellSnapshot { held: 1, holder: Some(1), ..one.clone() },
            '!' => CellSnapshot { failed: 1, ..one.clone() },
            _ => one.clone(),
        };
        shapes.chars().map(cell).collect()
    }

    fn text(shapes: &str, width: usize, height: usize) -> Vec<String> {
        lines(&cells(shapes), width, height).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn each_chunk_has_its_character_if_there_is_enough_space() {
        assert_eq!(text("██▒▓░░·!", 4, 2), ["██▒▓", "░░·!"]);
        assert_eq!(text("█▓·", 10, 1), ["███▓▓▓···"]);
        assert_eq!(text("█▓", 80, 9), ["████▓▓▓▓"], "no chunk is drawn wider than the maximum");
    }

    #[test]
    fn with_less_space_the_ranges_are_longer_and_no_chunk_is_left_out() {
        assert_eq!(text("████▓███░░░░·░░!", 4, 1), ["█▓░!"]);
        assert_eq!(text("█·█", 1, 1), ["▒"]);
        assert_eq!(text("██████████", 3, 1), ["███"]);
    }

    #[test]
    fn without_space_or_chunks_nothing_is_drawn() {
        assert!(text("", 10, 2).is_empty() && text("█", 0, 2).is_empty());
    }
}
