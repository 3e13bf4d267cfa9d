//! System calls that native programs may not make.

use std::collections::BTreeMap;

use seccompiler::SeccompCmpOp::{Eq, MaskedEq, Ne};
use seccompiler::{SeccompAction, SeccompRule};

use super::deputy;
use super::filter::{Calls, always, compile, is};
use crate::common::Rules;

/// Calls that seem to be missing. They reach other processes, the user's secrets or rare parts of
/// the kernel, would evade this filter, or make objects that outlive the program or do not count as
/// its memory.
const MISSING: &[i64] = &[
    libc::SYS_ptrace,
    libc::SYS_process_vm_readv,
    libc::SYS_process_vm_writev,
    libc::SYS_pidfd_getfd,
    libc::SYS_keyctl,
    libc::SYS_add_key,
    libc::SYS_request_key,
    libc::SYS_bpf,
    libc::SYS_perf_event_open,
    libc::SYS_userfaultfd,
    libc::SYS_io_uring_setup,
    libc::SYS_unshare,
    libc::SYS_setns,
    libc::SYS_clone3,
    libc::SYS_shmget,
    libc::SYS_shmat,
    libc::SYS_shmctl,
    libc::SYS_semget,
    libc::SYS_semop,
    libc::SYS_semtimedop,
    libc::SYS_semctl,
    libc::SYS_msgget,
    libc::SYS_msgsnd,
    libc::SYS_msgrcv,
    libc::SYS_msgctl,
    libc::SYS_mq_open,
    libc::SYS_mq_unlink,
    // `setxattrat` and `removexattrat`, which have older forms.
    463,
    466,
];

/// Refuses system calls. `owns_files` is true if nothing else keeps a program from changing the
/// permissions of its user's files. Without a deputy, its calls are refused, too. It refuses the calls `of_deputy` itself.
pub(super) fn refuse(
    rules: &Rules,
    owns_files: bool,
    has_deputy: bool,
    of_deputy: &Calls,
) -> Result<(), seccompiler::Error> {
    let when = |argument, operator, value| SeccompRule::new(vec![is(argument, operator, value)?]);
    let families = [libc::AF_INET, libc::AF_INET6, libc::AF_NETLINK];
    let others = families.into_iter().chain(has_deputy.then_some(libc::AF_UNIX));
    let others = others.map(|family| is(0, Ne, family)).collect::<Result<_, _>>()?;
    // A local socket for datagrams can send to any other one. SOCK_RAW makes one, too.
    let local =
        |kind| SeccompRule::new(vec![is(0, Eq, libc::AF_UNIX)?, is(1, MaskedEq(0xf), kind)?]);
    let kind = |kind| when(1, MaskedEq(0xf), kind);
    let new_user = MaskedEq(libc::CLONE_NEWUSER as u64);
    let mut sockets = vec![SeccompRule::new(others)?, local(libc::SOCK_RAW)?];
    // For a program with a GPU, the deputy makes one that cannot send.
    if !(rules.has_gpu && has_deputy) {
        sockets.push(local(libc::SOCK_DGRAM)?);
    }
    let mut refused = BTreeMap::from([
        (libc::SYS_socket, sockets),
        (libc::SYS_socketpair, vec![kind(libc::SOCK_DGRAM)?, kind(libc::SOCK_RAW)?]),
        (libc::SYS_clone, vec![when(0, new_user, libc::CLONE_NEWUSER)?]),
    ]);
    if owns_files {
        refused.insert(libc::SYS_prlimit64, vec![when(0, Ne, 0)?]);
        refused.extend(if has_deputy { Calls::new() } else { deputy::attribute_calls()? });
    }
    // Such a file does not count as memory either, but CUDA needs one.
    let missing = MISSING.iter().copied().chain((!rules.has_gpu).then_some(libc::SYS_memfd_create));
    let mut filters = vec![(refused, libc::EPERM)];
    if !rules.is_login {
        filters.push((always(missing.filter(|call| !of_deputy.contains_key(call))), libc::ENOSYS));
    }
    if !rules.has_network {
        let mut rules = vec![when(0, Eq, libc::AF_INET6)?, when(0, Eq, libc::AF_NETLINK)?];
        let inet = || is(0, Eq, libc::AF_INET);
        if of_deputy.contains_key(&libc::SYS_socket) {
            for other in (0..=0xf).filter(|kind| *kind != libc::SOCK_STREAM) {
                rules.push(SeccompRule::new(vec![inet()?, is(1, MaskedEq(0xf), other)?])?);
            }
            rules.push(SeccompRule::new(vec![
                inet()?,
                is(1, Eq, libc::SOCK_STREAM)?,
                is(2, Eq, 0)?,
            ])?);
        } else {
            rules.push(SeccompRule::new(vec![inet()?])?);
        }
        filters.push((BTreeMap::from([(libc::SYS_socket, rules)]), libc::ENETDOWN));
    }
    filters.into_iter().try_for_each(|(calls, error)| {
        seccompiler::apply_filter(&compile(calls, SeccompAction::Errno(error as u32))?)
    })
}
