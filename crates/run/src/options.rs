//! All options of a run, after the settings and the defaults have completed its spec.

use std::ffi::OsString;
use std::num::NonZeroU64;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use encoding_rs::Encoding;
use essaim_base::saved::format::Format;
use essaim_jobs::{ExitStatuses, Halt, Limits, OutFile, Seed, Trust, split};
use essaim_os::file::{bytes_of_name, name_of_bytes, with_slashes};
use regex::bytes::Regex;

/// Default maximum time that other machines keep a job while its author is offline.
const DEFAULT_KEEP: Duration = Duration::from_secs(7 * 86_400);

/// All options of a run. The rows of the table set them, and [`RunOptions::describe`] turns them
/// into the description of a job.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// Program to run: a WebAssembly file, a Python script, or the folder of a Rust program.
    pub program: PathBuf,
    /// True if the program is a command of the operating system, or the path of an executable.
    pub is_native: bool,
    /// Number of cores for each chunk of a native program.
    pub cores: u16,
    /// Tags that a machine must have to run a native program.
    pub tags: Vec<String>,
    /// True if a copy of a slow native chunk may run at the same time.
    pub speculates: bool,
    /// True if a native program reuses the results of earlier jobs while their files are unchanged. Its chunks are watched.
    pub reuses: bool,
    /// Python interpreter for running a Python script: CPython compiled to WebAssembly. `None`
    /// selects `python.wasm` in essaim's data folder.
    pub python: Option<PathBuf>,
    /// True if the folder of a Rust program is built with vector instructions (SIMD).
    pub simd: bool,
    /// Name that the program gets as its `argv[0]`. `None` selects the name of the program's file.
    pub arg0: Option<String>,
    /// Arguments of the program. Placeholders such as `{}` are replaced by the input values.
    pub args: Vec<String>,
    /// Exported function of the program to call for each chunk. `None` means its main function.
    pub invoke: Option<String>,
    /// Environment variables of the program.
    pub env: Vec<(String, String)>,
    /// Files that the program can read on every machine.
    pub data: Vec<DataOption>,
    /// Files written by the program that are kept for each chunk.
    pub out_files: Vec<OutFile>,
    /// Input of the program, and how to split it into chunks.
    pub input: InputOptions,
    /// Limits on the time, memory and output of the program for each chunk.
    pub limits: Limits,
    /// Maximum real time of the whole job, from the start of the command; `None` means no limit.
    pub wall: Option<Duration>,
    /// True if floating-point results must be identical on all types of processors.
    pub strict: bool,
    /// Seed that the user has named. With `None`, each description draws one.
    pub seed: Option<Seed>,
    /// Exit statuses of the program that count as success.
    pub ok: ExitStatuses,
    /// Rule for checking results from other machines. It has no effect if `copies` is above 1.
    pub trust: Trust,
    /// Number of machines that run each chunk and must return identical outputs.
    pub copies: u8,
    /// Maximum number of times that a failed chunk is run again, if the user has named one.
    pub retries: Option<u32>,
    /// Rule for stopping the job when chunks fail.
    pub halt: Halt,
    /// Place where the outputs are combined into one result. With `None`, outputs are combined only
    /// if the program has a function for it.
    pub reduce: Option<ReducePlace>,
    /// True if all outputs are printed one after another instead of being combined into one result.
    pub no_reduce: bool,
    /// True if the command should resume an unfinished job with the same program and input.
    pub resume: bool,
    /// True if the command exits after other machines have taken over the job.
    pub detach: bool,
    /// Maximum time that other machines keep the job while this machine is offline.
    pub keep: Duration,
    /// True if results of earlier jobs are reused (result cache).
    pub cache: bool,
    /// True if the command only prints how the input would be split, without running the job.
    pub dry_run: bool,
    /// Destination of the job's outputs.
    pub output: OutputOptions,
    /// Command line that repeats the run, or else the name of its door. The job keeps it.
    pub command: String,
    /// Share of the strangers' results that the wrong ones must be shown to stay below.
    pub wrong_below: Option<f64>,
    /// Paths of the files and folders that chunks find, with placeholders.
    pub in_paths: Vec<String>,
    /// True if chunks find or return trees of files.
    pub has_trees: bool,
    /// True if the user wants none of the files that no option names.
    pub discards: bool,
    /// True if the user has set the limit on a chunk's output.
    pub limits_output: bool,
    /// True if the user has set the limit on a chunk's memory.
    pub limits_memory: bool,
    /// Paths of the files and folders in which the program saves its progress, with placeholders.
    pub checkpoint: Vec<String>,
    /// Text with placeholders for the limit on memory.
    pub chunk_memory: Option<String>,
    /// Names of the variables of the user's shell that the program gets.
    pub passed: Vec<String>,
    /// Number of GPUs for each chunk, in hundredths.
    pub gpus: u16,
    /// Folders and commands that belong to the software of the job.
    pub with: Vec<String>,
    /// False if other machines run their own programs.
    pub sends_software: bool,
    /// True if other machines get the whole project, even if options name files.
    pub keeps_project: bool,
    /// Files and folders that other machines get beside the usual ones.
    pub served: Vec<PathBuf>,
    /// True if `--in` is given, even without a path.
    pub names_inputs: bool,
    /// Indices of the log files among the output files.
    pub logs: Vec<usize>,
    /// True if the lines of running chunks are printed.
    pub is_live: bool,
    /// Index of the only chunk that runs. Its outputs are only printed.
    pub repeated: Option<u32>,
    /// True if the job, once it is detached, waits at its machines until it is fetched or cancelled.
    pub waits_endlessly: bool,
    /// True if the job is for a private swarm, whose machines allow more than the default limits.
    pub is_swarm_private: bool,
    /// True if a command line has started the run. The same one then continues an unfinished job.
    pub is_of_command: bool,
    /// True if this process is the user's own command or program, whose files and variables a native command may have.
    pub is_of_user: bool,
}

impl RunOptions {
    /// Returns the default options for running a program.
    pub fn new(program: PathBuf) -> RunOptions {
        RunOptions {
            program,
            is_native: false,
            cores: 1,
            tags: Vec::new(),
            speculates: false,
            reuses: false,
            python: None,
            simd: true,
            arg0: None,
            args: Vec::new(),
            invoke: None,
            env: Vec::new(),
            data: Vec::new(),
            out_files: Vec::new(),
            input: InputOptions::default(),
            limits: Limits::default(),
            wall: None,
            strict: false,
            seed: None,
            ok: ExitStatuses::default(),
            trust: Trust::default(),
            copies: 1,
            retries: None,
            halt: Halt::default(),
            reduce: None,
            no_reduce: false,
            resume: false,
            detach: false,
            keep: DEFAULT_KEEP,
            cache: true,
            dry_run: false,
            output: OutputOptions::default(),
            command: String::new(),
            wrong_below: None,
            in_paths: Vec::new(),
            has_trees: false,
            discards: false,
            limits_output: false,
            limits_memory: false,
            checkpoint: Vec::new(),
            chunk_memory: None,
            passed: Vec::new(),
            gpus: 0,
            with: Vec::new(),
            sends_software: true,
            keeps_project: false,
            served: Vec::new(),
            names_inputs: false,
            logs: Vec::new(),
            is_live: false,
            repeated: None,
            waits_endlessly: false,
            is_swarm_private: false,
            is_of_command: false,
            is_of_user: false,
        }
    }

    /// True if chunks are to get files that options, arguments or values name.
    #[must_use]
    pub fn names_own_files(&self) -> bool {
        !self.in_paths.is_empty()
            || !self.with.is_empty()
            || self.input.per_file && self.input.values_per_chunk.is_some()
    }

    pub(crate) fn add_input(&mut self, path: String) {
        self.in_paths.push(path);
        self.names_inputs = true;
        self.has_trees = true;
    }
}

/// Input of a program, and how to split it into chunks.
#[derive(Clone, Debug, Default)]
pub struct InputOptions {
    /// Input files; an empty list means standard input. The name `-` also stands for standard
    /// input. A single entry can be a range of integers instead of a file.
    pub files: Vec<OsString>,
    /// List with the names of the input files, given instead of `files`. The name `-` stands for
    /// standard input.
    pub files_from: Option<OsString>,
    /// True if the entries of lists of names or values end with a zero byte instead of a line end.
    pub null: bool,
    /// Input values from the command line, in the syntax of GNU parallel (`::: 1 2 3`).
    pub values: Option<Vec<OsString>>,
    /// Separator of the columns in each input value.
    pub column_separator: Option<Regex>,
    /// Number of input values per chunk; `None` means one.
    pub values_per_chunk: Option<NonZeroU64>,
    /// Range of integers to use as the input, such as `0..1000`.
    pub range: Option<Range<u64>>,
    /// True if each input file becomes one chunk.
    pub per_file: bool,
    /// Requested chunk size in bytes; for a range, the number of integers per chunk.
    pub block: Option<NonZeroU64>,
    /// Requested number of lines or records per chunk.
    pub lines: Option<NonZeroU64>,
    /// Length of each record in the input, in bytes.
    pub record_bytes: Option<NonZeroU64>,
    /// Delimiter that marks the end of each record in the input.
    pub delimiter: Option<Vec<u8>>,
    /// Bytes with which each record in the input begins.
    pub record_start: Option<Vec<u8>>,
    /// Bytes with which each record in the input ends. Before `record_start`, there may be none.
    pub record_end: Option<Vec<u8>>,
    /// Format of the input; `None` if it is to be recognised.
    pub format: Option<Format>,
    /// True if lists of values are tables with quoted cells.
    pub csv: bool,
    /// Place of the heading in each list or text.
    pub header: Option<Header>,
    /// Encoding of the lists that have no byte order mark.
    pub encoding: Option<&'static Encoding>,
    /// Sides of each value, left and right, from which white space is removed; `None` if the user
    /// has not said so.
    pub trim: Option<(bool, bool)>,
    /// True if empty values are left out.
    pub skips_empty: bool,
    /// True if a doubtful input is taken as the other options say, and not refused.
    pub is_verbatim: bool,
}

impl InputOptions {
    /// Returns the only input if it is written like a range of integers. If there is a file of the
    /// same name, the file is meant.
    pub(super) fn range_word(&self) -> Option<&str> {
        let [input] = &self.files[..] else { return None };
        input.to_str().filter(|text| split::looks_like_range(text) && !Path::new(text).exists())
    }
}

/// Place of the heading of a table or a text.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Header {
    /// The first line of a text, or the first row of a table behind its title.
    Found,
    /// The given number of first lines. In a table, the last of them has the names.
    Lines(u64),
}

impl Header {
    /// Returns the number of lines of a text's heading.
    pub fn lines(self) -> Option<NonZeroU64> {
        NonZeroU64::new(if let Header::Lines(lines) = self { lines } else { 1 })
    }
}

/// Destination of a job's outputs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OutputOptions {
    /// True if outputs are printed as soon as they arrive, instead of in the order of the input.
    pub unordered: bool,
    /// True if the user has asked for the order of the input, although it is the default.
    pub keep_order: bool,
    /// True if each line of the output begins with the value or the name of the chunk's input.
    pub tag: bool,
    /// True if the output is one table, with the values of each chunk beside its results.
    pub csv: bool,
    /// Number of lines with which each output begins, and which are written only once.
    pub heading: Option<NonZeroU64>,
    /// Names of the values of a chunk. Empty if the input has no values.
    pub value_names: Vec<String>,
    /// File for the outputs of all chunks; `None` and `-` mean standard output.
    pub file: Option<PathBuf>,
    /// Folder for writing each chunk's output to a separate file.
    pub folder: Option<PathBuf>,
    /// Log file with one line per finished chunk, in the format of GNU parallel's job log. The name
    /// `-` stands for standard output.
    pub job_log: Option<PathBuf>,
    /// True if the lines are added to those that the log has already.
    pub appends_log: bool,
    /// True if the outputs and the output files only stay in the home, where a door reads them.
    pub is_kept: bool,
}

/// True if a path is `-`, which stands for standard input or standard output.
pub fn is_dash(path: &Path) -> bool {
    path.as_os_str() == "-"
}

impl OutputOptions {
    /// True if the outputs go to standard output.
    pub fn is_printed(&self) -> bool {
        !self.is_kept && self.folder.is_none() && self.file.as_deref().is_none_or(is_dash)
    }

    /// True if the outputs of the chunks can be combined into one result. Otherwise each output is
    /// wanted by itself.
    pub fn can_fold(&self) -> bool {
        self.folder.is_none() && !self.tag && !self.csv && self.heading.is_none()
    }

    /// True if the outputs of several parts can stand for that of a chunk. A file or a line of the
    /// log belongs to a whole chunk.
    pub fn can_divide(&self) -> bool {
        !self.is_kept && self.folder.is_none() && self.job_log.is_none()
    }
}

/// Place where the outputs of a job are combined into one result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReducePlace {
    /// This machine combines the outputs. If there are many large outputs, all machines combine
    /// groups of them first.
    #[default]
    Auto,
    /// All machines combine groups of outputs, and then this machine combines the results.
    Swarm,
    /// This machine combines all outputs alone.
    Here,
}

/// File that the program can read on every machine, as given with `--data`.
#[derive(Clone, Debug)]
pub struct DataOption {
    /// Name of the file as seen by the program. `None` means that the file keeps its own name.
    pub name: Option<String>,
    /// Path of the file on this machine.
    pub file: PathBuf,
}

impl DataOption {
    /// Parses the value of `--data`, which is `FILE` or `NAME=FILE`.
    ///
    /// # Errors
    /// Returns an error if the text has an `=`, but no name or no file beside it.
    pub fn parse(value: OsString) -> Result<DataOption, String> {
        let bytes = bytes_of_name(&value);
        let sign = match bytes.iter().position(|byte| *byte == b'=') {
            Some(sign) if !Path::new(&value).exists() => sign,
            _ => return Ok(DataOption { name: None, file: value.into() }),
        };
        match (str::from_utf8(&bytes[..sign]), &bytes[sign + 1..]) {
            (Ok(name), file) if !name.is_empty() && !file.is_empty() => {
                let file = name_of_bytes(file).into();
                Ok(DataOption { name: Some(with_slashes(name).into_owned()), file })
            }
            _ => Err("write it as FILE or NAME=FILE".to_owned()),
        }
    }
}
