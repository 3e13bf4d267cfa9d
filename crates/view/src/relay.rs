//! Passes the calls of a sandbox process to the window of its chunk in its node. A call wakes two threads, so the process first
//! gets all that the node knows already.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use essaim_jobs::bounds::{self, PATH_BYTES};
use essaim_jobs::{BlobId, decode, encode, frame};
use essaim_os::file::Attributes;
use essaim_os::native::Act;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::locked;
use crate::reason::{Reason, Text};
use crate::sight::{Fault, Pass, Sight};
use crate::window::{AtHand, Window};
use crate::wire::{
    FolderEntry, Ground, INQUIRY_BYTES, Imprint, Imprints, Name, PIECE_BYTES, Question, RawPath,
    Refusal, USES, Use,
};

/// Maximum number of the paths in one call.
const PATHS: usize = 128;
/// Maximum length of the imprints in one call, in bytes. They also fit into a question.
const IMPRINTS_BYTES: usize = INQUIRY_BYTES - 1_024;

#[derive(Serialize, Deserialize)]
enum Call {
    Begin,
    /// Names those entries at hand that have been used.
    Used(#[serde(deserialize_with = "bounds::seq::<_, _, PATHS>")] Vec<(RawPath, Use)>),
    Look(RawPath, Wish),
    List(RawPath, Wish),
    Read(RawPath, Attributes, u64, u32),
    Open(RawPath, Attributes),
    Digest(RawPath, Attributes),
    Connect,
    WasCommitted,
    Observe(RawPath, Act),
    /// Has a part of the footprint of the chunk, and true for the last one.
    Footprint(Imprints, bool),
}

/// Age that an answer may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Wish {
    /// The chunk asks for the first time.
    Any,
    /// The chunk may be waiting for a change.
    Recent,
    /// The earlier answer is outdated.
    New,
}

/// Reason why a call has no result.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Trouble {
    /// The author would get the same error.
    Denied,
    /// The version that the call names is gone.
    Changed(RawPath),
    /// The chunk must stop.
    Doubt(Reason),
}

impl From<Trouble> for Reason {
    fn from(trouble: Trouble) -> Reason {
        match trouble {
            Trouble::Denied => Reason::Host(Text::of("a file cannot be read")),
            Trouble::Changed(path) => Reason::Changed(path),
            Trouble::Doubt(reason) => reason,
        }
    }
}

impl From<io::Error> for Trouble {
    fn from(error: io::Error) -> Trouble {
        Trouble::Doubt(Reason::Host(Text::of(error)))
    }
}

/// Facts with which a chunk begins.
#[derive(Debug, Serialize, Deserialize)]
pub struct Beginning {
    pub ground: Ground,
    /// False if the facts about software are those of the process's previous chunk.
    pub is_other_view: bool,
    /// True if the author's node wants to hear of the paths that the chunk uses.
    pub is_observed: bool,
    pub(crate) at_hand: Vec<AtHand>,
}

/// Connection on which each message is a [frame], and is answered before the next one.
#[derive(Debug)]
pub struct Line(pub File);

impl Line {
    pub fn send(&self, message: &impl Serialize) -> io::Result<()> {
        frame::write(&self.0, message)
    }

    /// Waits for a message of at most `most` bytes.
    pub fn receive<T: DeserializeOwned>(&self, most: usize) -> io::Result<T> {
        frame::Reader::new(&self.0, most).receive()
    }

    /// Sends a message to a process that is trusted, and waits for its answer.
    pub fn call<T: DeserializeOwned>(&self, message: &impl Serialize) -> io::Result<T> {
        self.send(message).and_then(|()| self.receive(usize::MAX))
    }
}

/// The node's end of the relay of one sandbox process.
#[derive(Debug, Default)]
pub struct Desk {
    /// Window of the running chunk, or the reason why it has none.
    window: Mutex<Option<Result<Arc<Window>, Refusal>>>,
    /// Sight of which the process has the facts, with the [shape](Ground::shape) of their run.
    shown: Mutex<Option<(Weak<Sight>, BlobId)>>,
    /// First fault of the running chunk for which its machine may be to blame.
    fault: Mutex<Option<String>>,
    /// Latest chunk that the process has run, with the view that keeps its sight alive.
    previous: Mutex<Option<Pass>>,
    is_answering: AtomicBool,
}

impl Desk {
    /// True while the process waits for an answer. That lasts as long as the author is away.
    pub fn is_answering(&self) -> bool {
        self.is_answering.load(Ordering::Relaxed)
    }

    /// True if the process has the facts about software with which a window begins.
    pub fn has_view_of(&self, window: &Window) -> bool {
        locked(&self.shown).as_ref().is_some_and(|(sight, shape)| {
            *shape == window.ground.shape()
                && std::ptr::eq(sight.as_ptr(), Arc::as_ptr(&window.sight))
        })
    }

    /// Keeps what a program needs that goes on after the running chunk.
    pub fn keep_pass(&self) {
        if let Some(Ok(window)) = &*locked(&self.window) {
            *locked(&self.previous) = Some(window.pass());
        }
    }

    /// Lets the next calls go to another window.
    pub fn begin(&self, window: Result<Window, Refusal>) {
        // Nobody checks the facts of a window that was not closed.
        if locked(&self.window).replace(window.map(Arc::new)).is_some() {
            *locked(&self.shown) = None;
        }
        *locked(&self.fault) = None;
    }

    /// Tells the author what the ended program of a chunk has used. May wait for the author.
    pub fn close(&self) {
        let window = locked(&self.window).take();
        if let Some(Ok(window)) = window {
            window.close();
        }
    }

    /// Returns the words for a fault of the ended chunk that another machine might not have.
    pub fn fault(&self) -> Option<String> {
        locked(&self.fault).take()
    }

    fn trouble(&self, fault: Fault) -> Trouble {
        match fault {
            Fault::Refused(_, Refusal::Denied) => Trouble::Denied,
            Fault::Refused(path, Refusal::Changed) => Trouble::Changed((&path).into()),
            Fault::Refused(path, Refusal::Withheld) => {
                Trouble::Doubt(Reason::Missed((&path).into()))
            }
            Fault::Refused(_, Refusal::Dropped(reason)) => Trouble::Doubt(reason),
            Fault::Refused(_, Refusal::Unreadable | Refusal::TooMany) => {
                Trouble::Doubt(Reason::Host(Text::of(fault)))
            }
            Fault::Refused(_, Refusal::NoRun | Refusal::Later) | Fault::NotFetched(..) => {
                Trouble::Doubt(Reason::Host(Text::of(
                    locked(&self.fault).get_or_insert(fault.to_string()),
                )))
            }
        }
    }

    /// Answers the calls on a connection, until that ends or makes no sense.
    pub fn serve(&self, line: &Line) -> io::Result<()> {
        loop {
            let call = line.receive(2 * PATHS * PATH_BYTES)?;
            self.is_answering.store(true, Ordering::Relaxed);
            let window = locked(&self.window).clone().unwrap_or(Err(Refusal::NoRun));
            let answer = window
                .map_err(|refusal| Fault::Refused("its files".into(), refusal))
                .and_then(|window| self.answer(&window, call));
            self.is_answering.store(false, Ordering::Relaxed);
            line.send(&answer.map_err(|fault| self.trouble(fault)))?;
        }
    }

    /// Returns the encoded result of a call.
    fn answer(&self, window: &Window, call: Call) -> Result<Bytes, Fault> {
        let renew = |path: &Path, how, wish| match wish {
            Wish::Any => Ok(()),
            Wish::Recent => window.repeat(path, how),
            Wish::New => window.correct(path),
        };
        let encoded = match call {
            Call::Begin => {
                let is_other_view = !self.has_view_of(window);
                *locked(&self.shown) = Some((Arc::downgrade(&window.sight), window.ground.shape()));
                let ground = window.ground.clone();
                encode(&Beginning {
                    ground,
                    is_other_view,
                    is_observed: window.is_observed,
                    at_hand: window.at_hand(is_other_view),
                })
            }
            Call::Used(used) => {
                used.iter().for_each(|(path, how)| window.on_use(path, *how));
                Vec::new()
            }
            Call::Look(path, wish) => {
                encode(&renew(&path, Use::Look, wish).and_then(|()| window.entry(&path))?)
            }
            Call::List(folder, wish) => {
                encode(&renew(&folder, Use::List, wish).and_then(|()| window.listing(&folder))?)
            }
            Call::Read(file, attributes, at, len) => {
                return window.read(&file, attributes, at, len.min(PIECE_BYTES));
            }
            Call::Open(file, attributes) => encode(&window.open_file(&file, attributes)?),
            Call::Digest(file, attributes) => encode(&window.digest(&file, attributes)?),
            Call::Connect => {
                window.ask("the network".as_ref(), Question::Connect).map(|()| Vec::new())?
            }
            Call::WasCommitted => {
                let previous = locked(&self.previous).as_ref().and_then(|pass| pass.link.chunk());
                let question = previous.map(|(job, chunk)| Question::Committed(job, chunk));
                encode(&question.is_some_and(|question| window.link.confirms(question)))
            }
            Call::Observe(path, act) => {
                window.link.observe(&path, act);
                Vec::new()
            }
            Call::Footprint(imprints, is_last) => {
                encode(&window.link.tell(Question::Footprint { imprints, is_last }))
            }
        };
        Ok(encoded.into())
    }
}

/// A sandbox process's end of its relay.
#[derive(Debug)]
pub struct Relay(Mutex<Line>);

impl Relay {
    pub fn new(connection: File) -> Relay {
        Relay(Mutex::new(Line(connection)))
    }

    fn bytes(&self, call: &Call) -> Result<Bytes, Trouble> {
        locked(&self.0).call(call)?
    }

    fn call<T: DeserializeOwned>(&self, call: &Call) -> Result<T, Trouble> {
        Ok(decode(&self.bytes(call)?, usize::MAX).map_err(io::Error::other)?)
    }

    /// Begins the chunk that the node has sent last.
    pub fn begin(&self) -> Result<Beginning, Trouble> {
        self.call(&Call::Begin)
    }

    /// Tells of a use that a chunk makes of a path on its author's machine.
    pub fn observe(&self, path: &Path, act: Act) {
        let call = if path.as_os_str().len() <= PATH_BYTES {
            Call::Observe(path.into(), act)
        } else {
            Call::Observe("/".into(), Act::Unknown)
        };
        // The call fails only if the chunk has ended, or its node.
        let _ = self.bytes(&call);
    }

    /// Tells the author the footprint of a chunk on a host. Unless all of it arrives, no later job takes the chunk's result.
    pub(crate) fn report_footprint(&self, imprints: impl Iterator<Item = (RawPath, Imprint)>) {
        let tell =
            |part, is_last| self.call(&Call::Footprint(Imprints(part), is_last)).unwrap_or(false);
        let mut part = Vec::new();
        let mut part_bytes = 0;
        for imprint in imprints {
            let bytes = encode(&imprint).len();
            if part.len() == USES || part_bytes + bytes > IMPRINTS_BYTES {
                if bytes > IMPRINTS_BYTES || !tell(std::mem::take(&mut part), false) {
                    return;
                }
                part_bytes = 0;
            }
            part.push(imprint);
            part_bytes += bytes;
        }
        tell(part, true);
    }

    /// Tells the node which entries were used without a call, so that the author goes on sending them ahead.
    pub(crate) fn report_use(&self, used: &[(RawPath, Use)]) -> Result<(), Trouble> {
        used.chunks(PATHS).try_for_each(|some| self.call(&Call::Used(some.to_vec())))
    }

    pub(crate) fn look(&self, path: &Path, wish: Wish) -> Result<Option<FolderEntry>, Trouble> {
        if path.as_os_str().len() > PATH_BYTES {
            return Err(io::Error::from(io::ErrorKind::InvalidFilename).into());
        }
        self.call(&Call::Look(path.into(), wish))
    }

    /// Returns the attributes of the author's entry at a path, if the chunk can see one.
    pub fn attributes(&self, path: &Path) -> Option<Attributes> {
        Some(self.look(path, Wish::Any).ok()??.attributes)
    }

    pub(crate) fn list(&self, folder: &Path, wish: Wish) -> Result<Vec<Name>, Trouble> {
        self.call(&Call::List(folder.into(), wish))
    }

    pub(crate) fn read(
        &self,
        file: &Path,
        attributes: Attributes,
        at: u64,
        len: u32,
    ) -> Result<Vec<u8>, Trouble> {
        self.bytes(&Call::Read(file.into(), attributes, at, len)).map(Into::into)
    }

    /// Works as [`Window::open_file`] does.
    pub(crate) fn open(
        &self,
        file: &Path,
        attributes: Attributes,
    ) -> Result<Option<BlobId>, Trouble> {
        self.call(&Call::Open(file.into(), attributes))
    }

    /// Works as [`Window::digest`] does.
    pub(crate) fn digest(
        &self,
        file: &Path,
        attributes: Attributes,
    ) -> Result<Option<BlobId>, Trouble> {
        self.call(&Call::Digest(file.into(), attributes))
    }

    /// True if the author has made the changes of the process's previous chunk. Waits for that decision.
    pub(crate) fn was_committed(&self) -> bool {
        self.call(&Call::WasCommitted).unwrap_or(false)
    }

    /// Tells the author that the chunk is about to connect to another machine.
    pub(crate) fn connect(&self) -> Result<(), Trouble> {
        self.call(&Call::Connect)
    }
}
