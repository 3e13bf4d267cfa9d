//! Slots and GPUs of native chunks. A chunk has them until its sandbox process has reported its end, or is gone.

use essaim_jobs::extras::WHOLE_GPU;

use super::{Item, Queue};

impl Queue {
    fn running(&self) -> impl Iterator<Item = &Item> {
        self.workers.iter().flat_map(|worker| &worker.window)
    }

    /// Returns the lowest slot that no chunk has.
    pub(super) fn free_slot(&self) -> u16 {
        let used: Vec<u16> =
            self.running().map(|item| item.chunk.share.slot).filter(|slot| *slot > 0).collect();
        (1..u16::MAX).find(|slot| !used.contains(slot)).unwrap_or(u16::MAX)
    }

    /// Returns the GPUs for a chunk, if enough are free. A fraction goes to the fullest one that has room.
    pub(super) fn free_gpus(&self, item: &Item) -> Option<Vec<u8>> {
        let part = |item: &Item| item.spec.extras.gpus.min(WHOLE_GPU);
        let count = usize::from(item.spec.extras.gpus.div_ceil(WHOLE_GPU));
        if count == 0 {
            return Some(Vec::new());
        }
        let used = |gpu: u8| {
            self.running()
                .filter(|item| item.chunk.share.gpus.contains(&gpu))
                .map(part)
                .sum::<u16>()
        };
        let mut free: Vec<u8> = (0..=u8::MAX)
            .take(self.gpus)
            .filter(|gpu| used(*gpu) + part(item) <= WHOLE_GPU)
            .collect();
        free.sort_by_key(|gpu| std::cmp::Reverse(used(*gpu)));
        free.get(..count).map(<[u8]>::to_vec)
    }
}
