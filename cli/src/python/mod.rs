//! `essaim serve --stdio`: the door of the Python package, which starts this command (the client).
//!
//! A job stays on the disk until the client releases it. If the client dies, its unfinished jobs go
//! on at the peers or in the user's running node, and a later client can attach to them.

mod cores;
mod files;
mod followed;
mod frames;
mod here;
mod install;
pub mod secrets;
mod step;

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use essaim_jobs::{Diagnostic, JobId};
use essaim_net::SwarmName;
use essaim_node::NewJob;
use essaim_run::{Given, Held, JobSpec, Jobs, Lane, Settings};
use essaim_service::control::Connection;
use essaim_service::report::Reporter;
use essaim_service::{Continuing, Opened, Service};
use essaim_worker::native::Gpu;
use serde_json::{Map, Value, json};
use tokio::sync::mpsc;
use tokio::task::{JoinSet, block_in_place};
use tracing::{Instrument, debug_span};

use self::cores::PeerCores;
use self::files::KnownFiles;
use self::frames::{Client, Frame, JobRequest, Request};
use self::here::Runs;
use self::step::{Addressee, PushedStep, Queue, order_of};
use crate::args::Serve;
use crate::args::http::HttpArgs;
use crate::console::Console;
use crate::explain::{hint, sentence};
use crate::fail::Fail;
use crate::http::{self, Listener, Owner};
use crate::interrupts::Interrupts;
use crate::node::{self, NodeOptions};
use crate::peer_label::peer_label;
use crate::stdio;

pub use self::install::install;

/// Answers the requests on standard input until it is closed, or until a signal ends the command.
///
/// # Errors
/// Returns an error if the node cannot start, or if standard input contains no valid request.
pub async fn serve(console: Console, options: &NodeOptions, serve: &Serve) -> Result<(), Fail> {
    let client = Client::new(stdio::stdout().map_err(stdio::unwritten)?);
    let machine = serve.machine.resolved(console);
    let hosts = serve.machine.ssh.hosts()?;
    // Any call may ask for a GPU. If there is none, a running node without --gpus serves as well.
    let may_have_gpus = !hosts.is_empty() || machine.cpus > 0 && Gpu::is_any_installed();
    let rights = &serve.machine.native;
    let is_public = !options.is_offline() && !options.swarm.is_private();
    let has_strangers = is_public || serve.invite.terms().is_some();
    let is_native = rights.native || serve.native_if_private && !has_strangers;
    let options = &options
        .with_native(is_native.then(|| serve.freedoms.added_to(rights.terms_for(may_have_gpus))));
    let settings = settings(&options.swarm_with(&hosts))?;
    let listener = Listener::bind_if_wanted(&serve.http).await?;
    let is_alone = options.native.is_some() && hosts.is_empty() && !options.swarm.is_private();
    let needs = node::first_given(&[
        ("ssh", !hosts.is_empty()),
        ("--http", listener.is_some()),
        ("--invite", serve.invite.terms().is_some()),
    ]);
    let (service, options) = match options.running_for_jobs(console, machine, 0, needs).await {
        Some(service) => (service, options.clone()),
        None if needs.is_none() && options.is_offline() && machine.cpus == 0 => {
            return Err(node::no_cores());
        }
        None => {
            let home = options.open_home()?;
            let options = options.for_jobs(&home, &hosts)?;
            (options.embed(console, home, machine).await?, options)
        }
    };
    let options = &options;
    node::add_hosts(console, &service, hosts, Vec::new()).await?;
    let page = http::show(console, listener, &service, options, Owner::Command).await?;
    crate::invite::open(console, &service, serve.invite.terms())
        .await?
        .inspect(|link| crate::invite::report(console, link));
    let mut requests = read_requests()?;
    let mut interrupts = Interrupts::listen();
    let ready = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "protocol": essaim_jobs::PROTOCOL,
        "engine": essaim_worker::tag(),
        "peer": peer_label(&service.me()),
        "home": service.about().home.to_string_lossy(),
        "swarm": options.swarm.to_string(),
        "private": options.swarm.is_private(),
        "offline": options.is_offline(),
        "native": is_native,
        "alone": is_alone && is_public,
        "cores": service.cores(),
        "options": settings,
    });
    client.send("ready", 0, ready, &[]);
    let mut watching = JoinSet::new();
    watching.spawn(tell_if_hosts_fail(service.clone(), client.clone()));
    let (lane, run) = Jobs::start(&service, Reporter(Arc::new(client.clone())));
    let mut server = Server {
        cores: PeerCores::start(service.clone(), client.clone()),
        service,
        options: options.clone(),
        is_alone,
        client,
        files: KnownFiles::default(),
        page,
        visit: None,
        jobs: BTreeMap::new(),
        pushed: BTreeMap::new(),
        queue: Queue::default(),
        runs: Runs::default(),
        drops: Default::default(),
        lane,
    };
    let served = server.serve(&mut requests, &mut interrupts).await;
    watching.shutdown().await;
    server.service.dismiss_hosts().await;
    // The jobs are left, or cancelled if they are not to outlive the client.
    drop((server.jobs, server.pushed, server.runs, server.lane));
    tokio::select! {
        _ = run => {}
        () = interrupts.insisted() => return served,
    }
    drop((server.cores, server.page));
    interrupts.shut_down(server.service).await;
    served
}

/// Tells the client if all its hosts have failed. Each has had a line of its own by then.
async fn tell_if_hosts_fail(service: Service, client: Client) {
    if service.have_hosts_failed().await {
        let warning = Diagnostic::new("no host works, so the calls run without any", "");
        block_in_place(|| client.send("warning", 0, json!(warning), &[]));
    }
}

/// Returns the options of calls, by their names in Python, that the swarm or the user's settings
/// decide. For the others, the package has defaults of its own.
fn settings(swarm: &SwarmName) -> Result<Map<String, Value>, Fail> {
    let settings = Settings::read()?;
    let spec = JobSpec::default().option("native", false);
    let run = settings.choose(spec, Given::default(), swarm)?;
    let all = [
        ("trust", json!(format!("{:?}", run.trust).to_lowercase())),
        ("copies", json!(run.copies)),
        ("wrong-below", json!(run.wrong_below)),
        ("retries", json!(run.retries)),
        ("timeout", json!(run.limits.time().map(|time| time.as_secs_f64()))),
        ("memory", json!(run.limits.memory_bytes)),
    ];
    let is_set = |(name, _): &(&str, Value)| *name == "trust" || settings.of_run(name).is_some();
    Ok(all
        .into_iter()
        .filter(is_set)
        .map(|(name, value)| (name.replace('-', "_"), value))
        .collect())
}

/// Starts a thread that reads the requests from standard input.
fn read_requests() -> Result<mpsc::Receiver<Result<Frame, Fail>>, Fail> {
    let (to, requests) = mpsc::channel(1);
    let read = move || {
        let mut from = std::io::stdin().lock();
        if let Err(refusal) = frames::greet(&mut from) {
            return drop(to.blocking_send(Err(refusal)));
        }
        while let Some(frame) = frames::read(&mut from).transpose() {
            let is_wrong = frame.is_err();
            if to.blocking_send(frame).is_err() || is_wrong {
                break;
            }
        }
    };
    std::thread::Builder::new().name("requests".into()).spawn(read).map_err(Fail::no_thread)?;
    Ok(requests)
}

/// Jobs of one client.
struct Server {
    service: Service,
    options: NodeOptions,
    /// True if no other machine can run native jobs, because there is no private swarm.
    is_alone: bool,
    client: Client,
    files: KnownFiles,
    cores: PeerCores,
    /// Server of the page of this command's node, once it is wanted.
    page: Option<http::Server>,
    /// Connection that keeps the page of the user's running node open.
    visit: Option<Connection>,
    /// Jobs by the tag of the request that has submitted or attached them.
    jobs: BTreeMap<u64, Held>,
    pushed: BTreeMap<u64, PushedStep>,
    queue: Queue,
    runs: Runs,
    drops: std::sync::Arc<std::sync::Mutex<essaim_run::Drops>>,
    /// Lane of the run that these jobs belong to.
    lane: Lane,
}

impl Server {
    /// Answers the client until it or the user ends this command.
    async fn serve(
        &mut self,
        requests: &mut mpsc::Receiver<Result<Frame, Fail>>,
        interrupts: &mut Interrupts,
    ) -> Result<(), Fail> {
        loop {
            tokio::select! {
                frame = requests.recv() => match frame {
                    Some(frame) => self.answer(frame?).instrument(debug_span!("request")).await,
                    None => return Ok(()),
                },
                _ = interrupts.next() => return Ok(()),
            }
        }
    }

    async fn answer(&mut self, (request, inputs): Frame) {
        let lane = self.lane.clone();
        let (tag, folder, job) = match request {
            Request::Hello { .. } => return,
            Request::Submit { tag, job, folder } => {
                (tag, folder, lane.add(!job.keep, self.submit(*job, inputs)).await)
            }
            Request::Attach { tag, job, folder } => {
                (tag, folder, lane.add(false, self.attach(&job)).await)
            }
            Request::Step { tag, job, folder } => {
                let pushed = block_in_place(|| self.push(tag, *job, &inputs, folder));
                return pushed.unwrap_or_else(|fail| self.client.refuse(tag, &fail));
            }
            Request::Watch { tag } => {
                let Some(job) = self.jobs.get(&tag).map(|job| job.segment.clone()) else { return };
                return drop(tokio::spawn(followed::send_lines(
                    self.service.clone(),
                    job,
                    tag,
                    self.client.clone(),
                )));
            }
            Request::Release { tag } => {
                self.pushed.remove(&tag);
                let Some(job) = self.jobs.remove(&tag) else { return };
                return drop(lane.release(job).await);
            }
            Request::Explain { tag, job } => return self.explain(tag, job).await,
            Request::Cores { .. } => return self.cores.search(),
            Request::Peers { tag } => return self.list_peers(tag),
            Request::Page { tag } => return self.show_page(tag).await,
        };
        let gone = || Fail::new("essaim has ended", "create a new Swarm");
        let (job, ended) = match job.and_then(|job| job.ok_or_else(gone)) {
            Ok(job) => job,
            Err(fail) => return self.client.refuse(tag, &fail),
        };
        self.cores.search();
        self.client.send("started", tag, json!({ "job": job.id.to_string() }), &[]);
        let segment = job.segment.clone();
        let client = self.client.clone();
        self.jobs.insert(tag, job);
        let send = move || {
            followed::send_all(&segment, ended, folder.as_deref(), tag, &client)
                .unwrap_or_else(|error| client.refuse(tag, &error));
            // The run waits for this thread.
            drop(lane);
        };
        if let Err(error) = std::thread::Builder::new().name("results".into()).spawn(send) {
            self.client.refuse(tag, &Fail::no_thread(error));
        }
    }

    fn work(&mut self, job: JobRequest, inputs: &[Vec<u8>]) -> Result<NewJob, Fail> {
        let home = self.service.home();
        let work = self.files.submission(&home, &self.options.swarm, job, inputs)?;
        if self.is_alone
            && let Some(node) = self.service.node()
            && let Some(native) = work.description.program.native()
        {
            crate::native::check_alone(node, native, &[], work.description.program.gpus())?;
        }
        Ok(work)
    }

    fn push(
        &mut self,
        tag: u64,
        mut job: JobRequest,
        inputs: &[Vec<u8>],
        folder: PathBuf,
    ) -> Result<(), Fail> {
        let lacking = || Fail::new("a step has no interpreter", "install the package again");
        let native = job.native.as_ref().ok_or_else(lacking)?;
        let home = self.service.home();
        let run = self.runs.for_batch(home.dir(), &native.surroundings, &native.words)?;
        let client = self.client.clone();
        let to =
            Addressee { client, tag, folder, is_live: native.is_live, drops: self.drops.clone() };
        let order = order_of(&mut job);
        let work = self.work(job, inputs)?;
        self.cores.search();
        let step = PushedStep::start(self.service.clone(), &mut self.queue, work, order, run, to);
        self.pushed.insert(tag, step);
        Ok(())
    }

    async fn submit(&mut self, job: JobRequest, inputs: Vec<Vec<u8>>) -> Result<Opened, Fail> {
        let rule = if job.keep { Continuing::Never } else { Continuing::Transient };
        let work = block_in_place(|| self.work(job, &inputs))?;
        drop(inputs);
        self.service.open(work, rule).await
    }

    async fn attach(&self, name: &str) -> Result<Opened, Fail> {
        let unknown =
            || Fail::new(format!("this machine has no job {name}"), "`essaim jobs` lists its jobs");
        let id = JobId::parse(name).ok_or_else(unknown)?;
        if self.jobs.values().any(|followed| followed.id == id) {
            return Err(Fail::new(format!("job {name} is attached already"), "use that job"));
        }
        self.service.attach(id).await
    }

    async fn explain(&self, tag: u64, job: u64) {
        let mut described = Vec::from_iter(self.pushed.get(&job).and_then(PushedStep::finding));
        if let Some(id) = self.jobs.get(&job).map(|followed| followed.id) {
            for found in self.service.explain(id).await {
                let message = sentence(&found);
                let hint = hint(&found, &id.short());
                described.push(json!({ "cause": found.cause, "message": message, "hint": hint }));
            }
        }
        self.client.send("findings", tag, json!({ "findings": described }), &[]);
    }

    /// Sends the address of the node's page to the client.
    async fn show_page(&mut self, tag: u64) {
        let fields = match self.page().await {
            Ok(page) => json!({ "url": page.link }),
            Err(fail) => json!({ "message": fail.parts().0, "hint": fail.parts().1 }),
        };
        self.client.send("page", tag, fields, &[]);
    }

    /// Returns the node's page. Starts its server if necessary.
    async fn page(&mut self) -> Result<http::Page, Fail> {
        if let Some(server) = &self.page {
            return Ok(server.page());
        } else if self.service.node().is_none() {
            let (page, visit) = http::visit(&self.service, &HttpArgs::default()).await?;
            self.visit = Some(visit);
            return Ok(page);
        }
        let listener = Listener::bind(&HttpArgs::default()).await?;
        let server = listener.serve(&self.service, &self.options, Owner::Command).await?;
        Ok(self.page.insert(server).page())
    }

    /// Searches for peers in the background, and sends their list to the client.
    fn list_peers(&self, tag: u64) {
        let service = self.service.clone();
        let client = self.client.clone();
        tokio::spawn(async move {
            let peers = json!({ "peers": service.lenders().await });
            tokio::task::spawn_blocking(move || client.send("peers", tag, peers, &[]));
        });
    }
}
