//! Notice by which a node tells its sandbox processes that it is leaving. Processes that do not listen ignore it.

use std::sync::atomic::{AtomicBool, Ordering};

use rustix::process::Signal;

use super::tree::{children, signal};

/// Signal of the notice. By default, it has no effect.
const NOTICE: Signal = Signal::URG;

static HAS_COME: AtomicBool = AtomicBool::new(false);

extern "C" fn note(_: libc::c_int) {
    HAS_COME.store(true, Ordering::Relaxed);
}

/// Gives the notice to the child of a keeper, and to the copy of it that may be running a chunk.
pub fn announce_leaving(keeper: u32) {
    for child in children(keeper) {
        signal(child, NOTICE);
        children(child).into_iter().for_each(|copy| signal(copy, NOTICE));
    }
}

/// Lets this process listen for the notice, and forgets earlier ones.
#[allow(unsafe_code, reason = "there is no safe way to handle a signal")]
pub fn expect_leaving() {
    HAS_COME.store(false, Ordering::Relaxed);
    let handler: extern "C" fn(libc::c_int) = note;
    // SAFETY: the handler only stores to an atomic value.
    unsafe { libc::signal(NOTICE.as_raw(), handler as libc::sighandler_t) };
}

/// True if the notice has come since [`expect_leaving`].
pub fn is_leaving() -> bool {
    HAS_COME.load(Ordering::Relaxed)
}
