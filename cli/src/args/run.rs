//! Arguments of the command `essaim run`.

use std::ffi::OsString;
use std::ops::Range;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use essaim_run::DataOption;

use super::http::HttpArgs;
use super::invite::InviteArgs;
use super::job::JobOptions;
use super::values::{data, range};
use super::{Out, ThisMachine};

/// Examples of the command, for the short help and the long one.
const EXAMPLES: &str = "\
Examples:
  essaim run -S n1,n2 primes 0..10_000_000_000 use two more machines, by ssh
  essaim run --native xz big.log > big.log.xz  run a command on a file's chunks
  essaim run sim.wasm -- --seed {} ::: 1 2 3   run once per value";

/// Further examples, for the long help.
const MORE_EXAMPLES: &str = "
  essaim run model.wasm ::: a b ::: 1 2        run once per pair: 4 times
  essaim run fetch.wasm :::: names.txt         run once per line of a file
  essaim run --csv --header : sim.wasm -- {dose} :::: runs.csv
                                               run once per row of a table
  essaim run --per-file ocr.wasm *.jpg -- {.}  run once per file, with its name
  essaim run tally.py sales.tsv -- 2           run a Python script
  tail -f log | essaim run parse.wasm          process lines as they arrive";

/// Help of the option `--native`.
const NATIVE: &str = "Run a command of the system, such as ffmpeg";
const MORE_NATIVE: &str = "\
The job uses this machine, the hosts of -S, and the machines of a private swarm that run \
`essaim join --native`. No shell reads the arguments.

Each chunk runs as it would here: in your folder, with your files, software and variables. Other \
machines can read your project and the paths that the command names, but no keys or tokens. A \
chunk's changes come home, all or none. Its standard input is empty if an argument is exactly {} \
or {N}. It has no time limit by default. Results are not checked, and reused only with --cache.";

/// Explanations at the end of the long help.
const TOPICS: &str = "\
Values: The program reads its value from standard input, with TABs between those
of several lists. `:::: -` reads the values from standard input. `:::+` links
two lists: `::: a b :::+ 1 2` stands for the pairs a 1 and b 2.

Placeholders: These are replaced in arguments, as in GNU parallel. With
--per-file, the value is the name of the input file.
  {}    the value                        photos/bee.tar.gz
  {.}   the value without its extension  photos/bee.tar
  {/}   the file name                    bee.tar.gz
  {//}  the folder                       photos
  {/.}  the file name without extension  bee.tar
  {#}   the number of the value          1
  {%}   the slot of a native chunk       1, unless another one there has that
Of several values, {1} is the first, and {2/} the file name of the second. An
argument with {} is repeated for each value. \\{} is not replaced.

Repeated options: Those that name paths, hosts, tags or variables for the chunks
can be given several times, such as --in, --return, --checkpoint, -S and --env.

Files: A chunk of WebAssembly has files of its own, which are deleted at its end
unless an option saves them. Here, the program reads {} and writes /out:
  essaim run --per-file shrink.wasm *.png --out-file 'small/{}=/out' -- {} /out

Chunk size: essaim chooses it from a few small samples, unless you give --block
or --lines, or the program has a `split` function. --dry-run prints the size and
its reason. A chunk of a chosen size that exceeds a limit runs again in smaller
parts, except with --results, --joblog or output files.

Random numbers and time: In WebAssembly, each job has new random numbers, unless
you give --seed. The clock of each chunk starts when the job is submitted, and
advances only when the program reads it or sleeps, which takes no real time.

Interruption: After Ctrl-C, or if the terminal is closed, other machines go on,
except for the hosts of -S, and with a native job. `essaim attach` gets the rest
later, also after a crash; so does the same command, with --resume for a native
job. A second Ctrl-C within seconds cancels the job.

Endless input: If standard input, or a single pipe or device, does not end soon,
essaim processes it while it arrives, except with --detach or --dry-run.

Exit status: 0 after success, 1 after a failure, 2 for a wrong command line, 124
after --wall, 130 after Ctrl-C, and 141 if the output was cut off, as by `head`.";

/// Place where a job's outputs are combined into one result.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Reduce {
    /// `tree` for at least 64 outputs with 256 MiB in total
    #[default]
    #[value(alias = "true")]
    Auto,
    /// Combine groups on all machines first, with `combine`
    Tree,
    /// Combine all outputs on this machine
    Here,
}

/// Run a program on many machines at once, and print its output.
///
/// essaim splits the input into chunks, and runs the program once per chunk, on any machine of the
/// swarm. The program reads its chunk from standard input. The outputs are printed in the order of
/// the input, or combined into one result if the program has a `reduce` function.
#[derive(Debug, Clone, Args)]
#[command(
    override_usage = "essaim run [OPTIONS] PROGRAM [INPUT]... [-- ARGS]...\n       \
                      essaim run [OPTIONS] PROGRAM [-- ARGS]... ::: VALUES... [:::: FILES...]",
    after_help = EXAMPLES,
    after_long_help = format!("{EXAMPLES}{MORE_EXAMPLES}\n\n{TOPICS}"),
    // Otherwise, the program would be taken for the address.
    mut_arg("http", |http| http.require_equals(true).conflicts_with_all(["detach", "dry_run"])),
    mut_arg("invite", |invite| invite.conflicts_with_all(["detach", "dry_run"])),
    mut_group("LinkArgs", |invite| invite.conflicts_with_all(["detach", "dry_run"])),
    // Here, `--cores` is an option of its own.
    mut_arg("native", |native| native.help(NATIVE).long_help(format!("{NATIVE}\n\n{MORE_NATIVE}")))
)]
pub struct Run {
    /// WebAssembly, Python script, Rust folder, or a name
    ///
    /// A .wasm or .wat file has a WASI command, or a library for --invoke. A Rust program is built
    /// first. The names `mandelbrot`, `primes` and `wordcount` are built in, and `essaim install`
    /// adds others; a file or Rust program of that name in the current folder comes first.
    #[arg(value_name = "PROGRAM")]
    pub program: PathBuf,
    /// Files, or a range such as 0..1000; otherwise stdin
    ///
    /// `-` is standard input, too. Texts are unpacked, and split between lines or records (see
    /// --format).
    #[arg(value_name = "INPUT")]
    pub inputs: Vec<OsString>,
    #[command(flatten)]
    pub input: InputArgs,
    #[command(flatten)]
    pub program_options: ProgramArgs,
    #[command(flatten)]
    pub out: Out,
    /// Print the lines of running chunks as they come, mixed and not final
    ///
    /// If a chunk runs again and prints something else, essaim warns, and prints its whole output.
    /// With -k, -o, --results, a table or `reduce`, only standard error comes early. If results are
    /// checked, only this machine's lines do.
    #[arg(long, aliases = ["lb", "linebuffer"], conflicts_with = "detach")]
    pub line_buffer: bool,
    /// Choose where a program's `reduce` or `combine` joins the outputs
    ///
    /// With --detach, and in `essaim attach`, this machine does it alone.
    #[arg(long, value_name = "WHERE", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "auto")]
    #[arg(conflicts_with_all = ["no_reduce", "unordered", "tag", "results", "out_csv", "out_header"])]
    pub reduce: Option<Reduce>,
    #[command(flatten)]
    pub job: JobArgs,
    #[command(flatten)]
    pub machine: ThisMachine,
    /// Give each chunk N cores, for a program with threads [default: 1]
    ///
    /// N is in ESSAIM_CORES and OMP_NUM_THREADS, and multiplies the default of --memory. Without
    /// --native, this option is --cpus.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(0..=1024))]
    pub cores: Option<u16>,
    /// Run only this chunk, here, and print its output
    ///
    /// `essaim explain` prints such a command.
    #[arg(long, value_name = "CHUNK", hide_short_help = true)]
    pub repeat: Option<u32>,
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
    /// Words of the command line, without the values and the program's arguments.
    #[arg(skip)]
    pub typed: Vec<OsString>,
    #[command(flatten)]
    pub given: JobOptions,
}

/// Options for inputs other than text files.
#[derive(Debug, Clone, Args)]
pub struct InputArgs {
    /// Use integers as the input: 0..1000 ends with 999, 1..=1000 with 1000
    #[arg(long, value_name = "A..B", value_parser = range)]
    pub range: Option<Range<u64>>,
    /// Read the names of the input files from FILE or `-`, one per line
    #[arg(long, value_name = "FILE")]
    pub files_from: Option<OsString>,
    /// Read lists as `find -print0` writes them, for --files-from and `::::`
    #[arg(long, short = '0')]
    pub null: bool,
}

/// Options for the program and its surroundings.
#[derive(Debug, Clone, Args)]
pub struct ProgramArgs {
    /// Give every chunk a file or folder, optionally under another NAME
    ///
    /// The program finds it in its working folder, which for WebAssembly is `/`. With --native, a NAME
    /// other than the file's path gives each chunk a folder of its own.
    #[arg(long, value_name = "[NAME=]FILE", value_parser = data())]
    pub data: Vec<DataOption>,
    /// Run Python scripts with this WebAssembly build of CPython [default: python.wasm in
    /// ~/.local/share/essaim]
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
}

/// Options for how and where the job runs and ends.
#[derive(Debug, Clone, Args)]
pub struct JobArgs {
    /// Continue an unfinished job, even if some options differ
    ///
    /// The job keeps its own --timeout, --retries, --halt and --keep. Other limits except --wall,
    /// the chunk size, the checks, and all that --no-cache lists must be the same; otherwise a new
    /// job starts. Without --native, an unchanged command continues its job by itself.
    #[arg(long)]
    pub resume: bool,
    /// Leave the job to other machines, and print its name
    ///
    /// The command exits once another machine, or a host of -S, has the job. `essaim attach` gets
    /// the output later, and writes it as the options here say. Like `jobs`, `logs` and `cancel`,
    /// it logs in again itself.
    #[arg(long)]
    pub detach: bool,
    /// Show how the input would be split, without running the job
    #[arg(long, alias = "dryrun")]
    pub dry_run: bool,
}
