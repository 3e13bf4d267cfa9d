//! Worker of an earlier version that still has the folder of this one. It speaks another protocol, so no login can use it, and
//! it waits for ever with the results of its detached jobs. These are on its disk, where its successor finds them.

use std::io::Write;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use essaim_os::file::{NAMES_LOCK_HOLDERS, lock_holder};
use essaim_os::process::kill_lock_holder;
use essaim_service::remote::OCCUPIED;
use serde::Deserialize;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

use super::entrance;
use crate::fail::Fail;
use crate::stdio;

/// Time in which such a worker must say what it does.
const ANSWER: Duration = Duration::from_secs(20);
/// Time between two looks at its lock.
const POLL: Duration = Duration::from_millis(10);

/// Part of the output of `essaim status --json`.
#[derive(Deserialize)]
struct Status {
    jobs: Vec<JobStatus>,
}

#[derive(Deserialize)]
struct JobStatus {
    running: u64,
}

/// True if such a worker has locked `folder`. One of this version opens its entrance only after it has converted its home.
pub fn holds(folder: &Path) -> bool {
    entrance::is_there(folder) && essaim_store::is_unconverted(folder)
}

/// Ends the worker that [holds] a folder, if that loses no work.
///
/// # Errors
/// Returns an error if it may be running chunks. The machine that has logged in is told its process.
pub async fn end_if_idle(folder: &Path) -> Result<(), Fail> {
    let worker = lock_holder(folder);
    if let Some(worker) = worker
        && is_idle(worker, folder).await
    {
        // If it has ended meanwhile, the caller finds the folder free, or with a successor.
        if kill_lock_holder(folder, worker) {
            // A process keeps its lock while it dies, and would then seem too busy to answer.
            let _ = timeout(ANSWER, until_unlocked(folder, worker)).await;
        }
        return Ok(());
    }
    // Linux names the holder of a lock unless that process has ended.
    let has_ended = NAMES_LOCK_HOLDERS && worker.is_none();
    if has_ended || lock_holder(folder) != worker {
        return Ok(());
    }
    let process = worker.map(|worker| worker.to_string()).unwrap_or_default();
    let mut login = stdio::stdout().map_err(stdio::unwritten)?;
    writeln!(login, "\n{OCCUPIED}{process}")
        .and_then(|()| login.flush())
        .map_err(stdio::unwritten)?;
    Err(Fail::new(format!("an earlier essaim works in {}", folder.display()), ""))
}

async fn until_unlocked(folder: &Path, worker: u32) {
    while lock_holder(folder) == Some(worker) {
        sleep(POLL).await;
    }
}

/// True if the process `worker` says that it runs no chunk. Only its own command can ask it.
async fn is_idle(worker: u32, folder: &Path) -> bool {
    let mut ask = Command::new(format!("/proc/{worker}/exe"));
    ask.args(["status", "--json", "--home"]).arg(folder).stdin(Stdio::null()).kill_on_drop(true);
    let Ok(Ok(answer)) = timeout(ANSWER, ask.output()).await else { return false };
    serde_json::from_slice(&answer.stdout)
        .is_ok_and(|status: Status| status.jobs.iter().all(|job| job.running == 0))
}
