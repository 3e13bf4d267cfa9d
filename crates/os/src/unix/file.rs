//! Files, by their descriptors and inodes.

use std::fs::{self, File, Metadata, Permissions, TryLockError};
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsRawFd;
use std::os::unix::fs::{FileExt, FileTypeExt, MetadataExt, PermissionsExt};
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::event::{
    FdSetElement, PollFd, PollFlags, Timespec, fd_set_insert, fd_set_num_elements, poll, select,
};
use tempfile::{Builder, NamedTempFile};

use crate::common::{AtOffset, FileId, Stamp};

impl AtOffset for File {
    #[inline]
    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        FileExt::read_at(self, into, at)
    }

    #[inline]
    fn read_exact_at(&self, into: &mut [u8], at: u64) -> io::Result<()> {
        FileExt::read_exact_at(self, into, at)
    }

    #[inline]
    fn write_all_at(&self, bytes: &[u8], at: u64) -> io::Result<()> {
        FileExt::write_all_at(self, bytes, at)
    }
}

/// Reads some bytes from a file, a pipe or a terminal, and returns their number. Fails with
/// [`ErrorKind::WouldBlock`] if none arrive within `timeout`.
pub fn read_within(
    mut file: &File,
    into: &mut [u8],
    timeout: Option<Duration>,
) -> io::Result<usize> {
    let timeout = timeout.and_then(|timeout| Timespec::try_from(timeout).ok());
    let is_ready = match cfg!(linux) {
        true => poll(&mut [PollFd::new(file, PollFlags::IN)], timeout.as_ref())? > 0,
        false => select_one(file, timeout.as_ref())?,
    };
    if is_ready { file.read(into) } else { Err(ErrorKind::WouldBlock.into()) }
}

/// Waits until a file can be read. On macOS, `poll` would miss the end of a named pipe.
#[allow(unsafe_code, reason = "`select` takes numbers instead of open files")]
fn select_one(file: &File, timeout: Option<&Timespec>) -> io::Result<bool> {
    let end = file.as_raw_fd() + 1;
    let mut set = vec![FdSetElement::default(); fd_set_num_elements(1, end)];
    fd_set_insert(&mut set, file.as_raw_fd());
    // SAFETY: the only file in the set is open.
    Ok(unsafe { select(end, Some(&mut set), None, None, timeout) }? > 0)
}

/// Waits until the content of a file, or the names in a folder, are safe on the disk.
pub fn sync(path: &Path) -> io::Result<()> {
    match sync_open(&File::open(path)?) {
        // Some file systems cannot sync folders.
        Err(error) if error.kind() == ErrorKind::InvalidInput && path.is_dir() => Ok(()),
        synced => synced,
    }
}

/// Waits until the content of a file that is open for writing is safe on the disk.
pub fn sync_open(file: &File) -> io::Result<()> {
    match file.sync_all() {
        // On macOS, the standard library also empties the disk's own cache, which a share refuses.
        Err(error) if error.raw_os_error() == Some(libc::ENOTSUP) => Ok(rustix::fs::fsync(file)?),
        synced => synced,
    }
}

/// Renames a file, and replaces any file with the new name.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)
}

/// Deletes a folder with all that it contains, even if some of its files are open.
pub fn remove_folder(path: &Path) -> io::Result<()> {
    fs::remove_dir_all(path)
}

/// Creates a temporary file in `folder` that is to take the place of `path`. It has the permissions
/// of that file, or else those of an ordinary new one.
pub fn successor(path: &Path, folder: &Path, prefix: &str) -> io::Result<NamedTempFile> {
    let mode =
        fs::metadata(path).map_or(Permissions::from_mode(0o666), |about| about.permissions());
    Builder::new().prefix(prefix).permissions(mode).tempfile_in(folder)
}

/// Copies up to `len` bytes of a file from offset `at` on to the position of another one, and returns
/// their number. Some disks then share the bytes. The caller copies the rest, and meets any error.
#[allow(unused_mut, unused_variables, reason = "only Linux has the call")]
pub fn copy_range(from: &File, at: u64, to: &File, len: u64) -> u64 {
    let mut next = at;
    #[cfg(linux)]
    loop {
        let left = (at + len - next).min(1 << 30) as usize;
        if rustix::fs::copy_file_range(from, Some(&mut next), to, None, left).unwrap_or(0) == 0 {
            break;
        }
    }
    next - at
}

/// Frees the space of `len` needless bytes of a file, from offset `at` on, if the disk can do so.
#[cfg_attr(not(linux), allow(unused_variables, reason = "only Linux has the call"))]
pub fn make_hole(file: &File, at: u64, len: u64) {
    #[cfg(linux)]
    {
        use rustix::fs::{FallocateFlags as Flags, fallocate};
        let _ = fallocate(file, Flags::PUNCH_HOLE | Flags::KEEP_SIZE, at, len);
    }
}

/// Lets the disk begin to write `len` bytes of a file, from offset `at` on, without waiting for the end.
#[cfg_attr(not(linux), allow(unused_variables, reason = "only Linux has the call"))]
#[allow(unsafe_code, reason = "no crate in use has sync_file_range(2)")]
pub fn begin_sync(file: &File, at: u64, len: u64) {
    // SAFETY: the call touches no memory.
    #[cfg(linux)]
    unsafe {
        libc::sync_file_range(file.as_raw_fd(), at as _, len as _, libc::SYNC_FILE_RANGE_WRITE);
    }
}

/// Tells the system that `len` bytes of a file, from offset `at` on, need not stay in memory.
#[cfg_attr(not(linux), allow(unused_variables, reason = "only Linux takes the advice"))]
pub fn uncache(file: &File, at: u64, len: u64) {
    #[cfg(linux)]
    if let len @ Some(_) = std::num::NonZero::new(len) {
        let _ = rustix::fs::fadvise(file, at, len, rustix::fs::Advice::DontNeed);
    }
}

/// Does nothing: the parts of a file that were never written occupy no space in any case.
pub fn allow_holes(_file: &File) {}

/// Takes the exclusive lock of a file, unless another handle has a lock. Locks hinder no access.
#[allow(clippy::disallowed_methods, reason = "Unix has no other kind of lock")]
pub fn try_lock(file: &File) -> Result<(), TryLockError> {
    file.try_lock()
}

/// Takes a shared lock of a file, unless another handle has the exclusive one.
#[allow(clippy::disallowed_methods, reason = "Unix has no other kind of lock")]
pub fn try_lock_shared(file: &File) -> Result<(), TryLockError> {
    file.try_lock_shared()
}

/// Releases the lock of a file, if this handle has one.
pub fn unlock(file: &File) {
    let _ = file.unlock();
}

/// Returns the identity and the metadata of a file or folder. Follows symbolic links.
pub fn identify(path: &Path) -> io::Result<(FileId, Metadata)> {
    fs::metadata(path).map(with_id)
}

/// Returns the identity and the metadata of an open file.
pub fn identify_open(file: &File) -> io::Result<(FileId, Metadata)> {
    file.metadata().map(with_id)
}

fn with_id(about: Metadata) -> (FileId, Metadata) {
    (FileId { disk: about.dev(), number: about.ino() }, about)
}

/// True if `path` is a named pipe. Does not open it: its reader would take the closing for the end.
pub fn is_pipe(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|about| about.file_type().is_fifo())
}

/// True if `file` is a file on a disk.
pub fn is_regular(file: &File) -> bool {
    file.metadata().is_ok_and(|about| about.is_file())
}

/// True if `file` is a device that delivers a stream of bytes, such as a terminal or `/dev/zero`.
pub fn is_device(file: &File) -> bool {
    file.metadata().is_ok_and(|about| about.file_type().is_char_device())
}

/// True if `path` leads to another place in each process, like `/dev/stdout`.
pub fn is_of_this_process(path: &Path) -> bool {
    let places = [
        "/dev/stdin",
        "/dev/stdout",
        "/dev/stderr",
        "/dev/tty",
        "/dev/pts",
        "/dev/fd",
        "/proc/self",
        "/proc/thread-self",
    ];
    // The terminals of macOS have names like `/dev/ttys003`.
    places.iter().any(|own| path.starts_with(own))
        || path.to_string_lossy().starts_with("/dev/ttys")
}

/// Returns the length of a file in bytes, without the parts that were never written.
pub fn bytes_on_disk(_path: &Path, about: &Metadata) -> u64 {
    about.len().min(about.blocks() * 512)
}

/// Creates a symbolic link.
pub fn symlink(target: impl AsRef<Path>, link: impl AsRef<Path>) -> io::Result<()> {
    std::os::unix::fs::symlink(target, link)
}

/// True if the owner of a file may run it.
pub fn is_executable(about: &Metadata) -> bool {
    about.mode() & 0o100 != 0
}

/// Lets those who may read a file run it, or nobody.
pub fn set_executable(file: &File, is_executable: bool) -> io::Result<()> {
    let mode = file.metadata()?.mode() & 0o666;
    file.set_permissions(Permissions::from_mode(if is_executable {
        mode | (mode & 0o444) >> 2
    } else {
        mode
    }))
}

/// Returns the state of a file. Times are counted from 1970.
pub fn stamp(about: &Metadata) -> Stamp {
    let time = |seconds: i64, nanos: i64| Duration::new(seconds as u64, nanos as u32);
    let changed = Some(time(about.ctime(), about.ctime_nsec()));
    Stamp { len: about.len(), written: time(about.mtime(), about.mtime_nsec()), changed }
}

/// True if each change of a file that has been synced changes its [`stamp`]. On a disk in memory, writes through
/// a mapping do not. FAT, FUSE and shared folders may have no time of the last change.
#[cfg(linux)]
pub fn has_reliable_times(file: &File) -> bool {
    const RELIABLE: [u32; 14] = [
        0x0000_ef53, // ext2 to ext4
        0x5846_5342, // XFS
        0x9123_683e, // Btrfs
        0xf2f5_2010, // F2FS
        0x2fc1_2fc1, // ZFS
        0xca45_1a4e, // bcachefs
        0x794c_7630, // overlayfs
        0x0000_6969, // NFS
        0x0bd0_0bd0, // Lustre
        0x4750_4653, // GPFS
        0x00c3_6400, // Ceph
        0x1983_0326, // BeeGFS
        0x7371_7368, // SquashFS
        0xe0f5_e1e2, // EROFS
    ];
    rustix::fs::fstatfs(file).is_ok_and(|disk| RELIABLE.contains(&(disk.f_type as u32)))
}

/// Returns true: this system's usual disks record each change of a file that has been synced.
#[cfg(not(linux))]
pub fn has_reliable_times(_file: &File) -> bool {
    true
}

/// Returns the time at which a file was last written, or got a new name.
pub fn touched(about: &Metadata) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs(about.ctime().try_into().unwrap_or(0))
}

/// Returns the space that this user may still use on the disk of a file or folder, in bytes.
pub fn free_bytes(dir: &Path) -> io::Result<u64> {
    let about = rustix::fs::statvfs(dir)?;
    Ok(about.f_bavail.saturating_mul(about.f_frsize))
}

/// True if the system tells which process has locked a file.
pub const NAMES_LOCK_HOLDERS: bool = cfg!(linux);

/// Returns the ID of the process that has locked a file. Only Linux tells.
pub fn lock_holder(path: &Path) -> Option<u32> {
    if !NAMES_LOCK_HOLDERS {
        return None;
    }
    let inode = fs::metadata(path).ok()?.ino();
    holder_in(&fs::read_to_string("/proc/locks").ok()?, inode)
}

/// Returns the ID of the process that has locked the file with the given inode number. `locks` is
/// the content of `/proc/locks`.
fn holder_in(locks: &str, inode: u64) -> Option<u32> {
    let lock = locks.lines().map(|line| line.split_ascii_whitespace().collect::<Vec<_>>()).find(
        |fields| {
            let file = fields.get(5).and_then(|file| file.rsplit(':').next());
            fields.get(1) == Some(&"FLOCK")
                && file.and_then(|inode| inode.parse().ok()) == Some(inode)
        },
    )?;
    lock.get(4)?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_holder_of_a_lock_is_read_from_the_kernels_list() {
        let locks = "1: POSIX  ADVISORY  WRITE 12 08:01:77 0 EOF\n\
                     2: FLOCK  ADVISORY  WRITE 345 08:01:77 0 EOF\n\
                     2: -> FLOCK  ADVISORY  WRITE 9 08:01:78 0 EOF\n";
        assert_eq!(holder_in(locks, 77), Some(345));
        assert_eq!(holder_in(locks, 78), None, "a process that waits for a lock does not hold it");
        assert_eq!(holder_in(locks, 7), None);
    }
}
