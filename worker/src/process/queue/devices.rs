//! Slots and GPUs of native chunks. A chunk has them until its sandbox process has reported its end, or is gone. A program
//! that serves many chunks keeps its GPUs between them, because it keeps their memory.
//!
//! Other programs of the machine use GPUs, too. The driver's numbers do not say whose they are, and lag behind a
//! program's start. So the driver decides about a GPU of which this node has no part, and the bookings about all others.

use std::cmp::Reverse;
use std::time::{Duration, Instant};

use essaim_jobs::native::WHOLE_GPU;
use essaim_wasi::ProgramSpec;

use super::{Batch, Item, Queue, WorkerState};

/// Time for which the driver's answer about a GPU counts.
const FRESH: Duration = Duration::from_secs(3);

/// Facts about one GPU.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::process) struct GpuState {
    /// Time of the driver's latest answer.
    answered: Option<Instant>,
    /// True if another program was using the GPU then.
    is_busy: bool,
    /// True if the driver's next answer may be about this node's own chunks.
    was_booked: bool,
}

impl GpuState {
    fn is_known(&self, now: Instant) -> bool {
        self.answered.is_some_and(|at| now.saturating_duration_since(at) < FRESH)
    }
}

/// GPUs that the program of a sandbox process keeps between its chunks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::process) struct KeptGpus {
    pub(super) indices: Vec<u8>,
    /// Part of each GPU, in hundredths.
    pub(super) part: u16,
}

impl KeptGpus {
    /// Returns the GPUs that a sandbox process keeps after a batch, if there are any.
    pub(in crate::process) fn after(batch: &Batch) -> Option<KeptGpus> {
        batch.spec.program.native().filter(|native| native.serves)?;
        let indices = batch.chunks.first()?.share.gpus.clone();
        (!indices.is_empty()).then(|| KeptGpus { indices, part: part_of(&batch.spec) })
    }
}

/// Returns the part of each of its GPUs that a chunk of a job gets, in hundredths.
fn part_of(job: &ProgramSpec) -> u16 {
    job.program.gpus().min(WHOLE_GPU)
}

impl WorkerState {
    /// Returns the part of a GPU that the chunks of the sandbox process have, in hundredths.
    fn running_part(&self, gpu: u8) -> u16 {
        let items = self.window.iter().filter(|item| item.chunk.share.gpus.contains(&gpu));
        items.map(|item| part_of(&item.spec)).sum()
    }

    fn kept_part(&self, gpu: u8) -> u16 {
        self.kept.as_ref().filter(|kept| kept.indices.contains(&gpu)).map_or(0, |kept| kept.part)
    }

    fn booked_part(&self, gpu: u8) -> u16 {
        self.running_part(gpu).max(self.kept_part(gpu))
    }
}

impl Queue {
    /// Returns the lowest slot that no chunk has.
    pub(super) fn free_slot(&self) -> u16 {
        let running = self.workers.iter().flat_map(|worker| &worker.window);
        let used: Vec<u16> = running.map(|item| item.chunk.share.slot).collect();
        (1..u16::MAX).find(|slot| !used.contains(slot)).unwrap_or(u16::MAX)
    }

    /// Returns the indices of all GPUs, each with its state.
    fn each_gpu(&self) -> impl Iterator<Item = (u8, &GpuState)> {
        (0..=u8::MAX).zip(&self.gpus)
    }

    fn is_booked(&self, gpu: u8) -> bool {
        self.workers.iter().any(|worker| worker.booked_part(gpu) > 0)
    }

    /// Returns the GPUs for a chunk of a sandbox process, if enough are known to be free. Those that the process has kept
    /// come first. Otherwise, a fraction goes to the fullest one that has room.
    pub(super) fn free_gpus(&self, worker: usize, item: &Item, now: Instant) -> Option<Vec<u8>> {
        let count = usize::from(item.spec.program.gpus().div_ceil(WHOLE_GPU));
        if count == 0 {
            return Some(Vec::new());
        }
        let own = &self.workers[worker];
        // The process gives up what it has kept.
        let used = |gpu: u8| {
            let all: u16 = self.workers.iter().map(|other| other.booked_part(gpu)).sum();
            all - own.booked_part(gpu) + own.running_part(gpu)
        };
        let is_free = |(gpu, state): &(u8, &GpuState)| {
            let is_ours = self.is_booked(*gpu) || state.is_known(now) && !state.is_busy;
            is_ours && used(*gpu) + part_of(&item.spec) <= WHOLE_GPU
        };
        let mut free: Vec<u8> = self.each_gpu().filter(is_free).map(|(gpu, _)| gpu).collect();
        free.sort_by_key(|gpu| (own.kept_part(*gpu) == 0, Reverse(used(*gpu))));
        let mut chosen = free.get(..count)?.to_vec();
        chosen.sort_unstable();
        Some(chosen)
    }

    /// Gives a chunk of a sandbox process its slot and its GPUs.
    pub(super) fn equip(&mut self, worker: usize, item: &mut Item, now: Instant) {
        item.chunk.share.slot = self.free_slot();
        item.chunk.share.gpus = self.free_gpus(worker, item, now).unwrap_or_default();
        for gpu in &item.chunk.share.gpus {
            self.gpus[usize::from(*gpu)].was_booked = true;
        }
    }

    /// True if enough GPUs have room for a chunk, as far as is known. `part` says how much of a GPU a sandbox process has.
    fn has_room(&self, item: &Item, part: fn(&WorkerState, u8) -> u16) -> bool {
        let has_room = |(gpu, state): &(u8, &GpuState)| {
            let used: u16 = self.workers.iter().map(|worker| part(worker, *gpu)).sum();
            !state.is_busy && used + part_of(&item.spec) <= WHOLE_GPU
        };
        let count = usize::from(item.spec.program.gpus().div_ceil(WHOLE_GPU));
        self.each_gpu().filter(has_room).take(count).count() == count
    }

    /// True if a chunk has to wait until other chunks or programs have left their GPUs.
    pub(super) fn lacks_gpus(&self, item: &Item) -> bool {
        !self.has_room(item, WorkerState::running_part)
    }

    /// True if an idle sandbox process has to end, because a waiting chunk needs the GPUs that such processes keep.
    pub(in crate::process) fn must_release_gpus(&self, worker: usize) -> bool {
        let is_kept_waiting = |item: &Item| {
            self.cores_for(Some(item.spec.author)) > 0
                && !self.lacks_gpus(item)
                && !self.has_room(item, WorkerState::booked_part)
        };
        self.workers[worker].kept.is_some()
            && self.ready.iter().filter_map(|lane| lane.front()).any(is_kept_waiting)
    }

    /// True if a waiting chunk needs GPUs.
    pub(in crate::process) fn wants_gpus(&self) -> bool {
        self.ready.iter().filter_map(|lane| lane.front()).any(|item| item.spec.program.gpus() > 0)
    }

    /// True if the driver decides about a GPU, and its latest answer is too old.
    pub(in crate::process) fn has_unknown_gpu(&self, now: Instant) -> bool {
        self.each_gpu().any(|(gpu, state)| !state.is_known(now) && !self.is_booked(gpu))
    }

    /// Notes that the driver is about to be asked. Returns false if it decides about no GPU.
    pub(in crate::process) fn begin_survey(&mut self) -> bool {
        let booked: Vec<bool> = self.each_gpu().map(|(gpu, _)| self.is_booked(gpu)).collect();
        for (state, is_booked) in self.gpus.iter_mut().zip(&booked) {
            state.was_booked = *is_booked;
        }
        booked.contains(&false)
    }

    /// Takes the driver's answer, which is true for each GPU that is in use.
    pub(in crate::process) fn end_survey(&mut self, are_busy: &[bool], now: Instant) {
        for (state, is_busy) in self.gpus.iter_mut().zip(are_busy) {
            if !state.was_booked {
                state.answered = Some(now);
                state.is_busy = *is_busy;
            }
        }
    }
}
