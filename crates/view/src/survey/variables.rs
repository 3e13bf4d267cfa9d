//! Environment variables of the user's shell that a run gets.

use std::ffi::OsString;
use std::path::Path;

use essaim_jobs::bounds::NAME_BYTES;

use super::Survey;
use crate::secrets::is_secret_variable;
use crate::wire::{Raw, VARIABLE_BYTES, VARIABLES};

/// Variables that describe this machine or this login.
const LOCAL: [&str; 13] = [
    "DISPLAY",
    "WAYLAND_DISPLAY",
    "XAUTHORITY",
    "XDG_RUNTIME_DIR",
    "TMPDIR",
    "TMP",
    "TEMP",
    "PWD",
    "OLDPWD",
    "HOSTNAME",
    "CUDA_VISIBLE_DEVICES",
    "ROCR_VISIBLE_DEVICES",
    "HIP_VISIBLE_DEVICES",
];
/// Beginnings of the names of such variables.
const LOCAL_FAMILIES: [&str; 6] = ["SSH_", "DBUS_", "XDG_SESSION", "SLURM_", "ESSAIM_", "GPG_"];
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

/// Returns the variables of a run in a working folder, without the secret ones.
pub(super) fn of(
    survey: &Survey,
    folder: &Path,
) -> Vec<(Raw<VARIABLE_BYTES>, Raw<VARIABLE_BYTES>)> {
    let travels = |(name, value): &&(OsString, OsString)| {
        let name = name.to_string_lossy();
        let is_local =
            LOCAL.contains(&&*name) || LOCAL_FAMILIES.iter().any(|start| name.starts_with(start));
        !is_local
            && value.len() <= VARIABLE_BYTES
            && (survey.sends_secrets || !is_secret_variable(&name, &value.to_string_lossy()))
    };
    let variable = |(name, value): &(OsString, OsString)| match value.to_str() {
        Some(flags) if name == "MAKEFLAGS" || name == "MFLAGS" => {
            (name.into(), (&without_job_server(flags)).into())
        }
        _ => (name.into(), value.into()),
    };
    let all = survey.variables.iter().filter(travels).map(variable).take(VARIABLES - 1);
    all.chain([("PWD".into(), folder.into())]).collect()
}

/// Returns the flags of make without those that concern its pipe, which no other machine has.
fn without_job_server(flags: &str) -> String {
    let is_count = |word: &str| {
        word.strip_prefix("-j").is_some_and(|count| count.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let kept = flags.split(' ').filter(|word| !word.starts_with("--jobserver-") && !is_count(word));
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
