//! Timeline of steps as text: one row for each machine, and more where it runs several at once.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_node::{StepRun, Timeline};

use crate::format::{count, duration, size};

/// Maximum width of the column with the machines, in characters.
const NAMES: usize = 24;
/// Maximum number of the rows of one machine.
const ROWS: usize = 8;
const LEGEND: &str = "< inputs arrive   = the command runs   > outputs leave   x it has failed";

/// Returns the lines that show a timeline, most of them within `width` characters.
pub fn lines(timeline: &Timeline, width: usize) -> Vec<String> {
    let Timeline { now, waiting, ended, bytes_in, bytes_out, limit, runs, .. } = timeline;
    let going = runs.iter().filter(|run| run.ended.is_none()).count();
    let inputs = size(*bytes_in);
    let outputs = size(*bytes_out);
    let mut lines = vec![format!(
        "{} ended, {going} running, {waiting} waiting; {inputs} of inputs and {outputs} of outputs moved",
        count(*ended, "step")
    )];
    lines.extend((!limit.is_empty()).then(|| format!("limited by {limit}")));
    let mut machines = BTreeMap::<&str, Vec<&StepRun>>::new();
    runs.iter().for_each(|run| machines.entry(&run.machine).or_default().push(run));
    let names = machines.keys().map(|name| name.chars().count()).max().unwrap_or(0).min(NAMES);
    let end = |run: &StepRun| run.ended.unwrap_or(*now);
    let first = runs.iter().map(|run| run.placed).fold(*now, f64::min);
    let last = runs.iter().map(end).fold(0.0, f64::max);
    let cells = width.saturating_sub(names + 2).max(1);
    let cell =
        |time: f64| (((time - first) / (last - first) * cells as f64) as usize).min(cells - 1);
    for (machine, mut runs) in machines {
        runs.sort_by(|one, other| one.placed.total_cmp(&other.placed));
        let mut rows: Vec<(f64, Vec<char>)> = Vec::new();
        for run in runs {
            if rows.len() < ROWS && rows.iter().all(|(until, _)| *until > run.placed) {
                rows.push((0.0, vec![' '; cells]));
            }
            let at =
                rows.iter().position(|(until, _)| *until <= run.placed).unwrap_or(rows.len() - 1);
            let ran = run.ran.unwrap_or(end(run));
            let started = run.started.unwrap_or(if run.bytes_in > 0 { ran } else { run.placed });
            let [from, started, ran, to] = [run.placed, started, ran, end(run)].map(cell);
            let (until, row) = &mut rows[at];
            *until = end(run);
            // A name that does not fit between two marks is left out.
            let name: Vec<char> = run
                .name
                .chars()
                .map(|character| if character.is_ascii() { character } else { '?' })
                .collect();
            let mut name = name
                .iter()
                .copied()
                .take(if name.len() + 2 <= ran.saturating_sub(started) { usize::MAX } else { 0 });
            for (at, mark) in row.iter_mut().enumerate().take(to + 1).skip(from) {
                let line = if run.has_failed { 'x' } else { '=' };
                *mark = match at {
                    _ if at < started => '<',
                    _ if at > ran => '>',
                    _ if at == started => {
                        if run.has_failed {
                            line
                        } else {
                            '['
                        }
                    }
                    _ => name.next().unwrap_or(line),
                };
            }
        }
        let labels = [machine].into_iter().chain(std::iter::repeat(""));
        lines.extend(
            labels.zip(rows).map(|(label, (_, row))| {
                format!("{label:names$.names$}  {}", String::from_iter(row))
            }),
        );
    }
    lines.push(format!(
        "{} from left to right;  {LEGEND}",
        duration(Duration::from_secs_f64((last - first).max(0.0)))
    ));
    let running = runs.iter().filter(|run| run.ended.is_none());
    let since = |run: &StepRun| duration(Duration::from_secs_f64((now - run.placed).max(0.0)));
    lines.extend(running.map(|run| {
        format!(
            "  {}  on {} for {}, {} fetched",
            run.name,
            run.machine,
            since(run),
            size(run.bytes_in)
        )
    }));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_machine_has_a_row_for_each_step_that_it_runs_at_once() {
        let run = |name: &str, machine: &str, [placed, started, ran, ended]: [f64; 4]| StepRun {
            name: name.into(),
            machine: machine.into(),
            placed,
            started: Some(started),
            ran: Some(ran),
            ended: Some(ended),
            ..StepRun::default()
        };
        let runs = vec![
            run("a.bam", "n1", [0.0, 2.0, 10.0, 12.0]),
            StepRun { has_failed: true, ..run("long name", "n1", [4.0, 4.0, 7.0, 7.0]) },
            run("all", "n2", [12.0, 14.0, 20.0, 20.0]),
        ];
        let lines = lines(&Timeline { now: 30.0, ended: 3, runs, ..Timeline::default() }, 24);
        assert_eq!(
            lines[1..4],
            ["n1  <<[a.bam===>>       ", "        xxxx            ", "n2              <<[all=="]
        );
    }
}
