//! Signals that ask a command to end: Ctrl-C, SIGTERM, and SIGHUP, which reports that the terminal
//! is gone.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use essaim_os::signal::Signals;
use essaim_run::ErrorKind;

use crate::fail::{self, Fail};

pub use essaim_os::signal::Interrupt;

/// False after [`Interrupts::release`], until the command listens again.
static IS_LISTENING: AtomicBool = AtomicBool::new(false);

/// Listener for the signals that ask a command to end. From its creation on, the signals no longer
/// end the process by themselves.
pub struct Interrupts(Signals);

impl Interrupts {
    /// Starts to listen for signals.
    pub fn listen() -> Interrupts {
        let interrupts = Interrupts(Signals::listen());
        IS_LISTENING.store(true, Ordering::Relaxed);
        interrupts
    }

    /// Lets the signals end the process by themselves again, until the next listener is created.
    /// Without this call, they would be ignored, because tokio never removes its signal handlers.
    pub fn release(mut self) {
        IS_LISTENING.store(false, Ordering::Relaxed);
        tokio::spawn(async move {
            self.next().await;
            if !IS_LISTENING.load(Ordering::Relaxed) {
                std::process::exit(fail::status(ErrorKind::Interrupted).into());
            }
        });
    }

    /// Waits for the next signal.
    pub async fn next(&mut self) -> Interrupt {
        self.0.next().await
    }

    /// Does some work, unless a signal comes first.
    ///
    /// # Errors
    /// Returns the error of `work`, or that of a stopped command.
    pub async fn during<T>(
        &mut self,
        work: impl Future<Output = Result<T, Fail>>,
    ) -> Result<T, Fail> {
        tokio::select! {
            // A terminal also sends the signal to child processes, whose failure is then no news.
            biased;
            _ = self.next() => Err(Fail::new("stopped", "").of_kind(ErrorKind::Interrupted)),
            done = work => done,
        }
    }

    /// Waits until the user insists on the end of a command that is ending already.
    pub async fn insisted(&mut self) {
        // The shell and the system may both report the end of the same terminal.
        while self.next().await == Interrupt::HangUp {}
    }
}

/// Waits until a program is ready. If it is a folder, a signal also ends the cargo that builds it.
///
/// # Errors
/// Returns the error of `build`, or that of a stopped command.
pub async fn while_building<T>(
    program: &Path,
    build: impl Future<Output = Result<T, Fail>>,
) -> Result<T, Fail> {
    if !program.is_dir() {
        return build.await;
    }
    let mut interrupts = Interrupts::listen();
    let built = interrupts.during(build).await;
    interrupts.release();
    built
}

/// Does some work that a signal ends, whether or not the command listens for signals already.
///
/// # Errors
/// Returns the error of `work`, or that of a stopped command.
pub async fn unless_stopped<T>(work: impl Future<Output = Result<T, Fail>>) -> Result<T, Fail> {
    if IS_LISTENING.load(Ordering::Relaxed) {
        Interrupts::listen().during(work).await
    } else {
        work.await
    }
}
