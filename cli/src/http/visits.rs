//! Page of a running node for another command, such as `essaim serve`. The command asks on the control
//! socket, and the page stays while the connection is open.

use std::net::SocketAddr;

use essaim_service::Service;
use essaim_service::control::{self, Connection};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::io::AsyncReadExt;
use tokio::task::JoinSet;

use super::{Listener, Owner, Page, Server};
use crate::args::http::HttpArgs;
use crate::fail::Fail;
use crate::node::NodeOptions;

/// Page that a command asks for.
#[derive(Serialize, Deserialize)]
struct Wish {
    address: Option<SocketAddr>,
    hosts: Vec<String>,
    /// Number of this machine's cores for the jobs of the API.
    cores: u16,
}

/// Asks the node of another process for its page, which stays until the connection is dropped.
///
/// # Errors
/// Returns an error if the running essaim has ended, or cannot serve the page as `args` say.
pub async fn visit(service: &Service, args: &HttpArgs) -> Result<(Page, Connection), Fail> {
    let wish = Wish { address: args.address, hosts: args.hosts.clone(), cores: service.cores() };
    let answer = control::page::<Result<Page, Fail>>(service.home().dir(), &wish).await;
    let ended = || Fail::new("the running essaim has ended", "start it");
    let (page, node) = answer.ok().flatten().ok_or_else(ended)?;
    Ok((page?, node))
}

/// Server of a node that accepts clients, and the commands that have asked for its page.
pub struct Visits {
    server: Option<Server>,
    /// True if the server belongs to the node's own command.
    is_own: bool,
    open: JoinSet<()>,
}

impl Visits {
    /// Begins with the server of the node's own command, if it has one.
    pub fn new(server: Option<Server>) -> Visits {
        Visits { is_own: server.is_some(), server, open: JoinSet::new() }
    }

    /// Answers a command that asks for the page.
    pub async fn admit(
        &mut self,
        service: &Service,
        options: &NodeOptions,
        wish: Value,
        mut command: Connection,
    ) {
        let page = self.page(service, options, wish).await;
        self.open.spawn(async move {
            // The command may end at any time.
            let _ = control::answer(&mut command, &page).await;
            let _ = command.read_u8().await;
        });
    }

    async fn page(
        &mut self,
        service: &Service,
        options: &NodeOptions,
        wish: Value,
    ) -> Result<Page, Fail> {
        let wish = serde_json::from_value(wish).map_err(|error| Fail::of(&error, ""))?;
        let Wish { address, hosts, cores } = wish;
        if let Some(page) = self.server.as_ref().map(Server::page) {
            let fits = |wanted: SocketAddr| {
                wanted.ip() == page.address.ip()
                    && [0, page.address.port()].contains(&wanted.port())
            };
            let other =
                || Fail::new("the running essaim has another page", "`essaim open` opens it");
            let is_wanted = address.is_none_or(fits) && hosts.is_empty();
            return is_wanted.then_some(page).ok_or_else(other);
        }
        let listener = Listener::bind(&HttpArgs { address, hosts }).await?;
        let server =
            listener.serve(&service.clone().with_cores(cores), options, Owner::Api).await?;
        Ok(self.server.insert(server).page())
    }

    /// Ends a server that nobody needs any more. Never returns; the future may be dropped.
    pub async fn tend(&mut self) {
        while self.open.join_next().await.is_some() {}
        self.server.take_if(|_| !self.is_own);
        std::future::pending::<()>().await;
    }

    /// Ends the server after its last responses.
    pub async fn close(self) {
        if let Some(server) = self.server {
            server.close().await;
        }
    }
}
