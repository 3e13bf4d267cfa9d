//! `essaim shell`: installs shell completions and man pages for this user. Both are generated from
//! the definition of the command line.

use std::path::{Path, PathBuf};
use std::{fs, io};

use clap::{Command, ValueEnum};
use clap_complete::Shell;
use essaim_jobs::Diagnostic;
use essaim_os::place;
use etcetera::BaseStrategy;
use serde_json::json;

use super::console::Console;
use super::fail::{Fail, cannot};
use super::stdio;

/// Text printed by `essaim shell --print`: a completion script or a man page.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Kind {
    /// Completion script for bash
    Bash,
    /// Completion script for zsh
    Zsh,
    /// Completion script for fish
    Fish,
    /// Completion script for PowerShell
    Powershell,
    /// Man page of the command `essaim`
    Man,
}

impl Kind {
    /// Returns the shell whose executable is at `path`.
    fn of_path(path: &Path) -> Option<Kind> {
        match path.file_name()?.to_str()? {
            "bash" => Some(Kind::Bash),
            "zsh" => Some(Kind::Zsh),
            "fish" => Some(Kind::Fish),
            _ => None,
        }
    }

    /// Generates the shell completions or the man page of `essaim`.
    fn text(self, command: &Command) -> io::Result<Vec<u8>> {
        let shell = match self {
            Kind::Bash => Shell::Bash,
            Kind::Zsh => Shell::Zsh,
            Kind::Fish => Shell::Fish,
            Kind::Powershell => Shell::PowerShell,
            Kind::Man => return page(command.clone()),
        };
        let mut text = Vec::new();
        clap_complete::generate(shell, &mut command.clone(), "essaim", &mut text);
        Ok(text)
    }

    /// Returns the path for the shell completions, and a hint on how the shell loads them.
    fn target(self, base: &impl BaseStrategy) -> Option<(PathBuf, &'static str)> {
        match self {
            Kind::Bash => Some((
                base.data_dir().join("bash-completion/completions/essaim"),
                "the next shell loads them, if the package bash-completion is installed",
            )),
            Kind::Zsh => Some((
                base.data_dir().join("zsh/site-functions/_essaim"),
                "zsh loads them if ~/.zshrc contains, before compinit: fpath=(DIR $fpath)",
            )),
            Kind::Fish => Some((
                base.config_dir().join("fish/completions/essaim.fish"),
                "the next shell loads them",
            )),
            Kind::Powershell => Some((
                place::of(place::Kind::Settings)?.join("completions.ps1"),
                "PowerShell loads them if the file $PROFILE contains: . \"DIR/completions.ps1\"",
            )),
            Kind::Man => None,
        }
    }
}

/// Installs the completions for the user's shell, and all man pages. With `print`, prints one of
/// the texts instead.
///
/// # Errors
/// Returns an error if the user's folders are not known, or if a file cannot be written.
pub fn set_up(console: Console, command: &Command, print: Option<Kind>) -> Result<(), Fail> {
    if let Some(kind) = print {
        return kind.text(command).map_err(stdio::unwritten).and_then(|text| stdio::print(&text));
    }
    let base = etcetera::choose_base_strategy()
        .map_err(|_| Fail::new("the home folder of this user is not known", "set HOME"))?;
    let shell = std::env::var_os("SHELL").and_then(|path| Kind::of_path(Path::new(&path)));
    // PowerShell sets no variable SHELL, and Windows has no `man`.
    let is_powershell = shell.is_none() && std::env::var_os("PSModulePath").is_some();
    let shell = shell.or(is_powershell.then_some(Kind::Powershell));
    let advise =
        |hint: String| console.report(format!("  {hint}"), "hint", json!({ "hint": hint }));
    match shell.and_then(|shell| Some((shell, shell.target(&base)?))) {
        Some((shell, (path, then))) => {
            let text = shell.text(command).map_err(|error| write_error(&path, &error))?;
            write(console, &path, &text)?;
            advise(then.replace("DIR", &path.parent().unwrap_or(&path).to_string_lossy()));
        }
        None => {
            let message = Diagnostic::new(
                "essaim: SHELL is not bash, zsh or fish: no completions were written",
                "`essaim shell --print bash` prints the completions for bash",
            );
            console.report(message, "no-shell", json!({}));
        }
    }
    if is_powershell {
        return Ok(());
    }
    let dir = base.data_dir().join("man/man1");
    for (name, text) in pages(command).map_err(|error| write_error(&dir, &error))? {
        write(console, &dir.join(name), &text)?;
    }
    advise(format!(
        "`man essaim` shows the pages; if it does not, set MANPATH=\"{}:\"",
        base.data_dir().join("man").display()
    ));
    Ok(())
}

/// Generates a man page for `essaim`, and one for each of its commands.
fn pages(command: &Command) -> io::Result<Vec<(String, Vec<u8>)>> {
    let mut pages = vec![("essaim.1".to_owned(), page(command.clone())?)];
    let mut command = command.clone();
    command.build();
    for verb in
        command.get_subcommands().filter(|verb| verb.get_name() != "help" && !verb.is_hide_set())
    {
        let name = format!("essaim-{}", verb.get_name());
        pages.push((format!("{name}.1"), page(verb.clone().display_name(name))?));
    }
    Ok(pages)
}

/// Generates the man page of one command.
fn page(command: Command) -> io::Result<Vec<u8>> {
    let mut text = Vec::new();
    clap_mangen::Man::new(command).render(&mut text)?;
    Ok(text)
}

/// Writes a file, creates its folder if necessary, and reports the path.
fn write(console: Console, path: &Path, text: &[u8]) -> Result<(), Fail> {
    let dir = path.parent().unwrap_or(path);
    fs::create_dir_all(dir)
        .and_then(|()| fs::write(path, text))
        .map_err(|error| write_error(path, &error))?;
    let file = path.to_string_lossy();
    console.report(format!("essaim: wrote {file}"), "wrote", json!({ "file": file }));
    Ok(())
}

/// Returns the error for a file that could not be written.
fn write_error(path: &Path, error: &io::Error) -> Fail {
    let hint = "`essaim shell --print KIND` prints the text instead, for a file of your choice";
    cannot("write", path, error, hint)
}
