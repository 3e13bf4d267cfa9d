//! All calls that name a path, with the meaning of their arguments, and the filters that stop or refuse them.

use std::collections::BTreeSet;

use seccompiler::{
    BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompRule,
};

use super::super::filter::{self, always, is};
use Follow::{Always, IfFlag, Never, Slash, UnlessFlag};
use Use::{Change, Create, Disk, Move, Read, Remove, Replace};

/// Lowest number of the calls that this table does not know. They seem to be missing, as on an older kernel.
const UNKNOWN: u32 = 463;
/// Numbers of calls that not every C library names.
const FCHMODAT2: i64 = 452;
const RENAMEAT: i64 = if cfg!(target_arch = "x86_64") { 264 } else { 38 };

/// Condition under which a call follows a link at the end of its path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Follow {
    Always,
    /// A slash comes behind the link.
    Slash,
    Never,
    /// The argument with this index lacks the flag.
    UnlessFlag(usize, i32),
    /// The argument with this index has the flag.
    IfFlag(usize, i32),
}

/// Use that a call makes of an entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Use {
    /// The call asks only for facts of the entry's disk, or for extended attributes, which the author's entries lack.
    Disk,
    Read,
    /// The call changes an entry that exists.
    Change,
    /// The call writes a file, which need not exist.
    Write,
    /// The call appends to such a file.
    Append,
    /// The call makes an entry where there is none.
    Create,
    /// The call makes an entry, and discards what was there.
    Replace,
    Remove,
    /// The call gives the entry another name.
    Move,
}

/// Path among the arguments of a call.
#[derive(Clone, Copy, Debug)]
pub(super) struct Named {
    /// Index of the argument.
    pub(super) at: usize,
    /// True if the argument before it is the open folder at which a relative path begins.
    pub(super) has_folder: bool,
    pub(super) follows: Follow,
}

/// Form of a call. The further arguments of each come right behind its path.
#[derive(Clone, Copy, Debug)]
pub(super) enum Form {
    Path(Named, Use),
    Link(Named, Named),
    /// True if flags follow.
    Rename(Named, Named, bool),
    Open(Named),
    Exec(Named),
    Stat(Named),
    Statx(Named),
    Access(Named),
    ReadLink(Named),
    /// The first argument is an open file, of which the call changes attributes.
    ChangeOpen,
    StatOpen,
    List,
    WorkingFolder,
    /// The argument with this index is the address of a socket, and its length follows.
    Address(usize, Use),
    /// The second argument is a message, which may have an address.
    Message,
    /// The second argument is a list of messages.
    Messages,
    /// The call returns the address of a socket.
    OwnAddress,
}

const fn path(at: usize, follows: Follow) -> Named {
    Named { at, has_folder: false, follows }
}

const fn path_at(at: usize, follows: Follow) -> Named {
    Named { at, has_folder: true, follows }
}

const fn flags_at(at: usize) -> Follow {
    UnlessFlag(at, libc::AT_SYMLINK_NOFOLLOW)
}

const FORMS: &[(i64, Form)] = &[
    (libc::SYS_openat, Form::Open(path_at(1, UnlessFlag(2, libc::O_NOFOLLOW)))),
    (libc::SYS_newfstatat, Form::Stat(path_at(1, flags_at(3)))),
    (libc::SYS_fstat, Form::StatOpen),
    (libc::SYS_statx, Form::Statx(path_at(1, flags_at(2)))),
    (libc::SYS_faccessat, Form::Access(path_at(1, Always))),
    (libc::SYS_faccessat2, Form::Access(path_at(1, flags_at(3)))),
    (libc::SYS_readlinkat, Form::ReadLink(path_at(1, Slash))),
    (libc::SYS_getdents64, Form::List),
    (libc::SYS_getcwd, Form::WorkingFolder),
    (libc::SYS_execve, Form::Exec(path(0, Always))),
    (libc::SYS_execveat, Form::Exec(path_at(1, flags_at(4)))),
    (libc::SYS_chdir, Form::Path(path(0, Always), Read)),
    (
        libc::SYS_inotify_add_watch,
        Form::Path(path(1, UnlessFlag(2, libc::IN_DONT_FOLLOW as i32)), Read),
    ),
    (libc::SYS_statfs, Form::Path(path(0, Always), Disk)),
    (libc::SYS_getxattr, Form::Path(path(0, Always), Disk)),
    (libc::SYS_lgetxattr, Form::Path(path(0, Slash), Disk)),
    (libc::SYS_listxattr, Form::Path(path(0, Always), Disk)),
    (libc::SYS_llistxattr, Form::Path(path(0, Slash), Disk)),
    (libc::SYS_setxattr, Form::Path(path(0, Always), Change)),
    (libc::SYS_lsetxattr, Form::Path(path(0, Slash), Change)),
    (libc::SYS_removexattr, Form::Path(path(0, Always), Change)),
    (libc::SYS_lremovexattr, Form::Path(path(0, Slash), Change)),
    (libc::SYS_truncate, Form::Path(path(0, Always), Change)),
    (libc::SYS_fchmodat, Form::Path(path_at(1, Always), Change)),
    (FCHMODAT2, Form::Path(path_at(1, flags_at(3)), Change)),
    (libc::SYS_fchownat, Form::Path(path_at(1, flags_at(4)), Change)),
    (libc::SYS_utimensat, Form::Path(path_at(1, flags_at(3)), Change)),
    (libc::SYS_fchmod, Form::ChangeOpen),
    (libc::SYS_fsetxattr, Form::ChangeOpen),
    (libc::SYS_mkdirat, Form::Path(path_at(1, Never), Create)),
    (libc::SYS_mknodat, Form::Path(path_at(1, Never), Create)),
    (libc::SYS_symlinkat, Form::Path(path_at(2, Never), Create)),
    (libc::SYS_unlinkat, Form::Path(path_at(1, Never), Remove)),
    (
        libc::SYS_linkat,
        Form::Link(path_at(1, IfFlag(4, libc::AT_SYMLINK_FOLLOW)), path_at(3, Never)),
    ),
    (RENAMEAT, Form::Rename(path_at(1, Never), path_at(3, Never), false)),
    (libc::SYS_renameat2, Form::Rename(path_at(1, Never), path_at(3, Never), true)),
    (libc::SYS_bind, Form::Address(1, Create)),
    (libc::SYS_connect, Form::Address(1, Read)),
    (libc::SYS_sendto, Form::Address(4, Read)),
    (libc::SYS_sendmsg, Form::Message),
    (libc::SYS_sendmmsg, Form::Messages),
    (libc::SYS_getsockname, Form::OwnAddress),
    (libc::SYS_getpeername, Form::OwnAddress),
];

/// Older forms, which ARM has never had.
#[cfg(target_arch = "x86_64")]
const OLDER_FORMS: &[(i64, Form)] = &[
    (libc::SYS_open, Form::Open(path(0, UnlessFlag(1, libc::O_NOFOLLOW)))),
    (libc::SYS_creat, Form::Path(path(0, Always), Replace)),
    (libc::SYS_stat, Form::Stat(path(0, Always))),
    (libc::SYS_lstat, Form::Stat(path(0, Slash))),
    (libc::SYS_access, Form::Access(path(0, Always))),
    (libc::SYS_readlink, Form::ReadLink(path(0, Slash))),
    (libc::SYS_chmod, Form::Path(path(0, Always), Change)),
    (libc::SYS_chown, Form::Path(path(0, Always), Change)),
    (libc::SYS_lchown, Form::Path(path(0, Slash), Change)),
    (libc::SYS_utime, Form::Path(path(0, Always), Change)),
    (libc::SYS_utimes, Form::Path(path(0, Always), Change)),
    (libc::SYS_futimesat, Form::Path(path_at(1, Always), Change)),
    (libc::SYS_mkdir, Form::Path(path(0, Never), Create)),
    (libc::SYS_mknod, Form::Path(path(0, Never), Create)),
    (libc::SYS_symlink, Form::Path(path(1, Never), Create)),
    (libc::SYS_unlink, Form::Path(path(0, Never), Remove)),
    (libc::SYS_rmdir, Form::Path(path(0, Never), Remove)),
    (libc::SYS_link, Form::Link(path(0, Slash), path(1, Never))),
    (libc::SYS_rename, Form::Rename(path(0, Never), path(1, Never), false)),
];
#[cfg(not(target_arch = "x86_64"))]
const OLDER_FORMS: &[(i64, Form)] = &[];

/// Calls that name a path, or whose requests can, and that seem to be missing. Programs have older forms for the first three.
const MISSING: &[i64] = &[
    libc::SYS_openat2,
    libc::SYS_io_uring_setup,
    libc::SYS_name_to_handle_at,
    libc::SYS_open_by_handle_at,
    libc::SYS_fanotify_mark,
    libc::SYS_bpf,
    libc::SYS_acct,
    libc::SYS_quotactl,
    libc::SYS_swapon,
    libc::SYS_swapoff,
    libc::SYS_chroot,
    libc::SYS_pivot_root,
    libc::SYS_mount,
    libc::SYS_umount2,
    libc::SYS_open_tree,
    libc::SYS_move_mount,
    libc::SYS_fsconfig,
    libc::SYS_fspick,
    libc::SYS_mount_setattr,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_uselib,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_getdents,
];

pub(super) fn form_of(number: i64) -> Option<Form> {
    FORMS.iter().chain(OLDER_FORMS).find(|(other, _)| *other == number).map(|(_, form)| *form)
}

/// Returns the uses that a call of the form [`Form::Rename`] with some flags makes of its two paths.
pub(super) fn uses_of_rename(flags: u32) -> [Use; 2] {
    [Move, if flags & libc::RENAME_EXCHANGE == 0 { Replace } else { Move }]
}

/// Returns the filter that refuses calls, and the one that stops them. That also stops the calls `of_deputy`.
pub(super) fn filters(of_deputy: &BTreeSet<i64>) -> Result<[BpfProgram; 2], seccompiler::Error> {
    let missing = always(MISSING.iter().copied());
    let missing = filter::compile(missing, SeccompAction::Errno(libc::ENOSYS as u32))?;
    let known = FORMS.iter().chain(OLDER_FORMS).map(|(number, _)| *number);
    let mut stopped = always(known.chain(of_deputy.iter().copied()));
    let has_address = SeccompCondition::new(4, SeccompCmpArgLen::Qword, SeccompCmpOp::Ne, 0)?;
    stopped.insert(libc::SYS_sendto, vec![SeccompRule::new(vec![has_address])?]);
    let hides_memory = is(0, SeccompCmpOp::Eq, libc::PR_SET_DUMPABLE)?;
    stopped.insert(libc::SYS_prctl, vec![SeccompRule::new(vec![hides_memory])?]);
    Ok([filter::below(UNKNOWN, &missing), filter::compile(stopped, SeccompAction::Trace(0))?])
}
