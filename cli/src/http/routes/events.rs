//! Stream of changes, as server-sent events. A slow client gets fewer events, and never a queue.

use std::time::Duration;

use axum::extract::{Query, State};
use axum::http::HeaderMap;
use axum::response::sse::{Event, KeepAlive, Sse};
use futures::{Stream, StreamExt, stream};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, timeout_at};
use utoipa::{IntoParams, ToSchema};

use super::Shared;
use crate::http::state::{self, Change, JobInfo, NodeInfo};

/// Data of the event `state`, which replaces all that a client knows.
#[derive(Serialize, ToSchema)]
pub struct WholeState {
    node: NodeInfo,
    jobs: Vec<JobInfo>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Following {
    /// Identifier of the last event that the client has. The header Last-Event-ID comes first.
    after: Option<u64>,
    /// Number of seconds after which the stream ends. By default, it never ends.
    #[param(maximum = 65_535)]
    seconds: Option<u16>,
}

/// Follows the changes of the node and its jobs.
///
/// The event `state` has a `WholeState`, `node` a `Node`, and `job` a `Job` that is new or has
/// changed. A client that returns with the identifier of its last event gets the latest state of
/// all that has changed since. Without a valid identifier, the first event is `state`.
#[utoipa::path(
    get, path = "/events", tag = "node", params(Following),
    responses((
        status = 200, description = "Server-sent events.",
        content_type = "text/event-stream"
    ))
)]
pub async fn follow_events(
    State(api): Shared,
    Query(following): Query<Following>,
    headers: HeaderMap,
) -> Sse<impl Stream<Item = Result<Event, !>>> {
    let last = headers.get("last-event-id").and_then(|id| id.to_str().ok()?.parse().ok());
    let end = following.seconds.map(|seconds| Instant::now() + Duration::from_secs(seconds.into()));
    let mut state = api.monitor.state();
    state.mark_changed();
    let batches = stream::unfold(
        (state, last.or(following.after).unwrap_or(0)),
        move |(mut state, mut seen)| async move {
            match end {
                Some(end) => timeout_at(end, state.changed()).await.ok()?.ok()?,
                None => state.changed().await.ok()?,
            }
            let events = since(&state.borrow_and_update(), &mut seen);
            Some((stream::iter(events), (state, seen)))
        },
    );
    Sse::new(batches.flatten().map(Ok)).keep_alive(KeepAlive::default())
}

/// Returns the events for a client that has the version `seen`, and advances this version.
fn since(state: &state::State, seen: &mut u64) -> Vec<Event> {
    let changes = state.changes(*seen);
    let event = |(version, change): (u64, Change<'_>)| {
        *seen = version;
        let event = Event::default().id(version.to_string());
        let whole = || WholeState { node: state.node.clone(), jobs: state.jobs.clone() };
        match change {
            Change::All => event.event("state").json_data(whole()).ok(),
            Change::Node => event.event("node").json_data(&state.node).ok(),
            Change::Job(job) => event.event("job").json_data(job).ok(),
        }
    };
    changes.into_iter().filter_map(event).collect()
}
