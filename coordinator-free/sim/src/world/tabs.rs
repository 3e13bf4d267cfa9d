//! Tabs behind the author's node: strangers that run its chunks, and whose results it audits.

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator_free::{Auditor, Input, Member, Standing, Verdict};
use essaim_jobs::{ChunkIndex, Leaf};

use crate::checks::leaf_of;
use crate::event::Event;
use crate::net::Rng;
use crate::world::World;

/// Maximum number of chunks that a tab has not answered yet.
const QUEUE: usize = 2;

/// State of one tab.
#[derive(Clone, Debug, Default)]
struct Tab {
    standing: Standing,
    /// Number of the tab's answers.
    answers: u32,
    queue: Vec<ChunkIndex>,
    /// Time at which the tab will have run its queue.
    free_at: Duration,
}

/// Tabs of the author's node since its latest start.
pub(crate) struct Tabs {
    auditor: Auditor<u32>,
    all: Vec<Tab>,
    /// Undecided answers, each with its tab.
    answers: BTreeMap<ChunkIndex, (u32, Leaf)>,
}

impl Tabs {
    pub(crate) fn new(tabs: usize, seed: [u8; 32]) -> Tabs {
        Tabs {
            auditor: Auditor::new(seed),
            all: vec![Tab::default(); tabs],
            answers: BTreeMap::new(),
        }
    }

    /// Drops a chunk that needs no result any more.
    pub(crate) fn stop(&mut self, chunk: ChunkIndex) {
        self.all.iter_mut().for_each(|tab| tab.queue.retain(|queued| *queued != chunk));
        self.answers.remove(&chunk);
        self.auditor.forget(chunk);
    }

    fn has_room(&self, number: u32) -> bool {
        let tab = &self.all[number as usize];
        let used = tab.queue.len() + self.auditor.undecided(&number).len();
        !tab.standing.is_banned() && (used as u64) < self.auditor.window(&number, 1)
    }
}

impl World {
    /// Gives a chunk of the author's node to a tab. Returns false if the node must run it itself.
    pub(crate) fn give_to_tab(&mut self, chunk: ChunkIndex) -> bool {
        let is_deciding = self.is_deciding(chunk);
        let cost = Duration::from_secs_f64(self.cost(chunk));
        let tabs = &mut self.tabs;
        if is_deciding || tabs.answers.contains_key(&chunk) {
            tabs.auditor.on_check(chunk, is_deciding);
            return false;
        }
        let is_free =
            |tab: &u32| tabs.has_room(*tab) && tabs.all[*tab as usize].queue.len() < QUEUE;
        let Some(tab) = (0..tabs.all.len() as u32).find(is_free) else { return false };
        let state = &mut tabs.all[tab as usize];
        // A liar answers at once.
        let is_honest = self.scenario.tabs[tab as usize].lies == 0.0;
        state.free_at = state.free_at.max(self.now) + if is_honest { cost } else { Duration::ZERO };
        state.queue.push(chunk);
        self.queue.at(state.free_at, Event::Tab { tab, chunk, life: self.nodes[0].starts });
        true
    }

    /// Handles the end of a tab's run.
    pub(crate) fn tab_answers(&mut self, tab: u32, chunk: ChunkIndex) {
        let state = &mut self.tabs.all[tab as usize];
        if state.queue.extract_if(.., |queued| *queued == chunk).count() == 0 {
            return;
        }
        state.answers += 1;
        let plot = self.scenario.tabs[tab as usize];
        let lies = state.answers > plot.after && Rng::of(chunk.0.into(), "tab").chance(plot.lies);
        self.count(if lies { "lie of a tab" } else { "result of a tab" });
        if self.scenario.is_doomed(chunk) && !lies {
            return self.run_here(chunk);
        }
        let right = leaf_of(chunk, self.scenario.blobs);
        let leaf = if lies { Leaf::Inline(format!("lie {chunk}").into()) } else { right };
        let is_checked = self.tabs.auditor.on_result(tab, chunk, self.is_deciding(chunk));
        let digest = leaf.digest();
        self.tabs.answers.insert(chunk, (tab, leaf));
        self.feed(0, Input::Helped { helper: tab, chunk, digest });
        match is_checked {
            true => self.run_here(chunk),
            false => self.feed(0, Input::Withheld(chunk)),
        }
    }

    /// Compares the author's own run of a chunk with the answer of a tab.
    pub(crate) fn judge_tab(&mut self, chunk: ChunkIndex, own: &Leaf) {
        let tabs = &mut self.tabs;
        let Some((tab, answer)) = tabs.answers.remove(&chunk) else { return };
        let is_right = answer.digest() == own.digest();
        let standing = &mut tabs.all[tab as usize].standing;
        standing.count(is_right);
        if is_right {
            tabs.auditor.passed(chunk, true);
            return tabs.auditor.forget(chunk);
        }
        tabs.auditor.forget(chunk);
        tabs.auditor.distrust(tab, *standing);
        self.feed(0, Input::Caught(tab));
    }

    /// Begins the final checks of tabs that get no further chunks, and carries out all verdicts.
    pub(crate) fn audit_tabs(&mut self) {
        if self.tabs.all.is_empty() {
            return;
        }
        let Some(member) = &self.nodes[0].member else { return };
        let is_dry = !member.has_more_for_worker();
        for tab in 0..self.tabs.all.len() as u32 {
            let is_idle = self.tabs.all[tab as usize].queue.is_empty();
            if is_idle && (is_dry || !self.tabs.has_room(tab)) {
                self.tabs.auditor.close(tab);
            }
        }
        while let Some(verdict) = self.tabs.auditor.poll() {
            match verdict {
                Verdict::Believe(chunk) if !self.is_deciding(chunk) => self.accept(chunk),
                Verdict::Believe(chunk) | Verdict::Check(chunk) => self.run_here(chunk),
            }
        }
    }

    /// Passes a tab's result off as that of the author's node.
    fn accept(&mut self, chunk: ChunkIndex) {
        let Some((helper, leaf)) = self.tabs.answers.remove(&chunk) else { return };
        self.checks.ran(0, chunk);
        self.nodes[0].kept.insert(chunk, leaf.clone());
        self.feed(0, Input::Accepted { helper, chunk });
        let micros = (self.cost(chunk) * 1e6) as u64;
        let results = vec![(chunk, leaf)];
        self.feed(0, Input::Finished { results, cpu_micros: micros, wall_micros: micros });
    }

    fn is_deciding(&self, chunk: ChunkIndex) -> bool {
        self.nodes[0].member.as_ref().is_none_or(|author| Member::is_deciding(author, chunk))
    }

    fn run_here(&mut self, chunk: ChunkIndex) {
        let author = &mut self.nodes[0];
        let is_new = !author.waiting.contains(&chunk) && !author.running.contains_key(&chunk);
        author.waiting.extend((is_new && author.ended.is_none()).then_some(chunk));
        self.start(0);
    }
}
