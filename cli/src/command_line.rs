//! Command line of this process as text for a shell. A job keeps it, so that the user can repeat
//! the command later.

use std::env;

/// Returns the command that repeats this one in any folder.
pub fn command_line() -> String {
    let words: Vec<String> =
        env::args_os().skip(1).map(|word| word.to_string_lossy().into_owned()).collect();
    let words = ["essaim"].into_iter().chain(words.iter().map(String::as_str));
    format!("{}{}", change_folder(), quoted(words))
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
    words.into_iter().map(essaim_os::file::quoted).collect::<Vec<_>>().join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_names_its_folder_only_elsewhere() {
        let here = command_line();
        let there = "cd /else/where && essaim run x.wasm";
        assert!(here.starts_with("cd "), "{here}");
        assert!(in_this_folder(&here).starts_with("essaim"), "{here}");
        assert_eq!(in_this_folder(there), there);
        let typed =
            if cfg!(windows) { r#"run "a b.wasm" ::: "$1""# } else { "run 'a b.wasm' ::: '$1'" };
        assert_eq!(quoted(["run", "a b.wasm", ":::", "$1"]), typed);
    }
}
