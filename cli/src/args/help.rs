//! Layout of the help texts: groups of commands, and the options that each help shows. The parser
//! accepts hidden options like all others.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::{Arg, Command};

use super::global::{GENERAL, NETWORK};

/// All commands, grouped by their purpose. The most useful ones come first.
const GROUPS: [(&str, &[&str]); 6] = [
    ("run jobs", &["run", "parallel", "spread", "exec", "bench"]),
    ("follow jobs", &["jobs", "top", "logs", "attach", "explain", "cancel", "results"]),
    ("connect machines", &["pair", "peers", "serve", "invite", "open", "swarm"]),
    ("lend this machine", &["join", "status", "pause", "resume", "stop", "service"]),
    ("manage programs", &["new", "install", "programs", "uninstall"]),
    ("maintain essaim", &["doctor", "config", "clean", "shell"]),
];
/// Commands that connect to other machines.
const ONLINE: [&str; 12] = [
    "run", "spread", "exec", "attach", "cancel", "jobs", "serve", "join", "peers", "pair", "bench",
    "doctor",
];
/// Options in the short help of the commands that have too many for one screen, in their order.
const SHORT: [(&[&str], &str); 7] = [
    (&["spread"], "sshlogin cpus always never"),
    (&["run", "bench run"], "sshlogin native per-file out cpus timeout joblog detach public"),
    (&["exec"], "sshlogin cores gpus memory timeout no-stdin detach checkpoint in out"),
    (&["attach"], "out results joblog tag unordered cpus sshlogin key swarm public"),
    (&["bench"], "list peers on html"),
    (&["join"], "cpus memory when hours native ssh slurm http swarm public internet"),
    (&["service install"], "system cpus memory when hours native http swarm public internet"),
];
/// Options of `essaim run` by their use, in their order. Those for the page and for volunteers follow.
const OF_RUN: [(&str, &str); 11] = [
    ("Where it runs", "sshlogin sshloginfile cpus lend sandbox"),
    (
        "Files and ranges as the input",
        "range per-file files-from block lines records delimiter recstart recend format",
    ),
    (
        "Values and tables as the input",
        "csv header colsep max-args null encoding trim no-run-if-empty verbatim",
    ),
    ("Output", "out results joblog tag out-csv out-header unordered keep-order line-buffer"),
    ("Failures and limits", "retries halt ok timeout wall memory max-output"),
    ("Leaving, and going on", "detach keep resume dry-run"),
    (
        "The program's files and variables",
        "env arg0 in transfer data return trc log out-file collect discard",
    ),
    (
        "Commands of the system (Linux, your own machines)",
        "native cores gpus needs checkpoint cache speculate repeat",
    ),
    (
        "What other machines use for such a command",
        "serve as-here with no-software allow-read allow-write scratch",
    ),
    ("WebAssembly", "seed strict invoke python fuel reduce no-reduce no-cache"),
    ("Machines that are not yours", "trust wrong-below copies allow-browsers"),
];
/// Options in `essaim --help`.
const OVERVIEW: [&str; 6] = ["home", "json", "swarm", "public", "no-mdns", "unconfined"];
/// Options of `essaim` itself in the short help of the other commands.
const SHARED: [&str; 5] = ["swarm", "public", "peer", "internet", "json"];

/// Prepares the definition of the command line for man pages and completions. Commands that do not
/// use the network hide its options.
pub fn manual(command: Command) -> Command {
    let bench = |bench: Command| bench.mut_subcommands(by_use);
    let mut command = command.mut_subcommands(by_use).mut_subcommand("bench", bench);
    // Only now do the commands have their own copies of the global options.
    command.build();
    command.mut_subcommands(|verb| match verb.get_name() {
        name if ONLINE.contains(&name) => verb,
        "service" => verb
            .mut_args(|arg| if is_of_network(&arg) { arg.hide(true) } else { arg })
            .mut_subcommands(|action| match action.get_name() {
                "install" => action,
                _ => hide(action, &is_of_network),
            }),
        "swarm" => hide(verb, &|arg| {
            is_of_network(arg) && !["swarm", "public", "peers"].contains(&arg.get_id().as_str())
        }),
        _ => hide(verb, &is_of_network),
    })
}

/// Groups the options of a verb by their use, if that is `run`.
fn by_use(mut verb: Command) -> Command {
    if verb.get_name() != "run" {
        return verb;
    }
    let name_of = |option: &Arg| Some((option.get_long()?.to_owned(), option.get_id().clone()));
    let mut rest: Vec<_> = verb.get_arguments().filter_map(name_of).collect();
    let mut places = 0..;
    // A changed option moves to the end, and clap lists the headings in the order of their options.
    for (heading, names) in OF_RUN {
        for name in names.split(' ') {
            let Some(at) = rest.iter().position(|(other, _)| other == name) else { continue };
            verb = verb.mut_arg(rest.remove(at).1, |option| {
                option.help_heading(heading).display_order(places.next())
            });
        }
    }
    rest.into_iter()
        .fold(verb, |verb, (_, id)| verb.mut_arg(id, |option| option.display_order(places.next())))
}

/// Returns the help that `words` request, in the form of clap's error.
pub fn requested(command: Command, words: &[OsString]) -> Option<clap::Error> {
    let command = manual(command);
    let is_long = words.iter().any(|word| word == "--help" || word == "help");
    let mut first = words.iter().skip(1).take_while(|word| *word != "--help" && *word != "-h");
    let has_verb = first.any(|word| command.find_subcommand(word).is_some());
    let verbs = list_verbs(&command, is_long);
    let usage = "{about-with-newline}\n{usage-heading} {usage}\n\n";
    let options = if is_long { "\n\n{all-args}" } else { "" };
    let command = command
        .override_usage("essaim [OPTIONS] <COMMAND>")
        .help_template(format!("{usage}{verbs}{options}{{after-help}}"))
        .mut_subcommands(|verb| verb.hide(true))
        .mut_subcommands(|verb| if is_long { refer_to_shared(verb) } else { shorten(verb, "") });
    if has_verb || !is_long {
        return command.try_get_matches_from(words).err();
    }
    // With `-h`, clap lists the options without their details.
    command.mut_args(in_overview).try_get_matches_from(["essaim", "-h"]).err()
}

/// Returns an option as `essaim --help` has it.
fn in_overview(arg: Arg) -> Arg {
    let is_listed = arg.get_long().is_some_and(|name| OVERVIEW.contains(&name));
    let arg = summarized(arg).hide(!is_listed).hide_short_help(false);
    arg.hide_env_values(true).help_heading("Some options for all commands")
}

/// Leaves the details of the options that all commands share to `essaim help`.
fn refer_to_shared(verb: Command) -> Command {
    let brief = |arg: Arg| match arg.get_help_heading() {
        Some(heading @ (GENERAL | NETWORK)) if arg.get_id() != "help" => {
            let heading = format!("{heading} (`essaim help` has details)");
            arg.long_help(None).help_heading(heading)
        }
        Some(GENERAL) => arg.hide(true),
        _ => arg,
    };
    verb.mut_args(brief).mut_subcommands(refer_to_shared)
}

fn is_of_network(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(NETWORK)
}

/// Hides options of a command and of its subcommands.
fn hide(command: Command, is_hidden: &dyn Fn(&Arg) -> bool) -> Command {
    let command = command.mut_args(|arg| if is_hidden(&arg) { arg.hide(true) } else { arg });
    command.mut_subcommands(|verb| hide(verb, is_hidden))
}

/// Removes the default and the possible values from the summary of an option.
fn summarized(arg: Arg) -> Arg {
    let help = arg.get_help().map(ToString::to_string).unwrap_or_default();
    let summary = help.split(" [default: ").next().unwrap_or_default().to_owned();
    arg.help(summary).hide_default_value(true).hide_possible_values(true)
}

/// Reduces the help of a command and of its subcommands to 80 columns and 24 lines each. `parent`
/// is the command above it, or empty.
fn shorten(verb: Command, parent: &str) -> Command {
    let path = format!("{parent} {}", verb.get_name()).trim_start().to_owned();
    let chosen = SHORT.iter().find(|(paths, _)| paths.contains(&path.as_str()));
    let has_arguments = verb.get_positionals().next().is_some();
    let heading = if has_arguments { "Arguments and options" } else { "Options" };
    let mut index = 0;
    let short = |arg: Arg| {
        index += 1;
        let is_shared = matches!(arg.get_help_heading(), Some(GENERAL | NETWORK));
        let place = match (arg.get_long(), chosen) {
            (None, _) => Some(0),
            (Some(name), Some((_, names))) => names.split(' ').position(|other| other == name),
            (Some(name), None) => (!is_shared || SHARED.contains(&name)).then_some(index),
        };
        // Arguments keep their order, before all options.
        let order = place.map(|place| arg.get_index().unwrap_or(100 + place));
        let is_hidden = arg.is_hide_set() || order.is_none();
        summarized(arg).hide(is_hidden).hide_env(true).help_heading(heading).display_order(order)
    };
    let examples = verb.get_after_help().map(|text| format!("{text}\n\n")).unwrap_or_default();
    verb.mut_args(short)
        .after_help(format!("{examples}`essaim help {path}` has all options and details."))
        .mut_subcommands(|action| shorten(action, &path))
}

/// Lists the commands by groups. Only the long list describes them.
fn list_verbs(command: &Command, is_long: bool) -> String {
    let header = command.get_styles().get_header();
    let literal = command.get_styles().get_literal();
    let mut text = if is_long { String::new() } else { format!("{header}Commands:{header:#}\n") };
    for (purpose, names) in GROUPS {
        if !is_long {
            let _ = writeln!(text, "  To {purpose:18} {literal}{}{literal:#}", names.join(", "));
            continue;
        }
        let _ = writeln!(text, "{header}Commands to {purpose}:{header:#}");
        for name in names {
            let about = command.find_subcommand(name).and_then(Command::get_about);
            let _ = writeln!(text, "  {literal}{name:9}{literal:#}  {}", about.unwrap_or_default());
        }
        text.push('\n');
    }
    text.trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use super::super::command;
    use super::*;

    #[test]
    fn each_command_is_in_one_group() {
        let command = command();
        let mut all: Vec<&str> = command.get_subcommands().map(Command::get_name).collect();
        let mut grouped = GROUPS.map(|(_, names)| names).concat();
        all.sort_unstable();
        grouped.sort_unstable();
        assert_eq!(grouped, all);
    }

    #[test]
    fn each_option_of_a_short_help_exists() {
        let command = manual(command());
        for (paths, names) in SHORT {
            for path in paths {
                let verb = path.split(' ').try_fold(&command, Command::find_subcommand).unwrap();
                for name in names.split(' ') {
                    let is_it = |arg: &Arg| arg.get_long() == Some(name) && !arg.is_hide_set();
                    assert!(verb.get_arguments().any(is_it), "essaim {path} --{name}");
                }
            }
        }
    }
}
