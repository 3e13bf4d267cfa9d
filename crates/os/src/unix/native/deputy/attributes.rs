//! Calls that change the permissions, owner, times or length of a file by its path. Landlock does not
//! check them in all its versions, so they need the deputy wherever no read-only mounts protect the user's files.

use std::io;

use rustix::io::Errno;
use seccompiler::{SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompRule};

use super::super::filter::{Calls, FCHMODAT2};
use super::call::{Call, checked};
use super::{Deputy, path_of};

/// Maximum length of the value of an extended attribute, in bytes.
const VALUE_BYTES: u64 = 64 << 10;

/// Way in which a call names its file.
#[derive(Clone, Copy)]
enum Naming {
    /// The first argument is a path.
    Path,
    /// The first argument is a path, and may name a link. This call does the same to the target of one.
    Link(i64),
    /// The first arguments are a folder and a path. The argument with this index has flags, if any has.
    At(Option<usize>),
}

/// Length of the data to which an argument points.
#[derive(Clone, Copy)]
enum Length {
    Bytes(usize),
    /// The data end with a zero byte.
    Text,
    /// The next argument is the length.
    Next,
}

/// Number of a call, the way in which it names its file, and the indices of its other pointers.
type Form = (i64, Naming, &'static [(usize, Length)]);

const FORMS: &[Form] = &[
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_chmod, Naming::Path, &[]),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_chown, Naming::Path, &[]),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_lchown, Naming::Link(libc::SYS_chown), &[]),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_utime, Naming::Path, &[(1, Length::Bytes(16))]),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_utimes, Naming::Path, &[(1, Length::Bytes(32))]),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_futimesat, Naming::At(None), &[(2, Length::Bytes(32))]),
    (libc::SYS_utimensat, Naming::At(Some(3)), &[(2, Length::Bytes(32))]),
    (libc::SYS_truncate, Naming::Path, &[]),
    (libc::SYS_fchmodat, Naming::At(None), &[]),
    (FCHMODAT2, Naming::At(Some(3)), &[]),
    (libc::SYS_fchownat, Naming::At(Some(4)), &[]),
    (libc::SYS_setxattr, Naming::Path, &[(1, Length::Text), (2, Length::Next)]),
    (
        libc::SYS_lsetxattr,
        Naming::Link(libc::SYS_setxattr),
        &[(1, Length::Text), (2, Length::Next)],
    ),
    (libc::SYS_removexattr, Naming::Path, &[(1, Length::Text)]),
    (libc::SYS_lremovexattr, Naming::Link(libc::SYS_removexattr), &[(1, Length::Text)]),
];

/// Returns the calls that change a file by its path.
pub(in super::super) fn calls() -> Result<Calls, seccompiler::Error> {
    // Unlike the arguments of other rules, a pointer has 64 bits.
    let has_path = SeccompCondition::new(1, SeccompCmpArgLen::Qword, SeccompCmpOp::Ne, 0)?;
    let has_path = SeccompRule::new(vec![has_path])?;
    let call = |(number, naming, _): &Form| {
        (*number, Vec::from_iter(matches!(naming, Naming::At(_)).then(|| has_path.clone())))
    };
    Ok(FORMS.iter().map(call).collect())
}

/// Makes a call, or refuses it. Returns `None` if it is none of these.
pub(super) fn make(deputy: &Deputy, call: &Call) -> Option<io::Result<i64>> {
    let form = FORMS.iter().find(|(number, ..)| *number == call.number)?;
    let has_path = !matches!(form.1, Naming::At(_)) || call.args[1] != 0;
    has_path.then(|| repeat(deputy, call, form))
}

/// Makes the same call with copies of its data, and with a path that can lead to no other file.
#[allow(unsafe_code, reason = "the call is one of many")]
fn repeat(deputy: &Deputy, call: &Call, (number, naming, pointers): &Form) -> io::Result<i64> {
    let mut args = call.args;
    let (number, folder, at, flags) = match *naming {
        Naming::Path => (*number, libc::AT_FDCWD, 0, 0),
        Naming::Link(number) => (number, libc::AT_FDCWD, 0, libc::AT_SYMLINK_NOFOLLOW),
        Naming::At(flags) => {
            (*number, args[0] as i32, 1, flags.map_or(0, |at| std::mem::take(&mut args[at]) as i32))
        }
    };
    let path = call.text(at)?;
    if path.is_empty() && flags & libc::AT_EMPTY_PATH == 0 {
        return Err(Errno::NOENT.into());
    }
    let file = call.find(folder, path.as_bytes(), flags & libc::AT_SYMLINK_NOFOLLOW == 0)?;
    // With namespaces, programs get the same error.
    deputy.place_of(&file).ok_or(Errno::ROFS)?;
    let mut copies = vec![(at, format!("{}\0", path_of(&file)).into_bytes())];
    for &(at, length) in pointers.iter().filter(|(at, _)| args[*at] != 0) {
        let copy = match length {
            Length::Bytes(len) => call.bytes(at, len)?,
            Length::Text => call.text(at)?.into_bytes_with_nul(),
            Length::Next if args[at + 1] > VALUE_BYTES => return Err(Errno::TOOBIG.into()),
            Length::Next => call.bytes(at, args[at + 1] as usize)?,
        };
        copies.push((at, copy));
    }
    copies.iter().for_each(|(at, copy)| args[*at] = copy.as_ptr() as u64);
    // SAFETY: the call only reads its pointers, each of which is null or leads to a copy of the right length.
    checked(unsafe { libc::syscall(number, args[0], args[1], args[2], args[3], args[4]) })
}
