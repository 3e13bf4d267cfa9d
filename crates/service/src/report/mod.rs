//! What a job tells its user: events, errors, and the words for numbers and peers in them. A door,
//! such as the command or the HTTP API, passes them on.

mod error;
mod failed;
pub mod format;
pub mod labels;

use std::fmt::{self, Debug, Display};
use std::io::{self, Write};
use std::sync::Arc;

use essaim_jobs::Diagnostic;
use serde_json::{Value, json};

pub use error::{Error, ErrorKind};
pub use failed::FailedCommands;

/// Something that has happened to a job.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Event {
    /// Kind of the event, such as `submitted`, `retry` or `lost`.
    pub name: &'static str,
    /// Message for people, in one or more lines. It can contain text from other machines, which is
    /// not escaped. `None` if the event concerns only programs.
    pub text: Option<String>,
    /// JSON object with the facts, as `essaim run --json` prints it, but without the name.
    pub fields: Value,
}

/// Stream that receives the output of a job.
pub type Writer = Box<dyn Write + Send>;

/// Receiver of a job's events, and of its output if that goes to no file.
pub trait Observer: Send + Sync {
    /// Receives an event. Must not block for long.
    fn event(&self, _: Event) {}

    /// Returns the stream for the output, and true if that is a terminal.
    ///
    /// # Errors
    /// Returns an error if there is no such stream.
    fn output(&self) -> Result<(Writer, bool), Error> {
        Ok((Box::new(io::sink()), false))
    }

    /// Wraps a terminal that receives the output, and may show messages at the same time.
    fn share(&self, terminal: Writer) -> Writer {
        terminal
    }

    /// Returns the details that the receiver wants to see.
    fn wants(&self) -> Wants {
        Wants::default()
    }
}

/// Details that cost time, and that only some observers want.
#[derive(Clone, Copy, Debug, Default)]
pub struct Wants {
    /// True for an event per line of each chunk's standard error.
    pub stderr: bool,
    /// True for cargo's progress while it builds a program.
    pub build_progress: bool,
    /// True if cargo may print to standard error itself. Otherwise its lines are events.
    pub build_as_text: bool,
}

/// Observer that ignores everything.
struct Nobody;

impl Observer for Nobody {}

/// Sender of events to an [`Observer`]. The default has none.
#[derive(Clone)]
pub struct Reporter(pub Arc<dyn Observer>);

impl Default for Reporter {
    fn default() -> Reporter {
        Reporter(Arc::new(Nobody))
    }
}

impl Debug for Reporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Reporter")
    }
}

impl Reporter {
    /// Sends an event with a message for people.
    pub fn report(&self, message: impl Display, name: &'static str, fields: Value) {
        self.0.event(Event { name, text: Some(message.to_string()), fields });
    }

    /// Sends an event that concerns only programs.
    pub fn record(&self, name: &'static str, fields: Value) {
        self.0.event(Event { name, text: None, fields });
    }

    /// Sends a warning. Its fields are the message and the hint.
    pub fn warn(&self, warning: &Diagnostic, name: &'static str) {
        self.report(format!("essaim: {warning}"), name, json!(warning));
    }
}
