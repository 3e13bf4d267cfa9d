//! Reading of a chunk: the pieces that it gets ahead in a long file, and the room that it gives its author for guesses.

use std::collections::{HashMap, HashSet};
use std::path::Path;

use bytes::Bytes;
use essaim_jobs::{BlobId, encode};
use essaim_os::file::{AtOffset, Attributes};

use super::Window;
use crate::locked;
use crate::sight::{Fault, View};
use crate::supply::{Named, Supply};
use crate::wire::{
    Content, FolderEntry, Kept, Offer, PIECE_BYTES, Piece, Question, ROOM_BYTES, RawPath, Refusal,
    Use,
};

/// Maximum number of the pieces that are got ahead of a chunk that reads a file in order.
const AHEAD: u32 = 12;
/// Length of the guesses that may be in vain in any chunk, in bytes. Each file that it opens adds a part of its own length.
const CREDIT_BYTES: u64 = 1 << 20;
/// Length of the guesses that are worth saving one round trip, in bytes per second of that.
const WORTH: f64 = 200e6;
/// Number of the round trips that a program is expected to need for a long file of software.
const MISSES: u64 = 40;

#[derive(Default)]
pub(super) struct Reading {
    opened: HashSet<RawPath>,
    /// Length that the opened files have added to the credit, in bytes.
    earned_bytes: u64,
    /// Guessed pieces that the chunk has not read, by their paths and indices, with their lengths.
    guessed: HashMap<(RawPath, u32), u64>,
    guessed_bytes: u64,
    /// Pieces that are read, and those that are wanted because they follow these.
    read: HashSet<Piece>,
    wanted: HashSet<Piece>,
    /// Files of software in which the chunk has waited for a further piece.
    missed: HashSet<RawPath>,
    unnoted: HashSet<RawPath>,
    /// True if the chunk has read a file whose offer [is unnoted](Offer::is_unnoted).
    pub(super) has_read_unnoted: bool,
}

/// Returns the length of the guesses that are worth saving one round trip to an author, in bytes.
fn worth(view: &View) -> u64 {
    let worth = locked(&view.round_trip).map(|time| (time.as_secs_f64() * WORTH) as u64);
    worth.unwrap_or(u64::MAX).min(ROOM_BYTES.into())
}

impl Reading {
    /// Returns the [room](crate::wire::Inquiry::room) for a question.
    pub(super) fn room(&self, view: &View) -> u32 {
        let credit = (CREDIT_BYTES + self.earned_bytes).saturating_sub(self.guessed_bytes);
        // One bad guess leaves something for the next question.
        let share = credit.min(CREDIT_BYTES.max(credit / 2));
        share.min(worth(view)) as u32
    }

    pub(super) fn on_offers(&mut self, offers: &[Offer], supply: &Supply) {
        for Offer { piece, content, is_guess, is_unnoted, .. } in offers {
            let is_free = matches!(content, Content::Named(id) if supply.is_in_memory(*id));
            if *is_guess
                && !is_free
                && self.guessed.insert((piece.path.clone(), piece.index), piece.bytes()).is_none()
            {
                self.guessed_bytes += piece.bytes();
            }
            if *is_unnoted {
                self.unnoted.insert(piece.path.clone());
            }
        }
    }

    /// Notes that the chunk reads the piece with an index in a file.
    pub(super) fn on_read(&mut self, path: &Path, index: u32) {
        let key = (path.into(), index);
        self.guessed_bytes -= self.guessed.remove(&key).unwrap_or(0).min(self.guessed_bytes);
        self.has_read_unnoted |= self.unnoted.contains(&key.0);
    }

    /// Notes that the chunk reads a piece for the first time. Returns those that it is likely to read next: twice as many as it
    /// has read in a row.
    fn ahead_of(&mut self, piece: &Piece) -> Vec<Piece> {
        let with_index = |index| Piece { index, ..piece.clone() };
        let before = (0..piece.index).rev().take(AHEAD as usize).map(with_index);
        let run = before.take_while(|earlier| self.read.contains(earlier)).count() as u32;
        let next = (piece.index..).skip(1).take((2 * run).min(AHEAD) as usize).map(with_index);
        let is_new = |next: &Piece| !self.read.contains(next) && self.wanted.insert(next.clone());
        next.take_while(|next| next.bytes() > 0).filter(is_new).collect()
    }

    /// Notes that the chunk waits for a piece of software. A program jumps about in such a file, so after the second time, returns
    /// its other pieces, unless the author is near enough to be asked for each.
    fn after_miss(&mut self, piece: &Piece, view: &View) -> Vec<Piece> {
        let is_worth_it = piece.attributes.len <= MISSES * worth(view);
        if piece.index == 0 || !is_worth_it || self.missed.insert(piece.path.clone()) {
            return Vec::new();
        }
        let mut rest = Vec::from_iter(Piece::all(&piece.path, piece.attributes));
        let before = rest.partition_point(|other| other.index < piece.index);
        rest.rotate_left(before);
        rest.retain(|other| !self.read.contains(other) && self.wanted.insert(other.clone()));
        rest
    }
}

impl Window {
    pub(super) fn digest_at_hand(&self, path: &Path, entry: &FolderEntry) -> Option<BlobId> {
        let named = self.supply.named(&Piece::at(path, entry.attributes, 0))?;
        (named.piece.is_whole() && self.supply.is_in_memory(named.id)).then_some(named.id)
    }

    /// Begins to get some pieces, except those that earlier chunks have read.
    fn get_ahead(&self, mut pieces: Vec<Piece>) {
        pieces.retain(|piece| self.kept(&piece.path, Use::Read(piece.index)).is_none());
        self.supply.want(pieces);
    }

    /// Notes that the chunk uses a piece, and returns it with its hash.
    fn name(&self, piece: Piece) -> Result<Named, Fault> {
        let Piece { path, attributes, index } = &piece;
        let is_steady = self.ground.is_steady(path);
        let mut reading = locked(&self.reading);
        if reading.read.insert(piece.clone()) {
            if reading.opened.insert(path.clone()) {
                // Software shrinks to less than half on its way.
                reading.earned_bytes += attributes.len / 4 * if is_steady { 6 } else { 1 };
            }
            reading.on_read(path, *index);
            self.get_ahead(reading.ahead_of(&piece));
        }
        drop(reading);
        if let Some(Kept::Piece(then, id)) = self.kept(path, Use::Read(*index))
            && then == *attributes
        {
            return Ok(Named { piece, id, may_stay: true });
        } else if self.supply.named(&piece).is_none() {
            if is_steady {
                let rest = locked(&self.reading).after_miss(&piece, &self.view);
                self.get_ahead(rest);
            }
            self.ask(path, Question::Read(piece.clone()))?;
        }
        let unreadable = || Fault::Refused(path.to_path_buf(), Refusal::Unreadable);
        let named = self.supply.named(&piece).ok_or_else(unreadable)?;
        // Of the user's files, the author needs only the paths.
        let how = Use::Read(if is_steady { *index } else { 0 });
        self.note(path, how, || Kept::Piece(*attributes, named.id));
        Ok(named)
    }

    fn bytes_of(&self, piece: Piece) -> Result<Bytes, Fault> {
        let named = self.name(piece)?;
        self.supply.get(&named).map_err(|refusal| Fault::Refused(named.piece.path.into(), refusal))
    }

    /// Makes sure that the chunk gets a version of a file. Returns the hash of a short one.
    pub(crate) fn open_file(
        &self,
        path: &Path,
        attributes: Attributes,
    ) -> Result<Option<BlobId>, Fault> {
        if self.link.packed(path).is_some() {
            return Ok(None);
        }
        let named = self.name(Piece::at(path, attributes, 0))?;
        if !named.piece.is_whole() {
            return Ok(None);
        }
        // If the file changes before it has come, the chunk can still get the new version.
        if !self.ground.is_steady(path) {
            self.bytes_of(named.piece)?;
        }
        Ok(Some(named.id))
    }

    /// Returns a hash of all pieces of a file, if they have any.
    pub(crate) fn digest(
        &self,
        path: &Path,
        attributes: Attributes,
    ) -> Result<Option<BlobId>, Fault> {
        if attributes.len <= PIECE_BYTES.into() || self.link.packed(path).is_some() {
            return self.open_file(path, attributes);
        }
        let names = Piece::all(path, attributes).map(|piece| Ok(self.name(piece)?.id));
        Ok(Some(BlobId::of(&encode(&names.collect::<Result<Vec<_>, Fault>>()?))))
    }

    /// Returns `len` bytes of a file from the offset `at` on, or fewer at its end.
    pub(crate) fn read(
        &self,
        path: &Path,
        attributes: Attributes,
        at: u64,
        len: u32,
    ) -> Result<Bytes, Fault> {
        let at = at.min(attributes.len);
        let len = (attributes.len - at).min(len.into()) as usize;
        if let Some((pack, start)) = self.link.packed(path) {
            let mut bytes = vec![0; len];
            let read = pack.read_exact_at(&mut bytes, start.saturating_add(at));
            read.map_err(|error| Fault::NotFetched(path.to_owned(), error.to_string()))?;
            return Ok(bytes.into());
        }
        let mut parts: Vec<Bytes> = Vec::new();
        let mut got = 0;
        while got < len {
            let offset = at + got as u64;
            let piece = Piece::at(path, attributes, offset);
            let start = (offset - piece.range().start) as usize;
            let bytes = self.bytes_of(piece)?;
            let end = bytes.len().min(start.saturating_add(len - got));
            if end <= start {
                return Err(Fault::Refused(path.to_owned(), Refusal::Unreadable));
            }
            parts.push(bytes.slice(start..end));
            got += end - start;
        }
        Ok(if let [whole] = &parts[..] { whole.clone() } else { parts.concat().into() })
    }
}
