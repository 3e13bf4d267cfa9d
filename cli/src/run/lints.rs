//! Warnings about command lines that are valid, but were clearly meant as a shell or GNU parallel reads them.
//! Each has the line to paste.

use std::sync::Arc;

use essaim_jobs::Diagnostic;
use essaim_service::report::{Event, Observer, Reporter, Wants, Writer};
use serde_json::json;

use crate::args::correction::{self, Words};
use crate::console::Console;
use crate::fail::Fail;

/// Warns if essaim has taken an option that stands directly behind a native command.
pub fn report_taken_option(console: Console, typed: &Words) {
    let Some(option) = correction::taken_option(typed) else { return };
    let Some(line) = correction::line(typed, false) else { return };
    let message =
        format!("`{option}` counts as an option of essaim, and the command does not get it");
    let hint =
        format!("essaim's options go before the command, and the command's after `--`:\n{line}");
    // The option may be -q.
    Console::new(console.is_json(), false, 0).warn(&Diagnostic::new(message, hint), "option-taken");
}

/// Returns a reporter that adds the corrected line to the warning about values on a program's standard input.
pub fn reporter(console: Console, typed: Words) -> Reporter {
    Reporter(Arc::new(Correcting { console, typed }))
}

/// Console that knows the command line.
struct Correcting {
    console: Console,
    typed: Words,
}

impl Observer for Correcting {
    fn event(&self, mut event: Event) {
        if event.name == "value-on-stdin"
            && let Some(line) = correction::line(&self.typed, true)
        {
            let hint = format!("to pass each one as an argument, write:\n{line}");
            let message = event.fields["message"].as_str().unwrap_or_default();
            event.text = Some(format!("essaim: {}", Diagnostic::new(message, &hint)));
            event.fields["hint"] = json!(hint);
        }
        self.console.event(event);
    }

    fn output(&self) -> Result<(Writer, bool), Fail> {
        self.console.output()
    }

    fn share(&self, terminal: Writer) -> Writer {
        self.console.share(terminal)
    }

    fn wants(&self) -> Wants {
        self.console.wants()
    }
}
