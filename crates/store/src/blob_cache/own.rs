//! Outputs of this node's own making in the cache, so that a later job need not fetch them.
//!
//! The files in an output are known by their hashes, too. Each has a small file that says where in the
//! output it is, and becomes a blob of its own when it is needed.

use std::fs::{self, File};
use std::io::{self, Seek, SeekFrom, Write};
use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use essaim_base::blob::{Blob, Pieces};
use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::as_here::PIECE_BYTES;
use essaim_jobs::{AuthorId, BlobRef, decode, encode};
use essaim_os::file::{copy_range, persist};
use tempfile::NamedTempFile;

use super::{BlobCache, CachedBlob, Space};
use crate::sealed_output::{self, Written};
use crate::{CompleteBlob, PartialBlob};

/// Beginning of the names of the files that are being written.
pub(super) const UNFINISHED: &str = "new-";
/// Extension of the file with the encoded name of the output that contains a blob, and its offset there.
const INSIDE: &str = "in";
/// Maximum number of bytes that are copied at once, if the system does not copy them itself.
const COPIED: usize = 2 << 20;

/// Blob that this node is writing. Its file is deleted when it is dropped.
#[derive(Debug)]
pub struct NewBlob {
    file: NamedTempFile,
    len: u64,
    /// Space of the first `reserved` bytes.
    space: Arc<Space>,
    reserved: u64,
}

impl NewBlob {
    /// Begins a blob at the expense of the author `payer`.
    pub fn new(cache: &Arc<BlobCache>, payer: Option<AuthorId>) -> io::Result<NewBlob> {
        let file = NamedTempFile::with_prefix_in(UNFINISHED, &cache.dir)?;
        let space = Arc::new(Space { cache: Arc::clone(cache), payer });
        Ok(NewBlob { file, len: 0, space, reserved: 0 })
    }

    /// Appends bytes. After an error, the same ones may be appended again. Those of this node's user
    /// have no limit.
    pub fn add(&mut self, bytes: &Blob) -> io::Result<()> {
        let mut file = self.file.as_file();
        let Space { cache, payer } = &*self.space;
        let len = self.len + bytes.len();
        match payer {
            Some(_) => cache.reserve(*payer, len.saturating_sub(self.reserved), &self.space)?,
            None => cache.free(None, bytes.len(), false)?,
        }
        self.reserved = self.reserved.max(len);
        file.seek(SeekFrom::Start(self.len))?;
        let copied = match bytes {
            Blob::File { file: from, offset, len } => copy_range(from, *offset, file, *len),
            Blob::Memory(_) => 0,
        };
        let mut rest = (copied..bytes.len()).step_by(COPIED);
        rest.try_for_each(|at| file.write_all(&bytes.read(at, COPIED)?))?;
        self.len = len;
        Ok(())
    }

    /// Returns the bytes so far. They outlive this value, but its space does not.
    pub fn blob(&self) -> io::Result<Blob> {
        Ok(Blob::File { file: Arc::new(self.file.reopen()?), offset: 0, len: self.len })
    }

    /// Puts an output into the cache. Also returns the names of the files in it that have at least `least` bytes.
    pub fn adopt_output(self, least: u64) -> io::Result<(Arc<CachedBlob>, Vec<BlobRef>)> {
        let blob = self.blob()?;
        let cache = Arc::clone(&self.space.cache);
        let files = Written::of(&blob).unwrap_or_default().files.into_iter().map(|(_, file)| file);
        let printed =
            sealed_output::printed(&blob).ok().filter(|printed| printed.len() < blob.len());
        let cached = self.adopt()?;
        let named = |part: Blob| match part {
            Blob::File { offset, len, .. } if len >= least => {
                Some((cached.name_of(offset, len).ok()?, offset))
            }
            _ => None,
        };
        let is_noted = |(name, at): &(BlobRef, u64)| {
            private_files::write(&cache.path(*name, INSIDE), &encode(&(cached.name(), at))).is_ok()
        };
        // A view reads a file in pieces.
        let pieces = |file: Blob| {
            let offsets = (0..file.len()).step_by(PIECE_BYTES as usize);
            offsets.map(move |at| file.part(at, (file.len() - at).min(PIECE_BYTES.into())))
        };
        let inner = files
            .chain(sealed_output::changed(&blob).into_iter().flat_map(pieces))
            .chain(printed)
            .filter_map(named)
            .filter(is_noted);
        let inner = inner.map(|(name, _)| name).collect();
        Ok((cached, inner))
    }

    /// Puts the blob into the cache.
    fn adopt(self) -> io::Result<Arc<CachedBlob>> {
        let blob = self.blob()?;
        let Space { cache, payer } = &*self.space;
        let tree = NamedTempFile::with_prefix_in(UNFINISHED, &cache.dir)?;
        let name = PartialBlob::write_tree(&blob, tree.reopen()?)?;
        let mut state = cache.state.locked();
        if let Some(cached) = state.in_use(name) {
            cache.add_owner(*payer, name)?;
            drop(state);
            return complete(&cached, blob).map(|()| cached);
        }
        if !cache.is_for(*payer, name) {
            cache.remove_files(&mut state, name)?;
        }
        persist(tree, &cache.path(name, "tree"))?;
        persist(self.file, &cache.path(name, "part"))?;
        let blob = Arc::new(PartialBlob::written(&cache.dir, name)?);
        state.add(&blob);
        cache.pin(&mut state, blob, Arc::clone(&self.space))
    }
}

/// Gives a cached blob the pieces that it lacks. `blob` has the same bytes.
fn complete(cached: &CachedBlob, blob: Blob) -> io::Result<()> {
    if cached.is_complete() {
        return Ok(());
    }
    let ours = CompleteBlob::new(cached.name(), blob)?;
    let add = |piece| cached.write(piece, &ours.encode(piece)?).map_err(io::Error::other);
    ours.have().difference(&cached.have()).iter().try_for_each(add)
}

impl BlobCache {
    /// Adds a small blob, which may be evicted at once. Blocks.
    pub fn keep(self: &Arc<BlobCache>, payer: Option<AuthorId>, bytes: Bytes) -> io::Result<()> {
        let mut new = NewBlob::new(self, payer)?;
        new.add(&Blob::Memory(bytes))?;
        new.adopt().map(drop)
    }

    /// Copies the blob `name` out of an output for `payer` that contains it, if there is one. Blocks.
    pub fn extract(
        self: &Arc<BlobCache>,
        payer: Option<AuthorId>,
        name: BlobRef,
    ) -> Option<Arc<CachedBlob>> {
        let path = Some(self.path(name, INSIDE)).filter(|path| path.exists())?;
        let _alone = self.extracting.locked();
        let note = whole::read(&path, SHORT_BYTES).ok()?;
        let (output, offset): (BlobRef, u64) = decode(&note, note.len()).ok()?;
        if !self.is_for(payer, output) || self.contains(name) && self.is_for(payer, name) {
            return None;
        }
        let file = Arc::new(File::open(self.path(output, "part")).ok()?);
        let mut new = NewBlob::new(self, payer).ok()?;
        new.add(&Blob::File { file, offset, len: name.len }).ok()?;
        // If the output is damaged, the copy has another name. Until it is there, others must find the note.
        let copy = new.adopt().ok();
        let _ = fs::remove_file(path);
        copy
    }
}

/// Deletes the files that an earlier process was writing.
pub(super) fn remove_unfinished(dir: &Path) -> io::Result<()> {
    let is_unfinished =
        |entry: &fs::DirEntry| entry.file_name().to_string_lossy().starts_with(UNFINISHED);
    fs::read_dir(dir)?
        .flatten()
        .filter(is_unfinished)
        .try_for_each(|entry| fs::remove_file(entry.path()))
}
