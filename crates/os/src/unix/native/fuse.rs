//! Server of a view's FUSE mount. The files never change during its life, so the kernel keeps all answers.

use std::collections::HashMap;
use std::ffi::{OsStr, OsString};
use std::fs::File;
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, UNIX_EPOCH};
use std::{io, thread};

use fuser::{
    Config, Errno, FileAttr, FileHandle, FileType, Filesystem, FopenFlags, Generation, INodeNo,
    InitFlags, KernelConfig, LockOwner, OpenFlags, ReplyAttr, ReplyData, ReplyDirectory,
    ReplyEmpty, ReplyEntry, ReplyOpen, Request, Session, SessionACL,
};

use super::view::account_number;
use crate::attributes::{Attributes, Form};
use crate::viewing::Viewed;

/// Time for which the kernel keeps an answer.
const FOR_EVER: Duration = Duration::from_secs(1 << 30);
/// Number of the requests of one mount that can wait for the other machine at the same time.
const THREADS: usize = 4;
/// Major and minor number of `/dev/fuse`.
const DEVICE: (u32, u32) = (10, 229);

/// Starts threads that answer for the mount of a device, until that ends.
///
/// # Errors
/// Returns an error if the file is no such device.
pub fn serve_view(device: File, files: Arc<dyn Viewed>) -> io::Result<()> {
    let about = device.metadata()?;
    if !about.file_type().is_char_device()
        || about.rdev() != rustix::fs::makedev(DEVICE.0, DEVICE.1)
    {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let server = Server { files, owner: account_number(), state: Mutex::default() };
    server.number(PathBuf::from("/"));
    let mut config = Config::default();
    config.n_threads = Some(THREADS);
    // After an error, the device is closed, and each access to the mount fails.
    let serve = move || Session::from_fd(server, device.into(), SessionACL::All, config)?.run();
    thread::Builder::new().name("essaim-view".into()).spawn(serve).map(drop)
}

struct Server {
    files: Arc<dyn Viewed>,
    /// User and group of all files. An overlay can copy only those of the user who changes them.
    owner: (u32, u32),
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// Paths that the kernel has been told. The number of an inode is one more than its index.
    paths: Vec<Arc<Path>>,
    numbers: HashMap<Arc<Path>, INodeNo>,
    /// Entries of the folders that are being read.
    listings: HashMap<INodeNo, Arc<[(OsString, Form)]>>,
}

fn file_type(form: Form) -> FileType {
    match form {
        Form::File => FileType::RegularFile,
        Form::Folder => FileType::Directory,
        Form::Link => FileType::Symlink,
    }
}

fn errno(error: &io::Error) -> Errno {
    if error.kind() == io::ErrorKind::PermissionDenied { Errno::EACCES } else { Errno::EIO }
}

impl Server {
    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn number(&self, path: PathBuf) -> INodeNo {
        let State { paths, numbers, .. } = &mut *self.state();
        *numbers.entry(path.into()).or_insert_with_key(|path| {
            paths.push(Arc::clone(path));
            INodeNo(paths.len() as u64)
        })
    }

    fn path(&self, inode: INodeNo) -> io::Result<Arc<Path>> {
        let path = self.state().paths.get(inode.0.wrapping_sub(1) as usize).cloned();
        path.ok_or(io::ErrorKind::NotFound.into())
    }

    /// Describes an entry. The kernel takes the number 0 for a missing one.
    fn describe(&self, ino: INodeNo, found: Option<Attributes>) -> FileAttr {
        let size = found.map_or(0, |found| found.len);
        let mtime = found.map_or(UNIX_EPOCH, |found| found.modified.into());
        FileAttr {
            ino,
            size,
            blocks: size.div_ceil(512),
            atime: mtime,
            mtime,
            ctime: found.map_or(UNIX_EPOCH, |found| found.changed.into()),
            crtime: mtime,
            kind: file_type(found.map_or(Form::File, |found| found.form)),
            perm: found.map_or(0, |found| found.mode & 0o777),
            // For a folder, this number says that its subfolders are not counted.
            nlink: 1,
            uid: self.owner.0,
            gid: self.owner.1,
            rdev: 0,
            blksize: 4_096,
            flags: 0,
        }
    }

    fn listing(&self, inode: INodeNo, folder: &Path) -> io::Result<Arc<[(OsString, Form)]>> {
        if let Some(listing) = self.state().listings.get(&inode) {
            return Ok(Arc::clone(listing));
        }
        let dots = [".", ".."].map(|name| (name.into(), Form::Folder));
        let listing: Arc<[_]> = dots.into_iter().chain(self.files.list(folder)?).collect();
        self.state().listings.insert(inode, Arc::clone(&listing));
        Ok(listing)
    }
}

impl Filesystem for Server {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // Each of these only saves time.
        for wish in [InitFlags::FUSE_PARALLEL_DIROPS, InitFlags::FUSE_CACHE_SYMLINKS] {
            let _ = config.add_capabilities(wish);
        }
        Ok(())
    }

    fn lookup(&self, _: &Request, parent: INodeNo, name: &OsStr, reply: ReplyEntry) {
        let describe = || {
            let path = self.path(parent)?.join(name);
            let found = self.files.look(&path)?;
            Ok(self.describe(found.map_or(INodeNo(0), |_| self.number(path)), found))
        };
        match describe() {
            Ok(described) => reply.entry(&FOR_EVER, &described, Generation(0)),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        match self.path(inode).and_then(|path| self.files.look(&path)) {
            Ok(None) => reply.error(Errno::ENOENT),
            Ok(found) => reply.attr(&FOR_EVER, &self.describe(inode, found)),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn readlink(&self, _: &Request, inode: INodeNo, reply: ReplyData) {
        match self.path(inode).and_then(|link| self.files.target(&link)) {
            Ok(target) => reply.data(target.as_os_str().as_encoded_bytes()),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn open(&self, _: &Request, _: INodeNo, _: OpenFlags, _: bool, reply: ReplyOpen) {
        // The kernel then opens all files by itself, and keeps their pages.
        reply.error(Errno::ENOSYS);
    }

    fn read(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        at: u64,
        len: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        match self.path(inode).and_then(|file| self.files.read(&file, at, len)) {
            Ok(bytes) => reply.data(&bytes),
            Err(error) => reply.error(errno(&error)),
        }
    }

    fn opendir(&self, _: &Request, _: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        reply.opened(FileHandle(0), FopenFlags::FOPEN_CACHE_DIR | FopenFlags::FOPEN_KEEP_CACHE);
    }

    fn readdir(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        at: u64,
        mut reply: ReplyDirectory,
    ) {
        let found = self.path(inode).and_then(|path| Ok((self.listing(inode, &path)?, path)));
        let (listing, folder) = match found {
            Ok(found) => found,
            Err(error) => return reply.error(errno(&error)),
        };
        for (index, (name, form)) in listing.iter().enumerate().skip(at as usize) {
            let number = if index < 2 { inode } else { self.number(folder.join(name)) };
            if reply.add(number, index as u64 + 1, file_type(*form), name) {
                break;
            }
        }
        reply.ok();
    }

    fn releasedir(
        &self,
        _: &Request,
        inode: INodeNo,
        _: FileHandle,
        _: OpenFlags,
        reply: ReplyEmpty,
    ) {
        self.state().listings.remove(&inode);
        reply.ok();
    }
}
