//! Work of the tabs on one job. The core's [`Dispatch`] decides; the desk passes orders and replies between it and the tabs.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use coordinator_free::Member;
use coordinator_free::helpers;
use essaim_base::blob::Blob;
use essaim_jobs::{BlobId, ChunkIndex, Manifest, bounds, printable_line};
use essaim_store::Written;
use essaim_worker::Chunk;

use super::messages::{Order, Reply};
use super::offer::Offer;
use super::roster::{Answer, Roster};

/// Maximum length of a tab's reason for a failure, in bytes.
pub(crate) const REASON_BYTES: usize = 200;

pub type Dispatch = helpers::Dispatch<Arc<Chunk>, Answer>;

/// Job that is open to tabs.
pub struct Desk {
    pub offer: Offer,
    pub dispatch: Dispatch,
    /// Number of the job in the worker pool.
    job: u32,
    /// Beginnings of the outputs that tabs are sending.
    arriving: BTreeMap<ChunkIndex, Answer>,
}

impl Desk {
    pub fn new(job: u32, offer: Offer) -> Desk {
        Desk { offer, dispatch: Dispatch::new(rand::random()), job, arriving: BTreeMap::new() }
    }

    /// Handles a message of a tab. Returns false if it answers no open order. Unless the node `may_check` results later, it
    /// checks this one now.
    pub fn on_reply(
        &mut self,
        (member, manifest): (&Member, &Manifest),
        tab: u32,
        (reply, payload): (Reply, &[u8]),
        may_check: bool,
        roster: &Roster,
    ) -> bool {
        let connection = roster.tabs.get(&tab).and_then(|tab| tab.connection());
        if self.dispatch.parts().get(&tab).is_none_or(|part| part.connection != connection) {
            return false;
        }
        let reason = |text| printable_line(&bounds::cut(text, REASON_BYTES));
        let (chunk, len, failure) = match reply {
            Reply::Ready { .. } => return self.dispatch.on_offer_answered(tab, None),
            Reply::Unfit { reason: text, .. } => {
                return self.dispatch.on_offer_answered(tab, Some(reason(text)));
            }
            Reply::Alive => return false,
            Reply::Part { chunk, .. } => (ChunkIndex(chunk), None, None),
            Reply::Done { chunk, len, .. } => (ChunkIndex(chunk), Some(len), None),
            Reply::Failed { chunk, reason: text, .. } => (ChunkIndex(chunk), Some(0), Some(text)),
        };
        if self.dispatch.helper_of(chunk) != Some(tab) {
            return false;
        }
        let is_whole = |answer: &Answer| len.is_none_or(|len| len == answer.output().len());
        let answer = roster.append(tab, self.arriving.remove(&chunk), payload);
        match answer.filter(|answer| is_whole(answer) && failure.is_none()) {
            None => self.dispatch.on_failure(chunk, failure.map(reason), len.is_some(), roster),
            Some(answer) if len.is_none() => _ = self.arriving.insert(chunk, answer),
            Some(answer) => {
                let is_doubted = !may_check || !can_be(manifest, answer.output());
                let digest = BlobId::of(answer.output());
                self.dispatch.on_output(member, chunk, (answer, digest), is_doubted, roster);
            }
        }
        true
    }

    /// Orders a tab to run a chunk.
    pub fn give(&mut self, tab: u32, chunk: ChunkIndex, input: &Arc<Chunk>, roster: &mut Roster) {
        self.arriving.remove(&chunk);
        let input = Arc::downgrade(input);
        roster.send(tab, Order::Run { job: self.job, chunk: chunk.0, head: 0, input });
    }

    /// Drops the beginnings of outputs whose chunks have left their tabs.
    pub fn tidy(&mut self) {
        self.arriving.retain(|chunk, answer| self.dispatch.helper_of(*chunk) == Some(answer.tab));
    }

    /// Tells the tabs that the job has ended.
    pub fn end(self, roster: &mut Roster) {
        for (tab, part) in self.dispatch.parts() {
            let tab = roster.tabs.get_mut(tab).filter(|tab| tab.connection() == part.connection);
            let count = part.queue.len() + 1;
            tab.into_iter().for_each(|tab| tab.withdraw(Order::Forget { job: self.job }, count));
        }
    }
}

/// True if a program of the job can have this output.
fn can_be(manifest: &Manifest, output: &[u8]) -> bool {
    output.len() as u64 <= manifest.description.options.limits.output_bytes
        && Written::of(&Blob::Memory(Bytes::copy_from_slice(output))).is_ok()
}
