//! `essaim peers`: lists the machines that lend cores, as found through the distributed hash table.

use std::collections::{BTreeMap, HashSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_jobs::{NodeId, printable_line};
use essaim_net::{Config, Found, Handle, Internet};
use essaim_node::{self as node, PeerReputation, TabReport};
use essaim_service::Storage;
use essaim_store::Home;
use serde::Serialize;
use serde_json::json;
use tokio::time::{Instant, sleep};
use utoipa::ToSchema;

use super::args::Peers;
use super::console::{Console, print, print_text};
use super::fail::{Fail, with_hint};
use super::format::{coarse_duration, count, size};
use super::invite::{self, Wish};
use super::node::{NodeOptions, WAYS};
use super::node_reports::report_unreached;
use super::peer_label::{label_of, learn_from_net, peer_label, peer_name};
use super::{at_peers, homes};

/// Number of consecutive searches without a new peer before the list is considered complete.
const QUIET_QUERIES: u32 = 2;
/// Interval between two queries for peers.
const QUERY_INTERVAL: Duration = Duration::from_millis(300);

/// Lists the peers that lend cores. With `--forgive`, `--mine` or `--not-mine`, changes what this
/// home knows of one peer instead.
///
/// # Errors
/// Returns an error if the network cannot start, or if nobody lends cores.
pub async fn peers(console: Console, options: &NodeOptions, peers: &Peers) -> Result<(), Fail> {
    let is_list = peers.forgive.is_none() && peers.mine.is_none() && peers.not_mine.is_none();
    let mut tabs = Vec::new();
    let homes = options.homes()?;
    if is_list {
        for home in &homes {
            tabs.extend(
                invite::ask(home, &Wish::Show).await?.into_iter().flat_map(|answer| answer.tabs),
            );
        }
    }
    tabs.retain(|tab| tab.cores > 0 || tab.banned);
    let home = options.records().await?;
    if let Some(name) = &peers.forgive {
        return forgive(console, &home, name);
    }
    let known = home.reputations()?;
    let mut own = home.own_peers()?;
    if let Some(name) = &peers.not_mine {
        let node = identify(name, own.iter().copied())?;
        return set_own(console, &home, node, false);
    }
    if let Some(node) = peers.mine.as_deref().and_then(NodeId::parse) {
        return set_own(console, &home, node, true);
    }
    let net = search_network(options, home.dir()).await?;
    report_unreached(console, &net);
    let Lenders { found, cores_here, connected } =
        find_lenders(&net, &options.homes()?, peers.within).await;
    net.shutdown().await;
    if let Some(name) = &peers.mine {
        return set_own(console, &home, identify(name, found.keys().copied())?, true);
    }
    own.extend(found.keys().copied().filter(node::runs_here));
    report_distrusted(console, &known);
    if !found.is_empty() {
        list(console, &found, &known, &own)?;
    } else if tabs.is_empty() && cores_here == 0 {
        return Err(no_lenders(options, connected));
    }
    if cores_here > 0 {
        let alone = if found.is_empty() { ", and no other one lends any" } else { "" };
        let message = format!("essaim: this machine lends {}{alone}", count(cores_here, "core"));
        console.report(message, "this-machine", json!({ "cores": cores_here }));
    }
    list_tabs(console, &tabs)
}

/// Prints one line per volunteer that works for a node of this user. In JSON, a volunteer also has the
/// fields of a peer that apply to it.
fn list_tabs(console: Console, tabs: &[TabReport]) -> Result<(), Fail> {
    let label = |tab: &TabReport| label_of(&tab.tab, &tab.name);
    let width = tabs.iter().map(|tab| label(tab).chars().count()).max().unwrap_or(0).max(10);
    let row = |[name, cores, device, chunks, trust, address]: [&str; 6]| {
        print_text(format!(
            "{name:<width$} {cores:>5}  {device:<8} {chunks:>8}  {trust:<11} {address}"
        ))
    };
    if !console.is_json() && !tabs.is_empty() {
        row(["VOLUNTEER", "CORES", "DEVICE", "CHUNKS", "TRUST", "ADDRESS"])?;
    }
    for tab in tabs {
        let trust = if tab.banned { "banned".to_owned() } else { format!("{} right", tab.right) };
        if console.is_json() {
            let mut fields = json!(tab);
            (fields["peer"], fields["route"]) = (json!(tab.tab), json!("browser"));
            (fields["trusted"], fields["mine"]) = (json!(!tab.banned), json!(false));
            print(fields)?;
        } else {
            let cores = tab.cores.to_string();
            let device = tab.device.to_string();
            let chunks = tab.accepted.to_string();
            let address = tab.address.to_string();
            row([&label(tab), &cores, &device, &chunks, &trust, &address])?;
        }
    }
    Ok(())
}

/// Starts the network for a search. It leaves the home folder `home` to the user's other commands.
async fn search_network(options: &NodeOptions, home: &Path) -> Result<Handle, Fail> {
    let peers_dir = Some(Home::peers_dir_of(home));
    let internet = options.internet.clone().map(|internet| Internet { peers_dir, ..internet });
    let net = node::onlooker(Config { internet, ..at_peers::network(options) }, home).await;
    net.inspect(learn_from_net).map_err(with_hint)
}

/// Result of a search for peers. The nodes in the user's own homes are no peers.
pub struct Lenders {
    /// Peers that lend cores.
    pub found: BTreeMap<NodeId, Found>,
    /// Number of connected peers.
    pub connected: usize,
    /// Number of cores that the user's own nodes lend.
    cores_here: u64,
}

/// Searches for peers that lend cores until no new ones appear, for the time `within` at most.
pub async fn find_lenders(net: &Handle, homes: &[PathBuf], within: Duration) -> Lenders {
    let until = Instant::now() + if net.is_offline() { Duration::ZERO } else { within };
    let mut found = BTreeMap::new();
    let mut own = BTreeMap::new();
    let mut here = HashSet::new();
    let mut quiet = 0;
    while Instant::now() < until && quiet < QUIET_QUERIES {
        let before = found.len();
        let lenders = net.find_spare().await;
        // A node may start during the search.
        here.extend(homes::nodes(homes).await);
        for lender in lenders {
            let all = if here.contains(&lender.node) { &mut own } else { &mut found };
            all.insert(lender.node, lender);
        }
        quiet = if found.len() > before || found.is_empty() { 0 } else { quiet + 1 };
        if quiet < QUIET_QUERIES {
            sleep(QUERY_INTERVAL).await;
        }
    }
    let connected = net.peers().await.iter().filter(|peer| !here.contains(&peer.node)).count();
    let cores_here = own.values().map(|own| u64::from(own.advert.cores)).sum();
    Lenders { found, connected, cores_here }
}

/// Returns the error for a swarm in which no peer lends cores.
pub fn no_lenders(options: &NodeOptions, connected: usize) -> Fail {
    if options.is_offline() {
        return Fail::new("this machine is in no swarm", WAYS);
    }
    let message = format!(
        "no other machine of the swarm `{}` lends cores ({} connected)",
        options.swarm, connected
    );
    let hint = match options.internet {
        Some(_) => {
            "run `essaim join --internet` on another machine, and search longer: --within 1m"
        }
        None => {
            "run `essaim join` on another machine or in another terminal, in the same swarm, or name a \
             machine with --peer ADDR"
        }
    };
    Fail::new(message, hint)
}

/// Returns the peer in `nodes` whose identifier begins with `name`.
fn identify(name: &str, nodes: impl Iterator<Item = NodeId>) -> Result<NodeId, Fail> {
    let mut named = nodes.filter(|node| is_named(node, name));
    match (named.next(), named.next()) {
        (Some(node), None) => Ok(node),
        (None, _) => Err(Fail::new(
            format!("no known machine has an identifier that begins with `{name}`"),
            "`essaim peers --json` prints the identifiers of the machines that lend cores; a complete \
             identifier is always accepted",
        )),
        (Some(_), Some(_)) => Err(Fail::new(
            format!("the identifiers of several machines begin with `{name}`"),
            "use more digits: `essaim peers --json` prints whole identifiers",
        )),
    }
}

/// True if `label` is the beginning of a peer's identifier. It may be followed by the name of the
/// peer's machine, as in `1a2b3c4d@lab-3`. A name alone is not enough, because several peers can
/// have the same.
fn is_named(node: &NodeId, label: &str) -> bool {
    let digits = label.split_once('@').map_or(label, |(digits, _)| digits);
    !digits.is_empty() && node.to_string().starts_with(digits)
}

/// Marks a peer as a machine of this user, or removes the mark.
fn set_own(console: Console, home: &Storage, node: NodeId, is_own: bool) -> Result<(), Fail> {
    home.set_own(node, is_own)?;
    let (message, event) = match is_own {
        true => ("is yours now: its results are not checked", "mine"),
        false => ("is not yours any more: its results are checked", "not-mine"),
    };
    let message = format!("essaim: machine {} {message}", peer_label(&node));
    console.report(message, event, json!({ "peer": node.to_string() }));
    Ok(())
}

/// Forgets a peer's wrong results, so that the peer is trusted again. `name` is the beginning of
/// the peer's identifier.
fn forgive(console: Console, home: &Storage, name: &str) -> Result<(), Fail> {
    let known = home.reputations()?;
    let mut named = known.iter().filter(|known| is_named(&known.node, name));
    let (Some(one), None) = (named.next(), named.next()) else {
        let message = format!(
            "`{name}` does not identify exactly one machine in the records of {}",
            home.dir().display()
        );
        return Err(Fail::new(
            message,
            "`essaim peers` lists the machines that are not trusted; --home DIR selects another home",
        ));
    };
    home.forgive(one.node)?;
    let message = format!("essaim: machine {} is trusted again", one.node.short());
    console.report(message, "forgiven", json!({ "peer": one.node.to_string() }));
    Ok(())
}

/// Reports the peers that are banned because of wrong results, and the remaining time of each ban.
fn report_distrusted(console: Console, known: &[PeerReputation]) {
    for PeerReputation { node, repute, distrusted_for } in known {
        let Some(left) = distrusted_for else { continue };
        let left = coarse_duration(*left);
        let message = format!(
            "essaim: machine {} is not trusted for another {left}: {} of its results were wrong, {} \
             right; `essaim peers --forgive {0}` trusts it again",
            node.short(),
            repute.outvoted,
            repute.agreed
        );
        let fields = json!({
            "peer": node.to_string(),
            "agreed": repute.agreed,
            "outvoted": repute.outvoted,
        });
        console.report(message, "not-trusted", fields);
    }
}

/// Describes how much a peer's results are trusted, and explains why.
fn trust(is_own: bool, seen: Option<&PeerReputation>) -> (String, String) {
    if is_own {
        let why = "This machine is your own, so its results are not checked.";
        return ("yours".to_owned(), why.to_owned());
    }
    let Some(PeerReputation { repute, distrusted_for, .. }) = seen else {
        let why = "No result of this machine has been checked yet.";
        return ("new".to_owned(), why.to_owned());
    };
    let right = repute.agreed;
    let wrong = repute.outvoted;
    let why = format!("Of its checked results, {right} were right and {wrong} wrong.");
    match distrusted_for.map(coarse_duration) {
        Some(left) => ("banned".to_owned(), format!("{why} It gets no work for another {left}.")),
        None => (format!("{right} right"), why),
    }
}

/// Prints one line per peer, and the total number of cores.
fn list(
    console: Console,
    found: &BTreeMap<NodeId, Found>,
    known: &[PeerReputation],
    own: &HashSet<NodeId>,
) -> Result<(), Fail> {
    let mut cores = 0;
    let mut idle = 0;
    let width = found.keys().map(|node| peer_label(node).len()).max().unwrap_or(0).max(10);
    if !console.is_json() {
        print_text(format!(
            "{:<width$} {:>5} {:>10} {:>8} {:<7}  {:<11} {:<24} ADDRESS",
            "MACHINE", "CORES", "MEMORY", "RTT", "ROUTE", "TRUST", "ENGINE"
        ))?;
    }
    for (node, peer) in found {
        cores += u64::from(peer.advert.cores);
        idle += u64::from(peer.advert.cores_spare);
        let report = PeerReport::new(peer, own.contains(node), known);
        let text = format!("{:<width$} {}", peer_label(node), report.as_text());
        console.print(json!(report), text)?;
    }
    if !console.is_json() {
        let lend = if found.len() == 1 { "lends" } else { "lend" };
        let peers = count(found.len() as u64, "other machine");
        let cores = count(cores, "core");
        let message = format!("essaim: {peers} {lend} {cores}, {idle} of them free");
        console.report(message, "peers", json!({}));
    }
    Ok(())
}

/// Peer that lends cores, as printed by `essaim peers --json`.
#[derive(Clone, Debug, Serialize, ToSchema)]
#[schema(as = Peer)]
pub struct PeerReport {
    /// Identifier of the peer, in hexadecimal.
    peer: String,
    /// Name that the peer has given itself.
    name: Option<String>,
    /// Number of lent cores that are idle, as the peer claims.
    cores_spare: u16,
    /// Number of cores that the peer lends.
    cores: u16,
    /// Memory that the peer lends, in bytes.
    memory_bytes: u64,
    /// Name of the peer's WebAssembly engine.
    engine: String,
    /// Version of essaim at the peer.
    version: String,
    /// Network addresses of the peer.
    addresses: Vec<String>,
    /// Round-trip time to the peer, in milliseconds.
    rtt_ms: f64,
    /// Route to the peer: `direct` or `relayed`.
    route: &'static str,
    /// Number of the peer's results that were checked, and were right.
    agreed: u64,
    /// Number of the peer's results that were wrong.
    outvoted: u64,
    /// True unless the peer is banned.
    trusted: bool,
    /// True if the peer is a machine of this user.
    mine: bool,
    /// Credibility of the peer: `yours`, `new`, `banned`, or a number such as `12 right`.
    credibility: String,
    /// Sentence that explains the credibility.
    why: String,
}

impl PeerReport {
    /// Describes a peer. `known` are the reputations of all peers that have one.
    pub fn new(peer: &Found, is_own: bool, known: &[PeerReputation]) -> PeerReport {
        let advert = &peer.advert;
        let seen = known.iter().find(|known| known.node == peer.node);
        let (credibility, why) = trust(is_own, seen);
        PeerReport {
            peer: peer.node.to_string(),
            name: peer_name(&peer.node),
            cores_spare: advert.cores_spare,
            cores: advert.cores,
            memory_bytes: advert.memory_bytes,
            // The peer itself has chosen these texts.
            engine: printable_line(&advert.engine),
            version: printable_line(&advert.version),
            addresses: peer
                .addresses
                .iter()
                .map(|address| printable_line(&address.to_string()))
                .collect(),
            rtt_ms: peer.rtt.as_secs_f64() * 1e3,
            route: if peer.is_relayed { "relayed" } else { "direct" },
            agreed: seen.map_or(0, |seen| seen.repute.agreed),
            outvoted: seen.map_or(0, |seen| seen.repute.outvoted),
            trusted: seen.is_none_or(|seen| seen.distrusted_for.is_none()),
            mine: is_own,
            credibility,
            why,
        }
    }

    /// Formats the peer as one line, without its label.
    fn as_text(&self) -> String {
        let PeerReport { route, credibility, engine, .. } = self;
        let spare = format!("{}/{}", self.cores_spare, self.cores);
        let memory = size(self.memory_bytes);
        let rtt = format!("{:.1} ms", self.rtt_ms);
        let at = self.addresses.first().map_or("", String::as_str);
        format!("{spare:>5} {memory:>10} {rtt:>8} {route:<7}  {credibility:<11} {engine:<24} {at}")
    }
}

#[cfg(test)]
mod tests {
    use essaim_net::Advert;

    use super::*;

    #[test]
    fn a_peer_is_named_by_its_identifier_and_not_by_its_name() {
        let peer = NodeId([0x1a; 32]);
        assert!(is_named(&peer, "1a1a") && is_named(&peer, "1a1a1a1a@lab-3"));
        assert!(!is_named(&peer, "1b") && !is_named(&peer, "@lab-3"));
    }

    #[test]
    fn a_peer_cannot_add_lines_to_the_list() {
        let engine = "wasmtime\nessaim: 1 machine\x1b]52;c;aGk=\x07".to_owned();
        let peer = Found {
            node: NodeId([7; 32]),
            addresses: vec!["/dns4/a\nb/tcp/1".parse().unwrap()],
            advert: Advert { engine, ..Advert::default() },
            rtt: Duration::from_millis(1),
            is_relayed: false,
        };
        let line = PeerReport::new(&peer, false, &[]).as_text();
        assert!(line.contains(r"wasmtime\nessaim: 1 machine\u001b]52;c;aGk=\u0007"), "{line:?}");
        assert!(!line.contains(char::is_control), "{line:?}");
    }
}
