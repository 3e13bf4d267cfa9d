//! Nodes at which the chunks of a job find their inputs.

use std::collections::BTreeMap;

use essaim_base::holdings::Holdings;
use essaim_jobs::{ChunkIndex, ChunkSet, IntervalSet, NodeId};
use essaim_store::Inputs;

/// Returns each node that holds most bytes of some chunks, with those chunks, except the `done` ones. Blocks.
pub fn holders(
    inputs: &Inputs,
    holdings: &Holdings,
    done: &IntervalSet,
) -> Vec<(NodeId, ChunkSet)> {
    let mut near = BTreeMap::<NodeId, ChunkSet>::new();
    // A table that cannot be read fails where its chunks are run.
    _ = inputs.for_each_chunk(
        |chunk| !done.contains(chunk),
        |chunk, blobs| {
            let mut held = BTreeMap::<NodeId, u64>::new();
            for blob in &blobs {
                holdings
                    .of(&blob.id)
                    .into_iter()
                    .for_each(|holder| *held.entry(holder).or_default() += blob.len);
            }
            let all: u64 = blobs.iter().map(|blob| blob.len).sum();
            for (node, _) in held.into_iter().filter(|(_, bytes)| *bytes > all / 2) {
                near.entry(node).or_default().add(ChunkIndex(chunk));
            }
        },
    );
    near.into_iter().collect()
}
