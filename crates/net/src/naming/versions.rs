//! Versions of essaim in a swarm. Each node tells its version, its manifest version and its optional
//! abilities in the version text of libp2p's identify protocol, such as
//! `essaim/0.1.1 manifest/7 can/links`. A node ignores the words that it does not know.

use essaim_jobs::manifest::VERSION;
use essaim_jobs::{Diagnostic, NodeId, ability};
use tokio::sync::watch;

/// Maximum number of other versions that a node reports. Peers choose their version texts freely.
const REPORTED: usize = 4;
/// Advice for two nodes whose versions do not work together.
pub const UPGRADE: &str = "upgrade essaim on the machine with the older version";

/// Returns the software version that this node reports to its peers. The text contains the version
/// of essaim, that of its manifests, and the node's optional abilities.
#[must_use]
pub fn agent() -> String {
    let abilities = ability::KNOWN.join(",");
    format!("essaim/{} manifest/{VERSION} can/{abilities}", env!("CARGO_PKG_VERSION"))
}

/// Returns the value of the word `name/value` in a version text.
fn word<'a>(agent: &'a str, name: &str) -> Option<&'a str> {
    agent.split(' ').find_map(|word| word.strip_prefix(name)?.strip_prefix('/'))
}

/// Returns the manifest version in the version text of a peer.
pub fn manifest_version(agent: &str) -> Option<u16> {
    word(agent, "manifest")?.parse().ok()
}

/// True if the version text of a peer lists an ability.
pub fn has_ability(agent: &str, ability: &str) -> bool {
    word(agent, "can").is_some_and(|all| all.split(',').any(|can| can == ability))
}

/// Explains why a peer with the version text `agent` cannot work on a job of this node that needs
/// the abilities `needs`. Returns `None` if it can, or if the text names no version.
pub fn obstacle(agent: &str, needs: &[&str]) -> Option<Diagnostic> {
    let manifest = manifest_version(agent)?;
    let reason = if manifest == VERSION {
        let lacking = needs.iter().find(|need| !has_ability(agent, need))?;
        format!("the job needs the ability `{lacking}`, which that machine lacks")
    } else {
        "the two cannot work together".to_owned()
    };
    let theirs = word(agent, "essaim").unwrap_or("?");
    let ours = env!("CARGO_PKG_VERSION");
    let message = format!(
        "that machine runs essaim {theirs} (manifest {manifest}), this one {ours} (manifest \
         {VERSION}): {reason}"
    );
    Some(Diagnostic::new(message, UPGRADE))
}

/// Peers with which this node cannot work at all, with the reason. There is one per version.
pub type OtherVersions = Vec<(NodeId, Diagnostic)>;

/// Adds a peer to `others` if it is the first one of a version with which this node cannot work.
pub fn note(others: &watch::Sender<OtherVersions>, peer: NodeId, agent: &str) {
    let Some(obstacle) = obstacle(agent, &[]) else { return };
    others.send_if_modified(|all| {
        let is_news = all.len() < REPORTED && all.iter().all(|(_, known)| *known != obstacle);
        all.extend(is_news.then_some((peer, obstacle)));
        is_news
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_needs_the_same_manifest_version_and_all_abilities_of_the_job() {
        let can = |agent: &str, needs: &[&str]| obstacle(agent, needs).is_none();
        assert!(can(&agent(), ability::KNOWN) && can("essaim/0.1.0 manifest/7 name/a", &[]));
        assert!(can("essaim/9 manifest/7 later/word can/x,links name/a", &["links"]));
        assert!(!can("essaim/0.1.0 manifest/7 name/links", &["links"]));
        assert!(!can("essaim/9 manifest/7 can/links-2", &["links"]));
        assert!(!can("essaim/0.1.0 manifest/2", &[]));
    }

    #[test]
    fn the_version_text_leaves_room_for_the_name_of_the_machine() {
        use crate::limits::{AGENT_CHARS, NAME_BYTES};
        assert!(agent().len() + " name/".len() + NAME_BYTES <= AGENT_CHARS);
    }

    #[test]
    fn each_other_version_is_noted_once_and_only_a_few() {
        let others = watch::Sender::default();
        for n in 0..100 {
            note(&others, NodeId([n; 32]), &format!("essaim/9 manifest/{}", 7 + n / 2));
        }
        let peers: Vec<u8> = others.borrow().iter().map(|(peer, _)| peer.0[0]).collect();
        assert_eq!(peers, [2, 4, 6, 8]);
    }
}
