//! Answers about the contents of files.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use essaim_jobs::{BlobId, NodeId};
use essaim_os::file::{AtOffset, Attributes, Form, Inode, has_reliable_times, sync_open};

use super::ledger::is_settled;
use super::reply::{Reply, is_installed};
use crate::locked;
use crate::scope::Access;
use crate::wire::{Content, Fact, Offer, Piece, Refusal, SHUNNED};

/// Maximum length of a piece that is sent before the host has looked for it by its name, in bytes.
pub(super) const SHORT_BYTES: u64 = 128 << 10;
/// Maximum length of all pieces in an answer, in bytes.
const SENT_BYTES: u64 = 2 << 20;
/// Maximum number of the long files that a run keeps open.
const HELD: usize = 32;
/// Time after which a further change of a file gives it another time.
const TICK: Duration = Duration::from_millis(10);
/// Age from which the system has written a file to its disk.
const FLUSHED: Duration = Duration::from_secs(60);

/// Reason why a chunk gets a piece.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Motive {
    /// The chunk reads it.
    Asked,
    /// The chunk is almost sure to read it.
    Expected,
    /// The chunk may read it.
    Guessed,
}

/// True if an open file has the content that it had with some attributes. Its time of the last change moves if it loses its name.
fn is_intact(file: &File, attributes: Attributes) -> bool {
    let about = file.metadata().ok();
    let is_nameless = about.as_ref().is_some_and(|about| Inode::of(about, 0).links == 0);
    about.as_ref().and_then(Attributes::of).is_some_and(|now| {
        now == attributes
            || is_nameless && attributes == Attributes { changed: attributes.changed, ..now }
    })
}

fn bytes_of(file: &File, piece: &Piece) -> Option<Bytes> {
    let mut bytes = vec![0; piece.bytes() as usize];
    file.read_exact_at(&mut bytes, piece.range().start).ok().map(|()| bytes.into())
}

impl Reply<'_> {
    /// Reads a piece from its open file. That may have grown, as a log does, if it still begins in the same way.
    fn read(&self, file: &File, piece: &Piece) -> Result<Bytes, Refusal> {
        let bytes = bytes_of(file, piece);
        let has_grown = || {
            let first = Piece { index: 0, ..piece.clone() };
            let known =
                self.source.names.of(&first).or_else(|| self.source.memory.names.of(&first));
            file.metadata().is_ok_and(|about| about.len() > piece.attributes.len)
                && bytes_of(file, &first).is_some_and(|bytes| known == Some(BlobId::of(&bytes)))
        };
        if is_intact(file, piece.attributes) || has_grown() {
            bytes.ok_or(Refusal::Unreadable)
        } else {
            Err(Refusal::Changed)
        }
    }

    /// Opens the file of a piece. A long one stays open, so that a chunk can read on after it has been replaced.
    fn file_of(&mut self, piece: &Piece) -> Result<Arc<File>, Refusal> {
        let Piece { path, attributes, .. } = piece;
        let is_same = |(other, of, _): &&(_, _, _)| other == path && of == attributes;
        if let Some((.., file)) = locked(&self.source.held).iter().find(is_same) {
            return Ok(Arc::clone(file));
        }
        let (file, found) = self.open(path)?;
        if found != *attributes {
            return Err(Refusal::Changed);
        }
        let file = Arc::new(file);
        if !piece.is_whole() && !self.is_common(path) {
            let mut held = locked(&self.source.held);
            held.truncate(HELD - 1);
            held.push_front((path.clone(), found, Arc::clone(&file)));
        }
        Ok(file)
    }

    /// True if a host may keep a file after the run. A variable such as `PYTHONPATH` can make the whole project count as software,
    /// so among the user's own files, only those of an installed environment may stay.
    fn may_stay(&self, file: &Path) -> bool {
        let is_apart = |folder: &&Path| !self.run.setting.folder.starts_with(folder);
        self.is_common(file)
            && !self.run.scope.is_served(file)
            && (self.judge.supposed(file, Form::File) != Access::Own
                || file.ancestors().skip(1).take_while(is_apart).any(is_installed))
    }

    /// Returns the name of a piece that has been read before, and that the run may read. Such a one has been checked for keys.
    pub(super) fn known_name(&mut self, piece: &Piece) -> Option<BlobId> {
        let name = self.source.names.of(piece).or_else(|| self.source.memory.names.of(piece))?;
        let (found, access) = self.judge.entry(&piece.path)?;
        (found == piece.attributes && access.can_read()).then_some(name)
    }

    /// Reads a piece, and remembers its name: for the run, and for all runs if it cannot change without its attributes.
    fn hash(&mut self, piece: &Piece, file: &File) -> Result<(BlobId, Bytes), Refusal> {
        let age = SystemTime::from(piece.attributes.changed).elapsed();
        std::thread::sleep(age.as_ref().map_or(Duration::ZERO, |age| TICK.saturating_sub(*age)));
        // A write through a mapping changes a time only if its page has been written to the disk since the last one.
        let is_flushed = age.is_ok_and(|age| age >= FLUSHED);
        // A host that cannot keep one steady fact forgets them all.
        let is_worth_it = self.is_common(&piece.path)
            || self.is_steady(&piece.path)
            || is_flushed && !piece.is_whole();
        let is_lasting = is_worth_it
            && is_settled(piece.attributes, SystemTime::now())
            && !self.run.scope.is_served(&piece.path)
            && has_reliable_times(file)
            && (is_flushed && self.is_common(&piece.path) || sync_open(file).is_ok());
        let bytes = self.read(file, piece)?;
        let name = BlobId::of(&bytes);
        if is_lasting { &self.source.memory.names } else { &self.source.names }.add(piece, name);
        Ok((name, bytes))
    }

    /// Adds a piece. It comes by its name if it is long, or if the host may have it.
    pub(super) fn add_piece(&mut self, piece: Piece, motive: Motive) -> Result<(), Refusal> {
        let may_stay = self.may_stay(&piece.path);
        let is_short = piece.bytes() <= SHORT_BYTES && self.sent_bytes < SENT_BYTES;
        let ledger = self.visit.as_ref().map(|visit| Arc::clone(&visit.ledger));
        let is_lacking = |name: BlobId| {
            is_short
                && (motive == Motive::Asked || !may_stay)
                && ledger.as_ref().is_none_or(|ledger| !locked(ledger).has_sent(name))
        };
        let content = match self.known_name(&piece) {
            Some(name) if !is_lacking(name) && (piece.is_whole() || may_stay) => {
                Content::Named(name)
            }
            known => {
                let file = self.file_of(&piece)?;
                match known {
                    Some(name) if !is_lacking(name) => Content::Named(name),
                    _ => match self.hash(&piece, &file)? {
                        (name, bytes) if is_lacking(name) => {
                            ledger.inspect(|ledger| locked(ledger).on_sending(name));
                            self.sent_bytes += piece.bytes();
                            Content::Bytes(bytes)
                        }
                        (name, _) => Content::Named(name),
                    },
                }
            }
        };
        // A job that is continued must know exactly which of the user's files it has read.
        let is_given = match motive {
            Motive::Asked => true,
            Motive::Expected => may_stay || self.source.versions.is_none(),
            Motive::Guessed => false,
        };
        let is_noted = if is_given {
            self.give(&piece.path, piece.attributes).map(|()| true)?
        } else {
            self.offer(&piece.path, piece.attributes)?
        };
        let is_unnoted = !is_noted && self.source.versions.is_some();
        let is_guess = motive == Motive::Guessed;
        self.facts.push(Fact::Piece(Offer { piece, content, may_stay, is_guess, is_unnoted }));
        Ok(())
    }

    /// Adds the bytes of some pieces for a host, or another host that has them.
    pub(super) fn fetch(
        &mut self,
        asker: NodeId,
        pieces: &[(Piece, BlobId)],
        shunned: &[NodeId],
    ) -> Result<(), Refusal> {
        for (index, (piece, name)) in pieces.iter().enumerate() {
            let mut content = || {
                let file = self.file_of(piece)?;
                self.offer(&piece.path, piece.attributes)?;
                let is_long = piece.bytes() > SHORT_BYTES && shunned.len() < SHUNNED;
                let holder = || self.source.memory.holder(piece, *name, asker, shunned);
                match is_long.then(holder).flatten() {
                    Some(host) => Ok(Content::At(host)),
                    None => self.read(&file, piece).map(Content::Bytes),
                }
            };
            match content() {
                Ok(content) => {
                    self.sent_bytes += piece.bytes();
                    self.facts.push(Fact::Piece(Offer::plain(piece.clone(), content)));
                }
                Err(refusal) if index == 0 => return Err(refusal),
                Err(_) => {}
            }
            if self.sent_bytes >= SENT_BYTES {
                break;
            }
        }
        Ok(())
    }
}
