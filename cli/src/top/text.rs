//! Plain-text output of `essaim top`, for use in a pipe.

use std::path::PathBuf;
use std::time::Duration;

use essaim_node::MemberSnapshot;

use super::model::{Job, Model, Node};
use super::{chunk_map, timeline};
use crate::format::{count, duration, rate};
use crate::peer_label::label_of;

/// Width of a timeline, in characters.
const WIDTH: usize = 100;
/// Width of a chunk map, in characters.
const MAP_WIDTH: usize = 64;
/// Height of a chunk map, in lines.
const MAP_HEIGHT: usize = 4;

/// Formats all nodes and jobs as plain text. The text ends with a line break.
pub fn of(model: &Model) -> String {
    let silent = |home: &PathBuf| format!("essaim in {} does not answer", home.display());
    let nodes = model.nodes.iter().map(of_node).chain(model.no_answer.iter().map(silent));
    let steps = model
        .nodes
        .iter()
        .flat_map(|node| &node.steps)
        .flat_map(|steps| timeline::lines(steps, WIDTH));
    let lines = nodes.chain(steps).chain(model.jobs.iter().flat_map(of_job));
    lines.map(|line| line.trim_end().to_owned() + "\n").collect()
}

fn of_node(node: &Node) -> String {
    let snapshot = &node.snapshot;
    let lends = match snapshot.cpus {
        0 => "lends nothing".to_owned(),
        cpus if !node.lends => format!("has {} for your own jobs", count(cpus.into(), "core")),
        cpus => format!("lends {} of {}", snapshot.lent, count(cpus.into(), "core")),
    };
    let peers = count(snapshot.connected as u64, "other machine");
    let run = count(snapshot.chunks_run, "chunk");
    format!(
        "essaim {}  {lends}, {peers}, {run} run  (home {})",
        label_of(&snapshot.peer, &snapshot.name),
        node.home.display()
    )
}

/// Returns the lines about a job: its progress, its map and its machines.
fn of_job(job: &Job) -> Vec<String> {
    let snapshot = &job.snapshot;
    let here = snapshot.sealed;
    let chunks = count(snapshot.chunks.into(), "chunk");
    let rate = known_rate(job).map_or_else(String::new, |rate| format!("{rate} per second, "));
    let progress = format!("{here} of {chunks}, {rate}{}", eta(job));
    let id = snapshot.job.short();
    let name = &snapshot.name;
    let mut lines = vec![format!("job  {id}  {name}  {}: {progress}", state(job))];
    lines.extend(
        chunk_map::lines(&snapshot.activity.cells, MAP_WIDTH, MAP_HEIGHT)
            .iter()
            .map(|line| format!("  {line}")),
    );
    for member in &snapshot.activity.members {
        let peer = label_of(&member.peer, &member.name);
        lines.push(format!("  machine {peer}  {}", of_member(member)));
    }
    if snapshot.activity.more > 0 {
        lines.push(format!("  and {}", count(snapshot.activity.more as u64, "more machine")));
    }
    lines
}

fn of_member(member: &MemberSnapshot) -> String {
    let sealed = member.sealed.map_or_else(String::new, |sealed| format!(", {sealed} done"));
    let rate = if member.rate > 0.0 {
        format!(", {} per second", rate(member.rate))
    } else {
        String::new()
    };
    let gone = if member.alive { "" } else { ", silent" };
    let delay = member.delay.as_ref().map_or_else(String::new, |delay| format!("; {delay}"));
    let cores = count(member.cores.into(), "core");
    let held = count(member.held, "chunk");
    format!("{cores}: {held} held, {} running{sealed}{rate}{gone}{delay}", member.running)
}

/// Describes the author of a job: this user, another user, or a user who is offline.
pub fn state(job: &Job) -> &'static str {
    let is_away = job.snapshot.activity.forgotten_in.is_some();
    match (job.snapshot.own, is_away) {
        (true, _) => "yours",
        (false, false) => "another's",
        (false, true) => "author away",
    }
}

/// Formats the number of chunks that a job finishes per second, if it is known.
pub fn known_rate(job: &Job) -> Option<String> {
    (job.rate > 0.0).then(|| rate(job.rate))
}

/// Describes the remaining time of a job.
pub fn eta(job: &Job) -> String {
    match job.eta_seconds {
        Some(seconds) if job.rate > 0.0 => {
            format!("{} left", duration(Duration::from_secs(seconds)))
        }
        _ => "no end in sight".to_owned(),
    }
}
