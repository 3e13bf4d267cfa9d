//! Requests about this node and its peers.

use std::time::{Duration, Instant};

use crate::http::elsewhere::other_homes;
use axum::Json;
use axum::extract::State;
use axum::http::{StatusCode, header};
use axum::response::IntoResponse;
use essaim_node::{Timeline, WorkReport, own_peers, reputations, runs_here};
use futures::future::join_all;

use super::{Reply, Shared};
use crate::http::api::Api;
use crate::http::problem::Problem;
use crate::http::state::NodeInfo;
use crate::peers::PeerReport;

/// Time for which the result of a search for peers is shown again.
const PEERS_KEPT: Duration = Duration::from_secs(5);

/// Sets a cookie with which a browser can read, but change nothing.
#[utoipa::path(
    post, path = "/session", tag = "node",
    responses((status = 204, description = "The cookie is set."))
)]
pub async fn open_session(State(api): Shared) -> impl IntoResponse {
    (StatusCode::NO_CONTENT, [(header::SET_COOKIE, api.guard.set_cookie())])
}

/// Returns the state of this node.
#[utoipa::path(
    get, path = "/node", tag = "node",
    responses((status = 200, description = "State of this machine.", body = NodeInfo))
)]
pub async fn show_node(State(api): Shared) -> Json<NodeInfo> {
    Json(api.monitor.state().borrow().node.clone())
}

/// Returns the work that this node has done while it lent its cores, and its workers now.
#[utoipa::path(
    get, path = "/node/work", tag = "node",
    responses((status = 200, description = "Work by day, person and program.", body = WorkReport))
)]
pub async fn show_work(State(api): Shared) -> Json<WorkReport> {
    Json(api.monitor.node.work().await)
}

/// Returns the latest steps of `essaim exec`, also if their node has ended, or is another one of the user.
#[utoipa::path(
    get, path = "/steps", tag = "node",
    responses((status = 200, description = "Runs of the steps, and what limits them.", body = Timeline))
)]
pub async fn show_steps(State(api): Shared) -> Json<Timeline> {
    let own = api.monitor.node.home();
    let mut homes = other_homes(own);
    homes.push(own.dir().to_owned());
    let asked: Vec<_> = homes.iter().map(|home| essaim_service::control::timeline(home)).collect();
    let all = join_all(asked).await;
    let aged = all.into_iter().flatten().filter_map(|steps| Some((steps.age()?, steps)));
    let latest = aged.min_by(|one, other| one.0.total_cmp(&other.0));
    Json(latest.map(|(_, steps)| steps).unwrap_or_default())
}

/// Suspends all chunks that run on this machine, except those of the user's other commands.
#[utoipa::path(
    post, path = "/node/pause", tag = "node",
    responses((status = 200, description = "New state of this machine.", body = NodeInfo))
)]
pub async fn pause_node(State(api): Shared) -> Json<NodeInfo> {
    api.monitor.service.pause(true).await;
    refreshed(&api).await
}

/// Runs chunks on this machine again after a pause.
#[utoipa::path(
    post, path = "/node/resume", tag = "node",
    responses((status = 200, description = "New state of this machine.", body = NodeInfo))
)]
pub async fn resume_node(State(api): Shared) -> Json<NodeInfo> {
    api.monitor.service.pause(false).await;
    refreshed(&api).await
}

/// Ends the node, and with it this server.
///
/// Running chunks are finished first. Unfinished jobs are handed over to their peers.
#[utoipa::path(
    post, path = "/node/finish", tag = "node",
    responses((status = 200, description = "Last state of this machine.", body = NodeInfo))
)]
pub async fn finish_node(State(api): Shared) -> Reply<NodeInfo> {
    api.check_open()?;
    api.monitor.service.finish();
    Ok(refreshed(&api).await)
}

async fn refreshed(api: &Api) -> Json<NodeInfo> {
    api.monitor.refresh().await;
    Json(api.monitor.state().borrow().node.clone())
}

/// Lists the machines that lend cores.
///
/// The search can take some seconds. Its result is repeated for five seconds.
#[utoipa::path(
    get, path = "/peers", tag = "node",
    responses((status = 200, description = "Other machines, sorted by identifier.", body = Vec<PeerReport>))
)]
pub async fn list_peers(State(api): Shared) -> Reply<Vec<PeerReport>> {
    let mut latest = api.peers.lock().await;
    if let Some((_, peers)) = latest.as_ref().filter(|(at, _)| at.elapsed() < PEERS_KEPT) {
        return Ok(Json(peers.clone()));
    }
    let node = &api.monitor.node;
    let mut found = node.net().find_spare().await;
    found.sort_by_key(|found| found.node);
    let known = reputations(node.home()).map_err(|error| Problem::of_disk(&error))?;
    let own = own_peers(node.home()).map_err(|error| Problem::of_disk(&error))?;
    let report = |found: &essaim_net::Found| {
        PeerReport::new(found, own.contains(&found.node) || runs_here(&found.node), &known)
    };
    let peers: Vec<PeerReport> = found.iter().map(report).collect();
    *latest = Some((Instant::now(), peers.clone()));
    Ok(Json(peers))
}
