//! HTTP server of a node: an API for programs, and a page for people. It belongs to the user of
//! this machine; peers never use it. docs/http.md describes it.
//!
//! A request passes `connections` and `guard`, and is answered in `routes`. The answers come from
//! `monitor`, which observes the node for all clients together.

mod api;
mod elsewhere;
mod guard;
mod monitor;
mod open;
mod page;
mod problem;
mod routes;
mod state;
mod stored;
mod tally;
mod visits;

use std::io::IsTerminal;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::middleware::{from_fn_with_state, map_response};
use essaim_jobs::Diagnostic;
use essaim_service::Service;
use essaim_store::HttpFiles;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;

use self::api::Api;
use self::guard::Guard;
use self::monitor::Monitor;
use crate::args::http::HttpArgs;
use crate::console::Console;
use crate::fail::{Fail, cannot};
use crate::node::NodeOptions;
use crate::web::connections;

pub use self::open::open;
pub use self::visits::{Visits, visit};

/// Interval at which old uploads are deleted.
const SWEEP_EVERY: Duration = Duration::from_secs(3_600);

/// Owner of a node's jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// Clients of the API submit the jobs.
    Api,
    /// A command such as `essaim run` submits the jobs. Clients can watch and cancel them.
    Command,
}

/// Port on which a server is about to answer.
#[derive(Debug)]
pub struct Listener {
    socket: TcpListener,
    address: SocketAddr,
    hosts: Vec<String>,
}

impl Listener {
    /// Opens the port that the options name, or else any free port on loopback.
    ///
    /// # Errors
    /// Returns an error if the port is in use, or if the address is not one of this machine.
    pub async fn bind(args: &HttpArgs) -> Result<Listener, Fail> {
        let wanted = args.address.unwrap_or((Ipv4Addr::LOCALHOST, 0).into());
        let refused = |error| {
            let hint =
                "name another address of this machine; with --http alone, essaim takes a free port";
            Fail::new(format!("cannot serve HTTP on {wanted}: {error}"), hint)
        };
        let socket = TcpListener::bind(wanted).await.map_err(refused)?;
        let address = socket.local_addr().map_err(refused)?;
        Ok(Listener { socket, address, hosts: args.hosts.clone() })
    }

    /// Opens the port if the option `--http` was given.
    ///
    /// # Errors
    /// Returns the errors of [`Listener::bind`].
    pub async fn bind_if_wanted(args: &HttpArgs) -> Result<Option<Listener>, Fail> {
        if args.address.is_some() { Listener::bind(args).await.map(Some) } else { Ok(None) }
    }

    /// Starts to answer requests about the node of this process.
    ///
    /// # Errors
    /// Returns an error if the token cannot be written to the node's home.
    pub async fn serve(
        self,
        service: &Service,
        options: &NodeOptions,
        owner: Owner,
    ) -> Result<Server, Fail> {
        let node =
            service.node().ok_or_else(|| Fail::new("essaim has not started", "report it"))?;
        let Listener { socket, address, hosts } = self;
        let guard = Arc::new(Guard::new(address.port(), hosts));
        let monitor =
            Monitor::new(node.clone(), service.clone(), options.swarm.clone(), owner == Owner::Api);
        let api = Arc::new(Api::new(monitor, Arc::clone(&guard), options.home.clone()));
        let mut server = Server {
            api: Arc::clone(&api),
            address,
            closing: watch::Sender::new(()),
            tasks: JoinSet::new(),
        };
        let Page { url, link, .. } = server.page();
        let published = api.files.publish(&url, guard.token(), &open::redirect(&link));
        let hint = "make room there, or name another folder with --home DIR";
        published.map_err(|error| cannot("write", &api.files.token_file(), error, hint))?;
        api.monitor.refresh().await;
        // Layers wrap each route, so the outer router has only one: no path avoids the guard.
        let router = Router::new()
            .fallback_service(routes::router().merge(page::router()).with_state(Arc::clone(&api)))
            .layer(map_response(problem::in_one_form))
            .layer(from_fn_with_state(guard, guard::guard));
        server.tasks.spawn(connections::serve(socket, router, server.closing.subscribe()));
        server.tasks.spawn(sweep(api.files.clone()));
        server.tasks.spawn(async move { api.monitor.run().await });
        Ok(server)
    }
}

/// Deletes old uploads now and then.
async fn sweep(files: HttpFiles) {
    loop {
        tokio::task::block_in_place(|| files.sweep());
        tokio::time::sleep(SWEEP_EVERY).await;
    }
}

/// Running HTTP server. It ends when it is dropped.
pub struct Server {
    api: Arc<Api>,
    address: SocketAddr,
    closing: watch::Sender<()>,
    /// Tasks of the server. Only that of the connections ever ends.
    tasks: JoinSet<()>,
}

impl Server {
    /// Returns the addresses of the server and its page.
    pub fn page(&self) -> Page {
        let ip = match self.address.ip() {
            IpAddr::V4(ip) if ip.is_unspecified() => Ipv4Addr::LOCALHOST.into(),
            IpAddr::V6(ip) if ip.is_unspecified() => std::net::Ipv6Addr::LOCALHOST.into(),
            ip => ip,
        };
        let url = format!("http://{}", SocketAddr::new(ip, self.address.port()));
        let link = open::page(&url, self.api.guard.token());
        let file = self.api.files.token_file();
        Page { address: self.address, url, link, token_file: file.to_string_lossy().into() }
    }

    /// Ends the server of a node that has left its jobs.
    pub async fn close(mut self) {
        self.api.left_all().await;
        // An open page shows how the jobs have ended.
        self.api.monitor.refresh().await;
        self.closing.send_replace(());
        self.tasks.join_next().await;
    }
}

/// Addresses of a running server.
#[derive(Debug, Serialize, Deserialize)]
pub struct Page {
    address: SocketAddr,
    /// Address of the server for a client on this machine.
    url: String,
    /// Address of the page. It contains the token.
    pub link: String,
    token_file: String,
}

impl Page {
    /// Tells the user where the page is, and warns if other machines can connect to it.
    pub fn report(&self, console: Console) {
        let Page { url, link, token_file, .. } = self;
        // Other users may be able to read a log.
        let shown = if std::io::stderr().is_terminal() { link } else { url };
        let message = format!(
            "essaim: `essaim open` opens the page of this node:\n  {shown}\n  the token for the API \
             is in {token_file}"
        );
        console.report(message, "page", json!({ "url": link, "token_file": token_file }));
        if !self.address.ip().is_loopback() {
            let message = format!(
                "other machines can connect to {}, and the token travels unencrypted",
                self.address
            );
            let hint = "in a network that you do not trust, use a port on 127.0.0.1, and \
                        `ssh -L PORT:127.0.0.1:PORT`";
            console.warn(&Diagnostic::new(message, hint), "open-http");
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.api.files.withdraw();
    }
}

/// Starts a server if there is a listener, and tells the user where its page is.
///
/// # Errors
/// Returns the errors of [`Listener::serve`].
pub async fn show(
    console: Console,
    listener: Option<Listener>,
    service: &Service,
    options: &NodeOptions,
    owner: Owner,
) -> Result<Option<Server>, Fail> {
    let Some(listener) = listener else { return Ok(None) };
    let server = listener.serve(service, options, owner).await?;
    server.page().report(console);
    Ok(Some(server))
}
