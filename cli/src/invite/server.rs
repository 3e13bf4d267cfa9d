//! Server of a link: the volunteers' page, the files of jobs, and a WebSocket per tab. Every path
//! begins with the link's secret. The server has no access to the node except its tabs.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use axum::body::Body;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::extract::{Path, Query, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{IntoResponse, Redirect, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use essaim_jobs::{BlobId, Diagnostic};
use essaim_node::{Farewell, TAB_MESSAGE_BYTES, TabHello, TabPort, TabReport};
use futures::{SinkExt, StreamExt, future};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::console::Console;
use crate::format::count;
use crate::web::connections::Connection;
use crate::web::{self, HEADERS, is_same};

/// Names and contents of the files of the page.
static FILES: &[(&str, &[u8])] = &[
    ("connection.js", include_bytes!("page/connection.js")),
    ("crew.js", include_bytes!("page/crew.js")),
    ("icon.svg", include_bytes!("../http/page/icon.svg")),
    ("index.html", include_bytes!("page/index.html")),
    ("runner.js", include_bytes!("page/runner.js")),
    ("style.css", include_bytes!("../http/page/style.css")),
    ("volunteer.css", include_bytes!("page/volunteer.css")),
    ("volunteer.js", include_bytes!("page/volunteer.js")),
    ("wasi.wasm", essaim_embedded::TAB),
];
/// Policy of all responses. The page may load only its own files, and may compile WebAssembly.
const POLICY: (&str, &str) = (
    "content-security-policy",
    "default-src 'none'; script-src 'self' 'wasm-unsafe-eval'; style-src 'self'; img-src 'self'; \
     connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
);
/// Answer to a request without the secret.
const UNKNOWN: &str = "This link has ended, or is incomplete. Ask for a new one.\n";
/// Size of the buffer for reading from a WebSocket, in bytes.
const BUFFER_BYTES: usize = 16 << 10;
/// Time for which the server tries to tell a tab why its connection ends.
const FAREWELL: Duration = Duration::from_millis(500);

/// Node that invites, as far as the holders of a link may know it.
pub(super) struct Host {
    pub(super) console: Console,
    pub(super) port: TabPort,
    /// Number of the link at the node.
    pub(super) link: u64,
    pub(super) secret: String,
    /// Name of this machine.
    pub(super) name: Option<String>,
    pub(super) until: SystemTime,
    pub(super) is_behind_proxy: bool,
}

type Shared = State<Arc<Host>>;

/// Returns the routes of a link, which is valid until `closed` loses its sender.
pub(super) fn router(host: Host, closed: watch::Receiver<()>) -> Router {
    let host = Arc::new(host);
    let with_slash = async |State(host): Shared| Redirect::temporary(&format!("{}/", host.secret));
    let routes = web::files("/{secret}", FILES)
        .route("/{secret}", get(with_slash))
        .route("/{secret}/about", get(about))
        .route("/{secret}/files/{name}", get(file))
        .route("/{secret}/socket", get(socket))
        .with_state(Arc::clone(&host));
    // Layers wrap each route, so the outer router has only one: no path avoids the guard.
    Router::new().fallback_service(routes).layer(from_fn_with_state((host, closed), guard))
}

/// Passes a request on if its path begins with the secret of a valid link.
async fn guard(
    State((host, closed)): State<(Arc<Host>, watch::Receiver<()>)>,
    request: Request,
    next: Next,
) -> Response {
    let given = request.uri().path().split('/').nth(1).unwrap_or_default();
    let mut response = match is_same(given, &host.secret) && closed.has_changed().is_ok() {
        true => next.run(request).await,
        false => (StatusCode::NOT_FOUND, UNKNOWN).into_response(),
    };
    for (name, value) in HEADERS.into_iter().chain([POLICY]) {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    // Browsers warn about this header if the page is no secure context.
    response.headers_mut().remove("cross-origin-opener-policy");
    response
}

/// Says who asks, and for what.
async fn about(State(host): Shared) -> Json<Value> {
    let left = host.until.duration_since(SystemTime::now()).unwrap_or_default();
    Json(json!({ "name": host.name, "jobs": host.port.status().jobs, "seconds": left.as_secs() }))
}

/// Sends the program or a data file of a job that tabs work on.
async fn file(
    State(host): Shared,
    Path((_, name)): Path<(String, String)>,
) -> Result<Response, StatusCode> {
    let name = BlobId::parse(&name).ok_or(StatusCode::NOT_FOUND)?;
    let (len, content) = host.port.file(name).await.ok_or(StatusCode::NOT_FOUND)?;
    Ok(([(header::CONTENT_LENGTH, len)], Body::from_stream(content)).into_response())
}

/// Opens the WebSocket of a tab.
async fn socket(
    State(host): Shared,
    Extension(connection): Extension<Connection>,
    Query(hello): Query<TabHello>,
    headers: HeaderMap,
    upgrade: WebSocketUpgrade,
) -> Response {
    // A proxy appends the address that it sees. The client can have written the earlier ones.
    let last = headers.get_all("x-forwarded-for").iter().next_back();
    let last = last.and_then(|list| list.to_str().ok()?.rsplit(',').next()?.trim().parse().ok());
    let address: IpAddr = last.filter(|_| host.is_behind_proxy).unwrap_or(connection.remote);
    let upgrade = upgrade.read_buffer_size(BUFFER_BYTES).write_buffer_size(0);
    let upgrade = upgrade.max_frame_size(TAB_MESSAGE_BYTES).max_message_size(TAB_MESSAGE_BYTES);
    upgrade.on_upgrade(async move |socket| work(&host, hello, address.to_canonical(), socket).await)
}

/// Lets a tab work until its connection ends, and tells it why.
async fn work(host: &Host, hello: TabHello, address: IpAddr, socket: WebSocket) {
    let (mut to, from) = socket.split();
    let orders = (&mut to).with(|bytes| future::ok::<_, axum::Error>(Message::Binary(bytes)));
    let is_open = |message: &Result<_, _>| !matches!(message, Err(_) | Ok(Message::Close(_)));
    let replies = from.take_while(|it| future::ready(is_open(it))).map(|message| match message {
        Ok(Message::Binary(bytes)) => Some(bytes),
        _ => None,
    });
    let mut label = None;
    let on_admitted = |tab: &TabReport, is_new| {
        label = Some(tab.label());
        if is_new {
            let cores = count(tab.cores.into(), "core");
            let message = format!("essaim: browser {} lends {cores}", tab.label());
            host.console.report(message, "browser", json!(tab));
        }
    };
    let farewell =
        host.port.serve((host.link, hello, address), (orders, replies), on_admitted).await;
    if let (Farewell::Banned, Some(label)) = (farewell, label) {
        let message = format!("browser {label} has returned wrong results, and gets no more work");
        let hint =
            "its unchecked results are computed again; `essaim invite --revoke` ends the link";
        host.console.warn(&Diagnostic::new(message, hint), "browser-banned");
    }
    let reason = json!(farewell).as_str().unwrap_or_default().into();
    let close = Message::Close(Some(CloseFrame { code: close_code::NORMAL, reason }));
    // The tab may be gone.
    let _ = tokio::time::timeout(FAREWELL, to.send(close)).await;
}
