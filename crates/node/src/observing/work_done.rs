//! Work that peers have done for one job of this node's user. It is counted when a result is
//! believed, and added to the user's account.
//!
//! Every chunk of a job counts the same, whoever has run it. So no peer earns more by a false
//! report, or by a slow machine.

use std::collections::BTreeMap;
use std::time::Duration;

use essaim_jobs::NodeId;

/// Believed results of a job, for each node.
#[derive(Debug, Default)]
pub struct WorkDone {
    results: BTreeMap<NodeId, Results>,
    /// Chunks that the author's own node has run, among them checks of others' results.
    measured: Results,
}

#[derive(Clone, Copy, Debug, Default)]
struct Results {
    chunks: u32,
    /// Total CPU time of the chunks, as reported by the node.
    cpu: Duration,
    /// Number of chunks that were already added to the account.
    recorded: u32,
}

impl Results {
    fn add(&mut self, chunks: u32, cpu: Duration) {
        self.chunks += chunks;
        self.cpu += cpu;
    }

    fn mean(&self) -> Duration {
        self.cpu / self.chunks.max(1)
    }
}

impl WorkDone {
    /// Counts a believed result of a node, with the CPU time that the node has reported.
    pub fn add(&mut self, node: NodeId, cpu: Duration) {
        self.results.entry(node).or_default().add(1, cpu);
    }

    /// Records the CPU time of chunks that the author's own node has run.
    pub fn measure(&mut self, chunks: u32, cpu: Duration) {
        self.measured.add(chunks, cpu);
    }

    /// Returns the number of chunks that the author's own node has run, and their CPU time.
    pub fn measured(&self) -> (u32, Duration) {
        (self.measured.chunks, self.measured.cpu)
    }

    /// Returns the CPU time that each peer has given since the previous call. `me` is the author's
    /// node.
    pub fn news(&mut self, me: NodeId) -> Vec<(NodeId, Duration)> {
        let chunk = self.chunk_time();
        let peers = self.results.iter_mut().filter(|(node, _)| **node != me);
        let news = peers.map(|(node, results)| {
            let before = std::mem::replace(&mut results.recorded, results.chunks);
            (*node, chunk * (results.chunks - before))
        });
        news.filter(|(_, given)| !given.is_zero()).collect()
    }

    /// Returns the number of believed results.
    pub fn chunks(&self) -> u32 {
        self.results.values().map(|results| results.chunks).sum()
    }

    /// Returns the number of a node's believed results.
    pub fn chunks_of(&self, node: &NodeId) -> u32 {
        self.results.get(node).map_or(0, |results| results.chunks)
    }

    /// Returns the CPU time that counts for each chunk. It is the mean at the author's own node. If
    /// that node runs nothing, it is the median of the reports about all chunks, the lower one of
    /// two. Nodes do not count, because anybody can have many.
    pub fn chunk_time(&self) -> Duration {
        if self.measured.chunks > 0 {
            return self.measured.mean();
        }
        let mut reports: Vec<(Duration, u32)> =
            self.results.values().map(|results| (results.mean(), results.chunks)).collect();
        reports.sort_unstable();
        let mut left = self.chunks().div_ceil(2);
        let median = reports.into_iter().find(|(_, chunks)| {
            left = left.saturating_sub(*chunks);
            left == 0
        });
        median.map(|(mean, _)| mean).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    fn node(number: u8) -> NodeId {
        NodeId([number; 32])
    }

    #[test]
    fn a_peer_gains_nothing_by_reporting_more_time() {
        let mut work = WorkDone::default();
        for (number, seconds) in [(1, 2), (1, 2), (2, 1_000), (3, 3)] {
            work.add(node(number), seconds * SECOND);
        }
        let each = 2 * SECOND;
        assert_eq!(work.news(node(0)), [(node(1), 2 * each), (node(2), each), (node(3), each)]);
        assert_eq!(work.news(node(0)), [], "each result counts once");
    }

    #[test]
    fn what_the_author_has_measured_in_checks_counts_more_than_any_report() {
        let mut work = WorkDone::default();
        for number in 1..=9 {
            work.add(node(number), 3_600 * SECOND);
        }
        // The author's node has no result of its own: it has only checked those of the peers.
        work.measure(4, 4 * SECOND);
        assert_eq!(work.news(node(0)), (1..=9).map(|n| (node(n), SECOND)).collect::<Vec<_>>());
    }

    #[test]
    fn many_nodes_with_few_results_do_not_outvote_others() {
        let mut work = WorkDone::default();
        (0..11).for_each(|_| work.add(node(1), SECOND));
        (2..12).for_each(|number| work.add(node(number), 3_600 * SECOND));
        assert_eq!(work.news(node(0))[1], (node(2), SECOND));
    }

    #[test]
    fn of_two_reports_the_lower_one_counts() {
        let mut work = WorkDone::default();
        work.add(node(1), SECOND);
        work.add(node(2), 9 * SECOND);
        assert_eq!(work.news(node(0)), [(node(1), SECOND), (node(2), SECOND)]);
    }
}
