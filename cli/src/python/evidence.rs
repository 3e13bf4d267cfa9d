//! Evidence about the results from strangers, in all jobs of one client.

use std::collections::BTreeMap;

use essaim_jobs::Diagnostic;
use essaim_node::{Bound, bound_fields, doubt};
use serde_json::Value;

use crate::format::count;

/// Evidence of the jobs that are done. Peers have their identifiers in hexadecimal.
#[derive(Debug, Default)]
pub struct Evidence {
    bound: Bound,
    /// Number of each peer's results about which the client has not been warned.
    results: BTreeMap<String, u64>,
    /// Peers with a wrong result, each with the request whose job has shown that last.
    liars: BTreeMap<String, u64>,
}

impl Evidence {
    /// Adds the job of the request `tag`, with the number of results `by` each peer. Returns the
    /// warning that is due.
    pub fn add_job(
        &mut self,
        tag: u64,
        bound: &Bound,
        by: &BTreeMap<String, u64>,
    ) -> Option<Diagnostic> {
        self.bound.add(bound);
        // A job that catches a liar runs its results again.
        for (peer, results) in by.iter().filter(|(peer, _)| self.liars.get(*peer) != Some(&tag)) {
            *self.results.entry(peer.clone()).or_default() += results;
        }
        doubt(bound).or_else(|| self.warning())
    }

    /// Adds a peer that the job of the request `tag` has caught. Returns the warning that is due.
    pub fn add_liar(&mut self, tag: u64, peer: &str) -> Option<Diagnostic> {
        self.liars.insert(peer.to_owned(), tag);
        self.warning()
    }

    /// Returns the bound as JSON.
    pub fn fields(&self) -> Value {
        bound_fields(&self.bound)
    }

    fn warning(&mut self) -> Option<Diagnostic> {
        let results: u64 = self.liars.keys().filter_map(|peer| self.results.remove(peer)).sum();
        let message = format!(
            "earlier results may be wrong: a machine that was caught with a wrong result had returned {} of calls",
            count(results, "other group")
        );
        let hint = "run these calls again, with wrong_below=0.01 or trust=\"quorum\"";
        (results > 0).then(|| Diagnostic::new(message, hint))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_results_of_a_liar_in_other_jobs_are_reported_once() {
        let (mut evidence, bound) = (Evidence::default(), Bound::default());
        let by = |results| BTreeMap::from([("liar".to_owned(), results), ("other".to_owned(), 9)]);
        assert_eq!(evidence.add_job(1, &bound, &by(3)), None);
        assert!(evidence.add_liar(2, "liar").unwrap().message.contains("3 other groups"));
        assert_eq!(evidence.add_liar(2, "liar"), None);
        assert_eq!(evidence.add_job(2, &bound, &by(5)), None, "that job has run them again");
        assert!(evidence.add_job(3, &bound, &by(7)).unwrap().message.contains("7 other groups"));
    }
}
