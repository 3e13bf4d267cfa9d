//! Calls whose results depend on the machine even in a view: locks, connections, and those that a confinement refuses. The
//! tracer, the deputy, or else a listener of their own turns them into [deeds](Deed). None of that is a guard.

use std::collections::HashSet;
use std::ffi::OsString;
use std::fs;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::{Mutex, PoisonError};

use seccompiler::SeccompCmpOp::{Eq, MaskedEq, Ne};
use seccompiler::{SeccompCmpArgLen, SeccompCondition, SeccompRule};

use super::filter::{Calls, always, is};
use super::tree::descendants;
use crate::attributes::Lock;
use crate::common::Rules;
use crate::viewing::Deed;

/// Commands of fcntl(2) that take a lock.
const LOCKING: [i32; 4] = [libc::F_SETLK, libc::F_SETLKW, libc::F_OFD_SETLK, libc::F_OFD_SETLKW];
/// Calls that a lender refuses, and without which a program gives up, or does something else.
const NOT_LENT: [(i64, &str); 7] = [
    (libc::SYS_ptrace, "ptrace"),
    (libc::SYS_unshare, "unshare"),
    (libc::SYS_setns, "setns"),
    (libc::SYS_shmget, "shmget"),
    (libc::SYS_semget, "semget"),
    (libc::SYS_msgget, "msgget"),
    (libc::SYS_mq_open, "mq_open"),
];
/// Port of the servers that look up names.
const DNS: u16 = 53;
/// Ports of the first displays of X11, and the beginning of the names of their sockets, which are paths or abstract.
const DISPLAY_PORTS: Range<u16> = 6000..6064;
const DISPLAY_SOCKET: &[u8] = b"/tmp/.X11-unix/X";
/// Maximum number of the abstract sockets of a program that are known.
const SOCKETS: usize = 65_536;

/// Call of a thread.
pub(super) struct Attempt<'a> {
    pub(super) thread: u32,
    pub(super) number: i64,
    pub(super) arguments: [u64; 6],
    /// Function that copies some bytes at an address of the thread.
    pub(super) read: &'a dyn Fn(u64, usize) -> Option<Vec<u8>>,
}

/// Returns the calls that may be deeds on every machine.
pub(super) fn calls() -> Result<Calls, seccompiler::Error> {
    let mut calls = always([libc::SYS_flock, libc::SYS_bind, libc::SYS_connect]);
    let locks = LOCKING.map(|command| SeccompRule::new(vec![is(1, Eq, command)?]));
    calls.insert(libc::SYS_fcntl, locks.into_iter().collect::<Result<_, _>>()?);
    let has_address = SeccompCondition::new(4, SeccompCmpArgLen::Qword, Ne, 0)?;
    calls.insert(libc::SYS_sendto, vec![SeccompRule::new(vec![has_address])?]);
    Ok(calls)
}

/// Returns the calls that a deputy refuses in the place of a filter, so that they become deeds. Programs probe for a network
/// with the other kinds of sockets, and do without.
pub(super) fn refused_calls(rules: &Rules) -> Result<Calls, seccompiler::Error> {
    let mut calls = always(NOT_LENT.iter().filter(|_| !rules.is_login).map(|(number, _)| *number));
    if !rules.has_network {
        let stream = || {
            Ok::<_, seccompiler::Error>([
                is(0, Eq, libc::AF_INET)?,
                is(1, MaskedEq(0xf), libc::SOCK_STREAM)?,
            ])
        };
        let with = |more| {
            Ok::<_, seccompiler::Error>(SeccompRule::new([&stream()?[..], &[more]].concat())?)
        };
        calls.insert(
            libc::SYS_socket,
            vec![with(is(1, Ne, libc::SOCK_STREAM)?)?, with(is(2, Ne, 0)?)?],
        );
    }
    Ok(calls)
}

/// Returns the name of a call that has come because of [`refused_calls`], and the error for it.
pub(super) fn refusal(number: i64, arguments: [u64; 6]) -> Option<(&'static str, i32)> {
    if number == libc::SYS_socket && arguments[0] as i32 == libc::AF_INET {
        return Some(("socket", libc::ENETDOWN));
    }
    NOT_LENT.iter().find(|(other, _)| *other == number).map(|(_, name)| (*name, libc::ENOSYS))
}

/// Memory of the calls of one program.
#[derive(Debug, Default)]
pub(super) struct Deeds {
    /// Names of the abstract sockets, and of the displays, that it has made.
    bound: Mutex<HashSet<Vec<u8>>>,
}

impl Deeds {
    /// Returns the deed that a call is, if it is one. The path of a lock is as this process sees it.
    pub(super) fn of(&self, attempt: &Attempt<'_>) -> Option<Deed> {
        let Attempt { number, arguments, read, .. } = *attempt;
        let lock = |is_of_range, is_exclusive| {
            let path: OsString = fs::read_link(attempt.link()).ok()?.into();
            Some(Deed::Lock(path, Lock { is_of_range, is_exclusive }))
        };
        match number {
            libc::SYS_flock if arguments[1] as i32 & libc::LOCK_UN == 0 => {
                lock(false, arguments[1] as i32 & libc::LOCK_EX != 0)
            }
            libc::SYS_fcntl if LOCKING.contains(&(arguments[1] as i32)) => {
                match i16::from_ne_bytes(read(arguments[2], 2)?.try_into().ok()?).into() {
                    libc::F_UNLCK => None,
                    kind => lock(true, kind == libc::F_WRLCK),
                }
            }
            libc::SYS_bind | libc::SYS_connect => self.of_address(attempt, 1),
            libc::SYS_sendto => self.of_address(attempt, 4),
            _ => None,
        }
    }

    /// Works as [`Deeds::of`] does, for a call whose argument with the index `at` is an address.
    fn of_address(&self, attempt: &Attempt<'_>, at: usize) -> Option<Deed> {
        let len =
            (attempt.arguments[at + 1] as u32 as usize).min(size_of::<libc::sockaddr_storage>());
        let address = (attempt.read)(attempt.arguments[at], len)?;
        let is_bind = attempt.number == libc::SYS_bind;
        let (family, rest) = address.split_first_chunk()?;
        let host: IpAddr = match (u16::from_ne_bytes(*family).into(), rest) {
            // The kernel chooses names of five digits.
            (libc::AF_UNIX, [0, name @ ..]) if name.len() != 5 => {
                return self.of_socket(attempt, "@", name);
            }
            // The view decides on any other socket with a path, but it hides the folder of the displays.
            (libc::AF_UNIX, path) if path.starts_with(DISPLAY_SOCKET) => {
                return self.of_socket(attempt, "", path.split(|byte| *byte == 0).next()?);
            }
            _ if is_bind => return None,
            (libc::AF_INET, _) => (*rest.get(2..)?.first_chunk::<4>()?).into(),
            (libc::AF_INET6, _) => {
                IpAddr::from(*rest.get(6..)?.first_chunk::<16>()?).to_canonical()
            }
            _ => return None,
        };
        let port = u16::from_be_bytes(*rest.first_chunk()?);
        let mut protocol = [0; 32];
        rustix::fs::getxattr(attempt.link(), "system.sockprotoname", &mut protocol[..]).ok()?;
        let is_datagram = protocol.starts_with(b"UDP");
        // The C library connects sockets for datagrams only to sort the addresses of a name.
        if port == DNS || is_datagram && attempt.number == libc::SYS_connect {
            return None;
        }
        if has_port(if is_datagram { "udp" } else { "tcp" }, host, port) {
            return None;
        }
        match host.is_loopback() || host.is_unspecified() {
            true if DISPLAY_PORTS.contains(&port) && attempt.explores_hardware() => None,
            true => Some(Deed::Local(SocketAddr::new(host, port).to_string())),
            false => Some(Deed::Remote),
        }
    }

    /// Works as [`Deeds::of`] does, for a call that names a socket of the whole machine. People write a `sign` before the name.
    fn of_socket(&self, attempt: &Attempt<'_>, sign: &str, name: &[u8]) -> Option<Deed> {
        let mut bound = self.bound.lock().unwrap_or_else(PoisonError::into_inner);
        if attempt.number == libc::SYS_bind {
            if bound.len() < SOCKETS {
                bound.insert(name.to_vec());
            }
            return None;
        }
        let is_probe = || name.starts_with(DISPLAY_SOCKET) && attempt.explores_hardware();
        let shown = || format!("{sign}{}", String::from_utf8_lossy(name));
        (!bound.contains(name) && !is_probe()).then(|| Deed::Local(shown()))
    }
}

impl Attempt<'_> {
    /// Returns the link in `/proc` to the open file that the first argument names.
    fn link(&self) -> String {
        format!("/proc/{}/fd/{}", self.thread, self.arguments[0] as i32)
    }

    /// True if the process has the plug-in with which hwloc tries each display, to find graphics cards. As with `/sys`, the answer
    /// is meant to be that of the machine at hand. Programs with MPI start this way.
    fn explores_hardware(&self) -> bool {
        let maps = fs::read(format!("/proc/{}/maps", self.thread)).unwrap_or_default();
        String::from_utf8_lossy(&maps).contains("/hwloc_gl.so")
    }
}

/// True if a descendant of this process has a socket of a `protocol` at a port, and `host` may be this machine.
fn has_port(protocol: &str, host: IpAddr, port: u16) -> bool {
    let read = |name: &str| fs::read_to_string(format!("/proc/net/{name}")).unwrap_or_default();
    let tables = read(protocol) + &read(&format!("{protocol}6"));
    let ending = format!(":{port:04X}");
    let name_of = |line: &str| {
        let fields: Vec<&str> = line.split_ascii_whitespace().collect();
        let inode = fields.get(9).filter(|_| fields[1].ends_with(&ending))?;
        Some(OsString::from(format!("socket:[{inode}]")))
    };
    let sockets: HashSet<OsString> = tables.lines().filter_map(name_of).collect();
    let has_one = |process: u32| {
        let open = fs::read_dir(format!("/proc/{process}/fd")).into_iter().flatten().flatten();
        open.filter_map(|link| fs::read_link(link.path()).ok())
            .any(|file| sockets.contains(file.as_os_str()))
    };
    let is_here = || host.is_loopback() || std::net::UdpSocket::bind((host, 0)).is_ok();
    !sockets.is_empty() && descendants().into_iter().any(has_one) && is_here()
}
