//! The node's side of the conversation with one sandbox process: what the process has got, and what
//! its reports mean. The process may be taken over by its program, so its reports are checked.

use std::collections::HashMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use essaim_jobs::frame::{self, Reader};
use essaim_os::channel::{FILES, ToChild};
use essaim_os::file::is_regular;
use essaim_wasi::{Handle, ProgramSpec};

use super::child;
use super::handle::Clock;
use super::native::viewing::{Entry, Viewing};
use super::queue::{Batch, Item, Service, WorkerState};
use super::shared::failed;
use crate::error::Failure;
use crate::message::{Report, Request};

/// CPU time after which a sandbox process reports that a chunk has started.
const START_REPORT_DELAY: Duration = Duration::from_millis(20);
/// CPU time beyond its limit in which a native chunk's own watch ends it, and keeps its standard error.
const NATIVE_GRACE: Duration = Duration::from_secs(2);
/// Number of bytes that a slow machine copies for a native chunk per second of CPU time.
const COPY_RATE: u64 = 64 << 20;
/// Maximum number of jobs stored in a sandbox process. Above it, all of them are sent again.
const KNOWN_JOBS: usize = 64;

/// Chunk that a sandbox process is running.
#[derive(Clone, Copy)]
pub(super) struct StartedChunk {
    pub(super) ticket: u64,
    /// CPU time that the process had used before.
    pub(super) base: Duration,
    /// CPU time that the chunk may use.
    pub(super) limit: Duration,
}

/// A running sandbox process.
pub(super) struct Process {
    pub(super) clock: Clock,
    pub(super) service: Service,
    pub(super) node: Reader<ToChild>,
    /// Jobs that the process has, by number. A later job may take the number of an earlier one.
    jobs: HashMap<u64, Weak<ProgramSpec>>,
    /// Job with data files, which is then the only one of `jobs`. The process has the files open,
    /// and their names in memory.
    pub(super) data_job: Option<u64>,
    /// True if the process's program serves many chunks. Its start is too costly to repeat for
    /// each job.
    pub(super) serves: bool,
    /// Files of the author that the process shows to its chunks.
    pub(super) viewing: Viewing,
    /// True if the process keeps much memory that a chunk has used. It gets no more chunks.
    pub(super) needs_restart: bool,
    pub(super) since: Instant,
    /// Moving average of the chunk duration, in microseconds.
    pub(super) micros: u64,
    pub(super) used: Used,
    /// Latest result of [`Process::recent_cpu`], with its time.
    reading: (Duration, Instant),
    /// CPU time of the sandbox process that was already charged to its author.
    pub(super) charged: Duration,
    /// Running chunk, once the process has reported its start.
    pub(super) started: Option<StartedChunk>,
    /// Ticket number of the chunk whose start was most recently reported to the node.
    under_way: Option<u64>,
    /// Progress of an output that arrives in parts. The values are the chunk's ticket number, and
    /// the number of received bytes.
    parts: Option<(u64, u64)>,
}

/// CPU time of a sandbox process, and the time when this value last changed.
pub(super) struct Used {
    pub(super) cpu: Duration,
    pub(super) at: Instant,
    /// CPU time of the sandbox process at the first check after its latest report. `None` if there
    /// was no such check.
    pub(super) heard: Option<Duration>,
}

impl Process {
    /// Describes a process that has just become ready. `charged` is the CPU time that is not to be
    /// charged to its author.
    pub(super) fn new(
        clock: Clock,
        service: Service,
        node: Reader<ToChild>,
        charged: Duration,
    ) -> Process {
        let used = Used { cpu: clock.read(), at: Instant::now(), heard: None };
        Process {
            clock,
            service,
            node,
            jobs: HashMap::new(),
            data_job: None,
            serves: false,
            viewing: Viewing::default(),
            needs_restart: false,
            since: Instant::now(),
            micros: 0,
            reading: (used.cpu, used.at),
            used,
            charged,
            started: None,
            under_way: None,
            parts: None,
        }
    }

    /// Returns the CPU time of the process. That of a program which serves is read only now and then, as this takes longer
    /// than a short chunk.
    pub(super) fn recent_cpu(&mut self) -> Duration {
        if !self.serves || self.reading.1.elapsed() >= START_REPORT_DELAY * 2 {
            self.reading = (self.clock.read(), Instant::now());
        }
        self.reading.0
    }

    /// True if the process can run a batch that has some `entry`. A program that serves many chunks keeps its view.
    pub(super) fn can_run(&self, batch: &Batch, entry: &Entry) -> bool {
        let keeps_view = self.serves && !batch.spec.has_real_files();
        self.service == batch.service && !(keeps_view && self.viewing.differs_from(entry))
    }
}

/// Sends chunks to a sandbox process. The data of their job is sent first, unless the process has
/// it.
pub(super) fn send(process: &mut Process, batch: Batch) -> io::Result<()> {
    let Batch { job, spec, role, chunks, .. } = batch;
    let to = process.node.get_ref();
    let say = |request: &Request| send_with(to, request, []);
    if process.jobs.get(&job).is_none_or(|sent| sent.as_ptr() != Arc::as_ptr(&spec)) {
        process.serves = spec.program.native().is_some_and(|native| native.serves);
        let has_data = !spec.data.files().is_empty();
        if has_data || process.data_job.is_some() || process.jobs.len() >= KNOWN_JOBS {
            process.jobs.drain().try_for_each(|(job, _)| say(&Request::ForgetJob { job }))?;
            process.data_job = has_data.then_some(job);
        }
        let request = Request::Job { job, program: child::only_program(), spec: (*spec).clone() };
        send_with(to, &request, spec.data.files().iter().map(|data| &data.file))?;
        process.jobs.insert(job, Arc::downgrade(&spec));
    }
    let inputs = chunks.iter().flat_map(essaim_wasi::Chunk::inputs);
    let files: Vec<_> = inputs.filter_map(|input| Some(input.stretch()?.file.clone())).collect();
    send_with(to, &Request::Run { job, role, chunks }, &files)
}

/// Sends a request with its open files. Each group of them travels with a byte of the request.
fn send_with<'a>(
    to: &ToChild,
    request: &Request,
    files: impl IntoIterator<Item = &'a Handle>,
) -> io::Result<()> {
    let frame = frame::frame(request)?;
    let files = files.into_iter().filter_map(Handle::file);
    let files: Vec<_> = files.collect();
    let mut bytes = &frame[..];
    let mut files = &files[..];
    while files.len() > FILES {
        to.send(&bytes[..1], files[..FILES].iter().copied())?;
        bytes = &bytes[1..];
        files = &files[FILES..];
    }
    to.send(bytes, files.iter().copied())
}

/// Actions resulting from the reports of a sandbox process.
#[derive(Default)]
pub(super) struct Sorted {
    /// Reports to pass on to the node.
    pub(super) told: Vec<Report>,
    /// Chunks returned by the sandbox process without being run.
    pub(super) back: Vec<Item>,
    /// Ticket numbers of the chunks to request back from the sandbox process.
    pub(super) recall: Vec<u64>,
    /// True if a chunk needs more memory than before.
    pub(super) has_grown: bool,
    /// Job of each chunk that has ended and could grow, with the memory that it has needed.
    pub(super) ended: Vec<(u64, u64)>,
}

/// Updates the state of a sandbox process, which has used the CPU time `cpu`, after one of its reports. The queue is locked
/// meanwhile, so nothing here may wait.
pub(super) fn sort(
    state: &mut WorkerState,
    process: &mut Process,
    mut report: Report,
    cpu: Duration,
    sorted: &mut Sorted,
) -> io::Result<()> {
    let ticket = match report {
        Report::Started { ticket }
        | Report::Progress { ticket, .. }
        | Report::Log { ticket, .. }
        | Report::Needs { ticket, .. }
        | Report::Part { ticket, .. }
        | Report::File { ticket, .. }
        | Report::Checkpoint { ticket, .. }
        | Report::Asleep { ticket, .. }
        | Report::Finished { ticket, .. }
        | Report::Failed { ticket, .. } => ticket,
        // A sandbox process has no reports about programs.
        Report::Loaded { .. } | Report::Refused { .. } => return Ok(()),
    };
    let Some(at) = state.window.iter().position(|item| item.chunk.ticket == ticket) else {
        return Ok(());
    };
    match report {
        Report::Started { .. } => {
            let spec = &state.window[at].spec;
            let data = spec.data.files().iter().map(|data| data.len);
            let bytes =
                state.window[at].chunk.inputs().map(|input| input.len()).chain(data).sum::<u64>();
            let copying = Duration::from_secs(bytes / COPY_RATE);
            let grace =
                if spec.program.is_native() { NATIVE_GRACE + copying } else { Duration::ZERO };
            let limit = spec.limits.time().map_or(Duration::MAX, |time| time.saturating_add(grace));
            let base = cpu.saturating_sub(START_REPORT_DELAY);
            process.started = Some(StartedChunk { ticket, base, limit });
            state.started = Some(ticket);
            if state.abandoned.contains(&ticket) {
                state.kill(ticket, Failure::Stopped);
            }
            // The chunks behind a long one are requested back, and run elsewhere.
            let behind =
                state.window.iter().map(|item| item.chunk.ticket).filter(|other| *other != ticket);
            sorted.recall.extend(behind.filter(|other| !state.recalled.contains(other)));
            state.recalled.extend(&sorted.recall);
        }
        Report::Progress { .. } | Report::Log { .. } | Report::Asleep { .. } => {
            sorted.told.push(report);
        }
        Report::Checkpoint { len, has_failed, .. } => {
            // Anything but a file could keep its reader waiting.
            let Some(sent) = process.node.get_mut().file().filter(is_regular) else {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "a missing checkpoint"));
            };
            sorted.told.push(Report::Checkpoint {
                ticket,
                has_failed,
                len,
                file: Handle::new(Arc::new(sent)),
            });
        }
        Report::Needs { bytes, .. } => {
            state.window[at].needed = bytes;
            sorted.has_grown = true;
        }
        Report::Part { at: begins, .. } | Report::File { at: begins, .. } => {
            let len = match &mut report {
                Report::File { len, file, .. } => {
                    // Anything but a file could keep its reader waiting.
                    let sent = process.node.get_mut().file().filter(is_regular);
                    sent.map(|sent| *file = Handle::new(Arc::new(sent))).map_or(0, |()| *len)
                }
                Report::Part { bytes, .. } => bytes.len() as u64,
                _ => 0,
            };
            let end = begins.saturating_add(len);
            let follows = begins == 0 || process.parts == Some((ticket, begins));
            if !follows || len == 0 || end > state.window[at].spec.limits.output_bytes {
                return Err(io::Error::new(io::ErrorKind::InvalidData, "a part that does not fit"));
            }
            process.parts = Some((ticket, end));
            if !state.abandoned.contains(&ticket) {
                sorted.told.push(report);
            }
        }
        _ => {
            let Some(item) = state.window.remove(at) else { return Ok(()) };
            if state.started == Some(ticket) {
                state.started = None;
                process.started = None;
            }
            sorted
                .ended
                .extend(item.spec.limits.first_memory_bytes.map(|_| (item.job, item.needed)));
            let recalled = state.recalled.remove(&ticket);
            let abandoned = state.abandoned.remove(&ticket);
            if abandoned {
                sorted.told.push(failed(ticket, Failure::Stopped));
            } else if recalled && matches!(report, Report::Failed { failure: Failure::Stopped, .. })
            {
                sorted.back.push(item);
            } else {
                sorted.told.push(validated(process, &item, report));
            }
        }
    }
    Ok(())
}

/// Returns a report that the oldest chunk of a sandbox process has started. `None` if it was
/// reported before.
pub(super) fn now_under_way(state: &WorkerState, process: &mut Process) -> Option<Report> {
    let first = state.window.front().map(|item| item.chunk.ticket);
    let before = std::mem::replace(&mut process.under_way, first);
    first.filter(|ticket| before != Some(*ticket)).map(|ticket| Report::Started { ticket })
}

/// Checks that the final report of a chunk matches the received output. Returns the report, or a
/// failure if the report contradicts the limits or the parts.
fn validated(process: &mut Process, item: &Item, report: Report) -> Report {
    let parts = process.parts.take();
    if let Some(failure) = process.viewing.end() {
        return failed(item.chunk.ticket, failure);
    }
    match report {
        Report::Finished { ticket, at, output, .. }
            if at > 0 && parts != Some((ticket, at))
                || at + output.len() as u64 > item.spec.limits.output_bytes =>
        {
            let len = at.saturating_add(output.len() as u64);
            let message = format!("it gave {len} bytes, not what it could");
            failed(ticket, Failure::Internal { message })
        }
        // A process for native programs cannot give chunks back, so it gets them one by one.
        Report::Finished { wall_micros, .. } if !item.spec.program.is_native() => {
            process.micros = if process.micros == 0 {
                wall_micros
            } else {
                (7 * process.micros + wall_micros) / 8
            };
            process.micros = process.micros.max(1);
            report
        }
        other => other,
    }
}
