//! Request that uploads a program, an input or a data file. The bytes go to the disk as they
//! arrive.

use std::io::ErrorKind;
use std::time::Duration;

use axum::Json;
use axum::body::{Body, HttpBody};
use axum::extract::{Path, State};
use axum::http::StatusCode;
use essaim_jobs::BlobId;
use essaim_store::free_bytes;
use futures::StreamExt;
use serde::{Deserialize, Serialize};
use tokio::task::block_in_place;
use utoipa::{IntoParams, ToSchema};

use super::{Binary, Shared};
use crate::format::size;
use crate::http::problem::Problem;

/// Maximum time for which a client may send nothing of a body.
pub const BODY_TIMEOUT: Duration = Duration::from_secs(30);

/// File that the node has received.
#[derive(Serialize, ToSchema)]
pub struct Uploaded {
    /// BLAKE3 hash of the file, in hexadecimal, as `b3sum` prints it.
    hash: String,
    /// Length of the file.
    bytes: u64,
}

/// Uploads a file for later jobs.
///
/// The file may take half of the free disk space. It is deleted a day after its last use.
#[utoipa::path(
    post, path = "/files", tag = "jobs",
    request_body(content = inline(Binary), content_type = "application/octet-stream"),
    responses((status = 201, description = "The file is stored.", body = Uploaded))
)]
pub async fn upload_file(
    State(api): Shared,
    body: Body,
) -> Result<(StatusCode, Json<Uploaded>), Problem> {
    api.check_open()?;
    let of_disk = |error| Problem::of_disk(&error);
    let most = free_bytes(api.monitor.node.home().dir()).map_err(of_disk)? / 2;
    let check = |bytes: u64| {
        if bytes <= most {
            return Ok(());
        }
        let message =
            format!("the file has more than {}, which is half of the free disk space", size(most));
        let hint = "free some disk space, or use `essaim run`, which reads files in place";
        Err(Problem::new(StatusCode::PAYLOAD_TOO_LARGE, message, hint))
    };
    check(body.size_hint().lower())?;
    let mut upload = api.files.upload().map_err(of_disk)?;
    let mut pieces = body.into_data_stream();
    let mut bytes = 0;
    while let Some(piece) =
        tokio::time::timeout(BODY_TIMEOUT, pieces.next()).await.map_err(|_| too_slow())?
    {
        let piece = piece.map_err(|error| {
            Problem::new(StatusCode::BAD_REQUEST, error, "upload the file again")
        })?;
        bytes += piece.len() as u64;
        check(bytes)?;
        block_in_place(|| upload.write(&piece)).map_err(of_disk)?;
    }
    let blob = block_in_place(|| upload.finish()).map_err(of_disk)?;
    Ok((StatusCode::CREATED, Json(Uploaded { hash: blob.id.to_string(), bytes })))
}

/// Returns the error for a body that has not arrived within [`BODY_TIMEOUT`].
pub fn too_slow() -> Problem {
    let message = "the body of the request has not arrived";
    Problem::new(StatusCode::REQUEST_TIMEOUT, message, "send the request again")
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Path)]
pub struct FilePath {
    /// Hash of the uploaded file.
    #[param(pattern = "^[0-9a-f]{64}$")]
    hash: String,
}

/// Deletes an uploaded file. Jobs that were submitted with it keep their copy.
#[utoipa::path(
    delete, path = "/files/{hash}", tag = "jobs", params(FilePath),
    responses((status = 204, description = "The file is deleted."))
)]
pub async fn remove_file(
    State(api): Shared,
    Path(path): Path<FilePath>,
) -> Result<StatusCode, Problem> {
    let id = BlobId::parse(&path.hash).ok_or(ErrorKind::NotFound.into());
    match id.and_then(|id| block_in_place(|| api.files.remove_upload(id))) {
        Ok(()) => Ok(StatusCode::NO_CONTENT),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            Err(Problem::not_found("no uploaded file has this hash", ""))
        }
        Err(error) => Err(Problem::of_disk(&error)),
    }
}
