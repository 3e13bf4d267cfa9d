//! Way from a path of a program to its place on this machine. The kernel would follow links into the files of this machine, so
//! the tracer follows all of them itself (path_resolution(7)).

use std::ffi::OsStr;
use std::fs::{self, Metadata};
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::io::{Errno, Result};

use super::super::super::files::errno;
use super::super::calls::Follow;
use super::super::tracee::Tracee;
use super::Call;
use crate::attributes::Form;
use crate::viewing::{Found, Original, TracedRoot};

/// Maximum number of the links on the way of a path, as in Linux.
const LINKS: usize = 40;
/// End of the target of a link in `/proc` whose file has lost its name.
const DELETED: &[u8] = b" (deleted)";

/// Entry at a path.
#[derive(Debug)]
pub(super) enum Entry {
    Missing,
    /// Entry of the other machine, which need not be at its place yet.
    Original(Arc<Original>),
    /// Entry that is at its place.
    Local(Metadata),
}

/// End of the way of a path.
#[derive(Debug)]
pub(super) struct Resolved {
    /// Path as the program would name it, without links.
    pub(super) path: PathBuf,
    pub(super) entry: Entry,
    /// Last bytes of the given path that matter to the kernel, if it ends in a slash or a dot.
    pub(super) ending: &'static str,
}

/// Returns the rest of a path that is `folder` or lies in it. The rest is empty, or begins with a slash.
fn inside<'a>(path: &'a Path, folder: &Path) -> Option<&'a OsStr> {
    let rest = path.as_os_str().as_bytes().strip_prefix(folder.as_os_str().as_bytes())?;
    matches!(rest, [] | [b'/', ..]).then_some(OsStr::from_bytes(rest))
}

fn joined(folder: &Path, rest: &OsStr) -> PathBuf {
    let mut path = folder.as_os_str().to_owned();
    path.push(rest);
    path.into()
}

/// Returns the process in whose folder of `/proc` a path lies.
fn process_of(path: &Path) -> Option<Tracee> {
    let number = path.strip_prefix("/proc").ok()?.iter().next()?;
    number.to_str()?.parse().ok().map(Tracee)
}

impl TracedRoot {
    /// Returns the place of a path, if it is not in the tree.
    pub(in super::super) fn shown_place(&self, path: &Path) -> Option<PathBuf> {
        self.shown.iter().find_map(|(place, shown)| Some(joined(place, inside(path, shown)?)))
    }

    pub(super) fn place_in_tree(&self, path: &Path) -> PathBuf {
        joined(&self.folder, path.as_os_str())
    }

    /// Returns the place on this machine of a path without links.
    pub(in super::super) fn place(&self, path: &Path) -> PathBuf {
        self.shown_place(path).unwrap_or_else(|| self.place_in_tree(path))
    }

    /// Returns the path under which a program sees a place.
    pub(super) fn seen_as(&self, place: PathBuf) -> PathBuf {
        if let Some(rest) = inside(&place, &self.folder) {
            return if rest.is_empty() { "/".into() } else { rest.into() };
        }
        let shown =
            self.shown.iter().find_map(|(at, shown)| Some(joined(shown, inside(&place, at)?)));
        shown.unwrap_or(place)
    }

    fn entry(&self, path: &Path) -> Result<Entry> {
        let place = match self.shown_place(path) {
            Some(place) => place,
            None => match self.tree.look(path).map_err(errno)? {
                Found::Nothing => return Ok(Entry::Missing),
                Found::Original(original) => return Ok(Entry::Original(original)),
                Found::OnDisk => self.place_in_tree(path),
            },
        };
        match fs::symlink_metadata(place).map_err(errno) {
            Err(Errno::NOENT) => Ok(Entry::Missing),
            about => about.map(Entry::Local),
        }
    }
}

impl Entry {
    /// Returns the type of the entry, unless it is missing, or is a device, a pipe or a socket.
    pub(super) fn form(&self) -> Option<Form> {
        match self {
            Entry::Missing => None,
            Entry::Original(original) => Some(original.attributes.form),
            Entry::Local(about) => crate::attributes::Attributes::of(about).map(|found| found.form),
        }
    }

    /// Checks that a path can lead on through this entry.
    fn check_passage(&self) -> Result<()> {
        let mode = match self {
            Entry::Missing => return Err(Errno::NOENT),
            _ if self.form() != Some(Form::Folder) => return Err(Errno::NOTDIR),
            Entry::Original(original) => original.attributes.mode.into(),
            Entry::Local(about) => about.mode(),
        };
        if mode & 0o100 == 0 { Err(Errno::ACCESS) } else { Ok(()) }
    }
}

impl Call<'_> {
    /// Returns the link in `/proc` to an open file of the calling thread, or to its working folder.
    pub(super) fn link_to(&self, file: i32) -> PathBuf {
        match file {
            libc::AT_FDCWD => format!("/proc/{}/cwd", self.tracee.0).into(),
            _ => format!("/proc/{}/fd/{file}", self.tracee.0).into(),
        }
    }

    /// Returns the target of a link, as the program is to see it.
    pub(super) fn target(&self, link: &Path, entry: &Entry) -> Result<PathBuf> {
        if let Entry::Original(original) = entry {
            return original.target.clone().ok_or(Errno::INVAL);
        } else if link == Path::new("/proc/self") {
            return Ok(self.tracee.leader().0.to_string().into());
        } else if link == Path::new("/proc/thread-self") {
            return Ok(format!("{}/task/{}", self.tracee.leader().0, self.tracee.0).into());
        }
        let read = || fs::read_link(self.root.place(link)).map_err(errno);
        let Some(process) = process_of(link) else { return read() };
        // The tracer could read the links of its own process, which the program must not.
        let image = self.images.get(&process).ok_or(Errno::ACCESS)?;
        if link.ends_with("exe") {
            Ok(image.program.clone())
        } else {
            Ok(self.root.seen_as(read()?))
        }
    }

    /// Returns the path of an open file or of the working folder, unless it has none, as a pipe or a removed file.
    pub(super) fn path_of_open(&self, file: i32) -> Result<Option<PathBuf>> {
        let place = fs::read_link(self.link_to(file)).map_err(|_| Errno::BADF)?;
        Ok(Some(self.root.seen_as(place)).filter(|path| self.is_name(path)))
    }

    /// True if the target of a link in the folder of a process names its file.
    fn is_name(&self, target: &Path) -> bool {
        let is_marked = target.as_os_str().as_bytes().ends_with(DELETED);
        target.is_absolute() && (!is_marked || self.root.place(target).symlink_metadata().is_ok())
    }

    /// Follows a path that begins at the open `folder`, unless it is absolute. Only its last entry may be missing.
    pub(super) fn resolve(&self, folder: i32, given: &[u8], follows: Follow) -> Result<Resolved> {
        if given.is_empty() {
            return Err(Errno::NOENT);
        }
        let ending = match given.rsplit(|byte| *byte == b'/').find(|name| !name.is_empty()) {
            Some(b"." | b"..") => "/.",
            _ if given.ends_with(b"/") => "/",
            _ => "",
        };
        let has_flag = |at: usize, flag: i32| self.arguments[at] as i32 & flag != 0;
        let follows_last = match follows {
            Follow::Never => false,
            _ if !ending.is_empty() => true,
            Follow::Always => true,
            Follow::Slash => false,
            Follow::UnlessFlag(at, flag) => !has_flag(at, flag),
            Follow::IfFlag(at, flag) => has_flag(at, flag),
        };
        let mut path = PathBuf::from("/");
        if !given.starts_with(b"/") {
            match self.path_of_open(folder)? {
                Some(start) => path = start,
                // The kernel finds the folder, although it has been removed.
                None if given == b"." => return self.behind(self.link_to(folder), ending),
                None => {
                    return Err(self
                        .behind(self.link_to(folder), "")?
                        .entry
                        .check_passage()
                        .err()
                        .unwrap_or(Errno::NOENT));
                }
            }
        }
        let mut entry = self.root.entry(&path)?;
        let mut rest = given.to_vec();
        let mut at = 0;
        let mut links = 0;
        while at < rest.len() {
            let name = rest[at..].split(|byte| *byte == b'/').next().unwrap_or_default();
            let end = at + name.len();
            at = end + 1;
            if name.is_empty() {
                continue;
            }
            entry.check_passage()?;
            match name {
                b"." => continue,
                b".." => _ = path.pop(),
                _ if name.len() > libc::NAME_MAX as usize => return Err(Errno::NAMETOOLONG),
                _ => path.push(OsStr::from_bytes(name)),
            }
            entry = self.root.entry(&path)?;
            let is_last = rest[end..].iter().all(|byte| *byte == b'/');
            if entry.form() != Some(Form::Link) || is_last && !follows_last {
                continue;
            }
            links += 1;
            if links > LINKS {
                return Err(Errno::LOOP);
            }
            let target = self.target(&path, &entry)?;
            if process_of(&path).is_some() && !self.is_name(&target) {
                return if is_last { self.behind(path, ending) } else { Err(Errno::NOTDIR) };
            }
            path.pop();
            if target.is_absolute() {
                path = "/".into();
            }
            entry = self.root.entry(&path)?;
            rest = [&target.into_os_string().into_vec(), &rest[end..]].concat();
            at = 0;
        }
        let needs_folder = follows_last && rest.ends_with(b"/");
        if needs_folder && !matches!(entry, Entry::Missing) && entry.form() != Some(Form::Folder) {
            return Err(Errno::NOTDIR);
        }
        Ok(Resolved { path, entry, ending })
    }

    /// Returns the end of a way at a link in `/proc` that only the kernel can follow.
    pub(super) fn behind(&self, link: PathBuf, ending: &'static str) -> Result<Resolved> {
        let entry = Entry::Local(fs::metadata(&link).map_err(errno)?);
        Ok(Resolved { path: link, entry, ending })
    }

    /// Returns the end of the way to an open file, or to the working folder.
    pub(super) fn resolve_open(&self, file: i32) -> Result<Resolved> {
        match self.path_of_open(file)? {
            Some(path) => Ok(Resolved { entry: self.root.entry(&path)?, path, ending: "" }),
            None => self.behind(self.link_to(file), ""),
        }
    }
}

impl Resolved {
    /// True if the path is that of the list of a process's mappings, which names places.
    pub(super) fn is_list_of_mappings(&self) -> bool {
        process_of(&self.path).is_some()
            && (self.path.ends_with("maps") || self.path.ends_with("smaps"))
    }

    /// Returns the process in whose folder of `/proc` the path lies.
    pub(super) fn process(&self) -> Option<Tracee> {
        process_of(&self.path)
    }
}
