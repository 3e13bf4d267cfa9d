//! Process groups of the jobs on this machine. They are apart from the terminal, so that one can be ended as a whole. A
//! thread passes Ctrl-C and Ctrl-Z on to them, even while this process waits for the reader of its output.

use std::collections::HashSet;
use std::io;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use essaim_base::locking::Locking;
use essaim_os::process::apart_from_terminal;
use essaim_os::signal::{GroupSignal, Interrupt, Signals, Suspensions, signal_group};
use tokio::process::{Child, Command};
use tokio::sync::Notify;

use crate::terminal::remove_bar;

/// Time for which a job may clean up after SIGTERM.
pub const GRACE: Duration = Duration::from_millis(350);
/// Time for which a signal waits for an output that is being printed.
const PRINTING: Duration = Duration::from_secs(2);
/// Interval between two looks at jobs that are ending.
const LOOK: Duration = Duration::from_millis(10);

/// Groups of the running jobs.
#[derive(Debug, Default)]
pub struct Groups {
    leaders: Mutex<HashSet<u32>>,
    /// Lock that is held while a job is printed and logged. A signal waits for it only briefly, as the reader of the output may
    /// have stopped.
    pub printing: Mutex<()>,
    /// Notice of a SIGHUP, after which no further job starts.
    pub hang_up: Notify,
}

fn send(leaders: &HashSet<u32>, signal: GroupSignal) -> usize {
    leaders.iter().filter(|leader| signal_group(**leader, signal)).count()
}

/// Asks some groups to end, and kills what is left of them after a while.
fn end(leaders: &HashSet<u32>) {
    send(leaders, GroupSignal::Terminate);
    for _ in 0..GRACE.as_millis() / LOOK.as_millis() {
        if send(leaders, GroupSignal::Resume) == 0 {
            return;
        }
        std::thread::sleep(LOOK);
    }
    send(leaders, GroupSignal::Kill);
}

impl Groups {
    /// Starts the thread for signals. After Ctrl-C or SIGTERM, it ends all jobs and this process. The node then
    /// ends the jobs on other machines.
    pub fn guarded() -> io::Result<Arc<Groups>> {
        let groups = Arc::<Groups>::default();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
        let (mut signals, mut suspensions) =
            runtime.block_on(async { (Signals::listen(), Suspensions::listen()) });
        let guarded = Arc::clone(&groups);
        let guard = async move {
            let status = loop {
                tokio::select! {
                    signal = signals.next() => match signal {
                        Interrupt::CtrlC => break 130,
                        Interrupt::Terminate => break 143,
                        Interrupt::HangUp => {
                            guarded.hang_up.notify_one();
                            continue;
                        }
                    },
                    () = suspensions.next() => {}
                }
                let leaders = guarded.leaders.locked();
                send(&leaders, GroupSignal::Suspend);
                suspensions.suspend();
                send(&leaders, GroupSignal::Resume);
            };
            // With this lock, no job starts, and none that this signal ends is taken for finished.
            let leaders = guarded.leaders.locked();
            end(&leaders);
            let began = Instant::now();
            while guarded.printing.try_lock().is_err() && began.elapsed() < PRINTING {
                std::thread::sleep(LOOK);
            }
            remove_bar();
            std::process::exit(status)
        };
        std::thread::Builder::new()
            .name("signals".into())
            .spawn(move || runtime.block_on(guard))?;
        Ok(groups)
    }

    /// Starts a job in a group of its own, and returns it with the group.
    pub fn start(&self, mut command: std::process::Command) -> io::Result<(Child, u32)> {
        apart_from_terminal(&mut command);
        let mut leaders = self.leaders.locked();
        let child = Command::from(command).spawn()?;
        let leader = child.id().unwrap_or_default();
        leaders.insert(leader);
        Ok((child, leader))
    }

    /// Forgets a job whose shell has ended.
    pub fn forget(&self, leader: u32) {
        self.leaders.locked().remove(&leader);
    }

    /// Ends all jobs. Blocks.
    pub fn end_all(&self) {
        end(&std::mem::take(&mut *self.leaders.locked()));
    }
}
