//! Node's side of a client's connection. It carries one call, and the updates of a job after that.

use std::collections::HashSet;
use std::io;
use std::sync::Arc;

use essaim_jobs::{NodeId, PROTOCOL, decode, encode};
use essaim_node::Progress;
use essaim_store::{Draft, IndexPart, JobFiles, Outputs};
use tokio::io::AsyncReadExt;
use tokio::sync::mpsc;

use super::blocking;
use super::host::{Guest, Host};
use super::messages::{
    Call, Continuing, Json, LendingRequest, OpenedJob, Opening, Update, receive, reply, send,
    unpack,
};
use super::opened::Opened;
use crate::report::Error;
use crate::socket::{Connection, FirstLine, Stop, Stopped, send_end, send_line};

/// Answers a connection that has begun with `line`.
pub async fn serve(host: Arc<Host>, line: String, mut client: Connection) -> io::Result<()> {
    match serde_json::from_str(&line) {
        Ok(FirstLine::Hello { protocol, .. }) => {
            send_line(&mut client, &FirstLine::hello()).await?;
            if protocol != PROTOCOL {
                return Ok(());
            }
            let call = receive(&mut client).await?;
            answer(host, decode(&call, call.len()).map_err(io::Error::other)?, client).await
        }
        Ok(FirstLine::Lending(Stop::Finish)) => {
            let status = host.lending(LendingRequest::Stop).await;
            let stopped = status.map(Box::new).map_or(Stopped::NotApplicable, Stopped::Status);
            send_line(&mut client, &stopped).await
        }
        Ok(FirstLine::Run(spec)) if host.accepts_clients() => {
            host.guests.send(Guest::Run(spec, client)).await.map_err(io::Error::other)
        }
        Ok(FirstLine::Run(_)) => {
            let hint = "`essaim join` and `essaim serve` accept jobs on the socket in their homes";
            let error = Error::new("this essaim works for a single command", hint);
            send_end(&mut client, Err(error.wrong_use())).await
        }
        Err(error) => {
            let hint = r#"send {"run": {…}} in one line of at most 64 KiB"#;
            let error = Error::new(format!("the line is no request: {error}"), hint);
            send_end(&mut client, Err(error.wrong_use())).await
        }
    }
}

/// Answers the call of a client.
async fn answer(host: Arc<Host>, call: Call, mut client: Connection) -> io::Result<()> {
    let (opening, cores) = match call {
        call if !host.accepts_clients() && !call.concerns_any_node() => return Ok(()),
        Call::Invitation(Json(request)) if let Some(inviter) = host.inviter.get() => {
            return inviter.send((request, client)).await.map_err(io::Error::other);
        }
        Call::Page(Json(request)) => {
            return host.guests.send(Guest::Page(request, client)).await.map_err(io::Error::other);
        }
        Call::Open(opening, cores) => (opening, cores),
        Call::Step(parcel, order, cores) => {
            return super::steps::answer(&host, client, *parcel, *order, cores).await;
        }
        Call::Reserve => return super::steps::reserve(&host, client).await,
        call => return send(&mut client, &host.answer(call).await).await,
    };
    let is_transient = matches!(opening, Opening::Submit(_, Continuing::Transient));
    let opened = match opening {
        Opening::Attach(job) => host.attach(job, cores).await,
        Opening::Submit(parcel, rule) => match blocking(|| unpack(*parcel, host.node.home())) {
            Ok(work) => host.submit(work, rule, cores).await,
            Err(error) => Err(error),
        },
    };
    let mut opened = match opened {
        Ok(opened) => opened,
        Err(error) => return send(&mut client, &reply::<()>(Err(error))).await,
    };
    let mut session = Session { host: &host, client, named: HashSet::new(), has_ended: false };
    // The client has gone in any case.
    let _ = session.follow(&mut opened).await;
    blocking(|| Draft::sweep(host.node.home()));
    if session.has_ended {
        let _: Option<()> = is_transient.then(|| host.forget(opened.id));
        return Ok(());
    }
    let parked = host.park(opened, is_transient);
    drop(session);
    parked.await;
    Ok(())
}

/// Connection of a client that follows a job.
struct Session<'a> {
    host: &'a Host,
    client: Connection,
    /// Nodes whose names the client knows.
    named: HashSet<NodeId>,
    has_ended: bool,
}

impl Session<'_> {
    /// Describes a job, and sends its updates until the client closes the connection.
    async fn follow(&mut self, opened: &mut Opened) -> io::Result<()> {
        let Opened { job, cancelled, .. } = opened;
        let files = self.host.saved(job.id).map(|saved| saved.files());
        let describe = |files: JobFiles| OpenedJob {
            files,
            progress: job.progress.borrow().clone(),
            again: job.again,
            reused: job.reused,
            distrusted: job.distrusted,
        };
        let outputs = watch(Arc::clone(&job.outputs)).map_err(Error::no_thread);
        let described = outputs.as_ref().map_err(Clone::clone).and(files).map(describe);
        send(&mut self.client, &reply(described)).await?;
        let mut outputs = outputs.map_err(io::Error::other)?;
        loop {
            let update = tokio::select! {
                biased;
                Some(part) = outputs.recv() => Update::Outputs(part),
                Some(notice) = job.notices.recv() => Update::Notice(notice),
                Ok(()) = cancelled.changed() => Update::Cancelled,
                end = &mut job.ended, if !self.has_ended => {
                    self.has_ended = true;
                    job.outputs.close();
                    while let Some(part) = outputs.recv().await {
                        self.send(Update::Outputs(part)).await?;
                    }
                    while let Ok(notice) = job.notices.try_recv() {
                        self.send(Update::Notice(notice)).await?;
                    }
                    Update::Ended(Box::new(end.map_err(io::Error::other)?))
                }
                _ = self.client.read_u8() => return Ok(()),
                Ok(()) = job.progress.changed() => {
                    Update::Progress(Box::new(job.progress.borrow_and_update().clone()))
                }
                () = self.host.closed(), if self.has_ended => return Ok(()),
            };
            self.send(update).await?;
        }
    }

    /// Sends an update, after the names of the machines in it.
    async fn send(&mut self, update: Update) -> io::Result<()> {
        let members = |progress: &Progress| {
            let members = progress.view.iter().flat_map(|view| &view.members);
            let waiting = progress.standby.iter().map(|(node, _)| *node);
            members.map(|member| member.node).chain(waiting).collect()
        };
        let nodes: Vec<NodeId> = match &update {
            Update::Outputs(part) => part.workers().to_vec(),
            Update::Progress(progress) => members(progress),
            Update::Notice(coordinator_free::io::Notice::Failed { worker, .. }) => vec![*worker],
            _ => Vec::new(),
        };
        for node in nodes {
            if !self.named.contains(&node)
                && let Some(name) = self.host.node.net().names().of(&node)
            {
                self.named.insert(node);
                send(&mut self.client, &encode(&Update::Name(node, name.to_string()))).await?;
            }
        }
        send(&mut self.client, &encode(&update)).await
    }
}

/// Starts a thread that lists the outputs of a job as they become final, until they are closed.
fn watch(outputs: Arc<Outputs>) -> io::Result<mpsc::Receiver<IndexPart>> {
    let (to, parts) = mpsc::channel(1);
    std::thread::Builder::new().name("outputs".into()).spawn(move || {
        let mut listed = 0;
        loop {
            drop(outputs.wait_nth(listed));
            let part = outputs.part_after(listed);
            listed += part.outputs();
            let is_last = part.is_last();
            if to.blocking_send(part).is_err() || is_last {
                return;
            }
        }
    })?;
    Ok(parts)
}
