//! Measures one run of a job, from splitting the input to the last result.

use std::time::{Duration, Instant};

use essaim_bench::{Answer, Arrival, Observation};
use essaim_node::{Bottleneck, Segment};
use essaim_run::{Invocation, Plan, Reader, RunOptions};
use essaim_service::Service;
use essaim_service::report::Reporter;
use tokio::sync::oneshot;
use tokio::task::block_in_place;

use crate::fail::Fail;

/// Result and timing of one job.
pub struct Observed {
    pub observation: Observation,
    pub bottleneck: Option<Bottleneck>,
}

/// Runs a job once on the node `author`, with chunks that are sized for `cores`, and deletes it
/// afterwards.
///
/// # Errors
/// Returns an error if the input cannot be split, or the job fails or takes too long.
pub async fn observe(
    author: &Service,
    cores: u16,
    options: &RunOptions,
    answer: Answer,
) -> Result<Observed, Fail> {
    let began = Instant::now();
    let mut options = options.clone();
    // An input that arrives while the job runs could not be measured again.
    options.detach = false;
    options.output.is_kept = true;
    let plan = block_in_place(|| {
        // Messages about each round would disturb the progress bar.
        let invocation = Invocation::new(options, Reporter::default())?;
        Plan::new(invocation, &author.home(), &|| cores.into())
    })?;
    let splitting = began.elapsed();
    let (seen, mut watched) = oneshot::channel();
    let reader: Reader = Box::new(move |mut queue, _| {
        drop(queue.next().map(|job| seen.send((arrivals(&job, began + splitting), job))));
        Ok(())
    });
    let run = plan.submit(author, Some(reader)).await?;
    let id = run.job();
    let chunks = run.end().await?.chunks;
    let (arrivals, job) = watched.try_recv().map_err(|error| Fail::of(&error, "report it"))?;
    let answer = block_in_place(|| answer.of((0..chunks).map(|chunk| output(&job, chunk))))?;
    author.home().forget(id)?;
    let observation = Observation { splitting, chunks, arrivals, answer };
    Ok(Observed { observation, bottleneck: author.bottleneck(id).await })
}

/// Records the arrival time of each result of a job. Blocks until every chunk has a result or the
/// job is over.
fn arrivals(leg: &Segment, submitted: Instant) -> Vec<Arrival> {
    let mut arrivals = Vec::new();
    while let Some((chunk, sealed)) = leg.outputs.wait_nth(arrivals.len()) {
        let worker = sealed.worker;
        let cpu = sealed.cpu.unwrap_or(Duration::ZERO);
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
