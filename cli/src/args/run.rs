//! Arguments of the command `essaim run`.

use std::ffi::OsString;
use std::ops::Range;
use std::path::PathBuf;

use clap::{Args, ValueEnum};
use essaim_run::DataOption;

use super::http::HttpArgs;
use super::invite::InviteArgs;
use super::job::JobOptions;
use super::native::NATIVE as NATIVE_HEADING;
use super::values::{data, range};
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
A name is looked up on each machine, unless its software is sent (see --with). A path to an executable or a script is sent to machines with \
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
  {%}   the slot of a native chunk       1, unless another one there has that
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
    mut_arg("invite", |invite| invite.conflicts_with_all(["detach", "dry_run"])),
    mut_group("LinkArgs", |invite| invite.conflicts_with_all(["detach", "dry_run"])),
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
    pub program_options: ProgramArgs,
    #[command(flatten)]
    pub out: Out,
    /// Print the lines of running chunks as they come, although they are not final
    ///
    /// Lines of different chunks are then mixed. If a chunk runs again and prints something else, essaim
    /// warns, and prints its whole output. Lines of standard error go to standard error. With -k, -o, --results, a
    /// table or a fold, only these come early. If results are checked, only this machine's lines do.
    #[arg(long, aliases = ["lb", "linebuffer"], help_heading = "Output", conflicts_with = "detach")]
    pub line_buffer: bool,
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
    #[arg(default_missing_value = "auto", help_heading = "Output")]
    #[arg(conflicts_with_all = ["no_reduce", "unordered", "tag", "results", "out_csv", "out_header"])]
    pub reduce: Option<Reduce>,
    #[command(flatten)]
    pub job: JobArgs,
    #[command(flatten)]
    pub machine: ThisMachine,
    /// Give each chunk N cores, for a program with threads [default: 1]
    ///
    /// The program finds N in the variables ESSAIM_CORES and OMP_NUM_THREADS. The default of
    /// --memory grows with N. Without --native, this option means the same as --cpus.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(0..=1024))]
    #[arg(help_heading = NATIVE_HEADING)]
    pub cores: Option<u16>,
    /// Run only chunk number CHUNK, on this machine, and keep its folder
    ///
    /// The chunk's output is printed, and no file here is changed. `essaim explain` prints such a command.
    #[arg(long, value_name = "CHUNK", help_heading = NATIVE_HEADING, hide_short_help = true)]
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
#[command(next_help_heading = "Input")]
pub struct InputArgs {
    /// Use a range of integers as the input, such as 0..1000 for the integers from 0 to 999
    ///
    /// 1..=1000 is the range from 1 to 1000.
    #[arg(long, value_name = "A..B", value_parser = range)]
    pub range: Option<Range<u64>>,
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
    /// say here. The command exits as soon as another machine has taken over the job. The hosts of -S
    /// keep it until then, and `essaim jobs`, `logs`, `attach` and `cancel` log in there again.
    #[arg(long)]
    pub detach: bool,
    /// Show how the input would be split, without running the job
    #[arg(long, alias = "dryrun")]
    pub dry_run: bool,
}
