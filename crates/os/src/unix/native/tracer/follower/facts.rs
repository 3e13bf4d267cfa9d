//! Facts about a followed process, from proc(5).

use std::collections::HashSet;
use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::unix::ffi::{OsStrExt, OsStringExt};
use std::os::unix::fs::{FileTypeExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{getxattr, major, minor};
use rustix::param::clock_ticks_per_second;

use super::super::super::tree::{is_busy, open_numbers, sockets, status_fields, walk};
use super::super::tracee::Tracee;
use crate::following::{Activity, Channel, Heritage, OpenFile};

/// Beginnings of the lines in `status` and `limits` that change what a program can do.
const CONFINES: [&str; 8] = [
    "Umask",
    "Uid",
    "Gid",
    "Seccomp",
    "Max cpu time",
    "Max file size",
    "Max data size",
    "Max address space",
];
/// Signals that do not end a program without a handler.
const HARMLESS: [i32; 8] = [
    libc::SIGCHLD,
    libc::SIGCONT,
    libc::SIGSTOP,
    libc::SIGTSTP,
    libc::SIGTTIN,
    libc::SIGTTOU,
    libc::SIGURG,
    libc::SIGWINCH,
];

fn path(process: u32, name: &str) -> PathBuf {
    format!("/proc/{process}/{name}").into()
}

fn text(process: u32, name: &str) -> String {
    String::from_utf8_lossy(&fs::read(path(process, name)).unwrap_or_default()).into_owned()
}

/// Returns the value in a line such as `pos: 0`.
fn value<'a>(text: &'a str, name: &str) -> &'a str {
    let value = |line: &'a str| line.strip_prefix(name)?.strip_prefix(':');
    text.lines().find_map(value).unwrap_or_default().trim()
}

/// Returns a set of signals in the `status` of a process.
fn signals(status: &str, name: &str) -> u64 {
    u64::from_str_radix(value(status, name), 16).unwrap_or(0)
}

fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// Returns the items of a file in which a zero byte ends each.
pub(super) fn list(process: u32, name: &str) -> Vec<OsString> {
    let bytes = fs::read(path(process, name)).unwrap_or_default();
    let items = bytes.strip_suffix(&[0]).into_iter().flat_map(|all| all.split(|byte| *byte == 0));
    items.map(|item| OsStr::from_bytes(item).to_owned()).collect()
}

pub(super) fn parent(process: u32) -> Option<u32> {
    status_fields(&text(process, "stat")).split(' ').nth(1)?.parse().ok()
}

/// Returns the executable of a process, unless it would have privileges, or cannot be read.
pub(super) fn plain_executable(process: u32) -> Option<PathBuf> {
    let link = path(process, "exe");
    let is_privileged = fs::metadata(&link).ok()?.mode() & (libc::S_ISUID | libc::S_ISGID) != 0
        || getxattr(&link, "security.capability", &mut [0_u8; 0]).is_ok();
    if is_privileged { None } else { fs::read_link(link).ok() }
}

pub(super) fn has_fatal_signal(process: u32) -> bool {
    let status = text(process, "status");
    let pending = signals(&status, "ShdPnd") | signals(&status, "SigPnd");
    let harmless: u64 = HARMLESS.into_iter().map(bit).sum();
    pending & !(signals(&status, "SigBlk") | signals(&status, "SigIgn") | harmless) != 0
}

/// True if a pipe is empty, and has no writer.
fn is_closed(pipe: &Path) -> bool {
    File::options().read(true).custom_flags(libc::O_NONBLOCK).open(pipe).is_ok_and(|pipe| {
        let mut files = [PollFd::new(&pipe, PollFlags::IN)];
        poll(&mut files, Some(&Timespec::default())).is_ok() && files[0].revents() == PollFlags::HUP
    })
}

pub(super) fn open_file(process: u32, number: u32) -> io::Result<OpenFile> {
    let link = path(process, &format!("fd/{number}"));
    let about = fs::metadata(&link)?;
    let kind = about.file_type();
    let channel = if kind.is_char_device() {
        // See `devices.txt` among the documents of Linux.
        match (major(about.rdev()), minor(about.rdev())) {
            (1, 3) => Channel::Empty,
            (4 | 136..=143, _) | (5, 0 | 1) => Channel::Terminal,
            _ => Channel::Other,
        }
    } else if kind.is_fifo() && number == 0 && is_closed(&link) {
        Channel::Empty
    } else if kind.is_fifo() || kind.is_socket() {
        Channel::Pipe
    } else if kind.is_file() {
        let offset = value(&text(process, &format!("fdinfo/{number}")), "pos").parse();
        let file = fs::read_link(&link).ok().filter(|file| is_same_file(file, &link));
        Channel::File(file, offset.map_err(io::Error::other)?)
    } else {
        Channel::Other
    };
    Ok(OpenFile { number, identity: (about.dev(), about.ino()), channel })
}

fn is_same_file(one: &Path, other: &Path) -> bool {
    let identity = |file: &Path| fs::metadata(file).ok().map(|about| (about.dev(), about.ino()));
    identity(one).is_some_and(|one| identity(other) == Some(one))
}

/// Returns the path that was given to `execve`.
fn named_file(tracee: Tracee) -> Option<PathBuf> {
    let pairs = fs::read(path(tracee.0.cast_unsigned(), "auxv")).ok()?;
    let words = Vec::from_iter(pairs.as_chunks().0.iter().copied().map(u64::from_ne_bytes));
    let [_, address] = words.as_chunks().0.iter().find(|[key, _]| *key == libc::AT_EXECFN)?;
    Some(OsString::from_vec(tracee.path(*address).ok()?).into())
}

pub(super) fn heritage(tracee: Tracee) -> io::Result<Heritage> {
    let process = tracee.0.cast_unsigned();
    let folder = fs::read_link(path(process, "cwd"))?;
    let executable = path(process, "exe");
    // The first word of a script is its interpreter.
    let first_word = list(process, "cmdline").into_iter().next().map(PathBuf::from);
    let names = [named_file(tracee), first_word, fs::read_link(&executable).ok()];
    let mut files = names.into_iter().flatten().map(|name| folder.join(name));
    let file = files.find(|file| !file.starts_with("/proc") && is_same_file(file, &executable));
    let variable = |item: OsString| {
        let mut parts = item.as_bytes().splitn(2, |byte| *byte == b'=').map(OsStr::from_bytes);
        Some((parts.next()?.to_owned(), parts.next()?.to_owned()))
    };
    let mut open = Vec::from_iter(open_numbers(process));
    open.sort_unstable();
    let status = text(process, "status");
    let limits = text(process, "limits");
    let lines = status.lines().chain(limits.lines());
    let mut confines: String =
        lines.filter(|line| CONFINES.iter().any(|start| line.starts_with(start))).collect();
    for link in ["root", "ns/mnt", "ns/net", "ns/user"] {
        confines += &fs::read_link(path(process, link)).unwrap_or_default().to_string_lossy();
    }
    let stack = limits.lines().find_map(|line| line.strip_prefix("Max stack size"));
    let interrupts = bit(libc::SIGINT) | bit(libc::SIGQUIT);
    Ok(Heritage {
        file: file.ok_or(io::ErrorKind::NotFound)?,
        folder,
        variables: list(process, "environ").into_iter().filter_map(variable).collect(),
        files: open.into_iter().map(|at| open_file(process, at)).collect::<io::Result<_>>()?,
        is_in_background: signals(&status, "SigIgn") & interrupts == interrupts,
        stack_bytes: stack.and_then(|line| line.split_whitespace().next()?.parse().ok()),
        confines,
    })
}

/// Measures a process and its descendants. The `inherited` sockets do not count.
pub(super) fn activity(root: u32, inherited: &HashSet<u64>) -> Activity {
    let mut activity = Activity::default();
    let mut add = |process| {
        let status = text(process, "stat");
        let status = status_fields(&status);
        let ticks = |at| status.split(' ').nth(at).and_then(|word| word.parse().ok()).unwrap_or(0);
        // Its own time, and that of the children for which it has waited.
        let user: u64 = ticks(11) + ticks(13);
        activity.user += Duration::from_millis(user * 1_000 / clock_ticks_per_second());
        activity.is_busy = activity.is_busy || is_busy(process, status);
        activity.has_socket |= sockets(process).any(|inode| !inherited.contains(&inode));
    };
    add(root);
    walk(root, add);
    activity
}
