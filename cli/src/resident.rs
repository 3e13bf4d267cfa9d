//! Node that runs until its user ends it, for `essaim join` and `essaim serve`. It also runs the
//! jobs of the user's other commands.

use std::time::Duration;

use essaim::control::Lending;
use essaim::machine::all_cpus;
use essaim::net::{self, SwarmName};
use essaim::node::{JobStatus, LendingLimit, Node, Status, Terms, Whose};
use essaim::sandbox::Kind;
use essaim::service::Service;
use essaim::store::Home;
use serde_json::{Value, json};
use tokio::task::JoinSet;

use super::console::Console;
use super::fail::Fail;
use super::format::{coarse_duration, count, size};
use super::http::{self, Listener, Owner, Visits};
use super::interrupts::Interrupts;
use super::node::{self, NodeOptions};
use super::peer_label::{peer_label, peer_name};

/// Time for which a leaving node tells programs on its control socket how their jobs have ended.
const FAREWELL: Duration = Duration::from_secs(1);
/// Interval between checks for changes in the node's status.
const STATUS_EVERY: Duration = Duration::from_secs(10);

/// Runs a node, perhaps with an HTTP server, until its user ends it.
///
/// # Errors
/// Returns an error if the node or the server cannot start.
pub async fn stay(
    console: Console,
    options: &NodeOptions,
    sandbox: Kind,
    terms: Terms,
    listener: Option<Listener>,
) -> Result<(), Fail> {
    let node = options.start(options.open_home()?, sandbox, terms).await?;
    // Scripts may send a request or a signal as soon as the node reports that it has joined.
    let service = Service::start(node.clone(), &options.swarm, Some(options.network()));
    let service = service.inspect_err(|_| node::report_gaps(console, &node))?;
    let mut interrupts = Interrupts::listen();
    if node.terms().whose == Whose::Anyones {
        report_start(console, options, &node);
    }
    node::report_gaps(console, &node);
    node::report_unreached(console, &node);
    let server = http::show(console, listener, &service, options, Owner::Api).await?;
    let (status, mut visits, mut runs) = (node.status(), Visits::new(server), JoinSet::new());
    let mut reported = Status::default();
    let mut report = tokio::time::interval(STATUS_EVERY);
    loop {
        tokio::select! {
            _ = report.tick() => {
                let now = status.borrow().clone();
                if differs(&now, &reported) {
                    console.report(status_line(&now), "status", fields_of(&now));
                }
                reported = now;
            }
            (request, client) = service.guest() => match request.get("run").cloned() {
                Some(spec) => {
                    let (service, swarm) = (service.clone().with_cores(all_cpus()), &options.swarm);
                    runs.spawn(essaim::run::answer(service, swarm.clone(), spec, client));
                }
                None => visits.admit(&service, options, request["page"].clone(), client).await,
            },
            Some(_) = runs.join_next() => {}
            () = visits.tend() => {}
            () = service.finishing() => break,
            _ = interrupts.next() => break,
        }
    }
    let message = "essaim: leaving: running chunks are finished first, the others are handed back";
    console.report(message, "leaving", json!({}));
    let leaving = async {
        service.hand_over().await;
        // A program may have stopped reading.
        let _ = tokio::time::timeout(FAREWELL, runs.join_all()).await;
        visits.close().await;
    };
    tokio::select! {
        () = leaving => {}
        () = interrupts.insisted() => return Ok(()),
    }
    let last = status.borrow().clone();
    interrupts.shut_down(service).await;
    console.report(status_line(&last), "left", fields_of(&last));
    Ok(())
}

/// Reports the cores and memory that the node lends, and how other machines can connect to it.
fn report_start(console: Console, options: &NodeOptions, node: &Node) {
    let (home, Terms { cpus, memory_bytes, .. }) = (node.home().dir(), node.terms().clone());
    let own = node.net().addresses();
    let addresses: Vec<_> = own.iter().map(ToString::to_string).collect();
    let id = node.net().node();
    let message = format!(
        "essaim: this machine ({}) lends {} and {} of memory to the {} swarm `{}` (home {})\n  \
         if another machine does not find it: essaim run {}{} …{}\n  press Ctrl-C to leave",
        peer_label(&id),
        count(u64::from(cpus), "core"),
        size(memory_bytes),
        if options.swarm.is_private() { "private" } else { "public" },
        options.swarm,
        home.display(),
        swarm_option(&options.swarm),
        node::peer_option(&own),
        node::address_list(console, &addresses)
    );
    let fields = json!({
        "peer": id.to_string(),
        "name": peer_name(&id),
        "cpus": cpus,
        "memory_bytes": memory_bytes,
        "swarm": options.swarm.to_string(),
        "private": options.swarm.is_private(),
        "addresses": addresses,
        "home": home.to_string_lossy(),
    });
    console.report(message, "joined", fields);
}

/// Returns the option by which other machines join the same swarm, with a space behind it. The
/// option is not needed for the default swarm, which is the same on all machines paired with this
/// one.
fn swarm_option(swarm: &SwarmName) -> String {
    let paired = Home::swarm_file().ok().and_then(|file| SwarmName::read(&file).ok());
    if *swarm == paired.unwrap_or_default() {
        String::new()
    } else if swarm.is_private() {
        "--swarm FILE ".to_owned()
    } else {
        format!("--swarm {swarm} ")
    }
}

/// True if the change in the node's status is worth reporting. In a large swarm, nodes connect and
/// disconnect all the time, so the number of peers matters only while there are few.
fn differs(now: &Status, before: &Status) -> bool {
    let peers = |status: &Status| status.connected.min(net::MEMBERS_LOW);
    now.chunks_run != before.chunks_run
        || peers(now) != peers(before)
        || now.why != before.why
        || now.trouble != before.trouble
}

/// Formats the status of a node as one line of text.
fn status_line(status: &Status) -> String {
    let mut line = format!(
        "essaim: {}, {} run",
        count(status.connected as u64, "peer"),
        count(status.chunks_run, "chunk")
    );
    if status.chunks_failed > 0 {
        line.push_str(&format!(" ({} of them failed)", status.chunks_failed));
    }
    if let Some(why) = status.why {
        let cores = count(u64::from(status.cpus), "core");
        line.push_str(&format!("; {} of {cores} lent: {}", status.lent, reason(why)));
    }
    if let Some(trouble) = &status.trouble {
        line.push_str(&format!("; {}", trouble.inline()));
    }
    for JobStatus { name, held, running, forgotten_in, .. } in &status.jobs {
        line.push_str(&format!("; {name}: {} held, {running} running", count(*held, "chunk")));
        if let Some(left) = forgotten_in {
            let left = coarse_duration(*left);
            line.push_str(&format!(", its author absent, kept for another {left}"));
        }
    }
    line
}

/// Describes why a node lends fewer cores than it could.
pub fn reason(why: LendingLimit) -> &'static str {
    match why {
        LendingLimit::Paused => "paused by its owner",
        LendingLimit::OnBattery => "on battery power",
        LendingLimit::OutsideHours => "outside its hours",
        LendingLimit::Others => "other programs use the machine",
    }
}

/// Converts the status of a node into JSON fields.
fn fields_of(status: &Status) -> Value {
    json!(Lending::from(status))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_peers_is_news_only_while_there_are_few() {
        let with = |connected| Status { connected, ..Status::default() };
        assert!(differs(&with(1), &with(0)) && differs(&with(1), &with(99)));
        assert!(!differs(&with(12), &with(99)));
    }
}
