//! Calls with which a command watches and controls the node in a home folder, which may belong to a
//! single other command. The result is `None` if no node runs there, or if the call does not concern it.
//!
//! A call fails if the node ends meanwhile, if it stays silent (`TimedOut`), or if it has another version ([`refusal`]).

use std::io::{self, ErrorKind};
use std::path::Path;

use essaim_jobs::JobId;
use essaim_node::{Excerpt, JobQuery, LogReader, Snapshot, Timeline};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::time::timeout;

use crate::messages::{Call, GREETING, Json, reply_in_json, reply_of, send};
use crate::report::Error;
use crate::waiting::{self, SILENCE};
use crate::{blocking, client, socket};

pub use crate::messages::LendingRequest;
pub use crate::socket::{Connection, FirstLine, Stop, Stopped, refusal, send_end, send_line};
pub use crate::status::{JobLending, JobSummary, Lending, NodeStatus};

/// Checks that no node of another version runs in a home. One that does not answer soon passes.
///
/// # Errors
/// Returns an error that names both versions, and the remedy.
pub async fn check_version(home: &Path) -> Result<(), Error> {
    match timeout(GREETING, socket::greet(home)).await {
        Ok(Err(error)) => refusal(&error).map_or(Ok(()), Err),
        _ => Ok(()),
    }
}

/// Queries or controls the lending of a node's cores, and returns the node's new status. A node of
/// any version obeys [`LendingRequest::Stop`].
pub async fn lending(home: &Path, request: LendingRequest) -> io::Result<Option<NodeStatus>> {
    match request {
        LendingRequest::Stop => {
            Ok(unless_absent(timeout(SILENCE, socket::stop(home)).await?)?.flatten())
        }
        _ => ask(home, Call::Lending(request)).await,
    }
}

/// Returns a snapshot of the node, and of the jobs that a query selects.
pub async fn snapshot(home: &Path, query: JobQuery) -> io::Result<Option<Snapshot>> {
    ask(home, Call::Snapshot(query)).await
}

/// Cancels a job of the user that the node works on, and tells the command that follows it.
pub async fn cancel(home: &Path, job: JobId) -> io::Result<Option<()>> {
    let is_cancelled = ask(home, Call::CancelFollowed(job)).await?;
    Ok((is_cancelled == Some(true)).then_some(()))
}

/// Passes a request about the link for volunteers to the command that runs the node.
pub async fn invitation<T: DeserializeOwned>(
    home: &Path,
    request: &impl Serialize,
) -> io::Result<Option<T>> {
    ask(home, Call::Invitation(Json(serde_json::to_value(request)?))).await
}

/// Asks the command that runs the node for its page, which stays while the connection is open.
pub async fn page<T: DeserializeOwned>(
    home: &Path,
    request: &impl Serialize,
) -> io::Result<Option<(T, Connection)>> {
    begin(home, Call::Page(Json(serde_json::to_value(request)?))).await
}

/// Answers a client of [`invitation`] or [`page`]. Fails if the client has gone.
pub async fn answer(client: &mut Connection, answer: &impl Serialize) -> io::Result<()> {
    send(client, &reply_in_json(Some(answer))).await
}

/// Returns the logs of a job that a reader has not seen. Without a node, only those of failed chunks are known.
pub async fn logs(home: &Path, reader: &mut LogReader) -> Vec<Excerpt> {
    match timeout(GREETING, client::ask(home, &Call::Logs(reader.clone()))).await {
        Ok(Ok((excerpts, after))) => {
            *reader = after;
            excerpts
        }
        _ => blocking(|| reader.read_stored(home)),
    }
}

/// Returns the latest steps in a home: those of its node, or else those that an earlier node has saved.
pub async fn timeline(home: &Path) -> Option<Timeline> {
    let asked = timeout(GREETING, client::ask(home, &Call::Timeline)).await;
    let live = asked.ok().and_then(Result::ok).filter(|live: &Timeline| live.age().is_some());
    live.or_else(|| blocking(|| Timeline::saved(home)))
}

async fn ask<T: DeserializeOwned>(home: &Path, call: Call) -> io::Result<Option<T>> {
    Ok(begin(home, call).await?.map(|(answer, _)| answer))
}

/// Sends a call whose reply is an optional [`Json`], and keeps the connection.
async fn begin<T: DeserializeOwned>(
    home: &Path,
    call: Call,
) -> io::Result<Option<(T, Connection)>> {
    let Some((reply, node)) = unless_absent(waiting::exchange(home, &call).await)? else {
        return Ok(None);
    };
    let answer: Option<Json<T>> = reply_of(&reply)
        .map_err(|error| io::Error::new(ErrorKind::InvalidData, error.parts().0))?;
    Ok(answer.map(|Json(answer)| (answer, node)))
}

/// Converts the errors that mean that no node runs into `None`.
fn unless_absent<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error)
            if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) =>
        {
            Ok(None)
        }
        other => other.map(Some),
    }
}
