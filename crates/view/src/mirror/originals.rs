//! Entries of the author's machine, as a mirror knows them. Those of the software hold for a view, and the others for one chunk.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use essaim_jobs::BlobId;
use essaim_os::file::{AtOffset, Attributes, Form, Inode};
use essaim_os::native::{Original, Source};

use super::{Result, names};
use crate::changes::{BLOCK_BYTES, Premise};
use crate::footprints::name_hash;
use crate::places::below;
use crate::relay::{Relay, Wish};
use crate::seen::hash_of_names;
use crate::window::{AtHand, RENEWAL};
use crate::wire::{FolderEntry, Ground, Imprint, PIECE_BYTES, RawPath, Use};

/// Entry in the listing of a folder: its name, its type, and the number of its inode.
pub(super) type Name = (OsString, Form, u64);

/// Answer, with the time at which it has come, and the first one that the chunk has got.
struct Answer<T, F> {
    latest: T,
    at: Instant,
    first: F,
}

#[derive(Default)]
struct Answers {
    at_hand: HashMap<OsString, AtHand>,
    /// Versions of the files that the node is ready to give.
    opened: HashMap<OsString, Attributes>,
    entries: HashMap<OsString, Answer<Option<Arc<Original>>, Option<Attributes>>>,
    listings: HashMap<PathBuf, Answer<Arc<[Name]>, BlobId>>,
    /// First path and attributes with which each number of an inode has come.
    numbers: HashMap<u64, (PathBuf, Attributes)>,
}

/// Folder with the entries that this machine shows in the place of the author's, and their paths.
#[derive(Debug, Default)]
pub struct Prepared {
    pub folder: PathBuf,
    pub paths: HashSet<PathBuf>,
}

/// Answers of a view.
pub(super) struct Originals {
    relay: Arc<Relay>,
    pub(super) ground: Ground,
    prepared: Prepared,
    steady: Answers,
    own: Answers,
    /// Time at which the chunk has begun.
    began: Instant,
    /// Uses of the entries at hand of which the node has not heard.
    used: Vec<(RawPath, Use)>,
}

/// True if a file takes less space than its length, by a block or more.
pub(super) fn has_holes(Original { inode, attributes, .. }: &Original) -> bool {
    inode.blocks.saturating_mul(512).saturating_add(BLOCK_BYTES) <= attributes.len
}

impl Originals {
    pub(super) fn new(relay: Arc<Relay>, prepared: Prepared) -> Originals {
        Originals {
            relay,
            ground: Ground::default(),
            prepared,
            steady: Answers::default(),
            own: Answers::default(),
            began: Instant::now(),
            used: Vec::new(),
        }
    }

    /// Begins a chunk, with the entries that the node knows already.
    pub(super) fn begin(&mut self, ground: Ground, at_hand: Vec<AtHand>) {
        self.ground = ground;
        self.own = Answers::default();
        self.began = Instant::now();
        self.used.clear();
        for entry in at_hand {
            self.answers(&entry.path).at_hand.insert(entry.path.0.clone(), entry);
        }
    }

    /// Tells the node which entries were used without a call, so that the author goes on sending them ahead.
    pub(super) fn report_use(&mut self) -> Result<()> {
        self.relay.report_use(&std::mem::take(&mut self.used))
    }

    pub(super) fn is_prepared(&self, path: &Path) -> bool {
        self.prepared.paths.contains(path)
    }

    pub(super) fn is_steady(&self, path: &Path) -> bool {
        self.ground.is_steady(path) || self.is_prepared(path)
    }

    /// True if only the changed ranges of a file are to go home. That pays for a long one, and needs the author to have the same.
    pub(super) fn may_patch(&self, original: &Original) -> bool {
        original.attributes.len > PIECE_BYTES.into()
            && !has_holes(original)
            && !self.ground.terms.is_late
    }

    fn answers(&mut self, path: &Path) -> &mut Answers {
        if self.is_steady(path) { &mut self.steady } else { &mut self.own }
    }

    fn prepared_place(&self, path: &Path) -> Option<PathBuf> {
        self.is_prepared(path).then(|| below(&self.prepared.folder, path))
    }

    /// Returns the entry at a path as the chunk has last got it.
    pub(super) fn entry(&mut self, path: &Path) -> Result<Option<Arc<Original>>> {
        match self
            .steady
            .entries
            .get(path.as_os_str())
            .or_else(|| self.own.entries.get(path.as_os_str()))
        {
            Some(known) => Ok(known.latest.clone()),
            None => self.ask(path, Wish::Any),
        }
    }

    /// Returns the attributes with which the chunk has first found one of the user's entries.
    pub(super) fn first_version(&self, path: &Path) -> Option<Attributes> {
        self.own.entries.get(path.as_os_str())?.first
    }

    /// Works as [`Originals::entry`] does, for a chunk that may be waiting for a change. A folder stays as it is.
    pub(super) fn recent_entry(&mut self, path: &Path) -> Result<Option<Arc<Original>>> {
        let is_old = |known: &Answer<Option<Arc<Original>>, _>| {
            known.latest.as_ref().is_none_or(|entry| entry.attributes.form != Form::Folder)
                && known.at.elapsed() >= RENEWAL
        };
        if self.own.entries.get(path.as_os_str()).is_some_and(is_old) {
            self.ask(path, Wish::Recent)
        } else {
            self.entry(path)
        }
    }

    pub(super) fn ask(&mut self, path: &Path, wish: Wish) -> Result<Option<Arc<Original>>> {
        if self.began.elapsed() >= RENEWAL {
            self.own.at_hand.clear();
        }
        let at_hand =
            self.answers(path).at_hand.get(path.as_os_str()).map(|known| known.entry.clone());
        let found = match (self.prepared_place(path), at_hand) {
            (Some(place), _) => Attributes::at(&place).map(|attributes| {
                let target = fs::read_link(place).ok().map(|target| (&target).into());
                FolderEntry { attributes, inode: Inode::invented(path, attributes.len), target }
            }),
            (None, Some(entry)) if wish == Wish::Any => {
                self.used.push((path.into(), Use::Look));
                entry
            }
            _ => self.relay.look(path, wish)?,
        };
        let latest = found.map(|FolderEntry { attributes, inode, target }| {
            Arc::new(Original {
                inode: self.distinct(path, attributes, inode),
                attributes,
                target: target.map(Into::into),
            })
        });
        let entries = &mut self.answers(path).entries;
        let first = entries
            .get(path.as_os_str())
            .map_or(latest.as_ref().map(|entry| entry.attributes), |known| known.first);
        entries.insert(path.into(), Answer { latest: latest.clone(), at: Instant::now(), first });
        Ok(latest)
    }

    /// Returns an inode that has its number alone. The author's disk gives the number of a removed file to a new one.
    fn distinct(&mut self, path: &Path, attributes: Attributes, inode: Inode) -> Inode {
        let is_same = |(first, then): &(PathBuf, Attributes)| {
            first == path || *then == attributes && then.form != Form::Folder
        };
        let known = [&self.steady, &self.own].map(|answers| answers.numbers.get(&inode.number));
        if inode.number > 1 && known.into_iter().flatten().all(is_same) {
            self.answers(path)
                .numbers
                .entry(inode.number)
                .or_insert_with(|| (path.to_owned(), attributes));
            return inode;
        }
        Inode { number: Inode::invented(path, 0).number, ..inode }
    }

    /// Returns the entries of a folder, in the author's order. If it `may_be_awaited`, an old listing is renewed.
    pub(super) fn listing(&mut self, folder: &Path, may_be_awaited: bool) -> Result<Arc<[Name]>> {
        let may_age = may_be_awaited && !self.is_steady(folder);
        let wish = match self.answers(folder).listings.get(folder) {
            Some(known) if may_age && known.at.elapsed() >= RENEWAL => Wish::Recent,
            Some(known) => return Ok(Arc::clone(&known.latest)),
            None => Wish::Any,
        };
        let is_prepared = self.is_prepared(folder);
        let is_authors = !is_prepared
            || self
                .relay
                .look(folder, Wish::Any)?
                .is_some_and(|found| found.attributes.form == Form::Folder);
        let all = if is_authors { self.relay.list(folder, wish)? } else { Vec::new() };
        let mut all =
            Vec::from_iter(all.into_iter().map(|(name, form, number)| (name.0, form, number)));
        if is_prepared || folder.parent().is_none() {
            let place = below(&self.prepared.folder, folder);
            all.retain(|(name, ..)| !self.is_prepared(&folder.join(name)));
            for name in names(&place)? {
                let number = Inode::invented(&folder.join(&name), 0).number;
                all.extend(
                    Attributes::at(&place.join(&name)).map(|found| (name, found.form, number)),
                );
            }
        }
        let answers = self.answers(folder);
        if wish == Wish::Recent {
            // The chunk must find the entries that it sees in the listing.
            for path in all.iter().map(|(name, ..)| folder.join(name).into_os_string()) {
                answers.at_hand.remove(&path);
            }
        }
        let of_names = || hash_of_names(all.iter().map(|(name, ..)| name.clone()));
        let first = answers.listings.get(folder).map_or_else(of_names, |known| known.first);
        let latest: Arc<[Name]> = all.into();
        answers.listings.insert(
            folder.to_owned(),
            Answer { latest: Arc::clone(&latest), at: Instant::now(), first },
        );
        Ok(latest)
    }

    /// Returns all that the chunk has first been told of the paths that are not steady.
    pub(super) fn premises(&self) -> impl Iterator<Item = (&Path, Premise)> {
        let entries = self
            .own
            .entries
            .iter()
            .map(|(path, known)| (Path::new(path), Premise::Entry(known.first)));
        entries.chain(
            self.own.listings.iter().map(|(path, known)| (&**path, Premise::Names(known.first))),
        )
    }

    /// Returns all that the chunk may have learned of the author's files. The kernel keeps the facts about software, so those of
    /// the earlier chunks count, too. Returns `None` if the chunk has seen two listings of a folder.
    pub(super) fn imprints(&self) -> Option<Vec<(RawPath, Imprint)>> {
        let mut imprints = Vec::new();
        for Answers { entries, listings, .. } in [&self.steady, &self.own] {
            let entries = entries.iter().filter(|(path, _)| !self.is_prepared(path.as_ref()));
            imprints
                .extend(entries.map(|(path, known)| (path.into(), Imprint::Found(known.first))));
            for (folder, known) in listings {
                let names = || known.latest.iter().map(|(name, ..)| name);
                if hash_of_names(names().cloned()) != known.first {
                    return None;
                }
                let hashes = names().filter_map(|name| name_hash(folder, name));
                imprints.push((folder.into(), Imprint::Listed(hashes.collect())));
            }
        }
        Some(imprints)
    }

    /// Returns the hash of a file whose content the node has at hand.
    fn digest_at_hand(&mut self, Source { path, attributes }: &Source) -> Option<BlobId> {
        let known = self.own.at_hand.get(path.as_os_str())?;
        known.entry.as_ref().filter(|entry| entry.attributes == *attributes)?;
        known.digest.inspect(|_| self.used.push((path.into(), Use::Read(0))))
    }

    /// Makes sure that the chunk gets a version of a file.
    pub(super) fn open(&mut self, source: &Source) -> Result<()> {
        let Source { path, attributes } = source;
        if self.is_prepared(path)
            || attributes.len == 0
            || self.answers(path).opened.get(path.as_os_str()) == Some(attributes)
        {
            return Ok(());
        } else if self.digest_at_hand(source).is_none() {
            self.relay.open(path, *attributes)?;
        }
        self.answers(path).opened.insert(path.into(), *attributes);
        Ok(())
    }

    /// Returns a hash of the content of a file, if it has one.
    pub(super) fn digest(&mut self, source: &Source) -> Result<Option<BlobId>> {
        if self.is_prepared(&source.path) || source.attributes.len == 0 {
            return Ok(None);
        }
        match self.digest_at_hand(source) {
            None => self.relay.digest(&source.path, source.attributes),
            known => Ok(known),
        }
    }

    /// Returns `len` bytes of a file from the offset `at` on, or fewer at its end.
    pub(super) fn read(
        &self,
        Source { path, attributes }: &Source,
        at: u64,
        len: u32,
    ) -> Result<Vec<u8>> {
        let Some(place) = self.prepared_place(path) else {
            return if at < attributes.len {
                self.relay.read(path, *attributes, at, len)
            } else {
                Ok(Vec::new())
            };
        };
        let mut bytes = vec![0; attributes.len.saturating_sub(at).min(len.into()) as usize];
        File::open(place)?.read_exact_at(&mut bytes, at)?;
        Ok(bytes)
    }
}
