//! Requests of the API. The OpenAPI file is generated from the same functions and types, so the two
//! cannot differ. The comments on them become its descriptions.

mod activity;
mod chunks;
mod events;
mod fold;
mod invitation;
mod jobs;
mod metrics;
mod node;
mod outputs;
mod people;
mod submit;
mod uploads;

use std::sync::Arc;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::header;
use axum::routing::get;
use serde::Deserialize;
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityScheme};
use utoipa::openapi::{Content, Ref, ResponseBuilder};
use utoipa::{IntoParams, OpenApi, ToSchema};
use utoipa_axum::router::OpenApiRouter;
use utoipa_axum::routes;

use super::api::Api;
use super::guard::API;
use super::problem::Problem;

/// Maximum length of a request's JSON, in bytes.
const JSON_BYTES: usize = 16 << 20;
/// Errors that any request can have, with their meanings.
const ERRORS: [(&str, &str); 13] = [
    ("400", "The request cannot be decoded."),
    ("401", "The token is missing or wrong."),
    ("403", "The request comes from a page of another site."),
    ("404", "There is no such job, chunk or file."),
    ("408", "The body of the request has not arrived in time."),
    ("409", "The request does not fit the state of the job or the machine."),
    ("410", "The files of the job are gone."),
    ("413", "The body of the request is too long."),
    ("415", "The body of the request is not JSON."),
    ("421", "The header Host does not name this server."),
    ("422", "The request has a value that cannot be used."),
    ("500", "essaim has a bug."),
    ("507", "The disk cannot be read or written."),
];

#[derive(OpenApi)]
#[openapi(
    info(title = "essaim", description = "Runs jobs on a swarm, and controls this machine."),
    components(schemas(Problem, chunks::ChunkState, events::WholeState)),
    security(("token" = []))
)]
struct Document;

/// State that a request gets.
type Shared = axum::extract::State<Arc<Api>>;

/// Answer to a request: JSON, or the reason why the request has failed.
type Reply<T> = Result<axum::Json<T>, Problem>;

/// Any bytes.
#[derive(ToSchema)]
#[schema(value_type = String, format = Binary)]
#[expect(dead_code, reason = "the type only describes bodies in the OpenAPI file")]
struct Binary(Vec<u8>);

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct JobPath {
    /// Identifier of the job, or at least its first four digits.
    #[param(pattern = "^[0-9a-fA-F]{4,64}$")]
    job: String,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
struct ChunkPath {
    /// Identifier of the job, or at least its first four digits.
    #[param(pattern = "^[0-9a-fA-F]{4,64}$")]
    job: String,
    /// Number of the chunk.
    chunk: u32,
}

/// Returns the routes of the API and of its OpenAPI file.
pub fn router() -> Router<Arc<Api>> {
    let api = OpenApiRouter::new()
        .routes(routes!(node::open_session))
        .routes(routes!(node::show_node))
        .routes(routes!(node::show_work))
        .routes(routes!(node::show_steps))
        .routes(routes!(node::pause_node))
        .routes(routes!(node::resume_node))
        .routes(routes!(node::finish_node))
        .routes(routes!(node::list_peers))
        .routes(routes!(
            invitation::show_invitation,
            invitation::invite_browsers,
            invitation::revoke_invitation
        ))
        .routes(routes!(invitation::read_thanks))
        .routes(routes!(invitation::hide_name))
        .routes(routes!(invitation::show_name))
        .routes(routes!(people::list_people))
        .routes(routes!(people::block_person))
        .routes(routes!(people::allow_person))
        .routes(routes!(uploads::upload_file))
        .routes(routes!(uploads::remove_file))
        .routes(routes!(jobs::list_jobs, submit::submit_job))
        .routes(routes!(jobs::show_job, jobs::remove_job))
        .routes(routes!(jobs::cancel_job))
        .routes(routes!(jobs::detach_job))
        .routes(routes!(jobs::attach_job))
        .routes(routes!(chunks::explain_job))
        .routes(routes!(activity::show_map))
        .routes(routes!(activity::show_activity))
        .routes(routes!(chunks::list_chunks))
        .routes(routes!(chunks::show_chunk))
        .routes(routes!(outputs::read_output))
        .routes(routes!(outputs::read_chunk_output))
        .routes(routes!(outputs::read_preview))
        .routes(routes!(events::follow_events))
        .routes(routes!(metrics::read_metrics));
    let (router, document) =
        OpenApiRouter::with_openapi(Document::openapi()).nest(API, api).split_for_parts();
    let json = bytes::Bytes::from(complete(document).to_pretty_json().unwrap_or_default());
    router
        .route(
            "/api/openapi.json",
            get(async move || ([(header::CONTENT_TYPE, "application/json")], json)),
        )
        .layer(DefaultBodyLimit::max(JSON_BYTES))
}

/// Adds what all requests have in common to the OpenAPI file: the token, and the errors.
fn complete(mut document: utoipa::openapi::OpenApi) -> utoipa::openapi::OpenApi {
    let token = SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer));
    document.components.get_or_insert_default().add_security_scheme("token", token);
    let paths = document.paths.paths.values_mut();
    for operation in
        paths.flat_map(|path| [&mut path.get, &mut path.post, &mut path.delete]).flatten()
    {
        for (status, meaning) in ERRORS {
            let problem = Content::new(Some(Ref::from_schema_name("Problem")));
            let response =
                ResponseBuilder::new().description(meaning).content("application/json", problem);
            operation.responses.responses.insert(status.to_owned(), response.build().into());
        }
    }
    document
}
