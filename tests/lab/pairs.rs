//! Two machines behind routers of all kinds, of which one works on the job of the other.

use std::thread;
use std::time::{Duration, Instant};

use essaim_test_support::{PATIENCE, Streamed, Worker, guest, run, until, until_every};
use serde_json::json;

use crate::internet::{Internet, Machine};
use crate::nat::Nat;
use crate::swarm::{Swarm, knows};
use crate::{begin, is_whole, seconds};

/// Rounds of the short test. In round N, the author behind a router of one kind meets the worker
/// behind one of the N-th next kind. The two rounds contain all kinds, and pairs of equal ones.
const SHORT: [usize; 2] = [0, 3];
/// Number of chunks that the worker runs after the first one.
const CHUNKS: usize = 20;

/// Measurements of one pair, from the start of the author's node.
struct Meeting {
    /// Time until the first output.
    first: Duration,
    /// Time until the machines were seen to be connected directly, after the first output; `None`
    /// if a relay connects them.
    direct: Option<Duration>,
    /// Time for [`CHUNKS`] further chunks over that connection.
    rest: Duration,
}

#[test]
fn pairs_with_a_public_peer() {
    measure("pairs with a public peer", true);
}

#[test]
fn pairs_without_a_public_peer() {
    measure("pairs without a public peer, which know the outside address of each other", false);
}

#[test]
fn peers_are_listed_with_their_route() {
    let Some(_turn) = begin() else { return };
    let internet = Internet::new();
    let swarm = Swarm::with_server(&internet);
    let [here, home] = [(), ()].map(|()| internet.home(Nat::Symmetric));
    let public = internet.server();
    let workers = [&public, &home].map(|machine| swarm.worker(machine));
    let mut routes = Vec::new();
    until("both workers are listed", || {
        let peers = run(swarm.node(&here, "peers").arg("--json"), b"").values();
        let route = |worker: &Worker| {
            let peer = peers.iter().find(|peer| peer["peer"] == worker.peer)?;
            Some(peer["route"].clone())
        };
        routes = workers.iter().filter_map(route).collect();
        routes.len() == workers.len()
    });
    assert_eq!(routes, ["direct", "relayed"]);
}

/// Lets all pairs work together, and prints a table. Without a public peer, these are the pairs
/// that can connect directly.
fn measure(what: &str, has_server: bool) {
    let Some(_turn) = begin() else { return };
    let internet = &Internet::new();
    let [authors, workers] = [(), ()].map(|()| Nat::ALL.map(|nat| internet.home(nat)));
    let mut swarms = Nat::ALL.map(|_| match has_server {
        true => Swarm::with_server(internet),
        false => Swarm::new(),
    });
    let kinds = Nat::ALL.len();
    let mut meetings = Vec::new();
    for round in (0..kinds).filter(|round| is_whole() || SHORT.contains(round)) {
        // Each machine is in one pair, so that all pairs of a round can meet at the same time.
        let pairs = swarms.iter_mut().enumerate().map(|(author, swarm)| {
            let worker = (author + round) % kinds;
            (swarm, [&authors[author], &workers[worker]], [Nat::ALL[author], Nat::ALL[worker]])
        });
        let pairs: Vec<_> =
            pairs.filter(|(.., [one, other])| has_server || one.can_connect(*other)).collect();
        thread::scope(|scope| {
            let running = pairs.into_iter().map(|(swarm, machines, nats)| {
                let can_connect = nats[0].can_connect(nats[1]);
                (nats, scope.spawn(move || meet(internet, swarm, machines, can_connect)))
            });
            let running: Vec<_> = running.collect();
            // A thread that panics prints the reason.
            meetings.extend(running.into_iter().map(|(nats, meeting)| (nats, meeting.join().ok())));
        });
    }
    meetings.sort_by_key(|(nats, _)| *nats);
    report(what, &meetings);
    let failed: Vec<_> = meetings.iter().filter(|(_, meeting)| meeting.is_none()).collect();
    assert!(failed.is_empty(), "{} of {} pairs failed", failed.len(), meetings.len());
}

/// Lets one machine work on a job of the other. If they can connect directly, waits until they do.
fn meet(
    internet: &Internet,
    swarm: &Swarm,
    [author, worker]: [&Machine; 2],
    can_connect: bool,
) -> Meeting {
    let mut join = swarm.node(worker, "join");
    let mut run = swarm.author(author);
    if swarm.server.is_none() {
        knows(&mut join, worker, author);
        knows(&mut run, author, worker);
    }
    let node = Worker::start(join);
    let begun = Instant::now();
    let mut run = Streamed::start(run.args(["--lines", "1"]).arg(guest("through")));
    run.write(b"0\n");
    run.prints(|out| out == b"0\n");
    let first = begun.elapsed();

    let is_direct = || internet.direct_bytes(author, worker) > 0;
    if can_connect {
        let interval = Duration::from_millis(100);
        until_every(interval, PATIENCE, "the machines are connected directly", is_direct);
    }
    let direct = is_direct().then(|| begun.elapsed());

    let begun = Instant::now();
    let lines: String = (1..=CHUNKS).map(|n| format!("{n}\n")).collect();
    run.write(lines.as_bytes());
    run.prints(|out| out[2..] == *lines.as_bytes());
    let rest = begun.elapsed();
    let (status, done) = run.is_done();
    assert_eq!((status, &done["by"]), (0, &json!({ &node.peer: 1 + CHUNKS })));
    Meeting { first, direct, rest }
}

/// Prints the measurements as a table in Markdown.
fn report(what: &str, meetings: &[([Nat; 2], Option<Meeting>)]) {
    eprintln!("\n{what}:\n");
    eprintln!("| author | worker | connection | first output | direct | {CHUNKS} more chunks |");
    eprintln!("| --- | --- | --- | --- | --- | --- |");
    for ([author, worker], meeting) in meetings {
        let result = match meeting {
            None => "**none** | | |".to_owned(),
            Some(Meeting { first, direct: Some(direct), rest }) => {
                format!("direct | {} | {} | {}", seconds(*first), seconds(*direct), seconds(*rest))
            }
            Some(Meeting { first, direct: None, rest }) => {
                format!("relayed | {} | – | {}", seconds(*first), seconds(*rest))
            }
        };
        eprintln!("| {author} | {worker} | {result} |");
    }
}
