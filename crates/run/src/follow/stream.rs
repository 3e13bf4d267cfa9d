//! Source of chunks that is an endless input. It is divided into segments, and each segment is a job.

use std::sync::Arc;
use std::time::Instant;

use essaim_service::report::Error;
use essaim_service::{Storage, blocking};
use essaim_store::is_full;

use super::sizing::{Sample, Sizing};
use crate::files::not_stored;
use crate::input;
use crate::lanes::{Job, LaneKind, Lanes};
use crate::template::JobTemplate;

/// Rest of standard input, to be processed by later jobs.
pub struct Stream {
    /// Handle to the thread that reads standard input.
    pub source: input::ReaderHandle,
    /// Properties shared by all jobs of the command.
    pub template: Arc<JobTemplate>,
    /// Total length of the segments so far, in bytes.
    pub bytes: u64,
    sizing: Sizing,
    began: Instant,
}

impl Stream {
    /// Describes the rest of an input whose first segment has `bytes` bytes.
    pub fn new(source: input::ReaderHandle, template: Arc<JobTemplate>, bytes: u64) -> Stream {
        Stream { source, template, bytes, sizing: Sizing::default(), began: Instant::now() }
    }

    /// True if another job may be started, because the running jobs are nearly finished.
    pub fn may_open(&self, lanes: &Lanes<Job>) -> bool {
        lanes.has_room(LaneKind::Input)
            && (self.sizing.is_nearly_idle() || lanes.running(LaneKind::Input).next().is_none())
    }

    /// Measures the current throughput of the swarm.
    pub fn measure(&mut self, lanes: &Lanes<Job>) {
        let mut sample = Sample::default();
        for entry in lanes.of(LaneKind::Input) {
            let progress = entry.progress();
            let bytes = entry.job.bytes;
            sample.open +=
                bytes - bytes * u64::from(progress.sealed) / u64::from(progress.chunks.max(1));
            sample.chunks += u64::from(progress.chunks - progress.sealed.min(progress.chunks));
            let members =
                progress.view.iter().flat_map(|view| &view.members).filter(|member| member.alive);
            let loads: Vec<_> =
                members.map(|member| member.load).filter(|load| load.threads > 0).collect();
            sample.threads += loads.iter().map(|load| u64::from(load.threads)).sum::<u64>();
            let known: Vec<f64> = loads
                .iter()
                .map(|load| f64::from(load.chunk_micros))
                .filter(|t| *t > 0.0)
                .collect();
            if !known.is_empty() && bytes > 0 {
                let seconds = known.iter().sum::<f64>() / known.len() as f64 / 1e6;
                sample.seconds_per_byte = Some(seconds * f64::from(progress.chunks) / bytes as f64);
            }
        }
        self.sizing
            .add(self.began.elapsed(), Sample { sealed: self.bytes - sample.open, ..sample });
    }

    /// Requests the next segment, if the reader is idle. Blocks for a moment.
    ///
    /// # Errors
    /// Returns an error if the segment cannot be stored.
    pub fn order(&mut self, lanes: &Lanes<Job>, home: &Storage) -> Result<(), Error> {
        let open = lanes.count(LaneKind::Input);
        match self.source.wants_a_draft().then(|| blocking(|| self.template.draft(home))) {
            Some(Ok(draft)) => self.source.order(draft, self.sizing.size()),
            // Space becomes free when an open segment is deleted.
            Some(Err(error)) if !is_full(&error) || open == 0 => {
                return Err(not_stored(home.dir(), &error));
            }
            _ => {}
        }
        Ok(())
    }
}
