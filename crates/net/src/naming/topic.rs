//! Gossip topics, and their names on the network.

use essaim_jobs::JobId;
use libp2p::gossipsub::IdentTopic;

use super::swarm_key::SwarmName;

/// A gossip topic to which nodes subscribe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Topic {
    /// Topic for announcing unfinished jobs to all nodes of the swarm.
    Jobs,
    /// Topic for messages among the nodes that work on the same job.
    Job(JobId),
}

impl Topic {
    /// Returns the name of the topic in gossipsub. The name contains the swarm's scope.
    pub(crate) fn name(&self, swarm: &SwarmName) -> IdentTopic {
        let swarm = swarm.scope();
        IdentTopic::new(match self {
            Topic::Jobs => format!("/essaim/{swarm}/jobs"),
            Topic::Job(job) => format!("/essaim/{swarm}/job/{job}"),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits;

    #[test]
    fn the_longest_topic_fits_its_limit() {
        let name: SwarmName = "x".repeat(64).parse().expect("a name");
        for name in [name.with_new_key(), name] {
            let longest = Topic::Job(JobId([0xff; 32])).name(&name);
            assert!(longest.hash().as_str().len() <= limits::TOPIC_BYTES);
        }
    }
}
