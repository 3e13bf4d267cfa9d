//! Local sockets for datagrams, through which the processes of NCCL pass each other the memory of their GPUs.
//!
//! Such a socket can send to any other one, and no filter sees the address. So programs get sockets that are shut for
//! sending, and the deputy sends their messages, to the addresses to which they could also [connect](super::sockets).
//! Only `sendmsg` with an address works, and the receiver learns no sender.

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};

use rustix::fs::{OFlags, fcntl_getfl};
use rustix::io::Errno;
use rustix::net::sockopt::{socket_domain, socket_type};
use rustix::net::{AddressFamily, Shutdown, SocketFlags, SocketType, shutdown, socket_with};
use seccompiler::SeccompCmpOp::{Eq, MaskedEq};
use seccompiler::SeccompRule;

use super::super::filter::{Calls, is};
use super::call::{Call, checked};
use super::{Deputy, sockets};

/// Maximum length of a message, and of its control data, in bytes. The kernel's usual limits are lower.
const MESSAGE_BYTES: u64 = 256 << 10;
const CONTROL_BYTES: u64 = 2 << 10;
/// Length of `struct cmsghdr`: a length of eight bytes, a level and a type.
const CONTROL_HEAD: usize = 16;

/// Returns the calls that the deputy has to see.
pub(super) fn calls() -> Result<Calls, seccompiler::Error> {
    let local = vec![is(0, Eq, libc::AF_UNIX)?, is(1, MaskedEq(0xf), libc::SOCK_DGRAM)?];
    Ok(Calls::from([
        (libc::SYS_socket, vec![SeccompRule::new(local)?]),
        (libc::SYS_sendmsg, Vec::new()),
    ]))
}

fn new_socket(flags: SocketFlags) -> io::Result<OwnedFd> {
    Ok(socket_with(AddressFamily::UNIX, SocketType::DGRAM, flags | SocketFlags::CLOEXEC, None)?)
}

/// Answers `socket` with one that only receives.
pub(super) fn create(call: &Call) -> io::Result<i64> {
    let asked = SocketFlags::from_bits_retain(call.args[1] as u32);
    let socket = new_socket(asked & SocketFlags::NONBLOCK)?;
    shutdown(&socket, Shutdown::Write)?;
    call.give(&socket, asked.contains(SocketFlags::CLOEXEC))
}

/// True if the first argument of a call is a local socket for datagrams. A program that replaces the socket afterwards
/// gains nothing, because the kernel sends nothing through it.
pub(super) fn is_concerned(call: &Call) -> bool {
    call.file().is_ok_and(|socket| {
        socket_domain(&socket) == Ok(AddressFamily::UNIX)
            && socket_type(&socket) == Ok(SocketType::DGRAM)
    })
}

/// Answers `sendmsg`. Blocks while the receiver's queue is full, unless the program has asked not to wait.
#[allow(unsafe_code, reason = "the address is in the form of the kernel")]
pub(super) fn send(deputy: &Deputy, call: &Call) -> io::Result<i64> {
    // The fields of `struct msghdr`. The length of the address has only four bytes.
    let header = words(&call.bytes(1, 6 * 8)?);
    let [address, address_len, parts, count, control, control_len] = header[..] else {
        return Err(Errno::FAULT.into());
    };
    let address_len = address_len as u32 as usize;
    if address == 0 || address_len == 0 {
        return Err(Errno::NOTCONN.into());
    } else if address_len > size_of::<libc::sockaddr_un>() || control_len > CONTROL_BYTES {
        return Err(Errno::INVAL.into());
    }
    let (mut address, _target) =
        sockets::destination(deputy, call, call.bytes_at(address, address_len)?)?;
    let mut data = gather(call, parts, count)?;
    let files = passed_files(call, &call.bytes_at(control, control_len as usize)?)?;
    let mut control = control_of(&files);
    let waits = call.args[2] as i32 & libc::MSG_DONTWAIT == 0
        && !fcntl_getfl(call.file()?)?.contains(OFlags::NONBLOCK);
    let socket = new_socket(if waits { SocketFlags::empty() } else { SocketFlags::NONBLOCK })?;
    let mut part = libc::iovec { iov_base: data.as_mut_ptr().cast(), iov_len: data.len() };
    // SAFETY: the header consists of numbers and pointers. The call only reads the buffers, which outlive it.
    let sent = unsafe {
        let mut header: libc::msghdr = std::mem::zeroed();
        header.msg_name = address.as_mut_ptr().cast();
        header.msg_namelen = address.len() as _;
        header.msg_iov = &raw mut part;
        header.msg_iovlen = 1;
        header.msg_control = control.as_mut_ptr().cast();
        header.msg_controllen = control.len() as _;
        libc::syscall(libc::SYS_sendmsg, socket.as_raw_fd(), &raw const header, libc::MSG_NOSIGNAL)
    };
    checked(sent)
}

fn words(bytes: &[u8]) -> Vec<u64> {
    bytes.as_chunks().0.iter().copied().map(u64::from_ne_bytes).collect()
}

/// Copies the data of a message, which has `count` parts in a list of `struct iovec`.
fn gather(call: &Call, list: u64, count: u64) -> io::Result<Vec<u8>> {
    if count > libc::UIO_MAXIOV as u64 {
        return Err(Errno::MSGSIZE.into());
    }
    let list = words(&call.bytes_at(list, count as usize * size_of::<libc::iovec>())?);
    let mut data = Vec::new();
    for &[start, len] in list.as_chunks().0 {
        if len > MESSAGE_BYTES - data.len() as u64 {
            return Err(Errno::MSGSIZE.into());
        }
        data.extend(call.bytes_at(start, len as usize)?);
    }
    Ok(data)
}

/// Returns the level and the type of a control message that passes open files.
fn kind_of_files() -> Vec<u8> {
    [libc::SOL_SOCKET, libc::SCM_RIGHTS].map(i32::to_ne_bytes).concat()
}

/// Returns the open files that the control data of a message passes. Fails if it has anything else.
fn passed_files(call: &Call, mut control: &[u8]) -> io::Result<Vec<OwnedFd>> {
    let mut files = Vec::new();
    while let Some(head) = control.get(..CONTROL_HEAD) {
        let len = words(head)[0] as usize;
        let numbers = control.get(CONTROL_HEAD..len).filter(|_| head[8..] == kind_of_files());
        for number in numbers.ok_or(Errno::INVAL)?.as_chunks().0 {
            files.push(call.numbered_file(i32::from_ne_bytes(*number))?);
        }
        control = control.get(len.next_multiple_of(8)..).unwrap_or_default();
    }
    Ok(files)
}

/// Returns the control data that passes open files.
fn control_of(files: &[OwnedFd]) -> Vec<u8> {
    if files.is_empty() {
        return Vec::new();
    }
    let numbers: Vec<u8> = files.iter().flat_map(|file| file.as_raw_fd().to_ne_bytes()).collect();
    let len = (CONTROL_HEAD + numbers.len()) as u64;
    [len.to_ne_bytes().to_vec(), kind_of_files(), numbers].concat()
}
