//! Distribution of a blob by essaim, as the data of a job that each node downloads first.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::{Duration, Instant, SystemTime};

use essaim_test_support::{Process, guest};

use crate::links::Links;
use crate::{PATIENCE, Run};

const PORT: u16 = 7_001;
/// Maximum time for workers to connect to one another. The number of connections is printed.
const MEETING: Duration = Duration::from_secs(20);

/// Starts workers, and an author that submits a job with the blob as its data. All know the address
/// of the first worker. No node lends a core now, so no chunk runs and the job does not end before
/// all nodes have the blob: only the network is measured.
pub fn run(links: &Links, file: &Path, folder: &Path) -> Run {
    let takers = 1..links.peers();
    let first = format!("{}:{PORT}", links.address(1));
    let (told, lines) = mpsc::sync_channel(1_000);
    let mut all = Vec::new();
    for taker in takers.clone() {
        let mut join = essaim(links, taker, folder, "join");
        join.args(["-v", "--cpus", "1", "--hours", &other_hours()]);
        if taker > 1 {
            join.args(["--peer", &first]);
        }
        all.push(start(join, taker, &told));
        wait(&lines, &[taker], "press Ctrl-C to leave", PATIENCE);
    }
    let meeting = Instant::now();
    let met = || takers.clone().map(|taker| links.connected(taker)).min().unwrap_or(0);
    while met() + 1 < takers.len() && meeting.elapsed() < MEETING {
        std::thread::sleep(Duration::from_millis(100));
    }
    let meeting = (met(), meeting.elapsed().as_secs_f64());

    let mut author = essaim(links, 0, folder, "run");
    author
        .args(["-v", "--no-cache", "--cpus", "0", "--peer", &first, "--data"])
        .arg(format!("blob={}", file.display()));
    author.arg(guest("nothing")).arg(":::");
    author.args(takers.clone().map(|taker| taker.to_string()));
    let submitted = Instant::now();
    all.push(start(author, 0, &told));
    let expected: Vec<usize> = takers.clone().collect();
    let had = wait(&lines, &expected, "job opened", PATIENCE);
    eprintln!(
        "essaim: each worker was connected to {} others or more, {:.1} s after the last had come; at the end the author \
         to {}, each worker to {} or more",
        meeting.0,
        meeting.1,
        links.connected(0),
        met(),
    );
    Run { had: had.into_iter().map(|at| at - submitted).collect(), processes: all }
}

fn essaim(links: &Links, peer: usize, folder: &Path, verb: &str) -> Command {
    let mut command = machine(links, peer, folder, verb);
    command.args(["--public", "--swarm", "lab", "--no-mdns"]);
    command.arg("--listen").arg(format!("/ip4/{}/tcp/{PORT}", links.address(peer)));
    command
}

/// Returns the command `essaim VERB` for a peer. Each peer has the data folders of a machine of its
/// own, in `folder`.
pub fn machine(links: &Links, peer: usize, folder: &Path, verb: &str) -> Command {
    links.namespace(peer).essaim(&folder.join(format!("machine{peer}")), verb)
}

/// Returns a time window of one minute that does not include the present time.
pub fn other_hours() -> String {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() / 3_600 % 24;
    let then = (now + 12) % 24;
    format!("{then:02}:00-{then:02}:01")
}

/// A line that a node has logged: number of the node, time, and text.
type Line = (usize, Instant, String);

fn start(mut command: Command, peer: usize, told: &mpsc::SyncSender<Line>) -> Process {
    let mut child =
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn().unwrap();
    let lines = BufReader::new(child.stderr.take().unwrap()).lines();
    let told = told.clone();
    let mut log = std::env::var_os("ESSAIM_LAB_LOGS").map(|folder| {
        std::fs::File::create(Path::new(&folder).join(format!("{peer}.log"))).unwrap()
    });
    std::thread::spawn(move || {
        for line in lines.map_while(Result::ok) {
            if let Some(log) = &mut log {
                writeln!(log, "{line}").unwrap();
            }
            if told.send((peer, Instant::now(), line)).is_err() {
                return;
            }
        }
    });
    Process(child)
}

/// Waits until each of `peers` has logged a line with `words`; returns the time of each.
fn wait(
    lines: &mpsc::Receiver<Line>,
    peers: &[usize],
    words: &str,
    patience: Duration,
) -> Vec<Instant> {
    let mut logged = vec![None; peers.len()];
    let mut last = Vec::new();
    let end = Instant::now() + patience;
    while logged.contains(&None) {
        let Ok((peer, at, line)) =
            lines.recv_timeout(end.saturating_duration_since(Instant::now()))
        else {
            panic!("not all nodes have logged {words:?}: {logged:?}; the last lines: {last:#?}");
        };
        if let Some(place) = peers.iter().position(|expected| *expected == peer)
            && line.contains(words)
        {
            logged[place].get_or_insert(at);
        }
        last.push(format!("{peer}: {line}"));
        last.drain(..last.len().saturating_sub(40));
    }
    logged.into_iter().flatten().collect()
}
