//! `essaim join`: lends the cores of this machine to the swarm or to the author of a link, and perhaps those of hosts.

use essaim_base::machine::half_memory;
use essaim_node::sandbox::{Kind, check_public};
use essaim_node::{Terms, Whose};
use essaim_store::Home;
use essaim_worker::native::Allowance;
use serde_json::json;
use tokio::time::Instant;

use crate::args::Join;
use crate::console::Console;
use crate::fail::{Fail, with_hint};
use crate::http::Listener;
use crate::invite::volunteer::Held;
use crate::join_messages;
use crate::node::{self, Company, NodeOptions};
use crate::node_reports;
use crate::resident::{Resident, Until};
use crate::slurm::{Allocation, Submitted};

/// Options that apply to the workers on other machines, if they are typed.
const FOR_WORKERS: [&str; 16] = [
    "cpus",
    "when",
    "nice",
    "hours",
    "on-battery",
    "memory",
    "max-chunk-time",
    "max-keep",
    "max-jobs-per-author",
    "only-authors",
    "never-authors",
    "disk",
    "upload",
    "shared-files",
    "scratch",
    "tag",
];

/// Lends cores until `essaim stop`, Ctrl-C, SIGTERM, the end of the terminal, or a time limit.
///
/// # Errors
/// Returns an error if the node cannot start, or if Slurm refuses the workers.
pub async fn join(console: Console, options: &NodeOptions, join: &Join) -> Result<(), Fail> {
    if let Some(link) = &join.link {
        return help(console, options, join, Held::read(link).await?).await;
    }
    let allowance = Allowance {
        gpus: join.gpus.clone(),
        ..join.freedoms.added_to(join.native.terms()).allowance
    };
    crate::native::check_rights(console, &allowance, join.native.native, true);
    let options = &options.with_native(join.native());
    let hosts = join.cluster.ssh().hosts()?;
    let slurm = join.cluster.slurm;
    let (terms, until) = match slurm {
        Some(_) => {
            (Terms { whose: Whose::Own, ..Terms::always(0, half_memory()) }, Until::default())
        }
        None => terms(console, join).await,
    };
    let listener = Listener::bind_if_wanted(&join.http).await?;
    let home = options.open_home()?;
    let has_workers = !hosts.is_empty() || slurm.is_some();
    let file =
        (has_workers && !options.swarm.is_private()).then(|| Home::occasion_file(home.dir()));
    let options =
        &if has_workers { options.private(&home, Company::Swarm)? } else { options.clone() };
    let mut resident = Resident::start(console, options, home, Kind::Process, terms).await?;
    if let Some(file) = file {
        let file = std::path::absolute(&file).unwrap_or(file).display().to_string();
        let message = format!(
            "essaim: made a private swarm for the occasion; to use it: essaim run --swarm {} …",
            essaim_os::file::quoted(&file)
        );
        console.report(message, "occasion", json!({ "file": file }));
    }
    resident.link = crate::invite::open(console, &resident.service, join.invite.terms()).await?;
    let mut words = join.typed.words(|name| FOR_WORKERS.contains(&name));
    words.extend(crate::native::words(options.native.as_ref().map(|terms| &terms.allowance)));
    node::add_hosts(console, &resident.service, hosts, words.clone()).await?;
    let submitted = match slurm {
        Some(count) => {
            Some(Submitted::new(console, &resident.node, count, &join.cluster, words).await?)
        }
        None => None,
    };
    let stayed = join_messages::during(
        console,
        options,
        resident.service.clone(),
        resident.stay(listener, until),
    )
    .await;
    if let Some(submitted) = submitted {
        submitted.cancel().await;
    }
    stayed
}

/// Lends cores to the author of a link, at most until that ends.
async fn help(
    console: Console,
    options: &NodeOptions,
    join: &Join,
    link: Held,
) -> Result<(), Fail> {
    check_public().map_err(with_hint)?;
    let mut options = options.clone();
    if options.internet.is_none()
        && let Some(dht) = options.gate().internet
        && crate::invite::may_search(console, link).await?
    {
        options.internet = Some(dht);
    }
    let (terms, until) = terms(console, join).await;
    let listener = Listener::bind_if_wanted(&join.http).await?;
    let home = options.open_home()?;
    let options = &options.for_link(home.dir(), link, join.thank_me_as.clone());
    let resident = Resident::start(console, options, home, Kind::Process, terms).await?;
    join_messages::during(
        console,
        options,
        resident.service.clone(),
        resident.stay(listener, until),
    )
    .await
}

/// Returns the conditions for lending, and for leaving. An allocation of Slurm limits both.
pub async fn terms(console: Console, join: &Join) -> (Terms, Until) {
    let began = Instant::now();
    let mut terms = join.terms();
    let allocation = Allocation::of_this_process(console).await.unwrap_or_default();
    let allotted = allocation.cores.map(|cores| cores.min(terms.cpus));
    terms.cpus = node_reports::cores(console, join.cpus.or(allotted).unwrap_or(terms.cpus));
    // The node and its compilers need memory, too.
    let allotted = allocation.memory_bytes.map(|bytes| bytes / 4 * 3);
    terms.memory_bytes =
        node_reports::memory(console, join.memory.or(allotted).unwrap_or(terms.memory_bytes));
    let left = join.cluster.lifetime.into_iter().chain(allocation.left).min();
    (terms, Until { end: left.map(|left| began + left), idle: join.cluster.idle_exit })
}
