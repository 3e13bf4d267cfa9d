//! Calls that name a path, or read a folder. Each waits until an observer has prepared its files, and then goes on.
//!
//! The observer has a thread with the rights of a program, so a program gains nothing by misleading it. Those rights do not
//! reach into the program's memory, which another thread reads.

use std::ffi::OsString;
use std::io::{self, Seek, SeekFrom};
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::{fs, thread};

use rustix::io::Errno;

use super::super::filter::{self, Calls};
use super::super::path_of;
use super::Deputy;
use super::call::{Answer, Call};
use crate::attributes::Form;
use crate::common::{Lookups, Need};

/// Maximum number of calls that wait for the observer. Each thread of a program has one at most.
const WAITING: usize = 8_192;
/// Maximum length of an entry in the answer to `getdents64`, in bytes.
const ENTRY_BYTES: usize = 280;
/// Length of such an entry before its name, in bytes.
const HEAD_BYTES: usize = 19;

/// Index of a path among the arguments of a call, true if a folder precedes it, and what the call needs of it.
type Argument = (usize, bool, Need);

const PATH: &[Argument] = &[(0, false, Need::Target)];
const LINK: &[Argument] = &[(0, false, Need::Entry)];
const PATH_AT: &[Argument] = &[(1, true, Need::Target)];
const LINK_AT: &[Argument] = &[(1, true, Need::Entry)];
const RENAME_AT: &[Argument] = &[(1, true, Need::Whole), (3, true, Need::Whole)];

/// Number of each call, and its paths. A call whose flags decide if it follows a link counts as following.
const FORMS: &[(i64, &[Argument])] = &[
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_open, PATH),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_creat, PATH),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_stat, PATH),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_lstat, LINK),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_access, PATH),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_readlink, LINK),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_mkdir, LINK),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_mknod, LINK),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_rmdir, &[(0, false, Need::Whole)]),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_unlink, LINK),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_rename, &[(0, false, Need::Whole), (1, false, Need::Whole)]),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_link, &[(0, false, Need::Entry), (1, false, Need::Entry)]),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_symlink, &[(1, false, Need::Entry)]),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_chmod, PATH),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_chown, PATH),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_lchown, LINK),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_utime, PATH),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_utimes, PATH),
    (libc::SYS_openat, PATH_AT),
    (libc::SYS_openat2, PATH_AT),
    (libc::SYS_newfstatat, PATH_AT),
    (libc::SYS_statx, PATH_AT),
    (libc::SYS_faccessat, PATH_AT),
    (libc::SYS_faccessat2, PATH_AT),
    (libc::SYS_readlinkat, LINK_AT),
    (libc::SYS_execve, PATH),
    (libc::SYS_execveat, PATH_AT),
    (libc::SYS_chdir, PATH),
    (libc::SYS_truncate, PATH),
    (libc::SYS_statfs, PATH),
    (libc::SYS_getxattr, PATH),
    (libc::SYS_lgetxattr, LINK),
    (libc::SYS_listxattr, PATH),
    (libc::SYS_llistxattr, LINK),
    (libc::SYS_mkdirat, LINK_AT),
    (libc::SYS_mknodat, LINK_AT),
    (libc::SYS_unlinkat, &[(1, true, Need::Whole)]),
    (if cfg!(target_arch = "x86_64") { 264 } else { 38 }, RENAME_AT),
    (libc::SYS_renameat2, RENAME_AT),
    (libc::SYS_linkat, &[(1, true, Need::Target), (3, true, Need::Entry)]),
    (libc::SYS_symlinkat, &[(2, true, Need::Entry)]),
    (libc::SYS_fchmodat, PATH_AT),
    (super::attributes::FCHMODAT2, PATH_AT),
    (libc::SYS_fchownat, PATH_AT),
    (libc::SYS_utimensat, PATH_AT),
    (libc::SYS_getdents64, &[]),
    (libc::SYS_rt_sigaction, &[]),
];

/// Returns the calls that an observer has to see.
pub(super) fn calls() -> Calls {
    filter::always(FORMS.iter().map(|(number, _)| *number))
}

/// True unless a call is one of the process that starts the programs.
pub(super) fn is_of_program(call: &Call) -> bool {
    call.thread != std::process::id()
}

/// Work for the thread of an observer.
type Work = Box<dyn FnOnce(&dyn Lookups) + Send>;

/// Handle of the thread of an observer.
pub(in super::super) struct Observer(SyncSender<Work>);

/// Starts the thread of an observer, with the rights that the calling thread has now.
pub(in super::super) fn start(lookups: Arc<dyn Lookups>) -> io::Result<Observer> {
    let (sender, all) = sync_channel::<Work>(1);
    let work = move || all.into_iter().for_each(|work| work(&*lookups));
    thread::Builder::new().name("lookups".into()).spawn(work)?;
    Ok(Observer(sender))
}

impl Observer {
    /// Starts the thread that shows calls to the observer before the `deputy` serves them.
    pub(super) fn before(self, deputy: Arc<Deputy>) -> io::Result<SyncSender<Call>> {
        let (sender, calls) = sync_channel(WAITING);
        thread::Builder::new().name("deputy".into()).spawn(move || self.serve(&deputy, calls))?;
        Ok(sender)
    }

    fn serve(&self, deputy: &Arc<Deputy>, calls: Receiver<Call>) {
        for call in calls {
            if call.number == libc::SYS_rt_sigaction {
                super::signals::on_handler(&call);
            }
            let done = if call.number == libc::SYS_getdents64 {
                self.read_folder(&call)
            } else {
                self.prepare(&call).err().map(Err)
            };
            match done {
                Some(result) => call.answer(Answer::Done(result)),
                None => deputy.serve(call),
            }
        }
    }

    /// Calls a function on the observer's thread.
    fn ask<T: Send + 'static>(
        &self,
        function: impl FnOnce(&dyn Lookups) -> T + Send + 'static,
    ) -> io::Result<T> {
        let (sender, answer) = sync_channel(1);
        let work = Box::new(move |lookups: &dyn Lookups| drop(sender.send(function(lookups))));
        self.0.send(work).map_err(|_| Errno::IO)?;
        Ok(answer.recv().map_err(|_| Errno::IO)?)
    }

    /// Shows the paths of a call to the observer.
    fn prepare(&self, call: &Call) -> io::Result<()> {
        let form = FORMS.iter().find(|(number, _)| *number == call.number);
        for &(at, has_folder, need) in form.map_or(&[][..], |(_, paths)| paths) {
            // The kernel reports a path that cannot be read.
            let Some(path) = path_in(call, at, has_folder) else { continue };
            let need = if is_archiving(call) { Need::Whole } else { need };
            let prepared = self.ask(move |lookups| lookups.prepare(&path, need))?;
            prepared.map_err(|error| errno(&error))?;
        }
        Ok(())
    }

    /// Answers `getdents64`, if the observer knows more entries than the folder has.
    fn read_folder(&self, call: &Call) -> Option<io::Result<i64>> {
        let mut folder = fs::File::from(call.file().ok()?);
        let path = fs::read_link(path_of(&folder)).ok()?;
        let at = folder.stream_position().ok()?;
        let most = (call.args[2] as u32 as usize).min(1 << 16) / ENTRY_BYTES;
        let entries = self.ask(move |lookups| lookups.entries(&path, at, most.max(1))).ok()??;
        let answer = || {
            let entries = entries.map_err(|error| errno(&error))?;
            let bytes: Vec<u8> = entries.iter().flat_map(encode_entry).collect();
            if bytes.len() as u64 > call.args[2] {
                return Err(Errno::INVAL.into());
            }
            call.write(1, &bytes)?;
            folder.seek(SeekFrom::Start(entries.last().map_or(at, |(next, ..)| *next)))?;
            Ok(bytes.len() as i64)
        };
        Some(answer())
    }
}

/// True if tar opens a file or folder for its archive. It fails if a folder gains entries while it reads them.
fn is_archiving(call: &Call) -> bool {
    call.number == libc::SYS_openat
        && call.args[2] as i32 & libc::O_DIRECTORY == 0
        && fs::read(format!("/proc/{}/comm", call.thread)).is_ok_and(|name| name == b"tar\n")
}

fn errno(error: &io::Error) -> io::Error {
    let is_refusal = error.kind() == io::ErrorKind::PermissionDenied;
    (if is_refusal { Errno::ACCESS } else { Errno::IO }).into()
}

/// Returns the absolute form of the path that is the argument with the index `at`, unless it is empty.
pub(super) fn path_in(call: &Call, at: usize, has_folder: bool) -> Option<PathBuf> {
    if call.args[at] == 0 {
        return None;
    }
    let path = PathBuf::from(OsString::from_vec(call.text(at).ok()?.into_bytes()));
    if path.as_os_str().is_empty() {
        return None;
    } else if path.is_absolute() {
        return Some(path);
    }
    let folder = if has_folder { call.args[at - 1] as i32 } else { libc::AT_FDCWD };
    let name = if folder == libc::AT_FDCWD { "cwd".into() } else { format!("fd/{folder}") };
    Some(fs::read_link(format!("/proc/{}/{name}", call.thread)).ok()?.join(path))
}

/// Returns an entry as `linux_dirent64`. `next` is the position behind it.
fn encode_entry((next, name, form): &(u64, OsString, Form)) -> Vec<u8> {
    let name = name.as_encoded_bytes();
    let len = (HEAD_BYTES + name.len() + 1).next_multiple_of(8);
    let kind = match form {
        Form::File => libc::DT_REG,
        Form::Folder => libc::DT_DIR,
        Form::Link => libc::DT_LNK,
    };
    // The position also stands for the inode, which only must not be 0.
    let next = next.to_ne_bytes();
    let mut entry = [&next[..], &next, &(len as u16).to_ne_bytes(), &[kind], name].concat();
    entry.resize(len, 0);
    entry
}
