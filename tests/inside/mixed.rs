//! Tests of the abilities that a job needs of its workers.

use essaim_jobs::{BlobRef, Keypair, Signed, encode};
use essaim_node::wire::{Announcement, AuthorLocation, Direct};
use essaim_test_support::{Worker, World, guest, spawn};

use crate::bare_net::BareNode;
use crate::stranger::announcement;

#[test]
fn an_author_writes_the_oldest_manifest_that_can_express_the_job() {
    for (program, version, needs) in [("echo", 7, &[][..]), ("linker", 8, &["links"])] {
        let world = World::new("oldest");
        let mut peer = BareNode::start(&world, &[]);
        let mut author = world.author("run");
        author.args([
            "--cpus",
            "0",
            "--env",
            "A=b",
            "--peer",
            &peer.net.addresses()[0].to_string(),
        ]);
        let _author = spawn(author.arg(guest(program)).args([":::", "a"]));
        let manifest = peer.hears(|_, direct| match direct {
            Direct::Announce(announcement) => Some(announcement.manifest.body),
            _ => None,
        });
        assert_eq!((manifest.version, &manifest.needs()[..]), (version, needs));
        let variables = manifest.variables().iter().map(|(name, _)| name.as_str());
        assert_eq!(variables.collect::<Vec<_>>(), ["A"]);
    }
}

#[test]
fn a_worker_refuses_a_job_that_needs_an_ability_of_a_later_version() {
    let world = World::new("ability");
    let worker = Worker::start(world.alone("join"));
    let mut later = BareNode::start(&world, &[&worker.address]);
    let node = later.meets();
    let author = Keypair::from_seed(&[3; 32]);
    let place = (later.net.node(), Vec::new());
    let Announcement { manifest, location } =
        announcement(world.swarm(), &author, place, BlobRef::of(b""), None);
    let manifest = manifest.body.needing(&["links", "flight"]).unwrap();
    let location = Signed::sign(AuthorLocation { job: manifest.id(), ..location.body }, &author);
    let announcement = Announcement { manifest: Signed::sign(manifest, &author), location };
    later.says(node, encode(&Direct::Announce(Box::new(announcement))));
    let (reason, words) = later.hears(|_, direct| match direct {
        Direct::Standby { reason, message, .. } => Some((reason, message)),
        _ => None,
    });
    assert_eq!(reason.as_str(), "other-version");
    let words = words.as_str();
    assert!(words.contains("`flight`") && words.contains(env!("CARGO_PKG_VERSION")), "{words}");
}
