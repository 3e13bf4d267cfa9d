//! Commands of a native job that are others in a chunk than in the user's shell, for example because a
//! virtual environment is active.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};

use essaim_jobs::Diagnostic;
use essaim_jobs::native::{Native, Origin};
use essaim_run::Invocation;
use essaim_service::Service;
use essaim_worker::native::{folder_to_allow, in_path};

use crate::console::Console;

/// Folders whose commands count as those of the system, which each machine has by itself.
const SYSTEM: [&str; 7] = [
    "/bin",
    "/sbin",
    "/usr/bin",
    "/usr/sbin",
    "/usr/local/bin",
    "/usr/local/sbin",
    "/run/current-system/sw/bin",
];
/// Commands whose arguments and scripts name further commands.
const STARTERS: [&str; 12] = [
    "sh", "bash", "dash", "ksh", "zsh", "env", "nice", "nohup", "stdbuf", "time", "timeout",
    "xargs",
];
/// Words of a shell behind which a command begins.
const KEYWORDS: [&str; 10] =
    ["!", "{", "do", "elif", "else", "exec", "if", "then", "until", "while"];
/// Number of bytes of a script in which commands are searched.
const SCRIPT_BYTES: u64 = 64 << 10;

/// Returns the words of a native job that may be names of commands.
fn names(invocation: &Invocation, native: &Native) -> BTreeSet<String> {
    let mut text = Vec::new();
    let is_starter = |path: &str| STARTERS.iter().any(|name| Path::new(path).ends_with(name));
    if native.requires.iter().any(|command| is_starter(command)) {
        text.extend(invocation.args.iter().flat_map(|arg| arg.bytes().chain([b'\n'])));
        let script = File::open(&invocation.program).ok().filter(|_| native.origin == Origin::Job);
        script.map(|script| script.take(SCRIPT_BYTES).read_to_end(&mut text));
    }
    let text = String::from_utf8_lossy(&text);
    let code = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let commands = code.flat_map(|line| line.split(['|', '&', ';', '(', '`']));
    let is_name = |word: &&str| {
        let is_option = word.starts_with(|it: char| it == '-' || it.is_ascii_digit());
        !(is_option || word.contains('=') || is_starter(word) || KEYWORDS.contains(word))
    };
    let names = commands
        .filter_map(|it| it.split([' ', '\t', ')']).filter(|it| !it.is_empty()).find(is_name));
    let names = names.chain(native.requires.iter().map(String::as_str));
    names.filter(|name| !name.contains('/')).map(str::to_owned).collect()
}

/// Returns the file that the user's shell runs for a name, unless it is one of the system.
fn of_shell(name: &str) -> Option<PathBuf> {
    in_path(name)
        .filter(|file| SYSTEM.iter().all(|system| file.parent() != Some(Path::new(system))))
}

/// Warns of the commands of a job that chunks do not take from where the user's shell does. The job
/// `is_alone` if no other machine can take part.
pub fn report(console: Console, service: &Service, invocation: &Invocation, is_alone: bool) {
    let Some(native) = &invocation.native else { return };
    let host = service.node().filter(|node| node.terms().cpus > 0).and_then(|node| node.native());
    for name in names(invocation, native) {
        let Some(file) = of_shell(&name) else { continue };
        let here = host.map(|host| host.find(&name));
        let mut places = match &here {
            Some(Some(here)) if *here == file => Vec::new(),
            Some(Some(here)) => vec![format!("{} on this machine", here.display())],
            Some(None) => vec!["none on this machine".to_owned()],
            None if service.node().is_none() => vec!["that of your running node here".to_owned()],
            None => Vec::new(),
        };
        places.extend((!is_alone).then(|| "each other machine's own".to_owned()));
        if places.is_empty() {
            continue;
        }
        let (shown, whole) = (file.display(), folder_to_allow(&file).display());
        let message = format!(
            "your shell runs {shown} as `{name}`, but chunks run {}",
            places.join(", and ")
        );
        let hint = format!(
            "chunks can use it where a machine has it in its PATH, and --allow-read {whole}; with \
             `env -- {shown} …` as the command, they run no other"
        );
        console.warn(&Diagnostic::new(message, hint), "other-command");
    }
}
