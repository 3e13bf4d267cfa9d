//! Waiting for the process that has a home. It may be starting or ending, or its machine may be busy, so only a long silence
//! counts as a failure.

use std::io;
use std::path::Path;
use std::time::Duration;

use essaim_node::JobQuery;
use essaim_store::Home;
use tokio::time::{Instant, sleep, timeout};

use crate::messages::Call;
use crate::socket::Connection;
use crate::{client, socket};

/// Time after which a process that gives no answer counts as stopped.
pub(crate) const SILENCE: Duration = Duration::from_secs(30);
/// Interval between two attempts.
const POLL: Duration = Duration::from_millis(10);

/// Repeats an attempt until it has a result. Returns `None` after [`SILENCE`].
pub(crate) async fn until<T>(mut attempt: impl AsyncFnMut() -> Option<T>) -> Option<T> {
    let began = Instant::now();
    loop {
        let result = attempt().await;
        if result.is_some() || began.elapsed() >= SILENCE {
            return result;
        }
        sleep(POLL).await;
    }
}

/// Works as [`client::exchange`] does, but a node that stays silent is an error of the kind `TimedOut`. Once it has greeted, the
/// call may take any time.
pub(crate) async fn exchange(home: &Path, call: &Call) -> io::Result<(Vec<u8>, Connection)> {
    client::call(timeout(SILENCE, socket::greet(home)).await??, call).await
}

/// Waits until a home is free, or its node answers. Returns false if neither happens in time, or if the node has another version.
pub async fn settle(home: &Path) -> bool {
    let look = async || {
        if Home::check_free(home).is_ok() {
            return Some(true);
        }
        match exchange(home, &Call::Snapshot(JobQuery::default())).await {
            Ok(_) => Some(true),
            Err(error) => socket::refusal(&error).map(|_| false),
        }
    };
    until(look).await == Some(true)
}

/// Waits for the end of the node in a home. Returns false if it does not end in time.
pub async fn until_free(home: &Path) -> bool {
    until(async || Home::check_free(home).ok()).await.is_some()
}
