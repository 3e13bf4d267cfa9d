//! Server of a view's FUSE mount. One mount serves the programs of a sandbox process, one after another. The kernel keeps what it
//! has learned of the software, and asks each program anew for all else.

mod files;
mod nodes;

use std::ffi::OsStr;
use std::fs::{self, File};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{DirBuilderExt, FileExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use std::{io, thread};

use fuser::{
    Config, Errno, FallocateFlags, FileHandle, FileType, Filesystem, FopenFlags, INodeNo,
    InitFlags, KernelConfig, LockOwner, Mode, Notifier, OpenFlags, Owner, RenameFlags, ReplyAttr,
    ReplyCreate, ReplyData, ReplyDirectory, ReplyEmpty, ReplyEntry, ReplyLseek, ReplyOpen,
    ReplyStatfs, ReplyWrite, Request, SecurityContext, Session, SessionACL, SetAttr, Whence,
    WriteFlags, XattrFlags,
};
use rustix::fs::{CWD, SeekFrom};
use rustix::io::{Errno as Error, Result};

use self::files::{Entry, Files, file_type};
use self::nodes::Outdated;
use super::deputy::block_signals;
use super::files::errno;
use super::view::account_number;
use crate::viewing::{Deed, Tree};

/// Number of the requests of one mount that are served at the same time.
const THREADS: usize = 2;
/// Length of the shortest entry in the answer to a listing, in bytes.
const LEAST_BYTES: usize = 32;

/// Threads that answer for a mount until their process ends. That must not use the mount itself.
pub struct Server {
    files: Arc<Files>,
    kernel: Notifier,
}

impl std::fmt::Debug for Server {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Server")
    }
}

impl Server {
    /// Begins to show a tree, which puts its entries into `folder`, at the mount of a device.
    pub fn start(device: File, tree: Arc<dyn Tree>, folder: PathBuf) -> io::Result<Server> {
        // The kernel has applied the mask of the program.
        rustix::process::umask(rustix::fs::Mode::empty());
        // A file that is too long would end this process.
        block_signals();
        crate::process::raise_file_limit();
        let files =
            Arc::new(Files { tree, folder, owner: account_number(), state: Mutex::default() });
        let mut config = Config::default();
        config.n_threads = Some(THREADS);
        let session =
            Session::from_fd(Mount(Arc::clone(&files)), device.into(), SessionACL::All, config)?;
        let kernel = session.notifier();
        // After an error, each access to the mount fails.
        thread::Builder::new().name("essaim-view".into()).spawn(move || session.run())?;
        Ok(Server { files, kernel })
    }

    /// Lets the kernel forget what may be different for the next program: everything if that has another view. No program may be at work.
    pub fn forget(&self, is_other_view: bool) -> io::Result<()> {
        let Outdated { slots, inodes } = match &mut self.files.state().nodes {
            nodes if is_other_view => nodes.end_view(),
            nodes => nodes.end_program(),
        };
        slots.iter().try_for_each(|(folder, name)| self.kernel.inval_entry(*folder, name))?;
        inodes.iter().try_for_each(|inode| self.kernel.inval_inode(*inode, 0, 0))
    }
}

struct Mount(Arc<Files>);

fn number(error: Error) -> Errno {
    Errno::from_i32(error.raw_os_error())
}

fn entry(reply: ReplyEntry, entry: Result<Entry>) {
    match entry {
        Ok(Entry { attributes, generation, lasts }) => reply.entry(&lasts, &attributes, generation),
        Err(error) => reply.error(number(error)),
    }
}

fn attributes(reply: ReplyAttr, found: Result<(fuser::FileAttr, Duration)>) {
    match found {
        Ok((attributes, lasts)) => reply.attr(&lasts, &attributes),
        Err(error) => reply.error(number(error)),
    }
}

fn empty(reply: ReplyEmpty, done: Result<()>) {
    match done {
        Ok(()) => reply.ok(),
        Err(error) => reply.error(number(error)),
    }
}

fn data(reply: ReplyData, bytes: Result<Vec<u8>>) {
    match bytes {
        Ok(bytes) => reply.data(&bytes),
        Err(error) => reply.error(number(error)),
    }
}

impl Filesystem for Mount {
    fn init(&mut self, _: &Request, config: &mut KernelConfig) -> io::Result<()> {
        // This one only saves time.
        let _ = config.add_capabilities(InitFlags::FUSE_CACHE_SYMLINKS);
        config
            .add_capabilities(InitFlags::FUSE_ATOMIC_O_TRUNC)
            .map_err(|_| io::ErrorKind::Unsupported.into())
    }

    fn lookup(&self, _: &Request, folder: INodeNo, name: &OsStr, reply: ReplyEntry) {
        entry(reply, self.0.look_up(folder, name));
    }

    fn getattr(&self, _: &Request, inode: INodeNo, _: Option<FileHandle>, reply: ReplyAttr) {
        attributes(reply, self.0.attributes(inode));
    }

    fn setattr(
        &self,
        _: &Request,
        inode: INodeNo,
        changes: SetAttr,
        handle: Option<FileHandle>,
        _: bool,
        reply: ReplyAttr,
    ) {
        attributes(reply, self.0.set_attributes(inode, &changes, handle));
    }

    fn readlink(&self, _: &Request, link: INodeNo, reply: ReplyData) {
        data(reply, self.0.target(link).map(|target| target.into_os_string().into_encoded_bytes()));
    }

    fn mknod(
        &self,
        _: &Request,
        folder: INodeNo,
        name: &OsStr,
        kind: FileType,
        mode: Mode,
        _: Mode,
        _: u32,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        let kind = match kind {
            FileType::NamedPipe => rustix::fs::FileType::Fifo,
            FileType::Socket => rustix::fs::FileType::Socket,
            FileType::RegularFile => rustix::fs::FileType::RegularFile,
            _ => return reply.error(Errno::EPERM),
        };
        let mode = u32::from(mode.bits()).into();
        entry(
            reply,
            self.0.make(folder, name, |place| Ok(rustix::fs::mknodat(CWD, place, kind, mode, 0)?)),
        );
    }

    fn mkdir(
        &self,
        _: &Request,
        folder: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        entry(
            reply,
            self.0.make(folder, name, |place| {
                fs::DirBuilder::new().mode(mode.bits().into()).create(place)
            }),
        );
    }

    fn unlink(&self, _: &Request, folder: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        empty(reply, self.0.remove(folder, name, fs::remove_file));
    }

    fn rmdir(&self, _: &Request, folder: INodeNo, name: &OsStr, reply: ReplyEmpty) {
        empty(reply, self.0.remove(folder, name, fs::remove_dir));
    }

    fn symlink(
        &self,
        _: &Request,
        folder: INodeNo,
        name: &OsStr,
        target: &Path,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyEntry,
    ) {
        entry(reply, self.0.make(folder, name, |place| symlink(target, place)));
    }

    fn rename(
        &self,
        _: &Request,
        folder: INodeNo,
        name: &OsStr,
        new_folder: INodeNo,
        new_name: &OsStr,
        flags: RenameFlags,
        _: Option<Owner>,
        reply: ReplyEmpty,
    ) {
        let flags = rustix::fs::RenameFlags::from_bits_retain(flags.bits());
        empty(reply, self.0.rename((folder, name), (new_folder, new_name), flags));
    }

    fn link(&self, _: &Request, inode: INodeNo, folder: INodeNo, name: &OsStr, reply: ReplyEntry) {
        entry(reply, self.0.link(inode, folder, name));
    }

    fn open(&self, _: &Request, inode: INodeNo, flags: OpenFlags, _: bool, reply: ReplyOpen) {
        match self.0.open(inode, flags.0) {
            Ok((handle, flags)) => reply.opened(handle, flags),
            Err(error) => reply.error(number(error)),
        }
    }

    fn create(
        &self,
        _: &Request,
        folder: INodeNo,
        name: &OsStr,
        mode: Mode,
        _: Mode,
        flags: OpenFlags,
        _: bool,
        _: Owner,
        _: &[SecurityContext<'_>],
        reply: ReplyCreate,
    ) {
        match self.0.create(folder, name, mode.bits().into(), flags.0) {
            Ok((Entry { attributes, generation, lasts }, handle)) => {
                reply.created(
                    &lasts,
                    &attributes,
                    generation,
                    handle,
                    FopenFlags::FOPEN_KEEP_CACHE,
                );
            }
            Err(error) => reply.error(number(error)),
        }
    }

    fn read(
        &self,
        _: &Request,
        inode: INodeNo,
        handle: FileHandle,
        at: u64,
        len: u32,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyData,
    ) {
        data(reply, self.0.read(inode, handle, at, len));
    }

    fn write(
        &self,
        _: &Request,
        inode: INodeNo,
        handle: FileHandle,
        at: u64,
        bytes: &[u8],
        _: WriteFlags,
        _: OpenFlags,
        _: Option<LockOwner>,
        reply: ReplyWrite,
    ) {
        let range = at..at.saturating_add(bytes.len() as u64);
        let written = self.0.on_copy((inode, handle), range, |file| file.write_all_at(bytes, at));
        match written.and_then(|written| written.ok_or(Error::BADF)) {
            Ok(()) => reply.written(bytes.len() as u32),
            Err(error) => reply.error(number(error)),
        }
    }

    fn flush(&self, _: &Request, _: INodeNo, _: FileHandle, _: LockOwner, reply: ReplyEmpty) {
        // The kernel then asks no more.
        reply.error(Errno::ENOSYS);
    }

    fn fsync(&self, _: &Request, _: INodeNo, _: FileHandle, _: bool, reply: ReplyEmpty) {
        // Nothing here outlasts a loss of power.
        reply.error(Errno::ENOSYS);
    }

    fn release(
        &self,
        _: &Request,
        inode: INodeNo,
        handle: FileHandle,
        _: OpenFlags,
        _: Option<LockOwner>,
        _: bool,
        reply: ReplyEmpty,
    ) {
        self.0.release(inode, handle);
        reply.ok();
    }

    fn fallocate(
        &self,
        _: &Request,
        inode: INodeNo,
        handle: FileHandle,
        at: u64,
        len: u64,
        flags: FallocateFlags,
        reply: ReplyEmpty,
    ) {
        let allocate = || {
            self.0.prepare_change(inode)?;
            let flags = rustix::fs::FallocateFlags::from_bits_retain(flags.bits().cast_unsigned());
            let keeps_bytes = (flags - rustix::fs::FallocateFlags::KEEP_SIZE).is_empty();
            let range = if keeps_bytes { 0..0 } else { at..at.saturating_add(len) };
            let allocate = |file: &File| Ok(rustix::fs::fallocate(file, flags, at, len)?);
            self.0.on_copy((inode, handle), range, allocate)?.ok_or(Error::BADF)
        };
        empty(reply, allocate());
    }

    fn lseek(
        &self,
        _: &Request,
        inode: INodeNo,
        handle: FileHandle,
        at: u64,
        whence: Whence,
        reply: ReplyLseek,
    ) {
        let is_data = whence == Whence::Data;
        let from = if is_data { SeekFrom::Data(at) } else { SeekFrom::Hole(at) };
        let on_disk = |file: &File| Ok(rustix::fs::seek(file, from)?);
        let seek = || match self.0.on_copy((inode, handle), 0..u64::MAX, on_disk)? {
            Some(found) => Ok(found),
            // A file with holes has a copy.
            None => match self.0.attributes(inode)?.0.size {
                len if at >= len => Err(Error::NXIO),
                len => Ok(if is_data { at } else { len }),
            },
        };
        match seek() {
            Ok(at) => reply.offset(at),
            Err(error) => reply.error(number(error)),
        }
    }

    fn opendir(&self, _: &Request, folder: INodeNo, _: OpenFlags, reply: ReplyOpen) {
        let path = self.0.state().nodes.path(folder);
        let keeps = FopenFlags::FOPEN_CACHE_DIR | FopenFlags::FOPEN_KEEP_CACHE;
        let is_steady = path.is_some_and(|path| self.0.tree.is_steady(&path));
        reply.opened(FileHandle(0), if is_steady { keeps } else { FopenFlags::empty() });
    }

    fn readdir(
        &self,
        _: &Request,
        folder: INodeNo,
        _: FileHandle,
        at: u64,
        mut reply: ReplyDirectory,
    ) {
        let most = (reply.remaining_capacity() / LEAST_BYTES).max(1);
        let list = || {
            let state = self.0.state();
            self.0
                .tree
                .entries(&state.nodes.path(folder).ok_or(Error::NOENT)?, at, most)
                .map_err(errno)
        };
        let entries = match list() {
            Ok(entries) => entries,
            Err(error) => return reply.error(number(error)),
        };
        for entry in entries {
            if reply.add(
                INodeNo(entry.number),
                entry.next,
                entry.form.map_or(FileType::NamedPipe, file_type),
                entry.name,
            ) {
                break;
            }
        }
        reply.ok();
    }

    fn statfs(&self, _: &Request, _: INodeNo, reply: ReplyStatfs) {
        match rustix::fs::statvfs(&self.0.folder) {
            Ok(disk) => {
                let (block, name, fragment) =
                    (disk.f_bsize as u32, disk.f_namemax as u32, disk.f_frsize as u32);
                reply.statfs(
                    disk.f_blocks,
                    disk.f_bfree,
                    disk.f_bavail,
                    disk.f_files,
                    disk.f_ffree,
                    block,
                    name,
                    fragment,
                );
            }
            Err(error) => reply.error(number(error)),
        }
    }

    fn setxattr(
        &self,
        _: &Request,
        _: INodeNo,
        name: &OsStr,
        _: &[u8],
        _: XattrFlags,
        _: u32,
        _: bool,
        reply: ReplyEmpty,
    ) {
        // Programs such as `cp` try to set the lists of permissions, and do without.
        if name.as_bytes().starts_with(b"user.") {
            self.0.tree.witness(Deed::Refused("setxattr".to_owned()));
        }
        reply.error(Errno::EOPNOTSUPP);
    }
}
