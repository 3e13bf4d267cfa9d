//! Builder for a job, with options and several ways to receive the results.

use std::future::IntoFuture;
use std::marker::PhantomData;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Weak;
use std::time::Duration;

use essaim_jobs::{Halt, Trust};
use essaim_run::RunOptions;
use essaim_store::Draft;
use futures::TryStreamExt;
use serde::de::DeserializeOwned;
use tokio::runtime::Handle;
use tokio::sync::mpsc;

use super::feed::{self, Feed, Series};
use super::options::Options;
use super::read::{self, Event, Read};
use super::results::Sender;
use super::{Error, Program, Reduced, Results, Shared, SwarmRef, job};

/// Number of seconds that peers keep a job after its host program has disappeared. Only
/// `essaim attach` can continue such a job.
const KEEP: Duration = Duration::from_secs(60);

/// A job that runs a program on a list of inputs, and has not started yet.
///
/// Awaiting a `Map` returns all outputs in the order of the inputs. [`in_order`](Map::in_order) and
/// [`as_completed`](Map::as_completed) return a stream of outputs instead, and
/// [`reduce`](Map::reduce) a single result. Limits, checks, retries and the cache are as for the
/// command `essaim run`, with the user's settings, unless they are set here. A failed chunk always
/// ends the job, and peers keep the job for a minute after its host program has disappeared.
///
/// ```no_run
/// # use std::time::Duration;
/// # use essaim::swarm::{Error, Program, Swarm};
/// # async fn sweep(swarm: Swarm, program: Program) -> Result<(), Error> {
/// let job = swarm.map(&program, 1..=100_u64).timeout(Duration::from_secs(10)).copies(2);
/// let mut results = job.as_completed();
/// while let Some(result) = results.next().await {
///     let (number, price): (usize, f64) = result?;
///     println!("{number}: {price}");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Debug)]
#[must_use = "a Map does nothing until it is awaited or turned into a stream"]
pub struct Map<O> {
    shared: Weak<Shared>,
    runtime: Handle,
    program: Program,
    inputs: Result<Draft, Error>,
    options: Options,
    output: PhantomData<fn() -> O>,
}

impl<O> Map<O> {
    /// Sets the rule for checking results from other people's machines. Without a setting, it is
    /// [`Trust::Audit`], and [`Trust::Own`] in a private swarm.
    pub fn trust(mut self, trust: Trust) -> Self {
        self.options.run.trust = trust;
        self
    }

    /// Sets the number of peers that must agree on each output, from 1 to 8. The default is 1: the
    /// rule set by [`trust`](Map::trust) decides.
    pub fn copies(mut self, copies: u8) -> Self {
        self.options.run.copies = copies;
        self
    }

    /// Sets the maximum processor time of a chunk. The default is 60 seconds.
    pub fn timeout(mut self, timeout: Duration) -> Self {
        self.options.run.limits.millis = Some(timeout.as_millis().try_into().unwrap_or(u64::MAX));
        self
    }

    /// Sets the maximum memory of a chunk, in bytes. The default is 512 MiB.
    pub fn memory(mut self, bytes: u64) -> Self {
        self.options.run.limits.memory_bytes = bytes;
        self.options.run.limits_memory = true;
        self
    }

    /// Sets the maximum number of retries for a failed chunk. Each retry runs at another peer. The
    /// default is 1.
    pub fn retries(mut self, retries: u32) -> Self {
        self.options.run.retries = Some(retries);
        self
    }

    /// Appends command-line arguments for the program.
    pub fn args(mut self, args: impl IntoIterator<Item = impl Into<String>>) -> Self {
        self.options.run.args.extend(args.into_iter().map(Into::into));
        self
    }

    /// Adds an environment variable for the program.
    pub fn env(mut self, name: impl Into<String>, value: impl Into<String>) -> Self {
        self.options.run.env.push((name.into(), value.into()));
        self
    }

    /// Adds a file that the program can read under the name `name` on every machine. The file must
    /// not change before the job has ended.
    pub fn data(mut self, name: impl Into<String>, path: impl AsRef<Path>) -> Self {
        self.options.data.push((name.into(), path.as_ref().to_owned()));
        self
    }

    /// Makes the random bytes of the program repeat, and starts its clock on 1 January 2020. Without a
    /// setting, each job has new random bytes, and the time of its submission.
    pub fn seed(mut self, seed: u64) -> Self {
        self.options.run.seed = Some(seed.into());
        self
    }

    /// Disables the result cache for the job. Every chunk runs, even if an earlier job of this home
    /// has run an equal one, and no output is cached.
    pub fn no_cache(mut self) -> Self {
        self.options.run.cache = false;
        self
    }

    /// Starts the job, and returns the result of the program's reduce function. The function runs
    /// in this process.
    pub fn reduce<R: DeserializeOwned + Send + 'static>(mut self) -> Reduced<R> {
        self.inputs = self.inputs.and_then(|draft| match draft.chunks() {
            _ if !self.program.reduces() => Err(Error::NoReduce(self.program.name.clone())),
            0 => Err(Error::NoInputs),
            _ => Ok(draft),
        });
        Reduced::new(self.start(true, read::reduced))
    }

    /// Starts the work, and keeps it open for further inputs. Returns their entrance, and the stream
    /// of results and progress. A failed chunk is a result, and does not end the work.
    ///
    /// ```no_run
    /// # use essaim::swarm::{Error, Event, Program, Swarm};
    /// # async fn search(swarm: Swarm, program: Program) -> Result<(), Error> {
    /// let (mut feed, mut events) = swarm.map::<_, ()>(&program, ["first"]).open();
    /// feed.push("second").await?;
    /// feed.close();
    /// while let Some(event) = events.next().await {
    ///     if let Event::Finished(done) = event? {
    ///         println!("{}: {:?}, on {}", done.input, done.result, done.peer);
    ///     }
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn open(self) -> (Feed, Results<Event>) {
        let Map { shared, runtime, program, inputs, mut options, .. } = self;
        options.run.halt = Halt::Never;
        let next = inputs.as_ref().map_or(0, |draft| draft.chunks() as usize);
        let (pushed, arriving) = mpsc::channel(feed::WAITING);
        let feed = Feed { inputs: pushed, are_parts: program.has_split(), next };
        let (Sender { values: events, end, .. }, results) = Results::new(0);
        let series = Series { shared, program, options, events };
        runtime.spawn(async move {
            // The receiver is dropped if the host program does not want the results.
            let _ = end.send(async { series.run(inputs?, arriving).await }.await);
        });
        (feed, results)
    }

    pub(super) fn new(
        shared: Weak<Shared>,
        runtime: Handle,
        program: Program,
        inputs: Result<Draft, Error>,
        defaults: &RunOptions,
    ) -> Map<O> {
        // The settings on a command's input, output and variables do not concern a map.
        let mut run = RunOptions::new(PathBuf::new());
        run.limits = defaults.limits;
        run.strict = defaults.strict;
        run.seed = defaults.seed;
        run.ok = defaults.ok;
        run.trust = defaults.trust;
        run.copies = defaults.copies;
        run.retries = defaults.retries;
        run.cache = defaults.cache;
        run.keep = KEEP;
        run.wrong_below = defaults.wrong_below;
        run.is_swarm_private = defaults.is_swarm_private;
        run.limits_memory = defaults.limits_memory;
        // Each output is decoded in memory.
        run.limits_output = true;
        let options = Options { run, data: Vec::new() };
        Map { shared, runtime, program, inputs, options, output: PhantomData }
    }

    /// Starts the job, and returns the stream of its results.
    fn start<T: Send + 'static>(self, reduces: bool, read: Read<T>) -> Results<T> {
        let Map { shared, runtime, program, inputs, options, .. } = self;
        let chunks = inputs.as_ref().map_or(0, |draft| draft.chunks() as u32);
        let (sender, results) = Results::new(chunks);
        let Sender { values, end, progress } = sender;
        runtime.spawn(async move {
            let run = async {
                let draft = inputs?;
                if draft.chunks() == 0 {
                    return Ok(());
                }
                let swarm = SwarmRef::new(shared.upgrade().ok_or(Error::Gone)?);
                let composed =
                    tokio::task::spawn_blocking(move || options.compose(program, draft, reduces));
                let (program, work) = composed.await.map_err(|_| Error::Gone)??;
                job::run(swarm, program, work, read, values, progress).await
            };
            // The receiver is dropped if the host program does not want the results.
            let _ = end.send(run.await);
        });
        results
    }
}

impl<O: DeserializeOwned + Send + 'static> Map<O> {
    /// Starts the job, and returns its outputs in the order of the inputs.
    pub fn in_order(self) -> Results<O> {
        self.start(false, read::in_order)
    }

    /// Starts the job, and returns its outputs in the order in which they arrive. Each output comes
    /// with the number of its input, from 0.
    pub fn as_completed(self) -> Results<(usize, O)> {
        self.start(false, read::as_completed)
    }
}

impl<O: DeserializeOwned + Send + 'static> IntoFuture for Map<O> {
    type Output = Result<Vec<O>, Error>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send>>;

    fn into_future(self) -> Self::IntoFuture {
        let results = self.in_order();
        Box::pin(results.try_collect())
    }
}
