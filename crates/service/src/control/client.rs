//! Client side of the control socket, through which commands send requests to a running node. Every
//! function here sends one request to the node in a home folder. The result is `None` if no node
//! runs in that home, or if the request does not concern the node.

use std::io::{self, ErrorKind};
use std::path::Path;

use essaim_jobs::JobId;
use essaim_node::{Finding, JobOutcome, Snapshot};
use essaim_os::socket;
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::{
    Connection, JobSummary, LendingRequest, NodeStatus, RESPONSE_BYTES, Request, Response, SOCKET,
};

/// Queries or controls the lending of a node's cores, and returns the node's new status.
///
/// # Errors
/// Returns an error if the node sends no response, or an unexpected one.
pub async fn lending(home: &Path, request: LendingRequest) -> io::Result<Option<NodeStatus>> {
    match ask(home, Request::Lending(request)).await? {
        Some(Response::Status(status)) => Ok(Some(*status)),
        other => none(other),
    }
}

/// Returns a snapshot of the node and its jobs. The snapshot includes the members and chunks of
/// each job.
///
/// # Errors
/// Returns an error if the node sends no response, or an unexpected one.
pub async fn snapshot(home: &Path) -> io::Result<Option<Snapshot>> {
    match ask(home, Request::Snapshot).await? {
        Some(Response::Snapshot(snapshot)) => Ok(Some(*snapshot)),
        other => none(other),
    }
}

/// Lists the unfinished jobs submitted by the node's user.
///
/// # Errors
/// Returns an error if the node sends no response, or an unexpected one.
pub async fn jobs(home: &Path) -> io::Result<Option<Vec<JobSummary>>> {
    match ask(home, Request::Jobs).await? {
        Some(Response::Jobs(jobs)) => Ok(Some(jobs)),
        other => none(other),
    }
}

/// Cancels an unfinished job submitted by the node's user.
///
/// # Errors
/// Returns an error if the node sends no response, or an unexpected one.
pub async fn cancel(home: &Path, job: JobId) -> io::Result<Option<()>> {
    match ask(home, Request::Cancel { job }).await? {
        Some(Response::Cancelled) => Ok(Some(())),
        other => none(other),
    }
}

/// Returns the reasons why a job or one of its chunks makes no progress. The most immediate reason
/// comes first.
///
/// # Errors
/// Returns an error if the node sends no response, or an unexpected one.
pub async fn explain(
    home: &Path,
    job: JobId,
    chunk: Option<u32>,
) -> io::Result<Option<Vec<Finding>>> {
    match ask(home, Request::Explain { job, chunk }).await? {
        Some(Response::Findings(findings)) => Ok(Some(findings)),
        other => none(other),
    }
}

/// Lists the outcomes of the user's most recent jobs, newest first.
///
/// # Errors
/// Returns an error if the node sends no response, or an unexpected one.
pub async fn outcomes(home: &Path) -> io::Result<Option<Vec<JobOutcome>>> {
    match ask(home, Request::Outcomes).await? {
        Some(Response::Outcomes(outcomes)) => Ok(Some(outcomes)),
        other => none(other),
    }
}

/// Converts a response without the requested data into `None` or an error. The result is `Ok(None)`
/// if no node runs or the request does not concern the node, else an error.
fn none<T>(response: Option<Response>) -> io::Result<Option<T>> {
    match response {
        None | Some(Response::NotApplicable) => Ok(None),
        Some(Response::Malformed { message }) => Err(io::Error::new(
            ErrorKind::InvalidData,
            format!("the running essaim cannot decode the request: {message}"),
        )),
        Some(_) => {
            Err(io::Error::new(ErrorKind::InvalidData, "the response is for another request"))
        }
    }
}

/// Connects to the node in a home folder, and sends it a request as a line of JSON.
///
/// # Errors
/// Returns an error if no node runs in that home.
pub async fn connect(home: &Path, request: &impl Serialize) -> io::Result<Connection> {
    let mut line = serde_json::to_vec(request)?;
    line.push(b'\n');
    let mut stream = socket::Connection::connect(&home.join(SOCKET)).await?;
    stream.write_all(&line).await?;
    Ok(BufReader::new(stream))
}

/// Sends `request` to the node whose home folder is `home`, and returns the response. Returns
/// `None` if no node runs in that home.
pub(super) async fn ask(home: &Path, request: Request) -> io::Result<Option<Response>> {
    match exchange(home, &request).await {
        Err(error)
            if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) =>
        {
            Ok(None)
        }
        other => Ok(Some(other?.0)),
    }
}

/// Sends a line of JSON to the node in a home folder, and returns the line that it answers.
///
/// # Errors
/// Returns an error if no node runs in that home, or if it gives no such answer.
pub async fn exchange<T: DeserializeOwned>(
    home: &Path,
    request: &impl Serialize,
) -> io::Result<(T, Connection)> {
    let mut node = connect(home, request).await?;
    let mut line = String::new();
    if (&mut node).take(RESPONSE_BYTES).read_line(&mut line).await? == 0 {
        return Err(io::Error::new(ErrorKind::UnexpectedEof, "the running essaim is leaving"));
    }
    Ok((serde_json::from_str(&line)?, node))
}
