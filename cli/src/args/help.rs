//! Layout of the help texts: groups of commands, and the options that each help shows. The parser
//! accepts hidden options like all others.

use std::ffi::OsString;
use std::fmt::Write as _;

use clap::{Arg, Command};

use super::global::NETWORK;

/// All commands, grouped by their purpose.
const GROUPS: [(&str, &[&str]); 6] = [
    ("run jobs", &["run", "parallel", "exec", "attach", "results", "cancel"]),
    ("watch jobs", &["jobs", "top", "explain", "logs", "serve", "open"]),
    ("lend this machine", &["join", "status", "pause", "resume", "stop", "service"]),
    ("connect machines", &["peers", "pair", "invite", "swarm", "bench"]),
    ("manage programs", &["new", "install", "programs", "uninstall"]),
    ("maintain essaim", &["doctor", "config", "clean", "shell"]),
];
/// Commands that connect to other machines.
const ONLINE: [&str; 11] = [
    "run", "exec", "attach", "cancel", "jobs", "serve", "join", "peers", "pair", "bench", "doctor",
];
/// Options that `essaim exec -h` leaves out.
const LONG_EXEC: [&str; 6] = ["max-output", "no-software", "needs", "strict", "trust", "copies"];
/// Options in `essaim run -h`. All of them would fill four screens.
const SHORT_RUN: [&str; 14] = [
    "per-file", "block", "data", "timeout", "memory", "out", "results", "detach", "native", "cpus",
    "sshlogin", "swarm", "peer", "help",
];

/// Prepares the definition of the command line for man pages and completions. Commands that do not
/// use the network hide its options.
pub fn manual(mut command: Command) -> Command {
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
            is_of_network(arg) && !["swarm", "peers"].contains(&arg.get_id().as_str())
        }),
        _ => hide(verb, &is_of_network),
    })
}

/// Returns the help that `words` request, in the form of clap's error.
pub fn requested(command: Command, words: &[OsString]) -> Option<clap::Error> {
    let is_long = words.iter().any(|word| word == "--help" || word == "help");
    let mut command = manual(command);
    if !is_long {
        command = shorten(command);
    }
    let verbs = list_verbs(&command, is_long);
    let usage = "{about-with-newline}\n{usage-heading} {usage}\n\n";
    command
        .override_usage("essaim [OPTIONS] <COMMAND>")
        .help_template(format!("{usage}{verbs}{{all-args}}{{after-help}}"))
        .mut_subcommands(|verb| verb.hide(true))
        .try_get_matches_from(words)
        .err()
}

fn is_of_network(arg: &Arg) -> bool {
    arg.get_help_heading() == Some(NETWORK)
}

/// Hides options of a command and of its subcommands.
fn hide(command: Command, is_hidden: &dyn Fn(&Arg) -> bool) -> Command {
    let command = command.mut_args(|arg| if is_hidden(&arg) { arg.hide(true) } else { arg });
    command.mut_subcommands(|verb| hide(verb, is_hidden))
}

/// Reduces the help of a command and of its subcommands to one screen each. The options form a
/// single list.
fn shorten(command: Command) -> Command {
    let verb = command.get_name().to_owned();
    let mut place = 0;
    let short = |arg: Arg| {
        let is_left_out = match (verb.as_str(), arg.get_long()) {
            ("essaim", _) => is_of_network(&arg),
            ("exec", Some(name)) => is_of_network(&arg) || LONG_EXEC.contains(&name),
            ("run", Some(name)) => !SHORT_RUN.contains(&name),
            _ => false,
        };
        place += 1;
        let arg = if is_left_out { arg.hide(true) } else { arg };
        arg.help_heading(None).display_order(place).hide_env(true).hide_possible_values(true)
    };
    command.mut_args(short).mut_subcommands(shorten)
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
    if is_long { text } else { text + "\n" }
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
}
