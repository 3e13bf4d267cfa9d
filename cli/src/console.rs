//! Writes a command's messages to standard error, as plain text or as JSON lines, and lists to
//! standard output.
//!
//! Messages, log and lists can contain names and texts from outside. They are escaped here, and not
//! where each message is composed.

use std::fmt::Display;
use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;
use std::sync::Arc;

use ::console::Term;
use essaim_jobs::{Diagnostic, printable};
use essaim_service::report::{Event, Observer, Reporter, Wants, Writer};
use indicatif::ProgressBar;
use serde_json::{Value, json};

use crate::fail::{self, Fail};
use crate::stdio;
use crate::terminal::{
    OutputWriter, can_show_bar, has_just_printed, print_message, print_passing, print_prose,
    remove_bar, start_bar,
};
use crate::wrapping::wrap;

/// Settings for the amount and the format of a command's messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct Console {
    json: bool,
    quiet: bool,
    verbose: u8,
    can_show_bar: bool,
}

impl Console {
    /// Creates the message settings from the options `--json`, `--quiet` and `--verbose`. `verbose`
    /// is the number of `--verbose` options.
    pub fn new(json: bool, quiet: bool, verbose: u8) -> Console {
        Console { json, quiet, verbose, can_show_bar: can_show_bar() }
    }

    /// Returns the reporter that prints the events and the output of a job.
    pub fn reporter(self) -> Reporter {
        Reporter(Arc::new(self))
    }

    /// Starts logging to standard error if `--verbose` was given.
    pub fn start_log(self) {
        let level = match self.verbose {
            0 => return,
            1 => "essaim=debug",
            _ => "essaim=trace,libp2p=debug",
        };
        // Colours would be escaped as well.
        tracing_subscriber::fmt()
            .with_env_filter(level)
            .with_ansi(false)
            .with_writer(|| Log)
            .init();
    }

    /// Writes an event to standard error, as plain text or, with `--json`, as a line of JSON.
    pub fn report(self, message: impl Display, name: &str, fields: Value) {
        if self.json {
            print_message(&event(name, fields).to_string());
        } else if !self.quiet {
            print_prose(&message.to_string());
        }
    }

    /// Returns these settings with `--quiet`.
    pub fn quiet(self) -> Console {
        Console { quiet: true, ..self }
    }

    /// Writes a minor event, which must not push a QR code out of the terminal.
    pub fn mention(self, message: String, name: &str, fields: Value) {
        if !print_passing(&message) {
            self.report(message, name, fields);
        }
    }

    /// Writes a warning to standard error. Its JSON fields are the message and the hint.
    pub fn warn(self, warning: &Diagnostic, name: &str) {
        self.report(format!("essaim: {warning}"), name, json!(warning));
    }

    /// Prints an entry of a list to standard output, as `text` or, with `--json`, as `fields`.
    ///
    /// # Errors
    /// Returns the errors of [`print`].
    pub fn print(self, fields: Value, text: impl Display) -> Result<(), Fail> {
        if self.json { print(fields) } else { print_text(text) }
    }

    /// Prints an error, and returns the exit status of the command.
    ///
    /// An error without a message prints nothing: the reader of standard output has closed the
    /// pipe. Neither does one that repeats the last message, as the failure of the only host does.
    pub fn report_error(self, error: &Fail) -> ExitCode {
        // A run that ends early has not removed its bar.
        remove_bar();
        let (message, hint) = error.parts();
        let text = format!("essaim: {error}");
        if message.is_empty() || has_just_printed(&text) {
            // Nothing to print.
        } else if self.json {
            let event = json!({ "event": "error", "message": message, "hint": hint });
            print_message(&event.to_string());
        } else {
            print_prose(&text);
        }
        ExitCode::from(error.status().unwrap_or(fail::status(error.kind())))
    }

    /// True if messages are printed as JSON.
    pub fn is_json(self) -> bool {
        self.json
    }

    /// True if the option `--verbose` was given.
    pub fn is_verbose(self) -> bool {
        self.verbose > 0
    }

    /// True if a progress bar can be shown: standard error is a terminal, and messages are plain
    /// text.
    pub fn shows_bar(self) -> bool {
        self.can_show_bar && !self.quiet && !self.json
    }

    /// Starts the command's progress bar. It is hidden unless a bar can be shown.
    pub fn bar(self) -> ProgressBar {
        if self.shows_bar() { start_bar() } else { ProgressBar::hidden() }
    }
}

impl Observer for Console {
    fn event(&self, Event { name, text, fields, .. }: Event) {
        if text.is_some() || self.json {
            self.report(text.unwrap_or_default(), name, fields);
        }
    }

    fn output(&self) -> Result<(Writer, bool), Fail> {
        Ok((Box::new(stdio::stdout().map_err(stdio::unwritten)?), io::stdout().is_terminal()))
    }

    fn share(&self, terminal: Writer) -> Writer {
        Box::new(OutputWriter(terminal))
    }

    fn wants(&self) -> Wants {
        Wants { stderr: self.is_verbose(), build_progress: !self.quiet, build_as_text: !self.json }
    }
}

/// Writer that adds lines to the log on standard error.
struct Log;

impl Write for Log {
    /// Writes a complete entry of the log, and ignores errors. The logging library would panic when
    /// it reports them on standard error.
    fn write(&mut self, entry: &[u8]) -> io::Result<usize> {
        let entry = String::from_utf8_lossy(entry);
        print_message(entry.strip_suffix('\n').unwrap_or(&entry));
        Ok(entry.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Prints an entry of a list to standard output. The entry may have several lines, of which all
/// except the first are indented.
///
/// # Errors
/// Returns an error if standard output cannot be written. The error has no message if the reader
/// has closed the pipe.
pub fn print(entry: impl Display) -> Result<(), Fail> {
    stdio::print(format!("{}\n", printable(&entry.to_string())).as_bytes())
}

/// Prints an entry for people, as [`print`] does. On a terminal, its lines break between words.
///
/// # Errors
/// Returns the errors of [`print`].
pub fn print_text(entry: impl Display) -> Result<(), Fail> {
    match Term::stdout().size_checked() {
        Some((_, columns)) => print(wrap(&printable(&entry.to_string()), columns.into(), "  ")),
        None => print(entry),
    }
}

/// Adds the name of an event to its JSON fields.
pub fn event(name: &str, mut fields: Value) -> Value {
    if let Value::Object(fields) = &mut fields {
        fields.insert("event".to_owned(), name.into());
    }
    fields
}
