//! Messages for mistakes on the command line that clap does not find, or describes badly.

use std::ffi::OsString;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use essaim_jobs::Diagnostic;

use super::bench::Own;
use super::service::{ServiceAction, ServiceArgs};
use super::{Command, SandboxArg, ThisMachine};

/// Options of GNU parallel that `essaim run` does not have, each with a hint on its replacement.
const OF_PARALLEL: &[(&[&str], &str)] = &[
    (
        &["-j", "--jobs", "-P", "--max-procs"],
        "--cpus N sets the number of this machine's cores; other machines help on their own terms",
    ),
    (
        &["--pipe", "--spreadstdin", "--pipe-part", "--pipepart", "--round-robin", "--rr"],
        "leave it out: without `:::`, essaim always splits its standard input, or the input files",
    ),
    (&["-m", "-X", "--xargs", "-L", "-l", "--max-lines"], "-N 10 passes ten values at once"),
    (&["-d"], "a list after `::::` has one value per line, or with --null per zero byte"),
    (&["--regexp"], "leave it out: --recstart and --recend take plain text"),
    (
        &["--cat", "--fifo"],
        "leave it out: the program can open its standard input as the file /dev/stdin",
    ),
    (
        &["--eta", "--bar", "--progress"],
        "leave it out: a terminal shows the progress anyway, and `essaim top` shows more",
    ),
    (
        &["--link", "--xapply"],
        "`:::+` links a list of values to the list before it, as in `::: a b :::+ 1 2`",
    ),
    (
        &["-a", "--arg-file"],
        "`:::: FILE` reads the values from a file, and `:::: -` from standard input",
    ),
    (
        &["-I", "-i", "--replace", "-U", "--rpl", "--plus"],
        "the placeholders for values are always {} {.} {/} {//} {/.} {#} {1} and so on",
    ),
    (&["--skip-first-line"], "--header 1 takes the first line for the heading"),
    (&["--tagstring", "--ctag"], "--tag begins each line of the output with the value"),
    (
        &["-u", "--ungroup", "--group"],
        "--unordered prints each output as soon as it arrives, and --line-buffer each line",
    ),
    (&["--files", "--output-as-files"], "--results DIR writes each output to a file of its own"),
    (
        &["--resume-failed", "--retry-failed"],
        "leave it out: the same `essaim run` command runs only what failed; with --native, give --cache to each run",
    ),
    (
        &["--load", "--memfree", "--memsuspend", "--noswap", "--delay"],
        "leave it out: each machine runs only as many programs as it has cores and memory for",
    ),
    (&["--cleanup"], "leave it out: other machines keep no files of a chunk"),
    (&["--nice"], "`nice essaim run` lowers the priority of the program on this machine"),
    (
        &["--quote", "--will-cite", "--plain", "--gnu"],
        "leave it out: essaim has no such settings, and no shell changes the program's arguments",
    ),
];

/// Hints that replace those of [`OF_PARALLEL`] if the input is a text, and not values.
const FOR_TEXT: &[(&[&str], &str)] = &[
    (
        &["-L", "-l", "--max-lines"],
        "--lines 400 gives each chunk 400 lines; records of FASTA and FASTQ stay whole anyway",
    ),
    (&["-m", "-X", "--xargs"], "with `:::: -`, the lines are values, and -N 10 passes ten at once"),
    (&["-d"], "--delimiter TEXT splits the input only after TEXT"),
    (&["--skip-first-line"], "--header 1 gives each chunk the first line as its heading"),
];

/// Commands that concern this machine's cores, each with a hint for a user who names a job.
const WITHOUT_JOB: [(&str, &str); 3] = [
    ("pause", "a job cannot be paused; after Ctrl-C, `essaim attach JOB` continues it"),
    ("resume", "`essaim attach JOB` continues a job"),
    ("status", "`essaim jobs` and `essaim explain JOB` show the state of a job"),
];

/// Replaces clap's error by one with a hint if essaim knows what the user means. `words` are the
/// words of the command line, without the values, if it `has_values`.
pub fn explain(
    command: &mut clap::Command,
    words: &[OsString],
    has_values: bool,
    error: clap::Error,
) -> clap::Error {
    better(words, has_values, &error)
        .map(|better| of_verb(command, words, error.kind(), better))
        .unwrap_or(error)
}

/// Returns an error that shows the usage of the verb among `words`.
pub fn of_verb(
    command: &mut clap::Command,
    words: &[OsString],
    kind: ErrorKind,
    text: Diagnostic,
) -> clap::Error {
    command.build();
    let verb = words.iter().skip(1).find_map(|word| command.find_subcommand(word));
    verb.unwrap_or(command).clone().error(kind, text)
}

fn better(words: &[OsString], has_values: bool, error: &clap::Error) -> Option<Diagnostic> {
    let has = |word: &str| words.iter().any(|other| other == word);
    let context = |kind| error.get(kind).map(ContextValue::to_string).unwrap_or_default();
    let option = context(ContextKind::InvalidArg);
    let other = context(ContextKind::PriorArg);
    let with = |hint: &str| {
        let text = error.to_string();
        let message = text.trim_start_matches("error: ").split("\n\n").next()?;
        Some(Diagnostic::new(message, hint))
    };
    let is_of_peers = has("bench") && [&option, &other].iter().any(|name| name.contains("--peers"));
    match error.kind() {
        ErrorKind::ArgumentConflict if option == other => with("give the option only once"),
        ErrorKind::ArgumentConflict if is_of_peers => with(
            "--peers measures real machines, and prints only a table or --json: leave out one of \
             the options",
        ),
        ErrorKind::ArgumentConflict => with("leave out one of the options"),
        ErrorKind::TooManyValues if is_of_peers => with("--peers --on 4 measures four machines"),
        ErrorKind::UnknownArgument if matches!(&*option, "--allow-network" | "--allow-all") => {
            with(
                "leave it out: here and on the hosts of -S, a command may do all that it could in a shell; \
             other machines get the option with `essaim join --native`",
            )
        }
        ErrorKind::UnknownArgument if has("--slurm") => {
            with("the options of sbatch go after `--`, as in `essaim join --slurm 4 -- --mem=8G`")
        }
        ErrorKind::UnknownArgument if is_of_peers => with("write --peers before `run`"),
        ErrorKind::MissingRequiredArgument if option.starts_with("--simulate") => {
            with("--latency is a setting of the simulation: add --simulate 100, for example")
        }
        ErrorKind::ValueValidation if option.starts_with("--on ") => {
            with("write numbers of cores or machines, such as --on 1,4,8")
        }
        ErrorKind::UnknownArgument if option == "--output" && has("run") => with(
            "-o FILE writes the output to a file, and --max-output SIZE limits that of a chunk",
        ),
        ErrorKind::UnknownArgument if !option.starts_with('-') => {
            with(WITHOUT_JOB.iter().find(|(verb, _)| has(verb))?.1)
        }
        ErrorKind::UnknownArgument => unknown_option(words, &option, has("run"), has_values),
        _ => None,
    }
}

/// Explains a negative number, or an option of GNU parallel.
fn unknown_option(
    words: &[OsString],
    option: &str,
    is_run: bool,
    has_values: bool,
) -> Option<Diagnostic> {
    if option.strip_prefix('-').is_some_and(|rest| rest.starts_with(|c: char| c.is_ascii_digit())) {
        let is_it = |word: &&OsString| word.as_encoded_bytes().starts_with(option.as_bytes());
        let message = format!(
            "`{}` begins with a minus sign, and essaim takes only numbers from 0 on",
            words.iter().find(is_it)?.display()
        );
        let hint = if is_run { "the program's own arguments go after `--`" } else { "" };
        return Some(Diagnostic::new(message, hint));
    }
    let for_text = if has_values { &[] } else { FOR_TEXT };
    let mut hints = for_text.iter().chain(OF_PARALLEL);
    let (_, hint) = hints.find(|(names, _)| is_run && names.contains(&option))?;
    let message = format!("GNU parallel has the option `{option}`, but `essaim run` does not");
    Some(Diagnostic::new(
        message,
        format!("{hint}; `essaim parallel` takes whole lines of GNU parallel"),
    ))
}

/// Returns a message if two options contradict one another because of their values.
pub fn contradiction(command: &Command) -> Option<Diagnostic> {
    let ThisMachine { cpus, lend, .. } = match command {
        Command::Run(run) if run.cores.is_some() && !run.machine.native.native => {
            let message = "without --native, --cores is another name for --cpus";
            return Some(Diagnostic::new(message, "give only one of them, or add --native"));
        }
        Command::Run(run) => &run.machine,
        Command::Exec(exec) if exec.machine.lend || exec.machine.sandbox == SandboxArg::None => {
            return Some(Diagnostic::new(
                "a step has neither --lend nor --sandbox",
                "`essaim join` lends this machine's cores",
            ));
        }
        Command::Attach(attach) => &attach.machine,
        Command::Serve(serve) => &serve.machine,
        Command::Service(ServiceArgs { action: ServiceAction::Install { join, .. }, .. })
            if join.cluster.slurm.is_some() =>
        {
            let message = "a service would ask Slurm for machines again at each start";
            return Some(Diagnostic::new(message, "run `essaim join --slurm N` yourself"));
        }
        Command::Join(join)
        | Command::Service(ServiceArgs { action: ServiceAction::Install { join, .. }, .. })
            if join.sandbox == Some(SandboxArg::None) =>
        {
            let message = "`join --sandbox none` is not allowed: a program of another person that \
                           breaks out of WebAssembly could read your files and keys";
            return Some(Diagnostic::new(message, "leave out `--sandbox none`"));
        }
        Command::Join(join)
        | Command::Service(ServiceArgs { action: ServiceAction::Install { join, .. }, .. })
            if join.link.is_some() =>
        {
            let others = [
                "native",
                "allow-",
                "gpus",
                "tag",
                "ssh",
                "slurm",
                "invite",
                "only-authors",
                "shared-files",
            ];
            let (option, _) = join
                .typed
                .0
                .iter()
                .find(|(name, _)| others.iter().any(|other| name.starts_with(other)))?;
            let message =
                "with a link, this machine runs only the WebAssembly jobs of the link's author";
            return Some(Diagnostic::new(message, format!("leave out --{option}")));
        }
        Command::Join(join) if join.typed.has("tag") && !join.native.native => {
            return Some(Diagnostic::new(
                "only native jobs choose machines by tags",
                "add --native",
            ));
        }
        Command::Bench(bench) => {
            let Own::Run(run) = bench.own.as_ref()?;
            if !run.machine.ssh.is_empty() {
                let hint =
                    "lend them with `essaim join --ssh HOSTS`, and use `essaim bench --peers`";
                return Some(Diagnostic::new("`essaim bench` does not log in to hosts", hint));
            }
            if run.machine.native.native {
                let hint = "time `essaim run --native` with and without other machines";
                return Some(Diagnostic::new("`essaim bench` runs no native programs", hint));
            }
            let message = "`essaim bench` runs its jobs to their end";
            let hint = "leave out --dry-run and --detach, or use them with `essaim run`";
            return (run.job.dry_run || run.job.detach).then(|| Diagnostic::new(message, hint));
        }
        _ => return None,
    };
    (*lend && *cpus == Some(0)).then(|| {
        let hint = "with --cpus 0, this machine has no cores to lend: leave out one of them";
        Diagnostic::new("there are both --lend and --cpus 0", hint)
    })
}

#[cfg(test)]
mod tests {
    use super::super::command;
    use super::*;

    /// True if `essaim run` has the given option.
    fn exists(option: &str) -> bool {
        let parsed = command().try_get_matches_from(["essaim", "run", option]);
        parsed.unwrap_err().kind() != ErrorKind::UnknownArgument
    }

    #[test]
    fn options_of_parallel_are_replaced_by_options_that_exist() {
        for (names, hint) in OF_PARALLEL {
            for name in *names {
                assert!(!exists(name), "essaim has {name} itself");
            }
            let words = hint.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
            for option in words.filter(|word| word.starts_with('-') && word.len() > 1) {
                assert!(exists(option), "{option} in: {hint}");
            }
        }
    }
}
