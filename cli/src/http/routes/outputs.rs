//! Requests for the outputs of a job. They are read from the disk only as fast as the client takes
//! them. If an output is missing after the response has begun, the connection is cut, so that no
//! client takes a part for the whole.

use std::collections::VecDeque;
use std::io;
use std::ops::Range;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{Path, Query, State};
use axum::http::header;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use essaim_base::blob::{Blob, PIECE};
use essaim_base::saved::format::extension;
use essaim_jobs::printable_line;
use essaim_node::Segment;
use essaim_store::{PeopleFiles, SealedOutput};
use futures::{Stream, StreamExt, TryStreamExt, stream};
use serde::Deserialize;
use utoipa::IntoParams;

use super::chunks::index_of;
use super::fold::fold;
use super::{Binary, ChunkPath, JobPath, Shared};
use crate::http::problem::Problem;
use crate::web::preview::Preview;

/// Shortest and longest interval at which a request looks for an output that has not arrived.
const POLL: Range<Duration> = Duration::from_millis(2)..Duration::from_millis(100);
/// Maximum number of outputs that are read at once.
const CHUNKS_AT_ONCE: u32 = 4_096;
/// Maximum number of previews in memory.
const PREVIEWS: usize = 3;
/// Maximum width and height of a preview, in pixels.
const PREVIEW_SIDE: u64 = 1_280;
/// Hint for a request that needs outputs which do not exist.
const PARTIAL: &str =
    "with partial=true, these chunks are left out; GET …/explain tells the reason";

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Selection {
    /// Number of the first chunk. With `from` or `to`, the outputs are not folded.
    from: Option<u32>,
    /// Number of the chunk behind the last one.
    to: Option<u32>,
    /// True if chunks are left out that have failed, or that the job has ended without.
    partial: Option<bool>,
}

#[derive(Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// Path of an output file to return, instead of what the program has printed.
    file: Option<String>,
}

/// Returns the outputs of a job in the order of its chunks, as `essaim run` prints them.
///
/// The response waits for chunks that are not done. If the program has a function `reduce`, the
/// response is its result. If a chunk fails meanwhile, the connection is cut.
#[utoipa::path(
    get, path = "/jobs/{job}/output", tag = "outputs", params(JobPath, Selection),
    responses((
        status = 200, description = "Outputs.",
        body = inline(Binary),
        content_type = "application/octet-stream"
    ))
)]
pub async fn read_output(
    State(api): Shared,
    Path(path): Path<JobPath>,
    Query(wanted): Query<Selection>,
) -> Result<Response, Problem> {
    let job = api.monitor.find(&path.job).await?.summary;
    let segment = api.monitor.segment(job.job).await?;
    let is_partial = wanted.partial.unwrap_or(false);
    let from = wanted.from.map_or(Ok(0), |from| index_of(&job, from))?;
    let to = wanted.to.map_or(job.chunks, |to| to.saturating_sub(job.first_chunk).min(job.chunks));
    let name = job.job.short();
    if to < from {
        let message = "the range of chunks ends before it begins";
        return Err(Problem::invalid(message, "exchange `from` and `to`"));
    }
    if segment.manifest.description.options.reduces && (wanted.from, wanted.to) == (None, None) {
        wait_until(|| segment.outputs.is_closed()).await;
        check(&segment, from..to, is_partial)?;
        let folded = fold(api, segment.clone()).await?;
        return download(&name, Reader::of(segment, folded)).await;
    }
    check(&segment, from..to, is_partial)?;
    download(&name, Reader::new(segment, from..to, is_partial)).await
}

/// Returns what the program has printed for one chunk, or one of the chunk's output files.
#[utoipa::path(
    get, path = "/jobs/{job}/chunks/{chunk}/output", tag = "outputs", params(ChunkPath, Part),
    responses((
        status = 200, description = "Output.",
        body = inline(Binary),
        content_type = "application/octet-stream"
    ))
)]
pub async fn read_chunk_output(
    State(api): Shared,
    Path(path): Path<ChunkPath>,
    Query(part): Query<Part>,
) -> Result<Response, Problem> {
    let job = api.monitor.find(&path.job).await?.summary;
    let index = index_of(&job, path.chunk)?;
    let chunk = path.chunk;
    let segment = api.monitor.segment(job.job).await?;
    let outputs = &segment.outputs;
    let output =
        outputs.get(index).filter(|output| !output.failed || outputs.divided().contains(index));
    let output = output.ok_or_else(|| {
        Problem::conflict(format!("chunk {chunk} has no output"), "GET …/explain tells the reason")
    })?;
    let name = format!("{}-{chunk}", job.job.short());
    let Some(file) = &part.file else {
        return download(&name, Reader::new(segment, index..index + 1, false)).await;
    };
    let files = output.written().map_err(|error| unreadable(&error))?.files;
    let found = files.into_iter().find_map(|(path, blob)| (path == *file).then_some(blob));
    let message = format!("chunk {chunk} has no file {}", printable_line(file));
    let found = found.ok_or_else(|| {
        Problem::not_found(message, "the description of the chunk lists its files")
    })?;
    let plain = |character: char| {
        if character.is_ascii_alphanumeric() || character == '.' { character } else { '_' }
    };
    let own: String = file.rsplit('/').take(1).flat_map(str::chars).map(plain).collect();
    download(&format!("{name}-{own}"), Reader::of(segment, found)).await
}

/// Returns the picture that the finished chunks of a job have drawn so far.
///
/// The response has the width and the height in two bytes each (big-endian), and then four bytes per pixel (RGBA), row by
/// row. Missing pixels are transparent. The response is empty if the program has offered no preview.
#[utoipa::path(
    get, path = "/jobs/{job}/preview", tag = "outputs", params(JobPath),
    responses((
        status = 200, description = "Size and pixels.",
        body = inline(Binary),
        content_type = "application/octet-stream"
    ))
)]
pub async fn read_preview(
    State(api): Shared,
    Path(path): Path<JobPath>,
) -> Result<Vec<u8>, Problem> {
    let job = api.monitor.find(&path.job).await?.summary.job;
    let node = &api.monitor.node;
    let segment = match api.monitor.segment(job).await {
        Ok(segment) => Some(segment),
        Err(_) => node.tabs().latest_job().await.filter(|latest| latest.manifest.id() == job),
    };
    let files = PeopleFiles::of(node.home().dir());
    let mut all = api.previews.lock().await;
    let mut preview = all
        .extract_if(.., |preview| preview.job == job)
        .next()
        .unwrap_or_else(|| Preview::new(job, PREVIEW_SIDE));
    // The picture stays when the files of the job are gone.
    if let Some(Segment { outputs, .. }) = segment {
        let new = outputs.sealed().difference(&preview.seen);
        tokio::task::block_in_place(|| {
            for chunk in new.iter() {
                if preview.is_hopeless() {
                    break;
                }
                preview.add(&outputs, chunk);
            }
        });
    } else if let Some(saved) = tokio::task::block_in_place(|| Preview::saved_bytes(&files, job)) {
        return Ok(saved);
    }
    let bytes = preview.bytes.clone();
    all.insert(0, preview);
    all.truncate(PREVIEWS);
    Ok(bytes)
}

/// Checks that no chunk is known to stay without an output, unless the client accepts that.
fn check(segment: &Segment, mut chunks: Range<u32>, is_partial: bool) -> Result<(), Problem> {
    let is_closed = segment.outputs.is_closed();
    let divided = segment.outputs.divided();
    let is_lost = |chunk: &u32| {
        segment
            .outputs
            .get(*chunk)
            .map_or(is_closed, |output| output.failed && !divided.contains(*chunk))
    };
    match tokio::task::block_in_place(|| if is_partial { None } else { chunks.find(is_lost) }) {
        Some(chunk) => Err(no_output(segment.number(chunk))),
        None => Ok(()),
    }
}

fn no_output(chunk: u32) -> Problem {
    let reason = "because it has failed or the job has stopped";
    Problem::conflict(format!("chunk {chunk} has no output, {reason}"), PARTIAL)
}

/// Returns the error for an output that cannot be read. A peer may have sent nonsense.
fn unreadable(error: &io::Error) -> Problem {
    if error.kind() != io::ErrorKind::InvalidData {
        return Problem::of_disk(error);
    }
    let hint = "another machine has sent it: submit the job again with --no-cache --trust quorum";
    Problem::conflict(format!("an output cannot be read: {error}"), hint)
}

/// Returns bytes of a program as a file, which no browser shows or runs. An error before the first
/// byte is the response.
async fn download(name: &str, reader: Reader) -> Result<Response, Problem> {
    let mut pieces = Box::pin(reader.pieces().fuse());
    let first = pieces.next().await.transpose()?;
    let ending = extension(first.as_deref().unwrap_or_default());
    let name = if name.contains('.') { name.to_owned() } else { format!("{name}.{ending}") };
    let pieces = stream::iter(first.map(Ok)).chain(pieces);
    let body = Body::from_stream(pieces.map_err(|_| io::Error::other("an output is missing")));
    let disposition = format!("attachment; filename=\"{name}\"");
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream"),
        (header::CONTENT_DISPOSITION, &disposition),
    ];
    Ok((headers, body).into_response())
}

/// Waits for a state of the outputs. They can wake only threads, and a request should not hold one.
async fn wait_until(is_ready: impl Fn() -> bool) {
    let mut pause = POLL.start;
    while !is_ready() {
        tokio::time::sleep(pause).await;
        pause = POLL.end.min(2 * pause);
    }
}

/// Reader of the outputs of some chunks.
struct Reader {
    job: Segment,
    /// Indices of the chunks that have not been begun.
    chunks: Range<u32>,
    /// Unread part of the current output. That of a divided chunk has several blobs.
    rest: VecDeque<Blob>,
    is_partial: bool,
}

impl Reader {
    /// Creates a reader of the outputs of the chunks with the given indices.
    fn new(job: Segment, chunks: Range<u32>, is_partial: bool) -> Reader {
        Reader { job, chunks, rest: VecDeque::new(), is_partial }
    }

    /// Creates a reader of nothing but `blob`.
    fn of(job: Segment, blob: Blob) -> Reader {
        Reader { job, chunks: 0..0, rest: [blob].into(), is_partial: false }
    }

    fn pieces(self) -> impl Stream<Item = Result<Bytes, Problem>> {
        stream::try_unfold(self, async |mut reader| {
            while !reader.rest.is_empty() || !reader.chunks.is_empty() {
                let Reader { job: Segment { outputs, .. }, chunks, rest, .. } = &reader;
                wait_until(|| {
                    !rest.is_empty() || outputs.is_closed() || outputs.get(chunks.start).is_some()
                })
                .await;
                let piece;
                (piece, reader) =
                    tokio::task::spawn_blocking(move || (reader.read(), reader)).await?;
                if let Some(piece) = Some(piece?).filter(|piece| !piece.is_empty()) {
                    return Ok(Some((piece.into(), reader)));
                }
            }
            Ok(None)
        })
    }

    /// Reads the next bytes that have arrived, at most [`PIECE`]. Blocks for the disk.
    fn read(&mut self) -> Result<Vec<u8>, Problem> {
        let mut piece = Vec::new();
        let is_closed = self.job.outputs.is_closed();
        for _ in 0..CHUNKS_AT_ONCE {
            if let Some(blob) = self.rest.pop_front() {
                let read = blob.read(0, PIECE - piece.len()).map_err(|error| unreadable(&error))?;
                let len = read.len() as u64;
                piece.extend_from_slice(&read);
                (len < blob.len()).then(|| self.rest.push_front(blob.part(len, blob.len() - len)));
            }
            if !self.rest.is_empty() || self.chunks.is_empty() {
                break;
            }
            let chunk = self.chunks.start;
            let outputs = &self.job.outputs;
            let parts = outputs.get(chunk).map(|output| outputs.standing_for(chunk, output));
            match parts.transpose().map_err(|error| unreadable(&error))? {
                None if !is_closed => break,
                Some(parts) if !parts[0].failed => {
                    let printed: io::Result<_> = parts.iter().map(SealedOutput::printed).collect();
                    self.rest = printed.map_err(|error| unreadable(&error))?;
                }
                _ if self.is_partial => {}
                // The client gets the outputs before the missing one.
                _ if !piece.is_empty() => break,
                _ => return Err(no_output(self.job.number(chunk))),
            }
            self.chunks.start += 1;
        }
        Ok(piece)
    }
}
