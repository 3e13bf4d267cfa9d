//! Options of a job on the command line. They are made from the rows of the library's table.

use clap::builder::{PossibleValue, PossibleValuesParser, TypedValueParser};
use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use essaim_run::{Change, Given, OptionKind, Row, TABLE};

/// Options of a job that were typed. They come last among the fields of a verb.
#[derive(Clone, Debug, Default)]
pub struct JobOptions(pub Given);

impl Args for JobOptions {
    fn augment_args(verb: Command) -> Command {
        verb.args(TABLE.iter().filter(|row| !row.help.is_empty()).map(argument))
    }

    fn augment_args_for_update(verb: Command) -> Command {
        JobOptions::augment_args(verb)
    }
}

impl FromArgMatches for JobOptions {
    fn from_arg_matches(matches: &ArgMatches) -> Result<JobOptions, clap::Error> {
        Ok(JobOptions::of(matches, TABLE.iter().filter(|row| !row.help.is_empty())))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        JobOptions::from_arg_matches(matches).map(|typed| self.0.0.extend(typed.0.0))
    }
}

impl JobOptions {
    /// Returns those of the `rows` that were typed.
    pub(super) fn of(matches: &ArgMatches, rows: impl Iterator<Item = &'static Row>) -> JobOptions {
        let typed = |row: &Row| {
            let id = id(row.name);
            matches.value_source(&id).filter(|source| *source == ValueSource::CommandLine)?;
            let changes = match row.kind {
                OptionKind::Switch => vec![(row.parse)("true").ok()?],
                _ => matches.get_many::<Change>(&id)?.cloned().collect(),
            };
            Some((row.name, changes))
        };
        JobOptions(Given(rows.filter_map(typed).collect()))
    }
}

/// Returns clap's identifier of an option.
pub(super) fn id(name: &str) -> String {
    name.replace('-', "_")
}

pub(super) fn argument(row: &'static Row) -> Arg {
    let paragraphs =
        row.help.split(|line| line.is_empty()).map(|lines| lines.concat()[1..].to_owned());
    let paragraphs = paragraphs.collect::<Vec<_>>();
    let mut letters = row.short.chars();
    let argument = Arg::new(id(row.name))
        .long(row.name)
        .aliases(row.aliases)
        .short(letters.next())
        .short_aliases(letters)
        .conflicts_with_all(row.conflicts.iter().map(|name| id(name)))
        .help(&paragraphs[0]);
    let argument =
        if paragraphs.len() > 1 { argument.long_help(paragraphs.join("\n\n")) } else { argument };
    let argument = match row.kind {
        OptionKind::Switch => return argument.action(ArgAction::SetTrue),
        OptionKind::Texts => argument.action(ArgAction::Append),
        _ => argument,
    };
    let argument = argument
        .value_name(row.value)
        .default_value(Some(row.default).filter(|default| !default.is_empty()));
    if row.choices.is_empty() {
        return argument.value_parser(row.parse);
    }
    let choices = row.choices.iter().map(|(name, help)| PossibleValue::new(name).help(help));
    argument.value_parser(PossibleValuesParser::new(choices).try_map(|word| (row.parse)(&word)))
}
