//! Protection of observed calls from signals. Until the deputy has received a call, a signal interrupts it. If the handler
//! does not ask for a restart, the call then fails, as `stat` never does otherwise, and a shell takes a file for missing.
//!
//! SIGCHLD comes unasked, so its handlers are made to restart calls. A program may rely on other signals to interrupt it.

use std::sync::atomic::{AtomicBool, Ordering};

use super::call::Call;

/// Offset of the flags in the kernel's `struct sigaction`, behind the handler.
const FLAGS_AT: usize = 8;
/// Signals of timers, and those that programs send for their own purposes.
const FREQUENT: [i32; 5] =
    [libc::SIGALRM, libc::SIGVTALRM, libc::SIGPROF, libc::SIGUSR1, libc::SIGUSR2];

/// True if a program has a handler for one of them that restarts no calls.
static HAS_INTERRUPTER: AtomicBool = AtomicBool::new(false);
/// True if a call was interrupted since then.
static WAS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Examines a call of `rt_sigaction`, which then goes on.
pub(super) fn on_handler(call: &Call) {
    let Ok(mut action) = call.bytes(1, FLAGS_AT + 4) else { return };
    let (handler, flags) = action.split_at_mut(FLAGS_AT);
    let Ok(flags) = <&mut [u8; 4]>::try_from(flags) else { return };
    let is_function =
        handler.first_chunk().is_some_and(|handler| usize::from_ne_bytes(*handler) > libc::SIG_IGN);
    let signal = call.args[0] as i32;
    if !is_function || i32::from_ne_bytes(*flags) & libc::SA_RESTART != 0 {
        return;
    }
    *flags = (i32::from_ne_bytes(*flags) | libc::SA_RESTART).to_ne_bytes();
    let interrupts = if signal == libc::SIGCHLD {
        call.write(1, &action).is_err()
    } else {
        FREQUENT.contains(&signal)
    };
    HAS_INTERRUPTER.fetch_or(interrupts, Ordering::Relaxed);
}

/// Notes that a call has ended before the deputy could receive it.
pub(super) fn on_lost_call() {
    WAS_INTERRUPTED.fetch_or(HAS_INTERRUPTER.load(Ordering::Relaxed), Ordering::Relaxed);
}

/// True if a signal may have let a lookup of this process's programs fail.
pub fn has_lost_lookup() -> bool {
    WAS_INTERRUPTED.load(Ordering::Relaxed)
}
