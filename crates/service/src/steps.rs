//! Node's side of a step. Steps that differ only in their arguments and files share an open job.

use std::fs::File;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;

use essaim_jobs::step::{ENTRY_BYTES, Step, StepEntry};
use essaim_jobs::step::{LONG, STEP_KEPT};
use essaim_jobs::{BlobId, BlobRef, Halt, JobId, Purpose, encode};
use essaim_node::{NewJob, NewStep, StepEnd, StepNews, SubmitError};
use essaim_store::{Draft, Inputs, StoreError};
use futures::future::{MaybeDone, maybe_done};
use tokio::io::AsyncReadExt;
use tokio::sync::{OwnedMutexGuard, mpsc, oneshot, watch};
use tokio::time::{Instant, sleep};

use super::blocking;
use super::host::Host;
use super::messages::{Claim, Continuing, Parcel, StepOrder, StepUpdate, reply, send, unpack};
use crate::orphans::{Guardian, Identity, SIBLINGS};
use crate::report::Error;
use crate::socket::Connection;

/// Maximum number of the news of a step that wait for its client.
const NEWS: usize = 16;
/// Number of bytes by which the order for a step is longer than its entry, at most.
const ORDER_BYTES: usize = 64;

/// Keeps the node for a client that prepares a step, until that closes the connection.
pub async fn reserve(host: &Host, mut client: Connection) -> io::Result<()> {
    host.retry_hosts();
    let _reservation = host.reservations.read().await;
    send(&mut client, &reply(Ok(!host.is_leaving()))).await?;
    tokio::select! {
        read = client.read_u8() => read.map(drop),
        () = host.closed() => Ok(()),
    }
}

/// Runs a step until it ends, or until nobody wants it any more.
pub async fn answer(
    host: &Arc<Host>,
    mut client: Connection,
    parcel: Parcel,
    order: StepOrder,
    cores: u16,
) -> io::Result<()> {
    let reservation = host.reservations.read().await;
    if host.is_leaving() {
        return send(&mut client, &reply(Ok(false))).await;
    }
    let work = blocking(|| unpack(parcel, host.node.home()));
    send(&mut client, &reply(work.as_ref().map(|_| true).map_err(Clone::clone))).await?;
    let Ok(work) = work else { return Ok(()) };
    let step = match Checked::new(work, order.step.clone()) {
        Ok(step) => step,
        Err(error) => return send(&mut client, &encode(&StepUpdate::Ended(Err(error)))).await,
    };
    let identity = order.claim.map(|claim| step.identity(claim));
    match identity.and_then(|identity| host.orphans.claim(identity)) {
        Some(Ok(heir)) => match heir.send(client) {
            Ok(()) => return Ok(()),
            Err(back) => client = back,
        },
        Some(Err(reason)) => tell(&mut client, StepNews::Again(reason)).await,
        None => {}
    }
    let run = order.run;
    let folder = step.work.draft.folder();
    let mut guardian = identity.map(|identity| Guardian::new(identity, run, folder));
    let (to, news) = mpsc::channel(NEWS);
    let (attendance, is_attended) = watch::channel(true);
    let end = pin!(maybe_done(step.run(host, order, cores, to, is_attended)));
    let mut step = Running { end, news, began: None, appended: None };
    loop {
        let guardian = match (step.follow(&mut client).await, &mut guardian) {
            (Turn::StepEnded, _) => break,
            (Turn::ClientDied, Some(guardian)) if step.is_long() => guardian,
            _ => return Ok(()),
        };
        attendance.send_replace(false);
        let Some(arrival) = guardian.offer(&host.orphans, &host.node).await else { return Ok(()) };
        let heir = tokio::select! {
            heir = arrival => heir.ok(),
            () = step.expire() => None,
            () = host.closed() => None,
        };
        let Some(heir) = heir else { return Ok(()) };
        client = heir;
        tell(&mut client, StepNews::TakenUp(run)).await;
        if let Some(news) = step.appended.clone() {
            tell(&mut client, news).await;
        }
        sleep(SIBLINGS).await;
        attendance.send_replace(true);
    }
    let Some(end) = step.end.take_output() else { return Ok(()) };
    let (end, _draft) =
        end.map_or_else(|error| (Err(error), None), |(end, draft)| (Ok(end), Some(draft)));
    send(&mut client, &encode(&StepUpdate::Ended(end))).await?;
    let read = client.read_u8().await;
    // The next command may need the home, and deleting the draft can take long.
    drop(reservation);
    read.map(drop)
}

/// Event that ends the wait of a client.
enum Turn {
    StepEnded,
    /// The client has said a last word, as at Ctrl-C.
    ClientLeft,
    ClientDied,
}

/// Step of a client in another process.
struct Running<'a, F: Future> {
    end: Pin<&'a mut MaybeDone<F>>,
    news: mpsc::Receiver<StepNews>,
    /// Time at which its first run has begun.
    began: Option<Instant>,
    /// News of the place of its checkpoints, which each further client needs, too.
    appended: Option<StepNews>,
}

impl<F: Future<Output = Result<(StepEnd, Draft), Error>>> Running<'_, F> {
    fn is_long(&self) -> bool {
        self.began.is_some_and(|began| began.elapsed() >= LONG)
    }

    /// Passes on the news until the step has ended, or its client is gone.
    async fn follow(&mut self, client: &mut Connection) -> Turn {
        loop {
            tokio::select! {
                biased;
                Some(next) = self.news.recv() => match next {
                    StepNews::Begun => _ = self.began.get_or_insert_with(Instant::now),
                    StepNews::Appended(..) => tell(client, self.appended.insert(next).clone()).await,
                    next => tell(client, next).await,
                },
                last_word = client.read_u8() => {
                    return if last_word.is_ok() { Turn::ClientLeft } else { Turn::ClientDied };
                }
                () = &mut self.end => break,
            }
        }
        while let Ok(next) = self.news.try_recv() {
            tell(client, next).await;
        }
        Turn::StepEnded
    }

    /// Waits without a client until the step has ended, and its output is not worth keeping any longer.
    async fn expire(&mut self) {
        loop {
            tokio::select! {
                Some(news) = self.news.recv() => if matches!(news, StepNews::Held) {
                    return sleep(STEP_KEPT).await;
                },
                () = &mut self.end => break,
            }
        }
        // A step also fails if somebody cancels its job.
        if matches!(self.end.as_mut().output_mut(), Some(Ok((StepEnd::Output(..), _)))) {
            sleep(STEP_KEPT).await;
        }
    }
}

/// Sends news to a client. If that is gone, the next read says so.
async fn tell(client: &mut Connection, news: StepNews) {
    let _ = send(client, &encode(&StepUpdate::News(news))).await;
}

/// Returns the error for a step that all machines refuse.
fn refusal(host: &Host, news: &StepNews) -> Option<Error> {
    let StepNews::Waiting { reasons, is_refused: true, .. } = news else { return None };
    if reasons.is_empty() {
        return Some(host.no_host());
    }
    let text = StepNews::with_reasons("no machine runs the step", reasons);
    Some(Error::new(text.message, text.hint))
}

/// Step whose files have been named.
pub(super) struct Checked {
    work: NewJob,
    inputs: Arc<Inputs>,
    blobs: Vec<BlobRef>,
    entry: StepEntry,
}

impl Checked {
    pub(super) fn new(mut work: NewJob, step: Step) -> Result<Checked, Error> {
        let (inputs, mut page) = blocking(|| work.draft.inputs()).map_err(StoreError::from)?;
        let inputs = Arc::new(inputs);
        let mut blobs = Vec::new();
        blocking(|| inputs.for_each_chunk(|_| true, |_, own| blobs = own))
            .map_err(StoreError::from)?;
        let (input, tree) = page
            .inputs
            .pop()
            .zip(page.trees.pop())
            .ok_or_else(|| Error::new("the step has no chunk", "report it"))?;
        // Steps with different seeds share one open job.
        let seed = work.description.program.seed_mut().map(std::mem::take);
        let entry = StepEntry { step: Step { seed, ..step }, input, tree };
        if encode(&entry).len() + ORDER_BYTES > ENTRY_BYTES {
            return Err(Error::new(
                "the command line of the step is longer than 1 MiB",
                "put it into a script",
            )
            .wrong_use());
        }
        Ok(Checked { work, inputs, blobs, entry })
    }

    fn identity(&self, claim: Claim) -> Identity {
        let NewJob { description, program, .. } = &self.work;
        // The same command draws another seed.
        let mut entry = self.entry.clone();
        entry.step.seed.take_if(|seed| !seed.is_chosen);
        let work = encode(&(description, program.blob(), entry, claim.surroundings));
        Identity { command: claim.command, work: BlobId::of(&work) }
    }

    /// Runs the step in the open job of its kind. The returned draft has its output.
    pub(super) async fn run(
        self,
        host: &Arc<Host>,
        StepOrder { name, awaited, run, receipt, is_for_others, stays_here, .. }: StepOrder,
        cores: u16,
        news: mpsc::Sender<StepNews>,
        is_attended: watch::Receiver<bool>,
    ) -> Result<(StepEnd, Draft), Error> {
        let Checked { mut work, inputs, blobs, entry } = self;
        let mut closed = None;
        loop {
            let kind = BlobId::of(&encode(&(
                &work.description,
                work.program.blob(),
                work.draft.wrong_below(),
                (cores, is_for_others),
            )));
            let job = {
                let jobs = Arc::clone(&host.open_jobs).lock_owned().await;
                let latest = jobs.iter().rfind(|(its, _)| *its == kind).map(|(_, job)| *job);
                match latest.filter(|job| closed != Some(*job)) {
                    Some(job) => job,
                    None => open(host, jobs, kind, &work, &inputs, cores).await?,
                }
            };
            let (end, ended) = oneshot::channel();
            let (to, heard) = mpsc::channel(NEWS);
            let inputs = Arc::clone(&inputs);
            let blobs = blobs.clone();
            let folder = work.draft.folder().to_owned();
            let name = name.clone();
            let entry = entry.clone();
            let awaited = awaited.clone();
            host.node
                .push_step(NewStep {
                    job,
                    name,
                    entry,
                    inputs,
                    blobs,
                    awaited,
                    run,
                    receipt: receipt.clone(),
                    is_for_others,
                    stays_here,
                    is_attended: is_attended.clone(),
                    folder,
                    news: to,
                    end,
                })
                .await;
            match follow(host, heard, &news, ended).await {
                Ok(Some(end)) => return Ok((end, work.draft)),
                Ok(None) => closed = Some(job),
                // Workflows name the most threads that a program can use.
                Err(refusal) => {
                    let peers = host.node.net().find_spare().await;
                    let most = peers.iter().map(|peer| peer.advert.cores).fold(cores, u16::max);
                    let native = work
                        .description
                        .program
                        .native_mut()
                        .filter(|native| (1..native.cores).contains(&most));
                    native.ok_or(refusal)?.cores = most;
                    let _ = news.send(StepNews::Shrunk(most)).await;
                }
            }
        }
    }
}

/// Passes on the news of a step, and returns its end, or `None` if its job takes no more steps. Fails if all machines refuse it.
async fn follow(
    host: &Host,
    mut heard: mpsc::Receiver<StepNews>,
    news: &mpsc::Sender<StepNews>,
    mut ended: oneshot::Receiver<StepEnd>,
) -> Result<Option<StepEnd>, Error> {
    loop {
        tokio::select! {
            biased;
            Some(next) = heard.recv() => {
                if let Some(error) = refusal(host, &next)
                    && !host.expects_hosts()
                {
                    return Err(error);
                }
                // The client may be gone.
                let _ = news.send(next).await;
            }
            end = &mut ended => return Ok(end.ok()),
        }
    }
}

/// Opens a job for steps like `work`, whose inputs are `inputs`, and adds it to `jobs` with its `kind`. It is deleted
/// when the node has closed it.
async fn open(
    host: &Arc<Host>,
    mut jobs: OwnedMutexGuard<Vec<(BlobId, JobId)>>,
    kind: BlobId,
    work: &NewJob,
    inputs: &Inputs,
    cores: u16,
) -> Result<JobId, Error> {
    let fill = || {
        let mut draft = host.node.draft()?;
        draft.set_wrong_below(work.draft.wrong_below());
        for mount in &work.description.data {
            let (path, _) = inputs.place(&mount.blob.id).ok_or(io::ErrorKind::NotFound)?;
            let number = draft.file(&path, Arc::new(File::open(&path)?))?;
            draft.data(mount.blob, number);
        }
        Ok::<_, io::Error>(draft)
    };
    let draft = blocking(fill).map_err(StoreError::from)?;
    let mut description = work.description.clone().for_purpose(Purpose::Steps);
    // Each step has a client of its own, which decides what a failure means.
    description.options.halt = Halt::Never;
    let work =
        NewJob { description, program: work.program.clone(), draft, reuse: false, is_fresh: false };
    let host = Arc::clone(host);
    // The job must not be left half open if the client leaves.
    let opening = tokio::spawn(async move {
        let mut opened = host.submit(work, Continuing::Transient, cores).await?;
        let job = opened.id;
        jobs.push((kind, job));
        tokio::spawn(async move {
            let _ = (&mut opened.job.ended).await;
            host.forget(job);
            host.open_jobs.lock().await.retain(|(_, other)| *other != job);
            blocking(|| Draft::sweep(host.node.home()));
        });
        Ok(job)
    });
    opening.await.map_err(|_| Error::from(SubmitError::Gone))?
}
