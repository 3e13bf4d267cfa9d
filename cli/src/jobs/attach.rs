//! `essaim attach`: resumes a stored job, and prints its complete output.

use std::path::Path;
use std::time::Instant;

use essaim_net::SwarmName;
use essaim_node::{Detail, JobQuery, JobScope};
use essaim_run::stored::Attaching;
use essaim_service::control::{self, LendingRequest};
use essaim_service::{Service, Storage};
use essaim_store::{JobFiles, SavedJob};

use super::ended::result;
use super::find::{self, Access, Unavailable, author_key, report_asking};
use super::results::print_ended;
use crate::args::Attach;
use crate::at_peers::kept_results;
use crate::console::Console;
use crate::detached::JobHosts;
use crate::fail::Fail;
use crate::interrupts::Interrupts;
use crate::node::{self, Machine, NodeOptions};
use crate::run::{Shown, watch};

/// Resumes a stored job, waits until it ends, and prints its complete output. The output of an
/// ended job is printed again.
///
/// # Errors
/// Returns an error if the job cannot be found or opened, or for any reason for which `essaim run`
/// fails.
pub async fn attach(console: Console, options: &NodeOptions, attach: &Attach) -> Result<(), Fail> {
    let began = Instant::now();
    let machine = attach.machine.resolved(console);
    let hosts = attach.machine.ssh.hosts()?;
    let native = &attach.machine.native;
    let given = attach.out.options();
    let key = attach.key.as_deref();
    let to = |job: Option<&JobFiles>| Attaching::new(job, given.clone(), key, console.reporter());
    let mut at_peers = 0;
    let (service, job, to) = match find::open(options, &attach.job).await {
        // The job's files were written when it ended, and may have been edited since.
        Err(Unavailable::Ended(ended)) if result(&ended.outcome) == "done" => {
            return print_ended(console, &ended, &given).await;
        }
        Ok((home, job)) => {
            let to = to(Some(&job))?;
            let service = match home {
                Access::Node(_) if !hosts.is_empty() => {
                    let hint = "leave out -S; `essaim join --ssh HOSTS` adds hosts to the swarm";
                    return Err(Fail::new("a running essaim has the job", hint).wrong_use());
                }
                Access::Node(service) => {
                    check_strangers(options, &service, &job).await?;
                    service.with_cores(machine.cpus)
                }
                Access::Free(home) => {
                    let manifest = &job.row().manifest.body;
                    let left_to = JobHosts::of(home.dir(), job.id());
                    let options = match &left_to {
                        Some(left_to) => left_to.node_options(options)?,
                        None => options.of_job(&home, &job, &hosts),
                    };
                    let is_native = manifest.is_native() && options.swarm.is_private();
                    let terms = native.terms_for(manifest.description.program.gpus() > 0);
                    let options = &options.with_native(is_native.then_some(terms));
                    if let Ok(Some(saved)) = SavedJob::find(&home, job.id()) {
                        if options.is_offline()
                            && machine.cpus == 0
                            && saved.sealed()?.len() < manifest.chunks.into()
                        {
                            return Err(node::no_cores());
                        }
                        let kept = kept_results(console, options, &home, &saved).await?;
                        at_peers = kept.map_or(0, |kept| kept.report(console));
                    }
                    match left_to {
                        // The user has left the job to the hosts. This machine runs only the chunks that they drop.
                        Some(left_to) if hosts.is_empty() => {
                            let may_drop = manifest.description.program.has_snapshot();
                            let cpus = if may_drop { machine.cpus } else { 0 };
                            let machine = Machine { cpus, lends: false, ..machine };
                            let service = options.embed(console, home, machine).await?;
                            left_to.add_to(console, &service).await?;
                            service
                        }
                        _ => options.embed(console, home, machine).await?,
                    }
                }
            };
            (service, job, to)
        }
        // The job may be from another machine. With its author's key, any home can continue it.
        Err(Unavailable::HomeInUse(fail)) if key.is_none() => return Err(fail),
        Err(Unavailable::Unknown(_) | Unavailable::HomeInUse(_)) => {
            let to = to(None)?;
            let key = key.map(author_key).transpose()?;
            options.check_can_seek(&attach.job)?;
            // The manifest is not known yet.
            let options = options.with_native(native.native.then(|| native.terms_for(true)));
            let service = options.embed(console, options.open_home()?, machine).await?;
            let job = adopt(console, &service, &attach.job, key).await?;
            (service, job, to)
        }
        Err(unavailable) => return Err(unavailable.into()),
    };
    node::add_hosts(console, &service, hosts, Vec::new()).await?;
    let copies = job.row().manifest.body.description.options.copies;
    let interrupts = Interrupts::listen();
    let failure = to.failure();
    let run = to.start(&service, job, began).await?;
    watch(console, service, run, interrupts, Some(Shown { copies, kept: at_peers })).await?;
    failure.get().cloned().map_or(Ok(()), Err)
}

/// Checks that a running node does not give a job to strangers, unless the user asks for them, or they have it already.
async fn check_strangers(
    options: &NodeOptions,
    service: &Service,
    job: &JobFiles,
) -> Result<(), Fail> {
    let about = service.about();
    let home = Path::new(&about.home);
    let status = control::lending(home, LendingRequest::Status).await.ok().flatten();
    // An offline node names no swarm, and the identifier of a private one does not follow from its name.
    let named = status.and_then(|status| status.swarm.parse::<SwarmName>().ok());
    let is_public = named.is_some_and(|swarm| swarm.id() == about.swarm);
    let is_asked = !options.is_offline() && options.swarm.id() == about.swarm;
    if !is_public || is_asked {
        return Ok(());
    }
    let query = JobQuery::one(job.id(), JobScope::Running, Detail::Counts);
    let snapshot = control::snapshot(home, query).await.ok().flatten();
    if snapshot.is_some_and(|node| !node.jobs.is_empty()) {
        return Ok(());
    }
    let message = format!(
        "job {} is saved in {}, whose running essaim would give it to strangers",
        job.id().short(),
        home.display()
    );
    let hint = "add --public to allow that, or end it first with `essaim stop`";
    Err(Fail::new(message, hint))
}

/// Fetches a job that is stored on peers, but not on this machine.
async fn adopt(
    console: Console,
    service: &Service,
    job: &str,
    key: Option<[u8; 32]>,
) -> Result<JobFiles, Fail> {
    let node = service.node().ok_or_else(|| Fail::new("essaim has not started", "report it"))?;
    report_asking(console, job);
    let saved = node.adopt(&job.to_ascii_lowercase(), key).await?;
    if saved.row().manifest.body.is_auxiliary() {
        Storage::of(node).forget(saved.id())?;
        let message = format!("job {} only serves another job", saved.id().short());
        let hint = "attach that other job: its work then goes on here";
        return Err(Fail::new(message, hint));
    }
    Ok(saved.files())
}
