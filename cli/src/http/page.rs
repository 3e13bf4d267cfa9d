//! Files of the page. They are part of the command, so the page needs no network.

use axum::Router;

/// Lists files in the folder `page`, each with its content.
macro_rules! files {
    ($($name:literal,)*) => { &[$(($name, include_bytes!(concat!("page/", $name)))),*] };
}

/// Names and contents of the files.
const FILES: &[(&str, &[u8])] = files![
    "api.js",
    "app.js",
    "browsers.js",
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
    "people.js",
    "projector.js",
    "result.js",
    "route.js",
    "steps.js",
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
    crate::web::files("", FILES)
}
