//! Loop that follows a step from its order to its end, for a command of its own and for one of a series.

use essaim_jobs::{Diagnostic, FailureNote};
use essaim_node::{StepEnd, StepNews};
use essaim_service::report::{Error, Reporter};
use essaim_service::{RunningStep, StepUpdate};
use essaim_store::SealedOutput;

use super::streams::Streams;
use crate::output::{OutputError, unreadable};

/// Number of the reports that no machine takes a step after which its user is told. They are two seconds apart.
const PATIENCE: u32 = 3;

/// Follower of one step.
pub(super) struct Following<'a> {
    /// Beginning of the sentences about the step, such as `step a.o`.
    pub(super) subject: &'a str,
    pub(super) reporter: &'a Reporter,
    pub(super) streams: Streams,
    /// True if the streams get what the step prints while it runs.
    pub(super) is_live: bool,
    /// True if the step gives up once it has waited for a machine.
    pub(super) is_impatient: bool,
}

/// End of a step that has been followed.
pub(super) enum Followed {
    /// The command has ended on a machine with a status, and the streams have got all that it has printed.
    Exited { machine: String, status: u8, output: SealedOutput },
    /// The step has failed. It `is_shown` if all of its standard error was printed.
    Failed { machine: Option<String>, note: FailureNote, is_shown: bool },
    /// No machine has run the step.
    Unplaced(Error),
    /// The node has ended, perhaps after the step has made its changes.
    Lost,
}

/// Returns the error for a node that has ended before its step.
pub(super) fn gone() -> Error {
    Error::new("your running essaim has ended", "unless it has said why, run the command again")
}

impl Following<'_> {
    /// Prints the streams and the warnings of a step until it ends. `on_news` gets all other news.
    ///
    /// # Errors
    /// Returns the error of `on_news`, or an error if a stream cannot be written.
    pub(super) async fn until_end(
        mut self,
        running: &mut RunningStep,
        mut on_news: impl FnMut(StepNews) -> Result<(), Error>,
    ) -> Result<Followed, Error> {
        let subject = self.subject;
        let warn =
            |message: String, event| self.reporter.warn(&Diagnostic::new(message, ""), event);
        let mut waited = 0;
        let end = loop {
            let news = match running.next().await {
                Some(StepUpdate::News(news)) => news,
                Some(StepUpdate::Ended(Ok(end))) => break end,
                Some(StepUpdate::Ended(Err(error))) => return Ok(Followed::Unplaced(error)),
                None => return Ok(Followed::Lost),
            };
            match news {
                StepNews::Printed(run, pieces) if self.is_live => {
                    self.streams.add(run, &pieces).map_err(OutputError::of_step)?;
                }
                StepNews::Tentative(run, pieces) if self.is_live => {
                    self.streams.add_tentative(run, pieces).map_err(OutputError::of_step)?;
                }
                StepNews::Dropped(_) => {
                    self.streams.begin_again();
                    on_news(news)?;
                }
                StepNews::Again(reason) => {
                    warn(format!("{subject} runs again: {}", reason.message), "retry");
                }
                StepNews::Shrunk(cores) => {
                    warn(
                        format!("{subject} gets only {cores} of its cores: no machine has more"),
                        "fewer-cores",
                    );
                }
                StepNews::Joining(text) => self.reporter.warn(&text, "still-joining"),
                StepNews::Doubt(text) => self.reporter.warn(&text, "doubt"),
                StepNews::Waiting { reasons, is_first, .. } => {
                    waited += 1;
                    let text =
                        StepNews::with_reasons(&format!("{subject} waits for a machine"), &reasons);
                    if waited == PATIENCE && self.is_impatient {
                        return Ok(Followed::Unplaced(Error::new(text.message, text.hint)));
                    } else if waited == PATIENCE && is_first {
                        self.reporter.warn(&text, "waiting");
                    }
                }
                other => on_news(other)?,
            }
        };
        self.finish(end).map_err(OutputError::of_step)
    }

    fn finish(mut self, end: StepEnd) -> Result<Followed, OutputError> {
        Ok(match end {
            StepEnd::Output(machine, file) => {
                let output = SealedOutput::of_step(file.path.as_ref())
                    .map_err(|error| unreadable(&error))?;
                Followed::Exited { machine, status: self.streams.finish(&output)?, output }
            }
            StepEnd::Failed(machine, note) => {
                Followed::Failed { machine, note, is_shown: self.streams.fail()? }
            }
        })
    }
}
