//! Output files in the own folder of a chunk whose processes have all ended. As in WebAssembly, a link stands
//! for a copy of its target, unless a tree keeps it. The caller has the rights of the program, so no link leads to what
//! that could not have read.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use essaim_jobs::logs::{LOG_BYTES, Piece};
use essaim_jobs::output::archive_path;
use essaim_jobs::tree::{Kind, Tree, is_inner};
use essaim_jobs::{bounds, encode};
use essaim_os::file::{AtOffset, Attributes, Form, is_executable};
use essaim_wasi::{ProgramSpec, attributes, lost_link, too_long_path, too_many_files};

use super::OwnFolder;

/// Names of the folders in which programs keep caches, and of the file that marks any other such folder.
const CACHES: [&str; 2] = ["__pycache__", ".cache"];
const CACHE_TAG: &str = "CACHEDIR.TAG";
/// Maximum number of written files that a message names.
const NAMED: usize = 3;

/// Length of each file in bytes, by its path in the archive of the output.
pub type Files = BTreeMap<String, u64>;

/// Empty folders and inner links, by their paths.
type Others = BTreeMap<String, Kind<()>>;

/// Finds the output files of a job, those that the program has written in the folders among them, and
/// the rest if the job keeps that. Also returns their tree, if the job has one, or if the rest needs
/// one. Returns a message for people if a file is missing or cannot be kept.
pub(super) fn find(own: &OwnFolder, job: &ProgramSpec) -> Result<(Files, Option<Tree>), String> {
    let mut files = Files::new();
    let mut others = Others::new();
    for path in &job.out_files {
        let plain = archive_path(path);
        if path.ends_with('/') || job.has_trees && own.folder.join(&plain).is_dir() {
            add_written(own, path, &mut files, job.has_trees.then_some(&mut others))?;
        } else if let Some(about) =
            fs::metadata(own.folder.join(&plain)).ok().filter(|about| about.is_file())
        {
            files.insert(plain, about.len());
        } else {
            let but = written(own).map(|others| format!(", but {others}"));
            return Err(format!(
                "the program has not written the file `{path}`{}",
                but.unwrap_or_default()
            ));
        }
    }
    let has_rest = job.keeps_rest && add_rest(own, job, &mut files, &mut others)?;
    let file = |path: &String| {
        let about = fs::metadata(own.folder.join(path)).ok();
        let kind = Kind::File((), about.as_ref().is_some_and(is_executable));
        (path.clone(), about.and_then(|about| about.modified().ok()), kind)
    };
    others.retain(|path, _| !files.contains_key(path));
    // A folder whose files were all given is returned as an empty one. Inner folders come first.
    for folder in folders(own, job).into_iter().rev() {
        if !files.keys().chain(others.keys()).any(|path| Path::new(path).starts_with(&folder)) {
            others.insert(folder, Kind::Folder);
        }
    }
    let entries =
        files.keys().map(file).chain(others.into_iter().map(|(path, kind)| (path, None, kind)));
    attributes(entries.collect(), job.has_trees || has_rest).map(|tree| (files, tree))
}

/// Returns the folders that a job returns with their trees, except the working folder.
pub(super) fn folders(own: &OwnFolder, job: &ProgramSpec) -> BTreeSet<String> {
    let paths = job
        .out_files
        .iter()
        .filter(|path| job.has_trees && !path.ends_with('/'))
        .map(|path| archive_path(path));
    paths.filter(|path| !path.is_empty() && own.folder.join(path).is_dir()).collect()
}

/// Names the first of some paths, unless there are none.
pub(super) fn some_of<'a>(mut paths: impl Iterator<Item = &'a str>) -> Option<String> {
    let name = |path: &str| format!("`{}`", bounds::cut(path.to_owned(), bounds::NAME_BYTES));
    let named: Vec<String> = paths.by_ref().take(NAMED).map(name).collect();
    let more = if paths.next().is_some() { " and more" } else { "" };
    (!named.is_empty()).then(|| named.join(", ") + more)
}

/// Adds all that the program has written beside its output files, except for caches, its checkpoint, and links that leave
/// its folder or lead to its inputs. Returns true if there is any.
fn add_rest(
    own: &OwnFolder,
    job: &ProgramSpec,
    files: &mut Files,
    others: &mut Others,
) -> Result<bool, String> {
    let named = job.out_files.iter().chain(job.program.checkpoint());
    let mut covered: BTreeSet<PathBuf> = named.map(|path| archive_path(path).into()).collect();
    // A saved link stands for its target.
    let root = own.folder.canonicalize().unwrap_or_default();
    let real = |path: &String| {
        Some(root.join(path).canonicalize().ok()?.strip_prefix(&root).ok()?.to_owned())
    };
    covered.extend(files.keys().filter_map(real));
    let count = files.len() + others.len();
    let mut left = vec![PathBuf::new()];
    while let Some(path) = left.pop() {
        let whole = root.join(&path);
        let is_wanted = !covered.contains(&path) && !own.is_given(&path);
        let Some(found) = Attributes::at(&whole).filter(|_| is_wanted) else { continue };
        let name =
            || path.to_str().map(str::to_owned).ok_or_else(|| bad_name(&path.to_string_lossy()));
        match found.form {
            Form::File => drop(files.insert(name()?, found.len)),
            Form::Link if own.leads_to_given(&path) => {}
            Form::Link => {
                let name = name()?;
                let target = fs::read_link(&whole).unwrap_or_default();
                let target = target.to_str().filter(|target| is_inner(&name, target));
                if let Some(target) = target.and_then(|target| target.to_owned().try_into().ok()) {
                    others.insert(name, Kind::Link(target));
                }
            }
            Form::Folder if path != Path::new("") && is_cache(&whole) => {}
            Form::Folder => {
                let unread =
                    |error| format!("the folder `{}` cannot be read: {error}", path.display());
                let before = left.len();
                for entry in fs::read_dir(&whole).map_err(unread)? {
                    left.push(path.join(entry.map_err(unread)?.file_name()));
                }
                if left.len() == before && !own.has_had(&path) {
                    others.insert(name()?, Kind::Folder);
                }
            }
        }
        if files.len() + others.len() >= bounds::DATA_FILES {
            return Err(too_many_files());
        }
    }
    Ok(files.len() + others.len() > count)
}

fn is_cache(folder: &Path) -> bool {
    CACHES.iter().any(|name| folder.ends_with(name)) || folder.join(CACHE_TAG).exists()
}

/// Returns the [permissions](essaim_jobs::output::MODES) of some paths and of their folders, unless all are the usual ones.
pub(super) fn modes<'a>(own: &OwnFolder, paths: impl Iterator<Item = &'a str>) -> Option<Vec<u8>> {
    let paths: BTreeSet<&Path> = paths.flat_map(|path| Path::new(path).ancestors()).collect();
    let unusual = |path: &Path| {
        let Attributes { form, mode, .. } =
            Attributes::of(&own.folder.join(path).metadata().ok()?)?;
        let is_usual = mode == 0o755 || form == Form::File && mode == 0o644;
        let name = path.to_str().filter(|name| !name.is_empty() && !is_usual)?;
        Some((name.to_owned(), mode))
    };
    let modes: BTreeMap<String, u16> = paths.into_iter().filter_map(unusual).collect();
    (!modes.is_empty()).then(|| encode(&modes))
}

/// Names some of the files that the program has written.
fn written(own: &OwnFolder) -> Option<String> {
    let mut files = Files::new();
    let _ = add_written(own, "", &mut files, None);
    some_of(files.keys().map(String::as_str))
}

/// Returns the end of a log file as a piece of `stream`, if the program has written one.
pub(super) fn end_of(own: &OwnFolder, path: &str, stream: u8) -> Option<Piece> {
    let path = own.folder.join(archive_path(path));
    let len = fs::metadata(&path).ok().filter(|about| about.is_file())?.len();
    let at = len.saturating_sub(LOG_BYTES as u64);
    let mut bytes = vec![0; (len - at) as usize];
    fs::File::open(path).ok()?.read_exact_at(&mut bytes, at).ok()?;
    Some(Piece { stream, at, bytes: bytes.into() })
}

/// Adds the files that the program has written in a folder. Leaves out devices, links that lead
/// nowhere, and links to a folder that contains them. `others` gets empty folders and inner links;
/// with it, no link may be left out, unless the folder is collected: its path then ends with a slash.
fn add_written(
    own: &OwnFolder,
    root: &str,
    files: &mut Files,
    mut others: Option<&mut Others>,
) -> Result<(), String> {
    let is_collected = root.ends_with('/');
    let root = &archive_path(root);
    let mut left = vec![PathBuf::from(root)];
    let mut seen = 0;
    let name = |path: &Path| {
        path.to_str().map(str::to_owned).ok_or_else(|| bad_name(&path.to_string_lossy()))
    };
    while let Some(folder) = left.pop() {
        let whole = own.folder.join(&folder);
        let Ok(real) = whole.canonicalize().map(|real| real.is_dir().then_some(real)) else {
            continue;
        };
        let Some(real) = real else { continue };
        let unread = |error| format!("the folder `{}` cannot be read: {error}", folder.display());
        let mut entries = fs::read_dir(&whole).map_err(unread)?.peekable();
        if let Some(others) = &mut others
            && entries.peek().is_none()
            && folder != Path::new("")
        {
            others.insert(name(&folder)?, Kind::Folder);
        }
        for entry in entries {
            let path = folder.join(entry.map_err(unread)?.file_name());
            let is_given = own.is_given(&path);
            seen += usize::from(!is_given);
            // The end of standard error needs an entry in the index, too.
            if seen.max(files.len()) + 1 >= bounds::DATA_FILES {
                return Err(too_many_files());
            }
            let whole = own.folder.join(&path);
            let inner = || {
                let inside = path.strip_prefix(root).ok()?;
                let target = fs::read_link(&whole).ok()?;
                let is_kept =
                    |target: &&str| inside.to_str().is_some_and(|inside| is_inner(inside, target));
                // Behind a link that was followed, the steps up would lead elsewhere.
                let is_direct = own.folder.canonicalize().ok()?.join(&folder) == real;
                if !is_direct {
                    return None;
                }
                target.to_str().filter(is_kept)?.to_owned().try_into().ok()
            };
            if let Some(others) = &mut others
                && let Some(target) = inner()
                && (is_given || !is_collected || !own.leads_to_given(&path))
            {
                others.extend((!is_given).then_some((name(&path)?, Kind::Link(target))));
                continue;
            }
            let is_above =
                |whole: &Path| whole.canonicalize().is_ok_and(|above| real.starts_with(above));
            match fs::metadata(&whole) {
                Ok(about) if about.is_file() && !is_given => {
                    files.insert(name(&path)?, about.len());
                }
                Ok(about) if about.is_dir() && !is_above(&whole) => left.push(path),
                Err(error) if error.kind() == ErrorKind::InvalidFilename => {
                    return Err(too_long_path());
                }
                _ if others.is_some() && !is_collected && !is_given && whole.is_symlink() => {
                    return Err(lost_link(&name(&path)?));
                }
                _ => {}
            }
        }
    }
    Ok(())
}

fn bad_name(path: &str) -> String {
    format!("the file `{path}` cannot be kept because of its name")
}
