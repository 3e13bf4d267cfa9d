//! `essaim join`: lends this machine's cores to the swarm.

use essaim::sandbox::Kind;

use crate::args::Join;
use crate::console::Console;
use crate::fail::Fail;
use crate::http::Listener;
use crate::node::{self, NodeOptions};
use crate::resident::stay;

/// Lends this machine's cores until `essaim stop`, Ctrl-C, SIGTERM, or the end of the terminal.
///
/// # Errors
/// Returns an error if the node cannot start.
pub async fn join(console: Console, options: &NodeOptions, join: &Join) -> Result<(), Fail> {
    let mut terms = join.terms();
    terms.cpus = node::cores(console, terms.cpus);
    terms.memory_bytes = node::memory(console, terms.memory_bytes);
    let listener = Listener::bind_if_wanted(&join.http).await?;
    stay(console, options, Kind::Process, terms, listener).await
}
