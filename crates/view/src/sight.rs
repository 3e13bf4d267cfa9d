//! A worker's knowledge of the files of a run. All its chunks of the run share one [`Sight`], and so see one version.

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use essaim_jobs::{BlobRef, printable_line};
use essaim_os::file::{AtOffset, Attributes, Form};
use essaim_os::native::Viewed;
use serde::{Deserialize, Serialize};

use crate::locked;
use crate::source::Source;
use crate::wire::{
    AHEAD, Answer, Content, Fact, Facts, FolderEntry, INQUIRY_BYTES, Question, RawPath, Refusal,
    Setting, Use,
};

/// Maximum number of the files of a run that are open at a time.
const OPEN_FILES: usize = 128;
/// Maximum memory for the facts of a run, in bytes.
const KNOWN_BYTES: usize = 1 << 30;
/// Memory that a fact takes beside its texts, in bytes.
const FACT_BYTES: usize = 128;

/// Open file with a content.
#[derive(Debug)]
pub struct Opened {
    pub file: Arc<File>,
    /// Value that keeps the file on the disk.
    pub held: Option<Arc<dyn Any + Send + Sync>>,
}

/// Way to the author's node of a run, and to this node's cache of blobs.
pub trait Link: Send + Sync {
    /// Returns the source of the run's files, if the run is one of this node's user.
    fn here(&self) -> Option<Arc<Source>>;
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

/// Reason why a chunk has not got something that it should have. Its result must not count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The author's node has refused a path, and would not have for the same command at home.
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
pub struct View {
    link: Arc<dyn Link>,
    /// Knowledge of the latest chunk. Only threads that need the same answer wait for its lock.
    current: Mutex<Option<Arc<Sight>>>,
}

impl std::fmt::Debug for View {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("View")
    }
}

impl View {
    pub fn new(link: Arc<dyn Link>) -> View {
        View { link, current: Mutex::default() }
    }

    /// Returns the knowledge for the next chunk. After a fault, it begins anew.
    pub fn sight(&self) -> Result<Arc<Sight>, Refusal> {
        let mut current = locked(&self.current);
        if let Some(sight) =
            current.as_ref().filter(|sight| !sight.is_stale.load(Ordering::Relaxed))
        {
            return Ok(Arc::clone(sight));
        }
        let sight = Arc::new(Sight::begin(Arc::clone(&self.link))?);
        Ok(Arc::clone(current.insert(sight)))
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
    fn holds_space(&self) -> bool {
        matches!(self, Body::Cached(Opened { held: Some(_), .. }))
    }
}

/// Place for a body. Its lock is held while that is fetched, and only threads that need the same body wait for it.
type Slot = Arc<Mutex<Fetched>>;

#[derive(Debug, Default)]
struct Fetched {
    body: Weak<Body>,
    /// The same body, unless it holds space. Such a one lasts only while a [`Window`] has it.
    _kept: Option<Arc<Body>>,
}

#[derive(Debug, Default)]
struct Folder {
    /// Entries by their names. A name with `None` is known to be missing.
    entries: BTreeMap<OsString, Option<FolderEntry>>,
    /// Names in the order of the author's machine, once the folder has been listed.
    order: Option<Vec<OsString>>,
    /// True if no other name exists.
    is_whole: bool,
}

#[derive(Debug, Default)]
struct Known {
    setting: Setting,
    root: Option<FolderEntry>,
    folders: HashMap<PathBuf, Folder>,
    contents: HashMap<PathBuf, (Attributes, Content)>,
    /// Files among them that are software.
    software: HashSet<RawPath>,
    /// Memory that all this takes, in bytes.
    bytes: usize,
    /// Bodies of the latest files, oldest first.
    open: VecDeque<(PathBuf, Slot)>,
    used: BTreeSet<(RawPath, Use)>,
    /// True if a question was needed since the author last heard what was used.
    has_news: bool,
}

impl Known {
    /// Adds facts. The first answer about a path stays.
    fn add(&mut self, Facts(facts): Facts) {
        for fact in facts {
            self.bytes += FACT_BYTES;
            match fact {
                Fact::Run(_) => {}
                Fact::Software(path) => {
                    self.bytes += path.0.len();
                    self.software.insert(path);
                }
                Fact::Setting(setting) => self.setting = *setting,
                Fact::Entry(path, entry) => {
                    self.bytes += path.0.len();
                    let Some((folder, name)) = path.parent().zip(path.file_name()) else {
                        self.root = self.root.take().or(entry);
                        continue;
                    };
                    let folder = self.folders.entry(folder.to_owned()).or_default();
                    if !folder.is_whole {
                        folder.entries.entry(name.to_owned()).or_insert(entry);
                    }
                }
                Fact::Listing { folder, mut entries, is_whole } => {
                    let folder = self.folders.entry(folder.into()).or_default();
                    if folder.is_whole {
                        continue;
                    }
                    entries.retain(|(name, _)| name.file_name() == Some(&name.0));
                    self.bytes += entries
                        .iter()
                        .map(|(name, _)| 2 * name.0.len() + FACT_BYTES)
                        .sum::<usize>();
                    folder.order = Some(entries.iter().map(|(name, _)| name.0.clone()).collect());
                    folder.is_whole = is_whole;
                    for (name, entry) in entries {
                        folder.entries.entry(name.0).or_insert(Some(entry));
                    }
                }
                Fact::Content(path, attributes, content) => {
                    self.bytes += path.0.len() + inline_len(&content);
                    let before = self.contents.insert(path.into(), (attributes, content));
                    self.bytes -= before.map_or(0, |(_, content)| inline_len(&content));
                }
            }
        }
    }

    /// Returns the entry at a path, if it is known whether there is one.
    fn entry(&self, path: &Path) -> Option<Option<FolderEntry>> {
        let Some((folder, name)) = path.parent().zip(path.file_name()) else {
            return self.root.clone().map(Some);
        };
        let folder = self.folders.get(folder)?;
        folder.entries.get(name).cloned().or(folder.is_whole.then_some(None))
    }

    fn listing(&self, folder: &Path) -> Option<Vec<(OsString, Form)>> {
        let Folder { entries, order, .. } = self.folders.get(folder)?;
        let with_form =
            |name: &OsString| Some((name.clone(), entries.get(name)?.as_ref()?.attributes.form));
        Some(order.as_ref()?.iter().filter_map(with_form).collect())
    }

    fn digest(&self, path: &Path, attributes: Attributes) -> Option<[u8; 32]> {
        match self.contents.get(path)? {
            (of, Content::Blob(name)) if *of == attributes => Some(name.id.0),
            _ => None,
        }
    }

    fn note(&mut self, path: &Path, how: Use) {
        if self.used.len() < AHEAD {
            self.used.insert((path.into(), how));
        }
    }
}

fn inline_len(content: &Content) -> usize {
    if let Content::Inline(bytes) = content { bytes.len() } else { 0 }
}

/// Entry that the node knows without asking the author.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AtHand {
    pub(crate) path: RawPath,
    /// Attributes of the entry, unless it is missing.
    pub(crate) attributes: Option<Attributes>,
    pub(crate) digest: Option<[u8; 32]>,
}

/// Facts that a worker has learned about the files of a run.
pub struct Sight {
    link: Arc<dyn Link>,
    known: Mutex<Known>,
    /// True if a fact has turned out to be outdated.
    is_stale: AtomicBool,
}

impl std::fmt::Debug for Sight {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Sight")
    }
}

impl Sight {
    fn begin(link: Arc<dyn Link>) -> Result<Sight, Refusal> {
        let mut known = Known::default();
        known.add(match link.here() {
            Some(source) => Facts(vec![source.setting()]),
            None => link.ask(Question::Begin)?,
        });
        Ok(Sight { link, known: Mutex::new(known), is_stale: AtomicBool::new(false) })
    }

    /// Returns the surroundings in which the commands of the run start.
    pub fn setting(&self) -> Setting {
        locked(&self.known).setting.clone()
    }

    /// Returns some of the entries that are known, each with the hash of its content if that is known, too.
    pub(crate) fn at_hand(&self) -> Vec<AtHand> {
        let known = locked(&self.known);
        let entries = known.folders.iter().flat_map(|(folder, Folder { entries, .. })| {
            entries.iter().map(|(name, entry)| (folder.join(name), entry))
        });
        let at_hand = |(path, entry): (PathBuf, &Option<FolderEntry>)| {
            let attributes = entry.as_ref().map(|entry| entry.attributes);
            let digest = attributes.and_then(|attributes| known.digest(&path, attributes));
            AtHand { path: (&path).into(), attributes, digest }
        };
        entries.take(AHEAD).map(at_hand).collect()
    }

    /// Notes uses that a sandbox process has made of such entries.
    pub(crate) fn note(&self, used: &[(RawPath, Use)]) {
        let mut known = locked(&self.known);
        used.iter().for_each(|(path, how)| known.note(path, *how));
    }

    /// Tells the author what the chunks so far have used, unless it has sent all that ahead.
    pub fn report_use(&self) {
        let mut known = locked(&self.known);
        if !std::mem::take(&mut known.has_news) {
            return;
        }
        let mut room = INQUIRY_BYTES - 1_024;
        let fits = |(path, _): &&(RawPath, Use)| {
            room.checked_sub(path.0.len() + 4).map(|left| room = left).is_some()
        };
        let used = known.used.iter().take_while(fits).cloned().collect();
        drop(known);
        self.link.tell(Question::Used(used));
    }

    fn ask(&self, path: &Path, question: Question) -> Result<(), Fault> {
        let refused = |refusal| Fault::Refused(path.to_owned(), refusal);
        let facts = self.link.ask(question);
        let mut known = locked(&self.known);
        known.add(facts.map_err(refused)?);
        known.has_news |= !known.setting.own.iter().any(|own| path.starts_with(&**own));
        if known.bytes > KNOWN_BYTES { Err(refused(Refusal::TooMany)) } else { Ok(()) }
    }

    /// Returns something that is known of a path, or else asks a question first.
    fn learn<T>(
        &self,
        path: &Path,
        question: Question,
        get: impl Fn(&Known) -> Option<T>,
    ) -> Result<T, Fault> {
        if let Some(found) = get(&locked(&self.known)) {
            return Ok(found);
        }
        self.ask(path, question)?;
        get(&locked(&self.known))
            .ok_or_else(|| Fault::Refused(path.to_owned(), Refusal::Unreadable))
    }

    fn entry(&self, path: &Path) -> Result<Option<FolderEntry>, Fault> {
        locked(&self.known).note(path, Use::Look);
        self.learn(path, Question::Look(path.into()), |known| known.entry(path))
    }

    fn listing(&self, folder: &Path) -> Result<Vec<(OsString, Form)>, Fault> {
        locked(&self.known).note(folder, Use::List);
        self.learn(folder, Question::List(folder.into()), |known| known.listing(folder))
    }

    /// Returns the content of a file. Only one thread fetches it.
    fn body(&self, path: &Path, attributes: Attributes) -> Result<Arc<Body>, Fault> {
        let mut known = locked(&self.known);
        let at = known.open.iter().rposition(|(other, _)| other.as_os_str() == path.as_os_str());
        let (path_buf, slot) = at.and_then(|at| known.open.remove(at)).unwrap_or_else(|| {
            known.note(path, Use::Read);
            (path.to_owned(), Slot::default())
        });
        if known.open.len() == OPEN_FILES {
            known.open.pop_front();
        }
        known.open.push_back((path_buf, Arc::clone(&slot)));
        drop(known);
        let mut slot = locked(&slot);
        if let Some(body) = slot.body.upgrade() {
            return Ok(body);
        }
        let body =
            Arc::new(self.link.packed(path).map_or_else(|| self.fetch(path, attributes), Ok)?);
        let kept = (!body.holds_space()).then(|| Arc::clone(&body));
        *slot = Fetched { body: Arc::downgrade(&body), _kept: kept };
        Ok(body)
    }

    fn fetch(&self, path: &Path, attributes: Attributes) -> Result<Body, Fault> {
        let link = &self.link;
        let content = || {
            let known = locked(&self.known);
            known
                .contents
                .get(path)
                .filter(|(of, _)| *of == attributes)
                .map(|(_, content)| content.clone())
        };
        let ask = || self.ask(path, Question::Read(path.into(), attributes));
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
        let is_software = locked(&self.known).software.remove(&path.into());
        let (name, body) = match found {
            Some(Content::Inline(bytes)) if bytes.len() as u64 == attributes.len => {
                if !is_software {
                    link.keep(&bytes);
                }
                let name = BlobRef::of(&bytes);
                let fact = Fact::Content(path.into(), attributes, Content::Blob(name));
                locked(&self.known).add(Facts(vec![fact]));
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
            _ => return Err(Fault::Refused(path.to_owned(), Refusal::Unreadable)),
        };
        if is_software {
            link.keep_software(name, &body);
        }
        Ok(body)
    }

    /// Returns the attributes and the content of a file, which stays on the disk for a reader.
    fn open(&self, reader: &Window, path: &Path) -> Result<(Attributes, Arc<Body>), Fault> {
        let entry = locked(&self.known).entry(path).flatten();
        let attributes =
            entry.ok_or_else(|| Fault::Refused(path.to_owned(), Refusal::Withheld))?.attributes;
        let body = self.body(path, attributes)?;
        reader.hold(&body);
        Ok((attributes, body))
    }

    fn digest(&self, reader: &Window, path: &Path) -> Result<Option<[u8; 32]>, Fault> {
        let (attributes, _) = self.open(reader, path)?;
        Ok(locked(&self.known).digest(path, attributes))
    }

    fn read(&self, reader: &Window, path: &Path, at: u64, len: u32) -> Result<Vec<u8>, Fault> {
        let (attributes, body) = self.open(reader, path)?;
        let at = at.min(attributes.len);
        let len = (attributes.len - at).min(len.into()) as usize;
        let (file, at) = match &*body {
            Body::Memory(bytes) => return Ok(bytes[at as usize..][..len].to_vec()),
            Body::Cached(Opened { file, .. }) => (file, at),
            Body::Packed(file, start) => (file, start.saturating_add(at)),
        };
        let mut bytes = vec![0; len];
        let read = file.read_exact_at(&mut bytes, at);
        read.map(|()| bytes).map_err(|error| Fault::NotFetched(path.to_owned(), error.to_string()))
    }
}

/// A sandbox process's access to a sight. It notes the faults that the process has met.
#[derive(Debug)]
pub struct Window {
    pub sight: Arc<Sight>,
    fault: Mutex<Option<Fault>>,
    /// Bodies that hold space, of the latest files of the running chunk, oldest first.
    held: Mutex<VecDeque<Arc<Body>>>,
}

impl Window {
    pub fn new(sight: Arc<Sight>) -> Window {
        Window { sight, fault: Mutex::default(), held: Mutex::default() }
    }

    /// Keeps a body on the disk for the running chunk.
    fn hold(&self, body: &Arc<Body>) {
        let mut held = locked(&self.held);
        if body.holds_space() && !held.iter().rev().any(|other| Arc::ptr_eq(other, body)) {
            if held.len() == OPEN_FILES {
                held.pop_front();
            }
            held.push_back(Arc::clone(body));
        }
    }

    /// Lets the node's cache drop the files that have been read through this window, if their space is needed.
    pub fn release(&self) {
        locked(&self.held).clear();
    }

    /// Returns the first fault, if there was one. A program may ignore the error that it has got.
    pub fn fault(&self) -> Option<Fault> {
        locked(&self.fault).clone()
    }

    fn noted<T>(&self, result: Result<T, Fault>) -> io::Result<T> {
        result.map_err(|fault| {
            // The author tells its user of this one.
            if matches!(fault, Fault::Refused(_, Refusal::Withheld)) {
                return io::ErrorKind::PermissionDenied.into();
            }
            self.sight.is_stale.store(true, Ordering::Relaxed);
            locked(&self.fault).get_or_insert(fault);
            io::ErrorKind::Other.into()
        })
    }
}

impl Viewed for Window {
    fn look(&self, path: &Path) -> io::Result<Option<Attributes>> {
        Ok(self.noted(self.sight.entry(path))?.map(|entry| entry.attributes))
    }

    fn target(&self, link: &Path) -> io::Result<PathBuf> {
        let target = self.noted(self.sight.entry(link))?.and_then(|entry| entry.target);
        Ok(target.ok_or(io::ErrorKind::InvalidInput)?.into())
    }

    fn list(&self, folder: &Path) -> io::Result<Vec<(OsString, Form)>> {
        self.noted(self.sight.listing(folder))
    }

    fn read(&self, file: &Path, at: u64, len: u32) -> io::Result<Vec<u8>> {
        self.noted(self.sight.read(self, file, at, len))
    }

    fn digest(&self, file: &Path) -> io::Result<Option<[u8; 32]>> {
        self.noted(self.sight.digest(self, file))
    }
}
