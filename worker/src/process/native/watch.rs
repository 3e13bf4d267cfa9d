//! Watch over one native chunk: passes its streams, and measures all its processes against the
//! job's limits.

use std::fs::File;
use std::io::{self, ErrorKind, Read, Write};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use essaim_jobs::logs::{STDERR, STDOUT, Unsent};
use essaim_jobs::step::{ERRORS_BYTES, Outlet, ProcessEnd};
use essaim_jobs::{Limits, printable_line};
use essaim_os::native::{Running, is_any_listening, reaped_cpu, usage};
use essaim_wasi::{Collector, Input, Tail};

use super::checkpoint::{Saver, Turn};
use super::terminated;
use crate::error::{Failure, bounded};
use crate::message::{LOG_EVERY, Report};

/// Maximum number of processes and threads of a chunk.
pub(super) const THREADS: u64 = 1_024;
/// Minimum time between two measurements of the processes, and of the files.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const FILE_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// The same for the processes of a build's step, whose user has set no limits.
const PROCESS_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Factor by which a pause is at least longer than the measurement before it.
const REST: u32 = 20;
/// Time for which the other processes of a program may finish after the first one has ended.
const GRACE: Duration = Duration::from_secs(1);
/// Remark on a program whose processes are killed after this time.
const KILLED: &str = "the program has left processes in the background; they were killed, and their \
                      output may be missing; `wait` at the end of a script waits for them";
/// Time for which all processes of a chunk must sleep before that is pointed out.
const ASLEEP: Duration = Duration::from_secs(60);
/// Exit status by which a shell reports a program whose file has become too long (SIGXFSZ).
pub(super) const TOO_LONG: i32 = 153;
/// Maximum number of bytes that are passed at once. It is the usual capacity of a pipe.
const PIECE: usize = 64 << 10;
/// Length of the number before each input and output of a program that serves many chunks.
const LENGTH: usize = size_of::<u64>();

/// Limits of one chunk on this machine.
pub(super) struct Watch<'a> {
    pub(super) limits: Limits,
    /// Maximum memory of one chunk on this machine, in bytes.
    pub(super) memory_bytes: u64,
    /// Maximum number of the chunk's processes and threads.
    pub(super) threads: u64,
    /// Function that returns the size of the chunk's files, in bytes.
    pub(super) written_bytes: &'a dyn Fn() -> u64,
    /// Function that says if the chunk must stop. Nothing that it prints or saves from then on is passed on.
    pub(super) is_stopped: &'a dyn Fn() -> bool,
    /// Maximum size of the chunk's files, in bytes.
    pub(super) disk_bytes: u64,
    /// True if the chunk stands for a process of a build. That must be no server, and prints no endless stream.
    pub(super) is_process: bool,
    /// True if the program serves many chunks.
    pub(super) serves: bool,
    /// Memory that the chunk has asked for, in bytes, if that may grow.
    pub(super) asked: Option<u64>,
    pub(super) ticket: u64,
    /// Function that sends a report about the chunk.
    pub(super) say: &'a dyn Fn(Report),
    pub(super) logs: &'a mut Unsent,
    /// Saver of the chunk's checkpoints, if it has any.
    pub(super) saver: Option<Saver<'a>>,
}

/// Time in which all processes of a chunk have slept.
#[derive(Default)]
struct Slept {
    total: Duration,
    /// Time since one of them was last seen at work.
    unbroken: Duration,
    /// True if a remark has pointed a long sleep out.
    is_told: bool,
}

/// Streams of a chunk.
pub(super) struct Streams {
    pub(super) stdout: Collector,
    pub(super) stderr: Tail,
    /// Beginning of standard error, if the chunk is a step.
    pub(super) errors: Option<Vec<u8>>,
    /// True if standard output has standard error, too.
    pub(super) are_merged: bool,
    /// End of the process for which a step stands.
    pub(super) process_end: Option<ProcessEnd>,
}

impl Streams {
    /// Begins the streams of a chunk that is no step.
    pub(super) fn new(stdout: Collector) -> Streams {
        let stderr = Tail::default();
        Streams { stdout, stderr, errors: None, are_merged: false, process_end: None }
    }

    /// Notes bytes of standard output. Messages among them can show that this machine has refused something.
    pub(super) fn note_printed(&mut self, bytes: &[u8]) {
        if self.are_merged {
            self.stderr.write(bytes);
        }
    }

    fn write_stderr(&mut self, bytes: &[u8]) {
        self.stderr.write(bytes);
        self.errors
            .iter_mut()
            .filter(|all| all.len() <= ERRORS_BYTES)
            .for_each(|all| all.extend(bytes));
    }

    /// Returns the [ending](essaim_jobs::step::ENDING) of a step, and leaves standard error empty.
    pub(super) fn ending(&mut self, status: u8) -> Vec<u8> {
        let errors = self.errors.take().unwrap_or_default();
        let tail = std::mem::take(&mut self.stderr);
        let rest = match errors.len() > ERRORS_BYTES {
            true => {
                &[b"\nessaim: standard error is too long, and only its end follows\n", tail.bytes()]
                    [..]
            }
            false => &[],
        };
        [&[status][..], &errors, &rest.concat()].concat()
    }

    /// Adds a line of essaim's own to standard error. The author shows such lines in any case.
    pub(super) fn remark(&mut self, text: &str) {
        self.write_stderr(self.line_of(text).as_bytes());
    }

    fn line_of(&self, remark: &str) -> String {
        let is_in_line = self.stderr.bytes().last().is_some_and(|byte| *byte != b'\n');
        format!("{}essaim: {}\n", if is_in_line { "\n" } else { "" }, printable_line(remark))
    }
}

/// Returns the CPU time of all programs that this process has started.
pub(super) fn cpu() -> Duration {
    reaped_cpu() + usage(std::process::id(), u64::MAX).cpu
}

impl Watch<'_> {
    /// Gives a program a `preamble` and its input, and collects what it prints. Returns the program's status at its
    /// end, or `None` as soon as a program that serves has answered. `began` is [`cpu`] before the
    /// chunk.
    pub(super) fn follow(
        &mut self,
        program: &mut Running,
        preamble: Vec<u8>,
        input: &Input,
        began: Duration,
        streams: &mut Streams,
    ) -> Result<Option<ExitStatus>, Failure> {
        let frame = if self.serves { LENGTH } else { 0 };
        let printed_bytes = if self.is_process { Outlet::STREAM_BYTES } else { u64::MAX };
        let mut unsent = preamble;
        unsent.extend(&input.len().to_le_bytes()[..frame]);
        // Bytes of the length that a program announces if it serves.
        let mut head = Vec::new();
        let mut piece = vec![0; PIECE];
        let mut read = 0;
        let mut slept = Slept::default();
        let mut checked = Instant::now();
        let mut pause = POLL_INTERVAL;
        let mut has_looked = false;
        let mut files_due = checked + FILE_POLL_INTERVAL;
        let mut logged = checked;
        let mut leaving = None;
        if let Some(remark) = self.saver.as_ref().and_then(Saver::beginning) {
            self.remark(streams, &remark);
        }
        loop {
            if unsent.is_empty() && program.stdin.is_some() {
                let len = input.read_at(&mut piece, read).map_err(|error| Failure::Internal {
                    message: bounded(format!("its input cannot be read: {error}")),
                })?;
                read += len as u64;
                unsent.extend_from_slice(&piece[..len]);
                program.stdin.take_if(|_| len == 0 && !self.serves);
            }
            let sent = pass(&mut program.stdin, |pipe| pipe.write(&unsent), unsent.is_empty());
            unsent.drain(..sent);
            // The end is noticed first, so that the pipes are read after the last write.
            let ended = program.ended();
            let printed = pass(&mut program.stdout, |pipe| pipe.read(&mut piece), false);
            let (start, output) = piece[..printed].split_at(printed.min(frame - head.len()));
            head.extend_from_slice(start);
            let fits = streams.stdout.add(output) && streams.stdout.len() <= printed_bytes;
            streams.note_printed(output);
            self.logs.write(STDOUT, if self.serves { &[] } else { output });
            let stderr_len = pass(&mut program.stderr, |pipe| pipe.read(&mut piece), false);
            streams.write_stderr(&piece[..stderr_len]);
            self.logs.write(STDERR, &piece[..stderr_len]);
            if (self.is_stopped)() {
                return Err(Failure::Stopped);
            }
            let announced = head.first_chunk().copied().map(u64::from_le_bytes);
            if !fits || announced > Some(self.limits.output_bytes) {
                let bytes = self.limits.output_bytes.min(printed_bytes);
                let stderr = streams.stderr.text();
                return Err(Failure::OutputTooLarge { bytes, stderr });
            } else if announced == Some(streams.stdout.len()) {
                return Ok(None);
            }
            let is_idle = printed + stderr_len == 0;
            let turn = self.saver.as_mut().map(|saver| saver.tend(ended));
            match turn {
                Some(Turn::Over) => return Err(terminated()),
                Some(Turn::Remark(text)) => self.remark(streams, &text),
                Some(Turn::GoOn) | None => {}
            }
            let is_parting = self.saver.as_ref().is_some_and(Saver::is_parting);
            if let Some((status, is_alone)) = ended
                && !is_parting
            {
                let is_late = *leaving.get_or_insert(slept.total) + GRACE <= slept.total;
                if is_idle && (is_alone || is_late || self.serves) {
                    if !is_alone {
                        streams.remark(KILLED);
                    }
                    // The output of a step has its files.
                    let is_step = streams.errors.is_some();
                    if let Some(saver) = &mut self.saver
                        && !status.success()
                        && !is_step
                    {
                        saver.after_failure(status);
                    }
                    return Ok(Some(status));
                }
            }
            if logged.elapsed() >= LOG_EVERY {
                logged = Instant::now();
                let (pieces, is_first) = self.logs.take();
                Report::log(self.ticket, pieces, is_first).into_iter().for_each(self.say);
            }
            if checked.elapsed() >= pause {
                if !std::mem::replace(&mut has_looked, true) {
                    (self.say)(Report::Started { ticket: self.ticket });
                }
                let now = Instant::now();
                // The chunk may have been suspended in between.
                let passed = (now - checked).min(2 * pause);
                self.check_processes(began, &mut slept, passed, streams)?;
                checked = Instant::now();
                let least = if self.is_process { PROCESS_POLL_INTERVAL } else { POLL_INTERVAL };
                pause = (now.elapsed() * REST).clamp(least, GRACE);
                if checked >= files_due {
                    self.check_files(streams)?;
                    if self.is_process && is_any_listening() {
                        return Err(Failure::Listens);
                    }
                    files_due = Instant::now() + FILE_POLL_INTERVAL.max(checked.elapsed() * REST);
                }
            } else if is_idle && sent == 0 {
                // No file tells when the last process ends.
                let most = if ended.is_some() { POLL_INTERVAL / 20 } else { LOG_EVERY };
                program.wait(!unsent.is_empty(), pause.saturating_sub(checked.elapsed()).min(most));
            }
        }
    }

    /// Adds a line of essaim's own to standard error, and to the log in which the user can see it at once.
    pub(super) fn remark(&mut self, streams: &mut Streams, text: &str) {
        let line = streams.line_of(text);
        streams.write_stderr(line.as_bytes());
        self.logs.write(STDERR, line.as_bytes());
    }

    /// Follows the sleep of the chunk's processes over the time `passed`, and points out a long one.
    fn follow_sleep(&mut self, slept: &mut Slept, passed: Option<Duration>, streams: &mut Streams) {
        let was_asleep = slept.unbroken >= ASLEEP;
        slept.total += passed.unwrap_or_default();
        slept.unbroken = passed.map_or(Duration::ZERO, |passed| slept.unbroken + passed);
        let is_asleep = slept.unbroken >= ASLEEP;
        if is_asleep != was_asleep {
            (self.say)(Report::Asleep { ticket: self.ticket, is_asleep });
        }
        // The author's node passes no such report on to the command of a step.
        if is_asleep && streams.errors.is_some() && !std::mem::replace(&mut slept.is_told, true) {
            self.remark(streams, "the command has only slept for a minute; it may wait for something that is not on this machine");
        }
    }

    /// Checks the limits on processes. If all of them sleep, the time `passed` is added to `slept`,
    /// which has the same limit as CPU time.
    fn check_processes(
        &mut self,
        began: Duration,
        slept: &mut Slept,
        passed: Duration,
        streams: &mut Streams,
    ) -> Result<(), Failure> {
        let Limits { memory_bytes, millis, .. } = self.limits;
        let most = memory_bytes.min(self.memory_bytes);
        let used = usage(std::process::id(), self.asked.unwrap_or(most).min(most));
        if used.memory_bytes <= most {
            Report::needs(self.ticket, used.memory_bytes, &mut self.asked)
                .into_iter()
                .for_each(self.say);
        }
        self.follow_sleep(slept, (!used.is_busy).then_some(passed), streams);
        let stderr = || streams.stderr.text();
        let reached = |time: Duration| millis.filter(|millis| time.as_millis() >= (*millis).into());
        Err(if used.threads > self.threads {
            Failure::Native {
                message: format!(
                    "the program has more than {} processes and threads",
                    self.threads
                ),
                hint: "let it start fewer at once: essaim runs chunks in parallel itself"
                    .to_owned(),
                code: None,
                stderr: stderr(),
            }
        } else if used.memory_bytes > memory_bytes {
            Failure::OutOfMemory { bytes: memory_bytes, stderr: stderr() }
        } else if used.memory_bytes > self.memory_bytes {
            Failure::HostMemory { bytes: self.memory_bytes }
        } else if let Some(millis) = reached((reaped_cpu() + used.cpu).saturating_sub(began)) {
            Failure::TimedOut { millis, stderr: stderr() }
        } else if let Some(millis) = reached(slept.total) {
            Failure::Slept { millis, stderr: stderr() }
        } else {
            return Ok(());
        })
    }

    fn check_files(&self, streams: &Streams) -> Result<(), Failure> {
        let most = self.disk_bytes;
        if (self.written_bytes)().max(streams.stdout.len()) <= most {
            Ok(())
        } else {
            Err(no_room(most, streams.stderr.text()))
        }
    }
}

/// Returns the failure of a chunk whose files have more than `most` bytes.
pub(super) fn no_room(most: u64, stderr: String) -> Failure {
    Failure::Native {
        message: format!(
            "the chunk's files have more than the {most} bytes that its machine allows"
        ),
        hint: "raise --disk there, or let the program write less at a time".to_owned(),
        code: Some(TOO_LONG),
        stderr,
    }
}

/// Reads or writes a pipe once, unless that `is_needless`, and returns the number of bytes. Closes
/// the pipe at its end.
fn pass(
    pipe: &mut Option<File>,
    call: impl FnOnce(&mut File) -> io::Result<usize>,
    is_needless: bool,
) -> usize {
    if is_needless {
        return 0;
    }
    match pipe.as_mut().map(call) {
        Some(Ok(len @ 1..)) => return len,
        Some(Err(error)) if error.kind() == ErrorKind::WouldBlock => {}
        Some(_) => *pipe = None,
        None => {}
    }
    0
}
