//! Arguments of the command `essaim run`.
#![allow(dead_code, reason = "clap checks and explains the options of a job; see `Run::given`")]

use std::ffi::OsString;
use std::num::NonZeroU64;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use essaim_jobs::{ExitStatuses, Halt, OutFile};
use essaim_run::{DataOption, values};
use regex::bytes::Regex;

use super::http::HttpArgs;
use super::invite::InviteArgs;
use super::native::NativeJobArgs;
use super::values::{
    Delimiter, block, chunk_memory, chunk_output, chunk_time, column_separator, data, delimiter,
    halt, keep, out_file, out_folder, positive, program_name, range, record, statuses, variable,
    wall_time,
};
use super::{Out, ThisMachine};

/// Examples of the command, for the short help and the long one.
const EXAMPLES: &str = "\
Examples:
  essaim run wordcount.wasm < corpus.txt
  essaim run --per-file thumbnail.wasm photos/*.jpg
  essaim run sim.wasm -- --seed {} ::: 1 2 3   pass each value as an argument";

/// Further examples, for the long help.
const MORE_EXAMPLES: &str = "
  essaim run mandelbrot 0..1080 > mandelbrot.png
  essaim run -S n1,n2 primes 0..10_000_000_000 use two more machines, by ssh
  essaim run --native xz big.log > big.log.xz  run a command of the system
  tail -f log | essaim run parse.wasm          process lines as they arrive
  essaim run --ok 0,1 grep.wasm text -- honey  pass arguments to the program
  essaim run tally.py sales.tsv -- 2           run a Python script
  essaim run fold.wasm ::: 1 2 3 4             run once per value: 4 times
  essaim run model.wasm ::: a b ::: 1 2        run once per pair: 4 times
  essaim run fetch.wasm :::: names.txt         run once per line of a file
  essaim run --csv --header : sim.wasm -- {dose} :::: runs.csv
                                               run once per row of a table
  essaim run --per-file ocr.wasm *.jpg -- {.}  pass the name of each file
  find . -name '*.jpg' | essaim run --per-file ocr.wasm --files-from -";

/// Help of the option `--native`.
const NATIVE: &str = "Run a command of the system, such as ffmpeg, not WebAssembly";
const MORE_NATIVE: &str = "\
A name is looked up on each machine. A path to an executable or a script is sent to machines with \
the same system and processor. No shell reads the arguments. The job uses this machine, the hosts \
of -S, and those machines of a private swarm that run `essaim join --native`.

Each chunk runs in a folder of its own, with its input file and the files of --data. Its standard \
input is empty if an argument is exactly {} or {N}. The default of --timeout is \
1h, and time in which the program sleeps counts, too. Results are not checked, and not reused \
without --cache. After a failure, a chunk may run twice.";

/// End of the short help.
const MORE: &str = "\
`essaim help run` has all options, and explains placeholders such as {.}, files,
chunk sizes, random numbers, Ctrl-C and the exit status.";

/// Explanations at the end of the long help.
const TOPICS: &str = "\
Values: The program reads its value from standard input. If there are several
lists, it reads one value from each list, separated by TABs. `:::: -` reads the
values from standard input. `:::+` links a list to the list before it, so that
`::: a b :::+ 1 2` stands for the two pairs a 1 and b 2.

Values as arguments: In an argument, these placeholders are replaced by a value
or a part of it, as in GNU parallel. With --per-file, the value is the name of
the input file.
  {}    the value                        photos/bee.tar.gz
  {.}   the value without its extension  photos/bee.tar
  {/}   the file name                    bee.tar.gz
  {//}  the folder                       photos
  {/.}  the file name without extension  bee.tar
  {#}   the number of the value          1
If there are several values, {1} is the first and {2/} the file name of the
second, for example. An argument with {} is repeated for each value. For a {}
that is not to be replaced, write \\{}.

Files: With --per-file, the program can also read its input from the file {}. It
can write files, for example in /tmp. Each chunk of the input has files of its
own, which essaim deletes at the end of the chunk. --out-file and --collect keep
files. In this example, the program reads {} and writes /out:
  essaim run --per-file shrink.wasm *.png --out-file 'small/{}=/out' -- {} /out

Chunk size: By default, essaim first runs the program on a few small samples of
the input, and then chooses a suitable chunk size. --dry-run prints the size and
the reason for it. To set the size yourself, use --block or --lines. A program
can also split the input itself, with a `split` function. If essaim has chosen
the size, a chunk that exceeds --timeout, --memory, --max-output or --fuel runs
again in smaller parts, except with --results, --joblog or output files.

Random numbers: They depend only on the program and on the number of the chunk,
so that the same command always prints the same. For new random numbers, let
the program read a seed, and pass another one each time, as in
`essaim run sim.wasm -- --seed {} ::: 4 5 6`.

Time: The program's clock starts at the beginning of the year 2020. It advances
only when the program reads it or sleeps, and sleeping takes no real time. If
the program needs today's date, pass it as an argument: `-- $(date +%F)`.

Interruption: After Ctrl-C, or if the terminal is closed, the other machines
continue the job without you. `essaim attach`, or the same `essaim run` command,
gets the remaining output later. Both also continue a job after a crash. A
second Ctrl-C within a few seconds cancels the job.

Endless input: If standard input does not end soon, essaim processes it while it
arrives. This also applies to a pipe or a device, if it is the only input. With
--detach or --dry-run, essaim reads the whole input first.

Exit status: 0 if everything succeeded, 1 after a failure, 2 if the command line
is wrong, 124 if the time limit of the job is over (--wall), 130 after Ctrl-C,
and 141 if the output was cut off, for example by `head`.";

/// Place where a job's outputs are combined into one result.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Reduce {
    /// Combine outputs on all machines if there are at least 64 outputs with 256 MiB in total
    #[default]
    #[value(alias = "true")]
    Auto,
    /// Combine groups of outputs on all machines first, and then the results on this machine
    Tree,
    /// Combine all outputs on this machine
    Here,
}

/// Rule for checking results from other machines.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TrustArg {
    /// Check no results. Use this if all machines are your own
    Own,
    /// Check some results of each machine by running the same work on another machine
    Audit,
    /// Check every result by running the same work on at least two machines
    Quorum,
}

/// Run a program on many machines at once, and print its output.
///
/// essaim splits the input into chunks, and runs the program once for each chunk, on any of the
/// machines in the swarm. The program reads its chunk from standard input. The outputs are printed
/// in the order of the input. If the program has a `reduce` function, essaim combines the outputs
/// into one result, and prints only this result.
#[derive(Debug, Clone, Args)]
#[command(
    override_usage = "essaim run [OPTIONS] PROGRAM [INPUT]... [-- ARGS]...\n       \
                      essaim run [OPTIONS] PROGRAM [-- ARGS]... ::: VALUES... [:::: FILES...]",
    after_help = format!("{EXAMPLES}\n\n{MORE}"),
    after_long_help = format!("{EXAMPLES}{MORE_EXAMPLES}\n\n{TOPICS}"),
    // Otherwise, the program would be taken for the address.
    mut_arg("http", |http| http.require_equals(true).conflicts_with_all(["detach", "dry_run"])),
    mut_group("InviteArgs", |invite| invite.conflicts_with_all(["detach", "dry_run"])),
    // Here, `--cores` is an option of its own.
    mut_arg("cpus", |cpus| cpus.alias(None)),
    mut_arg("native", |native| native.help(NATIVE).long_help(format!("{NATIVE}\n\n{MORE_NATIVE}")))
)]
pub struct Run {
    /// WebAssembly file, Python script, folder of a Rust program, or installed program
    ///
    /// A WebAssembly file (.wasm or .wat) must contain a WASI command, or a library together with
    /// the option --invoke. A Rust program is built first.
    ///
    /// The examples `mandelbrot`, `primes` and `wordcount` are built in, and `essaim install`
    /// installs further programs. If the current folder contains a file or a Rust program with the
    /// same name, essaim runs that one. With --native, PROGRAM is a command of the system.
    #[arg(value_name = "PROGRAM")]
    pub program: PathBuf,
    /// Input files, a range of integers such as 0..1000, or `-` for standard input [default: -]
    ///
    /// Files and standard input are unpacked if they are compressed, and split into chunks between
    /// lines, or between the records of CSV, FASTA and FASTQ. See --format.
    #[arg(value_name = "INPUT")]
    pub inputs: Vec<OsString>,
    #[command(flatten)]
    pub input: InputArgs,
    #[command(flatten)]
    pub chunks: ChunkArgs,
    #[command(flatten)]
    pub program_options: ProgramArgs,
    #[command(flatten)]
    pub limits: LimitArgs,
    #[command(flatten)]
    pub checks: CheckArgs,
    #[command(flatten)]
    pub out: Out,
    #[command(flatten)]
    pub files: FileArgs,
    #[command(flatten)]
    pub combine: CombineArgs,
    #[command(flatten)]
    pub job: JobArgs,
    #[command(flatten)]
    pub machine: ThisMachine,
    #[command(flatten)]
    pub native: NativeJobArgs,
    #[command(flatten)]
    pub http: HttpArgs,
    #[command(flatten)]
    pub invite: InviteArgs,
    /// Input values from the command line, in the syntax of GNU parallel (`::: 1 2 3`).
    #[arg(skip)]
    pub parameters: Option<Vec<OsString>>,
    /// Arguments for the program, given after `--` on the command line.
    #[arg(skip)]
    pub args: Vec<String>,
    /// Options of the job that were typed. The library reads them, and not the fields above.
    #[arg(skip)]
    pub given: essaim_run::Options,
}

/// Options for inputs other than text files.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Input")]
pub struct InputArgs {
    /// Use a range of integers as the input, such as 0..1000 for the integers from 0 to 999
    ///
    /// 1..=1000 is the range from 1 to 1000.
    #[arg(long, value_name = "A..B", value_parser = range)]
    pub range: Option<Range<u64>>,
    /// Run the program once for each input file, instead of splitting the files
    #[arg(long)]
    pub per_file: bool,
    /// Read the names of the input files from FILE, one per line, or from standard input (`-`)
    ///
    /// The list can contain any number of names. Names that are not absolute paths are relative to
    /// the current folder.
    #[arg(long, value_name = "FILE")]
    pub files_from: Option<OsString>,
    /// Expect zero bytes instead of line ends in the lists of --files-from and `::::`
    ///
    /// `find -print0` prints such lists. The names in them can contain any character.
    #[arg(long, short = '0')]
    pub null: bool,
    /// Split each value after `:::` into columns, separated by REGEX, such as ',' or '\t'
    ///
    /// In the program's arguments, {1} is the first column, {2} the second one, and so on. On
    /// standard input, TABs separate the columns. Spaces around a column are removed. REGEX is a
    /// regular expression. Quotation marks mean nothing, except with --csv. Empty rows are left
    /// out. To read a table from standard input, write `:::: -`.
    #[arg(long, short = 'C', value_name = "REGEX", value_parser = column_separator)]
    pub colsep: Option<Regex>,
    /// Read each list after `::::` as a table that a spreadsheet has saved (CSV or TSV)
    ///
    /// Each row is one run, and {1} is its first cell. A cell between quotation marks can contain
    /// separators and line ends. essaim recognises the separator, unless --colsep names it. Empty
    /// rows are left out. A row with too few or too many cells is an error.
    #[arg(long)]
    pub csv: bool,
    /// Take the first row of each list for names (`:`), or give each chunk the first N lines
    ///
    /// With lists, {city} in the program's arguments is the value in the column `city`. `:` finds
    /// the heading below a title, and N is the number of its line. A list after `:::` begins with
    /// its name, too. With a text as INPUT, each chunk begins with the first N lines or rows of its
    /// file; `:` is 1, or the whole heading of VCF, GFF and SAM. With 0, there is no heading.
    #[arg(long, value_name = ":|N", value_parser = checked(values::header))]
    pub header: Option<()>,
    /// Read lists in the encoding NAME, such as windows-1252 [default: UTF-8, or UTF-16]
    ///
    /// This applies to `::::` and --files-from. The program gets the bytes of INPUT unchanged.
    #[arg(long, value_name = "NAME", value_parser = checked(values::encoding))]
    pub encoding: Option<()>,
    /// Remove spaces from the left (`l`), the right (`r`), both sides (`lr`) or no side (`n`) of
    /// each value
    ///
    /// With --colsep, the default is `lr`. With --csv, only quotation marks keep spaces.
    #[arg(long, value_name = "SIDES", value_parser = checked(values::trim))]
    pub trim: Option<()>,
    /// Leave out the empty lines of a list
    #[arg(long, short = 'r')]
    pub no_run_if_empty: bool,
    /// Run the program once for every N values after `:::`, instead of once per value
    ///
    /// In the program's arguments, {1} is the first of the N values, {2} the second one, and so on.
    /// The last run can have fewer values.
    #[arg(long, short = 'N', value_name = "N", value_parser = positive)]
    #[arg(short_alias = 'n', alias = "max-replace-args")]
    pub max_args: Option<NonZeroU64>,
}

/// Options that determine how the input is split into chunks.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Chunks of the input")]
pub struct ChunkArgs {
    /// Split the input into chunks of about SIZE bytes, such as 64KiB [default: chosen
    /// automatically]
    ///
    /// By default, essaim runs the program on a few samples of the input, and then chooses a
    /// suitable size. If the input is a range of integers, SIZE is the number of integers per
    /// chunk.
    #[arg(long, aliases = ["block-size", "chunk-size"], value_name = "SIZE", value_parser = block)]
    pub block: Option<NonZeroU64>,
    /// Split the input into chunks of N lines each
    ///
    /// With --records, --delimiter or --recstart, N is the number of records per chunk, and with
    /// CSV the number of rows. A chunk of FASTA or FASTQ goes on to the end of its last record.
    #[arg(long, value_name = "N", value_parser = positive)]
    pub lines: Option<NonZeroU64>,
    /// Split the input between records of BYTES bytes each, instead of between lines
    ///
    /// A chunk can contain many records.
    #[arg(long, value_name = "BYTES", value_parser = record)]
    pub records: Option<NonZeroU64>,
    /// Split the input only after TEXT, such as ';', instead of at line ends
    ///
    /// A chunk can contain TEXT many times. In TEXT, you can write special characters as \n, \r,
    /// \t, \0 and \\, and any byte as a hexadecimal number, such as \x1e.
    #[arg(long, value_name = "TEXT", value_parser = delimiter)]
    pub delimiter: Option<Delimiter>,
    /// Split the input only before a line that begins with TEXT, such as '>'
    ///
    /// TEXT is written as for --delimiter.
    #[arg(long, value_name = "TEXT", value_parser = delimiter)]
    pub recstart: Option<Delimiter>,
    /// Expect TEXT before the text of --recstart, instead of a line end
    ///
    /// With '', a record can begin anywhere. Without --recstart, this is the same as --delimiter.
    #[arg(long, value_name = "TEXT", value_parser = values::record_end)]
    pub recend: Option<Delimiter>,
    /// Split the input as csv, tsv, jsonl, fasta, fastq or lines, or recognise nothing (`raw`)
    /// [default: auto]
    ///
    /// By default, essaim recognises these formats by name and content, unpacks gzip, zstd, bzip2
    /// and xz, and never splits a file that is no text, such as Parquet, xlsx or a picture. With
    /// `raw`, the bytes of any file are split at line feeds.
    #[arg(long, value_name = "FORMAT", value_parser = checked(values::format))]
    pub format: Option<()>,
}

/// Returns a parser that only checks a value, which the library reads itself.
fn checked<T>(
    parse: fn(&str) -> Result<T, essaim_run::Error>,
) -> impl Fn(&str) -> Result<(), essaim_run::Error> + Clone {
    move |text| parse(text).map(drop)
}

/// Options for the program and its surroundings.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Program")]
pub struct ProgramArgs {
    /// Send FILE to all machines so that the program can read it, optionally under another NAME
    ///
    /// FILE can be a folder, too. The program finds it in its working folder, which for
    /// WebAssembly is `/`. The program can also
    /// change it, but other chunks of the input do not see the changes. The option can be repeated.
    #[arg(long, value_name = "[NAME=]FILE", value_parser = data())]
    pub data: Vec<DataOption>,
    /// Tell the program that its own name is NAME, instead of the name of its file
    ///
    /// Some programs behave differently under another name. Lists and messages show the name, too.
    #[arg(long, value_name = "NAME", value_parser = program_name)]
    pub arg0: Option<String>,
    /// Set an environment variable for the program (can be repeated)
    #[arg(long = "env", value_name = "NAME=VALUE", value_parser = variable)]
    pub env: Vec<(String, String)>,
    /// Call the exported function NAME of the program instead of its main function
    ///
    /// With this option, the program can be a library (a WASI reactor). The function must have no
    /// parameters. If it returns an integer, this is the exit status.
    #[arg(long, value_name = "NAME")]
    pub invoke: Option<String>,
    /// Python interpreter for running Python scripts: a WebAssembly build of CPython
    ///
    /// The default is the file python.wasm in essaim's data folder, which is usually
    /// ~/.local/share/essaim.
    #[arg(long, value_name = "FILE", env = "ESSAIM_PYTHON")]
    pub python: Option<PathBuf>,
    /// Build a Rust program without SIMD instructions, to compare its speed
    ///
    /// These instructions process several numbers at once. By default, essaim builds the folder of
    /// a Rust program with the compiler flags `-Ctarget-feature=+simd128
    /// -Cllvm-args=-force-vector-interleave=4`. If you set other flags in RUSTFLAGS, or in cargo's
    /// configuration of the target wasm32-wasip1, essaim adds none.
    #[arg(long, hide = true)]
    pub no_simd: bool,
    /// Make floating-point results identical on all types of processors, at the cost of speed
    ///
    /// Without this option, the bits of NaN values can differ. With this option, floating-point
    /// operations are several times slower.
    #[arg(long)]
    pub strict: bool,
}

/// Limits on the resources of the job.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Limits")]
pub struct LimitArgs {
    /// Limit the program's CPU time to TIME for each chunk of the input
    ///
    /// Time in which the program waits for a free core does not count. For a limit on the real time
    /// of the whole job, use --wall.
    #[arg(long, value_name = "TIME", default_value = "60s", value_parser = chunk_time)]
    pub timeout: Duration,
    /// Limit the program's memory to SIZE for each chunk of the input
    ///
    /// With a high limit, a machine may run the program on fewer cores at once.
    #[arg(long, value_name = "SIZE", default_value = "512MiB", value_parser = chunk_memory)]
    #[arg(alias = "max-memory")]
    pub memory: u64,
    /// Stop the program with an error if it prints more than SIZE for one chunk of the input
    ///
    /// The files that --out-file and --collect save count, too.
    #[arg(long = "max-output", alias = "output", value_name = "SIZE", default_value = "64MiB")]
    #[arg(value_parser = chunk_output)]
    pub output: u64,
    /// Limit the program to N WebAssembly instructions for each chunk of the input
    ///
    /// Unlike --timeout, this limit has the same effect on every machine. The program runs more
    /// slowly, because its instructions are counted. By default, there is no such limit.
    #[arg(long, value_name = "N", value_parser = positive)]
    pub fuel: Option<NonZeroU64>,
    /// Stop the job on all machines after TIME, such as 2h [default: no limit]
    ///
    /// The time starts with the command, and is real time. When it is over, essaim exits with
    /// status 124. What was printed until then remains.
    ///
    /// To continue the job, run the same command again. Finished chunks are then not run again,
    /// except with --no-cache, or if standard input was endless.
    #[arg(long, value_name = "TIME", value_parser = wall_time, conflicts_with = "detach")]
    pub wall: Option<Duration>,
}

/// Options for failed chunks and wrong results.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Failures and wrong results")]
pub struct CheckArgs {
    /// Retry a failed chunk of the input up to N times, each time on another machine
    #[arg(long, value_name = "N", default_value = "1")]
    #[arg(value_parser = clap::value_parser!(u32).range(0..=100))]
    pub retries: u32,
    /// Treat these exit statuses of the program as success, such as 0,1 for `grep`
    ///
    /// `grep` ends with status 1 if it finds nothing, and `diff` if there are differences. By
    /// default, each status except 0 means that the chunk of the input has failed. 0 always means
    /// success.
    #[arg(long, value_name = "STATUSES", default_value = "0", value_parser = statuses)]
    pub ok: ExitStatuses,
    /// Stop the job after N failures (`now,fail=N`), or continue despite failures (`never`)
    ///
    /// A failure is a chunk of the input that has failed in spite of all retries. With
    /// `soon,fail=N`, the job also stops after N failures, but essaim prints the outputs that have
    /// already arrived. With `never`, essaim prints the outputs of all other chunks, lists the
    /// failed chunks at the end, and exits with status 1.
    #[arg(long, value_name = "WHEN", default_value = "now,fail=1", value_parser = halt)]
    pub halt: Halt,
    /// Recompute results of other machines as a check: some (`audit`), all (`quorum`), none (`own`)
    ///
    /// To check a result, essaim runs the same work again on a second machine. The outputs of a
    /// machine are printed only after enough of its results have proved right.
    ///
    /// Results from your own machines are not checked. These are this machine, and the machines
    /// that you have named with `essaim peers --mine`. In a private swarm, the default is `own`.
    #[arg(long, value_name = "RULE", default_value = "audit")]
    pub trust: TrustArg,
    /// Go on until this machine has shown that less than SHARE of strangers' results is wrong
    ///
    /// SHARE is written as 1% or 0.01. This machine runs a random sample of the results again: about
    /// 470 chunks for 1%, and ten times as many for 0.1%. The bound then holds with 99 % confidence,
    /// however many machines lie. If a printed result turns out wrong, the job fails and names it.
    ///
    /// Without this option, the wrong results stay below 100, or 5% of a job with more than 2,000
    /// chunks. A job with it needs a core of this machine, and takes no results of earlier jobs.
    /// 100% asks for nothing.
    #[arg(long, value_name = "SHARE", value_parser = values::share)]
    pub wrong_below: Option<f64>,
    /// Process each chunk of the input on N machines, and accept the output only if all N agree
    ///
    /// If N is greater than 1, --trust has no effect.
    #[arg(long, value_name = "N", default_value = "1")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=8))]
    pub copies: u8,
}

/// Options for the files that the program writes.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Output")]
pub struct FileArgs {
    /// Save the file that the program writes to PATH as FILE on this machine
    ///
    /// With placeholders in FILE, each chunk of the input gets a file of its own, as in `--out-file
    /// 'small/{/}=/out.png'`. PATH can contain placeholders, too. With --results, leave out
    /// `FILE=`. If the program does not write the file, the chunk fails. The option can be
    /// repeated.
    #[arg(long = "out-file", value_name = "[FILE=]PATH", value_parser = out_file)]
    pub out_files: Vec<OutFile>,
    /// Save all files that the program writes to the folder PATH in the folder DIR on this machine
    ///
    /// DIR and PATH are as for --out-file. There may be no files.
    #[arg(long, value_name = "[DIR=]PATH", value_parser = out_folder)]
    pub collect: Vec<OutFile>,
}

/// Options for combining all outputs into one result.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Output")]
pub struct CombineArgs {
    /// Combine all outputs into one result, on this machine (`here`) or on all machines (`tree`)
    ///
    /// This needs a program with a `reduce` or `combine` function. Such a program combines its
    /// outputs even without this option, unless you use --no-reduce.
    ///
    /// With `tree`, all machines first combine groups of neighbouring outputs with the program's
    /// `combine` function. This machine then computes the final result. `auto` chooses the place by
    /// the size of the outputs. With --detach, and in `essaim attach`, this machine combines all
    /// outputs alone.
    #[arg(long, value_name = "WHERE", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "auto")]
    #[arg(conflicts_with_all = ["no_reduce", "unordered", "tag", "results", "out_csv", "out_header"])]
    pub reduce: Option<Reduce>,
    /// Print all outputs one after another, even if the program can combine them into one result
    #[arg(long)]
    pub no_reduce: bool,
}

/// Options for how and where the job runs and ends.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "Job")]
pub struct JobArgs {
    /// Continue an unfinished job with the same program and input, even if some options differ
    ///
    /// The same command continues its unfinished job without this option, too. With it, the job
    /// keeps its own --timeout, --retries, --halt and --keep.
    ///
    /// The program's name, arguments, environment variables and data files, the chunk size,
    /// --out-file, --collect, --invoke, --strict, --ok, --trust, --copies, and all limits except
    /// --timeout and --wall must also be the same. If there is no such job, a new job starts.
    #[arg(long)]
    pub resume: bool,
    /// Let other machines run the job in the background; print its identifier
    ///
    /// `essaim attach` gets the output later, and writes it as -o, --results, --joblog and --tag
    /// say here. The command exits as soon as another machine has taken over the job.
    #[arg(long)]
    pub detach: bool,
    /// Let the other machines of a private swarm pass the job on to the browsers that they invite
    ///
    /// Whoever has the link of such a machine can then read the program and the inputs. The program
    /// sees the environment variable ESSAIM_ALLOW_BROWSERS=1.
    #[arg(long)]
    pub allow_browsers: bool,
    /// Delete the job on other machines if this machine stays disconnected for TIME
    ///
    /// The longest possible time is 30 days.
    #[arg(long, value_name = "TIME", default_value = "7d", value_parser = keep)]
    pub keep: Duration,
    /// Run everything again, instead of reusing results of earlier jobs
    ///
    /// By default, essaim reuses the result for a chunk of the input if an earlier job had the same
    /// chunk with the same number. The program, its name, arguments, environment variables and data
    /// files, each PATH of --out-file and --collect, --invoke, --strict and --ok must also be the
    /// same. --memory, --max-output, --timeout and --fuel may be higher, but not lower. A chunk that
    /// was refused memory and went on is run again with a higher --memory. The result must have been
    /// checked at least as strictly as --trust and --copies require now.
    ///
    /// With this option, the results of the new job are not stored for later jobs, either. An
    /// unfinished job is continued only if it had this option, too, and not with --detach.
    #[arg(long)]
    pub no_cache: bool,
    /// Show how the input would be split, without running the job
    #[arg(long, alias = "dryrun")]
    pub dry_run: bool,
}
