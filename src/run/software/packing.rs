//! Packing of software into layers, which stay in the user's cache. A layer never changes. What has changed since the
//! last run goes into new ones, so nothing else travels again.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use essaim_base::blob::Blob;
use essaim_base::private_files;
use essaim_base::saved::whole;
use essaim_jobs::archive::{Entry, Index};
use essaim_jobs::manifest::check_names;
use essaim_jobs::native::ENVIRONMENT_FOLDER;
use essaim_jobs::software::{ATTRIBUTES, About, Attributes, Kind};
use essaim_jobs::{BlobRef, bounds, decode, encode};
use essaim_os::place::{self, Kind as Place};
use essaim_service::report::Error;
use essaim_store::Hashes;
use rayon::prelude::*;
use serde::{Deserialize, Serialize};

use super::item::{Content, Item, hash, places};
use super::libraries::Libraries;
use super::listing::Source;
use crate::files::unreadable;

/// Least size of a full layer in bytes, and the number of layers among which more is divided.
const LAYER_BYTES: u64 = 32 << 20;
const LAYERS: usize = 32;
/// Maximum number of the entries of a layer. With their folders, they must not exceed [`bounds::DATA_FILES`].
const LAYER_FILES: usize = 8_000;
/// Length of the path for which conda's binary files have room, in bytes.
const PADDED_BYTES: usize = 255;
/// Time in which a disk may give two changes of a file the same time.
const TICK: Duration = Duration::from_millis(20);
/// Extension of the empty file whose time is that of the last use of a layer or a record.
const USED: &str = "used";

/// Packed layer.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Layer {
    pub blob: BlobRef,
    pub path: PathBuf,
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
    layers: Vec<(Layer, Vec<Packed>)>,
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
    /// Reads the record of a source among the folders `sent`. A damaged one costs only time.
    ///
    /// # Errors
    /// Returns an error if there is no folder for it.
    pub fn of(source: &Source, sent: &[String]) -> Result<Record, Error> {
        let folder =
            place::of(Place::Cache).unwrap_or_else(private_files::temporary_place).join("software");
        private_files::folder(&folder).map_err(|error| not_written(&folder, &error))?;
        let sent = if matches!(source, Source::Command(_)) { &[] } else { sent };
        let path =
            folder.join(format!("record-{:016x}", hash((env!("CARGO_PKG_VERSION"), source, sent))));
        let record =
            whole::read(&path, bounds::BLOB_BYTES).ok().and_then(|it| decode(&it, it.len()).ok());
        Ok(Record { path, is_padded: source.is_padded(), ..record.unwrap_or_default() })
    }

    /// [Settles](Item::settle) the versions of all entries.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read.
    pub fn settle(&mut self, items: &mut [Item]) -> Result<(), Error> {
        let is_new = |item: &Item| {
            matches!(item.content, Content::File(..)) && !self.versions.contains_key(&item.version)
        };
        if items.iter().any(is_new) {
            std::thread::sleep(TICK);
        }
        let settled =
            items.par_iter_mut().filter_map(|item| item.settle(&self.versions).transpose());
        self.versions = settled.collect::<Result<_, _>>()?;
        Ok(())
    }

    /// Forgets the layers that are missing, or mostly out of date. Returns the entries that the others need to make `items`.
    pub fn keep_useful(&mut self, items: &[Item]) -> Vec<Item> {
        let now: HashMap<&str, u64> =
            items.iter().map(|item| (item.path.as_str(), item.version)).collect();
        self.layers.retain(|(layer, entries)| {
            let weight = |(_, _, len): &Packed| len + 1;
            let valid: u64 = entries
                .iter()
                .filter(|(path, version, _)| now.get(path.as_str()) == version.as_ref())
                .map(weight)
                .sum();
            2 * valid > entries.iter().map(weight).sum()
                && layer.path.metadata().is_ok_and(|about| about.len() == layer.blob.len)
        });
        if self.layers.len() > 2 * LAYERS {
            self.layers.clear();
        }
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
            let (mut files, mut bytes) = (0, 0);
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
            self.layers.splice(0..0, layers);
        }
        let used = self.layers.iter().map(|(layer, _)| &layer.path).chain([&self.path]);
        let stored =
            { used }.try_for_each(|path| private_files::write(&path.with_extension(USED), b"."));
        stored
            .and_then(|()| private_files::replace(&self.path, &encode(&self)))
            .map_err(|error| not_written(folder, &error))?;
        if !new.is_empty() {
            remove_unused(folder);
        }
        Ok(self.layers.into_iter().map(|(layer, _)| layer).collect())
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
        let draft =
            tempfile::NamedTempFile::with_prefix_in("layer-", folder).map_err(not_written)?;
        let (mut to, mut index, mut all) =
            (BufWriter::with_capacity(1 << 20, draft.as_file()), Vec::new(), Vec::new());
        let mut add = |path: &str, len| {
            path.to_owned()
                .try_into()
                .map(|path| index.push(Entry { path, len }))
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
                    let bytes = whole::read(file, bounds::BLOB_BYTES)
                        .map_err(|error| unreadable(file.as_os_str(), &error))?;
                    about = About { modified: *modified, ..self.describe(&bytes, sent, about) };
                    write(&bytes)?
                }
                Content::File(file, _) => {
                    let mut from =
                        File::open(file).map_err(|error| unreadable(file.as_os_str(), &error))?;
                    io::copy(&mut from, &mut to).map_err(not_written)?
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
        let (file, path) =
            draft.as_file().sync_data().and_then(|()| Ok(draft.keep()?)).map_err(not_written)?;
        let len = file.metadata().map_err(not_written)?.len();
        Ok(Layer {
            blob: hashes
                .name(&Blob::File { file: Arc::new(file), offset: 0, len })
                .map_err(not_written)?,
            path,
        })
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

/// Removes the layers and the records that no job can need any more. The next look tries again after an error.
fn remove_unused(folder: &Path) {
    let age = |path: &Path| path.metadata().ok()?.modified().ok()?.elapsed().ok();
    for path in fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path()) {
        if age(&path.with_extension(USED))
            .or_else(|| age(&path))
            .is_some_and(|age| age.as_secs() > bounds::KEEP_SECONDS.into())
        {
            let _ = fs::remove_file(path);
        }
    }
}
