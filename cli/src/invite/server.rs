//! Server of a link: the volunteers' page, the files and the progress of jobs, and a WebSocket per tab. Every path
//! begins with the link's secret, to which its short address leads. The server has no access to the node except its tabs
//! and the window of its showcase.

use std::net::IpAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::body::Body;
use axum::extract::rejection::QueryRejection;
use axum::extract::ws::{CloseFrame, Message, WebSocket, WebSocketUpgrade, close_code};
use axum::extract::{Path, Query, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::{Html, IntoResponse, Redirect, Response};
use axum::routing::{get, put};
use axum::{Extension, Json, Router};
use essaim_base::locking::Locking;
use essaim_jobs::version::RELEASE;
use essaim_jobs::{AuthorId, BlobId, PROTOCOL, Version, printable_line};
use essaim_net::{is_public, link_of};
use essaim_node::{Reception, TAB_MESSAGE_BYTES, TabHello};
use futures::{Sink, SinkExt, StreamExt, future};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::record::Record;
use super::showcase::Window;
use crate::console::Console;
use crate::node_reports::report_other_version;
use crate::web::connections::Connection;
use crate::web::{self, HEADERS, is_same};

/// Names and contents of the files of the page.
static FILES: &[(&str, &[u8])] = &[
    ("awake.js", include_bytes!("page/awake.js")),
    ("connection.js", include_bytes!("page/connection.js")),
    ("crew.js", include_bytes!("page/crew.js")),
    ("icon.svg", include_bytes!("../http/page/icon.svg")),
    ("index.html", include_bytes!("page/index.html")),
    ("progress.js", include_bytes!("page/progress.js")),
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
/// Answer to a request without the secret. It can load no other file.
const UNKNOWN: Html<&str> = Html(include_str!("page/unknown.html"));
/// Size of the buffer for reading from a WebSocket, in bytes.
const BUFFER_BYTES: usize = 16 << 10;
/// Time for which the server tries to tell a tab why its connection ends.
const CLOSE_GRACE: Duration = Duration::from_millis(500);
/// Maximum number of wrong short addresses from one address. Afterwards, only the long one works.
const GUESSES_PER_ADDRESS: usize = 20;
/// Maximum number of wrong short addresses from all addresses together.
const GUESSES_IN_ALL: usize = 1_000;

/// Node that invites, as far as the holders of a link may know it.
struct Host {
    console: Console,
    reception: Arc<Reception>,
    window: Arc<Window>,
    secret: String,
    /// Digits of the short address.
    code: String,
    /// Origin of each wrong short address so far.
    guesses: Mutex<Vec<IpAddr>>,
    is_behind_proxy: bool,
}

impl Host {
    /// True if a device in a local network has typed the short address.
    fn takes_code(&self, given: &str, from: IpAddr) -> bool {
        let digits = given.replace('-', "").replace("%20", "");
        let mut guesses = self.guesses.locked();
        let own = guesses.iter().filter(|link| **link == link_of(from)).count();
        let is_guess =
            digits.len() == self.code.len() && digits.bytes().all(|byte| byte.is_ascii_digit());
        if !is_guess
            || self.is_behind_proxy
            || is_public(from)
            || own >= GUESSES_PER_ADDRESS
            || guesses.len() >= GUESSES_IN_ALL
        {
            return false;
        }
        let is_right = is_same(&digits, &self.code);
        guesses.extend((!is_right).then(|| link_of(from)));
        is_right
    }
}

type Shared = State<Arc<Host>>;

/// Returns the routes of a link, which is served until `closed` loses its sender.
pub(super) fn router(
    console: Console,
    reception: Arc<Reception>,
    window: Arc<Window>,
    record: &Record,
    closed: watch::Receiver<()>,
) -> Router {
    let secret = format!("{:032x}", reception.secret());
    let code = record.code.replace('-', "");
    let host = Arc::new(Host {
        console,
        reception,
        window,
        secret,
        code,
        guesses: Mutex::default(),
        is_behind_proxy: record.proxy.is_some(),
    });
    let with_slash = async |State(host): Shared| Redirect::temporary(&format!("{}/", host.secret));
    let routes = web::files("/{secret}", FILES)
        .route("/{secret}", get(with_slash))
        .route("/{secret}/about", get(about))
        .route("/{secret}/consent", put(consent))
        .route("/{secret}/files/{name}", get(file))
        .route("/{secret}/picture", get(picture))
        .route("/{secret}/socket", get(socket))
        .route("/{secret}/version.js", get(version))
        .with_state(Arc::clone(&host));
    // Layers wrap each route, so the outer router has only one: no path avoids the guard.
    Router::new().fallback_service(routes).layer(from_fn_with_state((host, closed), guard))
}

/// Passes a request on if its path begins with the secret of a valid link.
async fn guard(
    State((host, closed)): State<(Arc<Host>, watch::Receiver<()>)>,
    Extension(connection): Extension<Connection>,
    request: Request,
    next: Next,
) -> Response {
    let given = request.uri().path().split('/').nth(1).unwrap_or_default();
    let response = if closed.has_changed().is_err() {
        StatusCode::SERVICE_UNAVAILABLE.into_response()
    } else if is_same(given, &host.secret) {
        next.run(request).await
    } else if host.takes_code(given, connection.remote) {
        Redirect::temporary(&format!("/{}/", host.secret)).into_response()
    } else {
        (StatusCode::NOT_FOUND, UNKNOWN).into_response()
    };
    protect(response)
}

/// Returns the routes at the port of a link that was revoked. Pages that come back thus learn of its end.
pub(super) fn of_ended_link() -> Router {
    Router::new().fallback(async || protect((StatusCode::NOT_FOUND, UNKNOWN).into_response()))
}

/// Adds the headers that all responses have.
fn protect(mut response: Response) -> Response {
    for (name, value) in HEADERS.into_iter().chain([POLICY]) {
        response.headers_mut().insert(name, HeaderValue::from_static(value));
    }
    // Browsers warn about this header if the page is no secure context.
    response.headers_mut().remove("cross-origin-opener-policy");
    response
}

/// Tab that asks about the link.
#[derive(Deserialize)]
struct Asker {
    /// Secret of the tab, as in its [`TabHello`].
    #[serde(default)]
    key: String,
}

/// Says who asks, for what, and how far the job is.
async fn about(State(host): Shared, Query(asker): Query<Asker>) -> Json<Value> {
    let job = host.window.look().map(|view| view.progress(Reception::id_of_browser(&asker.key)));
    let card = host.reception.card.borrow();
    let jobs = host.reception.port.status().jobs;
    let [name, about] = [&card.body.name, &card.body.about].map(|text| printable_line(text));
    let key = AuthorId(card.signer).short();
    let seconds = card.body.left().as_secs();
    Json(
        json!({ "name": name, "key": key, "about": about, "jobs": jobs, "job": job, "seconds": seconds }),
    )
}

/// Choice of a tab's volunteer about the page of thanks.
#[derive(Deserialize)]
struct Consent {
    /// Secret of the tab, as in its [`TabHello`].
    key: String,
    is_named: bool,
}

/// Notes if a volunteer may be named, also one whose tab has stopped working.
async fn consent(State(host): Shared, Query(consent): Query<Consent>) -> StatusCode {
    let tab = Reception::id_of_browser(&consent.key);
    match host.reception.port.set_named(tab, consent.is_named).await {
        true => StatusCode::NO_CONTENT,
        false => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// Part of a picture that a tab lacks.
#[derive(Deserialize)]
struct Lack {
    job: String,
    /// Number of the job's chunks that were sealed before the tab's last request.
    since: u32,
}

/// Sends the new rows of the picture of the job that volunteers see. Any other job has none.
async fn picture(State(host): Shared, Query(lack): Query<Lack>) -> Response {
    let rows = host.window.look().and_then(|view| view.rows_since(&lack.job, lack.since));
    rows.map_or_else(|| StatusCode::NO_CONTENT.into_response(), IntoResponse::into_response)
}

/// Sends the program or a data file of a job that tabs work on.
async fn file(
    State(host): Shared,
    Path((_, name)): Path<(String, String)>,
) -> Result<Response, StatusCode> {
    let name = BlobId::parse(&name).ok_or(StatusCode::NOT_FOUND)?;
    let (len, content) = host.reception.port.file(name).await.ok_or(StatusCode::NOT_FOUND)?;
    Ok(([(header::CONTENT_LENGTH, len)], Body::from_stream(content)).into_response())
}

/// Sends the module from which a page knows its own version. The page may stay open across an upgrade.
async fn version() -> impl IntoResponse {
    let version = json!({ "release": RELEASE, "protocol": PROTOCOL.to_string() });
    let module = format!("export const VERSION = {version};\n");
    ([(header::CONTENT_TYPE, "text/javascript; charset=utf-8")], module)
}

/// Version that a page states when it connects. Unlike the rest of its introduction, this form never changes.
#[derive(Deserialize)]
struct PageVersion {
    release: Option<String>,
    protocol: Option<u16>,
}

/// Opens the WebSocket of a tab.
async fn socket(
    State(host): Shared,
    Extension(connection): Extension<Connection>,
    Query(page): Query<PageVersion>,
    hello: Result<Query<TabHello>, QueryRejection>,
    headers: HeaderMap,
    upgrade: WebSocketUpgrade,
) -> Response {
    // A proxy appends the address that it sees. The client can have written the earlier ones.
    let last = headers.get_all("x-forwarded-for").iter().next_back();
    let last = last.and_then(|list| list.to_str().ok()?.rsplit(',').next()?.trim().parse().ok());
    let address: IpAddr = match last {
        Some(forwarded) if host.is_behind_proxy => forwarded,
        _ => connection.remote,
    };
    let upgrade = upgrade.read_buffer_size(BUFFER_BYTES).write_buffer_size(0);
    let upgrade = upgrade.max_frame_size(TAB_MESSAGE_BYTES).max_message_size(TAB_MESSAGE_BYTES);
    let address = address.to_canonical();
    let version = Version::new(&page.release.unwrap_or_default(), page.protocol);
    if !version.matches() {
        let mut refusal = version.refusal(format_args!("the browser at {address}"));
        refusal.hint = "reload the page there".to_owned();
        report_other_version(host.console, &refusal);
        let reason = format!("other-version {}", Version::ours());
        return upgrade.on_upgrade(async move |socket| close(socket, &reason).await);
    }
    match hello {
        Ok(Query(hello)) => {
            upgrade.on_upgrade(async move |socket| work(&host, hello, address, socket).await)
        }
        Err(rejection) => rejection.into_response(),
    }
}

/// Lets a tab work until its connection ends, and tells it why.
async fn work(host: &Host, hello: TabHello, address: IpAddr, socket: WebSocket) {
    let (mut to, from) = socket.split();
    let orders = (&mut to).with(|bytes| future::ok::<_, axum::Error>(Message::Binary(bytes)));
    let is_open = |message: &Result<_, _>| !matches!(message, Err(_) | Ok(Message::Close(_)));
    let replies =
        from.take_while(|message| future::ready(is_open(message))).map(|message| match message {
            Ok(Message::Binary(bytes)) => Some(bytes),
            _ => None,
        });
    let farewell = host.reception.attend(hello, address, orders, replies).await;
    close(to, json!(farewell).as_str().unwrap_or_default()).await;
}

/// Ends the connection of a tab with a reason.
async fn close(mut to: impl Sink<Message> + Unpin, reason: &str) {
    let close =
        Message::Close(Some(CloseFrame { code: close_code::NORMAL, reason: reason.into() }));
    // The tab may be gone.
    let _ = tokio::time::timeout(CLOSE_GRACE, to.send(close)).await;
}
