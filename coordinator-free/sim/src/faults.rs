//! Simulated faults: nodes crash and restart, links fail, clocks jump, and attackers forge
//! messages.

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator_free::{Config, Input, Member, Resume, Tuning};
use essaim_jobs::{AuthorId, BlobId, ChunkIndex, ChunkSet, Keypair, NodeId};

use crate::attack;
use crate::diary::End;
use crate::event::{Cut, Event, Fault};
use crate::scenario::Nature;
use crate::world::World;
use crate::world::tabs::Tabs;

/// Minimum clock jump that could make a member abandon the job, in milliseconds. A member that
/// notices the jump stays.
const FAR_MILLIS: i64 = 60_000;

/// Time needed by all nodes to get to know each other after starting together.
const MEETING: Duration = Duration::from_secs(1);

/// Maximum number of nodes in a fully connected simulated swarm.
pub const MESH: usize = 128;

impl World {
    pub(crate) fn suffer(&mut self, fault: Fault) {
        match fault {
            Fault::Join(node) => self.join(node),
            Fault::Return(node) => {
                self.count("new key");
                self.nodes[node].disk = false;
                self.vanish(node);
                let mut seed = [4; 32];
                seed[..8].copy_from_slice(&self.seed.to_le_bytes());
                seed[8..16].copy_from_slice(&(node as u64).to_le_bytes());
                seed[16..24].copy_from_slice(&self.nodes[node].starts.to_le_bytes());
                self.rename(node, Keypair::from_seed(&seed));
                self.nodes[node].answers = 0;
                self.join(node);
            }
            Fault::Crash { node, disk } => {
                // A node that knows of the job's end stays, to inform others.
                if self.nodes[node].member.is_some() && self.nodes[node].ended.is_none() {
                    self.count("crash");
                    self.nodes[node].disk = disk;
                    self.excuses.unacquainted |= node == 0 && self.now < MEETING;
                    self.vanish(node);
                }
            }
            Fault::Threads(node, threads) => {
                self.count("pause");
                self.nodes[node].threads = threads;
                self.feed(node, Input::Threads(threads));
                self.start(node);
            }
            Fault::Leave(node) => {
                if self.nodes[node].member.is_some() {
                    self.count("leave");
                    self.nodes[node].leaving = true;
                    self.feed(node, Input::Leave);
                }
            }
            Fault::Slowness(node, slowness) => self.nodes[node].slowness = slowness,
            Fault::Jump(node, millis) => {
                self.count(match millis {
                    ..0 => "clock jump back",
                    0..FAR_MILLIS => "clock jump",
                    FAR_MILLIS.. => "far clock jump",
                });
                self.excuses.alone += Duration::from_secs(2);
                self.nodes[node].clock.jump(self.now, millis);
                // After the jump, timers are due now, or later than planned.
                self.drain(node);
            }
            Fault::Cut(cut) => self.cut(cut),
            Fault::Mend(number) => self.mend(number),
            Fault::Forge => {
                self.count("forgery");
                attack::forge(self);
            }
            Fault::Heal => self.heal(),
            Fault::Append(count) => self.append(count),
            Fault::Withdraw => self.withdraw(),
        }
    }

    fn heal(&mut self) {
        let weather = &mut self.links.weather;
        weather.loss = 0.0;
        weather.duplication = 0.0;
        weather.tail = 0.0;
        let cuts: Vec<usize> = self.links.cuts.keys().copied().collect();
        cuts.into_iter().for_each(|number| self.mend(number));
        if self.scenario.rest > Duration::ZERO {
            self.thaw = Some(self.now + self.scenario.rest);
            self.queue.at(self.now + self.scenario.rest, Event::Thaw);
        }
        self.queue.at(self.now, Event::Look);
    }

    fn cut(&mut self, cut: Cut) {
        if cut.noticed {
            for (at, peer) in self.pairs(&cut) {
                let later = self.now + Duration::from_millis(100 + self.rng.below(4_000));
                self.queue.at(later, Event::Down { at, peer });
            }
        }
        self.cut_at.get_or_insert(self.now);
        self.links.cuts.insert(cut.number, cut);
    }

    fn mend(&mut self, number: usize) {
        let cut = self.links.cuts.remove(&number);
        if let Some(since) = self.cut_at.take_if(|_| self.links.cuts.is_empty()) {
            self.excuses.alone += self.now - since;
        }
        let Some(cut) = cut.filter(|cut| cut.noticed) else { return };
        for (at, peer) in self.pairs(&cut) {
            let later = self.now + self.links.latency(&mut self.rng, at, peer);
            self.queue.at(later, Event::Up { at, peer });
        }
    }

    /// Returns the pairs of nodes separated by a network failure. A connection fails if one of its
    /// directions is cut.
    fn pairs(&self, cut: &Cut) -> Vec<(usize, usize)> {
        let all = (0..self.nodes.len())
            .flat_map(|one| (0..self.nodes.len()).map(move |other| (one, other)));
        all.filter(|(one, other)| {
            one != other && (cut.blocks(*one, *other) || cut.blocks(*other, *one))
        })
        .collect()
    }

    pub(crate) fn join(&mut self, number: usize) {
        if self.nodes[number].member.is_some() || self.nodes[0].ended.is_some() {
            return;
        }
        if number == 0 && self.nodes[0].starts > 0 && !self.nodes[0].disk {
            self.author_moves();
        }
        let author_node = self.nodes[0].id;
        let known = self.nodes[1..].iter().take_while(|_| number == 0 && self.history > 0);
        let credible = known.map(|peer| (peer.id, self.history)).collect();
        let strangers = if number == 0 { self.sealed_by_strangers() } else { Vec::new() };
        let is_back = number == 0 && self.nodes[0].starts > 0 && self.nodes[0].disk;
        let former = self.nodes[1..].iter().filter(|peer| is_back && peer.starts > 0);
        let members = former.map(|peer| peer.id).collect();
        let node = &mut self.nodes[number];
        match node.nature {
            Nature::Grabber | Nature::Spammer(_) | Nature::Schemer(_) => {
                return self.queue.at(self.now, Event::Attack { node: number });
            }
            Nature::Hostile(plot) if plot.floods && node.starts == 0 => {
                self.queue.at(self.now, Event::Attack { node: number });
            }
            Nature::Hog
            | Nature::Honest
            | Nature::Flaky(_)
            | Nature::Liar(_)
            | Nature::Hostile(_) => {}
        }
        node.starts += 1;
        if node.starts > 1 {
            let name = match node.disk && !node.kept.is_empty() {
                _ if number == 0 && !node.disk => "author moves",
                _ if number == 0 => "author restart",
                true => "restart with disk",
                false => "restart without disk",
            };
            *self.faults.entry(name).or_default() += 1;
            if number == 0 {
                // A restarted node must receive its state anew, and its chunks are adopted after a
                // while.
                self.excuses.alone += Duration::from_secs(8);
            }
        } else if self.now > Duration::from_secs(1) {
            *self.faults.entry("late joiner").or_default() += 1;
        }
        let mut seed = [0; 32];
        seed[..8].copy_from_slice(&self.seed.to_le_bytes());
        seed[8..16].copy_from_slice(&(number as u64).to_le_bytes());
        seed[16..24].copy_from_slice(&node.starts.to_le_bytes());
        let mut resume = Resume { again: node.starts > 1, members, ..Resume::default() };
        if node.disk {
            resume.results = node.kept.iter().map(|(chunk, leaf)| (*chunk, leaf.clone())).collect();
        }
        if number == 0 {
            resume.sealed = self.checks.sealed_chunks().clone();
            resume.strangers = strangers;
            resume.term = self.checks.term();
            resume.given_up = self.checks.given_up();
        }
        let mut config = Config {
            job: self.job,
            chunks: self.scenario.chunks,
            me: node.id,
            keypair: node.key.clone(),
            author_node,
            author: AuthorId(self.author.public()),
            author_key: (number == 0).then(|| self.author.clone()),
            engine: "simulated".into(),
            trust: self.scenario.trust,
            copies: self.scenario.copies,
            wrong_below: self.scenario.wrong_below,
            threads: node.threads,
            will_run: false,
            seed,
            incarnation: node.starts * 1_000_000,
            retries: 1,
            bears: 0,
            resume,
            distrusted: Vec::new(),
            credible,
            tuning: Tuning {
                group: self.scenario.group,
                dispatched: self.scenario.dispatched,
                // Two honest members stay, so each job must end well after the last fault.
                lone_result: Duration::from_hours(24),
                is_needed: self.nodes[0]
                    .member
                    .as_ref()
                    .is_some_and(|author| author.invitation().needed > 0),
                ..if self.scenario.is_open { Tuning::open() } else { Tuning::default() }
            },
        };
        if self.scenario.is_native {
            config.tuning.duplicators = 0;
            config.tuning.author_silence = Duration::from_hours(24);
        }
        if self.scenario.is_open {
            config.bears = u32::MAX;
        } else if number == 0 {
            let chunks = (0..self.scenario.chunks).map(ChunkIndex);
            config.bears = chunks.filter(|chunk| self.scenario.is_doomed(*chunk)).count() as u32;
        }
        let hints = self.transfers.iter().flat_map(|transfers| &transfers.hints);
        let hints: Vec<_> =
            hints.map(|(node, chunks)| (self.nodes[*node].id, chunks.clone())).collect();
        let node = &mut self.nodes[number];
        let member = node.member.insert(Member::new(config, node.clock.local(self.now)));
        member.set_input_bytes(
            self.transfers.as_ref().map_or(0, |transfers| transfers.lines.input as u64),
        );
        hints.into_iter().for_each(|(holder, chunks)| member.add_holder(holder, chunks));
        // A member that is gone may return at any time.
        member.expect_member(self.scenario.is_open && !self.scenario.is_checked());
        node.ended = None;
        node.leaving = false;
        self.checks.begins(number);
        self.taking_part += 1;
        for other in self.connected(number) {
            let at = self.now + self.links.latency(&mut self.rng, number, other);
            self.queue.at(at, Event::Up { at: number, peer: other });
            self.queue.at(at, Event::Up { at: other, peer: number });
        }
        if number == 0 {
            self.tabs = Tabs::new(self.scenario.tabs.len(), BlobId::of(&seed).0);
        }
        self.drain(number);
    }

    /// Returns the final results that the author's node cannot take for its own after a restart. It
    /// does not know which of its own are from tabs.
    fn sealed_by_strangers(&self) -> Vec<(NodeId, ChunkSet)> {
        let mut by = BTreeMap::<NodeId, ChunkSet>::new();
        for (_, chunk) in &self.diary.sealed_at {
            let worker = self.diary.sealed[chunk];
            let is_own = worker == 0 && self.scenario.tabs.is_empty();
            if !is_own && (worker == 0 || self.scenario.is_checked()) {
                by.entry(self.nodes[worker].id).or_default().add(*chunk);
            }
        }
        by.into_iter().collect()
    }

    /// Moves the author to another node, which has the author's key but none of its data.
    fn author_moves(&mut self) {
        let sealed = self.checks.sealed_chunks().iter().map(|chunk| self.cost(chunk));
        self.excuses.lost += sealed.sum::<f64>();
        self.checks.new_term();
        self.diary.sealed_at.clear();
        let mut seed = [3; 32];
        seed[..8].copy_from_slice(&self.seed.to_le_bytes());
        seed[8..16].copy_from_slice(&self.nodes[0].starts.to_le_bytes());
        self.rename(0, Keypair::from_seed(&seed));
        for at in 1..self.nodes.len() {
            let heard = self.now
                + self.links.latency(&mut self.rng, 0, at)
                + Duration::from_millis(self.rng.below(2_000));
            self.queue.at(heard, Event::Moved { at });
        }
    }

    /// Returns the running nodes that are connected to a node, in ascending order. In a small swarm
    /// all nodes are connected; in a large one, only nodes that have exchanged messages, and the
    /// author's node to all.
    fn connected(&self, number: usize) -> Vec<usize> {
        let mut others: Vec<usize> = if self.nodes.len() <= MESH || number == 0 {
            (0..self.nodes.len()).collect()
        } else {
            [0].into_iter().chain(self.nodes[number].spoken.range(1..).copied()).collect()
        };
        others.retain(|other| *other != number && self.nodes[*other].member.is_some());
        others
    }

    /// Ends the process of a node suddenly.
    pub(crate) fn vanish(&mut self, number: usize) {
        self.lost(number);
        let running = std::mem::take(&mut self.nodes[number].running);
        running
            .into_iter()
            .for_each(|(chunk, (_, began))| self.ran(number, chunk, began, End::Crashed));
        if number == 0 {
            self.tabs = Tabs::new(0, [0; 32]);
        }
        let node = &mut self.nodes[number];
        self.taking_part -= usize::from(node.member.is_some() && node.ended.is_none());
        node.member = None;
        node.wake = None;
        node.waiting.clear();
        if !node.disk {
            node.kept.clear();
        }
        for other in self.connected(number) {
            // Most connections are reset; some only stay silent.
            if self.rng.chance(0.8) {
                let at = self.now + Duration::from_millis(1 + self.rng.below(300));
                self.queue.at(at, Event::Down { at: other, peer: number });
            }
        }
    }

    /// Adds up the work lost when a node disappears: running chunks, and outputs that are not
    /// final.
    pub(crate) fn lost(&mut self, number: usize) {
        let node = &self.nodes[number];
        let unsealed =
            node.kept.keys().filter(|chunk| !self.checks.sealed_chunks().contains(**chunk));
        let run: f64 = unsealed.map(|chunk| self.cost(*chunk)).sum();
        let now = self.now;
        let began =
            node.running.values().map(|(_, began)| now.saturating_sub(*began).as_secs_f64());
        self.excuses.lost += run + began.sum::<f64>() / node.slowness;
    }
}
