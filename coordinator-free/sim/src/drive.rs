//! Event handlers of the simulator for messages, finished chunks and members' requests.

use std::time::Duration;

use bytes::Bytes;
use coordinator_free::message::{Heartbeat, MESSAGE_BYTES, Record};
use coordinator_free::{Input, Load, Member, Message, Notice, Output, Reason};
use essaim_jobs::{
    BlobRef, ChunkIndex, ChunkSet, FailureKind, FailureNote, Leaf, Signed, decode, encode,
};

use crate::attack;
use crate::checks::leaf_of;
use crate::diary::End;
use crate::event::{Event, Fault};
use crate::faults::MESH;
use crate::net::Rng;
use crate::scenario::{Lie, Nature, Plot};
use crate::world::World;
use crate::world::converge::AGAIN;
use crate::world::schemer;

/// Interval between attempts to connect two nodes.
const RECONNECT: Duration = Duration::from_millis(250);

impl World {
    pub(crate) fn happen(&mut self, event: Event) {
        match event {
            Event::Deliver { from, to, bytes } => {
                self.nodes[to].meter.heard(self.now, bytes.len());
                match decode::<Message>(&bytes, MESSAGE_BYTES) {
                    Ok(message) if self.nodes[to].ended.is_some() => {
                        self.answer_late(to, from, &message);
                    }
                    Ok(message) if let Nature::Schemer(scheme) = self.nodes[to].nature => {
                        schemer::hear(self, to, scheme, message);
                    }
                    Ok(Message::Heartbeat(_)) if self.scenario.gossipers.contains(&to) => {
                        self.count("heartbeat ignored");
                    }
                    Ok(message) => {
                        if let Message::Heartbeat(Heartbeat { is_dispatching: false, .. }) = message
                        {
                            self.count("too many members");
                        }
                        if let Message::Assign { ask: 0, chunks } = &message {
                            self.nodes[to].checking.extend(chunks.iter());
                        }
                        let from = self.nodes[from].id;
                        self.feed(to, Input::Message { from, message });
                    }
                    Err(error) => {
                        self.checks
                            .fail(format!("the message of a member does not decode: {error}"));
                    }
                }
            }
            Event::Finish { node, chunk, run } => self.finish(node, chunk, run),
            Event::Collected { chunk, life, .. } if life != self.nodes[0].starts => {
                self.downloads.end(chunk);
            }
            Event::Collected { chunk, worker, id, leaf, .. } => {
                self.downloads.end(chunk);
                let there = self.nodes[worker].member.is_some() && self.nodes[worker].id == id;
                let safe = !matches!(leaf, Leaf::Blob(_))
                    || (there && self.nodes[worker].kept.contains_key(&chunk));
                self.count(if safe { "collected" } else { "output lost" });
                if safe {
                    self.checks.safe(chunk, worker, &leaf);
                }
                self.feed(0, Input::Collected { chunk, worker: id, safe });
            }
            Event::Wake { node } => {
                if self.nodes[node].wake.is_some_and(|at| at <= self.now) {
                    self.nodes[node].wake = None;
                    let now = self.nodes[node].clock.local(self.now);
                    if self.nodes[node].clock.rate != 1.0 {
                        self.count("clock skew");
                    }
                    if let Some(member) = &mut self.nodes[node].member {
                        member.tick(now);
                    }
                    self.drain(node);
                }
            }
            Event::Down { at, peer } => {
                let peer = self.nodes[peer].id;
                self.feed(at, Input::Down(peer));
            }
            Event::Up { at, peer } if self.links.blocked(at, peer).is_some() => {
                // Retried until it succeeds: later messages arrive over a connection.
                if self.nodes[peer].member.is_some() {
                    self.queue.at(self.now + RECONNECT, Event::Up { at, peer });
                }
            }
            Event::Up { at, peer } => {
                let peer = self.nodes[peer].id;
                self.feed(at, Input::Up(peer));
            }
            Event::Kept { node, life, .. } if life != self.nodes[node].starts => {}
            Event::Kept { node, chunk, worker, leaf, .. } => {
                let there = self.nodes[worker].member.is_some()
                    && self.nodes[worker].kept.contains_key(&chunk);
                if there || matches!(leaf, Leaf::Inline(_)) {
                    self.count("deposit");
                    self.nodes[node].kept.insert(chunk, leaf.clone());
                    self.checks.ran(node, chunk);
                    self.feed(node, Input::Kept { chunk, leaf });
                }
            }
            Event::Moved { at } if self.links.blocked(0, at).is_some() => {
                self.queue.at(self.now + RECONNECT, Event::Moved { at });
            }
            Event::Moved { at } => {
                let author = self.nodes[0].id;
                self.feed(at, Input::Author(author));
            }
            Event::Fault(fault) => self.suffer(fault),
            Event::Attack { node } => attack::attack(self, node),
            Event::Look => self.look(),
            Event::Thaw => self.wake_up(),
            Event::Announce => self.announce_again(),
            Event::Transfers => self.transfers_arrive(),
            Event::Tab { life, .. } if life != self.nodes[0].starts || !self.is_author_here() => {}
            Event::Tab { tab, chunk, .. } => self.tab_answers(tab, chunk),
        }
        self.advance_tabs();
    }

    fn is_author_here(&self) -> bool {
        self.nodes[0].member.is_some()
    }

    /// Tells the sender of a late message that the job has ended.
    fn answer_late(&mut self, node: usize, to: usize, message: &Message) {
        if !matches!(message, Message::Close(_))
            && let Some(word) = self.nodes[node].word.clone()
        {
            let word = Message::Close(word);
            self.transmit(node, to, &word, encode(&word).into());
        }
    }

    pub(crate) fn feed(&mut self, node: usize, input: Input) {
        let now = self.nodes[node].clock.local(self.now);
        if self.nodes[node].ended.is_some() {
            return;
        }
        if let Some(member) = &mut self.nodes[node].member {
            member.handle(now, input);
            self.drain(node);
        }
    }

    /// Carries out the actions requested by a member, and schedules its next timer.
    pub(crate) fn drain(&mut self, number: usize) {
        while let Some(output) = self.nodes[number].member.as_mut().and_then(Member::poll) {
            if self.nodes[number].ended.is_some() {
                self.checks.fail(format!(
                    "node {number} sends output after the end of the job: {output:?}"
                ));
            }
            self.carry_out(number, output);
        }
        self.checks.settled();
        let Some(member) = &self.nodes[number].member else { return };
        let Some(deadline) = member.deadline() else { return };
        let at = self.nodes[number].clock.world(deadline).max(self.now + Duration::from_micros(1));
        if self.nodes[number].wake.is_none_or(|wake| wake > at) {
            self.nodes[number].wake = Some(at);
            self.queue.at(at, Event::Wake { node: number });
        }
    }

    pub(crate) fn carry_out(&mut self, number: usize, output: Output) {
        match output {
            Output::Send { to, message } => {
                if let Some(to) = self.number(&to) {
                    let message = self.twist(number, message);
                    self.transmit(number, to, &message, encode(&message).into());
                }
            }
            Output::Gossip(message) => {
                let bytes = Bytes::from(encode(&message));
                if let Message::Record(record) = &message {
                    self.said(number, record);
                }
                // A ban counts even if the user is not told of it.
                if let Message::Ban(ban) = &message
                    && let Some(banned) = self.number(&ban.body.node)
                {
                    let node = &mut self.nodes[banned];
                    node.banned = true;
                    let lies = matches!(node.nature, Nature::Liar(_)) || node.nature.is_hostile();
                    self.checks.honest_banned += u64::from(!lies);
                }
                (0..self.nodes.len())
                    .filter(|to| *to != number)
                    .for_each(|to| self.transmit(number, to, &message, bytes.clone()));
            }
            Output::Run(chunks) => {
                if chunks.is_empty() {
                    self.checks
                        .fail(format!("node {number} is asked to run an empty set of chunks"));
                }
                let (ignored, mut chunks): (Vec<_>, Vec<_>) =
                    chunks.into_iter().partition(|chunk| self.ignores(number, *chunk));
                chunks.retain(|chunk| number > 0 || !self.tabs.add(*chunk));
                self.hog(number, ignored);
                self.fetch_inputs(number, &chunks);
                self.nodes[number].waiting.extend(chunks);
                self.start(number);
            }
            Output::Stop(chunks) => {
                for chunk in chunks {
                    if number == 0 {
                        self.tabs.stop(chunk);
                    }
                    self.abandon_input(number, chunk);
                    self.nodes[number].waiting.retain(|waiting| *waiting != chunk);
                    if let Some((_, began)) = self.nodes[number].running.remove(&chunk) {
                        self.ran(number, chunk, began, End::Stopped);
                    }
                }
                self.start(number);
            }
            Output::Collect { chunk, worker, leaf, .. } => {
                let Some(worker) = self.number(&worker) else {
                    // The result belonged to the author's former node.
                    return self.feed(number, Input::Collected { chunk, worker, safe: false });
                };
                let at = match &leaf {
                    Leaf::Blob(_) => self.now + 2 * self.links.latency(&mut self.rng, 0, worker),
                    _ => self.now,
                };
                if at > self.now {
                    self.downloads.begin(chunk);
                }
                let id = self.nodes[worker].id;
                let life = self.nodes[0].starts;
                self.fetch_output(
                    worker,
                    0,
                    chunk,
                    at,
                    Event::Collected { chunk, worker, id, leaf, life },
                );
            }
            Output::Compare { chunk, digest } => {
                self.count("final output compared");
                let is_equal = self.checks.stored(chunk) == Some(digest);
                self.feed(number, Input::Compared { chunk, is_equal });
            }
            Output::Keep { chunk, worker, leaf } => {
                let Some(worker) = self.number(&worker) else { return };
                let at = self.now + 2 * self.links.latency(&mut self.rng, number, worker);
                let kept = Event::Kept {
                    node: number,
                    life: self.nodes[number].starts,
                    chunk,
                    worker,
                    leaf,
                };
                self.fetch_output(worker, number, chunk, at, kept);
            }
            Output::Release(chunks) => {
                for chunk in chunks.iter() {
                    self.nodes[number].kept.remove(&chunk);
                }
                self.checks.released(number, &chunks);
            }
            Output::Notice(notice) => {
                if self.trace {
                    eprintln!("{:>12.6} {notice:?}", self.now.as_secs_f64());
                }
                let accused = match &notice {
                    Notice::Outvoted { workers, .. } => workers.clone(),
                    Notice::Banned { peer } => vec![*peer],
                    _ => Vec::new(),
                };
                for number in accused.iter().filter_map(|id| self.number(id)).collect::<Vec<_>>() {
                    let is_ban = matches!(notice, Notice::Banned { .. });
                    if let Nature::Hostile(plot) = self.nodes[number].nature {
                        self.nodes[number].banned |= is_ban;
                        if is_ban && plot.returns {
                            let at = self.now + Duration::from_millis(100);
                            self.queue.at(at, Event::Fault(Fault::Return(number)));
                        }
                    } else if self.scenario.counts_wrong {
                        self.nodes[number].banned |= is_ban;
                    } else if matches!(self.nodes[number].nature, Nature::Liar(_)) {
                        self.count(if matches!(notice, Notice::Banned { .. }) {
                            "banned"
                        } else {
                            "outvoted"
                        });
                        self.nodes[number].banned |= matches!(notice, Notice::Banned { .. });
                    } else {
                        self.checks.fail(format!("node {number} is honest: {notice:?}"));
                    }
                }
                let worker = match &notice {
                    Notice::Sealed { worker, .. } => self.number(worker),
                    _ => None,
                };
                if let Notice::Sealed { chunk, .. } = &notice
                    && let Some(worker) = worker
                {
                    self.diary.sealed.insert(*chunk, worker);
                    self.diary.sealed_at.push((self.now, *chunk));
                }
                if let Notice::GivenUp { chunk, note, .. } = &notice {
                    self.count("given up");
                    // An open job gives up an output that its sample has refuted.
                    let is_refuted = note.kind == FailureKind::Disagreement
                        && self.scenario.counts_wrong
                        && self.scenario.is_open;
                    if !self.scenario.is_doomed(*chunk) && !is_refuted {
                        self.checks.fail(format!(
                            "chunk {chunk} is given up, but does not fail on every node"
                        ));
                    }
                }
                let lies =
                    |nature: Nature| matches!(nature, Nature::Liar(_)) || nature.is_hostile();
                let honest = || self.nodes.iter().all(|node| !lies(node.nature));
                self.checks.notice(&notice, worker, honest);
            }
            Output::Invite => self.announce(),
            Output::Ended { reason, word } => {
                self.nodes[number].word = word;
                if self.makespan.is_none() && number > 0 && !self.nodes[number].leaving {
                    self.lost(number);
                }
                self.nodes[number].ended = Some(reason);
                self.checks.ends(number);
                self.judge_end(number, reason);
                self.taking_part -= 1;
                let running = std::mem::take(&mut self.nodes[number].running);
                running
                    .into_iter()
                    .for_each(|(chunk, (_, began))| self.ran(number, chunk, began, End::Stopped));
                self.nodes[number].waiting.clear();
                if number == 0 {
                    self.makespan = Some((self.now, reason));
                    self.bound =
                        self.nodes[0].member.as_ref().map(Member::bound).unwrap_or_default();
                }
            }
        }
    }

    pub(crate) fn transmit(&mut self, from: usize, to: usize, message: &Message, bytes: Bytes) {
        if bytes.len() > MESSAGE_BYTES {
            self.checks.fail(format!("a message has {} bytes, which is too long", bytes.len()));
        }
        if from == to {
            return;
        }
        let of_work = matches!(
            message,
            Message::Results(_)
                | Message::Deposit(_)
                | Message::Refused { .. }
                | Message::Assign { .. }
                | Message::Counted { .. }
        );
        if !of_work && self.nodes[from].member.is_some() {
            // The work bounds the number of messages per result, so these are not limited.
            self.nodes[from].meter.sent(self.now, bytes.len());
        }
        let large = self.nodes.len() > MESH;
        if self.nodes[to].member.is_none() {
            // Most failed connections report an error; some only stay silent.
            if large && self.rng.chance(0.8) {
                let at = self.now + 2 * self.links.latency(&mut self.rng, from, to);
                self.queue.at(at, Event::Down { at: from, peer: to });
            }
            return;
        }
        if large && self.nodes[from].spoken.insert(to) {
            self.nodes[to].spoken.insert(from);
        }
        let cut = self.links.blocked(from, to);
        let arrivals = self.links.send(&mut self.rng, self.now, from, to, message, bytes.len());
        if let Some(cut) = cut
            && !arrivals.is_empty()
        {
            self.checks.fail(format!(
                "a message from node {from} to node {to} passed through the {cut} between them"
            ));
        }
        self.arrivals += arrivals.len() as u64;
        for at in arrivals {
            self.queue.at(at, Event::Deliver { from, to, bytes: bytes.clone() });
        }
    }

    /// Starts a node's waiting chunks while it has free threads.
    pub(crate) fn start(&mut self, number: usize) {
        if self.thaw.is_some() {
            return;
        }
        while self.nodes[number].running.len() < usize::from(self.nodes[number].threads) {
            let next = self.nodes[number].waiting.front().copied();
            let Some(chunk) = next.filter(|chunk| !self.lacks_input(number, *chunk)) else {
                return;
            };
            self.nodes[number].waiting.pop_front();
            let cost = match self.nodes[number].nature {
                Nature::Hostile(_) => 0.0,
                _ => self.cost(chunk) * self.nodes[number].slowness,
            };
            let node = &mut self.nodes[number];
            let now = node.clock.local(self.now);
            node.runs += 1;
            node.running.insert(chunk, (node.runs, self.now));
            let run = node.runs;
            if let Some(member) = &mut node.member {
                member.handle(now, Input::Started { chunk });
            }
            let end = self.now + Duration::from_secs_f64(cost);
            self.queue.at(end, Event::Finish { node: number, chunk, run });
        }
    }

    pub(crate) fn finish(&mut self, number: usize, chunk: ChunkIndex, run: u64) {
        let Some((_, began)) =
            self.nodes[number].running.get(&chunk).filter(|(number, _)| *number == run).copied()
        else {
            return;
        };
        if self.thaw.is_some() {
            // During the pause time passes but work does not: the rest of the run follows later.
            self.nodes[number].running.insert(chunk, (run, began + self.scenario.rest));
            return self
                .queue
                .at(self.now + self.scenario.rest, Event::Finish { node: number, chunk, run });
        }
        self.nodes[number].running.remove(&chunk);
        self.ran(number, chunk, began, End::Finished);
        let leaf = self.outcome(number, chunk);
        self.nodes[number].kept.insert(chunk, leaf.clone());
        let time = self.nodes[number].clock.scaled(self.now - began);
        if number == 0 {
            self.judge_tab(chunk, &leaf, time);
        }
        let micros = time.as_micros() as u64;
        self.feed(
            number,
            Input::Finished {
                results: vec![(chunk, leaf)],
                cpu_micros: micros,
                wall_micros: micros,
            },
        );
        self.start(number);
    }

    /// Returns the result reported by a node for a chunk. It depends on the node's behaviour.
    fn outcome(&mut self, number: usize, chunk: ChunkIndex) -> Leaf {
        let node = &self.nodes[number];
        if node.slowness > 2.0 * self.scenario.peers[number].slowness {
            self.count("slowdown");
        } else if node.slowness > 8.0 {
            self.count("slow peer");
        }
        let dice = |what| Rng::of(u64::from(chunk.0), what);
        match self.nodes[number].nature {
            Nature::Flaky(share) if dice("flaky").chance(share) => {
                self.count("failed chunk");
                self.excuses.lost += self.cost(chunk);
                let lacks_room = self.scenario.has_trusted_steps() && dice("room").chance(0.5);
                let kind = if lacks_room { FailureKind::DiskFull } else { FailureKind::Worker };
                Leaf::Failed(FailureNote::new(kind, "flaky", ""))
            }
            Nature::Hostile(Plot { lie: Lie::Invention, .. }) if self.scenario.is_doomed(chunk) => {
                self.count("lie");
                Leaf::Inline(format!("lie {chunk}").into())
            }
            _ if self.scenario.is_doomed(chunk) => {
                self.count("doomed chunk");
                self.excuses.lost += self.cost(chunk);
                let note = FailureNote::new(FailureKind::Trap, "doomed", "");
                Leaf::Failed(FailureNote { deterministic: true, ..note })
            }
            Nature::Liar(share) if dice("lie").chance(share) => {
                self.count("lie");
                // The lie is one wasted run, and the third run that decides is another.
                self.excuses.lost += 2.0 * self.cost(chunk);
                let wrong = Bytes::from(format!("chunk {chunk}, says {number}"));
                if self.scenario.blobs {
                    Leaf::Blob(BlobRef::of(&wrong))
                } else {
                    Leaf::Inline(wrong)
                }
            }
            Nature::Hostile(plot) => self.plot(number, chunk, plot),
            _ if number != 0
                && self.scenario.errors > 0.0
                && self.rng.chance(self.scenario.errors) =>
            {
                Leaf::Inline(Bytes::from(format!("error {number} {chunk} {:?}", self.now)))
            }
            _ => {
                self.checks.ran(number, chunk);
                leaf_of(chunk, self.scenario.blobs)
            }
        }
    }

    /// Returns the result reported by a hostile node for a chunk. What another hostile node has
    /// said is confirmed.
    fn plot(&mut self, number: usize, chunk: ChunkIndex, plot: Plot) -> Leaf {
        let node = &mut self.nodes[number];
        node.answers += 1;
        let is_check = node.checking.contains(&chunk);
        let is_awake = node.answers > plot.after;
        let lies = match self.plotted.get(&chunk) {
            Some(lied) => *lied,
            None if is_check => plot.frames,
            None if plot.frames => return leaf_of(chunk, false),
            None => is_awake && Rng::of(u64::from(chunk.0), "lie").chance(plot.lies),
        };
        self.plotted.insert(chunk, lies);
        if lies {
            self.count("lie");
            let text = match plot.lie {
                Lie::Own => format!("lie {chunk} of {number}"),
                Lie::Failure => {
                    let note = FailureNote::new(FailureKind::Trap, "it fails", "");
                    return Leaf::Failed(FailureNote { deterministic: true, ..note });
                }
                Lie::Excuse => {
                    return Leaf::Failed(FailureNote::new(FailureKind::Worker, "sorry", ""));
                }
                _ => format!("lie {chunk}"),
            };
            return Leaf::Inline(text.into());
        }
        self.checks.ran(number, chunk);
        leaf_of(chunk, false)
    }

    /// Reports chunks as started, although the node will never finish them.
    fn hog(&mut self, number: usize, chunks: Vec<ChunkIndex>) {
        let now = self.nodes[number].clock.local(self.now);
        for chunk in chunks {
            self.count("chunk hogged");
            if let Some(member) = &mut self.nodes[number].member {
                member.handle(now, Input::Started { chunk });
            }
        }
    }

    /// Replaces a member's correct message with a false one if its node misbehaves. A node that
    /// hoards chunks refuses to give any away.
    fn twist(&self, number: usize, message: Message) -> Message {
        let boast = |record: Signed<Record>| {
            let all: ChunkSet = (0..self.scenario.chunks).into();
            let record = Record { held: all.clone(), done: all, ..record.body };
            Signed::sign(record, &self.nodes[number].key)
        };
        match message {
            Message::Grant { ask, .. } | Message::Duplicate { ask, .. }
                if self.nodes[number].nature == Nature::Hog =>
            {
                Message::Nothing { ask, load: Load { threads: 1, running: 1, ..Load::default() } }
            }
            Message::Split { ask, taken, .. } if self.boasts(number) => {
                let load = Load { threads: 4_096, chunk_micros: 1, ..Load::default() };
                Message::Split { ask, taken, load }
            }
            Message::Record(record) if self.boasts(number) => Message::Record(boast(record)),
            Message::Report(record) if self.boasts(number) => Message::Report(boast(record)),
            other => other,
        }
    }

    /// True if the node takes the chunk, but never runs it.
    fn ignores(&self, number: usize, chunk: ChunkIndex) -> bool {
        let node = &self.nodes[number];
        let checks_honest = || node.checking.contains(&chunk) && !self.plotted.contains_key(&chunk);
        match node.nature {
            Nature::Hostile(plot) => plot.lie == Lie::Silence || (plot.starves && checks_honest()),
            nature => nature == Nature::Hog,
        }
    }

    fn boasts(&self, number: usize) -> bool {
        matches!(self.nodes[number].nature, Nature::Hostile(plot) if plot.boasts)
    }

    /// Checks that the job has not ended too early for a node.
    fn judge_end(&mut self, number: usize, reason: Reason) {
        let node = &self.nodes[number];
        let of_author = self.nodes[0].ended;
        if number == 0 || of_author == Some(reason) || (node.leaving && reason == Reason::Done) {
            return;
        }
        if node.banned && reason == Reason::Cancelled {
            // No member has sent it a message for a minute.
            return;
        }
        self.checks
            .fail(format!("the job ended for node {number} ({reason:?}), but not for the author"));
    }

    /// Ends the pause of all work as soon as the members' replicated states are equal.
    fn wake_up(&mut self) {
        if !self.replicas_agree() {
            return self.queue.at(self.now + AGAIN, Event::Thaw);
        }
        self.thaw = None;
        (0..self.nodes.len()).for_each(|node| self.start(node));
    }
}
