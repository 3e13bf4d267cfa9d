//! `essaim status`, `pause`, `resume` and `stop`: commands that control the nodes on this
//! machine.

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use essaim_node::{
    Admission, Engagement, LendingLimit, People, Person, WorkReport, WorkShare, WorkerUse,
    past_work,
};
use essaim_service::Service;
use essaim_service::control::{self, JobLending, LendingRequest, NodeStatus};
use essaim_service::waiting::{settle, until_free};
use serde_json::json;

use super::console::{Console, print_text};
use super::fail::Fail;
use super::format::{coarse_duration, count, running_time, size};
use super::homes::no_answer;
use super::node::NodeOptions;
use super::peer_label::label_of;
use super::{invite, join_messages, reachability};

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
    let homes = options.homes()?;
    for home in homes.iter().cloned() {
        let ask = async || control::lending(&home, request).await;
        let mut status = ask().await;
        // The node may have ended during the request.
        if status.as_ref().is_err_and(|error| error.kind() != ErrorKind::TimedOut)
            && settle(&home).await
        {
            status = ask().await;
        }
        let Some(status) = status.map_err(|error| no_answer(&home, &error))? else { continue };
        let service = Service::connect(&home).await;
        nodes.push((home, status, service));
    }
    let link = if request == LendingRequest::Status { invite::saved(&homes) } else { None };
    let is_lending = !nodes.is_empty();
    for (_, status, service) in &nodes {
        let lends = service.as_ref().is_none_or(|service| service.about().lends);
        let mut fields = json!(status);
        let mut text = as_text(status, lends);
        if request == LendingRequest::Status
            && let Some(service) = service
            && let Some(work) = service.work().await
        {
            let (people, engagement) = service.people().await;
            text += &(engagement_text(&engagement) + &work_text(&work, &people));
            for (name, value) in [
                ("work", json!(work)),
                ("engagement", json!(engagement)),
                ("link", json!(link)),
                ("traffic", json!(service.traffic().await)),
            ] {
                fields[name] = value;
            }
        }
        console.print(fields, text)?;
    }
    // In JSON, standard output has only running nodes.
    let add = |text: String, name, fields| {
        if !console.is_json() {
            return print_text(text);
        }
        console.report("", name, fields);
        Ok(())
    };
    for home in homes.iter().filter(|home| {
        request == LendingRequest::Status && nodes.iter().all(|node| node.0 != **home)
    }) {
        let Some(work) = past_work(home).await.ok().filter(|work| work.chunks > 0) else {
            continue;
        };
        let people = People::read(home);
        let never_authors = people.blocked().unwrap_or_default();
        let text =
            work_text(&work, &people.list(&Admission { never_authors, ..Admission::default() }));
        add(
            format!("given earlier, in {}{text}", home.display()),
            "history",
            json!({ "home": home.to_string_lossy(), "work": work }),
        )?;
    }
    if let Some(link) = link
        && !(console.is_json() && is_lending)
    {
        let left = invite::time_left(link.seconds_left);
        let short = link.short_url.iter().map(|url| format!("\n  short: {url}"));
        let text = format!(
            "your link for volunteers, as {}, for another {left}\n  {}{}",
            link.name,
            link.url,
            String::from_iter(short)
        );
        add(text, "link", json!(link))?;
    }
    let hint = "`essaim join` lends them, with a LINK to one person alone; if it runs with --home DIR, give the same option here";
    if is_lending {
        Ok(())
    } else {
        Err(Fail::new("you are not lending the cores of this machine", hint))
    }
}

/// Lets the nodes of this user leave when their running chunks are finished, or `now`.
///
/// # Errors
/// Returns the errors of [`send`], and an error if a node of another version stays.
pub async fn stop(console: Console, options: &NodeOptions, now: bool) -> Result<(), Fail> {
    send(console, options, LendingRequest::Stop).await?;
    for home in options.homes()? {
        if control::check_version(&home).await.is_err() {
            wait_for_other_version(&home).await?;
        } else if now && let Some(service) = Service::connect(&home).await {
            service.hurry().await;
        }
    }
    Ok(())
}

/// Waits for the end of a node of another version, because all other commands are refused until then.
async fn wait_for_other_version(home: &Path) -> Result<(), Fail> {
    if until_free(home).await {
        return Ok(());
    }
    let message = format!("the essaim of another version in {} has not ended yet", home.display());
    let hint = "it ends with its running chunks, or with the command that it belongs to; to end it at \
                once, press Ctrl-C where it runs, or `kill` it";
    Err(Fail::new(message, hint))
}

/// Formats for whom a node works, as indented lines.
fn engagement_text(Engagement { jobs, plea }: &Engagement) -> String {
    let request = plea.iter().filter(|plea| !plea.person.is_empty()).map(join_messages::request);
    let jobs = jobs.iter().flat_map(|(person, jobs)| {
        jobs.iter().map(move |job| format!("working for {person} on `{job}`"))
    });
    request
        .chain(plea.iter().map(|plea| join_messages::relation(plea).to_owned()))
        .chain(jobs)
        .map(|line| format!("\n  {line}"))
        .collect()
}

/// Formats the workers of a node, and its past work, as indented lines.
fn work_text(work: &WorkReport, people: &[Person]) -> String {
    let cpu = |seconds: f64| running_time(Duration::from_secs_f64(seconds));
    let mut text = String::new();
    for WorkerUse { process, cpu_percent, memory_bytes, .. } in &work.workers {
        let share =
            cpu_percent.map(|percent| format!("{percent} % of a core, ")).unwrap_or_default();
        text += &format!("\n  process {process}: {share}{} of memory", size(*memory_bytes));
    }
    let refused = people.iter().filter(|person| person.is_blocked).take(SHOWN);
    text.extend(refused.map(|person| format!("\n  refuses {}", person.label)));
    if work.chunks == 0 {
        return text;
    }
    text += &format!(
        "\n  in all: {} of CPU time, {}",
        cpu(work.cpu_seconds),
        count(work.chunks, "chunk")
    );
    let days: Vec<WorkShare> = work.days.iter().rev().cloned().collect();
    for (word, shares) in [("on", &days), ("for", &work.authors), ("of", &work.programs)] {
        for WorkShare { name, chunks, cpu_seconds, .. } in shares.iter().take(SHOWN) {
            let person = people.iter().find(|person| word == "for" && person.key == *name);
            let name = person.map_or(name, |person| &person.label);
            let time = cpu(*cpu_seconds);
            let chunks = count(*chunks, "chunk");
            text += &format!("\n    {word:3} {name:20} {time:>9}, {chunks}");
        }
    }
    text
}

/// Formats the status of a node as several lines of text. `lends` is true if it works for other people.
fn as_text(status: &NodeStatus, lends: bool) -> String {
    let lending = &status.lending;
    let mut text =
        format!("machine {} {}", label_of(&status.peer, &status.name), summary(status, lends));
    let swarm = match status.swarm.as_str() {
        "" => "no swarm".to_owned(),
        name => format!("swarm {name}"),
    };
    text += &format!(
        "\n  {swarm}, {}, {} run, {} of them failed\n  home {}",
        count(lending.connected as u64, "other machine"),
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
    if status.leaving && lending.jobs.iter().any(|job| job.running > 0) {
        text += "\n  it waits for these chunks; `essaim stop --now` ends them";
    }
    text
}

/// Describes how many cores a node lends, and why it does not lend more.
fn summary(status: &NodeStatus, lends: bool) -> String {
    if status.leaving {
        return "is leaving: it finishes the running chunks and hands back the others".to_owned();
    }
    if status.paused {
        return "is paused: `essaim resume` makes it lend again".to_owned();
    }
    let lending = &status.lending;
    if !lends {
        return format!("has {} for your own jobs", count(lending.cpus.into(), "core"));
    }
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
    if job.forgotten_in_seconds > Some(essaim_jobs::bounds::KEEP_SECONDS.into()) {
        line += "; its author is absent: the job waits to be fetched";
    } else if let Some(left) = job.forgotten_in_seconds {
        let left = coarse_duration(Duration::from_secs(left));
        line += &format!("; its author is absent: the job is forgotten in {left}");
    }
    line
}

/// Stops the work on one job of another person. The job goes on elsewhere.
///
/// # Errors
/// Returns an error unless a node of this user works on exactly one such job.
pub async fn stop_job(console: Console, options: &NodeOptions, job: &str) -> Result<(), Fail> {
    for home in options.homes()? {
        if let Some(service) = Service::connect(&home).await
            && let Some(stopped) = service.stop_job(job).await?
        {
            let message = format!("essaim: this machine works on job {stopped} no longer");
            console.report(message, "job-stopped", serde_json::json!({ "job": stopped }));
            return Ok(());
        }
    }
    let message = format!(
        "this machine works on no job `{}` of another person",
        essaim_jobs::printable_line(job)
    );
    Err(Fail::new(message, "`essaim status` lists them; `essaim cancel JOB` ends one of your own"))
}
