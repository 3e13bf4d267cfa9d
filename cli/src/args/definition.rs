//! Definition of the command line for clap. The options of all verbs take milliseconds to build, and
//! make starts `essaim exec` once per step. So a definition can leave verbs out.

use std::convert::identity;

use clap::builder::{OsStr, Resettable};
use clap::{Arg, ArgAction, Args, Command, Subcommand};

use super::global::GENERAL;
use super::{Global, help};

const ABOUT: &str = "Run a program on many machines at once, without a central server.";
const EXAMPLES: &str = "\
Examples:
  essaim run primes 0..10_000_000            count primes on all cores
  essaim parallel -S n1,n2 gzip ::: *.log    run a one-liner on your ssh hosts
  essaim spread -S n1,n2 make -j 32          build on all of them
  essaim exec -S n1,n2 -- ./simulate         run one command on the best host
  essaim pair                                connect two of your machines
  essaim join                                lend this machine's cores to them
  essaim serve --invite                      let volunteers help, by a link

`essaim run -h` summarizes a command, and `essaim help run` has all details.
`essaim help` explains the options that all commands share.";
/// End of `essaim help`, and of the man page.
const SETTINGS: &str =
    "Options that you always use can be set in essaim.toml (see `essaim config`).";

/// Returns the definition of all verbs and their options.
pub fn command() -> Command {
    with_verbs(|_| true)
}

/// Returns the definition of the command line for man pages and completions.
pub fn manual() -> Command {
    help::manual(command())
}

/// Returns a definition that has only the verbs with a wanted name.
pub fn with_verbs(is_wanted: impl Fn(&str) -> bool) -> Command {
    let names = super::Command::augment_subcommands(Command::default());
    let verbs = names
        .get_subcommands()
        .filter(|verb| is_wanted(verb.get_name()))
        .map(|verb| with_options(verb.clone()).mut_args(without_empty_variable));
    // clap would list these two under a heading of their own, before all other options.
    let help = Arg::new("help")
        .short('h')
        .long("help")
        .action(ArgAction::Help)
        .global(true)
        .help("Print help (see more with '--help')")
        .long_help("Print help (see a summary with '-h')");
    let version = Arg::new("version")
        .short('V')
        .long("version")
        .action(ArgAction::Version)
        .help("Print version");
    Global::augment_args(Command::new("essaim"))
        .mut_args(without_empty_variable)
        .subcommands(verbs)
        .subcommand_required(true)
        .arg_required_else_help(true)
        .bin_name("essaim")
        .version(env!("CARGO_PKG_VERSION"))
        .about(ABOUT)
        .after_help(EXAMPLES)
        .after_long_help(format!("{EXAMPLES}\n{SETTINGS}"))
        .disable_help_flag(true)
        .disable_version_flag(true)
        .args([help, version].map(|option| option.help_heading(GENERAL)))
}

/// Adds its options and texts to a verb. clap would add them only while it parses, which is too late
/// for the defaults of the settings file, and for the layout of the help.
fn with_options(verb: Command) -> Command {
    let add_options = match verb.get_name() {
        "attach" => super::Attach::augment_args,
        "bench" => super::Bench::augment_args,
        "cancel" => super::Cancel::augment_args,
        "clean" => super::Clean::augment_args,
        "doctor" => super::Doctor::augment_args,
        "exec" => super::Exec::augment_args,
        "explain" => super::Explain::augment_args,
        "install" => super::Install::augment_args,
        "invite" => super::Invite::augment_args,
        "join" => super::Join::augment_args,
        "logs" => super::Logs::augment_args,
        "new" => super::New::augment_args,
        "open" => super::Open::augment_args,
        "pair" => super::Pair::augment_args,
        "parallel" => super::Parallel::augment_args,
        "peers" => super::Peers::augment_args,
        "programs" => super::ListPrograms::augment_args,
        "results" => super::Results::augment_args,
        "run" => super::Run::augment_args,
        "serve" => super::Serve::augment_args,
        "service" => super::ServiceArgs::augment_args,
        "shell" => super::Setup::augment_args,
        "spread" => super::Spread::augment_args,
        "stop" => super::Stop::augment_args,
        "swarm" => super::SwarmKeys::augment_args,
        "uninstall" => super::Uninstall::augment_args,
        _ => return verb,
    };
    add_options(verb.defer(identity))
}

/// Ignores an environment variable that is set to an empty text.
fn without_empty_variable(option: Arg) -> Arg {
    let value = option.get_env().and_then(std::env::var_os);
    if value.is_some_and(|value| value.is_empty()) {
        option.env(Resettable::<OsStr>::Reset)
    } else {
        option
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_verb_has_its_text_and_options_before_it_is_parsed() {
        for verb in command().get_subcommands() {
            let mut built = verb.clone().disable_help_flag(true);
            built.build();
            assert!(verb.get_about().is_some(), "{verb}");
            assert_eq!(verb.get_arguments().count(), built.get_arguments().count(), "{verb}");
        }
    }

    #[test]
    fn a_definition_has_only_the_wanted_verbs() {
        let command = with_verbs(|word| ["run", "jobs", "other"].contains(&word));
        let verbs: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        assert_eq!(verbs, ["run", "jobs"]);
    }
}
