//! Thread that manages one sandbox process. It starts the process, sends it chunks, receives its
//! reports, ends it when a chunk exceeds its time, and starts it again when it has died.

use std::process::ExitStatus;
use std::sync::{Arc, MutexGuard};
use std::time::{Duration, Instant};
use std::{io, thread};

use essaim_jobs::frame::{self, Reader};
use essaim_os::channel::ToChild;
use essaim_os::confine::Purpose;
use essaim_os::process::{Death, Resource, death, describe_end, has_cpu_time, limit};

use super::child::{self, Broken, Message};
use super::conversation::{Process, Sorted, StartedChunk, now_under_way, send, sort};
use super::handle::Handle;
use super::native::as_here;
use super::native::viewing::Entry;
use super::queue::{
    Batch, Core, Item, KeptGpus, Next, Queue, SHORT_MICROS, SPARE, WorkerState, is_memory_short,
};
use super::shared::{Shared, failed, stopped};
use super::shares::TURN;
use crate::error::{Failure, bounded};
use crate::message::{Report, Request};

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
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
const MIN_POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Interval between two checks of the machine's memory while more is booked than the node lends.
const MEMORY_POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Minimum CPU time that is charged to an author at once.
const CHARGED: Duration = Duration::from_millis(10);
/// Pause after a failed attempt to start a sandbox process.
const PAUSE: Duration = Duration::from_secs(1);
/// Gives the lent and the claimed cores to workers, and starts further workers if there are too few.
pub(super) fn assign_cores(shared: &Arc<Shared>, mut queue: MutexGuard<'_, Queue>) {
    let missing = queue.assign_cores();
    if missing > 0 {
        // If the system refuses a thread, a core stays unused.
        let _ = (0..missing).try_for_each(|_| add(shared, &mut queue, None));
        queue.assign_cores();
    }
    drop(queue);
    shared.wake_all();
}

/// Starts the thread of a further worker.
pub(super) fn add(shared: &Arc<Shared>, queue: &mut Queue, core: Option<Core>) -> io::Result<()> {
    let shared = Arc::clone(shared);
    let number = queue.workers.len();
    let thread = thread::Builder::new().name(format!("essaim-worker-{number}"));
    // The thread finds its state, because the queue is locked until then.
    thread.spawn(move || serve(&shared, number))?;
    queue.workers.push(WorkerState { core, ..WorkerState::default() });
    Ok(())
}

/// Manages one sandbox process. Returns when the supervisor is dropped.
fn serve(shared: &Arc<Shared>, worker: usize) {
    let mut process: Option<Process> = None;
    loop {
        let next = match &process {
            Some(process) => {
                let data_job = if process.serves { None } else { process.data_job };
                shared.take(worker, Some(process.service), data_job, process.since, process.micros)
            }
            None => shared.take(worker, None, None, Instant::now(), 0),
        };
        let batch = match next {
            Next::Run(batch) => batch,
            Next::End => {
                end_process(shared, worker, process.as_ref());
                process = None;
                continue;
            }
            Next::Go => break,
        };
        let kept = KeptGpus::after(&batch);
        let has_other_gpus = shared.queue().workers[worker].kept != kept;
        let is_running =
            process.as_ref().is_some_and(|old| old.serves && old.service == batch.service);
        // A process for native programs gets its chunks one by one.
        let entry = Entry::of(&batch.spec, batch.chunks.first(), is_running);
        if has_other_gpus || !process.as_ref().is_some_and(|old| old.can_run(&batch, &entry)) {
            end_process(shared, worker, process.as_ref());
            process = None;
            match start(shared, worker, &batch) {
                Ok(started) => process = Some(started),
                Err(broken) if broken.unreadable && shared.compile_again(worker, &batch) => {
                    continue;
                }
                Err(Broken { message, .. }) => {
                    refuse(shared, worker, &message);
                    thread::sleep(PAUSE);
                    continue;
                }
            }
        }
        shared.queue().workers[worker].kept = kept;
        if let Some(running) = &mut process
            && let Err(error) = begin_batch(shared, worker, running, batch, entry)
                .and_then(|()| receive(shared, worker, running))
        {
            settle_dead(shared, worker, running, &error);
            process = None;
        }
        if let Some(old) = process.take_if(|process| process.needs_restart) {
            end_process(shared, worker, Some(&old));
        }
    }
    end_process(shared, worker, process.as_ref());
}

/// Starts a sandbox process for a program, and waits until the process is ready.
fn start(shared: &Shared, worker: usize, batch: &Batch) -> Result<Process, Broken> {
    let failed = |why: &str| Broken::from(format!("a sandbox process cannot be started: {why}"));
    let cannot = |error: io::Error| failed(&error.to_string());
    let (mut ours, theirs) = ToChild::new().map_err(cannot)?;
    let service = batch.service;
    let mode = service.program.mode.word().to_owned();
    let nice = shared.config.nice_for(Some(service.author));
    let is_native = batch.spec.program.is_native();
    let (purpose, memory_bytes) = match is_native {
        true => (as_here::RUN, shared.config.total_bytes),
        false => (child::RUN, shared.config.memory_bytes),
    };
    let (folder, most) = &shared.config.disk;
    let file_bytes = if service.has_disk { *most } else { 0 };
    let host = shared.config.native.as_ref().filter(|_| is_native);
    let standing = host.map(|host| host.standing(service.author) as u64);
    let numbers = [nice.into(), memory_bytes, file_bytes].into_iter().chain(standing);
    let numbers: Vec<String> = numbers.map(|number| number.to_string()).collect();
    let words = [&[purpose.to_owned(), mode][..], &numbers].concat();
    let mut command = shared.config.launch.command(&words);
    if service.has_disk {
        command.stderr(tempfile::tempfile_in(folder).map_err(cannot)?);
    }
    let compiled = batch.compiled.try_clone().map_err(cannot)?;
    command.stdin(theirs).stdout(compiled);
    // The command holds the process's end of the socket: once the command is dropped, the stream
    // ends with the process.
    let mut child =
        Handle::start(command, Purpose::Run { memory_bytes, file_bytes }, nice).map_err(cannot)?;
    child.is_native = is_native;
    ours.connect(&child.child).map_err(cannot)?;
    let clock = child.clock();
    // The start counts for the author, whose chunks may need a new process each.
    let charged = clock.read();
    let mut node = Reader::new(ours, frame::REPORTS_BYTES);
    node.get_ref().set_read_timeout(START_WITHIN).map_err(cannot)?;
    let first = node.receive::<Message>();
    match first {
        Ok(Message::Ready) => {}
        other => {
            let status = child.end();
            return Err(match other {
                Ok(Message::Broken(Broken { unreadable, message })) => {
                    Broken { unreadable, ..failed(&message) }
                }
                _ => failed(&format!("it {}", describe_exit(status))),
            });
        }
    }
    shared.queue().workers[worker].attach(child);
    Ok(Process::new(clock, service, node, charged))
}

/// Sends a batch of chunks to an idle sandbox process.
fn begin_batch(
    shared: &Shared,
    worker: usize,
    process: &mut Process,
    batch: Batch,
    entry: Entry,
) -> io::Result<()> {
    let started = now_under_way(&shared.queue().workers[worker], process);
    // The node makes room on its disk before the program can write.
    shared.report(started.into_iter().collect());
    process.viewing.begin(entry);
    send(process, batch)
}

/// Receives the reports of a sandbox process until the process has no unfinished chunk left.
fn receive(shared: &Arc<Shared>, worker: usize, process: &mut Process) -> io::Result<()> {
    let mut interval = MAX_POLL_INTERVAL;
    process.used.at = Instant::now();
    process.used.heard = None;
    loop {
        process.node.get_ref().set_read_timeout(interval.max(MIN_POLL_INTERVAL))?;
        match process.node.receive::<Message>() {
            Ok(Message::Reports(reports)) => {
                process.used.heard = None;
                if !handle_reports(shared, worker, process, reports)? {
                    return Ok(());
                }
                // The node may have been copying an output for a long time.
                process.used.at = Instant::now();
                if process.started.is_none() {
                    continue;
                }
            }
            Ok(Message::NeedsRestart) => process.needs_restart = true,
            Ok(Message::Viewing) => process.viewing.serve(process.node.get_mut().file())?,
            Ok(Message::Broken(broken)) => return Err(io::Error::other(broken.message)),
            Ok(_) => return Err(io::Error::new(io::ErrorKind::InvalidData, "out of turn")),
            Err(error) if frame::is_timeout(&error) => {}
            Err(error) => return Err(error),
        }
        interval = check(shared, worker, process);
    }
}

/// Forwards the reports of a sandbox process to the node, and sends the process more chunks.
/// Returns true if the process has chunks.
///
/// Chunks of WebAssembly are sent before reports are passed on, so that the process does not wait. A native one begins with
/// [`begin_batch`].
fn handle_reports(
    shared: &Shared,
    worker: usize,
    process: &mut Process,
    reports: Vec<Report>,
) -> io::Result<bool> {
    let follows_program = |report: &Report| {
        matches!(report, Report::File { .. } | Report::Finished { .. } | Report::Failed { .. })
    };
    // Both this and the clock can wait for the node's runtime, so the queue is locked after them.
    if reports.iter().any(follows_program) {
        process.viewing.stop_reading(process.serves);
    }
    let mut sorted = Sorted::default();
    let cpu = process.recent_cpu();
    let mut queue = shared.queue();
    charge(&mut queue, worker, process, cpu);
    let state = &mut queue.workers[worker];
    for report in reports {
        state.note_log(&report);
        sort(state, process, report, cpu, &mut sorted)?;
    }
    let left = state.window.len() as u64;
    let is_native = state.child.as_ref().is_some_and(|child| child.is_native);
    let Sorted { mut told, back, recall, has_grown, ended } = sorted;
    if has_grown {
        queue.book(worker);
    }
    ended.into_iter().for_each(|(job, bytes)| queue.learn(job, bytes));
    if back.is_empty() {
        drop(queue);
    } else {
        shared.give_back(queue, process.service.program, back);
    }
    let short = process.started.is_none() && (1..SHORT_MICROS).contains(&process.micros);
    let has_room = left == 0 || short && left * process.micros < SHORT_MICROS;
    let given = if has_room && !process.needs_restart && !is_native {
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

/// Charges the CPU time of a sandbox process to its author. `cpu` is the time used since the start
/// of the process.
fn charge(queue: &mut Queue, worker: usize, process: &mut Process, cpu: Duration) {
    let used = cpu.saturating_sub(process.charged);
    if !has_cpu_time() && !queue.workers[worker].may_run() {
        // Such a clock goes on while the process is suspended.
        process.charged = cpu;
        if let Some(StartedChunk { base, .. }) = &mut process.started {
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
    let cpu = process.clock.read();
    let mut queue = shared.queue();
    charge(&mut queue, worker, process, cpu);
    if queue.is_at_risk(worker) {
        // The process is suspended, so no other limit applies.
        process.used.at = Instant::now();
        drop(queue);
        if is_memory_short() {
            shared.queue().relieve(worker);
        }
        return MEMORY_POLL_INTERVAL;
    }
    let state = &mut queue.workers[worker];
    let Some(first) = state.window.front().map(|item| item.chunk.ticket) else {
        return MAX_POLL_INTERVAL;
    };
    if cpu > process.used.cpu || !state.may_run() || process.viewing.is_awaited() {
        process.used.cpu = cpu;
        process.used.at = Instant::now();
    }
    let heard = *process.used.heard.get_or_insert(cpu);
    let stuck = process.used.at.elapsed() >= STUCK;
    if let Some(StartedChunk { ticket, base, limit }) = process.started {
        let ran = cpu.saturating_sub(base);
        if ran >= limit {
            let item = state.window.iter().find(|item| item.chunk.ticket == ticket);
            let millis =
                item.and_then(|item| item.spec.limits.millis).unwrap_or(limit.as_millis() as u64);
            state.kill(ticket, Failure::TimedOut { millis, stderr: String::new() });
            return MAX_POLL_INTERVAL;
        }
        if !stuck {
            // The chunks behind this one were returned meanwhile.
            if ran >= TURN / 2 || queue.crowds_owner(worker) {
                preempt(shared, &mut queue, worker, ran);
            }
            return (limit - ran).min(MAX_POLL_INTERVAL);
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
    MAX_POLL_INTERVAL
}

/// Lets another author use the core of a sandbox process in the middle of a chunk, if it is the
/// other author's turn. The chunk has used the CPU time `ran`.
fn preempt(shared: &Arc<Shared>, queue: &mut Queue, worker: usize, ran: Duration) {
    let has_spare = queue.workers.iter().any(WorkerState::is_spare);
    let own = queue.workers[worker].author();
    let has_rival =
        queue.crowds_owner(worker) || queue.ready.iter().any(|lane| Some(lane.kind.author) != own);
    if has_rival
        && !has_spare
        && queue.workers.len() < 2 * shared.config.cpus.max(queue.claimed) + SPARE
    {
        // If the system refuses a thread, authors take turns as if all workers were in use.
        let _ = add(shared, queue, None);
    }
    if queue.preempt(worker, ran, Instant::now()) {
        shared.cores.notify_all();
    }
}

/// Decides what happens to the chunks of a failed sandbox process. The process has died or has
/// broken the protocol.
fn settle_dead(shared: &Shared, worker: usize, process: &Process, error: &io::Error) {
    // The system takes a while to remove a process; the queue is not locked meanwhile.
    let status = end_process(shared, worker, Some(process));
    let mut queue = shared.queue();
    let quit = queue.quit;
    let state = &mut queue.workers[worker];
    let notice = state.eviction_notice();
    let (mut window, abandoned) = state.clear();
    let killed = state.killed.take();
    let started = state.started.take();
    let evicted = state.evicted.take().is_some();
    if quit {
        return;
    }
    let mut told = Vec::from_iter(notice);
    told.extend(stopped(&abandoned));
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
        let culprit = match &window[..] {
            [only] => started.or(Some(only.chunk.ticket)),
            _ => started,
        };
        let culprit =
            culprit.and_then(|ticket| window.iter().find(|item| item.chunk.ticket == ticket));
        let forbidden = status.and_then(death) == Some(Death::Forbidden);
        match culprit {
            // A command on the real files may have done a part of its work.
            Some(item) if item.alone || forbidden || item.spec.has_real_files() => {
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

/// Ends a sandbox process, and returns its exit status if the process existed. The rest of its CPU
/// time is charged to its author. Otherwise, chunks would cost nothing if they are stopped early.
fn end_process(shared: &Shared, worker: usize, process: Option<&Process>) -> Option<ExitStatus> {
    // A wall clock goes on while a process has no chunks.
    if let Some(process) = process
        && has_cpu_time()
    {
        let rest = process.clock.read().saturating_sub(process.charged);
        shared.queue().charge_chunk(worker, process.service.author, rest);
    }
    let child = shared.queue().workers[worker].child.take();
    let status = child.and_then(Handle::end);
    if shared.queue().workers[worker].kept.take().is_some() {
        shared.changed.notify_all();
    }
    status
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
