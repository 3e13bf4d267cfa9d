//! Thread that manages one sandbox process. It starts the process, sends it chunks, receives its
//! reports, ends it when a chunk exceeds its time, and starts it again when it has died.

use std::collections::HashMap;
use std::io;
use std::process::{Child, ExitStatus};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use essaim_os::channel::{FILES, ToChild};
use essaim_os::process::{Death, HAS_CPU_TIME, Resource, cpu_time, death, describe_end, limit};

use super::child::{self, Broken, Message};
use super::frame::{self, Reader};
use super::queue::{Batch, Item, Next, Queue, Service, TURN, WorkerState};
use super::supervisor::{Shared, failed};
use crate::error::{Failure, bounded};
use crate::message::{Report, Request};
use crate::sandbox::JobSpec;

/// Timeout for the start of a sandbox process.
const START_WITHIN: Duration = Duration::from_secs(30);
/// Maximum CPU time that a sandbox process may use for its chunks without sending a report. A
/// process reports a started chunk after 20 ms.
const SILENCE: Duration = Duration::from_secs(5);
/// Time without any CPU use after which a sandbox process counts as stuck. Time in which the
/// process has no chunks or is suspended does not count.
const STUCK: Duration = Duration::from_secs(60);
/// Maximum and minimum interval between two checks of a sandbox process. A socket takes a timeout
/// of zero for none.
const LOOK: Duration = Duration::from_secs(1);
const SHORTEST: Duration = Duration::from_millis(1);
/// CPU time after which a sandbox process reports that a chunk has started.
const BEFORE_SAID: Duration = Duration::from_millis(20);
/// Duration below which a chunk counts as short, in microseconds. A process receives the next
/// chunks before it has finished a short one, and does not report the start of a short one.
pub(super) const SHORT_MICROS: u64 = 10_000;
/// Minimum CPU time that is charged to an author at once.
const CHARGED: Duration = Duration::from_millis(10);
/// Pause after a failed attempt to start a sandbox process.
const PAUSE: Duration = Duration::from_secs(1);
/// Maximum number of jobs stored in a sandbox process. Above it, all of them are sent again.
const KNOWN_JOBS: usize = 64;

// The data files of a job travel in one message.
const _: () = assert!(essaim_jobs::bounds::MOUNTS <= FILES);

/// A running sandbox process.
struct Process {
    pid: u32,
    service: Service,
    node: Reader<ToChild>,
    /// Jobs that the process has, by number. A later job may take the number of an earlier one.
    jobs: HashMap<u64, Weak<JobSpec>>,
    /// Job with data files, which is then the only one of `jobs`. The process has the files open,
    /// and their names in memory.
    data_job: Option<u64>,
    /// True if the process keeps much memory that a chunk has used. It gets no more chunks.
    is_worn: bool,
    since: Instant,
    /// Moving average of the chunk duration, in microseconds.
    micros: u64,
    used: Used,
    /// CPU time of the sandbox process that was already charged to its author.
    charged: Duration,
    /// Ticket number, start and time limit of the running chunk. The start is the CPU time that the
    /// process had used before.
    started: Option<(u64, Duration, Duration)>,
    /// Ticket number of the chunk whose start was most recently reported to the node.
    under_way: Option<u64>,
    /// Progress of an output that arrives in parts. The values are the chunk's ticket number, the
    /// number of received bytes, and the total number of bytes.
    parts: Option<(u64, u64, u64)>,
}

/// CPU time of a sandbox process, and the time when this value last changed.
struct Used {
    cpu: Duration,
    at: Instant,
    /// CPU time of the sandbox process at the first check after its latest report. `None` if there
    /// was no such check.
    heard: Option<Duration>,
}

/// Manages one sandbox process. Returns when the supervisor is dropped.
pub(super) fn serve(shared: &Arc<Shared>, worker: usize) {
    let mut process: Option<Process> = None;
    loop {
        let (service, data_job, since, micros) =
            process.as_ref().map_or((None, None, Instant::now(), 0), |p| {
                (Some(p.service), p.data_job, p.since, p.micros)
            });
        let batch = match shared.take(worker, service, data_job, since, micros) {
            Next::Run(batch) => batch,
            Next::End => {
                end_process(shared, worker, process.as_ref());
                process = None;
                continue;
            }
            Next::Go => break,
        };
        if service != Some(batch.service) {
            end_process(shared, worker, process.as_ref());
            process = None;
            match start(shared, worker, &batch) {
                Ok(started) => process = Some(started),
                Err(broken) if broken.unreadable && shared.compile_again(worker, &batch) => {
                    continue;
                }
                Err(Broken { message, .. }) => {
                    refuse(shared, worker, &message);
                    std::thread::sleep(PAUSE);
                    continue;
                }
            }
        }
        if let Some(running) = &mut process
            && let Err(error) = begin_batch(shared, worker, running, batch)
                .and_then(|()| receive(shared, worker, running))
        {
            settle_dead(shared, worker, running, &error);
            process = None;
        }
        if let Some(worn) = process.take_if(|process| process.is_worn) {
            end_process(shared, worker, Some(&worn));
        }
    }
    end_process(shared, worker, process.as_ref());
}

/// Starts a sandbox process for a program, and waits until the process is ready.
fn start(shared: &Shared, worker: usize, batch: &Batch) -> Result<Process, Broken> {
    let failed = |why: &str| Broken::from(format!("a sandbox process cannot be started: {why}"));
    let cannot = |error: io::Error| failed(&error.to_string());
    let (ours, theirs) = ToChild::new().map_err(cannot)?;
    let service = batch.service;
    let mode = service.program.mode.word().to_owned();
    let nice = shared.config.nice_for(Some(service.author)).to_string();
    let words = [child::RUN.to_owned(), mode, nice, shared.config.memory_bytes.to_string()];
    let mut command = shared.config.launch.command(&words);
    let compiled = batch.compiled.try_clone().map_err(cannot)?;
    let child = command.stdin(theirs).stdout(compiled).spawn().map_err(cannot)?;
    // The command holds the process's end of the socket: once the command is dropped, the stream
    // ends with the process.
    drop(command);
    let pid = child.id();
    // The start counts for the author, whose chunks may need a new process each.
    let charged = cpu_time(pid);
    let mut node = Reader::new(ours, frame::REPORTS_BYTES);
    node.get_ref().set_read_timeout(START_WITHIN).map_err(cannot)?;
    let first = node.next::<Message>();
    match first {
        Ok(Message::Ready) => {}
        other => {
            let status = end(child);
            return Err(match other {
                Ok(Message::Broken(Broken { unreadable, message })) => {
                    Broken { unreadable, ..failed(&message) }
                }
                _ => failed(&format!("it {}", describe_exit(status))),
            });
        }
    }
    shared.queue().workers[worker].attach(child);
    let used = Used { cpu: cpu_time(pid), at: Instant::now(), heard: None };
    Ok(Process {
        pid,
        service,
        node,
        jobs: HashMap::new(),
        data_job: None,
        is_worn: false,
        since: Instant::now(),
        micros: 0,
        used,
        charged,
        started: None,
        under_way: None,
        parts: None,
    })
}

/// Sends a batch of chunks to an idle sandbox process.
fn begin_batch(
    shared: &Shared,
    worker: usize,
    process: &mut Process,
    batch: Batch,
) -> io::Result<()> {
    send(process, batch)?;
    let started = now_under_way(&shared.queue().workers[worker], process);
    shared.report(started.into_iter().collect());
    Ok(())
}

/// Sends chunks to a sandbox process. The data of their job is sent first, unless the process has
/// it.
fn send(process: &mut Process, batch: Batch) -> io::Result<()> {
    let Batch { job, spec, role, chunks, .. } = batch;
    let to = process.node.get_ref();
    let say = |request: &Request| to.send(&frame::frame(request)?, []);
    if process.jobs.get(&job).is_none_or(|sent| sent.as_ptr() != Arc::as_ptr(&spec)) {
        let has_data = !spec.data.files().is_empty();
        if has_data || process.data_job.is_some() || process.jobs.len() >= KNOWN_JOBS {
            process.jobs.drain().try_for_each(|(job, _)| say(&Request::ForgetJob { job }))?;
            process.data_job = has_data.then_some(job);
        }
        let request = frame::frame(&Request::Job {
            job,
            program: child::only_program(),
            spec: (*spec).clone(),
        })?;
        to.send(&request, spec.data.files().iter().filter_map(|data| data.file.0.as_deref()))?;
        process.jobs.insert(job, Arc::downgrade(&spec));
    }
    let files: Vec<_> =
        chunks.iter().filter_map(|chunk| chunk.input.stretch()?.file.0.clone()).collect();
    to.send(&frame::frame(&Request::Run { job, role, chunks })?, files.iter().map(|file| &**file))
}

/// Receives the reports of a sandbox process until the process has no unfinished chunk left.
fn receive(shared: &Arc<Shared>, worker: usize, process: &mut Process) -> io::Result<()> {
    let mut look = LOOK;
    (process.used.at, process.used.heard) = (Instant::now(), None);
    loop {
        process.node.get_ref().set_read_timeout(look.max(SHORTEST))?;
        match process.node.next::<Message>() {
            Ok(Message::Reports(reports)) => {
                process.used.heard = None;
                if !handle_reports(shared, worker, process, reports)? {
                    return Ok(());
                }
                if process.started.is_none() {
                    continue;
                }
            }
            Ok(Message::Worn) => process.is_worn = true,
            Ok(_) => return Err(io::Error::new(io::ErrorKind::InvalidData, "out of turn")),
            Err(error) if frame::is_timeout(&error) => {}
            Err(error) => return Err(error),
        }
        look = check(shared, worker, process);
    }
}

/// Actions resulting from the reports of a sandbox process.
#[derive(Default)]
struct Sorted {
    /// Reports to pass on to the node.
    told: Vec<Report>,
    /// Chunks returned by the sandbox process without being run.
    back: Vec<Item>,
    /// Ticket numbers of the chunks to request back from the sandbox process.
    recall: Vec<u64>,
}

/// Forwards the reports of a sandbox process to the node, and sends the process more chunks.
/// Returns true if the process has chunks.
///
/// Chunks are sent before reports are passed on, so that the process does not wait.
fn handle_reports(
    shared: &Shared,
    worker: usize,
    process: &mut Process,
    reports: Vec<Report>,
) -> io::Result<bool> {
    let mut sorted = Sorted::default();
    let cpu = cpu_time(process.pid);
    let mut queue = shared.queue();
    charge(&mut queue, worker, process, cpu);
    let state = &mut queue.workers[worker];
    for report in reports {
        sort(state, process, report, &mut sorted)?;
    }
    let left = state.window.len() as u64;
    let Sorted { mut told, back, recall } = sorted;
    if back.is_empty() {
        drop(queue);
    } else {
        shared.give_back(queue, process.service.program, back);
    }
    let short = process.started.is_none() && (1..SHORT_MICROS).contains(&process.micros);
    let has_room = left == 0 || short && left * process.micros < SHORT_MICROS;
    let given = if has_room && !process.is_worn {
        let more = shared.take_more(worker, process.service, process.since, process.micros);
        more.map_or(Ok(()), |batch| send(process, batch))
    } else {
        Ok(())
    };
    let queue = shared.queue();
    let state = &queue.workers[worker];
    told.extend(now_under_way(state, process));
    let is_busy = !state.window.is_empty();
    drop(queue);
    shared.report(told);
    given?;
    if !recall.is_empty() {
        process.node.get_ref().send(&frame::frame(&Request::Stop { tickets: recall })?, [])?;
    }
    Ok(is_busy)
}

/// Updates the state of a sandbox process after one of its reports.
fn sort(
    state: &mut WorkerState,
    process: &mut Process,
    report: Report,
    sorted: &mut Sorted,
) -> io::Result<()> {
    let ticket = match report {
        Report::Started { ticket }
        | Report::Progress { ticket, .. }
        | Report::Part { ticket, .. }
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
            let limit = Duration::from_millis(state.window[at].spec.limits.millis);
            let base = cpu_time(process.pid).saturating_sub(BEFORE_SAID);
            process.started = Some((ticket, base, limit));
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
        Report::Progress { .. } => sorted.told.push(report),
        Report::Part { at: begins, len, ref bytes, .. } => {
            let most = state.window[at].spec.limits.output_bytes;
            add_part(process, ticket, begins, len, bytes.len() as u64, most)?;
            if !state.abandoned.contains(&ticket) {
                sorted.told.push(report);
            }
        }
        _ => {
            let Some(item) = state.window.remove(at) else { return Ok(()) };
            if state.started == Some(ticket) {
                (state.started, process.started) = (None, None);
            }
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

/// Checks that a part of a chunk's output directly follows the parts received earlier. The part has
/// `added` bytes at offset `begins` of `len`; at most `most` bytes are allowed.
fn add_part(
    process: &mut Process,
    ticket: u64,
    begins: u64,
    len: u64,
    added: u64,
    most: u64,
) -> io::Result<()> {
    let so_far = process.parts.filter(|_| begins > 0);
    let (of, has, whole) = so_far.unwrap_or((ticket, 0, len));
    let has = has + added;
    let fits = (of, begins.saturating_add(added), len) == (ticket, has, whole)
        && has < whole
        && whole <= most;
    if !fits || added == 0 {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "a part that does not fit"));
    }
    process.parts = Some((ticket, has, whole));
    Ok(())
}

/// Returns a report that the oldest chunk of a sandbox process has started. `None` if it was
/// reported before.
fn now_under_way(state: &WorkerState, process: &mut Process) -> Option<Report> {
    let first = state.window.front().map(|item| item.chunk.ticket);
    let before = std::mem::replace(&mut process.under_way, first);
    first.filter(|ticket| before != Some(*ticket)).map(|ticket| Report::Started { ticket })
}

/// Checks that the final report of a chunk matches the received output. Returns the report, or a
/// failure if the report contradicts the limits or the parts.
fn validated(process: &mut Process, item: &Item, report: Report) -> Report {
    let parts = process.parts.take().filter(|(of, ..)| *of == item.chunk.ticket);
    let (has, whole) = parts.map_or((0, None), |(_, has, whole)| (has, Some(whole)));
    match report {
        Report::Finished { ticket, output, .. }
            if has + output.len() as u64 > item.spec.limits.output_bytes
                || whole.is_some_and(|whole| whole != has + output.len() as u64) =>
        {
            let message = format!("it gave {} bytes, not what it could", has + output.len() as u64);
            failed(ticket, Failure::Internal { message })
        }
        Report::Finished { wall_micros, .. } => {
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

/// Charges the CPU time of a sandbox process to its author. `cpu` is the time used since the start
/// of the process.
fn charge(queue: &mut Queue, worker: usize, process: &mut Process, cpu: Duration) {
    let used = cpu.saturating_sub(process.charged);
    if !HAS_CPU_TIME && !queue.workers[worker].lent {
        // The clock of these systems goes on while the process is suspended.
        process.charged = cpu;
        if let Some((_, base, _)) = &mut process.started {
            *base += used;
        }
    } else if used >= CHARGED {
        process.charged = cpu;
        queue.charge_chunk(worker, process.service.author, used);
    }
}

/// Kills a sandbox process that exceeds a chunk's time limit or does not answer, and suspends it if
/// it is another author's turn. Returns the time until the next check.
fn check(shared: &Arc<Shared>, worker: usize, process: &mut Process) -> Duration {
    let cpu = cpu_time(process.pid);
    let mut queue = shared.queue();
    charge(&mut queue, worker, process, cpu);
    let state = &mut queue.workers[worker];
    let Some(first) = state.window.front().map(|item| item.chunk.ticket) else { return LOOK };
    if cpu > process.used.cpu || !state.lent {
        (process.used.cpu, process.used.at) = (cpu, Instant::now());
    }
    let heard = *process.used.heard.get_or_insert(cpu);
    let stuck = process.used.at.elapsed() >= STUCK;
    if let Some((ticket, base, limit)) = process.started {
        let ran = cpu.saturating_sub(base);
        if ran >= limit {
            let millis = limit.as_millis() as u64;
            state.kill(ticket, Failure::TimedOut { millis, stderr: String::new() });
            return LOOK;
        }
        if !stuck {
            // The chunks behind this one were returned meanwhile.
            if ran >= TURN / 2 {
                shared.preempt(&mut queue, worker, ran);
            }
            return (limit - ran).min(LOOK);
        }
    }
    let silent = process.started.is_none() && cpu.saturating_sub(heard) > SILENCE;
    if silent || stuck {
        let ticket = state.started.unwrap_or(first);
        state.kill(
            ticket,
            Failure::Internal { message: "its sandbox process did not answer".to_owned() },
        );
    }
    LOOK
}

/// Decides what happens to the chunks of a failed sandbox process. The process has died or has
/// broken the protocol.
fn settle_dead(shared: &Shared, worker: usize, process: &Process, error: &io::Error) {
    // The system takes a while to remove a process; the queue is not locked meanwhile.
    let status = end_process(shared, worker, Some(process));
    let mut queue = shared.queue();
    let quit = queue.quit;
    let state = &mut queue.workers[worker];
    let (mut window, abandoned) = state.clear();
    let (killed, started) = (state.killed.take(), state.started.take());
    let evicted = std::mem::take(&mut state.evicted);
    if quit {
        return;
    }
    let mut told = stopped(&abandoned);
    let mut is_over = |ticket: u64, window: &mut Vec<Item>, failure: Failure| {
        if let Some(at) = window.iter().position(|item| item.chunk.ticket == ticket) {
            window.remove(at);
            told.push(failed(ticket, failure));
        }
    };
    if let Some((ticket, failure)) = killed {
        is_over(ticket, &mut window, failure);
    } else if evicted {
        window.iter_mut().for_each(|item| item.evictions += 1);
    } else {
        let ended = matches!(
            error.kind(),
            io::ErrorKind::UnexpectedEof
                | io::ErrorKind::BrokenPipe
                | io::ErrorKind::ConnectionReset
        );
        let what = if ended { describe_exit(status) } else { format!("made no sense: {error}") };
        let message = format!("its sandbox process {what}");
        let culprit =
            started.or(window.first().filter(|_| window.len() == 1).map(|item| item.chunk.ticket));
        let culprit =
            culprit.and_then(|ticket| window.iter().find(|item| item.chunk.ticket == ticket));
        let forbidden = status.and_then(death) == Some(Death::Forbidden);
        match culprit {
            Some(item) if item.alone || forbidden => {
                let ticket = item.chunk.ticket;
                is_over(ticket, &mut window, Failure::Internal { message });
            }
            // The culprit is unknown: each chunk runs once more in a process by itself.
            _ => window.iter_mut().for_each(|item| item.alone = true),
        }
    }
    shared.give_back(queue, process.service.program, window);
    shared.report(told);
}

/// Reports chunks as failed because their sandbox process cannot be started.
fn refuse(shared: &Shared, worker: usize, why: &str) {
    let (window, abandoned) = shared.queue().workers[worker].clear();
    let failure = Failure::Internal { message: bounded(why) };
    let refused = window.iter().map(|item| failed(item.chunk.ticket, failure.clone()));
    shared.report(refused.chain(stopped(&abandoned)).collect());
}

/// Creates failure reports for chunks whose output is no longer needed.
pub(super) fn stopped(items: &[Item]) -> Vec<Report> {
    items.iter().map(|item| failed(item.chunk.ticket, Failure::Stopped)).collect()
}

/// Ends a sandbox process, and returns its exit status if the process existed. The rest of its CPU
/// time is charged to its author. Otherwise, chunks would cost nothing if they are stopped early.
fn end_process(shared: &Shared, worker: usize, process: Option<&Process>) -> Option<ExitStatus> {
    // The clocks of other systems go on while a process has no chunks.
    if let Some(process) = process.filter(|_| HAS_CPU_TIME) {
        let rest = cpu_time(process.pid).saturating_sub(process.charged);
        shared.queue().charge_chunk(worker, process.service.author, rest);
    }
    let child = shared.queue().workers[worker].child.take();
    child.and_then(end)
}

fn end(mut child: Child) -> Option<ExitStatus> {
    // The process may have ended by itself.
    let _ = child.kill();
    child.wait().ok()
}

/// Describes in words how a sandbox process ended.
fn describe_exit(status: Option<ExitStatus>) -> String {
    match status.and_then(death) {
        Some(Death::Forbidden) => {
            "was ended by the system, for a call that it is forbidden".to_owned()
        }
        Some(Death::Killed) => match limit(Resource::CpuTime) {
            Some(seconds) => format!("was killed; `ulimit -t` allows {seconds} s on the processor"),
            None => "was killed; the system may be out of memory".to_owned(),
        },
        _ => status.map_or("is gone".to_owned(), describe_end),
    }
}
