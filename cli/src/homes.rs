//! Access to a home folder, in which another process may be running a node.

use std::collections::HashSet;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use essaim_jobs::NodeId;
use essaim_node::JobQuery;
use essaim_service::control;
use essaim_store::{Home, HomeError};
use futures::future::join_all;
use tokio::time::{sleep, timeout};

use super::fail::{Fail, with_hint};

/// Maximum time for which a node has its home without answering. It may first ask its peers.
const START: Duration = Duration::from_secs(15);
/// Time after which a node that has accepted a request counts as stopped.
const ANSWER: Duration = Duration::from_secs(2);
/// Interval between two looks at a node that starts or ends.
const POLL: Duration = Duration::from_millis(10);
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
            other => failure = other.err(),
        }
        if !settle(dir).await {
            break;
        }
    }
    failure.map_or(Ok(Reached::Busy), |error| Err(no_answer(dir, &error)))
}

/// Waits until a home is free, or its node answers. Returns false if neither happens in time, or if
/// the node has another version.
pub async fn settle(dir: &Path) -> bool {
    let settled = async {
        while Home::check_free(dir).is_err() {
            match timeout(ANSWER, control::snapshot(dir, JobQuery::default())).await {
                Ok(Ok(Some(_))) => break,
                Ok(Err(error)) if control::refusal(&error).is_some() => return false,
                Ok(_) => sleep(POLL).await,
                Err(_) => return false,
            }
        }
        true
    };
    timeout(START, settled).await.unwrap_or(false)
}

/// Checks that no node of another version runs in some homes.
///
/// # Errors
/// Returns an error that names both versions, and the remedy.
pub async fn check_versions(homes: &[PathBuf]) -> Result<(), Fail> {
    join_all(homes.iter().map(|home| control::check_version(home))).await.into_iter().collect()
}

/// Waits a while for the end of the node in a home. Returns true if the home is free.
pub async fn wait_until_free(dir: &Path) -> bool {
    let freed = async {
        while Home::check_free(dir).is_err() {
            sleep(POLL).await;
        }
    };
    timeout(START, freed).await.is_ok()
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
    let message = format!("essaim in {} does not answer: {error}", home.display());
    Fail::new(message, "check whether that essaim is stopped (Ctrl-Z)")
}
