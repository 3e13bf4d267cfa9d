//! Requests about the link with which browsers lend their cores to this node.

use axum::Json;
use axum::extract::{Path, State};
use axum::http::{StatusCode, header};
use axum::response::{Html, IntoResponse};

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

/// Serves the user's link for volunteers, and makes one if there is none.
///
/// The link has a server of its own, at the node's address on the network. A new one ends after eight hours.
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

/// Returns a web page that says who has given how much through the user's latest link.
#[utoipa::path(
    get, path = "/invitation/thanks", tag = "node",
    responses((status = 200, description = "Page of thanks.", body = String, content_type = "text/html"))
)]
pub async fn read_thanks(State(api): Shared) -> Result<impl IntoResponse, Problem> {
    let page = invite::page_of_thanks(&[api.monitor.node.home().dir().to_owned()]).await;
    let page = page.map_err(|fail| Problem::of(StatusCode::CONFLICT, &fail))?;
    Ok(([(header::CONTENT_DISPOSITION, "attachment; filename=\"thanks.html\"")], Html(page)))
}

/// Keeps the name of a volunteer off the projector and the page of thanks.
#[utoipa::path(
    post, path = "/invitation/volunteers/{number}/hide", tag = "node",
    params(("number" = u32, Path, description = "Number of a volunteer.")),
    responses((status = 200, description = "The link and the volunteers.", body = Invitation))
)]
pub async fn hide_name(State(api): Shared, Path(number): Path<u32>) -> Reply<Invitation> {
    ask(&api, Wish::Hide(number, true)).await
}

/// Shows the name of a volunteer again.
#[utoipa::path(
    post, path = "/invitation/volunteers/{number}/show", tag = "node",
    params(("number" = u32, Path, description = "Number of a volunteer.")),
    responses((status = 200, description = "The link and the volunteers.", body = Invitation))
)]
pub async fn show_name(State(api): Shared, Path(number): Path<u32>) -> Reply<Invitation> {
    ask(&api, Wish::Hide(number, false)).await
}

async fn ask(api: &Api, wish: Wish) -> Reply<Invitation> {
    let answer = invite::ask(api.monitor.node.home().dir(), &wish).await;
    let answer = answer.map_err(|fail| Problem::of(StatusCode::CONFLICT, &fail))?;
    answer.map(Json).ok_or_else(|| Problem::conflict("essaim is ending", "start it again"))
}
