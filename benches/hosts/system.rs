//! Interface of the systems that the lab compares.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use essaim_test_support::Process;

use crate::lab::Host;
use crate::messages::Messages;

/// Time after which a job is given up.
const LONGEST: Duration = Duration::from_secs(240);
/// Interval between looks at [`crate::is_interrupted`] during a job.
const LOOK: Duration = Duration::from_millis(100);

/// System that runs jobs on the hosts of a lab.
pub trait System: Sync {
    /// Starts the system's worker on a host.
    fn start_worker(&self, host: &Host);

    /// Runs the job once, and calls `begin` when its clock starts.
    ///
    /// # Errors
    /// Returns the reason if the job fails or does not end.
    fn run(&self, begin: &mut dyn FnMut()) -> Result<Ran, String>;

    /// Returns the messages of all workers so far, if the system counts them.
    fn messages(&self) -> Option<Messages>;
}

/// Job that has ended.
#[derive(Debug)]
pub struct Ran {
    pub ended: Instant,
    /// End and CPU time of the same job on the twin of the author's host, if there is one.
    pub twin: Option<(Instant, f64)>,
    /// Lines of the output, each with the time of its arrival.
    pub lines: Vec<(Instant, String)>,
    /// Time at which the author had the first result, whichever it was.
    pub first: Instant,
    /// Name of the host that ran each chunk.
    pub hosts: Vec<String>,
    /// CPU time of the results that were used, in seconds.
    pub work: f64,
    /// Part of that time that the system's own processes have spent.
    pub work_inside: f64,
}

/// Runs a command to its end, and passes each line of its output to `line` on arrival.
///
/// # Errors
/// Returns the reason if the command fails, takes too long, or is interrupted.
pub fn follow(command: &mut Command, mut line: impl FnMut(String)) -> Result<(), String> {
    let mut process = Process(command.stdout(Stdio::piped()).spawn().unwrap());
    let output = BufReader::new(process.stdout.take().unwrap());
    let (sender, lines) = mpsc::sync_channel(1 << 16);
    std::thread::spawn(move || {
        output.lines().map_while(Result::ok).try_for_each(|l| sender.send(l))
    });
    let end = Instant::now() + LONGEST;
    while Instant::now() < end && !crate::is_interrupted() {
        match lines.recv_timeout(LOOK) {
            Ok(text) => line(text),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => {
                let status = process.wait().unwrap();
                return if status.success() { Ok(()) } else { Err(status.to_string()) };
            }
        }
    }
    Err("it does not end".to_owned())
}
