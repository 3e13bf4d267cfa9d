//! Arguments of the command `essaim exec`.

use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use clap::{ArgMatches, Args, Command, FromArgMatches};
use essaim_base::saved::text::{decode_string, is_wide};
use essaim_jobs::archive::INDEX_BYTES;
use essaim_jobs::bounds::DATA_FILES;
use essaim_net::SwarmName;
use essaim_run::{ExecFiles, Given, InputOptions, JobSpec, Row, RunOptions, Settings, TABLE};

use super::ThisMachine;
use super::job::{JobOptions, argument};
use crate::fail::{Fail, cannot};
use crate::format::size;

/// Options of `essaim run` that a step has, too, each with its help here.
const ROWS: [(&str, &str); 17] = [
    ("as-here", "Show other machines your whole project, even with --in"),
    ("serve", "Let other machines read and change PATH, too (can be repeated)"),
    ("discard", "Run it in a folder of its own, and save only the files of --out and --log"),
    ("checkpoint", "Keep copies of PATH, in which it saves its progress"),
    ("keep", "Delete a detached step on its machines if you stay away for TIME [default: never]"),
    ("gpus", "Give the step N GPUs, or a part of one, such as 0.5"),
    ("memory", "Limit the step to SIZE of memory [default: as much as it needs]"),
    ("timeout", "Limit the step to TIME of CPU time [default: none; WebAssembly: 60s]"),
    (
        "max-output",
        "Limit what the step prints and returns to SIZE [default: none; checked results: 64MiB]",
    ),
    ("env", "Set an environment variable, or pass that of your shell (can be repeated)"),
    ("with", "Add an environment or a command to your software (can be repeated)"),
    ("no-software", "Let other machines run their own programs"),
    ("needs", "Use only machines that have joined with `--tag TAG` (can be repeated)"),
    ("seed", "Repeat the random numbers and the clock of WebAssembly, as `essaim run` does"),
    ("strict", "Make the floating-point results of WebAssembly identical on all processors"),
    ("trust", "Check the result of WebAssembly as `essaim run` does"),
    ("copies", "Run WebAssembly on N machines, and accept the output only if all agree"),
];
/// Settings of `essaim run` that hold for steps, too.
const SETTINGS: [&str; 5] = ["trust", "copies", "wrong-below", "as-here", "serve"];

const EXAMPLES: &str = "\
Examples:
  essaim exec -S n1,n2 -- cc -c a.c
  essaim exec -S n1,n2 -- sh -c 'xz <big.log >big.xz'
  essaim exec --detach -S n1 --checkpoint ckpt -- python train.py";

const TOPICS: &str = "\
In a Makefile, for `make -j 500`:
  %.o: %.c
          essaim exec -n -S n1,n2 -- cc -c $<

Many steps: They share the running essaim if it fits. Otherwise the first step
starts one, which logs in to the hosts once, and ends within a minute of the
last step. `essaim top` shows the steps.

While this machine sleeps: A step that has run on a host for ten seconds goes
on, and waits a day for you. Further steps start when this machine is back.

Checkpoints: essaim copies each save in the PATH of --checkpoint, which can be
repeated, to other machines. A step that runs again finds the latest copy, which
also comes home after a failure or Ctrl-C. Before a machine leaves, the command
gets SIGTERM, and five seconds to save.

Exit status: That of the command; 125 if essaim cannot run it or save its
outputs, and 2 if the command line is wrong.";

/// Run one command on the best machine, as a step of a pipeline.
///
/// The command runs as it would here: in your folder, with your files, software and variables. It
/// prints and ends in the same way, and Ctrl-C ends it. Its changes come home, all or none.
///
/// COMMAND is a command of the system, a path to an executable or a script, or a WebAssembly file
/// (.wasm or .wat). No shell reads its arguments. All but WebAssembly run only on this machine, on
/// the hosts of -S, and on those machines of a private swarm that run `essaim join --native`.
#[derive(Debug, Clone, Args)]
#[command(
    override_usage = "essaim exec [OPTIONS] -- COMMAND...",
    after_help = EXAMPLES,
    after_long_help = format!("{EXAMPLES}\n\n{TOPICS}"),
    mut_arg("native", |native| native.hide(true)),
    mut_arg("lend", |lend| lend.hide(true)),
    mut_arg("sandbox", |sandbox| sandbox.hide(true))
)]
pub struct Exec {
    /// Show other machines only these files and folders of your project
    ///
    /// A command that looks for others runs on this machine. WebAssembly gets only these, at the same
    /// relative paths.
    #[arg(long = "in", value_name = "PATH", num_args = 0..)]
    pub inputs: Option<Vec<String>>,
    /// Add the paths that FILE lists to those of --in
    ///
    /// This is for more names than fit on a command line. FILE has one per line, or a zero byte
    /// after each, as `find -print0` writes them.
    #[arg(long = "in-from", value_name = "FILE", hide_short_help = true)]
    pub input_lists: Vec<PathBuf>,
    /// Expect these files and folders as results
    ///
    /// After a success, a missing one is an error. Their folders are made first, unless you give --as-here.
    #[arg(long = "out", value_name = "PATH", num_args = 0..)]
    pub outputs: Vec<String>,
    /// Name further results, which may be missing
    #[arg(long = "log", value_name = "PATH", num_args = 0..)]
    pub logs: Vec<String>,
    /// Leave it to other machines, and print the job's name
    ///
    /// The step waits for a free core on the hosts of -S, or in your private swarm, and this
    /// machine can be switched off. Your project and your software are sent
    /// first. `essaim attach` prints the step's output, brings its files, and ends with its exit
    /// status.
    #[arg(long, conflicts_with = "node")]
    pub detach: bool,
    /// Leave standard input unread, as `ssh -n` does
    ///
    /// Otherwise a file or a pipe is read to its end before the command starts.
    #[arg(long, short = 'n')]
    pub no_stdin: bool,
    /// Call the step NAME in messages and in `essaim top` [default: its first output]
    #[arg(long, value_name = "NAME")]
    pub step: Option<String>,
    /// Give the step N cores, for a program with threads [default: 1]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..))]
    pub cores: Option<u8>,
    #[command(flatten)]
    pub given: StepOptions,
    #[command(flatten)]
    pub machine: ThisMachine,
    /// Be the node for steps with these options, which may be native ones
    #[arg(long, value_name = "NATIVE", hide = true)]
    pub node: Option<bool>,
    /// Let that node wait for the next build
    #[arg(long, hide = true)]
    pub for_builds: bool,
    /// Command and its arguments, given after `--` on the command line.
    #[arg(skip)]
    pub command: Vec<String>,
}

/// Options of a step that are rows of the library's table.
#[derive(Clone, Debug)]
pub struct StepOptions(JobOptions);

fn rows() -> impl Iterator<Item = (&'static Row, &'static str)> {
    ROWS.into_iter()
        .filter_map(|(name, help)| Some((TABLE.iter().find(|row| row.name == name)?, help)))
}

impl Args for StepOptions {
    fn augment_args(verb: Command) -> Command {
        verb.args(
            rows().map(|(row, help)| {
                argument(row).help(help).long_help(None).hide_default_value(true)
            }),
        )
    }

    fn augment_args_for_update(verb: Command) -> Command {
        StepOptions::augment_args(verb)
    }
}

impl FromArgMatches for StepOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<StepOptions, clap::Error> {
        Ok(StepOptions(JobOptions::of(matches, rows().map(|(row, _)| row))))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        StepOptions::from_arg_matches(matches).map(|typed| *self = typed)
    }
}

impl Exec {
    /// True unless the command is WebAssembly.
    pub fn is_native(&self) -> bool {
        let extension = self.command.first().and_then(|program| Path::new(program).extension());
        self.node
            .unwrap_or(extension.is_none_or(|extension| extension != "wasm" && extension != "wat"))
    }

    /// Returns the options of the step in a swarm.
    ///
    /// # Errors
    /// Returns an error if there is no command, or if the options do not fit it.
    pub fn run_options(&self, swarm: &SwarmName) -> Result<RunOptions, Fail> {
        let Some((program, args)) = self.command.split_first() else {
            return Err(Fail::new(
                "there is no command",
                "write it after `--`, as in `essaim exec -- ls -l`",
            )
            .wrong_use());
        };
        let mut given = self.given.0.0.clone();
        let program = PathBuf::from(program);
        if self.is_native() {
            given.parse("native", &"true".into())?;
        }
        self.cores.iter().try_for_each(|cores| given.parse("cores", &cores.to_string().into()))?;
        let mut run = step_options(JobSpec::new(program).args(args.to_vec()), given, swarm)?;
        run.detach = self.detach;

        run.names_inputs = self.inputs.is_some() || !self.input_lists.is_empty();
        Ok(run)
    }

    /// Returns the files of the step.
    ///
    /// # Errors
    /// Returns an error if a list of inputs cannot be read.
    pub fn files(&self) -> Result<ExecFiles, Fail> {
        let mut inputs = self.inputs.clone().unwrap_or_default();
        for list in &self.input_lists {
            let hint = "--in-from takes a text file with one path per line";
            inputs.extend(paths_in(list).map_err(|error| cannot("read", list, error, hint))?);
        }
        Ok(ExecFiles { inputs, outputs: self.outputs.clone(), logs: self.logs.clone() })
    }
}

/// Returns the options of a step of this command in a swarm. The user's settings complete those that are `given`.
///
/// # Errors
/// Returns an error if the settings cannot be read, or if the options do not fit the program.
pub fn step_options(spec: JobSpec, given: Given, swarm: &SwarmName) -> Result<RunOptions, Fail> {
    let mut settings = Settings::read()?;
    let of_run = settings.table.get_mut("run").and_then(|run| run.as_table_mut());
    of_run.into_iter().for_each(|run| run.retain(|name, _| SETTINGS.contains(&name)));
    let mut run = settings.choose_for(InputOptions::default(), spec, given, swarm)?;
    run.is_of_command = true;
    run.is_of_user = true;
    Ok(run)
}

/// Returns the paths that a file lists. Spaces around a line count only if a file has them in its name.
fn paths_in(list: &Path) -> io::Result<Vec<String>> {
    let most = INDEX_BYTES as u64;
    let mut saved = Vec::new();
    File::open(list)?.take(most + 1).read_to_end(&mut saved)?;
    if saved.len() > INDEX_BYTES {
        return Err(io::Error::other(format!("it has more than {}", size(most))));
    }
    let (text, end) = if saved.contains(&0) && !is_wide(&saved) {
        (String::from_utf8(saved).map_err(io::Error::other)?, '\0')
    } else {
        (decode_string(saved).map_err(|wrong| io::Error::other(wrong.message))?, '\n')
    };
    let is_exact = |path: &str| end == '\0' || path == path.trim() || Path::new(path).exists();
    let paths = text.split(end).map(|path| if is_exact(path) { path } else { path.trim() });
    let paths = paths.filter(|path| !path.is_empty());
    if paths.clone().count() > DATA_FILES {
        return Err(io::Error::other(format!("it has more than {DATA_FILES} paths")));
    }
    Ok(paths.map(str::to_owned).collect())
}
