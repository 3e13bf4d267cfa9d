//! Home folder of a worker that another machine has started. All logins for the same worker find the same folder. The first
//! becomes the worker, and later ones only pass their connections on to it, or replace it if it does not answer.

use std::ffi::OsString;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{io, thread};

use essaim_jobs::BlobId;
use essaim_node::delete_remains;
use essaim_os::file::{identify, identify_open, lock_holder, try_lock};
use essaim_os::private::{is_own_folder, new_folder};
use essaim_os::process::kill_lock_holder;
use essaim_service::remote::pass_on;
use essaim_store::Home;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

use super::entrance::{self, Knocked, is_replaceable, knock};
use super::predecessor;
use crate::fail::{Fail, with_hint};
use crate::stdio;

/// Beginning of the folder's name.
const PREFIX: &str = "essaim-worker-";
/// Time in which a worker without lasting work must answer a login. A mistake costs only chunks of a few seconds.
const ANSWER: Duration = Duration::from_secs(4);
/// The same for a worker that is only in the way.
const NEIGHBOUR: Duration = Duration::from_secs(8);
/// Time in which any other worker must answer, open its entrance, or end.
const LONG_ANSWER: Duration = Duration::from_secs(30);
/// Time after which a login gives up. The other machine waits for a minute.
const GIVE_UP: Duration = Duration::from_secs(45);
/// Interval between two looks at a worker that starts or ends.
const POLL: Duration = Duration::from_millis(50);

/// Returns the folder for the worker with a name, and creates it if it is missing.
fn folder_of(name: &str) -> Result<PathBuf, Fail> {
    // Many machines may share the user's data folder, and /tmp may be in memory.
    let parents = [std::env::var_os("TMPDIR"), Some("/var/tmp".into()), Some("/tmp".into())];
    let name = format!("{PREFIX}{}", &BlobId::of(name.as_bytes()).to_string()[..20]);
    let create = |parent: OsString| {
        let folder = Path::new(&parent).join(&name);
        // Another worker takes a new folder for remains until it is locked.
        let is_there = Path::new(&parent).is_dir() && new_folder(&folder).is_ok();
        (is_there && (is_own_folder(&folder) || !folder.exists())).then_some(folder)
    };
    let folder = parents.into_iter().flatten().find_map(create);
    folder.ok_or_else(|| Fail::new("no temporary folder can be made", "set TMPDIR"))
}

/// Locks the folder of a worker, unless another process has.
fn lock(folder: &Path) -> Option<File> {
    let lock = File::open(folder).ok().filter(|folder| try_lock(folder).is_ok())?;
    // A folder is deleted before its lock is given up.
    let is_same = identify_open(&lock).ok()?.0 == identify(folder).ok()?.0;
    (is_same && is_own_folder(folder)).then_some(lock)
}

/// Deletes the remains of the dead workers beside the folder `own`. Those that hang follow in the background.
fn sweep(own: &Path) {
    let siblings = own.parent().into_iter().flat_map(fs::read_dir).flatten().flatten();
    for entry in siblings.filter(|entry| entry.file_name().to_string_lossy().starts_with(PREFIX)) {
        let folder = entry.path();
        if folder != own && is_own_folder(&folder) && !clear(&folder) && is_replaceable(&folder) {
            // The next worker tries again.
            let _ = thread::Builder::new().spawn(move || clear_if_hung(&folder));
        }
    }
}

/// Deletes the remains of the worker in a folder. Returns false if that is alive.
fn clear(folder: &Path) -> bool {
    let Some(_lock) = lock(folder) else { return false };
    // After an error, the next worker tries again.
    let _ = delete_remains(folder);
    true
}

/// Deletes the folder of this worker, which has ended, unless the next login has taken that path already.
pub fn remove(folder: &Path) {
    if let Some(_lock) = lock(folder) {
        // After an error, the next worker tries again.
        let _ = fs::remove_dir_all(folder);
    }
}

/// Kills the worker in a folder if it does not answer, and deletes its remains. No login may ever come for it: most keys serve
/// only one occasion.
fn clear_if_hung(folder: &Path) {
    let Some(worker) = lock_holder(folder) else { return };
    if matches!(knock(folder, NEIGHBOUR), Knocked::Silent)
        && is_replaceable(folder)
        && kill_lock_holder(folder, worker)
    {
        while !clear(folder) && lock_holder(folder) == Some(worker) {
            thread::sleep(POLL);
        }
        clear(folder);
    }
}

/// Opens and locks the home of the worker with a name. If that worker runs already, passes the standard streams on to it instead, and
/// returns `None` at their end. One that does not answer is killed, and its stored jobs go on in this process.
///
/// # Errors
/// Returns an error if there is no folder, or if its worker neither answers nor ends.
pub async fn take(name: &str) -> Result<Option<(Home, File)>, Fail> {
    let began = Instant::now();
    // A later holder of the lock is the successor that another login has started.
    let mut worker = None;
    loop {
        let folder = folder_of(name)?;
        if let Some(lock) = lock(&folder) {
            entrance::remove(&folder);
            sweep(&folder);
            return Home::open(&folder).map(|home| Some((home, lock))).map_err(with_hint);
        }
        let Some(left) = GIVE_UP.checked_sub(began.elapsed()) else {
            let message = format!("essaim in {} neither answers nor ends", folder.display());
            return Err(Fail::new(message, "end its process"));
        };
        if predecessor::holds(&folder) {
            predecessor::end_if_idle(&folder).await?;
            sleep(POLL).await;
            continue;
        }
        worker = worker.or_else(|| lock_holder(&folder));
        let patience = left.min(if is_replaceable(&folder) { ANSWER } else { LONG_ANSWER });
        let knocked_at = folder.clone();
        let knocked = spawn_blocking(move || knock(&knocked_at, patience)).await;
        let is_hung = match knocked.unwrap_or(Knocked::Closed) {
            Knocked::Open(from, to) => {
                let stdout = stdio::stdout().map_err(stdio::unwritten)?;
                let passed = pass_on((io::stdin(), stdout), (from, to)).await;
                return passed.map(|()| None).map_err(Fail::no_thread);
            }
            Knocked::Silent => true,
            Knocked::Closed => began.elapsed() > LONG_ANSWER,
        };
        if is_hung && let Some(worker) = worker {
            kill_lock_holder(&folder, worker);
        }
        sleep(POLL).await;
    }
}
