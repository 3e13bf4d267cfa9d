//! All calls that name a path, with the meaning of their arguments, and the filters that stop or refuse them.

use seccompiler::{BpfProgram, SeccompAction, SeccompCmpOp, SeccompRule};

use super::super::deeds;
use super::super::filter::{self, Calls, FCHMODAT2, always, is};
use crate::viewing::Need::{self, Attributes, Create, Move, Read, Remove, Replace, Write};
use Follow::{Always, IfFlag, Never, Slash, UnlessFlag};

/// Lowest number of the calls that this table does not know. They seem to be missing, as on an older kernel.
const UNKNOWN: u32 = 463;
/// Number of a call that not every C library names.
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
    Path(Named, Need),
    /// The call asks only for facts of the entry's disk, or for extended attributes, which the author's entries lack.
    Disk(Named),
    /// The call sets an extended attribute of a path, or else of the open file that is its first argument.
    SetAttribute(Option<Named>),
    Link(Named, Named),
    /// True if flags follow.
    Rename(Named, Named, bool),
    Open(Named),
    Exec(Named),
    Stat(Named),
    Statx(Named),
    Access(Named),
    ReadLink(Named),
    /// The first argument is an open file, which the call changes.
    ChangeOpen(Need),
    StatOpen,
    List,
    WorkingFolder,
    /// The argument with this index is the address of a socket, and its length follows.
    Address(usize, Need),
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
    (libc::SYS_statfs, Form::Disk(path(0, Always))),
    (libc::SYS_getxattr, Form::Disk(path(0, Always))),
    (libc::SYS_lgetxattr, Form::Disk(path(0, Slash))),
    (libc::SYS_listxattr, Form::Disk(path(0, Always))),
    (libc::SYS_llistxattr, Form::Disk(path(0, Slash))),
    (libc::SYS_setxattr, Form::SetAttribute(Some(path(0, Always)))),
    (libc::SYS_lsetxattr, Form::SetAttribute(Some(path(0, Slash)))),
    (libc::SYS_removexattr, Form::Path(path(0, Always), Attributes)),
    (libc::SYS_lremovexattr, Form::Path(path(0, Slash), Attributes)),
    (libc::SYS_truncate, Form::Path(path(0, Always), Write)),
    (libc::SYS_fchmodat, Form::Path(path_at(1, Always), Attributes)),
    (FCHMODAT2, Form::Path(path_at(1, flags_at(3)), Attributes)),
    (libc::SYS_fchownat, Form::Path(path_at(1, flags_at(4)), Attributes)),
    (libc::SYS_utimensat, Form::Path(path_at(1, flags_at(3)), Attributes)),
    (libc::SYS_fchmod, Form::ChangeOpen(Attributes)),
    (libc::SYS_fchown, Form::ChangeOpen(Attributes)),
    (libc::SYS_ftruncate, Form::ChangeOpen(Write)),
    (libc::SYS_fallocate, Form::ChangeOpen(Write)),
    (libc::SYS_fsetxattr, Form::SetAttribute(None)),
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
    (libc::SYS_creat, Form::Path(path(0, Always), Need::Overwrite)),
    (libc::SYS_stat, Form::Stat(path(0, Always))),
    (libc::SYS_lstat, Form::Stat(path(0, Slash))),
    (libc::SYS_access, Form::Access(path(0, Always))),
    (libc::SYS_readlink, Form::ReadLink(path(0, Slash))),
    (libc::SYS_chmod, Form::Path(path(0, Always), Attributes)),
    (libc::SYS_chown, Form::Path(path(0, Always), Attributes)),
    (libc::SYS_lchown, Form::Path(path(0, Slash), Attributes)),
    (libc::SYS_utime, Form::Path(path(0, Always), Attributes)),
    (libc::SYS_utimes, Form::Path(path(0, Always), Attributes)),
    (libc::SYS_futimesat, Form::Path(path_at(1, Always), Attributes)),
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
    libc::SYS_fsconfig,
    libc::SYS_fspick,
    libc::SYS_mount_setattr,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_uselib,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_getdents,
];

/// Calls that a traced program cannot make, and for which it has no other way.
const IMPOSSIBLE: [(i64, &str); 7] = [
    (libc::SYS_ptrace, "ptrace"),
    (libc::SYS_chroot, "chroot"),
    (libc::SYS_pivot_root, "pivot_root"),
    (libc::SYS_mount, "mount"),
    (libc::SYS_umount2, "umount"),
    (libc::SYS_open_tree, "open_tree"),
    (libc::SYS_move_mount, "move_mount"),
];

/// Calls that ask for the numbers of the user and the group, or set them.
const OF_ACCOUNT: [i64; 12] = [
    libc::SYS_getuid,
    libc::SYS_geteuid,
    libc::SYS_getresuid,
    libc::SYS_setuid,
    libc::SYS_setreuid,
    libc::SYS_setresuid,
    libc::SYS_getgid,
    libc::SYS_getegid,
    libc::SYS_getresgid,
    libc::SYS_setgid,
    libc::SYS_setregid,
    libc::SYS_setresgid,
];

/// Returns the name of a call that a traced program cannot make.
pub(super) fn impossible(number: i64) -> Option<&'static str> {
    IMPOSSIBLE.iter().find(|(other, _)| *other == number).map(|(_, name)| *name)
}

pub(super) fn form_of(number: i64) -> Option<Form> {
    FORMS.iter().chain(OLDER_FORMS).find(|(other, _)| *other == number).map(|(_, form)| *form)
}

/// Returns the needs of a call of the form [`Form::Rename`] with some flags at its two paths.
pub(super) fn needs_of_rename(flags: u32) -> [Need; 2] {
    match flags {
        libc::RENAME_EXCHANGE => [Move, Move],
        libc::RENAME_NOREPLACE => [Move, Create],
        _ => [Move, Replace],
    }
}

/// Returns the filter that refuses calls, and the one that stops them. That also stops the calls `of_deputy`.
pub(super) fn filters(of_deputy: &Calls) -> Result<[BpfProgram; 2], seccompiler::Error> {
    let missing = always(MISSING.iter().copied());
    let missing = filter::compile(missing, SeccompAction::Errno(libc::ENOSYS as u32))?;
    let known = FORMS.iter().chain(OLDER_FORMS).map(|(number, _)| *number);
    let impossible = IMPOSSIBLE.map(|(number, _)| number);
    let mut stopped = of_deputy.clone();
    stopped.extend(always(known.chain(impossible).chain(OF_ACCOUNT)));
    stopped.extend(deeds::calls()?);
    let hides_memory = is(0, SeccompCmpOp::Eq, libc::PR_SET_DUMPABLE)?;
    stopped.insert(libc::SYS_prctl, vec![SeccompRule::new(vec![hides_memory])?]);
    Ok([filter::below(UNKNOWN, &missing), filter::compile(stopped, SeccompAction::Trace(0))?])
}
