//! Calls about the numbers of the user and of the group. A program seems to have those of the other machine, because git compares
//! the owners of files, and archives record them.

use rustix::io::Result;
use rustix::process::{getegid, geteuid};

use super::Call;

/// Returns the index of the user among the arguments of a call that sets the owner of a file. The group follows.
fn owner_at(number: i64) -> Option<usize> {
    match number {
        libc::SYS_fchownat => Some(2),
        libc::SYS_fchown => Some(1),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_chown | libc::SYS_lchown => Some(1),
        _ => None,
    }
}

impl Call<'_> {
    /// Returns the owner that a program sees of a file with a real one.
    pub(super) fn seeming_owner(&self, (user, group): (u32, u32)) -> (u32, u32) {
        match self.root.account {
            Some(account) if user == geteuid().as_raw() => account,
            _ => (user, group),
        }
    }

    /// Returns the result of a call that asks for the numbers. In one that names them, puts the real ones in their places.
    pub(super) fn of_account(&mut self, number: i64) -> Option<Result<u64>> {
        let (user, group) = self.root.account?;
        let mut replace = |places: std::ops::Range<usize>, seeming: u32, real: u32| {
            let named = self.arguments[places].iter_mut().filter(|named| **named as u32 == seeming);
            named.for_each(|named| *named = real.into());
        };
        match number {
            libc::SYS_getuid | libc::SYS_geteuid => return Some(Ok(user.into())),
            libc::SYS_getgid | libc::SYS_getegid => return Some(Ok(group.into())),
            libc::SYS_getresuid | libc::SYS_getresgid => {
                let value = if number == libc::SYS_getresuid { user } else { group };
                let write = |to: &u64| self.tracee.write(*to, &value.to_ne_bytes());
                return Some(self.arguments[..3].iter().try_for_each(write).map(|()| 0));
            }
            libc::SYS_setuid | libc::SYS_setreuid | libc::SYS_setresuid => {
                replace(0..3, user, geteuid().as_raw());
            }
            libc::SYS_setgid | libc::SYS_setregid | libc::SYS_setresgid => {
                replace(0..3, group, getegid().as_raw());
            }
            _ => {
                let at = owner_at(number)?;
                replace(at..at + 1, user, geteuid().as_raw());
                replace(at + 1..at + 2, group, getegid().as_raw());
            }
        }
        None
    }
}
