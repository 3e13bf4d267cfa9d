//! Calls that give a socket its address, or connect it. The processes of a chunk may talk to each other
//! through local sockets. Those of other programs lead to the node, to ssh's agent and to the desktop.

use std::hash::BuildHasher;
use std::io;
use std::os::fd::AsRawFd;

use rustix::io::Errno;
use rustix::thread::UnshareFlags;

use super::super::confinement::restrict;
use super::super::namespaces::unshare;
use super::call::{Call, checked};
use super::{Deputy, Place, path_of};

pub(super) const CALLS: [i64; 2] = [libc::SYS_bind, libc::SYS_connect];

/// Makes a call, or refuses it. It needs a thread of its own, which it confines.
#[allow(unsafe_code, reason = "the address is of any family")]
pub(super) fn make(deputy: &Deputy, call: &Call) -> io::Result<i64> {
    let len = call.args[2] as u32 as usize;
    if len > size_of::<libc::sockaddr_storage>() {
        return Err(Errno::INVAL.into());
    }
    let (socket, mut address) = (call.file()?, call.bytes(1, len)?);
    let local = (libc::AF_UNIX as libc::sa_family_t).to_ne_bytes();
    let mut _target = None;
    match address.strip_prefix(&local) {
        None | Some([]) => {}
        Some(name @ [0, ..]) => {
            let own = format!("\0essaim-{:x}-", deputy.secret.hash_one(0));
            // A program can ask a socket for its real name.
            if !name.starts_with(own.as_bytes()) {
                let name = format!("{own}{:x}", deputy.secret.hash_one(name));
                address = [&local, name.as_bytes()].concat();
            }
        }
        Some(_) if call.number == libc::SYS_bind => {
            // The socket keeps the path as its name, so this thread uses the path itself.
            let folder = call.find(libc::AT_FDCWD, b"", true)?;
            unshare(UnshareFlags::FS)?;
            rustix::process::fchdir(folder)?;
            rustix::process::umask(call.umask()?);
            restrict(deputy.sockets.as_raw_fd())?;
        }
        Some(path) => {
            let path = path.split(|byte| *byte == 0).next().unwrap_or_default();
            let file = call.find(libc::AT_FDCWD, path, true)?;
            // Landlock lets programs put no socket there, so the deputy has made it.
            deputy.place_of(&file).filter(|place| *place == Place::Own).ok_or(Errno::PERM)?;
            address = [&local, path_of(_target.insert(file)).as_bytes()].concat();
        }
    }
    // SAFETY: the call only reads the address.
    checked(unsafe {
        libc::syscall(call.number, socket.as_raw_fd(), address.as_ptr(), address.len())
    })
}
