//! Jobs on [other machines](Others). Each is a step that runs as here.

use std::env;
use std::time::Duration;

use essaim_base::blob::BlobReader;
use essaim_base::machine::all_cpus;
use essaim_net::SwarmName;
use essaim_node::{Receipt, sandbox};
use essaim_run::{Given, JobSpec, RunOptions, SeriesEnd, SeriesStep};
use essaim_view::secrets::is_secret_variable;
use tokio::time::{sleep, timeout};

use super::attempt::{Attempt, Ending, Outcome};
use super::options::{Grouping, path};
use super::plan::{Plan, shown};
use super::printer::Inlet;
use crate::args::parallel_line::Line;
use crate::args::{NativeArgs, step_options};
use crate::fail::Fail;
use crate::node::{Machine, NodeOptions};
use crate::others::{Others, STARTER, Steps};
use crate::step_node::{Machines, StepNode};

/// Time after which a run that has named no hosts asks the user's swarm for help. A shorter run would gain nothing.
const ALONE: Duration = Duration::from_millis(500);

/// Runner of jobs on other machines.
pub struct Remote<'a> {
    plan: &'a Plan,
    line: &'a Line,
    pub others: Others,
}

impl<'a> Remote<'a> {
    pub fn new(line: &'a Line, plan: &'a Plan) -> Remote<'a> {
        Remote { plan, line, others: Others::default() }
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
            Machines { global: global.typed, own, hosts, paths, are_native: true, is_build: false },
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
        let node = StepNode::of(&node_options, machines);
        let steps = Steps {
            verb: "parallel",
            options: self.options(&node.swarm())?,
            words: self.typical_words(),
            takes_any_software: !node_options.swarm.is_private(),
            is_urgent: places.here == 0,
        };
        self.others.attend(self.line.console, node, steps).await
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
        let (series, service) = self.others.connected();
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
            stdin: &mut BlobReader::new(attempt.job.input.iter().cloned()),
            streams: inlets.map(|inlet| Box::new(inlet) as _),
            is_live: options.grouping != Grouping::Jobs && options.results.is_none(),
            receipt,
            is_impatient: places.here > 0,
            process: None,
        };
        let (machine, ending) = match series.run(service, step).await? {
            SeriesEnd::Unplaced(reason) => return Ok(Err(reason)),
            SeriesEnd::Exited(machine, status, _) => (Some(machine), Ending::Status(status)),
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
        let host = machine.as_deref().map_or("?", |label| self.others.host(label).unwrap_or(":"));
        Ok(Ok(Outcome { ending, host: host.to_owned() }))
    }
}
