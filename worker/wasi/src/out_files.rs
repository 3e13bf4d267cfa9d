//! Output of a program that has ended. It consists of what the program has printed, the files that
//! its job wants, and the end of standard error ([`essaim_jobs::output`]).

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use essaim_jobs::archive::{ArchiveEntry, ArchivePath, INDEX_BYTES, Index};
use essaim_jobs::manifest::check_names;
use essaim_jobs::output::{SEEDED, STDERR, TAIL_BYTES, archive_path, is_ambiguous, to_tail};
use essaim_jobs::tree::{self, ATTRIBUTES, is_inner};
use essaim_jobs::{Role, bounds};

use crate::collector::Collector;
use crate::error::ChunkError;
use crate::guest::Guest;
use crate::spec::ProgramSpec;
use crate::tree::{Inode, Kind, ROOT, Tree};

/// Maximum number of written files that the message about a missing one names.
const NAMED: usize = 3;

/// Files by their paths in the archive of an output.
type Paths = BTreeMap<String, Inode>;

/// Whole output of a program that has ended.
#[derive(Debug)]
pub struct Output {
    /// Length of the beginning of the output that was passed on, in bytes.
    pub passed: u64,
    /// Rest of the output of the chunk, which has the form of [`essaim_jobs::output`].
    pub bytes: Bytes,
    /// Length of the part that the program has printed, in bytes.
    pub printed: u64,
    /// True if the program was refused memory, or if standard error has not fitted into the output.
    pub met_limit: bool,
}

impl Output {
    /// Adds the files of a program that has ended to its output, and the end of standard error.
    /// `printed` is what the program has printed.
    ///
    /// # Errors
    /// Returns an error if a file is missing or cannot be part of an output, or if the output is
    /// too long.
    pub fn of(
        guest: &mut Guest,
        job: &ProgramSpec,
        role: Role,
        printed: Collector,
    ) -> Result<Output, ChunkError> {
        let paths = if role == Role::Map { &job.out_files[..] } else { &[] };
        let (files, attributes) = if paths.is_empty() {
            Default::default()
        } else {
            let found = find(guest.files.tree(), paths, job.has_trees);
            found
                .map_err(|message| ChunkError::OutFile { message, stderr: guest.stdio.stderr() })?
        };
        if job.keeps_rest && guest.files.has_written() {
            let has_result = !printed.is_empty() || !files.is_empty();
            if let Some(message) = unnamed(guest.files.tree(), &files, has_result) {
                return Err(ChunkError::OutFile { message, stderr: guest.stdio.stderr() });
            }
        }
        let is_marked =
            job.program.seed().is_some_and(|seed| seed.marks_outputs) && guest.has_used_seed();
        let tree = (!files.is_empty()).then(|| &*guest.files.tree());
        let len =
            |inode| tree.and_then(|tree| tree.status(inode).ok()).map_or(0, |status| status.len);
        let mut lengths: Vec<_> =
            files.iter().map(|(path, inode)| (path.clone(), len(*inode))).collect();
        if is_marked {
            // The attributes and the end of standard error need entries in the index, too.
            if lengths.len() + 3 > bounds::DATA_FILES {
                return Err(ChunkError::OutFile {
                    message: too_many_files(),
                    stderr: guest.stdio.stderr(),
                });
            }
            lengths.push((SEEDED.to_owned(), 0));
        }
        let add = |output: &mut Collector, path: &str, len| {
            output.copy(len, |into, at| {
                let read = tree.and_then(|tree| tree.read(*files.get(path)?, into, at).ok());
                let message = || "this machine cannot read a file of the program".to_owned();
                read.map(drop).ok_or_else(|| ChunkError::Unreadable(message()))
            })
        };
        let output = with_archive(printed, lengths, attributes, add, guest.stdio.stderr_bytes())?;
        guest.check_disk().map_err(|breach| ChunkError::Unreadable(breach.to_string()))?;
        Ok(Output { met_limit: output.met_limit || guest.memory.refused(), ..output })
    }
}

/// Finds the output files of a program, and returns them by their paths in the archive. If the output
/// `is_tree`, also returns that. Returns a message for people if a file is missing or cannot be kept.
fn find(
    tree: &Tree,
    paths: &[String],
    is_tree: bool,
) -> Result<(Paths, Option<tree::Tree>), String> {
    let mut found = Found { tree, is_tree, files: Paths::new(), seen: 0, path_bytes: 0 };
    let mut others = BTreeMap::new();
    let mut folders = Vec::new();
    for path in paths {
        let plain = archive_path(path);
        let at = found.at(&plain);
        match (at, path.ends_with('/') || is_tree && matches!(at, Some((_, Kind::Folder)))) {
            (Some((file, Kind::File)), false) => drop(found.files.insert(plain, file)),
            (_, false) => return Err(missing(tree, path)),
            // The path of the folder leads through a symbolic link.
            (Some((folder, Kind::Folder)), true) if tree.path(folder).as_ref() != Ok(&plain) => {
                found.add_entries(&plain, folder)?;
            }
            (_, true) => folders.push(if plain.is_empty() { plain } else { plain + "/" }),
        }
    }
    if !folders.is_empty() {
        let empty = tree.empty_folders().filter(|folder| is_tree && *folder != ROOT);
        for entry in tree.written().chain(empty) {
            let path = tree.path(entry).map_err(|_| too_deep())?;
            let is_inside = |folder: &&String| {
                path.starts_with(*folder) || folder.strip_suffix('/') == Some(&path)
            };
            let Some(folder) = folders.iter().filter(is_inside).max_by_key(|folder| folder.len())
            else {
                continue;
            };
            let is_kept = |target: &&str| {
                is_tree && path.get(folder.len()..).is_some_and(|inside| is_inner(inside, target))
            };
            let link = tree.target(tree.named(entry)).ok().filter(is_kept);
            match link.and_then(|target| target.to_owned().try_into().ok()) {
                Some(target) => drop(others.insert(path, tree::Kind::Link(target))),
                None if tree.list(entry, 0).is_ok() => {
                    drop(others.insert(path, tree::Kind::Folder));
                }
                None if path.starts_with(folder) => found.add(path)?,
                None => {}
            }
        }
    }
    let time = |inode: &Inode| tree.status(*inode).map_or(0, |status| status.times.modified);
    let files = found
        .files
        .iter()
        .map(|(path, inode)| (path.clone(), time(inode), tree::Kind::File((), false)));
    others.retain(|path, _| !found.files.contains_key(path));
    let entries = files.chain(others.into_iter().map(|(path, kind)| (path, 0, kind))).collect();
    let attributes =
        attributes(entries, is_tree).map_err(|message| message.replacen('`', "`/", 1))?;
    Ok((found.files, attributes))
}

/// Returns the message for the files that a program has written beside those that are `saved`, if there are any. Those in
/// `/tmp` count only if the program has no other result.
fn unnamed(tree: &Tree, saved: &Paths, has_result: bool) -> Option<String> {
    let saved: BTreeSet<Inode> = saved.values().copied().collect();
    let is_unsaved = |entry: &Inode| {
        let inode = tree.named(*entry);
        !saved.contains(&inode) && tree.status(inode).is_ok_and(|status| status.kind == Kind::File)
    };
    let paths = tree.written().filter(is_unsaved).filter_map(|entry| tree.path(entry).ok());
    let is_needless = |path: &String| {
        has_result && path.starts_with("tmp/") || path.split('/').any(|name| name == "__pycache__")
    };
    let paths = paths.filter(|path| !is_needless(path));
    let paths: Vec<String> = paths.take(NAMED).map(|path| format!("`/{path}`")).collect();
    (!paths.is_empty()).then(|| unsaved_files(&paths.join(", ")))
}

/// Returns the message for files with some `names` that no output has.
#[must_use]
pub fn unsaved_files(names: &str) -> String {
    format!("the program has written files that no option saves: {names}")
}

/// Returns the message for a link that a tree can neither keep nor replace by a copy.
#[must_use]
pub fn lost_link(path: &str) -> String {
    format!("the link `{path}` leaves its folder, and leads to nothing that can be copied")
}

/// Checks the entries of an output, each of which comes with the time of its last change. Returns their
/// tree, if the output `is_tree`.
///
/// # Errors
/// Returns a message for people if the entries cannot be kept.
pub fn attributes<T: Ord + Copy>(
    entries: Vec<(String, T, tree::Kind<()>)>,
    is_tree: bool,
) -> Result<Option<tree::Tree>, String> {
    let count = check_names(entries.iter().map(|(path, ..)| path.as_str())).map_err(|path| {
        match path.split('/').count() > bounds::DATA_DEPTH {
            true => too_deep(),
            false => format!("the file `{path}` cannot be kept because of its name"),
        }
    })?;
    if !is_tree {
        return Ok(None);
    }
    let tree = tree::Tree::of_output(entries).ok_or_else(too_long_path)?;
    // The tree and the end of standard error need entries in the index, too.
    let fits = count + 2 <= bounds::DATA_FILES && tree.to_end().len() <= INDEX_BYTES;
    if fits { Ok(Some(tree)) } else { Err(too_many_files()) }
}

/// Output files that were found so far. Each link among them stands for a copy of
/// its target.
struct Found<'a> {
    tree: &'a Tree,
    /// True if no link may be left out.
    is_tree: bool,
    files: Paths,
    /// Number of the paths that were examined. A few links can make any number of paths.
    seen: usize,
    /// Total length of these paths, in bytes.
    path_bytes: usize,
}

impl Found<'_> {
    /// Returns the node to which a path leads, and its kind.
    fn at(&self, path: &str) -> Option<(Inode, Kind)> {
        let inode = self.tree.find(ROOT, path).ok()?;
        Some((inode, self.tree.status(inode).ok()?.kind))
    }

    /// Adds the file at a path, or all files in the folder there. Leaves out devices, links that
    /// lead nowhere, and links to a folder that the path has passed already.
    fn add(&mut self, path: String) -> Result<(), String> {
        self.seen += 1;
        self.path_bytes += path.len();
        // The end of standard error needs an entry in the index, too.
        let count = self.seen.max(self.files.len() + 1);
        if count >= bounds::DATA_FILES || self.path_bytes > INDEX_BYTES / 2 {
            return Err(too_many_files());
        }
        match self.at(&path) {
            Some((file, Kind::File)) => drop(self.files.insert(path, file)),
            Some((folder, Kind::Folder)) if folder != ROOT => {
                let mut above = path.match_indices('/').map(|(at, _)| &path[..at]);
                if !above.any(|above| self.tree.find(ROOT, above) == Ok(folder)) {
                    return self.add_entries(&path, folder);
                } else if self.is_tree {
                    return Err(lost_link(&path));
                }
            }
            _ if self.is_tree => return Err(lost_link(&path)),
            _ => {}
        }
        Ok(())
    }

    /// Adds all files in the folder at a path.
    fn add_entries(&mut self, path: &str, folder: Inode) -> Result<(), String> {
        if path.split('/').count() >= bounds::DATA_DEPTH {
            return Err(too_deep());
        }
        let mut entries = self.tree.list(folder, 0).into_iter().flatten();
        entries.try_for_each(|(_, name)| self.add(format!("{path}/{name}")))
    }
}

/// Returns the message for an output with too many files.
#[must_use]
pub fn too_many_files() -> String {
    format!(
        "the program has written too many files: a chunk returns at most {} files and folders, \
         with {} MiB of paths",
        bounds::DATA_FILES - 2,
        (INDEX_BYTES / 2) >> 20
    )
}

fn too_deep() -> String {
    format!(
        "the program has written a file too deep in folders: a path has at most {} parts",
        bounds::DATA_DEPTH
    )
}

/// Returns the message for an output with too long a path.
#[must_use]
pub fn too_long_path() -> String {
    format!("the path of a file is too long to be kept: it may have {} bytes", bounds::PATH_BYTES)
}

/// Returns the message for a file that the program should have written.
fn missing(tree: &Tree, path: &str) -> String {
    let others = tree.written().filter_map(|inode| tree.path(inode).ok());
    let others: Vec<String> = others.take(NAMED).map(|path| format!("`/{path}`")).collect();
    let but = if others.is_empty() { "" } else { ", but " };
    format!("the program has not written the file `{path}`{but}{}", others.join(", "))
}

/// Appends an archive to what a program has printed, if there are files or `errors`, the end of
/// standard error. `files` are paths with lengths, `attributes` is their tree, and `add` appends
/// the content of one. Standard error is left out if it does not fit.
///
/// # Errors
/// Returns the error of `add`, or an error if a path or the output is too long.
pub fn with_archive(
    mut output: Collector,
    files: Vec<(String, u64)>,
    attributes: Option<tree::Tree>,
    add: impl Fn(&mut Collector, &str, u64) -> Result<(), ChunkError>,
    mut errors: &[u8],
) -> Result<Output, ChunkError> {
    let printed = output.len();
    let most = output.most;
    let count = files.len();
    let all_errors = errors;
    let stderr = || String::from_utf8_lossy(all_errors).into_owned();
    let entry = |(path, len): (String, u64)| match ArchivePath::try_from(path) {
        Ok(path) => Ok(ArchiveEntry { path, len }),
        Err(_) => {
            let message = too_long_path();
            Err(ChunkError::OutFile { message, stderr: stderr() })
        }
    };
    let mut index = Index(files.into_iter().map(entry).collect::<Result<_, _>>()?);
    let attributes = attributes.map(|tree| tree.to_end()).unwrap_or_default();
    if !attributes.is_empty() {
        index.0.push(entry((ATTRIBUTES.to_owned(), attributes.len() as u64))?);
    }
    let total = |index: &Index| {
        let files = index.0.iter().fold(printed, |sum, entry| sum.saturating_add(entry.len));
        files.saturating_add(index.to_end().len() as u64 + TAIL_BYTES)
    };
    if !errors.is_empty() {
        index.0.push(entry((STDERR.to_owned(), errors.len() as u64))?);
        if total(&index) > most {
            index.0.pop();
            errors = &[];
        }
    }
    if !index.0.is_empty() || is_ambiguous(&output.rest) {
        if total(&index) > most {
            return Err(ChunkError::OutputTooLarge { bytes: most, stderr: stderr() });
        }
        for entry in &index.0[..count] {
            add(&mut output, entry.path.as_str(), entry.len)?;
        }
        output.extend(&[&attributes, errors, &index.to_end(), &to_tail(printed)].concat());
    }
    let met_limit = errors.len() < all_errors.len();
    Ok(Output { passed: output.passed, bytes: output.rest.into(), printed, met_limit })
}

#[cfg(test)]
mod tests {
    use essaim_jobs::output::archive_range;

    use super::super::tree::Mode;
    use super::*;
    use crate::input::Input;
    use crate::progress::Progress;
    use crate::{ChunkSpec, Sink, Stdin, Stdio};

    fn job(out_files: &[&str]) -> ProgramSpec {
        let out_files = out_files.iter().map(|path| (*path).to_owned()).collect();
        ProgramSpec { out_files, ..ProgramSpec::default() }
    }

    /// Returns a program that has written files with the given paths and contents, and a text to
    /// standard error.
    fn ended(job: &ProgramSpec, files: &[(&str, &str)], stderr: &str) -> Guest {
        let stdio = Stdio::new(
            Stdin::Bytes(Bytes::new()),
            Sink::Output(crate::Collector::new(u64::MAX, None)),
        );
        let mut guest = Guest::new(job, ChunkSpec::map(0), stdio, u64::MAX, Progress::default());
        guest.stdio.write_stderr(stderr.as_bytes());
        let mode = Mode { create: true, write: true, ..Mode::default() };
        for (path, content) in files {
            let file = guest.files.tree().open(ROOT, path, mode).unwrap();
            guest.files.tree().write(file, content.as_bytes(), 0).unwrap();
        }
        guest
    }

    /// Returns what a program has printed, and the files in its output.
    fn parts(output: &Output) -> (&str, Vec<(String, &str)>) {
        let read = |at: u64, len: u64| Ok(output.bytes.slice(at as usize..(at + len) as usize));
        let range = archive_range(output.bytes.len() as u64, read).unwrap();
        let range = range.map_or(output.bytes.len()..output.bytes.len(), |range| {
            range.start as usize..range.end as usize
        });
        assert_eq!(range.start as u64, output.printed);
        let text = |bytes| std::str::from_utf8(bytes).unwrap();
        let printed = text(&output.bytes[..range.start]);
        let archive = &output.bytes[range];
        if archive.is_empty() {
            return (printed, Vec::new());
        }
        let read = |at: u64, len: u64| {
            Ok(Bytes::copy_from_slice(&archive[at as usize..(at + len) as usize]))
        };
        let Index(entries) = Index::read(archive.len() as u64, read).unwrap();
        let mut at = 0;
        let file = |entry: ArchiveEntry| {
            at += entry.len as usize;
            (entry.path.as_str().to_owned(), text(&archive[at - entry.len as usize..at]))
        };
        (printed, entries.into_iter().map(file).collect())
    }

    fn of(guest: &mut Guest, job: &ProgramSpec, printed: &str) -> Result<Output, ChunkError> {
        let mut output = Collector::new(job.limits.output_bytes, None);
        assert!(output.add(printed.as_bytes()));
        Output::of(guest, job, Role::Map, output)
    }

    #[test]
    fn wanted_files_and_standard_error_follow_what_was_printed() {
        let job = job(&["/out.txt", "./tmp/"]);
        let files = [("tmp/b", "two"), ("out.txt", "one"), ("tmp/a", "three"), ("other", "no")];
        let output = of(&mut ended(&job, &files, "oops"), &job, "text").unwrap();
        let [one, two, three, oops] = [
            ("out.txt".to_owned(), "one"),
            ("tmp/b".to_owned(), "two"),
            ("tmp/a".to_owned(), "three"),
            (STDERR.to_owned(), "oops"),
        ];
        assert_eq!(parts(&output), ("text", vec![one, three, two, oops]));
        // Only a map has output files.
        let output =
            Output::of(&mut ended(&job, &files, ""), &job, Role::Combine, Collector::new(0, None));
        let output = output.unwrap();
        assert!(output.bytes.is_empty());
    }

    #[test]
    fn a_file_that_the_job_does_not_name_is_a_failure_unless_it_is_temporary() {
        let job = ProgramSpec { keeps_rest: true, ..job(&["/out/"]) };
        let failure = |path, printed| match of(&mut ended(&job, &[(path, "x")], ""), &job, printed)
        {
            Err(ChunkError::OutFile { message, .. }) => Some(message),
            other => other.map(|_| None).unwrap(),
        };
        assert!(failure("other", "text").unwrap().contains("`/other`"));
        assert!(failure("tmp/only", "").unwrap().contains("`/tmp/only`"));
        assert_eq!(failure("tmp/scratch", "text"), None);
    }

    #[test]
    fn an_output_without_more_is_what_was_printed() {
        let job = job(&["/tmp/"]);
        assert_eq!(&of(&mut ended(&job, &[], ""), &job, "text").unwrap().bytes[..], b"text");
        let odd = of(&mut ended(&job, &[], ""), &job, "\x1e+files\n").unwrap();
        assert_eq!(parts(&odd), ("\x1e+files\n", vec![]));
    }

    #[test]
    fn files_count_for_the_limit_on_the_output_and_standard_error_gives_way() {
        let mut job = job(&["/out"]);
        let whole = of(&mut ended(&job, &[("out", "content")], ""), &job, "text").unwrap();
        job.limits.output_bytes = whole.bytes.len() as u64;
        let noisy = of(&mut ended(&job, &[("out", "content")], "oops"), &job, "text").unwrap();
        assert_eq!(noisy.bytes, whole.bytes);
        assert!(noisy.met_limit && !whole.met_limit);
        let mut guest = ended(&job, &[("out", "content")], "");
        let file = guest.files.tree().find(ROOT, "out").unwrap();
        // The zeros take no memory.
        guest.files.tree().set_len(file, 1 << 50).unwrap();
        assert!(matches!(of(&mut guest, &job, ""), Err(ChunkError::OutputTooLarge { .. })));
    }

    #[test]
    fn the_input_is_an_output_only_by_its_name_or_if_it_was_changed() {
        let input = |job: &ProgramSpec| {
            let mut guest = ended(job, &[], "");
            let bytes = Input::Bytes(Bytes::from_static(b"a photo"));
            guest.add_input(crate::Given::file("/home/bee.jpg", bytes)).unwrap();
            guest
        };
        let named = job(&["/home/bee.jpg"]);
        let all = job(&["/"]);
        let file = |content| vec![("home/bee.jpg".to_owned(), content)];
        let output = of(&mut input(&named), &named, "").unwrap();
        assert_eq!(parts(&output).1, file("a photo"));
        assert!(of(&mut input(&all), &all, "").unwrap().bytes.is_empty());
        let mut guest = input(&all);
        let photo = guest.files.tree().find(ROOT, "home/bee.jpg").unwrap();
        guest.files.tree().write(photo, b"A", 0).unwrap();
        assert_eq!(parts(&of(&mut guest, &all, "").unwrap()).1, file("A photo"));
        let mut guest = input(&all);
        guest.files.tree().rename(ROOT, "home/bee.jpg", ROOT, "tmp/ant.jpg").unwrap();
        let renamed = [("tmp/ant.jpg".to_owned(), "a photo")];
        assert_eq!(parts(&of(&mut guest, &all, "").unwrap()).1, renamed);
    }

    /// Returns the output files of a program that has written `tmp/file` and made symbolic links,
    /// each from its path and its target.
    fn with_links(wanted: &str, links: &[(&str, &str)]) -> Result<Vec<String>, ChunkError> {
        let job = job(&[wanted]);
        let mut guest = ended(&job, &[("tmp/file", "content")], "");
        let tree = guest.files.tree();
        for (path, target) in links {
            let folder = path.rsplit_once('/').map_or(".", |(folder, _)| folder);
            let _ = tree.create_folder(ROOT, folder);
            tree.create_link(target, ROOT, path).unwrap();
        }
        let output = of(&mut guest, &job, "")?;
        let files = parts(&output).1;
        assert!(files.iter().all(|(_, content)| *content == "content"), "{files:?}");
        Ok(files.into_iter().map(|(path, _)| path).collect())
    }

    #[test]
    fn a_link_is_kept_as_a_copy_of_its_target() {
        assert_eq!(with_links("/out", &[("out", "tmp/file")]).unwrap(), ["out"]);
        assert_eq!(with_links("/out/", &[("out", "tmp")]).unwrap(), ["out/file"]);
        let links = [
            ("out/file", "../tmp/file"),
            ("out/folder", "../tmp"),
            ("out/device", "../dev/zero"),
            ("out/nowhere", "missing"),
            ("out/outside", "../../etc/passwd"),
            ("out/loop", "loop"),
            ("out/root", ".."),
            ("tmp/back", "../out"),
        ];
        assert_eq!(with_links("/out/", &links).unwrap(), ["out/file", "out/folder/file"]);
        for missing in ["/out/device", "/out/nowhere", "/out/outside", "/out/loop"] {
            assert!(matches!(with_links(missing, &links), Err(ChunkError::OutFile { .. })));
        }
    }

    #[test]
    fn a_few_links_that_make_a_billion_paths_are_too_many_files() {
        let link = |n: u32| (format!("{}/{n}", n / 10), format!("../{}", n / 10 + 1));
        let links: Vec<_> = (0..90).map(link).collect();
        let links: Vec<_> = links.iter().map(|(path, target)| (&**path, &**target)).collect();
        let failure = with_links("/0/", &links);
        let is_many = |message: &str| message.contains("too many files");
        assert!(matches!(failure, Err(ChunkError::OutFile { message, .. }) if is_many(&message)));
    }

    #[test]
    fn missing_files_and_unsafe_names_are_failures() {
        let message = |path: &str, file: &str| {
            let job = job(&[path]);
            match of(&mut ended(&job, &[(file, "")], "oops"), &job, "") {
                Err(ChunkError::OutFile { message, stderr }) if stderr == "oops" => message,
                _ => panic!("{path} is no failure"),
            }
        };
        let missing = message("/out", "other");
        assert_eq!(missing, "the program has not written the file `/out`, but `/other`");
        assert!(message("/tmp", "other").contains("not written"), "a folder is no file");
        assert!(message("/", r"a\b").contains("because of its name"));
    }
}
