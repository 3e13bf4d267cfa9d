//! Tests of the HTTP API. `tests/page` tests the page in a browser, and the API against its OpenAPI
//! file.

mod api;
mod guard;
