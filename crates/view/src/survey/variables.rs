//! Environment variables of the user's shell that a run gets.

use std::ffi::{OsStr, OsString};
use std::path::Path;

use essaim_jobs::bounds::NAME_BYTES;

use super::Survey;
use crate::secrets::is_secret_variable;
use crate::wire::{Raw, VARIABLE_BYTES, VARIABLES, Variable};

/// Variables that describe this machine or this login.
const LOCAL: [&str; 18] = [
    "DISPLAY",
    "WAYLAND_DISPLAY",
    "XAUTHORITY",
    "XDG_RUNTIME_DIR",
    "TMPDIR",
    "PWD",
    "OLDPWD",
    "HOSTNAME",
    "CUDA_VISIBLE_DEVICES",
    "ROCR_VISIBLE_DEVICES",
    "HIP_VISIBLE_DEVICES",
    "SSH_AGENT_PID",
    "SSH_AUTH_SOCK",
    "SSH_CLIENT",
    "SSH_CONNECTION",
    "SSH_TTY",
    "GPG_AGENT_INFO",
    "GPG_TTY",
];
/// Beginnings of the names of such variables.
const LOCAL_FAMILIES: [&str; 4] = ["DBUS_", "XDG_SESSION", "SLURM_", "ESSAIM_"];
/// Variables that can name the job server of make.
const MAKE_FLAGS: [&str; 3] = ["MAKEFLAGS", "MFLAGS", "CARGO_MAKEFLAGS"];
/// Beginning of the flags in them that name it.
const JOB_SERVER: &str = "--jobserver-";
/// Variables that are local only if they name a folder. `TEMP=310` is a temperature.
const LOCAL_FOLDERS: [&str; 2] = ["TMP", "TEMP"];
/// Beginnings of the names of the variables that differ between two terminals of a user.
const OF_TERMINAL: [&str; 18] = [
    "ALACRITTY_",
    "COLORTERM",
    "COLUMNS",
    "GNOME_TERMINAL_",
    "ITERM_",
    "KITTY_",
    "KONSOLE_",
    "LINES",
    "MAKE_TERM",
    "MOTD_SHOWN",
    "SHELL_SESSION",
    "SHLVL",
    "STY",
    "TERM",
    "TMUX",
    "VSCODE_",
    "WINDOW",
    "WT_",
];

/// True if a variable only describes a terminal, or the shell in it.
pub(super) fn is_of_terminal(name: &[u8]) -> bool {
    let is_of_family = |start: &&str| match name.strip_prefix(start.as_bytes()) {
        Some([] | [b'_', ..] | b"ID" | b"OUT" | b"ERR") => true,
        Some(_) => start.ends_with('_'),
        None => false,
    };
    name == b"_" || OF_TERMINAL.iter().any(is_of_family)
}

/// True if a variable means something on another machine, and fits into a message.
fn is_portable(name: &OsStr, value: &OsStr) -> bool {
    let name = name.to_string_lossy();
    // The number of a task in an array is an input of the program.
    let is_of_family = LOCAL_FAMILIES.iter().any(|start| name.starts_with(start))
        && !name.starts_with("SLURM_ARRAY_");
    let is_folder = LOCAL_FOLDERS.contains(&&*name) && Path::new(value).is_absolute();
    !LOCAL.contains(&&*name) && !is_of_family && !is_folder && value.len() <= VARIABLE_BYTES
}

/// Returns those variables of a command that are portable, and are secrets or not.
fn chosen(survey: &Survey, are_secrets: bool) -> impl Iterator<Item = &(OsString, OsString)> {
    survey.variables.iter().filter(move |(name, value)| {
        is_portable(name, value)
            && is_secret_variable(&name.to_string_lossy(), &value.to_string_lossy()) == are_secrets
    })
}

/// Returns the secrets among the variables of a run. They have values only if a chunk may run on this machine.
pub(super) fn secrets(survey: &Survey) -> Vec<Variable> {
    let secret = |(name, value): &(OsString, OsString)| {
        (name.into(), if survey.is_elsewhere { Raw::default() } else { value.into() })
    };
    chosen(survey, true).map(secret).collect()
}

/// Returns the variables of a run that describe this machine, if a chunk may run on it.
pub(super) fn local(survey: &Survey) -> Vec<Variable> {
    let is_local = |(name, value): &&(OsString, OsString)| {
        !survey.is_elsewhere
            && !is_portable(name, value)
            && name != "PWD"
            && value.len() <= VARIABLE_BYTES
    };
    survey
        .variables
        .iter()
        .filter(is_local)
        .map(|(name, value)| (name.into(), value.into()))
        .collect()
}

/// Returns the variables of a run in a working folder, without the secret ones.
pub(super) fn of(survey: &Survey, folder: &Path) -> Vec<Variable> {
    let variable = |(name, value): &(OsString, OsString)| match value.to_str() {
        Some(flags) if MAKE_FLAGS.iter().any(|other| name == other) => {
            (name.into(), (&without_job_server(flags)).into())
        }
        _ => (name.into(), value.into()),
    };
    let all = chosen(survey, false).map(variable).take(VARIABLES - 1);
    all.chain([("PWD".into(), folder.into())]).collect()
}

/// Returns the numbers of the open files that a process with these variables has for the job server of make or cargo.
#[must_use]
pub fn job_server_files(variables: &[(OsString, OsString)]) -> Vec<u32> {
    let of_make = variables.iter().filter(|(name, _)| MAKE_FLAGS.iter().any(|other| name == other));
    let flags = of_make.filter_map(|(_, value)| value.to_str()).flat_map(|value| value.split(' '));
    let pipes = flags.filter_map(|flag| flag.strip_prefix(JOB_SERVER)?.split_once('='));
    pipes.flat_map(|(_, ends)| ends.split(',')).filter_map(|end| end.parse().ok()).collect()
}

/// Returns the flags of make without those that concern its pipe, which no other machine has.
fn without_job_server(flags: &str) -> String {
    let is_count = |word: &str| {
        word.strip_prefix("-j").is_some_and(|count| count.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let kept = flags.split(' ').filter(|word| !word.starts_with(JOB_SERVER) && !is_count(word));
    kept.collect::<Vec<_>>().join(" ")
}

/// Returns the name of the user with a home folder.
pub(super) fn user(survey: &Survey, home: &Path) -> Raw<NAME_BYTES> {
    let number = essaim_os::private::user_name();
    let accounts = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
    let account = accounts.lines().find(|line| line.split(':').nth(2) == Some(&number));
    let listed = account.and_then(|line| line.split(':').next()).map(AsRef::as_ref);
    let name =
        listed.or(survey.variable("USER")).or(survey.variable("LOGNAME")).or(home.file_name());
    name.filter(|name| name.len() <= NAME_BYTES).map_or("user".into(), Into::into)
}
