//! Draws `essaim top` on the terminal. The result depends only on the view and the size of the
//! terminal.

use essaim_node::MemberSnapshot;
use ratatui::Frame;
use ratatui::layout::{Alignment, Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style, Stylize};
use ratatui::text::{Line, Span};
use ratatui::widgets::{Block, Borders, Cell, Clear, Paragraph, Row, Sparkline, Table, TableState};

use super::model::{Job, Model};
use super::text::{eta, known_rate, state};
use super::view::View;
use super::{chunk_map, timeline};
use crate::format::{count, rate, size};
use crate::peer_label::label_of;

/// Maximum number of jobs listed on the screen.
const JOBS: usize = 5;
/// Height of the lower part of the screen, in lines.
const LOWER: u16 = 8;
/// Width of the table of peers without its first column, which contains the names.
const COUNTS: u16 = 34;
/// Minimum width of the column with the names of peers: that of an identifier.
const SHORTEST: u16 = 13;
/// Minimum width of the plot of rates beside long names of peers.
const LEAST_PLOT: u16 = 20;
/// Scale factor for rates, because the plot accepts only integers.
const RATE_STEPS: f64 = 1_000.0;
const QUIET: Style = Style::new().fg(Color::DarkGray);
const HEAD: Style = Style::new().fg(Color::Gray);
const TITLE: Style = Style::new().fg(Color::Cyan);
const KEYS: [(&str, &str); 4] = [
    ("↑ ↓", "select another job"),
    ("?", "this help"),
    ("q, Esc", "quit; the work goes on"),
    ("Ctrl-C", "quit, too"),
];

/// Draws the whole screen of `essaim top`.
pub fn draw(frame: &mut Frame<'_>, view: &View) {
    let jobs = view.model.jobs.len().clamp(1, JOBS) as u16 + 2;
    let parts = [
        Constraint::Length(1),
        Constraint::Length(jobs),
        Constraint::Fill(1),
        Constraint::Length(LOWER),
    ];
    let [title, list, middle, lower] = Layout::vertical(parts).areas(frame.area());
    let [nodes, help] =
        Layout::horizontal([Constraint::Fill(1), Constraint::Length(7)]).areas(title);
    frame.render_widget(title_line(&view.model), nodes);
    frame.render_widget(Line::from("? help").style(QUIET), help);
    let has_own_job = view.model.jobs.iter().any(|job| job.snapshot.own);
    let steps = view
        .model
        .nodes
        .iter()
        .filter_map(|node| node.steps.as_ref())
        .max_by_key(|steps| steps.is_open);
    match (
        steps.filter(|steps| !has_own_job && (steps.is_open || view.job().is_none())),
        view.job(),
    ) {
        (Some(steps), _) => {
            let area = list.union(lower);
            let lines = timeline::lines(steps, area.width.into()).into_iter().map(Line::from);
            frame.render_widget(
                Paragraph::new(lines.collect::<Vec<_>>()).block(part(" steps ")),
                area,
            );
        }
        (None, Some(job)) => {
            draw_jobs(frame, list, view);
            draw_map(frame, middle, job);
            let [mut peers, mut rates] =
                Layout::horizontal([Constraint::Fill(1), Constraint::Percentage(38)]).areas(lower);
            // Long names of peers take space from the plot.
            let wanted = (peer_width(job) + COUNTS).saturating_sub(peers.width);
            let taken = wanted.min(rates.width.saturating_sub(LEAST_PLOT));
            peers.width += taken;
            rates.x += taken;
            rates.width -= taken;
            draw_peers(frame, peers, &view.model, job);
            draw_rates(frame, rates, job);
        }
        (None, None) => draw_nothing(frame, frame.area(), &view.model),
    }
    if view.help {
        draw_help(frame);
    }
}

/// Creates a section of the screen, with a title in its upper border.
fn part(title: impl Into<Line<'static>>) -> Block<'static> {
    Block::new().borders(Borders::TOP).border_style(QUIET).title_style(TITLE).title(title)
}

/// Describes the nodes on this machine in one line.
fn title_line(model: &Model) -> Line<'static> {
    let lenders = || model.nodes.iter().filter(|node| node.lends).map(|node| &node.snapshot);
    let lent: u64 = lenders().map(|node| u64::from(node.lent)).sum();
    let cores = match lenders().map(|node| u64::from(node.cpus)).sum() {
        0 => "no cores".to_owned(),
        cpus => format!("{lent} of {}", count(cpus, "core")),
    };
    let run = count(model.nodes.iter().map(|node| node.snapshot.chunks_run).sum(), "chunk");
    let nodes = model.nodes.len();
    let text = format!("  {nodes} running here, {cores} lent, {run} run");
    let mut line = Line::from_iter([" essaim".bold().cyan(), Span::raw(text)]);
    let paused = lenders().filter(|node| node.cpus > 0 && node.lent == 0).count();
    if paused > 0 {
        line.push_span(format!(", {paused} lending nothing").yellow());
    }
    if !model.no_answer.is_empty() {
        line.push_span(format!(", {} not answering", model.no_answer.len()).red());
    }
    line
}

fn draw_jobs(frame: &mut Frame<'_>, area: Rect, view: &View) {
    let row = |job: &Job| {
        let snapshot = &job.snapshot;
        let percent = f64::from(snapshot.sealed) * 100.0 / f64::from(snapshot.chunks.max(1));
        let done = format!("{} of {}", snapshot.sealed, snapshot.chunks);
        Row::new([
            Cell::new(snapshot.job.short()),
            Cell::new(snapshot.name.clone()),
            Cell::new(state(job)),
            Cell::new(right(done)),
            Cell::new(right(format!("{:.0} %", percent.floor()))),
            Cell::new(right(known_rate(job).unwrap_or_default())),
            Cell::new(right(eta(job))),
        ])
    };
    let widths = [
        Constraint::Length(8),
        Constraint::Fill(1),
        Constraint::Length(11),
        Constraint::Length(14),
        Constraint::Length(5),
        Constraint::Length(8),
        Constraint::Length(15),
    ];
    let head = ["JOB".into(), "NAME".into(), "".into(), right("DONE"), "".into(), right("PER SEC")];
    let table = Table::new(view.model.jobs.iter().map(row), widths)
        .header(Row::new(head).style(HEAD))
        .row_highlight_style(Style::new().add_modifier(Modifier::BOLD))
        .highlight_symbol("▸")
        .highlight_spacing(ratatui::widgets::HighlightSpacing::Always)
        .block(part(" jobs "));
    let mut selected = TableState::new().with_selected(view.position());
    frame.render_stateful_widget(table, area, &mut selected);
}

fn right(text: impl Into<String>) -> Line<'static> {
    Line::from(text.into()).alignment(Alignment::Right)
}

fn draw_map(frame: &mut Frame<'_>, area: Rect, job: &Job) {
    let block = part(format!(" chunks of {} ", job.snapshot.name));
    let inside = block.inner(area).inner(ratatui::layout::Margin::new(1, 0));
    frame.render_widget(block, area);
    let [map, legend] =
        Layout::vertical([Constraint::Fill(1), Constraint::Length(1)]).areas(inside);
    let lines = chunk_map::lines(&job.snapshot.activity.cells, map.width.into(), map.height.into());
    frame.render_widget(Paragraph::new(lines), map);
    frame.render_widget(chunk_map::legend(), legend);
}

/// Returns the width of the column with the names of a job's members.
fn peer_width(job: &Job) -> u16 {
    let label = |member: &MemberSnapshot| label_of(&member.peer, &member.name).len();
    let longest = job.snapshot.activity.members.iter().map(label).max().unwrap_or(0);
    // A coloured square precedes the name, and an asterisk may follow.
    (longest as u16 + 5).max(SHORTEST)
}

fn draw_peers(frame: &mut Frame<'_>, area: Rect, model: &Model, job: &Job) {
    let row = |(at, member): (usize, &MemberSnapshot)| {
        let here = model.nodes.iter().any(|node| node.snapshot.peer == member.peer);
        let name = [
            Span::from(" ■ ").fg(chunk_map::colour(at)),
            label_of(&member.peer, &member.name).into(),
            if here { " *" } else { "" }.into(),
        ];
        let speed: String = match &member.delay {
            Some(_) if member.cores == 0 => "waits".into(),
            _ if member.rate > 0.0 => rate(member.rate),
            _ => "–".into(),
        };
        let cells = [
            member.cores.to_string(),
            member.running.to_string(),
            member.held.to_string(),
            member.sealed.map_or_else(|| "–".to_owned(), |sealed| sealed.to_string()),
            if member.alive { speed } else { "silent".into() },
        ];
        let row = Row::new([Line::from_iter(name)].into_iter().chain(cells.map(right)));
        if member.alive { row } else { row.style(QUIET) }
    };
    let room = usize::from(area.height).saturating_sub(2);
    let hidden =
        job.snapshot.activity.members.len().saturating_sub(room) + job.snapshot.activity.more;
    let more = if hidden > 0 { format!(", {hidden} more") } else { String::new() };
    let head = ["CORES", "RUN", "HOLD", "DONE", "RATE"].map(right);
    let names = peer_width(job).min(area.width.saturating_sub(COUNTS)).max(SHORTEST);
    let widths = [names, 5, 3, 7, 7, 7].map(Constraint::Length);
    let table =
        Table::new(job.snapshot.activity.members.iter().enumerate().take(room).map(row), widths)
            .header(Row::new([Line::from("   MACHINE")].into_iter().chain(head)).style(HEAD))
            .block(part(format!(" machines, * here{more} ")));
    frame.render_widget(table, area);
}

fn draw_rates(frame: &mut Frame<'_>, area: Rect, job: &Job) {
    let most = job.rates.iter().copied().fold(0.0, f64::max);
    let block = part(format!(" chunks/s, maximum {} ", rate(most)));
    let inside = block.inner(area);
    frame.render_widget(block, area);
    let [bars, wire] = Layout::vertical([Constraint::Fill(1), Constraint::Length(1)]).areas(inside);
    let from = job.rates.len().saturating_sub(bars.width.into());
    let data: Vec<u64> = job.rates[from..].iter().map(|rate| (rate * RATE_STEPS) as u64).collect();
    frame.render_widget(Sparkline::default().data(&data).green(), bars);
    let traffic = &job.snapshot.activity.traffic;
    let all = size(traffic.bytes_in + traffic.bytes_out);
    let text = format!("messages {}/s ({all})", size(job.bytes_rate as u64));
    frame.render_widget(Line::from(text).style(HEAD), wire);
}

fn draw_nothing(frame: &mut Frame<'_>, area: Rect, model: &Model) {
    let lines = if model.nodes.is_empty() {
        [
            "you are not running essaim on this machine",
            "`essaim join` lends its cores, `essaim run` submits a job",
        ]
    } else {
        ["no jobs", "jobs appear here as soon as they run"]
    };
    let middle = Rect { y: area.height / 2, height: area.height.min(2), ..area }.intersection(area);
    let lines = lines.map(|line| Line::from(line).alignment(Alignment::Center));
    frame.render_widget(Paragraph::new(lines.to_vec()).style(HEAD), middle);
}

fn draw_help(frame: &mut Frame<'_>) {
    let keys = KEYS.map(|(key, what)| Line::from_iter([format!(" {key:<8}").bold(), what.into()]));
    let area =
        frame.area().centered(Constraint::Length(36), Constraint::Length(keys.len() as u16 + 2));
    let help = Paragraph::new(keys.to_vec()).block(Block::bordered().title(" keys "));
    frame.render_widget(Clear, area);
    frame.render_widget(help, area);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use essaim_jobs::JobId;
    use essaim_node::{CellSnapshot, JobActivity, JobSnapshot, Snapshot, Traffic};
    use ratatui::Terminal;
    use ratatui::backend::TestBackend;
    use ratatui::crossterm::event::KeyCode;

    use super::*;
    use crate::top::model::Node;

    fn member(name: &str, cores: u16, held: u64, sealed: u32) -> MemberSnapshot {
        let peer = format!("{name}{}", "0".repeat(60));
        MemberSnapshot {
            peer,
            alive: cores > 0,
            cores,
            running: cores.into(),
            held,
            sealed: Some(sealed),
            rate: 3.25,
            ..MemberSnapshot::default()
        }
    }

    fn model() -> Model {
        let cell = |at: u32| {
            let one = CellSnapshot { chunks: 1, ..CellSnapshot::default() };
            match at {
                0..100 => CellSnapshot { sealed: 1, ..one },
                100..104 => CellSnapshot { done: 1, ..one },
                104..106 => CellSnapshot { running: 1, holder: Some(0), ..one },
                106..180 => CellSnapshot { held: 1, holder: Some(0), ..one },
                180..182 => CellSnapshot { running: 1, holder: Some(1), ..one },
                182 => CellSnapshot { failed: 1, ..one },
                183..250 => CellSnapshot { held: 1, holder: Some(1), ..one },
                _ => one,
            }
        };
        let activity = JobActivity {
            seconds: 20,
            traffic: Traffic { bytes_in: 30_000, bytes_out: 12_000, ..Traffic::default() },
            members: vec![
                member("1a2b", 2, 80, 55),
                member("3c4d", 2, 70, 45),
                member("dead", 0, 0, 0),
            ],
            cells: (0..256).map(cell).collect(),
            ..JobActivity::default()
        };
        let snapshot = JobSnapshot {
            job: JobId::parse(&format!("9f8e7d6c{}", "0".repeat(56))).unwrap(),
            name: "mandelbrot".into(),
            own: true,
            chunks: 256,
            sealed: 100,
            activity: activity.clone(),
            ..JobSnapshot::default()
        };
        let rates = (0..60).map(|n| f64::from(n % 7)).collect();
        let job = Job {
            snapshot: snapshot.clone(),
            rate: 6.5,
            bytes_rate: 2_048.0,
            eta_seconds: Some(24),
            rates,
        };
        let other = JobSnapshot {
            job: JobId([0xab; 32]),
            name: "a name that is too long for its column by far".into(),
            own: false,
            activity: JobActivity { forgotten_in: Some(Duration::from_secs(60)), ..activity },
            ..snapshot
        };
        let other = Job { snapshot: other, ..Job::default() };
        let node = Snapshot {
            peer: member("1a2b", 2, 0, 0).peer,
            cpus: 2,
            lent: 2,
            chunks_run: 55,
            ..Snapshot::default()
        };
        Model {
            nodes: vec![Node { home: "h".into(), snapshot: node, lends: true, steps: None }],
            jobs: vec![job, other],
            no_answer: Vec::new(),
        }
    }

    /// Returns the text shown on a terminal of the given size, without trailing spaces.
    fn drawn(view: &View, width: u16, height: u16) -> String {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).unwrap();
        terminal.draw(|frame| draw(frame, view)).unwrap();
        let buffer = terminal.backend().buffer();
        let row = |y| (0..width).map(|x| buffer[(x, y)].symbol()).collect::<String>();
        (0..height).map(|y| format!("{}\n", row(y).trim_end())).collect()
    }

    #[track_caller]
    fn assert_drawn(expected: &str, drawn: &str) {
        assert!(expected == drawn, "the drawing has changed:\n{drawn}");
    }

    #[test]
    fn a_terminal_of_80_by_24_shows_everything() {
        assert_drawn(include_str!("golden/80x24.txt"), &drawn(&View::new(model()), 80, 24));
    }

    #[test]
    fn a_larger_terminal_has_a_larger_map() {
        assert_drawn(include_str!("golden/120x40.txt"), &drawn(&View::new(model()), 120, 40));
    }

    #[test]
    fn a_named_peer_has_its_name_beside_its_identifier() {
        let mut model = model();
        model.jobs[0].snapshot.activity.members[1].name = "lab-3.north".into();
        model.jobs[0].snapshot.activity.members[2].name = "x".repeat(32);
        let narrow = drawn(&View::new(model.clone()), 80, 24);
        assert!(narrow.contains("■ 3c4d0000@lab-3.north "), "{narrow}");
        let cut = format!("■ dead0000@{} ", "x".repeat(14));
        assert!(narrow.contains(&cut) && narrow.contains("chunks/s"), "{narrow}");
        let wide = drawn(&View::new(model), 120, 24);
        assert!(wide.contains(&format!("■ dead0000@{} ", "x".repeat(32))), "{wide}");
    }

    #[test]
    fn the_help_names_the_keys() {
        let mut view = View::new(model());
        view.press(KeyCode::Char('?').into());
        assert_drawn(include_str!("golden/help.txt"), &drawn(&view, 80, 24));
    }

    #[test]
    fn without_nodes_or_jobs_the_view_says_how_to_start_one() {
        let nothing = drawn(&View::new(Model::default()), 80, 24);
        assert!(
            nothing.contains("you are not running essaim") && nothing.contains("`essaim join`"),
            "{nothing}"
        );
        let idle = Model { jobs: Vec::new(), ..model() };
        assert!(drawn(&View::new(idle), 80, 24).contains("no jobs"));
    }

    #[test]
    fn no_terminal_is_too_small() {
        for (width, height) in [(1, 1), (10, 3), (79, 8), (3, 60)] {
            drawn(&View::new(model()), width, height);
            drawn(&View::new(Model::default()), width, height);
        }
    }
}
