//! Files and folders that chunks find under the paths that the user has typed (`--in`), packed into trees
//! ([`essaim_jobs::tree`]). Large files stay where they are, and small ones are copied.

use std::collections::hash_map::Entry;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fs::{self, File, Metadata};
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use essaim_jobs::output::archive_path;
use essaim_jobs::tree::{Content, Kind, Tree, is_inner};
use essaim_jobs::{BlobRef, Diagnostic, bounds, printable_line};
use essaim_os::file::{FileId, identify, is_executable, with_slashes};
use essaim_service::report::format::size;
use essaim_service::report::{Error, Reporter};
use essaim_store::Draft;
use essaim_view::secrets::is_secret_entry;

use super::files::{hash, metadata, name_for_program, unreadable};
use super::tree_writer::{TreeWriter, text, too_many};

/// Maximum length of a file that travels together with others, in bytes, unless there are too many others.
const SMALL_BYTES: u64 = 64 << 10;
/// Difference between the ages of two files for all chunks, in milliseconds. Those of one chunk fit in between.
const AGE_GAP: u64 = 1_000_000;
/// Maximum number of the secrets that a message names.
const NAMED: usize = 8;
/// Hint for a file that does not exist.
const NO_FILE: &str = "--in takes a file or folder on this machine";

/// Entry of a tree on this machine.
#[derive(Debug)]
struct Listed {
    path: PathBuf,
    id: Option<FileId>,
    modified: SystemTime,
    /// Kind of the entry, with the length of a file.
    kind: Kind<u64>,
}

/// Entries of a tree by their paths for the program.
#[derive(Debug, Default)]
pub struct Listing {
    entries: BTreeMap<String, Listed>,
    moved: BTreeSet<(String, String)>,
    /// Secrets that were found in folders, by the paths that the program would know.
    secrets: BTreeMap<String, PathBuf>,
}

/// Large file of a tree.
#[derive(Clone, Debug)]
pub struct Large {
    pub blob: BlobRef,
    pub path: PathBuf,
}

impl Large {
    /// Hashes the first `len` bytes of a file.
    fn of(path: &Path, len: u64, draft: &Draft) -> Result<Large, Error> {
        let name = path.as_os_str();
        let file = File::open(path).map_err(|error| unreadable(name, &error))?;
        Ok(Large { blob: hash(name, &Arc::new(file), len, draft)?, path: path.to_owned() })
    }
}

/// Large files that have been hashed.
pub type Known = HashMap<(FileId, u64), Large>;

impl Listing {
    /// Adds the files and folders with the given paths.
    ///
    /// # Errors
    /// Returns the errors of [`Listing::add`].
    pub fn with(mut self, paths: &[String], is_native: bool) -> Result<Listing, Error> {
        for typed in paths {
            let inner = self.place(typed, is_native);
            self.add(Path::new(typed), &inner)?;
        }
        Ok(self)
    }

    /// Lists all in a folder by its paths from there on, with the target of each link in the link's place.
    ///
    /// # Errors
    /// Returns the errors of [`Listing::add`].
    pub fn followed(folder: &Path) -> Result<Listing, Error> {
        let mut listing = Listing::default();
        listing.walk(folder, "", None, &[])?;
        Ok(listing)
    }

    /// Names the secrets that are left out of their folders, because nothing has named them. Returns true if there are any.
    pub fn report_withheld(&self, reporter: &Reporter) -> bool {
        let is_sent = |inner: &String| {
            let mut later = self.entries.range(inner.clone()..).map(|(other, _)| other);
            later.next().is_some_and(|other| Path::new(other).starts_with(inner))
        };
        let withheld = self.secrets.iter().filter(|(inner, _)| !is_sent(inner));
        let paths: Vec<_> =
            withheld.map(|(_, path)| printable_line(&path.to_string_lossy())).collect();
        if !paths.is_empty() {
            let more = if paths.len() > NAMED { " and more" } else { "" };
            let paths = paths[..paths.len().min(NAMED)].join(", ") + more;
            let message = format!("the program does not get what looks like a secret: {paths}");
            let hint = "if it needs one, and you trust the machines, name its own path with --in";
            reporter.warn(&Diagnostic::new(message, hint), "secrets-withheld");
        }
        !paths.is_empty()
    }

    /// Returns the path by which a program knows a typed one, and lets its arguments lead there.
    pub fn place(&mut self, typed: &str, is_native: bool) -> String {
        let inside = name_for_program(format!("{typed}/").as_ref());
        let inner = archive_path(&inside);
        let typed = with_slashes(typed);
        if inside.len() <= typed.len() || is_native && typed.starts_with('/') {
            self.moved.insert(moved(typed.trim_end_matches('/'), &inner));
        }
        inner
    }

    /// Adds a file, or all in a folder, which the program knows as `inner`.
    ///
    /// # Errors
    /// Returns an error if something is missing, cannot be read or is no file, if two files would have one
    /// path, or if there are too many.
    pub fn add(&mut self, path: &Path, inner: &str) -> Result<(), Error> {
        metadata(path.as_os_str(), NO_FILE)?;
        self.walk(path, inner, Some(""), &[])
    }

    /// Works as [`Listing::add`] does. Scripts and executables among the files can be run, whatever their permissions.
    ///
    /// # Errors
    /// Returns the errors of [`Listing::add`].
    pub fn add_data(&mut self, path: &Path, inner: &str) -> Result<(), Error> {
        self.add(path, inner)?;
        let added = self.entries.range_mut(inner.to_owned()..);
        for (name, listed) in added.take_while(|(name, _)| name.starts_with(inner)) {
            if let Kind::File(_, may_run @ false) = &mut listed.kind
                && Path::new(name).starts_with(inner)
            {
                let mut start = Vec::new();
                let read =
                    File::open(&listed.path).and_then(|file| file.take(4).read_to_end(&mut start));
                read.map_err(|error| unreadable(listed.path.as_os_str(), &error))?;
                *may_run = essaim_worker::native::is_executable(&start);
            }
        }
        Ok(())
    }

    /// Adds what is at a path. `below` is the rest of `inner` behind the typed path, unless a link has led
    /// elsewhere. `above` are the folders that contain it.
    fn walk(
        &mut self,
        path: &Path,
        inner: &str,
        below: Option<&str>,
        above: &[FileId],
    ) -> Result<(), Error> {
        let wrong =
            |what: &str, hint: &str| Err(Error::new(format!("{} {what}", path.display()), hint));
        let target = if above.is_empty() { None } else { fs::read_link(path).ok() };
        let kept = target.as_ref().and_then(|target| target.to_str()).map(with_slashes);
        if let Some(kept) = kept.filter(|to| below.is_some_and(|below| is_inner(below, to))) {
            return self.insert(inner, path, None, Kind::Link(text(&kept)?));
        }
        let (id, about) = identify(path).map_err(|error| unreadable(path.as_os_str(), &error))?;
        if !above.is_empty() && is_secret_entry(path, &about) {
            self.secrets.insert(inner.to_owned(), path.to_owned());
            return Ok(());
        } else if about.is_file() {
            return self.insert(
                inner,
                path,
                Some((id, &about)),
                Kind::File(about.len(), is_executable(&about)),
            );
        } else if !about.is_dir() {
            return wrong(
                "is neither a file nor a folder",
                "programs can read only files: remove it",
            );
        } else if above.contains(&id) {
            return wrong("leads back to a folder that contains it", "remove this link");
        }
        let names = fs::read_dir(path).and_then(|all| {
            all.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()
        });
        let names = names.map_err(|error| unreadable(path.as_os_str(), &error))?;
        if names.is_empty() && !inner.is_empty() {
            return self.insert(inner, path, None, Kind::Folder);
        }
        let above = [above, &[id]].concat();
        let below = if target.is_none() { below } else { None };
        for name in names {
            let Some(name) = name.to_str() else {
                return wrong("contains a name that is not UTF-8", "rename that file");
            };
            let joined = |folder: &str| archive_path(&format!("{folder}/{name}"));
            self.walk(&path.join(name), &joined(inner), below.map(joined).as_deref(), &above)?;
        }
        Ok(())
    }

    fn insert(
        &mut self,
        inner: &str,
        path: &Path,
        file: Option<(FileId, &Metadata)>,
        kind: Kind<u64>,
    ) -> Result<(), Error> {
        let modified = file.and_then(|(_, about)| about.modified().ok()).unwrap_or(UNIX_EPOCH);
        let id = identify(path).ok().map(|(id, _)| id);
        let listed = Listed { path: path.to_owned(), id, modified, kind };
        if let Some(other) = self.entries.get(inner).filter(|other| other.id != id) {
            let one = path.display();
            let other = other.path.display();
            let message = format!("the program would know both {one} and {other} as {inner}");
            return Err(Error::new(message, "give their paths without `..`").wrong_use());
        }
        self.entries.entry(inner.to_owned()).or_insert(listed);
        if self.entries.len() > bounds::DATA_FILES { Err(too_many()) } else { Ok(()) }
    }

    /// Adds an empty folder at a path of the program, unless that has entries, or is below one.
    pub fn add_folder(&mut self, folder: &str) {
        self.entries.retain(|name, entry| {
            !matches!(entry.kind, Kind::Folder) || !Path::new(folder).starts_with(name)
        });
        if !self
            .names()
            .any(|name| Path::new(name).starts_with(folder) || Path::new(folder).starts_with(name))
        {
            let listed =
                Listed { path: folder.into(), id: None, modified: UNIX_EPOCH, kind: Kind::Folder };
            self.entries.insert(folder.to_owned(), listed);
        }
    }

    /// True if there are no entries.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the paths of all entries for the program.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.entries.keys().map(String::as_str)
    }

    /// Returns the path of each entry for the program, with its path on this machine if it is a file.
    pub fn files(&self) -> impl Iterator<Item = (&str, Option<&Path>)> {
        self.entries.iter().map(|(inner, entry)| {
            let is_file = matches!(entry.kind, Kind::File(..));
            (inner.as_str(), is_file.then_some(entry.path.as_path()))
        })
    }

    /// Returns the total length of the files, in bytes.
    pub fn bytes(&self) -> u64 {
        self.entries
            .values()
            .map(|entry| if let Kind::File(len, _) = entry.kind { len } else { 0 })
            .sum()
    }

    /// Returns the beginnings of the typed paths that the program does not get, each with the one that it gets.
    pub fn moved(&self) -> &BTreeSet<(String, String)> {
        &self.moved
    }

    /// Returns the distinct times of the entries, the latest first.
    pub fn times(&self) -> Vec<SystemTime> {
        let times: BTreeSet<SystemTime> =
            self.entries.values().map(|entry| entry.modified).collect();
        times.into_iter().rev().collect()
    }

    /// Writes the blob of the tree to `to`, in the home `home`. Returns the tree, and the files that are blobs
    /// of their own, at most `most`. `common` are the [times](Listing::times) of the files for all chunks.
    ///
    /// # Errors
    /// Returns an error if a file cannot be read or is too long, if names clash, or if the disk is full.
    pub fn pack(
        &self,
        to: &File,
        home: &Path,
        common: &[SystemTime],
        most: usize,
        known: &mut Known,
        draft: &Draft,
    ) -> Result<(Tree, Vec<Large>), Error> {
        let mut writer = TreeWriter::new(to, home, self.names())?;
        let lengths = self.entries.values().filter_map(|entry| match entry.kind {
            Kind::File(len, _) => Some((len, entry.id?)),
            _ => None,
        });
        let mut lengths: Vec<_> = lengths.filter(|(len, _)| *len > SMALL_BYTES).collect();
        lengths.sort_by_key(|(len, _)| std::cmp::Reverse(*len));
        lengths.truncate(most);
        let times = self.times();
        let mut large = Vec::new();
        for (inner, Listed { path, id, modified, kind }) in &self.entries {
            let content = match (kind, id) {
                (Kind::File(len, _), _) if *len > bounds::FILE_BYTES => {
                    let message =
                        format!("{} has more than {}", path.display(), size(bounds::FILE_BYTES));
                    return Err(Error::new(message, "cut it into several files"));
                }
                (Kind::File(len, _), Some(id))
                    if lengths.contains(&(*len, *id)) && writer.blobs() < most =>
                {
                    let file = match known.entry((*id, *len)) {
                        Entry::Occupied(file) => file.into_mut(),
                        Entry::Vacant(place) => place.insert(Large::of(path, *len, draft)?),
                    };
                    large.push(file.clone());
                    writer.refer(file.blob)
                }
                (Kind::File(len, _), _) => writer.copy(path, 0, *len)?,
                (Kind::Folder | Kind::Link(_), _) => Content::Packed(0),
            };
            writer.add(inner, age(*modified, &times, common), kind.clone().map(|_| content))?;
        }
        for (typed, inner) in &self.moved {
            writer.add_moved(typed, inner)?;
        }
        Ok((writer.finish()?, large))
    }
}

/// Returns the beginning of a typed path that no chunk can have, and its replacement. It is the folder,
/// so that the program also finds the places beside the file.
fn moved(typed: &str, inner: &str) -> (String, String) {
    match typed
        .rsplit_once('/')
        .filter(|(folder, name)| !folder.is_empty() && inner.ends_with(name))
    {
        Some((folder, name)) => {
            (format!("{folder}/"), format!("./{}", &inner[..inner.len() - name.len()]))
        }
        None => (typed.to_owned(), format!("./{inner}")),
    }
}

/// Returns the age of a file in milliseconds. `own` and `common` are the distinct times of its tree and of
/// that for all chunks, the latest first.
fn age(time: SystemTime, own: &[SystemTime], common: &[SystemTime]) -> u64 {
    let later = |times: &[SystemTime]| times.partition_point(|other| *other > time) as u64;
    let is_common = common.get(later(common) as usize) == Some(&time);
    let within =
        if is_common { AGE_GAP } else { (later(own) + 1) * AGE_GAP / (own.len() as u64 + 1) };
    later(common) * AGE_GAP + within
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn ages_keep_the_order_of_a_chunks_files_and_those_of_all_chunks() {
        let times = |seconds: &[u64]| -> Vec<_> {
            seconds.iter().map(|it| UNIX_EPOCH + Duration::from_secs(*it)).collect()
        };
        let common = times(&[70, 40, 20]);
        let own = times(&[90, 80, 50, 40, 10]);
        let of = |all: &[SystemTime]| -> Vec<_> {
            all.iter().map(|it| (*it, age(*it, all, &common))).collect()
        };
        let all = [of(&common), of(&own)].concat();
        for (one, other) in all.iter().flat_map(|one| all.iter().map(move |other| (one, other))) {
            assert_eq!(one.0.cmp(&other.0), other.1.cmp(&one.1));
        }
    }

    #[test]
    fn a_path_outside_the_chunk_is_moved_with_its_folder() {
        for (typed, inner, old, new) in [
            ("/data/a.bam", "data/a.bam", "/data/", "./data/"),
            ("../../x/a", "x/a", "../../x/", "./x/"),
            ("../a", "a", "../", "./"),
            ("/a", "a", "/a", "./a"),
        ] {
            assert_eq!(moved(typed, inner), (old.to_owned(), new.to_owned()));
        }
    }
}
