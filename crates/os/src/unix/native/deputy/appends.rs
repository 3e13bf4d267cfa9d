//! Files that programs open in order to append to them. Only the call tells that from writing a whole file.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use seccompiler::SeccompCmpOp::MaskedEq;
use seccompiler::SeccompRule;

use super::super::filter::{Calls, is};
use super::call::Call;
use super::lookups::path_in;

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

/// Examines a call, which then goes on.
pub(super) fn note(call: &Call) -> Option<()> {
    let at = usize::from(FORMS.iter().find(|(number, _)| *number == call.number)?.1);
    if call.args[at + 1] as i32 & (libc::O_APPEND | libc::O_TRUNC) != libc::O_APPEND {
        return None;
    }
    let path = path_in(call, at, at > 0)?;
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
