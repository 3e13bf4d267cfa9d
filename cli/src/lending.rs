//! `essaim status`, `pause`, `resume` and `stop`: commands that control the nodes on this
//! machine.

use std::path::Path;
use std::time::Duration;

use essaim_node::{LendingLimit, WorkReport, WorkShare, WorkerUse};
use essaim_service::Service;
use essaim_service::control::{self, JobLending, LendingRequest, NodeStatus};
use serde_json::json;

use super::console::Console;
use super::fail::Fail;
use super::format::{coarse_duration, count, running_time, short, size};
use super::homes::{no_answer, settle};
use super::node::NodeOptions;
use super::peer_label::label_of;
use super::reachability;

/// Number of days, of people and of programs that the status shows as text.
const SHOWN: usize = 5;

/// Sends a request to the nodes of this user, and prints their status. With `--home`, only the node
/// in that folder gets the request.
///
/// # Errors
/// Returns an error if no node lends this machine's cores, or if a node does not answer.
pub async fn send(
    console: Console,
    options: &NodeOptions,
    request: LendingRequest,
) -> Result<(), Fail> {
    let mut nodes = Vec::new();
    for home in options.homes()? {
        let ask = async || control::lending(&home, request).await;
        let mut status = ask().await;
        // The node may have ended during the request.
        if status.is_err() && settle(&home).await {
            status = ask().await;
        }
        let Some(status) = status.map_err(|error| no_answer(&home, &error))? else { continue };
        let work = match request {
            LendingRequest::Status => work(&home).await,
            _ => None,
        };
        nodes.push((status, work));
    }
    if nodes.is_empty() {
        let hint =
            "`essaim join` lends them; if it runs with --home DIR, give the same option here";
        return Err(Fail::new("you are not lending the cores of this machine", hint));
    }
    for (status, work) in nodes {
        let (mut fields, mut text) = (json!(status), as_text(&status));
        if let Some(work) = work {
            fields["work"] = json!(work);
            text += &work_text(&work);
        }
        console.print(fields, text)?;
    }
    Ok(())
}

/// Asks the node in a home for its work. A node of another version does not tell it.
async fn work(home: &Path) -> Option<WorkReport> {
    Service::connect(home).await?.work().await
}

/// Formats the workers of a node, and its past work, as indented lines.
fn work_text(work: &WorkReport) -> String {
    let cpu = |seconds: f64| running_time(Duration::from_secs_f64(seconds));
    let mut text = String::new();
    for WorkerUse { process, cpu_percent, memory_bytes, .. } in &work.workers {
        let share = cpu_percent.map(|it| format!("{it} % of a core, ")).unwrap_or_default();
        text += &format!("\n  worker {process}: {share}{} of memory", size(*memory_bytes));
    }
    if work.chunks == 0 {
        return text;
    }
    let hours = work.cpu_seconds / 3_600.0;
    text += &format!("\n  in all: {hours:.2} CPU hours, {}", count(work.chunks, "chunk"));
    let days: Vec<WorkShare> = work.days.iter().rev().cloned().collect();
    for (word, shares) in [("on", &days), ("for", &work.authors), ("of", &work.programs)] {
        for WorkShare { name, chunks, cpu_seconds, .. } in shares.iter().take(SHOWN) {
            let name = if word == "for" { short(name) } else { name };
            let (time, chunks) = (cpu(*cpu_seconds), count(*chunks, "chunk"));
            text += &format!("\n    {word:3} {name:12} {time:>9}, {chunks}");
        }
    }
    text
}

/// Formats the status of a node as several lines of text.
fn as_text(status: &NodeStatus) -> String {
    let lending = &status.lending;
    let mut text = format!("node {} {}", label_of(&status.peer, &status.name), summary(status));
    text += &format!(
        "\n  swarm {}, {}, {} run, {} of them failed\n  home {}",
        status.swarm,
        count(lending.connected as u64, "peer"),
        count(lending.chunks_run, "chunk"),
        lending.chunks_failed,
        status.home
    );
    let address = status.address.as_deref();
    text += &format!("\n  {}", reachability::describe(&status.reachability, address));
    if let Some(trouble) = &lending.trouble {
        text += &format!("\n  {trouble}");
    }
    for job in &lending.jobs {
        text += &format!("\n  {}", job_line(job));
    }
    text
}

/// Describes how many cores a node lends, and why it does not lend more.
fn summary(status: &NodeStatus) -> String {
    if status.leaving {
        return "is leaving: it finishes the running chunks and hands back the others".to_owned();
    }
    if status.paused {
        return "is paused: `essaim resume` makes it lend again".to_owned();
    }
    let lending = &status.lending;
    let lends = format!("lends {} of {}", lending.lent, count(lending.cpus.into(), "core"));
    match lending.why {
        Some(LendingLimit::OnBattery) => {
            format!("{lends}: this machine is on battery power (--on-battery lends nevertheless)")
        }
        Some(LendingLimit::OutsideHours) => format!("{lends}: it is outside its hours (--hours)"),
        Some(LendingLimit::Paused | LendingLimit::Others) => {
            format!("{lends}: other programs use the machine")
        }
        None => lends,
    }
}

/// Describes a node's work on one job in a single line.
fn job_line(job: &JobLending) -> String {
    let held = count(job.held, "chunk");
    let mut line = format!("job {}: {held} held, {} running", job.name, job.running);
    if !job.percents.is_empty() {
        let percents: Vec<_> = job.percents.iter().map(|percent| format!("{percent} %")).collect();
        line += &format!(" (at {})", percents.join(", "));
    }
    if let Some(left) = job.forgotten_in_seconds {
        let left = coarse_duration(Duration::from_secs(left));
        line += &format!("; its author is absent: the job is forgotten in {left}");
    }
    line
}
