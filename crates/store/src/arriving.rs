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

/// Maximum total length of a job's places that are not filled, in bytes. The lengths are only claims, and a
/// file of ext4 ends at 16 TiB.
const MOST_UNFILLED: u64 = 8 << 40;

/// Places of the outputs of one job that are on their way.
#[derive(Debug, Default)]
pub(super) struct Arriving {
    /// Folder of the job.
    dir: PathBuf,
    places: HashMap<BlobRef, ArrivingOutput>,
    /// Total length of the places that were given up before they were filled, in bytes.
    unfilled: u64,
}

#[derive(Debug, Default)]
struct ArrivingOutput {
    offset: u64,
    /// Pieces of the output, once this process has asked for them.
    blob: Option<Arc<PartialBlob>>,
    is_needless: bool,
}

impl Arriving {
    /// Finds the places in the folder of a job.
    pub(super) fn read(dir: &Path) -> io::Result<Arriving> {
        let mut places = HashMap::new();
        for entry in fs::read_dir(dir.join(ARRIVING)).into_iter().flatten() {
            let path = entry?.path();
            match parse(&path) {
                Some((name, offset)) => {
                    places.insert(name, ArrivingOutput { offset, ..ArrivingOutput::default() });
                }
                None => fs::remove_file(path)?,
            }
        }
        Ok(Arriving { dir: dir.to_owned(), places, unfilled: 0 })
    }

    /// Forgets the places that overlap a range of the file with stored outputs.
    pub(super) fn avoid(&mut self, stored: Range<u64>) -> io::Result<()> {
        let overlaps = |name: &BlobRef, place: &mut ArrivingOutput| {
            place.offset < stored.end && stored.start < place.offset + name.len
        };
        let mut overlapping = self.places.extract_if(overlaps);
        overlapping
            .try_for_each(|(name, place)| fs::remove_file(tree_path(&self.dir, name, place.offset)))
    }

    /// Returns the offset behind the last place.
    pub(super) fn end(&self) -> u64 {
        self.places.iter().map(|(name, place)| place.offset + name.len).max().unwrap_or(0)
    }

    /// Returns the pieces of an output, and its offset. `reserve` returns that of a new place. Fails with
    /// [`io::ErrorKind::FileTooLarge`] if too many outputs have not arrived.
    pub(super) fn open(
        &mut self,
        name: BlobRef,
        reserve: impl FnOnce() -> u64,
    ) -> io::Result<(Arc<PartialBlob>, u64)> {
        self.remove_needless();
        let others = self.places.keys().filter(|other| **other != name).map(|other| other.len);
        if others.fold(self.unfilled + name.len, u64::saturating_add) > MOST_UNFILLED {
            return Err(io::ErrorKind::FileTooLarge.into());
        }
        let new = || ArrivingOutput { offset: reserve(), ..ArrivingOutput::default() };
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
        let wanted = self.places.values().filter(|place| !place.is_needless);
        PartialBlob::progress(wanted.filter_map(|place| place.blob.as_deref()))
    }

    /// Gives up the place of an output, as soon as nothing writes to it.
    pub(super) fn discard(&mut self, name: BlobRef) {
        self.places.entry(name).and_modify(|place| place.is_needless = true);
        self.remove_needless();
    }

    fn remove_needless(&mut self) {
        let is_unused = |_: &BlobRef, place: &mut ArrivingOutput| {
            place.is_needless && place.blob.as_ref().is_none_or(|blob| Arc::strong_count(blob) == 1)
        };
        // A file that cannot be removed here is deleted with the folder of the job.
        for (name, ArrivingOutput { offset, blob, .. }) in self.places.extract_if(is_unused) {
            let _ = fs::remove_file(tree_path(&self.dir, name, offset));
            if blob.is_some_and(|blob| !blob.is_complete())
                && let Ok(file) = private_files::options().open(self.dir.join(OUTPUTS))
            {
                essaim_os::file::make_hole(&file, offset, name.len);
                self.unfilled += name.len;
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
