//! The node's side of the view of one sandbox process.

use std::fs::File;
use std::sync::Arc;
use std::{io, thread};

use bytes::Bytes;
use essaim_jobs::encode;
use essaim_os::native::serve_view;
use essaim_view::relay;
use essaim_view::sight::{Fault, View, Window};
use essaim_view::wire::Refusal;
use essaim_wasi::{Chunk, ProgramSpec};

use crate::error::{Failure, bounded};

/// State of the view of a sandbox process.
#[derive(Default)]
pub(in crate::process) struct Viewing {
    /// Access that the process has.
    window: Option<Arc<Window>>,
    /// Reason why the running chunk has got none.
    refusal: Option<Refusal>,
    /// True if the process is about to send the file through which it uses the window.
    is_expected: bool,
}

impl Viewing {
    /// Prepares the view of a chunk. Returns the encoded setting of its run, if the process has to begin a new view.
    pub(in crate::process) fn begin(&mut self, spec: &ProgramSpec, chunk: &Chunk) -> Option<Bytes> {
        spec.program.as_here()?;
        let view: Option<Arc<View>> = chunk.view.0.clone().and_then(|view| view.downcast().ok());
        let sight = view.ok_or(Refusal::NoRun).and_then(|view| view.sight());
        self.refusal = sight.as_ref().err().copied();
        let is_shown =
            |sight| self.window.as_ref().is_some_and(|window| Arc::ptr_eq(&window.sight, sight));
        if sight.as_ref().is_ok_and(is_shown) {
            return None;
        }
        self.window = sight.ok().map(|sight| Arc::new(Window::new(sight)));
        self.is_expected = self.window.is_some() && !spec.has_real_files();
        Some(encode(&self.window.as_ref().map(|window| window.sight.setting())).into())
    }

    /// Begins to answer through the open file that the process has sent.
    pub(in crate::process) fn serve(
        &mut self,
        file: Option<File>,
        is_mounted: bool,
    ) -> io::Result<()> {
        let is_expected = std::mem::take(&mut self.is_expected);
        let (Some(file), Some(window), true) = (file, self.window.clone(), is_expected) else {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a view out of turn"));
        };
        if is_mounted {
            return serve_view(file, window);
        }
        thread::Builder::new()
            .name("essaim-view".into())
            .spawn(move || relay::serve(&file, &window))
            .map(drop)
    }

    /// Gives up the files that the ended program of a chunk has read, and tells the author of them. Waits for the author.
    pub(in crate::process) fn stop_reading(&self) {
        if let Some(window) = &self.window {
            window.release();
            window.sight.report_use();
        }
    }

    /// Ends a chunk. Returns its failure if it has lacked a file, whatever the program has made of that.
    pub(in crate::process) fn end(&mut self) -> Option<Failure> {
        if let Some(refusal) = self.refusal.take() {
            return Some(Failure::Internal {
                message: format!("it cannot get its files: {refusal}"),
            });
        }
        let fault = self.window.as_ref()?.fault()?;
        let message = bounded(&fault);
        let hint = match fault {
            Fault::Refused(_, Refusal::Changed) => {
                "run it again, and leave its files alone meanwhile; steps or calls that run at once \
                 should each write a file of their own"
            }
            Fault::Refused(_, Refusal::Unreadable) => "check this file, and its disk",
            Fault::Refused(_, Refusal::TooMany) => "let it read fewer files, or smaller folders",
            _ => return Some(Failure::Internal { message }),
        };
        Some(Failure::Native { message, hint: hint.to_owned(), code: None, stderr: String::new() })
    }
}
