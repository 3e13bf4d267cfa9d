//! Files, by their handles.

use std::ffi::OsString;
use std::fs::{self, File, Metadata, TryLockError};
use std::io::{self, ErrorKind, IsTerminal, Read};
use std::os::windows::ffi::OsStringExt;
use std::os::windows::fs::{FileExt, OpenOptionsExt};
use std::os::windows::io::AsRawHandle;
use std::path::{Component, Path, PathBuf, Prefix, absolute};
use std::ptr::{null, null_mut};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use tempfile::{Builder, NamedTempFile};
use windows_sys::Win32::Foundation::{
    ERROR_ACCESS_DENIED, ERROR_LOCK_VIOLATION, ERROR_SHARING_VIOLATION,
};
use windows_sys::Win32::Storage::FileSystem::{
    BY_HANDLE_FILE_INFORMATION, FILE_FLAG_BACKUP_SEMANTICS, FILE_READ_ATTRIBUTES,
    FILE_STANDARD_INFO, FILE_TYPE_CHAR, FILE_TYPE_DISK, FILE_TYPE_PIPE, FileStandardInfo,
    GetDiskFreeSpaceExW, GetFileInformationByHandle, GetFileInformationByHandleEx, GetFileType,
    GetFinalPathNameByHandleW, LOCKFILE_EXCLUSIVE_LOCK, LOCKFILE_FAIL_IMMEDIATELY, LockFileEx,
    UnlockFile,
};
use windows_sys::Win32::System::IO::{DeviceIoControl, OVERLAPPED};
use windows_sys::Win32::System::Pipes::PeekNamedPipe;

use super::error::is_among;
use super::{check, wide};
use crate::common::{AtOffset, FileId, Stamp};

/// Upper half of the offset of the byte that stands for a whole file in locks. Windows refuses to
/// read and write locked bytes, and no file is that long.
const LOCKED: u32 = 1 << 30;
/// Time for which a virus scanner or an indexer may have a new file open.
const SCANNING: Duration = Duration::from_secs(2);
/// Request that lets a file have parts that occupy no space (`FSCTL_SET_SPARSE`).
const SET_SPARSE: u32 = 0x0009_00c4;

impl AtOffset for File {
    fn read_at(&self, into: &mut [u8], at: u64) -> io::Result<usize> {
        self.seek_read(into, at)
    }

    fn read_exact_at(&self, mut into: &mut [u8], mut at: u64) -> io::Result<()> {
        while !into.is_empty() {
            match self.seek_read(into, at)? {
                0 => return Err(ErrorKind::UnexpectedEof.into()),
                len => {
                    into = &mut into[len..];
                    at += len as u64;
                }
            }
        }
        Ok(())
    }

    fn write_all_at(&self, mut bytes: &[u8], mut at: u64) -> io::Result<()> {
        while !bytes.is_empty() {
            match self.seek_write(bytes, at)? {
                0 => return Err(ErrorKind::WriteZero.into()),
                len => {
                    bytes = &bytes[len..];
                    at += len as u64;
                }
            }
        }
        Ok(())
    }
}

fn kind(file: &File) -> u32 {
    // SAFETY: the handle is open.
    unsafe { GetFileType(file.as_raw_handle()) }
}

/// Reads some bytes from a file, a pipe or the console, and returns their number. Fails with
/// [`ErrorKind::WouldBlock`] if none arrive in a pipe within `timeout`.
pub fn read_within(
    mut file: &File,
    into: &mut [u8],
    timeout: Option<Duration>,
) -> io::Result<usize> {
    let began = Instant::now();
    let kind = kind(file);
    if kind == FILE_TYPE_CHAR && file.is_terminal() {
        // The standard library converts the text to UTF-8, whatever the code page is.
        return io::stdin().read(into);
    }
    // A pipe that another program has made has no event to wait for.
    while let Some(timeout) = timeout
        && kind == FILE_TYPE_PIPE
        && is_empty(file)
    {
        match began.elapsed() {
            waited if waited >= timeout => return Err(ErrorKind::WouldBlock.into()),
            waited if waited < Duration::from_millis(1) => std::thread::yield_now(),
            waited => std::thread::sleep((waited / 8).min(Duration::from_millis(20))),
        }
    }
    file.read(into)
}

/// True if a pipe has no bytes, and has not ended.
fn is_empty(pipe: &File) -> bool {
    let handle = pipe.as_raw_handle();
    let mut bytes = 0;
    // SAFETY: the call writes only to `bytes`.
    let is_open =
        unsafe { PeekNamedPipe(handle, null_mut(), 0, null_mut(), &raw mut bytes, null_mut()) };
    is_open != 0 && bytes == 0
}

/// Waits until the content of a file is safe on the disk. The names in a folder need no such call:
/// NTFS has them in its journal, which it writes before any later file is safe.
pub fn sync(path: &Path) -> io::Result<()> {
    if fs::metadata(path)?.is_dir() {
        return Ok(());
    }
    File::options().write(true).open(path)?.sync_all()
}

/// Waits until the content of a file that is open for writing is safe on the disk.
pub fn sync_open(file: &File) -> io::Result<()> {
    file.sync_all()
}

/// Renames a file, and replaces any file with the new name.
pub fn rename(from: &Path, to: &Path) -> io::Result<()> {
    let began = Instant::now();
    let is_in_use =
        |error: &io::Error| is_among(error, &[ERROR_ACCESS_DENIED, ERROR_SHARING_VIOLATION]);
    loop {
        match fs::rename(from, to) {
            Err(error) if is_in_use(&error) && began.elapsed() < SCANNING => {
                std::thread::sleep(began.elapsed() / 2 + Duration::from_millis(1));
            }
            renamed => return renamed,
        }
    }
}

/// Deletes a folder with all that it contains, even if some of its files are open. Except on NTFS,
/// those stay until they are closed. The folder then follows within a minute, or stays empty.
pub fn remove_folder(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::DirectoryNotEmpty => {
            // The call above may have ended at a folder inside.
            fs::read_dir(path)?.flatten().for_each(|entry| drop(fs::remove_file(entry.path())));
            if fs::remove_dir(path).is_ok() {
                return Ok(());
            }
            let path = path.to_owned();
            let mut pauses = (0..16).map(|attempt| Duration::from_millis(1 << attempt));
            let later = move || {
                while let Some(pause) = pauses.next()
                    && fs::remove_dir(&path).is_err()
                {
                    std::thread::sleep(pause);
                }
            };
            std::thread::Builder::new().spawn(later).map(drop)
        }
        removed => removed,
    }
}

/// Creates a temporary file in `folder` that is to take the place of `path`. It has the access list
/// of any new file there.
pub fn successor(_path: &Path, folder: &Path, prefix: &str) -> io::Result<NamedTempFile> {
    Builder::new().prefix(prefix).tempfile_in(folder)
}

/// Lets the parts of a file that were never written occupy no space, if the disk can do so.
pub fn allow_holes(file: &File) {
    let handle = file.as_raw_handle();
    let mut len = 0;
    // SAFETY: the call writes only to `len`.
    unsafe {
        DeviceIoControl(handle, SET_SPARSE, null(), 0, null_mut(), 0, &raw mut len, null_mut())
    };
}

/// Takes the exclusive lock of a file, unless another handle has a lock. Locks hinder no access.
pub fn try_lock(file: &File) -> Result<(), TryLockError> {
    lock(file, LOCKFILE_EXCLUSIVE_LOCK)
}

/// Takes a shared lock of a file, unless another handle has the exclusive one.
pub fn try_lock_shared(file: &File) -> Result<(), TryLockError> {
    lock(file, 0)
}

fn lock(file: &File, flags: u32) -> Result<(), TryLockError> {
    let mut place = OVERLAPPED::default();
    let flags = flags | LOCKFILE_FAIL_IMMEDIATELY;
    place.Anonymous.Anonymous.OffsetHigh = LOCKED;
    // SAFETY: the call does not wait, so it does not use `place` afterwards.
    match check(unsafe { LockFileEx(file.as_raw_handle(), flags, 0, 1, 0, &raw mut place) }) {
        Err(error) if is_among(&error, &[ERROR_LOCK_VIOLATION]) => Err(TryLockError::WouldBlock),
        locked => locked.map_err(TryLockError::Error),
    }
}

/// Releases the lock of a file, if this handle has one.
pub fn unlock(file: &File) {
    // SAFETY: the handle is open.
    unsafe { UnlockFile(file.as_raw_handle(), 0, LOCKED, 1, 0) };
}

/// Returns the path of an open file, in the form of [`fs::canonicalize`].
pub(super) fn final_path(file: &File) -> Option<PathBuf> {
    let mut units = vec![0; 1 << 15];
    // SAFETY: the call writes at most the given number of units.
    let len = unsafe {
        GetFinalPathNameByHandleW(file.as_raw_handle(), units.as_mut_ptr(), units.len() as u32, 0)
    };
    let units = units.get(..len as usize).filter(|units| !units.is_empty())?;
    Some(OsString::from_wide(units).into())
}

/// Returns the path of an open file on a disk, as people write it.
pub(super) fn path_of(file: &File) -> Option<PathBuf> {
    let path = final_path(Some(file).filter(|file| is_regular(file))?)?;
    let text = path.to_str()?.replacen(r"\\?\UNC\", r"\\", 1);
    Some(text.trim_start_matches(r"\\?\").into())
}

/// Opens a file or a folder, only with the rights `access`.
pub(super) fn open_for(path: &Path, access: u32) -> io::Result<File> {
    File::options().access_mode(access).custom_flags(FILE_FLAG_BACKUP_SEMANTICS).open(path)
}

/// Returns the identity and the metadata of a file or folder. Follows links.
pub fn identify(path: &Path) -> io::Result<(FileId, Metadata)> {
    if is_pipe(path) {
        return Err(ErrorKind::InvalidInput.into());
    }
    identify_open(&open_for(path, FILE_READ_ATTRIBUTES)?)
}

/// Returns the identity and the metadata of an open file. Pipes and devices have none.
pub fn identify_open(file: &File) -> io::Result<(FileId, Metadata)> {
    if kind(file) != FILE_TYPE_DISK {
        return Err(ErrorKind::InvalidInput.into());
    }
    let mut about = BY_HANDLE_FILE_INFORMATION::default();
    // SAFETY: the call writes only to `about`.
    check(unsafe { GetFileInformationByHandle(file.as_raw_handle(), &raw mut about) })?;
    let number = u64::from(about.nFileIndexHigh) << 32 | u64::from(about.nFileIndexLow);
    Ok((FileId { disk: about.dwVolumeSerialNumber.into(), number }, file.metadata()?))
}

/// True if `path` is a named pipe, or names a device on purpose. `aux.csv` leads to one, too, but is
/// meant as a file. Does not open it.
pub fn is_pipe(path: &Path) -> bool {
    let is_device = |first: Component<'_>| match first {
        // `\\.\C:\` is a disk.
        Component::Prefix(prefix) => {
            matches!(prefix.kind(), Prefix::DeviceNS(name) if !name.as_encoded_bytes().ends_with(b":"))
        }
        _ => false,
    };
    let is_named = |name: &&str| path.as_os_str().eq_ignore_ascii_case(name);
    ["NUL", "CON"].iter().any(is_named) || path.components().next().is_some_and(is_device)
}

/// True if `file` is a file on a disk. The metadata of a pipe would claim that, too.
pub fn is_regular(file: &File) -> bool {
    identify_open(file).is_ok_and(|(_, about)| about.is_file())
}

/// True if `file` is a device that delivers a stream of bytes, such as the console.
pub fn is_device(file: &File) -> bool {
    kind(file) == FILE_TYPE_CHAR
}

/// True if `path` leads to another place in each process, like `CON`.
pub fn is_of_this_process(path: &Path) -> bool {
    is_pipe(path)
}

/// Returns the length of a file in bytes, without the parts that were never written.
pub fn bytes_on_disk(path: &Path, about: &Metadata) -> u64 {
    let mut sizes = FILE_STANDARD_INFO::default();
    let into = (&raw mut sizes).cast();
    let len = size_of::<FILE_STANDARD_INFO>() as u32;
    // SAFETY: the call writes only to `sizes`.
    let is_told = open_for(path, FILE_READ_ATTRIBUTES).is_ok_and(|file| unsafe {
        GetFileInformationByHandleEx(file.as_raw_handle(), FileStandardInfo, into, len) != 0
    });
    // The list of a folder has the length that an open file had some time ago.
    if is_told { sizes.EndOfFile.min(sizes.AllocationSize).cast_unsigned() } else { about.len() }
}

/// Returns the time at which a file was last written.
pub fn touched(about: &Metadata) -> SystemTime {
    about.modified().unwrap_or(UNIX_EPOCH)
}

/// Does nothing: the bytes keep their space.
pub fn make_hole(_file: &File, _at: u64, _len: u64) {}

/// Does nothing: the system chooses when to write.
pub fn begin_sync(_file: &File, _at: u64, _len: u64) {}

/// Does nothing: the system chooses what stays in memory.
pub fn uncache(_file: &File, _at: u64, _len: u64) {}

/// Returns 0: the caller copies all bytes.
pub fn copy_range(_from: &File, _at: u64, _to: &File, _len: u64) -> u64 {
    0
}

/// Creates a symbolic link. That needs an administrator, or the developer mode.
pub fn symlink(target: impl AsRef<Path>, link: impl AsRef<Path>) -> io::Result<()> {
    let link = link.as_ref();
    let is_folder = link.with_file_name("").join(&target).is_dir();
    if is_folder {
        std::os::windows::fs::symlink_dir(target, link)
    } else {
        std::os::windows::fs::symlink_file(target, link)
    }?;
    // Wine reports success, and creates nothing.
    link.symlink_metadata().map(drop)
}

/// Returns false: only its name makes a file executable.
pub fn is_executable(_about: &Metadata) -> bool {
    false
}

/// Does nothing: only its name makes a file executable.
pub fn set_executable(_file: &File, _is_executable: bool) -> io::Result<()> {
    Ok(())
}

/// Returns false: any program can change a file, and keep its [`stamp`].
pub fn has_reliable_times(_file: &File) -> bool {
    false
}

/// Returns the state of a file. Times are counted from 1970.
pub fn stamp(about: &Metadata) -> Stamp {
    let written = touched(about).duration_since(UNIX_EPOCH).unwrap_or_default();
    Stamp { len: about.len(), written, changed: None }
}

/// Returns the space that this user may still use on the disk of a file or folder, in bytes.
pub fn free_bytes(dir: &Path) -> io::Result<u64> {
    let dir = match dir.parent() {
        Some(parent) if dir.is_file() => parent,
        _ => dir,
    };
    let dir = wide(absolute(dir.join("."))?.join(""));
    let mut free = 0;
    // SAFETY: the name ends with a zero, and the call writes only to `free`.
    check(unsafe { GetDiskFreeSpaceExW(dir.as_ptr(), &raw mut free, null_mut(), null_mut()) })?;
    Ok(free)
}

/// True if the system tells which process has locked a file.
pub const NAMES_LOCK_HOLDERS: bool = false;

/// Returns `None`: Windows does not tell which process has locked a file.
pub fn lock_holder(_path: &Path) -> Option<u32> {
    None
}
