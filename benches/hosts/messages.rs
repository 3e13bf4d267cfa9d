//! Counts of the messages of essaim's workers, from `essaim status --json`.

use std::collections::BTreeMap;
use std::fmt;
use std::process::Stdio;

use essaim_test_support::essaim;
use serde_json::Value;

use crate::lab::Host;

/// Numbers of the messages of one kind.
#[derive(Clone, Copy, Debug, Default)]
pub struct Count {
    pub sent: u64,
    pub received: u64,
}

/// Messages of all workers together, by kind.
#[derive(Clone, Debug)]
pub struct Messages {
    workers: usize,
    kinds: BTreeMap<String, Count>,
}

impl Messages {
    /// Returns the counts of the nodes on `workers` since their starts, or `None` if one does not answer.
    pub fn of(workers: &[Host]) -> Option<Messages> {
        let mut kinds = BTreeMap::<String, Count>::new();
        for host in workers {
            let mut status = host.command(essaim());
            let status = status.args(["status", "--json"]).stdout(Stdio::piped()).output().unwrap();
            let status: Value = serde_json::from_slice(&status.stdout).ok()?;
            for (kind, count) in status["traffic"]["messages"].as_object()? {
                let sum = kinds.entry(kind.clone()).or_default();
                sum.sent += count["sent"].as_u64()?;
                sum.received += count["received"].as_u64()?;
            }
        }
        (!workers.is_empty()).then_some(Messages { workers: workers.len(), kinds })
    }

    /// Returns the messages that were not counted in `earlier`.
    pub fn since(mut self, earlier: &Messages) -> Messages {
        for (kind, before) in &earlier.kinds {
            let count = self.kinds.entry(kind.clone()).or_default();
            count.sent -= before.sent;
            count.received -= before.received;
        }
        self.kinds.retain(|_, count| count.sent + count.received > 0);
        self
    }

    /// Returns the mean number of a worker's messages in one direction.
    pub fn per_worker(&self, direction: fn(&Count) -> u64) -> f64 {
        self.kinds.values().map(direction).sum::<u64>() as f64 / self.workers as f64
    }
}

impl fmt::Display for Messages {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds = self.kinds.iter();
        let kinds =
            kinds.map(|(kind, Count { sent, received })| format!("{kind} {sent}/{received}"));
        f.write_str(&kinds.collect::<Vec<_>>().join(", "))
    }
}
