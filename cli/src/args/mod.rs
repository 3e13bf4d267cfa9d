//! Command line of `essaim`: the commands, their options, and the help texts.

pub mod bench;
mod convert;
pub mod correction;
mod definition;
mod exec;
mod global;
mod help;
mod hosts;
pub mod http;
pub mod invite;
mod job;
mod mistakes;
mod native;
pub mod parallel;
pub mod parallel_line;
mod parsing;
pub mod programs;
mod run;
pub mod service;
pub mod swarm;
mod values;

use std::path::PathBuf;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand, ValueEnum};
use essaim_node::card::NAME_BYTES;
use essaim_node::{HourRange, JOBS_PER_AUTHOR};

use self::bench::Bench;
use self::http::{HttpArgs, Open};
use self::invite::{Invite, InviteArgs};
pub use self::native::NativeArgs;
use self::native::{NATIVE, Tags};
use self::parallel::Parallel;
use self::programs::{Install, ListPrograms, Uninstall};
use self::service::ServiceArgs;
use self::swarm::{Pair, SwarmKeys};
use self::values::{chunk_time, keep, memory, parsed, search_time, tags};
use crate::shell;

pub use self::convert::{Typed, job_options};
pub use self::definition::{command, manual};
pub use self::exec::Exec;
pub use self::global::Global;
pub use self::hosts::{ClusterArgs, SshArgs};
pub use self::parsing::parse;
pub use self::run::{Reduce, Run};

/// Short help of the option `--native` of `essaim join`.
const JOIN_NATIVE_HELP: &str =
    "Let everybody with the swarm's key run any program here, not only WebAssembly";
/// Long help of the option `--native` of `essaim join`.
const JOIN_NATIVE_LONG_HELP: &str = "Let everybody with the swarm's key run any program here, not only WebAssembly\n\nThe swarm must \
     be private. The programs are confined, but less safely than WebAssembly: see docs/sandbox.md.";
/// Heading of the conditions for jobs of other people.
const GUESTS: &str = "Jobs of other people";

/// Parsed command line.
#[derive(Debug)]
pub struct Cli {
    pub global: Global,
    pub command: Command,
}

// A variant without a text has the help text of its struct. A text here would replace all
// paragraphs of the struct's text. Each such struct has a line in `definition::with_options`.
#[derive(Debug, Subcommand)]
#[command(defer = true)]
pub enum Command {
    #[command(alias = "lend")]
    Join(Box<Join>),
    Service(ServiceArgs),
    #[command(alias = "submit")]
    Run(Box<Run>),
    Exec(Box<Exec>),
    Parallel(Parallel),
    New(New),
    Install(Install),
    Programs(ListPrograms),
    Uninstall(Uninstall),
    /// List your unfinished jobs, and those that ended last
    ///
    /// If other machines continue a job without you, they are asked how far it is. That takes at
    /// most two seconds, and does not disturb the job.
    #[command(aliases = ["ls", "list", "ps"])]
    Jobs,
    Attach(Attach),
    Results(Results),
    #[command(alias = "kill")]
    Cancel(Cancel),
    #[command(alias = "nodes")]
    Peers(Peers),
    Pair(Pair),
    Swarm(SwarmKeys),
    Explain(Explain),
    Logs(Logs),
    Doctor(Doctor),
    /// Watch the progress of jobs
    ///
    /// The command shows your own jobs, and other people's jobs that this machine works on. If
    /// standard output is not a terminal, or with --json, the command prints the current state
    /// once.
    Top,
    Bench(Box<Bench>),
    /// Print all settings of essaim, and where each value comes from
    ///
    /// A value comes from the command line, the environment, the file essaim.toml, or essaim's
    /// defaults. The first line of the output contains the path of essaim.toml. The output has the
    /// format of this file, so you can copy lines from the output to the file.
    Config {
        /// Values of all options, formatted as a settings file.
        #[arg(skip)]
        text: String,
    },
    #[command(aliases = ["gc", "prune"])]
    Clean(Clean),
    #[command(alias = "completions")]
    Shell(Setup),
    Serve(Serve),
    Open(Open),
    Invite(Invite),
    /// Show which jobs use this machine's cores at the moment
    ///
    /// If the machine lends fewer cores than it could, the command shows the reason. It also shows
    /// the CPU time that the machine has given, by day, person and program, and your link for volunteers.
    /// If no node lends cores, it shows only these two, and ends with the exit status 1.
    Status,
    /// Stop lending this machine's cores until you run `essaim resume`
    ///
    /// Programs that are running for other machines are suspended until then.
    Pause,
    /// Lend this machine's cores again after `essaim pause`
    #[command(alias = "unpause")]
    Resume,
    #[command(name = "stop", alias = "finish")]
    Finish(Finish),
}

/// Stop lending this machine's cores when the running work is finished
///
/// Running chunks take as long as they need; `essaim status` shows them. Work that has not started
/// yet is handed back to other machines. `essaim join` or `essaim serve` then exits. Your own jobs on
/// that node are left as after Ctrl-C.
#[derive(Debug, Args)]
pub struct Finish {
    /// Stop only this job of another person, at once; its name is in `essaim status`
    pub job: Option<String>,
    /// End the running chunks at once, so that other machines run them again
    #[arg(long)]
    pub now: bool,
}

/// Create a folder with a small Rust program to run and extend.
#[derive(Debug, Args)]
pub struct New {
    /// Name of the new program, and of the folder to create for it
    ///
    /// NAME can also be a path. The last part of the path is then the name of the program.
    #[arg(value_name = "NAME")]
    pub path: PathBuf,
}

/// Check this machine for problems, and suggest solutions
///
/// The command checks the keys, disk, network, sandbox, limits and clock of this machine.
#[derive(Debug, Args)]
pub struct Doctor {
    /// First repair a damaged home folder, such as one with a truncated database
    ///
    /// Keys, installed programs, and unfinished jobs with their outputs are kept. Nothing is
    /// deleted: files that cannot be used any more move to the folder `lost` in the home.
    #[arg(long)]
    pub repair: bool,
}

/// Free the disk space of ended jobs and of caches.
///
/// The command deletes the saved outputs of ended jobs, cached files of other people's jobs, files
/// uploaded through the web page, compiled programs, and packed software. `essaim results` then cannot
/// print an ended job again, and later jobs compute their results anew.
///
/// Unfinished jobs, keys, accounts, settings, installed programs and your own files always stay. So
/// does everything that a running essaim process uses.
#[derive(Debug, Args)]
pub struct Clean {
    /// Delete only the saved outputs of this ended job (the first four digits are enough)
    #[arg(value_name = "JOB")]
    pub job: Option<String>,
    /// Show how much space would be freed, and delete nothing
    #[arg(long, short = 'n')]
    pub dry_run: bool,
}

/// Install tab completion for your shell, and man pages for essaim.
///
/// The environment variable SHELL selects the shell: bash, zsh or fish. The command prints the path
/// of each file that it writes.
#[derive(Debug, Args)]
pub struct Setup {
    /// Print the completion script for `bash`, `zsh` or `fish`, or the man page (`man`), to stdout
    #[arg(long, value_name = "KIND")]
    pub print: Option<shell::Kind>,
}

/// Lend this machine's processor cores to other machines.
///
/// The command runs until you press Ctrl-C. Programs of other people run in a sandbox. They cannot
/// read your files, use the network or start other programs, and their memory and running time are
/// limited.
#[derive(Debug, Args)]
#[command(mut_arg("native", |option| option.help(JOIN_NATIVE_HELP).long_help(JOIN_NATIVE_LONG_HELP)))]
pub struct Join {
    /// Work only for the person who has made this link
    ///
    /// LINK can be a file with the link. This machine gets only WebAssembly jobs, and ends with the link. Beyond the local network, it finds the person on
    /// BitTorrent's public DHT, unless you add --no-mdns.
    #[arg(value_name = "LINK")]
    pub link: Option<String>,
    /// With LINK, tell its author your NAME, and agree to be thanked by it in public
    #[arg(long, value_name = "NAME", value_parser = invite::text::<NAME_BYTES>, requires = "link", hide_short_help = true)]
    pub thank_me_as: Option<String>,
    /// Lend at most N processor cores [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    #[arg(alias = "cores")]
    pub cpus: Option<u16>,
    /// Lend cores at any time (`always`), or only while no other program needs them (`idle`)
    ///
    /// In both cases, other people's programs run with a low priority (see --nice). With `idle`,
    /// essaim also stops using a core within a second when another program needs it.
    #[arg(long, value_name = "WHEN", default_value = "always")]
    pub when: WhenArg,
    /// Run other people's programs with the nice value N, from 0 (normal) to 19 (lowest priority)
    ///
    /// With 19, these programs hardly get any time while other programs use all cores. With 0, they
    /// get an equal share. That suits machines that mainly work for essaim.
    #[arg(long, value_name = "N", default_value_t = 19)]
    #[arg(value_parser = clap::value_parser!(u8).range(0..=19))]
    pub nice: u8,
    /// Lend cores only at certain hours, such as 18:00-08:00 or "mon-fri 19:00-07:00"
    ///
    /// The hours are local time. The option can be repeated. By default, cores are lent at all
    /// hours.
    #[arg(long, value_name = "RANGE", value_parser = parsed::<HourRange>)]
    pub hours: Vec<HourRange>,
    /// Lend cores even while this machine runs on battery power
    #[arg(long)]
    pub on_battery: bool,
    /// Lend at most SIZE of memory, such as 4GiB [default: half of this machine's memory]
    #[arg(long, alias = "max-memory", value_name = "SIZE", value_parser = memory)]
    pub memory: Option<u64>,
    /// Refuse jobs whose limit of CPU time per chunk is higher than TIME [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = chunk_time, help_heading = GUESTS)]
    #[arg(hide_short_help = true)]
    pub max_chunk_time: Option<Duration>,
    /// Delete a job if its author stays disconnected for TIME [default: chosen by the author]
    #[arg(long, value_name = "TIME", value_parser = keep, help_heading = GUESTS)]
    #[arg(hide_short_help = true)]
    pub max_keep: Option<Duration>,
    /// Work on at most N jobs from the same person at once
    #[arg(long, value_name = "N", default_value_t = JOBS_PER_AUTHOR, help_heading = GUESTS)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=64), hide_short_help = true)]
    pub max_jobs_per_author: u16,
    /// Accept jobs only from PERSON, as `essaim status` shows people
    ///
    /// This option and --never-authors can be repeated. The digits before the `@` decide, as anybody can choose any name. A person who has never asked this
    /// machine needs the whole public key, which `essaim run -v` prints.
    #[arg(long, value_name = "PERSON", help_heading = GUESTS)]
    pub only_authors: Vec<String>,
    /// Refuse jobs from PERSON, as `essaim status` shows people
    #[arg(long, value_name = "PERSON", help_heading = GUESTS)]
    pub never_authors: Vec<String>,
    /// Isolation of programs; only `process` is allowed for the programs of other people
    #[arg(long, value_name = "KIND", hide = true)]
    pub sandbox: Option<SandboxArg>,
    #[command(flatten)]
    pub native: NativeArgs,
    /// Offer all GPUs, or those with these indices or UUIDs, to native jobs that have --gpus
    ///
    /// All GPUs are those of NVIDIA or AMD that essaim can open, within CUDA_VISIBLE_DEVICES if that is set.
    #[arg(long, value_name = "GPU,…", num_args = 0..=1, require_equals = true, value_delimiter = ',', help_heading = NATIVE)]
    #[arg(hide_short_help = true)]
    pub gpus: Option<Vec<String>>,
    /// Offer this machine to native jobs that have `--needs TAG`, such as ssd (can be repeated)
    #[arg(long = "tag", value_name = "TAG", value_parser = tags, help_heading = NATIVE)]
    #[arg(hide_short_help = true)]
    pub tags: Vec<Tags>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[command(flatten)]
    pub http: HttpArgs,
    #[command(flatten)]
    pub invite: InviteArgs,
    /// Options that were given on the command line or in the environment.
    #[arg(skip)]
    pub typed: Typed,
}

/// Accept jobs from a web page and an HTTP API.
///
/// The command prints the address of the page, and runs until you press Ctrl-C. Other machines then
/// continue its unfinished jobs. /api/openapi.json at the same address describes the API.
#[derive(Debug, Args)]
pub struct Serve {
    /// Accept jobs on standard input instead, and write results to standard output
    ///
    /// The Python package `essaim` starts the command in this way. If the other program dies, other
    /// machines continue its jobs.
    #[arg(long)]
    pub stdio: bool,
    #[command(flatten)]
    pub http: HttpArgs,
    #[command(flatten)]
    pub invite: InviteArgs,
    #[command(flatten)]
    pub machine: ThisMachine,
}

/// Options for this machine's part in a job of its user.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "This machine")]
pub struct ThisMachine {
    /// Use N cores of this machine, or only other machines if N is 0 [default: all cores]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(0..=1024))]
    #[arg(alias = "cores")]
    pub cpus: Option<u16>,
    /// Lend the cores that your own job does not need to other people until the command exits
    #[arg(long)]
    pub lend: bool,
    /// Extra isolation for programs on this machine: separate processes (`process`) or `none`
    ///
    /// In both cases, WebAssembly prevents the programs from reading your files and using the
    /// network. On Linux, `process` adds a second barrier, which the operating system enforces.
    /// Native programs, and programs of other people, always run in separate processes.
    #[arg(long, value_name = "KIND", default_value = "process", hide_short_help = true)]
    pub sandbox: SandboxArg,
    #[command(flatten)]
    pub ssh: SshArgs,
    #[command(flatten)]
    pub native: NativeArgs,
}

/// Options that decide where a job's outputs are written.
#[derive(Debug, Clone, Default, Args)]
#[command(next_help_heading = "Output")]
pub struct Out {
    /// Print outputs as soon as they arrive, instead of in the order of the input
    #[arg(long)]
    pub unordered: bool,
    /// Print outputs in the order of the input, which is the default
    #[arg(long, short = 'k', overrides_with = "unordered", hide_short_help = true)]
    pub keep_order: bool,
    /// Begin each line of the output with the value that it belongs to, and a TAB
    ///
    /// If the input is a range or whole files, the lines begin with the range or the file name, and
    /// otherwise with the number of the chunk. If two files have one name, all are named with their
    /// folders. The outputs are not combined into one result, even if the program can do so.
    #[arg(long, conflicts_with = "results")]
    pub tag: bool,
    /// Print one table (CSV), in which each row has the values of a run and then its output
    ///
    /// The program prints one or more rows, whose cells are separated by commas or TABs. The table
    /// begins with the names from --header, and those from --out-header or `result`. A cell that a
    /// spreadsheet would take for a formula gets an apostrophe in front.
    #[arg(long, conflicts_with_all = ["results", "tag"])]
    pub out_csv: bool,
    /// Print the first N lines of the outputs only once, because each output repeats this heading
    ///
    /// An output that begins with other lines is an error, unless it is empty. In VCF, GFF and SAM,
    /// 1 stands for the whole heading.
    #[arg(long, value_name = "N", value_parser = values::positive, conflicts_with = "results")]
    pub out_header: Option<std::num::NonZeroU64>,
    /// Write the output to FILE instead of standard output
    ///
    /// FILE appears only when the output is complete. Until then, an existing file remains
    /// unchanged. After `essaim run --halt never`, the output is complete without the failed chunks
    /// of the input. If all chunks have failed, FILE remains unchanged. `-` is standard output.
    ///
    /// No option may replace an input, a data file, the program or another output.
    #[arg(long = "out", short, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Write the output for each chunk of the input to a separate file in the folder DIR
    ///
    /// The outputs are not combined into one result, even if the program can do so.
    ///
    /// The name of each file begins with the number of the chunk, so the files sort in the order of
    /// the input. If the chunk is a value, a range of integers or a whole file, the name also
    /// contains the value, the range or the file name, as in `000007-0.25`. If a chunk has failed,
    /// the name ends with `.err`, and the file contains the error message. The end of what the
    /// program has written to standard error is in a file whose name ends with `.stderr`. Each file
    /// appears only when it is complete.
    ///
    /// If the job was started with --out-file or --collect, the name is that of a folder with these
    /// files. What the program has printed is then in a file whose name ends with `.stdout`.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["unordered", "out"])]
    pub results: Option<PathBuf>,
    /// Write a log to FILE, with one line for each finished chunk of the input
    ///
    /// The log has the format of GNU parallel's job log. Its columns are Seq, Host, Starttime,
    /// JobRuntime, Send, Receive, Exitval, Signal and Command.
    ///
    /// Seq counts the chunks from 1, like {#}. Host is the identifier of the machine that
    /// ran the program, with the name of the machine if it has one. JobRuntime is the CPU time in
    /// seconds; if several outputs arrive together, it is the mean of their CPU times. Starttime is
    /// the time at which the output arrived, minus JobRuntime. Both columns contain `-` if the time
    /// is not known. Exitval is the exit status of a failed chunk, and 0 for each status of --ok.
    /// If the program was stopped, Exitval is -1, and Signal is 6 after a trap, 9 for lack of
    /// memory, 11 after a stack overflow, and 15 at another limit.
    ///
    /// +FILE appends to an existing log, and `-` is standard output. After `essaim attach`, the log
    /// has one line for each chunk, too.
    #[arg(long, alias = "job-log", value_name = "FILE")]
    pub joblog: Option<PathBuf>,
}

/// Condition under which this machine lends cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum WhenArg {
    /// Lend cores at any time
    Always,
    /// Lend only those cores that no other program needs at the moment
    Idle,
}

/// Isolation of programs, in addition to the WebAssembly sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SandboxArg {
    /// Run programs in separate processes, with additional restrictions on Linux
    Process,
    /// Run programs inside essaim's own process, isolated only by WebAssembly
    None,
}

/// Continue an interrupted job, and print its complete output.
///
/// A job can be continued after Ctrl-C, after a crash, and after the disk was full. Work whose
/// output has already arrived on this machine is not done again. If the job has ended, its output
/// is printed again, as long as this machine still has it.
///
/// Otherwise the output goes where `essaim run` was told to write it, with -o, --results, --joblog,
/// --tag, --unordered, --out-file and --collect, in whatever folder you are now. Options that you
/// give here replace those: `-o -` prints the output. Jobs of essaim 0.1.0 need them again.
///
/// With --key, you can also continue a job that was submitted on another machine. essaim then gets
/// the job from the machines that have worked on it.
#[derive(Debug, Args)]
pub struct Attach {
    /// Identifier of the job, as printed by `essaim jobs` (the first four digits are enough)
    #[arg(value_name = "JOB")]
    pub job: String,
    /// Secret key file (author.key), copied from the machine that submitted the job
    ///
    /// The key is needed only if the job was not submitted on this machine. On the other machine,
    /// it is usually in the file ~/.local/share/essaim/1/author.key.
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    #[command(flatten)]
    pub machine: ThisMachine,
    #[command(flatten)]
    pub out: Out,
}

/// Print the outputs that have already arrived on this machine.
///
/// The command does not use the network. `essaim attach` gets the rest of the output. If the
/// program combines all outputs into one result, nothing is printed until all outputs have arrived.
/// The output of an ended job is printed again, as long as this machine still has it.
#[derive(Debug, Args)]
pub struct Results {
    /// Identifier of the job, as printed by `essaim jobs` (the first four digits are enough)
    #[arg(value_name = "JOB")]
    pub job: String,
    #[command(flatten)]
    pub out: Out,
}

/// Cancel a job on all machines.
///
/// A cancelled job cannot be continued. Your input files remain unchanged. With --key, you can also
/// cancel a job that was submitted on another machine.
#[derive(Debug, Args)]
pub struct Cancel {
    /// Identifier of the job, as printed by `essaim jobs` (the first four digits are enough)
    #[arg(value_name = "JOB")]
    pub job: String,
    /// Secret key file (author.key), copied from the machine that submitted the job
    ///
    /// The key is needed only if the job was not submitted on this machine. On the other machine,
    /// it is usually in the file ~/.local/share/essaim/1/author.key.
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
}

/// Explain why a job is stuck or has failed.
///
/// The command also suggests what you can do about it. Without JOB, the command explains all of
/// your unfinished jobs. If there are none, it explains the job that finished last. Each
/// explanation names the machines involved, and quotes their error messages. With --json, each
/// reason is printed as one line of JSON.
#[derive(Debug, Args)]
pub struct Explain {
    /// Identifier of the job, or at least its first four digits [default: all unfinished jobs]
    #[arg(value_name = "JOB")]
    pub job: Option<String>,
    /// Explain only what happened to chunk number CHUNK of the input, counted from 0
    #[arg(value_name = "CHUNK")]
    pub chunk: Option<u32>,
}

/// Print what the running and the failed chunks of a job have written.
///
/// The command shows the last 256 KiB of standard output, of standard error and of each file of
/// --log, from whichever machine runs the chunk. Those of the last 32 failures stay after the job.
/// Logs are no results: nobody checks them, and a line says if a part is left out.
#[derive(Debug, Args)]
pub struct Logs {
    /// Identifier of the job, or at least its first four digits [default: the latest job]
    #[arg(value_name = "JOB")]
    pub job: Option<String>,
    /// Print only the logs of chunk number CHUNK of the input, counted from 0
    #[arg(value_name = "CHUNK")]
    pub chunk: Option<u32>,
    /// Go on printing new lines until the job or the chunk has ended
    #[arg(long, short)]
    pub follow: bool,
}

/// List the machines that lend their processor cores.
///
/// The column TRUST shows how many results of a machine were checked and found right in your jobs
/// (see `essaim run --trust`). A machine can be banned because of wrong results. It then gets no
/// work from you for thirty days. Banned machines are listed, too.
#[derive(Debug, Args)]
pub struct Peers {
    /// Search for other machines for at most TIME
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = search_time)]
    pub within: Duration,

    /// Lift the ban on the machine with the identifier PEER, which has returned wrong results
    ///
    /// `essaim peers` prints the identifiers. The first few characters are enough.
    #[arg(long, value_name = "PEER", value_parser = NonEmptyStringValueParser::new())]
    pub forgive: Option<String>,
    /// Never check results from the machine with the identifier PEER, because it is your own
    ///
    /// `essaim peers` prints the identifiers. The first few characters are enough.
    #[arg(long, value_name = "PEER", conflicts_with = "forgive")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub mine: Option<String>,
    /// Resume checking results from the machine with the identifier PEER (undoes --mine)
    #[arg(long, value_name = "PEER", conflicts_with_all = ["forgive", "mine"])]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub not_mine: Option<String>,
}
