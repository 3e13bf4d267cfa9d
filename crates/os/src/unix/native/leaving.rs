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

/// Number of the generations of a keeper's descendants among which one watches the chunk. A mount has its server, the child of
/// that, and its copy.
const GENERATIONS: usize = 3;

/// Gives the notice to the process below a keeper that is running a chunk.
pub fn announce_leaving(keeper: u32) {
    let mut generation = vec![keeper];
    for _ in 0..GENERATIONS {
        generation = generation.into_iter().flat_map(children).collect();
        generation.iter().for_each(|process| signal(*process, NOTICE));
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
