//! A worker's knowledge of a run that all its chunks share: the entries of the software, and the contents of all files.

use std::any::Any;
use std::collections::{HashMap, HashSet, VecDeque};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use essaim_jobs::{BlobRef, printable_line};
use essaim_os::file::Attributes;
use essaim_os::native::Act;

use crate::known::{FACT_BYTES, Known};
use crate::locked;
use crate::wire::{Answer, Content, Ground, Question, RawPath, Refusal, Uses};

/// Maximum number of the files of a run that are open at a time.
pub(crate) const OPEN_FILES: usize = 128;

/// Open file with a content.
#[derive(Debug)]
pub struct Opened {
    pub file: Arc<File>,
    /// Value that keeps the file on the disk.
    pub held: Option<Arc<dyn Any + Send + Sync>>,
}

/// Way from a chunk to its author's node, and to this node's cache of blobs.
pub trait Link: Send + Sync {
    /// Tells of a use that the chunk makes of a path on its author's machine.
    fn observe(&self, _: &Path, _: Act) {}
    /// Asks a question, and waits for the answer.
    fn ask(&self, question: Question) -> Answer;
    /// Returns the content of a file that has come with the job.
    fn packed(&self, _: &Path) -> Option<Body> {
        None
    }
    /// Sends a question whose answer does not matter.
    fn tell(&self, question: Question);
    /// Returns a blob if the cache has all of it.
    fn cached(&self, name: BlobRef) -> Option<Opened>;
    /// Fetches a blob from any holder. The error says why that has failed.
    fn fetch(&self, name: BlobRef) -> Result<Opened, String>;
    /// Adds a blob to the cache, if there is room.
    fn keep(&self, bytes: &Bytes);
    /// Adds a blob to the software that this machine keeps for all its nodes. [`Link::cached`] finds it there, too.
    fn keep_software(&self, name: BlobRef, body: &Body);
}

/// Reason why a chunk has not got something.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The author's node has refused a path.
    Refused(PathBuf, Refusal),
    /// The content of a file has not arrived, for this reason.
    NotFetched(PathBuf, String),
}

impl std::fmt::Display for Fault {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (path, reason) = match self {
            Fault::Refused(path, refusal) => (path, refusal.to_string()),
            Fault::NotFetched(path, reason) => (path, reason.clone()),
        };
        write!(f, "the program cannot read {}: {reason}", printable_line(&path.to_string_lossy()))
    }
}

/// Files of one run, as a worker gets at them.
#[derive(Debug, Default)]
pub struct View {
    /// Knowledge of the present era. Only threads that need the same answer wait for its lock.
    pub(crate) sight: Mutex<Option<Arc<Sight>>>,
    /// Uses that the latest chunk has made of the paths that are not steady. The next one is likely to make the same.
    pub(crate) latest: Mutex<Uses>,
}

/// All that a chunk needs to begin with its view.
pub struct Pass {
    pub view: Arc<View>,
    pub link: Arc<dyn Link>,
}

impl std::fmt::Debug for Pass {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Pass")
    }
}

/// Content of a file that a chunk reads.
#[derive(Debug)]
pub enum Body {
    Memory(Bytes),
    Cached(Opened),
    /// Part of a pack, and the position of the content in it.
    Packed(Arc<File>, u64),
}

impl Body {
    /// True if the node's cache cannot free the space of this content while it exists.
    pub(crate) fn holds_space(&self) -> bool {
        matches!(self, Body::Cached(Opened { held: Some(_), .. }))
    }
}

/// Place for a body. Its lock is held while that is fetched, and only threads that need the same body wait for it.
type Slot = Arc<Mutex<Fetched>>;

#[derive(Debug, Default)]
struct Fetched {
    body: Weak<Body>,
    /// The same body, unless it holds space. Such a one lasts only while a chunk has it.
    _kept: Option<Arc<Body>>,
}

/// Latest version of each file that a chunk has read.
#[derive(Debug, Default)]
pub(crate) struct Contents {
    all: HashMap<PathBuf, (Attributes, Content)>,
    /// Files among them that are software.
    pub(crate) software: HashSet<RawPath>,
    /// Memory that all this takes, in bytes.
    pub(crate) bytes: usize,
    /// Bodies of the latest files, oldest first.
    open: VecDeque<(PathBuf, Attributes, Slot)>,
}

impl Contents {
    pub(crate) fn add(&mut self, path: &Path, attributes: Attributes, content: Content) {
        let bytes = |content: &Content| {
            let inline = if let Content::Inline(bytes) = content { bytes.len() } else { 0 };
            FACT_BYTES + path.as_os_str().len() + inline
        };
        self.bytes += bytes(&content);
        let before = self.all.insert(path.to_owned(), (attributes, content));
        self.bytes -= before.map_or(0, |(_, content)| bytes(&content));
    }

    fn of(&self, path: &Path, attributes: Attributes) -> Option<&Content> {
        self.all.get(path).filter(|(of, _)| *of == attributes).map(|(_, content)| content)
    }

    /// Returns the hash of a version of a file, if that is known.
    pub(crate) fn digest(&self, path: &Path, attributes: Attributes) -> Option<[u8; 32]> {
        if let Content::Blob(name) = self.of(path, attributes)? { Some(name.id.0) } else { None }
    }
}

/// Facts that a worker has learned about the files of a run in one era.
#[derive(Debug)]
pub struct Sight {
    pub ground: Ground,
    /// Entries in the steady folders.
    pub(crate) steady: Mutex<Known>,
    pub(crate) contents: Mutex<Contents>,
    /// True if a question about software was needed since the author last heard what was used.
    pub(crate) has_news: AtomicBool,
    /// True if a fact about software has turned out to be outdated.
    pub(crate) is_stale: AtomicBool,
}

impl Sight {
    pub(crate) fn new(ground: Ground) -> Sight {
        Sight {
            ground,
            steady: Mutex::default(),
            contents: Mutex::default(),
            has_news: false.into(),
            is_stale: false.into(),
        }
    }

    /// Returns the content of a version of a file. Only one thread fetches it. `ask` asks the author for it.
    pub(crate) fn body(
        &self,
        link: &dyn Link,
        path: &Path,
        attributes: Attributes,
        ask: impl Fn() -> Result<(), Fault>,
    ) -> Result<Arc<Body>, Fault> {
        let mut contents = locked(&self.contents);
        let open = &mut contents.open;
        let at = open
            .iter()
            .rposition(|(other, of, _)| other.as_os_str() == path.as_os_str() && *of == attributes);
        let latest = at
            .and_then(|at| open.remove(at))
            .unwrap_or_else(|| (path.to_owned(), attributes, Slot::default()));
        let slot = Arc::clone(&latest.2);
        if open.len() == OPEN_FILES {
            open.pop_front();
        }
        open.push_back(latest);
        drop(contents);
        let mut slot = locked(&slot);
        if let Some(body) = slot.body.upgrade() {
            return Ok(body);
        }
        let body = Arc::new(
            link.packed(path).map_or_else(|| self.fetch(link, path, attributes, ask), Ok)?,
        );
        let kept = (!body.holds_space()).then(|| Arc::clone(&body));
        *slot = Fetched { body: Arc::downgrade(&body), _kept: kept };
        Ok(body)
    }

    fn fetch(
        &self,
        link: &dyn Link,
        path: &Path,
        attributes: Attributes,
        ask: impl Fn() -> Result<(), Fault>,
    ) -> Result<Body, Fault> {
        let content = || locked(&self.contents).of(path, attributes).cloned();
        let mut found = content();
        if let Some(Content::Blob(name)) = found.take_if(|found| matches!(found, Content::Blob(_)))
            && let Some(opened) = link.cached(name)
        {
            return Ok(Body::Cached(opened));
        } else if found.is_none() {
            // The author serves a blob only for a while after such a question.
            ask()?;
            found = content();
        }
        let is_software = locked(&self.contents).software.remove(&path.into());
        let (name, body) = match found {
            Some(Content::Inline(bytes)) if bytes.len() as u64 == attributes.len => {
                if !is_software {
                    link.keep(&bytes);
                }
                let name = BlobRef::of(&bytes);
                locked(&self.contents).add(path, attributes, Content::Blob(name));
                (name, Body::Memory(bytes))
            }
            Some(Content::Blob(name)) if name.len == attributes.len => {
                match link.cached(name).map_or_else(|| link.fetch(name), Ok) {
                    Ok(opened) => (name, Body::Cached(opened)),
                    // The author may know a better reason.
                    Err(reason) => {
                        return ask().and(Err(Fault::NotFetched(path.to_owned(), reason)));
                    }
                }
            }
            // Another chunk has got a later version meanwhile.
            None => return Err(Fault::Refused(path.to_owned(), Refusal::Changed)),
            _ => return Err(Fault::Refused(path.to_owned(), Refusal::Unreadable)),
        };
        if is_software {
            link.keep_software(name, &body);
        }
        Ok(body)
    }
}
