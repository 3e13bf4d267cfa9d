//! Results of `essaim bench --peers`, as text and as JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use bytesize::ByteSize;
use essaim_jobs::NodeId;
use essaim_net::Found;
use essaim_node::Bottleneck;
use serde::Serialize;

use crate::format::{count, running_time};
use crate::peer_label::peer_label;

/// Part of its time on this machine alone within which a job must end for the peers to pay.
const PAYS: f64 = 0.8;

/// Figures of the user's swarm.
#[derive(Serialize)]
pub struct Report {
    /// Number of this machine's cores that have run chunks.
    pub cores: u16,
    /// Number of rounds, of which the median counts.
    pub rounds: u8,
    /// Other machines, in the order in which they are added.
    pub machines: Vec<Machine>,
    pub workloads: Vec<Workload>,
}

/// Other machine, and the link to it.
#[derive(Serialize)]
pub struct Machine {
    #[serde(skip)]
    pub node: NodeId,
    peer: String,
    pub cores: u16,
    round_trip_seconds: f64,
    /// Time of a job without work on this machine.
    start_seconds: f64,
    /// Speed at which inputs reach the machine.
    bytes_per_second: u64,
}

impl Machine {
    pub fn new(found: &Found, start_seconds: f64, bytes_per_second: f64) -> Machine {
        Machine {
            node: found.node,
            peer: found.node.to_string(),
            cores: found.advert.cores,
            round_trip_seconds: found.rtt.as_secs_f64(),
            start_seconds,
            bytes_per_second: bytes_per_second as u64,
        }
    }
}

/// Figures of one job.
#[derive(Serialize)]
pub struct Workload {
    name: String,
    /// Runs with more and more peers. The first one has none.
    runs: Vec<PeersTrial>,
    /// Work of each machine in the last run, in the order of [`Report::machines`].
    shares: Vec<Share>,
    /// Time on this machine alone from which on the peers pay; `None` if they never do.
    pays_from_seconds: Option<f64>,
}

/// Job on this machine and a number of peers.
#[derive(Serialize)]
pub struct PeersTrial {
    peers: u16,
    /// Number of these peers whose results were used.
    working: u16,
    seconds: f64,
    speedup: f64,
    bottleneck: Option<Bottleneck>,
}

impl PeersTrial {
    /// Creates a run that has taken the time `took`. The numbers are the peers that were invited,
    /// and those that have worked. `alone` is the run without peers.
    pub fn new(
        [peers, working]: [u16; 2],
        took: Duration,
        bottleneck: Option<Bottleneck>,
        alone: Option<&PeersTrial>,
    ) -> PeersTrial {
        let seconds = took.as_secs_f64();
        let speedup = alone.map_or(1.0, |alone| alone.seconds / seconds);
        PeersTrial { peers, working, seconds, speedup, bottleneck }
    }
}

/// Work of one machine in a run.
#[derive(Serialize)]
struct Share {
    peer: String,
    /// Part of all chunks that the machine has run.
    chunks: f64,
    /// Speed of one of its cores, as a multiple of a core here; `None` unless both have run chunks.
    core_speed: Option<f64>,
}

impl Workload {
    /// Derives the figures of a job. `work` has the chunks and the CPU time of each node in the last
    /// run. `me` is this machine's node.
    pub fn new(
        name: String,
        runs: Vec<PeersTrial>,
        work: &BTreeMap<NodeId, (u32, Duration)>,
        me: NodeId,
        machines: &[Machine],
    ) -> Workload {
        let all: u32 = work.values().map(|(chunks, _)| chunks).sum();
        let each = |node| {
            work.get(&node).filter(|(_, cpu)| !cpu.is_zero()).map(|(chunks, cpu)| *cpu / *chunks)
        };
        let share = |machine: &Machine| Share {
            peer: machine.peer.clone(),
            chunks: work
                .get(&machine.node)
                .map_or(0.0, |(chunks, _)| f64::from(*chunks) / f64::from(all)),
            core_speed: each(me)
                .zip(each(machine.node))
                .map(|(here, there)| here.div_duration_f64(there)),
        };
        let start = machines.iter().map(|machine| machine.start_seconds).sum::<f64>()
            / machines.len() as f64;
        // Without work of a peer, a shorter time is noise.
        let ends = runs.first().zip(runs.last().filter(|run| run.working > 0));
        let pays_from_seconds =
            ends.and_then(|(alone, all)| pays_from(alone.seconds, all.seconds, start));
        // A job of less than two chunks cannot be shared.
        let least = 2.0 * each(me).unwrap_or_default().as_secs_f64();
        let pays_from_seconds = pays_from_seconds.map(|seconds| seconds.max(least));
        Workload { name, runs, shares: machines.iter().map(share).collect(), pays_from_seconds }
    }
}

/// Returns the least time alone from which on a job ends in the part [`PAYS`] of it. A measured job
/// has taken `alone` and `together` seconds. Peers help only after `start` seconds.
fn pays_from(alone: f64, together: f64, start: f64) -> Option<f64> {
    let ratio = (together - start) / (alone - start);
    (together > start && alone > start && ratio < PAYS)
        .then(|| start * (1.0 - ratio) / (PAYS - ratio))
}

impl Report {
    /// Formats the report as tables.
    pub fn text(&self) -> String {
        let mut text = format!(
            "This machine works with {}. Times are medians of {}.\n",
            count(self.cores.into(), "core"),
            count(self.rounds.into(), "round")
        );
        for workload in &self.workloads {
            text += &format!("\n{}\n", essaim_jobs::printable_line(&workload.name));
            text += &workload.text(&self.machines);
        }
        text
    }
}

impl Workload {
    fn text(&self, machines: &[Machine]) -> String {
        let time = |seconds| running_time(Duration::from_secs_f64(seconds));
        let mut text = " others  working       time  speed-up  limit\n".to_owned();
        for PeersTrial { peers, working, seconds, speedup, bottleneck } in &self.runs {
            let limit = bottleneck.map(|bottleneck| bottleneck.cause()).unwrap_or_default();
            text +=
                format!("  {peers:5} {working:8} {:>10} {speedup:8.2}×  {limit}", time(*seconds))
                    .trim_end();
            text += "\n";
        }
        if self.runs.iter().any(|run| run.peers > 0 && run.bottleneck.is_none()) {
            text += "  A limit is named if other machines work for two seconds: try a larger input or --scale.\n";
        }
        text += "\n  cores  round trip        link    core ÷ yours  chunks  machine\n";
        for (machine, share) in machines.iter().zip(&self.shares) {
            text += &format!(
                "  {:5} {:>11} {:>11} {:>15} {:5.0} %  {}\n",
                machine.cores,
                time(machine.round_trip_seconds),
                format!("{}/s", ByteSize(machine.bytes_per_second).display().si()),
                share.core_speed.map_or("–".to_owned(), |speed| format!("{speed:.2}×")),
                100.0 * share.chunks,
                peer_label(&machine.node),
            );
        }
        text + &match self.pays_from_seconds {
            Some(seconds) => format!(
                "\n  The other machines save a fifth or more of such a job if it takes {} or longer here.\n",
                time(seconds)
            ),
            None => "\n  The other machines save less than a fifth of this job.\n".to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_pay_from_the_size_at_which_they_save_a_fifth() {
        // After one second, the work goes four times as fast.
        let from = pays_from(21.0, 6.0, 1.0).unwrap();
        assert!((1.0 + (from - 1.0) / 4.0 - 0.8 * from).abs() < 1e-9, "{from}");
        assert_eq!(pays_from(21.0, 19.0, 1.0), None, "the link is too slow");
        assert_eq!(pays_from(0.5, 0.6, 1.0), None, "the job ends before the peers begin");
    }

    #[test]
    fn peers_that_have_run_nothing_do_not_pay() {
        let me = NodeId([0; 32]);
        let node = NodeId([1; 32]);
        let machines = [Machine {
            node,
            peer: String::new(),
            cores: 1,
            round_trip_seconds: 0.0,
            start_seconds: 0.1,
            bytes_per_second: 1,
        }];
        let pays = |working| {
            let alone = PeersTrial::new([0, 0], Duration::from_secs(2), None, None);
            let together =
                PeersTrial::new([1, working], Duration::from_secs(1), None, Some(&alone));
            let runs = vec![alone, together];
            Workload::new(String::new(), runs, &BTreeMap::new(), me, &machines).pays_from_seconds
        };
        assert!(pays(1).is_some());
        assert_eq!(pays(0), None);
    }
}
