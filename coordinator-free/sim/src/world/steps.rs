//! Open job: its author appends chunks over time, withdraws some, and may have them placed.

use coordinator_free::placement::{Inputs, LOOK, Placer, Seatings, StepId};
use coordinator_free::{Input, Supply};
use essaim_jobs::ChunkIndex;

use crate::event::Event;
use crate::net::Rng;
use crate::world::World;

/// Length of the inputs of a step that has any, in bytes.
const INPUT_BYTES: u64 = 20_000_000;

/// State of the author's node beside its member.
#[derive(Debug, Default)]
pub(crate) struct Steps {
    placer: Placer,
    /// Number of the chunks that were appended.
    appended: u32,
    /// States of the job at the latest placement.
    seatings: Seatings,
    /// True if a step may have become ready to be placed.
    is_changed: bool,
}

impl World {
    /// Returns the number of the chunks that the job has so far.
    pub(crate) fn chunks(&self) -> u32 {
        if self.scenario.supply == Supply::Table {
            self.scenario.chunks
        } else {
            self.steps.appended
        }
    }

    fn step_id(&self, chunk: ChunkIndex) -> StepId {
        StepId { job: self.job, chunk }
    }

    /// Appends chunks until the job has `count`. Some of them have inputs that a member holds.
    pub(crate) fn append(&mut self, count: u32) {
        let now = self.nodes[0].clock.local(self.now);
        let known = self.steps.appended;
        if known == 0 {
            self.queue.at(self.now + LOOK, Event::Place);
        }
        for chunk in (known..count).map(ChunkIndex) {
            let mut rng = Rng::of(chunk.0.into(), "holder");
            let holder = self.nodes[rng.below(self.nodes.len() as u64) as usize].id;
            let bytes = if rng.chance(0.3) { INPUT_BYTES } else { 0 };
            let held = [(self.nodes[0].id, bytes), (holder, bytes)].into();
            self.steps.placer.add(self.step_id(chunk), Inputs { bytes, held, only: None }, now);
            self.steps.appended += 1;
            self.steps.is_changed = true;
            self.feed(0, Input::Append(chunk));
        }
        self.count("chunks appended");
        if self.steps.appended == self.scenario.chunks {
            self.feed(0, Input::Complete);
        }
    }

    /// Withdraws the oldest chunk that is not sealed.
    pub(crate) fn withdraw(&mut self) {
        let sealed = self.checks.sealed_chunks();
        let oldest =
            (0..self.steps.appended).map(ChunkIndex).find(|chunk| !sealed.contains(*chunk));
        let Some(chunk) = oldest else { return };
        self.count("chunk withdrawn");
        self.checks.seal(chunk);
        self.diary.sealed_at.push((self.now, chunk));
        self.end_step(chunk);
        self.feed(0, Input::Withdraw(chunk));
    }

    pub(crate) fn end_step(&mut self, chunk: ChunkIndex) {
        self.steps.placer.remove(self.step_id(chunk));
    }

    /// Tells the placer that a chunk has begun. That message is never late here.
    pub(crate) fn start_step(&mut self, node: usize, chunk: ChunkIndex) {
        self.steps.placer.on_start(self.step_id(chunk), self.nodes[node].id);
        self.steps.is_changed = true;
    }

    /// Lets the placer look at its steps again, now and after a while.
    pub(crate) fn tend_steps(&mut self) {
        self.steps.is_changed = true;
        if self.makespan.is_none() {
            self.queue.at(self.now + LOOK, Event::Place);
        }
    }

    /// Places steps for as long as that changes anything.
    pub(crate) fn place_steps(&mut self) {
        while self.scenario.supply == Supply::Placed
            && self.nodes[0].ended.is_none()
            && let Some(author) = &self.nodes[0].member
        {
            let seatings = [(self.job, author.seating())].into();
            if !std::mem::take(&mut self.steps.is_changed) && seatings == self.steps.seatings {
                return;
            }
            let now = self.nodes[0].clock.local(self.now);
            for (_, input) in self.steps.placer.place(&seatings, now) {
                self.count("chunk placed");
                self.feed(0, input);
            }
            self.steps.seatings = seatings;
        }
    }
}
