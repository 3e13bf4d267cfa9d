//! Conversion of a job's outputs to values of the host program. A thread of its own converts them
//! as the chunks are sealed.

use std::any::type_name;
use std::io::{self, Write};
use std::sync::{Arc, Mutex, PoisonError};

use essaim_guest::codec;
use essaim_node::{Fold, Ordered, Progress, Segment};
use essaim_run::Finished;
use essaim_store::{SealedOutput, StoreError};
use essaim_worker::{ProgramSpec, StopFlag};
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;

use super::{Error, Program};

/// News about the work of a [`Feed`](super::Feed).
#[derive(Clone, Debug)]
pub enum Event {
    /// An input has its final result.
    Finished(Finished),
    /// One of the feed's jobs has made progress.
    Progress(Box<Progress>),
}

/// A job whose outputs are being read by the host program.
pub struct Reading {
    pub program: Program,
    pub spec: ProgramSpec,
    pub segment: Segment,
    /// Flag that stops the program's reduce function when the result is no longer wanted.
    pub stop: StopFlag,
}

/// Function that reads a job's outputs, and sends them as values to the host program. It ends when
/// all are sent, the job ends, or the receiver is dropped. The job itself reports why outputs are
/// missing.
pub type Read<T> = fn(Reading, &mpsc::Sender<T>) -> Result<(), Error>;

/// Sends the outputs of a job to the host program, in the order of the inputs.
pub fn in_order<O: DeserializeOwned>(job: Reading, to: &mpsc::Sender<O>) -> Result<(), Error> {
    for chunk in 0..job.segment.manifest.chunks {
        let Some(sealed) = job.segment.outputs.wait(chunk) else { break };
        if to.blocking_send(job.decode(chunk, &sealed)?).is_err() {
            break;
        }
    }
    Ok(())
}

/// Sends the outputs of a job to the host program, in the order in which they arrive. Each output
/// comes with the number of its input.
pub fn as_completed<O: DeserializeOwned>(
    job: Reading,
    to: &mpsc::Sender<(usize, O)>,
) -> Result<(), Error> {
    for nth in 0..job.segment.manifest.chunks as usize {
        let Some((chunk, sealed)) = job.segment.outputs.wait_nth(nth) else { break };
        if to.blocking_send((chunk as usize, job.decode(chunk, &sealed)?)).is_err() {
            break;
        }
    }
    Ok(())
}

/// Sends the results of one job of a feed to the host program, in the order in which they arrive.
pub fn finished(job: Reading, to: &mpsc::Sender<Event>) -> Result<(), Error> {
    let manifest = &job.segment.manifest;
    let outputs = &job.segment.outputs;
    for nth in 0..manifest.chunks as usize {
        let Some((chunk, sealed)) = outputs.wait_nth(nth) else { break };
        let input = manifest.description.first_chunk as usize + chunk as usize;
        let finished = Finished::read(input, &sealed).map_err(StoreError::from)?;
        if to.blocking_send(Event::Finished(finished)).is_err() {
            break;
        }
    }
    Ok(())
}

/// Reduces all outputs of the job to one result, and sends the result to the host program.
pub fn reduced<R: DeserializeOwned>(job: Reading, to: &mpsc::Sender<R>) -> Result<(), Error> {
    let fold = Fold { program: job.program.compiled()?, spec: job.spec };
    let printed = Printed::default();
    match fold.run(Ordered::new(std::iter::once(job.segment)), printed.clone(), &job.stop) {
        // The job ended before all outputs arrived.
        Err(_) if job.stop.is_stopped() => return Ok(()),
        done => done.map_err(|failure| Error::of_reduce(&failure))?,
    }
    let printed = std::mem::take(&mut *printed.0.lock().unwrap_or_else(PoisonError::into_inner));
    let wrong = |why: serde_json::Error| Error::DecodeReduced {
        expected: type_name::<R>(),
        why: why.to_string(),
    };
    // The receiver may have been dropped.
    let _ = to.blocking_send(codec::decode(printed).map_err(wrong)?);
    Ok(())
}

impl Reading {
    /// Converts the output of `chunk` to a value of the requested type.
    fn decode<O: DeserializeOwned>(&self, chunk: u32, output: &SealedOutput) -> Result<O, Error> {
        let printed = output.printed().map_err(StoreError::from)?;
        let bytes = printed.read(0, printed.len() as usize).map_err(StoreError::from)?;
        let value = if self.program.gives_parts() {
            codec::decode_part(&bytes)
        } else {
            codec::decode(bytes.into()).map_err(|why| why.to_string())
        };
        value.map_err(|why| Error::Decode { chunk, expected: type_name::<O>(), why })
    }
}

/// Output of the program's reduce function, collected in memory.
#[derive(Clone, Default)]
struct Printed(Arc<Mutex<Vec<u8>>>);

impl Write for Printed {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
