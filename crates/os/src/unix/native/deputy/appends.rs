//! Files that programs open in order to append to them. Only the call tells that from writing a whole file.

use std::collections::BTreeMap;
use std::error::Error;
use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use seccompiler::SeccompCmpOp::MaskedEq;
use seccompiler::SeccompRule;

use super::super::filter::{self, Calls, is};
use super::call::{Answer, Call};

/// Maximum number of the files that are noted.
const FILES: usize = 4_096;
/// Number of each call that opens a file, and the index of its path. The flags follow that.
const FORMS: &[(i64, u8)] = &[
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_open, 0),
    (libc::SYS_openat, 1),
];

/// Length that each file had when it was first opened in this way.
static OPENED: Mutex<BTreeMap<PathBuf, u64>> = Mutex::new(BTreeMap::new());

/// Adds the calls that append to those that a deputy has to see.
pub(super) fn add_calls(calls: &mut Calls) -> Result<(), seccompiler::Error> {
    for &(number, path) in FORMS {
        let appends = is(path + 1, MaskedEq(libc::O_APPEND as u64), libc::O_APPEND)?;
        // A call without rules is always seen.
        if calls.get(&number).is_none_or(|rules| !rules.is_empty()) {
            calls.entry(number).or_default().push(SeccompRule::new(vec![appends])?);
        }
    }
    Ok(())
}

/// Notes the appends of the programs of a process that has no deputy.
pub(in super::super) fn listen() -> Result<(), Box<dyn Error>> {
    let mut calls = Calls::new();
    add_calls(&mut calls)?;
    let thread = super::start_listening(|call| {
        note(&call);
        call.answer(Answer::Pass);
    })?;
    // Where another listener is the only one, as under WSL2, an append counts as any other change.
    if let Ok(listener) = filter::listen(calls, false) {
        thread.send(listener)?;
    }
    Ok(())
}

/// Returns the absolute form of the path that is the argument with the index `at`. A folder precedes any but the first.
fn path_in(call: &Call, at: usize) -> Option<PathBuf> {
    let path = PathBuf::from(OsStr::from_bytes(call.text(at).ok()?.as_bytes()));
    if path.is_absolute() {
        return Some(path);
    }
    let folder = if at > 0 { call.args[at - 1] as i32 } else { libc::AT_FDCWD };
    let name = if folder == libc::AT_FDCWD { "cwd".into() } else { format!("fd/{folder}") };
    Some(fs::read_link(format!("/proc/{}/{name}", call.thread)).ok()?.join(path))
}

/// Examines a call, which then goes on.
pub(super) fn note(call: &Call) -> Option<()> {
    let at = usize::from(FORMS.iter().find(|(number, _)| *number == call.number)?.1);
    if call.args[at + 1] as i32 & (libc::O_APPEND | libc::O_TRUNC) != libc::O_APPEND {
        return None;
    }
    let path = path_in(call, at)?;
    let new = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    let path = path.canonicalize().ok().or_else(new)?;
    let len = path.metadata().map_or(0, |about| about.len());
    let mut opened = OPENED.lock().unwrap_or_else(PoisonError::into_inner);
    (opened.len() < FILES).then(|| _ = opened.entry(path).or_insert(len))
}

/// Returns the files that this process's programs have opened in order to append, each with its length at that time. The
/// paths lead through no links.
pub fn appended_files() -> BTreeMap<PathBuf, u64> {
    OPENED.lock().unwrap_or_else(PoisonError::into_inner).clone()
}
