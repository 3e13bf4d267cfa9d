//! One chunk's access to its author's files. It shares the facts about software that earlier chunks have used. All other facts are
//! its own, and none is older than the chunk, so it sees what the chunks before it have changed.

mod reading;

use std::collections::{BTreeSet, HashSet};
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use essaim_jobs::BlobId;
use serde::{Deserialize, Serialize};

use self::reading::Reading;
use crate::known::{FACT_BYTES, Known};
use crate::locked;
use crate::sight::{Fault, Link, Pass, Sight, View};
use crate::supply::Supply;
use crate::wire::{
    Fact, Facts, FolderEntry, Ground, Kept, Name, Question, Raw, RawPath, Refusal, USES, Use, Uses,
    WORDS_BYTES,
};

/// Maximum memory for the facts that a chunk has, in bytes.
const KNOWN_BYTES: usize = 1 << 30;
/// Time after which a chunk that asks for a path again gets a new answer. What was sent ahead is not used after it either.
pub(crate) const RENEWAL: Duration = Duration::from_secs(1);

/// Entry that the node knows without asking the author.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct AtHand {
    pub(crate) path: RawPath,
    pub(crate) entry: Option<FolderEntry>,
    /// Hash of the content of a short file that is in memory.
    pub(crate) digest: Option<BlobId>,
}

/// Access of a chunk.
pub struct Window {
    pub(crate) ground: Ground,
    pub(crate) sight: Arc<Sight>,
    pub(crate) link: Arc<dyn Link>,
    /// True if the author's node wants to hear of the paths that the chunk uses.
    pub(crate) is_observed: bool,
    view: Arc<View>,
    supply: Arc<Supply>,
    told: Mutex<Told>,
    reading: Mutex<Reading>,
    /// Uses that the chunk repeats, and the time at which the author was last asked for them.
    repeated: Mutex<(BTreeSet<(RawPath, Use)>, Instant)>,
}

/// Facts that a chunk has got, and its uses of them.
#[derive(Default)]
struct Told {
    /// Answers to its questions, and all facts about software.
    asked: Known,
    /// Other facts, with the time at which the first of them has come.
    ahead: Known,
    since: Option<Instant>,
    /// Uses of the user's files, and those of software that the sight lacks, each with the fact that the chunk has got first.
    own: Vec<(RawPath, Use)>,
    fresh: Vec<((RawPath, Use), Kept)>,
    noted: HashSet<(RawPath, Use)>,
    /// Memory that the offers of pieces and the uses take, in bytes.
    bytes: usize,
}

impl std::fmt::Debug for Window {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Window")
    }
}

impl Drop for Window {
    fn drop(&mut self) {
        self.supply.end();
    }
}

/// Asks the author, and notes how long that takes.
fn timed(
    view: &View,
    link: &dyn Link,
    question: Question,
    room: u32,
) -> Result<Vec<Fact>, Refusal> {
    let began = Instant::now();
    let Facts(facts) = link.ask(question, room)?;
    let mut shortest = locked(&view.round_trip);
    *shortest = Some(began.elapsed().min(shortest.unwrap_or(Duration::MAX)));
    Ok(facts)
}

impl Window {
    /// Tells the author that a chunk begins, whose command has some words.
    ///
    /// # Errors
    /// Returns the author's refusal.
    pub fn open<'a>(pass: &Pass, words: impl Iterator<Item = &'a str>) -> Result<Window, Refusal> {
        let mut joined = String::new();
        for word in words {
            if joined.len() + word.len() < WORDS_BYTES {
                joined.extend([word, "\0"]);
            }
        }
        Window::after(Question::Enter(pass.view.era(), Raw::from(&joined)), pass)
    }

    /// Works as [`Window::open`] does, for a chunk whose program runs already.
    ///
    /// # Errors
    /// Returns the author's refusal.
    pub fn resume(pass: &Pass) -> Result<Window, Refusal> {
        Window::after(Question::Resume(pass.view.era()), pass)
    }

    /// Asks the question with which a chunk begins.
    fn after(question: Question, Pass { view, link }: &Pass) -> Result<Window, Refusal> {
        let reading = Reading::default();
        let facts = timed(view, &**link, question, reading.room(view))?;
        let [Fact::Setting(setting), Fact::Terms(terms), ..] = &facts[..] else {
            return Err(Refusal::Unreadable);
        };
        let window = Window {
            ground: Ground { setting: (**setting).clone(), terms: (**terms).clone() },
            sight: view.sight(terms.era),
            link: Arc::clone(link),
            is_observed: facts.contains(&Fact::Observed),
            view: Arc::clone(view),
            supply: Supply::new(Arc::clone(view), Arc::clone(link)),
            told: Mutex::default(),
            reading: Mutex::new(reading),
            repeated: Mutex::new((BTreeSet::new(), Instant::now())),
        };
        window.add(facts, 0);
        Ok(window)
    }

    pub(crate) fn pass(&self) -> Pass {
        Pass { view: Arc::clone(&self.view), link: Arc::clone(&self.link) }
    }

    /// Takes the facts in an answer. The first `asked` ones are those that the chunk waits for.
    fn add(&self, facts: Vec<Fact>, asked: usize) {
        let mut offers = Vec::new();
        let mut guard = locked(&self.told);
        let told = &mut *guard;
        for (index, fact) in facts.into_iter().enumerate() {
            let known = match &fact {
                Fact::Entry(path, _)
                | Fact::Listing { folder: path, .. }
                | Fact::Sieve(path, _)
                    if index >= asked && !self.ground.is_steady(path) =>
                {
                    told.since.get_or_insert_with(Instant::now);
                    &mut told.ahead
                }
                _ => &mut told.asked,
            };
            match fact {
                Fact::Setting(_) | Fact::Terms(_) | Fact::Observed => {}
                Fact::Entry(path, entry) => known.add_entry(&path, entry),
                Fact::Listing { folder, entries } => known.add_listing(&folder, entries),
                Fact::Sieve(folder, meshes) => known.add_sieve(&folder, meshes),
                Fact::Piece(offer) => {
                    told.bytes += 2 * (FACT_BYTES + offer.piece.path.0.len());
                    offers.push(offer);
                }
            }
        }
        drop(guard);
        locked(&self.reading).on_offers(&offers, &self.supply);
        self.supply.accept(offers);
    }

    /// Returns the entries that a sandbox process may use without a call: some that were sent ahead, and `with_kept`, those of the sight.
    pub(crate) fn at_hand(&self, with_kept: bool) -> Vec<AtHand> {
        let mut all = Vec::new();
        for (path, entry) in locked(&self.told).ahead.entries().take(USES) {
            if !self.ground.is_steady(&path) {
                let digest = entry.as_ref().and_then(|entry| self.digest_at_hand(&path, entry));
                all.push(AtHand { path: (&path).into(), entry: entry.clone(), digest });
            }
        }
        if with_kept {
            for ((path, _), kept) in locked(&self.sight.kept).iter() {
                if let Kept::Entry(entry) = kept
                    && self.ground.is_steady(path)
                {
                    all.push(AtHand { path: path.clone(), entry: entry.clone(), digest: None });
                }
            }
        }
        all
    }

    /// Returns the fact for a use that this worker keeps.
    fn kept(&self, path: &Path, how: Use) -> Option<Kept> {
        self.ground.is_steady(path).then(|| self.sight.get(path, how))?
    }

    /// Notes a use of a path, for which the chunk gets a `fact` that the sight lacks.
    fn note(&self, path: &Path, how: Use, fact: impl FnOnce() -> Kept) {
        let told = &mut *locked(&self.told);
        if told.noted.insert((path.into(), how)) {
            told.bytes += 2 * (FACT_BYTES + path.as_os_str().len());
            if self.ground.is_steady(path) {
                told.fresh.push(((path.into(), how), fact()));
            } else {
                told.own.push((path.into(), how));
            }
        }
    }

    /// Notes a use of one of the user's entries that was [at hand](Window::at_hand).
    pub(crate) fn on_use(&self, path: &Path, how: Use) {
        if !self.ground.is_steady(path) {
            self.note(path, how, || Kept::Entry(None));
            if let Use::Read(index) = how {
                locked(&self.reading).on_read(path, index);
            }
        }
    }

    /// Ends the chunk, and tells the author what it has used. Waits for the author only if that matters.
    pub fn close(&self) {
        self.supply.end();
        let Told { own, fresh, .. } = std::mem::take(&mut *locked(&self.told));
        let (uses, facts): (Vec<_>, Vec<_>) = fresh.into_iter().unzip();
        let mut facts = facts.into_iter();
        for uses in in_questions(uses) {
            let facts = Vec::from_iter(facts.by_ref().take(uses.0.len()));
            if self.link.tell(Question::Keep(self.sight.era, uses.clone(), Kept::hash(&facts))) {
                locked(&self.sight.kept).extend(uses.0.into_iter().zip(facts));
            } else {
                self.sight.spoil();
            }
        }
        let is_awaited = locked(&self.reading).has_read_unnoted;
        for uses in in_questions(own) {
            if is_awaited {
                self.link.tell(Question::Used(uses));
            } else {
                self.link.post(Question::Used(uses));
            }
        }
    }

    /// Asks a question about a path.
    pub(crate) fn ask(&self, path: &Path, question: Question) -> Result<(), Fault> {
        let asked = if matches!(question, Question::Again(_)) { usize::MAX } else { 1 };
        self.ask_for(path, question, asked)
    }

    /// Asks a question whose first `asked` facts the chunk waits for.
    fn ask_for(&self, path: &Path, question: Question, asked: usize) -> Result<(), Fault> {
        let refused = |refusal| Fault::Refused(path.to_owned(), refusal);
        let room = locked(&self.reading).room(&self.view);
        self.add(timed(&self.view, &*self.link, question, room).map_err(refused)?, asked);
        let told = locked(&self.told);
        if told.asked.bytes + told.ahead.bytes + told.bytes > KNOWN_BYTES {
            return Err(refused(Refusal::TooMany));
        }
        Ok(())
    }

    /// Returns a fact that the chunk has been told, or else asks a question first.
    fn learn<T>(
        &self,
        path: &Path,
        question: Question,
        get: impl Fn(&Known) -> Option<T>,
    ) -> Result<T, Fault> {
        let mut told = locked(&self.told);
        if let Some(found) = get(&told.asked) {
            return Ok(found);
        } else if !self.ground.is_steady(path)
            && let Some(found) = get(&told.ahead)
        {
            if told.since.is_some_and(|since| since.elapsed() < RENEWAL) {
                return Ok(found);
            }
            // The chunk may have waited for something that was to come after these files.
            let uses = Uses::fitting(std::mem::take(&mut told.ahead).uses().iter());
            told.since = None;
            drop(told);
            self.ask_for(path, Question::Again(uses), 0)?;
            told = locked(&self.told);
            if let Some(found) = get(&told.ahead) {
                return Ok(found);
            }
        }
        drop(told);
        self.ask(path, question)?;
        get(&locked(&self.told).asked)
            .ok_or_else(|| Fault::Refused(path.to_owned(), Refusal::Unreadable))
    }

    pub(crate) fn entry(&self, path: &Path) -> Result<Option<FolderEntry>, Fault> {
        if let Some(Kept::Entry(kept)) = self.kept(path, Use::Look) {
            return Ok(kept);
        }
        let found = self.learn(path, Question::Look(path.into()), |known| known.entry(path))?;
        self.note(path, Use::Look, || Kept::Entry(found.clone()));
        Ok(found)
    }

    pub(crate) fn listing(&self, folder: &Path) -> Result<Vec<Name>, Fault> {
        if let Some(Kept::Listing(kept)) = self.kept(folder, Use::List) {
            return Ok(kept);
        }
        let found =
            self.learn(folder, Question::List(folder.into()), |known| known.listing(folder))?;
        self.note(folder, Use::List, || Kept::Listing(found.clone()));
        Ok(found)
    }

    /// Asks the author anew for a path that has turned out to have changed.
    pub(crate) fn correct(&self, path: &Path) -> Result<(), Fault> {
        if self.ground.is_steady(path) {
            self.sight.spoil();
        }
        self.ask(path, Question::Look(path.into()))
    }

    /// Notes that the chunk repeats a use, as one does that waits for a change. Now and then, asks anew for all such uses.
    pub(crate) fn repeat(&self, path: &Path, how: Use) -> Result<(), Fault> {
        let (repeated, asked) = &mut *locked(&self.repeated);
        if asked.elapsed() < RENEWAL {
            if repeated.len() < USES {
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
}

/// Divides some uses among as many questions as they need.
fn in_questions(all: Vec<(RawPath, Use)>) -> impl Iterator<Item = Uses> {
    let mut taken = 0;
    std::iter::from_fn(move || {
        let uses = Uses::fitting(all[taken..].iter());
        taken += uses.0.len();
        (!uses.0.is_empty()).then_some(uses)
    })
}
