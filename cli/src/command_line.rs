//! Command line of this process as text for a shell. A job keeps it, so that the user can repeat
//! the command later.

use std::env;

/// Returns the command that repeats this one in any folder. If `reads_stdin`, an ellipsis stands
/// for the file that was standard input.
pub fn command_line(reads_stdin: bool) -> String {
    let words: Vec<String> =
        env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let words = ["essaim"].into_iter().chain(words.iter().map(String::as_str));
    let input = if reads_stdin { " < …" } else { "" };
    format!("{}{}{input}", change_folder(), quoted(words))
}

/// True if the command of a job was made by [`command_line`], and does not describe a request.
pub fn is_command_line(command: &str) -> bool {
    command.starts_with("cd ") || command.starts_with("essaim ")
}

/// Shortens a command made by [`command_line`] if it was given in the current folder.
pub fn in_this_folder(command: &str) -> &str {
    command.strip_prefix(&change_folder()).unwrap_or(command)
}

/// Returns the beginning of a command line that changes to the current folder.
fn change_folder() -> String {
    env::current_dir().map_or_else(
        |_| String::new(),
        |folder| format!("cd {} && ", quoted([&*folder.to_string_lossy()])),
    )
}

/// Joins words to a command line, with quotes around those that a shell would change.
fn quoted<'a>(words: impl IntoIterator<Item = &'a str>) -> String {
    // Only words with a zero byte cannot be quoted, and no argument has one.
    shlex::try_join(words).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_names_its_folder_only_elsewhere() {
        let (here, there) = (command_line(true), "cd /else/where && essaim run x.wasm");
        assert!(here.starts_with("cd ") && here.ends_with(" < …"), "{here}");
        assert!(in_this_folder(&here).starts_with("essaim"), "{here}");
        assert_eq!(in_this_folder(there), there);
        assert_eq!(quoted(["run", "a b.wasm", ":::", "$1"]), "run 'a b.wasm' ::: '$1'");
    }
}
