//! Private files and folders, by their owners and access lists. A new file gets the list of its
//! folder.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::windows::io::{AsHandle, AsRawHandle};
use std::path::{Component, Path, absolute};

use tempfile::TempDir;
use windows_sys::Win32::Storage::FileSystem::{
    CreateDirectoryW, FILE_SHARE_DELETE, FILE_SHARE_READ, FILE_SHARE_WRITE, READ_CONTROL,
    ReOpenFile, WRITE_DAC,
};

use super::file::{final_path, is_regular, open_for};
use super::security::{Access, Descriptor, is_trusted, user};
use super::{check, names, owned, wide};

/// Returns a word that distinguishes this user from the machine's others: the security identifier.
pub fn user_name() -> String {
    user().to_owned()
}

/// Returns options that open a file for reading and writing. A new file is as private as its folder.
pub fn options() -> OpenOptions {
    let mut options = File::options();
    options.read(true).write(true);
    options
}

/// Creates a folder and its missing parents for this user alone. An existing folder keeps its
/// access list.
pub fn new_folder(path: &Path) -> io::Result<()> {
    // An empty path stands for the current folder.
    let path = absolute(Path::new(".").join(path))?;
    let (parent, name) = match path.parent().zip(path.file_name()) {
        Some(parts) if !path.is_dir() => parts,
        _ => return fs::metadata(&path).map(drop),
    };
    new_folder(parent)?;
    // Only in this form can a path have more than 260 characters.
    let name = wide(parent.canonicalize()?.join(name));
    let descriptor = Descriptor::of_file(true)?;
    // SAFETY: the name ends with a zero, and the descriptor outlives the call.
    match check(unsafe { CreateDirectoryW(name.as_ptr(), &descriptor.attributes()) }) {
        Err(error) if error.kind() == ErrorKind::AlreadyExists && path.is_dir() => Ok(()),
        created => created,
    }
}

/// Creates a folder for this user alone, with an unused name that begins with `prefix`. The folder
/// is deleted on drop.
pub fn temporary_folder(parent: &Path, prefix: &str) -> io::Result<TempDir> {
    let folder = tempfile::Builder::new().prefix(prefix).tempdir_in(parent)?;
    restrict(folder.path()).map(|()| folder)
}

fn access(path: &Path) -> io::Result<Access> {
    Access::of(open_for(path, READ_CONTROL)?.as_handle())
}

/// Withdraws the rights of other users to an existing file or folder. A drive keeps its access list,
/// and so does a disk that has none.
pub fn restrict(path: &Path) -> io::Result<()> {
    let Access { owner, others } = access(path)?;
    if owner.is_none() || others.is_empty() || path.canonicalize()?.parent().is_none() {
        return Ok(());
    }
    let file = open_for(path, READ_CONTROL | WRITE_DAC)?;
    Descriptor::of_file(path.is_dir())?.apply(file.as_handle())
}

/// Withdraws the rights of other users to an open file.
pub fn restrict_open(file: &File) -> io::Result<()> {
    if !is_regular(file) {
        return Ok(());
    }
    let shared = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
    // SAFETY: the handle is open, and the call returns a new one.
    let file =
        unsafe { owned(ReOpenFile(file.as_raw_handle(), READ_CONTROL | WRITE_DAC, shared, 0)) }?;
    let has_lists = Access::of(file.as_handle())?.owner.is_some();
    if has_lists { Descriptor::of_file(false)?.apply(file.as_handle()) } else { Ok(()) }
}

/// Names another account that has access to a file or folder, if there is one.
pub fn access_of_others(path: &Path) -> io::Result<Option<String>> {
    Ok(access(path)?.others.pop().map(|(account, _)| format!("the account {account} has access")))
}

/// Returns a command by which a person withdraws the rights of other users to a file or folder.
pub fn restricting_command(path: &Path) -> String {
    let passed = if path.is_dir() { "(OI)(CI)" } else { "" };
    format!("icacls \"{}\" /inheritance:r /grant:r \"*{}:{passed}F\"", path.display(), user())
}

/// True if the folder `path` exists and belongs to this user. What an administrator creates belongs
/// to all administrators.
pub fn is_own_folder(path: &Path) -> bool {
    fs::symlink_metadata(path).is_ok_and(|about| about.is_dir())
        && access(path).is_ok_and(|access| access.owner.is_some_and(|owner| is_trusted(&owner)))
}

/// True if this user can create files in a folder.
pub fn can_create_in(folder: &Path) -> bool {
    tempfile::tempfile_in(folder).is_ok()
}

/// True if nobody but this user can have written a file.
pub fn is_written_by_this_user(file: &File) -> bool {
    Access::of(file.as_handle()).is_ok_and(|Access { owner, others }| {
        owner.is_some_and(|owner| is_trusted(&owner)) && others.iter().all(|(_, writes)| !writes)
    })
}

/// Opens the regular file `path` inside `folder`, if other users have access to it and to the
/// folders on the way. Follows no link and no `..`.
pub fn open_shared(folder: &Path, path: &Path) -> io::Result<File> {
    let folder = folder.canonicalize()?;
    let mut full = folder.clone();
    for part in path.components() {
        let Component::Normal(name) = part else { return Err(ErrorKind::InvalidInput.into()) };
        full.push(name);
        if names::refusal(&name.to_string_lossy()).is_some() || full.is_symlink() {
            return Err(ErrorKind::InvalidInput.into());
        }
        access_of_others(&full)?.ok_or(ErrorKind::PermissionDenied)?;
    }
    let file = File::open(full)?;
    // A link may have taken the place of a folder meanwhile.
    let is_inside = final_path(&file).is_some_and(|path| path.starts_with(folder));
    if is_inside { Ok(file) } else { Err(ErrorKind::InvalidInput.into()) }
}
