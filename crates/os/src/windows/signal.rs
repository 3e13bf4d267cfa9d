//! Events of the console for tokio.

use tokio::signal::windows::{
    CtrlBreak, CtrlC, CtrlClose, CtrlShutdown, ctrl_break, ctrl_c, ctrl_close, ctrl_shutdown,
};

use crate::common::{GroupSignal, Interrupt};

/// Listener for the events that ask a process to end. From its creation on, Ctrl-C and Ctrl-Break no
/// longer end the process by themselves. After the console is closed, Windows waits five seconds.
#[derive(Debug)]
pub struct Signals(Option<(CtrlC, CtrlBreak, CtrlClose, CtrlShutdown)>);

impl Signals {
    /// Starts to listen for events. Needs a tokio runtime.
    pub fn listen() -> Signals {
        // The operating system may refuse a listener. The event then ends the process.
        let listen = || {
            Some((ctrl_c().ok()?, ctrl_break().ok()?, ctrl_close().ok()?, ctrl_shutdown().ok()?))
        };
        Signals(listen())
    }

    /// Waits for the next event.
    pub async fn next(&mut self) -> Interrupt {
        let Some((ctrl_c, ctrl_break, close, shutdown)) = &mut self.0 else {
            return std::future::pending().await;
        };
        tokio::select! {
            _ = ctrl_c.recv() => Interrupt::CtrlC,
            _ = ctrl_break.recv() => Interrupt::Terminate,
            _ = shutdown.recv() => Interrupt::Terminate,
            _ = close.recv() => Interrupt::HangUp,
        }
    }
}

/// Listener that hears nothing: Windows has no Ctrl-Z.
#[derive(Debug)]
pub struct Suspensions;

impl Suspensions {
    /// Starts to listen.
    pub fn listen() -> Suspensions {
        Suspensions
    }

    /// Waits for ever.
    pub async fn next(&mut self) {
        std::future::pending::<()>().await;
    }

    /// Does nothing.
    pub fn suspend(&self) {}
}

/// Returns false: Windows has no signals.
pub fn signal_group(_leader: u32, _signal: GroupSignal) -> bool {
    false
}

/// Does nothing: Windows has no limit on the length of files.
pub fn survive_long_files() {}
