//! Checks that every request passes before it is routed. They keep out other users of this machine,
//! and web pages of other sites in the user's browser. docs/internals/web.md explains the attacks.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::Extension;
use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Version, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use essaim_jobs::BlobId;
use tracing::{Instrument, debug_span};

use super::problem::Problem;
use crate::web::connections::Connection;
use crate::web::{HEADERS, is_same};

/// Beginning of all paths that need the token.
pub const API: &str = "/api/v1";
/// Methods that the server accepts. Only the first two change nothing.
const METHODS: [Method; 4] = [Method::GET, Method::HEAD, Method::POST, Method::DELETE];
/// Policy of all responses. The page may load only its own files, and may not turn text into markup.
const POLICY: (&str, &str) = (
    "content-security-policy",
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
     connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'",
);

/// Secrets of a server, and the names under which it answers.
pub struct Guard {
    /// Secret that allows all requests.
    token: String,
    /// Secret that allows only reading. It differs from the token, because browsers send a cookie
    /// to all ports of a host.
    cookie: String,
    /// Name of the cookie. It contains the port, so that several servers do not share it.
    cookie_name: String,
    /// Accepted values of the header Host, beside the server's own address.
    hosts: Vec<String>,
}

impl Guard {
    /// Creates new secrets for the server at `port`.
    pub fn new(port: u16, hosts: Vec<String>) -> Guard {
        let secret = || BlobId(rand::random()).to_string();
        Guard { token: secret(), cookie: secret(), cookie_name: format!("essaim-{port}"), hosts }
    }

    /// Returns the secret that allows all requests.
    pub fn token(&self) -> &str {
        &self.token
    }

    /// Returns the value of the header Set-Cookie that lets a browser read.
    pub fn set_cookie(&self) -> String {
        format!("{}={}; Path={API}; SameSite=Strict; HttpOnly", self.cookie_name, self.cookie)
    }

    fn check(&self, request: &Request, connection: &Connection) -> Result<(), Problem> {
        let host = self.check_host(request, connection.local)?;
        if !METHODS.contains(request.method()) {
            let message = format!("the method {} is not allowed", request.method());
            let hint = "use GET, POST or DELETE";
            return Err(Problem::new(StatusCode::METHOD_NOT_ALLOWED, message, hint));
        }
        if request.version() < Version::HTTP_11 {
            // Without chunks, a response that was cut off looks complete.
            let hint = "use HTTP/1.1; for nginx, set `proxy_http_version 1.1`";
            return Err(Problem::new(StatusCode::BAD_REQUEST, "HTTP/1.0 is not supported", hint));
        }
        check_site(request, host)?;
        if request.uri().path().starts_with(API) || !request.method().is_safe() {
            self.check_secret(request)?;
            connection.authorize();
        }
        Ok(())
    }

    /// Checks that the request names this server, and returns the name. Another name means that a
    /// site has pointed its own name to this machine (DNS rebinding).
    fn check_host<'a>(&self, request: &'a Request, local: SocketAddr) -> Result<&'a str, Problem> {
        let local = SocketAddr::new(local.ip().to_canonical(), local.port());
        let is_ours = |host: &str| {
            let mut own = vec![local.to_string()];
            own.extend(local.ip().is_loopback().then(|| format!("localhost:{}", local.port())));
            // Browsers leave out the usual port.
            let whole = format!("{host}:80");
            own.contains(&whole)
                || own.iter().chain(&self.hosts).any(|name| name.eq_ignore_ascii_case(host))
        };
        let target = request.uri().authority().map(|authority| authority.as_str());
        match values(request.headers(), header::HOST).collect::<Vec<_>>()[..] {
            [host] if is_ours(host) && target.is_none_or(|target| target == host) => Ok(host),
            _ => {
                let hint = "use the address that essaim has printed; behind a tunnel or a proxy, \
                            start essaim with --http-host NAME:PORT";
                let message = "the header Host does not name this server";
                Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, message, hint))
            }
        }
    }

    /// Checks that the request has the token, or that it only reads and has the cookie.
    fn check_secret(&self, request: &Request) -> Result<(), Problem> {
        let headers = request.headers();
        let is_allowed = match values(headers, header::AUTHORIZATION).next() {
            Some(given) => given.split_once(' ').is_some_and(|(scheme, token)| {
                scheme.eq_ignore_ascii_case("bearer") && is_same(token, &self.token)
            }),
            None if request.method().is_safe() => values(headers, header::COOKIE)
                .flat_map(|cookies| cookies.split(';'))
                .filter_map(|cookie| cookie.trim().split_once('='))
                .any(|(name, value)| name == self.cookie_name && is_same(value, &self.cookie)),
            None => false,
        };
        let hint = "send the header `Authorization: Bearer TOKEN`, with the token from the file \
                    http/token in essaim's home folder; `essaim open` opens the page with it";
        let refused =
            || Problem::new(StatusCode::UNAUTHORIZED, "the token is missing or wrong", hint);
        is_allowed.then_some(()).ok_or_else(refused)
    }
}

/// Checks that no page of another origin has made the browser send the request. Such a page may
/// only link to this server's page, as a notebook does.
fn check_site(request: &Request, host: &str) -> Result<(), Problem> {
    let all = |name| values(request.headers(), HeaderName::from_static(name));
    let is_link = request.method() == Method::GET
        && request.uri().path() == "/"
        && all("sec-fetch-mode").eq(["navigate"])
        && all("sec-fetch-dest").eq(["document"]);
    let is_own = |origin: &str| {
        origin
            .split_once("://")
            .is_some_and(|(scheme, rest)| ["http", "https"].contains(&scheme) && rest == host)
    };
    let is_same_site = all("sec-fetch-site").all(|site| ["same-origin", "none"].contains(&site));
    if all("origin").all(is_own) && (is_same_site || is_link) {
        return Ok(());
    }
    let hint = "use essaim's own page, or a program that is no browser";
    Err(Problem::new(StatusCode::FORBIDDEN, "the request comes from a page of another site", hint))
}

/// Returns all values of a header. A value that is not text becomes empty, and so matches nothing.
fn values(headers: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    headers.get_all(name).into_iter().map(|value| value.to_str().unwrap_or_default())
}

/// Passes a request on if it is allowed, and adds the protective headers to the response.
pub async fn guard(
    State(guard): State<Arc<Guard>>,
    Extension(connection): Extension<Connection>,
    request: Request,
    next: Next,
) -> Response {
    let mut response = match guard.check(&request, &connection) {
        Ok(()) => {
            let span =
                debug_span!("request", method = %request.method(), path = request.uri().path());
            next.run(request).instrument(span).await
        }
        Err(problem) => problem.into_response(),
    };
    let required = match response.status() {
        StatusCode::UNAUTHORIZED => Some(("www-authenticate", "Bearer")),
        StatusCode::METHOD_NOT_ALLOWED => Some(("allow", "GET, HEAD, POST, DELETE")),
        _ => None,
    };
    for (name, value) in HEADERS.into_iter().chain([POLICY]).chain(required) {
        response.headers_mut().entry(name).or_insert(HeaderValue::from_static(value));
    }
    response
}
