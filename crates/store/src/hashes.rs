//! Hashes of the user's heavy files, so that an unchanged file is read for them only once.
//!
//! A record has the name of its file's identity, and is valid while the file's [`Stamp`] stays. The
//! hash tree, with which pieces are sent, is a file with the name of its blob. Any process of the user
//! may add to the folder, and anything in it may be deleted.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use essaim_base::blob::{Blob, HEAVY_BYTES};
use essaim_base::private_files;
use essaim_base::saved::whole::{self, SHORT_BYTES, TABLE_BYTES};
use essaim_jobs::{BlobRef, decode, encode};
use essaim_os::file::{FileId, Stamp, has_reliable_times, identify_open, persist, stamp};
use rayon::prelude::*;
use tempfile::NamedTempFile;

use super::hash_tree::Hashed;
use super::layout::HASHES;
use super::{PartialBlob, hash_tree};

/// Time in which a disk may give two changes of a file the same time: a tick of the system.
const TICK: Duration = Duration::from_millis(20);
/// Tick of a disk whose times have no fractions.
const COARSE_TICK: Duration = Duration::from_secs(2);
/// Length and age below which reading a file again is cheaper than the sync that its record needs.
const TRANSIENT_BYTES: u64 = 64 << 20;
const TRANSIENT_AGE: Duration = Duration::from_secs(60);
/// Time after which a record or a tree is deleted if nothing has used it.
const UNUSED: Duration = Duration::from_secs(30 * 24 * 3_600);
/// Maximum number of files that are read at a time. More would only let a disk seek.
const READERS: usize = 4;
/// Name of the file with the encoded holders of blobs.
const HOLDERS: &str = "holders";

/// Hashes of the heavy files that the jobs of a home have used. All functions block.
#[derive(Clone, Debug)]
pub struct Hashes {
    dir: PathBuf,
    /// True if a new file of moderate size gets no record, which would mean writing the file to the disk first.
    pub(super) skips_transient: bool,
}

impl Hashes {
    /// Returns the hashes in the home folder `home`, which another process may be using.
    #[must_use]
    pub fn of(home: &Path) -> Hashes {
        Hashes { dir: home.join(HASHES), skips_transient: false }
    }

    /// Returns the hash and the length of a blob. Reads it, unless it is a whole file that has not
    /// changed since an earlier call.
    ///
    /// # Errors
    /// Returns the errors of [`Blob::read`].
    pub fn name(&self, blob: &Blob) -> io::Result<BlobRef> {
        let Blob::File { file, offset: 0, len: len @ HEAVY_BYTES.. } = blob else {
            return blob.name();
        };
        let (id, about) = identify_open(file)?;
        if about.len() != *len {
            return blob.name();
        }
        let record = self.record_path(id);
        if let Some((known, name)) = self.recorded(file)
            && known == stamp(&about)
        {
            [record, self.tree_path(name)].iter().for_each(|path| touch(path));
            return Ok(name);
        }
        if self.is_transient(&about) {
            return blob.name();
        }
        let before = settled(file);
        // A full home still lets a job begin.
        let Ok(name) = self.save_tree(blob) else { return blob.name() };
        if let Some(before) = before.filter(|before| before.len == *len)
            && before == stamp(&file.metadata()?)
        {
            // A record that a crash has cut off cannot be decoded.
            let _ = private_files::write(&record, &encode(&(before, name)));
        }
        Ok(name)
    }

    fn is_transient(&self, about: &fs::Metadata) -> bool {
        let age = || (UNIX_EPOCH + stamp(about).changed?).elapsed().ok();
        self.skips_transient
            && about.len() < TRANSIENT_BYTES
            && age().is_none_or(|age| age < TRANSIENT_AGE)
    }

    /// Returns the state in which a whole file had the name `name`, and the time at which this was found.
    pub(super) fn hashed(&self, blob: &Blob, name: BlobRef) -> Option<Hashed> {
        let Blob::File { file, offset: 0, .. } = blob else { return None };
        let (stamp, _) = self.recorded(file).filter(|(_, known)| *known == name)?;
        Some(Hashed { stamp, at: self.tree_path(name).metadata().ok()?.created().ok()? })
    }

    /// Hashes the heavy ones among some files on several cores, so that [`Hashes::name`] finds their records.
    pub(super) fn prepare<'a>(&self, paths: impl Iterator<Item = &'a Path>) {
        let can_be_recorded = |about: fs::Metadata| {
            about.is_file() && about.len() >= HEAVY_BYTES && !self.is_transient(&about)
        };
        let hash = |path: &&Path| {
            let file = Arc::new(File::open(path)?);
            self.name(&Blob::File { len: file.metadata()?.len(), file, offset: 0 })
        };
        let heavy = paths.filter(|path| fs::metadata(path).is_ok_and(can_be_recorded));
        let heavy =
            heavy.filter(|path| File::open(path).is_ok_and(|file| has_reliable_times(&file)));
        let heavy = Vec::from_iter(heavy.collect::<BTreeSet<_>>());
        // Whoever needs the hash of a file reports its error.
        heavy
            .par_iter()
            .with_min_len(heavy.len().div_ceil(READERS))
            .for_each(|file| _ = hash(file));
    }

    /// Returns the hash tree of a blob in post-order, if it was saved.
    pub(super) fn tree(&self, name: BlobRef) -> Option<Blob> {
        let file = File::open(self.tree_path(name)).ok()?;
        let len = hash_tree::of(name).outboard_size();
        let is_whole = file.metadata().ok()?.len() == len;
        is_whole.then(|| Blob::File { file: Arc::new(file), offset: 0, len })
    }

    /// Computes and saves the hash tree of a blob, and returns the blob's name.
    pub(super) fn save_tree(&self, blob: &Blob) -> io::Result<BlobRef> {
        private_files::folder(&self.dir)?;
        let file = NamedTempFile::new_in(&self.dir)?;
        let mut tree = BufWriter::with_capacity(1 << 20, file.as_file());
        let name = hash_tree::in_post_order(blob, &mut tree)?;
        tree.flush()?;
        drop(tree);
        // A tree that a crash has damaged is computed again.
        persist(file, &self.tree_path(name))?;
        // One in sixteen blobs pays for a look at the whole folder.
        if name.id.0[0] < 16 {
            self.remove_unused();
        }
        Ok(name)
    }

    /// Returns what [`Hashes::save_holders`] has stored, or nothing.
    #[must_use]
    pub fn holders(&self) -> Vec<u8> {
        whole::read(self.dir.join(HOLDERS), TABLE_BYTES).unwrap_or_default()
    }

    /// Stores the encoded record of the nodes that hold blobs.
    ///
    /// # Errors
    /// Returns the system's error if the file cannot be written.
    pub fn save_holders(&self, encoded: &[u8]) -> io::Result<()> {
        private_files::folder(&self.dir)?;
        private_files::write(&self.dir.join(HOLDERS), encoded)
    }

    /// Returns the record of a file, if its disk can show that the record is outdated.
    fn recorded(&self, file: &File) -> Option<(Stamp, BlobRef)> {
        if !has_reliable_times(file) {
            return None;
        }
        let (id, _) = identify_open(file).ok()?;
        let record = whole::read(self.record_path(id), SHORT_BYTES).ok()?;
        decode(&record, record.len()).ok()
    }

    fn record_path(&self, file: FileId) -> PathBuf {
        self.dir.join(format!("{}-{}", file.disk, file.number))
    }

    fn tree_path(&self, name: BlobRef) -> PathBuf {
        self.dir.join(PartialBlob::stem(&name)).with_extension("tree")
    }

    fn remove_unused(&self) {
        for entry in fs::read_dir(&self.dir).into_iter().flatten().flatten() {
            let age = || entry.metadata().ok()?.modified().ok()?.elapsed().ok();
            if age().is_some_and(|age| age > UNUSED) {
                // The next look tries again.
                let _ = fs::remove_file(entry.path());
            }
        }
    }
}

/// Records the use of a file. Many disks keep no times of access.
pub(super) fn touch(path: &Path) {
    let _ =
        private_files::options().open(path).and_then(|file| file.set_modified(SystemTime::now()));
}

/// Returns the stamp of a file if any later write will change it.
fn settled(file: &File) -> Option<Stamp> {
    if !has_reliable_times(file) {
        return None;
    }
    // A program that has mapped the file changes no time by writing to a page that is still dirty.
    file.sync_data().ok()?;
    let stamp = stamp(&file.metadata().ok()?);
    let changed = stamp.changed?;
    let age = (UNIX_EPOCH + changed).elapsed().ok()?;
    if changed.subsec_nanos() == 0 && age < COARSE_TICK {
        return None;
    }
    std::thread::sleep(TICK.saturating_sub(age));
    Some(stamp)
}

#[cfg(all(test, unix))]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a test may fail")]

    use essaim_base::blob::Pieces;
    use essaim_os::file::AtOffset;

    use super::*;
    use crate::CompleteBlob;

    /// Folder on a disk with reliable times. `/tmp` may be in memory.
    const DISK: &str = "/var/tmp";

    #[test]
    fn a_damaged_tree_is_computed_again() {
        let home = tempfile::tempdir().unwrap();
        let hashes = Hashes::of(home.path());
        let blob = Blob::Memory(vec![1; 1 << 20].into());
        let name = hashes.save_tree(&blob).unwrap();
        let piece = || CompleteBlob::with(&hashes, name, blob.clone()).unwrap().encode(0).unwrap();
        let right = piece();
        let tree = fs::read(hashes.tree_path(name)).unwrap();
        fs::write(hashes.tree_path(name), vec![0; tree.len()]).unwrap();
        assert!(piece() == right && fs::read(hashes.tree_path(name)).unwrap() == tree);
    }

    #[test]
    fn no_piece_is_sent_of_a_file_that_has_changed_a_moment_after_its_hashing() {
        let home = tempfile::tempdir().unwrap();
        let hashes = Hashes::of(home.path());
        let file = Arc::new(tempfile::tempfile_in(DISK).unwrap());
        file.set_len(HEAVY_BYTES).unwrap();
        let blob = Blob::File { file: Arc::clone(&file), offset: 0, len: HEAVY_BYTES };
        let pieces = CompleteBlob::with(&hashes, hashes.name(&blob).unwrap(), blob).unwrap();
        let written = file.metadata().unwrap().modified().unwrap();
        let files = || fs::read_dir(&hashes.dir).unwrap().count();
        let before = (pieces.encode(0).is_ok(), files());
        file.write_all_at(&[1], 5).and_then(|()| file.set_modified(written)).unwrap();
        assert_eq!([before, (pieces.encode(0).is_ok(), files())], [(true, 2), (false, 2)]);
    }

    #[test]
    fn an_unchanged_file_is_not_read_again_and_a_changed_one_is_whatever_its_time() {
        let home = tempfile::tempdir_in(DISK).unwrap();
        let hashes = Hashes::of(home.path());
        let path = home.path().join("film");
        let mut bytes = vec![1; HEAVY_BYTES as usize];
        fs::write(&path, &bytes).unwrap();
        let name = |options: &mut fs::OpenOptions| {
            let file = Arc::new(options.open(&path).unwrap());
            hashes.name(&Blob::File { file, offset: 0, len: HEAVY_BYTES }).ok()
        };
        assert_eq!(name(File::options().read(true)), Some(BlobRef::of(&bytes)));
        assert!(hashes.tree(BlobRef::of(&bytes)).is_some());
        assert_eq!(
            name(File::options().write(true)),
            Some(BlobRef::of(&bytes)),
            "it cannot be read"
        );
        let file = File::options().write(true).open(&path).unwrap();
        let written = file.metadata().unwrap().modified().unwrap();
        bytes[5] = 2;
        file.write_all_at(&[2], 5).unwrap();
        file.set_modified(written).unwrap();
        assert_eq!(name(File::options().read(true)), Some(BlobRef::of(&bytes)));
    }
}
