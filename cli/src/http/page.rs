//! Files of the page. They are part of the command, so the page needs no network.

use axum::Router;
use axum::http::header;
use axum::routing::get;

/// Lists files in the folder `page`, each with its content.
macro_rules! files {
    ($($name:literal,)*) => { &[$(($name, include_bytes!(concat!("page/", $name)))),*] };
}

/// Names and contents of the files.
const FILES: &[(&str, &[u8])] = files![
    "api.js",
    "app.js",
    "cells.js",
    "charts.js",
    "chunks.js",
    "draft.js",
    "findings.js",
    "format.js",
    "gantt.js",
    "hooks.js",
    "icon.svg",
    "index.html",
    "job.js",
    "jobs.js",
    "live.js",
    "machine.js",
    "map.js",
    "parts.js",
    "peers.js",
    "route.js",
    "store.js",
    "style.css",
    "submit.js",
    "summary.js",
    "vendor/LICENSE-htm",
    "vendor/LICENSE-preact",
    "vendor/LICENSE-uplot",
    "vendor/htm-preact.js",
    "vendor/uplot.css",
    "vendor/uplot.js",
    "views.css",
];

/// Returns the routes of the files.
pub fn router<S: Clone + Send + Sync + 'static>() -> Router<S> {
    let theme = ("theme.css", essaim_bench::html::THEME.as_bytes());
    FILES.iter().copied().chain([theme]).fold(Router::new(), |router, (name, content)| {
        let path = format!("/{}", name.trim_end_matches("index.html"));
        router.route(&path, get(async move || ([(header::CONTENT_TYPE, kind(name))], content)))
    })
}

/// Returns the media type of a file.
fn kind(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("js" | "mjs") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/plain; charset=utf-8",
    }
}
