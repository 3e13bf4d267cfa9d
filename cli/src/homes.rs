//! Access to a home folder, in which another process may be running a node.

use std::collections::HashSet;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_jobs::NodeId;
use essaim_node::JobQuery;
use essaim_service::control;
use essaim_service::waiting::settle;
use essaim_store::HomeError;
use futures::future::join_all;
use tokio::time::timeout;

use super::fail::{Fail, with_hint};

/// Time within which a node must say who it is.
const ANSWER: Duration = Duration::from_secs(2);
/// Maximum number of attempts to reach a home. A node may start or end during each of them.
const ATTEMPTS: usize = 8;

/// Result of [`reach`].
pub enum Reached<H, T> {
    /// No node runs in the home.
    Free(H),
    /// The node in the home has answered.
    Node(T),
    /// A process has the home, and gives no such answer.
    Busy,
}

/// Opens a home with `open`, or else asks its node. Waits for a node that starts or ends.
///
/// # Errors
/// Returns an error if the home cannot be used, or if each answer of its node is broken.
pub async fn reach<H, T>(
    dir: &Path,
    open: fn(&Path) -> Result<H, HomeError>,
    ask: impl AsyncFn() -> io::Result<Option<T>>,
) -> Result<Reached<H, T>, Fail> {
    let mut failure = None;
    for _ in 0..ATTEMPTS {
        match open(dir) {
            Ok(home) => return Ok(Reached::Free(home)),
            Err(HomeError::InUse(_)) => {}
            Err(error) => return Err(with_hint(error)),
        }
        match ask().await {
            Ok(Some(answer)) => return Ok(Reached::Node(answer)),
            Err(error) if error.kind() == ErrorKind::TimedOut => return Ok(Reached::Busy),
            other => failure = other.err(),
        }
        if !settle(dir).await {
            break;
        }
    }
    failure.map_or(Ok(Reached::Busy), |error| Err(no_answer(dir, &error)))
}

/// Checks that no node of another version runs in some homes.
///
/// # Errors
/// Returns an error that names both versions, and the remedy.
pub async fn check_versions(homes: &[PathBuf]) -> Result<(), Fail> {
    join_all(homes.iter().map(|home| control::check_version(home))).await.into_iter().collect()
}

/// Returns the nodes that run in some homes. These are no peers of their user.
pub async fn nodes(homes: &[PathBuf]) -> HashSet<NodeId> {
    let node = async |home: &PathBuf| {
        let ask = async {
            settle(home).await;
            control::snapshot(home, JobQuery::default()).await.ok()?
        };
        NodeId::parse(&timeout(ANSWER, ask).await.ok()??.peer)
    };
    join_all(homes.iter().map(node)).await.into_iter().flatten().collect()
}

/// Returns the error for a node that does not answer a request.
pub fn no_answer(home: &Path, error: &io::Error) -> Fail {
    if let Some(refusal) = control::refusal(error) {
        return refusal;
    }
    let cause =
        if error.kind() == ErrorKind::TimedOut { String::new() } else { format!(": {error}") };
    let message = format!("essaim in {} does not answer{cause}", home.display());
    Fail::new(message, "if it is stopped (Ctrl-Z), let it go on with `fg`")
}
