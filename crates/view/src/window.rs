//! One chunk's access to its author's files. It shares the facts about software with the other chunks of its run. All other facts
//! are its own, and none is older than the chunk, so it sees what the chunks before it have changed.

use std::collections::{BTreeSet, VecDeque};
use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use essaim_os::file::{AtOffset, Attributes};
use serde::{Deserialize, Serialize};

use crate::known::Known;
use crate::locked;
use crate::sight::{Body, Fault, Link, OPEN_FILES, Opened, Pass, Sight, View};
use crate::wire::{AHEAD, Fact, Facts, FolderEntry, Ground, Question, RawPath, Refusal, Use, Uses};

/// Maximum memory for the facts that a chunk has, in bytes.
const KNOWN_BYTES: usize = 1 << 30;
/// Time after which a chunk that asks for a path again gets a new answer.
pub(crate) const RENEWAL: Duration = Duration::from_secs(1);

/// Entry that the node knows without asking the author.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AtHand {
    pub(crate) path: RawPath,
    pub(crate) entry: Option<FolderEntry>,
    pub(crate) digest: Option<[u8; 32]>,
}

/// Access of a chunk.
pub struct Window {
    pub sight: Arc<Sight>,
    pub(crate) link: Arc<dyn Link>,
    view: Arc<View>,
    /// True if the author's node wants to hear of the paths that the chunk uses on its machine.
    pub(crate) is_observed: bool,
    /// Entries outside the steady folders.
    own: Mutex<Known>,
    /// Uses that the chunk repeats, and the time at which the author was last asked for them.
    repeated: Mutex<(BTreeSet<(RawPath, Use)>, Instant)>,
    /// Bodies that hold space, of the latest files, oldest first.
    held: Mutex<VecDeque<Arc<Body>>>,
}

impl std::fmt::Debug for Window {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Window")
    }
}

impl Window {
    /// Tells the author that a chunk begins.
    ///
    /// # Errors
    /// Returns the author's refusal.
    pub fn open(Pass { view, link }: &Pass) -> Result<Window, Refusal> {
        let mut current = locked(&view.sight);
        let known = current.clone().filter(|sight| !sight.is_stale.load(Ordering::Relaxed));
        let enter = || {
            let latest = locked(&view.latest).clone();
            link.ask(Question::Enter(known.as_ref().map(|sight| sight.ground.terms.era), latest))
        };
        // The first chunks wait for one answer.
        let Facts(facts) = if known.is_some() {
            drop(current);
            let answer = enter();
            current = locked(&view.sight);
            answer?
        } else {
            enter()?
        };
        let sight = match &facts[..] {
            [Fact::Setting(setting), Fact::Terms(terms), ..] => {
                let ground = Ground { setting: (**setting).clone(), terms: (**terms).clone() };
                Arc::clone(current.insert(Arc::new(Sight::new(ground))))
            }
            _ => known.ok_or(Refusal::Unreadable)?,
        };
        let window = Window {
            sight,
            link: Arc::clone(link),
            view: Arc::clone(view),
            is_observed: facts.contains(&Fact::Observed),
            own: Mutex::default(),
            repeated: Mutex::new((BTreeSet::new(), Instant::now())),
            held: Mutex::default(),
        };
        window.add(facts);
        Ok(window)
    }

    /// Returns the knowledge that has the entries of a folder.
    fn known_in(&self, folder: &Path) -> &Mutex<Known> {
        if self.sight.ground.is_steady(folder) { &self.sight.steady } else { &self.own }
    }

    fn known_at(&self, path: &Path) -> &Mutex<Known> {
        if self.sight.ground.is_steady(path) {
            self.known_in(path.parent().unwrap_or(path))
        } else {
            &self.own
        }
    }

    fn add(&self, facts: Vec<Fact>) {
        for fact in facts {
            match fact {
                Fact::Run(_) | Fact::Setting(_) | Fact::Terms(_) | Fact::Observed => {}
                Fact::Software(path) => _ = locked(&self.sight.contents).software.insert(path),
                Fact::Entry(path, entry) => locked(self.known_at(&path)).add_entry(&path, entry),
                Fact::Listing { folder, entries } => {
                    locked(self.known_in(&folder)).add_listing(&folder, entries);
                }
                Fact::Content(path, attributes, content) => {
                    locked(&self.sight.contents).add(&path, attributes, content);
                }
            }
        }
    }

    /// Returns some of the entries that are known, each with the hash of its content if that is known, too.
    pub(crate) fn at_hand(&self, with_steady: bool) -> Vec<AtHand> {
        let contents = locked(&self.sight.contents);
        let mut all = Vec::new();
        for known in [&self.own].into_iter().chain(with_steady.then_some(&self.sight.steady)) {
            all.extend(locked(known).some().map(|(path, entry)| {
                let digest =
                    entry.as_ref().and_then(|entry| contents.digest(&path, entry.attributes));
                AtHand { path: (&path).into(), entry: entry.clone(), digest }
            }));
        }
        all
    }

    /// Notes a use of a path.
    pub(crate) fn note(&self, path: &Path, how: Use) {
        locked(if how == Use::List { self.known_in(path) } else { self.known_at(path) })
            .note(path, how);
    }

    /// Gives up the files that the ended chunk has read. Tells the author what it has used, unless it has sent all that ahead.
    pub fn close(&self) {
        locked(&self.held).clear();
        *locked(&self.view.latest) = Uses::fitting(locked(&self.own).used.iter());
        if self.sight.has_news.swap(false, Ordering::Relaxed) {
            let steady = locked(&self.sight.steady).used.clone();
            let used = Uses::fitting(steady.iter().chain(&locked(&self.own).used));
            self.link.tell(Question::Used(used));
        }
    }

    pub(crate) fn ask(&self, path: &Path, question: Question) -> Result<(), Fault> {
        let refused = |refusal| Fault::Refused(path.to_owned(), refusal);
        let Facts(facts) = self.link.ask(question).map_err(refused)?;
        self.add(facts);
        if self.sight.ground.is_steady(path) {
            self.sight.has_news.store(true, Ordering::Relaxed);
        }
        let entries = locked(&self.own).bytes + locked(&self.sight.steady).bytes;
        if entries + locked(&self.sight.contents).bytes > KNOWN_BYTES {
            self.sight.is_stale.store(true, Ordering::Relaxed);
            return Err(refused(Refusal::TooMany));
        }
        Ok(())
    }

    /// Returns something that is known of a path, or else asks a question first.
    fn learn<T>(
        &self,
        path: &Path,
        question: Question,
        get: impl Fn() -> Option<T>,
    ) -> Result<T, Fault> {
        if let Some(found) = get() {
            return Ok(found);
        }
        self.ask(path, question)?;
        get().ok_or_else(|| Fault::Refused(path.to_owned(), Refusal::Unreadable))
    }

    pub(crate) fn entry(&self, path: &Path) -> Result<Option<FolderEntry>, Fault> {
        self.note(path, Use::Look);
        self.learn(path, Question::Look(path.into()), || locked(self.known_at(path)).entry(path))
    }

    pub(crate) fn listing(&self, folder: &Path) -> Result<Vec<(RawPath, FolderEntry)>, Fault> {
        self.note(folder, Use::List);
        self.learn(folder, Question::List(folder.into()), || {
            locked(self.known_in(folder)).listing(folder)
        })
    }

    /// Asks the author anew for a path that has turned out to have changed.
    pub(crate) fn correct(&self, path: &Path) -> Result<(), Fault> {
        if self.sight.ground.is_steady(path) {
            self.sight.is_stale.store(true, Ordering::Relaxed);
        }
        self.ask(path, Question::Look(path.into()))
    }

    /// Notes that the chunk repeats a use, as one does that waits for a change. Now and then, asks anew for all such uses.
    pub(crate) fn repeat(&self, path: &Path, how: Use) -> Result<(), Fault> {
        let (repeated, asked) = &mut *locked(&self.repeated);
        if asked.elapsed() < RENEWAL {
            if repeated.len() < AHEAD {
                repeated.insert((path.into(), how));
            }
            return Ok(());
        }
        *asked = Instant::now();
        let now = (path.into(), how);
        self.ask(
            path,
            Question::Again(Uses::fitting([&now].into_iter().chain(&std::mem::take(repeated)))),
        )?;
        // An entry that is not served comes only on request.
        self.ask(path, if how == Use::List { Question::List(now.0) } else { Question::Look(now.0) })
    }

    /// Returns the content of a version of a file, which stays on the disk for the chunk.
    fn body(&self, path: &Path, attributes: Attributes) -> Result<Arc<Body>, Fault> {
        let ask = || self.ask(path, Question::Read(path.into(), attributes));
        let body = self.sight.body(&*self.link, path, attributes, ask)?;
        let mut held = locked(&self.held);
        if body.holds_space() && !held.iter().rev().any(|other| Arc::ptr_eq(other, &body)) {
            if held.len() == OPEN_FILES {
                held.pop_front();
            }
            held.push_back(Arc::clone(&body));
        }
        Ok(body)
    }

    /// Fetches a version of a file, and returns its hash if that is known.
    pub(crate) fn digest(
        &self,
        path: &Path,
        attributes: Attributes,
    ) -> Result<Option<[u8; 32]>, Fault> {
        self.note(path, Use::Read);
        self.body(path, attributes)?;
        Ok(locked(&self.sight.contents).digest(path, attributes))
    }

    pub(crate) fn read(
        &self,
        path: &Path,
        attributes: Attributes,
        at: u64,
        len: u32,
    ) -> Result<Vec<u8>, Fault> {
        let body = self.body(path, attributes)?;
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
