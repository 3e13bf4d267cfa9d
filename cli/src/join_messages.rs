//! Messages of `essaim join` about its company: whom it reaches, what it waits for, and for whom it works.

use std::collections::HashMap;
use std::time::{Duration, UNIX_EPOCH};

use essaim_jobs::Diagnostic;
use essaim_node::{Node, Plea, PleaState, Volunteering, Whose};
use essaim_service::Service;
use serde_json::json;
use tokio::time::{Instant, sleep};

use crate::console::Console;
use crate::format::count;
use crate::invite::time_left;
use crate::node::NodeOptions;
use crate::peer_label::peer_label;

/// Time in which a node finds the peers near to it.
pub const SEARCH: Duration = Duration::from_secs(3);
/// Time within which work for the same person on the same program is no news.
const SAME_WORK: Duration = Duration::from_mins(1);
/// Maximum number of the peers that a message names.
const NAMED: usize = 3;

/// Reports on the node of this process until `stay` has ended. Ends the node when its link ends.
pub async fn during<T>(
    console: Console,
    options: &NodeOptions,
    service: Service,
    stay: impl Future<Output = T>,
) -> T {
    let talk = async {
        if let Some(node) = service.node().filter(|node| node.terms().whose == Whose::Anyones) {
            tokio::join!(
                report_search(console, options, node),
                report_work(console, &service, node)
            );
        }
        std::future::pending().await
    };
    tokio::select! {
        ended = stay => ended,
        never = talk => never,
    }
}

/// Says whom a new node reaches. If that is nobody, says what to do, and reports the first peer later.
async fn report_search(console: Console, options: &NodeOptions, node: &Node) {
    if let Some(Volunteering { name, is_named, .. }) = &options.volunteering {
        let thanks = if *is_named {
            "may thank you by it in public"
        } else {
            "names you in public only with --thank-me-as NAME"
        };
        let message = format!("essaim: the author sees the name `{name}`, and {thanks}");
        console.report(message, "named", json!({ "name": name, "is_named": is_named }));
        return report_absence(console, options, node).await;
    }
    sleep(SEARCH).await;
    if node.status().borrow().connected == 0 {
        let place = match (&options.internet, options.mdns) {
            (Some(_), _) => "in this network or on the internet",
            (None, true) => "in this network",
            (None, false) => "at the addresses that it knows",
        };
        let hint = match (options.swarm.is_private(), options.internet.is_some()) {
            (true, _) => {
                "start a job on another machine of the swarm; in another network, it needs the --peer above"
            }
            (false, false) => {
                "ask somebody for a link, and run `essaim join LINK`; --internet searches beyond this network"
            }
            (false, true) => {
                "the search can take minutes; to help one person, run `essaim join LINK`"
            }
        };
        let text = Diagnostic::new(
            format!("this machine has found nobody {place}, and waits for somebody with a job"),
            hint,
        );
        console.mention(format!("essaim: {text}"), "lonely", json!(text));
    }
    if node.status().wait_for(|status| status.connected > 0).await.is_ok() {
        let peers = node.net().peers().await;
        let names: Vec<_> = peers.iter().take(NAMED).map(|peer| peer_label(&peer.node)).collect();
        let more = if peers.len() > NAMED { ", …" } else { "" };
        let waits =
            if node.engagement().borrow().jobs.is_empty() { ", and waits for a job" } else { "" };
        let message = format!(
            "essaim: this machine reaches {} ({}{more}){waits}",
            count(peers.len() as u64, "other machine"),
            names.join(", ")
        );
        console.mention(message, "reached", json!({ "connected": peers.len(), "peers": names }));
    }
}

/// Says where a volunteer's node searches, and what to do while the author of its link does not answer.
async fn report_absence(console: Console, options: &NodeOptions, node: &Node) {
    let mut engagement = node.engagement();
    let mut searchable = node.net().searchable();
    let is_on_dht = options.internet.is_some();
    let place = match (is_on_dht, options.mdns) {
        (true, _) => "at its address, in this network, and on BitTorrent's public DHT",
        (false, true) => "at its address, and in this network",
        (false, false) => "at its address",
    };
    console.report(
        format!("essaim: looking for the author of the link {place}"),
        "searching",
        json!({ "is_on_dht": is_on_dht }),
    );
    let warn = async {
        sleep(SEARCH).await;
        let far = if is_on_dht { "the search can take five minutes" } else { "add --internet" };
        let hint = format!(
            "the link works while its author runs a command with --invite, unless it is mistyped or has ended; \
             from another network, {far}"
        );
        console.warn(
            &Diagnostic::new("the author does not answer yet, and the search goes on", hint),
            "lonely",
        );
        if searchable.wait_for(|is_searchable| !is_searchable).await.is_ok() {
            let message = "no computer of BitTorrent's DHT answers, so an author in another network is not found";
            console.warn(
                &Diagnostic::new(
                    message,
                    "is this machine online, and does no firewall block UDP?",
                ),
                "no-dht",
            );
        }
    };
    tokio::select! {
        _ = engagement.wait_for(|engagement| engagement.plea.as_ref().is_some_and(|plea| plea.state != PleaState::Searching)) => {}
        () = warn => {}
    }
}

/// Reports who asks, and for whom the node works on what.
async fn report_work(console: Console, service: &Service, node: &Node) {
    let mut engagement = node.engagement();
    let mut before = Plea::default();
    let mut said = HashMap::new();
    while engagement.changed().await.is_ok() && !service.is_leaving() {
        let now = engagement.borrow().clone();
        if let Some(plea) = now.plea.filter(|plea| *plea != before) {
            if (&plea.person, &plea.about) != (&before.person, &before.about) {
                console.report(format!("essaim: {}", request(&plea)), "asked", json!(plea));
            }
            if plea.state != before.state {
                console.report(format!("essaim: {}", relation(&plea)), "link", json!(plea));
            }
            if matches!(plea.state, PleaState::Ended | PleaState::Banned) {
                service.finish();
            }
            before = plea;
        }
        said.retain(|_, at: &mut Instant| at.elapsed() < SAME_WORK);
        for (person, job) in
            now.jobs.iter().flat_map(|(person, jobs)| jobs.iter().map(move |job| (person, job)))
        {
            if said.insert((person.clone(), job.clone()), Instant::now()).is_none() {
                console.mention(
                    format!("essaim: working for {person} on `{job}`"),
                    "working",
                    json!({ "person": person, "name": job }),
                );
            }
        }
    }
}

/// Says who asks by a link, and for what.
pub fn request(Plea { person, about, until, .. }: &Plea) -> String {
    let left = until.saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
    let about = if about.is_empty() { String::new() } else { format!(":\n  “{about}”") };
    format!("{person} asks for your help, for another {}{about}", time_left(left))
}

/// Says how a volunteer's node stands with the author of its link.
pub fn relation(plea: &Plea) -> &'static str {
    match plea.state {
        PleaState::Searching if plea.person.is_empty() => {
            "nobody has answered yet: the link is mistyped or has ended, or its author is away"
        }
        PleaState::Blocked => {
            "you have blocked the author of the link, so this machine takes no jobs"
        }
        PleaState::Searching => {
            "the author of the link is away; this machine waits, and keeps looking"
        }
        PleaState::Connected => {
            "the author is there; this machine takes that person's jobs, and no others"
        }
        PleaState::Full => {
            "the author has enough volunteers at the moment; this machine asks again"
        }
        PleaState::Banned => {
            "the author has found wrong results of this machine, and gives it no more work; `essaim doctor` checks it"
        }
        PleaState::Ended => {
            "the link has ended; thank you! `essaim status` shows what you have given"
        }
    }
}
