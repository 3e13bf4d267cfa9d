//! Unix signals for tokio.

use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::common::Interrupt;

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
