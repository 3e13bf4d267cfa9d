//! Shell that runs the jobs, and the quotes that keep a value from it.

use std::env;
use std::path::{Path, PathBuf};

use essaim_os::process::ancestors;
use essaim_worker::native::in_path;

use crate::fail::Fail;

/// Rules of a shell for quotes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Dialect {
    #[default]
    Posix,
    /// A backslash escapes within single quotes, too.
    Fish,
    /// An exclamation mark and a line end need a backslash within quotes.
    Csh,
}

/// Shell of the user.
#[derive(Clone, Debug)]
pub struct Shell {
    pub path: PathBuf,
    pub dialect: Dialect,
}

impl Shell {
    /// Returns the shell with a path or a name, if essaim knows how to quote for it.
    fn at(path: &Path) -> Option<Shell> {
        // The name of a login shell begins with a dash.
        let word = path.to_str()?.trim_start_matches('-');
        let dialect = match word.rsplit('/').next()? {
            "sh" | "ash" | "bash" | "dash" | "ksh" | "ksh93" | "mksh" | "yash" | "zsh" => {
                Dialect::Posix
            }
            "fish" => Dialect::Fish,
            "csh" | "tcsh" => Dialect::Csh,
            _ => return None,
        };
        let path =
            if word.starts_with('/') { word.into() } else { in_path(word.rsplit('/').next()?)? };
        path.is_file().then_some(Shell { path, dialect })
    }

    /// Returns the shell of `PARALLEL_SHELL`, or the one that has started this command, or that of `SHELL`, or `/bin/sh`.
    pub fn of_user() -> Result<Shell, Fail> {
        let unknown = |name: &Path| {
            let hint = "set PARALLEL_SHELL to sh, bash, dash, ksh, zsh, fish or tcsh";
            Fail::new(format!("essaim cannot run jobs with the shell {}", name.display()), hint)
        };
        if let Some(chosen) = env::var_os("PARALLEL_SHELL").filter(|name| !name.is_empty()) {
            return Shell::at(chosen.as_ref()).ok_or_else(|| unknown(chosen.as_ref()));
        }
        let last = PathBuf::from("/bin/sh");
        let mut all =
            ancestors().chain(env::var_os("SHELL").map(PathBuf::from)).chain([last.clone()]);
        all.find_map(|path| Shell::at(&path)).ok_or_else(|| unknown(&last))
    }
}

impl Dialect {
    /// Appends a word in a form that the shell reads as this text.
    pub fn quote(self, word: &[u8], to: &mut Vec<u8>) {
        let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.+/".contains(byte);
        if word.is_empty() {
            return to.extend(b"''");
        } else if word.iter().all(is_plain) {
            return to.extend(word);
        }
        let mut quoted = vec![b'\''];
        for &byte in word {
            match (byte, self) {
                (b'\'', _) => quoted.extend(b"'\"'\"'"),
                (b'\\', Dialect::Fish) | (b'!' | b'\n', Dialect::Csh) => {
                    quoted.extend([b'\\', byte]);
                }
                _ => quoted.push(byte),
            }
        }
        quoted.push(b'\'');
        // A word that begins or ends with a quote needs no empty pair there.
        let start = if word.starts_with(b"'") { 2 } else { 0 };
        let end = quoted.len() - if word.ends_with(b"'") { 2 } else { 0 };
        to.extend(&quoted[start..end]);
    }

    /// Returns a command as text, also if it has bytes that are no UTF-8.
    pub fn as_text(self, command: &[u8]) -> String {
        if let Ok(text) = str::from_utf8(command) {
            return text.to_owned();
        }
        let escaped = |byte: &u8| match byte.is_ascii_alphanumeric() {
            true => char::from(*byte).to_string(),
            false => format!("\\{byte:03o}"),
        };
        let printed = format!("printf '{}'", command.iter().map(escaped).collect::<String>());
        match self {
            Dialect::Posix => format!("eval \"$({printed})\""),
            Dialect::Fish => format!("eval ({printed} | string collect)"),
            Dialect::Csh => format!("eval \"`{printed}`\""),
        }
    }
}
