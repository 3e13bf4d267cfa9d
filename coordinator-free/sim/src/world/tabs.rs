//! Tabs behind the author's node: strangers that run its chunks. The core's [`Dispatch`] decides, as in a real node.

use std::collections::VecDeque;
use std::time::Duration;

use coordinator_free::helpers::{Action, Dispatch, Helper, Roster, Situation};
use coordinator_free::{Input, Standing};
use essaim_jobs::{ChunkIndex, Leaf};

use crate::checks::leaf_of;
use crate::event::Event;
use crate::net::Rng;
use crate::world::World;

/// State of one tab.
#[derive(Clone, Debug, Default)]
struct Tab {
    standing: Standing,
    /// Number of the tab's answers.
    answers: u32,
    /// Time at which the tab will have run its queue.
    free_at: Duration,
}

/// Tabs with one core each. A banned one is sent away.
struct Class(Vec<Tab>);

impl Roster for Class {
    fn numbers(&self) -> impl Iterator<Item = u32> {
        0..self.0.len() as u32
    }

    fn helper(&self, number: u32) -> Option<Helper> {
        let standing = self.0.get(number as usize)?.standing;
        let is_here = !standing.is_banned();
        let connection = is_here.then_some(number.into());
        Some(Helper { connection, cores: is_here.into(), standing, is_trusted: false })
    }

    fn has_room(&self, _number: u32) -> bool {
        true
    }
}

/// Tabs of the author's node since its latest start.
pub(crate) struct Tabs {
    dispatch: Dispatch<(), Leaf>,
    class: Class,
    /// Chunks that the member has handed to its worker, and that the dispatch has not got yet.
    arriving: VecDeque<ChunkIndex>,
}

impl Tabs {
    pub(crate) fn new(tabs: usize, seed: [u8; 32]) -> Tabs {
        let class = Class(vec![Tab::default(); tabs]);
        Tabs { dispatch: Dispatch::new(seed), class, arriving: VecDeque::new() }
    }

    /// Takes a chunk of the author's node. Returns false if there are no tabs.
    pub(crate) fn add(&mut self, chunk: ChunkIndex) -> bool {
        let has_tabs = !self.class.0.is_empty();
        self.arriving.extend(has_tabs.then_some(chunk));
        has_tabs
    }

    /// Drops a chunk that needs no result any more.
    pub(crate) fn stop(&mut self, chunk: ChunkIndex) {
        self.arriving.retain(|other| *other != chunk);
        self.dispatch.remove(chunk, &self.class);
        self.dispatch.actions.retain(|action| match action {
            Action::Run(its, ()) | Action::Copy(its, ()) | Action::Fetch(its) => *its != chunk,
            _ => true,
        });
    }
}

impl World {
    /// Handles the end of a tab's run.
    pub(crate) fn tab_answers(&mut self, tab: u32, chunk: ChunkIndex) {
        if self.tabs.dispatch.helper_of(chunk) != Some(tab) {
            return;
        }
        let state = &mut self.tabs.class.0[tab as usize];
        state.answers += 1;
        let plot = self.scenario.tabs[tab as usize];
        let lies = state.answers > plot.after && Rng::of(chunk.0.into(), "tab").chance(plot.lies);
        self.count(if lies { "lie of a tab" } else { "result of a tab" });
        let Tabs { dispatch, class, .. } = &mut self.tabs;
        if self.scenario.is_doomed(chunk) && !lies {
            dispatch.on_failure(chunk, Some("it fails".into()), true, class);
        } else if let Some(member) = &self.nodes[0].member {
            let right = leaf_of(chunk, self.scenario.blobs);
            let leaf = if lies { Leaf::Inline(format!("lie {chunk}").into()) } else { right };
            let digest = leaf.digest();
            dispatch.on_output(member, chunk, (leaf, digest), false, class);
        }
    }

    /// Passes the author's own run of a chunk to the dispatch.
    pub(crate) fn judge_tab(&mut self, chunk: ChunkIndex, own: &Leaf, cpu: Duration) {
        self.tabs.dispatch.on_finished(chunk, own, cpu, &self.tabs.class);
        self.carry_out_dispatch();
    }

    /// Moves the chunks of the author's node for as long as that changes anything.
    pub(crate) fn advance_tabs(&mut self) {
        while !self.tabs.class.0.is_empty() && self.nodes[0].ended.is_none() && self.thaw.is_none()
        {
            // The job's sample may draw a new result before it is believed.
            self.carry_out_dispatch();
            let Some(member) = &self.nodes[0].member else { return };
            let Tabs { dispatch, class, arriving } = &mut self.tabs;
            arriving.drain(..).for_each(|chunk| dispatch.add(member, chunk, (), false));
            let now = self.nodes[0].clock.local(self.now);
            let may_check = member.own_threads() > 0;
            dispatch.advance(member, Situation { now, may_check, has_all_inputs: true }, class);
            if dispatch.actions.is_empty() {
                return;
            }
        }
    }

    fn carry_out_dispatch(&mut self) {
        while !self.tabs.dispatch.actions.is_empty() {
            let Tabs { dispatch, class, arriving } = &mut self.tabs;
            match dispatch.actions.remove(0) {
                Action::Run(chunk, ()) | Action::Copy(chunk, ()) => {
                    self.nodes[0].waiting.push_back(chunk);
                    self.start(0);
                }
                Action::Fetch(chunk) => arriving.push_back(chunk),
                Action::Tell(input) => self.feed(0, *input),
                Action::Offer(tab) => _ = dispatch.on_offer_answered(tab, None),
                Action::Give(tab, chunk, ()) => self.run_in_tab(tab, chunk),
                Action::Judge(tab, is_right) => {
                    class.0[tab as usize].standing.count(is_right);
                    if !is_right {
                        dispatch.distrust(tab, class);
                    }
                }
                Action::Accept(chunk, leaf) => self.accept(chunk, leaf),
                Action::Withdraw(..) | Action::Credit(..) | Action::CreditTime(..) => {}
            }
        }
    }

    fn run_in_tab(&mut self, tab: u32, chunk: ChunkIndex) {
        // A liar answers at once.
        let is_honest = self.scenario.tabs[tab as usize].lies == 0.0;
        let cost = if is_honest { self.cost(chunk) } else { 0.0 };
        let state = &mut self.tabs.class.0[tab as usize];
        state.free_at = state.free_at.max(self.now) + Duration::from_secs_f64(cost);
        self.queue.at(state.free_at, Event::Tab { tab, chunk, life: self.nodes[0].starts });
    }

    /// Passes a tab's result off as that of the author's node.
    fn accept(&mut self, chunk: ChunkIndex, leaf: Leaf) {
        self.checks.ran(0, chunk);
        self.nodes[0].kept.insert(chunk, leaf.clone());
        let cpu = Duration::from_secs_f64(self.cost(chunk));
        self.tabs.dispatch.on_finished(chunk, &leaf, cpu, &self.tabs.class);
        let micros = cpu.as_micros() as u64;
        let results = vec![(chunk, leaf)];
        self.feed(0, Input::Finished { results, cpu_micros: micros, wall_micros: micros });
    }
}
