//! Errors of the HTTP API. Each has a status, and a JSON body with a message and a hint.

use std::fmt::Display;

use axum::Json;
use axum::body::to_bytes;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use essaim_jobs::printable;
use serde::Serialize;
use utoipa::ToSchema;

use crate::fail::Fail;

/// Maximum length of a message of the web framework, in bytes.
const MESSAGE_BYTES: usize = 4 << 10;
/// Hint for a request that does not fit the API.
const READ_THE_SCHEMA: &str = "/api/openapi.json describes all requests";

/// Reason why a request has failed.
#[derive(Debug, Serialize, ToSchema)]
pub struct Problem {
    #[serde(skip)]
    status: StatusCode,
    /// Description of what has failed. It may have several lines.
    message: String,
    /// Advice on how to solve the problem. Empty if there is none.
    hint: String,
}

impl Problem {
    /// Creates an error. Control characters in the texts are escaped.
    pub fn new(status: StatusCode, message: impl Display, hint: impl Display) -> Problem {
        let message = printable(&message.to_string());
        let hint = printable(&hint.to_string());
        Problem { status, message, hint }
    }

    /// Converts the error of a command.
    pub fn of(status: StatusCode, fail: &Fail) -> Problem {
        let (message, hint) = fail.parts();
        Problem::new(status, message, hint)
    }

    /// Creates the error for a request that does not fit the present state of a job or the node.
    pub fn conflict(message: impl Display, hint: impl Display) -> Problem {
        Problem::new(StatusCode::CONFLICT, message, hint)
    }

    /// Creates the error for a job or a chunk that does not exist.
    pub fn not_found(message: impl Display, hint: impl Display) -> Problem {
        Problem::new(StatusCode::NOT_FOUND, message, hint)
    }

    /// Creates the error for a request with values that cannot be used.
    pub fn invalid(message: impl Display, hint: impl Display) -> Problem {
        Problem::new(StatusCode::UNPROCESSABLE_ENTITY, message, hint)
    }

    /// Creates the error for a disk that cannot be read or written.
    pub fn of_disk(error: &dyn std::error::Error) -> Problem {
        let hint = "free some disk space; `essaim doctor` checks the disk";
        Problem::of(StatusCode::INSUFFICIENT_STORAGE, &Fail::of(error, hint))
    }
}

impl From<tokio::task::JoinError> for Problem {
    fn from(error: tokio::task::JoinError) -> Problem {
        Problem::new(StatusCode::INTERNAL_SERVER_ERROR, error, "please report it")
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        (self.status, Json(self)).into_response()
    }
}

/// Gives the errors of the web framework, which are plain text, the form of a [`Problem`].
pub async fn in_one_form(response: Response) -> Response {
    let kind = response.headers().get(header::CONTENT_TYPE);
    if !response.status().is_client_error() || kind.is_some_and(|kind| kind == "application/json") {
        return response;
    }
    let (mut parts, body) = response.into_parts();
    let text = to_bytes(body, MESSAGE_BYTES).await.unwrap_or_default();
    let message = match String::from_utf8_lossy(&text) {
        text if text.is_empty() => parts.status.canonical_reason().unwrap_or_default().into(),
        text => text,
    };
    let mut response = Problem::new(parts.status, message, READ_THE_SCHEMA).into_response();
    response
        .headers_mut()
        .extend(parts.headers.remove(header::ALLOW).map(|all| (header::ALLOW, all)));
    response
}
