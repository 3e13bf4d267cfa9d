//! Parsing of a command line, with the settings file as its defaults.

use std::ffi::OsString;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{ArgAction, ArgMatches, FromArgMatches};
use essaim_jobs::Diagnostic;
use essaim_net::SwarmName;
use essaim_run::Settings;
use essaim_store::Home;

use super::bench::Own;
use super::correction::Words;
use super::service::{ServiceAction, ServiceArgs};
use super::{Cli, Command, Global, Typed, command, correction, definition, help, mistakes};
use crate::config::{self, Config};

/// Kinds of clap's errors that are help texts.
const HELP: [ErrorKind; 2] =
    [ErrorKind::DisplayHelp, ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand];

/// Removes the key of a private swarm from an error, which may end up in a log.
fn without_key(mut error: clap::Error) -> clap::Error {
    if let Some(ContextValue::String(value)) = error.get(ContextKind::InvalidValue)
        && SwarmName::is_secret(value)
    {
        error.insert(ContextKind::InvalidValue, ContextValue::String("…".to_owned()));
    }
    error
}

/// True if the words are `essaim swarm leave`, which must work even if the key file is damaged.
fn leaves_swarm(command: &clap::Command, words: &[OsString]) -> bool {
    let matches = command.clone().try_get_matches_from(words).ok();
    let swarm = matches.as_ref().and_then(|matches| matches.subcommand_matches("swarm"));
    swarm.and_then(|swarm| swarm.subcommand_name()) == Some("leave")
}

/// Returns the words behind `--` as texts.
fn texts(
    words: Option<Vec<OsString>>,
    command: &mut clap::Command,
) -> Result<Vec<String>, clap::Error> {
    let texts: Result<_, _> =
        words.unwrap_or_default().into_iter().map(OsString::into_string).collect();
    texts.map_err(|word| {
        command.error(ErrorKind::InvalidUtf8, format!("the argument {word:?} is not UTF-8"))
    })
}

/// Values of the options that the command line leaves out.
struct Defaults {
    config: Config,
    /// Key file of the user's own private swarm, which `essaim pair` has written.
    swarm_file: Option<PathBuf>,
}

impl Defaults {
    /// Returns the defaults for the command line `words`, which `command` defines.
    fn of(
        settings: Settings,
        command: &mut clap::Command,
        words: &[OsString],
    ) -> Result<Defaults, clap::Error> {
        let config =
            Config::of(settings, command).map_err(|error| command.error(ErrorKind::Io, error))?;
        let is_used =
            |file: &PathBuf| SwarmName::read(file).is_ok() || !leaves_swarm(command, words);
        let swarm_file = Home::swarm_file().ok().filter(|file| file.is_file() && is_used(file));
        Ok(Defaults { config, swarm_file })
    }

    fn apply(&self, mut command: clap::Command) -> clap::Command {
        if let Some(file) = self.swarm_file.clone() {
            command = command.mut_arg("swarm", |swarm| swarm.default_value(file.into_os_string()));
        }
        self.config.apply(command)
    }

    /// Returns the text that `essaim config` prints.
    fn show(&self, matches: &ArgMatches) -> String {
        let mut command = self.apply(command());
        let is_private = matches.get_one("swarm").is_some_and(SwarmName::is_private);
        if is_private && !self.config.has(Some("run"), "trust") {
            let own = |run: clap::Command| run.mut_arg("trust", |trust| trust.default_value("own"));
            command = command.mut_subcommand("run", own);
        }
        self.config.show(&command, matches)
    }
}

/// Returns a definition with the verbs that the command line or the settings file can concern.
fn needed_verbs(words: &[OsString], settings: &Settings) -> clap::Command {
    let has_settings = !settings.table.is_empty();
    definition::with_verbs(|verb| {
        words.iter().any(|word| word == verb) || has_settings && config::VERBS.contains(&verb)
    })
}

/// Returns an error whose hint has a line to paste. It has no usage, which would look like further ones.
fn with_line(kind: ErrorKind, text: &Diagnostic) -> clap::Error {
    clap::Error::raw(kind, format!("{text}\n"))
}

/// Returns the help or the message for a command line that was not accepted. Both can name any verb.
fn refusal(typed: &Words, defaults: &Defaults, error: clap::Error) -> clap::Error {
    let words = &typed.options;
    if error.kind() == ErrorKind::DisplayVersion {
        return error;
    }
    let whole = defaults.apply(command());
    let mut command = whole.clone();
    let error = command.try_get_matches_from_mut(words).err().unwrap_or(error);
    if HELP.contains(&error.kind()) {
        return help::requested(whole, words).unwrap_or(error);
    }
    if (error.kind() == ErrorKind::UnknownArgument || correction::taken_option(typed).is_some())
        && let Some(hint) = correction::hint(typed)
    {
        let text = Diagnostic::new("the program's own arguments go after `--`", hint);
        return with_line(error.kind(), &text);
    }
    let named = |kind| error.get(kind).map(ContextValue::to_string);
    let meant = match named(ContextKind::InvalidSubcommand) {
        Some(word) => correction::verb::meant(typed, &word),
        None => correction::step::without_dashes(typed, named(ContextKind::InvalidArg).as_deref()),
    };
    if let Some(text) = meant {
        return with_line(error.kind(), &text);
    }
    let error = mistakes::explain(&mut command, words, typed.lists.is_some(), without_key(error));
    defaults.config.explain(&mut command, error)
}

/// Returns the options for all verbs that a command line has, each as one word.
fn global_words(command: &clap::Command, matches: &ArgMatches) -> Vec<OsString> {
    let mut words = Vec::new();
    for option in command.get_arguments().filter(|option| option.is_global_set()) {
        let id = option.get_id().as_str();
        let Some(name) =
            option.get_long().filter(|_| !matches!(option.get_action(), ArgAction::Help))
        else {
            continue;
        };
        if matches.value_source(id) != Some(ValueSource::CommandLine) {
            continue;
        }
        let switch = OsString::from(format!("--{name}"));
        match option.get_action() {
            ArgAction::Count => {
                words.extend(std::iter::repeat_n(switch, matches.get_count(id).into()));
            }
            ArgAction::SetTrue => words.push(switch),
            _ => {
                let values = matches.get_raw(id).into_iter().flatten();
                words.extend(values.map(|value| [&switch, value].join("=".as_ref())));
            }
        }
    }
    words
}

/// Parses the command line.
///
/// # Errors
/// Returns an error if the settings file or the command line is wrong, or if help was requested.
pub fn parse(words: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
    let typed = Words::of(words);
    let words = &typed.options;
    let settings = Settings::read().map_err(|error| command().error(ErrorKind::Io, error))?;
    let mut command = needed_verbs(words, &settings);
    let defaults = Defaults::of(settings, &mut command, words)?;
    let mut command = defaults.apply(command);
    let mut matches = command
        .try_get_matches_from_mut(words)
        .map_err(|error| refusal(&typed, &defaults, error))?;
    let is_shown = matches.subcommand_name() == Some("config");
    let configured = if is_shown { defaults.show(&matches) } else { String::new() };
    let with_run = matches.subcommand_matches("bench").unwrap_or(&matches);
    let of_run = with_run.subcommand_matches("run").cloned().unwrap_or_default();
    let is_join = matches!(matches.subcommand_name(), Some("join" | "service"));
    let of_join = if is_join { Typed::of(&command, &matches) } else { Typed::default() };
    let peers_from = matches.value_source("peers");
    let internet_from = matches.value_source("internet");
    let is_swarm_typed =
        matches.value_source("swarm").is_some_and(|source| source != ValueSource::DefaultValue);
    let is_disk_chosen = matches.value_source("disk") != Some(ValueSource::DefaultValue)
        || defaults.config.has(None, "disk");
    let swarm_file =
        matches.get_raw("swarm").and_then(|mut words| words.next_back()).map(PathBuf::from);
    let of_global = global_words(&command, &matches);
    let mut cli = Cli {
        global: Global::from_arg_matches_mut(&mut matches)?,
        command: Command::from_arg_matches_mut(&mut matches)?,
    };
    cli.global.swarm_file = swarm_file.filter(|file| file.is_file());
    // Like `--swarm public`, the option comes before the swarm of `essaim pair`.
    if cli.global.public && !is_swarm_typed && !defaults.config.has(None, "swarm") {
        cli.global.swarm = None;
    }
    cli.global.is_swarm_typed = is_swarm_typed;
    cli.global.is_internet_typed = internet_from == Some(ValueSource::CommandLine);
    cli.global.are_peers_typed = peers_from == Some(ValueSource::CommandLine);
    cli.global.is_disk_chosen = is_disk_chosen;
    cli.global.typed = of_global;
    // --in and --out take any number of words, and so also a command without `--` before it.
    if matches!(&cli.command, Command::Exec(exec) if exec.node.is_none())
        && typed.arguments.is_none()
        && let Some(text) = correction::step::without_dashes(&typed, None)
    {
        return Err(with_line(ErrorKind::MissingRequiredArgument, &text));
    }
    let Words { options: ref words, lists: parameters, mut arguments } = typed;
    let run = match &mut cli.command {
        Command::Run(run) => Some(run),
        Command::Bench(bench) => bench.own.as_mut().map(|Own::Run(run)| run),
        Command::Join(join)
        | Command::Service(ServiceArgs { action: ServiceAction::Install { join, .. }, .. }) => {
            join.typed = of_join;
            join.cluster.sbatch =
                arguments.take_if(|_| join.cluster.slurm.is_some()).unwrap_or_default();
            None
        }
        Command::Exec(exec) => {
            exec.command = texts(arguments.take(), &mut command)?;

            None
        }
        Command::Config { text } => {
            *text = configured;
            None
        }
        _ => None,
    };
    match run {
        Some(run) => {
            run.args = texts(arguments, &mut command)?;
            run.parameters = parameters;
            run.typed = words.clone();
            run.prefer_typed(&of_run);
        }
        None if parameters.is_some() || arguments.is_some() => {
            return Err(command.error(
                ErrorKind::UnknownArgument,
                "only `essaim run` accepts `:::`, `::::` and `--`, and `essaim exec` and `essaim join --slurm` the last",
            ));
        }
        None => {}
    }
    if let Some(text) = mistakes::contradiction(&cli.command) {
        return Err(mistakes::of_verb(&mut command, words, ErrorKind::ArgumentConflict, text));
    }
    Ok(cli)
}
