//! Names of the commands that a native job may run, also in its scripts.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use essaim_jobs::native::{Native, Origin};

use crate::options::RunOptions;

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
pub fn names(options: &RunOptions, native: &Native) -> BTreeSet<String> {
    let mut text = Vec::new();
    let is_starter = |path: &str| STARTERS.iter().any(|name| Path::new(path).ends_with(name));
    if native.requires.iter().any(|command| is_starter(command)) {
        text.extend(options.args.iter().flat_map(|arg| arg.bytes().chain(*b"\n")));
        // Behind `-c`, the script is an argument itself.
        let words =
            options.args.iter().take_while(|arg| !(arg.starts_with('-') && arg.ends_with('c')));
        let own = (native.origin == Origin::Job).then_some(options.program.as_path());
        let script = own.or_else(|| words.map(Path::new).find(|path| path.is_file()));
        script
            .and_then(|path| File::open(path).ok())
            .map(|script| script.take(SCRIPT_BYTES).read_to_end(&mut text));
    }
    let text = String::from_utf8_lossy(&text);
    let code = text.lines().filter(|line| !line.trim_start().starts_with('#'));
    let commands = code.flat_map(|line| line.split(['|', '&', ';', '(', '`']));
    let is_name = |word: &&str| {
        let is_option = word.starts_with(|first: char| first == '-' || first.is_ascii_digit());
        !(is_option || word.contains('=') || is_starter(word) || KEYWORDS.contains(word))
    };
    let names = commands.filter_map(|command| {
        command.split([' ', '\t', ')']).filter(|word| !word.is_empty()).find(is_name)
    });
    let names = names.chain(native.requires.iter().map(String::as_str));
    names.filter(|name| !name.contains('/')).map(str::to_owned).collect()
}
