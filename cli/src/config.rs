//! Settings file `essaim.toml`, which sets default values for command-line options.
//!
//! A key is the long name of an option, and a table holds the options of one verb. A value is
//! parsed as on the command line. The command line and the environment override the file.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fmt::Write as _;
use std::path::PathBuf;

use clap::error::{ContextKind, ContextValue, ErrorKind};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command};
use essaim_jobs::Diagnostic;
use essaim_net::SwarmName;
use essaim_run::{Settings, words};
use toml::Value;

/// Commands that can have their own section (TOML table) in the settings file.
pub const VERBS: [&str; 3] = ["join", "run", "peers"];

/// Contents of the settings file.
#[derive(Debug, Default)]
pub struct Config {
    path: Option<PathBuf>,
    /// Values in the settings file, by command and option. Options that every command accepts have
    /// no command.
    values: BTreeMap<(Option<&'static str>, String), Vec<String>>,
}

impl Config {
    /// Takes the values of the settings file.
    ///
    /// # Errors
    /// Returns a message if the file has a key that is no option of `command`.
    pub fn of(settings: Settings, command: &Command) -> Result<Config, String> {
        let Settings { path, table } = settings;
        let Some(path) = path else { return Ok(Config::default()) };
        let mut values = BTreeMap::new();
        let mut insert = |verb: Option<&'static str>, of: &Command, key: String, value: Value| {
            let place = verb.map_or_else(String::new, |verb| format!("[{verb}] "));
            let known = options(of).any(|option| option.get_long() == Some(&key));
            if !known {
                let all: Vec<&str> = options(of).filter_map(Arg::get_long).collect();
                let has_it =
                    |verb: &Command| options(verb).any(|option| option.get_long() == Some(&key));
                let other =
                    VERBS.iter().find(|verb| command.find_subcommand(verb).is_some_and(has_it));
                let hint = match other {
                    Some(other) if verb.is_none() => {
                        format!("write it below a line such as [{other}]")
                    }
                    _ => format!("the options are {}", all.join(", ")),
                };
                let message = format!("{}: {place}{key} is no option", path.display());
                return Err(Diagnostic::new(message, hint).to_string());
            }
            let words = words(value).ok_or_else(|| {
                format!(
                    "{}: {place}{key} is neither text, a number, true or false, nor a list of \
                     these",
                    path.display()
                )
            })?;
            values.insert((verb, key), words);
            Ok(())
        };
        for (key, value) in table {
            match (VERBS.into_iter().find(|verb| *verb == key), value) {
                (Some(verb), Value::Table(table)) => {
                    let of = command.find_subcommand(verb).unwrap_or(command);
                    table
                        .into_iter()
                        .try_for_each(|(key, value)| insert(Some(verb), of, key, value))?;
                }
                (_, value) => insert(None, command, key, value)?,
            }
        }
        Ok(Config { path: Some(path), values })
    }

    /// True if the settings file sets the option `name` of the command `verb`, or of all commands.
    pub fn has(&self, verb: Option<&'static str>, name: &str) -> bool {
        self.values.contains_key(&(verb, name.to_owned()))
    }

    /// Uses the values in the settings file as defaults for command-line options.
    pub fn apply(&self, mut command: Command) -> Command {
        for ((verb, name), words) in &self.values {
            let set = |of: Command| {
                let option = options(&of).find(|option| option.get_long() == Some(name));
                let Some(id) = option.map(Arg::get_id).cloned() else { return of };
                of.mut_arg(id, |option| option.default_values(words))
            };
            command = match verb {
                Some(verb) => command.mut_subcommand(verb, set),
                None => set(command),
            };
        }
        command
    }

    /// Adds the path of the settings file to an error caused by a value in the file.
    pub fn explain(&self, command: &mut Command, error: clap::Error) -> clap::Error {
        let context = |kind| match error.get(kind) {
            Some(ContextValue::String(text)) => Some(text.clone()),
            _ => None,
        };
        let (Some(option), Some(value)) =
            (context(ContextKind::InvalidArg), context(ContextKind::InvalidValue))
        else {
            return error;
        };
        let is_cause = |((_, name), words): (&(_, String), &Vec<String>)| {
            option.starts_with(&format!("--{name}")) && words.contains(&value)
        };
        let Some(path) = &self.path else { return error };
        if !self.values.iter().any(is_cause) {
            return error;
        }
        let reason = std::error::Error::source(&error)
            .map_or_else(String::new, |reason| format!(": {reason}"));
        let message = format!("invalid value '{value}' for '{option}'{reason}");
        let hint = format!("the value is in {}", path.display());
        command.error(ErrorKind::ValueValidation, Diagnostic::new(message, hint))
    }

    /// Formats the effective values of all options as a settings file. A comment names the origin
    /// of each value.
    pub fn show(&self, command: &Command, matches: &ArgMatches) -> String {
        let mut text = match &self.path {
            Some(path) if self.values.is_empty() => {
                format!("# {} has no settings.\n", path.display())
            }
            Some(path) => format!("# Settings of {}, and other defaults.\n", path.display()),
            None => "# This user has no folder for settings.\n".to_owned(),
        };
        text += &self.table(None, command, Some(matches));
        for verb in VERBS {
            if let Some(of) = command.find_subcommand(verb) {
                text += &format!("\n[{verb}]\n{}", self.table(Some(verb), of, None));
            }
        }
        text
    }

    /// Formats the values of one command's options.
    fn table(&self, verb: Option<&str>, of: &Command, matches: Option<&ArgMatches>) -> String {
        let mut text = String::new();
        for option in options(of) {
            let Some(name) = option.get_long() else { continue };
            let id = option.get_id().as_str();
            let source = matches.and_then(|matches| matches.value_source(id));
            let given = matches.and_then(|matches| matches.get_raw(id));
            let given: Vec<String> = given.into_iter().flatten().map(lossy).collect();
            let in_file = self.values.get(&(verb, name.to_owned()));
            let defaults: Vec<String> = option.get_default_values().iter().map(lossy).collect();
            let (words, origin) = match (source, in_file) {
                (Some(ValueSource::CommandLine), _) => (given, "the command line"),
                (Some(ValueSource::EnvVariable), _) => (given, "the environment"),
                (_, Some(words)) => (words.clone(), "essaim.toml"),
                _ => (defaults, "the default"),
            };
            if name == "swarm" && words.iter().any(|word| SwarmName::is_secret(word)) {
                let _ = writeln!(text, "# {name} is a secret key, from {origin}");
                continue;
            }
            let Some(value) = toml(option, &words) else {
                let _ = writeln!(text, "# {name} is not set");
                continue;
            };
            let _ = writeln!(text, "{name} = {value} # {origin}");
        }
        text
    }
}

fn lossy(word: &(impl AsRef<OsStr> + ?Sized)) -> String {
    word.as_ref().to_string_lossy().into_owned()
}

/// Returns the command-line options allowed in a settings file. These are the options with a long
/// name, except help and version.
fn options(command: &Command) -> impl Iterator<Item = &Arg> {
    let is_setting = |option: &&Arg| {
        !matches!(option.get_action(), ArgAction::Help | ArgAction::Version | ArgAction::HelpShort)
    };
    command.get_arguments().filter(|option| option.get_long().is_some()).filter(is_setting)
}

/// Converts command-line arguments into a value for the settings file. Returns `None` if there is
/// no value.
fn toml(option: &Arg, words: &[String]) -> Option<String> {
    let one = |word: &String| match word.parse::<i64>() {
        Ok(number) => number.to_string(),
        Err(_) if word == "true" || word == "false" => word.clone(),
        Err(_) => Value::String(word.clone()).to_string(),
    };
    match (option.get_action(), words) {
        (ArgAction::Append, words) => {
            Some(format!("[{}]", words.iter().map(one).collect::<Vec<_>>().join(", ")))
        }
        (_, [word, ..]) => Some(one(word)),
        (ArgAction::SetTrue, []) => Some("false".to_owned()),
        (_, []) => None,
    }
}
