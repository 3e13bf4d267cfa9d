//! Files and folders that native programs use.

use std::fs::{self, DirBuilder, File, Metadata, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, PermissionsExt};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;

use super::super::channel::{ToParent, send};
use crate::confine::is_root;
use crate::private::{can_create_in, is_own_folder, user_name};

/// Returns the path of this user's folder for native programs in `parent`, or else where the system
/// has large temporary files.
pub fn scratch_path(parent: Option<&Path>) -> io::Result<PathBuf> {
    let mut usual = folder_of_slurm_job().into_iter().chain(["/var/tmp".into()]);
    let usual = usual.find(|folder| can_create_in(folder));
    let parent = parent.map(Path::to_owned).or(usual).unwrap_or_else(std::env::temp_dir);
    Ok(parent.canonicalize()?.join(format!("essaim-native-{}", user_name())))
}

/// Returns the folder for temporary files that a cluster gives to this job of Slurm. Without one, Slurm names
/// `/tmp`, in which programs could have no `/tmp` of their own.
fn folder_of_slurm_job() -> Option<PathBuf> {
    std::env::var_os("SLURM_JOB_ID")?;
    let folder = PathBuf::from(std::env::var_os("TMPDIR")?);
    (folder != Path::new("/tmp")).then_some(folder)
}

/// Creates the folder of [`scratch_path`]. Others may pass through it, because the programs of root
/// run as another user.
pub fn open_scratch(folder: &Path) -> io::Result<()> {
    let is_closed =
        |folder: &&Path| fs::metadata(folder).is_ok_and(|about| about.mode() & 0o001 == 0);
    if let Some(closed) = folder.ancestors().skip(1).find(is_closed)
        && is_root()
    {
        return Err(io::Error::other(format!(
            "the user `nobody` cannot enter {}",
            closed.display()
        )));
    }
    match DirBuilder::new().mode(0o711).create(folder) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        _ if is_own_folder(folder) => fs::set_permissions(folder, Permissions::from_mode(0o711)),
        _ => Err(io::Error::other(format!("{} belongs to another user", folder.display()))),
    }
}

/// Lets everybody who reaches them read the files and folders that this process creates from now on.
pub fn share_new_files() {
    rustix::process::umask(0o022.into());
}

/// Sets the permissions that the new files of this process and its children do not get.
pub fn set_umask(mask: u16) {
    rustix::process::umask(u32::from(mask & 0o777).into());
}

/// Returns the two ends of a new connection.
pub fn socket_pair() -> io::Result<(File, File)> {
    let (one, other) = UnixStream::pair()?;
    Ok((OwnedFd::from(one).into(), OwnedFd::from(other).into()))
}

/// Creates a file that everybody may read who reaches its folder.
pub fn create_file(path: &Path, is_executable: bool) -> io::Result<File> {
    let mode = if is_executable { 0o755 } else { 0o644 };
    let file = File::options().write(true).create_new(true).mode(mode).open(path)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    Ok(file)
}

/// Sends bytes to the parent of this process, and an open file with the first of them.
pub fn send_file(mut parent: &ToParent, bytes: &[u8], file: &File) -> io::Result<()> {
    let sent = send(parent.as_fd(), bytes, &[file.as_fd()])?;
    parent.write_all(&bytes[sent..])
}

/// Returns a path that leads to an open file or folder, whatever happens to its names.
pub fn path_of(file: &impl AsRawFd) -> String {
    format!("/proc/self/fd/{}", file.as_raw_fd())
}

/// Opens an entry of any kind only to keep its inode, which no other one can get meanwhile.
pub fn hold_inode(path: &Path) -> io::Result<File> {
    Ok(rustix::fs::open(path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())?
        .into())
}

/// Returns the number by which a program hears of an error of a [`Tree`](crate::viewing::Tree).
pub(super) fn errno(error: io::Error) -> Errno {
    Errno::from_io_error(&error).unwrap_or(match error.kind() {
        io::ErrorKind::PermissionDenied => Errno::ACCESS,
        io::ErrorKind::StaleNetworkFileHandle => Errno::STALE,
        _ => Errno::IO,
    })
}

/// True if some users may not read a file.
pub fn is_private(about: &Metadata) -> bool {
    about.mode() & 0o044 != 0o044
}

/// Removes a folder, even if a program has withdrawn the rights to folders in it.
pub fn remove_all(folder: &Path) -> io::Result<()> {
    fs::remove_dir_all(folder).or_else(|_| {
        let mut left = vec![folder.to_owned()];
        while let Some(folder) = left.pop() {
            set_mode_without_links(&folder, 0o700)?;
            let entries = fs::read_dir(folder)?.flatten();
            let folders = entries.filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
            left.extend(folders.map(|entry| entry.path()));
        }
        fs::remove_dir_all(folder)
    })
}

/// Sets the permissions of an entry, unless its absolute path leads through a link. A program can put one there at any time.
pub fn set_mode_without_links(path: &Path, mode: u16) -> io::Result<()> {
    let held = hold_inode(path)?;
    if fs::read_link(path_of(&held))? != path || held.metadata()?.is_symlink() {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    fs::set_permissions(path_of(&held), Permissions::from_mode(mode.into()))
}
