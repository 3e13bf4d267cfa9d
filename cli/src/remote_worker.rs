//! `essaim remote-worker`: an `essaim join` that another machine has started, by ssh or through Slurm.
//! The worker gets the swarm's key on standard input or in a file, and deletes its home in the end.

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader};
use std::time::Duration;

use essaim_net::SwarmName;
use essaim_node::runs_here;
use essaim_node::sandbox::Kind;
use essaim_service::remote::{ARGUMENT, Order, PROBE, tether};
use essaim_store::Home;
use tokio::time::{sleep, timeout};

use crate::args::Join;
use crate::console::Console;
use crate::fail::{Fail, with_hint};
use crate::node::NodeOptions;
use crate::resident::Resident;
use crate::{join, stdio};

/// Time in which a node stops after its connection has ended.
const STOP: Duration = Duration::from_secs(2);
/// Hint for a worker that has no valid order.
const NO_ORDER: &str = "`essaim run -S` and `essaim join --slurm` start this command; under Slurm, \
                        all machines must see the submitter's home folder";

/// Part of a worker's order that is no option of `essaim join`.
#[derive(Debug)]
pub struct Started {
    swarm: SwarmName,
    /// True if the standard streams carry the connection to the machine that has started the worker.
    is_tethered: bool,
}

/// Reads the order if this process is such a worker. Also returns the command line to parse.
///
/// # Errors
/// Returns an error if the order cannot be read.
pub fn order(words: Vec<OsString>) -> Result<(Option<Started>, Vec<OsString>), Fail> {
    if words.get(1).is_none_or(|first| first != ARGUMENT) {
        return Ok((None, words));
    }
    let order = match words.get(2) {
        Some(word) if word == PROBE => std::process::exit(0),
        Some(file) => File::open(file).and_then(|file| Order::read(BufReader::new(file))),
        None => stdio::stdout().and_then(|to| Order::ask(io::stdin().lock(), to)),
    };
    let Order { key, options } =
        order.map_err(|error| Fail::new(format!("no order: {error}"), NO_ORDER))?;
    let swarm = key.parse().map_err(|error| Fail::of(&error, NO_ORDER))?;
    // The machine's own key file may be damaged.
    let join = ["essaim", "join", "--swarm=public"].map(String::from).into_iter().chain(options);
    Ok((Some(Started { swarm, is_tethered: words.len() == 2 }), join.map(Into::into).collect()))
}

/// Lends this machine's cores. The owner's settings decide the conditions, but not the network.
///
/// # Errors
/// Returns an error if an allowed path is missing, if the node cannot start, or if its connection has
/// ended.
pub async fn work(
    console: Console,
    settings: &NodeOptions,
    join: &Join,
    started: Started,
) -> Result<(), Fail> {
    join.native.check_paths()?;
    // Many machines may share the user's data folder, and /tmp may be in memory.
    let parents = [std::env::var_os("TMPDIR"), Some("/var/tmp".into()), Some("/tmp".into())];
    let create =
        |parent: OsString| tempfile::Builder::new().prefix("essaim-").tempdir_in(parent).ok();
    let folder = parents.into_iter().flatten().find_map(create);
    let folder =
        folder.ok_or_else(|| Fail::new("no temporary folder can be made", "set TMPDIR"))?;
    let home = Home::open(folder.path()).map_err(with_hint)?;
    let options = NodeOptions {
        home: Some(folder.path().to_owned()),
        swarm: started.swarm,
        listen: if join.typed.has("listen") { settings.listen.clone() } else { Vec::new() },
        peers: if join.typed.has("peer") { settings.peers.clone() } else { Vec::new() },
        mdns: false,
        internet: None,
        native: join.native(),
        ..settings.clone()
    };
    let (terms, until) = join::terms(console, join).await;
    let console = if started.is_tethered { Console::new(false, true, 0) } else { console };
    let resident = Resident::start(console, &options, home, Kind::Process, terms).await?;
    let node = resident.node.clone();
    let service = resident.service.clone();
    let to = stdio::stdout().map_err(stdio::unwritten)?;
    let worked = tokio::select! {
        stayed = resident.stay(None, until) => stayed,
        ended = tether(&node, io::stdin(), to), if started.is_tethered => match ended {
            // A node that leaves closes the connection itself.
            Ok(()) if service.is_leaving() => Ok(()),
            Ok(()) => Err(Fail::new("the connection has ended", "")),
            Err(error) => Err(Fail::of(&error, "the host needs a loopback interface")),
        },
    };
    // A dropped node stops at once. A file that it is just writing can keep its folder from going.
    let me = node.net().node();
    drop((node, service));
    let stopped = async {
        while runs_here(&me) || std::fs::remove_dir_all(folder.path()).is_err() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let _ = timeout(STOP, stopped).await;
    worked
}
