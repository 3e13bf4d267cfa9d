//! Access to a home folder, in which another process may be running a node.

use std::io;
use std::path::Path;
use std::sync::Arc;

use super::fail::Fail;
use essaim::service::{Service, Storage};
use essaim::store::{Home, HomeError};

/// Opens a home, or connects to its node. Returns none if the process that uses the home accepts
/// no clients.
///
/// # Errors
/// Returns an error if the home cannot be read.
pub async fn storage(dir: &Path) -> Result<Option<Storage>, Fail> {
    match Home::open(dir) {
        Ok(home) => Ok(Some(Storage::Open(Arc::new(home)))),
        Err(HomeError::InUse(_)) => Ok(Service::connect(dir).await.map(|service| service.home())),
        Err(error) => Err(Fail::of(&error, error.hint())),
    }
}

/// Way to work on the jobs of a home.
pub enum Access {
    /// The command can start a node in the home.
    Free(Home),
    /// A node runs there.
    Node(Service),
}

/// Returns the way to work on the jobs of a home that [`storage`] has returned.
///
/// # Errors
/// Returns an error if the home's node has ended since.
pub async fn access(home: Storage) -> Result<Access, Fail> {
    let dir = home.dir().to_owned();
    let access = match home {
        Storage::Open(home) => Arc::into_inner(home).map(Access::Free),
        Storage::InUse(_) => Service::connect(&dir).await.map(Access::Node),
    };
    access.ok_or_else(|| no_answer(&dir, &io::ErrorKind::NotConnected.into()))
}

/// Returns the error for a job whose home is used by another process. `job` is the short identifier
/// of the job.
pub fn in_use(job: &str, home: &Path) -> Fail {
    let message = format!("job {job} is saved in {}, which another process uses", home.display());
    Fail::new(message, "end that process first: `essaim stop`, or Ctrl-C where it runs")
}

/// Returns the error for a node that does not answer a request.
pub fn no_answer(home: &Path, error: &io::Error) -> Fail {
    let message = format!("the node in {} does not answer: {error}", home.display());
    Fail::new(
        message,
        "check whether that node is stopped (Ctrl-Z), or is of another version of essaim",
    )
}
