//! System call of a program that waits for the deputy (seccomp_unotify(2)), and its arguments.

use std::ffi::CString;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use rustix::fs::{Mode, OFlags, open, openat};
use rustix::io::Errno;
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

/// Flags that open a file only to name it.
pub(super) const NAME_ONLY: OFlags = OFlags::PATH.union(OFlags::CLOEXEC);

/// Call that waits for its answer.
#[derive(Clone)]
pub(super) struct Call {
    listener: Arc<OwnedFd>,
    id: u64,
    /// Calling thread. Another one can get its number once the call has ended.
    pub(super) thread: u32,
    pub(super) number: i64,
    pub(super) args: [u64; 6],
}

/// Facts by which a call is known when it is made again.
#[derive(PartialEq, Eq)]
pub(super) struct Description {
    pub(super) thread: u32,
    pub(super) number: i64,
    pub(super) paths: Vec<CString>,
}

/// End of a call.
pub(super) enum Answer {
    /// The kernel makes the call, within the program's own rights.
    Pass,
    /// The deputy has made the call, or refuses it.
    Done(io::Result<i64>),
}

/// Returns the result of a function of the C library.
pub(super) fn checked(result: i64) -> io::Result<i64> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// Makes a request to a listener. `data` must be of the type that the request has.
#[allow(unsafe_code, reason = "no crate in use has these requests")]
fn request<T>(listener: &OwnedFd, request: libc::Ioctl, data: &mut T) -> io::Result<i64> {
    assert_eq!((request >> 16) as usize & 0x3fff, size_of::<T>());
    // SAFETY: the request has the length of the data, which consist of numbers.
    checked(unsafe { libc::ioctl(listener.as_raw_fd(), request, std::ptr::from_mut(data)) }.into())
}

impl Call {
    /// Waits for the next call.
    pub(super) fn next(listener: &Arc<OwnedFd>) -> io::Result<Call> {
        loop {
            let data = libc::seccomp_data { nr: 0, arch: 0, instruction_pointer: 0, args: [0; 6] };
            let mut notice = libc::seccomp_notif { id: 0, pid: 0, flags: 0, data };
            match request(listener, libc::SECCOMP_IOCTL_NOTIF_RECV, &mut notice) {
                // A signal has ended the call, or this process was suspended.
                Err(error)
                    if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Interrupted) => {}
                received => {
                    let libc::seccomp_notif { id, pid: thread, data, .. } = notice;
                    let listener = Arc::clone(listener);
                    let number = data.nr.into();
                    return received.map(|_| Call {
                        listener,
                        id,
                        thread,
                        number,
                        args: data.args,
                    });
                }
            }
        }
    }

    /// Ends the call. Returns false if a signal has ended it before.
    pub(super) fn answer(&self, answer: Answer) -> bool {
        let (val, error, flags) = match answer {
            Answer::Pass => (0, 0, libc::SECCOMP_USER_NOTIF_FLAG_CONTINUE as u32),
            Answer::Done(Ok(value)) => (value, 0, 0),
            Answer::Done(Err(error)) => (0, -error.raw_os_error().unwrap_or(libc::EFAULT), 0),
        };
        let mut answer = libc::seccomp_notif_resp { id: self.id, val, error, flags };
        request(&self.listener, libc::SECCOMP_IOCTL_NOTIF_SEND, &mut answer).is_ok()
    }

    /// Returns something of the calling thread, unless the call has ended, and the thread may be another one.
    fn still<T>(&self, found: T) -> io::Result<T> {
        request(&self.listener, libc::SECCOMP_IOCTL_NOTIF_ID_VALID, &mut { self.id }).map(|_| found)
    }

    /// Gives the program an open file, and returns its number there.
    pub(super) fn give(&self, file: &OwnedFd, closes_at_exec: bool) -> io::Result<i64> {
        let id = self.id;
        let srcfd = file.as_raw_fd() as u32;
        let newfd_flags = if closes_at_exec { libc::O_CLOEXEC as u32 } else { 0 };
        let mut gift = libc::seccomp_notif_addfd { id, flags: 0, srcfd, newfd: 0, newfd_flags };
        request(&self.listener, libc::SECCOMP_IOCTL_NOTIF_ADDFD, &mut gift)
    }

    /// Copies `len` bytes at an address of the program, or fewer if the memory ends.
    fn read(&self, address: u64, len: usize) -> io::Result<Vec<u8>> {
        let memory = File::open(format!("/proc/{}/mem", self.thread))?;
        let mut bytes = vec![0; len];
        let read = memory.read_at(&mut bytes, address).map_err(|_| Errno::FAULT)?;
        bytes.truncate(read);
        self.still(bytes)
    }

    /// Copies the `len` bytes to which the argument with the index `at` points.
    pub(super) fn bytes(&self, at: usize, len: usize) -> io::Result<Vec<u8>> {
        self.bytes_at(self.args[at], len)
    }

    /// Copies the `len` bytes at an address of the program.
    pub(super) fn bytes_at(&self, address: u64, len: usize) -> io::Result<Vec<u8>> {
        let bytes = self.read(address, len)?;
        if bytes.len() == len { Ok(bytes) } else { Err(Errno::FAULT.into()) }
    }

    /// Copies the text to which the argument with the index `at` points.
    pub(super) fn text(&self, at: usize) -> io::Result<CString> {
        let bytes = self.read(self.args[at], libc::PATH_MAX as usize)?;
        Ok(std::ffi::CStr::from_bytes_until_nul(&bytes).map_err(|_| Errno::NAMETOOLONG)?.to_owned())
    }

    /// Finds the file that a path names for the program. A relative one begins at its open file `folder`, and
    /// an empty one names this file.
    pub(super) fn find(&self, folder: i32, path: &[u8], follows: bool) -> io::Result<OwnedFd> {
        let own = format!("/proc/{}/", self.thread);
        let flags = if follows { NAME_ONLY } else { NAME_ONLY | OFlags::NOFOLLOW };
        let of_own =
            [&b"/proc/self/"[..], b"/proc/thread-self/"].map(|prefix| path.strip_prefix(prefix));
        let found = if let Some(rest) = of_own.into_iter().flatten().next() {
            open([own.as_bytes(), rest].concat(), flags, Mode::empty())?
        } else if path.starts_with(b"/") {
            open(path, flags, Mode::empty())?
        } else {
            let name = if folder == libc::AT_FDCWD { "cwd".into() } else { format!("fd/{folder}") };
            let folder = open(own + &name, NAME_ONLY, Mode::empty()).map_err(|_| Errno::BADF)?;
            if path.is_empty() { folder } else { openat(folder, path, flags, Mode::empty())? }
        };
        self.still(found)
    }

    /// Returns a number in the status of the calling thread, whose digits have the base `radix`.
    fn status(&self, name: &str, radix: u32) -> io::Result<u32> {
        let status = fs::read(format!("/proc/{}/status", self.thread))?;
        let number = |line: &str| u32::from_str_radix(line.strip_prefix(name)?.trim(), radix).ok();
        Ok(String::from_utf8_lossy(&status).lines().find_map(number).ok_or(Errno::SRCH)?)
    }

    /// Returns the permissions that the program's new files do not get.
    pub(super) fn umask(&self) -> io::Result<Mode> {
        self.status("Umask:", 8).map(Mode::from_bits_truncate)
    }

    /// Returns the open file that the first argument names, such as a socket.
    pub(super) fn file(&self) -> io::Result<OwnedFd> {
        self.numbered_file(self.args[0] as i32)
    }

    /// Returns the program's open file with this number.
    pub(super) fn numbered_file(&self, number: i32) -> io::Result<OwnedFd> {
        let process = Pid::from_raw(self.status("Tgid:", 10)?.cast_signed()).ok_or(Errno::SRCH)?;
        let process = pidfd_open(process, PidfdFlags::empty())?;
        self.still(pidfd_getfd(process, number, PidfdGetfdFlags::empty())?)
    }
}
