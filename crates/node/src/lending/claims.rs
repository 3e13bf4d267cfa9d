//! Claims on cores for the jobs of this node's user. The owner's limits for lending do not apply to
//! claimed cores.

use essaim_base::machine::all_cpus;
use tokio::sync::watch;

/// Numbers of cores of all claims that exist at a node.
#[derive(Debug, Default)]
pub struct Claims(Vec<u16>);

impl Claims {
    /// Returns the number of cores of the largest claim, or 0 if there is none.
    pub fn largest(&self) -> u16 {
        self.0.iter().copied().max().unwrap_or(0)
    }
}

/// Claim on cores of this machine for the jobs of a node's user. The claim ends when it is dropped,
/// and does not keep the node alive.
#[derive(Debug)]
#[must_use = "the claim ends when it is dropped"]
pub struct CoreClaim {
    claims: watch::Sender<Claims>,
    cores: u16,
}

impl CoreClaim {
    /// Adds a claim on `cores` cores, or on all cores of the machine if it has fewer.
    pub(crate) fn new(claims: watch::Sender<Claims>, cores: u16) -> CoreClaim {
        let cores = cores.min(all_cpus());
        claims.send_modify(|claims| claims.0.push(cores));
        CoreClaim { claims, cores }
    }
}

impl Drop for CoreClaim {
    fn drop(&mut self) {
        self.claims.send_modify(|Claims(all)| {
            if let Some(at) = all.iter().position(|cores| *cores == self.cores) {
                all.swap_remove(at);
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_claim_counts_up_to_the_cores_of_the_machine() {
        let (sender, claims) = watch::channel(Claims::default());
        let [huge, one, same] = [u16::MAX, 1, 1].map(|cores| CoreClaim::new(sender.clone(), cores));
        assert_eq!(claims.borrow().largest(), all_cpus());
        for (claim, largest) in [(huge, 1), (one, 1), (same, 0)] {
            drop(claim);
            assert_eq!(claims.borrow().largest(), largest);
        }
    }
}
