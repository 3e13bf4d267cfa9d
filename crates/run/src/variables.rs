//! Environment variables of a run that are more than a fixed text: those of the user's shell, and
//! those with placeholders.

use std::env::{self, VarError};
use std::ffi::OsString;

use essaim_jobs::native::SLOT;
use essaim_jobs::placeholder::{has_value, without_values};
use essaim_jobs::{Diagnostic, printable_line};
use essaim_service::report::{Error, Reporter};
use essaim_worker::native::path_among;

use crate::command::secrets::Secrets;
use crate::input::{InPaths, Method};
use crate::options::RunOptions;
use crate::values;

/// Value of the option `--env`.
#[derive(Clone, Debug)]
pub enum Variable {
    /// Name and value.
    Set(String, String),
    /// Name of a variable of the user's shell.
    Passed(String),
}

impl Variable {
    /// Parses `NAME=VALUE` or `NAME`.
    pub fn parse(text: &str) -> Result<Variable, Error> {
        if text.chars().all(|letter| letter.is_ascii_alphanumeric() || letter == '_') {
            let (name, _) = values::variable(&format!("{text}="))?;
            return Ok(Variable::Passed(name));
        }
        let (name, value) = values::variable(text)?;
        Ok(Variable::Set(name, value))
    }

    /// Adds a variable to a run.
    pub fn add(run: &mut RunOptions, variable: Variable) {
        match variable {
            Variable::Set(name, value) => run.env.push((name, value)),
            Variable::Passed(name) => run.passed.push(name),
        }
    }
}

/// Checks that only a command line has `--env NAME`. A client must not read the variables of a node.
fn check_door(options: &RunOptions) -> Result<(), Error> {
    match options.passed.first() {
        Some(name) if !options.is_of_command => {
            let message = format!("only the command can take the variable {name} from a shell");
            Err(Error::new(message, format!("write {name}=VALUE")).wrong_use())
        }
        _ => Ok(()),
    }
}

/// Returns the variables that `--env NAME` takes from the user's shell, and for a native program the secrets that the arguments
/// name. Their values are plain text.
///
/// # Errors
/// Returns an error if a value is no text, or if no command line has started the run.
pub fn of_shell(options: &RunOptions, reporter: &Reporter) -> Result<Vec<(String, String)>, Error> {
    check_door(options)?;
    let mut variables = Vec::new();
    for name in &options.passed {
        match env::var(name) {
            Ok(value) => variables.push((name.clone(), value)),
            Err(VarError::NotUnicode(_)) => {
                let message = format!("the variable {name} of your shell is not text (UTF-8)");
                return Err(Error::new(message, "pass such bytes in a file").wrong_use());
            }
            Err(VarError::NotPresent) => {
                let message =
                    format!("your shell exports no variable {name}, so the program has none");
                let hint = format!("run `export {name}` first, or write --env {name}=VALUE");
                reporter.warn(&Diagnostic::new(message, hint), "no-variable");
            }
        }
    }
    if options.is_native && options.is_of_command {
        let secrets = Secrets::beside(&[&options.env[..], &variables].concat());
        variables.extend(secrets.named_in(&options.args));
    }
    Ok(variables)
}

/// Removes the variables whose values differ between chunks from a run, and returns them. The values of
/// the others become plain text. `has_slot` is the result of [`crate::resources::hide_slots`].
///
/// # Errors
/// Returns an error if a placeholder does not stand for one value of each chunk.
pub fn take_of_chunks(
    options: &mut RunOptions,
    has_slot: bool,
    method: &Method,
    files: &[OsString],
    reporter: &Reporter,
) -> Result<Vec<(String, String)>, Error> {
    let mut of_chunks = Vec::new();
    for (name, value) in std::mem::take(&mut options.env) {
        let option = printable_line(&format!("--env {name}"));
        let needs_slot = has_slot && value.contains(SLOT);
        let needs_values = has_value(&value) || without_values(&value).is_err();
        if method.has_values() && (needs_values || needs_slot) {
            check_values(&value, method, files).map_err(|error| error.in_context(&option))?;
            of_chunks.push((name, value));
            continue;
        }
        let text = plain_text(&value, method).map_err(|error| error.in_context(&option))?;
        // With quotation marks, it is rather JSON.
        if !method.has_values() && text.replace("\\{}", "").contains("{}") && !text.contains('"') {
            let message =
                format!("{option}: `{{}}` stays as it is, because the input has no values");
            let hint =
                "for one run per value, write `::: 1 2 3` or `:::: FILE` instead of the input";
            reporter.warn(&Diagnostic::new(message, hint), "placeholder");
        }
        if needs_slot {
            of_chunks.push((name, text));
        } else {
            options.env.push((name, text));
        }
    }
    if options.is_native && path_among(&of_chunks).is_some() {
        return Err(path_of_chunks());
    }
    Ok(of_chunks)
}

/// Checks that the command of a native run can be looked up before the input is known.
pub fn check_path(options: &RunOptions) -> Result<(), Error> {
    if options.is_native && path_among(&options.env).is_some_and(has_value) {
        return Err(path_of_chunks());
    }
    Ok(())
}

fn path_of_chunks() -> Error {
    let message = "--env PATH has a placeholder, but chooses the command of all chunks";
    let hint = "let `env` choose it, as in `--native env -- PATH={} COMMAND`";
    Error::new(message, hint).wrong_use()
}

/// Checks that the placeholders in a variable's value make one text for each chunk.
fn check_values(value: &str, method: &Method, files: &[OsString]) -> Result<(), Error> {
    let of_chunks = InPaths::of(&[value.to_owned()], method, files)?.own;
    if of_chunks.iter().any(|texts| texts.len() > 1) {
        let message = "a chunk has several values, and a variable only one";
        return Err(Error::new(message, "choose among them, as in {1} or '{1} {2}'").wrong_use());
    }
    Ok(())
}

/// Returns a value that no chunk changes, without the backslashes before its placeholders.
fn plain_text(value: &str, method: &Method) -> Result<String, Error> {
    // Without values, `{}` is an empty object.
    let escaped = if method.has_values() { value.to_owned() } else { value.replace("{}", "\\{}") };
    let text = without_values(&escaped).map_err(|error| {
        let message = "it has a placeholder, and the input has no values for it";
        Error::new(message, error.hint()).wrong_use()
    })?;
    let has_escapes = method.has_values() || value.contains("\\{#}") || value.contains(SLOT);
    Ok(if has_escapes { text } else { value.to_owned() })
}
