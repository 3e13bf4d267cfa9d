//! Messages about a node that has started: its addresses, its gaps, and the peers that it cannot reach.

use std::sync::Mutex;

use essaim_base::locking::Locking;
use essaim_base::machine::{Memory, all_cpus};
use essaim_jobs::Diagnostic;
use essaim_net::{Handle, Multiaddr, PeerAddr, RefusedPeer, Unreached, shared_address};
use essaim_node::{Node, outdated_key, sandbox};
use essaim_store::Home;
use serde_json::json;
use tokio::sync::watch;

use crate::console::Console;
use crate::fail::Fail;
use crate::format::{count, size};
use crate::{native, ulimits};

/// Maximum number of lines about other versions that one process prints.
const REFUSALS: usize = 8;

/// Returns the option `--peer` that lets other machines connect to a node at `addresses`.
pub fn peer_option(addresses: &[Multiaddr]) -> String {
    shared_address(addresses).map_or_else(String::new, |address| format!("--peer {address}"))
}

/// Lists all addresses of a node for the option `--verbose`. Otherwise, the text is empty.
pub fn address_list(console: Console, addresses: &[String]) -> String {
    if !console.is_verbose() {
        return String::new();
    }
    format!("\n  all addresses:\n    {}", addresses.join("\n    "))
}

/// Reports what this machine does not give to a node: protection against other people's programs, a
/// home in the usual place, and higher limits. Later also reports another node with the same key.
pub fn report_gaps(console: Console, node: &Node) {
    for gap in node.protection().map(sandbox::gaps).unwrap_or_default() {
        console.warn(&gap, "weak-sandbox");
    }
    native::report_consent(console, node);
    if let Some(replaced) = replaced(node.home()) {
        console.warn(&replaced, "temporary-home");
    }
    for low in ulimits::harsh() {
        let message = format!("`{}` is only {}: {}", low.command, low.value, low.effect);
        let hint = "raise the limit before you start essaim";
        console.warn(&Diagnostic::new(message, hint), "low-limit");
    }
    let me = node.net().node().short();
    let home = node.home().dir().to_owned();
    let namesake = node.net().namesake();
    tokio::spawn(async move {
        let address = namesake.await;
        let message = format!(
            "the machine at {address} seems to have the same key as this one, {me} in {}; others take \
             the two for one machine",
            home.display()
        );
        let hint = "if you have copied a home, stop essaim in one of the two, and delete the file \
                    node.key there: essaim creates a new key when it starts again";
        console.warn(&Diagnostic::new(message, hint), "same-key");
    });
}

/// Returns a warning if a node's default home is in a folder for temporary files, because the
/// user's data folder cannot be written.
pub fn replaced(home: &Home) -> Option<Diagnostic> {
    let refused = Fail::of(home.refused()?, "");
    let message = format!("{refused}; the home is {} instead", home.dir().display());
    let hint = "jobs and results there are lost when the system deletes temporary files; name a \
                lasting folder with --home DIR";
    Some(Diagnostic::new(message, hint))
}

/// Reports a peer or a volunteer of another version. Anybody can claim to be one, so this process prints
/// each line once, and only a few in all.
pub fn report_other_version(console: Console, refusal: &Diagnostic) {
    static REPORTED: Mutex<Vec<Diagnostic>> = Mutex::new(Vec::new());
    let mut reported = REPORTED.locked();
    if reported.len() == REFUSALS || reported.contains(refusal) {
        return;
    }
    reported.push(refusal.clone());
    let mut refusal = refusal.clone();
    if reported.len() == REFUSALS {
        refusal.message += "; further ones are not named";
    }
    console.warn(&refusal, "other-version");
}

/// Reports in the background the peers that a network refuses because of their versions.
pub fn report_refused(console: Console, mut refused: watch::Receiver<Vec<RefusedPeer>>) {
    tokio::spawn(async move {
        loop {
            let peers = refused.borrow_and_update().clone();
            for peer in peers {
                report_other_version(console, &peer.refusal());
            }
            if refused.changed().await.is_err() {
                return;
            }
        }
    });
}

/// Reports in the background which of the peers named by the user cannot be reached. Each is
/// reported once, and again if it was reached in between. Also reports if the internet cannot be
/// searched for peers, peers with whose version this node cannot work, and a key that is out of date.
pub fn report_unreached(console: Console, net: &Handle) {
    report_refused(console, net.refused());
    let mut is_outdated = net.outdated();
    tokio::spawn(async move {
        if is_outdated.wait_for(|is_outdated| *is_outdated).await.is_ok() {
            console.warn(&outdated_key(), "outdated-key");
        }
    });
    let mut searchable = net.searchable();
    tokio::spawn(async move {
        // The channel is closed if the node does not search.
        if searchable.wait_for(|searchable| !searchable).await.is_ok() {
            let message = "no computer of BitTorrent's DHT answers, so --internet finds no machine";
            let hint = "is this machine online, and does no firewall block UDP? The search goes \
                        on; --peer ADDR works without the DHT";
            console.warn(&Diagnostic::new(message, hint), "no-dht");
        }
    });
    let mut unreached = net.unreached();
    tokio::spawn(async move {
        let mut reported: Vec<PeerAddr> = Vec::new();
        loop {
            let now = unreached.borrow_and_update().clone();
            for Unreached { peer, reason } in &now {
                if !reported.contains(peer) {
                    let message = format!("essaim: cannot reach the machine {peer}: {reason}");
                    let hint = "is essaim running there, in the same swarm, and does no firewall \
                                block the port? It is tried again";
                    let fields = json!({ "peer": peer.to_string(), "reason": reason });
                    let message = Diagnostic::new(message, hint);
                    console.report(message, "unreached", fields);
                }
            }
            reported = now.into_iter().map(|unreached| unreached.peer).collect();
            if unreached.changed().await.is_err() {
                return;
            }
        }
    });
}

/// Returns the requested number of cores, but at most those of this machine. Reports if there are
/// fewer.
pub fn cores(console: Console, requested: u16) -> u16 {
    let all = all_cpus();
    if requested > all {
        let message = format!(
            "essaim: this machine has {}, and not {requested} as in --cpus: it uses all of them",
            count(all.into(), "core")
        );
        console.report(message, "fewer-cores", json!({ "requested": requested, "cores": all }));
    }
    requested.min(all)
}

/// Returns the requested amount of memory, but at most that of this machine, in bytes. Reports if
/// there is less.
pub fn memory(console: Console, requested: u64) -> u64 {
    let all = Memory::now().total;
    if requested > all {
        let message = format!(
            "essaim: this machine has {} of memory, and not {} as in --memory: it lends no more",
            size(all),
            size(requested)
        );
        let fields = json!({ "requested_bytes": requested, "memory_bytes": all });
        console.report(message, "less-memory", fields);
    }
    requested.min(all)
}
