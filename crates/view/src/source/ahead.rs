//! Facts that a chunk gets before it asks, because its command names them, or because its kind has needed them. Each is added as
//! if the worker had asked, so nothing comes that is not served.

use std::path::{Component, Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;
use std::{env, fs};

use essaim_jobs::BlobId;
use essaim_os::file::{Attributes, Form};

use super::ledger::is_settled;
use super::pieces::Motive;
use super::reply::Reply;
use crate::locked;
use crate::places::{LINKS, is_plain};
use crate::survey::{commands_of, paths_in};
use crate::wire::{Content, ENTRIES, FACTS, Fact, Kept, Offer, Piece, RawPath, Refusal, Use};

/// Maximum number of the entries of a folder whose listing is sent because earlier chunks have needed it.
pub(super) const LISTED: usize = 4_096;
/// Maximum number of the paths among the words of a command that are sent.
const NAMED: usize = 2_048;
/// Maximum length of the user's files that are sent because several chunks have read them, in bytes.
const COMMON_BYTES: u64 = 16 << 20;
/// Room that a guess takes at least, in bytes.
const LEAST_BYTES: u64 = 1 << 10;

impl Reply<'_> {
    /// True if the facts for a use are to be added: the chunk lacks them, and the answer has room.
    pub(super) fn takes(&mut self, path: &Path, how: Use) -> bool {
        self.facts.len() + 1 < FACTS
            && self.visit.as_mut().is_some_and(|visit| visit.on_sending(path, how))
    }

    pub(super) fn is_steady(&self, path: &Path) -> bool {
        self.visit.as_ref().is_some_and(|visit| visit.ground.is_steady(path))
    }

    /// Adds the entry at a path, unless the chunk has it.
    pub(super) fn offer_entry(&mut self, path: &Path) {
        if self.takes(path, Use::Look) {
            // The worker asks for an entry that is not served.
            let _ = self.add_entry(path);
        }
    }

    /// Adds the listing of a folder with at most `most` entries, unless the chunk has it.
    pub(super) fn offer_listing(&mut self, folder: &Path, most: usize) {
        if self.takes(folder, Use::List) {
            let _ = self.list(folder, most);
        }
    }

    /// Adds the sieve of one of the user's folders, unless the chunk has it.
    pub(super) fn offer_sieve(&mut self, folder: &Path) {
        if !self.is_steady(folder) && self.takes(folder, Use::Probe) {
            let _ = self.sieve(folder);
        }
    }

    /// True if the host has been sent a piece for an earlier chunk.
    fn has_sent(&self, piece: &Piece) -> bool {
        let name = self.source.names.of(piece).zip(self.visit.as_ref());
        name.is_some_and(|(name, visit)| locked(&visit.ledger).has_sent(name))
    }

    /// Adds a piece, unless the chunk has it. A guess must fit the room, unless only its name travels. Returns false if it does not.
    pub(super) fn offer_piece(&mut self, piece: Piece, motive: Motive) -> bool {
        let is_dear = motive == Motive::Guessed && !self.has_sent(&piece);
        let bytes = if is_dear { piece.bytes().max(LEAST_BYTES) } else { 0 };
        if bytes > self.room {
            return false;
        } else if piece.bytes() > 0
            && self.takes(&piece.path, Use::Read(piece.index))
            && self.add_piece(piece, motive).is_ok()
        {
            self.room -= bytes;
        }
        true
    }

    /// Adds a piece that the host may ask for when it has nothing else to do, unless the chunk has it.
    pub(super) fn offer_unnamed(&mut self, piece: Piece, motive: Motive) {
        if self.takes(&piece.path, Use::Read(piece.index)) {
            let is_guess = motive == Motive::Guessed;
            self.facts
                .push(Fact::Piece(Offer { is_guess, ..Offer::plain(piece, Content::Unnamed) }));
        }
    }

    /// Returns the attributes of a file that the run may read.
    pub(super) fn readable(&mut self, path: &Path) -> Option<Attributes> {
        let (found, access) = self.judge.entry(path)?;
        (found.form == Form::File && access.can_read()).then_some(found)
    }

    /// Adds the entries that the kernel needs on its way along an absolute path. Returns the path without links at its end, if the
    /// run finds an entry there.
    pub(super) fn offer_way(&mut self, path: &Path) -> Option<PathBuf> {
        let mut reached = PathBuf::from("/");
        let mut left = path.to_owned();
        let mut links = 0;
        loop {
            let mut parts = left.components();
            let Some(part) = parts.next() else { return Some(reached) };
            let mut rest = parts.as_path().to_owned();
            match part {
                Component::ParentDir => _ = reached.pop(),
                Component::CurDir => {}
                _ => reached.push(part),
            }
            if matches!(part, Component::Normal(_)) {
                self.offer_entry(&reached);
                if self.judge.folder(&reached).is_none() {
                    let (found, _) =
                        self.judge.entry(&reached).filter(|(_, access)| access.is_shown())?;
                    if found.form == Form::Link && links < LINKS {
                        links += 1;
                        rest = fs::read_link(&reached).ok()?.join(rest);
                        reached.pop();
                    }
                }
            }
            left = rest;
        }
    }

    /// Adds the entries on the way to the working folder.
    pub(super) fn add_way_to_folder(&mut self) {
        self.offer_entry(Path::new("/"));
        self.offer_way(&self.run.setting.folder);
    }

    /// Adds all else that a chunk with some words is likely to need.
    pub(super) fn add_beginning(&mut self, words: &[&str]) {
        let setting = &self.run.setting;
        let paths = words.iter().flat_map(|word| paths_in(word, setting)).take(NAMED);
        for path in paths {
            // The shell looks only at the folder of a pattern.
            let is_pattern = path.as_os_str().as_encoded_bytes().contains(&b'*');
            let path = if is_pattern { path.parent().unwrap_or(&path) } else { &path };
            let Some(end) = self.offer_way(path) else { continue };
            if is_pattern {
                self.offer_listing(&end, LISTED);
                self.guess_around(&end, &end, Use::List);
            } else if let Some(found) = self.readable(&end) {
                let piece = Piece::at(&end, found, 0);
                // The command may be about to replace a long file, or to move it.
                let motive =
                    if piece.bytes() <= self.room / 2 { Motive::Expected } else { Motive::Guessed };
                if motive == Motive::Expected {
                    self.room -= piece.bytes();
                }
                self.offer_piece(piece, motive);
                self.visit.iter_mut().for_each(|visit| _ = visit.named.insert(end.clone()));
            }
        }
        if !self.add_trace() {
            commands_of(words).for_each(|program| self.offer_command(program));
        }
    }

    /// Adds the program with a name or a path, and what it needs to start.
    fn offer_command(&mut self, program: &str) {
        let setting = &self.run.setting;
        let searched = setting.variables.iter().find(|(name, _)| name.0 == "PATH");
        let folders = match searched {
            Some((_, folders)) if !program.contains('/') => env::split_paths(&folders.0).collect(),
            _ => vec![PathBuf::new()],
        };
        let file = |folder: PathBuf| self.offer_way(&setting.folder.join(folder).join(program));
        if let Some(file) = folders.into_iter().find_map(file) {
            self.offer_program(&file);
        }
    }

    /// Adds what earlier chunks of the same kind have used. Returns false if there have been none.
    fn add_trace(&mut self) -> bool {
        let trace = self.source.trace(self.run);
        let trace = locked(&trace);
        let is_known = !trace.habits().is_empty();
        let lacking = trace.expected().filter(|habit| {
            self.visit.as_ref().is_some_and(|visit| !visit.has(&habit.path, habit.how))
        });
        let lacking = Vec::from_iter(lacking.cloned());
        drop(trace);
        let mut own_bytes = 0;
        for habit in lacking {
            match habit.how {
                Use::Look => self.offer_entry(&habit.path),
                Use::List => self.offer_listing(&habit.path, LISTED),
                Use::Probe => self.offer_sieve(&habit.path),
                Use::Read(index) => {
                    let Some(attributes) = self.readable(&habit.path) else { continue };
                    let is_steady = self.is_steady(&habit.path);
                    let motive = if is_steady || habit.is_sure() {
                        Motive::Expected
                    } else {
                        Motive::Guessed
                    };
                    let piece = Piece { path: habit.path, attributes, index };
                    own_bytes += if is_steady || !piece.is_whole() { 0 } else { piece.bytes() };
                    if is_steady || piece.is_whole() && own_bytes <= COMMON_BYTES {
                        self.offer_piece(piece, motive);
                    }
                }
            }
        }
        is_known
    }

    /// Returns the present fact for a use of software, unless it could change without the attributes of its entry.
    fn lasting_fact(&mut self, path: &Path, how: Use, found: Option<Attributes>) -> Option<Kept> {
        if found.is_some_and(|found| !is_settled(found, SystemTime::now())) {
            return None;
        }
        match how {
            Use::Look => self.add_entry(path).map(drop).ok()?,
            Use::List => self.list(path, ENTRIES).ok()?,
            Use::Probe => return None,
            Use::Read(index) => {
                let attributes = self.readable(path)?;
                let piece = Piece { path: path.into(), attributes, index };
                return Some(Kept::Piece(attributes, self.source.memory.names.of(&piece)?));
            }
        }
        match self.facts.pop()? {
            Fact::Entry(_, entry) => Some(Kept::Entry(entry)),
            Fact::Listing { entries, .. } => Some(Kept::Listing(
                entries.iter().map(|(name, entry)| entry.listed(name)).collect(),
            )),
            _ => None,
        }
    }

    /// Lets a host keep the facts for some uses of software in an era, if they still have a `hash`.
    pub(super) fn keep(
        &mut self,
        era: u64,
        uses: &[(RawPath, Use)],
        hash: BlobId,
    ) -> Result<(), Refusal> {
        let ledger = Arc::clone(&self.visit.as_ref().ok_or(Refusal::NoRun)?.ledger);
        let software =
            Vec::from_iter(uses.iter().filter(|(path, _)| is_plain(path) && self.is_steady(path)));
        self.note_reads(uses)?;
        let trace = self.source.trace(self.run);
        let mut trace = locked(&trace);
        let before = trace.habits().len();
        trace.add(&software, true);
        if trace.habits().len() > before {
            self.source.memory.save(&self.source.home, self.run.kind, &trace);
        }
        drop(trace);
        let found =
            Vec::from_iter(software.into_iter().map(|one| (one.clone(), Attributes::at(&one.0))));
        let facts = found.iter().map(|((path, how), found)| self.lasting_fact(path, *how, *found));
        let holds =
            facts.collect::<Option<Vec<_>>>().is_some_and(|facts| Kept::hash(&facts) == hash);
        let mut ledger = locked(&ledger);
        if holds && ledger.era == era && ledger.admit(found) {
            Ok(())
        } else {
            Err(Refusal::Changed)
        }
    }

    /// Ends a chunk that has used some of the user's paths.
    pub(super) fn end(&mut self, uses: &[(RawPath, Use)]) -> Result<(), Refusal> {
        self.note_reads(uses)?;
        if self.visit.as_ref().is_some_and(|visit| visit.is_resumed) {
            return Ok(());
        }
        let mut habits = Vec::new();
        for (path, how) in uses.iter().filter(|(path, _)| is_plain(path)) {
            // The next chunk looks for other names of temporary files.
            let folder = path
                .parent()
                .filter(|folder| Attributes::at(path).is_none() && self.may_sieve(folder));
            match folder {
                Some(folder) => habits.push((folder.into(), Use::Probe)),
                None => habits.push((path.clone(), *how)),
            }
        }
        let Some(visit) = &self.visit else { return Ok(()) };
        habits.retain(|(path, how)| *how == Use::Probe || !visit.named.contains(&**path));
        let trace = self.source.trace(self.run);
        let mut trace = locked(&trace);
        let ledger = locked(&visit.ledger);
        trace.end_chunk(&Vec::from_iter(&habits), |one| ledger.contains(one));
        drop(ledger);
        if visit.has_asked {
            self.source.memory.save(&self.source.home, self.run.kind, &trace);
        }
        Ok(())
    }

    /// Counts the offered files among some uses as given.
    fn note_reads(&mut self, uses: &[(RawPath, Use)]) -> Result<(), Refusal> {
        for (path, _) in uses.iter().filter(|(_, how)| matches!(how, Use::Read(_))) {
            let offered = locked(&self.source.offered).get(&**path).copied();
            offered.map_or(Ok(()), |attributes| self.give(path, attributes))?;
        }
        Ok(())
    }
}
