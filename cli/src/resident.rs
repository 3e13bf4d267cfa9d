//! Node that runs until its user ends it, for `essaim join` and `essaim serve`. It also runs the
//! jobs of the user's other commands.

use std::time::Duration;

use essaim_base::machine::all_cpus;
use essaim_net::{self as net, SwarmName};
use essaim_node::sandbox::{self, Kind};
use essaim_node::{JobActivity, JobSnapshot, LendingLimit, Node, Status, Terms, Whose};
use essaim_service::control::Lending;
use essaim_service::{Guest, Service};
use essaim_store::Home;
use serde_json::json;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::console::Console;
use super::fail::Fail;
use super::format::{coarse_duration, count, exact_duration, size};
use super::http::{self, Listener, Owner, Visits};
use super::interrupts::Interrupts;
use super::invite::{self, Link};
use super::node::NodeOptions;
use super::node_reports;
use super::peer_label::{peer_label, peer_name};

/// Time for which a leaving node tells programs on its control socket how their jobs have ended.
const CLOSE_GRACE: Duration = Duration::from_secs(1);
/// Interval between checks for changes in the node's status.
const STATUS_EVERY: Duration = Duration::from_secs(10);

/// Time before the end of its life at which a node begins to leave: running chunks get ten seconds.
const LEAVING: Duration = Duration::from_secs(15);

/// Conditions under which a node leaves by itself.
#[derive(Clone, Copy, Debug, Default)]
pub struct Until {
    /// Time at which the node must have ended.
    pub end: Option<Instant>,
    /// Time without work after which the node leaves.
    pub idle: Option<Duration>,
}

impl Until {
    /// Waits until the node has to leave, and returns the reason.
    async fn due(self, node: &Node, service: Service) -> String {
        let Until { end, idle } = self;
        let leaving = end.map(|end| end - LEAVING.min((end - Instant::now()) / 2));
        tokio::select! {
            () = at(leaving) => "its time is nearly over".to_owned(),
            time = idle_for(node, &service, idle) => format!("it has had no work for {}", exact_duration(time)),
        }
    }
}

/// Waits until a time, or for ever.
async fn at(time: Option<Instant>) {
    match time {
        Some(time) => tokio::time::sleep_until(time).await,
        None => std::future::pending().await,
    }
}

/// Waits until a node has run no chunk, and has had no job of its user, for a time. Returns the time. The node
/// then accepts no more steps.
async fn idle_for(node: &Node, service: &Service, time: Option<Duration>) -> Duration {
    let Some(time) = time else { return std::future::pending().await };
    let mut status = node.status();
    let mut chunks_run = 0;
    loop {
        let is_busy = |now: &Status| {
            now.chunks_run != chunks_run || now.jobs.iter().any(|job| job.activity.running > 0)
        };
        let busy = async { status.wait_for(is_busy).await.map(|now| now.chunks_run) };
        match tokio::time::timeout(time, busy).await {
            Ok(Ok(now)) => chunks_run = now,
            _ if node.open_jobs(None).await.is_empty()
                && !node.timeline().await.is_open
                && service.finish_unless_reserved() =>
            {
                return time;
            }
            _ => {}
        }
        tokio::time::sleep(time / 20).await;
    }
}

/// Node that has started, and stays until its user ends it.
pub struct Resident<'a> {
    pub service: Service,
    pub node: Node,
    /// Link that is shown after all other messages of the start.
    pub link: Option<Link>,
    console: Console,
    options: &'a NodeOptions,
    interrupts: Interrupts,
}

impl Resident<'_> {
    /// Starts the node, and reports that.
    ///
    /// # Errors
    /// Returns an error if the node cannot start.
    pub async fn start(
        console: Console,
        options: &NodeOptions,
        home: Home,
        sandbox: Kind,
        terms: Terms,
    ) -> Result<Resident<'_>, Fail> {
        let node = options.start(home, sandbox, terms).await?;
        // Scripts may send a request or a signal as soon as the node reports that it has joined.
        let service = Service::start(node.clone(), &options.swarm, Some(options.network()));
        let service = service.inspect_err(|_| node_reports::report_gaps(console, &node))?;
        invite::start(console, &service, options.gate(), options.internet.is_some());
        let interrupts = Interrupts::listen();
        if node.terms().whose == Whose::Anyones {
            report_start(console, options, &node);
        }
        node_reports::report_gaps(console, &node);
        if options.volunteering.is_none() {
            node_reports::report_unreached(console, node.net());
        } else {
            node_reports::report_refused(console, node.net().refused());
        }
        Ok(Resident { service, node, link: None, console, options, interrupts })
    }

    /// Runs the node, perhaps with an HTTP server, until its user ends it, or `until` says so.
    ///
    /// # Errors
    /// Returns an error if the server cannot start.
    pub async fn stay(self, listener: Option<Listener>, until: Until) -> Result<(), Fail> {
        let Resident { service, node, link, console, options, mut interrupts } = self;
        let server = http::show(console, listener, &service, options, Owner::Api).await?;
        link.inspect(|link| invite::report(console, link));
        let status = node.status();
        let mut visits = Visits::new(server);
        let mut runs = JoinSet::new();
        let mut reported = Status::default();
        let mut due = std::pin::pin!(until.due(&node, service.clone()));
        let mut report = tokio::time::interval(STATUS_EVERY);
        let reason = loop {
            tokio::select! {
                _ = report.tick() => {
                    let now = status.borrow().clone();
                    if differs(&now, &reported) && options.label.is_none() {
                        console.mention(status_line(&now), "status", json!(Lending::from(&now)));
                    }
                    reported = now;
                }
                guest = service.guest() => match guest {
                    Guest::Run(spec, client) => {
                        let service = service.clone().with_cores(all_cpus());
                        runs.spawn(essaim_run::answer(service, options.swarm.clone(), spec, client));
                    }
                    Guest::Page(wish, client) => visits.admit(&service, options, wish, client).await,
                },
                Some(_) = runs.join_next() => {}
                () = visits.tend() => {}
                () = service.finishing() => break None,
                _ = interrupts.next() => break None,
                reason = &mut due => break Some(reason),
            }
        };
        // A later step would pass these messages on, though they do not concern it.
        let console = if options.label.is_some() { console.quiet() } else { console };
        // A signal may come from a system that is shutting down, and an allocation ends in any case.
        let is_asked = reason.is_none() && service.is_leaving();
        let because = reason.as_ref().map(|reason| format!(", as {reason}")).unwrap_or_default();
        let fate = match is_asked {
            true => "are finished first".to_owned(),
            false => format!("get {} to finish", exact_duration(essaim_node::leave_within())),
        };
        let message =
            format!("essaim: leaving{because}: running chunks {fate}, the others are handed back");
        console.report(
            message,
            "leaving",
            reason.map_or(json!({}), |reason| json!({ "reason": reason })),
        );
        let leaving = async {
            service.hand_over().await;
            // A program may have stopped reading.
            let _ = tokio::time::timeout(CLOSE_GRACE, runs.join_all()).await;
            visits.close().await;
            !is_asked || service.drain().await
        };
        tokio::select! {
            is_orderly = leaving => if !is_orderly { return Ok(()) },
            () = interrupts.insisted() => return Ok(()),
            () = at(until.end) => return Ok(()),
        }
        let last = status.borrow().clone();
        tokio::select! {
            () = interrupts.shut_down(service) => {}
            () = at(until.end) => {}
        }
        console.report(status_line(&last), "left", json!(Lending::from(&last)));
        Ok(())
    }
}

/// Reports the cores and memory that the node lends, and how other machines can connect to it.
fn report_start(console: Console, options: &NodeOptions, node: &Node) {
    let home = node.home().dir();
    let Terms { cpus, memory_bytes, .. } = node.terms().clone();
    let own = node.net().addresses();
    let addresses: Vec<_> = own.iter().map(ToString::to_string).collect();
    let id = node.net().node();
    // Otherwise, a warning follows.
    let is_protected =
        node.protection().is_some_and(|protection| sandbox::gaps(protection).is_empty());
    let protection = match is_protected
        && node.native().is_none_or(|host| !host.terms.allowance.is_unconfined)
    {
        true => {
            "\n  WebAssembly, Landlock and seccomp keep programs from your files and your network"
        }
        false => "",
    };
    let (whom, way) = match options.volunteering {
        Some(_) => ("the author of the link".to_owned(), String::new()),
        None => (
            options.swarm_in_words(),
            format!(
                "\n  if another machine does not find it: essaim run {}{} …",
                swarm_option(&options.swarm),
                node_reports::peer_option(&own)
            ),
        ),
    };
    let message = format!(
        "essaim: this machine ({}) lends {} and {} of memory to {whom} (home {}){protection}{way}{}\n  press Ctrl-C to leave",
        peer_label(&id),
        count(u64::from(cpus), "core"),
        size(memory_bytes),
        home.display(),
        node_reports::address_list(console, &addresses)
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
/// option is not needed for the swarm of the machines that are paired with this one.
fn swarm_option(swarm: &SwarmName) -> String {
    let paired = Home::swarm_file().ok().and_then(|file| SwarmName::read(&file).ok());
    if Some(swarm) == paired.as_ref() {
        String::new()
    } else if swarm.is_private() {
        "--swarm FILE ".to_owned()
    } else if *swarm == SwarmName::default() {
        "--public ".to_owned()
    } else {
        format!("--public --swarm {swarm} ")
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
        count(status.connected as u64, "other machine"),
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
    for JobSnapshot { name, activity, .. } in &status.jobs {
        let JobActivity { held, running, forgotten_in, .. } = activity;
        line.push_str(&format!("; {name}: {} held, {running} running", count(*held, "chunk")));
        if forgotten_in
            .is_some_and(|left| left.as_secs() > essaim_jobs::bounds::KEEP_SECONDS.into())
        {
            line.push_str(", its author absent, kept until it is fetched");
        } else if let Some(left) = forgotten_in {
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
