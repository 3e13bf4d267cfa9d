//! `essaim remote-worker`: an `essaim join` that another machine has started, by ssh or through Slurm.
//! The worker gets the swarm's key on standard input or in a file, and deletes its home in the end. It stays after its
//! last login while it has work that is worth it.

mod entrance;
mod place;
mod predecessor;

use std::ffi::OsString;
use std::fs::File;
use std::io::{self, BufReader};
use std::net::Shutdown;
use std::time::Duration;

use essaim_net::SwarmName;
use essaim_node::sandbox::Kind;
use essaim_node::{Node, runs_here};
use essaim_os::process::close_inherited;
use essaim_service::Service;
use essaim_service::remote::{ARGUMENT, Order, probe, tether};
use futures::future::LocalBoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use tokio::time::{sleep, timeout};

use self::entrance::Entrance;
use crate::args::Join;
use crate::console::Console;
use crate::fail::Fail;
use crate::node::NodeOptions;
use crate::resident::Resident;
use crate::{join, stdio};

/// Time in which a node stops after its connection has ended.
const STOP: Duration = Duration::from_secs(2);
/// Time in which the last writes of a stopped node end.
const LAST_WRITE: Duration = Duration::from_millis(100);
/// Interval between two looks at the work of a worker without a login.
const LOOK: Duration = Duration::from_secs(1);
/// Hint for a worker that has no valid order.
const NO_ORDER: &str = "`essaim run -S` and `essaim join --slurm` start this command; under Slurm, \
                        all machines must see the submitter's home folder";

/// Part of a worker's order that is no option of `essaim join`.
pub struct Started {
    swarm: SwarmName,
    /// Text that all logins for the same worker have in common. It contains the key.
    name: String,
    /// Author who has started the worker.
    author: Option<essaim_jobs::AuthorId>,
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
        Some(word) if *word == *probe() => std::process::exit(0),
        Some(file) => File::open(file).and_then(|file| Order::read(BufReader::new(file))),
        None => stdio::stdout().and_then(|to| Order::ask(io::stdin().lock(), to)),
    };
    let Order { key, options, host, author } =
        order.map_err(|error| Fail::new(format!("no order: {error}"), NO_ORDER))?;
    let swarm = key.parse().map_err(|error| Fail::of(&error, NO_ORDER))?;
    let host = host.unwrap_or_else(|| rand::random::<u128>().to_string());
    let name = format!("{:?}", (&key, &options, host));
    // The machine's own key file may be damaged.
    let join = ["essaim", "join", "--swarm=public"].map(String::from).into_iter().chain(options);
    Ok((
        Some(Started { swarm, name, author, is_tethered: words.len() == 2 }),
        join.map(Into::into).collect(),
    ))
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
    close_inherited();
    join.native.check_paths()?;
    let ended = || Fail::new("the connection has ended", "");
    let (home, lock) = place::take(&started.name).await?.ok_or_else(ended)?;
    let folder = home.dir().to_owned();
    let options = NodeOptions {
        home: Some(folder.clone()),
        swarm: started.swarm,
        listen: if join.typed.has("listen") { settings.listen.clone() } else { Vec::new() },
        peers: if join.typed.has("peer") { settings.peers.clone() } else { Vec::new() },
        mdns: false,
        internet: None,
        native: join
            .native()
            .map(|terms| essaim_worker::native::Terms { login: started.author, ..terms }),
        ..settings.clone()
    };
    let (terms, until) = join::terms(console, join).await;
    let console = if started.is_tethered { Console::new(false, true, 0) } else { console };
    let resident = Resident::start(console, &options, home, Kind::Process, terms).await;
    let resident = resident.inspect_err(|_| drop(std::fs::remove_dir_all(&folder)))?;
    let node = resident.node.clone();
    let service = resident.service.clone();
    let mut is_needed = node.has_lasting_work().await;
    let worked = tokio::select! {
        stayed = resident.stay(None, until) => stayed,
        served = serve_logins(&node, &service, &mut is_needed), if started.is_tethered => match served {
            // A node that leaves closes the connection itself.
            Ok(()) if service.is_leaving() => Ok(()),
            Ok(()) => Err(ended()),
            Err(error) => Err(Fail::of(&error, "the host needs a loopback interface")),
        },
    };
    // A dropped node stops at once. A file that it is just writing can keep its folder from going.
    let me = node.net().node();
    drop((node, service));
    // After a shutdown of the host, the next login finds the jobs there.
    let is_kept = is_needed && started.is_tethered;
    let stopped = async {
        while runs_here(&me) || !is_kept && std::fs::remove_dir_all(&folder).is_err() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    let _ = timeout(STOP, stopped).await;
    if !is_kept {
        // A thread that was saving something may have made the folder again.
        sleep(LAST_WRITE).await;
        drop(lock);
        place::remove(&folder);
    }
    worked
}

/// Carries the connection of this process's login, and of later ones. Returns when none is left, and the node has no lasting
/// work. `is_needed` follows whether it has, until it begins to leave.
async fn serve_logins(node: &Node, service: &Service, is_needed: &mut bool) -> io::Result<()> {
    let entrance = Entrance::open(node.home().dir()).await?;
    let mut logins = FuturesUnordered::<LocalBoxFuture<'_, io::Result<()>>>::new();
    logins.push(tether(node, io::stdin(), stdio::stdout()?).boxed_local());
    loop {
        entrance.set_replaceable(!*is_needed);
        tokio::select! {
            Some(ended) = logins.next() => ended?,
            Ok(checked) = entrance.next() => {
                let carry = async move {
                    let socket = checked.await?;
                    let carried = tether(node, socket.try_clone()?, socket.try_clone()?).await;
                    socket.shutdown(Shutdown::Both).and(carried)
                };
                // Anybody on this machine can make a connection fail.
                logins.push(carry.map(|_: io::Result<()>| Ok(())).boxed_local());
            }
            () = sleep(LOOK) => {}
        }
        let has_work = node.has_lasting_work().await;
        if !service.is_leaving() {
            *is_needed = has_work;
        }
        if logins.is_empty() && !*is_needed {
            return Ok(());
        }
    }
}
