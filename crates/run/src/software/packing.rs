//! Packing of software into layers, which stay in the user's cache. A layer never changes. What has changed since the
//! last run goes into new ones, so nothing else travels again. Processes that find the same change take turns, so only the
//! first one packs it.

use std::collections::HashMap;
use std::fs::File;
use std::io::{self, BufWriter, Read, Seek, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use essaim_base::blob::Blob;
use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::archive::{ArchiveEntry, Index};
use essaim_jobs::manifest::check_names;
use essaim_jobs::native::ENVIRONMENT_FOLDER;
use essaim_jobs::software::{ATTRIBUTES, About, Attributes, Kind};
use essaim_jobs::{BlobRef, bounds, decode, encode};
use essaim_os::file::persist;
use essaim_service::report::Error;
use essaim_store::{Hashes, SoftwareCache};
use rayon::prelude::*;
use serde::{Deserialize, Serialize};
use tempfile::NamedTempFile;

use super::item::{Content, Item, hash, places};
use super::libraries::Libraries;
use super::listing::SoftwareSource;
use crate::files::unreadable;
use essaim_view::elf::RPATH;

/// Least size of a full layer in bytes, and the number of layers among which more is divided.
const LAYER_BYTES: u64 = 32 << 20;
const LAYERS: usize = 32;
/// Maximum number of the entries of a layer. With their folders, they must not exceed [`bounds::DATA_FILES`].
const LAYER_FILES: usize = 8_000;
/// Length of the path for which conda's binary files have room, in bytes.
const PADDED_BYTES: usize = 255;
/// Time in which a disk may give two changes of a file the same time.
const TICK: Duration = Duration::from_millis(20);

/// Packed layer. Its file is named by its content, so records share equal layers.
#[derive(Clone, Debug)]
pub struct Layer {
    pub blob: BlobRef,
    pub path: PathBuf,
    /// Open file, which keeps the layer in the cache.
    pub file: Arc<File>,
}

impl Layer {
    fn path(folder: &Path, blob: BlobRef) -> PathBuf {
        folder.join(format!("layer-{}", blob.id))
    }

    /// Opens a layer in `folder`, unless it is missing or cut off.
    fn open(folder: &Path, blob: BlobRef) -> Option<Layer> {
        let path = Layer::path(folder, blob);
        let file = Arc::new(SoftwareCache::hold(&path).ok()?);
        (file.metadata().ok()?.len() == blob.len).then_some(Layer { blob, path, file })
    }

    /// True if the file has the content that its name promises. `hashes` then knows it.
    fn is_intact(&self, hashes: &Hashes) -> bool {
        let content = Blob::File { file: Arc::clone(&self.file), offset: 0, len: self.blob.len };
        hashes.name(&content).is_ok_and(|name| name == self.blob)
    }
}

/// Path, version and length of an entry. One that is [gone](Kind::Gone) has no version.
type Packed = (String, Option<u64>, u64);

/// What is known of one source from earlier runs.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Record {
    pub libraries: Libraries,
    /// Settled versions of the files, by those of their states on the disk.
    versions: HashMap<u64, u64>,
    /// Layers with their entries, the latest first.
    layers: Vec<(BlobRef, Vec<Packed>)>,
    /// The same layers, once they have been opened.
    #[serde(skip)]
    open: Vec<Layer>,
    /// Lock that lets other processes wait until this one has packed.
    #[serde(skip)]
    turn: Option<File>,
    #[serde(skip)]
    path: PathBuf,
    #[serde(skip)]
    is_padded: bool,
}

fn not_written(path: &Path, error: &io::Error) -> Error {
    let hint = "make room there, name another folder in XDG_CACHE_HOME, or add --no-software";
    Error::new(format!("cannot pack the software into {}: {error}", path.display()), hint)
}

impl Record {
    /// Reads the record of a source among the folders `sent`. A damaged one costs only time. `home` is the
    /// home folder of the job.
    ///
    /// # Errors
    /// Returns an error if there is no folder for it.
    pub fn of(source: &SoftwareSource, sent: &[String], home: &Path) -> Result<Record, Error> {
        let cache = SoftwareCache::of_user();
        let folder = cache.dir();
        cache.serve(home).map_err(|error| not_written(folder, &error))?;
        let sent = if matches!(source, SoftwareSource::Command(_)) { &[] } else { sent };
        let path =
            folder.join(format!("source-{:016x}", hash((env!("CARGO_PKG_VERSION"), source, sent))));
        let stored = Record::read(&path);
        let mut record = Record { path, is_padded: source.is_padded(), ..stored };
        if record.layers.is_empty() {
            record.libraries = record.take_turn()?;
        }
        Ok(record)
    }

    fn read(path: &Path) -> Record {
        let bytes = whole::read(path, bounds::BLOB_BYTES).unwrap_or_default();
        decode(&bytes, bytes.len()).unwrap_or_default()
    }

    /// Waits for other processes that pack the source, and adopts their layers. Returns the libraries that they have found.
    fn take_turn(&mut self) -> Result<Libraries, Error> {
        let turn = SoftwareCache::turn(&self.path);
        self.turn = Some(turn.map_err(|error| not_written(&self.path, &error))?);
        let stored = Record::read(&self.path);
        self.versions.extend(stored.versions);
        self.layers = stored.layers;
        Ok(stored.libraries)
    }

    /// Settles `items`, and returns the entries that have to be packed. If there are any, this process has the turn.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, or if the cache cannot be written.
    pub fn lacking(&mut self, items: &mut [Item]) -> Result<Vec<Item>, Error> {
        if self.turn.is_none() && self.has_to_read(items) {
            self.take_turn()?;
        }
        self.settle(items)?;
        let new = self.keep_useful(items);
        if new.is_empty() || self.turn.is_some() {
            return Ok(new);
        }
        self.take_turn()?;
        Ok(self.keep_useful(items))
    }

    /// True if a file among some entries that are not settled has an unknown state.
    fn has_to_read(&self, items: &[Item]) -> bool {
        items.iter().any(|item| {
            matches!(item.content, Content::File(..)) && !self.versions.contains_key(&item.version)
        })
    }

    /// [Settles](Item::settle) the versions of all entries.
    fn settle(&mut self, items: &mut [Item]) -> Result<(), Error> {
        if self.has_to_read(items) {
            std::thread::sleep(TICK);
        }
        let settled =
            items.par_iter_mut().filter_map(|item| item.settle(&self.versions).transpose());
        self.versions = settled.collect::<Result<_, _>>()?;
        Ok(())
    }

    /// Forgets the layers that are missing, or mostly out of date. Returns the entries that the others need to make `items`.
    fn keep_useful(&mut self, items: &[Item]) -> Vec<Item> {
        let now: HashMap<&str, u64> =
            items.iter().map(|item| (item.path.as_str(), item.version)).collect();
        self.layers.retain(|(_, entries)| {
            let weight = |(_, _, len): &Packed| len + 1;
            let valid: u64 = entries
                .iter()
                .filter(|(path, version, _)| now.get(path.as_str()) == version.as_ref())
                .map(weight)
                .sum();
            2 * valid > entries.iter().map(weight).sum()
        });
        if self.layers.len() > 2 * LAYERS {
            self.layers.clear();
        }
        let folder = self.path.parent().unwrap_or(&self.path);
        self.open = self.layers.iter().filter_map(|(blob, _)| Layer::open(folder, *blob)).collect();
        self.layers.retain(|(blob, _)| self.open.iter().any(|layer| layer.blob == *blob));
        let shown = self
            .layers
            .iter()
            .rev()
            .flat_map(|(_, entries)| entries)
            .map(|(path, version, _)| (path.as_str(), *version));
        let shown: HashMap<&str, Option<u64>> = shown.collect();
        let gone =
            shown.iter().filter(|(path, version)| version.is_some() && !now.contains_key(**path));
        let gone = gone.map(|(path, _)| Item::text((*path).to_owned(), Kind::Gone, String::new()));
        items
            .iter()
            .filter(|item| shown.get(item.path.as_str()) != Some(&Some(item.version)))
            .cloned()
            .chain(gone)
            .collect()
    }

    /// Packs `new` entries, stores the record, and returns all layers.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read, or if the cache cannot be written.
    pub fn add(
        mut self,
        new: &[Item],
        sent: &[String],
        hashes: &Hashes,
    ) -> Result<Vec<Layer>, Error> {
        let folder = self.path.parent().unwrap_or(&self.path);
        if !new.is_empty() {
            let most =
                LAYER_BYTES.max(new.iter().map(|item| item.len).sum::<u64>() / LAYERS as u64);
            let mut files = 0;
            let mut bytes = 0;
            let groups = new.chunk_by(|item, _| {
                (files, bytes) = if files + 1 < LAYER_FILES && bytes + item.len < most {
                    (files + 1, bytes + item.len)
                } else {
                    (0, 0)
                };
                files > 0
            });
            let packed = |item: &Item| {
                (item.path.clone(), (item.kind != Kind::Gone).then_some(item.version), item.len)
            };
            let pack = |items: &[Item]| {
                Ok((self.pack(items, folder, sent, hashes)?, items.iter().map(packed).collect()))
            };
            let layers = Vec::from_iter(groups)
                .into_par_iter()
                .map(pack)
                .collect::<Result<Vec<_>, Error>>()?;
            // A change that was undone and made again gives a layer that is there already.
            let is_other = |blob| layers.iter().all(|(layer, _)| layer.blob != blob);
            self.open.retain(|layer| is_other(layer.blob));
            self.layers.retain(|(blob, _)| is_other(*blob));
            self.open.splice(0..0, layers.iter().map(|(layer, _)| layer.clone()));
            self.layers
                .splice(0..0, layers.into_iter().map(|(layer, entries)| (layer.blob, entries)));
        }
        let used = self.open.iter().map(|layer| &layer.path).chain([&self.path]);
        let stored = { used }.try_for_each(|path| SoftwareCache::note_use(path));
        stored
            .and_then(|()| private_files::replace(&self.path, &encode(&self)))
            .map_err(|error| not_written(folder, &error))?;
        if !new.is_empty() {
            SoftwareCache::of_user().trim();
        }
        Ok(self.open)
    }

    /// Writes one layer into `folder`.
    fn pack(
        &self,
        items: &[Item],
        folder: &Path,
        sent: &[String],
        hashes: &Hashes,
    ) -> Result<Layer, Error> {
        let not_written = |error| not_written(folder, &error);
        let bad_name = |path: &str| {
            Error::new(
                format!("/{path} cannot be sent because of its name"),
                "rename it, or add --no-software",
            )
        };
        items
            .iter()
            .try_for_each(|item| {
                check_names([item.path.trim_end_matches('/')].into_iter()).map(drop)
            })
            .map_err(|path| bad_name(&path))?;
        let draft = NamedTempFile::with_prefix_in("layer-", folder).map_err(not_written)?;
        let _held = SoftwareCache::hold(draft.path()).map_err(not_written)?;
        let mut to = BufWriter::with_capacity(1 << 20, draft.as_file());
        let mut index = Vec::new();
        let mut all = Vec::new();
        let mut add = |path: &str, len| {
            path.to_owned()
                .try_into()
                .map(|path| index.push(ArchiveEntry { path, len }))
                .map_err(|_| bad_name(path))
        };
        for item in items {
            let mut about =
                About { kind: item.kind, modified: 0, places: Vec::new(), is_padded: false };
            let mut write = |bytes: &[u8]| {
                to.write_all(bytes).map(|()| bytes.len() as u64).map_err(not_written)
            };
            let len = match &item.content {
                Content::Text(text) => {
                    let marks = (0..).zip(text.match_indices(ENVIRONMENT_FOLDER));
                    about
                        .places
                        .extend(marks.map(|(nth, (at, mark))| (at - nth * mark.len()) as u32));
                    write(text.replace(ENVIRONMENT_FOLDER, "").as_bytes())?
                }
                Content::File(file, modified) if item.len <= bounds::BLOB_BYTES => {
                    let mut bytes = whole::read(file, bounds::BLOB_BYTES)
                        .map_err(|error| unreadable(file.as_os_str(), &error))?;
                    if let Some(tag) = item.runpath_at.and_then(|at| bytes.get_mut(at as usize)) {
                        *tag = RPATH;
                    }
                    about = About { modified: *modified, ..self.describe(&bytes, sent, about) };
                    write(&bytes)?
                }
                Content::File(file, _) => {
                    let mut from =
                        File::open(file).map_err(|error| unreadable(file.as_os_str(), &error))?;
                    copy(&mut from, &mut to, item.runpath_at).map_err(not_written)?
                }
            };
            add(&item.path, len)?;
            all.push(about);
        }
        let attributes = encode(&Attributes(all));
        add(ATTRIBUTES, attributes.len() as u64)?;
        to.write_all(&[attributes, Index(index).to_end()].concat())
            .and_then(|()| to.flush())
            .map_err(not_written)?;
        drop(to);
        keep(draft, folder, hashes).map_err(not_written)
    }

    /// Adds the places in a content that lead into the folders `sent`. A binary file has only those that conda has padded.
    fn describe(&self, bytes: &[u8], sent: &[String], about: About) -> About {
        let is_padded = memchr::memchr(0, bytes).is_some();
        let mut places =
            if is_padded && !self.is_padded { Vec::new() } else { places(bytes, sent) };
        let spare = PADDED_BYTES.saturating_sub(sent.iter().map(String::len).max().unwrap_or(0));
        let has_room = |at: &u32| {
            let end = memchr::memchr(0, &bytes[*at as usize..]).map(|len| *at as usize + len);
            end.and_then(|end| bytes.get(end..=end + spare))
                .is_some_and(|room| room.iter().all(|byte| *byte == 0))
        };
        places.retain(|at| !is_padded || has_room(at));
        About { places, is_padded, ..about }
    }
}

/// Copies a file, whose RUNPATH becomes an RPATH if the offset of its tag is given. Returns the number of bytes.
fn copy(from: &mut File, to: &mut impl Write, runpath_at: Option<u64>) -> io::Result<u64> {
    let mut len = 0;
    if let Some(at) = runpath_at {
        len = io::copy(&mut (&*from).take(at).chain(&[RPATH][..]), to)?;
        from.seek_relative(1)?;
    }
    Ok(len + io::copy(from, to)?)
}

/// Makes a complete draft a layer in `folder`, unless that has an equal one.
fn keep(draft: NamedTempFile, folder: &Path, hashes: &Hashes) -> io::Result<Layer> {
    let len = draft.as_file().metadata()?.len();
    let blob = Blob::File { file: Arc::new(draft.reopen()?), offset: 0, len }.name()?;
    let path = Layer::path(folder, blob);
    // Another job may just have opened an equal layer, whose file must not be replaced.
    let _turn = SoftwareCache::turn(&path)?;
    let intact = || Layer::open(folder, blob).filter(|layer| layer.is_intact(hashes));
    if let Some(layer) = intact() {
        return Ok(layer);
    }
    draft.as_file().sync_data()?;
    persist(draft, &path)?;
    intact().ok_or_else(|| io::Error::other("a layer cannot be read back"))
}
