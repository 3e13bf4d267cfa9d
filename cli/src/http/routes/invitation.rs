//! Requests about the link with which browsers lend their cores to this node.

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;

use super::{Reply, Shared};
use crate::http::api::Api;
use crate::http::problem::Problem;
use crate::invite::{self, Invitation, Terms, Wish};

/// Returns the link for browsers, if there is one, and the browsers that have used it.
#[utoipa::path(
    get, path = "/invitation", tag = "node",
    responses((status = 200, description = "The link and the browsers.", body = Invitation))
)]
pub async fn show_invitation(State(api): Shared) -> Reply<Invitation> {
    ask(&api, Wish::Show).await
}

/// Makes a link for browsers, unless the node has one.
///
/// The link has a server of its own, at the node's address on the network. It ends after eight hours.
#[utoipa::path(
    post, path = "/invitation", tag = "node",
    responses((status = 200, description = "The link and the browsers.", body = Invitation))
)]
pub async fn invite_browsers(State(api): Shared) -> Reply<Invitation> {
    ask(&api, Wish::Open(Terms::default())).await
}

/// Ends the link for browsers at once, and sends them away.
#[utoipa::path(
    delete, path = "/invitation", tag = "node",
    responses((status = 200, description = "The browsers that have worked.", body = Invitation))
)]
pub async fn revoke_invitation(State(api): Shared) -> Reply<Invitation> {
    ask(&api, Wish::Revoke).await
}

async fn ask(api: &Api, wish: Wish) -> Reply<Invitation> {
    let answer = invite::ask(api.monitor.node.home().dir(), &wish).await;
    let answer = answer.map_err(|fail| Problem::of(StatusCode::CONFLICT, &fail))?;
    answer.map(Json).ok_or_else(|| Problem::conflict("the node is leaving", "start it again"))
}
