//! Requests about the people for whom this node works.

use axum::Json;
use axum::extract::{Path, State};
use essaim_node::{Engagement, People, Person};
use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use super::{Reply, Shared};
use crate::http::api::Api;
use crate::http::problem::Problem;

/// People who have asked this machine for work.
#[derive(Serialize, ToSchema)]
pub struct Askers {
    /// All of them that the node remembers, the latest to ask first.
    people: Vec<Person>,
    engagement: Engagement,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct PersonPath {
    /// Key or label of a person.
    person: String,
}

/// Lists the people who have asked this machine for work, and those for whom it works now.
#[utoipa::path(
    get, path = "/people", tag = "node",
    responses((status = 200, description = "The people.", body = Askers))
)]
pub async fn list_people(State(api): Shared) -> Json<Askers> {
    askers(&api).await
}

/// Leaves the jobs of a person, and refuses further ones, also after a restart.
#[utoipa::path(
    post, path = "/people/{person}/block", tag = "node", params(PersonPath),
    responses((status = 200, description = "The people.", body = Askers))
)]
pub async fn block_person(State(api): Shared, Path(path): Path<PersonPath>) -> Reply<Askers> {
    set(&api, &path.person, true).await
}

/// Lifts the block of a person. Until the node ends, this also overrides `--only-authors` and `--never-authors`.
#[utoipa::path(
    post, path = "/people/{person}/allow", tag = "node", params(PersonPath),
    responses((status = 200, description = "The people.", body = Askers))
)]
pub async fn allow_person(State(api): Shared, Path(path): Path<PersonPath>) -> Reply<Askers> {
    set(&api, &path.person, false).await
}

async fn set(api: &Api, label: &str, is_blocked: bool) -> Reply<Askers> {
    let node = &api.monitor.node;
    // The node saves the names when it lists them.
    node.people().await;
    let person = People::find(&[People::read(node.home().dir())], label)
        .map_err(|error| Problem::not_found(error.message, &error.hint))?;
    node.block(person, is_blocked).await.map_err(|error| Problem::of_disk(&error))?;
    Ok(askers(api).await)
}

async fn askers(api: &Api) -> Json<Askers> {
    let people = api.monitor.node.people().await;
    Json(Askers { people, engagement: api.monitor.node.engagement().borrow().clone() })
}
