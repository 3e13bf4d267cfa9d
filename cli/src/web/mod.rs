//! Parts that the two HTTP servers of a node share: that of its owner, and that of an invitation.

pub mod connections;
pub mod preview;

use axum::Router;
use axum::http::header;
use axum::routing::get;

/// Headers of all responses, beside the policy for content. No other site may embed a response.
pub const HEADERS: [(&str, &str); 5] = [
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cross-origin-opener-policy", "same-origin"),
    ("referrer-policy", "no-referrer"),
    ("cache-control", "no-store"),
];

/// Returns routes below `prefix` for files with the given names and contents, and for the colours
/// of all pages.
pub fn files<S: Clone + Send + Sync + 'static>(
    prefix: &str,
    files: &[(&'static str, &'static [u8])],
) -> Router<S> {
    let theme = ("theme.css", essaim_bench::html::THEME.as_bytes());
    files.iter().copied().chain([theme]).fold(Router::new(), |router, (name, content)| {
        let path = format!("{prefix}/{}", name.trim_end_matches("index.html"));
        router.route(&path, get(async move || ([(header::CONTENT_TYPE, kind(name))], content)))
    })
}

/// Compares a text with a secret. Hashes are compared in constant time.
pub fn is_same(given: &str, secret: &str) -> bool {
    blake3::hash(given.as_bytes()) == blake3::hash(secret.as_bytes())
}

/// Returns the media type of a file.
fn kind(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js" | "mjs") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        Some("wasm") => "application/wasm",
        _ => "text/plain; charset=utf-8",
    }
}
