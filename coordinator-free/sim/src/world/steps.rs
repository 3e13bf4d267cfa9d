//! Open job: its author appends chunks over time, and withdraws some.

use coordinator_free::{Input, Whereabouts};
use essaim_jobs::ChunkIndex;

use crate::net::Rng;
use crate::world::World;

/// Length of the inputs of a step that has any, in bytes.
const INPUT_BYTES: u64 = 20_000_000;

impl World {
    /// Returns the number of the chunks that the job has so far.
    pub(crate) fn chunks(&self) -> u32 {
        if self.scenario.is_open { self.appended } else { self.scenario.chunks }
    }

    /// Appends chunks until the job has `count`. Some of them have inputs that a member holds.
    pub(crate) fn append(&mut self, count: u32) {
        for chunk in (self.appended..count).map(ChunkIndex) {
            let mut rng = Rng::of(chunk.0.into(), "holder");
            let holder = self.nodes[rng.below(self.nodes.len() as u64) as usize].id;
            if rng.chance(0.3) && self.scenario.has_trusted_steps() {
                self.count("step with a holder");
                let held = [(self.nodes[0].id, INPUT_BYTES), (holder, INPUT_BYTES)].into();
                self.feed(0, Input::Located(chunk, Whereabouts { held, is_confined: false }));
            }
            self.appended += 1;
            self.feed(0, Input::Append(chunk));
        }
        self.count("chunks appended");
        if self.appended == self.scenario.chunks {
            self.feed(0, Input::Complete);
        }
    }

    /// Withdraws the oldest chunk that is not sealed.
    pub(crate) fn withdraw(&mut self) {
        let sealed = self.checks.sealed_chunks();
        let oldest = (0..self.appended).map(ChunkIndex).find(|chunk| !sealed.contains(*chunk));
        let Some(chunk) = oldest else { return };
        self.count("chunk withdrawn");
        self.checks.seal(chunk);
        self.diary.sealed_at.push((self.now, chunk));
        self.feed(0, Input::Withdraw(chunk));
    }
}
