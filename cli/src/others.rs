//! Other machines of a command that runs a part of its work itself, as `essaim parallel` and `essaim spread` do. They get steps
//! through the node for steps, which runs only those that it drops.

use std::cell::OnceCell;
use std::collections::HashMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use essaim_base::locking::Locking;
use essaim_run::{RunOptions, Series};
use essaim_service::Service;
use essaim_service::report::{Event, Observer, Reporter};
use tokio::sync::watch;
use tokio::time::sleep;

use crate::console::Console;
use crate::fail::Fail;
use crate::step_node::StepNode;

/// Program of the steps. It starts a command with further variables.
pub const STARTER: &str = "/usr/bin/env";
/// Shortest and longest interval between two counts of the cores of other machines.
const FIRST_COUNT: Duration = Duration::from_millis(100);
const LAST_COUNT: Duration = Duration::from_secs(15);
/// Maximum number of the warnings of one kind.
const WARNINGS: usize = 5;

/// Observer that passes on only the first different warnings of each kind. Thousands of steps can have the same.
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

/// Facts that all steps of a command share.
pub struct Steps {
    /// Verb of the command, which names their jobs.
    pub verb: &'static str,
    pub options: RunOptions,
    /// Words of a typical step.
    pub words: Vec<String>,
    /// True if a host of another kind may run its own software.
    pub takes_any_software: bool,
    /// True if a first step goes out before any machine is known, and so learns why no host works.
    pub is_urgent: bool,
}

/// Access to the other machines.
#[derive(Default)]
pub struct Others {
    connected: OnceCell<(Series, Service)>,
    /// Number of the steps that they can run at once.
    pub slots: watch::Sender<usize>,
}

impl Others {
    /// Connects to a node, and then keeps counting the slots.
    ///
    /// # Errors
    /// Returns an error if no node starts.
    pub async fn attend(&self, console: Console, node: StepNode, steps: Steps) -> Result<!, Fail> {
        let Heard(node) = &mut Heard(node);
        let Steps { verb, options, words, takes_any_software, is_urgent } = steps;
        let (service, _reservation) = loop {
            let service = node.connect(options.limits.memory_bytes, false).await?;
            match service.reserve().await {
                Some(reservation) => break (service, reservation),
                // That node is leaving, and another one must start.
                None => sleep(FIRST_COUNT).await,
            }
        };
        let reporter = Reporter(Arc::new(Firsts(console.reporter(), Mutex::default())));
        let series = Series::new(options, words, takes_any_software, reporter)?.named(verb);
        let (_, service) = self.connected.get_or_init(|| (series, service));
        let least = usize::from(is_urgent);
        let mut pause = FIRST_COUNT;
        loop {
            self.slots.send_modify(|slots| *slots = least.max(*slots));
            let cores: u64 = service.lenders().await.iter().map(|lender| lender.cores).sum();
            self.slots.send_replace(least.max(cores as usize));
            node.finish();
            sleep(pause).await;
            pause = (pause + pause / 4).min(LAST_COUNT);
        }
    }

    /// Returns the series for the steps, and its node. There are no slots before these exist.
    pub fn connected(&self) -> &(Series, Service) {
        self.connected.get().unwrap_or_else(|| unreachable!("there are no slots before"))
    }

    /// Returns the name of the host that has run a step, or `None` if that is this machine.
    pub fn host<'a>(&self, label: &'a str) -> Option<&'a str> {
        let (_, service) = self.connected();
        let name = label.split_once('@').map_or(label, |(_, name)| name);
        (!label.starts_with(&service.me().short())).then_some(name)
    }

    /// Says how many steps have run here instead of on other machines, if any.
    pub fn report_drops(&self) {
        self.connected.get().inspect(|(series, _)| series.report_drops());
    }
}
