//! `essaim status`, `pause`, `resume` and `stop`: commands that control the nodes on this
//! machine.

use std::time::Duration;

use serde_json::json;

use super::console::{Console, print};
use super::fail::Fail;
use super::format::coarse_duration;
use super::format::count;
use super::homes::no_answer;
use super::node::NodeOptions;
use super::peer_label::label_of;
use super::reachability;
use essaim::control::{self, JobLending, LendingRequest, NodeStatus};
use essaim::node::LendingLimit;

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
        let status = control::lending(&home, request).await;
        nodes.extend(status.map_err(|error| no_answer(&home, &error))?);
    }
    if nodes.is_empty() {
        let hint =
            "`essaim join` lends them; if it runs with --home DIR, give the same option here";
        return Err(Fail::new("you are not lending the cores of this machine", hint));
    }
    for status in nodes {
        let text = if console.is_json() { json!(status).to_string() } else { as_text(&status) };
        print(text)?;
    }
    Ok(())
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
