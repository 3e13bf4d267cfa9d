//! Fixture that runs hostile programs in a node's sandbox, and checks the node after each of them.

use std::sync::mpsc::{Receiver, sync_channel};

use bytes::Bytes;
use essaim_jobs::Limits;
use essaim_test_support::{PATIENCE, process};
use essaim_worker::process::{ProcessConfig, Processes};
use essaim_worker::{
    Author, Chunk, DataFile, Failure, Input, ProgramError, ProgramId, ProgramSpec, Report, Request,
    Role,
};
use tempfile::TempDir;

use crate::sandbox::sandbox_processes;

/// Maximum memory of a node after an attack, in bytes.
const MAX_NODE_BYTES: u64 = 256 << 20;

pub struct Node {
    processes: Processes,
    reports: Receiver<Vec<Report>>,
    pending: Vec<Report>,
    programs: u8,
    tickets: u64,
    /// Author of the programs that are loaded next.
    pub author: Author,
    _dir: TempDir,
}

impl Node {
    pub fn start() -> Node {
        Node::with(|_| {})
    }

    pub fn with(change: impl FnOnce(&mut ProcessConfig)) -> Node {
        let dir = tempfile::tempdir().unwrap();
        let mut config = sandbox_processes(1, &dir.path().join("compiled"));
        change(&mut config);
        let (sender, reports) = sync_channel(4_096);
        let processes = Processes::new(config, move |reports| {
            let _ = sender.send(reports);
        });
        let processes = processes.unwrap();
        Node {
            processes,
            reports,
            pending: Vec::new(),
            programs: 0,
            tickets: 0,
            author: Author::default(),
            _dir: dir,
        }
    }

    pub fn next(&mut self) -> Report {
        while self.pending.is_empty() {
            self.pending = self.reports.recv_timeout(PATIENCE).expect("no report came");
            self.pending.reverse();
        }
        self.pending.pop().unwrap()
    }

    /// Loads a program into the sandbox, and returns the number of a new job that runs it.
    pub fn load(&mut self, program: impl Into<Input>, limits: Limits) -> Result<u64, ProgramError> {
        self.load_with(program, limits, Vec::new())
    }

    /// Creates another job that runs the same program as `job`.
    pub fn job_of(&mut self, job: u64, data: Vec<DataFile>) -> u64 {
        // The lowest byte is the number of the program.
        let other = job + 1_024;
        let spec = ProgramSpec { data: data.into(), ..ProgramSpec::default() };
        self.processes.submit(Request::Job { job: other, program: id_of(job as u8), spec });
        other
    }

    /// Loads a program like [`Node::load`], with files that the job may read.
    pub fn load_with(
        &mut self,
        program: impl Into<Input>,
        limits: Limits,
        data: Vec<DataFile>,
    ) -> Result<u64, ProgramError> {
        self.programs += 1;
        let id = id_of(self.programs);
        let job = u64::from(self.programs);
        let spec = ProgramSpec {
            limits,
            data: data.into(),
            author: self.author,
            ..ProgramSpec::default()
        };
        self.processes.submit(Request::Load { program: id, bytes: program.into() });
        self.processes.submit(Request::Job { job, program: id, spec });
        loop {
            match self.next() {
                Report::Loaded { program } if program == id => return Ok(job),
                Report::Refused { program, error } if program == id => return Err(error),
                _ => {}
            }
        }
    }

    /// Runs one chunk of a job, and returns its output or its failure.
    pub fn run(&mut self, job: u64, input: impl Into<Input>) -> Result<Bytes, Failure> {
        self.tickets += 1;
        let mine = self.tickets;
        let chunks = vec![Chunk::new(mine, 0, input)];
        self.processes.submit(Request::Run { job, role: Role::Map, chunks });
        let mut whole = Vec::new();
        loop {
            match self.next() {
                Report::Part { ticket, at, bytes, .. } if ticket == mine => {
                    assert_eq!(at, whole.len() as u64, "a part of the output is out of order");
                    whole.extend_from_slice(&bytes);
                }
                Report::Finished { ticket, output, .. } if ticket == mine => {
                    whole.extend_from_slice(&output);
                    return Ok(whole.into());
                }
                Report::Failed { ticket, failure, .. } if ticket == mine => return Err(failure),
                _ => {}
            }
        }
    }

    /// Runs several chunks that are submitted together, and returns the outcome of each.
    pub fn run_all(&mut self, job: u64, inputs: &[&str]) -> Vec<Result<Bytes, Failure>> {
        let first = self.tickets + 1;
        self.tickets += inputs.len() as u64;
        let inputs = inputs.iter().map(|input| Bytes::copy_from_slice(input.as_bytes()));
        let chunks: Vec<Chunk> =
            (first..).zip(inputs).map(|(ticket, input)| Chunk::new(ticket, 0, input)).collect();
        let mut ended = vec![None; chunks.len()];
        self.processes.submit(Request::Run { job, role: Role::Map, chunks });
        while ended.contains(&None) {
            match self.next() {
                Report::Finished { ticket, output, .. } => {
                    ended[(ticket - first) as usize] = Some(Ok(output));
                }
                Report::Failed { ticket, failure, .. } => {
                    ended[(ticket - first) as usize] = Some(Err(failure));
                }
                _ => {}
            }
        }
        ended.into_iter().flatten().collect()
    }

    /// Submits one chunk with an empty input for each of the given ticket numbers.
    pub fn begin(&self, job: u64, tickets: impl IntoIterator<Item = u64>) {
        let chunks = tickets.into_iter().map(|ticket| Chunk::new(ticket, 0, Bytes::new()));
        self.processes.submit(Request::Run { job, role: Role::Map, chunks: chunks.collect() });
    }

    /// Stops the chunks with the given ticket numbers.
    pub fn stop(&self, tickets: impl IntoIterator<Item = u64>) {
        self.processes.submit(Request::Stop { tickets: tickets.into_iter().collect() });
    }

    /// Sets the number of sandbox processes that may run.
    pub fn lend(&self, cpus: usize) {
        self.processes.lend(cpus);
    }

    /// Forgets a job, but not its program.
    pub fn forget_job(&mut self, job: u64) {
        self.processes.submit(Request::ForgetJob { job });
    }

    /// Forgets a job and its program.
    pub fn forget(&mut self, job: u64) {
        self.forget_job(job);
        self.processes.submit(Request::ForgetProgram { program: id_of(job as u8) });
    }

    /// Returns the number of sandbox processes.
    pub fn processes(&self) -> usize {
        self.processes.processes().len()
    }

    /// Returns the process IDs of the sandbox processes.
    pub fn ids(&self) -> Vec<u32> {
        self.processes.processes()
    }

    /// Returns the resident memory of the largest sandbox process, in bytes.
    pub fn resident_bytes(&self) -> u64 {
        let ids = self.processes.processes();
        let bytes = ids.iter().filter_map(|id| process::resident_bytes(&id.to_string()));
        bytes.max().unwrap_or(0)
    }

    /// Returns the priorities (nice values) of the sandbox processes, in ascending order.
    pub fn priorities(&self) -> Vec<i32> {
        let ids = self.processes.processes();
        let mut priorities: Vec<i32> =
            ids.iter().filter_map(|id| process::priority(&id.to_string())).collect();
        priorities.sort_unstable();
        priorities
    }

    /// Runs a program with an empty input, and checks that the node is unharmed.
    pub fn attack(&mut self, program: &str, limits: Limits) -> Result<Bytes, Failure> {
        let job = self.load(program.to_owned(), limits).unwrap();
        let outcome = self.run(job, "");
        self.is_well();
        outcome
    }

    /// Checks that the next chunk runs and that the node's memory is within its limit.
    pub fn is_well(&mut self) {
        let echo = include_str!("../it/guests/echo.wat");
        let job = self.load(echo, Limits::default()).unwrap();
        assert_eq!(self.run(job, "still here").unwrap(), "still here\n");
        // The tests of one process share its memory.
        let resident = process::resident_bytes("self").unwrap_or(0);
        assert!(resident < MAX_NODE_BYTES, "the node has {resident} bytes of memory");
    }
}

fn id_of(number: u8) -> ProgramId {
    ProgramId::plain([number; 32])
}

/// Returns the default limits of a job, changed by a function.
pub fn limits(change: impl FnOnce(&mut Limits)) -> Limits {
    let mut limits = Limits::default();
    change(&mut limits);
    limits
}
