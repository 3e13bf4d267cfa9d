//! Calls that give a socket its address, or connect it. The processes of a chunk may talk to each other
//! through local sockets. Those of other programs lead to the node, to ssh's agent and to the desktop.

use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{Mutex, PoisonError};

use rustix::fs::{Mode, OFlags, fstat, openat};
use rustix::io::Errno;
use rustix::thread::UnshareFlags;

use super::super::landlock_calls::restrict;
use super::super::namespaces::unshare;
use super::call::{Call, NAME_ONLY, checked};
use super::{Deputy, Writable, path_of};

pub(super) const CALLS: [i64; 2] = [libc::SYS_bind, libc::SYS_connect];

/// Beginning of the address of a local socket.
const LOCAL: [u8; 2] = (libc::AF_UNIX as libc::sa_family_t).to_ne_bytes();

/// Maximum number of the sockets in allowed folders to which programs can connect. The latest ones count.
const MADE: usize = 128;

/// Sockets that the deputy has made in the folders that the owner allows. Other programs have theirs there, too.
/// Their files stay open, so that no other file gets their numbers.
#[derive(Default)]
pub(in super::super) struct Made(Mutex<VecDeque<OwnedFd>>);

impl Made {
    fn add(&self, file: OwnedFd) {
        let mut files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        files.retain(|file| fstat(file).is_ok_and(|about| about.st_nlink > 0));
        files.push_front(file);
        files.truncate(MADE);
    }

    fn contains(&self, file: &OwnedFd) -> bool {
        let identity = |file| fstat(file).map(|about| (about.st_dev, about.st_ino));
        let files = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        identity(file).is_ok_and(|wanted| files.iter().any(|made| identity(made) == Ok(wanted)))
    }
}

/// Place of a new socket. Its folder is open, so that a program cannot put another one in its place.
struct NewName {
    folder: OwnedFd,
    name: Vec<u8>,
}

impl NewName {
    /// Finds the place that a path names. Fails if a file is there.
    fn at(call: &Call, path: &[u8]) -> io::Result<NewName> {
        let slash = path.iter().rposition(|byte| *byte == b'/');
        let (folder, name) = path.split_at(slash.map_or(0, |at| at + 1));
        let new = NewName { folder: call.find(libc::AT_FDCWD, folder, true)?, name: name.to_vec() };
        match new.open() {
            Err(Errno::NOENT) => Ok(new),
            Err(other) => Err(other.into()),
            Ok(_) => Err(Errno::ADDRINUSE.into()),
        }
    }

    fn open(&self) -> Result<OwnedFd, Errno> {
        openat(&self.folder, &self.name[..], NAME_ONLY | OFlags::NOFOLLOW, Mode::empty())
    }
}

/// Returns the path in the address of a local socket.
fn up_to_zero(path: &[u8]) -> &[u8] {
    path.split(|byte| *byte == 0).next().unwrap_or_default()
}

/// Returns the real address for one that a program has named, and the file that must stay open while it is used. Fails
/// if the socket there is another program's.
pub(super) fn destination(
    deputy: &Deputy,
    call: &Call,
    address: Vec<u8>,
) -> io::Result<(Vec<u8>, Option<OwnedFd>)> {
    match address.strip_prefix(&LOCAL) {
        None | Some([]) => Ok((address, None)),
        Some(name @ [0, ..]) => {
            let own = format!("\0essaim-{:x}-", deputy.secret.hash_one(0));
            // A program can ask a socket for its real name.
            if name.starts_with(own.as_bytes()) {
                return Ok((address, None));
            }
            let name = format!("{own}{:x}", deputy.secret.hash_one(name));
            Ok(([&LOCAL, name.as_bytes()].concat(), None))
        }
        Some(path) => {
            let file = call.find(libc::AT_FDCWD, up_to_zero(path), true)?;
            // Landlock lets programs put no socket into their own folders, so the deputy has made it.
            if deputy.place_of(&file) != Some(Writable::Own) && !deputy.made_sockets.contains(&file)
            {
                return Err(Errno::PERM.into());
            }
            Ok(([&LOCAL, path_of(&file).as_bytes()].concat(), Some(file)))
        }
    }
}

/// Makes a call, or refuses it. It needs a thread of its own, which it confines.
#[allow(unsafe_code, reason = "the address is of any family")]
pub(super) fn make(deputy: &Deputy, call: &Call) -> io::Result<i64> {
    let len = call.args[2] as u32 as usize;
    if len > size_of::<libc::sockaddr_storage>() {
        return Err(Errno::INVAL.into());
    }
    let socket = call.file()?;
    let address = call.bytes(1, len)?;
    let mut new_name = None;
    let (address, _target) = match address.strip_prefix(&LOCAL) {
        Some(path @ [1..=u8::MAX, ..]) if call.number == libc::SYS_bind => {
            new_name = Some(NewName::at(call, up_to_zero(path))?);
            // The socket keeps the path as its name, so this thread uses the path itself.
            let folder = call.find(libc::AT_FDCWD, b"", true)?;
            unshare(UnshareFlags::FS)?;
            rustix::process::fchdir(folder)?;
            rustix::process::umask(call.umask()?);
            restrict(deputy.sockets.as_raw_fd())?;
            (address, None)
        }
        _ => destination(deputy, call, address)?,
    };
    // SAFETY: the call only reads the address.
    let result = checked(unsafe {
        libc::syscall(call.number, socket.as_raw_fd(), address.as_ptr(), address.len())
    })?;
    if let Some(new) =
        new_name.filter(|new| deputy.place_of(&new.folder) == Some(Writable::Allowed))
    {
        deputy.made_sockets.add(new.open()?);
    }
    Ok(result)
}
