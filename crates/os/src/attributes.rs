//! Attributes of files in a form that can travel to another machine.

use std::fs::{self, File, Metadata};
use std::io;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

/// Type of an entry of a folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Form {
    /// Regular file.
    File,
    /// Folder.
    Folder,
    /// Symbolic link.
    Link,
}

/// Time as the number of nanoseconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Moment(pub i64);

/// Attributes of a file, a folder or a link. Any change of a file changes them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Attributes {
    /// Type of the entry.
    pub form: Form,
    /// Permissions of the owner, the group and the others, as on Unix.
    pub mode: u16,
    /// Length in bytes.
    pub len: u64,
    /// Time of the last write, which any program can set.
    pub modified: Moment,
    /// Time of the last change, which no program can set.
    pub changed: Moment,
}

impl From<SystemTime> for Moment {
    fn from(time: SystemTime) -> Moment {
        let nanos = |span: Duration| i64::try_from(span.as_nanos()).unwrap_or(i64::MAX);
        Moment(time.duration_since(UNIX_EPOCH).map_or_else(|early| -nanos(early.duration()), nanos))
    }
}

impl From<Moment> for SystemTime {
    fn from(Moment(nanos): Moment) -> SystemTime {
        let span = Duration::from_nanos(nanos.unsigned_abs());
        if nanos < 0 { UNIX_EPOCH - span } else { UNIX_EPOCH + span }
    }
}

impl Attributes {
    /// Converts metadata. Returns `None` for devices, pipes and sockets.
    pub fn of(about: &Metadata) -> Option<Attributes> {
        let form = match about.file_type() {
            kind if kind.is_file() => Form::File,
            kind if kind.is_dir() => Form::Folder,
            kind if kind.is_symlink() => Form::Link,
            _ => return None,
        };
        let modified = Moment::from(about.modified().ok()?);
        let changed = changed(about).unwrap_or(modified);
        Some(Attributes { form, mode: mode(about), len: about.len(), modified, changed })
    }

    /// Returns the attributes of the entry at a path, which may be a link.
    pub fn at(path: &Path) -> Option<Attributes> {
        Attributes::of(&fs::symlink_metadata(path).ok()?)
    }
}

#[cfg(unix)]
fn changed(about: &Metadata) -> Option<Moment> {
    use std::os::unix::fs::MetadataExt;
    Some(Moment(about.ctime().checked_mul(1_000_000_000)?.checked_add(about.ctime_nsec())?))
}

#[cfg(not(unix))]
fn changed(_: &Metadata) -> Option<Moment> {
    None
}

#[cfg(unix)]
fn mode(about: &Metadata) -> u16 {
    (std::os::unix::fs::MetadataExt::mode(about) & 0o777) as u16
}

#[cfg(not(unix))]
fn mode(_: &Metadata) -> u16 {
    0o755
}

/// Sets the permissions of a file or folder. A folder keeps its bits for the group and for deletions.
#[cfg(unix)]
pub fn set_mode(path: &Path, mode: u16) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    let about = fs::metadata(path)?;
    let special = if about.is_dir() { about.permissions().mode() & 0o3000 } else { 0 };
    fs::set_permissions(path, fs::Permissions::from_mode(u32::from(mode & 0o777) | special))
}

/// Sets the permissions of an open file or folder.
#[cfg(unix)]
pub fn set_mode_of(file: &File, mode: u16) -> io::Result<()> {
    use std::os::unix::fs::PermissionsExt;
    file.set_permissions(fs::Permissions::from_mode((mode & 0o777).into()))
}

/// Does nothing: this system has other permissions.
#[cfg(not(unix))]
pub fn set_mode_of(_: &File, _: u16) -> io::Result<()> {
    Ok(())
}

/// Does nothing: this system has other permissions.
#[cfg(not(unix))]
pub fn set_mode(_: &Path, _: u16) -> io::Result<()> {
    Ok(())
}

/// Returns the permissions that this process's new files do not get.
pub fn umask() -> u16 {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let digits = status.lines().find_map(|line| line.strip_prefix("Umask:"));
    digits.and_then(|digits| u16::from_str_radix(digits.trim(), 8).ok()).unwrap_or(0o022)
}

/// Opens a file or folder for reading, unless its absolute path leads through a link. Never waits for a pipe.
pub fn open_without_links(path: &Path) -> io::Result<File> {
    #[cfg(linux)]
    {
        use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
        use rustix::io::Errno;
        let flags = OFlags::RDONLY | OFlags::CLOEXEC | OFlags::NONBLOCK;
        match openat2(CWD, path, flags, Mode::empty(), ResolveFlags::NO_SYMLINKS) {
            // Old kernels and some containers lack the call.
            Err(Errno::NOSYS | Errno::PERM) => {}
            opened => return Ok(opened?.into()),
        }
    }
    if path.canonicalize()? == path && (path.is_file() || path.is_dir()) {
        File::open(path)
    } else {
        Err(io::ErrorKind::InvalidInput.into())
    }
}
