//! One byte by which a process tells another that it ends on purpose.

use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::sync::atomic::{AtomicI32, Ordering};

use super::socket::Connection;

/// True if this system has a [`LastWord`].
pub const HAS_LAST_WORD: bool = true;
/// Signals that somebody sends to end a process for good. SIGHUP only says that a terminal is gone.
const SIGNALS: [libc::c_int; 3] = [libc::SIGINT, libc::SIGQUIT, libc::SIGTERM];

/// Connection to which the handler writes.
static CONNECTION: AtomicI32 = AtomicI32::new(-1);

/// Promise to write a byte to a connection when this is dropped, or when such a signal ends the process. A process has one at most.
#[derive(Debug)]
pub struct LastWord {
    connection: Option<OwnedFd>,
    handled: Vec<libc::c_int>,
}

#[allow(unsafe_code, reason = "tokio's listeners cannot let a signal end the process afterwards")]
extern "C" fn on_signal(signal: libc::c_int) {
    // SAFETY: a handler may make these calls, and the buffer has the one byte.
    unsafe {
        libc::write(CONNECTION.load(Ordering::SeqCst), [0_u8].as_ptr().cast(), 1);
        libc::signal(signal, libc::SIG_DFL);
        libc::raise(signal);
    }
}

/// Replaces the action of a signal, if that is `old`. Returns true if it was.
#[allow(unsafe_code, reason = "there is no safe way to set the action of a signal")]
fn replace(signal: libc::c_int, old: libc::sighandler_t, new: libc::sighandler_t) -> bool {
    // SAFETY: the structure consists of numbers, and without a new action the first call only fills it. The callers pass
    // the default action, or `on_signal`.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut action);
        action.sa_sigaction == old && libc::signal(signal, new) != libc::SIG_ERR
    }
}

fn handler() -> libc::sighandler_t {
    on_signal as extern "C" fn(libc::c_int) as libc::sighandler_t
}

impl LastWord {
    /// Makes the promise. Signals that are ignored, or have a listener, stay so.
    #[must_use]
    pub fn promise(to: &Connection) -> LastWord {
        let connection = to.as_fd().try_clone_to_owned().ok();
        CONNECTION.store(connection.as_ref().map_or(-1, AsRawFd::as_raw_fd), Ordering::SeqCst);
        let handled = SIGNALS.into_iter().filter(|one| replace(*one, libc::SIG_DFL, handler()));
        LastWord { connection, handled: handled.collect() }
    }

    /// Takes the promise back.
    pub fn withdraw(mut self) {
        CONNECTION.store(-1, Ordering::SeqCst);
        self.connection = None;
    }
}

impl Drop for LastWord {
    fn drop(&mut self) {
        if let Some(connection) = &self.connection {
            // The other process may be gone.
            let _ = rustix::io::write(connection, &[0]);
        }
        self.handled.iter().for_each(|signal| _ = replace(*signal, handler(), libc::SIG_DFL));
    }
}
