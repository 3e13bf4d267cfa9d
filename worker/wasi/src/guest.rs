//! State of one running program: all that the functions of WASI read and change.

use std::iter;
use std::sync::Arc;

use rand_chacha::ChaCha12Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::clock::Clock;
use crate::errno::{self, Answer};
use crate::error::{Breach, ChunkError};
use crate::files::Files;
use crate::given::Given;
use crate::limits::MemoryLimit;
use crate::memory::Memory;
use crate::progress::Progress;
use crate::spec::{ChunkSpec, ProgramSpec};
use crate::spill::{Disk, Spill};
use crate::stdio::Stdio;

/// Part of a chunk's memory that its files take before they go to its disk, as a divisor.
const FILES_IN_MEMORY: u64 = 16;

/// State of one running WebAssembly program.
#[derive(Debug)]
pub struct Guest {
    pub(crate) arguments: Strings,
    pub(crate) environment: Strings,
    pub(crate) clock: Clock,
    random: ChaCha12Rng,
    /// True if the program has read random bytes.
    has_drawn: bool,
    /// Standard streams of the program.
    pub stdio: Stdio,
    pub(crate) files: Files,
    /// Limit on the memory of the program and its files.
    pub memory: MemoryLimit,
    pub(crate) progress: Progress,
}

impl Guest {
    /// Creates the state of a WebAssembly program that is about to run. `host_memory_bytes` is the
    /// maximum memory of one instance on this machine. `progress` receives the program's reports.
    #[must_use]
    pub fn new(
        job: &ProgramSpec,
        chunk: ChunkSpec,
        stdio: Stdio,
        host_memory_bytes: u64,
        progress: Progress,
    ) -> Guest {
        let seed = job.program.seed().unwrap_or_default();
        let mut random = ChaCha12Rng::from_seed(seed.key);
        random.set_stream(chunk.stream());
        let mut arguments = Strings::default();
        let mut environment = Strings::default();
        iter::once(&job.name).chain(&job.argv).for_each(|argument| arguments.push(&[argument]));
        for (name, value) in &job.env {
            if name != "ESSAIM_CHUNK" && name != "ESSAIM_ROLE" {
                environment.push(&[name, "=", value]);
            }
        }
        environment.push(&["ESSAIM_CHUNK=", &chunk.chunk.to_string()]);
        environment.push(&["ESSAIM_ROLE=", chunk.role.as_str()]);
        // The names of the data files take memory, too.
        let data_bytes = job.data.used_bytes();
        let job_bytes = job.limits.memory_bytes.saturating_sub(data_bytes);
        let host_bytes = host_memory_bytes.saturating_sub(data_bytes);
        Guest {
            arguments,
            environment,
            clock: Clock::new(&seed),
            random,
            has_drawn: false,
            stdio,
            files: Files::new(&job.data),
            memory: MemoryLimit::new(job_bytes, host_bytes),
            progress,
        }
    }

    /// Lets a disk take the contents of the program's files, once they have used a part of its memory.
    /// The call precedes all that add files.
    pub fn add_disk(&mut self, disk: Disk) {
        let from = self.memory.left_for_files() / FILES_IN_MEMORY;
        self.files.spill = Some((Arc::new(Spill::new(disk)), from));
    }

    /// True if the program's files have used much memory or a disk, which this process keeps.
    #[must_use]
    pub fn needs_process_restart(&self) -> bool {
        self.memory.needs_process_restart()
            || self.files.spill.iter().any(|(disk, _)| disk.is_used())
    }

    /// Gives the program its next random bytes.
    pub(crate) fn fill_random(&mut self, into: &mut [u8]) {
        self.has_drawn |= !into.is_empty();
        self.random.fill_bytes(into);
    }

    /// True if the program has read something that depends on the job's seed.
    pub(crate) fn has_used_seed(&self) -> bool {
        self.has_drawn || self.clock.is_start_known()
    }

    /// Fails if the disk of the program's files has.
    pub(crate) fn check_disk(&self) -> Result<(), Breach> {
        let error = self.files.spill.as_ref().and_then(|(disk, _)| disk.take_error());
        error.map_or(Ok(()), |error| Err(Breach::Disk(error)))
    }

    /// Lets the program find an input of its chunk.
    ///
    /// # Errors
    /// Returns an error if the path leads out of the root folder, or through a data file.
    pub fn add_input(&mut self, given: Given) -> Result<(), ChunkError> {
        let name = given.path.clone();
        self.files.add_input(given).map_err(|_| {
            ChunkError::Arguments(format!(
                "the program cannot find its input as `{name}`: its data files are in the way"
            ))
        })
    }

    /// Runs an operation that may change files, and counts their memory.
    pub(crate) fn change<T>(
        &mut self,
        change: impl FnOnce(&mut Files) -> Result<T, i32>,
    ) -> Result<Result<T, i32>, Breach> {
        let tree = self.files.tree();
        tree.now = self.clock.file_time();
        tree.folders_now = self.clock.folder_time();
        tree.max_bytes = self.memory.left_for_files();
        let result = change(&mut self.files);
        let refused = matches!(result, Err(errno::NOSPC)) || self.files.tree().has_cut_write;
        self.count_files(refused)?;
        Ok(result)
    }

    /// Counts the memory of the files. `refused` is true if a file found no memory.
    pub(crate) fn count_files(&mut self, refused: bool) -> Result<(), Breach> {
        self.check_disk()?;
        self.memory.count_files(self.files.used_bytes(), refused).map(|()| self.show_memory())
    }

    /// Tells the worker how much memory the program and its files have.
    pub fn show_memory(&self) {
        self.progress.note_memory(self.memory.total());
    }
}

/// List of strings in the form in which a program receives it. A zero byte ends each string.
#[derive(Debug, Default)]
pub(crate) struct Strings {
    bytes: Vec<u8>,
    /// Positions in `bytes` at which a string starts.
    starts: Vec<u32>,
}

impl Strings {
    /// Adds a string that consists of the given parts.
    fn push(&mut self, parts: &[&str]) {
        self.starts.push(self.bytes.len() as u32);
        parts.iter().for_each(|part| self.bytes.extend_from_slice(part.as_bytes()));
        self.bytes.push(0);
    }

    /// Writes the strings to address `buffer`, and the address of each string to the list at
    /// address `list`.
    pub(crate) fn write(&self, memory: &mut impl Memory, list: u32, buffer: u32) -> Answer {
        for (entry, start) in (0..).step_by(4).zip(&self.starts) {
            let string = buffer.wrapping_add(*start);
            memory.write(list.wrapping_add(entry), &string.to_le_bytes())?;
        }
        memory.write(buffer, &self.bytes).map(Ok)
    }

    /// Writes the number of strings, and the length of all strings in bytes.
    pub(crate) fn write_sizes(&self, memory: &mut impl Memory, count: u32, bytes: u32) -> Answer {
        memory.write(count, &(self.starts.len() as u32).to_le_bytes())?;
        memory.write(bytes, &(self.bytes.len() as u32).to_le_bytes()).map(Ok)
    }
}
