//! Outputs of this node's own making in the cache, so that a later job need not fetch them.
//!
//! The files in an output are known by their hashes, too. Each has a small file that says where in the
//! output it is, and becomes a blob of its own when it is needed.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use essaim_base::blob::{Blob, HEAVY_BYTES, Pieces};
use essaim_base::locking::Locking;
use essaim_base::private_files;
use essaim_base::saved::whole::{self, SHORT_BYTES};
use essaim_jobs::{AuthorId, BlobRef, decode, encode};
use essaim_os::file::{AtOffset, persist};
use tempfile::NamedTempFile;

use super::{BlobCache, CachedBlob, Space};
use crate::sealed_output::{self, Written};
use crate::{CompleteBlob, PartialBlob};

/// Beginning of the names of the files that are being written.
pub(super) const UNFINISHED: &str = "new-";
/// Extension of the file with the encoded name of the output that contains a blob, and its offset there.
const INSIDE: &str = "in";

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
    pub fn add(&mut self, bytes: &[u8]) -> io::Result<()> {
        let len = self.len + bytes.len() as u64;
        match self.space.payer {
            Some(_) => self.reserve(len)?,
            None => self.space.cache.free(None, bytes.len() as u64, false)?,
        }
        self.file.as_file().write_all_at(bytes, self.len)?;
        self.len = len;
        Ok(())
    }

    fn reserve(&mut self, len: u64) -> io::Result<()> {
        let Space { cache, payer } = &*self.space;
        cache.reserve(*payer, len.saturating_sub(self.reserved), &self.space)?;
        self.reserved = self.reserved.max(len);
        Ok(())
    }

    /// Returns the bytes so far. They outlive this value, but its space does not.
    pub fn blob(&self) -> io::Result<Blob> {
        Ok(Blob::File { file: Arc::new(self.file.reopen()?), offset: 0, len: self.len })
    }

    /// Puts an output into the cache. Also returns the names of the heavy files in it.
    pub fn adopt_output(self) -> io::Result<(Arc<CachedBlob>, Vec<BlobRef>)> {
        let (blob, cache) = (self.blob()?, Arc::clone(&self.space.cache));
        let files = Written::of(&blob).unwrap_or_default().files.into_iter().map(|(_, file)| file);
        let printed = sealed_output::printed(&blob).ok().filter(|it| it.len() < blob.len());
        let named = |part: Blob| match part {
            Blob::File { offset, len: HEAVY_BYTES.., .. } => Some((part.name().ok()?, offset)),
            _ => None,
        };
        let inner = || files.chain(printed).filter_map(named).collect::<Vec<_>>();
        let (inner, cached) = rayon::join(inner, || self.adopt());
        let cached = cached?;
        let is_noted = |(name, at): &(BlobRef, u64)| {
            private_files::write(&cache.path(*name, INSIDE), &encode(&(cached.name(), at))).is_ok()
        };
        let inner = inner.into_iter().filter(is_noted).map(|(name, _)| name).collect();
        Ok((cached, inner))
    }

    /// Puts the blob into the cache.
    fn adopt(self) -> io::Result<Arc<CachedBlob>> {
        let (blob, Space { cache, payer }) = (self.blob()?, &*self.space);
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
    /// Copies the blob `name` out of an output for `payer` that contains it, if there is one. Blocks.
    pub(super) fn extract(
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
        new.reserve(name.len).ok()?;
        new.len = essaim_os::file::copy_range(&file, offset, new.file.as_file(), name.len);
        let whole = Blob::File { file, offset, len: name.len };
        while new.len < name.len {
            new.add(&whole.read(new.len, 1 << 20).ok()?).ok()?;
        }
        // If the output is damaged, the copy has another name.
        let _ = fs::remove_file(path);
        new.adopt().ok()
    }
}

/// Deletes the files that an earlier process was writing.
pub(super) fn remove_unfinished(dir: &Path) -> io::Result<()> {
    let is_unfinished =
        |it: &fs::DirEntry| it.file_name().to_string_lossy().starts_with(UNFINISHED);
    fs::read_dir(dir)?.flatten().filter(is_unfinished).try_for_each(|it| fs::remove_file(it.path()))
}
