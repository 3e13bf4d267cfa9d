//! Unix signals for tokio.

use rustix::process::{self, Pid};
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::common::{GroupSignal, Interrupt};

/// Listener for the signals that ask a process to end. From its creation on, the signals no longer
/// end the process by themselves, even after it is dropped.
#[derive(Debug)]
pub struct Signals {
    ctrl_c: Option<Signal>,
    terminate: Option<Signal>,
    /// `None` if the process was started with `nohup`.
    hang_up: Option<Signal>,
}

impl Signals {
    /// Starts to listen for signals. Needs a tokio runtime.
    pub fn listen() -> Signals {
        let is_ignored = is_hang_up_ignored();
        // The operating system may refuse a listener. The signal then ends the process.
        let listen = |kind| signal(kind).ok();
        Signals {
            ctrl_c: listen(SignalKind::interrupt()),
            terminate: listen(SignalKind::terminate()),
            hang_up: (!is_ignored).then(|| listen(SignalKind::hangup())).flatten(),
        }
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Interrupt {
        tokio::select! {
            () = received(&mut self.ctrl_c) => Interrupt::CtrlC,
            () = received(&mut self.terminate) => Interrupt::Terminate,
            () = received(&mut self.hang_up) => Interrupt::HangUp,
        }
    }
}

/// Listener for Ctrl-Z. From its creation on, that no longer suspends the process by itself.
#[derive(Debug)]
pub struct Suspensions(Option<Signal>);

impl Suspensions {
    /// Starts to listen. Needs a tokio runtime.
    pub fn listen() -> Suspensions {
        Suspensions(signal(SignalKind::from_raw(libc::SIGTSTP)).ok())
    }

    /// Waits for the next Ctrl-Z.
    pub async fn next(&mut self) {
        received(&mut self.0).await;
    }

    /// Suspends this process, and returns when it goes on.
    #[allow(
        unsafe_code,
        reason = "a signal for the whole process would let this thread run on for a moment"
    )]
    pub fn suspend(&self) {
        // SAFETY: the call has no pointer, and this signal has no handler.
        unsafe { libc::raise(libc::SIGSTOP) };
    }
}

/// Sends a signal to the group of a child that was started [apart from the terminal](super::process::apart_from_terminal).
/// Returns false if the group has no process.
pub fn signal_group(leader: u32, signal: GroupSignal) -> bool {
    let signal = match signal {
        GroupSignal::Terminate => process::Signal::TERM,
        GroupSignal::Kill => process::Signal::KILL,
        GroupSignal::Suspend => process::Signal::STOP,
        GroupSignal::Resume => process::Signal::CONT,
    };
    Pid::from_raw(leader.cast_signed())
        .is_some_and(|group| process::kill_process_group(group, signal).is_ok())
}

async fn received(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => {
            signal.recv().await;
        }
        None => std::future::pending().await,
    }
}

/// True if the process was started with SIGHUP ignored, as by `nohup`. It then has to outlive its
/// terminal.
#[allow(unsafe_code, reason = "there is no safe way to ask for the action of a signal")]
fn is_hang_up_ignored() -> bool {
    // SAFETY: the structure consists of numbers, and without a new action the call only fills it.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGHUP, std::ptr::null(), &raw mut action);
        action.sa_sigaction == libc::SIG_IGN
    }
}

/// Makes a write beyond `ulimit -f` fail with an error. Otherwise, a signal would end this process
/// without a message. Needs a tokio runtime.
pub fn survive_long_files() {
    let _ = signal(SignalKind::from_raw(libc::SIGXFSZ));
}
