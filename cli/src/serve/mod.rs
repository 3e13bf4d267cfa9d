//! `essaim serve --stdio`: runs the jobs of the program that has started this command (the client).
//!
//! A job stays on the disk until the client releases it. If the client dies, peers take over its
//! unfinished jobs, and a later client can attach to them.

mod cores;
mod files;
mod followed;
mod frames;

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use essaim::control::{Call, Requests};
use essaim::machine::all_cpus;
use essaim::net::Found;
use essaim::node::{Job, Node};
use essaim::store::SavedJob;
use essaim_jobs::JobId;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use self::cores::PeerCores;
use self::files::{KnownFiles, UNKEPT_SECONDS};
use self::followed::Followed;
use self::frames::{Client, Frame, Request};
use crate::args::Serve;
use crate::args::http::HttpArgs;
use crate::console::Console;
use crate::explain::{hint, sentence};
use crate::fail::Fail;
use crate::http::{self, Listener, Owner};
use crate::interrupts::Interrupts;
use crate::node::{self, NodeOptions};
use crate::peer_label::peer_label;
use crate::run::follow::respond;
use crate::stdio;

/// Answers the requests on standard input until it is closed, or until a signal ends the command.
///
/// # Errors
/// Returns an error if the node cannot start, or if standard input contains no valid request.
pub async fn serve(console: Console, options: &NodeOptions, serve: &Serve) -> Result<(), Fail> {
    let client = Client::new(stdio::stdout().map_err(stdio::unwritten)?);
    let cpus = node::cores(console, serve.machine.cpus.unwrap_or_else(all_cpus));
    let listener = Listener::bind_if_wanted(&serve.http).await?;
    let home = options.open_home()?;
    let mut calls = node::listen(home.dir())?;
    let terms = node::terms(cpus, serve.machine.lend);
    let node = options.start(home, serve.machine.sandbox.into(), terms).await?;
    node::report_gaps(console, &node);
    node::report_unreached(console, &node);
    let page = http::show(console, listener, &node, options, Owner::Command).await?;
    let (mut requests, mut interrupts) = (read_requests()?, Interrupts::listen());
    let ready = json!({
        "version": env!("CARGO_PKG_VERSION"),
        "engine": essaim_worker::tag(),
        "peer": peer_label(&node.net().node()),
        "home": std::path::absolute(node.home().dir()).unwrap_or_default().to_string_lossy(),
        "swarm": options.swarm.to_string(),
        "private": options.swarm.is_private(),
        "cores": cpus,
    });
    client.send("ready", 0, ready, &[]);
    let (files, cores) = (KnownFiles::default(), PeerCores::start(node.net().clone()));
    let mut server = Server {
        node,
        options: options.clone(),
        client,
        files,
        cores,
        page,
        jobs: BTreeMap::new(),
    };
    let served = server.serve(&mut requests, &mut calls, &mut interrupts).await;
    calls.close().await;
    tokio::select! {
        () = server.leave_jobs() => {}
        () = interrupts.insisted() => return served,
    }
    drop((server.cores, server.page));
    interrupts.shut_down(server.node).await;
    served
}

/// Starts a thread that reads the requests from standard input.
fn read_requests() -> Result<mpsc::Receiver<Result<Frame, Fail>>, Fail> {
    let (to, requests) = mpsc::channel(1);
    let read = move || {
        let mut from = std::io::stdin().lock();
        while let Some(frame) = frames::read(&mut from).transpose() {
            let is_wrong = frame.is_err();
            if to.blocking_send(frame).is_err() || is_wrong {
                break;
            }
        }
    };
    std::thread::Builder::new().name("requests".into()).spawn(read).map_err(no_thread)?;
    Ok(requests)
}

fn no_thread(error: std::io::Error) -> Fail {
    Fail::new(format!("cannot start a thread: {error}"), "raise `ulimit -u`")
}

/// Node with the jobs of one client.
struct Server {
    node: Node,
    options: NodeOptions,
    client: Client,
    files: KnownFiles,
    cores: PeerCores,
    /// Server of the page, once it is wanted.
    page: Option<http::Server>,
    /// Jobs by the tag of the request that has submitted or attached them.
    jobs: BTreeMap<u64, Followed>,
}

impl Server {
    /// Answers the client, and commands such as `essaim top`, until the client or the user ends it.
    async fn serve(
        &mut self,
        requests: &mut mpsc::Receiver<Result<Frame, Fail>>,
        calls: &mut Requests,
        interrupts: &mut Interrupts,
    ) -> Result<(), Fail> {
        loop {
            tokio::select! {
                frame = requests.recv() => match frame {
                    Some(frame) => self.answer(frame?).await,
                    None => return Ok(()),
                },
                Some(Call { request, reply }) = calls.next() => {
                    let jobs: Vec<&Job> = self.jobs.values().map(|job| &job.job).collect();
                    // The other command may have ended.
                    let _ = reply.send(respond(request, &self.node, &jobs).await);
                }
                tag = next_end(&mut self.jobs) => self.forget_if_released(tag),
                _ = interrupts.next() => return Ok(()),
            }
        }
    }

    async fn answer(&mut self, (request, inputs): Frame) {
        let (tag, job) = match request {
            Request::Submit { tag, job } => (tag, self.submit(*job, inputs).await),
            Request::Attach { tag, job } => (tag, self.attach(&job).await),
            Request::Release { tag } => return self.release(tag).await,
            Request::Explain { tag, job } => return self.explain(tag, job).await,
            Request::Peers { tag } => return self.list_peers(tag),
            Request::Page { tag } => return self.show_page(tag).await,
        };
        if let Err(fail) = self.follow(tag, job).await {
            self.client.refuse(tag, &fail);
        }
    }

    async fn submit(&mut self, job: frames::JobRequest, inputs: Vec<Vec<u8>>) -> Result<Job, Fail> {
        let work = self.files.submission(&self.node, job, &inputs)?;
        drop(inputs);
        self.node.submit(work).await.map_err(|e| Fail::of(&e, e.hint()))
    }

    async fn attach(&self, name: &str) -> Result<Job, Fail> {
        let unknown =
            || Fail::new(format!("this machine has no job {name}"), "`essaim jobs` lists its jobs");
        let id = JobId::parse(name).ok_or_else(unknown)?;
        if self.jobs.values().any(|followed| followed.job.id == id) {
            return Err(Fail::new(format!("job {name} is attached already"), "use that job"));
        }
        let saved = SavedJob::find(self.node.home(), id).map_err(|e| Fail::of(&e, e.hint()))?;
        self.node.attach(saved.ok_or_else(unknown)?).await.map_err(|e| Fail::of(&e, e.hint()))
    }

    /// Tells the client that a job has started, and then sends its results.
    async fn follow(&mut self, tag: u64, job: Result<Job, Fail>) -> Result<(), Fail> {
        let job = job?;
        let (id, cores) = (job.id, self.cores.known());
        self.client.send("started", tag, json!({ "job": id.to_string(), "cores": cores }), &[]);
        match Followed::start(job, tag, self.client.clone()) {
            Ok(followed) => self.jobs.insert(tag, followed),
            Err(error) => {
                self.node.cancel(id).await;
                return Err(no_thread(error));
            }
        };
        Ok(())
    }

    async fn release(&mut self, tag: u64) {
        let Some(followed) = self.jobs.get_mut(&tag) else { return };
        followed.is_released = true;
        if followed.is_running() && !followed.is_complete() {
            self.node.cancel(followed.job.id).await;
        }
        self.forget_if_released(tag);
    }

    /// Deletes a job if it has ended, and if the client needs it no longer.
    fn forget_if_released(&mut self, tag: u64) {
        let is_over = self.jobs.get(&tag).is_some_and(|job| job.is_released && !job.is_running());
        if is_over
            && let Some(followed) = self.jobs.remove(&tag)
            && let Err(error) = self.node.forget(followed.job.id)
        {
            tracing::warn!(%error, "a job remains on the disk");
        }
    }

    async fn explain(&self, tag: u64, job: u64) {
        let mut described = Vec::new();
        if let Some(id) = self.jobs.get(&job).map(|followed| followed.job.id) {
            for found in self.node.diagnose(id, None).await.unwrap_or_default() {
                let (message, hint) = (sentence(&found), hint(&found, &id.short()));
                described.push(json!({ "cause": found.cause, "message": message, "hint": hint }));
            }
        }
        self.client.send("findings", tag, json!({ "findings": described }), &[]);
    }

    /// Sends the address of the node's page to the client. Starts the server of the page if
    /// necessary.
    async fn show_page(&mut self, tag: u64) {
        let started = async || {
            let listener = Listener::bind(&HttpArgs::default()).await?;
            listener.serve(&self.node, &self.options, Owner::Command).await
        };
        let server = match self.page.take() {
            Some(server) => Ok(server),
            None => started().await,
        };
        let fields = match server {
            Ok(server) => json!({ "url": self.page.insert(server).page() }),
            Err(fail) => json!({ "message": fail.parts().0, "hint": fail.parts().1 }),
        };
        self.client.send("page", tag, fields, &[]);
    }

    /// Searches for peers in the background, and sends their list to the client.
    fn list_peers(&self, tag: u64) {
        let (net, client) = (self.node.net().clone(), self.client.clone());
        let describe = |Found { node, advert, rtt, is_relayed, .. }: Found| {
            json!({
                "name": peer_label(&node),
                "cores": advert.cores,
                "idle_cores": advert.cores_spare,
                "memory": advert.memory_bytes,
                "round_trip": rtt.as_secs_f64(),
                "is_relayed": is_relayed,
            })
        };
        tokio::spawn(async move {
            let peers: Vec<Value> = net.find_spare().await.into_iter().map(describe).collect();
            let send = move || client.send("peers", tag, json!({ "peers": peers }), &[]);
            tokio::task::spawn_blocking(send);
        });
    }

    /// Hands the unfinished jobs with `keep` over to their peers, and cancels the other ones. Waits
    /// until the node has left all jobs.
    async fn leave_jobs(&mut self) {
        let is_kept = |job: &Followed| job.job.manifest.options.keep_seconds > UNKEPT_SECONDS;
        let unkept: Vec<u64> =
            self.jobs.iter().filter(|(_, job)| !is_kept(job)).map(|(tag, _)| *tag).collect();
        for tag in unkept {
            self.release(tag).await;
        }
        for followed in self.jobs.values().filter(|job| job.is_running() && !job.is_released) {
            self.node.detach(followed.job.id, Duration::ZERO).await;
        }
        while self.jobs.values().any(Followed::is_running) {
            let tag = next_end(&mut self.jobs).await;
            self.forget_if_released(tag);
        }
    }
}

/// Waits until one of the jobs ends, and returns its tag.
async fn next_end(jobs: &mut BTreeMap<u64, Followed>) -> u64 {
    poll_fn(|cx| {
        let ended =
            jobs.iter_mut().find_map(|(tag, job)| job.poll_end(cx).is_ready().then_some(*tag));
        ended.map_or(Poll::Pending, Poll::Ready)
    })
    .await
}
