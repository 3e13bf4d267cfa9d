//! Calls that add, move or remove names of files. The first version of Landlock lets no file move between
//! folders. And without namespaces, no mount gives programs the `/dev/shm` in which the C library keeps semaphores.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;

use rustix::fs::{AtFlags, Mode, OFlags, RenameFlags, linkat, openat, renameat_with, unlinkat};
use rustix::io::Errno;
use seccompiler::SeccompCmpOp::{Eq, MaskedEq};
use seccompiler::SeccompRule;

use super::super::filter::{Calls, is};
use super::call::{Call, Description};
use super::{Deputy, cards};

const MEMORY: &[u8] = b"/dev/shm/";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Action {
    Open,
    Unlink,
    Link,
    Rename,
}

/// Number of each call, its action, and true if a folder precedes each of its paths.
const FORMS: &[(i64, Action, bool)] = &[
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_open, Action::Open, false),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_unlink, Action::Unlink, false),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_link, Action::Link, false),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_rename, Action::Rename, false),
    (libc::SYS_openat, Action::Open, true),
    (libc::SYS_unlinkat, Action::Unlink, true),
    (libc::SYS_linkat, Action::Link, true),
    (if cfg!(target_arch = "x86_64") { 264 } else { 38 }, Action::Rename, true),
    (libc::SYS_renameat2, Action::Rename, true),
];

/// Returns the calls that a deputy has to see.
pub(super) fn calls(deputy: &Deputy) -> Result<Calls, seccompiler::Error> {
    let mut calls = Calls::new();
    let has_memory = deputy.memory.is_some();
    for &(number, action, has_folders) in FORMS {
        let rule = |condition| SeccompRule::new(vec![condition]);
        let flag = |flag: i32| rule(is(1 + u8::from(has_folders), MaskedEq(flag as u64), flag)?);
        let rules = match action {
            // The C library opens its files there with one of these flags, and most other files with neither.
            Action::Open if has_memory || deputy.has_gpu => {
                let flags = [libc::O_RDWR, libc::O_NOFOLLOW]
                    .into_iter()
                    .chain(deputy.has_gpu.then_some(libc::O_WRONLY));
                flags.map(flag).collect::<Result<_, _>>()?
            }
            Action::Unlink if has_memory && has_folders => vec![rule(is(0, Eq, libc::AT_FDCWD)?)?],
            Action::Unlink | Action::Link if has_memory => Vec::new(),
            Action::Link | Action::Rename if deputy.moves => Vec::new(),
            _ => continue,
        };
        calls.insert(number, rules);
    }
    Ok(calls)
}

/// Describes a call that would fail if it were made twice.
pub(super) fn describe(call: &Call) -> Option<Description> {
    let &(_, action, has_folders) = FORMS.iter().find(|(number, ..)| *number == call.number)?;
    let count = match action {
        Action::Open => return None,
        Action::Unlink => 1,
        Action::Link | Action::Rename => 2,
    };
    let stride = 1 + usize::from(has_folders);
    let paths = (1..=count).map(|nth| call.text(nth * stride - 1).ok()).collect::<Option<_>>()?;
    Some(Description { thread: call.thread, number: call.number, paths })
}

/// Makes a call. Returns `None` if the kernel is to make it.
pub(super) fn make(deputy: &Deputy, call: &Call) -> Option<io::Result<i64>> {
    let &(_, action, has_folders) = FORMS.iter().find(|(number, ..)| *number == call.number)?;
    let is_move = matches!(action, Action::Link | Action::Rename);
    let stride = 1 + usize::from(has_folders);
    let start =
        |nth: usize| if has_folders { call.args[nth * stride] as i32 } else { libc::AT_FDCWD };
    let place = |nth: usize| place(deputy, call, start(nth), nth * stride + stride - 1, is_move);
    if action == Action::Open && deputy.has_gpu {
        let path = call.text(stride - 1).ok()?;
        if is_thread_name(path.as_bytes()) {
            return open(call, File::open("/dev").ok()?.into(), b"null".to_vec(), stride);
        } else if cards::is_withheld(deputy, call, start(0), path.as_bytes()) {
            return Some(Err(Errno::PERM.into()));
        }
    }
    let (folder, name) = place(0)?;
    let done = match action {
        Action::Open => return open(call, folder, name, stride),
        Action::Unlink if has_folders && call.args[2] as u32 != 0 => return None,
        Action::Unlink => unlinkat(folder, name, AtFlags::empty()),
        Action::Link | Action::Rename => {
            let (new_folder, new_name) = place(1)?;
            let has_flags = [libc::SYS_linkat, libc::SYS_renameat2].contains(&call.number);
            let flags =
                RenameFlags::from_bits_retain(if has_flags { call.args[4] as u32 } else { 0 });
            match action {
                _ if deputy.place_of(&folder)? != deputy.place_of(&new_folder)? => return None,
                Action::Rename => renameat_with(folder, name, new_folder, new_name, flags),
                // With a flag, the call follows a link, which may lead anywhere.
                _ if !flags.is_empty() => return None,
                _ => linkat(folder, name, new_folder, new_name, AtFlags::empty()),
            }
        }
    };
    Some(done.map(|()| 0).map_err(Into::into))
}

/// True if a path is like `/proc/self/task/7/comm`.
fn is_thread_name(path: &[u8]) -> bool {
    let parts: Vec<&[u8]> = path.split(|byte| *byte == b'/').collect();
    matches!(parts[..], [b"", b"proc", _, b"task", _, b"comm"])
}

/// Returns the folder of the path that is argument `at` and begins at `start`, and the last name in the path.
/// Returns `None` if the deputy has nothing to do with it.
fn place(
    deputy: &Deputy,
    call: &Call,
    start: i32,
    at: usize,
    is_move: bool,
) -> Option<(OwnedFd, Vec<u8>)> {
    let path = call.text(at).ok()?.into_bytes();
    let last = path.iter().rposition(|byte| *byte != b'/')?;
    let (above, name) =
        path.split_at(path[..last].iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1));
    let folder = match &deputy.memory {
        // Such names follow links, or lead to other folders.
        Some(_) if above == MEMORY && (name.ends_with(b"/") || name == b"..") => return None,
        Some(memory) if above == MEMORY => memory.try_clone(),
        _ if deputy.moves && is_move => call.find(start, above, true),
        _ => return None,
    };
    Some((folder.ok()?, name.to_vec()))
}

/// Opens a file for a program. The flags of the call are argument `at`, and the permissions follow.
fn open(call: &Call, folder: OwnedFd, name: Vec<u8>, at: usize) -> Option<io::Result<i64>> {
    let asked = OFlags::from_bits_retain(call.args[at] as u32);
    let harmless = OFlags::ACCMODE | OFlags::CREATE | OFlags::EXCL | OFlags::TRUNC;
    // A named pipe would otherwise keep the deputy waiting.
    let flags = asked & harmless | OFlags::NOFOLLOW | OFlags::NONBLOCK | OFlags::CLOEXEC;
    let mode = Mode::from_bits_truncate(call.args[at + 1] as u32) - call.umask().ok()?;
    let give = |file| call.give(&file, asked.contains(OFlags::CLOEXEC));
    Some(openat(folder, name, flags, mode).map_err(Into::into).and_then(give))
}
