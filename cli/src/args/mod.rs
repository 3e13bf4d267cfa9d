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
mod spread;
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
use self::native::{Freedoms, NATIVE, Tags};
use self::parallel::Parallel;
use self::programs::{Install, ListPrograms, Uninstall};
use self::service::ServiceArgs;
use self::swarm::{Pair, SwarmKeys};
use self::values::{chunk_time, keep, memory, parsed, search_time, tags};
use crate::shell;

pub use self::convert::{Typed, job_options};
pub use self::definition::{command, manual};
pub use self::exec::{Exec, step_options};
pub use self::global::Global;
pub use self::hosts::{ClusterArgs, SshArgs};
pub use self::parsing::parse;
pub use self::run::{Reduce, Run};
pub use self::spread::Spread;

/// Short help of the option `--native` of `essaim join`.
const JOIN_NATIVE_HELP: &str = "Let your private swarm run any program here";
/// Details of the option `--native` of `essaim join`.
const JOIN_NATIVE_DETAILS: &str = "Everybody with the swarm's key can then run commands here, not only \
     WebAssembly. They are confined, but less safely: see docs/sandbox.md.";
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
    Join(Box<Join>),
    Service(ServiceArgs),
    Run(Box<Run>),
    Exec(Box<Exec>),
    Parallel(Parallel),
    Spread(Box<Spread>),
    New(New),
    Install(Install),
    Programs(ListPrograms),
    Uninstall(Uninstall),
    /// List your unfinished jobs, and those that ended last
    ///
    /// If other machines continue a job without you, they are asked how far it is, which does not
    /// disturb it. For a detached job on the hosts of -S, essaim logs in there again.
    Jobs,
    Attach(Attach),
    Results(Results),
    Cancel(Cancel),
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
    /// Print all settings, and where each value comes from
    ///
    /// A value comes from the command line, the environment, the file essaim.toml, or essaim's
    /// defaults. The first line has the path of that file, and you can copy the other lines into
    /// it.
    Config {
        /// Values of all options, formatted as a settings file.
        #[arg(skip)]
        text: String,
    },
    Clean(Clean),
    Shell(Setup),
    Serve(Serve),
    Open(Open),
    Invite(Invite),
    /// Show which jobs use this machine's cores
    ///
    /// The command also shows why the machine lends fewer cores than it could, the CPU time that it
    /// has given, by day, person and program, and your link for volunteers. If essaim is not
    /// lending here, it shows only the last two, and ends with the exit status 1.
    Status,
    /// Stop lending until `essaim resume`
    ///
    /// The running chunks of other people are suspended until then.
    Pause,
    /// Lend again after `essaim pause`
    Resume,
    Stop(Stop),
}

impl Command {
    /// True if the verb cannot do its work while a node of another version runs. A step finds that out
    /// by itself, when it needs a node.
    pub fn needs_nodes(&self) -> bool {
        match self {
            // These replace, end or examine such a node.
            Command::Service(_) | Command::Doctor(_) => false,
            Command::Stop(stop) => stop.job.is_some(),
            Command::New(_)
            | Command::Install(_)
            | Command::Programs(_)
            | Command::Uninstall(_)
            | Command::Pair(_)
            | Command::Swarm(_)
            | Command::Bench(_)
            | Command::Config { .. }
            | Command::Shell(_) => false,
            _ => true,
        }
    }
}

/// Stop lending when the running chunks are finished
///
/// Running chunks take as long as they need, unless they have a checkpoint; `essaim status` shows
/// them. The others go to other machines. `essaim join` or `essaim serve` then exits, and leaves
/// your own jobs as after Ctrl-C.
#[derive(Debug, Args)]
pub struct Stop {
    /// Move only this job off this machine, at once
    ///
    /// JOB is another person's, as `essaim status` names it. `essaim cancel` ends your own.
    pub job: Option<String>,
    /// End the running chunks at once; other machines run them again
    #[arg(long)]
    pub now: bool,
}

/// Create a folder with a small Rust program to run and extend.
#[derive(Debug, Args)]
pub struct New {
    /// Name of the program and of its folder, or a path that ends with it
    #[arg(value_name = "NAME")]
    pub path: PathBuf,
}

/// Check this machine for problems, and suggest solutions
///
/// The command checks the keys, disk, network, sandbox, limits and clock of this machine.
#[derive(Debug, Args)]
pub struct Doctor {
    /// First repair a damaged home
    ///
    /// Keys, installed programs, and unfinished jobs with their outputs are kept. Nothing is
    /// deleted: files that cannot be used any more, such as a truncated database, move to the
    /// folder `lost` in the home.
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
    /// Delete only the saved outputs of this ended job
    ///
    /// The first four digits are enough.
    #[arg(value_name = "JOB")]
    pub job: Option<String>,
    /// Show how much space would be freed, and delete nothing
    #[arg(long, short = 'n')]
    pub dry_run: bool,
    /// Only forget what essaim has learned for this project
    ///
    /// That is the paths that it serves, which `essaim explain` lists, and the programs that
    /// `essaim spread` sends.
    #[arg(long, conflicts_with = "job")]
    pub forget: bool,
}

/// Install tab completion and man pages.
///
/// The environment variable SHELL selects the shell: bash, zsh or fish. The command prints the path
/// of each file that it writes.
#[derive(Debug, Args)]
pub struct Setup {
    /// Only print the script for `bash`, `zsh`, `fish` or `powershell`, or the page for `man`
    #[arg(long, value_name = "KIND")]
    pub print: Option<shell::Kind>,
}

/// Lend this machine's cores to a swarm, or help through a link.
///
/// The command runs until you press Ctrl-C. It lends to your own machines after `essaim pair`, and to
/// everybody with --public. Programs of other people run in a sandbox. They cannot read your files,
/// use the network or start other programs, and their memory and running time are limited.
#[derive(Debug, Args)]
#[command(mut_arg("native", |option| option.help(JOIN_NATIVE_HELP)
    .long_help(format!("{JOIN_NATIVE_HELP}\n\n{JOIN_NATIVE_DETAILS}"))))]
pub struct Join {
    /// Work only for the person who has made this link
    ///
    /// LINK can be a file with the link. This machine gets only WebAssembly jobs, and the command
    /// ends with the link. Beyond the local network, it finds the person on BitTorrent's public
    /// DHT, if you agree when asked, or add --internet.
    #[arg(value_name = "LINK")]
    pub link: Option<String>,
    /// With LINK, tell its author your NAME, and agree to be thanked by it in public
    #[arg(long, value_name = "NAME", value_parser = invite::text::<NAME_BYTES>, requires = "link", hide_short_help = true)]
    pub thank_me_as: Option<String>,
    /// Lend at most N cores [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    pub cpus: Option<u16>,
    /// Lend `always`, or only cores that are `idle`
    ///
    /// With `idle`, essaim leaves a core within a second when another program needs it.
    #[arg(long, value_name = "WHEN", default_value = "always")]
    pub when: WhenArg,
    /// Run other people's programs with the nice value N, from 0 to 19
    ///
    /// With 19, they hardly get any time while other programs use all cores. With 0, they get an
    /// equal share.
    #[arg(long, value_name = "N", default_value_t = 19)]
    #[arg(value_parser = clap::value_parser!(u8).range(0..=19))]
    pub nice: u8,
    /// Lend only at hours such as "mon-fri 19:00-07:00"
    ///
    /// The hours are local time, and the days can be left out. The option can be repeated.
    #[arg(long, value_name = "RANGE", value_parser = parsed::<HourRange>)]
    pub hours: Vec<HourRange>,
    /// Lend cores even while this machine runs on battery power
    #[arg(long)]
    pub on_battery: bool,
    /// Lend at most SIZE of memory, such as 4GiB [default: half of it]
    #[arg(long, value_name = "SIZE", value_parser = memory)]
    pub memory: Option<u64>,
    /// Allow each chunk at most TIME of CPU time [default: no limit]
    ///
    /// A native job without --timeout gets this limit. Other jobs are refused if theirs is higher.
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
    /// This option and --never-authors can be repeated. The digits before the `@` decide, as
    /// anybody can choose any name. A person who has never asked this machine needs the whole
    /// public key, which `essaim run -v` prints.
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
    #[command(flatten)]
    pub freedoms: Freedoms,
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
    /// Accept jobs on standard input instead
    ///
    /// The results go to standard output. The Python package starts the command in this way. If the
    /// other program dies, other machines continue its jobs.
    #[arg(long)]
    pub stdio: bool,
    /// Use no swarm, whatever the settings are. The Python package prepares its interpreters so.
    #[arg(long, hide = true)]
    pub offline: bool,
    /// Work as with --native, unless strangers or volunteers take part. It is the default of the Python package.
    #[arg(long, hide = true)]
    pub native_if_private: bool,
    #[command(flatten)]
    pub http: HttpArgs,
    #[command(flatten)]
    pub invite: InviteArgs,
    #[command(flatten)]
    pub machine: ThisMachine,
    #[command(flatten)]
    pub freedoms: Freedoms,
}

/// Options for this machine's part in a job of its user.
#[derive(Debug, Clone, Args)]
#[command(next_help_heading = "This machine")]
pub struct ThisMachine {
    /// Use N cores of this machine; 0 uses only others [default: all]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(0..=1024))]
    pub cpus: Option<u16>,
    /// Lend the cores that your own job does not need
    #[arg(long)]
    pub lend: bool,
    /// Isolate programs on this machine further, or not
    ///
    /// WebAssembly alone keeps them from your files and the network. Native programs, and those of
    /// other people, always get their own processes.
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
    /// Print outputs as they arrive, in any order
    #[arg(long)]
    pub unordered: bool,
    /// Print outputs in the order of the input, which is the default
    #[arg(long, short = 'k', overrides_with = "unordered", hide_short_help = true)]
    pub keep_order: bool,
    /// Begin each line with its value and a TAB
    ///
    /// Without values, that is the range, the file's name, or the chunk's number. The outputs are
    /// not combined into one result.
    #[arg(long, conflicts_with = "results")]
    pub tag: bool,
    /// Print a CSV table of the values and their outputs
    ///
    /// The program prints rows whose cells are separated by commas or TABs. The table begins with
    /// the names from --header, and those from --out-header or `result`. A cell that looks like a
    /// formula gets an apostrophe in front.
    #[arg(long, conflicts_with_all = ["results", "tag"])]
    pub out_csv: bool,
    /// Print the outputs' heading of N lines only once
    ///
    /// An output that begins with other lines is an error, unless it is empty. In VCF, GFF and SAM,
    /// 1 stands for the whole heading.
    #[arg(long, value_name = "N", value_parser = values::positive, conflicts_with = "results")]
    pub out_header: Option<std::num::NonZeroU64>,
    /// Write the output to FILE
    ///
    /// FILE is replaced only when the output is complete, which with `--halt never` needs one chunk
    /// that has succeeded. `-` is standard output. No option may replace an input, the program or
    /// another output.
    #[arg(long = "out", short, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Write each chunk's output to a file in DIR
    ///
    /// The names sort in the order of the input, and have the value, range or file name, as in
    /// `000007-0.25`. Each file appears when it is complete. NAME.err has the error of a failed
    /// chunk, and NAME.stderr the end of standard error. With --out-file or --collect, NAME is a
    /// folder, and NAME.stdout has what was printed. Outputs are not combined.
    #[arg(long, value_name = "DIR", conflicts_with_all = ["unordered", "out"])]
    pub results: Option<PathBuf>,
    /// Write GNU parallel's job log, with a line per chunk
    ///
    /// +FILE appends, and `-` is standard output. Seq is {#}, and Host the machine. JobRuntime is
    /// the CPU time in seconds (the mean, for outputs that arrive together), and Starttime the
    /// arrival minus that; `-` is unknown. Exitval is 0 for each status of --ok. For a stopped
    /// program, it is -1, and Signal is 6 after a trap, 9 for lack of memory, 11 after a stack
    /// overflow, and 15 at another limit.
    #[arg(long, value_name = "FILE")]
    pub joblog: Option<PathBuf>,
}

/// Condition under which this machine lends cores.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum WhenArg {
    /// Lend cores at any time
    Always,
    /// Lend only cores that no other program needs
    Idle,
}

/// Isolation of programs, in addition to the WebAssembly sandbox.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum SandboxArg {
    /// Use separate processes, which Linux confines
    Process,
    /// Use essaim's own process
    None,
}

/// Get the output of a detached or interrupted job.
///
/// A job can be continued after --detach, Ctrl-C, a crash, or a full disk. Chunks whose output has
/// arrived here do not run again. The output of an ended job is printed again, as long as this
/// machine has it. For a detached step, the command also brings its files, and ends with its exit
/// status.
///
/// The output goes where `essaim run` was told to write it, with -o, --results, --joblog, --tag,
/// --unordered, --out-file and --collect, in whatever folder you are now. Options that you give
/// here replace those: `-o -` prints the output.
#[derive(Debug, Args)]
pub struct Attach {
    /// Job from `essaim jobs`; four digits are enough
    #[arg(value_name = "JOB")]
    pub job: String,
    /// Author's key, for a job from another machine
    ///
    /// Copy it from the machine that submitted the job, where it is usually
    /// ~/.local/share/essaim/1/author.key. It is secret.
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    #[command(flatten)]
    pub machine: ThisMachine,
    #[command(flatten)]
    pub out: Out,
}

/// Print the outputs that have already arrived.
///
/// The command does not use the network; `essaim attach` gets the rest. If the program combines all
/// outputs into one result, nothing is printed until all have arrived. The output of an ended job
/// is printed again, as long as this machine has it.
#[derive(Debug, Args)]
pub struct Results {
    /// Job from `essaim jobs`; four digits are enough
    #[arg(value_name = "JOB")]
    pub job: String,
    #[command(flatten)]
    pub out: Out,
}

/// Cancel a job on all machines.
///
/// A cancelled job cannot be continued. Your input files remain unchanged.
#[derive(Debug, Args)]
pub struct Cancel {
    /// Job from `essaim jobs`; four digits are enough
    #[arg(value_name = "JOB")]
    pub job: String,
    /// Author's key, for a job from another machine
    ///
    /// Copy it from the machine that submitted the job, where it is usually
    /// ~/.local/share/essaim/1/author.key. It is secret.
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
}

/// Explain why a job is stuck or has failed.
///
/// Each explanation names the machines, quotes their errors, and says what you can do. If no job is
/// unfinished, the command explains the one that ended last. It also lists the paths that essaim has
/// learned to serve for this project. With --json, each reason is one line.
#[derive(Debug, Args)]
pub struct Explain {
    /// Job, or its first four digits; without it, all unfinished jobs
    #[arg(value_name = "JOB")]
    pub job: Option<String>,
    /// Explain only this chunk, counted from 0
    #[arg(value_name = "CHUNK")]
    pub chunk: Option<u32>,
}

/// Print what a job's running and failed chunks have written.
///
/// The command shows the last 256 KiB of standard output, of standard error and of each file of
/// --log, from whichever machine runs the chunk. Those of the last 32 failures stay after the job.
/// Logs are no results: nobody checks them, and a line says if a part is left out.
#[derive(Debug, Args)]
pub struct Logs {
    /// Job, or its first four digits; without it, the latest job
    #[arg(value_name = "JOB")]
    pub job: Option<String>,
    /// Print only the logs of this chunk, counted from 0
    #[arg(value_name = "CHUNK")]
    pub chunk: Option<u32>,
    /// Go on printing new lines until the job or the chunk has ended
    #[arg(long, short)]
    pub follow: bool,
}

/// List the machines that lend their cores.
///
/// The column TRUST shows how many results of a machine were checked and found right in your jobs
/// (see `essaim run --trust`). After wrong results, a machine can be banned from your jobs for
/// thirty days. Banned machines are listed, too.
#[derive(Debug, Args)]
pub struct Peers {
    /// Search for other machines for at most TIME
    #[arg(long, value_name = "TIME", default_value = "5s", value_parser = search_time)]
    pub within: Duration,

    /// Lift the ban on a machine that has returned wrong results
    ///
    /// MACHINE is the beginning of an identifier in the list.
    #[arg(long, value_name = "MACHINE", value_parser = NonEmptyStringValueParser::new())]
    pub forgive: Option<String>,
    /// Never check the results of MACHINE, as it is your own
    #[arg(long, value_name = "MACHINE", conflicts_with = "forgive")]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub mine: Option<String>,
    /// Check its results again (undoes --mine)
    #[arg(long, value_name = "MACHINE", conflicts_with_all = ["forgive", "mine"])]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    pub not_mine: Option<String>,
}
