//! The node's side of the view of one sandbox process.

use std::borrow::Cow;
use std::fs::File;
use std::sync::Arc;
use std::{io, thread};

use essaim_jobs::Role;
use essaim_view::relay::{Desk, Line};
use essaim_view::sight::Pass;
use essaim_view::window::Window;
use essaim_view::wire::Refusal;
use essaim_wasi::{Chunk, ProgramSpec, with_values};

use crate::error::{Failure, bounded};

/// State of the view of a sandbox process.
#[derive(Default)]
pub(in crate::process) struct Viewing {
    desk: Arc<Desk>,
    /// True once the process has sent its connection.
    is_served: bool,
}

/// Access of a chunk to its author's files, or the author's refusal. WebAssembly has neither.
pub(in crate::process) struct Entry(Option<Result<Window, Refusal>>);

impl Entry {
    /// Tells the author that a native chunk begins. Its program may be `running` already. Waits for the author.
    pub(in crate::process) fn of(
        spec: &ProgramSpec,
        chunk: Option<&Chunk>,
        is_running: bool,
    ) -> Entry {
        let Some((job, chunk)) = spec.program.native().zip(chunk) else { return Entry(None) };
        // The sandbox process reports values that cannot be filled in.
        let filled = with_values(spec, Role::Map, chunk).unwrap_or(Cow::Borrowed(spec));
        let words = [&job.program].into_iter().chain(&filled.argv).map(String::as_str);
        let pass = chunk.view.0.as_ref().and_then(|pass| pass.downcast_ref::<Pass>());
        let open = |pass| if is_running { Window::resume(pass) } else { Window::open(pass, words) };
        Entry(Some(pass.ok_or(Refusal::NoRun).and_then(open)))
    }
}

impl Viewing {
    /// True if a chunk needs other facts about software than the process has.
    pub(in crate::process) fn differs_from(&self, entry: &Entry) -> bool {
        matches!(entry, Entry(Some(Ok(window))) if !self.desk.has_view_of(window))
    }

    /// Lets the next calls of the process be those of a chunk.
    pub(in crate::process) fn begin(&self, Entry(window): Entry) {
        if let Some(window) = window {
            self.desk.begin(window);
        }
    }

    /// True while the process waits for the node, which may wait for the author.
    pub(in crate::process) fn is_awaited(&self) -> bool {
        self.desk.is_answering()
    }

    /// Begins to answer on the connection that the process has sent.
    pub(in crate::process) fn serve(&mut self, connection: Option<File>) -> io::Result<()> {
        let (Some(connection), false) = (connection, std::mem::replace(&mut self.is_served, true))
        else {
            return Err(io::Error::new(io::ErrorKind::InvalidData, "a view out of turn"));
        };
        let desk = Arc::clone(&self.desk);
        thread::Builder::new()
            .name("essaim-view".into())
            .spawn(move || desk.serve(&Line(connection)))
            .map(drop)
    }

    /// Tells the author what the program of a chunk has used, which `goes_on` or has ended. May wait for the author.
    pub(in crate::process) fn stop_reading(&self, goes_on: bool) {
        if goes_on {
            self.desk.keep_pass();
        }
        self.desk.close();
    }

    /// Ends a chunk. Returns its failure if this machine could not get its files, whatever the program has made of that.
    pub(in crate::process) fn end(&self) -> Option<Failure> {
        self.desk.fault().map(|fault| Failure::Internal { message: bounded(fault) })
    }
}
