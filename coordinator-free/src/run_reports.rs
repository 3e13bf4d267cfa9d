//! Reports of the workers about their runs: engine and CPU time. The author's node keeps them until
//! the chunks are sealed, and passes on only the report of the worker whose output is accepted.

use std::collections::BTreeMap;

use essaim_jobs::{ChunkIndex, ChunkSet, NodeId, Receipt};

use crate::io::RunReport;

/// Reports about the chunks without a final output, by chunk and worker. Empty at every member
/// except the author's.
#[derive(Debug, Default)]
pub(crate) struct RunReports(BTreeMap<(ChunkIndex, NodeId), RunReport>);

impl RunReports {
    /// Records the report of a worker about those of its chunks that it was given to run. The total
    /// CPU time is divided evenly among all of its chunks. The first report that names an engine
    /// stands, as the worker's first vote does.
    pub(crate) fn add(&mut self, worker: NodeId, receipt: &Receipt, given: &ChunkSet) {
        let each = receipt.cpu_micros / receipt.chunks.len().max(1);
        let is_own_run = !receipt.engine.is_empty();
        let report = RunReport {
            engine: receipt.engine.as_str().into(),
            // Zero stands for an unknown time, which only a forwarded result can have.
            cpu_micros: u32::try_from(each).unwrap_or(u32::MAX).max(u32::from(is_own_run)),
        };
        for chunk in given.iter() {
            let known = self.0.entry((chunk, worker)).or_insert_with(|| report.clone());
            if known.engine.is_empty() {
                *known = report.clone();
            }
        }
    }

    /// True if `worker` and all of `others` name the same engine for their runs of the chunk. Only
    /// then must their results be equal.
    pub(crate) fn is_same_engine(
        &self,
        chunk: ChunkIndex,
        worker: NodeId,
        others: &[NodeId],
    ) -> bool {
        let engine = self.of(chunk, worker).engine;
        !engine.is_empty() && others.iter().all(|other| self.of(chunk, *other).engine == engine)
    }

    /// Returns the worker's report about its run of the chunk. The report is empty if there is
    /// none.
    pub(crate) fn of(&self, chunk: ChunkIndex, worker: NodeId) -> RunReport {
        self.0.get(&(chunk, worker)).cloned().unwrap_or_default()
    }

    /// Drops all reports about a chunk whose output is final.
    pub(crate) fn sealed(&mut self, chunk: ChunkIndex) {
        let all = (chunk, NodeId([0; 32]))..=(chunk, NodeId([u8::MAX; 32]));
        let gone: Vec<(ChunkIndex, NodeId)> = self.0.range(all).map(|(key, _)| *key).collect();
        for key in gone {
            self.0.remove(&key);
        }
    }
}
