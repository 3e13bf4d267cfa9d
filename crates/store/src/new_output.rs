//! Output of a chunk that arrives in parts from its program, and whose length is not known before its
//! end. A light one waits in memory, and a heavy one is written as it arrives.

use std::io;
use std::sync::Arc;

use bytes::Bytes;
use essaim_base::blob::Blob;
use essaim_jobs::{AuthorId, BlobRef};

use super::Blobs;
use super::blob_cache::NewBlob;
use super::blobs::Content;

/// Output that is arriving. All functions block.
#[derive(Debug)]
pub struct NewOutput {
    blobs: Arc<Blobs>,
    payer: Option<AuthorId>,
    /// Length from which the cache keeps the output, and knows a file in it, in bytes.
    least: u64,
    /// Bytes that are not in the file.
    waiting: Vec<u8>,
    file: Option<NewBlob>,
}

impl NewOutput {
    /// Begins an output whose disk space counts against the share of the author `payer`, and that is heavy
    /// from `least` bytes on.
    #[must_use]
    pub fn new(blobs: Arc<Blobs>, payer: Option<AuthorId>, least: u64) -> NewOutput {
        NewOutput { blobs, payer, least, waiting: Vec::new(), file: None }
    }

    /// Appends a part. After an error, the same part may be appended again.
    ///
    /// # Errors
    /// Returns the system's error, and [`io::ErrorKind::StorageFull`] if the author's share is used up.
    pub fn add(&mut self, part: &Blob) -> io::Result<()> {
        let file = match &mut self.file {
            Some(file) => file,
            None if self.waiting.len() as u64 + part.len() < self.least => {
                self.waiting.extend_from_slice(&part.read(0, usize::MAX)?);
                return Ok(());
            }
            None => self.file.insert(NewBlob::new(self.blobs.cache(), self.payer)?),
        };
        let waiting = Bytes::from(std::mem::take(&mut self.waiting));
        if !waiting.is_empty() {
            file.add(&Blob::Memory(waiting.clone()))
                .inspect_err(|_| self.waiting = waiting.into())?;
        }
        file.add(part)
    }

    /// Stores the output as [`Blobs::put_for`] does. Also returns the blobs that the cache has gained,
    /// which outlast the job.
    ///
    /// # Errors
    /// Returns the errors of [`NewOutput::add`].
    pub fn finish(self) -> io::Result<(BlobRef, Vec<BlobRef>)> {
        let (name, content, gained) = match (self.file, self.payer) {
            (None, payer) => {
                return Ok((self.blobs.put_for(payer, &Bytes::from(self.waiting))?, Vec::new()));
            }
            (Some(file), None) => {
                let blob = file.blob()?;
                (blob.name()?, Content::Open(blob), Vec::new())
            }
            (Some(file), Some(_)) => {
                let (cached, inner) = file.adopt_output(self.least)?;
                let name = cached.pieces().name();
                (name, Content::Cached(cached), [inner, vec![name]].concat())
            }
        };
        self.blobs.add_use(name.id, content);
        Ok((name, gained))
    }
}
