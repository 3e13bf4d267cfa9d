//! Deeds of the programs that have a mounted view.

use std::error::Error;

use rustix::io::Errno;

use super::super::deeds::{self, Attempt, Deeds};
use super::super::filter;
use super::call::{Answer, Call};
use crate::viewing::{Deed, Witness};

/// Function that gets the deeds, with the memory that finds them.
pub(in super::super) struct Listener(Witness, Deeds);

impl Listener {
    pub(in super::super) fn new(witness: Witness) -> Listener {
        Listener(witness, Deeds::default())
    }

    /// Listens to the programs of a process that has no deputy.
    pub(in super::super) fn start(self) -> Result<(), Box<dyn Error>> {
        let thread = super::start_listening(move |call| {
            if !self.stops(&call) {
                call.answer(Answer::Pass);
            }
        })?;
        Ok(thread.send(filter::listen(deeds::calls()?, false)?)?)
    }

    pub(super) fn on_refusal(&self, call: &str) {
        self.0(Deed::Refused(call.to_owned()));
    }

    /// Examines a call. Returns true after it has ended it.
    pub(super) fn stops(&self, call: &Call) -> bool {
        let read = &|address, len| call.bytes_at(address, len).ok();
        let attempt =
            Attempt { thread: call.thread, number: call.number, arguments: call.args, read };
        let stops = self.1.of(&attempt).is_some_and(|deed| !self.0(deed));
        if stops {
            call.answer(Answer::Done(Err(Errno::IO.into())));
        }
        stops
    }
}
