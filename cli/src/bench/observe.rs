//! Measures one run of a job, from splitting the input to the last result.

use std::time::{Duration, Instant};

use coordinator_free::io::Notice;
use coordinator_free::message::Reason;
use essaim_bench::{Answer, Arrival, Observation};
use essaim_jobs::NodeId;
use tokio::time::timeout;

use crate::console::Console;
use crate::fail::Fail;
use crate::format::chunk;
use crate::options::RunOptions;
use crate::peer_label::place;
use crate::run::{Invocation, Plan};
use essaim::node::{Bottleneck, ChunkLabels, Job, Node, Segment};

/// Node that runs jobs for a measurement.
pub struct Observer<'a> {
    pub author: &'a Node,
    /// Number of cores for which the chunks are sized.
    pub cores: u16,
    /// Time after which a job is cancelled, if any.
    pub within: Option<Duration>,
}

/// Result and timing of one job.
pub struct Observed {
    pub observation: Observation,
    pub bottleneck: Option<Bottleneck>,
}

impl Observer<'_> {
    pub fn new(author: &Node, cores: u16) -> Observer<'_> {
        Observer { author, cores, within: None }
    }

    /// Runs a job once, and deletes it afterwards.
    ///
    /// # Errors
    /// Returns an error if the input cannot be split, or the job fails or takes too long.
    pub async fn observe(&self, options: &RunOptions, answer: Answer) -> Result<Observed, Fail> {
        let Observer { author, cores, within } = *self;
        // Messages about each round would disturb the progress bar.
        let quiet = Console::new(false, true, 0);
        let began = Instant::now();
        let plan = tokio::task::block_in_place(|| {
            Plan::new(quiet, options, Invocation::new(options)?, author.home(), &|| cores.into())
        })?;
        let splitting = began.elapsed();
        let (template, _, draft, _) = plan.into_template(options.clone());
        let mut job = author
            .submit(template.submission(draft, 0))
            .await
            .map_err(|error| Fail::of(&error, error.hint()))?;
        let (id, leg) = (job.id, Segment::of(&job));
        let watched = leg.clone();
        let watch = tokio::task::spawn_blocking(move || arrivals(&watched, began + splitting));
        let Ok(ended) = timeout(within.unwrap_or(Duration::MAX), &mut job.ended).await else {
            author.cancel(id).await;
            return Err(Fail::new("a test job did not finish in time", "try again later"));
        };
        let ended = ended.ok().and_then(|end| end.reason);
        let arrivals = watch.await.unwrap_or_default();
        if ended != Some(Reason::Done) {
            return Err(failure(&mut job, author.net().node()));
        }
        let chunks = leg.manifest.chunks;
        let outputs = (0..chunks).map(|chunk| output(&leg, chunk));
        let answer = tokio::task::block_in_place(|| answer.of(outputs))?;
        tokio::task::block_in_place(|| author.forget(id))
            .map_err(|error| Fail::of(&error, error.hint()))?;
        let observation = Observation { splitting, chunks, arrivals, answer };
        Ok(Observed { observation, bottleneck: author.bottleneck(id).await })
    }
}

/// Returns the error of the failed chunk that ended the job. `me` is this machine's node.
fn failure(job: &mut Job, me: NodeId) -> Fail {
    let mut labels = ChunkLabels::new(Segment::of(job));
    while let Ok(notice) = job.notices.try_recv() {
        if let Notice::Failed { chunk: index, worker, note, retried: false } = notice {
            let name = chunk(index.0, labels.text(index.0).as_deref());
            let context = format!("{name} failed {}", place(worker, me));
            return Fail::from(note.diagnostic()).in_context(context);
        }
    }
    Fail::new("the job did not finish", "`essaim run` with the same arguments may say more")
}

/// Records the arrival time of each result of a job. Blocks until every chunk has a result or the
/// job is over.
fn arrivals(leg: &Segment, submitted: Instant) -> Vec<Arrival> {
    let mut arrivals = Vec::new();
    while let Some((chunk, sealed)) = leg.outputs.wait_nth(arrivals.len()) {
        let (worker, cpu) = (sealed.worker, sealed.cpu.unwrap_or(Duration::ZERO));
        arrivals.push(Arrival { chunk, worker, cpu, at: submitted.elapsed() });
        if arrivals.len() == leg.manifest.chunks as usize {
            break;
        }
    }
    arrivals
}

fn output(leg: &Segment, chunk: u32) -> Result<Vec<u8>, Fail> {
    let unreadable = |reason: String| {
        Fail::new(format!("an output cannot be read back: {reason}"), "check the disk")
    };
    let output = leg.outputs.wait(chunk).ok_or_else(|| unreadable("it is missing".into()))?;
    let printed = output.printed();
    let bytes = printed.and_then(|printed| printed.read(0, printed.len() as usize));
    Ok(bytes.map_err(|error| unreadable(error.to_string()))?.to_vec())
}
