//! Contents for one chunk. A piece comes from the first place that has it: the memory, a cache, this machine's own software, a host
//! beside this one, or the author. A few threads get the offered pieces before the chunk reads them.

use std::collections::{HashMap, VecDeque};
use std::fs::File;
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use essaim_jobs::{BlobId, BlobRef, NodeId};
use essaim_os::file::AtOffset;

use crate::locked;
use crate::sight::{Link, View};
use crate::stock::Claim;
use crate::wire::{Content, Fact, Facts, Offer, PIECES, Piece, Question, Refusal, SHUNNED};

/// Number of the questions for pieces that overlap. With more, a piece that the chunk waits for would queue behind them.
const RUNNERS: usize = 3;
/// Length from which such a question takes no further piece, in bytes.
const BATCH_BYTES: u64 = 512 << 10;
/// The same for a question for names.
const NAMED_BYTES: u64 = 8 << 20;
/// Length from which a piece of the user's data is worth a file in the cache, in bytes.
const KEPT_BYTES: u64 = 64 << 10;
/// Time by which a host beside this one may answer later than the author.
const SLACK: Duration = Duration::from_millis(10);

/// Piece with a hash.
#[derive(Clone, Debug)]
pub(crate) struct Named {
    pub(crate) piece: Piece,
    pub(crate) id: BlobId,
    /// True if the file is software.
    pub(crate) may_stay: bool,
}

impl Named {
    fn name(&self) -> BlobRef {
        BlobRef { id: self.id, len: self.piece.bytes() }
    }

    /// Reads the piece from an offset of a file, unless that has other bytes.
    fn read(&self, file: &File, at: u64) -> Option<Bytes> {
        let mut bytes = vec![0; self.piece.bytes() as usize];
        file.read_exact_at(&mut bytes, at).ok()?;
        (BlobId::of(&bytes) == self.id).then(|| bytes.into())
    }
}

pub(crate) struct Supply {
    view: Arc<View>,
    link: Arc<dyn Link>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Hash of each named piece, with true if it may stay.
    names: HashMap<Piece, (BlobId, bool)>,
    /// Pieces that are to be got, the most urgent one first.
    queue: VecDeque<Piece>,
    runners: usize,
    has_ended: bool,
    /// Hosts that the author has pointed to, each with true if it is of use.
    hosts: HashMap<NodeId, bool>,
}

impl State {
    fn named(&self, piece: &Piece) -> Option<Named> {
        let (id, may_stay) = *self.names.get(piece)?;
        Some(Named { piece: piece.clone(), id, may_stay })
    }
}

impl Supply {
    pub(crate) fn new(view: Arc<View>, link: Arc<dyn Link>) -> Arc<Supply> {
        Arc::new(Supply { view, link, state: Mutex::default() })
    }

    pub(crate) fn named(&self, piece: &Piece) -> Option<Named> {
        locked(&self.state).named(piece)
    }

    /// True if reading a piece takes no time.
    pub(crate) fn is_in_memory(&self, id: BlobId) -> bool {
        self.view.stock.has(id)
    }

    /// Takes the offers in an answer, and begins to get their pieces: the named ones before all earlier ones, and the others last.
    pub(crate) fn accept(self: &Arc<Supply>, offers: Vec<Offer>) {
        let mut wanted = Vec::new();
        let mut later = Vec::new();
        let mut arrived = Vec::new();
        for Offer { piece, content, may_stay, .. } in offers {
            let id = match content {
                Content::Bytes(bytes) if bytes.len() as u64 == piece.bytes() => {
                    let named = Named { piece: piece.clone(), id: BlobId::of(&bytes), may_stay };
                    self.view.stock.add(named.id, bytes.clone());
                    let id = named.id;
                    arrived.extend(is_worth_keeping(&named).then_some((named, bytes)));
                    id
                }
                Content::Named(id) => {
                    wanted.extend((!self.view.stock.has(id)).then(|| piece.clone()));
                    id
                }
                _ => {
                    later.push(piece);
                    continue;
                }
            };
            locked(&self.state).names.insert(piece, (id, may_stay));
        }
        locked(&self.state).queue.extend(later);
        self.want(wanted);
        if !arrived.is_empty() {
            let supply = Arc::clone(self);
            // Without the copies, a later chunk asks again.
            let _ = thread::Builder::new().spawn(move || supply.keep(&arrived));
        }
    }

    /// Begins to get some pieces, before all that wait, except for those before them in the same file.
    pub(crate) fn want(self: &Arc<Supply>, pieces: Vec<Piece>) {
        let state = &mut *locked(&self.state);
        if state.has_ended {
            return state.queue.clear();
        }
        let is_earlier = |other: &&Piece| {
            pieces
                .first()
                .is_some_and(|first| other.path == first.path && other.index < first.index)
        };
        let earlier = state.queue.iter().take_while(is_earlier).count();
        pieces.into_iter().rev().for_each(|piece| state.queue.insert(earlier, piece));
        let first = state.queue.iter().take(RUNNERS * PIECES);
        let batches = first.map(Piece::bytes).sum::<u64>().div_ceil(BATCH_BYTES) as usize;
        for _ in 0..batches.max(state.queue.len().div_ceil(PIECES)).min(RUNNERS - state.runners) {
            let supply = Arc::clone(self);
            // Without the thread, the chunk asks for each piece itself.
            let runner =
                thread::Builder::new().name("essaim-ahead".into()).spawn(move || supply.run());
            state.runners += usize::from(runner.is_ok());
        }
    }

    /// Gives up the pieces that nobody has asked for yet.
    pub(crate) fn end(&self) {
        let mut state = locked(&self.state);
        state.has_ended = true;
        state.queue.clear();
    }

    /// Returns the bytes of a piece that the chunk waits for.
    pub(crate) fn get(&self, named: &Named) -> Result<Bytes, Refusal> {
        let stock = &self.view.stock;
        let claim = loop {
            if let Some(bytes) = stock.get(named.id, Duration::MAX) {
                return Ok(bytes);
            } else if let Some(claim) = stock.claim(named.id) {
                break claim;
            }
        };
        let kept = self.link.kept(named.name()).and_then(|file| named.read(&file, 0));
        if let Some(bytes) = kept.or_else(|| self.in_whole_file(named)) {
            stock.add(named.id, bytes.clone());
            return Ok(bytes);
        }
        self.hurry(&named.piece);
        let arrived = self.fetch(vec![(named.clone(), claim)])?;
        self.keep(&arrived);
        arrived.into_iter().next().map(|(_, bytes)| bytes).ok_or(Refusal::Changed)
    }

    /// Lets the runners go on behind a piece in the queue, as the chunk is likely to.
    fn hurry(&self, piece: &Piece) {
        let queue = &mut locked(&self.state).queue;
        queue.rotate_left(queue.iter().position(|other| other == piece).unwrap_or(0));
    }

    /// Returns the bytes of a piece from a whole file that this machine has.
    fn in_whole_file(&self, named: &Named) -> Option<Bytes> {
        let mut files = self.link.alike(&named.piece, named.may_stay);
        files.retain(|file| {
            file.metadata().is_ok_and(|about| about.len() == named.piece.attributes.len)
        });
        files.iter().find_map(|file| named.read(file, named.piece.range().start))
    }

    /// Gets the pieces in the queue, until that is empty.
    fn run(self: Arc<Supply>) {
        while let Some(batch) = self.next_batch() {
            let named = Vec::from_iter(batch.iter().filter_map(|piece| self.named(piece)));
            if named.is_empty() {
                self.ask_names(batch);
                continue;
            }
            let claim = |named: Named| {
                let claim = self.view.stock.claim(named.id)?;
                if self.link.kept(named.name()).is_some() {
                    return None;
                } else if let Some(bytes) = self.in_whole_file(&named) {
                    self.view.stock.add(named.id, bytes);
                    return None;
                }
                Some((named, claim))
            };
            // The chunk hears of a refusal if it reads the piece.
            self.keep(
                &self.fetch(named.into_iter().filter_map(claim).collect()).unwrap_or_default(),
            );
        }
    }

    /// Takes the first pieces from the queue, of which all or none are named. Without any, the runner ends.
    fn next_batch(&self) -> Option<Vec<Piece>> {
        let State { names, queue, runners, .. } = &mut *locked(&self.state);
        let Some(is_named) = queue.front().map(|first| names.contains_key(first)) else {
            *runners -= 1;
            return None;
        };
        let mut batch = Vec::new();
        let mut bytes = 0;
        let most = if is_named { BATCH_BYTES } else { NAMED_BYTES };
        while bytes < most
            && batch.len() < PIECES
            && let Some(piece) = queue.pop_front_if(|next| names.contains_key(next) == is_named)
        {
            bytes += piece.bytes();
            batch.push(piece);
        }
        Some(batch)
    }

    fn ask_names(self: &Arc<Supply>, pieces: Vec<Piece>) {
        let Facts(facts) = self.link.ask(Question::Name(pieces.clone()), 0).unwrap_or_default();
        let mut offers = offers_among(facts);
        offers.retain(|offer| matches!(offer.content, Content::Named(_) | Content::Bytes(_)));
        offers.retain(|offer| pieces.contains(&offer.piece));
        self.accept(offers);
    }

    /// Gets some claimed pieces from other machines, and returns those that have arrived.
    fn fetch(&self, mut wanted: Vec<(Named, Claim<'_>)>) -> Result<Vec<(Named, Bytes)>, Refusal> {
        let mut arrived = Vec::new();
        // Each further round shuns a further host.
        for _ in 0..=SHUNNED {
            if wanted.is_empty() {
                break;
            }
            let pieces = wanted.iter().map(|(named, _)| (named.piece.clone(), named.id)).collect();
            let question = Question::Fetch { pieces, shunned: self.shunned() };
            let offers = offers_among(self.link.ask(question, 0)?.0);
            let mut contents: HashMap<_, _> =
                offers.into_iter().map(|offer| (offer.piece, offer.content)).collect();
            for (named, claim) in std::mem::take(&mut wanted) {
                let is_right = |bytes: &Bytes| BlobRef::of(bytes) == named.name();
                let bytes = match contents.remove(&named.piece) {
                    Some(Content::Bytes(bytes)) if is_right(&bytes) => bytes,
                    Some(Content::At(host)) => match self.borrow(host, &named).filter(is_right) {
                        Some(bytes) => bytes,
                        None => {
                            locked(&self.state).hosts.insert(host, false);
                            wanted.push((named, claim));
                            continue;
                        }
                    },
                    _ => continue,
                };
                self.view.stock.add(named.id, bytes.clone());
                arrived.push((named, bytes));
            }
        }
        Ok(arrived)
    }

    fn shunned(&self) -> Vec<NodeId> {
        let hosts = &locked(&self.state).hosts;
        hosts
            .iter()
            .filter(|(_, is_of_use)| !**is_of_use)
            .map(|(host, _)| *host)
            .take(SHUNNED)
            .collect()
    }

    /// Asks another host for a piece, unless that is much further away than the author.
    fn borrow(&self, host: NodeId, named: &Named) -> Option<Bytes> {
        let known = locked(&self.state).hosts.get(&host).copied();
        let is_of_use = known.unwrap_or_else(|| {
            let of_author = locked(&self.view.round_trip).unwrap_or_default();
            let is_near = self.link.is_near(host, of_author + SLACK);
            *locked(&self.state).hosts.entry(host).or_insert(is_near)
        });
        is_of_use.then(|| self.link.borrow(host, named.name()))?
    }

    fn keep(&self, arrived: &[(Named, Bytes)]) {
        for (named, bytes) in arrived.iter().filter(|(named, _)| is_worth_keeping(named)) {
            self.link.keep(named.name(), bytes, named.may_stay);
        }
    }
}

fn is_worth_keeping(named: &Named) -> bool {
    named.may_stay || named.piece.bytes() >= KEPT_BYTES
}

fn offers_among(facts: Vec<Fact>) -> Vec<Offer> {
    let offer = |fact| if let Fact::Piece(offer) = fact { Some(offer) } else { None };
    facts.into_iter().filter_map(offer).collect()
}
