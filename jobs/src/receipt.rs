//! Receipts: signed statements by workers about the chunks they ran.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bounds;
use crate::chunk_index::{ChunkIndex, ChunkSet};
use crate::failure::FailureNote;
use crate::id::{BlobId, BlobRef, JobId, NodeId};
use crate::sign::{Signable, SignatureError, Signed};

/// Result of one chunk: an output, a reference to a stored output, or a failure. A receipt
/// hashes one leaf per chunk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Leaf {
    /// Output short enough to be sent in the result message. It has at most
    /// [`bounds::INLINE_OUTPUT`] bytes.
    Inline(#[serde(deserialize_with = "bounds::blob::<_, { bounds::INLINE_OUTPUT }>")] Bytes),
    /// Hash and length of an output that the worker keeps until the author has stored it.
    Blob(BlobRef),
    /// Description of the program's failure.
    Failed(FailureNote),
}

impl Leaf {
    /// Converts an output to the result of a chunk. The bool is true if the result only names the
    /// output, which must then be stored as a blob.
    #[must_use]
    pub fn of(output: &Bytes) -> (Leaf, bool) {
        if output.len() <= bounds::INLINE_OUTPUT {
            (Leaf::Inline(output.clone()), false)
        } else {
            (Leaf::Blob(BlobRef::of(output)), true)
        }
    }

    /// Returns the hash of the output. It is the same whether the output is sent in a message or as
    /// a blob. A failure's hash depends only on [`FailureNote::deterministic`].
    #[must_use]
    pub fn digest(&self) -> BlobId {
        match self {
            Leaf::Inline(bytes) => BlobId::of(bytes),
            Leaf::Blob(blob) => blob.id,
            Leaf::Failed(note) => BlobId(blake3::derive_key(
                "essaim 2026 failed chunk v1",
                &[u8::from(note.deterministic)],
            )),
        }
    }
}

/// Statement by a worker about the chunks it ran, with a hash of their outputs. The worker signs
/// it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Receipt {
    /// Job of the chunks in the receipt.
    pub job: JobId,
    /// Chunks run by the worker. There are at most [`bounds::LEAVES`].
    pub chunks: ChunkSet,
    /// Hash over the outputs of all chunks in the receipt. It is computed from the outputs' hashes
    /// in chunk order ([`Receipt::root`]).
    pub root: [u8; 32],
    /// Version, architecture and configuration of the worker's WebAssembly engine. Empty if the
    /// signer forwards outputs that another worker computed. Followed by [`Receipt::MET_LIMIT`] if
    /// the chunks have met a limit.
    #[serde(deserialize_with = "bounds::text::<_, { bounds::ENGINE_BYTES }>")]
    pub engine: String,
    /// Total CPU time of all chunks in the receipt, in microseconds.
    pub cpu_micros: u64,
}

impl Receipt {
    /// End of the engine's name in a receipt for chunks that met a limit of their job and went on,
    /// for example without the memory that they had asked for. Another limit may give other outputs.
    pub const MET_LIMIT: &str = "+limit";

    /// Computes one hash over the results of several chunks, for use in a receipt. The results must
    /// be in chunk order.
    #[must_use]
    pub fn root(leaves: &[Leaf]) -> [u8; 32] {
        let mut hasher = blake3::Hasher::new_derive_key("essaim 2026 receipt root v1");
        for leaf in leaves {
            hasher.update(&leaf.digest().0);
        }
        *hasher.finalize().as_bytes()
    }
}

impl Signable for Receipt {
    const DOMAIN: &'static str = "essaim 2026 receipt v1";
}

/// Message with signed results, sent by a worker to the author of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Results {
    /// Receipt, signed by the worker.
    pub receipt: Signed<Receipt>,
    /// Results of the chunks in the receipt, one per chunk, in chunk order.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::LEAVES }>")]
    pub leaves: Vec<Leaf>,
}

impl Results {
    /// Returns the node that ran the chunks.
    #[must_use]
    pub fn worker(&self) -> NodeId {
        NodeId(self.receipt.signer)
    }

    /// Checks the worker's signature, and that the signed hash matches the results.
    ///
    /// # Errors
    /// Returns [`SignatureError`] if the signature or a leaf does not match.
    pub fn verify(&self) -> Result<(), SignatureError> {
        let receipt = &self.receipt.body;
        if receipt.chunks.len() != self.leaves.len() as u64
            || receipt.root != Receipt::root(&self.leaves)
        {
            return Err(SignatureError);
        }
        self.receipt.verify()
    }

    /// Returns each result together with its chunk number.
    pub fn iter(&self) -> impl Iterator<Item = (ChunkIndex, &Leaf)> {
        self.receipt.body.chunks.iter().zip(&self.leaves)
    }
}
