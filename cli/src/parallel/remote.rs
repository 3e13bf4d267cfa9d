//! Jobs on other machines. Each is a step that runs as here, through the node for steps. That node runs only those
//! that it drops.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::env;

use std::io::{self, Read};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use essaim_base::blob::Blob;
use essaim_base::locking::Locking;
use essaim_base::machine::all_cpus;
use essaim_net::SwarmName;
use essaim_node::{Receipt, sandbox};

use essaim_run::{Given, JobSpec, RunOptions, Series, SeriesEnd, SeriesStep};
use essaim_service::Service;
use essaim_service::report::{Event, Observer, Reporter};
use essaim_view::secrets::is_secret_variable;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::attempt::{Attempt, Ending, Outcome};
use super::options::{Grouping, path};
use super::plan::{Plan, shown};
use super::printer::Inlet;
use crate::args::parallel_line::Line;
use crate::args::{NativeArgs, step_options};
use crate::console::Console;

use crate::fail::Fail;
use crate::node::{Machine, NodeOptions};
use crate::step_node::{Machines, StepNode};

/// Command that starts the shell with the variables of a job.
const STARTER: &str = "/usr/bin/env";
/// Time after which a run that has named no hosts asks the user's swarm for help. A shorter run would gain nothing.
const ALONE: Duration = Duration::from_millis(500);
/// Shortest and longest interval between two counts of the cores of other machines.
const FIRST_COUNT: Duration = Duration::from_millis(100);
const LAST_COUNT: Duration = Duration::from_secs(3);
/// Maximum number of the warnings of one kind.
const WARNINGS: usize = 5;

/// Observer that passes on only the first different warnings of each kind. Thousands of jobs can have the same.
struct Firsts(Reporter, Mutex<HashMap<String, Vec<serde_json::Value>>>);

impl Observer for Firsts {
    fn event(&self, event: Event) {
        let mut all = self.1.locked();
        let told = all.entry(event.name.to_string()).or_default();
        if told.len() < WARNINGS && !told.contains(&event.fields) {
            told.push(event.fields.clone());
            self.0.0.event(event);
        }
    }
}

/// Node whose last messages are passed on when it is dropped. They say why no host has worked.
struct Heard(StepNode);

impl Drop for Heard {
    fn drop(&mut self) {
        self.0.finish();
    }
}

/// Reader of the parts of an input.
struct Parts<'a>(&'a [Blob], u64);

impl Read for Parts<'_> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        while let Some((part, rest)) = self.0.split_first() {
            if self.1 < part.len() {
                return part.read_at(into, self.1).inspect(|len| self.1 += *len as u64);
            }
            *self = Parts(rest, 0);
        }
        Ok(0)
    }
}

/// Runner of jobs on other machines.
pub struct Remote<'a> {
    console: Console,
    plan: &'a Plan,
    line: &'a Line,
    connected: OnceCell<(Series, Service)>,
    /// Number of the jobs that other machines can run at once.
    pub slots: watch::Sender<usize>,
}

impl<'a> Remote<'a> {
    pub fn new(line: &'a Line, plan: &'a Plan) -> Remote<'a> {
        Remote {
            console: line.console,
            plan,
            line,
            connected: OnceCell::new(),
            slots: watch::Sender::new(0),
        }
    }

    /// True if the user has named other hosts.
    pub fn is_named(&self) -> bool {
        !self.plan.places.logins.is_empty()
    }

    /// Returns the options of the node for the steps, and their machines.
    pub fn machines(&self) -> Result<(NodeOptions, Machines), Fail> {
        let global = self.line.options(self.is_named())?.global;
        let hosts =
            self.plan.places.logins.iter().map(|login| login.parse()).collect::<Result<_, _>>()?;
        let own = Machine { cpus: all_cpus(), lends: false, sandbox: sandbox::Kind::Process };
        let scratch =
            env::var_os("ESSAIM_SCRATCH").filter(|folder| !folder.is_empty()).map(Into::into);
        let paths = NativeArgs { scratch, ..NativeArgs::default() };
        Ok((
            global.node_options(),
            Machines { global: global.typed, own, hosts, paths, are_native: true },
        ))
    }

    /// Returns the options that all steps have in a swarm.
    pub fn options(&self, swarm: &SwarmName) -> Result<RunOptions, Fail> {
        let options = &self.plan.options;
        let mut all = vec![("native", "true".to_owned())];
        all.extend(
            options
                .of_steps
                .iter()
                .map(|(name, word)| (*name, String::from_utf8_lossy(word).into_owned())),
        );
        // All other variables travel by themselves, and so do functions.
        let names = options.variables.iter().flat_map(|list| list.split(|byte| *byte == b','));
        let is_secret =
            |name: &&str| env::var(name).is_ok_and(|value| is_secret_variable(name, &value));
        let secrets = names.filter_map(|name| str::from_utf8(name).ok()).filter(is_secret);
        all.extend(secrets.map(|name| ("env", name.to_owned())));
        let mut spec = JobSpec::new(STARTER);
        all.iter().for_each(|(name, value)| spec.options.add(name, value));
        step_options(spec, Given::default(), swarm)
    }

    /// Returns the words of the command, with its placeholders.
    pub fn typical_words(&self) -> Vec<String> {
        let Plan { options, shell, .. } = self.plan;
        vec![
            shell.path.to_string_lossy().into_owned(),
            "-c".to_owned(),
            shown(&options.command.join(&b' ')),
        ]
    }

    /// Connects to the node, and then keeps counting the slots. Never returns if the run is to use no other machine.
    ///
    /// # Errors
    /// Returns an error if no node starts.
    pub async fn attend(&self) -> Result<!, Fail> {
        let Plan { options, places, .. } = self.plan;
        let is_limited = options.slots.is_some()
            || !options.logins.is_empty()
            || !options.login_files.is_empty();
        if options.is_dry_run || is_limited && !self.is_named() {
            return std::future::pending().await;
        } else if !self.is_named() {
            sleep(ALONE).await;
        }
        let (node_options, machines) = self.machines()?;
        if !self.is_named() && !node_options.swarm.is_private() {
            return std::future::pending().await;
        }
        let Heard(node) = &mut Heard(StepNode::of(&node_options, machines));
        let run = self.options(&node.swarm())?;
        let (service, _reservation) = loop {
            let service = node.connect(run.limits.memory_bytes, false).await?;
            match service.reserve().await {
                Some(reservation) => break (service, reservation),
                // That node is leaving, and another one must start.
                None => sleep(FIRST_COUNT).await,
            }
        };
        let reporter = Reporter(Arc::new(Firsts(self.console.reporter(), Mutex::default())));
        let series =
            Series::new(run, self.typical_words(), !node_options.swarm.is_private(), reporter)?;
        let (_, service) = self.connected.get_or_init(|| (series, service));
        // A first job learns why no host works.
        let least = usize::from(places.here == 0);
        let mut pause = FIRST_COUNT;
        loop {
            self.slots.send_modify(|slots| *slots = least.max(*slots));
            let cores: u64 = service.lenders().await.iter().map(|lender| lender.cores).sum();
            self.slots.send_replace(least.max(cores as usize));
            node.finish();
            sleep(pause).await;
            pause = (pause + pause / 2).min(LAST_COUNT);
        }
    }

    /// Says how many jobs have run here instead of on other machines, if any.
    pub fn report_drops(&self) {
        self.connected.get().inspect(|(series, _)| series.report_drops());
    }

    /// Runs a job, whose output goes to `inlets`. The inner error says why no machine has run the job.
    ///
    /// # Errors
    /// Returns an error if this machine's disk or the output cannot be written.
    pub async fn run(
        &self,
        attempt: &Attempt,
        inlets: [Inlet; 2],
        receipt: Option<Receipt>,
    ) -> Result<Result<Outcome, Fail>, Fail> {
        let limit = self.plan.options.timeout.unwrap_or(Duration::MAX);
        let timed_out = Outcome { ending: Ending::TimedOut, host: "?".to_owned() };
        timeout(limit, self.run_step(attempt, inlets, receipt)).await.unwrap_or(Ok(Ok(timed_out)))
    }

    async fn run_step(
        &self,
        attempt: &Attempt,
        inlets: [Inlet; 2],
        receipt: Option<Receipt>,
    ) -> Result<Result<Outcome, Fail>, Fail> {
        let Plan { options, shell, places, .. } = self.plan;
        let Some((series, service)) = self.connected.get() else {
            unreachable!("there are no slots before")
        };
        let variables = attempt.variables().map(|(name, value)| format!("{name}={value}"));
        let script = [
            shell.path.to_string_lossy().into_owned(),
            "-c".to_owned(),
            shell.dialect.as_text(&attempt.script),
        ];
        let step = SeriesStep {
            name: essaim_jobs::bounds::cut(
                shown(&attempt.command),
                essaim_jobs::bounds::NAME_BYTES,
            ),
            arguments: [&variables[..], &script].concat(),
            values: attempt.job.values.iter().map(|value| path(value)).collect(),
            stdin: &mut Parts(&attempt.job.input, 0),
            streams: inlets.map(|inlet| Box::new(inlet) as _),
            is_live: options.grouping != Grouping::Jobs && options.results.is_none(),
            receipt,
            is_impatient: places.here > 0,
        };
        let (machine, ending) = match series.run(service, step).await? {
            SeriesEnd::Unplaced(reason) => return Ok(Err(reason)),
            SeriesEnd::Exited(machine, status) => (Some(machine), Ending::Status(status)),
            SeriesEnd::Failed(machine, note, error) => {
                attempt.report(error);
                (
                    machine,
                    note.exit_status().map_or(Ending::OWN_FAILURE, |status| {
                        Ending::Status((status as u8).max(1))
                    }),
                )
            }
        };
        let label = machine.unwrap_or("?".to_owned());
        let host = match label.split_once('@') {
            _ if label.starts_with(&service.me().short()) => ":",
            Some((_, name)) => name,
            None => &label,
        };
        Ok(Ok(Outcome { ending, host: host.to_owned() }))
    }
}
