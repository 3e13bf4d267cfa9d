//! Identifiers of jobs, blobs, nodes and authors. They are distinct newtypes over 32 bytes, so that
//! the compiler tells them apart.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::bounds;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub [u8; 32]);

        impl $name {
            /// Returns the first eight hexadecimal digits of the identifier, for display.
            #[must_use]
            pub fn short(&self) -> String {
                self.0[..4].iter().map(|b| format!("{b:02x}")).collect()
            }

            /// Parses an identifier of 64 hexadecimal digits. Returns `None` if `text` is anything
            /// else.
            #[must_use]
            pub fn parse(text: &str) -> Option<$name> {
                blake3::Hash::from_hex(text).ok().map(|id| $name(id.into()))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.iter().try_for_each(|b| write!(f, "{b:02x}"))
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!(stringify!($name), "({})"), self.short())
            }
        }
    };
}

id! {
    /// Identifier of a job: the BLAKE3 hash of its canonical manifest.
    JobId
}
id! {
    /// Identifier of a blob: the BLAKE3 hash of its bytes.
    BlobId
}
id! {
    /// Identifier of a node: its ed25519 public key. It is also the node's transport identity.
    NodeId
}
id! {
    /// Identifier of an author: an ed25519 public key, different from any node's transport key.
    AuthorId
}

impl BlobId {
    /// Hashes `bytes` and returns their blob identifier.
    #[must_use]
    pub fn of(bytes: &[u8]) -> BlobId {
        BlobId(*blake3::hash(bytes).as_bytes())
    }
}

/// Reference to a blob: its hash and its length. From the length, a receiver can refuse a large
/// blob before the transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BlobRef {
    /// Hash of the blob.
    pub id: BlobId,
    /// Length of the blob, in bytes. A decoded length is at most [`bounds::FILE_BYTES`].
    #[serde(deserialize_with = "bounds::blob_len")]
    pub len: u64,
}

impl BlobRef {
    /// Creates a reference to the blob with the content `bytes`.
    #[must_use]
    pub fn of(bytes: &[u8]) -> BlobRef {
        BlobRef { id: BlobId::of(bytes), len: bytes.len() as u64 }
    }

    /// Hashes all bytes from `reader` and returns a reference to the resulting blob.
    ///
    /// # Errors
    /// Returns the reader's error.
    pub fn of_reader(reader: impl std::io::Read) -> std::io::Result<BlobRef> {
        let mut hasher = blake3::Hasher::new();
        hasher.update_reader(reader)?;
        Ok(BlobRef { id: BlobId(*hasher.finalize().as_bytes()), len: hasher.count() })
    }

    /// True if `bytes` have the length and the hash of the referenced blob.
    #[must_use]
    pub fn names(&self, bytes: &[u8]) -> bool {
        self.len == bytes.len() as u64 && self.id == BlobId::of(bytes)
    }
}
