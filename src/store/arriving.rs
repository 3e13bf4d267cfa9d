//! Heavy outputs on their way to a job's author. Each gets a place in the job's output file, to which its
//! pieces are written, so that it is never copied there.
//!
//! The hashes of the pieces are in a file whose name has the output's hash, its length and its offset. So a
//! later process goes on where this one has stopped.

use std::collections::HashMap;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use essaim_base::private_files;
use essaim_jobs::{BlobId, BlobRef};

use super::PartialBlob;
use super::layout::{ARRIVING, OUTPUTS};

/// Places of the outputs of one job that are on their way.
#[derive(Debug, Default)]
pub(super) struct Arriving {
    /// Folder of the job.
    dir: PathBuf,
    places: HashMap<BlobRef, Place>,
}

#[derive(Debug, Default)]
struct Place {
    offset: u64,
    /// Pieces of the output, once this process has asked for them.
    blob: Option<Arc<PartialBlob>>,
    is_needless: bool,
}

impl Arriving {
    /// Finds the places in the folder of a job. Forgets those that overlap the `stored` ranges of its file.
    pub(super) fn read(dir: &Path, stored: &[Range<u64>]) -> io::Result<Arriving> {
        let mut places = HashMap::new();
        for entry in fs::read_dir(dir.join(ARRIVING)).into_iter().flatten() {
            let path = entry?.path();
            let is_free = |(name, offset): &(BlobRef, u64)| {
                stored.iter().all(|it| it.end <= *offset || offset + name.len <= it.start)
            };
            match parse(&path).filter(is_free) {
                Some((name, offset)) => {
                    places.insert(name, Place { offset, ..Place::default() });
                }
                None => fs::remove_file(path)?,
            }
        }
        Ok(Arriving { dir: dir.to_owned(), places })
    }

    /// Returns the offset behind the last place.
    pub(super) fn end(&self) -> u64 {
        self.places.iter().map(|(name, place)| place.offset + name.len).max().unwrap_or(0)
    }

    /// Returns the pieces of an output, and its offset. `reserve` returns that of a new place.
    pub(super) fn open(
        &mut self,
        name: BlobRef,
        reserve: impl FnOnce() -> u64,
    ) -> io::Result<(Arc<PartialBlob>, u64)> {
        self.remove_needless();
        let new = || Place { offset: reserve(), ..Place::default() };
        let place = self.places.entry(name).or_insert_with(new);
        place.is_needless = false;
        if let Some(blob) = &place.blob {
            return Ok((Arc::clone(blob), place.offset));
        }
        private_files::folder(&self.dir.join(ARRIVING))?;
        let paths = [self.dir.join(OUTPUTS), tree_path(&self.dir, name, place.offset)];
        let blob = Arc::new(PartialBlob::within(paths, place.offset, name)?);
        Ok((Arc::clone(place.blob.insert(blob)), place.offset))
    }

    /// Returns the hash of the output at an offset.
    pub(super) fn at(&self, offset: u64) -> Option<BlobId> {
        self.places.iter().find(|(_, place)| place.offset == offset).map(|(name, _)| name.id)
    }

    /// Returns the bytes that have arrived of the incomplete outputs, and their total length.
    pub(super) fn arrived(&self) -> (u64, u64) {
        let wanted = self.places.iter().filter(|(_, place)| !place.is_needless);
        let lengths =
            wanted.filter_map(|(name, it)| Some((it.blob.as_ref()?.arrived()?, name.len)));
        let lengths = lengths.filter(|(here, len)| here < len);
        lengths.fold((0, 0), |sum, it| (sum.0 + it.0, sum.1 + it.1))
    }

    /// Gives up the place of an output, as soon as nothing writes to it.
    pub(super) fn discard(&mut self, name: BlobRef) {
        self.places.entry(name).and_modify(|place| place.is_needless = true);
        self.remove_needless();
    }

    fn remove_needless(&mut self) {
        let is_unused = |_: &BlobRef, place: &mut Place| {
            place.is_needless && place.blob.as_ref().is_none_or(|it| Arc::strong_count(it) == 1)
        };
        // What remains is deleted with the job.
        for (name, Place { offset, blob, .. }) in self.places.extract_if(is_unused) {
            let _ = fs::remove_file(tree_path(&self.dir, name, offset));
            if blob.is_some_and(|blob| !blob.is_complete())
                && let Ok(file) = private_files::options().open(self.dir.join(OUTPUTS))
            {
                essaim_os::file::make_hole(&file, offset, name.len);
            }
        }
    }
}

fn tree_path(dir: &Path, name: BlobRef, offset: u64) -> PathBuf {
    dir.join(ARRIVING).join(format!("{}-{offset}", PartialBlob::stem(&name)))
}

/// Returns the output and the offset of a [`tree_path`].
fn parse(path: &Path) -> Option<(BlobRef, u64)> {
    let mut words = path.file_name()?.to_str()?.splitn(3, '-');
    let name = BlobRef { id: BlobId::parse(words.next()?)?, len: words.next()?.parse().ok()? };
    let offset: u64 = words.next()?.parse().ok()?;
    offset.checked_add(name.len).map(|_| (name, offset))
}
