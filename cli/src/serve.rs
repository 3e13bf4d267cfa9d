//! `essaim serve`: the page and the HTTP API of the user's running node, or of a new one.

use tokio::io::AsyncReadExt;

use crate::args::Serve;
use crate::console::Console;
use crate::fail::Fail;
use crate::http::{self, Listener};
use crate::interrupts::Interrupts;
use crate::invite;
use crate::node::{self, NodeOptions};
use crate::resident::{Resident, Until};

/// Accepts jobs over HTTP until `essaim stop`, Ctrl-C, SIGTERM, or the end of the terminal.
///
/// # Errors
/// Returns an error if the node or the server cannot start.
pub async fn serve(console: Console, options: &NodeOptions, serve: &Serve) -> Result<(), Fail> {
    let options = &options
        .with_native(serve.machine.native.given().map(|terms| serve.freedoms.added_to(terms)));
    let machine = serve.machine.resolved(console);
    let hosts = serve.machine.ssh.hosts()?;
    if hosts.is_empty()
        && let Some(service) = options.running(machine, 0).await
        && let Ok((page, mut visit)) = http::visit(&service, &serve.http).await
    {
        let mut interrupts = Interrupts::listen();
        page.report(console);
        let has_invited = serve.invite.terms().is_some() && !service.invites();
        invite::open(console, &service, serve.invite.terms())
            .await?
            .inspect(|link| invite::report(console, link));
        tokio::select! {
            _ = interrupts.next() => {}
            // The node has ended.
            _ = visit.read_u8() => {}
        }
        if has_invited {
            invite::rest(&service).await;
        }
        return Ok(());
    }
    let listener = Listener::bind(&serve.http).await?;
    let home = options.open_home()?;
    let options = &options.for_jobs(&home, &hosts)?;
    let mut resident =
        Resident::start(console, options, home, machine.sandbox, machine.terms()).await?;
    resident.link = invite::open(console, &resident.service, serve.invite.terms()).await?;
    node::add_hosts(console, &resident.service, hosts, Vec::new()).await?;
    resident.stay(Some(listener), Until::default()).await
}
