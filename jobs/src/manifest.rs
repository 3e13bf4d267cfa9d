//! Manifest: the description of a job with its code, its chunks and its author. The hash of its
//! canonical encoding is the job's identifier.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::bounds;
use crate::chunk::Page;
use crate::description::Description;
use crate::id::{AuthorId, BlobRef, JobId};
use crate::manifest_error::ManifestError;
pub use crate::names::{Arg, Name, check_names};
use crate::sign::{Signable, Signed, Verified};
use crate::tree::TablePage;
use crate::wire::encode;

/// Maximum length of [`Former::after`], in bytes. Only the end of another manifest fits, which has no
/// room for a second key.
const AFTER_BYTES: usize = 64;

/// Immutable description of a job, as its author signs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Manifest {
    /// Program of the job, and all that it gets beside the input of a chunk.
    pub description: Description,
    /// Code of the program: a WebAssembly module, an executable or a script. For a native program
    /// that workers find elsewhere, it is the name of the command.
    pub code: BlobRef,
    /// Number of chunks in the table: from 1 to [`bounds::PAGES`] × [`bounds::PAGE_CHUNKS`], or 0
    /// for an open job.
    pub chunks: u32,
    /// Table of the chunks' inputs, divided into pages. The pages are encoded [`Page`]s of
    /// [`bounds::PAGE_CHUNKS`] chunks each; the last page may be shorter.
    #[serde(deserialize_with = "bounds::seq::<_, _, { bounds::PAGES }>")]
    pub pages: Vec<BlobRef>,
    /// Mean size of the blobs that a member fetches for a chunk of the first page, in bytes.
    pub input_bytes: u64,
    /// Origin of the job's identifier, if the job is from a converted home.
    pub former: Option<Former>,
    /// Author of the job.
    pub author: AuthorId,
    /// Identifier of the swarm for which the author has signed the job. All messages about the job
    /// contain the job's identifier, so none of them is valid in another swarm.
    pub swarm: [u8; 32],
    /// Submission time of the job, in milliseconds since 1970. The time is by the author's clock,
    /// and for display only.
    pub created_ms: u64,
    /// Random number that distinguishes two submissions of the same work.
    pub nonce: u64,
}

/// Bytes whose hash was a job's identifier before its home was converted, without the author's key.
///
/// The job keeps that identifier. The key of [`Manifest::author`] fills the gap, so nobody can claim
/// the identifier of another author's job. No code reads anything else from the bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Former {
    /// Bytes before the key.
    #[serde(deserialize_with = "bounds::blob::<_, { bounds::NEW_MANIFEST_BYTES }>")]
    pub before: Bytes,
    /// Bytes after the key.
    #[serde(deserialize_with = "bounds::blob::<_, AFTER_BYTES>")]
    pub after: Bytes,
}

impl Manifest {
    /// Begins the manifest of a job. It still lacks its chunks, its author and its swarm.
    #[must_use]
    pub fn new(description: Description, code: BlobRef) -> Manifest {
        Manifest {
            description,
            code,
            chunks: 0,
            pages: Vec::new(),
            input_bytes: 0,
            former: None,
            author: AuthorId([0; 32]),
            swarm: [0; 32],
            created_ms: 0,
            nonce: 0,
        }
    }

    /// Returns the job's identifier: the hash of the canonical manifest, or the [`Former`] one.
    #[must_use]
    pub fn id(&self) -> JobId {
        let hashed = match &self.former {
            Some(Former { before, after }) => [before, &self.author.0[..], after].concat(),
            None => encode(self),
        };
        JobId(*blake3::hash(&hashed).as_bytes())
    }

    /// True if the job only serves another one, or is open. No list shows such a job, and nobody
    /// continues it.
    #[must_use]
    pub fn is_auxiliary(&self) -> bool {
        self.description.is_auxiliary()
    }

    /// True if the job's chunks are [steps](crate::step), which its author appends while it runs.
    #[must_use]
    pub fn is_open(&self) -> bool {
        self.description.is_open()
    }

    /// True if the job has a native program.
    #[must_use]
    pub fn is_native(&self) -> bool {
        self.description.is_native()
    }

    /// Checks that all fields of the manifest are within their bounds and agree with one another.
    ///
    /// # Errors
    /// Returns [`ManifestError`] for the first field that is out of bounds.
    pub fn check(&self) -> Result<(), ManifestError> {
        let Description { first_chunk, has_trees, .. } = self.description;
        let pages = (self.chunks as usize).div_ceil(bounds::PAGE_CHUNKS);
        let page_bytes = if has_trees { TablePage::MAX_BYTES } else { Page::MAX_BYTES };
        let is_short = |former: &Former| {
            former.before.len() <= bounds::NEW_MANIFEST_BYTES && former.after.len() <= AFTER_BYTES
        };
        ManifestError::unless_all(&[
            ("number of chunks", (self.chunks == 0) == self.is_open() && pages <= bounds::PAGES),
            ("first chunk's number", first_chunk.checked_add(self.chunks).is_some()),
            ("number of pages", self.pages.len() == pages),
            ("program's length", self.code.len <= bounds::PROGRAM_BYTES),
            ("length of a page", self.pages.iter().all(|page| page.len <= page_bytes as u64)),
            ("former identifier", self.former.as_ref().is_none_or(is_short)),
        ])?;
        self.description.check()
    }
}

impl Signable for Manifest {
    const DOMAIN: &'static str = "essaim 2026 manifest v3";
}

impl Signed<Manifest> {
    /// Checks the manifest, and that its author signed it.
    ///
    /// # Errors
    /// Returns [`ManifestError`] for the first check that fails.
    pub fn into_checked(self) -> Result<Verified<Manifest>, ManifestError> {
        self.body.check()?;
        if self.signer != self.body.author.0 {
            return Err(ManifestError::NotTheAuthor);
        }
        self.into_verified().map_err(|_| ManifestError::NotTheAuthor)
    }
}
