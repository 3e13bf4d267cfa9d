//! Attributes of files in a form that can travel to another machine.

use std::fs::{self, File, Metadata};
use std::io;
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use crate::common::FileId;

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

/// Facts about the inode of an entry, which all its names share.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inode {
    /// Number of the inode. No other one in a view has the same.
    pub number: u64,
    /// Number of its names.
    pub links: u32,
    /// Space that it takes on the disk, in units of 512 bytes.
    pub blocks: u64,
}

/// Kind of lock on a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lock {
    /// True for a lock of fcntl(2), and false for one of flock(2). The two kinds do not meet.
    pub is_of_range: bool,
    /// False if others may have the same lock.
    pub is_exclusive: bool,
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

#[cfg(unix)]
impl From<Moment> for rustix::fs::Timespec {
    fn from(Moment(nanos): Moment) -> rustix::fs::Timespec {
        let tv_nsec = nanos.rem_euclid(1_000_000_000) as _;
        rustix::fs::Timespec { tv_sec: nanos.div_euclid(1_000_000_000), tv_nsec }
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

impl Inode {
    /// Number that entries get which have none on the machine that they are from. JavaScript can hold it with any other.
    pub const INVENTED: u64 = 1 << 52;

    /// Converts metadata. A view is one disk, so the numbers on all disks but the `main` one get further high bits. git compares
    /// only the low ones.
    #[cfg(unix)]
    pub fn of(about: &Metadata, main: u64) -> Inode {
        use std::os::unix::fs::MetadataExt;
        let mark = (about.dev() ^ main).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 44 << 32;
        Inode { number: about.ino() ^ mark, links: about.nlink() as u32, blocks: about.blocks() }
    }

    /// Returns the facts of an entry with one name.
    #[cfg(not(unix))]
    pub fn of(about: &Metadata, _: u64) -> Inode {
        Inode { number: 0, links: 1, blocks: about.len().div_ceil(512) }
    }

    /// Returns the facts for an entry that has no inode of its own, from its path and its length.
    pub fn invented(path: &Path, len: u64) -> Inode {
        use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
        let hash = BuildHasherDefault::<DefaultHasher>::new().hash_one(path.as_os_str());
        Inode { number: Inode::INVENTED | hash >> 12, links: 1, blocks: len.div_ceil(512) }
    }
}

/// Returns the identity of the entry that some metadata describe.
#[cfg(unix)]
pub fn identity_of(about: &Metadata) -> FileId {
    use std::os::unix::fs::MetadataExt;
    FileId { disk: about.dev(), number: about.ino() }
}

/// Returns the same identity for all entries: the metadata of this system have none.
#[cfg(not(unix))]
pub fn identity_of(_: &Metadata) -> FileId {
    FileId { disk: 0, number: 0 }
}

/// True if an entry has permissions that [`Attributes`] lack. A folder inherits its bit for the group.
#[cfg(unix)]
pub fn has_special_mode(about: &Metadata) -> bool {
    std::os::unix::fs::MetadataExt::mode(about) & if about.is_dir() { 0o5000 } else { 0o7000 } != 0
}

/// Returns false: this system has other permissions.
#[cfg(not(unix))]
pub fn has_special_mode(_: &Metadata) -> bool {
    false
}

/// Returns the numbers of this process's user and group, unless the user is root, or the system has no such numbers.
pub fn plain_account() -> Option<(u32, u32)> {
    #[cfg(unix)]
    {
        let user = rustix::process::geteuid();
        (!user.is_root()).then(|| (user.as_raw(), rustix::process::getegid().as_raw()))
    }
    #[cfg(not(unix))]
    None
}

/// True if this process may write a file, or change the entries of a folder.
pub fn is_writable(path: &Path) -> bool {
    #[cfg(unix)]
    return rustix::fs::access(path, rustix::fs::Access::WRITE_OK).is_ok();
    #[cfg(not(unix))]
    path.metadata().is_ok_and(|about| about.is_dir() || !about.permissions().readonly())
}

/// Sets the time of the last write to an entry, which may be a link.
pub fn set_modified(path: &Path, time: Moment) -> io::Result<()> {
    #[cfg(unix)]
    {
        use rustix::fs::{AtFlags, CWD, Timespec, Timestamps, UTIME_OMIT, utimensat};
        let times = Timestamps {
            last_access: Timespec { tv_sec: 0, tv_nsec: UTIME_OMIT },
            last_modification: time.into(),
        };
        Ok(utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?)
    }
    #[cfg(not(unix))]
    File::options().write(true).open(path)?.set_modified(time.into())
}

/// Returns the ranges of a file with `len` bytes that are no holes. Moves its position.
#[allow(unused_variables, clippy::single_range_in_vec_init, reason = "only Linux tells of holes")]
pub fn data_ranges(file: &File, len: u64) -> Vec<Range<u64>> {
    #[cfg(linux)]
    {
        use rustix::fs::{SeekFrom, seek};
        let mut ranges: Vec<Range<u64>> = Vec::new();
        loop {
            let at = ranges.last().map_or(0, |last| last.end);
            let next = seek(file, SeekFrom::Data(at))
                .and_then(|start| Ok(start..seek(file, SeekFrom::Hole(start))?.min(len)));
            match next {
                Ok(range) if !range.is_empty() => ranges.push(range),
                Ok(_) | Err(rustix::io::Errno::NXIO) => return ranges,
                Err(_) => break,
            }
        }
    }
    if len == 0 { Vec::new() } else { vec![0..len] }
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
