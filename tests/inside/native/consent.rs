//! Tests of native jobs that are offered without the right to do so.

use essaim_jobs::native::Native;
use essaim_jobs::{BlobRef, Description, JobId, Keypair, Signed, Trust, encode};
use essaim_node::wire::{Announcement, AuthorLocation, Direct};
use essaim_test_support::http::Server;
use essaim_test_support::native::private;
use essaim_test_support::{Worker, World};
use serde_json::json;

use crate::bare_net::BareNode;
use crate::stranger::announcement;

#[test]
fn a_node_of_a_public_swarm_ignores_a_native_job_whatever_a_peer_claims() {
    let world = World::new("claims");
    let worker = Worker::start(world.alone("join"));
    let mut liar = BareNode::start(&world, &[&worker.address]);
    let node = liar.meets();
    let key = Keypair::from_seed(&[3; 32]);
    let announce = |change: fn(&mut Description)| -> JobId {
        let Announcement { manifest, location } = announcement(
            world.swarm(),
            &key,
            (liar.net.node(), Vec::new()),
            BlobRef::of(b"id"),
            None,
        );
        let mut manifest = manifest.body;
        manifest.description.options.trust = Trust::Own;
        change(&mut manifest.description);
        let job = manifest.id();
        let location = location.body;
        let location = Signed::sign(AuthorLocation { job, ..location }, &key);
        let announcement = Announcement { manifest: Signed::sign(manifest, &key), location };
        liar.says(node, encode(&Direct::Announce(Box::new(announcement))));
        job
    };
    announce(|job| job.program = Native::new("id".into()).into());
    // The node answers in order, and refuses the second job aloud.
    let second = announce(|job| job.options.keep_seconds = None);
    let first_answer = liar.hears(|_, direct| match direct {
        Direct::Standby { job, .. } => Some(job),
        _ => None,
    });
    assert_eq!(first_answer, second);
}

#[test]
fn http_accepts_a_native_job_only_if_the_node_was_started_for_it() {
    let world = private();
    let submit = |server: &Server, name: &str, options: &[&str], status| {
        let job = json!({ "program": { "name": name }, "values": [["a"]], "args": ["{}"], "options": options });
        server.call("POST", "/jobs", job.to_string().as_bytes()).json(status)
    };
    let plain = Server::start(world.alone("serve").arg("--json"));
    assert!(
        submit(&plain, "echo", &["--native"], 422).to_string().contains("not started for native")
    );
    let server = Server::start(world.alone("serve").args(["--json", "--native"]));
    assert!(submit(&server, "/bin/echo", &["--native"], 422).to_string().contains("no slash"));
    assert!(
        submit(&server, "echo", &["--native", "--allow-read", "/etc"], 422)
            .to_string()
            .contains("does not accept")
    );
    let job = submit(&server, "echo", &["--native"], 201)["job"].as_str().unwrap().to_owned();
    server.ended(&format!("/jobs/{job}"));
    assert_eq!(server.call("GET", &format!("/jobs/{job}/output"), b"").body().unwrap(), b"a\n");
}
